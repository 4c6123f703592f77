//! The catalog's own spaces. They live in memtx, exist from the first start, and hold everything else's description.
//!
//! | space | key | row |
//! |---|---|---|
//! | objects 1.1 | kind (i16), oid (u32) | the object's description as JSON, see `stored.rs`; other databases have such a space each, see `shared.rs` |
//! | sequences 1.2 | oid (u32) | the sequence's position, see `sequence.rs` |
//! | counters 1.3 | name (bytes) | the next number (i64): oids, and space numbers per engine |

use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_base::{EngineCode, SpaceId};
use cairn_txn::SpaceOptions;

use crate::schema::Oid;

/// The engine of the system spaces (memtx).
pub const SYSTEM_ENGINE: EngineCode = EngineCode(1);
/// Descriptions of schemas, tables, sequences, views, types and extensions.
pub const OBJECTS: SpaceId = SpaceId::new(SYSTEM_ENGINE, 1);
/// Positions of sequences.
pub const SEQUENCES: SpaceId = SpaceId::new(SYSTEM_ENGINE, 2);
/// Counters that hand out OIDs and space numbers.
pub const COUNTERS: SpaceId = SpaceId::new(SYSTEM_ENGINE, 3);
/// The first space number of a user's space; those below are the system's.
pub const FIRST_USER_SPACE: u32 = 1024;

/// What a row of [`OBJECTS`] describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Schema = 1,
    Table = 2,
    Sequence = 3,
    View = 4,
    Type = 5,
    Extension = 20,
    /// Another database. Only in the first one's catalog, as the next.
    Database = 30,
    /// Settings that sessions of a database or role begin with.
    Defaults = 31,
    /// A role that somebody made. Only in the first database's catalog, too.
    Role = 32,
    /// Owner and grants of one object.
    Rights = 25,
    /// A function that a user has defined.
    Routine = 26,
    /// A temporary table: only its spaces, for the start after a crash.
    Temporary = 100,
    /// A collation that a user has made.
    Collation = 23,
    /// All comments of one object.
    Comments = 21,
    /// A prepared transaction that awaits its decision.
    Prepared = 22,
    /// A transaction over several tiers that has committed.
    Decided = 24,
    /// Clusters that keep tiers of this one's tables. Only in the first database's catalog.
    ReplicaSets = 33,
}

impl Kind {
    fn from_code(code: i16) -> Option<Self> {
        let kinds = [
            Kind::Schema,
            Kind::Table,
            Kind::Sequence,
            Kind::View,
            Kind::Type,
            Kind::Extension,
            Kind::Collation,
            Kind::Comments,
            Kind::Prepared,
            Kind::Decided,
            Kind::ReplicaSets,
            Kind::Temporary,
            Kind::Database,
            Kind::Defaults,
            Kind::Role,
            Kind::Rights,
            Kind::Routine,
        ];
        { kinds }.into_iter().find(|kind| *kind as i16 == code)
    }
}

/// Key of an object's description.
pub(crate) fn object_key(kind: Kind, oid: Oid) -> Vec<u8> {
    let mut key = Vec::with_capacity(6);
    let mut writer = KeyWriter::new(&mut key);
    writer.put_i16(kind as i16, KeyOrder::ASC);
    writer.put_u32(oid.0, KeyOrder::ASC);
    key
}

/// Key of an object's comments: OIDs are unique only within one of PostgreSQL's catalogs.
pub(crate) fn comment_key(class: Oid, object: Oid) -> Vec<u8> {
    key_of_class(Kind::Comments, class, object)
}

/// Key of an object's owner and grants.
pub(crate) fn rights_key(class: Oid, object: Oid) -> Vec<u8> {
    key_of_class(Kind::Rights, class, object)
}

fn key_of_class(kind: Kind, class: Oid, object: Oid) -> Vec<u8> {
    let mut key = object_key(kind, object);
    KeyWriter::new(&mut key).put_u32(class.0, KeyOrder::ASC);
    key
}

/// What a key of [`OBJECTS`] names; `None`: no key of ours.
pub(crate) fn parse_object_key(key: &[u8]) -> Option<(Kind, Oid)> {
    let mut reader = KeyReader::new(key);
    let kind = Kind::from_code(reader.take_i16(KeyOrder::ASC).ok()?)?;
    Some((kind, Oid(reader.take_u32(KeyOrder::ASC).ok()?)))
}

/// Key of a sequence's position.
pub(crate) fn sequence_key(oid: Oid) -> [u8; 4] {
    oid.0.to_be_bytes()
}

/// The key whose row lock stands for a whole table: statements take it shared, DDL takes it exclusively.
/// It is the key of the table's own description, so that a lock is also a claim on the catalog row.
pub fn table_lock_key(table: Oid) -> [u8; 6] {
    // Every statement asks for it: no allocation.
    let [a, b, c, d] = table.0.to_be_bytes();
    [0x80, Kind::Table as u8, a, b, c, d]
}

/// The table that a key of a catalog's descriptions stands for as a lock; `None`: another object's.
pub fn locked_table(key: &[u8]) -> Option<Oid> {
    parse_object_key(key).filter(|(kind, _)| *kind == Kind::Table).map(|(_, oid)| oid)
}

/// The settings of a table that are for its engine: `WITH (vinyl.bloom_bits = 12)`. The others are PostgreSQL's storage
/// parameters, kept and shown.
pub fn engine_options(engine: &str, options: &[(String, String)]) -> SpaceOptions {
    let own = |(name, value): &(String, String)| {
        let setting = name.strip_prefix(engine)?.strip_prefix('.')?;
        Some((setting.to_owned(), value.clone()))
    };
    SpaceOptions { settings: options.iter().filter_map(own).collect() }
}

/// The key whose row lock lets one transaction at a time change the catalog.
pub const DDL_LOCK_KEY: &[u8] = b"ddl";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_locked_by_the_key_of_its_description() {
        for table in [0, 16_384, 0x0102_0304, u32::MAX].map(Oid) {
            assert_eq!(table_lock_key(table)[..], object_key(Kind::Table, table));
        }
    }
}
