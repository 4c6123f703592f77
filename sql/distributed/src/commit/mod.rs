//! The distributed commit protocol. One participant of each transaction, its *primary*, has the final say on its
//! outcome.
//!
//! ```text
//!   coordinator   prepare        commit at c = the greatest p    reply to the client
//!   primary         +==== p --+      +-- applied --+                ====   decision row removed last
//!   participant     +==== p --+      +-- applied --+                ====   decision row removed
//!                                                                   ==== waits for the WAL
//! ```
//!
//! Read [`rules`] and `messages` first. `driver` is the coordinator's side and [`shard`] the participant's. `resolver`
//! finishes what a coordinator has left, and `heartbeat` detects that it has gone.

pub(crate) mod driver;
pub(crate) mod heartbeat;
pub(crate) mod messages;
pub mod resolver;
pub mod rules;
pub mod shard;
