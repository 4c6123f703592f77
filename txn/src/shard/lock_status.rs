//! Lock monitoring: which transactions hold locks and which wait for them.

use cairn_base::SpaceId;
use rustc_hash::FxHashSet;

use super::Shard;
use crate::locks::{LockMode, TxnId};

/// A lock that a transaction holds or waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeenLock {
    /// The transaction that holds or requests it.
    pub txn: TxnId,
    /// The space of the key.
    pub space: SpaceId,
    /// The locked key.
    pub key: Vec<u8>,
    /// The lock mode.
    pub mode: LockMode,
    /// Whether it is held rather than awaited.
    pub granted: bool,
}

/// A listing of all locks.
#[derive(Clone, Debug, Default)]
pub struct SeenLocks {
    /// The locks in the spaces that were requested in detail, and all awaited locks.
    pub each: Vec<SeenLock>,
    /// The transactions that hold locks in each other space.
    pub owners: FxHashSet<(TxnId, SpaceId)>,
}

impl Shard {
    /// Lists all locks. `each` selects the spaces whose locks are listed individually; others may have millions.
    pub fn seen_locks(&self, each: impl Fn(SpaceId) -> bool) -> SeenLocks {
        self.locks.seen(each)
    }

    /// Returns the space of the lock that a transaction waits for.
    pub fn waits_in(&self, txn: TxnId) -> Option<SpaceId> {
        self.locks.awaited(txn).map(|(space, _)| space)
    }

    /// Returns the transactions that `txn` waits for: the conflicting holders and the nearest conflicting waiter.
    pub fn blockers(&self, txn: TxnId) -> Vec<TxnId> {
        self.locks.blockers(txn)
    }
}
