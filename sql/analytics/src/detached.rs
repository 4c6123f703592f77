//! Detached threads, with a workaround for a race in glibc.
//!
//! Dropping a `JoinHandle` detaches its thread. glibc (2.36, for example) reads the thread descriptor once more after
//! it has allowed the thread to free it, and the descriptor is on the thread's stack. If the thread exits in that
//! window and its stack is too large to be cached, the process crashes. A thread that detaches itself cannot exit in
//! that window.

use std::io;
use std::sync::mpsc;
use std::thread::{Builder, JoinHandle};

use crate::ThreadGroup;

/// Starts a thread that may safely exit at any time. It is detached unless the caller is in a [`ThreadGroup`]. Fails if
/// the system cannot create a thread.
pub fn start_detached(thread: Builder, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if let Some(group) = ThreadGroup::current() {
        return group.start(thread, work);
    }
    let (hand, own) = mpsc::sync_channel::<JoinHandle<()>>(1);
    let handle = thread.spawn(move || {
        drop(own.recv());
        work();
    })?;
    hand.send(handle).map_err(|_| io::Error::other("thread exited during startup"))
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
