//! Thread groups, with which an embedded node joins all threads that it has started.
//!
//! [`start_detached`](crate::start_detached) puts a new thread into the group of its caller. Without a group, as in the
//! server, the thread is detached.

use std::cell::RefCell;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(1);

thread_local! {
    static CURRENT: RefCell<Option<ThreadGroup>> = const { RefCell::new(None) };
}

/// The threads that one thread has started, directly or through others.
#[derive(Clone, Default, Debug)]
pub struct ThreadGroup(Arc<Mutex<Vec<JoinHandle<()>>>>);

impl ThreadGroup {
    /// Runs `work`, and adds the threads that it starts to this group.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = work();
        CURRENT.set(outer);
        result
    }

    /// Joins all threads. Returns `false` if one is still running at `deadline`.
    pub fn join(&self, deadline: Instant) -> bool {
        while !self.running().is_empty() {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }

    pub(crate) fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(crate) fn start(&self, thread: Builder, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let (group, mut running) = (self.clone(), self.running());
        running.push(thread.spawn(move || group.enter(work))?);
        Ok(())
    }

    /// Joins the finished threads, which frees their stacks, and returns the others.
    fn running(&self) -> MutexGuard<'_, Vec<JoinHandle<()>>> {
        let mut threads = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // A panic has already failed the work that waited for its thread.
        threads.extract_if(.., |thread| thread.is_finished()).for_each(|thread| drop(thread.join()));
        threads
    }
}
