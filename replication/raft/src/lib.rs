//! # cairn-raft: Raft consensus without I/O
//!
//! A [`Group`] is this instance's member of one Raft group, built on raft-rs. It handles elections, replication,
//! membership and leases. It does no I/O and has no threads or clock: the caller passes in messages, ticks and the
//! synced WAL position, and receives messages, WAL records and committed entries.
//!
//! ```text
//!  leader      propose(batch) ---> entry ---+---> journal --- synced ---> persisted(place) ---+
//!                                           |                                                 +--> quorum: committed
//!                                           +---> messages ---> others' journals --- acks ----+
//!  follower    step(message)  ---> entries ------> journal --- synced ---> ack leaves         committed --> engines
//! ```
//! **The Raft log is the commit log.** Entries, votes and membership are written once, as records of the core's WAL,
//! through [`Journal`]. WAL positions differ from Raft indexes: an uncommitted entry may be replaced by another with
//! the same index at a later WAL position, and the last one is valid.
//!
//! **Invariants**
//! - A follower acknowledges entries only after they are synced. A leader sends entries before its own sync.
//! - Clients never observe two leaders: a leader responds only during its [lease](Group::lease_until), and no member
//!   votes for another leader before the lease expires.
//! - Decisions are deterministic, because election timeouts come from a seed.
//! - Messages are [decoded](codec) and checked before raft-rs receives them, because it panics on impossible input.
//!
//! The caller handles sockets, snapshots and the meaning of entries. A member that needs discarded entries is
//! [reported](Turn::behind), and its instance fetches a snapshot.
//!
//! Reading order: `member`, `record` (the WAL records), `store` (entries in memory), `group` (the state machine),
//! `lease`, `governor` (the choice of voters), `restore` (startup), `history` (log export).

pub mod codec;
mod compat;
pub mod governor;
mod group;
mod history;
mod lease;
mod member;
mod record;
mod restore;
mod store;

pub use group::{Group, GroupStatus, Journal, NotLeader, Progress, Settings, StepDown, Turn};
pub use history::{HistoryEnd, HistoryPiece, HistoryReader};
pub use member::{Member, Members, Role};
/// The message types that a [`Turn`] contains.
pub use raft::eraftpb::{Message, MessageType};
pub use record::{Base, Entry, Payload, RecordKind};
pub use restore::{RestoreError, Restored, Restoring};
