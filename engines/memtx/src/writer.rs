//! The writer: applies batches and collects garbage.

use std::ops::Bound;

use cairn_base::fault;
use cairn_engine_api::{Direction, EngineError, KeyRange, Op, OpenSnapshots, Persisted, SpaceId, Stamp, Timestamp};
use smallvec::SmallVec;

use crate::art::{Garbage, History, LENGTH_MAX, RetireList, WriteHandle};
use crate::blocks::{KeyAndRow, are_many_rows, fits_block};
use crate::checkpoint_file::{HistoryFile, Loaded, PastRow, Versions, Windows};
use crate::cursor::SpaceCursor;
use crate::dead_ranges::DeadRange;
use crate::directory::Directory;
use crate::dropped_spaces::DroppedSpaces;
use crate::ledger::Ledger;
use crate::merge::{MergeQueue, WORK_PER_WRITE};
use crate::prune::Pruner;
use crate::recent_batches::RecentBatches;
use crate::retention::Retention;
use crate::space::Space;
use crate::sweep::DirtyQueue;
use crate::sync::{Arc, Guard, pin};

/// The number of operations applied per epoch pin, so that a huge batch does not delay memory reclamation.
const OPS_PER_PIN: usize = 256;
/// The maximum number of keys that one call of [`Writer::collect`] sweeps.
const SWEEP_KEYS_MAX: usize = 2048;
/// Keys swept per applied operation. It exceeds the garbage that one operation creates, so garbage stays bounded
/// however rarely `collect` is called. These keys were written recently and are still in the CPU cache.
const SWEEP_KEYS_PER_OP: usize = 2;
/// The maximum number of allocations of dropped spaces that one call of [`Writer::collect`] frees.
const DROP_STEPS_MAX: usize = 8192;
/// Maximum number of retired allocations that one call of [`Writer::collect`] frees.
const FREE_STEPS_MAX: usize = 8192;
/// The number of retired allocations that each batch frees, plus two per operation, so that freeing keeps up without
/// `collect`.
const FREE_STEPS_PER_BATCH: usize = 64;
/// The further allocations freed per index entry written, because merging retires a leaf and copies of its nodes.
const FREE_STEPS_PER_INDEX_WRITE: usize = 6;
/// The maximum work of merging, in keys copied, for the sweep and for the passes in one call of [`Writer::collect`].
const MERGE_WORK_MAX: usize = 16_384;
/// Deletes in blocks count as this fraction of a write for merge passes, because the sweep removes most of them.
const MARKS_PER_INDEX_WRITE: usize = 4;
/// The number of cursor rounds after which the writer gives up proving that a range is dead.
const DEAD_RANGE_ROUNDS_MAX: usize = 12;

/// The state of the single writer. It is protected by a mutex that only `apply`, `collect` and checkpoints take.
#[derive(Debug)]
pub(crate) struct Writer {
    /// The last batch applied.
    applied: Persisted,
    /// The snapshot timestamp of a running checkpoint, whose versions must be retained.
    checkpoint_at: Option<Timestamp>,
    dirty: DirtyQueue,
    pruner: Pruner,
    /// The open snapshots, while an old one makes the current batch or collection prune.
    snapshots: Option<OpenSnapshots>,
    merges: MergeQueue,
    /// The number of index entries written that have not contributed to merging yet.
    index_writes: usize,
    /// Holds a block while its keys are marked as deleted.
    block_buffer: Vec<u8>,
    /// The maximum number of keys in an index block.
    block_keys: usize,
    dropped_spaces: DroppedSpaces,
    retire_list: RetireList,
    history: History,
    recent_batches: RecentBatches,
    /// The mapped windows of the loaded checkpoint.
    windows: Option<Windows>,
    ledger: Arc<Ledger>,
    /// The history horizon, which the engine shares.
    pub(crate) retention: std::sync::Arc<Retention>,
}

/// The snapshot that a checkpoint writes.
pub(crate) struct Snapshot {
    /// The last batch that the snapshot includes.
    pub(crate) applied: Persisted,
    /// The start of the history that it includes, if any.
    pub(crate) horizon: Option<Timestamp>,
    /// The spaces, sorted by id.
    pub(crate) spaces: Vec<Arc<Space>>,
}

