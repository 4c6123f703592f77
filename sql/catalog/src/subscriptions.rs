//! The schema in which a database stores its subscriptions. `cairn-launcher` defines its contents. The binder replaces
//! an empty system relation, such as `pg_subscription`, by the view of the same name in this schema.

use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;

/// The name of the schema. Only a superuser can create it.
pub const SUBSCRIBER_SCHEMA: &str = "pg_subscriber";

pub(crate) fn schema(catalog: &Catalog) -> Option<Oid> {
    catalog.schema(SUBSCRIBER_SCHEMA).map(|schema| schema.oid)
}

/// Finds a relation in the schema.
#[doc(hidden)]
pub fn relation<'a>(catalog: &'a Catalog, name: &str) -> Option<&'a Relation> {
    catalog.relation(schema(catalog)?, name)
}
