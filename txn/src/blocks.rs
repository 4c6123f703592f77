//! Arrays that grow without moving their elements.
//!
//! A vector copies all its elements when it doubles, which stalls the core for a transaction with a million rows. In
//! these arrays only the first block grows like a vector, and small transactions never need a second one.
//!
//! ```text
//!   first  [ 0 1 2 ... 4095 ]     rest  [ 4096 ... 8191 ] [ 8192 ... 9000        ]
//! ```

/// Elements per block.
const BLOCK: usize = 4_096;

/// The bytes of an [`Arena`]'s first block, and those of its largest, unless one slice needs more.
const ARENA_FIRST_BLOCK: usize = 16 << 10;
const ARENA_BLOCK: usize = 1 << 20;

/// Blocks freed per step.
const SHED: usize = 8;

/// An array that grows in blocks: see the module's documentation.
#[derive(Debug)]
pub struct Blocks<T> {
    first: Vec<T>,
    /// Every block but the last is full. If there are any, `first` is full too.
    rest: Vec<Vec<T>>,
}

impl<T> Default for Blocks<T> {
    fn default() -> Self {
        Self { first: Vec::new(), rest: Vec::new() }
    }
}

impl<T> Blocks<T> {
    /// Returns the number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        match self.rest.last() {
            None => self.first.len(),
            Some(last) => self.rest.len() * BLOCK + last.len(),
        }
    }

    /// Returns whether the array is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Returns the last element.
    #[inline]
    pub fn last(&self) -> Option<&T> {
        self.rest.last().unwrap_or(&self.first).last()
    }

    /// Appends an element.
    #[inline]
    pub fn push(&mut self, element: T) {
        if self.first.len() < BLOCK { self.first.push(element) } else { self.push_to_rest(element) }
    }

    #[inline(never)]
    fn push_to_rest(&mut self, element: T) {
        match self.rest.last_mut() {
            Some(last) if last.len() < BLOCK => last.push(element),
            _ => {
                let mut block = Vec::with_capacity(BLOCK);
                block.push(element);
                self.rest.push(block);
            }
        }
    }

    /// Removes and returns the last element.
    #[inline]
    pub fn pop(&mut self) -> Option<T> {
        let Some(last) = self.rest.last_mut() else { return self.first.pop() };
        let element = last.pop();
        if last.is_empty() {
            self.rest.pop();
        }
        element
    }

    /// Returns the element at index `number`. Panics if it is out of bounds.
    #[inline]
    pub fn get(&self, number: usize) -> &T {
        match self.first.get(number) {
            Some(element) => element,
            None => &self.rest[number / BLOCK - 1][number % BLOCK],
        }
    }

    /// Like [`Self::get`], but mutable.
    #[inline]
    pub fn get_mut(&mut self, number: usize) -> &mut T {
        match number < self.first.len() {
            true => &mut self.first[number],
            false => &mut self.rest[number / BLOCK - 1][number % BLOCK],
        }
    }

    /// Iterates over the elements from index `number` on.
    pub(crate) fn iter_from(&self, number: usize) -> impl Iterator<Item = &T> {
        let first = self.first.get(number..).unwrap_or_default();
        let skipped = number.saturating_sub(BLOCK);
        let rest = self.rest.iter().skip(skipped / BLOCK).enumerate();
        let rest = rest.flat_map(move |(at, block)| &block[if at == 0 { skipped % BLOCK } else { 0 }..]);
        first.iter().chain(rest)
    }

    /// Copies the first `len` elements.
    pub(crate) fn beginning(&self, len: usize) -> Self
    where
        T: Copy,
    {
        let mut copy = Self::default();
        self.iter_from(0).take(len).for_each(|element| copy.push(*element));
        copy
    }

    /// Shortens the array to `len` elements.
    pub fn truncate(&mut self, len: usize) {
        if len <= BLOCK {
            self.rest.clear();
            self.first.truncate(len);
            return;
        }
        self.rest.truncate((len - 1) / BLOCK);
        if let Some(last) = self.rest.last_mut() {
            last.truncate((len - 1) % BLOCK + 1);
        }
    }

    /// Removes all elements and retains capacity for `keep`.
    pub(crate) fn clear(&mut self, keep: usize) {
        if self.rest.capacity() > 0 {
            self.rest = Vec::new();
        }
        self.first.clear();
        self.first.shrink_to(keep);
    }

    /// Returns whether freeing it takes more than one [`Self::shed`].
    pub(crate) fn is_large(&self) -> bool {
        self.rest.len() > SHED
    }

    /// Frees part of a large array, and returns whether it is still large. Call it repeatedly to keep [`Self::clear`]
    /// fast.
    pub(crate) fn shed(&mut self) -> bool {
        self.rest.truncate(self.rest.len().saturating_sub(SHED));
        !self.rest.is_empty()
    }
}

/// An append-only store of byte slices with stable positions.
#[derive(Debug, Default)]
pub(crate) struct Arena {
    first: Vec<u8>,
    rest: Vec<Vec<u8>>,
}

/// A position in an arena: a block and an offset in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct At {
    block: u32,
    byte: u32,
}

impl At {
    /// Returns a later position within the same slice.
    pub(crate) fn after(self, bytes: u32) -> Self {
        Self { byte: self.byte + bytes, ..self }
    }
}

