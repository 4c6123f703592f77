//! Two-phase commit. Once a transaction is prepared, nothing can prevent its commit.
//!
//! ```text
//!   draft_prepare --- PrepareDraft::encode ---> prepare ......................... decide
//!   takes writes,     on any thread             validates, stores it as rows,     commit: logs the stored record
//!   locks and reads                             holds locks, protects reads       abort: deletes the rows
//! ```
//! An ordinary commit stores the prepared transaction as rows in a space that the caller chooses. It therefore becomes
//! durable, is checkpointed and is replicated like any other data. The rows contain the final commit record, which
//! includes the deletion of those rows and lacks only its timestamp. [`Shard::restore_prepared`] restores the locks and
//! the read set before the first session is served.
//!
//! Locks protect a prepared transaction's writes. Its reads must stay valid until the decision, so a commit that would
//! overwrite them waits ([`TxnError::Undecided`]). A prepared transaction never waits, so these waits cannot deadlock.
//!
//! In a distributed transaction, each participant prepares its part and receives the decision later. A transaction that
//! is prepared on this shard may thus have committed already, followed by others. This has two consequences:
//! - Reads wait for it ([`super::parts`]), but those made before a snapshot advanced did not. Such a transaction is
//!   validated even if it wrote nothing.
//! - A transaction that read what a [participant](PrepareDraft::into_part) overwrites may not commit before it.
//!   Otherwise a transaction that begins after the participant's client was acknowledged would have to see that commit
//!   too.

use std::ops::Bound;
use std::sync::Arc;

use cairn_base::limits::MIB;
use cairn_base::{LogIndex, SpaceId, Timestamp, fault};
use cairn_engine_api::{KeyRange, Op};

use super::commit::{Commit, encoded_len};
use super::large::{Draft, Encoded, KEYS_MIN};
use super::undecided::{Undecided, UndecidedSet, only_key};
use super::{Parts, Shard, SlicedValidation, bulk_load, explain};
use crate::claims::{Body, Claim, RestoreError, TIMESTAMP_OFFSET, Watched};
use crate::error::{Conflict, TxnError};
use crate::event::Event;
use crate::locks::{Acquired, LockMode, Request, TxnId, Wait};
use crate::mode::{Access, Isolation};
use crate::readset::Read;
use crate::record::{Record, RecordView, stamp, stamp_late};
use crate::run::{Contents, Run};
use crate::txn::{State, Txn};
use crate::writeset::{SpaceChange, WriteSet};

/// Maximum size of one row of a stored transaction.
const PART_BYTES: usize = MIB;

/// The location of a prepared transaction: the rows whose keys start with `key`. Row 0 holds the caller's note, and the
/// other rows hold the transaction.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct PreparedAt {
    /// A space of a persistent engine.
    pub space: SpaceId,
    /// The key prefix. No other key starts with it.
    pub key: Vec<u8>,
}

impl PreparedAt {
    fn part(&self, number: u32) -> Vec<u8> {
        [&self.key[..], &number.to_be_bytes()].concat()
    }
}

/// The outcome of a prepared transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// COMMIT PREPARED.
    Commit,
    /// ROLLBACK PREPARED.
    Abort,
}

/// The writes, locks and reads of a transaction, ready to be encoded for PREPARE.
#[derive(Debug)]
pub struct PrepareDraft {
    at: PreparedAt,
    note: Vec<u8>,
    writes: WriteSet,
    bytes_max: usize,
    locks: Vec<Claim>,
    reads: Watched,
    role: Role,
}

/// A transaction that is ready to be prepared.
#[derive(Debug)]
pub struct Proposal {
    at: PreparedAt,
    parts: u32,
    /// The commit record to log if the transaction commits.
    record: Encoded,
    reads: Watched,
    /// The record that stores the prepared transaction as rows.
    rows: Encoded,
    role: Role,
}

/// A commit that is waiting for a prepared transaction. [`Shard::resume_commit`] resumes it. Dropping it aborts the
/// transaction.
#[derive(Debug)]
#[must_use = "dropping this value aborts the transaction"]
pub struct Unfinished {
    txn: Txn,
    rest: Rest,
    /// The prepared transaction that it waits for.
    pub(super) blocker: TxnId,
}

