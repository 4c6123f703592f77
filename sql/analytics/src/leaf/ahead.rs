//! A large scan works ahead on a thread of its own, while the query is busy with what came before.

use cairn_sql_types::SqlError;
use tokio::sync::mpsc;

use super::BATCH;
use super::source::{Columns, Scan};
use crate::pool::STACK_BYTES;
use crate::start_detached;

/// Batches that wait for the query.
const AHEAD: usize = 4;

/// A scan, here or on its thread.
pub(super) enum Batches {
    Here(Box<Scan>),
    /// On its way to a thread of its own.
    Leaving(Box<Scan>),
    /// Rows, and `None` at their end: a thread that was torn down ends without it.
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
                None => Err(SqlError::internal("a scan was cut off by an internal error")),
            },
        }
    }

    /// Gives the scan to its thread, which has the priority of this one.
    fn go_ahead(&mut self) {
        let scan = match std::mem::replace(self, Batches::Done) {
            Batches::Leaving(scan) => scan,
            other => return *self = other,
        };
        let (batches, receiver) = mpsc::channel(AHEAD);
        // Without a thread the scan stays here: it comes back through this channel.
        let (hand, taken) = std::sync::mpsc::channel::<Box<Scan>>();
        let work = move || {
            let Ok(mut scan) = taken.recv() else { return };
            loop {
                let batch = scan.batch(BATCH).transpose();
                let is_last = !matches!(batch, Some(Ok(_)));
                // Nobody wants more.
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