/// An index entry that was inserted after the history horizon and has no other version.
struct Inserted {
    space: SpaceId,
    key: Vec<u8>,
    at: Timestamp,
}

impl Writer {
    /// Creates a writer with no applied batches.
    pub(crate) fn new(block_keys: usize, ledger: Arc<Ledger>) -> Self {
        Self {
            applied: Persisted::default(),
            checkpoint_at: None,
            dirty: DirtyQueue::new(Arc::clone(&ledger)),
            pruner: Pruner::default(),
            snapshots: None,
            merges: MergeQueue::default(),
            index_writes: 0,
            block_buffer: Vec::new(),
            block_keys,
            dropped_spaces: DroppedSpaces::default(),
            retire_list: RetireList::new(Arc::clone(&ledger)),
            history: History::new(Arc::clone(&ledger)),
            recent_batches: RecentBatches::default(),
            windows: None,
            ledger,
            retention: std::sync::Arc::new(Retention::new()),
        }
    }

    /// Installs the contents of a loaded checkpoint. Called once, before any other method. Returns the oldest
    /// readable timestamp.
    pub(crate) fn start_from(&mut self, loaded: Loaded, directory: &Directory) -> Result<Timestamp, EngineError> {
        for space in loaded.spaces {
            self.publish(space, directory);
        }
        self.applied = loaded.covered;
        self.windows = loaded.windows;
        let Some((file, horizon)) = loaded.history else { return Ok(loaded.covered.at) };
        self.restore_history(&file, horizon, directory).ok_or_else(|| {
            let remedy = "Remove it to start with all current rows and without the history";
            EngineError::Corrupt(format!("memtx's *.history file does not match its checkpoint. {remedy}"))
        })?;
        Ok(horizon)
    }

