//! Intersection and union of posting lists by alternating seeks.
//!
//! The scan has a *target*, the smallest primary key that it may still return, and a batch of keys from each list. A
//! step either returns the target, moves it past keys that the batches rule out, or reads a list at the target. Lists
//! take turns at being read, so the shortest list of an intersection bounds the number of seeks.
//!
//! A key is skipped only because it is absent from a range that a cursor has read and recorded. A concurrent write that
//! would add it to the result therefore conflicts with the read set.

use std::ops::Bound;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use super::entries::{PREFIX_BYTES, Prefix};
use super::token_range::TokenRange;
use crate::api::Stop;

/// The smallest and largest number of keys in a batch.
const BATCH_KEYS: (usize, usize) = (4, 128);

/// What the batches show about the target, from the most to the least promising.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict<'a> {
    /// The target matches.
    Match,
    /// A list must be read to decide.
    Unknown,
    /// No key from the target up to this one, exclusive, matches.
    SkipTo(&'a [u8]),
    /// No further key matches.
    End,
}

/// A combination of posting lists.
#[derive(Clone, Debug)]
pub(super) enum Node {
    /// The keys of the list at this position.
    List(usize),
    /// The keys that at least this many of the nodes have. The number is positive.
    AtLeast(usize, Vec<Node>),
}

impl Node {
    /// Combines nodes. A `count` of 1 is their union, and a `count` of `nodes.len()` their intersection.
    pub(super) fn at_least(count: usize, mut nodes: Vec<Node>) -> Node {
        if count == 1 && nodes.len() == 1 { nodes.remove(0) } else { Node::AtLeast(count, nodes) }
    }

    fn verdict<'a>(&self, lists: &'a [PostingList], target: &[u8]) -> Verdict<'a> {
        let (count, nodes) = match self {
            Node::List(list) => return lists[*list].verdict(target),
            Node::AtLeast(count, nodes) => (*count, nodes),
        };
        let verdicts = nodes.iter().map(|node| node.verdict(lists, target));
        let verdict = match count {
            _ if count > nodes.len() => None,
            _ if count == nodes.len() => verdicts.max(),
            1 => verdicts.min(),
            _ => Some(*verdicts.collect::<Vec<_>>().select_nth_unstable(count - 1).1),
        };
        verdict.unwrap_or(Verdict::End)
    }
}

/// A position in the entries of one token, or of a range of tokens.
#[derive(Clone, Debug)]
pub(super) struct PostingList {
    space: SpaceId,
    prefix: Prefix,
    /// The source of the batches if the list covers a range of tokens. [`Postings::peek`] shares it.
    range: Option<Arc<TokenRange>>,
    /// The concatenated primary keys of the batch.
    bytes: Vec<u8>,
    /// The end offset of each key in `bytes`.
    ends: Vec<usize>,
    /// The first key of the batch that is not below the target.
    next: usize,
    /// How often `next` has moved within the batch.
    moves: usize,
    /// Whether the batch contains the last key of the list.
    is_last: bool,
}

impl PostingList {
    pub(super) fn new(space: SpaceId, prefix: Prefix) -> Self {
        Self { space, prefix, range: None, bytes: Vec::new(), ends: Vec::new(), next: 0, moves: 0, is_last: false }
    }

    pub(super) fn of_range(space: SpaceId, first: Prefix, last: Prefix) -> Self {
        Self { range: Some(Arc::new(TokenRange::new(first, last))), ..Self::new(space, first) }
    }

    fn head(&self) -> Option<&[u8]> {
        let end = *self.ends.get(self.next)?;
        Some(&self.bytes[self.next.checked_sub(1).map_or(0, |previous| self.ends[previous])..end])
    }

    fn needs_read(&self) -> bool {
        self.next == self.ends.len() && !self.is_last
    }

