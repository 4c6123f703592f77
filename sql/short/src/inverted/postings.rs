//! Intersection and union of posting lists by alternating seeks.
//!
//! The scan has a *target*, the smallest primary key that it may still return, and a batch of keys from each list. A
//! step either returns the target, moves it past keys that the batches rule out, or reads a list at the target. Lists
//! take turns at being read, so the shortest list of an intersection bounds the number of seeks.
//!
//! A key is skipped only because it is absent from a range that a cursor has read and recorded. A concurrent write that
//! would add it to the result therefore conflicts with the read set.
//!
//! The entries of a region are not in primary key order, so its list is unknown until all have been collected. While
//! only a large region is missing, the scan also returns the row at the target after each step. A rare token beside the
//! region, or a LIMIT, then ends the search early.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_txn::{Direction, ReadTask, Shard, Txn};
use smallvec::SmallVec;

use super::region::{Reading, RegionScan, key_range};
use crate::api::Stop;

/// The smallest and largest number of keys in a batch.
const BATCH_KEYS: (usize, usize) = (4, 128);

/// The most lookups that replace seeks into a frequent token's list, before a batch shows whether it is still skipped.
const LOOKUPS_MAX: usize = 16;

/// The number of batches of the current size that a read from disk loads.
const FETCH_BATCHES: usize = 8;

/// The number of keys of the shortest list at which a read from disk also loads another list.
const FETCH_SEEKS: usize = 64;

/// The number of collected keys from which a region counts as large.
const LARGE_REGION_KEYS: usize = 512;

/// A primary key.
pub(super) type RowKey = SmallVec<[u8; 16]>;

/// Why a search returns a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Candidate {
    /// The row has the required entries.
    Listed,
    /// The lists that are known do not rule it out.
    Undecided,
}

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

/// The origin of a list's batches.
#[derive(Clone, Debug)]
enum Entries {
    /// The entries with this prefix.
    Token(SpaceId, Vec<u8>),
    /// A region and the keys that have been collected. [`Postings::peek`] shares them.
    Region(Arc<(RegionScan, BTreeSet<RowKey>)>),
}

/// A position in the entries of one token, or of a region.
#[derive(Clone, Debug)]
pub(super) struct PostingList {
    entries: Entries,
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
    /// Whether the scan jumps over most of its keys.
    is_skipped: bool,
    /// Whether the last read found its target.
    had_target: bool,
    /// The remaining reads that look up only the target, which costs much less than a cursor.
    lookups: usize,
}

impl PostingList {
    fn new(entries: Entries) -> Self {
        Self {
            entries,
            bytes: Vec::new(),
            ends: Vec::new(),
            next: 0,
            moves: 0,
            is_last: false,
            is_skipped: false,
            had_target: false,
            lookups: 0,
        }
    }

    pub(super) fn of_token(space: SpaceId, prefix: Vec<u8>) -> Self {
        Self::new(Entries::Token(space, prefix))
    }

    pub(super) fn of_region(scan: RegionScan) -> Self {
        Self::new(Entries::Region(Arc::new((scan, BTreeSet::new()))))
    }

    fn is_collecting_large_region(&self) -> bool {
        matches!(&self.entries, Entries::Region(own) if !own.0.is_complete() && own.1.len() >= LARGE_REGION_KEYS)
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
    /// jumps over them. After an error, the keys read so far form a valid batch. Adds the memory of collected keys
    /// to `new_bytes`.
    fn read(&mut self, shard: &Shard, txn: &Txn, target: &[u8], new_bytes: &mut usize) -> Result<(), Stop> {
        let wanted = if self.moves * 3 > self.ends.len() { self.ends.len() * 2 } else { self.ends.len() / 2 };
        let wanted = wanted.clamp(BATCH_KEYS.0, BATCH_KEYS.1);
        // The scan has used the first key of the batch, and jumped over all others.
        if self.had_target && self.moves <= 2 && self.ends.len() >= BATCH_KEYS.0 {
            self.lookups = LOOKUPS_MAX;
        }
        self.is_skipped = wanted == BATCH_KEYS.0 || self.lookups > 0;
        self.bytes.clear();
        self.ends.clear();
        (self.next, self.moves) = (0, 0);
        let mut add = |key: &[u8]| {
            self.bytes.extend_from_slice(key);
            self.ends.push(self.bytes.len());
        };
        if let (Entries::Token(space, prefix), 1..) = (&self.entries, self.lookups)
            && shard.get(txn, *space, &[prefix.as_slice(), target].concat(), &mut Vec::new())?
        {
            add(target);
            self.lookups -= 1;
            return Ok(());
        }
        self.lookups = 0;
        match &mut self.entries {
            Entries::Token(space, prefix) => read_token((shard, txn), (*space, &prefix[..]), target, wanted, &mut add)?,
            Entries::Region(own) if own.0.is_complete() => {
                let following = own.1.range::<[u8], _>((Bound::Included(target), Bound::Unbounded));
                following.take(wanted).for_each(|key| add(key));
            }
            Entries::Region(own) => {
                // A look-ahead stops instead of copying the keys.
                let (scan, keys) = Arc::get_mut(own).ok_or(Stop::Pause)?;
                return scan.step(shard, txn, Reading::Snapshot, &mut |_, key| {
                    *new_bytes += usize::from(keys.insert(RowKey::from_slice(key))) * (size_of::<RowKey>() + key.len());
                });
            }
        }
        self.is_last = self.ends.len() < wanted;
        self.had_target = self.head() == Some(target);
        Ok(())
    }
}

/// Calls `add` with up to `wanted` primary keys from `target` on, of the entries with a prefix.
pub(super) fn read_token(
    (shard, txn): (&Shard, &Txn),
    (space, prefix): (SpaceId, &[u8]),
    target: &[u8],
    wanted: usize,
    add: &mut impl FnMut(&[u8]),
) -> Result<(), Stop> {
    let (start, end) = ([prefix, target].concat(), prefix_end(prefix));
    let mut cursor = shard.scan(txn, space, key_range(&start, end.as_deref()), Direction::Forward)?;
    for _ in 0..wanted {
        match cursor.next().map_err(Stop::from) {
            Ok(Some(entry)) => add(&entry.key[prefix.len()..]),
            Ok(None) => break,
            // A seek into the list of a frequent token needs only the entries at the target.
            Err(Stop::Fetch(task)) => return Err(Stop::Fetch(Box::new(task.with_rows_ahead(FETCH_BATCHES * wanted)))),
            Err(stop) => return Err(stop),
        }
    }
    Ok(())
}

/// A running search. It returns primary keys in ascending order, without duplicates.
#[derive(Clone, Debug)]
pub(super) struct Postings {
    /// The space of the rows.
    table: SpaceId,
    root: Node,
    lists: Vec<PostingList>,
    target: Vec<u8>,
    /// The list that is considered first for the next read.
    turn: usize,
    /// Whether a list has been read since the last undecided candidate.
    has_read: bool,
    new_bytes: usize,
}

impl Postings {
    pub(super) fn new(table: SpaceId, root: Node, lists: Vec<PostingList>) -> Self {
        Self { table, root, lists, target: Vec::new(), turn: 0, has_read: false, new_bytes: 0 }
    }

