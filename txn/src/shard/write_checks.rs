//! The conditions of a write: a writable transaction, the row's lock and the engine's admission.

use cairn_base::limits::KIB;
use cairn_base::{EngineCode, SpaceId};
use cairn_engine_api::Admit;

use super::{History, Shard};
use crate::error::TxnError;
use crate::locks::LockMode;
use crate::mode::Access;
use crate::txn::{Admitted, State, Txn};

/// Minimum number of bytes that one admission request asks for.
const CREDIT_BYTES: u64 = 64 * KIB as u64;

/// Maximum time before a session that found an engine busy retries, in nanoseconds.
const BUSY_RETRY_NANOS: u64 = 10_000_000;

pub(super) struct WriteChecks<'a>(pub(super) &'a Shard);

impl WriteChecks<'_> {
    #[inline]
    pub(super) fn writable(&self, state: &State) -> Result<(), TxnError> {
        self.0.check_alive()?;
        assert!(state.statements > 0, "begin_statement comes before the first write");
        match state.access {
            Access::ReadWrite => Ok(()),
            Access::ReadOnly => Err(TxnError::ReadOnly),
        }
    }

    /// Charges `bytes` to the transaction's credit, and requests more from the engine when it runs out. A full engine
    /// accepts deletions, because they eventually free memory.
    #[inline]
    pub(super) fn admit(&self, state: &mut State, space: SpaceId, bytes: u64, deletes: bool) -> Result<(), TxnError> {
        let has_credit = |admitted: &&mut Admitted| admitted.engine == space.engine() && admitted.credit >= bytes;
        let Some(admitted) = state.admitted.iter_mut().find(has_credit) else {
            return self.request_credit(state, space, bytes, deletes);
        };
        admitted.credit -= bytes;
        admitted.written += bytes;
        Ok(())
    }

    #[inline(never)]
    fn request_credit(&self, state: &mut State, space: SpaceId, bytes: u64, deletes: bool) -> Result<(), TxnError> {
        let registered = self.0.store.engines.of(space)?;
        if !registered.admission {
            return Ok(());
        }
        let slot = admitted_slot(state, space.engine());
        let admitted = &mut state.admitted[slot];
        if admitted.credit < bytes {
            let more = bytes.max(CREDIT_BYTES);
            let admission = registered.engine.capabilities().admission.expect("powers do not change");
            match admission.admit(admitted.written + more) {
                Admit::Yes => admitted.credit += more,
                Admit::Full { .. } if deletes => admitted.credit = bytes,
                Admit::Full { used, limit } => {
                    History::discard_soon(self.0);
                    return Err(TxnError::EngineFull { engine: space.engine(), used, limit });
                }
                Admit::NoSpace { what } => return Err(TxnError::EngineNoSpace { what }),
                Admit::Later => return Err(self.busy(space)),
            }
        }
        admitted.credit -= bytes;
        admitted.written += bytes;
        Ok(())
    }

    /// Admits the next `bytes` without asking the engine.
    pub(super) fn grant_credit(state: &mut State, space: SpaceId, bytes: u64) {
        let slot = admitted_slot(state, space.engine());
        state.admitted[slot].credit += bytes;
    }

    fn busy(&self, space: SpaceId) -> TxnError {
        self.0.apply_wanted.set(self.0.last.index);
        self.0.busy_retry.set(Some(self.0.clock.monotonic_nanos() + BUSY_RETRY_NANOS));
        TxnError::EngineBusy(space.engine())
    }

    #[inline]
    pub(super) fn debug_check_lock(&self, txn: &Txn, space: SpaceId, key: &[u8]) {
        debug_assert!(
            txn.created(space)
                || txn.state().deferred_lock_count() > 0
                || self.0.locks.mode_of(txn.id(), space, key).is_some_and(|mode| mode >= LockMode::NoKeyUpdate),
            "a write needs its row's lock"
        );
    }
}

impl Txn {
    /// Lets the running statement write `bytes` to the engine of `space` even if that is full. It is for the small
    /// writes that freeing the engine's memory needs.
    #[doc(hidden)]
    pub fn exempt_from_admission(&mut self, space: SpaceId, bytes: u64) {
        WriteChecks::grant_credit(self.state_mut(), space, bytes);
    }

    /// Returns whether no earlier statement can have taken a lock.
    #[doc(hidden)]
    pub fn is_in_first_statement(&self) -> bool {
        self.state().statements <= 1
    }
}

/// Returns the index of `engine` in `state.admitted`, adding an entry if necessary.
fn admitted_slot(state: &mut State, engine: EngineCode) -> usize {
    let found = state.admitted.iter().position(|admitted| admitted.engine == engine);
    found.unwrap_or_else(|| {
        state.admitted.push(Admitted { engine, written: 0, credit: 0 });
        state.admitted.len() - 1
    })
}
