//! Buffering writes in the transaction's write set.

use cairn_base::SpaceId;
use cairn_engine_api::{Admit, SpaceOptions};

use super::Shard;
use super::write_checks::WriteChecks;
use crate::error::TxnError;
use crate::txn::{State, Txn};
use crate::writeset::SpaceChange;

impl Shard {
    /// Inserts or updates a row. The key must be locked in mode `NoKeyUpdate` or `Update`.
    #[inline]
    pub fn put(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        WriteChecks(self).debug_check_lock(txn, space, key);
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Writes a row without a lock. No other transaction may know the key, as with a new row id.
    #[inline]
    pub fn put_fresh(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Deletes a row. The key must be locked in mode `NoKeyUpdate` or `Update`. Deleting a missing row is not an error.
    pub fn delete(&self, txn: &mut Txn, space: SpaceId, key: &[u8]) -> Result<(), TxnError> {
        WriteChecks(self).debug_check_lock(txn, space, key);
        self.locks.mark_deleted(&txn.state().locks, space, key);
        self.write(txn.state_mut(), space, key, None)
    }

    /// Returns whether an open transaction has deleted the key, as opposed to only locking or updating it.
    #[doc(hidden)]
    pub fn is_being_deleted(&self, space: SpaceId, key: &[u8]) -> bool {
        self.locks.is_deleted(space, key)
    }

    /// Writes a key that is protected by the lock on another key, such as an index entry that ends in the locked row's
    /// key.
    #[inline]
    pub fn put_covered(&self, txn: &mut Txn, space: SpaceId, key: &[u8], value: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, Some(value))
    }

    /// Deletes a key that is protected by the lock on another key. See [`Self::put_covered`].
    #[inline]
    pub fn delete_covered(&self, txn: &mut Txn, space: SpaceId, key: &[u8]) -> Result<(), TxnError> {
        self.write(txn.state_mut(), space, key, None)
    }

    /// Creates a space at commit. Until then only this transaction can use it, without locks. The options are validated
    /// immediately.
    pub fn create_space(&self, txn: &mut Txn, space: SpaceId, options: SpaceOptions) -> Result<(), TxnError> {
        WriteChecks(self).writable(txn.state())?;
        self.store.engines.of(space)?.engine.validate(&options)?;
        txn.state_mut().writes.change_space(SpaceChange::Created(space, options));
        Ok(())
    }

    /// Drops a space at commit, including this transaction's writes to it. The caller must hold the table's lock in
    /// mode `Update`, which excludes all other readers and writers.
    pub fn drop_space(&self, txn: &mut Txn, space: SpaceId) -> Result<(), TxnError> {
        WriteChecks(self).writable(txn.state())?;
        self.store.engines.of(space)?;
        txn.state_mut().writes.change_space(SpaceChange::Dropped(space));
        Ok(())
    }

    fn write(&self, state: &mut State, space: SpaceId, key: &[u8], value: Option<&[u8]>) -> Result<(), TxnError> {
        WriteChecks(self).writable(state)?;
        let bytes = key.len() + value.map_or(0, <[u8]>::len);
        if state.writes.bytes() + bytes > self.config.batch_bytes_max {
            return Err(TxnError::TooLarge { limit: self.config.batch_bytes_max as u64 });
        }
        WriteChecks(self).admit(state, space, bytes as u64, value.is_none())?;
        state.writes.write(space, key, value);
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
}
