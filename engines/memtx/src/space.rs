//! A space, which consists of a tree, counters and settings.

use std::fmt;

use cairn_engine_api::{SpaceId, SpaceOptions};

use crate::art::{Tree, TreeReclaimer};
use crate::ledger::{Ledger, SpaceCounts};
use crate::sync::{Arc, unprotected};

/// An ordered map from keys to rows. Dropping it frees the whole tree at once, and [`Self::into_reclaimer`] frees it
/// incrementally.
pub(crate) struct Space {
    pub(crate) id: SpaceId,
    pub(crate) options: SpaceOptions,
    pub(crate) tree: Tree,
    pub(crate) counts: SpaceCounts,
    ledger: Arc<Ledger>,
}

impl Space {
    /// Creates an empty space that reports freed memory to `ledger`.
    pub(crate) fn new(id: SpaceId, options: SpaceOptions, ledger: Arc<Ledger>) -> Self {
        Self { id, options, tree: Tree::new(), counts: SpaceCounts::default(), ledger }
    }

    /// Converts the space into a value that frees its tree in bounded steps.
    pub(crate) fn into_reclaimer(mut self) -> TreeReclaimer {
        self.take_tree()
    }

    fn take_tree(&mut self) -> TreeReclaimer {
        let tree = std::mem::replace(&mut self.tree, Tree::new());
        // SAFETY: `&mut self` proves that no other thread uses the space, and a tree is reachable only through its
        // space. Readers without their own reference are pinned and rely on the directory's, which is released after
        // they unpin. The old root is dropped with `tree`, so it cannot be taken twice.
        unsafe { TreeReclaimer::new(tree.root(unprotected()), Arc::clone(&self.ledger)) }
    }
}

impl Drop for Space {
    fn drop(&mut self) {
        drop(self.take_tree());
    }
}

impl fmt::Debug for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Space").field("id", &self.id).field("rows", &self.counts.rows.get()).finish_non_exhaustive()
    }
}
