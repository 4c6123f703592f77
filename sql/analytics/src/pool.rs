//! The worker pool: one thread per running query, started on demand.
//!
//! The operating system schedules these threads at a lower priority than the cores, so a query that never yields cannot
//! starve others. A query holds one of a bounded number of *permits* while it computes, and releases it while it waits
//! for its consumer.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::start_detached;

/// A job that runs on a pool thread.
type Job = Box<dyn FnOnce(&Runtime) + Send>;

/// Unoptimized code has larger stack frames.
const STACK_FACTOR: usize = if cfg!(debug_assertions) { 2 } else { 1 };

/// The stack size of a thread, large because planning and evaluation recurse. Only touched pages use memory.
pub(crate) const STACK_BYTES: usize = STACK_FACTOR * (32 << 20);

/// The stack size of a thread that plans. The planner reserves a third: as much as the binder may use for a whole tree.
const PLANNER_STACK_BYTES: usize = STACK_FACTOR * (48 << 20);

/// How long an idle thread waits for a job before it exits. Until then the allocator retains its pages.
const IDLE: Duration = Duration::from_secs(2);

/// A pool of threads. After it is dropped, they finish their jobs and exit.
#[derive(Debug)]
pub(crate) struct Pool {
    shared: Arc<Shared>,
    permits: Arc<Semaphore>,
    /// If set, jobs run on the calling thread.
    inline: Option<Runtime>,
}

struct Shared {
    /// Called at the start of each thread.
    begin: fn(),
    queue: Mutex<Queue>,
    called: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// The number of threads that are waiting for a job.
    idle: usize,
    ended: bool,
}

impl Pool {
    /// Creates a pool in which `permits` jobs compute at the same time. Starts one thread to detect failure early.
    pub(crate) fn new(permits: usize, begin: fn()) -> io::Result<Self> {
        let shared = Arc::new(Shared { begin, queue: Mutex::default(), called: Condvar::new() });
        shared.clone().start()?;
        Ok(Self { shared, permits: Arc::new(Semaphore::new(permits.clamp(1, Semaphore::MAX_PERMITS))), inline: None })
    }

    /// Creates a pool without threads, in which [`Self::run`] completes the job before it returns.
    pub(crate) fn without_threads() -> io::Result<Self> {
        let shared = Arc::new(Shared { begin: || {}, queue: Mutex::default(), called: Condvar::new() });
        let inline = Some(Builder::new_current_thread().build()?);
        Ok(Self { shared, permits: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)), inline })
    }

    pub(crate) fn has_threads(&self) -> bool {
        self.inline.is_none()
    }

    /// Submits a job, which starts once it has a permit. Fails if a needed thread cannot be started.
    pub(crate) fn run<F, W>(&self, job: F) -> io::Result<()>
    where
        F: FnOnce(Permit) -> W + Send + 'static,
        W: Future<Output = ()>,
    {
        let mut permit = Permit { permits: self.permits.clone(), held: None };
        let work = move |runtime: &Runtime| {
            runtime.block_on(async {
                permit.take().await;
                job(permit).await;
            });
        };
        if let Some(runtime) = &self.inline {
            work(runtime);
            return Ok(());
        }
        self.submit(Box::new(work))
    }

    /// Submits a job with its own runtime for tasks and sockets, which all end with it. The job starts at once, with a
    /// permit that it has not taken yet. It is dropped if the runtime cannot be created.
    pub(crate) fn run_with_network<F, W>(&self, threads: usize, job: F) -> io::Result<()>
    where
        F: FnOnce(Permit) -> W + Send + 'static,
        W: Future<Output = ()>,
    {
        let permit = Permit { permits: self.permits.clone(), held: None };
        self.submit(Box::new(move |_: &Runtime| {
            let mut builder = Builder::new_multi_thread();
            // A second thread serves the sockets while an operator computes.
            builder.worker_threads(threads.max(2)).thread_name("analytics-stage").thread_stack_size(STACK_BYTES);
            if let Ok(runtime) = builder.enable_all().build() {
                runtime.block_on(job(permit));
            }
        }))
    }

    fn submit(&self, job: Job) -> io::Result<()> {
        let mut queue = self.shared.queue();
        queue.jobs.push_back(job);
        if queue.jobs.len() > queue.idle
            && let Err(error) = self.shared.clone().start()
        {
            queue.jobs.pop_back();
            return Err(error);
        }
        drop(queue);
        self.shared.called.notify_one();
        Ok(())
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.queue().ended = true;
        self.shared.called.notify_all();
    }
}