#[derive(Debug)]
enum Rest {
    Commit(Option<Encoded>),
    Prepare(Box<Proposal>),
}

/// The relation of a prepared transaction to other shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    /// A client's own PREPARE TRANSACTION.
    Whole,
    /// A part whose coordinator delays the readers.
    Part,
    /// A part that readers wait for.
    TimedPart { stores_timestamp: bool },
}

impl PrepareDraft {
    /// Marks this as one participant of a distributed transaction, whose client may be acknowledged before this shard
    /// receives the decision. The mark is not stored: after a restart, the caller must block readers until it knows the
    /// outcome.
    #[must_use]
    pub fn into_part(self) -> Self {
        Self { role: Role::Part, ..self }
    }

    /// Like [`Self::into_part`], but readers of its keys wait for the decision. With `stores_timestamp` they do so after
    /// a restart too, which needs version 2 of the format.
    #[doc(hidden)]
    #[must_use]
    pub fn into_timed_part(self, stores_timestamp: bool) -> Self {
        Self { role: Role::TimedPart { stores_timestamp }, ..self }
    }

    /// Adds a write of a row that no other transaction knows. It needs no statement, and a full engine accepts it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_row(mut self, space: SpaceId, key: &[u8], row: &[u8]) -> Self {
        self.writes.write(space, key, Some(row));
        self
    }

    /// Returns whether it is large enough to encode on another thread.
    pub fn is_large(&self) -> bool {
        self.writes.len() + self.locks.len() >= KEYS_MIN
    }

    /// Encodes the records. This is slow for a large transaction.
    pub fn encode(mut self) -> Proposal {
        let claims = self.locks.iter().map(|(_, _, key)| key.len() + 20).sum::<usize>()
            + self.reads.iter().map(|(_, range)| span_bytes(range)).sum::<usize>();
        // Overestimates by one part, to cover the deletions of the parts themselves. Deleting a missing row is
        // harmless.
        let parts = ((encoded_len(&self.writes) + claims) / PART_BYTES + 3) as u32;
        for part in 0..parts {
            self.writes.write(self.at.space, &self.at.part(part), None);
        }
        let record = Draft::new(self.writes, self.bytes_max).encode();
        let prepared = (self.role == Role::TimedPart { stores_timestamp: true }).then_some(Timestamp::ZERO);
        let body = Body { prepared, record: record.record(), locks: self.locks, reads: self.reads };
        let bytes = body.to_bytes();
        let mut rows = WriteSet::default();
        rows.write(self.at.space, &self.at.part(0), Some(&self.note));
        for (part, bytes) in (1..).zip(bytes.chunks(PART_BYTES)) {
            debug_assert!(part < parts, "every part is removed again");
            rows.write(self.at.space, &self.at.part(part), Some(bytes));
        }
        let (reads, rows) = (body.reads, Draft::new(rows, self.bytes_max).encode());
        Proposal { at: self.at, parts, record, reads, rows, role: self.role }
    }
}

fn span_bytes(range: KeyRange<'_>) -> usize {
    let len = |bound: Bound<&[u8]>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => key.len(),
        Bound::Unbounded => 0,
    };
    len(range.start) + len(range.end) + 16
}

impl Shard {
    /// Takes a transaction's writes, locks and reads for [`Self::prepare`]. After that it can only be prepared or
    /// aborted. `note` is opaque data that is stored with it.
    pub fn draft_prepare(&self, txn: &mut Txn, at: PreparedAt, note: Vec<u8>) -> PrepareDraft {
        if SlicedValidation::is_needed(self, txn) {
            // This adds the rows of excused index entries while they can still be protected. A conflict fails the prepare.
            let _ = self.validation().reads_hold(txn.state());
        }
        let state = txn.state_mut();
        let mut locks = Vec::new();
        self.locks.for_each_since(&state.locks, 0, |space, key, mode| locks.push((space, mode, key.to_vec())));
        #[cfg(feature = "policies")]
        locks.extend(state.deferred_locks.iter().map(|lock| (lock.space, lock.mode.into(), lock.key.to_vec())));
        let guards = state.guards.get_mut();
        let guarded = guards.iter().map(|guard| (guard.space, Read::Range(guard.range.as_range())));
        let reads = state.reads.get_mut();
        let reads = Watched::of(reads.iter().map(|read| (read.space, read.read)).chain(guarded));
        let writes = bulk_load::take(&mut state.writes);
        PrepareDraft { at, note, writes, bytes_max: self.config.batch_bytes_max, locks, reads, role: Role::Whole }
    }

