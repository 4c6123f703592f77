//! The engines of a shard, indexed by the engine code in a space id.

use std::sync::Arc;

use cairn_base::{EngineCode, SpaceId, Timestamp};
use cairn_engine_api::{Admit, Cursor, Direction, Engine, EngineError, KeyRange};

use crate::retained::Retained;

/// Table of engines by [`EngineCode`]. Cheap to clone; the same on all threads.
#[derive(Clone, Debug, Default)]
pub struct Engines {
    by_code: Arc<[Option<Registered>]>,
    pub(crate) retained: Arc<Retained>,
}

/// An engine and its cached capabilities.
#[derive(Clone, Debug)]
pub(crate) struct Registered {
    pub(crate) engine: Arc<dyn Engine>,
    /// Reads on the core must use `ResidentRead`.
    pub(crate) resident: bool,
    /// Whether batches are applied by the background applier.
    pub(crate) slow_apply: bool,
    /// Whether writes are subject to admission control.
    pub(crate) admission: bool,
}

impl Registered {
    /// Opens a cursor that never waits for a disk.
    #[inline]
    pub(crate) fn scan_on_core(
        &self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + '_>, EngineError> {
        if !self.resident {
            return self.engine.scan(space, range, at, direction);
        }
        let resident = self.engine.capabilities().resident.expect("capabilities do not change");
        resident.scan_resident(space, range, at, direction)
    }
}

impl Engines {
    /// Builds the table. Panics if two engines share a code, which is a programming error.
    pub fn new(engines: impl IntoIterator<Item = (EngineCode, Arc<dyn Engine>)>) -> Self {
        let mut by_code: Vec<Option<Registered>> = Vec::new();
        for (code, engine) in engines {
            let slot = usize::from(code.0);
            if by_code.len() <= slot {
                by_code.resize(slot + 1, None);
            }
            assert!(by_code[slot].is_none(), "two engines have the code {slot}");
            let (resident, slow_apply, admission) = {
                let powers = engine.capabilities();
                (powers.resident.is_some(), powers.slow_apply, powers.admission.is_some())
            };
            by_code[slot] = Some(Registered { engine, resident, slow_apply, admission });
        }
        Self { by_code: by_code.into(), retained: Arc::default() }
    }

    /// Returns the highest timestamp floor of all engines. New commits must be above it.
    pub(crate) fn floor(&self) -> Timestamp {
        self.iter().map(|(_, engine)| engine.capabilities().floor).max().unwrap_or_default()
    }

    /// Returns the engine with this code.
    pub fn get(&self, code: EngineCode) -> Option<&Arc<dyn Engine>> {
        self.registered(code).map(|entry| &entry.engine)
    }

    /// Returns the bytes that an engine uses and its memory limit, if it has one.
    #[doc(hidden)]
    pub fn memory_use(&self, code: EngineCode) -> Option<(u64, u64)> {
        match self.get(code)?.capabilities().admission?.admit(u64::MAX) {
            Admit::Full { used, limit } => Some((used, limit)),
            _ => None,
        }
    }

    /// Iterates over all engines with their codes, in code order.
    pub fn iter(&self) -> impl Iterator<Item = (EngineCode, &Arc<dyn Engine>)> {
        self.slots().map(|(code, entry)| (code, &entry.engine))
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = (EngineCode, &Registered)> {
        let coded = self.by_code.iter().enumerate();
        coded.filter_map(|(slot, entry)| Some((EngineCode(slot as u8), entry.as_ref()?)))
    }

    pub(crate) fn registered(&self, code: EngineCode) -> Option<&Registered> {
        self.by_code.get(usize::from(code.0))?.as_ref()
    }

    /// Returns the engine of `space`, or `NoSuchSpace` if that engine is not registered.
    #[inline]
    pub(crate) fn of(&self, space: SpaceId) -> Result<&Registered, EngineError> {
        match self.registered(space.engine()) {
            Some(registered) => Ok(registered),
            None => Err(EngineError::NoSuchSpace(space)),
        }
    }
}
