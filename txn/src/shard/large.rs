//! Large transactions. The slow parts of their commit run on another thread or in small steps, so they do not stall the
//! core.
//!
//! ```text
//!   core         take_writes                                          commit_encoded    release_some, ...
//!   any thread       '--- Draft::encode ---> Encoded ---> a file -----------^
//! ```
//!
//! The log has one write in flight at a time, so a record of hundreds of megabytes would delay all later commits. Such
//! a record can first be written to a file of its own ([`Encoded::set_file`]). That has no effect yet: the log does not
//! mention the file, and recovery ignores it. The commit then validates, assigns the timestamp and submits a small
//! [`Reference`] in one step, so it is atomic like any other commit.

use std::fmt;
use std::sync::Arc;

use cairn_base::limits::MIB;
use cairn_base::{SpaceId, Timestamp};

use super::commit::{Commit, encode, encoded_len};
use super::prepare::overwrite;
use super::{Shard, bulk_load};
use crate::error::TxnError;
use crate::locks::TxnId;
use crate::record::{Reference, stamp};
use crate::run::Contents;
use crate::txn::{State, Txn};
use crate::writeset::WriteSet;

/// Minimum number of keys for which a prepared transaction is encoded on another thread.
pub(super) const KEYS_MIN: usize = 4_096;
/// Minimum number of bytes for which a commit is encoded on another thread.
/// [`ShardConfig::run_ops_min`](super::ShardConfig::run_ops_min) keys have the same effect.
const BYTES_MIN: usize = 2 * MIB;

/// Number of locks that one step releases.
pub(super) const LOCKS_AT_ONCE: usize = 1_024;

/// The writes of a transaction, ready to be encoded.
#[derive(Debug)]
pub struct Draft {
    writes: WriteSet,
    bytes_max: usize,
}

/// The record of a transaction that has not committed yet.
#[derive(Debug)]
pub struct Encoded {
    ops_bytes: usize,
    /// Empty if the record would be too large.
    record: Arc<[u8]>,
    contents: Contents,
    record_file: Option<LargeRecordFile>,
}

/// A file that contains the record of a transaction that has not committed yet.
pub struct LargeRecordFile {
    /// The file's number.
    pub file: u64,
    /// CRC32C of its bytes.
    pub checksum: u32,
    /// Called if the transaction does not commit, so that the file can be removed. Must not block.
    pub needless: Option<Box<dyn FnOnce() + Send>>,
}

impl LargeRecordFile {
    /// Returns the reference to log for a record that commits at `at`.
    pub(super) fn reference(&self, at: Timestamp, record: &[u8]) -> Reference {
        Reference { at, file: self.file, bytes: record.len() as u64, checksum: self.checksum }
    }

    /// Cancels the removal of the file, because the log has accepted the reference.
    pub(super) fn keep(mut self) {
        self.needless = None;
    }
}

impl Drop for LargeRecordFile {
    fn drop(&mut self) {
        if let Some(needless) = self.needless.take() {
            needless();
        }
    }
}

impl fmt::Debug for LargeRecordFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaidBy").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Draft {
    pub(super) fn new(writes: WriteSet, bytes_max: usize) -> Self {
        Self { writes, bytes_max }
    }

    /// Encodes the record. Takes about a second for a few million keys.
    pub fn encode(self) -> Encoded {
        let ops_bytes = encoded_len(&self.writes);
        if ops_bytes == 0 || ops_bytes > self.bytes_max {
            return Encoded::too_large(ops_bytes);
        }
        Encoded::new(ops_bytes, encode(&self.writes, ops_bytes).finish_unstamped())
    }
}

impl Encoded {
    pub(super) fn new(ops_bytes: usize, record: Arc<[u8]>) -> Self {
        Self { ops_bytes, contents: Contents::of(&record), record, record_file: None }
    }

    /// Returns a placeholder for a record that exceeds the size limit.
    pub(super) fn too_large(ops_bytes: usize) -> Self {
        Self { ops_bytes, record: Arc::default(), contents: Contents::default(), record_file: None }
    }

    /// Returns the record without its commit timestamp. It is empty if the record cannot be committed.
    pub fn record(&self) -> &[u8] {
        &self.record
    }

    /// Declares that [`Self::record`] is durable in `file`, so that the log needs only a reference to it.
    pub fn set_file(&mut self, file: LargeRecordFile) {
        self.record_file = Some(file);
    }

    pub(super) fn ops_bytes(&self) -> usize {
        self.ops_bytes
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.record.is_empty()
    }

    pub(super) fn into_parts(self) -> (Arc<[u8]>, Contents) {
        (self.record, self.contents)
    }

    /// Returns the spaces that must exist when the record commits.
    pub(super) fn written(&self) -> impl Iterator<Item = SpaceId> {
        self.contents.written().filter(|space| !self.contents.created.contains(space))
    }

    /// Returns the spaces that the record drops.
    pub(super) fn dropped(&self) -> impl Iterator<Item = SpaceId> {
        self.contents.dropped.iter().copied()
    }

    /// Replaces the first eight bytes of a row with `at`. The record's file lacks them, so the log gets the whole record.
    pub(super) fn stamp_row(&mut self, space: SpaceId, key: &[u8], at: Timestamp) {
        overwrite(&mut self.record, (space, key), 0, at.0.to_be_bytes());
        self.record_file = None;
    }

    /// Stamps the record with `at` and returns it with its index and its file.
    pub(super) fn stamped(mut self, at: Timestamp) -> (Arc<[u8]>, Contents, Option<LargeRecordFile>) {
        stamp(&mut self.record, at);
        (self.record, self.contents, self.record_file)
    }
}

pub(super) fn has_large_writes(shard: &Shard, state: &State) -> bool {
    let writes: &WriteSet = &state.writes;
    writes.len() >= shard.config.run_ops_min || writes.bytes() + writes.changes.memory_bytes() >= BYTES_MIN
}

impl Shard {
    /// Takes a transaction's writes if they are large enough to encode on another thread. After that, only
    /// [`Self::commit_encoded`] and [`Self::abort`] are allowed.
    pub fn take_writes(&self, txn: &mut Txn) -> Option<Draft> {
        let (state, bytes_max) = (txn.state_mut(), self.config.batch_bytes_max);
        has_large_writes(self, state).then(|| Draft::new(bulk_load::take(&mut state.writes), bytes_max))
    }

    /// Commits a transaction whose writes were taken by [`Self::take_writes`] and encoded.
    pub fn commit_encoded(&mut self, txn: Txn, encoded: Encoded) -> Result<Commit, TxnError> {
        self.end_with(txn, Some(encoded))
    }

    /// Releases some locks and memory of a large transaction that has ended. Returns whether more remain.
    /// [`Self::tick`] does the same in the background; a session that must release everything before it responds calls
    /// this in a loop.
    pub fn release_some(&mut self, txn: TxnId) -> bool {
        let Some(place) = self.leaving.iter().position(|state| state.locks.txn == txn) else { return false };
        let state = &mut self.leaving[place];
        let mark = state.locks.mark().saturating_sub(LOCKS_AT_ONCE);
        self.locks.release_to(&mut state.locks, mark, &mut self.events);
        if mark > 0 || state.writes.shed() {
            return true;
        }
        let state = self.leaving.swap_remove(place);
        self.idle.recycle(state);
        false
    }
}