    /// Prepares a transaction. Once [`Commit::wait`] is durable, neither a conflict nor a crash can prevent its commit.
    /// Any error except [`TxnError::Undecided`] aborts it.
    pub fn prepare(&mut self, txn: Txn, proposal: Proposal) -> Result<Commit, TxnError> {
        self.reap();
        let mut state = txn.into_state();
        match self.try_prepare(&mut state, proposal) {
            Ok((commit, undecided)) => {
                self.close_reads(&mut state);
                state.clear();
                self.add_undecided(undecided, state);
                Ok(commit)
            }
            Err(error) => {
                self.stats.count_failure(&error);
                self.finish(state);
                Err(error)
            }
        }
    }

    fn try_prepare(&mut self, state: &mut State, proposal: Proposal) -> Result<(Commit, Stored), TxnError> {
        self.check_alive()?;
        if proposal.record.is_too_large() || proposal.rows.is_too_large() {
            return Err(TxnError::TooLarge { limit: self.config.batch_bytes_max as u64 });
        }
        self.store.check_written(&proposal.record)?;
        self.check_prepared_spaces(proposal.record.dropped())?;
        let is_dropped =
            |space| self.undecided.writer(space, Read::Point(&[]), |other| other.writes.drops(space)).is_some();
        if proposal.record.written().any(is_dropped) {
            return Err(self.stats.refuse(Conflict::ConcurrentUpdate));
        }
        let verdict = self.validation().without_new_reads().validate(state);
        verdict.map_err(|conflict| explain::refuse_reads(self, state, conflict))?;
        #[cfg(feature = "policies")]
        super::policy::deferred::acquire_all(self, state)?;
        // Decisions can arrive in any order, so neither transaction may write what the other has read.
        let other = reader_of(&self.undecided, proposal.record.record()).or_else(|| {
            proposal.reads.iter().find_map(|(space, range)| {
                self.undecided.writer(space, only_key(range).map_or(Read::Range(range), Read::Point), |_| true)
            })
        });
        if let Some(other) = other.map(|other| (other.at.space, other.txn())) {
            return Err(self.wait_for_decision(state, Rest::Prepare(Box::new(proposal)), other));
        }
        let Proposal { at, parts, record, reads, rows, role } = proposal;
        let (now, (mut rows, row_contents)) = (self.next_timestamp(), rows.into_parts());
        if matches!(role, Role::TimedPart { stores_timestamp: true }) {
            overwrite(&mut rows, (at.space, &at.part(1)), TIMESTAMP_OFFSET, now.0.to_le_bytes());
        }
        stamp(&mut rows, now);
        let index = self.submit(&rows)?;
        self.publish(rows, Some(row_contents), now, index);
        self.stats.commits += 1;
        let (bytes, contents) = record.into_parts();
        let (is_part, prepared) = (role != Role::Whole, matches!(role, Role::TimedPart { .. }).then_some(now));
        let commit = Commit { at: now, wait: Some(index), wrote: true };
        Ok((commit, Stored { at, parts, bytes, contents, reads, is_part, prepared }))
    }

    /// Commits or aborts a prepared transaction. After [`TxnError::LogFull`] or [`TxnError::LogRefused`] it is still
    /// prepared, and the caller should retry.
    pub fn decide(&mut self, at: &PreparedAt, decision: Decision) -> Result<Commit, TxnError> {
        self.check_alive()?;
        let undecided = self.undecided.remove(at).ok_or(TxnError::NotPrepared)?;
        match decision {
            Decision::Commit => self.commit_prepared(undecided, None, None),
            Decision::Abort => self.abort_prepared(undecided),
        }
    }

