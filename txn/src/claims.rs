//! The locks and reads that a prepared transaction protects until its decision.
//!
//! [`Shard::prepare`](crate::Shard::prepare) stores both with the transaction's writes, so that they can be restored
//! after a restart or a leader change, before any client is served (`docs/formats/prepared.md`).

use std::collections::BTreeMap;
use std::ops::Bound;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::KeyRange;

use crate::locks::{LockMode, TableLockMode};
use crate::readset::Read;
use crate::record::RecordError;

/// The format version of stored prepared transactions.
const VERSION: u8 = 1;

/// The version of those that also store their prepare timestamp.
const TIMED_VERSION: u8 = 2;

/// The offset of that timestamp.
pub(crate) const TIMESTAMP_OFFSET: usize = 4;

/// Maximum number of stored ranges. Above it, one range per space covers them all, which can only cause more waiting.
const SPANS_MAX: usize = 65_536;

/// A stored prepared transaction cannot be restored.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RestoreError {
    /// Its commit record is malformed.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// Its format version is not supported.
    #[error("prepared transaction has format {0}, this build reads formats up to {TIMED_VERSION}")]
    Version(u8),
    /// Its locks or reads are malformed.
    #[error("prepared transaction is corrupt at byte {0}")]
    Damaged(usize),
    /// Another transaction holds one of its locks.
    #[error("two prepared transactions hold the same lock")]
    Locked,
}

/// The keys from `start` up to but excluding `end`. `None` means no upper bound.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Span {
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Span {
    fn of(read: Read<'_>) -> Self {
        let behind = |key: &[u8]| [key, &[0]].concat();
        match read {
            Read::Point(key) => Self { start: key.to_vec(), end: Some(behind(key)) },
            Read::Range(KeyRange { start, end }) => Self {
                start: match start {
                    Bound::Unbounded => Vec::new(),
                    Bound::Included(key) => key.to_vec(),
                    Bound::Excluded(key) => behind(key),
                },
                end: match end {
                    Bound::Unbounded => None,
                    Bound::Included(key) => Some(behind(key)),
                    Bound::Excluded(key) => Some(key.to_vec()),
                },
            },
        }
    }

    fn as_range(&self) -> KeyRange<'_> {
        KeyRange {
            start: Bound::Included(&self.start),
            end: self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
        }
    }

    fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }

    /// Returns whether a span that starts at `key` overlaps or adjoins this one.
    fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| end >= key)
    }

    fn extend(&mut self, end: Option<Vec<u8>>) {
        self.end = match (self.end.take(), end) {
            (Some(old), Some(new)) => Some(old.max(new)),
            _ => None,
        };
    }
}

/// The read set of a prepared transaction: sorted, disjoint spans for each space.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    spaces: BTreeMap<SpaceId, Vec<Span>>,
}

impl Watched {
    pub(crate) fn of<'a>(reads: impl Iterator<Item = (SpaceId, Read<'a>)>) -> Self {
        let mut spaces: BTreeMap<SpaceId, Vec<Span>> = BTreeMap::new();
        for (space, read) in reads {
            let span = Span::of(read);
            if !span.is_empty() {
                spaces.entry(space).or_default().push(span);
            }
        }
        spaces.values_mut().for_each(join);
        if spaces.values().map(Vec::len).sum::<usize>() > SPANS_MAX {
            spaces.values_mut().for_each(cover);
        }
        Self { spaces }
    }

    pub(crate) fn contains(&self, space: SpaceId, key: &[u8]) -> bool {
        let Some(spans) = self.spaces.get(&space) else { return false };
        let before = spans.partition_point(|span| span.start.as_slice() <= key);
        before.checked_sub(1).is_some_and(|at| spans[at].end.as_deref().is_none_or(|end| key < end))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (SpaceId, KeyRange<'_>)> {
        self.spaces.iter().flat_map(|(space, spans)| spans.iter().map(|span| (*space, span.as_range())))
    }
}

/// Sorts spans and merges those that overlap or adjoin.
fn join(spans: &mut Vec<Span>) {
    spans.sort_unstable();
    let mut joined: Vec<Span> = Vec::with_capacity(spans.len());
    for span in spans.drain(..) {
        match joined.last_mut() {
            Some(last) if last.reaches(&span.start) => last.extend(span.end),
            _ => joined.push(span),
        }
    }
    *spans = joined;
}

/// Replaces sorted spans with one that covers them all.
fn cover(spans: &mut Vec<Span>) {
    let last = spans.pop();
    spans.truncate(1);
    match (spans.first_mut(), last) {
        (Some(first), Some(last)) => first.end = last.end,
        (None, last) => spans.extend(last),
        (Some(_), None) => {}
    }
}

/// The stored form of a lock.
pub(crate) type Claim = (SpaceId, TableLockMode, Vec<u8>);

/// Locks are stored in row lock modes. An entry in this space follows a lock whose mode is none of them, and has that
/// mode as its key. Release 0.2.0 restores the entry as a lock that blocks nothing.
const TABLE_MODE_SPACE: SpaceId = SpaceId(u32::MAX - 0xff);

/// The stored form of a prepared transaction: its commit record without a timestamp, its locks and its reads.
#[derive(Debug)]
pub(crate) struct Body<'a> {
    pub(crate) prepared: Option<Timestamp>,
    pub(crate) record: &'a [u8],
    pub(crate) locks: Vec<Claim>,
    pub(crate) reads: Watched,
}

