//! The read set. It records keys and ranges rather than rows, so a phantom conflicts like any other write.

use std::num::NonZeroU32;
use std::ops::Bound;
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use rustc_hash::FxHashMap;

use crate::column_read_set::ColumnReadSet;
use crate::retained::Hold;

/// One recorded read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Read<'a> {
    /// One key, whether or not its row exists.
    Point(&'a [u8]),
    /// Every key of a range, whether or not its row exists.
    Range(KeyRange<'a>),
}

/// The number of recent column sets that are searched before a duplicate is stored.
const RECENT_COLUMN_SETS: usize = 8;

/// Filters may take up this part of a read set. Further scans have none, so that they do not make it collapse.
const FILTER_SHARE: usize = 16;

/// A recorded read with its space and columns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Remembered<'a> {
    pub(crate) space: SpaceId,
    pub(crate) read: Read<'a>,
    /// The columns that were read. `None` means the whole row.
    pub(crate) columns: Option<&'a Arc<dyn ColumnReadSet>>,
}

/// The row of an index entry that entered a range after the range was read, and that the read's filter rejects.
#[derive(Debug)]
pub(crate) struct ExcusedRow {
    /// The position of the read of the range. The row has the same filter, and is forgotten with it.
    pub(crate) origin: usize,
    pub(crate) space: SpaceId,
    pub(crate) key: Vec<u8>,
}

impl ExcusedRow {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.key.len()
    }
}

/// The reads of one transaction, in order. Their keys are stored in one arena.
#[derive(Debug)]
pub(crate) struct ReadSet {
    arena: Vec<u8>,
    reads: Vec<Stored>,
    /// The column sets of the reads. They are only ever cleared together.
    column_sets: Vec<Arc<dyn ColumnReadSet>>,
    /// The positions of the column sets with filters, by their addresses, so that each is counted once.
    filters: FxHashMap<usize, NonZeroU32>,
    /// They count as reads. A later statement's restart must not remove them, so they are not among `reads`.
    excused: Vec<ExcusedRow>,
    /// The memory of the filters and the excused rows.
    filter_bytes: usize,
    /// All reads have been validated up to this timestamp. A new read resets it to zero.
    valid_at: Timestamp,
    /// Keeps the rows readable that a validation in several steps compares.
    pub(crate) hold: Option<Hold>,
    /// Incremented by each collapse, which invalidates earlier marks.
    epoch: u32,
    /// The end of the reads that a collapse produced. They are never truncated.
    collapsed: ReadMark,
    bytes_max: usize,
    /// The size at which the set collapses: `bytes_max`, or more if the covering ranges themselves are large.
    collapse_at: usize,
    /// Whether anything was recorded since [`Self::clear`].
    used: bool,
}

#[derive(Clone, Copy, Debug)]
struct Stored {
    space: SpaceId,
    what: StoredRead,
    /// The position of its column set, counted from 1.
    columns: Option<NonZeroU32>,
}

#[derive(Clone, Copy, Debug)]
enum StoredRead {
    Point(Slice),
    Range(Bound<Slice>, Bound<Slice>),
}

/// A byte range in the arena.
#[derive(Clone, Copy, Debug)]
struct Slice {
    at: usize,
    len: u32,
}

/// A position to which the read set can be truncated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReadMark {
    epoch: u32,
    reads: usize,
    arena: usize,
}

