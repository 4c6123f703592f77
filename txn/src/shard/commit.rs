//! The commit path: validate, assign a timestamp, submit to the log, publish, release locks. [`super::prepare`] does
//! the same in two phases.

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::{EngineCode, LogIndex, SpaceId, Timestamp, fault};
use cairn_engine_api::Op;
use smallvec::SmallVec;

use super::large::Encoded;
use super::{Shard, bulk_load};
use crate::error::TxnError;
use crate::ports::CommitLogError;
use crate::record::{Record, RecordWriter, stamped_keys_offset};
use crate::run::{Contents, Run};
use crate::snapshots::Snapshot;
use crate::subscription::ChangeSubscription;
use crate::txn::{State, Txn};
use crate::writeset::{SpaceChange, WriteSet};

/// The result of a successful commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Commit {
    /// The commit timestamp, or the snapshot of a transaction without writes.
    pub at: Timestamp,
    /// The client can be acknowledged once this index is durable. `None` means immediately.
    pub wait: Option<LogIndex>,
    /// Whether `wait` is this transaction's own record. Otherwise it is the newest commit that it read.
    pub wrote: bool,
}

impl Shard {
    /// Commits a transaction. On an error the transaction is aborted.
    ///
    /// Its writes are visible to transactions that begin from now on. Respond to the client when [`Commit::wait`] is
    /// durable. If the shard is poisoned before that, the outcome is unknown.
    pub fn commit(&mut self, txn: Txn) -> Result<Commit, TxnError> {
        self.end_with(txn, None)
    }

    /// Commits a transaction. `encoded` is its record, if that was encoded beforehand.
    pub(super) fn end_with(&mut self, txn: Txn, encoded: Option<Encoded>) -> Result<Commit, TxnError> {
        self.reap();
        let mut state = txn.into_state();
        let result = self.try_commit(&mut state, encoded);
        if let Err(error) = &result {
            self.stats.count_failure(error);
        }
        self.finish(state);
        result
    }

    fn try_commit(&mut self, state: &mut State, mut encoded: Option<Encoded>) -> Result<Commit, TxnError> {
        self.check_alive()?;
        if encoded.is_none() {
            bulk_load::settle(&mut state.writes);
        }
        let ops_bytes = encoded.as_ref().map_or_else(|| encoded_len(&state.writes), Encoded::ops_bytes);
        if ops_bytes == 0 {
            if state.passed_undecided {
                self.check_nothing_missed(state)?;
            }
            self.stats.reads += 1;
            let newest = state.newest_read.get();
            let wait = (newest > self.acknowledged.index && !fault!(AnswerUnstableReads)).then_some(newest);
            return Ok(Commit { at: state.snapshot.at, wait, wrote: false });
        }
        if ops_bytes > self.config.batch_bytes_max {
            return Err(TxnError::TooLarge { limit: self.config.batch_bytes_max as u64 });
        }
        #[cfg(feature = "policies")]
        super::policy::deferred::check_available(self, state)?;
        if self.has_obstacles {
            self.check_obstacles(state, &mut encoded)?;
        }
        self.validation().validate(state).map_err(|conflict| self.stats.refuse(conflict))?;
        let at = self.next_timestamp();
        let (bytes, contents, index) = match encoded {
            None => {
                if let Some(row) = state.stamped_row.take() {
                    state.writes.write(row.space, &row.key, Some(&row.value(at)));
                }
                let bytes = encode(&state.writes, ops_bytes).finish(at);
                let index = self.submit(&bytes)?;
                (bytes, None, index)
            }
            Some(mut encoded) => {
                if let Some(row) = state.stamped_row.take() {
                    encoded.stamp_row(row.space, &row.key, at);
                }
                let (bytes, contents, index) = self.submit_encoded(encoded, at)?;
                (bytes, Some(contents), index)
            }
        };
        state.writes.set_bulk_load(None);
        // The commit can no longer fail, so the window need not reach back to its snapshot.
        self.close_snapshot(state);
        self.publish(bytes, contents, at, index);
        self.stats.commits += 1;
        Ok(Commit { at, wait: Some(index), wrote: true })
    }

