//! Former names of public items.

use crate::{Base, Group, HistoryEnd, HistoryPiece, Member, Members, NotLeader};

impl Base {
    /// The former name of [`Self::bootstrap`].
    #[deprecated(note = "renamed to `bootstrap`")]
    pub fn found(index: u64, member: Member) -> Self {
        Self::bootstrap(index, member)
    }
}

impl Group {
    /// The former name of [`Self::set_replication_factor`].
    #[deprecated(note = "renamed to `set_replication_factor`")]
    pub fn want(&mut self, copies: u32) -> Result<u64, NotLeader> {
        self.set_replication_factor(copies)
    }

    /// The former name of [`Self::base_for_snapshot`].
    #[deprecated(note = "renamed to `base_for_snapshot`")]
    pub fn base_for_image(&mut self, member: u64, index: u64, ticks: usize) -> Option<Base> {
        self.base_for_snapshot(member, index, ticks)
    }

    /// The former name of [`Self::accepts_snapshot`].
    #[deprecated(note = "renamed to `accepts_snapshot`")]
    pub fn welcomes(&mut self, base: &mut Base) -> bool {
        self.accepts_snapshot(base)
    }

    /// The former name of [`Self::promotable_learner`].
    #[deprecated(note = "renamed to `promotable_learner`")]
    pub fn ripe(&self) -> Option<&Member> {
        self.promotable_learner()
    }

    /// The former name of [`Self::history_after`].
    #[deprecated(note = "renamed to `history_after`")]
    pub fn history_behind(&self, end: HistoryEnd, bytes_max: usize) -> Option<HistoryPiece> {
        self.history_after(end, bytes_max)
    }
}

impl Members {
    /// The former name of [`Self::replication_factor`].
    #[deprecated(note = "renamed to `replication_factor`")]
    pub fn copies(&self) -> usize {
        self.replication_factor()
    }

    /// The former name of [`Self::set_replication_factor`].
    #[deprecated(note = "renamed to `set_replication_factor`")]
    pub fn want(&mut self, copies: u32) {
        self.set_replication_factor(copies);
    }
}
