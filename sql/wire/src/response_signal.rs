//! A signal that a client has received a response. Such a client is likely to send its next request soon, so the core
//! uses the signal to decide when to sleep.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// Records that responses were sent to clients.
#[derive(Debug, Default)]
pub struct ResponseSignal {
    answered: Cell<bool>,
    /// The number of responses. Only this thread writes it.
    answers: Arc<AtomicU64>,
    notify: Notify,
}

impl ResponseSignal {
    /// Creates a signal that also counts responses in `answers`, which other threads may read.
    pub fn counting(answers: Arc<AtomicU64>) -> Self {
        Self { answers, ..Self::default() }
    }

    /// Records that a client has its response and that the connection now waits for input.
    pub(crate) fn mark(&self) {
        self.answers.store(self.answers.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        if !self.answered.replace(true) {
            self.notify.notify_one();
        }
    }

    /// Returns whether a response was sent since the last call.
    pub fn take(&self) -> bool {
        self.answered.replace(false)
    }

    /// Waits until a response has been sent.
    pub async fn answered(&self) {
        while !self.answered.get() {
            self.notify.notified().await;
        }
    }
}
