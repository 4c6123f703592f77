//! Write backpressure from RocksDB. It is checked before each write, so the result is cached briefly.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use rocksdb::properties::{ACTUAL_DELAYED_WRITE_RATE, BACKGROUND_ERRORS, IS_WRITE_STOPPED, NUM_IMMUTABLE_MEM_TABLE};

use crate::store::Store;

/// How long a result is cached, in microseconds.
const FRESH_MICROS: u64 = 1000;
/// How long the absence of a backlog is cached while nothing is written, in microseconds.
const QUIET_MICROS: u64 = 100_000;

/// The cached result and its age.
#[derive(Debug)]
pub(crate) struct Pressure {
    behind: AtomicBool,
    asked_micros: AtomicU64,
    /// Incremented at the start and the end of each write, so it is odd during one.
    turns: AtomicU64,
    asked_turn: AtomicU64,
    start: Instant,
    /// The number of memtables awaiting a flush at which the next one would stall writes.
    waiting_max: u64,
    /// The number of failed flushes and compactions at the last check.
    failures: AtomicU64,
    /// The number of those that a successful write has followed.
    survived: AtomicU64,
}

impl Pressure {
    pub(crate) fn new(write_buffers_max: u32) -> Self {
        Self {
            behind: AtomicBool::new(false),
            asked_micros: AtomicU64::new(0),
            turns: AtomicU64::new(0),
            // No check has been made yet.
            asked_turn: AtomicU64::new(u64::MAX),
            start: Instant::now(),
            waiting_max: u64::from(write_buffers_max).saturating_sub(1),
            failures: AtomicU64::new(0),
            survived: AtomicU64::new(0),
        }
    }

    /// Returns whether RocksDB is delaying or about to stall writes.
    pub(crate) fn is_behind(&self, store: &Store) -> bool {
        let now = self.start.elapsed().as_micros() as u64;
        let asked = self.asked_micros.load(Ordering::Relaxed);
        let turn = self.turns.load(Ordering::Relaxed);
        let is_quiet = turn.is_multiple_of(2)
            && turn == self.asked_turn.load(Ordering::Relaxed)
            && !self.behind.load(Ordering::Relaxed);
        if now.saturating_sub(asked) >= if is_quiet { QUIET_MICROS } else { FRESH_MICROS } {
            self.asked_turn.store(turn, Ordering::Relaxed);
            self.asked_micros.store(now, Ordering::Relaxed);
            self.behind.store(self.ask(store), Ordering::Relaxed);
        }
        self.behind.load(Ordering::Relaxed)
    }

    /// Runs a write. Its success shows that earlier background failures have not stopped RocksDB.
    pub(crate) fn observe<E>(&self, write: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let failures = self.failures.load(Ordering::Relaxed);
        self.turns.fetch_add(1, Ordering::Relaxed);
        let written = write();
        self.turns.fetch_add(1, Ordering::Relaxed);
        written.inspect(|()| self.survived.store(failures, Ordering::Relaxed))
    }

    fn ask(&self, store: &Store) -> bool {
        // A failed database never catches up, and only a write reports its error.
        self.has_backlog(store) && !self.may_have_failed(store)
    }

    fn may_have_failed(&self, store: &Store) -> bool {
        let failures = store.number(BACKGROUND_ERRORS);
        self.failures.store(failures, Ordering::Relaxed);
        failures > self.survived.load(Ordering::Relaxed)
    }

    fn has_backlog(&self, store: &Store) -> bool {
        store.number(NUM_IMMUTABLE_MEM_TABLE) >= self.waiting_max
            || store.number(ACTUAL_DELAYED_WRITE_RATE) > 0
            || store.number(IS_WRITE_STOPPED) > 0
    }
}
