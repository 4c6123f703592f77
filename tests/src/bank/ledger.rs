//! Client-side record of started and acknowledged operations.

use std::collections::{BTreeMap, BTreeSet};

/// The operations of all clients.
#[derive(Default)]
pub struct Ledger {
    pub(super) transfers: IdSet,
    pub(super) copies: IdSet,
    pub(super) things: BTreeMap<i64, ObjectState>,
}

/// The started and the acknowledged ids of one kind of operation.
#[derive(Default)]
pub(super) struct IdSet {
    begun: BTreeSet<i64>,
    acknowledged: BTreeSet<i64>,
}

/// The state of a catalog object, as known to its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ObjectState {
    /// CREATE was sent.
    Creating,
    /// CREATE was acknowledged.
    There,
    /// DROP was sent.
    Dropping,
    /// DROP was acknowledged.
    Gone,
}

impl IdSet {
    pub(super) fn begin(&mut self, id: i64) {
        self.begun.insert(id);
    }

    pub(super) fn acknowledge(&mut self, id: i64) {
        self.acknowledged.insert(id);
    }

    /// Asserts that `found` contains every acknowledged id and only started ids.
    pub(super) fn verify(&self, what: &str, found: &BTreeSet<i64>) {
        let lost: Vec<_> = self.acknowledged.difference(found).collect();
        assert!(lost.is_empty(), "these acknowledged {what} are lost: {lost:?}");
        let invented: Vec<_> = found.difference(&self.begun).collect();
        assert!(invented.is_empty(), "these {what} were never started: {invented:?}");
    }
}

impl Ledger {
    /// Returns a copy in which every operation is started and none is acknowledged.
    pub(super) fn of_begun(other: &Self) -> Self {
        let begun = |ids: &IdSet| IdSet { begun: ids.begun.clone(), ..IdSet::default() };
        let things = other.things.keys().map(|id| (*id, ObjectState::Creating)).collect();
        Self { transfers: begun(&other.transfers), copies: begun(&other.copies), things }
    }

    pub(super) fn set(&mut self, id: i64, state: ObjectState) {
        self.things.insert(id, state);
    }

    pub(super) fn acknowledged(&self) -> usize {
        let things =
            self.things.values().filter(|state| matches!(state, ObjectState::There | ObjectState::Gone)).count();
        self.transfers.acknowledged.len() + self.copies.acknowledged.len() + things
    }

    /// Asserts that `found` reflects every acknowledged CREATE and DROP, and contains no unknown object.
    pub(super) fn verify_objects(&self, found: &BTreeSet<i64>) {
        for (id, state) in &self.things {
            match state {
                ObjectState::There => assert!(found.contains(id), "object {id} was acknowledged and is lost"),
                ObjectState::Gone => assert!(!found.contains(id), "object {id} was dropped and has reappeared"),
                ObjectState::Creating | ObjectState::Dropping => {}
            }
        }
        let invented: Vec<_> = found.iter().filter(|id| !self.things.contains_key(id)).collect();
        assert!(invented.is_empty(), "these objects were never created: {invented:?}");
    }
}
