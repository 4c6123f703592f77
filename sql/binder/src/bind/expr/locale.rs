//! Application of linguistic collations. Where the [derived collation](super::collation) has a locale, the binder
//! rewrites the operation with [sort keys](crate::sort_key), so the executors only compare bytes:
//!
//! ```text
//!   a < b        ->  sort_key(a) < sort_key(b)
//!   ORDER BY a   ->  ORDER BY sort_key(a)
//!   min(a)       ->  sort_key_value(min(sort_key(a)))
//! ```

use std::sync::Arc;

use cairn_sql_types::collation::{compares_strings, depends_on_locale};
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{Aggregate, Function};
use cairn_sql_types::{SqlError, Type, TypeId, aggregates, operators, resolve};

use super::collation::{CollationState, common_collation, expr_collation, indeterminate_collation, is_collatable};
use crate::bind::{Binder, scalar_fields};
use crate::tree::Expr;

/// Returns the locale that sorts these operands, or `None` for byte order.
pub(crate) fn sort_locale(binder: &Binder<'_>, operands: &[Expr]) -> Result<Option<Arc<str>>, SqlError> {
    match common_collation(operands) {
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

/// Returns the expression by which a value sorts, or `None` if that is the value itself.
pub(crate) fn sort_key(binder: &Binder<'_>, value: &Expr) -> Result<Option<Expr>, SqlError> {
    if let Expr::Row(fields, _) = super::field_names::without_field_names(value)
        && has_collated_field(binder, value)
    {
        let keys = fields.iter().map(|field| sort_operand(binder, field.clone())).collect::<Result<_, _>>()?;
        return Ok(Some(Expr::Row(keys, TypeId::RECORD.into())));
    }
    reject_collated_rows(binder, std::slice::from_ref(value))?;
    Ok(sort_locale(binder, std::slice::from_ref(value))?.map(|locale| value.clone().sort_key(&locale)))
}

/// Returns the expression by which a value sorts.
pub(super) fn sort_operand(binder: &Binder<'_>, value: Expr) -> Result<Expr, SqlError> {
    Ok(sort_key(binder, &value)?.unwrap_or(value))
}

/// Returns whether a value is a row, or an array of rows, with a field that does not sort by bytes.
fn has_collated_field(binder: &Binder<'_>, value: &Expr) -> bool {
    let ty = value.ty().id.element().map_or(value.ty(), Type::plain);
    let is_collated = |field: &Expr| {
        let locale = expr_collation(field).oid().and_then(|oid| binder.catalog.sort_locale(oid));
        locale.is_some() || has_collated_field(binder, field)
    };
    match value {
        _ if !ty.id.is_record() => false,
        Expr::Row(fields, _) => fields.iter().any(is_collated),
        _ => scalar_fields(binder, ty).into_iter().any(|field| is_collated(&Expr::Element(field))),
    }
}

fn reject_collated_rows(binder: &Binder<'_>, values: &[Expr]) -> Result<(), SqlError> {
    match values.iter().any(|value| has_collated_field(binder, value)) {
        true => Err(SqlError::unsupported("ordering composite values that have a field with a linguistic collation")
            .hint("Compare or sort the fields instead.")),
        false => Ok(()),
    }
}

/// Builds a call of a function or an operator under its arguments' locale. Returns `None` if that has no effect.
pub(super) fn localized_call(
    binder: &Binder<'_>,
    function: &'static Function,
    args: &[Expr],
    ty: Type,
) -> Result<Option<Expr>, SqlError> {
    let can_be_collated = |id: TypeId| is_collatable(id) || id.element().unwrap_or(id).is_record();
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
        reject_collated_rows(binder, args)?;
        let Some(locale) = sort_locale(binder, args)? else { return Ok(None) };
        let args: Vec<Expr> = args.iter().map(|arg| arg.clone().sort_key(&locale)).collect();
        let function = resolve::operator(symbol, Some(args[0].ty().id), args[0].ty().id)?.operator.function;
        return Ok(Some(Expr::Call { function, args, ty }));
    }
    let Some(collation) = linguistic_collation(binder, args).and_then(|oid| binder.catalog.collation(oid)) else {
        return Ok(None);
    };
    if compares_strings(function) {
        return Err(SqlError::unsupported(format!("function {} with collation \"{}\"", function.name, collation.name)));
    }
    let ascii_ctype = binder.context.settings.ascii_ctype;
    let locale = collation.ctype_locale().filter(|locale| depends_on_locale(function, locale, ascii_ctype));
    Ok(locale.map(|locale| Expr::call_in_locale(function, args.to_vec(), ty, &locale)))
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
    reject_collated_rows(binder, args)?;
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
