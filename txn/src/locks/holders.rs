//! The holders of one lock: a vector for a few, and a map for many, such as a table lock with a thousand sessions.

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::mode::TxnId;
use super::table_mode::TableLockMode;

/// The number of holders above which a map is faster.
const FEW: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Holders {
    few: SmallVec<[(TxnId, TableLockMode); 2]>,
    many: Option<Box<Many>>,
}

#[derive(Debug, Default)]
struct Many {
    modes: FxHashMap<TxnId, TableLockMode>,
    /// The number of holders in each mode.
    counts: [u32; TableLockMode::COUNT],
    /// One bit for each mode that has holders.
    held: u16,
}

impl Holders {
    pub(super) fn is_empty(&self) -> bool {
        self.many.as_ref().map_or(self.few.is_empty(), |many| many.modes.is_empty())
    }

    pub(super) fn mode_of(&self, txn: TxnId) -> Option<TableLockMode> {
        match &self.many {
            Some(many) => many.modes.get(&txn).copied(),
            None => self.few.iter().find(|(holder, _)| *holder == txn).map(|(_, mode)| *mode),
        }
    }

    /// Sets the mode that `txn` holds. `None` removes it.
    pub(super) fn set(&mut self, txn: TxnId, mode: Option<TableLockMode>) {
        if let Some(many) = &mut self.many {
            return many.set(txn, mode);
        }
        match (self.few.iter().position(|(holder, _)| *holder == txn), mode) {
            (Some(slot), Some(mode)) => self.few[slot].1 = mode,
            (Some(slot), None) => _ = self.few.swap_remove(slot),
            (None, Some(mode)) if self.few.len() < FEW => self.few.push((txn, mode)),
            (None, Some(mode)) => {
                let many = self.many.insert(Box::default());
                self.few.drain(..).chain([(txn, mode)]).for_each(|(txn, mode)| many.set(txn, Some(mode)));
            }
            (None, None) => {}
        }
    }

    /// Returns whether another holder conflicts with `wanted`. `own` is the mode that the requester already holds.
    pub(super) fn block(&self, wanted: TableLockMode, own: Option<TableLockMode>) -> bool {
        let count: u32 = match &self.many {
            Some(many) if many.held & wanted.conflict_mask() == 0 => 0,
            Some(many) => {
                let conflicting =
                    (0..TableLockMode::COUNT).filter(|mode| wanted.conflict_mask() & (1u16 << *mode) != 0);
                conflicting.map(|mode| many.counts[mode]).sum()
            }
            None => self.few.iter().map(|(_, mode)| u32::from(wanted.conflicts(*mode))).sum(),
        };
        count > u32::from(own.is_some_and(|own| wanted.conflicts(own)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TxnId, TableLockMode)> {
        let many = self.many.iter().flat_map(|many| many.modes.iter()).map(|(txn, mode)| (*txn, *mode));
        self.few.iter().copied().chain(many)
    }
}

impl Many {
    fn set(&mut self, txn: TxnId, mode: Option<TableLockMode>) {
        let before = match mode {
            Some(mode) => self.modes.insert(txn, mode),
            None => self.modes.remove(&txn),
        };
        if let Some(before) = before {
            self.counts[before as usize] -= 1;
            if self.counts[before as usize] == 0 {
                self.held &= !(1 << before as u8);
            }
        }
        if let Some(mode) = mode {
            self.counts[mode as usize] += 1;
            self.held |= 1 << mode as u8;
        }
    }
}
