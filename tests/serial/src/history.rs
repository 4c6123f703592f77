//! Client histories over append-only lists and read-modify-write registers. Every number is nonzero and written once,
//! so a read identifies the version that it saw.

use std::collections::BTreeMap;

/// A list or a register, identified by its key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A list: every read shows all of its past.
    List(u8),
    /// A register: a read shows its last number only.
    Register(u8),
}

/// What one operation did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Appended a number to a list.
    Append(u8, u64),
    /// Read a list.
    Read(u8, Vec<u64>),
    /// Replaced a register's number (0: it was empty) by another.
    Replace(u8, u64, u64),
    /// Read a register.
    Look(u8, u64),
}

/// The acknowledgement time of a transaction that was not acknowledged.
pub const UNANSWERED: u64 = u64::MAX;

/// A transaction that committed.
#[derive(Clone, Debug)]
pub struct Observed {
    /// Its number in the run.
    pub number: u64,
    /// Index of the WAL record that its acknowledgement waits for. If a crash loses that record, the transaction is
    /// discarded.
    pub record: u64,
    /// The start time, on any increasing clock.
    pub began: u64,
    /// The acknowledgement time, or [`UNANSWERED`].
    pub answered: u64,
    /// What it did, in order.
    pub operations: Vec<Operation>,
}

impl Observed {
    /// Creates a transaction without real-time constraints.
    pub fn untimed(number: u64, operations: Vec<Operation>) -> Self {
        Self { number, record: 0, began: 0, answered: UNANSWERED, operations }
    }
}

/// The history of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Committed transactions.
    pub observed: Vec<Observed>,
    /// What the objects hold at the end.
    pub last: BTreeMap<Object, Vec<u64>>,
}

impl History {
    /// Records a committed transaction.
    pub fn commit(&mut self, observed: Observed) {
        self.observed.push(observed);
    }

    /// Records the time at which a transaction was acknowledged.
    pub fn answer(&mut self, number: u64, time: u64) {
        if let Some(observed) = self.observed.iter_mut().rev().find(|observed| observed.number == number) {
            observed.answered = time;
        }
    }

    /// Discards the transactions whose WAL records after `last` were lost in a crash.
    pub fn recovered(&mut self, last: u64) {
        self.observed.retain(|observed| observed.record <= last);
    }
}
