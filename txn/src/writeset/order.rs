//! A two-level B-tree of entry numbers whose keys are stored in an arena.
//!
//! ```text
//!   lasts:  [      c ] [    f ] [      z ]     the prefix of each chunk's last key
//!   chunks: [ a b  c ] [ d  f ] [ g x  z ]     key prefixes, in order, at most CHUNK in each
//!           [ 4 0  7 ] [ 2  9 ] [ 1 3  8 ]     entry numbers
//! ```
//! Most keys differ in their prefixes, so a search rarely reads the keys themselves. A small transaction has one chunk,
//! which is a sorted vector. Inserting in key order, as COPY does, appends.

use std::cmp::Ordering;

/// Maximum number of entries in a chunk.
const CHUNK: usize = 512;

/// Up to this many entries, comparing all prefixes is faster than a binary search.
const SCANNED_MAX: usize = 8;

/// The entry numbers, sorted by key.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// A chunk can be empty only if it is the only one.
    chunks: Vec<Chunk>,
    lasts: Vec<u128>,
}

#[derive(Debug, Default)]
struct Chunk {
    heads: Vec<u128>,
    entries: Vec<u32>,
}

/// A position in the order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    chunk: usize,
    slot: usize,
}

impl Order {
    /// Returns the position of the first entry that is not less than the search key, whose prefix is `head`. `compare`
    /// compares an entry with the search key.
    #[inline]
    pub(super) fn lower_bound(&self, head: u128, compare: impl Fn(u32) -> Ordering) -> Place {
        let before = |own: u128, entry: Option<&u32>| {
            own < head || (own == head && entry.is_none_or(|entry| compare(*entry) == Ordering::Less))
        };
        let chunk: usize = match self.lasts.len() {
            1 => 0,
            len => first_not(len, |chunk| before(self.lasts[chunk], self.chunks[chunk].entries.last())),
        };
        let Some(Chunk { heads, entries }) = self.chunks.get(chunk) else { return self.end() };
        let slot: usize = first_not(heads.len(), |slot| before(heads[slot], entries.get(slot)));
        if slot < heads.len() { Place { chunk, slot } } else { self.end() }
    }

    /// Returns whether a quick test shows that no key has this prefix.
    #[inline]
    pub(super) fn lacks_head(&self, head: u128) -> bool {
        match &self.chunks[..] {
            [only] if only.heads.len() <= SCANNED_MAX => only.heads.iter().all(|own| *own != head),
            _ => self.lasts.last().is_none_or(|last| *last < head),
        }
    }

    /// Returns the last entry in key order, after its prefix.
    #[inline]
    pub(super) fn last(&self) -> Option<(u128, u32)> {
        let chunk: &Chunk = self.chunks.last()?;
        Some((*chunk.heads.last()?, *chunk.entries.last()?))
    }

    /// Returns the position after the last entry.
    #[inline]
    pub(super) fn end(&self) -> Place {
        Place { chunk: self.chunks.len(), slot: 0 }
    }

    /// Returns the entry at `place`, if any.
    pub(super) fn at(&self, place: Place) -> Option<u32> {
        self.chunks.get(place.chunk)?.entries.get(place.slot).copied()
    }

    /// Returns the entry at `place` if its key has this prefix. That saves reading most other keys.
    #[inline]
    pub(super) fn with_head(&self, place: Place, head: u128) -> Option<u32> {
        let chunk = self.chunks.get(place.chunk)?;
        (*chunk.heads.get(place.slot)? == head).then(|| chunk.entries[place.slot])
    }

    /// Inserts `entry`, whose key has the prefix `head`, at `place`, which came from [`Self::lower_bound`].
    #[inline]
    pub(super) fn insert(&mut self, place: Place, head: u128, entry: u32) {
        match (place == self.end(), self.chunks.last_mut().zip(self.lasts.last_mut())) {
            (true, Some((chunk, last))) if chunk.entries.len() < CHUNK => {
                chunk.heads.push(head);
                chunk.entries.push(entry);
                *last = head;
            }
            _ => self.insert_anywhere(place, head, entry),
        }
    }

