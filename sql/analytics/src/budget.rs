//! The memory budget that all queries share.
//!
//! A query takes from the budget as it grows. When the budget is exhausted, the query spills or restarts with a
//! sort-based plan ([`Tables::TooLarge`]). A restarted query reserves a fixed share of the free budget and divides it
//! among its operators.
//!
//! No query waits for memory, because the holder may be waiting for the same client. Instead, each query may always use
//! [a small amount](OWN) outside the budget.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};

use crate::run::Tables;

/// Bytes per query that are not charged to the budget: enough for an external sort.
const OWN: usize = 16 << 20;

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
    pub(crate) fn lend(self: &Arc<Self>, most: usize, tables: Tables) -> QueryMemory {
        let (most, fixed) = match tables {
            Tables::Fit => (most, 0),
            Tables::TooLarge => {
                // Take at most half, so that the next query gets a share too.
                let share = self.take(|free| most.saturating_sub(OWN).min(free / 2));
                (most.min(OWN + share), share)
            }
        };
        QueryMemory { operators: FairSpillPool::new(most), budget: self.clone(), fixed, taken: Mutex::new(fixed) }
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
}

impl QueryMemory {
    /// Adjusts the budget share to the operators' current usage. Returns `false` if the budget cannot cover it.
    fn settle(&self) -> bool {
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let needed = self.operators.reserved().saturating_sub(OWN).max(self.fixed);
        if needed < *taken {
            self.budget.give(*taken - needed);
            *taken = needed;
        } else if needed > *taken {
            let more = needed - *taken;
            *taken += self.budget.take(|free| more.min(free));
        }
        *taken == needed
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
        self.settle();
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.operators.shrink(reservation, shrink);
        self.settle();
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.operators.try_grow(reservation, additional)?;
        if self.settle() {
            return Ok(());
        }
        self.shrink(reservation, additional);
        Err(DataFusionError::ResourcesExhausted(
            "Large queries have all the memory that they may have together.".into(),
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

    fn query(budget: &Arc<Budget>, tables: Tables) -> MemoryReservation {
        let memory: Arc<dyn MemoryPool> = Arc::new(budget.lend(10 * OWN, tables));
        MemoryConsumer::new("operator").register(&memory)
    }

    #[test]
    fn what_one_query_has_another_cannot_have() {
        let budget = Budget::new(4 * OWN);
        let (one, other) = (query(&budget, Tables::Fit), query(&budget, Tables::Fit));
        one.try_grow(5 * OWN).expect("all of the budget");
        other.try_grow(OWN).expect("so much is its own");
        assert!(other.try_grow(1).is_err());
        one.shrink(OWN);
        assert!(other.try_grow(OWN + 1).is_err());
        other.try_grow(OWN).expect("it was given back");
        drop((one, other));
        assert_eq!(budget.0.load(Ordering::Relaxed), 4 * OWN);
    }

    #[test]
    fn a_query_that_begins_anew_keeps_its_share() {
        let budget = Budget::new(4 * OWN);
        let (anew, other) = (query(&budget, Tables::TooLarge), query(&budget, Tables::Fit));
        other.try_grow(3 * OWN).expect("the other half");
        assert!(other.try_grow(1).is_err());
        anew.try_grow(3 * OWN).expect("it was kept");
        assert!(anew.try_grow(1).is_err());
        drop((anew, other));
        assert_eq!(budget.0.load(Ordering::Relaxed), 4 * OWN);
    }
}
