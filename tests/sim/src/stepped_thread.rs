//! Cooperatively scheduled threads. They turn blocking production code, such as a checkpoint, into a task that yields
//! before each disk write.
//!
//! ```text
//!   scheduler      resume -------------------+           resume ---+
//!                                            v                     v
//!   thread         parked in pause()         runs ... pause() parked   runs ... ends
//! ```
//! Either the scheduler or the thread runs, never both, so the simulation stays deterministic.

use std::cell::RefCell;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

thread_local! {
    /// This thread's channels to the scheduler, or `None` on an ordinary thread.
    static CHANNELS: RefCell<Option<ThreadChannels>> = const { RefCell::new(None) };
}

struct ThreadChannels {
    go: Receiver<()>,
    parked: SyncSender<()>,
}

/// A scheduled thread that computes a `T`.
#[derive(Debug)]
pub struct SteppedThread<T> {
    go: SyncSender<()>,
    parked: Receiver<()>,
    thread: Option<JoinHandle<T>>,
}

impl<T: Send + 'static> SteppedThread<T> {
    /// Spawns a thread that waits for the first `resume` before it starts `work`.
    pub fn new(work: impl FnOnce() -> T + Send + 'static) -> Self {
        let (go, inbox) = sync_channel(1);
        let (outbox, parked) = sync_channel(1);
        let thread = std::thread::spawn(move || {
            inbox.recv().expect("the scheduler resumes every thread that it starts");
            CHANNELS.with(|mine| *mine.borrow_mut() = Some(ThreadChannels { go: inbox, parked: outbox }));
            let result = work();
            // Dropping the channels signals completion to the scheduler.
            CHANNELS.with(|mine| mine.borrow_mut().take());
            result
        });
        Self { go, parked, thread: Some(thread) }
    }

    /// Runs the thread to its next pause. Returns its result if it has finished.
    pub fn resume(&mut self) -> Option<T> {
        // If the thread has panicked, the `join` below reports it.
        let _ = self.go.send(());
        if self.parked.recv().is_ok() {
            return None;
        }
        let thread = self.thread.take().expect("a thread ends once");
        Some(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    /// Runs the thread to completion.
    pub fn finish(mut self) -> T {
        loop {
            if let Some(result) = self.resume() {
                return result;
            }
        }
    }
}

/// Parks this thread until it is resumed. Does nothing on an ordinary thread.
pub fn pause() {
    CHANNELS.with(|mine| {
        if let Some(ThreadChannels { go, parked }) = &*mine.borrow() {
            parked.send(()).expect("the scheduler waits");
            go.recv().expect("the scheduler resumes what it parked");
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[test]
    fn steps_end_at_pauses() {
        let count = Arc::new(AtomicU32::new(0));
        let theirs = count.clone();
        let mut stepped_thread = SteppedThread::new(move || {
            for _ in 0..3 {
                theirs.fetch_add(1, Relaxed);
                pause();
            }
            "done"
        });
        for step in 1..=3 {
            assert_eq!(stepped_thread.resume(), None);
            assert_eq!(count.load(Relaxed), step);
        }
        assert_eq!(stepped_thread.resume(), Some("done"));
        pause();
    }

    #[test]
    fn a_thread_can_be_run_to_its_end() {
        let stepped_thread = SteppedThread::new(|| {
            (0..100).for_each(|_| pause());
            7
        });
        assert_eq!(stepped_thread.finish(), 7);
    }
}
