//! The function cache of a session: parsed bodies by function OID.

use cairn_sql_exec::layers::{RoutineSlot, Slot};
use rustc_hash::FxHashMap;

use crate::call::CachedFunction;

type Functions = FxHashMap<u32, CachedFunction>;

/// Creates the empty cache of a new backend.
pub fn new_cache() -> Slot<RoutineSlot> {
    Slot::new(Functions::default())
}

/// Typed access to the slot of a backend.
pub(crate) trait RoutineCacheExt {
    fn get_mut(&mut self) -> &mut Functions;
}

impl RoutineCacheExt for Slot<RoutineSlot> {
    fn get_mut(&mut self) -> &mut Functions {
        self.downcast_mut()
    }
}