    fn insert_anywhere(&mut self, place: Place, head: u128, entry: u32) {
        let Place { mut chunk, mut slot } = place;
        if chunk == self.chunks.len() {
            // When appending, start a new chunk instead of splitting the last one.
            if self.chunks.last().is_none_or(|last| last.entries.len() >= CHUNK) {
                let room = if self.chunks.is_empty() { 0 } else { CHUNK };
                self.chunks.push(Chunk { heads: Vec::with_capacity(room), entries: Vec::with_capacity(room) });
                self.lasts.push(head);
            }
            chunk = self.chunks.len() - 1;
            slot = self.chunks[chunk].entries.len();
        }
        if self.chunks[chunk].entries.len() >= CHUNK {
            let Chunk { heads, entries } = &mut self.chunks[chunk];
            let upper = Chunk { heads: heads.split_off(CHUNK / 2), entries: entries.split_off(CHUNK / 2) };
            self.chunks.insert(chunk + 1, upper);
            self.lasts.insert(chunk, 0);
            self.note_last(chunk);
            if slot > CHUNK / 2 {
                (chunk, slot) = (chunk + 1, slot - CHUNK / 2);
            }
        }
        self.chunks[chunk].heads.insert(slot, head);
        self.chunks[chunk].entries.insert(slot, entry);
        self.note_last(chunk);
    }

    /// Removes the entry at `place`.
    pub(super) fn remove(&mut self, place: Place) {
        let Place { chunk, slot } = place;
        self.chunks[chunk].heads.remove(slot);
        self.chunks[chunk].entries.remove(slot);
        if self.chunks[chunk].entries.is_empty() && self.chunks.len() > 1 {
            self.chunks.remove(chunk);
            self.lasts.remove(chunk);
            return;
        }
        self.note_last(chunk);
    }

    fn note_last(&mut self, chunk: usize) {
        self.lasts[chunk] = self.chunks[chunk].heads.last().copied().unwrap_or(0);
    }

    /// Returns the number of entries between two positions.
    pub(super) fn between(&self, from: Place, upto: Place) -> usize {
        let len = |chunk: &Chunk| chunk.entries.len();
        let before = |place: Place| self.chunks.iter().take(place.chunk).map(len).sum::<usize>() + place.slot;
        before(upto).saturating_sub(before(from))
    }

    /// Returns the position after `place`.
    pub(super) fn after(&self, place: Place) -> Place {
        let next = Place { slot: place.slot + 1, ..place };
        match self.chunks.get(place.chunk) {
            Some(chunk) if next.slot >= chunk.entries.len() => Place { chunk: place.chunk + 1, slot: 0 },
            _ => next,
        }
    }

    /// Returns the position before `place`, if any.
    pub(super) fn before(&self, place: Place) -> Option<Place> {
        if place.slot > 0 {
            return Some(Place { slot: place.slot - 1, ..place });
        }
        let chunk = place.chunk.checked_sub(1)?;
        let slot = self.chunks[chunk].entries.len().checked_sub(1)?;
        Some(Place { chunk, slot })
    }

    /// Iterates over all entries in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter().copied())
    }

    /// Removes all entries and retains the first chunk's memory.
    pub(super) fn clear(&mut self) {
        self.chunks.truncate(1);
        if let Some(first) = self.chunks.first_mut() {
            first.heads.clear();
            first.entries.clear();
            self.lasts.truncate(1);
            self.note_last(0);
        }
    }
}

/// Returns the first index below `len` for which `before` is false, by binary search.
#[inline]
fn first_not(len: usize, before: impl Fn(usize) -> bool) -> usize {
    let (mut from, mut upto) = (0, len);
    while from < upto {
        let middle = from.midpoint(upto);
        match before(middle) {
            true => from = middle + 1,
            false => upto = middle,
        }
    }
    from
}
