//! The registry of built-in functions, indexed by name and by OID.

use std::sync::OnceLock;

use rustc_hash::FxHashMap;

use crate::kernel::Function;
use crate::ty::TypeId;

struct Registry {
    by_name: FxHashMap<&'static str, Vec<&'static Function>>,
    by_oid: FxHashMap<u32, &'static Function>,
}

pub(super) fn families() -> impl Iterator<Item = &'static [Function]> {
    let single = [
        crate::aggregates::support::FUNCTIONS,
        crate::casts::FUNCTIONS,
        super::bool::FUNCTIONS,
        super::cql::FUNCTIONS,
        super::extension::FUNCTIONS,
        super::enums::FUNCTIONS,
        super::hash::FUNCTIONS,
        super::int::FUNCTIONS,
        super::keywords::FUNCTIONS,
        super::misc::FUNCTIONS,
        super::numeric::FUNCTIONS,
        super::random::FUNCTIONS,
        super::range::FUNCTIONS,
        super::send::FUNCTIONS,
        super::series::FUNCTIONS,
        super::storage::FUNCTIONS,
        super::uuid::FUNCTIONS,
        super::variadic::FUNCTIONS,
        super::template::FUNCTIONS,
        super::trigger::FUNCTIONS,
        super::window::FUNCTIONS,
        super::xml::FUNCTIONS,
        super::xml_build::FUNCTIONS,
        super::xpath::FUNCTIONS,
    ];
    let grouped = [
        super::comparison::FUNCTIONS,
        super::contrib::FUNCTIONS,
        super::float::FUNCTIONS,
        super::text::FUNCTIONS,
        super::pattern::FUNCTIONS,
        super::array::FUNCTIONS,
        super::host::FUNCTIONS,
        super::json::FUNCTIONS,
        super::datetime::FUNCTIONS,
        super::packed::FUNCTIONS,
        super::text_search::FUNCTIONS,
    ];
    single.into_iter().chain(grouped.into_iter().flatten().copied())
}

fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| {
        let mut by_name = FxHashMap::<_, Vec<_>>::default();
        let mut by_oid = FxHashMap::default();
        for function in families().flatten() {
            by_name.entry(function.name).or_default().push(function);
            by_oid.insert(function.oid, function);
        }
        Registry { by_name, by_oid }
    })
}

/// Returns every built-in function in `pg_proc`, in no particular order.
pub fn all() -> impl Iterator<Item = &'static Function> {
    registry().by_oid.values().copied()
}

/// Returns the overloads of `name` (lower case, without schema).
pub fn by_name(name: &str) -> &'static [&'static Function] {
    registry().by_name.get(name).map_or(&[], Vec::as_slice)
}

/// Returns whether PostgreSQL 15 has a function of this name that Cairn lacks. Calling one fails with 0A000 instead of
/// 42883.
pub fn is_unsupported(name: &str) -> bool {
    include_str!("unsupported.txt").lines().any(|line| line == name)
}

/// Returns whether PostgreSQL 15 has no function or aggregate with this name and these argument types. Applications for
/// that version may define their own.
pub fn is_after_postgres_15(name: &str, args: &[TypeId]) -> bool {
    const NAMES: &str = "any_value array_reverse array_sample array_shuffle array_sort casefold crc32 crc32c date_add \
        date_subtract erf erfc gamma lgamma random_normal to_bin to_oct uuid_extract_timestamp uuid_extract_version \
        uuidv4 uuidv7 xmltext";
    match name {
        "random" | "json_strip_nulls" | "jsonb_strip_nulls" => args.len() == 2,
        "generate_series" => args.len() == 4,
        "timezone" => args.len() == 1,
        "max" | "min" => matches!(args, [TypeId::BYTEA | TypeId::RECORD]),
        "reverse" | "int2" | "int4" | "int8" => args == [TypeId::BYTEA],
        "bytea" => matches!(args, [TypeId::INT2 | TypeId::INT4 | TypeId::INT8]),
        _ => NAMES.split(' ').any(|own| own == name),
    }
}

/// Returns the function with this `pg_proc.oid`.
pub fn by_oid(oid: u32) -> Option<&'static Function> {
    registry().by_oid.get(&oid).copied()
}

#[cfg(test)]
mod tests {
    use super::{all, is_unsupported};

    #[test]
    fn implemented_functions_are_not_listed_as_unsupported() {
        let wrong: Vec<_> = all().map(|function| function.name).filter(|name| is_unsupported(name)).collect();
        assert!(wrong.is_empty(), "{wrong:?}");
        assert!(is_unsupported("xmlvalidate") && !is_unsupported("nosuch"));
    }
}
