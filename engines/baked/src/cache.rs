//! The cache of decoded groups, with clock eviction. A cursor keeps its groups alive after they are evicted.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use crate::block::BlockRef;
use crate::group::Group;

const CAPACITY_BYTES: usize = 128 << 20;

struct Slot {
    group: Arc<Group>,
    /// Whether the group was requested since the clock hand last passed it.
    is_referenced: bool,
}

#[derive(Default)]
pub(crate) struct Cache {
    slots: HashMap<BlockRef, Slot>,
    clock: VecDeque<BlockRef>,
    bytes: usize,
}

impl Cache {
    pub(crate) fn get(&mut self, block: &BlockRef) -> Option<Arc<Group>> {
        let slot = self.slots.get_mut(block)?;
        slot.is_referenced = true;
        Some(slot.group.clone())
    }

    pub(crate) fn insert(&mut self, block: BlockRef, group: Arc<Group>) {
        // Another thread may have decoded the same group meanwhile.
        if self.slots.contains_key(&block) {
            return;
        }
        self.bytes += group.memory_bytes();
        while self.bytes > CAPACITY_BYTES
            && let Some(oldest) = self.clock.pop_front()
        {
            if self.slots.get_mut(&oldest).is_some_and(|slot| std::mem::take(&mut slot.is_referenced)) {
                self.clock.push_back(oldest);
            } else {
                self.bytes -= self.slots.remove(&oldest).map_or(0, |slot| slot.group.memory_bytes());
            }
        }
        self.slots.insert(block, Slot { group, is_referenced: false });
        self.clock.push_back(block);
    }
}
