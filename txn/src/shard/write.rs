//! Buffering writes in the transaction's write set.

use cairn_base::limits::KIB;
use cairn_base::{EngineCode, SpaceId};
use cairn_engine_api::{Admit, SpaceOptions};

use super::{History, Shard};
use crate::error::TxnError;
use crate::locks::LockMode;
use crate::mode::Access;
use crate::txn::{Admitted, State, Txn};
use crate::writeset::SpaceChange;

/// Minimum number of bytes that one admission request asks for.
const CREDIT_BYTES: u64 = 64 * KIB as u64;

/// Maximum time before a session that found an engine busy retries, in nanoseconds.
const BUSY_RETRY_NANOS: u64 = 10_000_000;

impl Shard {
    /// Inserts or updates a row. The key must be locked in mode `NoKeyUpdate` or `Update`.
    pub fn put(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        self.debug_check_lock(txn, space, key);
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Writes a row without a lock. No other transaction may know the key, as with a new row id.
    pub fn put_fresh(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Deletes a row. The key must be locked in mode `NoKeyUpdate` or `Update`. Deleting a missing row is not an error.
    pub fn delete(&self, txn: &mut Txn, space: SpaceId, key: &[u8]) -> Result<(), TxnError> {
        self.debug_check_lock(txn, space, key);
        self.write(txn.state_mut(), space, key, None)
    }

    /// Writes a key that is protected by the lock on another key, such as an index entry that ends in the locked row's
    /// key.
    pub fn put_covered(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Deletes a key that is protected by the lock on another key. See [`Self::put_covered`].
    pub fn delete_covered(&self, txn: &mut Txn, space: SpaceId, key: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, None)
    }

    /// Creates a space at commit. Until then only this transaction can use it, without locks. The options are validated
    /// immediately.
    pub fn create_space(&self, txn: &mut Txn, space: SpaceId, options: SpaceOptions) -> Result<(), TxnError> {
        self.writable(txn.state())?;
        self.store.engines.of(space)?.engine.validate(&options)?;
        txn.state_mut().writes.change_space(SpaceChange::Created(space, options));
        Ok(())
    }

    /// Drops a space at commit, including this transaction's writes to it. The caller must hold the table's lock in
    /// mode `Update`, which excludes all other readers and writers.
    pub fn drop_space(&self, txn: &mut Txn, space: SpaceId) -> Result<(), TxnError> {
        self.writable(txn.state())?;
        self.store.engines.of(space)?;
        txn.state_mut().writes.change_space(SpaceChange::Dropped(space));
        Ok(())
    }

    fn write(&self, state: &mut State, space: SpaceId, key: &[u8], value: Option<&[u8]>) -> Result<(), TxnError> {
        self.writable(state)?;
        let bytes = key.len() + value.map_or(0, <[u8]>::len);
        if state.writes.bytes() + bytes > self.config.batch_bytes_max {
            return Err(TxnError::TooLarge { limit: self.config.batch_bytes_max as u64 });
        }
        self.admit(state, space, bytes as u64, value.is_none())?;
        state.writes.write(space, key, value);
        Ok(())
    }

    fn writable(&self, state: &State) -> Result<(), TxnError> {
        self.check_alive()?;
        assert!(state.statements > 0, "begin_statement comes before the first write");
        match state.access {
            Access::ReadWrite => Ok(()),
            Access::ReadOnly => Err(TxnError::ReadOnly),
        }
    }

    /// Charges `bytes` to the transaction's credit, and requests more from the engine when it runs out. A full engine
    /// accepts deletions, because they eventually free memory.
    fn admit(&self, state: &mut State, space: SpaceId, bytes: u64, deletes: bool) -> Result<(), TxnError> {
        let registered = self.store.engines.of(space)?;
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
                    History::discard_soon(self);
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

    /// Fails with 53100 if the engine of any of these spaces has a full disk, because waiting for it could take
    /// indefinitely.
    pub fn check_disk(&self, spaces: &[SpaceId]) -> Result<(), TxnError> {
        for space in spaces {
            let admission = self.store.engines.of(*space)?.engine.capabilities().admission;
            if let Some(Admit::NoSpace { what }) = admission.map(|admission| admission.admit(0)) {
                return Err(TxnError::EngineNoSpace { what });
            }
        }
        Ok(())
    }

    fn busy(&self, space: SpaceId) -> TxnError {
        self.apply_wanted.set(self.last.index);
        self.busy_retry.set(Some(self.clock.monotonic_nanos() + BUSY_RETRY_NANOS));
        TxnError::EngineBusy(space.engine())
    }

    fn debug_check_lock(&self, txn: &Txn, space: SpaceId, key: &[u8]) {
        debug_assert!(
            txn.created(space)
                || self.locks.mode_of(txn.id(), space, key).is_some_and(|mode| mode >= LockMode::NoKeyUpdate),
            "a write needs its row's lock"
        );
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
