//! Progress reporting for running queries (the `cairn_progress` view).

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The progress of one query.
#[derive(Debug, Default)]
pub struct Progress {
    /// The session's process id.
    pub process: i32,
    read: AtomicU64,
    expected: AtomicU64,
}

impl Progress {
    pub(crate) fn new(process: i32) -> Self {
        Self { process, ..Self::default() }
    }

    /// Returns the rows read by full table scans so far, and the expected total.
    pub fn rows(&self) -> (u64, u64) {
        (self.read.load(Ordering::Relaxed), self.expected.load(Ordering::Relaxed))
    }

    /// Adds a starting scan's rows to the expected total.
    pub(crate) fn expect(&self, rows: usize) {
        self.expected.fetch_add(rows as u64, Ordering::Relaxed);
    }

    pub(crate) fn read(&self, rows: usize) {
        self.read.fetch_add(rows as u64, Ordering::Relaxed);
    }
}

/// The registry of running queries.
#[derive(Debug, Default)]
pub(crate) struct Running(Mutex<Vec<Weak<Progress>>>);

impl Running {
    /// Registers a query.
    pub(crate) fn begin(&self, process: i32) -> Arc<Progress> {
        let progress = Arc::new(Progress::new(process));
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        running.retain(|other| other.strong_count() > 0);
        running.push(Arc::downgrade(&progress));
        progress
    }

    pub(crate) fn all(&self) -> Vec<Arc<Progress>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }
}