    /// Logs a prepared transaction's record. See [`Parts::commit`] for the other arguments.
    pub(super) fn commit_prepared(
        &mut self,
        undecided: Undecided,
        committed: Option<Timestamp>,
        row: Option<(SpaceId, &[u8])>,
    ) -> Result<Commit, TxnError> {
        let (record, contents) = undecided.writes.into_parts();
        let mut bytes = record.bytes;
        if let Some((row, committed)) = row.zip(committed) {
            overwrite(&mut bytes, row, 0, committed.0.to_be_bytes());
        }
        let at = self.next_timestamp();
        // Readers of the change log are held back only by a part whose prepare timestamp is known.
        stamp_late(&mut bytes, at, undecided.prepared.and(committed).unwrap_or(at));
        let index = match self.submit(&bytes) {
            Ok(index) => index,
            Err(error) => {
                self.undecided.insert(Undecided { writes: undecided_run(bytes, contents), ..undecided });
                return Err(error);
            }
        };
        if let Some(prepared) = undecided.prepared {
            let record = Record { bytes: bytes.clone(), at, index };
            self.late.push(prepared, committed, Run::new(record, contents.clone()));
        }
        self.publish(bytes, Some(contents), at, index);
        self.stats.commits += 1;
        end_prepared(self, undecided.state, undecided.prepared.is_some());
        Ok(Commit { at, wait: Some(index), wrote: true })
    }

    fn abort_prepared(&mut self, undecided: Undecided) -> Result<Commit, TxnError> {
        let removed = self.remove_rows(&undecided.at, undecided.rows);
        match &removed {
            Ok(_) => {
                self.stats.aborts += 1;
                end_prepared(self, undecided.state, undecided.prepared.is_some());
            }
            Err(_) => self.undecided.insert(undecided),
        }
        removed
    }

    fn remove_rows(&mut self, at: &PreparedAt, parts: u32) -> Result<Commit, TxnError> {
        let mut txn = self.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
        self.begin_statement(&mut txn)?;
        for part in 0..parts {
            txn.state_mut().writes.write(at.space, &at.part(part), None);
        }
        self.commit(txn)
    }

    /// Restores a transaction that was prepared before a restart or by the previous leader. `body` is the concatenation
    /// of its rows after the note. Call it before any other transaction can lock or write.
    pub fn restore_prepared(&mut self, at: PreparedAt, body: &[u8]) -> Result<(), RestoreError> {
        let Body { prepared, record, locks, reads } = Body::parse(body)?;
        RecordView::parse(record)?.ops().try_for_each(|op| op.map(drop))?;
        self.last_txn += 1;
        let mut state = Box::new(State::new(self.config.reads_bytes_max));
        state.locks.reset(TxnId(self.last_txn));
        for (space, mode, key) in &locks {
            if fault!(RestartForgetsLocks) {
                break;
            }
            let request = Request { space: *space, key, mode: *mode, wait: Wait::NoWait, deadline: None };
            if !matches!(
                self.locks.acquire(&mut state.locks, request, &mut self.events),
                Acquired::Now | Acquired::Before
            ) {
                return Err(RestoreError::Locked);
            }
        }
        let own =
            |op: &Op<'_>| matches!(op, Op::Delete { space, key } if *space == at.space && key.starts_with(&at.key));
        let parts = crate::record::ops(record).filter(|(_, op)| own(op)).count() as u32;
        let contents = Contents::of(record);
        self.add_undecided(
            Stored { at, parts, bytes: record.into(), contents, reads, is_part: prepared.is_some(), prepared },
            state,
        );
        Ok(())
    }

    fn add_undecided(&mut self, stored: Stored, mut state: Box<State>) {
        let Stored { at, parts, bytes, contents, reads, is_part, prepared } = stored;
        let txn = state.locks.txn;
        let request = Request {
            space: at.space,
            key: &decision_key(txn),
            mode: LockMode::Update,
            wait: Wait::NoWait,
            deadline: None,
        };
        let held = self.locks.acquire(&mut state.locks, request, &mut self.events);
        debug_assert!(matches!(held, Acquired::Now), "the decision lock is free before the prepare");
        let writes = undecided_run(bytes, contents);
        self.undecided.insert(Undecided { at, rows: parts, writes, reads, is_part, prepared, state });
        self.note_obstacles();
    }

