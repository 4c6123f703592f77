//! The redb tables and the key format of versions.

use std::ops::Bound;

use cairn_engine_api::{KeyRange, LogIndex, Persisted, SpaceId, Timestamp};
use redb::TableDefinition;

/// Space, key and inverted timestamp, so that the newest version of a key sorts first.
pub(crate) type RowKey = (u32, &'static [u8], u64);
/// Rows; `None` is a tombstone.
pub(crate) const ROWS: TableDefinition<'_, RowKey, Option<&'static [u8]>> = TableDefinition::new("rows");
/// The row, version and byte counts of each space. A space exists if it has an entry in this table.
pub(crate) const SPACES: TableDefinition<'_, u32, (u64, u64, u64)> = TableDefinition::new("spaces");
/// Keys whose older versions become garbage at a timestamp.
pub(crate) const GARBAGE: TableDefinition<'_, (u64, u32, &'static [u8]), ()> = TableDefinition::new("garbage");
/// The applied position.
pub(crate) const STATE: TableDefinition<'_, &'static str, (u64, u64)> = TableDefinition::new("state");
/// The one entry of [`STATE`].
pub(crate) const APPLIED: &str = "applied";

/// Encodes a timestamp for a version key.
pub(crate) fn inverted(at: Timestamp) -> u64 {
    !at.0
}

/// Returns the range of all versions of a key at or below `at`, newest first.
pub(crate) fn versions(space: SpaceId, key: &[u8], at: Timestamp) -> std::ops::RangeInclusive<(u32, &[u8], u64)> {
    (space.0, key, inverted(at))..=(space.0, key, u64::MAX)
}

/// One end of a range of versions.
pub(crate) type End<'k> = Bound<(u32, &'k [u8], u64)>;

/// Returns the bounds that cover all versions of the keys in `range`. They match nothing if the range is inverted.
pub(crate) fn span<'k>(space: SpaceId, range: KeyRange<'k>) -> (End<'k>, End<'k>) {
    let start = match range.start {
        Bound::Included(key) => Bound::Included((space.0, key, 0)),
        Bound::Excluded(key) => Bound::Excluded((space.0, key, u64::MAX)),
        Bound::Unbounded => Bound::Included((space.0, [].as_slice(), 0)),
    };
    let end = match range.end {
        Bound::Included(key) => Bound::Included((space.0, key, u64::MAX)),
        // No version has the largest timestamp, which inverts to 0.
        Bound::Excluded(key) => Bound::Excluded((space.0, key, 0)),
        Bound::Unbounded => match space.0.checked_add(1) {
            Some(next) => Bound::Excluded((next, [].as_slice(), 0)),
            None => Bound::Unbounded,
        },
    };
    (start, end)
}

/// Returns whether a range is inverted and so contains no key.
pub(crate) fn is_crossed(range: KeyRange<'_>) -> bool {
    match (range.start, range.end) {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (Bound::Included(start) | Bound::Excluded(start), Bound::Excluded(end) | Bound::Included(end)) => start >= end,
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
    }
}

/// Decodes a value of [`STATE`].
pub(crate) fn persisted((index, at): (u64, u64)) -> Persisted {
    Persisted { index: LogIndex(index), at: Timestamp(at) }
}
