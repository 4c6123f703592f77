//! The [`Engine`] implementation.

use std::path::PathBuf;

use cairn_base::seam::Disk;
use cairn_engine_api::{
    Admission, Admit, Capabilities, Cursor, Direction, Engine, EngineCode, EngineError, EngineStats, KeyRange, Op,
    OpenSnapshots, Persisted, SpaceId, SpaceOptions, Stamp, Timestamp,
};

use crate::blocks::BLOCK_KEYS;
use crate::checkpoint::Checkpoints;
use crate::checkpoint_file::{CheckpointStore, visit_changes};
use crate::config::MemtxConfig;
use crate::cursor::SpaceCursor;
use crate::directory::Directory;
use crate::ledger::Ledger;
use crate::retention::Retention;
use crate::space::Space;
use crate::sync::{Arc, Mutex, lock, pin};
use crate::writer::Writer;

/// The engine code of memtx, which is part of each of its [`SpaceId`]s.
pub const MEMTX_CODE: EngineCode = EngineCode(1);

/// A space of this size is likely to be in the CPU's caches, so prefetching would only repeat its lookups.
const CACHED_BYTES: u64 = 2 << 20;

/// The in-memory engine. See the crate documentation.
pub struct Memtx {
    config: MemtxConfig,
    directory: Directory,
    ledger: Arc<Ledger>,
    /// The writer's state, locked by `apply`, `collect` and the start and end of a checkpoint. Readers never lock it.
    writer: Mutex<Writer>,
    /// The checkpoint files, or `None` for a memory-only engine.
    checkpoints: Option<Checkpoints>,
    retention: std::sync::Arc<Retention>,
    /// The oldest timestamp that the loaded checkpoint makes readable.
    history_start: Timestamp,
}

impl Engine for Memtx {
    fn validate(&self, options: &SpaceOptions) -> Result<(), EngineError> {
        match options.settings.first() {
            None => Ok(()),
            Some((name, _)) => Err(EngineError::BadOption(format!("unrecognized parameter \"{name}\""))),
        }
    }

    fn apply(&self, ops: &[Op<'_>], stamp: Stamp) -> Result<(), EngineError> {
        lock(&self.writer).apply(ops, stamp, &self.directory)
    }

    #[inline]
    fn get(&self, space: SpaceId, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        let guard = pin();
        let Some(found) = self.directory.find(space, &guard) else { return Err(EngineError::NoSuchSpace(space)) };
        let Some(row) = found.get(key, at, &guard) else { return Ok(false) };
        out.extend_from_slice(row);
        Ok(true)
    }

    fn prefetch(&self, space: SpaceId, keys: &mut dyn Iterator<Item = &[u8]>) {
        let guard = pin();
        if let Some(space) = self.directory.find(space, &guard).filter(|space| space.counts.bytes() > CACHED_BYTES) {
            space.tree.prefetch(keys, &guard);
        }
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        let shared = self.directory.share(space, &pin()).ok_or(EngineError::NoSuchSpace(space))?;
        Ok(Box::new(SpaceCursor::new(shared, range, at, direction)))
    }

    fn persisted(&self) -> Persisted {
        self.checkpoints.as_ref().map(Checkpoints::persisted).unwrap_or_default()
    }

    /// Without a disk this does nothing and returns zero.
    fn checkpoint(&self, upto: Persisted, progress: &dyn Fn(u64)) -> Result<Persisted, EngineError> {
        match &self.checkpoints {
            Some(checkpoints) => checkpoints.run(upto, &self.writer, &self.directory, progress),
            None => Ok(Persisted::default()),
        }
    }

    fn collect(&self, watermark: Timestamp) -> Result<bool, EngineError> {
        Ok(lock(&self.writer).collect(watermark, &self.directory))
    }

    fn stats(&self, space: Option<SpaceId>) -> EngineStats {
        let guard = pin();
        match space {
            Some(id) => self.directory.find(id, &guard).map(space_stats).unwrap_or_default(),
            None => {
                let disk_bytes = self.checkpoints.as_ref().map_or(0, Checkpoints::disk_bytes);
                let sum = EngineStats { memory_bytes: self.ledger.used(), disk_bytes, ..EngineStats::default() };
                self.directory.share_all(&guard).iter().map(|space| space_stats(space)).fold(sum, |sum, one| {
                    EngineStats { rows: sum.rows + one.rows, versions: sum.versions + one.versions, ..sum }
                })
            }
        }
    }

    fn memory_usage(&self) -> Vec<(&'static str, u64)> {
        let spaces = self.directory.share_all(&pin());
        let sum = |bytes: fn(&Space) -> u64| spaces.iter().map(|space| bytes(space)).sum::<u64>();
        let rows = sum(|space| space.counts.version_bytes.get());
        let nodes = sum(|space| space.counts.node_bytes.get());
        let blocks = sum(|space| space.blocks.map.bytes());
        let garbage = self.ledger.used().saturating_sub(rows + nodes + blocks);
        vec![("rows", rows), ("tree nodes", nodes), ("index blocks", blocks), ("garbage", garbage)]
    }

    fn spaces(&self) -> Option<Vec<(SpaceId, SpaceOptions)>> {
        let spaces = self.directory.share_all(&pin());
        Some(spaces.iter().map(|space| (space.id, space.options.clone())).collect())
    }

    fn history_start(&self) -> Timestamp {
        self.history_start
    }

    fn retain_history(&self, horizon: Timestamp) {
        self.retention.set_horizon(horizon);
    }

    fn retain_snapshots(&self, snapshots: &OpenSnapshots) {
        self.retention.offer(snapshots.clone());
    }

    fn visit_changes(
        &self,
        space: SpaceId,
        after: Timestamp,
        upto: Timestamp,
        visit: &mut dyn FnMut(&[u8], Timestamp) -> bool,
    ) -> Result<bool, EngineError> {
        let shared = self.directory.share(space, &pin()).ok_or(EngineError::NoSuchSpace(space))?;
        Ok(visit_changes(&shared, after, upto, visit))
    }

    fn history_bytes(&self) -> u64 {
        self.retention.bytes()
    }

    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities { admission: Some(self), ..Capabilities::default() }
    }
}

