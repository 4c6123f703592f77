//! Equality under nondeterministic collations, where different strings can be equal. The executors compare bytes, so
//! every operation that tests equality gets [sort keys](super::locale) as its operands, or fails with 0A000.

use std::sync::Arc;

use cairn_sql_types::kernel::Function;
use cairn_sql_types::{SqlError, Type, TypeId, operators, resolve};

use super::collation::{common_collation, is_collatable};
use crate::bind::{Binder, scalar_fields};
use crate::tree::Expr;

/// Returns the locale under which these operands are equal, or `None` if their bytes decide.
pub(crate) fn equality_locale(binder: &Binder<'_>, operands: &[Expr]) -> Result<Option<Arc<str>>, SqlError> {
    if !has_any(binder) {
        return Ok(None);
    }
    for value in operands {
        let ty = value.ty().id.element().map_or(value.ty(), Type::plain);
        let fields: Vec<Expr> = match super::field_names::without_field_names(value) {
            _ if ty.id == TypeId::CITEXT => return Ok(None),
            _ if !ty.id.is_record() => continue,
            Expr::Row(fields, _) => fields.clone(),
            _ => scalar_fields(binder, ty).into_iter().map(Expr::Element).collect(),
        };
        fields.chunks(1).try_for_each(|field| reject(binder, field, "comparing composite values"))?;
    }
    let collation = common_collation(operands).oid().and_then(|oid| binder.catalog.collation(oid));
    Ok(collation.filter(|own| own.nondeterministic).and_then(|own| own.sort_locale()))
}

/// Returns whether the database has a nondeterministic collation.
pub(crate) fn has_any(binder: &Binder<'_>) -> bool {
    binder.catalog.user_collations().any(|own| own.nondeterministic)
}

/// Fails with 0A000 if the operands of `what` have a nondeterministic collation.
pub(crate) fn reject(binder: &Binder<'_>, operands: &[Expr], what: &str) -> Result<(), SqlError> {
    equality_locale(binder, operands)?.map_or(Ok(()), |_| Err(unsupported(what)))
}

pub(crate) fn unsupported(what: &str) -> SqlError {
    SqlError::unsupported_message(format!("nondeterministic collations are not supported for {what}"))
}

/// Returns the expression by which a value is grouped, or `None` if that is the value itself.
pub(crate) fn grouping_key(binder: &Binder<'_>, value: &Expr) -> Result<Option<Expr>, SqlError> {
    Ok(equality_locale(binder, std::slice::from_ref(value))?.map(|locale| value.clone().grouping_key(&locale)))
}

/// Replaces the operands of `=` or `<>` with their keys if they need them, and returns the function for the keys.
pub(super) fn compare_keys(
    binder: &Binder<'_>,
    symbol: &str,
    operands: &mut [Expr],
) -> Result<Option<&'static Function>, SqlError> {
    let Some(locale) = equality_locale(binder, operands)? else { return Ok(None) };
    operands.iter_mut().for_each(|operand| *operand = operand.clone().sort_key(&locale));
    let ty = operands[0].ty().id;
    Ok(Some(resolve::operator(symbol, Some(ty), ty)?.operator.function))
}

/// Builds a call that tests its arguments, or their parts, for equality. Returns `None` if it needs no keys.
pub(super) fn call_on_keys(
    binder: &Binder<'_>,
    function: &'static Function,
    args: &[Expr],
    ty: Type,
) -> Result<Option<Expr>, SqlError> {
    if !has_any(binder) {
        return Ok(None);
    }
    let operator = operators::all().find(|own| own.function.name == function.name).map(|own| own.name);
    let mut args = args.to_vec();
    let refused = match (operator.unwrap_or_default(), function.name) {
        (symbol @ ("=" | "<>"), _) => {
            return Ok(compare_keys(binder, symbol, &mut args)?.map(|function| Expr::Call { function, args, ty }));
        }
        (_, "arraycontains" | "arraycontained" | "arrayoverlap" | "array_position" | "array_positions") => {
            return Ok(compare_keys(binder, "=", &mut args[..2])?.map(|_| Expr::Call { function, args, ty }));
        }
        ("~~" | "!~~", _) | (_, "like" | "notlike") => "LIKE",
        ("~~*" | "!~~*", _) => "ILIKE",
        ("~" | "!~" | "~*" | "!~*", _) => "regular expressions",
        (_, name) if name.starts_with("regexp_") || name == "substring" && is_collatable(args[1].ty().id) => {
            "regular expressions"
        }
        (_, "position" | "strpos" | "replace" | "split_part" | "starts_with" | "string_to_array") => {
            "substring searches"
        }
        (_, name @ ("array_remove" | "array_replace" | "hashtext" | "hashtextextended")) => name,
        _ => return Ok(None),
    };
    reject(binder, &args, refused).map(|()| None)
}
