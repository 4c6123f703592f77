//! The history horizon and the open snapshots, which the core reads and sets without waiting for the writer.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use cairn_engine_api::{OpenSnapshots, Timestamp};

/// The history horizon, and the running total of the bytes that have become history.
#[derive(Debug)]
pub(crate) struct Retention {
    horizon: AtomicU64,
    bytes: AtomicU64,
    /// The newest list of snapshots that the writer has not taken.
    offered: Mutex<Option<OpenSnapshots>>,
    /// Spares the writer that lock.
    has_offer: AtomicBool,
}

impl Retention {
    /// Starts without history.
    pub(crate) fn new() -> Self {
        let (bytes, offered, has_offer) = Default::default();
        Self { horizon: AtomicU64::new(Timestamp::MAX.0), bytes, offered, has_offer }
    }

    /// Passes a list of snapshots to the writer.
    pub(crate) fn offer(&self, snapshots: OpenSnapshots) {
        *self.offered.lock().unwrap_or_else(PoisonError::into_inner) = Some(snapshots);
        self.has_offer.store(true, Ordering::Release);
    }

    /// Returns the list that was offered since the last call.
    #[inline]
    pub(crate) fn take_offer(&self) -> Option<OpenSnapshots> {
        if !(self.has_offer.load(Ordering::Relaxed) && self.has_offer.swap(false, Ordering::Acquire)) {
            return None;
        }
        self.offered.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Returns the horizon, or `None` if history is off.
    #[inline]
    pub(crate) fn horizon(&self) -> Option<Timestamp> {
        Some(Timestamp(self.horizon.load(Ordering::Acquire))).filter(|horizon| *horizon != Timestamp::MAX)
    }

    /// Sets the horizon. [`Timestamp::MAX`] turns history off.
    pub(crate) fn set_horizon(&self, horizon: Timestamp) {
        self.horizon.store(horizon.0, Ordering::Release);
    }

    /// Counts a write that supersedes a row of `row_bytes`. The key and a version header count even for an insert,
    /// which bounds the size of the history file.
    pub(crate) fn count(&self, key: &[u8], row_bytes: usize) {
        const HEADER_BYTES: usize = 32;
        self.bytes.fetch_add((HEADER_BYTES + key.len() + row_bytes) as u64, Ordering::Relaxed);
    }

    /// Returns the running total.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}
