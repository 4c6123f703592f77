//! Applying committed Raft entries to the shard.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use cairn_base::{LogIndex, fault};
use cairn_raft::codec::RaftEntry;
use cairn_raft::{Group, Journal, Payload};
use cairn_txn::record::RecordError;
use cairn_txn::{ReplayError, ReplicatedRecord, Shard};

/// The number of unapplied batches in a slow engine above which a follower pauses.
const BACKLOG_MAX: usize = 20_000;
/// A batch of at least this size is parsed on another thread, because it would stall the core.
const LARGE_BYTES: usize = 1 << 20;

/// The shard's current role.
#[derive(Debug)]
pub enum Role<'a> {
    /// It applies the leader's commits.
    Follower(&'a mut Shard),
    /// It receives confirmation of its own commits.
    Leader(&'a mut Shard),
    /// It has stepped down and applies nothing until slow engines have finished its earlier commits.
    Between,
    /// It has no engines and tracks only the commit index.
    Arbiter(&'a mut Shard),
}

/// A batch to parse on another thread. Pass the result to [`Committed::apply_parsed`]; later entries wait for it.
#[derive(Debug)]
pub struct Large {
    batch: Bytes,
}

impl Large {
    /// Parses the batch. This is slow.
    pub fn read(&self) -> Result<ReplicatedRecord, RecordError> {
        ReplicatedRecord::read(Arc::from(self.batch.as_ref()), true)
    }
}

/// A committed entry could not be applied, so this instance must stop. Other instances can continue.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError<E: std::error::Error> {
    /// The WAL has failed.
    #[error("{0}")]
    Log(E),
    /// The shard rejected a record.
    #[error("could not apply a committed Raft entry: {0}")]
    Record(#[from] ReplayError),
    /// An engine has failed.
    #[error("{0}")]
    Engine(String),
}

/// Committed entries that wait for the shard.
#[derive(Debug, Default)]
pub struct Committed {
    waiting: VecDeque<RaftEntry>,
    /// The index up to which all entries are applied.
    applied: u64,
    /// The index of a large batch that is being parsed.
    reading: Option<u64>,
}

impl Committed {
    /// Creates a queue for a shard that has applied everything up to `applied`.
    pub fn behind(applied: LogIndex) -> Self {
        Self { applied: applied.0, ..Self::default() }
    }

    /// Queues newly committed entries.
    pub fn add(&mut self, entries: Vec<RaftEntry>) {
        debug_assert!(
            self.waiting.back().into_iter().chain(&entries).is_sorted_by(|one, next| one.index + 1 == next.index),
            "a gap or a repetition would make the replicas differ"
        );
        self.waiting.extend(entries);
    }

    /// Returns the index up to which all entries are applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns whether all queued entries have been applied.
    pub fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.reading.is_none()
    }

    /// Applies as many entries as the shard accepts. Returns a batch if that must be parsed first.
    pub fn apply<J: Journal<Error: std::error::Error>>(
        &mut self,
        group: &mut Group,
        journal: &mut J,
        mut role: Role<'_>,
    ) -> Result<Option<Large>, ApplyError<J::Error>> {
        let before = self.applied;
        // After a restart the group returns entries that the shard already has, and they must be reported as applied
        // too.
        let mut met = 0;
        let mut large = None;
        while self.reading.is_none() && !must_wait(&role) {
            let Some(entry) = self.waiting.pop_front() else { break };
            debug_assert!(entry.index <= group.status().committed, "engines cannot roll an entry back");
            let read = group.apply(&entry, journal).map_err(ApplyError::Log)?;
            met = entry.index;
            if entry.index <= self.applied || read.payload == Payload::Part {
                continue;
            }
            if let Role::Arbiter(shard) = &mut role {
                shard.durable(LogIndex(entry.index));
            } else if let Role::Follower(shard) = &mut role {
                match read.payload {
                    Payload::Commit(batch) if batch.len() >= LARGE_BYTES => {
                        self.reading = Some(entry.index);
                        large = Some(Large { batch });
                        break;
                    }
                    Payload::Commit(batch) => {
                        follow(shard, ReplicatedRecord::read(Arc::from(batch.as_ref()), false), entry.index)?
                    }
                    Payload::Own | Payload::Part => shard.durable(LogIndex(entry.index)),
                }
            }
            self.applied = entry.index;
        }
        if fault!(AnswerWithoutQuorum)
            && let Role::Leader(shard) = &mut role
        {
            shard.durable(LogIndex(group.status().last));
        }
        if self.applied > before
            && let Role::Leader(shard) = role
        {
            shard.durable(LogIndex(self.applied));
            healthy(shard)?;
        }
        if met > 0 {
            group.applied(self.applied.min(met));
        }
        Ok(large)
    }

    /// Applies a large batch after it has been parsed.
    pub fn apply_parsed<E: std::error::Error>(
        &mut self,
        group: &mut Group,
        shard: &mut Shard,
        read: Result<ReplicatedRecord, RecordError>,
    ) -> Result<(), ApplyError<E>> {
        if let Some(index) = self.reading.take() {
            follow(shard, read, index)?;
            self.applied = index;
            group.applied(index);
        }
        Ok(())
    }
}

fn must_wait(role: &Role<'_>) -> bool {
    match role {
        Role::Follower(shard) => shard.backlog() > BACKLOG_MAX,
        Role::Leader(_) | Role::Arbiter(_) => false,
        Role::Between => true,
    }
}

/// Applies a committed record to a follower's shard.
fn follow<E: std::error::Error>(
    shard: &mut Shard,
    record: Result<ReplicatedRecord, RecordError>,
    index: u64,
) -> Result<(), ApplyError<E>> {
    let index = LogIndex(index);
    shard.follow(record.map_err(|error| ReplayError::from((index, error)))?, index)?;
    healthy(shard)
}

fn healthy<E: std::error::Error>(shard: &Shard) -> Result<(), ApplyError<E>> {
    shard.poisoned().map_or(Ok(()), |reason| Err(ApplyError::Engine(reason.to_owned())))
}
