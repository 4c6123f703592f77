//! Nearest strings by trigrams. Every measure of similarity divides the number of shared trigrams by at least the number
//! that the operand has, so counting a row in the operand's posting lists bounds its distance.
//!
//! The search merges those lists first. All other rows, which include those with NULL and have no entry there, are at
//! distance 1 or beyond. It reads their keys from the table, and only if the consumer gets that far.

use std::cmp::Reverse;
use std::collections::VecDeque;

use cairn_base::SpaceId;
use cairn_sql_types::inverted::Class;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use super::{Frontier, NULL_RANK, Queue, Rank};
use crate::api::{ExecContext, Stop};
use crate::inverted::keys::Key;
use crate::inverted::postings::{RowKey, read_token};
use crate::inverted::tokens::float_ordinal;

/// The number of keys that one step reads from a list.
const BATCH_KEYS: usize = 128;

/// The comparisons of keys after which a step of the merge ends.
const MERGE_COMPARISONS: usize = 4_096;

/// A position in the primary keys that follow a prefix.
struct List {
    space: SpaceId,
    prefix: Vec<u8>,
    batch: VecDeque<RowKey>,
    /// The key at which the next batch starts, or `None` after the last.
    next: Option<Vec<u8>>,
}

pub(super) struct Trigrams {
    /// The posting lists that have keys left.
    lists: Vec<List>,
    /// The bound of a row by the number of lists that have it.
    bounds: Vec<Rank>,
    /// The keys that the lists had, in ascending order.
    listed: Vec<RowKey>,
    table: List,
}

impl List {
    fn new(space: SpaceId, prefix: Vec<u8>) -> Self {
        Self { space, prefix, batch: VecDeque::new(), next: Some(Vec::new()) }
    }

    fn is_exhausted(&self) -> bool {
        self.batch.is_empty() && self.next.is_none()
    }

    /// Fills an empty batch. After a [`Stop`], the keys read so far form a valid one.
    fn read(&mut self, exec: &ExecContext<'_>) -> Result<(), Stop> {
        let Some(start) = self.next.as_ref().filter(|_| self.batch.is_empty()) else { return Ok(()) };
        let add = &mut |key: &[u8]| self.batch.push_back(RowKey::from_slice(key));
        let read = read_token((&*exec.shard, &*exec.txn), (self.space, &self.prefix), start, BATCH_KEYS, add);
        if read.is_ok() && self.batch.len() < BATCH_KEYS {
            self.next = None;
        } else if let Some(last) = self.batch.back() {
            self.next = Some([&last[..], &[0]].concat());
        }
        read
    }
}

impl Trigrams {
    /// Starts a search of an index key of the table in this space.
    pub(super) fn new(key: &Key, table: SpaceId, operand: &Datum, context: &EvalContext<'_>) -> Result<Self, SqlError> {
        let tokens = Class::Trigram.tokens(operand, context)?;
        let prefixes = tokens.iter().map(|token| key.position.into_iter().chain(token.0.to_be_bytes()).collect());
        let lists: Vec<List> = prefixes.map(|prefix| List::new(key.index.space, prefix)).collect();
        // The forms of sigma share their tokens, so each one may hide three further trigrams that a row shares.
        let hidden = match operand {
            Datum::Text(text) => 3 * text.matches(['Σ', 'σ', 'ς']).count(),
            _ => 0,
        };
        // This rounds as the operators do, so a bound never exceeds a distance.
        let distance = |shared: usize| 1.0 - (shared + hidden) as f32 / (lists.len() + hidden) as f32;
        let unlisted = if operand.is_null() { NULL_RANK } else { float_ordinal(1.0) };
        let bounds = (1..=lists.len()).map(|shared| float_ordinal(distance(shared).into()));
        let bounds = std::iter::once(unlisted).chain(bounds).collect();
        Ok(Self { lists, bounds, listed: Vec::new(), table: List::new(table, Vec::new()) })
    }

    /// Turns the least keys into candidates, as long as every list has a batch that shows whether it has them.
    fn merge(&mut self, candidates: &mut Queue) {
        for _ in 0..MERGE_COMPARISONS.div_ceil(self.lists.len().max(1)) {
            // An empty batch is the least.
            let Some(Some(key)) = self.lists.iter().map(|list| list.batch.front()).min() else { return };
            let (key, mut shared) = (RowKey::from_slice(key), 0);
            for list in self.lists.iter_mut().filter(|list| list.batch[0][..] == key[..]) {
                list.batch.pop_front();
                shared += 1;
            }
            candidates.push(Reverse((self.bounds[shared], RowKey::from_slice(&key))));
            self.listed.push(key);
        }
    }
}

impl Frontier for Trigrams {
    fn bound(&self) -> Option<Rank> {
        (!self.table.is_exhausted()).then(|| self.bounds[self.lists.len()])
    }

    fn expand(&mut self, exec: &ExecContext<'_>, candidates: &mut Queue) -> Result<(), Stop> {
        if self.lists.is_empty() {
            self.table.read(exec)?;
            let unlisted = self.table.batch.drain(..).filter(|key| self.listed.binary_search(key).is_err());
            candidates.extend(unlisted.map(|key| Reverse((self.bounds[0], key))));
            return Ok(());
        }
        if let Some(list) = self.lists.iter_mut().find(|list| list.batch.is_empty()) {
            list.read(exec)?;
        }
        self.lists.retain(|list| !list.is_exhausted());
        self.merge(candidates);
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.listed.capacity() * size_of::<RowKey>()
    }
}
