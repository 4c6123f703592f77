//! The kinds of core on which a statement can run, and what each can do.

use crate::core::Core;

/// Where a statement runs.
///
/// | | owns a shard | can write | forces READ ONLY |
/// |---|---|---|---|
/// | `Primary` | yes | yes | no |
/// | `Follower`, `Baked` | yes | no | yes |
/// | `Worker` | no | only rows, through the primary core | no |
/// | `Coordinator` | no | yes, on shards | no |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Site {
    /// The core of a standalone instance, or of the leader of a replica set.
    Primary,
    /// The core that serves a follower's read port.
    Follower,
    /// The core that serves a baked file.
    Baked,
    /// A [worker core](crate::worker), which executes transactions for another core's shard.
    Worker,
    /// A coordinator other than the catalog shard.
    Coordinator,
}

impl Site {
    /// Returns whether the core has the real catalog. The others work with copies, and cannot wait for DDL.
    #[inline]
    pub fn owns_shard(self) -> bool {
        matches!(self, Self::Primary | Self::Follower | Self::Baked)
    }

    /// Returns whether any write, also one of the server's own, can run without moving to another core.
    #[inline]
    pub fn can_write(self) -> bool {
        matches!(self, Self::Primary | Self::Coordinator)
    }

    /// Returns whether all transactions are READ ONLY.
    #[inline]
    pub fn forces_read_only(self) -> bool {
        matches!(self, Self::Follower | Self::Baked)
    }
}

impl Core {
    /// Returns the kind of this core.
    #[doc(hidden)]
    #[inline]
    pub fn site(&self) -> Site {
        self.site
    }
}
