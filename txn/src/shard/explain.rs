//! Conflict sites: the space and key behind a serialization failure.
//!
//! Validation returns only a verdict. After a failure, this module searches the read set again, so a transaction without
//! conflicts pays nothing. A failed commit ends its transaction, so the shard retains the site until the session asks.

use std::collections::VecDeque;

use cairn_base::{SpaceId, Timestamp};

use super::Shard;
use crate::error::{Conflict, TxnError};
use crate::locks::TxnId;
use crate::mode::Isolation;
use crate::readset::{Read, ReadMark, Remembered};
use crate::txn::{State, Txn};

/// The shard retains the sites of this many transactions.
const RETAINED_MAX: usize = 256;
/// The search in a range tests this many written keys.
const KEYS_TESTED_MAX: usize = 64;
/// [`ConflictSite::find_all`] stops after this many sites.
const FOUND_MAX: usize = 16;

/// Where a transaction conflicts with another one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConflictSite {
    /// The space that the other transaction has written.
    pub space: SpaceId,
    /// A key that it has written, if one is known.
    pub key: Option<Vec<u8>>,
    /// Whether a serializable read has become invalid. Otherwise a write, a lock or a constraint check has failed.
    pub is_read: bool,
    /// The number of reads before that one, unless the read set has collapsed.
    pub position: Option<usize>,
}

/// The last site of each transaction that has recently had a conflict, oldest first.
pub(super) type RecentSites = VecDeque<(TxnId, ConflictSite)>;

impl ConflictSite {
    /// Returns the [`Self::position`] of the transaction's next read.
    #[inline]
    pub fn next_position(txn: &Txn) -> usize {
        txn.state().reads.borrow().len()
    }

    /// Removes and returns the site of a transaction's last conflict.
    pub fn take(shard: &mut Shard, txn: TxnId) -> Option<Self> {
        let at = shard.conflict_sites.iter().rposition(|(own, _)| *own == txn)?;
        shard.conflict_sites.remove(at).map(|(_, site)| site)
    }

    /// Returns the first invalid read of each statement. `starts` are the statements' positions, in ascending order.
    pub fn find_all(shard: &Shard, txn: &Txn, starts: &[usize]) -> Vec<Self> {
        let (state, mut found, mut next) = (txn.state(), Vec::new(), 0);
        for (position, read) in state.reads.borrow().iter().enumerate() {
            if position >= next && found.len() < FOUND_MAX && is_changed(shard, state, read) {
                found.push(site_of_read(shard, state, position, read));
                next = starts.iter().copied().find(|start| *start > position).unwrap_or(usize::MAX);
            }
        }
        if found.is_empty() { find_changed_guard(shard, state).into_iter().collect() } else { found }
    }
}

/// Counts a failed validation, records its site, and returns its error.
#[cold]
pub(super) fn refuse_reads(shard: &mut Shard, state: &State, conflict: Conflict) -> TxnError {
    let site = if conflict == Conflict::ReadWriteDependency { find_site(shard, state) } else { None };
    record_site(shard, state, site);
    shard.stats.refuse(conflict)
}

/// Records the site of `error`, which a lock has raised for a row that is newer than the snapshot.
#[cold]
pub(super) fn record_changed_row(shard: &mut Shard, state: &State, (space, key): (SpaceId, &[u8]), error: &TxnError) {
    // Such a statement restarts with a new snapshot.
    if state.isolation == Isolation::ReadCommitted {
        return;
    }
    // A serializable write fails because an invalid read prevents a newer snapshot, unless a reader has pinned it.
    let is_due_to_read = matches!(error, TxnError::Serialization(_)) && state.tracking && !state.pinned;
    let row = || ConflictSite { space, key: Some(key.to_vec()), is_read: false, position: None };
    let site = is_due_to_read.then(|| find_site(shard, state)).flatten().unwrap_or_else(row);
    record_site(shard, state, Some(site));
}

/// Records that a space which the transaction must see completely has rows that are newer than its snapshot.
#[cold]
pub(super) fn record_changed_space(shard: &mut Shard, state: &State, space: SpaceId) {
    record_site(shard, state, Some(ConflictSite { space, key: None, is_read: false, position: None }));
}

fn record_site(shard: &mut Shard, state: &State, site: Option<ConflictSite>) {
    let txn = state.locks.txn;
    ConflictSite::take(shard, txn);
    if shard.conflict_sites.len() == RETAINED_MAX {
        shard.conflict_sites.pop_front();
    }
    shard.conflict_sites.extend(site.map(|site| (txn, site)));
}

fn find_site(shard: &Shard, state: &State) -> Option<ConflictSite> {
    let reads = state.reads.borrow();
    let first = |is_invalid: &dyn Fn(Remembered<'_>) -> bool| {
        let (position, read) = reads.iter().enumerate().find(|(_, read)| is_invalid(*read))?;
        Some(site_of_read(shard, state, position, read))
    };
    first(&|read| is_changed(shard, state, read))
        .or_else(|| find_changed_guard(shard, state))
        .or_else(|| first(&|read| shard.undecided.writer(read.space, read.read, |_| true).is_some()))
}

fn is_changed(shard: &Shard, state: &State, read: Remembered<'_>) -> bool {
    shard.validation().holds(state, read) == Err(Conflict::ReadWriteDependency)
}

fn site_of_read(shard: &Shard, state: &State, position: usize, read: Remembered<'_>) -> ConflictSite {
    // Validation excuses some writes to a range, so each key is tested like a read of its own.
    let conflicts = |key: &[u8]| is_changed(shard, state, Remembered { read: Read::Point(key), ..read });
    let key = written_key(shard, read.space, read.read, state.snapshot.at, conflicts);
    let has_collapsed = state.reads.borrow().before(ReadMark::default()).next().is_some();
    ConflictSite { space: read.space, key, is_read: true, position: (!has_collapsed).then_some(position) }
}

fn find_changed_guard(shard: &Shard, state: &State) -> Option<ConflictSite> {
    state.guards.borrow().iter().find_map(|guard| {
        let (space, read) = (guard.space, Read::Range(guard.range.as_range()));
        let verdict = shard.config.validator.holds(&shard.store.window, space, read, guard.since);
        (verdict == Err(Conflict::ReadWriteDependency)).then(|| {
            let key = written_key(shard, space, read, guard.since, |_| true);
            ConflictSite { space, key, is_read: false, position: None }
        })
    })
}

/// Returns the key of a read, or a key in its range that was written after `since` and `conflicts`.
fn written_key(
    shard: &Shard,
    space: SpaceId,
    read: Read<'_>,
    since: Timestamp,
    conflicts: impl Fn(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let range = match read {
        Read::Point(key) => return Some(key.to_vec()),
        Read::Range(range) => range,
    };
    let (mut found, mut tested) = (None, 0);
    shard.store.window.all_written(space, range, since, |key| {
        tested += 1;
        found = conflicts(key).then(|| key.to_vec());
        found.is_none() && tested < KEYS_TESTED_MAX
    });
    found
}
