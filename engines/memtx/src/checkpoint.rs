//! Checkpoints. A background thread writes a snapshot to disk while batches continue to be applied.

use cairn_engine_api::{EngineError, Persisted};

use crate::checkpoint_file::CheckpointStore;
use crate::directory::Directory;
use crate::sync::{Mutex, lock};
use crate::writer::{Snapshot, Writer};

/// The engine's checkpoint files and the log position that the newest one covers.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    /// Held for the duration of a checkpoint.
    store: Mutex<CheckpointStore>,
    /// Locked only to copy the value, so that reading it never waits for a running checkpoint.
    done: Mutex<Done>,
}

#[derive(Clone, Copy, Debug)]
struct Done {
    persisted: Persisted,
    disk_bytes: u64,
}

impl Checkpoints {
    /// Initializes the state from the newest checkpoint in `store`.
    pub(crate) fn new(store: CheckpointStore) -> Self {
        let done = Mutex::new(Done::of(&store));
        Self { store: Mutex::new(store), done }
    }

    /// Returns the log position that the newest checkpoint covers.
    pub(crate) fn persisted(&self) -> Persisted {
        lock(&self.done).persisted
    }

    /// Returns the size of the newest checkpoint file.
    pub(crate) fn disk_bytes(&self) -> u64 {
        lock(&self.done).disk_bytes
    }

    /// Checkpoints everything applied, unless the newest checkpoint already covers that and `upto`.
    pub(crate) fn run(
        &self,
        upto: Persisted,
        writer: &Mutex<Writer>,
        directory: &Directory,
        progress: &dyn Fn(u64),
    ) -> Result<Persisted, EngineError> {
        let mut store = lock(&self.store);
        let pinned = PinnedSnapshot::take(writer, directory);
        // The records between the last applied batch and `upto` belong to other engines.
        let applied = pinned.snapshot.applied;
        let covered = if upto.index > applied.index { upto } else { applied };
        if covered.index <= store.newest().index {
            return Ok(store.newest());
        }
        let horizon = pinned.snapshot.horizon;
        let is_unchanged = applied.index <= store.newest().index && horizon.is_some() == store.has_history();
        let written = match is_unchanged.then(|| store.extend_cover(covered)) {
            Some(Ok(true)) => Ok(()),
            Some(Err(error)) => Err(error),
            Some(Ok(false)) | None => store.write(covered, applied.at, horizon, &pinned.snapshot.spaces, progress),
        };
        *lock(&self.done) = Done::of(&store);
        written.map(|()| covered)
    }
}

impl Done {
    fn of(store: &CheckpointStore) -> Self {
        Self { persisted: store.newest(), disk_bytes: store.bytes() }
    }
}

/// A snapshot whose versions are protected from garbage collection until this guard is dropped, including on an error
/// or a panic.
struct PinnedSnapshot<'a> {
    writer: &'a Mutex<Writer>,
    snapshot: Snapshot,
}

impl<'a> PinnedSnapshot<'a> {
    fn take(writer: &'a Mutex<Writer>, directory: &Directory) -> Self {
        let snapshot = lock(writer).begin_checkpoint(directory);
        Self { writer, snapshot }
    }
}

impl Drop for PinnedSnapshot<'_> {
    fn drop(&mut self) {
        lock(self.writer).end_checkpoint();
    }
}