impl ReadSet {
    /// Creates a read set of at most about `bytes_max` bytes. Above that it collapses into one covering range per
    /// space, which is safe but can cause false conflicts.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            arena: Vec::new(),
            reads: Vec::new(),
            column_sets: Vec::new(),
            filters: FxHashMap::default(),
            excused: Vec::new(),
            filter_bytes: 0,
            valid_at: Timestamp::ZERO,
            hold: None,
            epoch: 0,
            collapsed: ReadMark::default(),
            bytes_max,
            collapse_at: bytes_max,
            used: false,
        }
    }

    /// Returns the number of recorded reads.
    pub(crate) fn len(&self) -> usize {
        self.reads.len()
    }

    /// Returns the memory of the recorded reads.
    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.arena.len() + size_of_val(&*self.reads) + size_of_val(&*self.column_sets) + self.filter_bytes
    }

    /// Returns whether any read is limited to some columns or rows.
    #[inline]
    pub(crate) fn has_column_sets(&self) -> bool {
        !self.column_sets.is_empty()
    }

    /// Returns whether there is room for another filter.
    pub(crate) fn accepts_filters(&self) -> bool {
        self.filter_bytes < self.bytes_max / FILTER_SHARE
    }

    /// Iterates over all recorded reads.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Remembered<'_>> {
        let excused = self.excused.iter().map(|row| self.resolve_excused(row));
        self.reads.iter().map(|stored| self.resolve(stored)).chain(excused)
    }

    /// Returns the read at this position of [`Self::iter`].
    #[inline]
    pub(crate) fn get(&self, position: usize) -> Option<Remembered<'_>> {
        match self.reads.get(position) {
            Some(stored) => Some(self.resolve(stored)),
            None => self.excused.get(position - self.reads.len()).map(|row| self.resolve_excused(row)),
        }
    }

    /// Iterates over the reads made before `mark`.
    pub(crate) fn before(&self, mark: ReadMark) -> impl Iterator<Item = Remembered<'_>> {
        let upto = self.effective(mark).reads;
        let excused = self.excused.iter().filter(move |row| row.origin < upto).map(|row| self.resolve_excused(row));
        self.reads[..upto].iter().map(|stored| self.resolve(stored)).chain(excused)
    }

    /// Returns the timestamp up to which all reads have been validated, or zero.
    #[inline]
    pub(crate) fn valid_at(&self) -> Timestamp {
        self.valid_at
    }

    /// Records that all reads are valid at `at`, and adds the rows on which that depends.
    #[inline]
    pub(crate) fn set_valid(&mut self, at: Timestamp, excused: Vec<ExcusedRow>) {
        // An empty set is not cleared, so it would pass the timestamp on to the next transaction.
        if self.used {
            self.valid_at = at;
        }
        if !excused.is_empty() {
            self.add_excused(excused);
        }
    }

    #[cold]
    fn add_excused(&mut self, rows: Vec<ExcusedRow>) {
        self.filter_bytes += rows.iter().map(ExcusedRow::memory_bytes).sum::<usize>();
        self.excused.extend(rows);
        if self.memory_bytes() > self.collapse_at {
            self.collapse();
        }
    }

    /// Records a read of one key, limited to the columns in `columns`.
    pub(crate) fn point(&mut self, space: SpaceId, key: &[u8], columns: Option<&Arc<dyn ColumnReadSet>>) {
        if self.repeats(space, key, columns) {
            return;
        }
        let key = self.store(key);
        self.push(space, StoredRead::Point(key), columns);
    }

    pub(crate) fn range(&mut self, space: SpaceId, range: KeyRange<'_>) {
        self.range_of_columns(space, range, None);
    }

    /// Records a read of a range, limited to the columns in `columns`.
    pub(crate) fn range_of_columns(
        &mut self,
        space: SpaceId,
        range: KeyRange<'_>,
        columns: Option<&Arc<dyn ColumnReadSet>>,
    ) {
        let start = self.store_bound(range.start);
        let end = self.store_bound(range.end);
        self.push(space, StoredRead::Range(start, end), columns);
    }

    /// Records the part of `range` that a cursor has read: up to `last` in its direction, or all of it if `last` is
    /// `None`.
    pub(crate) fn pulled(
        &mut self,
        space: SpaceId,
        range: KeyRange<'_>,
        direction: Direction,
        last: Option<&[u8]>,
        columns: Option<&Arc<dyn ColumnReadSet>>,
    ) {
        let part = match (last, direction) {
            (None, _) => range,
            (Some(key), Direction::Forward) => KeyRange { end: Bound::Included(key), ..range },
            (Some(key), Direction::Backward) => KeyRange { start: Bound::Included(key), ..range },
        };
        self.range_of_columns(space, part, columns);
    }

    /// Adds all reads of `other`.
    pub(crate) fn absorb(&mut self, other: &ReadSet) {
        for Remembered { space, read, columns } in other.iter() {
            match read {
                Read::Point(key) => self.point(space, key, columns),
                Read::Range(range) => self.range_of_columns(space, range, columns),
            }
        }
    }

    /// Adds a read of whole rows even if it repeats the last one, so that it follows every earlier mark.
    pub(crate) fn append(&mut self, space: SpaceId, read: Read<'_>) {
        match read {
            Read::Point(key) => {
                let key = self.store(key);
                self.push(space, StoredRead::Point(key), None);
            }
            Read::Range(range) => self.range(space, range),
        }
    }

    /// Moves the reads that follow `mark` to another set. If they were collapsed with earlier ones, it copies those too.
    pub(crate) fn move_since(&mut self, mark: ReadMark, other: &mut ReadSet) {
        let first = if mark.epoch == self.epoch { mark.reads } else { 0 };
        for Remembered { space, read, .. } in self.reads[first..].iter().map(|stored| self.resolve(stored)) {
            other.append(space, read);
        }
        self.truncate(mark);
    }

    pub(crate) fn mark(&self) -> ReadMark {
        ReadMark { epoch: self.epoch, reads: self.reads.len(), arena: self.arena.len() }
    }

    /// Removes the reads made since `mark`, except those that were collapsed.
    pub(crate) fn truncate(&mut self, mark: ReadMark) {
        let mark = self.effective(mark);
        self.reads.truncate(mark.reads);
        self.arena.truncate(mark.arena);
        for row in self.excused.extract_if(.., |row| row.origin >= mark.reads) {
            self.filter_bytes -= row.memory_bytes();
        }
    }

    pub(crate) fn clear(&mut self) {
        if !std::mem::take(&mut self.used) {
            return;
        }
        self.remove_all();
        self.arena.shrink_to(4096);
        self.reads.shrink_to(256);
        self.column_sets.shrink_to(256);
        self.collapsed = ReadMark::default();
        self.epoch = 0;
        self.collapse_at = self.bytes_max;
        (self.valid_at, self.hold) = (Timestamp::ZERO, None);
    }

    #[inline]
    fn remove_all(&mut self) {
        self.reads.clear();
        self.column_sets.clear();
        self.arena.clear();
        if std::mem::take(&mut self.filter_bytes) > 0 {
            self.filters.clear();
            self.filters.shrink_to(64);
            self.excused = Vec::new();
        }
    }

    fn effective(&self, mark: ReadMark) -> ReadMark {
        if mark.epoch == self.epoch { mark } else { self.collapsed }
    }

    /// Returns whether the last recorded read already covers this one.
    fn repeats(&self, space: SpaceId, key: &[u8], columns: Option<&Arc<dyn ColumnReadSet>>) -> bool {
        let Some(Stored { space: last, what: StoredRead::Point(at), columns: seen }) = self.reads.last() else {
            return false;
        };
        let covers = |seen: &NonZeroU32| columns.is_some_and(|columns| Arc::ptr_eq(self.column_set(*seen), columns));
        *last == space && self.slice(*at) == key && seen.as_ref().is_none_or(covers)
    }

    fn column_set(&self, position: NonZeroU32) -> &Arc<dyn ColumnReadSet> {
        &self.column_sets[position.get() as usize - 1]
    }

    /// Stores a column set if necessary and returns its position.
    fn intern_column_set(&mut self, columns: &Arc<dyn ColumnReadSet>) -> NonZeroU32 {
        let recent = self.column_sets.iter().enumerate().rev().take(RECENT_COLUMN_SETS);
        let known = recent.filter(|(_, known)| Arc::ptr_eq(known, columns)).map(|(number, _)| number).next();
        if let Some(number) = known {
            return NonZeroU32::MIN.saturating_add(number as u32);
        }
        let (position, bytes) = (NonZeroU32::MIN.saturating_add(self.column_sets.len() as u32), columns.memory_bytes());
        if bytes > 0 {
            let known = *self.filters.entry(Arc::as_ptr(columns).addr()).or_insert(position);
            if known != position {
                return known;
            }
            self.filter_bytes += bytes;
        }
        self.column_sets.push(Arc::clone(columns));
        position
    }

    fn push(&mut self, space: SpaceId, what: StoredRead, columns: Option<&Arc<dyn ColumnReadSet>>) {
        let columns = columns.map(|columns| self.intern_column_set(columns));
        (self.used, self.valid_at) = (true, Timestamp::ZERO);
        self.reads.push(Stored { space, what, columns });
        if self.memory_bytes() > self.collapse_at {
            self.collapse();
        }
    }

    fn store(&mut self, bytes: &[u8]) -> Slice {
        let at = self.arena.len();
        self.arena.extend_from_slice(bytes);
        Slice { at, len: bytes.len() as u32 }
    }

    fn store_bound(&mut self, bound: Bound<&[u8]>) -> Bound<Slice> {
        bound.map(|bytes| self.store(bytes))
    }

    fn slice(&self, slice: Slice) -> &[u8] {
        &self.arena[slice.at..slice.at + slice.len as usize]
    }

    fn resolve(&self, stored: &Stored) -> Remembered<'_> {
        let read = match stored.what {
            StoredRead::Point(key) => Read::Point(self.slice(key)),
            StoredRead::Range(start, end) => {
                let bound = |bound: Bound<Slice>| bound.map(|slice| self.slice(slice));
                Read::Range(KeyRange { start: bound(start), end: bound(end) })
            }
        };
        let columns = stored.columns.map(|number| self.column_set(number));
        Remembered { space: stored.space, read, columns }
    }

    fn resolve_excused<'s>(&'s self, row: &'s ExcusedRow) -> Remembered<'s> {
        Remembered { space: row.space, read: Read::Point(&row.key), ..self.resolve(&self.reads[row.origin]) }
    }

    /// Replaces all reads by one covering range per space.
    fn collapse(&mut self) {
        let mut covers: FxHashMap<SpaceId, Cover> = FxHashMap::default();
        for Remembered { space, read, .. } in self.iter() {
            let range = match read {
                Read::Point(key) => KeyRange { start: Bound::Included(key), end: Bound::Included(key) },
                Read::Range(range) => range,
            };
            match covers.get_mut(&space) {
                Some((start, end)) => {
                    widen(start, range.start, |new, old| new < old);
                    widen(end, range.end, |new, old| new > old);
                }
                None => {
                    covers.insert(space, (range.start.map(<[u8]>::to_vec), range.end.map(<[u8]>::to_vec)));
                }
            }
        }
        self.remove_all();
        for (space, (start, end)) in &covers {
            let start = self.store_bound(start.as_ref().map(Vec::as_slice));
            let end = self.store_bound(end.as_ref().map(Vec::as_slice));
            self.reads.push(Stored { space: *space, what: StoredRead::Range(start, end), columns: None });
        }
        self.epoch += 1;
        self.collapsed = self.mark();
        // The bounds can be as long as keys, so ensure that the set must grow before it collapses again.
        self.collapse_at = self.bytes_max.max(2 * (self.arena.len() + self.reads.len() * size_of::<Stored>()));
    }
}

