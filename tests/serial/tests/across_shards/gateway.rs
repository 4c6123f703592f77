//! The gateway, which coordinates one transaction across the shards.

use std::collections::{BTreeMap, BTreeSet};

use cairn_serial::Operation;

use crate::shard::Txn;
use crate::world::{Message, To, shard_of};

/// The result that the client received.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientResult {
    Committed(u64),
    Aborted,
    /// The gateway crashed or timed out, so the outcome is unknown.
    Nothing,
}

pub(crate) struct Gateway {
    pub(crate) txn: Txn,
    /// The keys and the numbers to append to them. `None` is a read.
    script: Vec<(u8, Option<u64>)>,
    /// The term of each shard when the transaction began.
    terms: Vec<u64>,
    /// The snapshot timestamp of a read-only transaction.
    pub(crate) snapshot: Option<u64>,
    pub(crate) operations: Vec<Operation>,
    votes: BTreeMap<usize, u64>,
    pub(crate) began: u64,
    pub(crate) ended: Option<(u64, ClientResult)>,
}

impl Gateway {
    pub(crate) fn new(
        txn: Txn,
        script: Vec<(u8, Option<u64>)>,
        terms: Vec<u64>,
        snapshot: Option<u64>,
        now: u64,
    ) -> Self {
        Self { txn, script, terms, snapshot, operations: Vec::new(), votes: BTreeMap::new(), began: now, ended: None }
    }

    fn participants(&self) -> BTreeSet<usize> {
        self.script.iter().map(|(key, _)| shard_of(*key)).collect()
    }

    /// Returns the messages to send or resend.
    pub(crate) fn next_messages(&self) -> Vec<(To, Message)> {
        let (txn, step) = (self.txn, self.operations.len());
        if self.ended.is_some() {
            return Vec::new();
        }
        let Some((key, number)) = self.script.get(step).copied() else {
            let participants = self.participants();
            let prepare = |shard: &usize| {
                (
                    To::Shard(*shard),
                    Message::Prepare { txn, term: self.terms[*shard], participants: participants.clone() },
                )
            };
            return participants.iter().filter(|shard| !self.votes.contains_key(shard)).map(prepare).collect();
        };
        let message = match self.snapshot {
            Some(at) => Message::Look { txn, step, at, key },
            None => Message::Run { txn, step, term: self.terms[shard_of(key)], key, number },
        };
        vec![(To::Shard(shard_of(key)), message)]
    }

    fn end(&mut self, now: u64, result: ClientResult) -> Vec<(To, Message)> {
        self.ended = Some((now, result));
        let at = match result {
            ClientResult::Committed(at) => Some(at),
            ClientResult::Aborted => None,
            ClientResult::Nothing => return Vec::new(),
        };
        let decide = |shard: usize| (To::Shard(shard), Message::Decide { txn: self.txn, at });
        if self.snapshot.is_some() { Vec::new() } else { self.participants().into_iter().map(decide).collect() }
    }

    /// Abandons the transaction. Once votes have been requested, the outcome is unknown.
    pub(crate) fn give_up(&mut self, now: u64) -> Vec<(To, Message)> {
        let has_asked = self.operations.len() == self.script.len();
        self.end(now, if has_asked { ClientResult::Nothing } else { ClientResult::Aborted })
    }

    pub(crate) fn take(&mut self, message: &Message, now: u64) -> Vec<(To, Message)> {
        if self.ended.is_some() {
            return Vec::new();
        }
        match message {
            Message::Ran { step, seen, .. } if *step == self.operations.len() => {
                let Some(seen) = seen else { return self.end(now, ClientResult::Aborted) };
                let (key, number) = self.script[*step];
                self.operations.push(match number {
                    Some(number) => Operation::Append(key, number),
                    None => Operation::Read(key, seen.clone()),
                });
                if self.snapshot.is_some() && self.operations.len() == self.script.len() {
                    return self.end(now, ClientResult::Committed(0));
                }
                self.next_messages()
            }
            Message::Vote { at: None, .. } => self.end(now, ClientResult::Aborted),
            Message::Vote { from, at: Some(at), .. } => {
                self.votes.insert(*from, *at);
                let all = self.votes.len() == self.participants().len();
                let at = self.votes.values().max().copied().unwrap_or(0);
                if all { self.end(now, ClientResult::Committed(at)) } else { Vec::new() }
            }
            _ => Vec::new(),
        }
    }
}
