//! A schema in format 1 also has one row for each member, in the table of its type. Commands write these rows for SQL
//! and for earlier releases, and never read them.

use bytes::Bytes;

use super::{Entry, Kind, Member, stored_key};
use crate::keyspace::Keyspace;

/// Returns the columns after `key` of a type's table.
pub(super) fn columns(kind: Kind) -> &'static str {
    match kind {
        Kind::Hash => "field, long_field, value",
        Kind::List => "position, value",
        Kind::Set => "member, long_member, shuffle",
        Kind::SortedSet => "member, long_member, score",
        Kind::Stream | Kind::String => "id, fields",
    }
}

pub(super) fn put(db: &mut Keyspace, entry: &Entry, member: &Member) {
    // The foreign key needs the key's row.
    db.write_key(&entry.key);
    let sql = match entry.kind {
        Kind::Hash => {
            "INSERT INTO @.hash VALUES ($1, @.indexed($2), @.if_long($2), $3) ON CONFLICT (key, field) DO UPDATE SET value = $3"
        }
        Kind::List => {
            "INSERT INTO @.list VALUES ($1, @.decode_position($2), $3) ON CONFLICT (key, position) DO UPDATE SET value = $3"
        }
        Kind::Set => "INSERT INTO @.set VALUES ($1, @.indexed($2), @.if_long($2)) ON CONFLICT DO NOTHING",
        Kind::SortedSet => {
            "INSERT INTO @.zset VALUES ($1, @.indexed($2), @.if_long($2), $4) ON CONFLICT (key, member) DO UPDATE SET score = $4"
        }
        Kind::Stream | Kind::String => "INSERT INTO @.stream VALUES ($1, $2, @.decode_parts($3, 0))",
    };
    db.sql.queue(sql, &[&*stored_key(&entry.key), &member.name, &member.value, &member.score]);
}

pub(super) fn remove(db: &mut Keyspace, entry: &Entry, name: &[u8]) {
    let sql = match entry.kind {
        Kind::Hash => "DELETE FROM @.hash WHERE key = $1 AND field = @.indexed($2)",
        Kind::List => "DELETE FROM @.list WHERE key = $1 AND position = @.decode_position($2)",
        Kind::Set => "DELETE FROM @.set WHERE key = $1 AND member = @.indexed($2)",
        Kind::SortedSet => "DELETE FROM @.zset WHERE key = $1 AND member = @.indexed($2)",
        Kind::Stream | Kind::String => "DELETE FROM @.stream WHERE key = $1 AND id = $2",
    };
    db.sql.queue(sql, &[&*stored_key(&entry.key), &Bytes::copy_from_slice(name)]);
}
