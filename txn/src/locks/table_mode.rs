//! PostgreSQL's table lock modes. As in PostgreSQL, the lock table represents each row lock mode by one of them.
//!
//! PostgreSQL also locks each index. Here a table's lock covers its indexes, so that a query needs only one. Six further
//! modes distinguish the holders that use no index, and those that rebuild them.

use super::mode::LockMode;

/// A table lock mode. A transaction holds one mode per table: the [union](Self::union) of those that it has requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableLockMode {
    /// Taken by reads.
    AccessShare,
    /// Taken by reads that lock rows.
    RowShare,
    /// Taken by writes.
    RowExclusive,
    /// Admits reads and writes, but has only one holder.
    ShareUpdateExclusive,
    /// Excludes writes.
    Share,
    /// Excludes writes, and has only one holder.
    ShareRowExclusive,
    /// Admits only reads that lock no rows.
    Exclusive,
    /// Excludes everything.
    AccessExclusive,
    /// ACCESS SHARE that admits REINDEX.
    AccessShareWithoutIndexes,
    /// ROW SHARE that admits REINDEX.
    RowShareWithoutIndexes,
    /// SHARE that admits REINDEX.
    ShareWithoutIndexes,
    /// SHARE that also excludes all users of the indexes.
    Reindex,
    /// The union of [`Self::Reindex`] and SHARE ROW EXCLUSIVE.
    ReindexShareRowExclusive,
    /// The union of [`Self::Reindex`] and EXCLUSIVE.
    ReindexExclusive,
}

impl TableLockMode {
    /// PostgreSQL's modes, in its order.
    pub const ALL: [Self; 8] = [
        Self::AccessShare,
        Self::RowShare,
        Self::RowExclusive,
        Self::ShareUpdateExclusive,
        Self::Share,
        Self::ShareRowExclusive,
        Self::Exclusive,
        Self::AccessExclusive,
    ];

    /// The number of variants.
    pub(super) const COUNT: usize = Self::ReindexExclusive as usize + 1;

    fn variants() -> impl Iterator<Item = Self> {
        let without_indexes =
            [Self::AccessShareWithoutIndexes, Self::RowShareWithoutIndexes, Self::ShareWithoutIndexes];
        let reindex = [Self::Reindex, Self::ReindexShareRowExclusive, Self::ReindexExclusive];
        Self::ALL.into_iter().chain(without_indexes).chain(reindex)
    }

    /// Returns one bit for each conflicting mode. The lowest bit is ACCESS SHARE.
    #[inline]
    pub(super) const fn conflict_mask(self) -> u16 {
        match self {
            Self::AccessShare => 0b11_1000_1000_0000,
            Self::RowShare => 0b11_1000_1100_0000,
            Self::RowExclusive => 0b11_1100_1111_0000,
            Self::ShareUpdateExclusive => 0b11_1100_1111_1000,
            Self::Share => 0b11_1000_1110_1100,
            Self::ShareRowExclusive => 0b11_1100_1111_1100,
            Self::Exclusive => 0b11_1110_1111_1110,
            Self::AccessExclusive => 0b11_1111_1111_1111,
            Self::AccessShareWithoutIndexes => 0b00_0000_1000_0000,
            Self::RowShareWithoutIndexes => 0b10_0000_1100_0000,
            Self::ShareWithoutIndexes => 0b11_0000_1110_1100,
            Self::Reindex => 0b11_1000_1111_1111,
            Self::ReindexShareRowExclusive => 0b11_1100_1111_1111,
            Self::ReindexExclusive => 0b11_1110_1111_1111,
        }
    }

    /// Returns the mode of the table itself, which is one of [`Self::ALL`].
    #[inline]
    #[must_use]
    pub const fn of_table(self) -> Self {
        match self {
            Self::AccessShareWithoutIndexes => Self::AccessShare,
            Self::RowShareWithoutIndexes => Self::RowShare,
            Self::ShareWithoutIndexes | Self::Reindex => Self::Share,
            Self::ReindexShareRowExclusive => Self::ShareRowExclusive,
            Self::ReindexExclusive => Self::Exclusive,
            mode => mode,
        }
    }

