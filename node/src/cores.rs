//! Worker threads. Each has a single-threaded runtime, and its tasks never move to another thread.
//!
//! A worker parks after most messages, and a runtime with timers would search its timer wheel twice each time. The
//! workers' timers are few, so one more thread runs them all.

use std::sync::Arc;
use std::time::Duration;

use cairn_sql_analytics::start_detached;
use cairn_sql_session::LocalFuture;
use tokio::runtime::{Builder, Handle, LocalOptions};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::Error;
use crate::resources::Resources;

/// Stack size of a core. Expressions with thousands of nested operators are processed recursively.
pub(crate) const CORE_STACK_BYTES: usize = 64 << 20;

/// Creates a task on the worker that will run it.
type Job = Box<dyn FnOnce(Timers) -> LocalFuture<()> + Send>;

/// The timers of a node's workers. Their thread ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Timers(Arc<(Handle, oneshot::Sender<()>)>);

impl Timers {
    fn start() -> std::io::Result<Self> {
        let (runtime, (stop, stopped)) = (Builder::new_current_thread().enable_time().build()?, oneshot::channel());
        let handle: Handle = runtime.handle().clone();
        start_detached(std::thread::Builder::new().name("timers".to_owned()), move || drop(runtime.block_on(stopped)))?;
        Ok(Self(Arc::new((handle, stop))))
    }

    /// Returns a timer that any thread can await.
    pub(crate) fn sleep(&self, time: Duration) -> LocalFuture<()> {
        let timers: Self = self.clone();
        let sleep = {
            let _entered = timers.0.0.enter();
            tokio::time::sleep(time)
        };
        // A timer panics if it outlives its runtime.
        Box::pin(async move {
            sleep.await;
            drop(timers);
        })
    }
}

/// The workers of a node. They exit when this value has been dropped and their tasks have finished.
pub(crate) struct Cores {
    workers: Vec<mpsc::UnboundedSender<Job>>,
}

impl Cores {
    /// Starts a worker for each of `count` cores but the first, which is the calling thread.
    pub(crate) fn start(count: usize, resources: &Resources) -> Result<Self, Error> {
        if count <= 1 {
            return Ok(Self { workers: Vec::new() });
        }
        let timers = Timers::start().map_err(|error| Error::io("cannot start the timer thread", error))?;
        let start = |number: usize| {
            let (sender, jobs) = mpsc::unbounded_channel();
            let thread = std::thread::Builder::new().name(format!("core-{number}")).stack_size(CORE_STACK_BYTES);
            let (resources, timers) = (resources.clone(), timers.clone());
            let started = start_detached(thread, move || {
                run(jobs, timers);
                drop(resources);
            });
            started.map(|()| sender).map_err(|error| Error::io(format!("cannot start core {number}"), error))
        };
        Ok(Self { workers: (2..=count).map(start).collect::<Result<_, _>>()? })
    }

    pub(crate) fn count_workers(&self) -> usize {
        self.workers.len()
    }

    /// Spawns a task on the worker at this position. The task must not use Tokio's timers. A worker that failed to start
    /// drops it.
    pub(crate) fn spawn_on<F: Future<Output = ()> + 'static>(
        &self,
        worker: usize,
        work: impl FnOnce(Timers) -> F + Send + 'static,
    ) {
        drop(self.workers[worker].send(Box::new(move |timers| Box::pin(work(timers)))));
    }
}

fn run(mut jobs: mpsc::UnboundedReceiver<Job>, timers: Timers) {
    // A `LocalSet` would add a second scheduler to each round.
    match Builder::new_current_thread().enable_io().build_local(LocalOptions::default()) {
        Ok(runtime) => runtime.block_on(async move {
            let mut tasks = JoinSet::new();
            while let Some(job) = jobs.recv().await {
                tasks.spawn_local(job(timers.clone()));
            }
            while tasks.join_next().await.is_some() {}
        }),
        Err(error) => tracing::error!(%error, "cannot start a core"),
    }
}