impl<'a> Body<'a> {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.record.len() + 32 * self.locks.len() + 64);
        out.extend_from_slice(&[if self.prepared.is_some() { TIMED_VERSION } else { VERSION }, 0, 0, 0]);
        out.extend(self.prepared.iter().flat_map(|at| at.0.to_le_bytes()));
        put(&mut out, self.record);
        let is_table_only = |mode: TableLockMode| TableLockMode::from(mode.row_mode()) != mode.of_table();
        let entries = self.locks.len() + self.locks.iter().filter(|(_, mode, _)| is_table_only(*mode)).count();
        out.extend_from_slice(&(entries as u32).to_le_bytes());
        let mut put_lock = |space: SpaceId, mode: LockMode, key: &[u8]| {
            out.extend_from_slice(&space.0.to_le_bytes());
            out.push(mode as u8);
            put(&mut out, key);
        };
        for (space, mode, key) in &self.locks {
            put_lock(*space, mode.row_mode(), key);
            if is_table_only(*mode) {
                put_lock(TABLE_MODE_SPACE, LockMode::KeyShare, &[mode.of_table() as u8]);
            }
        }
        let spans = self.reads.spaces.values().map(Vec::len).sum::<usize>();
        out.extend_from_slice(&(spans as u32).to_le_bytes());
        for (space, spans) in &self.reads.spaces {
            for Span { start, end } in spans {
                out.extend_from_slice(&space.0.to_le_bytes());
                put(&mut out, start);
                out.push(u8::from(end.is_some()));
                put(&mut out, end.as_deref().unwrap_or_default());
            }
        }
        out
    }

    /// Parses the output of [`Self::to_bytes`]. Never panics on malformed input.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, RestoreError> {
        let mut input = Input { bytes, at: 0 };
        let prepared = match input.take(4)?[0] {
            VERSION => None,
            TIMED_VERSION => Some(Timestamp(u64::from_le_bytes(input.take(8)?.try_into().expect("eight bytes")))),
            version => return Err(RestoreError::Version(version)),
        };
        let record = input.sized()?;
        let mut locks: Vec<Claim> = Vec::new();
        for _ in 0..input.number()? {
            let space = SpaceId(input.number()?);
            let mode = usize::from(input.take(1)?[0]);
            let mode = *LockMode::ALL.get(mode).ok_or(RestoreError::Damaged(input.at))?;
            match (input.sized()?, locks.last_mut()) {
                (&[code], Some((_, exact, _))) if space == TABLE_MODE_SPACE => {
                    *exact = *TableLockMode::ALL.get(usize::from(code)).ok_or(RestoreError::Damaged(input.at))?;
                }
                (key, _) => locks.push((space, mode.into(), key.to_vec())),
            }
        }
        let mut reads = Watched::default();
        for _ in 0..input.number()? {
            let space = SpaceId(input.number()?);
            let start = input.sized()?.to_vec();
            let has_end = input.take(1)?[0] != 0;
            let end = input.sized()?;
            reads.spaces.entry(space).or_default().push(Span { start, end: has_end.then(|| end.to_vec()) });
        }
        if input.at != bytes.len() {
            return Err(RestoreError::Damaged(input.at));
        }
        Ok(Self { prepared, record, locks, reads })
    }
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}

struct Input<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], RestoreError> {
        let end = self.at.checked_add(len).filter(|end| *end <= self.bytes.len());
        let end = end.ok_or(RestoreError::Damaged(self.at))?;
        let taken = &self.bytes[self.at..end];
        self.at = end;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, RestoreError> {
        Ok(u32::from_le_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    fn sized(&mut self) -> Result<&'a [u8], RestoreError> {
        let len = self.number()?;
        self.take(len as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const T: SpaceId = SpaceId(7);

    fn watched(reads: &[Read<'_>]) -> Watched {
        Watched::of(reads.iter().map(|read| (T, *read)))
    }

    #[test]
    fn points_and_ranges_are_joined_where_they_touch() {
        let range = KeyRange { start: Bound::Excluded(b"c"), end: Bound::Included(b"e") };
        let watched = watched(&[Read::Range(range), Read::Point(b"a"), Read::Point(b"c"), Read::Point(b"x")]);
        assert_eq!(watched.iter().count(), 3);
        let keys = [&b"a"[..], b"a\0", b"b", b"c", b"c\0", b"e", b"e\0", b"x"];
        let inside = keys.map(|key| watched.contains(T, key));
        assert_eq!(inside, [true, false, false, true, true, true, false, true]);
        assert!(!watched.contains(SpaceId(8), b"a"));
    }

    #[test]
    fn very_many_points_become_one_cover() {
        let keys: Vec<[u8; 4]> = (1..=SPANS_MAX as u32 + 1).map(|key| (2 * key).to_be_bytes()).collect();
        let watched = Watched::of(keys.iter().map(|key| (T, Read::Point(key))));
        assert_eq!(watched.iter().count(), 1);
        assert!(watched.contains(T, &5u32.to_be_bytes()) && !watched.contains(T, &1u32.to_be_bytes()));
    }

    #[test]
    fn a_body_is_read_as_it_was_written_and_damage_is_an_error() {
        let reads = watched(&[Read::Point(b"a"), Read::Range(KeyRange::from(b"k"))]);
        let locks = TableLockMode::ALL.map(|mode| (T, mode, b"l".to_vec())).to_vec();
        let bytes = Body { prepared: Some(Timestamp(7)), record: b"record", locks: locks.clone(), reads }.to_bytes();
        let body = Body::parse(&bytes).expect("own bytes");
        assert_eq!((body.record, body.locks), (&b"record"[..], locks));
        assert!(body.reads.contains(T, b"zzz") && !body.reads.contains(T, b"b"));
        for cut in 0..bytes.len() {
            assert!(Body::parse(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        assert!(Body::parse(&[&bytes[..], b"x"].concat()).is_err());
    }
}
