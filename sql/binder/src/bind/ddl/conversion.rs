//! The conversions of ALTER COLUMN TYPE that leave every stored value as it is. PostgreSQL's counterparts are
//! `ATColumnChangeRequiresRewrite` and the support functions of its length coercions.

use cairn_sql_types::functions::domain;
use cairn_sql_types::{Datum, Type, TypeId};

use crate::bind::Binder;
use crate::tree::{Expr, RelId};

/// The digits of a second that dates and times store.
const FRACTION_DIGITS_MAX: i32 = 6;

/// Returns whether a row that holds the old value of `column` also holds `value`, byte for byte.
pub(super) fn keeps_bytes(binder: &Binder<'_>, value: &Expr, column: (RelId, usize)) -> bool {
    let keeps = |inner: &Expr| keeps_bytes(binder, inner, column);
    match value {
        Expr::Column(rel, at, _) => (*rel, *at) == column,
        Expr::Relabel(inner, ty) => is_stored_alike(inner.ty().id, ty.id) && keeps(inner),
        Expr::Length { arg, ty, .. } => arg.ty().id == ty.id && is_widening(arg.ty(), *ty) && keeps(arg),
        Expr::Call { function, args, ty } => match args.as_slice() {
            [inner, Expr::Const(Datum::Oid(oid), _)] if function.name == domain::CHECKED.name => {
                !has_constraints(binder, TypeId(*oid)) && keeps(inner)
            }
            [inner] if matches!(function.name, "timestamp" | "timestamptz") => {
                let is_timestamp = |ty: TypeId| matches!(ty, TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ);
                is_timestamp(inner.ty().id)
                    && is_timestamp(ty.id)
                    && binder.context.settings.time_zone.is_always_utc()
                    && keeps(inner)
            }
            _ => false,
        },
        _ => false,
    }
}

/// Returns whether two binary-coercible types have the same row format. An array's includes its element type.
fn is_stored_alike(from: TypeId, to: TypeId) -> bool {
    const GROUPS: [&[TypeId]; 3] = [
        &[TypeId::TEXT, TypeId::VARCHAR, TypeId::BPCHAR, TypeId::CITEXT, TypeId::XML],
        &[TypeId::CIDR, TypeId::INET],
        &[TypeId::BIT, TypeId::VARBIT],
    ];
    from == to || GROUPS.iter().any(|group| group.contains(&from) && group.contains(&to))
}

/// Returns whether the modifier of `to` admits every value of `from` unchanged.
fn is_widening(from: Type, to: Type) -> bool {
    let (old, new) = (from.modifier, to.modifier);
    match to.id {
        _ if new < 0 || old == new => true,
        TypeId::TIME | TypeId::TIMETZ | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ => {
            new >= if old < 0 { FRACTION_DIGITS_MAX } else { old }
        }
        TypeId::INTERVAL => interval_resolution(new) >= interval_resolution(old),
        TypeId::VARCHAR | TypeId::VARBIT => old >= 0 && new > old,
        // The precision is in the high half. Another scale would change the stored digits.
        TypeId::NUMERIC => old >= 0 && new > old && (new - old) & 0xffff == 0,
        _ => false,
    }
}

/// Ranks an interval's modifier by the smallest unit that it keeps, from years to microseconds.
fn interval_resolution(modifier: i32) -> i32 {
    // The bits of the fields YEAR, MONTH, DAY, HOUR, MINUTE and SECOND. Without a modifier, all are set.
    const FIELDS: [i32; 6] = [2, 1, 3, 10, 11, 12];
    match FIELDS.iter().rposition(|bit| (modifier >> 16) & (1 << bit) != 0) {
        Some(seconds @ 5) => seconds as i32 + (modifier & 0xffff).min(FRACTION_DIGITS_MAX),
        field => field.map_or(0, |field| field as i32),
    }
}

fn has_constraints(binder: &Binder<'_>, ty: TypeId) -> bool {
    let found = binder.catalog.user_type(ty.element().unwrap_or(ty));
    found.as_ref().and_then(|found| found.domain()).is_none_or(|own| {
        own.not_null || !own.checks.is_empty() || own.parent.is_some_and(|parent| has_constraints(binder, parent))
    })
}
