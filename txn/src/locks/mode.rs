//! PostgreSQL's row lock modes, and the types of lock requests and results.

/// A lock mode. Each mode conflicts with every mode that a weaker one conflicts with.
///
/// | asked \ held  | KeyShare | Share | NoKeyUpdate | Update |
/// |---------------|----------|-------|-------------|--------|
/// | `KeyShare`    |          |       |             | x      |
/// | `Share`       |          |       | x           | x      |
/// | `NoKeyUpdate` |          | x     | x           | x      |
/// | `Update`      | x        | x     | x           | x      |
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum LockMode {
    /// Taken by `FOR KEY SHARE` and by foreign key checks.
    KeyShare,
    /// Taken by `FOR SHARE`.
    Share,
    /// Taken by `FOR NO KEY UPDATE`, and by an UPDATE that does not change the key.
    NoKeyUpdate,
    /// Taken by `FOR UPDATE`, by DELETE, and by an UPDATE of a key.
    Update,
}

impl LockMode {
    /// All modes, weakest first.
    pub const ALL: [Self; 4] = [Self::KeyShare, Self::Share, Self::NoKeyUpdate, Self::Update];

    /// Returns whether two transactions cannot hold `self` and `other` at the same time.
    pub const fn conflicts(self, other: Self) -> bool {
        self as u8 + other as u8 >= 3
    }
}

/// The wait policy for a conflicting lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Wait, up to the transaction's lock timeout.
    Wait,
    /// Fail with 55P03.
    NoWait,
    /// Skip the row.
    SkipLocked,
}

/// The result of a lock request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Lock {
    /// The lock is held, and the key has no version newer than the snapshot, which may have advanced.
    Granted,
    /// Another transaction holds it, and the request specified [`Wait::SkipLocked`].
    Skipped,
    /// Wait for [`Event::Granted`](crate::Event::Granted) with this ticket, then
    /// [`restart_statement`](crate::Shard::restart_statement) and run the statement again: it will find the lock held.
    Queued(Ticket),
}

/// Identifies one lock wait.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

/// A transaction's id within its shard. Ids increase in the order of `begin` and are never reused within a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct TxnId(pub u64);
