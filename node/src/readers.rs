//! The disk reader pool. Its threads perform the reads that may block, so that a core never waits for a disk.

use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use cairn_engine_api::EngineError;
use cairn_sql_session::LocalFuture;
use cairn_txn::ReadTask;
use crossbeam_channel::{Sender, unbounded};
use tokio::sync::oneshot;

type Job = (ReadTask, oneshot::Sender<Result<(), EngineError>>);

/// A pool of reader threads. They exit when it is dropped.
pub(crate) struct Readers {
    jobs: Option<Arc<Sender<Job>>>,
    threads: Vec<JoinHandle<()>>,
}

impl Readers {
    /// Starts `count` threads, which start more while all are busy.
    pub(crate) fn start(count: usize) -> std::io::Result<Self> {
        let (jobs, inbox) = unbounded::<Job>();
        let mut threads = Vec::new();
        for number in 0..count {
            let inbox = inbox.clone();
            let work = move || {
                crate::elastic_threads::serve(&inbox, |(task, done): Job| {
                    // The statement may have been cancelled meanwhile.
                    let _ = done.send(task.run().map(drop));
                });
            };
            threads.push(std::thread::Builder::new().name(format!("read-{number}")).spawn(work)?);
        }
        Ok(Self { jobs: Some(Arc::new(jobs)), threads })
    }

    /// Returns a handle with which any core can queue reads.
    pub(crate) fn queue(&self) -> ReadQueue {
        ReadQueue(self.jobs.as_ref().map(Arc::downgrade).unwrap_or_default())
    }
}

/// The queue of a pool. It does not keep the threads running.
#[derive(Clone)]
pub(crate) struct ReadQueue(Weak<Sender<Job>>);

impl ReadQueue {
    /// Queues a read, and returns its result.
    pub(crate) fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        let (done, receiver) = oneshot::channel();
        if let Some(jobs) = self.0.upgrade() {
            // If all threads have exited, the caller sees the dropped sender.
            let _ = jobs.send((task, done));
        }
        let exited = |_| EngineError::Library {
            context: "read".to_owned(),
            message: "a reader thread exited unexpectedly".to_owned(),
        };
        Box::pin(async move { receiver.await.map_err(exited)? })
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.jobs = None;
        for thread in self.threads.drain(..) {
            // A panic has already failed the statement that waited for the read.
            let _ = thread.join();
        }
    }
}
