//! A cache of idle table locks. Transactions take the same ones repeatedly, so entries are reused instead of
//! being recreated.

/// The size of one partition's cache.
const ROOM: usize = 8;

/// The slots that most recently became idle. Some may be in use again.
#[derive(Debug, Default)]
pub(super) struct Idle {
    slots: Vec<u32>,
    oldest: usize,
}

impl Idle {
    /// Adds a slot and returns the one that it evicts.
    pub(super) fn add(&mut self, slot: u32) -> Option<u32> {
        if self.slots.len() < ROOM {
            self.slots.push(slot);
            return None;
        }
        let place = self.oldest;
        self.oldest = (place + 1) % ROOM;
        Some(std::mem::replace(&mut self.slots[place], slot))
    }

    pub(super) fn slots(&self) -> &[u32] {
        &self.slots
    }
}
