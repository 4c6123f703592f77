//! Enum comparison and support functions.

use std::sync::Arc;

use crate::compare::compare;
use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions, typed};
use crate::kernel::EvalContext;
use crate::ty::TypeId;
use crate::user::{Label, Labels, lookup};

fn order(a: &Datum, b: &Datum) -> std::cmp::Ordering {
    compare(TypeId::ANYENUM, a, b)
}

/// Returns the enum type of the arguments, which is known even if their values are NULL.
fn enum_of(types: &[TypeId]) -> Result<TypeId, SqlError> {
    types
        .iter()
        .copied()
        .find(|ty| ty.is_enum())
        .ok_or_else(|| SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "could not determine actual enum type"))
}

fn with_labels<T>(
    context: &EvalContext<'_>,
    types: &[TypeId],
    read: impl FnOnce(TypeId, &Labels) -> T,
) -> Result<T, SqlError> {
    let ty = enum_of(types)?;
    let found = lookup(context, ty)?;
    let labels = found.labels().ok_or_else(|| SqlError::internal("type is not an enum"))?;
    Ok(read(ty, labels))
}

fn end(context: &EvalContext<'_>, types: &[TypeId], last: bool) -> Result<Datum, SqlError> {
    let (ty, rank) = with_labels(context, types, |ty, labels| {
        let label = if last { labels.iter().next_back() } else { labels.iter().next() };
        label.map_or(Ok(()), |label| label.check_committed(ty))?;
        Ok::<_, SqlError>((ty, label.map(|label| label.rank)))
    })??;
    rank.map(|rank| Datum::Enum(ty, rank)).ok_or_else(|| {
        let message = format!("enum {} contains no values", ty.sql_name());
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
    })
}

fn enum_first(context: &EvalContext<'_>, types: &[TypeId], _: &[Datum]) -> Result<Datum, SqlError> {
    end(context, types, false)
}

fn enum_last(context: &EvalContext<'_>, types: &[TypeId], _: &[Datum]) -> Result<Datum, SqlError> {
    end(context, types, true)
}

/// Returns all labels, or those between the two arguments inclusive. A NULL bound is unbounded.
fn enum_range(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let bound = |at: usize| match args.get(at).filter(|_| args.len() == 2) {
        Some(Datum::Enum(_, rank)) => Some(*rank),
        _ => None,
    };
    let (low, high) = (bound(0), bound(1));
    with_labels(context, types, |ty, labels| {
        let inside = |rank: i64| low.is_none_or(|low| low <= rank) && high.is_none_or(|high| rank <= high);
        let labels = labels.iter().filter(|label| inside(label.rank));
        let value = |label: &Label| label.check_committed(ty).map(|()| Datum::Enum(ty, label.rank));
        let elements = labels.map(value).collect::<Result<Vec<Datum>, _>>()?;
        let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
        Ok(Datum::Array(Arc::new(Array { element: ty, dimensions, elements })))
    })?
}

functions! {
    3508 enum_eq(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_eq());
    3509 enum_ne(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_ne());
    3510 enum_lt(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_lt());
    3511 enum_gt(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_gt());
    3512 enum_le(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_le());
    3513 enum_ge(ANYENUM, ANYENUM) -> BOOL = f!(|a: &Datum, b: &Datum| order(a, b).is_ge());
    3514 enum_cmp(ANYENUM, ANYENUM) -> INT4 = f!(|a: &Datum, b: &Datum| order(a, b) as i32);
    3524 enum_smaller(ANYENUM, ANYENUM) -> ANYENUM = f!(|a: &Datum, b: &Datum| if order(a, b).is_lt() { a } else { b });
    3525 enum_larger(ANYENUM, ANYENUM) -> ANYENUM = f!(|a: &Datum, b: &Datum| if order(a, b).is_gt() { a } else { b });
    3528 enum_first(ANYENUM) -> ANYENUM [stable, lax] = typed(enum_first);
    3529 enum_last(ANYENUM) -> ANYENUM [stable, lax] = typed(enum_last);
    3530 enum_range(ANYENUM, ANYENUM) -> ANYARRAY [stable, lax] = typed(enum_range);
    3531 enum_range(ANYENUM) -> ANYARRAY [stable, lax] = typed(enum_range);
}
