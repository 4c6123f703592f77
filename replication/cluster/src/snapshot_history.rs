//! The history in a Raft snapshot, with which a new replica answers time travel as its leader does.
//!
//! The leader sends the rows as of its history horizon, and then the later commits, which it rebuilds from the row
//! versions. It first checks that they lead to the current rows. If they do not, or are too many, it sends those instead.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::Wrapping;

use cairn_engine_api::{Engine, Op, Stamp};
use cairn_sql_session::SYSTEM_ENGINE;
use cairn_storage::Registered;
use cairn_txn::record::{self, RecordView};
use cairn_txn::{
    EngineError, Engines, History, KeyRange, LogIndex, Shard, SnapshotView, SpaceId, SpaceOptions, Timestamp, Txn,
};

use crate::Error;
use crate::snapshot::BATCH_BYTES;
use crate::storage::apply_to_all;

/// The memory for the list of changes, which the leader sorts.
const CHANGES_BYTES_MAX: usize = 256 << 20;
/// The receiver stamps the rows of the horizon with timestamps below this.
const HORIZON_MIN: Timestamp = Timestamp(1 << 40);

/// The timestamp, the space and the key of a put or delete.
type Change = (Timestamp, SpaceId, Box<[u8]>);

/// The leader's history up to the time of a snapshot.
pub(crate) struct SnapshotHistory {
    /// The rows at the horizon.
    pub(crate) view: SnapshotView,
    engines: Engines,
    horizon: Timestamp,
    newest: Timestamp,
    changes: Vec<Change>,
}

impl SnapshotHistory {
    /// Returns the history, if there is any, and the transaction that protects it from garbage collection.
    pub(crate) fn open(shard: &mut Shard, newest: Timestamp) -> Option<(Self, Txn)> {
        let horizon = Some(History::status(shard).horizon?.max(HORIZON_MIN)).filter(|horizon| *horizon < newest)?;
        let (txn, _) = History::begin_at(shard, horizon).ok()?;
        let view = shard.frozen(&txn, &[]).ok()?.view;
        Some((Self { view, engines: shard.engines().clone(), horizon, newest, changes: Vec::new() }, txn))
    }

    /// Lists the changes. Returns `None` if the history cannot be sent.
    pub(crate) fn list(mut self, spaces: &[(SpaceId, SpaceOptions)]) -> Option<Self> {
        let mut bytes = 0;
        for (space, _) in spaces {
            match self.changes_of(*space, &mut bytes) {
                Ok(Some(changes)) => self.changes.extend(changes),
                Err(EngineError::NoSuchSpace(_)) => {}
                failed => {
                    tracing::warn!(error = ?failed.err(), bytes, "cannot list the history; sending a snapshot without it");
                    return None;
                }
            }
        }
        self.changes.sort_unstable();
        Some(self)
    }

    fn changes_of(&self, space: SpaceId, bytes: &mut usize) -> Result<Option<Vec<Change>>, EngineError> {
        let mut changes: Vec<Change> = Vec::new();
        let is_complete = self.engine(space)?.visit_changes(space, self.horizon, self.newest, &mut |key, at| {
            changes.push((at, space, key.into()));
            *bytes += size_of::<Change>() + key.len();
            *bytes <= CHANGES_BYTES_MAX && self.horizon < at && at <= self.newest
        })?;
        if !is_complete {
            return Ok(None);
        }
        changes.sort_unstable_by(|a, b| (&a.2, a.0).cmp(&(&b.2, b.0)));
        changes.dedup();
        let mut sum = self.checksum(space, self.horizon)?;
        for (last, _, key) in changes.chunk_by(|a, b| a.2 == b.2).filter_map(<[Change]>::last) {
            let hash_at = |at| self.row(space, key, at).map(|row| row.map_or(Wrapping(0), |row| hash(key, &row)));
            sum += hash_at(*last)? - hash_at(self.horizon)?;
        }
        Ok((sum == self.checksum(space, self.newest)?).then_some(changes))
    }

    fn engine(&self, space: SpaceId) -> Result<&dyn Engine, EngineError> {
        Ok(&**self.engines.get(space.engine()).ok_or(EngineError::NoSuchSpace(space))?)
    }

    fn row(&self, space: SpaceId, key: &[u8], at: Timestamp) -> Result<Option<Vec<u8>>, EngineError> {
        let mut row = Vec::new();
        Ok(self.engine(space)?.get_uncached(space, key, at, &mut row)?.then_some(row))
    }

    fn checksum(&self, space: SpaceId, at: Timestamp) -> Result<Wrapping<u64>, EngineError> {
        let (mut cursor, mut sum) = (self.engine(space)?.scan_uncached(space, KeyRange::ALL, at)?, Wrapping(0));
        while let Some(entry) = cursor.next()? {
            sum += hash(entry.key, entry.value);
        }
        Ok(sum)
    }

    /// Passes the commits to `send` in batches, until that returns false. Returns false if a space has been dropped.
    pub(crate) fn send(
        &self,
        spaces: &[(SpaceId, SpaceOptions)],
        mut send: impl FnMut(&[u8]) -> bool,
    ) -> Result<bool, EngineError> {
        // The first record changes nothing, and advances the receiver's system engine to the horizon.
        let system = spaces.iter().find(|(space, _)| space.engine() == SYSTEM_ENGINE).cloned();
        let first = Vec::from_iter(system.map(|(space, options)| Op::CreateSpace { space, options }));
        let (mut batch, mut has_all) = (Vec::new(), true);
        append(&mut batch, &record::encode(&first, self.horizon));
        for commit in self.changes.chunk_by(|a, b| a.0 == b.0) {
            let mut rows = Vec::new();
            for (at, space, key) in commit {
                match self.row(*space, key, *at) {
                    Err(EngineError::NoSuchSpace(_)) => has_all = false,
                    row => rows.push((*space, &key[..], row?)),
                }
            }
            let ops = rows.iter().map(|&(space, key, ref row)| match row {
                Some(value) => Op::Put { space, key, value },
                None => Op::Delete { space, key },
            });
            let record = record::encode(&Vec::from_iter(ops), commit[0].0);
            if batch.len() + record.len() > BATCH_BYTES && !send(&std::mem::take(&mut batch)) {
                return Ok(has_all);
            }
            append(&mut batch, &record);
        }
        send(&batch);
        Ok(has_all)
    }
}

fn hash(key: &[u8], row: &[u8]) -> Wrapping<u64> {
    let mut hasher = DefaultHasher::new();
    (key, row).hash(&mut hasher);
    Wrapping(hasher.finish())
}

fn append(batch: &mut Vec<u8>, record: &[u8]) {
    batch.extend_from_slice(&(record.len() as u32).to_le_bytes());
    batch.extend_from_slice(record);
}

/// Applies a batch of commits on the receiver. `last` is the stamp of the previous record.
pub(crate) fn apply(engines: &[Registered], mut batch: &[u8], last: &mut Stamp) -> Result<(), Error> {
    let invalid = || Error::Snapshot("invalid history in a snapshot".to_owned());
    while !batch.is_empty() {
        let (length, rest) = batch.split_first_chunk::<4>().ok_or_else(invalid)?;
        let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(invalid)?;
        let at = RecordView::parse(record).ok().map(|view| view.at()).filter(|at| *at > last.at).ok_or_else(invalid)?;
        if last.at < HORIZON_MIN {
            engines.iter().for_each(|registered| registered.engine.retain_history(at));
        }
        (last.at, last.index, batch) = (at, LogIndex(last.index.0 + 1), rest);
        apply_to_all(engines, record, *last)?;
    }
    Ok(())
}
