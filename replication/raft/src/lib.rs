//! # cairn-raft: one history on several machines
//!
//! A [`Group`] is this instance's part of one Raft group: who leads it, what a quorum has, who belongs to it. The library underneath is
//! raft-rs. No IO, no threads, no clock: the caller brings messages, ticks and what its log has synced, and takes away messages,
//! records for its log and committed entries.
//!
//! ```text
//!  leader      propose(batch) ---> entry ---+---> journal --- synced ---> persisted(place) ---+
//!                                           |                                                 +--> quorum: committed --> clients
//!                                           +---> messages ---> others' journals --- acks ----+
//!  follower    step(message)  ---> entries ------> journal --- synced ---> ack leaves         committed --> engines
//! ```
//! **The group's log is the commit log.** An entry is written once, as a record of the core's log; so are votes, and who the members are.
//! [`Journal`] is the port to it. Places in that log and positions in the group's history are different numbers: an entry that was never
//! committed may be replaced by another one at the same position, and stands further back in the log then. The last one counts.
//!
//! **What it promises**
//! - A follower's answer leaves after what it acknowledges is synced; a leader's entries leave at once.
//! - Two instances never lead at the same time as far as clients can tell: a leader answers only while its [lease](Group::lease_until)
//!   holds, and nobody votes for another one before that has ended.
//! - The same messages in the same order give the same decisions: election timeouts come from a seed.
//! - Bytes from others are [checked](codec) before the library sees them; it panics on what cannot be.
//!
//! **What is deliberately missing**: sockets, images of engines, and what an entry means. A member too far behind for the entries that
//! are still here is [named](Turn::behind), and its instance fetches an image.
//!
//! Reading order: `member` (who), `record` (what the log keeps), `store` (entries at hand), `group` (the turns), `governor` (who
//! votes), `restore` (after a start), `history` (copies for others).

pub mod codec;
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
/// What a [`Turn`] sends.
pub use raft::eraftpb::{Message, MessageType};
pub use record::{Base, Entry, Payload, RecordKind};
pub use restore::{RestoreError, Restored, Restoring};
