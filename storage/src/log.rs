//! The connection between `txn` and `wal`: the `CommitLog` implementation and one iteration of the log driver.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::rc::Rc;

use cairn_base::pinned_dir::with_real_paths;
use cairn_base::{LogIndex, fault};
use cairn_txn::record::Reference;
use cairn_txn::{CommitLog, CommitLogError, Shard};
use cairn_wal::{Record, Wal, WalError};

use crate::{CommitDelay, LargeRecords};

/// Kind of the records that transactions write.
const COMMIT: u8 = 1;
/// The Raft group number in the records of an unreplicated log.
const GROUP: u16 = 0;

/// The core's log, shared by the adapter, the log driver and checkpoints.
#[derive(Clone)]
pub struct Log(Rc<Inner>);

struct Inner {
    /// Empty until recovery is done.
    wal: RefCell<Option<Wal>>,
    /// Wakes the log driver.
    kick: Box<dyn Fn()>,
    /// Payload bytes appended since the last checkpoint, including those of referenced files.
    since_checkpoint: Cell<u64>,
    /// The files of large records.
    large: RefCell<Option<LargeRecords>>,
}

impl Log {
    /// Creates a log that is not open yet. `kick` is called when there may be records to submit, and should schedule a
    /// call of [`Self::turn`].
    pub fn new(kick: impl Fn() + 'static) -> Self {
        let (wal, since_checkpoint, large) = Default::default();
        Self(Rc::new(Inner { wal, kick: Box::new(kick), since_checkpoint, large }))
    }

    /// Installs the WAL after recovery. The log accepts records from now on.
    pub fn set(&self, wal: Wal) {
        *self.0.wal.borrow_mut() = Some(wal);
    }

    /// Returns the file set for large records, or `None` if the log is not written to disk.
    pub fn large(&self) -> Option<LargeRecords> {
        self.0.large.borrow().clone()
    }

    pub(crate) fn set_large(&self, large: LargeRecords) {
        *self.0.large.borrow_mut() = Some(large);
    }

    /// Calls `work` with the WAL.
    pub fn with<T>(&self, work: impl FnOnce(&mut Wal) -> T) -> T {
        work(self.0.wal.borrow_mut().as_mut().expect("the log is open once recovery is done"))
    }

    /// Wakes the log driver.
    pub fn kick(&self) {
        (self.0.kick)();
    }

    /// Returns whether acknowledged records could be lost in an OS crash. Engines wait for those records, so the caller
    /// should sync the log ([`Wal::begin_sync`]) and then call [`Self::turn`].
    pub fn is_behind(&self) -> bool {
        self.with(|wal| wal.synced() < wal.durable())
    }

    /// Returns the approximate number of log bytes that recovery would have to replay.
    pub fn since_checkpoint(&self) -> u64 {
        self.0.since_checkpoint.get()
    }

    /// Counts payload bytes that were not appended through [`LogAdapter`].
    pub fn appended(&self, bytes: u64) {
        self.0.since_checkpoint.set(self.0.since_checkpoint.get() + bytes);
    }

    /// Subtracts the bytes that a completed checkpoint covers from the replay estimate.
    pub fn checkpointed(&self, bytes: u64) {
        self.0.since_checkpoint.set(self.0.since_checkpoint.get().saturating_sub(bytes));
    }

    /// Runs one iteration of the log driver: submits the pending group to the device and reports durable records to the
    /// shard. Returns `true` if `delay` is holding the group, and the next call should follow soon. Never blocks. Call
    /// it after a kick and after a completed write. `now` is monotonic time in nanoseconds. After an error the caller
    /// must poison the shard.
    pub fn turn(&self, shard: &mut Shard, delay: &mut CommitDelay, now: u64) -> Result<bool, WalError> {
        let commits = self.with(|wal| wal.waiting_records());
        delay.gathered(commits, now);
        let written = self.with(Wal::poll_completion)?;
        if written.is_some() {
            delay.written(now);
        }
        let could_leave = commits > 0 && !self.with(|wal| wal.is_in_flight());
        let held = could_leave && delay.holds(shard.writers(), now);
        let in_flight = held || self.with(Wal::submit)?;
        let durable = match (written, in_flight) {
            (None, false) => Some(self.with(|wal| wal.durable())),
            (written, _) => written,
        };
        let appended = LogIndex(self.with(|wal| wal.next_index()).0 - 1);
        let (durable, synced) = match fault!(AnswerBeforeSync) {
            true => (Some(appended), appended),
            false => (durable, self.with(|wal| wal.synced())),
        };
        if let Some(index) = durable.filter(|index| *index > synced) {
            shard.acknowledge(index);
        }
        shard.durable(synced);
        Ok(held)
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log").field("since_checkpoint", &self.since_checkpoint()).finish_non_exhaustive()
    }
}

/// The [`CommitLog`] implementation that appends commit records to the WAL.
#[derive(Debug)]
pub struct LogAdapter(Log);

impl LogAdapter {
    /// Creates the adapter for `log`.
    pub fn new(log: Log) -> Self {
        Self(log)
    }
}

impl CommitLog for LogAdapter {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        let log = &self.0.0;
        let index = self.0.with(|wal| {
            let index = wal.next_index();
            wal.append(Record { kind: COMMIT, group: GROUP, index, payload: record }).map(|()| index)
        });
        let index = index.map_err(|error| match error {
            WalError::Full(failure) => CommitLogError::Full(with_real_paths(&failure.to_string()).into_owned()),
            WalError::RecordTooLarge { .. } => CommitLogError::Refused(error.to_string()),
            WalError::Poisoned(_) | WalError::IndexGap { .. } => {
                CommitLogError::Failed { reason: error.to_string(), fate: error.outcome() }
            }
        })?;
        let mut bytes = record.len() as u64;
        if let (Some(reference), Some(large)) = (Reference::parse(record), &*log.large.borrow()) {
            large.is_named(reference.file, index);
            bytes += reference.bytes;
        }
        log.since_checkpoint.set(log.since_checkpoint.get() + bytes);
        (log.kick)();
        Ok(index)
    }
}