    /// Returns the memory of the keys that it has collected since the last call.
    pub(super) fn take_new_bytes(&mut self) -> usize {
        std::mem::take(&mut self.new_bytes)
    }

    /// Replaces `key` with the next primary key, or returns `None` at the end. After a [`Stop`], the next call
    /// continues without losing or repeating a key. It calls `count_work` after each seek or skip.
    pub(super) fn advance(
        &mut self,
        shard: &Shard,
        txn: &Txn,
        count_work: &mut dyn FnMut() -> Result<(), Stop>,
        key: &mut Vec<u8>,
    ) -> Result<Option<Candidate>, Stop> {
        loop {
            key.clear();
            match self.root.verdict(&self.lists, &self.target) {
                Verdict::End => return Ok(None),
                Verdict::Match => {
                    key.extend_from_slice(&self.target);
                    self.pass(key);
                    return Ok(Some(Candidate::Listed));
                }
                Verdict::SkipTo(next) => {
                    self.target.clear();
                    self.target.extend_from_slice(next);
                    self.skip_lists();
                    count_work()?;
                }
                Verdict::Unknown if self.has_read && self.awaits_only_large_regions() => {
                    return self.next_row(shard, txn, key);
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
    pub(super) fn peek(&self, shard: &Shard, txn: &Txn, most: usize) -> Vec<Vec<u8>> {
        let (mut ahead, mut keys, mut key) = (self.clone(), Vec::new(), Vec::new());
        let mut steps = 0..2 * most;
        let count_work = &mut || steps.next().map(drop).ok_or(Stop::Pause);
        while keys.len() < most && matches!(ahead.advance(shard, txn, count_work, &mut key), Ok(Some(_))) {
            keys.push(key.clone());
        }
        keys
    }

    /// Returns the reads that follow one which has missed the cache. An intersection seeks in the current list to each
    /// key of the list that has moved the target.
    pub(super) fn following_seeks(&self, shard: &Shard, txn: &Txn) -> Vec<ReadTask> {
        let leader = self.lists.iter().find(|list| list.head() == Some(&self.target[..])).map(|list| &list.entries);
        let (Node::AtLeast(2.., _), Some(Entries::Token(leader, token)), Entries::Token(space, prefix)) =
            (&self.root, leader.filter(|_| self.lists[self.turn].is_skipped), &self.lists[self.turn].entries)
        else {
            return Vec::new();
        };
        let (end, mut tasks) = (prefix_end(prefix), Vec::new());
        let mut add = |key: &[u8]| {
            let start = [&prefix[..], key].concat();
            let task = shard.prefetch(txn, *space, key_range(&start, end.as_deref()), Direction::Forward);
            tasks.extend(task.ok().flatten().map(|task| task.with_rows_max(BATCH_KEYS.0)));
        };
        // The search itself meets any error later.
        drop(read_token((shard, txn), (*leader, &token[..]), &self.target, FETCH_SEEKS, &mut add));
        tasks
    }

    fn awaits_only_large_regions(&self) -> bool {
        self.lists.iter().all(|list| !list.needs_read() || list.is_collecting_large_region())
    }

    /// Puts the key of the table's first row from the target on into the empty buffer `key`.
    fn next_row(&mut self, shard: &Shard, txn: &Txn, key: &mut Vec<u8>) -> Result<Option<Candidate>, Stop> {
        read_token((shard, txn), (self.table, &[]), &self.target, 1, &mut |row: &[u8]| key.extend_from_slice(row))?;
        if key.is_empty() {
            return Ok(None);
        }
        self.has_read = false;
        self.pass(key);
        Ok(Some(Candidate::Undecided))
    }

    /// Moves the target to the smallest key above this one.
    fn pass(&mut self, key: &[u8]) {
        self.target.clear();
        self.target.extend_from_slice(key);
        self.target.push(0);
        self.skip_lists();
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
        self.lists[self.turn].read(shard, txn, &self.target, &mut self.new_bytes)?;
        self.has_read = true;
        self.turn = (self.turn + 1) % self.lists.len();
        Ok(())
    }
}
