//! Row locks (and table locks, which are row locks on catalog keys).
//!
//! A lock belongs to a (space, key), whether or not the row exists. Waiters form a FIFO queue: a request is granted
//! when it conflicts with no holder and no earlier waiter. An upgrade waits only for the other holders and goes to the
//! front, because queuing it behind its own waiters would deadlock.
//!
//! ```text
//!   key "b1"   holders  T3 Update          queue   T7 Update   T9 KeyShare   T4 Update
//!                                                   waits for T3   for T3, T7   for T3, T7, T9
//! ```
//! A deadlock can only arise when a transaction starts to wait, so detection runs then: the requester searches the
//! waits-for graph and fails if it finds a cycle through itself.

mod graph;
mod holders;
mod idle;
mod index;
mod manager;
mod mode;
mod queue;
#[cfg(test)]
mod tests;

pub(crate) use manager::{Acquired, HeldLocks, LockManager, Request};
pub use mode::{Lock, LockMode, Ticket, TxnId, Wait};
