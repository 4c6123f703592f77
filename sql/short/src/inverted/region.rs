//! Regions of tokens, and the skip scan that reads their entries.
//!
//! The scan seeks past a key only if no token up to its target can be in the region. Its cursors therefore cover, and
//! record in the read set, every key at which a matching row could appear.

use std::cmp::{max, min};
use std::ops::{Bound, Range};

use cairn_base::SpaceId;
use cairn_base::key::{KeyReader, prefix_end};
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::key::KeyColumn;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use super::geometry::Rectangle;
use super::ordered::{subnets, supernets};
use super::ranges::{BoundLimits, hull};
use super::tokens::{split_token, wrong_type};
use crate::api::Stop;
use crate::shape::skip;

/// The number of entries that one step reads at most.
const STEP_ENTRIES: usize = 64;

/// Consecutive tokens.
pub(super) type Span = Range<Vec<u8>>;

/// A callback that receives a token and a primary key.
type KeyFn<'f> = dyn FnMut(&[u8], &[u8]) + 'f;

/// A set of tokens of one class.
#[derive(Clone, Debug)]
pub(crate) enum Region {
    All,
    /// Disjoint spans in ascending order.
    Spans(Vec<Span>),
    Ranges(BoundLimits),
    /// The shapes that may meet a window.
    Window(Rectangle),
}

/// The location of a token relative to a region.
pub(super) enum Location {
    Inside,
    /// The token is outside, but the next one may be inside.
    Outside,
    /// No token from it up to this one, exclusive, is inside.
    Before(Vec<u8>),
    /// Neither it nor a later token is inside.
    After,
}

impl Location {
    pub(super) fn inside_if(is_inside: bool) -> Self {
        if is_inside { Self::Inside } else { Self::Outside }
    }
}

impl Region {
    /// Returns the union of any spans.
    pub(super) fn of_spans(spans: impl IntoIterator<Item = Span>) -> Self {
        let mut spans: Vec<Span> = spans.into_iter().filter(|span| span.start < span.end).collect();
        spans.sort_by(|a, b| a.start.cmp(&b.start));
        spans.dedup_by(|next, last| {
            let is_joined = next.start <= last.end;
            if is_joined && next.end > last.end {
                last.end = std::mem::take(&mut next.end);
            }
            is_joined
        });
        Self::Spans(spans)
    }

    /// Returns the tokens of the values that may overlap a range, a shape or a network.
    pub(crate) fn overlapping(class: KeyClass, value: &Datum) -> Result<Self, SqlError> {
        Ok(match (class, value) {
            (KeyClass::Range, _) => {
                hull(value)?.map(BoundLimits::overlapping).map_or(Self::Spans(Vec::new()), Self::Ranges)
            }
            (KeyClass::Geometry, _) => Rectangle::window(value).map_or(Self::All, Self::Window),
            (_, Datum::Packed(_, network)) => {
                Self::of_spans(supernets(network)?.into_iter().chain([subnets(network)?]))
            }
            _ => return Err(wrong_type()),
        })
    }

    /// Returns the tokens that are in both regions, if they form one.
    pub(super) fn intersection(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Self::Ranges(a), Self::Ranges(b)) => Some(Self::Ranges(a.intersection(b))),
            (Self::Spans(spans), Self::Spans(others)) => {
                let [other] = &others[..] else { return None };
                let common = |own: &Span| max(&own.start, &other.start).clone()..min(&own.end, &other.end).clone();
                Some(Self::of_spans(spans.iter().map(common)))
            }
            _ => None,
        }
    }

    /// Estimates the fraction of the rows in the region. `share` gives that between two tokens.
    pub(super) fn fraction(&self, share: &dyn Fn(&[u8], &[u8]) -> f64) -> f64 {
        // The estimate for an absent token counts once, and not for each span.
        let absent = share(&[0xff; 9], &[0xff; 9]);
        let share = |first: &[u8], last: &[u8]| (share(first, last) - absent).max(0.0);
        let present: f64 = match self {
            Self::All => 1.0,
            Self::Spans(spans) => spans.iter().map(|span| share(&span.start, &span.end)).sum(),
            Self::Ranges(limits) => limits.spans(0).map(|span| share(&span.start, &span.end)).sum(),
            Self::Window(window) => window.fraction(&share),
        };
        absent + present
    }

    /// Returns a lower bound of its tokens, or `None` if it has none.
    fn start(&self) -> Option<Vec<u8>> {
        match self {
            Self::All => Some(Vec::new()),
            Self::Spans(spans) => spans.first().map(|span| span.start.clone()),
            Self::Ranges(limits) => limits.spans(0).next().map(|span| span.start),
            Self::Window(window) => Some(window.start(0)),
        }
    }

    fn locate(&self, token: &[u8]) -> Location {
        match self {
            Self::All => Location::Inside,
            Self::Spans(spans) => match spans.get(spans.partition_point(|span| span.end.as_slice() <= token)) {
                Some(span) if span.start.as_slice() <= token => Location::Inside,
                Some(span) => Location::Before(span.start.clone()),
                None => Location::After,
            },
            Self::Ranges(limits) => limits.locate(token),
            Self::Window(window) => window.locate(token),
        }
    }
}

