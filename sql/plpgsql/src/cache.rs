//! The function cache of a session: parsed bodies by function OID.

use cairn_sql_exec::layers::{RoutineSlot, Slot};
use rustc_hash::FxHashMap;

use crate::call::CallState;
use crate::function::CachedFunction;

type Functions = FxHashMap<u32, CachedFunction>;

/// Creates the empty cache of a new backend.
pub fn new_cache() -> Slot<RoutineSlot> {
    Slot::new((Functions::default(), CallState::default()))
}

/// Typed access to the slot of a backend.
pub(crate) trait RoutineCacheExt {
    fn get_mut(&mut self) -> &mut Functions;

    fn calls(&mut self) -> &mut CallState;
}

impl RoutineCacheExt for Slot<RoutineSlot> {
    fn get_mut(&mut self) -> &mut Functions {
        &mut self.downcast_mut::<(Functions, CallState)>().0
    }

    fn calls(&mut self) -> &mut CallState {
        &mut self.downcast_mut::<(Functions, CallState)>().1
    }
}