    /// Returns the next commit timestamp.
    pub(super) fn next_timestamp(&self) -> Timestamp {
        let physical = self.shared_clock.physical_micros(self.clock.wall_micros());
        let next = self.last.at.max(self.floor.get()).max(self.shared_clock.now()).advance(physical);
        if fault!(ReuseATimestamp) { self.last.at } else { next }
    }

    pub(super) fn submit(&mut self, bytes: &[u8]) -> Result<LogIndex, TxnError> {
        let error = match self.log.submit(bytes) {
            Ok(index) => {
                assert!(index > self.last.index, "log indexes rise");
                return Ok(index);
            }
            Err(error) => error,
        };
        Err(match error {
            CommitLogError::Full(reason) => TxnError::LogFull { reason },
            CommitLogError::Refused(reason) => TxnError::LogRefused { reason },
            CommitLogError::Failed { reason, fate: outcome } => {
                self.poison(reason.clone());
                TxnError::Poisoned { reason, fate: outcome }
            }
        })
    }

    /// Submits a record that was encoded beforehand. If it is in a file of its own, submits a reference to that file.
    pub(super) fn submit_encoded(
        &mut self,
        encoded: Encoded,
        at: Timestamp,
    ) -> Result<(Arc<[u8]>, Contents, LogIndex), TxnError> {
        let (bytes, contents, record_file) = encoded.stamped(at);
        let index = match record_file {
            None => self.submit(&bytes)?,
            Some(file) => {
                let index = self.submit(&file.reference(at, &bytes).encode())?;
                file.keep();
                index
            }
        };
        Ok((bytes, contents, index))
    }

    /// Subscribes to the writes that are committed to these spaces from now on.
    pub fn subscribe(&self, spaces: Vec<SpaceId>) -> ChangeSubscription {
        self.publisher.subscribe(spaces)
    }

    /// Makes a submitted record visible by adding it to the overlay, the window and the engines' queues. `contents` is
    /// its index, if that has been built already.
    pub(super) fn publish(&mut self, bytes: Arc<[u8]>, contents: Option<Contents>, at: Timestamp, index: LogIndex) {
        self.publisher.notify(at, &bytes);
        let record = Rc::new(Record { bytes, at, index });
        self.shared_clock.observe(at);
        let observed = self.tracked.oldest().is_some() || self.shared_clock.oldest_pin() < at;
        if record.view().len() >= self.config.run_ops_min {
            let contents = contents.unwrap_or_else(|| Contents::of(&record.bytes));
            let engines = self.enqueue_run(&record, &contents);
            let run = Rc::new(Run::new(Rc::clone(&record), contents));
            self.store.window.add_run(Rc::clone(&run), observed);
            self.store.overlay.add_run(run, engines);
        } else {
            self.enqueue(&record);
            self.store.window.open(at, observed);
            // Transactions only scan the change log, without validation, so they need neither window nor filter.
            let change_row = stamped_keys_offset(&record.bytes);
            for (offset, op) in record.ops() {
                self.store.overlay.add(&record, &op);
                if Some(offset) != change_row {
                    self.store.window.add(&op);
                }
            }
        }
        self.append(record);
    }

    /// Registers `record` as the newest commit. The shared clock must have observed it.
    pub(super) fn append(&mut self, record: Rc<Record>) {
        if self.shared_clock.oldest_pin() < record.at {
            self.positions.push_back(self.last);
        }
        self.last = Snapshot { at: record.at, index: record.index };
        self.floor.raise(record.at);
        self.change_capture.count(&record.bytes, record.index, self.acknowledged.index);
        self.unstable.push_back(record);
    }