/// The versions that a read sees.
#[derive(Clone, Copy)]
pub(crate) enum Reading {
    Snapshot,
    /// The newest ones, without recording the read. A lock must keep the result valid.
    Locked,
}

/// Returns the keys from `start` up to an optional exclusive end.
pub(super) fn key_range<'k>(start: &'k [u8], end: Option<&'k [u8]>) -> KeyRange<'k> {
    KeyRange { start: Bound::Included(start), end: end.map_or(Bound::Unbounded, Bound::Excluded) }
}

/// A scan of the entries that consist of a fixed prefix, any values of some columns, and a token in a region.
#[derive(Clone, Debug)]
pub(crate) struct RegionScan {
    space: SpaceId,
    prefix_bytes: usize,
    skipped: Vec<KeyColumn>,
    class: KeyClass,
    region: Region,
    /// The smallest entry that has not been read, or `None` once all have.
    resume: Option<Vec<u8>>,
    /// The exclusive end of the entries.
    end: Option<Vec<u8>>,
}

impl RegionScan {
    pub(crate) fn new(space: SpaceId, prefix: &[u8], skipped: &[KeyColumn], class: KeyClass, region: Region) -> Self {
        let resume = region.start().map(|start| [prefix, if skipped.is_empty() { &start[..] } else { &[] }].concat());
        let end = match &region {
            Region::Spans(spans) if skipped.is_empty() => spans.last().map(|last| [prefix, &last.end[..]].concat()),
            _ => prefix_end(prefix),
        };
        Self { space, prefix_bytes: prefix.len(), skipped: skipped.to_vec(), class, region, resume, end }
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.resume.is_none()
    }

    /// Seeks once, and calls `found` for some entries. After an error, the next call continues
    /// behind the last entry that was processed.
    pub(crate) fn step(
        &mut self,
        shard: &Shard,
        txn: &Txn,
        reading: Reading,
        found: &mut KeyFn<'_>,
    ) -> Result<(), Stop> {
        let Some(resume) = &mut self.resume else { return Ok(()) };
        let start = resume.clone();
        let range = key_range(&start, self.end.as_deref());
        let mut cursor = match reading {
            Reading::Snapshot => shard.scan(txn, self.space, range, Direction::Forward)?,
            Reading::Locked => shard.scan_locked(txn, self.space, range, Direction::Forward)?,
        };
        let mut entries = 0..STEP_ENTRIES;
        let target = loop {
            if entries.next().is_none() {
                return Ok(());
            }
            let Some(entry) = cursor.next()? else { break None };
            let mut reader = KeyReader::new(&entry.key[self.prefix_bytes..]);
            self.skipped.iter().try_for_each(|column| skip(column, &mut reader))?;
            let (group, rest) = entry.key.split_at(entry.key.len() - reader.rest().len());
            let (token, key) = split_token(self.class, rest)?;
            match self.region.locate(token) {
                Location::Inside => found(token, key),
                Location::Outside => {}
                Location::Before(next) => break Some([group, &next[..]].concat()),
                Location::After => break prefix_end(group),
            }
            resume.clear();
            resume.extend_from_slice(entry.key);
            resume.push(0);
        };
        self.resume = target.filter(|target| self.end.as_ref().is_none_or(|end| target < end));
        Ok(())
    }
}
