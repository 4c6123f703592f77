//! The stored state of logical replication: the slots, and the points of the change log whose positions are known. It is
//! one row in a space of its own, so that changing it makes no follower reload its catalogs.

use std::collections::BTreeMap;

use cairn_base::{SpaceId, Timestamp};
use cairn_txn::change_log::{CHANGE_LOG, CaptureScope, PartKey};
use cairn_txn::{Access, Commit, EngineError, Isolation, Parts, Shard, SpaceOptions, Txn, TxnError};
use serde::{Deserialize, Serialize};

use crate::spaces::SYSTEM_ENGINE;
use crate::{CatalogError, stored};

const SLOTS: SpaceId = SpaceId::new(SYSTEM_ENGINE, 10);
const KEY: &[u8] = b"slots";

/// A point between two transactions of the change log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Point {
    /// With `txn`, the greatest key of a transaction before the point.
    pub at: u64,
    /// See [`PartKey::txn`].
    pub txn: u64,
    /// The position.
    pub lsn: u64,
}

impl Point {
    /// Returns the point after all commits up to `at`.
    pub fn after(at: Timestamp, lsn: u64) -> Self {
        Self { at: at.0, txn: u64::MAX, lsn }
    }

    /// Returns a key that separates the rows before the point from those after it.
    pub fn key(self) -> PartKey {
        PartKey { at: Timestamp(self.at), txn: self.txn, part: u32::MAX }
    }
}

/// An output plugin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Plugin {
    /// PostgreSQL's logical replication protocol.
    Pgoutput,
    /// One line of text for each change.
    TestDecoding,
}

impl Plugin {
    /// Returns the plugin's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pgoutput => "pgoutput",
            Self::TestDecoding => "test_decoding",
        }
    }

    /// Returns the tables whose changes the plugin can send.
    pub fn scope(self) -> CaptureScope {
        match self {
            Self::Pgoutput => CaptureScope::Published,
            Self::TestDecoding => CaptureScope::All,
        }
    }
}

/// The reason why a slot can no longer be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Invalidation {
    /// It retained more than `max_slot_wal_keep_size`.
    TooFarBehind,
    /// The data was restored from a backup.
    Restored,
}

/// A logical replication slot.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotData {
    /// The name.
    pub name: String,
    /// The OID of the database.
    pub database: u32,
    /// The output plugin.
    pub plugin: Plugin,
    /// The point from which the change log is retained and read.
    pub restart: Point,
    /// The consumer has all transactions that commit below this position.
    pub confirmed: u64,
    /// Set if the slot retains nothing any more.
    pub invalidated: Option<Invalidation>,
}

/// The extent of the change log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogExtent {
    /// A recent point, from which a new leader counts to the end.
    pub anchor: Point,
    /// The rows before this point have been deleted.
    pub trimmed: Point,
    /// While no slot exists, each WAL record after this index advances the position by one.
    pub idle_since: Option<u64>,
}

impl Default for LogExtent {
    fn default() -> Self {
        Self { anchor: Point::default(), trimmed: Point::default(), idle_since: Some(0) }
    }
}

/// A shard whose change log the catalog shard collects.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// Distinguishes the keys of its transactions from those of other shards.
    pub number: u32,
    /// The point in its own log up to which all transactions have been copied. It has no position.
    pub copied: Point,
    /// The progress within the next transaction.
    pub partial: PartialCopy,
}

/// How much of one transaction has been copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartialCopy {
    /// The bytes of entries.
    pub bytes: u64,
    /// The rows that were read from the change log, without those of a spill space.
    pub read: u32,
    /// The rows of the copy.
    pub written: u32,
}

/// The stored row.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredSlots {
    /// The result of IDENTIFY_SYSTEM.
    pub system: u64,
    /// The extent of the change log.
    pub log: LogExtent,
    /// The permanent slots.
    pub slots: Vec<SlotData>,
    /// The shards that have changes of published tables, by name.
    pub sources: BTreeMap<String, Source>,
    /// Whether this is such a shard. It then has no slots.
    pub is_source: bool,
}

impl StoredSlots {
    /// Reads the row. Returns `None` if no slot has ever been created.
    pub fn read(shard: &Shard, txn: &Txn) -> Result<Option<Self>, CatalogError> {
        let mut row = Vec::new();
        match shard.get(txn, SLOTS, KEY, &mut row) {
            Ok(true) => stored::from_bytes(&row).map(Some),
            Ok(false) | Err(TxnError::Engine(EngineError::NoSuchSpace(_))) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Commits the row, together with collected rows of the change log. The first commit creates both spaces.
    pub fn commit(&self, shard: &mut Shard, collected: &[(PartKey, Vec<u8>)]) -> Result<Commit, CatalogError> {
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
        shard.begin_statement(&mut txn)?;
        if Self::read(shard, &txn)?.is_none() {
            shard.create_space(&mut txn, SLOTS, SpaceOptions::default())?;
            shard.create_space(&mut txn, CHANGE_LOG, SpaceOptions::default())?;
        } else if collected.is_empty() {
            shard.commit(txn)?;
            // The log must be trimmed even if memtx is full.
            return Ok(Parts::store_row(shard, SLOTS, KEY, &stored::to_bytes(self)?)?);
        }
        collected.iter().try_for_each(|(key, row)| shard.put_covered(&mut txn, CHANGE_LOG, &key.encode(), row))?;
        shard.put_covered(&mut txn, SLOTS, KEY, &stored::to_bytes(self)?)?;
        Ok(shard.commit(txn)?)
    }
}

/// Invalidates the slots of a restored backup. Their consumers may have received commits that it lacks.
pub fn invalidate_restored_slots(shard: &mut Shard) -> Result<(), CatalogError> {
    let Some(mut state) = crate::restore::in_transaction(shard, |shard, txn| StoredSlots::read(shard, txn))? else {
        return Ok(());
    };
    state.slots.iter_mut().for_each(|slot| slot.invalidated = Some(Invalidation::Restored));
    state.commit(shard, &[]).map(drop)
}