    /// Returns whether the commit of a prepared transaction would write to `space`.
    pub fn may_write(&self, at: &PreparedAt, space: SpaceId) -> bool {
        let found = self.undecided.get(at);
        found.is_some_and(|undecided| undecided.writes.touches(space, Read::Range(KeyRange::ALL)))
    }

    /// Returns the id under which a prepared transaction holds its locks.
    pub fn prepared_txn(&self, at: &PreparedAt) -> Option<TxnId> {
        self.undecided.get(at).map(Undecided::txn)
    }

    /// Returns whether the commit of any prepared transaction would write this key. A row that such a commit deletes
    /// must remain until then.
    pub fn may_write_key(&self, space: SpaceId, key: &[u8]) -> bool {
        self.undecided.writer(space, Read::Point(key), |_| true).is_some()
    }

    /// Returns the number of prepared transactions.
    pub fn undecided(&self) -> usize {
        self.undecided.len()
    }

    /// Returns the largest key in `space` that prepared transactions would write. Used to allocate row ids.
    pub fn last_undecided_key(&self, space: SpaceId) -> Option<&[u8]> {
        self.undecided.iter().filter_map(|undecided| undecided.writes.last_key(space)).max()
    }

    /// Resumes a commit or prepare that waited for a prepared transaction.
    pub fn resume_commit(&mut self, unfinished: Unfinished) -> Result<Commit, TxnError> {
        match unfinished.rest {
            Rest::Commit(encoded) => self.end_with(unfinished.txn, encoded),
            Rest::Prepare(proposal) => self.prepare(unfinished.txn, *proposal),
        }
    }

    /// Takes the commit that has just returned [`TxnError::Undecided`]. Call it immediately after that error.
    pub fn take_unfinished(&mut self) -> Option<Unfinished> {
        self.unfinished.take()
    }

    /// Checks a commit against dropped spaces and prepared transactions. Called only if there are any.
    pub(super) fn check_obstacles(&mut self, state: &mut State, encoded: &mut Option<Encoded>) -> Result<(), TxnError> {
        match encoded {
            None => self.store.check_spaces(&state.writes)?,
            Some(encoded) => self.store.check_written(encoded)?,
        }
        if self.undecided.is_empty() || fault!(PreparedReadsLapse) {
            return Ok(());
        }
        match encoded {
            None => self.check_prepared_spaces(state.writes.spaces().iter().filter_map(|change| match change {
                SpaceChange::Dropped(space) => Some(*space),
                SpaceChange::Created(..) => None,
            }))?,
            Some(encoded) => self.check_prepared_spaces(encoded.dropped())?,
        }
        self.validation().validate(state).map_err(|conflict| explain::refuse_reads(self, state, conflict))?;
        let disturbed = match &*encoded {
            None => state.writes.iter().find_map(|(space, key, _)| self.undecided.reader(space, key)),
            Some(encoded) => reader_of(&self.undecided, encoded.record()),
        };
        let reads = state.reads.get_mut();
        let superseded =
            || reads.iter().find_map(|read| self.undecided.writer(read.space, read.read, |other| other.is_part));
        let other = disturbed.or_else(superseded).map(|other| (other.at.space, other.txn()));
        match other {
            None => Ok(()),
            Some(other) => Err(self.wait_for_decision(state, Rest::Commit(encoded.take()), other)),
        }
    }

    /// Fails with 40001 if a prepared transaction has written to a space that is being dropped. Table locks normally
    /// prevent this, but the prepared commit cannot be rejected, and recovery could not get past it.
    fn check_prepared_spaces(&mut self, mut dropped: impl Iterator<Item = SpaceId>) -> Result<(), TxnError> {
        let is_written = |space| self.undecided.iter().any(|one| one.writes.touches(space, Read::Range(KeyRange::ALL)));
        if dropped.any(is_written) { Err(self.stats.refuse(Conflict::ConcurrentUpdate)) } else { Ok(()) }
    }

    /// Fails with 40001 unless the reads of a transaction without writes are valid now, whatever the outcome of the
    /// prepared transactions.
    #[cold]
    pub(super) fn check_nothing_missed(&mut self, state: &mut State) -> Result<(), TxnError> {
        self.validation().validate(state).map_err(|conflict| explain::refuse_reads(self, state, conflict))?;
        let reads = state.reads.get_mut();
        let is_missed = reads.iter().any(|read| self.undecided.writer(read.space, read.read, |_| true).is_some());
        if is_missed { Err(explain::refuse_reads(self, state, Conflict::ReadWriteDependency)) } else { Ok(()) }
    }

