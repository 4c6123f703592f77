//! The threads of a server's cores. Each runs tasks that never leave it.

use cairn_sql_analytics::start_detached;
use cairn_sql_session::LocalFuture;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};

use crate::node::CORE_STACK_BYTES;

/// Makes a task, on the core that will run it.
type Job = Box<dyn FnOnce() -> LocalFuture<()> + Send>;

/// The first is the thread that has started the others. They end when this is gone, and the work that they were given is done.
pub(crate) struct Cores {
    others: Vec<mpsc::UnboundedSender<Job>>,
}

impl Cores {
    /// So many, this one included.
    pub(crate) fn start(count: usize) -> Result<Self, String> {
        let start = |number: usize| {
            let (way, jobs) = mpsc::unbounded_channel();
            let thread = std::thread::Builder::new().name(format!("core-{number}")).stack_size(CORE_STACK_BYTES);
            let started = start_detached(thread, move || run(jobs));
            started.map(|()| way).map_err(|error| format!("cannot start core {number}: {error}"))
        };
        Ok(Self { others: (2..=count).map(start).collect::<Result<_, _>>()? })
    }

    pub(crate) fn count(&self) -> usize {
        self.others.len() + 1
    }

    /// Gives work to a core, counted from 0 and round and round. To be called on the first. A core that could not start drops it.
    pub(crate) fn give<F: Future<Output = ()> + 'static>(
        &self,
        core: usize,
        work: impl FnOnce() -> F + Send + 'static,
    ) {
        match (core % self.count()).checked_sub(1) {
            None => drop(tokio::task::spawn_local(work())),
            Some(other) => drop(self.others[other].send(Box::new(move || Box::pin(work())))),
        }
    }
}

fn run(mut jobs: mpsc::UnboundedReceiver<Job>) {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return tracing::error!(%error, "a core cannot start"),
    };
    LocalSet::new().block_on(&runtime, async {
        let mut tasks = JoinSet::new();
        while let Some(job) = jobs.recv().await {
            tasks.spawn_local(job());
        }
        while tasks.join_next().await.is_some() {}
    });
}