impl Shared {
    /// Locks the queue. Poisoning is ignored, because a panic cannot leave the queue inconsistent.
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start(self: Arc<Self>) -> io::Result<()> {
        let runtime = Builder::new_current_thread().build()?;
        let work = move || {
            (self.begin)();
            while let Some(job) = self.next() {
                // A panic fails only its own job, whose consumer sees the channel close early.
                let _ = std::panic::catch_unwind(AssertUnwindSafe(|| job(&runtime)));
            }
        };
        start_detached(std::thread::Builder::new().name("analytics".to_owned()).stack_size(PLANNER_STACK_BYTES), work)
    }

    /// Waits for the next job. Returns `None` if the thread should exit.
    fn next(&self) -> Option<Job> {
        let mut queue = self.queue();
        queue.idle += 1;
        let needless = |queue: &mut Queue| queue.jobs.is_empty() && !queue.ended;
        let waited = self.called.wait_timeout_while(queue, IDLE, needless);
        (queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        queue.idle -= 1;
        queue.jobs.pop_front()
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("idle", &self.queue().idle).finish_non_exhaustive()
    }
}

/// A job's permit to compute.
pub(crate) struct Permit {
    permits: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

impl Permit {
    pub(crate) async fn take(&mut self) {
        // The semaphore is never closed.
        self.held = self.permits.clone().acquire_owned().await.ok();
    }

    /// Releases the permit while awaiting `wait`, then reacquires it.
    pub(crate) async fn while_released<T>(&mut self, wait: impl Future<Output = T>) -> T {
        self.held = None;
        let result = wait.await;
        self.take().await;
        result
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Starts a job that reports its number and then blocks until the returned sender is used or dropped.
    fn blocked(pool: &Pool, number: usize, said: &mpsc::Sender<usize>) -> mpsc::Sender<()> {
        let (go, wait) = mpsc::channel::<()>();
        let said = said.clone();
        pool.run(move |_permit| async move {
            said.send(number).unwrap();
            let _ = wait.recv();
        })
        .unwrap();
        go
    }

    #[test]
    fn jobs_that_never_pause_do_not_stop_others() {
        let pool = Pool::new(100, || {}).unwrap();
        let (said, heard) = mpsc::channel();
        let going: Vec<_> = (0..20).map(|number| blocked(&pool, number, &said)).collect();
        let mut begun: Vec<_> = heard.iter().take(20).collect();
        begun.sort_unstable();
        assert_eq!(begun, (0..20).collect::<Vec<_>>());
        drop(going);
    }

    #[test]
    fn a_waiting_job_releases_its_permit() {
        let pool = Pool::new(1, || {}).unwrap();
        let (said, heard) = mpsc::channel();
        let (go, wait) = tokio::sync::oneshot::channel::<()>();
        let first = said.clone();
        pool.run(move |mut permit| async move {
            permit.while_released(wait).await.unwrap();
            first.send(1).unwrap();
        })
        .unwrap();
        pool.run(move |_permit| async move { said.send(2).unwrap() }).unwrap();
        assert_eq!(heard.recv(), Ok(2));
        go.send(()).unwrap();
        assert_eq!(heard.recv(), Ok(1));
    }

    #[test]
    fn a_panic_leaks_no_thread_or_permit() {
        let pool = Pool::new(1, || {}).unwrap();
        pool.run(|_permit| async { panic!("deliberate panic") }).unwrap();
        let (said, heard) = mpsc::channel();
        pool.run(move |_permit| async move { said.send(()).unwrap() }).unwrap();
        assert_eq!(heard.recv(), Ok(()));
    }
}
