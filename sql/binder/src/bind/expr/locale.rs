//! Application of linguistic collations. Where the [derived collation](super::collation) has a locale, the binder
//! rewrites the operation with [sort keys](crate::sort_key), so the executors only compare bytes:
//!
//! ```text
//!   a < b        ->  sort_key(a) < sort_key(b)
//!   ORDER BY a   ->  ORDER BY sort_key(a)
//!   min(a)       ->  sort_key_value(min(sort_key(a)))
//! ```

use std::sync::Arc;

use cairn_sql_catalog::collation::{self, C, DEFAULT, overrides_default};
use cairn_sql_types::collation::{compares_strings, depends_on_locale, has_own_case_rules};
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{Aggregate, Function};
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, Type, TypeId, aggregates, operators, resolve};

use super::collation::{CollationState, common_collation, indeterminate_collation, is_collatable};
use super::field_names::without_field_names;
use super::nested_locale::nested_locale;
use crate::bind::Binder;
use crate::tree::Expr;

/// Returns the locale that sorts these operands, or `None` for byte order.
pub(crate) fn sort_locale(binder: &Binder<'_>, operands: &[Expr]) -> Result<Option<Arc<str>>, SqlError> {
    match common_collation(operands) {
        CollationState::None => nested_locale(binder, operands),
        CollationState::Conflict(one, two, _) if [one, two].iter().any(|oid| binder.catalog.has_locale(*oid)) => {
            Err(indeterminate_collation("string comparison"))
        }
        state => Ok(state.oid().and_then(|oid| binder.catalog.sort_locale(oid))),
    }
}

/// Returns the collation of these operands, if it has a locale.
pub(crate) fn linguistic_collation(binder: &Binder<'_>, operands: &[Expr]) -> Option<u32> {
    common_collation(operands).oid().filter(|oid| binder.catalog.has_locale(*oid))
}

/// Returns the collation of these operands, if a routine must be told of it.
pub(crate) fn overriding_collation(binder: &Binder<'_>, operands: &[Expr]) -> Option<u32> {
    common_collation(operands).oid().filter(|oid| overrides_default(binder.catalog, *oid))
}

/// Gives an expression of type `name` the collation "C", unless it inherits one from an operand.
pub(super) fn with_name_collation(binder: &Binder<'_>, mut value: Expr) -> Expr {
    let (collation, mut inherits) = (collation::with_name_collation(binder.catalog, value.ty()).said.collation, false);
    if collation != value.ty().said.collation {
        value.for_each_child(&mut |child| inherits |= is_collatable(child.ty().id));
        if let Some(annotations) = value.annotations_mut().filter(|_| !inherits) {
            annotations.collation = collation;
        }
    }
    value
}

/// Returns the expression by which a value sorts, or `None` if that is the value itself.
pub(crate) fn sort_key(binder: &Binder<'_>, value: &Expr) -> Result<Option<Expr>, SqlError> {
    match (sort_locale(binder, std::slice::from_ref(value)), without_field_names(value)) {
        (Err(_), Expr::Row(fields, _)) => {
            let keys = fields.iter().map(|field| sort_operand(binder, field.clone())).collect::<Result<_, _>>()?;
            Ok(Some(Expr::Row(keys, Type::plain(TypeId::RECORD).collated(Collated::Implicit(C)))))
        }
        (locale, _) => Ok(locale?.map(|locale| value.clone().sort_key(&locale))),
    }
}

/// Returns the expression by which a value sorts.
pub(super) fn sort_operand(binder: &Binder<'_>, value: Expr) -> Result<Expr, SqlError> {
    Ok(sort_key(binder, &value)?.unwrap_or(value))
}

