//! Fast-path gate. While it is open, other cores may use the per-core shards without the primary core.
//!
//! Only the primary core opens and closes it. A permit replaces the table lock of a forwarded statement, so DDL closes
//! the gate and waits for the permits of running writes. Local transactions use `local_locks` instead.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;
use tokio::sync::Notify;

use crate::backend::Backend;

/// The gate, shared by all cores. Only the primary core opens and closes it.
#[derive(Debug, Default)]
pub struct FastPathGate {
    /// A generation counter, which is odd while the gate is open.
    generation: AtomicU64,
    /// Number of fast-path writes in flight.
    writes_in_flight: AtomicUsize,
    drained: Notify,
    /// Signals the waiting sessions that the gate has opened, or that the primary core has refused to open it.
    answered: Notify,
    refusals: AtomicU64,
    /// Signals the primary core that a session waits for the gate to open.
    demand: Notify,
}

/// The permit for one fast-path statement.
pub struct Permit<'a> {
    /// The gate that issued the permit.
    pub gate: &'a FastPathGate,
    generation: u64,
    is_write: bool,
}

impl FastPathGate {
    /// Returns whether fast-path statements may start.
    pub fn is_open(&self) -> bool {
        self.generation.load(Ordering::SeqCst) % 2 == 1
    }

    /// Opens the gate, so that fast-path statements may start.
    pub fn open(&self) {
        self.generation.fetch_or(1, Ordering::SeqCst);
        self.answered.notify_waiters();
    }

    /// Asks the primary core to open the gate. Returns `true` when it is open, and `false` after [`Self::refuse`].
    pub async fn wait_until_open(&self) -> bool {
        let refusals = self.refusals.load(Ordering::SeqCst);
        loop {
            let (answered, is_open) = (self.answered.notified(), self.is_open());
            if is_open || self.refusals.load(Ordering::SeqCst) != refusals {
                return is_open;
            }
            self.demand.notify_one();
            answered.await;
        }
    }

    /// Ends the waits for a gate that will not open soon.
    pub fn refuse(&self) {
        self.refusals.fetch_add(1, Ordering::SeqCst);
        self.answered.notify_waiters();
    }

    /// Waits on the primary core for a call of [`Self::wait_until_open`].
    pub async fn wait_for_demand(&self) {
        self.demand.notified().await;
    }

    /// Closes the gate: no further fast-path statement starts.
    pub fn close(&self) {
        if self.is_open() {
            self.generation.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Returns a permit, or `None` if the gate is closed.
    pub fn try_permit(&self, is_write: bool) -> Option<Permit<'_>> {
        // Increment before reading the generation: if this statement misses the closing of the gate, the primary core
        // sees the count.
        if is_write {
            self.writes_in_flight.fetch_add(1, Ordering::SeqCst);
        }
        Some(Permit { gate: self, generation: self.generation.load(Ordering::SeqCst), is_write })
            .filter(|permit| permit.generation % 2 == 1)
    }

    /// Waits, after the gate has been closed, until no fast-path write is in flight.
    pub async fn wait_for_writes(&self) {
        loop {
            let drained = self.drained.notified();
            if self.writes_in_flight.load(Ordering::SeqCst) == 0 {
                return;
            }
            drained.await;
        }
    }
}

impl Permit<'_> {
    /// Returns whether the gate has stayed open since the permit was issued.
    pub fn is_valid(&self) -> bool {
        self.gate.generation.load(Ordering::SeqCst) == self.generation
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if self.is_write && self.gate.writes_in_flight.fetch_sub(1, Ordering::SeqCst) == 1 && !self.gate.is_open() {
            self.gate.drained.notify_waiters();
        }
    }
}

/// Returns whether fast-path statements can access rows of this table.
pub fn is_fast_path_table(table: &Table) -> bool {
    !table.clusters.is_empty() || !table.copies.is_empty()
}

/// Closes the gate and waits for fast-path writes after the transaction has locked a table exclusively. Fast-path
/// statements take no table locks on the coordinator.
pub(crate) async fn drain_fast_path(backend: &Backend, table: Oid, deadline: Option<Instant>) -> Result<(), SqlError> {
    if !backend.database.catalog().table(table).is_some_and(|table| is_fast_path_table(table)) {
        return Ok(());
    }
    backend.core.fast_path_gate.close();
    backend.interruptible(deadline, backend.core.fast_path_gate.wait_for_writes()).await
}
