//! The session registry. It enforces the session limit and delivers cancel requests, which arrive on separate
//! connections and identify a session by process id and secret key.
//!
//! A process id below 2^30 contains the number of the instance that has accepted the session. The sessions of a shard
//! have higher ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_sql_session::{CancelFlag, Core, Signal, SignalKind, SignalSender, Termination};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// The low bits of a process id, which distinguish the sessions of one accepting instance.
const SESSION_BITS: u32 = 18;
/// The first process id without an instance number.
const FIRST_SHARD_PROCESS: i32 = 1 << 30;
/// The highest instance number.
pub(crate) const INSTANCES_MAX: u16 = (FIRST_SHARD_PROCESS >> SESSION_BITS) as u16 - 1;

/// Returns the instance number in a process id.
pub(crate) fn instance_of(process: i32) -> Option<u16> {
    (0..FIRST_SHARD_PROCESS).contains(&process).then_some((process >> SESSION_BITS) as u16)
}

/// Chooses an instance number. An instance keeps it across leaders, so a new one must not prefer any.
pub(crate) fn random_instance(core: &Core) -> u16 {
    1 + (core.next_random() % u64::from(INSTANCES_MAX)) as u16
}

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
    /// The sessions that do not count towards the limit.
    exempt: BTreeSet<i32>,
    /// Generates process ids and secret keys.
    rng: StdRng,
    /// Set while the server is terminating its sessions.
    terminating: Option<Termination>,
    /// The number in new process ids.
    instance: Option<u16>,
    /// Receives the cancel requests for the sessions of other instances.
    forward: Option<SignalSender>,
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
        let (by_process, exempt) = Default::default();
        let entries = Entries { by_process, exempt, rng, terminating: None, instance: None, forward: None };
        Self { entries: Arc::new(Mutex::new(entries)), sessions_max }
    }

    /// Registers a session. Returns `None` if the limit is reached.
    pub fn register(&self) -> Option<Registration> {
        self.register_with_reserve(0)
    }

    /// Like [`Self::register`], with a limit that is higher by `reserve`.
    pub(crate) fn register_with_reserve(&self, reserve: usize) -> Option<Registration> {
        self.insert(None, reserve)
    }

    /// Registers a session that has a process id. Returns `None` also if that is in use.
    pub(crate) fn register_as(&self, process: i32, reserve: usize) -> Option<Registration> {
        self.insert(Some(process), reserve)
    }

    fn insert(&self, process: Option<i32>, reserve: usize) -> Option<Registration> {
        let mut entries = self.lock();
        let Entries { by_process, exempt, rng, terminating, instance, forward: _ } = &mut *entries;
        let first = instance.map(|number| i32::from(number) << SESSION_BITS);
        let ids = first.map_or(FIRST_SHARD_PROCESS..i32::MAX, |first| first..first + (1 << SESSION_BITS));
        if by_process.len() >= self.sessions_max.saturating_add(reserve + exempt.len()).min(ids.len() / 2) {
            return None;
        }
        let is_free = |process: &i32| !by_process.contains_key(process);
        let process = match process {
            Some(_) => process.filter(is_free)?,
            None => std::iter::repeat_with(|| rng.random_range(ids.clone())).find(is_free)?,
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
        if let Some(forward) = entries.forward.as_ref().filter(|_| instance_of(process) != entries.instance) {
            // No response tells a client whether its request has arrived.
            let _ = forward.send(Signal { process, kind: SignalKind::CancelRequest(secret.to_vec()) });
        } else if let Some(entry) = entries.by_process.get(&process).filter(|entry| entry.secret == secret) {
            entry.flag.raise();
        }
    }

    /// Sets the number in new process ids, and the channel for cancel requests with any other.
    pub(crate) fn join_cluster(&self, instance: Option<u16>, forward: SignalSender) {
        let mut entries = self.lock();
        (entries.instance, entries.forward) = (instance, Some(forward));
    }

    /// Processes a signal from another instance.
    pub(crate) fn deliver(&self, Signal { process, kind }: Signal) {
        match (kind, self.flag_of(process)) {
            (SignalKind::CancelRequest(secret), _) => self.cancel(process, &secret),
            (SignalKind::Cancel, Some(flag)) => flag.raise(),
            (SignalKind::Terminate, Some(flag)) => flag.end_session(),
            (_, None) => {}
        }
    }

    /// Terminates a session. Returns whether it exists.
    pub(crate) fn terminate(&self, process: i32) -> bool {
        self.flag_of(process).inspect(CancelFlag::end_session).is_some()
    }

    /// Terminates the delegates of an instance's sessions, and returns their number.
    pub(crate) fn terminate_instance(&self, number: u16, reason: Termination) -> usize {
        let (entries, first) = (self.lock(), i32::from(number) << SESSION_BITS);
        let delegates = entries.by_process.range(first..first + (1 << SESSION_BITS));
        delegates.clone().for_each(|(_, entry)| entry.flag.terminate(reason));
        delegates.count()
    }

    pub(crate) fn flag_of(&self, process: i32) -> Option<CancelFlag> {
        self.lock().by_process.get(&process).map(|entry| entry.flag.clone())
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

impl Registration {
    /// Frees the session's place for SQL clients, because another protocol's listener has its own limit.
    pub(crate) fn exempt_from_limit(&self) {
        self.cancels.lock().exempt.insert(self.process);
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut entries = self.cancels.lock();
        entries.by_process.remove(&self.process);
        entries.exempt.remove(&self.process);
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
