//! The memory budget that all queries share.
//!
//! A query takes from the budget as it grows. When the budget is exhausted, the query spills or restarts with a
//! sort-based plan ([`MemoryMode::TooLarge`]). A restarted query reserves a fixed share of the free budget and divides
//! it among its operators.
//!
//! No query waits for memory, because the holder may be waiting for the same client. Instead, each query may always use
//! [a small amount](OWN) outside the budget.
//!
//! All memory of a query also counts towards the quota of its role, to which it reacts in the same way.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use cairn_sql_types::memory_quota::{MemoryCharge, MemoryQuota};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};

use crate::run::MemoryMode;

/// Bytes per query that are not charged to the budget: enough for an external sort.
const UNCHARGED_BYTES: usize = 16 << 20;

/// The free bytes of the budget.
#[derive(Debug)]
pub(crate) struct Budget(AtomicUsize);

impl Budget {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self(AtomicUsize::new(bytes)))
    }

    /// Takes the amount that `wanted` computes from the free bytes, and returns it.
    fn take(&self, wanted: impl Fn(usize) -> usize) -> usize {
        let before = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |free| Some(free - wanted(free)));
        before.map_or(0, wanted)
    }

    fn give(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Creates the memory pool for one attempt of a query that may use up to `most` bytes.
    pub(crate) fn lend(self: &Arc<Self>, most: usize, tables: MemoryMode) -> QueryMemory {
        let (most, fixed) = match tables {
            MemoryMode::Fit => (most, 0),
            MemoryMode::TooLarge => {
                // Take at most half, so that the next query gets a share too.
                let share = self.take(|free| most.saturating_sub(UNCHARGED_BYTES).min(free / 2));
                (most.min(UNCHARGED_BYTES + share), share)
            }
        };
        let operators = FairSpillPool::new(most);
        QueryMemory { operators, budget: self.clone(), fixed, taken: Mutex::new(fixed), role: Weak::new() }
    }
}

/// The memory pool of one query.
#[derive(Debug)]
pub(crate) struct QueryMemory {
    operators: FairSpillPool,
    budget: Arc<Budget>,
    /// Bytes of the budget that the query holds regardless of its usage.
    fixed: usize,
    /// Bytes of the budget that it currently holds.
    taken: Mutex<usize>,
    /// The charge to the query's role, while the attempt lasts.
    role: Weak<RoleCharge>,
}

/// The memory that one attempt of a query has charged to its role. Dropping it releases the charge at once, although
/// the attempt's other threads may free their memory a little later.
#[derive(Debug)]
pub(crate) struct RoleCharge {
    pub(crate) quota: MemoryQuota,
    charge: Mutex<MemoryCharge>,
}

impl RoleCharge {
    pub(crate) fn new(quota: MemoryQuota) -> Arc<Self> {
        Arc::new(Self { quota, charge: Mutex::default() })
    }

    /// Returns `false` if the role's limit does not allow this size.
    fn resize(&self, bytes: usize) -> bool {
        self.charge.lock().unwrap_or_else(PoisonError::into_inner).resize(&self.quota, bytes).is_ok()
    }
}

impl QueryMemory {
    /// Charges the query's memory to a role.
    pub(crate) fn charged_to(mut self, role: Option<&Arc<RoleCharge>>) -> Self {
        self.role = role.map(Arc::downgrade).unwrap_or_default();
        self
    }

    /// Adjusts the budget share to the operators' current usage. Returns `false` if the budget or the role's quota
    /// cannot cover it.
    fn rebalance(&self) -> bool {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let needed = self.operators.reserved().saturating_sub(UNCHARGED_BYTES).max(self.fixed);
        if needed < *taken {
            self.budget.give(*taken - needed);
            *taken = needed;
        } else if needed > *taken {
            let more = needed - *taken;
            *taken += self.budget.take(|free| more.min(free));
        }
        let fits_quota = self.role.upgrade().is_none_or(|role| role.resize(self.operators.reserved()));
        *taken == needed && fits_quota
    }
}

impl MemoryPool for QueryMemory {
    fn name(&self) -> &str {
        "query"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.operators.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.operators.unregister(consumer);
    }

    /// Accounts for memory that is already allocated, so it cannot fail.
    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.operators.grow(reservation, additional);
        self.rebalance();
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.operators.shrink(reservation, shrink);
        self.rebalance();
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.operators.try_grow(reservation, additional)?;
        if self.rebalance() {
            return Ok(());
        }
        self.shrink(reservation, additional);
        Err(DataFusionError::ResourcesExhausted(
            "Running analytical queries have exhausted their shared memory budget.".into(),
        ))
    }

    fn reserved(&self) -> usize {
        self.operators.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.operators.memory_limit()
    }
}

impl fmt::Display for QueryMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operators.fmt(f)
    }
}

impl Drop for QueryMemory {
    fn drop(&mut self) {
        self.budget.give(*self.taken.get_mut().unwrap_or_else(PoisonError::into_inner));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(budget: &Arc<Budget>, tables: MemoryMode) -> MemoryReservation {
        let memory: Arc<dyn MemoryPool> = Arc::new(budget.lend(10 * UNCHARGED_BYTES, tables));
        MemoryConsumer::new("operator").register(&memory)
    }

    #[test]
    fn queries_share_the_budget() {
        let budget = Budget::new(4 * UNCHARGED_BYTES);
        let (one, other) = (query(&budget, MemoryMode::Fit), query(&budget, MemoryMode::Fit));
        one.try_grow(5 * UNCHARGED_BYTES).expect("all of the budget");
        other.try_grow(UNCHARGED_BYTES).expect("so much is its own");
        assert!(other.try_grow(1).is_err());
        one.shrink(UNCHARGED_BYTES);
        assert!(other.try_grow(UNCHARGED_BYTES + 1).is_err());
        other.try_grow(UNCHARGED_BYTES).expect("it was given back");
        drop((one, other));
        assert_eq!(budget.0.load(Ordering::Relaxed), 4 * UNCHARGED_BYTES);
    }

    #[test]
    fn a_restarted_query_keeps_its_share() {
        let budget = Budget::new(4 * UNCHARGED_BYTES);
        let (anew, other) = (query(&budget, MemoryMode::TooLarge), query(&budget, MemoryMode::Fit));
        other.try_grow(3 * UNCHARGED_BYTES).expect("the other half");
        assert!(other.try_grow(1).is_err());
        anew.try_grow(3 * UNCHARGED_BYTES).expect("it was kept");
        assert!(anew.try_grow(1).is_err());
        drop((anew, other));
        assert_eq!(budget.0.load(Ordering::Relaxed), 4 * UNCHARGED_BYTES);
    }
}
