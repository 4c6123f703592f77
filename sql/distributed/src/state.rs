//! Access to the state that backends and cores store for this crate.

use cairn_sql_exec::layers::{CoreSlot, RemoteSlot, Slot};

use crate::participant::pool::DistributedState;
use crate::transaction::recovery::Coordinator;

/// Typed access to the slot of a backend.
pub(crate) trait RemoteStateExt {
    fn get(&self) -> &DistributedState;
    fn get_mut(&mut self) -> &mut DistributedState;
}

impl RemoteStateExt for Slot<RemoteSlot> {
    #[inline]
    fn get(&self) -> &DistributedState {
        self.downcast()
    }

    #[inline]
    fn get_mut(&mut self) -> &mut DistributedState {
        self.downcast_mut()
    }
}

/// Typed access to the slot of a core.
pub(crate) trait CoreStateExt {
    fn get(&self) -> &Coordinator;
}

impl CoreStateExt for Slot<CoreSlot> {
    #[inline]
    fn get(&self) -> &Coordinator {
        self.downcast()
    }
}
