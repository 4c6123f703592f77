//! An engine with only the required methods. It keeps every version in memory, and the WAL restores it.

use std::collections::BTreeMap;
use std::sync::RwLock;

use cairn_engine_api::{
    Capabilities, Cursor, Direction, Engine, EngineError, EngineStats, Entry, KeyRange, Op, Persisted, SpaceId,
    SpaceOptions, Stamp, Timestamp,
};

type Versions = BTreeMap<Timestamp, Option<Vec<u8>>>;
type Pair = (Vec<u8>, Vec<u8>);

#[derive(Debug, Default)]
pub(crate) struct Maps(RwLock<BTreeMap<SpaceId, BTreeMap<Vec<u8>, Versions>>>);

fn visible(versions: &Versions, at: Timestamp) -> Option<Vec<u8>> {
    versions.range(..=at).next_back()?.1.clone()
}

impl Engine for Maps {
    fn validate(&self, SpaceOptions { settings }: &SpaceOptions) -> Result<(), EngineError> {
        settings.first().map_or(Ok(()), |(name, _)| Err(EngineError::BadOption(format!("unknown option {name}"))))
    }

    fn apply(&self, ops: &[Op<'_>], stamp: Stamp) -> Result<(), EngineError> {
        let mut spaces = self.0.write().expect("no panic");
        for op in ops {
            let rows = spaces.entry(op.space()).or_default();
            match op {
                Op::CreateSpace { .. } => {}
                Op::DropSpace { space } => drop(spaces.remove(space)),
                Op::Put { key, value, .. } => {
                    drop(rows.entry(key.to_vec()).or_default().insert(stamp.at, Some(value.to_vec())))
                }
                Op::Delete { key, .. } => drop(rows.entry(key.to_vec()).or_default().insert(stamp.at, None)),
            }
        }
        Ok(())
    }

    fn get(&self, space: SpaceId, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        let spaces = self.0.read().expect("no panic");
        let rows = spaces.get(&space).ok_or(EngineError::NoSuchSpace(space))?;
        let Some(value) = rows.get(key).and_then(|versions| visible(versions, at)) else { return Ok(false) };
        out.extend(value);
        Ok(true)
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        let spaces = self.0.read().expect("no panic");
        let rows =
            spaces.get(&space).ok_or(EngineError::NoSuchSpace(space))?.iter().filter(|(key, _)| range.contains(key));
        let pairs = rows.filter_map(|(key, versions)| Some((key.clone(), visible(versions, at)?)));
        let stack = match direction {
            Direction::Forward => pairs.rev().collect(),
            Direction::Backward => pairs.collect(),
        };
        Ok(Box::new(Scan { stack, current: None }))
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

    fn stats(&self, _: Option<SpaceId>) -> EngineStats {
        EngineStats { rows: 0, versions: 0, memory_bytes: 0, disk_bytes: 0 }
    }

    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities { resident: None, admission: None, slow_apply: false, floor: Timestamp::ZERO }
    }
}

struct Scan {
    stack: Vec<Pair>,
    current: Option<Pair>,
}

impl Cursor for Scan {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        self.current = self.stack.pop();
        Ok(self.current.as_ref().map(|(key, value)| Entry { key, value }))
    }
}
