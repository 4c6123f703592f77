//! The holders of one lock. A row usually has one, and a table may have a thousand.

use rustc_hash::FxHashMap;

use super::mode::TxnId;
use super::table_mode::TableLockMode;

/// The number of holders above which a map is faster.
const FEW: usize = 8;

type Holder = (TxnId, TableLockMode);

#[derive(Debug)]
pub(super) enum Holders {
    One(Option<Holder>),
    /// The lock has been shared.
    Shared(Box<Shared>),
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    few: Vec<Holder>,
    /// The holders that came while `few` was full.
    others: FxHashMap<TxnId, TableLockMode>,
    /// The number of holders in each mode.
    counts: [u32; TableLockMode::COUNT],
    /// One bit for each mode that has holders.
    held: u16,
}

impl Holders {
    #[inline]
    pub(super) fn one(holder: Holder) -> Self {
        Self::One(Some(holder))
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::One(holder) => holder.is_none(),
            Self::Shared(shared) => shared.held == 0,
        }
    }

    #[inline]
    pub(super) fn mode_of(&self, txn: TxnId) -> Option<TableLockMode> {
        let own = |(holder, mode): &Holder| (*holder == txn).then_some(*mode);
        match self {
            Self::One(holder) => holder.as_ref().and_then(own),
            Self::Shared(shared) => shared.few.iter().find_map(own).or_else(|| shared.others.get(&txn).copied()),
        }
    }

    /// Adds a transaction that does not hold the lock yet.
    #[inline]
    pub(super) fn add(&mut self, txn: TxnId, mode: TableLockMode) {
        match self {
            Self::One(holder @ None) => *holder = Some((txn, mode)),
            Self::One(Some(first)) => *self = Self::Shared(Shared::of_two(*first, (txn, mode))),
            Self::Shared(shared) => shared.add(txn, mode),
        }
    }

    /// Sets the mode that `txn` holds. `None` removes it.
    #[inline]
    pub(super) fn set(&mut self, txn: TxnId, mode: Option<TableLockMode>) {
        match self {
            Self::One(holder) => _ = holder.take_if(|(holder, _)| *holder == txn),
            Self::Shared(shared) => shared.remove(txn),
        }
        if let Some(mode) = mode {
            self.add(txn, mode);
        }
    }

    /// Returns whether another holder conflicts with `wanted`. `own` is the mode that the requester already holds.
    #[inline]
    pub(super) fn block(&self, wanted: TableLockMode, own: Option<TableLockMode>) -> bool {
        let count: u32 = match self {
            Self::One(holder) => holder.map_or(0, |(_, mode)| u32::from(wanted.conflicts(mode))),
            Self::Shared(shared) => shared.count(wanted.conflict_mask()),
        };
        count > 0 && count > u32::from(own.is_some_and(|own| wanted.conflicts(own)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Holder> {
        let (one, shared): (Option<Holder>, Option<&Shared>) = match self {
            Self::One(holder) => (*holder, None),
            Self::Shared(shared) => (None, Some(shared)),
        };
        let others = shared.into_iter().flat_map(|shared| &shared.others).map(|(txn, mode)| (*txn, *mode));
        one.into_iter().chain(shared.into_iter().flat_map(|shared| shared.few.iter().copied())).chain(others)
    }
}

impl Shared {
    #[cold]
    fn of_two(first: Holder, second: Holder) -> Box<Self> {
        let mut shared: Box<Self> = Box::default();
        [first, second].into_iter().for_each(|(txn, mode)| shared.add(txn, mode));
        shared
    }

    fn add(&mut self, txn: TxnId, mode: TableLockMode) {
        if self.few.len() < FEW {
            self.few.push((txn, mode));
        } else {
            self.others.insert(txn, mode);
        }
        self.counts[mode as usize] += 1;
        self.held |= 1 << mode as u8;
    }

    fn remove(&mut self, txn: TxnId) {
        let position: Option<usize> = self.few.iter().position(|(holder, _)| *holder == txn);
        let removed = position.map(|position| self.few.swap_remove(position).1).or_else(|| self.others.remove(&txn));
        if let Some(mode) = removed {
            self.counts[mode as usize] -= 1;
            if self.counts[mode as usize] == 0 {
                self.held &= !(1 << mode as u8);
            }
        }
    }

    /// Returns the number of holders in the modes of `mask`.
    #[inline]
    fn count(&self, mask: u16) -> u32 {
        if self.held & mask == 0 {
            return 0;
        }
        (0..TableLockMode::COUNT).filter(|mode| mask & (1u16 << *mode) != 0).map(|mode| self.counts[mode]).sum()
    }
}
