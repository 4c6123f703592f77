//! The [`Engine`] implementation: applying batches, garbage collection and checkpoints.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_engine_api::{
    Capabilities, Cursor, Direction, Engine, EngineCode, EngineError, EngineStats, KeyRange, Op, Persisted, SpaceId,
    SpaceOptions, Stamp, Timestamp,
};
use congee::epoch::{Guard, pin};

use crate::checkpoint;
use crate::cursor::Scan;
use crate::index::Index;
use crate::row::Key;
use crate::space::Space;

/// The code of congee in every [`SpaceId`].
pub const CONGEE_CODE: EngineCode = EngineCode(5);

/// Maximum number of keys that one call of `collect` prunes.
const COLLECT_KEYS: usize = 1_024;
/// Maximum number of chunks of a dropped space that one call of `collect` frees.
const COLLECT_CHUNKS: usize = 16;

/// An in-memory engine over congee. See the crate documentation.
pub struct Congee {
    spaces: Index<Space>,
    /// Locked by `apply` and `collect`, and briefly at the start and end of a checkpoint. Readers never lock it.
    writer: Mutex<Writer>,
    /// The log position of the checkpoint file.
    persisted: Mutex<Persisted>,
    /// Locked for the duration of a checkpoint.
    directory: Mutex<PathBuf>,
}

#[derive(Default)]
struct Writer {
    applied: Persisted,
    /// Keys with a superseded version, ordered by the timestamp of the superseding write.
    garbage: VecDeque<(Timestamp, SpaceId, Key)>,
    /// Dropped spaces that `collect` has not freed yet.
    dropped: Vec<Arc<Space>>,
    /// The snapshot that a running checkpoint reads. Garbage collection must not pass it.
    checkpoint_at: Option<Timestamp>,
}

impl Congee {
    /// Opens the engine and loads the checkpoint in `directory`, if any. Creates the directory if it is missing.
    pub fn open(directory: &Path) -> Result<Self, EngineError> {
        std::fs::create_dir_all(directory)
            .map_err(|source| EngineError::io(format!("could not create directory {}", directory.display()), source))?;
        let (persisted, loaded) = checkpoint::load(directory)?;
        let spaces = Index::new();
        for (id, space) in loaded {
            spaces.insert(id.0.into(), space, &pin());
        }
        Ok(Self {
            spaces,
            writer: Mutex::new(Writer { applied: persisted, ..Writer::default() }),
            persisted: Mutex::new(persisted),
            directory: Mutex::new(directory.to_owned()),
        })
    }

    fn space<'a>(&'a self, id: SpaceId, guard: &'a Guard) -> Result<&'a Space, EngineError> {
        self.spaces.get(id.0.into(), guard).ok_or(EngineError::NoSuchSpace(id))
    }

    fn all_spaces(&self) -> impl Iterator<Item = (SpaceId, Arc<Space>)> {
        self.spaces.iter().map(|(id, space)| (SpaceId(id as u32), space))
    }

