//! The read-only engine over a baked file. Each key has one version, which every snapshot sees.

use std::ops::Bound;

use cairn_engine_api::{
    Capabilities, Cursor, Direction, Engine, EngineCode, EngineError, EngineStats, Entry, KeyRange, Op, Persisted,
    SpaceId, SpaceOptions, Stamp, Timestamp,
};

use crate::directory::Tree;
use crate::file::BakedFile;
use crate::tree::{Position, append_value, find};

const READ_ONLY: &str = "a baked database is read-only";

/// The spaces of a file that have one engine code.
#[derive(Debug)]
pub(crate) struct BakedEngine {
    pub(crate) file: BakedFile,
    pub(crate) code: EngineCode,
}

impl BakedEngine {
    fn tree(&self, space: SpaceId) -> Result<&Tree, EngineError> {
        self.file.directory().space(space).ok_or(EngineError::NoSuchSpace(space))
    }

    fn trees(&self) -> impl Iterator<Item = (SpaceId, &Tree)> {
        let all = self.file.directory().spaces.iter().map(|(space, tree)| (SpaceId(*space), tree));
        all.filter(|(space, _)| space.engine() == self.code)
    }
}

impl Engine for BakedEngine {
    fn validate(&self, _: &SpaceOptions) -> Result<(), EngineError> {
        Err(EngineError::BadOption(READ_ONLY.to_owned()))
    }

    fn apply(&self, _: &[Op<'_>], _: Stamp) -> Result<(), EngineError> {
        Err(EngineError::Library { context: "cannot apply a commit".to_owned(), message: READ_ONLY.to_owned() })
    }

    fn get(&self, space: SpaceId, key: &[u8], _: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        let Some((leaf, index)) = find(&self.file, self.tree(space)?, key)? else { return Ok(false) };
        let start = out.len();
        append_value(&self.file, &leaf, index, out).map(|()| true).inspect_err(|_| out.truncate(start))
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        _: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        let is_before = |key: &[u8]| match direction {
            Direction::Forward => !KeyRange { end: Bound::Unbounded, ..range }.contains(key),
            Direction::Backward => KeyRange { start: Bound::Unbounded, ..range }.contains(key),
        };
        let position = Position::seek(&self.file, self.tree(space)?, is_before)?;
        let limit = if direction == Direction::Forward { range.end } else { range.start }.map(<[u8]>::to_vec);
        Ok(Box::new(Scan { file: &self.file, position, direction, limit, value: Vec::new() }))
    }

    fn persisted(&self) -> Persisted {
        Persisted::default()
    }

    fn checkpoint(&self, _: Persisted, _: &dyn Fn(u64)) -> Result<Persisted, EngineError> {
        Ok(self.persisted())
    }

    fn collect(&self, _: Timestamp) -> Result<bool, EngineError> {
        Ok(false)
    }

    /// Reads only the directory, which is in memory.
    fn stats(&self, space: Option<SpaceId>) -> EngineStats {
        let add = |sum: EngineStats, tree: &Tree| {
            let rows = sum.rows.saturating_add(tree.rows);
            EngineStats { rows, versions: rows, memory_bytes: 0, disk_bytes: sum.disk_bytes.saturating_add(tree.bytes) }
        };
        match space {
            Some(space) => self.file.directory().space(space).into_iter().fold(EngineStats::default(), add),
            None => self.trees().map(|(_, tree)| tree).fold(EngineStats::default(), add),
        }
    }

    fn spaces(&self) -> Option<Vec<(SpaceId, SpaceOptions)>> {
        Some(self.trees().map(|(space, _)| (space, SpaceOptions::default())).collect())
    }

    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities::default()
    }
}

struct Scan<'a> {
    file: &'a BakedFile,
    position: Position<'a>,
    direction: Direction,
    /// The bound at which the scan ends.
    limit: Bound<Vec<u8>>,
    value: Vec<u8>,
}

impl Cursor for Scan<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let Some((leaf, index)) = self.position.step(self.direction)? else { return Ok(None) };
        let (key, limit) = (leaf.keys.get(index), self.limit.as_ref().map(Vec::as_slice));
        let range = match self.direction {
            Direction::Forward => KeyRange { start: Bound::Unbounded, end: limit },
            Direction::Backward => KeyRange { start: limit, end: Bound::Unbounded },
        };
        if !range.contains(key) {
            return Ok(None);
        }
        self.value.clear();
        append_value(self.file, leaf, index, &mut self.value)?;
        Ok(Some(Entry { key, value: &self.value }))
    }
}
