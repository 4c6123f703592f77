//! The fixture of the loom tests: one space and the writer's state, without the engine's space directory and writer
//! mutex.

use cairn_engine_api::{Cursor, Direction, KeyRange, OpenSnapshots, SpaceId, SpaceOptions, Timestamp};

use crate::MEMTX_CODE;
use crate::art::{History, RetireList, WriteHandle};
use crate::blocks::Visibility;
use crate::cursor::SpaceCursor;
use crate::ledger::Ledger;
use crate::merge::merge_block;
use crate::space::Space;
use crate::sync::{Arc, Guard, pin};

/// The number of collections after which all unreachable memory is free.
const RECLAIMS: usize = 4;
/// The size of index blocks, which three keys split.
const BLOCK_KEYS: usize = 2;

/// A space and its writer's state.
pub(super) struct Stage {
    pub(super) space: Arc<Space>,
    ledger: Arc<Ledger>,
    retire_list: RetireList,
    history: History,
    /// Whether an old snapshot is open, so that superseded versions move to the history area.
    pub(super) has_old_snapshot: bool,
}

impl Stage {
    /// Creates a space with one row per key, written at timestamp 1.
    pub(super) fn with(keys: &[&[u8]]) -> Self {
        let ledger = Arc::new(Ledger::default());
        let id = SpaceId::new(MEMTX_CODE, 1);
        let space = Arc::new(Space::new(id, SpaceOptions::default(), BLOCK_KEYS, Arc::clone(&ledger)));
        let mut stage = Self {
            space,
            retire_list: RetireList::new(Arc::clone(&ledger)),
            history: History::new(Arc::clone(&ledger)),
            has_old_snapshot: false,
            ledger,
        };
        keys.iter().for_each(|key| stage.put(key, 1, 0));
        stage.reclaim();
        stage
    }

    /// Writes the value that [`row`] returns for `key` and `at`.
    pub(super) fn put(&mut self, key: &[u8], at: u64, watermark: u64) {
        let row = row(key, at);
        self.with_handle(|space, handle| space.tree.put(key, &row, Timestamp(at), Timestamp(watermark), handle));
    }

    /// Deletes a row, then sweeps with the watermark at the deletion, which removes the key from the tree.
    pub(super) fn remove(&mut self, key: &[u8], at: u64) {
        self.with_handle(|space, handle| {
            space.tree.delete(key, Timestamp(at), Timestamp(at), handle);
            space.tree.sweep(key, Timestamp(at), handle);
        });
    }

    /// Puts and deletes index entries with one-byte keys at timestamp 1.
    pub(super) fn write_entries(&mut self, put: &[u8], deleted: &[u8]) {
        for key in put.chunks(1) {
            self.with_handle(|space, handle| space.put(key, &[], Timestamp(1), Timestamp(1), handle));
        }
        for key in deleted.chunks(1) {
            self.with_handle(|space, handle| space.delete(key, Timestamp(1), Timestamp(1), handle));
        }
    }

    /// Marks index entries with one-byte keys as deleted in their blocks, at timestamp 2.
    pub(super) fn mark_deleted(&mut self, keys: &[u8]) {
        let keys: Vec<&[u8]> = keys.chunks(1).collect();
        self.with_handle(|space, handle| space.mark_deleted(&keys, Timestamp(2), &mut Vec::new(), handle, |_, _| {}));
    }

    /// Merges the tree's keys into the first block.
    pub(super) fn merge(&mut self) {
        self.with_handle(|space, handle| {
            let block = space.blocks.covering(&[], handle.guard);
            merge_block(space, &block, &[], 1, Visibility::from(Timestamp(1)), handle);
        });
    }

    /// Trims the versions of a key.
    pub(super) fn sweep(&mut self, key: &[u8], watermark: u64) {
        self.with_handle(|space, handle| space.tree.sweep(key, Timestamp(watermark), handle));
    }

    /// Prunes a key for snapshots at `points` and from `bound` on.
    pub(super) fn prune(&mut self, key: &[u8], points: &[u64], bound: u64) {
        let snapshots = OpenSnapshots::new(points.iter().copied().map(Timestamp).collect(), Timestamp(bound));
        self.with_handle(|space, handle| space.prune(key, Timestamp::ZERO, &snapshots, &mut 0, handle));
    }

    /// Deletes a row without collecting it.
    pub(super) fn delete(&mut self, key: &[u8], at: u64) {
        self.with_handle(|space, handle| space.delete(key, Timestamp(at), Timestamp::ZERO, handle));
    }

    /// Advances the epoch and frees retired memory that no reader can reference, as `Engine::collect` does.
    pub(super) fn reclaim(&mut self) {
        self.retire_list.empty(&pin());
        for _ in 0..3 {
            pin().flush();
        }
        self.retire_list.free_some(usize::MAX);
    }

    /// Frees the retired memory whose grace period has already ended.
    #[cfg(feature = "deliberate-bugs")]
    pub(super) fn free(&mut self) {
        self.retire_list.empty(&pin());
        self.retire_list.free_some(usize::MAX);
    }

    /// Ends the scenario after its readers have finished, and checks that all memory outside the tree is freed.
    pub(super) fn end(mut self) {
        for _ in 0..RECLAIMS {
            // A joined thread may still have to leave the epoch collector.
            loom::thread::yield_now();
            self.reclaim();
        }
        // Frees the last chunk of the history area.
        self.history = History::new(Arc::clone(&self.ledger));
        assert_eq!(self.ledger.used(), self.space.bytes(), "memory is lost, or counted wrong");
    }

    fn with_handle<T>(&mut self, change: impl FnOnce(&Space, &mut WriteHandle<'_>) -> T) {
        let guard = pin();
        let history = self.has_old_snapshot.then_some(&mut self.history);
        let mut handle =
            WriteHandle { guard: &guard, counts: &self.space.counts, retire_list: &mut self.retire_list, history };
        change(&self.space, &mut handle);
    }
}

/// Returns the row that the writer puts under `key` at `at`.
pub(super) fn row(key: &[u8], at: u64) -> Vec<u8> {
    [key, &[at as u8]].concat()
}

/// Performs a point read under a guard, as the engine does.
pub(super) fn get(space: &Space, key: &[u8], at: u64, guard: &Guard) -> Option<Vec<u8>> {
    space.get(key, Timestamp(at), guard).map(<[u8]>::to_vec)
}

/// Scans the whole space and returns the keys. Asserts that each row is the one written at `at`.
pub(super) fn scan(space: &Arc<Space>, at: u64, direction: Direction) -> Vec<Vec<u8>> {
    let mut cursor = SpaceCursor::new(Arc::clone(space), KeyRange::ALL, Timestamp(at), direction);
    let mut keys = Vec::new();
    while let Some(entry) = cursor.next().expect("memory does not fail") {
        assert_eq!(entry.value, row(entry.key, at), "{direction:?}");
        keys.push(entry.key.to_vec());
    }
    keys
}
