//! A simulated thread: a set of tasks that run only when the scheduler chooses it.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};

use tokio::task::LocalSet;

/// The tasks of one core, or those of the clients.
#[derive(Default)]
pub struct Thread {
    tasks: LocalSet,
    awake: Arc<Awake>,
    /// Whether the operating system has descheduled the thread.
    pub is_paused: Cell<bool>,
}

/// A waker that records whether a task is runnable.
#[derive(Default)]
struct Awake(AtomicBool);

impl Wake for Awake {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Thread {
    /// Returns whether the scheduler may choose this thread.
    pub fn is_runnable(&self) -> bool {
        self.awake.0.load(Relaxed) && !self.is_paused.get()
    }

    /// Polls the runnable tasks once.
    pub fn run(&self) {
        self.awake.0.store(false, Relaxed);
        let waker = Waker::from(self.awake.clone());
        let _ = pin!(self.tasks.run_until(std::future::pending::<()>())).poll(&mut Context::from_waker(&waker));
    }

    /// Spawns a task.
    pub fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        self.enter(|| drop(tokio::task::spawn_local(work)));
    }

    /// Calls `work`, which may spawn tasks on this thread.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _entered = self.tasks.enter();
        self.awake.0.store(true, Relaxed);
        work()
    }
}
