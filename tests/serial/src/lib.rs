//! # cairn-serial: a serializability checker
//!
//! A test records the operations of each committed transaction in a [`History`], whether it drives the simulator, `txn`
//! alone or a real server. [`check()`] then searches the dependency graph for a cycle and reports it as an [`Anomaly`],
//! following Adya ("Weak Consistency", 1999) and Elle (Kingsbury and Alvaro, VLDB 2020).
//!
//! ```text
//!   clients --> Observed: append 7 to list 1, read [3, 5] in list 2, ...   history.rs   each transaction's operations
//!                   |
//!                   v
//!               History, with the final contents of all objects
//!                   |
//!                   v
//!   versions and their writers --> edges (ww, wr, rw, rt) --> cycle        check.rs     its class and transactions
//! ```
//!
//! **Guarantees.** There are no false positives: a reported anomaly contradicts every serial order or, if times were
//! recorded, every serial order that respects real time. Checking a valid history takes time roughly proportional to
//! its size.
//!
//! **Assumption.** Each number is written once per history, so a read identifies its version.
//!
//! **Limit.** Predicates are not modelled. A range read is checked as reads of its keys, including absent ones.

mod check;
mod history;

pub use check::{Anomaly, check};
pub use history::{History, Object, Observed, Operation, UNANSWERED};
