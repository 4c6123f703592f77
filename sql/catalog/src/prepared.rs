//! Catalog rows of prepared transactions.
//!
//! A prepared transaction is stored as rows until it is decided. The first row is its [`PreparedTransaction`], and
//! `cairn_txn` writes the others. Older versions of Cairn, which would not restore its locks, reject this row kind.

use std::collections::BTreeMap;

use cairn_txn::{Direction, KeyRange, PreparedAt, Shard, SpaceId, Txn};
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{COUNTERS, Kind, OBJECTS, object_key, parse_object_key};
use crate::stored;

/// The space of the rows of distributed transactions. Unlike [`OBJECTS`], it does not make followers reload the catalog.
#[doc(hidden)]
pub const PARTS: SpaceId = COUNTERS;

/// Prepared transactions from this number on are stored in [`PARTS`].
#[doc(hidden)]
pub const FIRST_PART_NUMBER: u32 = 1 << 30;

/// The prefix of their keys. No counter's name begins with it.
const PART_PREFIX: &[u8] = b"\xffp";

/// One prepared transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreparedTransaction {
    /// The global transaction id.
    pub gid: String,
    /// The role that prepared it.
    pub owner: String,
    /// The OID of its database.
    pub database: u32,
    /// The time of the prepare, in microseconds since 2000-01-01 UTC.
    pub at: i64,
    /// Advisory locks that it holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advisory: Vec<AdvisoryLock>,
    /// The participants, which prepare under the same id. The transaction has committed once all of them have prepared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// Whether it contains DDL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reshapes: bool,
    /// Whether the prepare has completed. Until then, the entry only reserves the id.
    #[serde(skip)]
    pub promised: bool,
}

/// An advisory lock, as `pg_locks` names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdvisoryLock {
    /// `classid`
    pub class: u32,
    /// `objid`
    pub object: u32,
    /// `objsubid`
    pub kind: i32,
    /// Whether the lock is shared.
    pub shared: bool,
}

impl PreparedTransaction {
    /// Encodes the catalog row.
    pub fn to_bytes(&self) -> Result<Vec<u8>, CatalogError> {
        stored::to_bytes(self)
    }
}

/// Returns where the prepared transaction with this number is stored.
pub fn place(number: u32) -> PreparedAt {
    match number >= FIRST_PART_NUMBER {
        true => PreparedAt { space: PARTS, key: [PART_PREFIX, &number.to_be_bytes()[..]].concat() },
        false => PreparedAt { space: OBJECTS, key: object_key(Kind::Prepared, Oid(number)) },
    }
}

/// Returns the number of the prepared transaction that is stored at this place.
#[doc(hidden)]
pub fn number_at(at: &PreparedAt) -> Option<u32> {
    number_of_row(at.space, &at.key)
}

fn number_of_row(space: SpaceId, key: &[u8]) -> Option<u32> {
    match space == PARTS {
        true => key.strip_prefix(PART_PREFIX)?.first_chunk().copied().map(u32::from_be_bytes),
        false => parse_object_key(key).filter(|(kind, _)| *kind == Kind::Prepared).map(|(_, number)| number.0),
    }
}

/// Recovers the prepared transactions after a restart, reacquires their locks and returns them. Must run before any
/// other transaction takes locks.
pub fn restore(shard: &mut Shard, txn: &Txn) -> Result<BTreeMap<u32, PreparedTransaction>, CatalogError> {
    let mut found: BTreeMap<u32, (Vec<u8>, Vec<u8>)> = BTreeMap::new();
    for space in [OBJECTS, PARTS] {
        let mut cursor = shard.scan(txn, space, KeyRange::ALL, Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            if let Some(number) = number_of_row(space, entry.key) {
                let (note, body) = found.entry(number).or_default();
                let part = if note.is_empty() { note } else { body };
                part.extend_from_slice(entry.value);
            }
        }
    }
    let mut restored = BTreeMap::new();
    for (number, (note, body)) in found {
        let transaction = PreparedTransaction { promised: true, ..stored::from_bytes(&note)? };
        let corrupt = |error| CatalogError::Corrupt(format!("prepared transaction \"{}\": {error}", transaction.gid));
        shard.restore_prepared(place(number), &body).map_err(corrupt)?;
        restored.insert(number, transaction);
    }
    Ok(restored)
}
