//! Row locks and table locks. A table's lock is the lock of its catalog row.
//!
//! A lock belongs to a (space, key), whether or not the row exists. Waiters form a FIFO queue: a request is granted
//! when it conflicts with no holder and no earlier waiter. The upgrade of a row lock waits only for the other holders
//! and goes to the front, because queuing it behind its own waiters would deadlock. That of a table lock goes before
//! its first own waiter, so transactions that read and then write cannot starve a SHARE request.
//!
//! ```text
//!   key "b1"   holders  T3 Update          queue   T7 Update   T9 KeyShare   T4 Update
//!                                                   waits for T3   for T3, T7   for T3, T7, T9
//! ```
//! A deadlock can only arise when a transaction starts to wait, so detection runs then: the requester searches the
//! waits-for graph and fails if it finds a cycle through itself. If a table lock request in the cycle waits only for its
//! turn in a queue, it is granted instead.
//!
//! All cores of a shard share the table. A request or a release that meets no waiter locks only the key's `partition`.
//! Everything else takes its turn in `waits`, and tells a waiter's core through its `inbox`.

mod graph;
mod holders;
mod idle;
mod inbox;
mod index;
mod manager;
mod mode;
mod partition;
mod queue;
mod table_mode;
#[cfg(test)]
mod tests;
mod waits;

pub(crate) use manager::{Acquired, HeldLocks, LockManager, LockTable, Request};
pub use mode::{Lock, LockMode, Ticket, TxnId, Wait};
pub(crate) use table_mode::RequestMode;
pub use table_mode::TableLockMode;
