//! The last resort for a read that the engine's cache cannot serve: its fetch returns all rows that it needs, and the
//! transaction keeps them.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::limits::MIB;
use cairn_engine_api::{Cursor, Direction, Engine, EngineError, Entry};
use rustc_hash::{FxHashMap, FxHashSet};

use super::rows::FetchedRows;
use crate::run::deleted_prefix::ScanRequest;
use crate::run::{Run, RunScan};

/// The memory for rows, until a read asks again for some that were discarded.
const BYTES_MIN: usize = 8 * MIB;
/// The number of discarded reads that are remembered.
const DISCARDED_MAX: usize = 1 << 16;

/// The rows of a transaction's stalled reads, by the hash of the read. The reader pool adds them.
#[derive(Default)]
pub(super) struct StalledRows(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    rows: FxHashMap<u64, Arc<FetchedRows>>,
    /// The keys of `rows`, oldest first.
    order: VecDeque<u64>,
    bytes: usize,
    /// Grows with each read that returns, so that a step that restarts after every miss finally has all its rows.
    extra_bytes: usize,
    discarded: FxHashSet<u64>,
}

impl StalledRows {
    pub(super) fn insert(&self, read: u64, rows: Arc<FetchedRows>) {
        let kept = &mut *self.lock();
        if kept.discarded.remove(&read) {
            kept.extra_bytes += rows.memory_bytes();
        }
        kept.bytes += rows.memory_bytes();
        if let Some(replaced) = kept.rows.insert(read, rows) {
            kept.bytes -= replaced.memory_bytes();
            kept.order.retain(|other| *other != read);
        }
        while kept.bytes > BYTES_MIN + kept.extra_bytes
            && let Some(oldest) = kept.order.pop_front()
        {
            kept.bytes -= kept.rows.remove(&oldest).map_or(0, |rows| rows.memory_bytes());
            if kept.discarded.len() < DISCARDED_MAX {
                kept.discarded.insert(oldest);
            }
        }
        kept.order.push_back(read);
    }

    pub(super) fn get(&self, read: u64) -> Option<Arc<FetchedRows>> {
        self.lock().rows.get(&read).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A blocking scan of an engine and of the records that it had not applied when the fetch was created. Its rows stay
/// right if the engine applies those before the retry.
pub(super) struct CommittedScan<'a> {
    direction: Direction,
    engine: Option<Box<dyn Cursor + 'a>>,
    /// The engine's next key and row.
    ahead: Option<(Vec<u8>, Vec<u8>)>,
    current: (Vec<u8>, Vec<u8>),
    /// Oldest first.
    runs: Vec<Peekable<RunScan<'a>>>,
}

impl<'a> CommittedScan<'a> {
    pub(super) fn open(
        engine: &'a dyn Engine,
        runs: &'a [Arc<Run>],
        ScanRequest { space, range, direction, at }: ScanRequest<'_>,
    ) -> Result<Self, EngineError> {
        let runs = runs.iter().map(|run| run.scan(space, range, direction).peekable()).collect();
        let engine = Some(engine.scan(space, range, at, direction)?);
        Ok(Self { direction, engine, ahead: None, current: Default::default(), runs })
    }
}

impl Cursor for CommittedScan<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let is_forward = self.direction == Direction::Forward;
        let precedes = |a: &[u8], b: &[u8]| if is_forward { a < b } else { a > b };
        loop {
            if let (None, Some(engine)) = (&self.ahead, &mut self.engine) {
                self.ahead = engine.next()?.map(|entry| (entry.key.to_vec(), entry.value.to_vec()));
                self.engine.take_if(|_| self.ahead.is_none());
            }
            let heads = self.runs.iter_mut().filter_map(|run| run.peek().map(|(key, _)| *key));
            let first = heads.reduce(|first, key| if precedes(key, first) { key } else { first });
            if let Some(row) = self.ahead.take_if(|(key, _)| first.is_none_or(|first| precedes(key, first))) {
                self.current = row;
                return Ok(Some(Entry { key: &self.current.0, value: &self.current.1 }));
            }
            let Some(key) = first else { return Ok(None) };
            self.ahead.take_if(|(own, _)| own == key);
            // Every run must pass the key, and the newest decides.
            let versions = self.runs.iter_mut().filter_map(|run| run.next_if(|(own, _)| *own == key));
            if let Some(value) = versions.fold(None, |_, (_, version)| version.row) {
                return Ok(Some(Entry { key, value }));
            }
        }
    }
}
