//! Local transactions: those that run entirely on the core of one per-core shard.
//!
//! ```text
//!   catalog shard                         core of shard k
//!   original session --- first statement --> copy of the session --- function call ---> participant
//!     ^ sleeps            is for shard k       |          \
//!     +------------- hand-over ----------------+           +--> core of shard j, if its rows are there
//! ```
//!
//! A message that cannot be processed on its core fails with a *move request* before it has any effect. The wire layer
//! then moves the socket and a [`MovingSession`], and the next core processes the message again.
//!
//! `departure` decides when a session leaves the catalog shard. `statements` runs it on a [`ShardCoordinator`], through
//! a `participant`. `moving` and `objects` pack and unpack it.

mod coordinator;
pub(crate) mod departure;
mod moving;
pub(crate) mod objects;
mod participant;
pub(crate) mod statements;

use std::sync::Arc;

pub use self::coordinator::ShardCoordinator;
pub use self::moving::MovingSession;

/// What a session needs to move between cores.
#[derive(Default)]
pub(crate) struct Movement {
    /// The target of the pending move request. `None` is the catalog shard.
    destination: Option<Arc<str>>,
    /// The number of statements of the interrupted Query message that have run on other cores.
    pub(crate) statements_done: usize,
    /// Used on the catalog shard.
    policy: departure::DeparturePolicy,
    /// Present on a coordinator, except while a statement borrows it.
    copy: Option<Box<statements::SessionCopy>>,
    /// The named statements as last exported or imported.
    exported: objects::ExportedStatements,
}
