//! Very large transactions: what takes long at their end is done on another thread, or a little at a time.
//!
//! ```text
//!   core            take_writes                                             commit_encoded      release_some, release_some, ...
//!   any thread          '---- Draft::encode ---> Encoded ---> a file ------------^
//! ```
//!
//! The log writes one thing at a time, and whoever commits behind a record of some hundred megabytes would wait until it is on the disk.
//! So such a record may be written to a file of its own before ([`Encoded::lay_by`]). Nothing has happened by then: the log knows
//! nothing of the file, and a crash leaves it without a meaning. At the commit reads are validated, the time is chosen, and the log is
//! given a [`Reference`] of some bytes in one step as with any other transaction; so nobody sees a half of it or comes between.

use std::fmt;
use std::sync::Arc;

use cairn_base::limits::MIB;
use cairn_base::{SpaceId, Timestamp};

use super::commit::{Commit, encode, encoded_len};
use super::{Shard, ahead};
use crate::error::TxnError;
use crate::locks::TxnId;
use crate::record::{Reference, stamp};
use crate::run::Contents;
use crate::txn::Txn;
use crate::writeset::WriteSet;

/// A transaction of so many keys is worth another thread when it is prepared.
pub(super) const KEYS_MIN: usize = 4_096;
/// A commit of so many bytes is worth another thread, and so is one of [`ShardConfig::run_ops_min`](super::ShardConfig::run_ops_min) keys.
const BYTES_MIN: usize = 2 * MIB;

/// Locks given back at a time.
pub(super) const LOCKS_AT_ONCE: usize = 1_024;

/// All that a transaction wrote, on its way into a record.
#[derive(Debug)]
pub struct Draft {
    writes: WriteSet,
    bytes_max: usize,
}

/// The record of a transaction that has not committed yet.
#[derive(Debug)]
pub struct Encoded {
    ops_bytes: usize,
    /// Empty where the record would be too large.
    record: Arc<[u8]>,
    contents: Contents,
    laid_by: Option<LaidBy>,
}

/// A file in which a record stands that has not committed yet.
pub struct LaidBy {
    /// Its number.
    pub file: u64,
    /// CRC32C of its bytes.
    pub checksum: u32,
    /// Called when nothing comes of the commit. Must not take long.
    pub needless: Option<Box<dyn FnOnce() + Send>>,
}

impl LaidBy {
    /// What the log is told of a record that commits at `at`.
    pub(super) fn reference(&self, at: Timestamp, record: &[u8]) -> Reference {
        Reference { at, file: self.file, bytes: record.len() as u64, checksum: self.checksum }
    }

    /// The log has taken the reference.
    pub(super) fn keep(mut self) {
        self.needless = None;
    }
}

impl Drop for LaidBy {
    fn drop(&mut self) {
        if let Some(needless) = self.needless.take() {
            needless();
        }
    }
}

impl fmt::Debug for LaidBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaidBy").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Draft {
    pub(super) fn new(writes: WriteSet, bytes_max: usize) -> Self {
        Self { writes, bytes_max }
    }

    /// Makes the record. Takes its time: a second for some million keys.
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
        Self { ops_bytes, contents: Contents::of(&record), record, laid_by: None }
    }

    /// One that no log would take.
    pub(super) fn too_large(ops_bytes: usize) -> Self {
        Self { ops_bytes, record: Arc::default(), contents: Contents::default(), laid_by: None }
    }

    /// The record, but for the time of its commit. Empty where it cannot commit.
    pub fn record(&self) -> &[u8] {
        &self.record
    }

    /// [`Self::record`] is in a file that will be there after any crash: the log needs only its name.
    pub fn lay_by(&mut self, file: LaidBy) {
        self.laid_by = Some(file);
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

    /// Spaces that must be there when it commits.
    pub(super) fn written(&self) -> impl Iterator<Item = SpaceId> {
        self.contents.written().filter(|space| !self.contents.created.contains(space))
    }

    /// Spaces that go with it.
    pub(super) fn dropped(&self) -> impl Iterator<Item = SpaceId> {
        self.contents.dropped.iter().copied()
    }

    /// The record as it commits at `at`, and the file that has it.
    pub(super) fn stamped(mut self, at: Timestamp) -> (Arc<[u8]>, Contents, Option<LaidBy>) {
        stamp(&mut self.record, at);
        (self.record, self.contents, self.laid_by)
    }
}

impl Shard {
    /// Takes out what a transaction has written, if it is so much that another thread should encode it. Afterwards the
    /// transaction can only end: by [`Self::commit_encoded`], or by [`Self::abort`].
    pub fn take_writes(&self, txn: &mut Txn) -> Option<Draft> {
        let writes = &mut txn.state_mut().writes;
        let bytes_max = self.config.batch_bytes_max;
        let large = writes.len() >= self.config.run_ops_min || writes.bytes() >= BYTES_MIN;
        large.then(|| Draft::new(ahead::take(writes), bytes_max))
    }

    /// [`Self::commit`] for a transaction whose writes were taken out.
    pub fn commit_encoded(&mut self, txn: Txn, encoded: Encoded) -> Result<Commit, TxnError> {
        self.end_with(txn, Some(encoded))
    }

    /// Gives back some locks and some memory of a transaction that has ended with very much. `true`: there is more. [`Self::tick`] does the
    /// same for all; who wants its own gone before it answers calls this until there are none.
    pub fn release_some(&mut self, txn: TxnId) -> bool {
        let Some(place) = self.leaving.iter().position(|state| state.locks.txn == txn) else { return false };
        let state = &mut self.leaving[place];
        let mark = state.locks.mark().saturating_sub(LOCKS_AT_ONCE);
        self.locks.release_to(&mut state.locks, mark, &mut self.events);
        if mark > 0 || state.writes.shed() {
            return true;
        }
        let state = self.leaving.swap_remove(place);
        self.keep_idle(state);
        false
    }
}
