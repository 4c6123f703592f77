//! The rules of catalog leases, without I/O. Times are nanoseconds of the caller's monotonic clock.
//!
//! A holder counts its lease from when it asked, and the grantor from when it answered. The holder's lease therefore
//! ends first, provided that their clocks run at similar rates.

use std::collections::BTreeMap;
use std::time::Duration;

/// How long the grantor honours a lease.
pub(super) const LEASE: Duration = Duration::from_secs(10);
/// The interval at which a holder renews its lease.
pub(super) const RENEW_INTERVAL: Duration = Duration::from_secs(1);
/// How much earlier a holder stops, in case its clock is slow.
const DRIFT: Duration = Duration::from_millis(500);
/// A version is the grantor's Raft term, followed by a counter of this many bits.
const COUNTER_BITS: u32 = 36;

/// Returns the time until which a holder may use a lease that it asked for at `asked`.
pub(super) fn usable_until(asked: u64) -> u64 {
    asked + (LEASE - DRIFT).as_nanos() as u64
}

/// The grantor's record of its leases.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Numbers the states that the grantor publishes. It increases across leaders.
    version: u64,
    first_version: u64,
    leases: BTreeMap<String, Lease>,
}

#[derive(Debug, Default)]
struct Lease {
    expires: u64,
    acknowledged: u64,
}

impl Ledger {
    /// Starts the ledger of a new leader, whose predecessor may just have renewed the leases of `holders`.
    pub(super) fn inherit(term: u64, holders: &[String], now: u64) -> Self {
        let version = term << COUNTER_BITS | 1;
        let mut ledger = Self { version, first_version: version, leases: BTreeMap::new() };
        holders.iter().for_each(|holder| ledger.grant(holder, now));
        ledger
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    /// Returns whether an earlier leader published this version.
    pub(super) fn is_inherited(&self, version: u64) -> bool {
        version < self.first_version
    }

    /// Begins a new version.
    pub(super) fn advance(&mut self) {
        self.version += 1;
        debug_assert!(
            !self.version.is_multiple_of(1 << COUNTER_BITS),
            "the version has reached those of the next term"
        );
    }

    /// Continues above a version that a holder has seen. `cairn recover` can lower the Raft term.
    pub(super) fn observe(&mut self, version: u64) {
        if version > self.version {
            (self.version, self.first_version) = (version + 1, version + 1);
        }
    }

    /// Grants or renews a lease. The holder must receive the current state with it.
    pub(super) fn grant(&mut self, holder: &str, now: u64) {
        self.leases.retain(|_, lease| now < lease.expires);
        self.leases.entry(holder.to_owned()).or_default().expires = now + LEASE.as_nanos() as u64;
    }

    /// Records that a holder has applied a version.
    pub(super) fn acknowledge(&mut self, holder: &str, version: u64) {
        assert!(version <= self.version, "a change would not wait for a holder that seems to be ahead of it");
        if let Some(lease) = self.leases.get_mut(holder) {
            lease.acknowledged = version;
        }
    }

    /// Records that a holder has stopped using its cache.
    pub(super) fn release(&mut self, holder: &str) {
        self.leases.remove(holder);
    }

    /// Returns the holders whose leases have not expired.
    pub(super) fn holders(&self, now: u64) -> impl Iterator<Item = &String> {
        self.leases.iter().filter(move |(_, lease)| now < lease.expires).map(|(holder, _)| holder)
    }

    pub(super) fn has_lease(&self, holder: &str, now: u64) -> bool {
        self.leases.get(holder).is_some_and(|lease| now < lease.expires)
    }

    /// Returns for how long some holder may still use a state older than `version`, or `None` if none can.
    pub(super) fn outstanding(&self, version: u64, now: u64) -> Option<Duration> {
        let behind = self.leases.values().filter(|lease| lease.acknowledged < version && now < lease.expires);
        behind.map(|lease| Duration::from_nanos(lease.expires - now)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn a_change_waits_for_acknowledgement_release_or_expiry() {
        let mut ledger = Ledger::default();
        for (holder, at) in [("silent", 0), ("stops", SECOND), ("answers", 2 * SECOND)] {
            ledger.grant(holder, at);
        }
        ledger.advance();
        assert_eq!(ledger.outstanding(1, 2 * SECOND), Some(LEASE));
        ledger.acknowledge("answers", 1);
        assert_eq!(ledger.outstanding(1, 2 * SECOND), Some(Duration::from_secs(9)));
        ledger.release("stops");
        assert_eq!(ledger.outstanding(1, usable_until(0)), Some(DRIFT));
        assert_eq!(ledger.outstanding(1, 10 * SECOND), None);
    }

    #[test]
    fn a_new_leader_honours_its_predecessors_leases() {
        let mut old = Ledger::inherit(3, &[], 0);
        old.advance();
        let mut new = Ledger::inherit(4, &["a".to_owned()], SECOND);
        assert!(new.is_inherited(old.version()) && !new.is_inherited(new.version()));
        assert_eq!(new.outstanding(new.version(), SECOND), Some(LEASE));
        new.acknowledge("a", new.version());
        assert_eq!(new.outstanding(new.version(), SECOND), None);
        old.observe(new.version());
        assert!(old.is_inherited(new.version()));
    }
}
