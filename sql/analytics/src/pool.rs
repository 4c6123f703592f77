//! The pool's threads: one for each query under way, made when it is needed.
//!
//! The operating system shares the processors among them, so a query that never pauses takes nobody's turn, and all of them have
//! a low priority beside the core. A query holds one of a bounded number of *places* while it computes, and gives it back while
//! it waits for whoever reads its rows.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::start_detached;

/// Something to do on a thread of its own.
type Job = Box<dyn FnOnce(&Runtime) + Send>;

/// Stack of a thread in bytes: plans recurse. Only what is used takes memory.
pub(crate) const STACK_BYTES: usize = 32 << 20;

/// How long a thread without work waits for more.
const IDLE: Duration = Duration::from_secs(10);

/// Threads that take jobs. They end when the pool is dropped and their jobs are done.
#[derive(Debug)]
pub(crate) struct Pool {
    shared: Arc<Shared>,
    places: Arc<Semaphore>,
    /// Jobs are done here, by whoever brings them.
    here: Option<Runtime>,
}

struct Shared {
    /// Called first on each thread.
    begin: fn(),
    queue: Mutex<Queue>,
    called: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// Threads that wait for a job.
    idle: usize,
    ended: bool,
}

impl Pool {
    /// A pool where `places` jobs compute at the same time. Starts one thread, to see that the system gives any.
    pub(crate) fn new(places: usize, begin: fn()) -> io::Result<Self> {
        let shared = Arc::new(Shared { begin, queue: Mutex::default(), called: Condvar::new() });
        shared.clone().start()?;
        Ok(Self { shared, places: Arc::new(Semaphore::new(places.clamp(1, Semaphore::MAX_PERMITS))), here: None })
    }

    /// A pool without threads: a job is done when [`Self::run`] returns.
    pub(crate) fn without_threads() -> io::Result<Self> {
        let shared = Arc::new(Shared { begin: || {}, queue: Mutex::default(), called: Condvar::new() });
        let here = Some(Builder::new_current_thread().build()?);
        Ok(Self { shared, places: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)), here })
    }

    pub(crate) fn has_threads(&self) -> bool {
        self.here.is_none()
    }

    /// Hands over a job. It begins when there is a place for it. Errors: the system gives no thread.
    pub(crate) fn run<F, W>(&self, job: F) -> io::Result<()>
    where
        F: FnOnce(Place) -> W + Send + 'static,
        W: Future<Output = ()>,
    {
        let mut place = Place { places: self.places.clone(), held: None };
        let work = move |runtime: &Runtime| {
            runtime.block_on(async {
                place.take().await;
                job(place).await;
            });
        };
        if let Some(runtime) = &self.here {
            work(runtime);
            return Ok(());
        }
        let mut queue = self.shared.queue();
        queue.jobs.push_back(Box::new(work));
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
    /// A thread that panicked left the queue whole.
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start(self: Arc<Self>) -> io::Result<()> {
        let runtime = Builder::new_current_thread().build()?;
        let work = move || {
            (self.begin)();
            while let Some(job) = self.next() {
                // A job that panics takes only its own rows along: whoever reads them sees that they end too early.
                let _ = std::panic::catch_unwind(AssertUnwindSafe(|| job(&runtime)));
            }
        };
        start_detached(std::thread::Builder::new().name("analytics".to_owned()).stack_size(STACK_BYTES), work)
    }

    /// The next job; `None`: nobody needs this thread any more.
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

/// A job's place among those that compute.
pub(crate) struct Place {
    places: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

impl Place {
    async fn take(&mut self) {
        // Nobody closes the semaphore.
        self.held = self.places.clone().acquire_owned().await.ok();
    }

    /// Waits for somebody else. Others may compute meanwhile.
    pub(crate) async fn away<T>(&mut self, wait: impl Future<Output = T>) -> T {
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

    /// Each job sends when it is under way, then waits for the word to go on.
    fn blocked(pool: &Pool, number: usize, said: &mpsc::Sender<usize>) -> mpsc::Sender<()> {
        let (go, wait) = mpsc::channel::<()>();
        let said = said.clone();
        pool.run(move |_place| async move {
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
    fn who_waits_for_another_gives_its_place_back() {
        let pool = Pool::new(1, || {}).unwrap();
        let (said, heard) = mpsc::channel();
        let (go, wait) = tokio::sync::oneshot::channel::<()>();
        let first = said.clone();
        pool.run(move |mut place| async move {
            place.away(wait).await.unwrap();
            first.send(1).unwrap();
        })
        .unwrap();
        pool.run(move |_place| async move { said.send(2).unwrap() }).unwrap();
        assert_eq!(heard.recv(), Ok(2));
        go.send(()).unwrap();
        assert_eq!(heard.recv(), Ok(1));
    }

    #[test]
    fn a_panic_costs_no_thread_and_no_place() {
        let pool = Pool::new(1, || {}).unwrap();
        pool.run(|_place| async { panic!("as it shall") }).unwrap();
        let (said, heard) = mpsc::channel();
        pool.run(move |_place| async move { said.send(()).unwrap() }).unwrap();
        assert_eq!(heard.recv(), Ok(()));
    }
}