    /// Returns the mode for a holder that uses no index. The other modes conflict with REINDEX anyway.
    #[must_use]
    pub const fn without_indexes(self) -> Self {
        match self {
            Self::AccessShare => Self::AccessShareWithoutIndexes,
            Self::RowShare => Self::RowShareWithoutIndexes,
            Self::Share => Self::ShareWithoutIndexes,
            mode => mode,
        }
    }

    /// Returns whether two transactions cannot hold `self` and `other` at the same time.
    #[inline]
    pub const fn conflicts(self, other: Self) -> bool {
        self.conflict_mask() & (1 << other as u8) != 0
    }

    /// Returns whether `self` conflicts with every mode that `other` conflicts with.
    #[inline]
    pub const fn covers(self, other: Self) -> bool {
        other.conflict_mask() & !self.conflict_mask() == 0
    }

    /// Returns the mode that conflicts with exactly the modes that `self` or `other` conflicts with.
    #[inline]
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        match (self.covers(other), other.covers(self)) {
            (true, _) => self,
            (_, true) => other,
            _ => Self::with_mask(self.conflict_mask() | other.conflict_mask()),
        }
    }

    #[cold]
    fn with_mask(mask: u16) -> Self {
        Self::variants().find(|mode| mode.conflict_mask() == mask).expect("each union is a mode")
    }

    /// Returns whether this is one of the three modes of queries and writes, which do not conflict with each other.
    #[inline]
    pub const fn is_weak(self) -> bool {
        Self::RowExclusive.covers(self)
    }

    /// Returns whether it conflicts with a [weak](Self::is_weak) mode.
    #[inline]
    pub const fn is_strong(self) -> bool {
        self.conflicts(Self::RowExclusive)
    }

    /// Returns the name in `pg_locks`.
    pub const fn name(self) -> &'static str {
        self.spellings().0
    }

    /// Returns the keywords in `LOCK TABLE`.
    pub const fn keywords(self) -> &'static str {
        self.spellings().1
    }

    const fn spellings(self) -> (&'static str, &'static str) {
        match self {
            Self::AccessShare => ("AccessShareLock", "ACCESS SHARE"),
            Self::RowShare => ("RowShareLock", "ROW SHARE"),
            Self::RowExclusive => ("RowExclusiveLock", "ROW EXCLUSIVE"),
            Self::ShareUpdateExclusive => ("ShareUpdateExclusiveLock", "SHARE UPDATE EXCLUSIVE"),
            Self::Share => ("ShareLock", "SHARE"),
            Self::ShareRowExclusive => ("ShareRowExclusiveLock", "SHARE ROW EXCLUSIVE"),
            Self::Exclusive => ("ExclusiveLock", "EXCLUSIVE"),
            Self::AccessExclusive => ("AccessExclusiveLock", "ACCESS EXCLUSIVE"),
            _ => self.of_table().spellings(),
        }
    }

    /// Returns the strongest row lock mode that it covers.
    #[inline]
    pub(crate) const fn row_mode(self) -> LockMode {
        match self.of_table() {
            Self::AccessShare => LockMode::KeyShare,
            Self::Exclusive => LockMode::NoKeyUpdate,
            Self::AccessExclusive => LockMode::Update,
            _ => LockMode::Share,
        }
    }
}

impl From<LockMode> for TableLockMode {
    #[inline]
    fn from(mode: LockMode) -> Self {
        match mode {
            LockMode::KeyShare => Self::AccessShare,
            LockMode::Share => Self::RowShare,
            LockMode::NoKeyUpdate => Self::Exclusive,
            LockMode::Update => Self::AccessExclusive,
        }
    }
}

/// The mode of a request. Its type selects the queueing rules: those of rows, or those of tables.
pub(crate) trait RequestMode: Copy + Into<TableLockMode> {
    const IS_TABLE: bool;
}

impl RequestMode for LockMode {
    const IS_TABLE: bool = false;
}

impl RequestMode for TableLockMode {
    const IS_TABLE: bool = true;
}

#[cfg(test)]
mod tests {
    use super::TableLockMode;

    #[test]
    fn conflicts_are_symmetric_and_unions_are_exact() {
        for one in TableLockMode::variants() {
            for other in TableLockMode::variants() {
                assert_eq!(one.conflicts(other), other.conflicts(one));
                assert!(one.conflicts(other) || !one.of_table().conflicts(other.of_table()));
                assert_eq!(one.union(other).conflict_mask(), one.conflict_mask() | other.conflict_mask());
            }
        }
    }
}
