//! How keys and their members are stored in rows. `docs/formats/redis.md` specifies the encodings.
//!
//! ```text
//!   collection --> tree --> node
//!        |           |
//!        v           v
//!   member_tables  cache --> keys, nodes
//! ```
//!
//! This file has the operations on all rows of a key.

mod cache;
mod collection;
mod entry;
mod key_map;
mod long_keys;
mod member;
mod member_tables;
mod node;
mod tree;

use bytes::Bytes;

pub(crate) use self::cache::Cache;
pub(crate) use self::collection::PAGE_MEMBERS;
use self::entry::Overflow;
pub(crate) use self::entry::{Entry, KEY_OVERHEAD_BYTES, Kind};
pub(crate) use self::long_keys::{stored_key, whole_key};
pub(crate) use self::member::{End, Member};
pub(crate) use self::node::values;
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::schema;

/// The tables of consumer groups, parents first, each with its columns after `key`.
const GROUP_TABLES: [(&str, &str); 3] = [
    ("stream_group", "group_name, last_id, entries_read"),
    ("stream_consumer", "group_name, consumer, seen_at"),
    ("stream_pending", "group_name, id, consumer, delivered_at, deliveries"),
];

/// Deletes a key, and leaves its nodes to maintenance. Returns its type if it existed.
pub(crate) fn delete(db: &mut Keyspace, key: &Bytes) -> Option<Kind> {
    let old = db.replace_key(key, None)?;
    db.write_key(key);
    if let Some(overflow) = old.packed.overflow.filter(|overflow| overflow.bytes > 0) {
        db.sql.queue("INSERT INTO @.garbage VALUES ($1, $2)", &[&overflow.origin, &overflow.collection]);
    }
    if old.kind == Kind::Stream {
        db.sql.queue("DELETE FROM @.stream_group WHERE key = $1", &[&*stored_key(key)]);
    }
    Some(old.kind)
}

/// Creates `target` in a database, with the contents of a key of the selected one. The command must have read
/// `target`, and deleted it if it existed. A move within a database passes the nodes on without copying them.
pub(crate) async fn transfer(
    db: &mut Keyspace,
    mut source: Entry,
    (database, target): (u8, &Bytes),
    is_move: bool,
) -> Result<()> {
    let (selected, key, kind) = (db.sql.database, source.key.clone(), source.kind);
    let mut copy = Entry { key: target.clone(), ..source.clone() };
    if is_move && database == selected {
        source.packed.overflow = None;
    }
    db.sql.database = database;
    if let (Some(old), Some(new)) = (&source.packed.overflow, &mut copy.packed.overflow) {
        *new = Overflow { last_node: old.last_node, bytes: old.bytes, ..Overflow::new(target) }.into();
        db.write_changes().await?;
        let sql = format!(
            "INSERT INTO @.nodes SELECT $3, $4, node, items FROM {}.nodes WHERE origin = $1 AND collection = $2",
            schema::name(selected)
        );
        db.sql.queue(&sql, &[&old.origin, &old.collection, &new.origin, &new.collection]);
    }
    db.create(copy);
    let mut tables = if kind == Kind::Stream { GROUP_TABLES.to_vec() } else { Vec::new() };
    if kind != Kind::String && db.has_member_tables().await? {
        db.write_changes().await?;
        tables.push((kind.name(), member_tables::columns(kind)));
    }
    for (table, columns) in tables {
        let sql = format!(
            "INSERT INTO @.{table} SELECT $2, {columns} FROM {}.{table} WHERE key = $1",
            schema::name(selected)
        );
        db.sql.queue(&sql, &[&*stored_key(&key), &*stored_key(target)]);
    }
    db.sql.database = selected;
    if is_move {
        db.replace_key(&key, Some(source));
        db.delete(&key);
    }
    Ok(())
}
