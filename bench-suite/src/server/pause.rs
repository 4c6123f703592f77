//! Pauses all servers except the one being measured.
//!
//! Servers do background work after their clients disconnect: autovacuum, compaction and checkpoints. On two CPUs this
//! cost the next subject up to a fifth of its throughput. Pausing confines that work to each server's own samples.

use std::io;
use std::path::Path;

use crate::disk;
use crate::error::BenchError;
use crate::process;

/// A guard that keeps the other servers paused until it is dropped.
#[derive(Debug)]
pub struct PauseGuard(Vec<u32>);

impl PauseGuard {
    /// Sends SIGSTOP to the process trees of all `servers` except `measured`, and then flushes dirty pages.
    ///
    /// # Errors
    /// If there is no `kill` program, or the disk fails.
    pub fn new(measured: Option<u32>, servers: impl IntoIterator<Item = u32>) -> Result<Self, BenchError> {
        let guard = Self(servers.into_iter().filter(|server| Some(*server) != measured).collect());
        guard.signal("-STOP").map_err(BenchError::io("run", Path::new("kill")))?;
        disk::flush_dirty_pages()?;
        Ok(guard)
    }

    /// Signals each root process before its children, so that a stopped root cannot start new children.
    fn signal(&self, signal: &str) -> io::Result<()> {
        for &server in &self.0 {
            process::signal(signal, &[server])?;
            process::signal(signal, &process::tree(server)[1..])?;
        }
        Ok(())
    }
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        // The same call succeeded in `new`, and `drop` cannot return an error.
        let _ = self.signal("-CONT");
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::time::Duration;

    use super::*;

    fn state(process: u32) -> char {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).expect("the process is running");
        stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next()).expect("a state")
    }

    /// Waits for a state, because a process handles a signal only when it next runs.
    fn wait_for_state(process: u32, expected: char) {
        for _ in 0..2000 {
            if state(process) == expected {
                return;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        panic!("process {process} has state {} instead of {expected}", state(process));
    }

    #[test]
    fn other_servers_and_their_children_are_paused() {
        let mut servers =
            [(); 2].map(|()| Command::new("sh").args(["-c", "sleep 30; true"]).spawn().expect("sh is installed"));
        let [measured, other] = [0, 1].map(|place| servers[place].id());
        while process::tree(other).len() < 2 {
            std::thread::yield_now();
        }
        let child = process::tree(other)[1];
        // The shell cannot stop between `vfork` and its child's `exec`.
        wait_for_state(other, 'S');
        let guard = PauseGuard::new(Some(measured), [measured, other, measured]).expect("kill is installed");
        wait_for_state(other, 'T');
        wait_for_state(child, 'T');
        assert_ne!(state(measured), 'T');
        drop(guard);
        assert_eq!([other, child].map(|id| state(id) == 'T'), [false, false]);
        for server in &mut servers {
            process::signal("-KILL", &process::tree(server.id())).expect("kill is installed");
            server.wait().expect("the process exits");
        }
    }
}
