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
pub struct Alone(Vec<u32>);

impl Alone {
    /// Sends SIGSTOP to the process trees of all `servers` except `measured`, and then flushes dirty pages.
    ///
    /// # Errors
    /// If there is no `kill` program, or the disk fails.
    pub fn new(measured: Option<u32>, servers: impl IntoIterator<Item = u32>) -> Result<Self, BenchError> {
        let alone = Self(servers.into_iter().filter(|server| Some(*server) != measured).collect());
        alone.signal("-STOP").map_err(BenchError::io("run", Path::new("kill")))?;
        disk::settle()?;
        Ok(alone)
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

impl Drop for Alone {
    fn drop(&mut self) {
        // The same call succeeded in `new`, and `drop` cannot return an error.
        let _ = self.signal("-CONT");
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn state(process: u32) -> char {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).expect("it lives");
        stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next()).expect("a state")
    }

    #[test]
    fn others_and_their_children_stand_still_for_a_while() {
        let mut servers =
            [(); 2].map(|()| Command::new("sh").args(["-c", "sleep 30; true"]).spawn().expect("sh is everywhere"));
        let [measured, other] = [0, 1].map(|place| servers[place].id());
        while process::tree(other).len() < 2 {
            std::thread::yield_now();
        }
        let child = process::tree(other)[1];
        let alone = Alone::new(Some(measured), [measured, other, measured]).expect("there is kill");
        assert_eq!([measured, other, child].map(|id| state(id) == 'T'), [false, true, true]);
        drop(alone);
        assert_eq!([other, child].map(|id| state(id) == 'T'), [false, false]);
        for server in &mut servers {
            process::signal("-KILL", &process::tree(server.id())).expect("there is kill");
            server.wait().expect("it ends");
        }
    }
}
