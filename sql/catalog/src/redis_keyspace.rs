//! The relations of a Redis keyspace that hold the members of its keys. The policies of the table `keys` also protect
//! them. `docs/formats/redis.md` describes the schema.

use std::sync::Arc;

use crate::comment::{Subject, class};
use crate::schema::{Oid, Relation, Table, View};
use crate::snapshot::Catalog;

/// These are tables in format 1, and views in format 2.
const MEMBER_RELATIONS: [&str; 5] = ["hash", "list", "set", "zset", "stream"];

/// How a table's rows refer to their keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeyLink {
    /// By the column `key`.
    Name,
    /// By the number of a collection, which is in the key's `overflow`.
    Collection,
    /// By the number of a collection whose key has been deleted.
    DeletedCollection,
}

/// Returns the table `keys` of a schema, if the schema is a keyspace.
fn keys_in(catalog: &Catalog, schema: Oid) -> Option<&Arc<Table>> {
    let comment = catalog.comment(Subject { class: class::SCHEMA, object: schema, part: 0 })?;
    match catalog.relation(schema, "keys")? {
        Relation::Table(keys) if comment.starts_with("Redis keyspace, format ") => Some(keys),
        _ => None,
    }
}

/// Returns the table of the keys to which a table's rows belong.
pub fn keys_of<'c>(catalog: &'c Catalog, table: &Table) -> Option<(&'c Arc<Table>, KeyLink)> {
    let link = match &*table.name {
        "edits" | "stream_group" | "stream_consumer" | "stream_pending" => KeyLink::Name,
        name if MEMBER_RELATIONS.contains(&name) => KeyLink::Name,
        "nodes" => KeyLink::Collection,
        "garbage" => KeyLink::DeletedCollection,
        _ => return None,
    };
    Some((keys_in(catalog, table.schema)?, link))
}

/// Returns whether a table stores the keys or the members of a keyspace.
#[doc(hidden)]
pub fn is_keyspace_table(catalog: &Catalog, table: &Table) -> bool {
    &*table.name == "keys" && keys_in(catalog, table.schema).is_some() || keys_of(catalog, table).is_some()
}

/// Returns whether a view shows the members of keys.
pub fn is_member_view(catalog: &Catalog, view: &View) -> bool {
    (&*view.name == "members" || MEMBER_RELATIONS.contains(&&*view.name)) && keys_in(catalog, view.schema).is_some()
}