impl Admission for Memtx {
    fn admit(&self, bytes: u64) -> Admit {
        let used = self.ledger.used();
        match (self.config.refuse_above(), self.config.memory_bytes_max) {
            (Some(line), Some(limit)) if bytes > 0 && used.saturating_add(bytes) > line => Admit::Full { used, limit },
            _ => Admit::Yes,
        }
    }
}

impl Memtx {
    /// Opens the engine. With a disk and a directory, it loads the newest checkpoint and can write new ones. Without
    /// them it is memory-only, and [`Engine::persisted`] stays zero. `progress` is called on this thread with the
    /// loaded and total row counts.
    pub fn open(
        config: MemtxConfig,
        home: Option<(std::sync::Arc<dyn Disk>, PathBuf)>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<Self, EngineError> {
        Self::open_with_block_keys(config, BLOCK_KEYS, home, progress)
    }

    /// Like [`Self::open`], with smaller index blocks, so that a test with few keys splits, joins and merges them.
    #[doc(hidden)]
    pub fn open_with_block_keys(
        config: MemtxConfig,
        block_keys: usize,
        home: Option<(std::sync::Arc<dyn Disk>, PathBuf)>,
        progress: &dyn Fn(u64, u64),
    ) -> Result<Self, EngineError> {
        assert!((2..=BLOCK_KEYS).contains(&block_keys), "a block has 2 to {BLOCK_KEYS} keys");
        if let Some(limit) = config.memory_bytes_max.filter(|limit| *limit < MemtxConfig::MEMORY_BYTES_MIN) {
            let least = MemtxConfig::MEMORY_BYTES_MIN;
            return Err(EngineError::BadOption(format!(
                "memtx memory limit is {limit} bytes, at least {least} are needed"
            )));
        }
        let ledger = Arc::new(Ledger::default());
        let writer = Writer::new(block_keys, Arc::clone(&ledger));
        let mut engine = Self {
            retention: writer.retention.clone(),
            history_start: Timestamp::ZERO,
            config,
            directory: Directory::new(),
            writer: Mutex::new(writer),
            ledger,
            checkpoints: None,
        };
        if let Some((disk, dir)) = home {
            let (store, loaded) = CheckpointStore::open(disk, dir, block_keys, &engine.ledger, progress)?;
            let history_start = lock(&engine.writer).start_from(loaded, &engine.directory)?;
            engine.history_start = history_start;
            engine.checkpoints = Some(Checkpoints::new(store));
        }
        Ok(engine)
    }
}

impl std::fmt::Debug for Memtx {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Memtx").field("config", &self.config).field("used", &self.ledger.used()).finish_non_exhaustive()
    }
}

fn space_stats(space: &Space) -> EngineStats {
    EngineStats {
        rows: space.counts.rows.get(),
        versions: space.versions(),
        memory_bytes: space.bytes(),
        disk_bytes: 0,
    }
}
