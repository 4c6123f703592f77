//! Merging: moving index entries from a space's tree into its blocks, one block per step.
//!
//! A *pass* visits all blocks of a space. It starts when the space has had as many writes as a sixteenth of its keys,
//! so a write pays for copying a constant number of keys. Work is counted in keys copied.

use std::collections::VecDeque;
use std::ops::Bound;

use cairn_engine_api::{Direction, OpenSnapshots, SpaceId, Timestamp};

use crate::art::{RetireList, VersionRef, WriteHandle};
use crate::blocks::{Block, Change, Visibility, fits_block};
use crate::directory::Directory;
use crate::space::Space;
use crate::sync::Guard;

/// The number of keys in a space for each write between two passes.
const KEYS_PER_WRITE: u64 = 16;
/// The work of examining a key of the tree and removing it.
const LEAF_WORK: usize = 12;
/// The work of finding a block and its keys in the tree.
const SEEK_WORK: usize = 48;
/// The work that each write contributes. It is twice what the write causes, so passes keep up without `collect`.
pub(crate) const WORK_PER_WRITE: usize = 2 * (KEYS_PER_WRITE as usize + LEAF_WORK);

/// The outcome of [`merge_block`].
pub(crate) struct Step<'g> {
    /// The key at which the next step starts, or `None` at the end of the space.
    next: Option<&'g [u8]>,
    pub(crate) work: usize,
    /// The number of keys that a higher watermark would make smaller.
    deferred: usize,
}

/// Merges a bounded number of the tree's keys, starting at `from`, into the block that covers it. Does nothing if there
/// are fewer than `changes_min`, counting the block's own garbage, and the block cannot be frozen.
pub(crate) fn merge_block<'g>(
    space: &Space,
    block: &Block<'g>,
    from: &[u8],
    changes_min: usize,
    visibility: Visibility<'_>,
    handle: &mut WriteHandle<'g>,
) -> Step<'g> {
    let Visibility { watermark, snapshots } = visibility;
    let mut step = Step { next: block.upper, work: SEEK_WORK, deferred: 0 };
    let mut walk = space.tree.walk(Bound::Included(from), Direction::Forward, handle.guard);
    let mut changes = Vec::new();
    for (seen, leaf) in std::iter::from_fn(|| walk.next()).take_while(|leaf| block.ends_after(leaf.key())).enumerate() {
        if seen == 2 * space.blocks.block_keys {
            step.next = Some(leaf.key());
            break;
        }
        step.work += LEAF_WORK;
        if fits_block(leaf.key(), leaf.row().unwrap_or_default()) {
            step.deferred += usize::from(leaf.at() > watermark);
            let is_unseen = snapshots.is_some_and(|snapshots| is_unseen(leaf, block, snapshots));
            changes.extend(if is_unseen { Some((leaf.key(), None)) } else { change_for(leaf, block, watermark) });
        }
    }
    let freezable_at = block.freezable_at();
    if freezable_at.is_some_and(|at| at > watermark) {
        step.deferred += block.len;
    }
    let garbage = block.deleted_keys().filter(|key| visibility.is_garbage(key)).count();
    step.deferred += block.deleted_len() - garbage;
    if changes.len() + garbage >= changes_min || freezable_at.is_some_and(|at| at <= watermark) {
        space.blocks.rewrite(block, &changes, visibility, handle);
        // Only now: a reader that misses a key in the tree must find the new block.
        changes.iter().for_each(|(key, _)| space.tree.remove(key, handle));
        step.work += block.len;
    }
    step
}

/// Returns the change to a block that replaces all of a key's versions in the tree, unless a snapshot needs two.
fn change_for<'g>(newest: VersionRef<'g>, block: &Block<'_>, watermark: Timestamp) -> Option<Change<'g>> {
    let is_first = || !newest.is_tombstone() && newest.older().is_none() && block.search(newest.key()).is_err();
    (newest.at() <= watermark || is_first()).then(|| (newest.key(), newest.row().map(|row| (newest.at(), row))))
}

/// Returns whether a key is deleted, and no snapshot lies between its oldest version and its deletion.
pub(crate) fn is_unseen(newest: VersionRef<'_>, block: &Block<'_>, snapshots: &OpenSnapshots) -> bool {
    let oldest = || match block.search(newest.key()) {
        Ok(position) => block.key(position).at,
        Err(_) => std::iter::successors(Some(newest), |version| version.older()).last().unwrap_or(newest).at(),
    };
    newest.is_tombstone() && newest.at() <= snapshots.bound() && !snapshots.can_see(oldest(), newest.at())
}

/// Returns the number of keys that justify a pass. A space with default blocks needs at least 1,024.
fn pass_keys_min(space: &Space) -> u64 {
    (space.counts.rows.get().max(space.blocks.block_keys.pow(2) as u64) / KEYS_PER_WRITE).max(1)
}

/// A pass over one space.
#[derive(Debug)]
struct Pass {
    space: SpaceId,
    from: Vec<u8>,
    deferred: usize,
}

/// The passes of all spaces.
#[derive(Debug, Default)]
pub(crate) struct MergeQueue {
    /// The first one is running.
    ready: VecDeque<Pass>,
    /// Spaces that need another pass when the watermark reaches a timestamp, in that order.
    waiting: VecDeque<(Timestamp, SpaceId)>,
    /// The work by which the last step exceeded its budget.
    debt: usize,
}

impl MergeQueue {
    /// Counts writes of index entries, and queues a pass if one is due.
    pub(crate) fn count_writes(&mut self, space: &Space, writes: usize) {
        space.unmerged.add(writes as u64);
        let (unmerged, least) = (space.unmerged.get(), pass_keys_min(space));
        if unmerged >= least && space.versions() >= least {
            space.unmerged.subtract(unmerged);
            self.push(space.id);
        }
    }

    fn push(&mut self, space: SpaceId) {
        if !self.ready.iter().any(|pass| pass.space == space && pass.from.is_empty()) {
            self.ready.push_back(Pass { space, from: Vec::new(), deferred: 0 });
        }
    }

    /// Returns whether a pass can run at `watermark`.
    pub(crate) fn has_work(&self, watermark: Timestamp) -> bool {
        !self.ready.is_empty() || self.waiting.front().is_some_and(|(at, _)| *at <= watermark)
    }

    /// Runs steps for about `budget` work. `newest` is the timestamp of the last batch.
    pub(crate) fn run(
        &mut self,
        budget: usize,
        (watermark, newest): (Timestamp, Timestamp),
        snapshots: Option<&OpenSnapshots>,
        directory: &Directory,
        retire_list: &mut RetireList,
        guard: &Guard,
    ) {
        if let Some((_, space)) = self.waiting.pop_front_if(|(at, _)| *at <= watermark) {
            self.push(space);
        }
        while self.debt < budget
            && let Some(mut pass) = self.ready.pop_front()
        {
            let Some(space) = directory.find(pass.space, guard) else { continue };
            let block = space.blocks.covering(&pass.from, guard);
            let mut handle = space.handle(retire_list, guard);
            let step = merge_block(space, &block, &pass.from, 1, Visibility { watermark, snapshots }, &mut handle);
            self.debt += step.work;
            pass.deferred += step.deferred;
            if let Some(next) = step.next {
                next.clone_into(&mut pass.from);
                self.ready.push_front(pass);
            } else if pass.deferred as u64 >= pass_keys_min(space) {
                self.waiting.retain(|(_, waiting)| *waiting != space.id);
                self.waiting.push_back((newest, space.id));
            }
        }
        self.debt = self.debt.saturating_sub(budget);
    }
}