impl Arena {
    /// Appends the concatenation of `head` and `tail`.
    #[inline]
    pub(crate) fn push(&mut self, head: &[u8], tail: &[u8]) -> At {
        let bytes = head.len() + tail.len();
        let last: &Vec<u8> = self.rest.last().unwrap_or(&self.first);
        // Only the first block grows, because growing copies it.
        if last.len() + bytes > last.capacity().max(ARENA_FIRST_BLOCK) && !last.is_empty() {
            self.add_block(bytes);
        }
        let at = self.end();
        let block = self.rest.last_mut().unwrap_or(&mut self.first);
        block.extend_from_slice(head);
        block.extend_from_slice(tail);
        at
    }

    #[cold]
    fn add_block(&mut self, bytes: usize) {
        let planned: usize = ARENA_FIRST_BLOCK << (2 * (self.rest.len() + 1)).min(8);
        self.rest.push(Vec::with_capacity(planned.min(ARENA_BLOCK).max(bytes)));
    }

    #[inline]
    pub(crate) fn get(&self, at: At, len: u32) -> &[u8] {
        let block = match at.block {
            0 => &self.first,
            block => &self.rest[block as usize - 1],
        };
        &block[at.byte as usize..][..len as usize]
    }

    /// Returns the position after the last slice.
    #[inline]
    pub(crate) fn end(&self) -> At {
        let last = self.rest.last().unwrap_or(&self.first);
        At { block: self.rest.len() as u32, byte: last.len() as u32 }
    }

    /// Copies the arena up to `end`. Positions remain valid in the copy.
    pub(crate) fn beginning(&self, end: At) -> Self {
        let mut copy = Self { first: self.first.clone(), rest: self.rest[..end.block as usize].to_vec() };
        copy.truncate(end);
        copy
    }

    /// Removes everything after `end`.
    pub(crate) fn truncate(&mut self, end: At) {
        self.rest.truncate(end.block as usize);
        self.rest.last_mut().unwrap_or(&mut self.first).truncate(end.byte as usize);
    }

    /// Removes everything and retains `keep` bytes of capacity.
    pub(crate) fn clear(&mut self, keep: usize) {
        if self.rest.capacity() > 0 {
            self.rest = Vec::new();
        }
        self.first.clear();
        self.first.shrink_to(keep);
    }

    /// See [`Blocks::is_large`].
    pub(crate) fn is_large(&self) -> bool {
        self.rest.len() > SHED
    }

    /// See [`Blocks::shed`].
    pub(crate) fn shed(&mut self) -> bool {
        self.rest.truncate(self.rest.len().saturating_sub(SHED));
        !self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_an_array() {
        for len in [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 2 * BLOCK, 2 * BLOCK + 1, 3 * BLOCK + 7] {
            let mut blocks = Blocks::default();
            (0..len).for_each(|number| blocks.push(number));
            assert_eq!((blocks.len(), blocks.is_empty()), (len, len == 0));
            assert!((0..len).all(|number| *blocks.get(number) == number && *blocks.get_mut(number) == number));
            for from in [0, 1, BLOCK - 1, BLOCK, BLOCK + 1, 2 * BLOCK, 2 * BLOCK + 3, len]
                .into_iter()
                .filter(|from| *from <= len)
            {
                assert!(blocks.iter_from(from).copied().eq(from..len), "{from} of {len}");
                let mut part = Blocks::default();
                (0..len).for_each(|number| part.push(number));
                part.truncate(from);
                assert_eq!(part.len(), from);
                part.push(9);
                assert_eq!((part.len(), *part.get(from)), (from + 1, 9));
            }
            let taken: Vec<usize> = std::iter::from_fn(|| blocks.pop()).collect();
            assert!(taken.into_iter().eq((0..len).rev()) && blocks.is_empty());
        }
    }

    #[test]
    fn pieces_of_any_length_come_back() {
        let mut arena = Arena::default();
        let lengths = [3, 0, ARENA_BLOCK - 9, 20, ARENA_BLOCK, 5 * ARENA_BLOCK, 1, 7];
        let mut ends = Vec::new();
        let mut push = |arena: &mut Arena, fill: u8, len: usize| {
            ends.push(arena.end());
            (arena.push(&[fill], &vec![fill; len]), fill, len)
        };
        let pieces: Vec<_> = (1..).zip(lengths).map(|(fill, len)| push(&mut arena, fill, len)).collect();
        let holds = |arena: &Arena, pieces: &[(At, u8, usize)]| {
            pieces.iter().all(|(at, fill, len)| arena.get(*at, *len as u32 + 1).iter().all(|byte| byte == fill))
        };
        assert!(holds(&arena, &pieces));
        for kept in (0..pieces.len()).rev() {
            arena.truncate(ends[kept]);
            assert_eq!(arena.end(), ends[kept]);
            arena.push(&[99], &[99; 100]);
            assert!(holds(&arena, &pieces[..kept]), "{kept}");
            arena.truncate(ends[kept]);
        }
        assert_eq!(arena.end(), At::default());
    }

    #[test]
    fn much_is_given_back_a_little_at_a_time() {
        let mut blocks = Blocks::default();
        (0..20 * BLOCK).for_each(|number| blocks.push(number));
        let steps = std::iter::from_fn(|| blocks.shed().then_some(())).count();
        assert_eq!((steps, blocks.len()), (2, BLOCK));
    }
}
