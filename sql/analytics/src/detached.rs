//! Threads that nobody waits for.
//!
//! Dropping a `JoinHandle` detaches its thread, and glibc (2.36, for one) reads the thread's record once more after it has allowed the thread
//! to free it. The record lies on the thread's stack. If the thread ends in between, and its stack is too large to be kept for the next,
//! the process dies. A thread that detaches itself cannot end in between.

use std::io;
use std::sync::mpsc;
use std::thread::{Builder, JoinHandle};

/// Starts a thread that ends by itself, however soon. Errors: the system gives none.
pub fn start_detached(thread: Builder, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (hand, own) = mpsc::sync_channel::<JoinHandle<()>>(1);
    let handle = thread.spawn(move || {
        drop(own.recv());
        work();
    })?;
    hand.send(handle).map_err(|_| io::Error::other("a thread ended before it began"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::STACK_BYTES;

    fn mapped_bytes() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let size = status.lines().find_map(|line| line.strip_prefix("VmSize:")).unwrap();
        size.trim_end_matches("kB").trim().parse::<usize>().unwrap() * 1024
    }

    #[test]
    fn short_threads_do_their_work_and_give_their_stacks_back() {
        const THREADS: usize = 2_000;
        let before = mapped_bytes();
        for number in 0..THREADS {
            let (said, heard) = mpsc::channel();
            start_detached(Builder::new().stack_size(STACK_BYTES), move || said.send(number).unwrap()).unwrap();
            assert_eq!(heard.recv(), Ok(number));
        }
        assert!(mapped_bytes() < before + THREADS / 2 * STACK_BYTES);
    }
}
