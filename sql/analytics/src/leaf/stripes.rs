//! Splits a table into key ranges, so that the threads of a scan can read the engine at the same time.
//!
//! The boundaries are evenly spaced between the first and the last key. With skewed keys, few stripes have most rows, and
//! the threads take turns on those.

use std::ops::Bound;

use cairn_txn::bounds::OwnedRange;
use cairn_txn::{Direction, KeyRange, SnapshotView, SpaceId};

const STRIPES: u64 = 64;

/// Returns ranges that cover every key once, or `None` if the space is empty or cannot be read.
pub(super) fn stripes(view: &SnapshotView, space: SpaceId) -> Option<Vec<OwnedRange>> {
    let view = view.unrecorded();
    let end = |direction| Some(view.scan(space, KeyRange::ALL, direction).ok()?.next().ok()??.key.to_vec());
    let (mut ranges, mut start) = (Vec::new(), Bound::Unbounded);
    for boundary in boundaries(&end(Direction::Forward)?, &end(Direction::Backward)?) {
        let next = Bound::Included(boundary.clone());
        ranges.push(OwnedRange { start: std::mem::replace(&mut start, next), end: Bound::Excluded(boundary) });
    }
    ranges.push(OwnedRange { start, end: Bound::Unbounded });
    Some(ranges)
}

/// Interpolates ascending keys, by the eight bytes that follow the common prefix.
fn boundaries(first: &[u8], last: &[u8]) -> Vec<Vec<u8>> {
    let common = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| u64::from_be_bytes(std::array::from_fn(|at| key.get(common + at).copied().unwrap_or(0)));
    let step = number(last).saturating_sub(number(first)) / STRIPES;
    let boundary = |at: u64| [&first[..common], &(number(first) + at * step).to_be_bytes()].concat();
    (1..STRIPES).filter(|_| step > 0).map(boundary).collect()
}
