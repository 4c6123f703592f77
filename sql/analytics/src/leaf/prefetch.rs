//! Scan prefetching: a large scan runs on its own thread while the query processes earlier batches.

use cairn_sql_types::SqlError;
use tokio::sync::mpsc;

use super::BATCH;
use super::source::{Columns, Scan};
use crate::pool::STACK_BYTES;
use crate::start_detached;

/// Batches buffered for the consumer.
const AHEAD: usize = 4;

/// A scan that runs on the consumer's thread or on a prefetch thread.
pub(super) enum Batches {
    Here(Box<Scan>),
    /// The prefetch thread starts at the first read.
    Leaving(Box<Scan>),
    /// Receives batches, then `None`. A thread that panics sends no `None`.
    Ahead(mpsc::Receiver<Option<Result<Columns, SqlError>>>),
    Done,
}

impl Batches {
    pub(super) fn new(scan: Scan, works_ahead: bool) -> Self {
        let scan = Box::new(scan);
        if works_ahead { Batches::Leaving(scan) } else { Batches::Here(scan) }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Columns>, SqlError> {
        self.go_ahead();
        match self {
            Batches::Here(scan) | Batches::Leaving(scan) => scan.batch(BATCH),
            Batches::Done => Ok(None),
            Batches::Ahead(batches) => match batches.recv().await {
                Some(Some(batch)) => batch.map(Some),
                Some(None) => {
                    *self = Batches::Done;
                    Ok(None)
                }
                None => Err(SqlError::internal("scan thread terminated unexpectedly")),
            },
        }
    }

    /// Moves the scan to a new thread, which inherits this thread's priority.
    fn go_ahead(&mut self) {
        let scan = match std::mem::replace(self, Batches::Done) {
            Batches::Leaving(scan) => scan,
            other => return *self = other,
        };
        let (batches, receiver) = mpsc::channel(AHEAD);
        // Send the scan only after the thread has started, so that it can run on this thread if spawning fails.
        let (hand, taken) = std::sync::mpsc::channel::<Box<Scan>>();
        let work = move || {
            let Ok(mut scan) = taken.recv() else { return };
            loop {
                let batch = scan.batch(BATCH).transpose();
                let is_last = !matches!(batch, Some(Ok(_)));
                // Stop at the end, or when the consumer is gone.
                if batches.blocking_send(batch).is_err() || is_last {
                    return;
                }
            }
        };
        let thread = std::thread::Builder::new().name("analytics-scan".to_owned()).stack_size(STACK_BYTES);
        *self = match start_detached(thread, work) {
            Ok(()) => match hand.send(scan) {
                Ok(()) => Batches::Ahead(receiver),
                Err(std::sync::mpsc::SendError(scan)) => Batches::Here(scan),
            },
            Err(_) => Batches::Here(scan),
        };
    }
}