    /// Replaces the loaded row of each key that changed after `horizon` with its versions.
    fn restore_history(&mut self, file: &HistoryFile, horizon: Timestamp, directory: &Directory) -> Option<()> {
        // Consecutive keys in the blocks of one space that lack only their timestamps.
        let mut inserted: Vec<Inserted> = Vec::new();
        file.read(|id: SpaceId, key: &[u8], versions: &Versions<'_>| {
            let guard = pin();
            let space = directory.find(id, &guard)?;
            let follows = inserted.last().is_none_or(|last| last.space == id && last.key.as_slice() < key);
            if !follows || inserted.len() == OPS_PER_PIN {
                self.restore_timestamps(&std::mem::take(&mut inserted), horizon, directory, &guard);
            }
            match versions {
                [(at, PastRow::InCheckpoint)] if space.blocks.find(key, &guard).is_some() => {
                    self.retention.count(key, 0);
                    inserted.push(Inserted { space: id, key: key.to_vec(), at: *at });
                }
                _ => self.restore_versions(space, key, versions, horizon, &guard)?,
            }
            self.retire_list.empty_when_full(&guard);
            drop(guard);
            self.retire_list.free_some(FREE_STEPS_PER_BATCH);
            Some(())
        })?;
        self.restore_timestamps(&inserted, horizon, directory, &pin());
        self.index_writes = 0;
        Some(())
    }

    fn restore_timestamps(&mut self, keys: &[Inserted], horizon: Timestamp, directory: &Directory, guard: &Guard) {
        let Some(space) = keys.first().and_then(|first| directory.find(first.space, guard)) else { return };
        let changes: Vec<_> = keys
            .iter()
            .map(|Inserted { key, at, .. }| {
                (key.as_slice(), space.blocks.find(key, guard).map(|found| (*at, found.row)))
            })
            .collect();
        space.blocks.apply(&changes, horizon, &mut space.handle(&mut self.retire_list, guard));
        self.count_index_writes(space, keys.len());
    }

    fn restore_versions(
        &mut self,
        space: &Space,
        key: &[u8],
        versions: &Versions<'_>,
        horizon: Timestamp,
        guard: &Guard,
    ) -> Option<()> {
        let newest = space.get(key, Timestamp::MAX, guard);
        let mut handle = space.handle(&mut self.retire_list, guard);
        space.delete(key, horizon, horizon, &mut handle);
        space.sweep(key, horizon, &mut 0, &mut handle);
        for (at, row) in versions {
            let row = match row {
                PastRow::Deleted => None,
                PastRow::Stored(row) => Some(*row),
                PastRow::InCheckpoint => Some(newest?),
            };
            self.count_history(space, key, guard);
            self.write(space, key, row, *at, horizon, guard);
        }
        Some(())
    }

    /// Counts the history that a write of `key` creates.
    fn count_history(&self, space: &Space, key: &[u8], guard: &Guard) {
        self.retention.count(key, space.get(key, Timestamp::MAX, guard).map_or(0, <[u8]>::len));
    }

    /// Counts the history that some operations create, before they are applied.
    #[cold]
    fn count_batch(&self, ops: &[Op<'_>], directory: &Directory, guard: &Guard) {
        for op in ops {
            if let Op::Put { space, key, .. } | Op::Delete { space, key } = *op {
                match directory.find(space, guard) {
                    Some(space) => self.count_history(space, key, guard),
                    None => self.retention.count(key, 0),
                }
            }
        }
    }

    /// Starts a checkpoint of everything applied, and protects its versions until [`Self::end_checkpoint`].
    pub(crate) fn begin_checkpoint(&mut self, directory: &Directory) -> Snapshot {
        debug_assert!(self.checkpoint_at.is_none(), "checkpoints run one after the other");
        let horizon = self.retention.horizon().map(|horizon| horizon.min(self.applied.at));
        self.checkpoint_at = Some(horizon.unwrap_or(self.applied.at));
        Snapshot { applied: self.applied, horizon, spaces: directory.share_all(&pin()) }
    }

    /// Releases the checkpoint's snapshot.
    pub(crate) fn end_checkpoint(&mut self) {
        self.checkpoint_at = None;
    }

    /// Applies or rejects a batch atomically. Skips a batch that was already applied.
    pub(crate) fn apply(&mut self, ops: &[Op<'_>], stamp: Stamp, directory: &Directory) -> Result<(), EngineError> {
        if stamp.index <= self.applied.index {
            return Ok(());
        }
        let mut guard = pin();
        check(ops, directory, &guard)?;
        let watermark = self.watermark(stamp.watermark);
        self.update_snapshots(watermark);
        let batch_ops = ops.len() as u64;
        for ops in ops.chunks(OPS_PER_PIN) {
            if self.retention.horizon().is_some() {
                self.count_batch(ops, directory, &guard);
            }
            if 2 * ops.len() < self.block_keys {
                ops.iter().for_each(|op| self.perform(op, stamp.at, watermark, directory, &guard));
            } else {
                self.perform_many(ops, batch_ops, stamp.at, watermark, directory, &guard);
            }
            self.sweep(SWEEP_KEYS_PER_OP * ops.len(), usize::MAX, watermark, directory, &guard);
            if self.snapshots.is_some() {
                self.prune(Pruner::budget(ops), watermark, directory, &guard);
            }
            let index_writes = std::mem::take(&mut self.index_writes);
            if index_writes > 0 {
                let (budget, snapshots) = (index_writes * WORK_PER_WRITE, self.snapshots.as_ref());
                self.merges.run(budget, (watermark, stamp.at), snapshots, directory, &mut self.retire_list, &guard);
            }
            self.retire_list.empty_when_full(&guard);
            guard.repin();
            self.retire_list
                .free_some(FREE_STEPS_PER_BATCH + 2 * ops.len() + FREE_STEPS_PER_INDEX_WRITE * index_writes);
        }
        drop(guard);
        if ops.len() > self.block_keys {
            self.record_dead_ranges(ops, stamp.at, directory);
        }
        self.applied = Persisted { index: stamp.index, at: stamp.at };
        self.recent_batches.applied(stamp.at);
        Ok(())
    }

    /// Runs one bounded step of garbage collection: sweeps keys, merges index entries, and frees retired memory and
    /// dropped spaces. Returns whether more work remains at this watermark.
    pub(crate) fn collect(&mut self, watermark: Timestamp, directory: &Directory) -> bool {
        let watermark = self.watermark(watermark);
        let guard = pin();
        self.sweep(SWEEP_KEYS_MAX, MERGE_WORK_MAX, watermark, directory, &guard);
        self.update_snapshots(watermark);
        self.prune(SWEEP_KEYS_MAX, watermark, directory, &guard);
        let snapshots = self.snapshots.as_ref();
        self.merges.run(
            MERGE_WORK_MAX,
            (watermark, self.applied.at),
            snapshots,
            directory,
            &mut self.retire_list,
            &guard,
        );
        let evacuated = self.evacuate(directory, &guard);
        self.retire_list.empty(&guard);
        drop(guard);
        let_epoch_pass();
        let freed = self.retire_list.free_some(FREE_STEPS_MAX);
        let freed_spaces = self.dropped_spaces.free_some(DROP_STEPS_MAX);
        let is_queued = self.dirty.first_ready(watermark).is_some() || self.merges.has_work(watermark);
        freed || freed_spaces || evacuated || is_queued
    }

    /// Cleans up to `keys_max` keys that are collectible at `watermark`, with about `work_max` work of merging.
    fn sweep(&mut self, keys_max: usize, work_max: usize, watermark: Timestamp, directory: &Directory, guard: &Guard) {
        let mut work = 0;
        for _ in 0..keys_max {
            let Some(dirty) = self.dirty.first_ready(watermark).filter(|_| work < work_max) else { break };
            let left = directory.find(dirty.space, guard).and_then(|space| {
                space.sweep(dirty.key, watermark, &mut work, &mut space.handle(&mut self.retire_list, guard))
            });
            match left {
                Some(ready_at) => self.dirty.put_off(ready_at),
                None => self.dirty.pass(),
            }
        }
    }

    /// Decides whether the next batch or collection prunes.
    #[inline]
    fn update_snapshots(&mut self, watermark: Timestamp) {
        if let Some(snapshots) = self.retention.take_offer() {
            self.pruner.restart(snapshots, &self.dirty);
        }
        // A checkpoint and its history read timestamps that the list does not know.
        self.snapshots = self.pruner.snapshots(watermark, self.checkpoint_at.unwrap_or(Timestamp::MAX));
    }

    fn prune(&mut self, keys_max: usize, watermark: Timestamp, directory: &Directory, guard: &Guard) {
        if let Some(snapshots) = &self.snapshots {
            self.pruner.run(keys_max, (watermark, snapshots), &mut self.dirty, directory, &mut self.retire_list, guard);
        }
    }

    /// Returns whether the newest version of `key` will outlive a write by long. Only such versions go to the history
    /// area, where one survivor retains its whole chunk.
    #[inline]
    fn stays_long(&self, space: &Space, key: &[u8], watermark: Timestamp, guard: &Guard) -> bool {
        let is_seen = |oldest| space.tree.find(key, guard).is_some_and(|newest| newest.at() <= oldest);
        self.recent_batches.has_old_snapshot(watermark)
            && (self.retention.horizon().is_some()
                || self.snapshots.as_ref().and_then(OpenSnapshots::oldest_point).is_none_or(is_seen))
    }

    /// Moves the rows out of one window that is half empty. Returns whether there was one.
    fn evacuate(&mut self, directory: &Directory, guard: &Guard) -> bool {
        let Some(sparse) = self.windows.as_mut().and_then(Windows::next_sparse) else { return false };
        if let Some(space) = directory.find(sparse.space, guard) {
            let mut handle = space.handle(&mut self.retire_list, guard);
            sparse.keys().for_each(|(key, place)| space.tree.relocate(key, place, &mut handle));
        }
        true
    }

    /// Returns the watermark that protects both the caller's snapshots and a running checkpoint.
    fn watermark(&self, callers: Timestamp) -> Timestamp {
        if fault!(CollectTooMuch) {
            return self.applied.at;
        }
        self.checkpoint_at.map_or(callers, |checkpoint| checkpoint.min(callers))
    }

    /// Applies some of the `batch_ops` validated operations of a batch. Long ascending runs go directly into blocks.
    fn perform_many(
        &mut self,
        ops: &[Op<'_>],
        batch_ops: u64,
        at: Timestamp,
        watermark: Timestamp,
        directory: &Directory,
        guard: &Guard,
    ) {
        for run in ops.chunk_by(|a, b| ascend(a, b, |op| Some(block_entry(op)?.0)) || ascend(a, b, deleted_key)) {
            if let Op::Delete { space, .. } = run[0] {
                let keys: SmallVec<[&[u8]; 16]> = run.iter().filter_map(deleted_key).collect();
                self.delete(checked_space(space, directory, guard), &keys, at, watermark, guard);
                continue;
            }
            if 2 * run.len() < self.block_keys || block_entry(&run[0]).is_none() {
                run.iter().for_each(|op| self.perform(op, at, watermark, directory, guard));
                continue;
            }
            let space = checked_space(run[0].space(), directory, guard);
            let mut entries: Vec<_> = run.iter().filter_map(block_entry).collect();
            if are_many_rows(space.counts.rows.get() + batch_ops, self.block_keys)
                || entries.iter().all(|(_, row)| row.is_empty())
            {
                entries = space.bulk_insert(&entries, at, watermark, &mut space.handle(&mut self.retire_list, guard));
                self.count_index_writes(space, run.len() - entries.len());
            }
            entries.into_iter().for_each(|(key, row)| self.write(space, key, Some(row), at, watermark, guard));
        }
    }

    /// Records the ranges that long runs of ascending deletes in an applied batch have emptied.
    fn record_dead_ranges(&mut self, ops: &[Op<'_>], at: Timestamp, directory: &Directory) {
        let stride = self.block_keys;
        for run in ops.chunk_by(|a, b| ascend(a, b, deleted_key)).filter(|run| run.len() > stride) {
            let Some(space) = directory.share(run[0].space(), &pin()) else { continue };
            let keys: Vec<_> = run.iter().step_by(stride).chain(run.last()).filter_map(deleted_key).collect();
            for (&first, &last) in keys.iter().zip(&keys[1..]).filter(|(first, last)| first < last) {
                let (guard, range) = (pin(), KeyRange { start: Bound::Included(first), end: Bound::Included(last) });
                let cursor = SpaceCursor::new(Arc::clone(&space), range, at, Direction::Forward);
                if cursor.proves_empty(DEAD_RANGE_ROUNDS_MAX, &guard) {
                    let mut handle = space.handle(&mut self.retire_list, &guard);
                    self.dirty.push(at, space.id, space.dead_ranges.add(DeadRange { first, last, at }, &mut handle));
                }
            }
        }
    }

    /// Applies one operation that [`check`] has validated.
    fn perform(&mut self, op: &Op<'_>, at: Timestamp, watermark: Timestamp, directory: &Directory, guard: &Guard) {
        match *op {
            Op::CreateSpace { space, ref options } => {
                if directory.find(space, guard).is_none() {
                    let fresh = Space::new(space, options.clone(), self.block_keys, Arc::clone(&self.ledger));
                    self.publish(Arc::new(fresh), directory);
                }
            }
            Op::DropSpace { space } => {
                if let Some(shared) = directory.share(space, guard) {
                    directory.remove(space, guard);
                    self.dropped_spaces.push(shared);
                }
            }
            Op::Put { space, key, value } => {
                self.write(checked_space(space, directory, guard), key, Some(value), at, watermark, guard);
            }
            Op::Delete { space, key } => {
                self.delete(checked_space(space, directory, guard), &[key], at, watermark, guard);
            }
        }
    }

    /// Deletes strictly ascending keys.
    fn delete(&mut self, space: &Space, keys: &[&[u8]], at: Timestamp, watermark: Timestamp, guard: &Guard) {
        if space.blocks.is_empty(guard) {
            return keys.iter().for_each(|key| self.write(space, key, None, at, watermark, guard));
        }
        let mut in_tree = SmallVec::<[&[u8]; 16]>::new();
        let mut handle = space.handle(&mut self.retire_list, guard);
        space.mark_deleted(keys, at, &mut self.block_buffer, &mut handle, |key, is_in_tree| match is_in_tree {
            true => in_tree.push(key),
            false => self.dirty.push(at, space.id, key),
        });
        self.count_index_writes(space, (keys.len() - in_tree.len()).div_ceil(MARKS_PER_INDEX_WRITE));
        in_tree.into_iter().for_each(|key| self.write(space, key, None, at, watermark, guard));
    }

    fn publish(&mut self, space: Arc<Space>, directory: &Directory) {
        if directory.insert(space) {
            self.ledger.take(Directory::PAGE_BYTES);
        }
    }

    fn write(
        &mut self,
        space: &Space,
        key: &[u8],
        row: Option<&[u8]>,
        at: Timestamp,
        watermark: Timestamp,
        guard: &Guard,
    ) {
        let history = self.stays_long(space, key, watermark, guard).then_some(&mut self.history);
        let mut handle = WriteHandle { guard, counts: &space.counts, retire_list: &mut self.retire_list, history };
        let garbage = match row {
            Some(row) => space.put(key, row, at, watermark, &mut handle),
            None => space.delete(key, at, watermark, &mut handle),
        };
        if garbage == Garbage::New {
            self.dirty.push(at, space.id, key);
        }
        let may_merge = row.is_some_and(<[u8]>::is_empty) || !space.blocks.is_empty(guard);
        if may_merge && row.is_none_or(|row| fits_block(key, row)) {
            self.count_index_writes(space, 1);
        }
    }

    fn count_index_writes(&mut self, space: &Space, writes: usize) {
        self.index_writes += writes;
        self.merges.count_writes(space, writes);
    }
}

fn checked_space<'g>(id: SpaceId, directory: &Directory, guard: &'g Guard) -> &'g Space {
    directory.find(id, guard).expect("the batch was checked before its first operation")
}

/// Returns the key and row of a put that a block can store.
fn block_entry<'a>(op: &Op<'a>) -> Option<KeyAndRow<'a>> {
    match *op {
        Op::Put { key, value, .. } if fits_block(key, value) => Some((key, value)),
        _ => None,
    }
}

