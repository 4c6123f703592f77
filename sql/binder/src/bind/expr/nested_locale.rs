//! The locales that sort the strings inside rows and `jsonb` values.
//!
//! Each field of a row has its own collation. The strings of `jsonb`, and of a row whose fields are not known until
//! execution, have the default collation.

use std::sync::Arc;

use cairn_sql_catalog::collation::C;
use cairn_sql_types::collation::{FIELD_END, NONDETERMINISTIC};
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, Type, TypeId};

use super::collation::{expr_collation, is_collatable};
use super::field_names::without_field_names;
use crate::bind::{Binder, row_fields, scalar_fields};
use crate::tree::Expr;

/// A locale, or `None` for byte order.
type Order = Option<Arc<str>>;

/// Returns the locale of the sort keys of these values. Raises 0A000 if no key can express their collations.
pub(super) fn nested_locale(binder: &Binder<'_>, values: &[Expr]) -> Result<Order, SqlError> {
    let refusal = || {
        SqlError::unsupported("ordering composite values with this mix of collations")
            .hint("Compare or sort the fields instead.")
    };
    let by_fields = |value: &Expr| {
        let locale = |field: &Expr| Some(format!("{}{FIELD_END}", only(orders(binder, field))?.unwrap_or_default()));
        fields(binder, value)?.iter().map(locale).collect::<Option<String>>().map(|all| Some(all.into()))
    };
    only(values.iter().flat_map(|value| orders(binder, value)).collect())
        .or_else(|| only(values.iter().map(by_fields).collect::<Option<_>>()?))
        .ok_or_else(refusal)
}

/// Returns the one order in a list, unless it has several or a nondeterministic one.
fn only(mut orders: Vec<Order>) -> Option<Order> {
    orders.dedup();
    let is_deterministic = orders.iter().flatten().all(|locale| !locale.starts_with(NONDETERMINISTIC));
    (orders.len() <= 1 && is_deterministic).then(|| orders.pop().flatten())
}

fn element_type(value: &Expr) -> Type {
    value.ty().id.element().map_or(value.ty(), Type::plain)
}

/// Returns the fields of a row, or of the rows in an array, if they are known.
fn fields(binder: &Binder<'_>, value: &Expr) -> Option<Vec<Expr>> {
    match without_field_names(value) {
        Expr::Row(fields, ty) if ty.id == TypeId::RECORD => Some(fields.clone()),
        _ => Some(row_fields(binder, element_type(value)).ok()??.iter().map(|own| Expr::Element(own.ty)).collect()),
    }
}

/// Returns the order of each string in a value. It omits `name`, which never gets a key.
fn orders(binder: &Binder<'_>, value: &Expr) -> Vec<Order> {
    let (ty, default) = (element_type(value), || binder.catalog.default_collation().and_then(|own| own.sort_locale()));
    match without_field_names(value) {
        _ if ty.id == TypeId::NAME => Vec::new(),
        _ if is_collatable(ty.id) => vec![expr_collation(value).oid().and_then(|oid| binder.catalog.sort_locale(oid))],
        _ if ty.id == TypeId::JSONB => vec![default()],
        // A row with the collation "C" is a sort key.
        _ if !ty.id.is_record() || value.ty().said.collation == Collated::Implicit(C) => Vec::new(),
        Expr::Row(fields, _) if ty.id == TypeId::RECORD => fields.iter().flat_map(|own| orders(binder, own)).collect(),
        _ if matches!(row_fields(binder, ty), Ok(None)) => Vec::from_iter(default().map(Some)),
        _ => scalar_fields(binder, ty).into_iter().flat_map(|own| orders(binder, &Expr::Element(own))).collect(),
    }
}