/// Builds a call of a function or an operator under its arguments' locale. Returns `None` if that has no effect.
pub(super) fn localized_call(
    binder: &Binder<'_>,
    function: &'static Function,
    args: &[Expr],
    ty: Type,
) -> Result<Option<Expr>, SqlError> {
    let is_collated_json = |id: TypeId| id == TypeId::JSONB && binder.catalog.default_collation().is_some();
    let has_strings = |id: TypeId| id.is_record() || is_collated_json(id);
    let can_be_collated = |id: TypeId| is_collatable(id) || has_strings(id.element().unwrap_or(id));
    if !args.first().is_some_and(|first| can_be_collated(first.ty().id)) {
        return Ok(None);
    }
    if function.name == "array_sort" {
        let mut keys = args[..1].to_vec();
        let Some(key_type) = replace_with_sort_keys(binder, &mut keys)? else { return Ok(None) };
        keys.extend_from_slice(&args[1..]);
        return Ok(Some(Expr::Call { function, args: keys, ty: key_type }.key_value(ty)));
    }
    if let Some(call) = super::nondeterministic::call_on_keys(binder, function, args, ty)? {
        return Ok(Some(call));
    }
    if let Some(symbol) = ordering_symbol(function) {
        let Some(locale) = sort_locale(binder, args)? else { return Ok(None) };
        let args: Vec<Expr> = args.iter().map(|arg| arg.clone().sort_key(&locale)).collect();
        let function = resolve::operator(symbol, Some(args[0].ty().id), args[0].ty().id)?.operator.function;
        return Ok(Some(Expr::Call { function, args, ty }));
    }
    if compares_strings(function) {
        return comparison_of_keys(binder, function, args, ty);
    }
    let Some(collation) = linguistic_collation(binder, args).and_then(|oid| binder.catalog.collation(oid)) else {
        return Ok(None);
    };
    let ascii_ctype = binder.context.settings.ascii_ctype;
    // The plain function is faster, and usually has the rules of the default collation.
    let is_needed = |locale: &Arc<str>| collation.oid != DEFAULT || ascii_ctype || has_own_case_rules(locale);
    let locale = collation.ctype_locale().filter(|own| is_needed(own) && depends_on_locale(function, own, ascii_ctype));
    Ok(locale.map(|locale| Expr::call_in_locale(function, args.to_vec(), ty, &locale)))
}

/// Builds a call of a function such as `bttextcmp` on sort keys. Returns `None` for byte order.
fn comparison_of_keys(
    binder: &Binder<'_>,
    function: &'static Function,
    args: &[Expr],
    ty: Type,
) -> Result<Option<Expr>, SqlError> {
    let mut keys = args.to_vec();
    let Some(key_type) = replace_with_sort_keys(binder, &mut keys)? else { return Ok(None) };
    if args.iter().any(|arg| arg.ty().id.element().unwrap_or(arg.ty().id) != TypeId::TEXT) {
        return Err(SqlError::unsupported(format!("function {} with a linguistic collation", function.name)));
    }
    Ok(Some(match is_collatable(ty.id) {
        true => Expr::Call { function, args: keys, ty: key_type }.key_value(ty),
        false => Expr::Call { function, args: keys, ty },
    }))
}

/// Returns the symbol of the ordering operator that a function implements.
fn ordering_symbol(function: &'static Function) -> Option<&'static str> {
    if function.result != TypeId::BOOL || Comparison::of(function) == Some(Comparison::Equal) {
        return None;
    }
    let is_operator = |symbol: &&str| operators::by_name(symbol).iter().any(|own| own.function.oid == function.oid);
    ["<", "<=", ">", ">="].into_iter().find(is_operator)
}

/// Replaces the candidates of GREATEST, LEAST, `min` or `max` with their sort keys if they have a locale. Returns the
/// type of the keys in that case.
pub(super) fn replace_with_sort_keys(binder: &Binder<'_>, args: &mut Vec<Expr>) -> Result<Option<Type>, SqlError> {
    let Some(locale) = sort_locale(binder, args)? else { return Ok(None) };
    *args = args.drain(..).map(|arg| arg.lossless_sort_key(&locale)).collect();
    Ok(args.first().map(Expr::ty))
}

/// Changes a call of `min` or `max` to aggregate sort keys if its argument has a locale. Returns its former result type
/// in that case, for [`Expr::key_value`].
pub(super) fn aggregate_sort_keys(
    binder: &Binder<'_>,
    aggregate: &mut &'static Aggregate,
    args: &mut Vec<Expr>,
    ty: &mut Type,
) -> Result<Option<Type>, SqlError> {
    if !matches!(aggregate.name, "min" | "max") {
        return Ok(None);
    }
    let Some(key_type) = replace_with_sort_keys(binder, args)? else { return Ok(None) };
    // The overload for arrays is polymorphic, and stays.
    if let Some(for_text) = aggregates::by_name(aggregate.name).iter().find(|own| own.args == [key_type.id]) {
        *aggregate = for_text;
    }
    Ok(Some(std::mem::replace(ty, key_type)))
}
