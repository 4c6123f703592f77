//! A database's default collation, and the types and catalogs that do not follow it.

use std::sync::Arc;

use cairn_sql_types::collation::is_byte_order;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::{C, DEFAULT};
use crate::schema::{Oid, SystemRelation, Table};
use crate::snapshot::Catalog;

/// Fails with 55000 if the database has a default collation, or anything that is stored in the default order.
pub fn check_default_definable(catalog: &Catalog) -> Result<(), SqlError> {
    // The server's own tables have only indexes that stay valid in any order.
    let is_users = |table: &&Arc<Table>| {
        table.is_temporary() || catalog.schema_by_oid(table.schema).is_some_and(|own| !own.name.starts_with("pg_"))
    };
    let reason = if let Some(own) = catalog.default_collation() {
        format!("already has the locale \"{}\"", own.locale_name())
    } else if let Some(table) = catalog.tables().find(is_users) {
        format!("has table \"{}\"", table.name)
    } else if let Some(ty) = catalog.user_types().find(|ty| ty.id.is_range()) {
        format!("has range type \"{}\"", ty.name)
    } else {
        return Ok(());
    };
    let message = format!("cannot set the default collation of a database that {reason}");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .hint("Create another database with LOCALE, and load a dump into it."))
}

/// Returns whether a collation can give other results than the default one.
pub fn overrides_default(catalog: &Catalog, collation: u32) -> bool {
    collation != DEFAULT && (catalog.default_collation().is_some() || catalog.has_locale(collation))
}

/// Returns `datcollate` and `datctype`.
pub fn locale_names(catalog: &Catalog) -> [&str; 2] {
    let default = catalog.default_collation().filter(|own| !own.collate.is_empty());
    let ctype = default.filter(|own| !is_byte_order(&own.ctype)).map(|own| own.ctype.as_str());
    [default.map_or("C", |own| &own.collate), ctype.unwrap_or(crate::shared::ctype_name(catalog.home.ascii_ctype))]
}

/// Gives the type `name` its collation "C". That is needed only if the default collation differs.
#[inline]
pub fn with_name_collation(catalog: &Catalog, ty: Type) -> Type {
    let is_default = matches!(ty.said.collation, Collated::Derived | Collated::Implicit(DEFAULT));
    match catalog.default_collation().is_some() && is_default && ty.id.element().unwrap_or(ty.id) == TypeId::NAME {
        true => ty.collated(Collated::Implicit(C)),
        false => ty,
    }
}

/// Returns the type of a reference to a column of a system relation. As in PostgreSQL, all text in the catalogs and
/// in `information_schema` has the collation "C".
pub fn system_column_type(catalog: &Catalog, relation: &SystemRelation, ty: TypeId) -> Type {
    let is_bytewise = catalog.default_collation().is_some()
        && (!relation.view || relation.schema != Oid::PG_CATALOG)
        && TypeInfo::of(ty).is_some_and(|info| info.collation != 0);
    if is_bytewise { Type::plain(ty).collated(Collated::Implicit(C)) } else { with_name_collation(catalog, ty.into()) }
}