/// Returns the key of a delete.
fn deleted_key<'a>(op: &Op<'a>) -> Option<&'a [u8]> {
    if let Op::Delete { key, .. } = *op { Some(key) } else { None }
}

/// Returns whether `key` accepts both operations, and they write ascending keys of one space.
fn ascend<'a>(a: &Op<'a>, b: &Op<'a>, key: impl Fn(&Op<'a>) -> Option<&'a [u8]>) -> bool {
    key(a).zip(key(b)).is_some_and(|(low, high)| a.space() == b.space() && low < high)
}

/// Checks that every operation of the batch can be applied.
fn check(ops: &[Op<'_>], directory: &Directory, guard: &Guard) -> Result<(), EngineError> {
    // The spaces that this batch creates (true) or drops (false), in order.
    let mut changed: Vec<(SpaceId, bool)> = Vec::new();
    for op in ops {
        let (id, bytes) = match *op {
            Op::CreateSpace { space, .. } => {
                changed.push((space, true));
                continue;
            }
            Op::DropSpace { space } => {
                changed.push((space, false));
                continue;
            }
            Op::Put { space, key, value } => (space, key.len().max(value.len())),
            Op::Delete { space, key } => (space, key.len()),
        };
        let change = changed.iter().rev().find(|(space, _)| *space == id);
        if !change.map_or_else(|| directory.find(id, guard).is_some(), |(_, exists)| *exists) {
            return Err(EngineError::NoSuchSpace(id));
        }
        if bytes > LENGTH_MAX {
            let message = format!("a key or row of {bytes} bytes is above the limit of {LENGTH_MAX}");
            return Err(EngineError::Library { context: "apply batch".into(), message });
        }
    }
    Ok(())
}

/// Advances the epoch as far as readers allow, so that retired memory can be freed now.
fn let_epoch_pass() {
    // A deferred function runs two epochs later, and each flush advances the epoch by at most one.
    for _ in 0..3 {
        pin().flush();
    }
}
