//! System catalogs with constant contents, stored as COPY output from PostgreSQL 15.

use cairn_sql_types::{Datum, TypeId};

use super::columns as c;
use crate::routine::Language;
use crate::schema::{Method, Oid};
use crate::snapshot::Catalog;

/// Parses COPY text format: one row per line, tab-separated columns, and `\N` for NULL.
fn read(definition: &c::Definition, text: &str) -> Vec<Vec<Datum>> {
    let value = |(ty, field): (TypeId, &str)| match ty {
        _ if field == "\\N" => Datum::Null,
        TypeId::OID | TypeId::REGPROC => Datum::Oid(field.parse().unwrap_or_default()),
        TypeId::INT2 => Datum::Int2(field.parse().unwrap_or_default()),
        TypeId::BOOL => Datum::Bool(field == "t"),
        _ => Datum::text(field),
    };
    let types = || definition.columns.iter().map(|(_, ty)| *ty);
    text.lines().map(|line| types().zip(line.split('\t')).map(value).collect()).collect()
}

/// pg_opfamily
pub(super) fn operator_families(_: &Catalog) -> Vec<Vec<Datum>> {
    read(&c::PG_OPFAMILY, include_str!("fixed/pg_opfamily.txt"))
}

/// pg_amop
pub(super) fn family_operators(_: &Catalog) -> Vec<Vec<Datum>> {
    read(&c::PG_AMOP, include_str!("fixed/pg_amop.txt"))
}

/// Returns the operators that have this strategy number in a built-in family of an access method.
pub(super) fn operators_with_strategy(catalog: &Catalog, method: Method, strategy: i16) -> Vec<u32> {
    let operator = |row: Vec<Datum>| match row[4..] {
        [Datum::Int2(own), _, Datum::Oid(operator), Datum::Oid(of), _] => {
            (own == strategy && Oid(of) == method.oid()).then_some(operator)
        }
        _ => None,
    };
    family_operators(catalog).into_iter().filter_map(operator).collect()
}

/// Returns whether a built-in family has an operator for ORDER BY, such as `<->`.
pub(crate) fn has_ordering_operator(catalog: &Catalog, family: Oid) -> bool {
    family_operators(catalog)
        .iter()
        .any(|row| matches!(row[..], [_, Datum::Oid(own), .., Datum::Oid(1..)] if own == family.0))
}

/// Returns whether a built-in family has the support function of this number.
pub(crate) fn has_support_function(catalog: &Catalog, family: Oid, number: i16) -> bool {
    family_functions(catalog)
        .iter()
        .any(|row| matches!(row[..], [_, Datum::Oid(of), .., Datum::Int2(own), _] if (of, own) == (family.0, number)))
}

/// pg_amproc
pub(super) fn family_functions(_: &Catalog) -> Vec<Vec<Datum>> {
    read(&c::PG_AMPROC, include_str!("fixed/pg_amproc.txt"))
}

/// pg_language. Cairn's own languages appear once a routine uses them.
pub(super) fn languages(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let mut text = include_str!("fixed/pg_language.txt").to_owned();
    for language in [Language::Wasm, Language::Plugin] {
        if catalog.routines().any(|routine| routine.language == language) {
            text += &format!("{}\t{}\t10\tf\tt\t0\t0\t0\t\\N\n", language.oid().0, language.name());
        }
    }
    read(&c::PG_LANGUAGE, &text)
}

/// PostgreSQL's predefined roles.
pub(crate) const ROLES: &[(Oid, &str)] = &[
    (Oid(6171), "pg_database_owner"),
    (Oid(6181), "pg_read_all_data"),
    (Oid(6182), "pg_write_all_data"),
    (Oid(3373), "pg_monitor"),
    (Oid(3374), "pg_read_all_settings"),
    (Oid(3375), "pg_read_all_stats"),
    (Oid(3377), "pg_stat_scan_tables"),
    (Oid(4569), "pg_read_server_files"),
    (Oid(4570), "pg_write_server_files"),
    (Oid(4571), "pg_execute_server_program"),
    (Oid(4200), "pg_signal_backend"),
    (Oid(4544), "pg_checkpoint"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_has_all_columns() {
        let catalog = Catalog::default();
        for rows in [operator_families, family_operators, family_functions, languages] {
            let rows = rows(&catalog);
            assert!(rows.len() > 3 && rows.iter().all(|row| row.len() == rows[0].len()));
        }
        assert_eq!(family_operators(&catalog)[0].len(), c::PG_AMOP.columns.len());
    }
}
