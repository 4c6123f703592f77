//! The session registry. It enforces the session limit and delivers cancel requests, which arrive on separate
//! connections and identify a session by process id and secret key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_sql_session::{CancelFlag, Termination};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// All sessions of the server, including those that are still authenticating.
#[derive(Clone, Debug)]
pub struct CancelRegistry {
    entries: Arc<Mutex<Entries>>,
    sessions_max: usize,
}

#[derive(Debug)]
struct Entries {
    /// Ordered, so that a simulation terminates sessions in a reproducible order.
    by_process: BTreeMap<i32, Entry>,
    /// Generates process ids and secret keys.
    rng: StdRng,
    /// Set while the server is terminating its sessions.
    terminating: Option<Termination>,
}

#[derive(Debug)]
struct Entry {
    secret: [u8; 4],
    flag: CancelFlag,
}

/// A session's entry in the registry. Dropping it removes the entry.
#[derive(Debug)]
pub struct Registration {
    cancels: CancelRegistry,
    /// The session's "process id".
    pub process: i32,
    /// The secret key that a cancel request must present.
    pub secret: [u8; 4],
    /// Raised by a cancel request.
    pub flag: CancelFlag,
}

impl CancelRegistry {
    /// Creates a registry for at most `sessions_max` concurrent sessions.
    pub fn new(sessions_max: usize) -> Self {
        Self::with_rng(sessions_max, StdRng::from_os_rng())
    }

    /// Like [`Self::new`], but with reproducible ids and keys, for simulation.
    pub fn seeded(sessions_max: usize, seed: u64) -> Self {
        Self::with_rng(sessions_max, StdRng::seed_from_u64(seed))
    }

    fn with_rng(sessions_max: usize, rng: StdRng) -> Self {
        let entries = Entries { by_process: BTreeMap::new(), rng, terminating: None };
        Self { entries: Arc::new(Mutex::new(entries)), sessions_max }
    }

    /// Registers a session. Returns `None` if the limit is reached.
    pub fn register(&self) -> Option<Registration> {
        self.register_with_reserve(0)
    }

    /// Like [`Self::register`], with a limit that is higher by `reserve`.
    pub(crate) fn register_with_reserve(&self, reserve: usize) -> Option<Registration> {
        let mut entries = self.lock();
        let Entries { by_process, rng, terminating } = &mut *entries;
        if by_process.len() >= self.sessions_max.saturating_add(reserve) {
            return None;
        }
        let process = loop {
            let process = rng.random_range(1..i32::MAX);
            if !by_process.contains_key(&process) {
                break process;
            }
        };
        let secret = rng.random();
        let flag = CancelFlag::default();
        if let Some(reason) = *terminating {
            flag.terminate(reason);
        }
        by_process.insert(process, Entry { secret, flag: flag.clone() });
        Some(Registration { cancels: self.clone(), process, secret, flag })
    }

    /// Processes a cancel request. A wrong key is silently ignored.
    pub fn cancel(&self, process: i32, secret: &[u8]) {
        let entries = self.lock();
        if let Some(entry) = entries.by_process.get(&process).filter(|entry| entry.secret == secret) {
            entry.flag.raise();
        }
    }

    /// Terminates every session for a server shutdown.
    pub fn end_all(&self) {
        self.terminate_all(Termination::Administrator);
    }

    /// Terminates every session, including those that register later, until [`Self::reopen`]. A connection that was
    /// accepted just before this call registers only when its startup packet arrives.
    pub fn terminate_all(&self, reason: Termination) {
        let mut entries = self.lock();
        entries.terminating = Some(reason);
        entries.by_process.values().for_each(|entry| entry.flag.terminate(reason));
    }

    /// Stops terminating new sessions.
    pub fn reopen(&self) {
        self.lock().terminating = None;
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.lock().by_process.len()
    }

    /// Returns whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn lock(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.cancels.lock().by_process.remove(&self.process);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_free_again_when_its_session_ends() {
        let cancels = CancelRegistry::new(2);
        let (one, two) = (cancels.register().unwrap(), cancels.register().unwrap());
        assert!(cancels.register().is_none());
        drop(one);
        assert_ne!(cancels.register().unwrap().process, two.process);
        assert_eq!(cancels.len(), 1);
    }

    #[test]
    fn a_session_that_registers_during_termination_is_terminated() {
        let cancels = CancelRegistry::new(2);
        cancels.terminate_all(Termination::LeaderChange);
        assert!(cancels.register().unwrap().flag.is_raised());
        cancels.reopen();
        assert!(!cancels.register().unwrap().flag.is_raised());
    }

    #[test]
    fn only_the_right_secret_cancels() {
        let cancels = CancelRegistry::new(1);
        let session = cancels.register().unwrap();
        let wrong = session.secret.map(|byte| !byte);
        cancels.cancel(session.process, &wrong);
        assert!(!session.flag.is_raised());
        cancels.cancel(session.process, &session.secret);
        assert!(session.flag.is_raised());
    }
}