    /// Queues a commit behind a prepared transaction's decision, and saves its state for [`Self::take_unfinished`].
    fn wait_for_decision(&mut self, state: &mut State, rest: Rest, (space, other): (SpaceId, TxnId)) -> TxnError {
        let deadline = state.lock_timeout_nanos.map(|timeout| self.clock.monotonic_nanos().saturating_add(timeout));
        let key = decision_key(other);
        let request = Request { space, key: &key, mode: LockMode::KeyShare, wait: Wait::Wait, deadline };
        match self.locks.acquire(&mut state.locks, request, &mut self.events) {
            Acquired::Queued(ticket) => {
                self.stats.lock_waits += 1;
                let ended = State::new(self.config.reads_bytes_max);
                let txn = Txn::new(Box::new(std::mem::replace(state, ended)), &self.orphans);
                self.unfinished = Some(Unfinished { txn, rest, blocker: other });
                TxnError::Undecided(ticket)
            }
            Acquired::Deadlock(edges) => TxnError::Deadlock(edges),
            Acquired::Now | Acquired::Before | Acquired::Busy => unreachable!("a prepared transaction holds this lock"),
        }
    }

    pub(super) fn note_obstacles(&mut self) {
        self.has_obstacles = !self.store.dropped.is_empty() || !self.undecided.is_empty();
    }
}

/// A prepared transaction without its state.
struct Stored {
    at: PreparedAt,
    parts: u32,
    bytes: Arc<[u8]>,
    contents: Contents,
    reads: Watched,
    is_part: bool,
    prepared: Option<Timestamp>,
}

/// Returns the key of the lock on which commits wait for a decision. No row has this key.
fn decision_key(txn: TxnId) -> Vec<u8> {
    [&b"undecided"[..], &txn.0.to_be_bytes()].concat()
}

pub(super) fn undecided_run(bytes: Arc<[u8]>, contents: Contents) -> Run {
    Run::new(Record { bytes, at: Timestamp::ZERO, index: LogIndex::ZERO }, contents)
}

/// Releases the locks of a decided transaction, and wakes the readers of a timed part.
fn end_prepared(shard: &mut Shard, state: Box<State>, is_timed: bool) {
    shard.finish(state);
    shard.note_obstacles();
    if is_timed {
        Parts::prune(shard);
        shard.events.push(Event::Applied(shard.store.applied_through(shard.last.index.max(shard.durable.index))));
    }
}

/// Returns a prepared transaction that has read a key that `record` writes.
fn reader_of<'a>(undecided: &'a UndecidedSet, record: &[u8]) -> Option<&'a Undecided> {
    if undecided.is_empty() {
        return None;
    }
    crate::record::ops(record).find_map(|(_, op)| match op {
        Op::Put { space, key, .. } | Op::Delete { space, key } => undecided.reader(space, key),
        Op::CreateSpace { .. } | Op::DropSpace { .. } => None,
    })
}

/// Replaces eight bytes at `offset` of a row that the record writes. Does nothing if there are no such bytes.
pub(super) fn overwrite(record: &mut Arc<[u8]>, row: (SpaceId, &[u8]), offset: usize, bytes: [u8; 8]) {
    let record = Arc::get_mut(record).expect("a record is not shared before its commit");
    let found = crate::record::ops(record).find_map(|(_, op)| match op {
        Op::Put { space, key, value } if (space, key) == row => value.get(offset..offset + bytes.len()),
        _ => None,
    });
    if let Some(start) = found.map(|found| found.as_ptr() as usize - record.as_ptr() as usize) {
        record[start..start + bytes.len()].copy_from_slice(&bytes);
    }
}

impl Proposal {
    /// Returns the keys that the decision will delete. Some of them may not exist.
    pub fn removes(&self) -> impl Iterator<Item = Vec<u8>> {
        (0..self.parts).map(|part| self.at.part(part))
    }
}

impl Unfinished {
    /// Abandons the commit and returns its transaction.
    pub fn into_txn(self) -> Txn {
        self.txn
    }
}
