//! Incremental freeing of dropped spaces.
//!
//! Freeing millions of rows at once would stall the core, so a tree is freed in bounded steps. That starts when no
//! other reference to the space remains: cursors and checkpoints hold their own, and the directory's is released
//! through the epoch after pinned readers have finished.

use std::collections::VecDeque;

use crate::art::TreeReclaimer;
use crate::space::Space;
use crate::sync::Arc;

/// The dropped spaces, oldest first.
#[derive(Debug, Default)]
pub(crate) struct DroppedSpaces {
    dropped: VecDeque<Arc<Space>>,
    reclaimer: Option<TreeReclaimer>,
}

impl DroppedSpaces {
    /// Queues a space that was removed from the directory.
    pub(crate) fn push(&mut self, space: Arc<Space>) {
        self.dropped.push_back(space);
    }

    /// Frees up to about `steps` allocations. Returns whether more can be freed now.
    pub(crate) fn free_some(&mut self, steps: usize) -> bool {
        if self.reclaimer.is_none() {
            self.reclaimer = self.next_free();
        }
        let Some(reclaimer) = &mut self.reclaimer else { return false };
        if reclaimer.step(steps) {
            return true;
        }
        self.reclaimer = None;
        self.dropped.iter().any(|space| Arc::strong_count(space) == 1)
    }

    fn next_free(&mut self) -> Option<TreeReclaimer> {
        let position = self.dropped.iter().position(|space| Arc::strong_count(space) == 1)?;
        let space = self.dropped.remove(position).and_then(Arc::into_inner)?;
        Some(space.into_reclaimer())
    }
}