    /// Puts a record into the queues of the engines that have to apply it.
    fn enqueue(&mut self, record: &Rc<Record>) {
        let mut engines: SmallVec<[EngineCode; 2]> = SmallVec::new();
        for (_, op) in record.ops() {
            self.store.enqueue_for(op.space().engine(), &mut engines, record);
            match op {
                Op::CreateSpace { space, .. } => drop(self.store.dropped.remove(&space)),
                Op::DropSpace { space } => {
                    self.store.dropped.insert(space);
                    self.has_obstacles = true;
                }
                Op::Put { .. } | Op::Delete { .. } => continue,
            }
            self.spaces_changed = record.index;
        }
    }

    /// Queues a large record for the engines that have to apply it, and returns those engines.
    pub(super) fn enqueue_run(&mut self, record: &Rc<Record>, contents: &Contents) -> SmallVec<[EngineCode; 2]> {
        let mut engines: SmallVec<[EngineCode; 2]> = SmallVec::new();
        let spaces = contents.created.iter().copied().chain(contents.written()).chain(contents.dropped.iter().copied());
        for space in spaces {
            self.store.enqueue_for(space.engine(), &mut engines, record);
        }
        for space in &contents.created {
            self.store.dropped.remove(space);
        }
        self.store.dropped.extend(&contents.dropped);
        self.note_obstacles();
        if !contents.created.is_empty() || !contents.dropped.is_empty() {
            self.spaces_changed = record.index;
        }
        engines
    }
}

/// Returns the writes that go into the record: those to spaces that exist after the commit.
pub(super) fn surviving(writes: &WriteSet) -> impl Iterator<Item = WrittenKey<'_>> {
    let any_dropped = writes.spaces().iter().any(|change| matches!(change, SpaceChange::Dropped(_)));
    writes.iter().filter(move |(space, ..)| !(any_dropped && writes.dropped(*space)))
}

/// Returns the space changes that go into the record. A space that the transaction both created and dropped is omitted,
/// unless it was bulk-loaded.
fn space_changes(writes: &WriteSet) -> impl Iterator<Item = &SpaceChange> {
    writes.spaces().iter().filter(|change| match change {
        SpaceChange::Created(space, _) => !writes.dropped(*space) && !writes.is_bulk_loaded(*space),
        SpaceChange::Dropped(space) => !writes.has_whole(*space),
    })
}

pub(super) fn encoded_len(writes: &WriteSet) -> usize {
    let spaces = space_changes(writes).map(|change| match change {
        SpaceChange::Created(_, options) => RecordWriter::create_len(options),
        SpaceChange::Dropped(_) => RecordWriter::drop_len(),
    });
    spaces.sum::<usize>() + writes.changes.encoded_len() + rows_len(surviving(writes))
}

/// A space, a key, and the new row or `None` for a deletion.
type WrittenKey<'a> = (SpaceId, &'a [u8], Option<&'a [u8]>);

/// Returns the encoded length of `rows`.
pub(super) fn rows_len<'a>(rows: impl Iterator<Item = WrittenKey<'a>>) -> usize {
    let length = |(_, key, row): WrittenKey<'_>| match row {
        Some(row) => RecordWriter::put_len(key.len(), row.len()),
        None => RecordWriter::delete_len(key.len()),
    };
    rows.map(length).sum()
}

/// Adds rows to a record.
pub(super) fn encode_rows<'a>(record: &mut RecordWriter, rows: impl Iterator<Item = WrittenKey<'a>>) {
    for (space, key, row) in rows {
        match row {
            Some(row) => record.put(space, key, row),
            None => record.delete(space, key),
        }
    }
}

pub(super) fn encode(writes: &WriteSet, ops_bytes: usize) -> RecordWriter {
    let mut record = RecordWriter::new(ops_bytes);
    for change in space_changes(writes) {
        if let SpaceChange::Created(space, options) = change {
            record.create(*space, options);
        }
    }
    if writes.changes.len() > 0 {
        writes.changes.encode(&mut record);
    }
    encode_rows(&mut record, surviving(writes));
    for change in space_changes(writes) {
        if let SpaceChange::Dropped(space) = change {
            record.drop(*space);
        }
    }
    record
}
