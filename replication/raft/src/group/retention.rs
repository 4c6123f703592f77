//! Retention of the Raft log in memory.
//!
//! An instance keeps up to [`KEPT_BYTES_MAX`] of applied entries for members that lag. The receiver of a snapshot also
//! needs every entry after that snapshot, so the leader places a *hold* on them. A hold follows the receiver's progress
//! and ends when the receiver has caught up. It also has a byte limit and a time limit, so that a receiver that stalls
//! or disappears cannot exhaust the leader's memory. Such a receiver needs another snapshot.

use super::Group;
use crate::codec::entry_bytes;

/// Maximum bytes of entries retained in memory for lagging members. The log is trimmed to half of this.
const KEPT_BYTES_MAX: usize = 256 << 20;

/// Retains the entries after a snapshot for its receiver.
#[derive(Debug)]
pub(super) struct Hold {
    member: u64,
    /// The receiver needs the entries after this index.
    from: u64,
    /// Ticks until the hold expires.
    ticks: usize,
    /// The hold ends when the in-memory log exceeds this size.
    bytes_max: usize,
}

impl Group {
    pub(super) fn hold(&mut self, member: u64, from: u64, ticks: usize) {
        self.held.retain(|hold| hold.member != member);
        self.held.push(Hold { member, from, ticks, bytes_max: KEPT_BYTES_MAX });
    }

    /// Records that `bytes` of a snapshot were sent to a member. Its hold may grow by twice as much: a large snapshot
    /// takes long to send, and must be able to complete under a heavy write load.
    pub fn extend_hold(&mut self, member: u64, bytes: usize) {
        let held = self.held.iter_mut().filter(|hold| hold.member == member);
        held.for_each(|hold| hold.bytes_max = hold.bytes_max.saturating_add(2 * bytes));
    }

    /// Records that the transfer of a snapshot has ended. The hold lasts at most `ticks` longer, and the log may at
    /// most double while the receiver installs the snapshot.
    pub fn hold_for(&mut self, member: u64, ticks: usize) {
        let doubled = 2 * self.raw.store().bytes();
        for hold in self.held.iter_mut().filter(|hold| hold.member == member) {
            hold.ticks = hold.ticks.min(ticks);
            hold.bytes_max = hold.bytes_max.min(doubled.max(KEPT_BYTES_MAX));
        }
    }

    /// Advances each hold to its receiver's position, and releases those that are no longer needed or have expired.
    pub(super) fn tick_holds(&mut self) {
        let (progress, applied) = (self.raw.raft.prs(), self.applied);
        self.held.retain_mut(|hold| {
            // Backups and archives are not members, and report no position.
            let matched = progress.get(hold.member).map_or(0, |progress| progress.matched);
            hold.from = hold.from.max(matched);
            hold.ticks = hold.ticks.saturating_sub(1);
            hold.ticks > 0 && matched < applied
        });
    }

    /// Discards the oldest applied entries once the log is too large, and releases holds that exceed their limit.
    pub(super) fn trim_log(&mut self) {
        while self.raw.store().bytes() > KEPT_BYTES_MAX {
            let upto = self.held.iter().map(|hold| hold.from).fold(self.applied, u64::min);
            self.discard_up_to(upto);
            let (bytes, holds) = (self.raw.store().bytes(), self.held.len());
            if upto < self.applied {
                self.held.retain(|hold| hold.from > upto || bytes <= hold.bytes_max);
            }
            if self.held.len() == holds {
                return;
            }
        }
    }

    fn discard_up_to(&mut self, upto: u64) {
        let (mut bytes, mut index) = (self.raw.store().bytes(), self.raw.store().first());
        while bytes > KEPT_BYTES_MAX / 2
            && index <= upto
            && let Some(entry) = self.raw.store().get(index)
        {
            bytes -= entry_bytes(entry);
            index += 1;
        }
        self.raw.mut_store().forget(index - 1);
    }
}
