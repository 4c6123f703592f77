//! Memory accounting for a call of a role with a quota: its variables, its result rows and its buffered notices.
//!
//! Measuring them takes time in proportion to their size, so it is repeated only after the call has allocated or
//! received an eighth of that size. The allocator's count cannot be the measure itself, because worker threads
//! allocate values that the core frees.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_eval::routine::Machine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::memory_quota::{MemoryCharge, MemoryQuota, STEP_BYTES};
use cairn_sql_types::{Datum, SqlError, footprint};

use crate::cache::Routines;
use crate::frame::Frame;

/// The growth that each request counts as, so that a program without the counting allocator also measures.
const REQUEST_BYTES: usize = 1 << 10;

/// The memory of one call.
pub(crate) struct CallMemory {
    routines: Rc<Routines>,
    /// The entries of [`Routines::charged_values`] that this call has added.
    addresses: Vec<usize>,
    charge: MemoryCharge,
    measured_bytes: usize,
    new_bytes: usize,
}

impl CallMemory {
    /// Starts the accounting. The first update measures the arguments.
    pub(crate) fn new(routines: Rc<Routines>) -> Self {
        Self {
            routines,
            addresses: Vec::new(),
            charge: MemoryCharge::default(),
            measured_bytes: 0,
            new_bytes: STEP_BYTES,
        }
    }

    fn release_values(&mut self) {
        for address in self.addresses.drain(..) {
            self.routines.charged_values.borrow_mut().remove(&address);
        }
    }

    /// Records memory that the call may have kept.
    pub(crate) fn note(&mut self, bytes: usize) {
        self.new_bytes += bytes;
    }

    /// Updates the charge. Fails with 53200 above the role's limit.
    pub(crate) fn update(
        &mut self,
        backend: &Backend,
        machine: &Machine<'_>,
        frame: &mut Frame,
    ) -> Result<(), SqlError> {
        self.note(REQUEST_BYTES + frame.take_new_bytes());
        if self.new_bytes < STEP_BYTES.max(self.measured_bytes / 8) {
            return Ok(());
        }
        let notices: usize = frame.notices.iter().map(|(_, notice)| footprint::of_notice(notice)).sum();
        let mut charged = notices + footprint::of_all(&machine.rows);
        self.release_values();
        for value in &machine.values {
            let address = address(value);
            if address.is_none_or(|address| self.routines.charged_values.borrow_mut().insert(address)) {
                self.addresses.extend(address);
                charged += footprint::of(value);
            }
        }
        (self.measured_bytes, self.new_bytes) = (charged, 0);
        backend.charge_memory(&mut self.charge, charged)
    }

    /// Returns whether the call holds so much more than the limit that no handler may continue it.
    pub(crate) fn is_far_above_limit(&self, quota: &MemoryQuota) -> bool {
        self.measured_bytes / 2 > quota.limit()
    }
}

impl Drop for CallMemory {
    fn drop(&mut self) {
        self.release_values();
    }
}

/// Returns the address of a large value, by which a call recognizes an argument that its caller has charged.
fn address(value: &Datum) -> Option<usize> {
    match value {
        Datum::Text(text) if value.is_large() => Some(text.as_ptr().addr()),
        Datum::Bytea(bytes) if value.is_large() => Some(bytes.as_ptr().addr()),
        Datum::Array(array) => Some(Arc::as_ptr(array).addr()),
        Datum::Record(record) => Some(Arc::as_ptr(record).addr()),
        _ => None,
    }
}