    /// Checks that every write of a batch goes to an existing space, so that a rejected batch changes nothing.
    fn check_spaces(&self, ops: &[Op<'_>]) -> Result<(), EngineError> {
        let guard = pin();
        let mut exists = HashMap::new();
        for op in ops {
            match op {
                Op::CreateSpace { space, .. } => _ = exists.insert(*space, true),
                Op::DropSpace { space } => _ = exists.insert(*space, false),
                Op::Put { space, .. } | Op::Delete { space, .. } => {
                    if !exists.get(space).copied().unwrap_or_else(|| self.space(*space, &guard).is_ok()) {
                        return Err(EngineError::NoSuchSpace(*space));
                    }
                }
            }
        }
        Ok(())
    }

    fn apply_op(&self, writer: &mut Writer, op: &Op<'_>, at: Timestamp) -> Result<(), EngineError> {
        let guard = pin();
        let id = op.space();
        let (key, value) = match *op {
            Op::Put { key, value, .. } => (key, Some(value)),
            Op::Delete { key, .. } => (key, None),
            Op::CreateSpace { .. } => {
                if self.space(id, &guard).is_err() {
                    self.spaces.insert(id.0.into(), Arc::new(Space::new()), &guard);
                }
                return Ok(());
            }
            Op::DropSpace { .. } => {
                writer.dropped.extend(self.spaces.get_owned(id.0.into()));
                self.spaces.remove(id.0.into(), &guard);
                return Ok(());
            }
        };
        if self.space(id, &guard)?.write(key, value, at, &guard) {
            writer.garbage.push_back((at, id, Key::from_slice(key)));
        }
        Ok(())
    }

    /// Prunes up to `limit` queued keys. Returns whether more could be pruned now.
    fn prune(&self, writer: &mut Writer, watermark: Timestamp, limit: usize) -> bool {
        let watermark = writer.checkpoint_at.map_or(watermark, |at| at.min(watermark));
        for _ in 0..limit {
            let Some((at, id, key)) = writer.garbage.pop_front_if(|(at, ..)| *at <= watermark) else { return false };
            let guard = pin();
            if let Ok(space) = self.space(id, &guard) {
                space.prune(&key, at, watermark, &guard);
            }
        }
        writer.garbage.front().is_some_and(|(at, ..)| *at <= watermark)
    }
}

impl Writer {
    /// Frees part of one dropped space that no reader or checkpoint references. Returns whether it found such a space.
    fn free_dropped(&mut self) -> bool {
        if self.dropped.is_empty() {
            return false;
        }
        // Advances the epoch, which releases the reference that the map of spaces held.
        pin().flush();
        let Some(slot) = self.dropped.iter().position(|space| Arc::strong_count(space) == 1) else { return false };
        if !(0..COLLECT_CHUNKS).all(|_| self.dropped[slot].clear_some(&pin())) {
            self.dropped.swap_remove(slot);
        }
        true
    }
}

impl Engine for Congee {
    fn validate(&self, options: &SpaceOptions) -> Result<(), EngineError> {
        match options.settings.first() {
            None => Ok(()),
            Some((name, _)) => Err(EngineError::BadOption(format!("unrecognized parameter \"{name}\""))),
        }
    }

    fn apply(&self, ops: &[Op<'_>], stamp: Stamp) -> Result<(), EngineError> {
        let mut writer = lock(&self.writer);
        if stamp.index <= writer.applied.index {
            return Ok(());
        }
        self.check_spaces(ops)?;
        ops.iter().try_for_each(|op| self.apply_op(&mut writer, op, stamp.at))?;
        writer.applied = Persisted { index: stamp.index, at: stamp.at };
        // Each batch prunes as many keys as it can queue, so that garbage does not depend on calls of `collect`.
        self.prune(&mut writer, stamp.watermark, ops.len());
        Ok(())
    }

    fn get(&self, space: SpaceId, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        let guard = pin();
        let row = self.space(space, &guard)?.find(key, &guard);
        let Some((_, value)) = row.and_then(|row| row.visible(at)) else { return Ok(false) };
        out.extend_from_slice(value);
        Ok(true)
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        let space = self.spaces.get_owned(space.0.into()).ok_or(EngineError::NoSuchSpace(space))?;
        Ok(Box::new(Scan::new(space, range, at, direction)))
    }

    fn persisted(&self) -> Persisted {
        *lock(&self.persisted)
    }

    fn checkpoint(&self, upto: Persisted, progress: &dyn Fn(u64)) -> Result<Persisted, EngineError> {
        let directory = lock(&self.directory);
        let persisted = self.persisted();
        let mut writer = lock(&self.writer);
        let at = writer.applied.at;
        let position = if writer.applied.index < upto.index { upto } else { writer.applied };
        if position.index <= persisted.index {
            return Ok(persisted);
        }
        let spaces: Vec<_> = self.all_spaces().collect();
        writer.checkpoint_at = Some(at);
        drop(writer);

        let saved = checkpoint::save(&directory, position, &spaces, at, progress);
        lock(&self.writer).checkpoint_at = None;
        saved?;
        *lock(&self.persisted) = position;
        Ok(position)
    }

    fn collect(&self, watermark: Timestamp) -> Result<bool, EngineError> {
        let mut writer = lock(&self.writer);
        Ok(self.prune(&mut writer, watermark, COLLECT_KEYS) || writer.free_dropped())
    }

    fn stats(&self, space: Option<SpaceId>) -> EngineStats {
        let mut total = EngineStats::default();
        match space {
            Some(id) => self.space(id, &pin()).into_iter().for_each(|space| space.add_stats(&mut total)),
            None => self.all_spaces().for_each(|(_, space)| space.add_stats(&mut total)),
        }
        total
    }

    fn spaces(&self) -> Option<Vec<(SpaceId, SpaceOptions)>> {
        Some(self.all_spaces().map(|(id, _)| (id, SpaceOptions::default())).collect())
    }

    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities::default()
    }
}

impl fmt::Debug for Congee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Congee").field("persisted", &self.persisted()).finish_non_exhaustive()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
