//! Who was answered a moment ago is likely to speak soon: a mark for whoever decides when the core sleeps.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// Marks that clients were answered.
#[derive(Debug, Default)]
pub struct ResponseSignal {
    answered: Cell<bool>,
    /// How often. Only this thread writes it.
    answers: Arc<AtomicU64>,
    notify: Notify,
}

impl ResponseSignal {
    /// One that also counts the answers, for other threads to see.
    pub fn counting(answers: Arc<AtomicU64>) -> Self {
        Self { answers, ..Self::default() }
    }

    /// A client has its answer, and it is its turn.
    pub(crate) fn mark(&self) {
        self.answers.store(self.answers.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
        if !self.answered.replace(true) {
            self.notify.notify_one();
        }
    }

    /// Was a client answered since this was last asked?
    pub fn take(&self) -> bool {
        self.answered.replace(false)
    }

    /// Waits until a client is answered.
    pub async fn answered(&self) {
        while !self.answered.get() {
            self.notify.notified().await;
        }
    }
}