    fn verdict(&self, target: &[u8]) -> Verdict<'_> {
        match self.head() {
            Some(head) if head == target => Verdict::Match,
            Some(head) => Verdict::SkipTo(head),
            None if self.is_last => Verdict::End,
            None => Verdict::Unknown,
        }
    }

    fn skip_to(&mut self, target: &[u8]) {
        let before = self.next;
        while self.head().is_some_and(|head| head < target) {
            self.next += 1;
        }
        self.moves += usize::from(self.next > before);
    }

    /// Reads the batch that starts at `target`. Batches grow while the scan steps through them, and shrink when it
    /// jumps over them. After an error, the keys read so far form a valid batch.
    fn read(&mut self, shard: &Shard, txn: &Txn, target: &[u8]) -> Result<(), Stop> {
        let wanted = if self.moves * 3 > self.ends.len() { self.ends.len() * 2 } else { self.ends.len() / 2 };
        let wanted = wanted.clamp(BATCH_KEYS.0, BATCH_KEYS.1);
        self.bytes.clear();
        self.ends.clear();
        (self.next, self.moves) = (0, 0);
        if let Some(range) = &mut self.range {
            if !range.is_complete() {
                // A look-ahead stops instead of copying the keys.
                return Arc::get_mut(range).ok_or(Stop::Pause)?.collect(shard, txn, self.space);
            }
            for key in range.keys_from(target).take(wanted) {
                self.bytes.extend_from_slice(key);
                self.ends.push(self.bytes.len());
            }
            self.is_last = self.ends.len() < wanted;
            return Ok(());
        }
        let (start, end) = ([&self.prefix[..], target].concat(), prefix_end(&self.prefix));
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let range = KeyRange { start: Bound::Included(start.as_slice()), end };
        let mut cursor = shard.scan(txn, self.space, range, Direction::Forward)?;
        while self.ends.len() < wanted {
            let Some(entry) = cursor.next()? else {
                self.is_last = true;
                break;
            };
            self.bytes.extend_from_slice(&entry.key[PREFIX_BYTES..]);
            self.ends.push(self.bytes.len());
        }
        Ok(())
    }
}

/// A running search. It returns primary keys in ascending order, without duplicates.
#[derive(Clone, Debug)]
pub(crate) struct Postings {
    root: Node,
    lists: Vec<PostingList>,
    target: Vec<u8>,
    /// The list that is considered first for the next read.
    turn: usize,
}

impl Postings {
    pub(super) fn new(root: Node, lists: Vec<PostingList>) -> Self {
        Self { root, lists, target: Vec::new(), turn: 0 }
    }

    /// Replaces `key` with the next primary key, or returns `false` at the end. After a [`Stop`], the next call
    /// continues without losing or repeating a key. It calls `count_work` after each seek or skip.
    pub(crate) fn advance(
        &mut self,
        shard: &Shard,
        txn: &Txn,
        count_work: &mut dyn FnMut() -> Result<(), Stop>,
        key: &mut Vec<u8>,
    ) -> Result<bool, Stop> {
        loop {
            key.clear();
            match self.root.verdict(&self.lists, &self.target) {
                Verdict::End => return Ok(false),
                Verdict::Match => {
                    key.extend_from_slice(&self.target);
                    // The smallest greater key.
                    self.target.push(0);
                    self.skip_lists();
                    return Ok(true);
                }
                Verdict::SkipTo(next) => {
                    self.target.clear();
                    self.target.extend_from_slice(next);
                    self.skip_lists();
                    count_work()?;
                }
                Verdict::Unknown => {
                    // A verdict visits all lists, so a large union reads several of them before the next one.
                    let unread = self.lists.iter().filter(|list| list.needs_read()).count();
                    for _ in 0..unread.div_ceil(16) {
                        self.read_next_list(shard, txn)?;
                        count_work()?;
                    }
                }
            }
        }
    }

    /// Returns up to `most` of the following keys, for prefetching their rows. It does a bounded amount of work and
    /// does not move the scan.
    pub(crate) fn peek(&self, shard: &Shard, txn: &Txn, most: usize) -> Vec<Vec<u8>> {
        let (mut ahead, mut keys, mut key) = (self.clone(), Vec::new(), Vec::new());
        let mut steps = 0..2 * most;
        let count_work = &mut || steps.next().map(drop).ok_or(Stop::Pause);
        while keys.len() < most && matches!(ahead.advance(shard, txn, count_work, &mut key), Ok(true)) {
            keys.push(key.clone());
        }
        keys
    }

    fn skip_lists(&mut self) {
        for list in &mut self.lists {
            list.skip_to(&self.target);
        }
    }

    /// Reads the next list that needs it. There must be one.
    fn read_next_list(&mut self, shard: &Shard, txn: &Txn) -> Result<(), Stop> {
        while !self.lists[self.turn].needs_read() {
            self.turn = (self.turn + 1) % self.lists.len();
        }
        self.lists[self.turn].read(shard, txn, &self.target)?;
        self.turn = (self.turn + 1) % self.lists.len();
        Ok(())
    }
}