/// A range that covers several reads.
type Cover = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// Widens `bound` to include `other`. The result is always inclusive, which is safe.
fn widen(bound: &mut Bound<Vec<u8>>, other: Bound<&[u8]>, beyond: impl Fn(&[u8], &[u8]) -> bool) {
    let (Bound::Included(old) | Bound::Excluded(old)) = &*bound else { return };
    let (Bound::Included(new) | Bound::Excluded(new)) = other else {
        *bound = Bound::Unbounded;
        return;
    };
    let furthest = if beyond(new, old) { new.to_vec() } else { old.clone() };
    *bound = Bound::Included(furthest);
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: SpaceId = SpaceId(7);

    #[test]
    fn truncation_forgets_only_later_reads() {
        let mut reads = ReadSet::new(1 << 20);
        reads.point(SPACE, b"a", None);
        reads.point(SPACE, b"a", None);
        let mark = reads.mark();
        reads.pulled(SPACE, KeyRange::ALL, Direction::Forward, Some(b"m"), None);
        reads.truncate(mark);
        let left: Vec<_> = reads.iter().map(|left| (left.space, left.read)).collect();
        assert_eq!(left, [(SPACE, Read::Point(b"a"))]);
    }

    #[test]
    fn an_excused_row_lasts_as_long_as_the_read_of_its_range() {
        let mut reads = ReadSet::new(1 << 20);
        let start = reads.mark();
        reads.range(SPACE, KeyRange::ALL);
        let (mark, bytes) = (reads.mark(), reads.memory_bytes());
        reads.range(SPACE, KeyRange::ALL);
        let row = |origin: usize| ExcusedRow { origin, space: SpaceId(8), key: vec![origin as u8] };
        reads.set_valid(Timestamp(5), vec![row(1), row(0)]);
        assert_eq!((reads.iter().count(), reads.before(mark).count()), (4, 2));
        reads.truncate(mark);
        assert_eq!(reads.get(1).map(|left| (left.space, left.read)), Some((SpaceId(8), Read::Point(&[0]))));
        assert_eq!(reads.memory_bytes(), bytes + row(0).memory_bytes());
        reads.truncate(start);
        assert_eq!(reads.memory_bytes(), 0);
    }

    #[test]
    fn too_many_points_become_one_cover_that_a_mark_cannot_remove() {
        let mut reads = ReadSet::new(1 << 10);
        reads.point(SPACE, b"m", None);
        let mark = reads.mark();
        for n in 0..1000u32 {
            reads.point(SPACE, &n.to_be_bytes(), None);
        }
        assert!(reads.len() < 200);
        reads.truncate(mark);
        let covered =
            |key: &[u8]| reads.iter().any(|left| matches!(left.read, Read::Range(range) if range.contains(key)));
        assert!(covered(b"m") && covered(&0u32.to_be_bytes()));
    }

    #[test]
    fn backward_pull_remembers_the_upper_part() {
        let mut reads = ReadSet::new(1 << 10);
        reads.pulled(SPACE, KeyRange::ALL, Direction::Backward, Some(b"m"), None);
        let left = reads.iter().next().expect("one read");
        assert_eq!(left.read, Read::Range(KeyRange { start: Bound::Included(b"m"), end: Bound::Unbounded }));
    }
}
