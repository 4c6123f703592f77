//! Checks of individual reads and commits.
//!
//! - `snapshot`, `own-writes`: a read returns the oracle's data at the transaction's snapshot, overlaid with its own
//!   writes.
//! - `newest`: a read under a lock returns the latest committed row.
//! - `fresh`: a transaction starts at the latest commit.
//! - `order`: log indexes and commit timestamps increase.
//! - `validation`: when a serializable transaction commits, all of its reads are still current. This makes the commit
//!   order a serial order.

use cairn_base::{LogIndex, SpaceId, Timestamp};
use cairn_txn::{Access, Direction};

use crate::filtered_reads::Selection;
use crate::oracle::{Range, Rows};
use crate::session::Mode;
use crate::world::World;

/// The result of one read.
#[derive(Clone, Debug)]
pub enum Seen {
    /// A key's row at the snapshot.
    Row(SpaceId, Vec<u8>, Option<Vec<u8>>),
    /// A key's latest row, protected by a lock.
    Locked(SpaceId, Vec<u8>, Option<Vec<u8>>),
    /// The rows of a range at the snapshot, without keys that the transaction had written.
    Rows {
        /// The scanned space.
        space: SpaceId,
        /// The part of the range that the scan covered.
        range: Range,
        /// The returned rows.
        rows: Rows,
        /// Keys that the transaction had written.
        own: Vec<Vec<u8>>,
    },
    /// The result of a scan with a filter, without keys that the transaction had written.
    Selected {
        /// The filter.
        selection: Selection,
        /// The keys of the selected rows, and the values that were used.
        rows: Rows,
        /// Keys that the transaction had written.
        own: Vec<Vec<u8>>,
    },
}

impl Seen {
    /// Records a scan of at most `limit` rows, narrowing the range if the limit stopped it.
    pub fn rows(
        space: SpaceId,
        range: &Range,
        direction: Direction,
        limit: usize,
        rows: Rows,
        own: Vec<Vec<u8>>,
    ) -> Self {
        let mut range = range.clone();
        if rows.len() == limit {
            let last = rows.last().map(|(key, _)| std::ops::Bound::Included(key.clone()));
            match (direction, last) {
                (_, None) => {}
                (Direction::Forward, Some(last)) => range.end = last,
                (Direction::Backward, Some(last)) => range.start = last,
            }
        }
        let mut rows = rows;
        rows.retain(|(key, _)| !own.contains(key));
        rows.sort();
        Self::Rows { space, range, rows, own }
    }
}

/// Formats bytes for a message.
pub fn show(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn show_row(row: Option<&[u8]>) -> String {
    row.map_or_else(|| "nothing".to_owned(), show)
}

/// Reports a violation if a row differs from the expected one.
pub fn same_row(
    world: &World,
    check: &'static str,
    number: u64,
    space: SpaceId,
    key: &[u8],
    found: &Option<Vec<u8>>,
    expected: Option<&[u8]>,
) {
    if found.as_deref() != expected {
        let (found, expected) = (show_row(found.as_deref()), show_row(expected));
        world.violate(check, format_args!("t{number} read {found} from {space:?} {}, not {expected}", show(key)));
    }
}

/// Reports a violation if a scan's rows differ from the expected ones.
pub fn same_rows(world: &World, check: &'static str, number: u64, space: SpaceId, found: &Rows, expected: &Rows) {
    if found != expected {
        let difference = first_difference(found, expected);
        world.violate(check, format_args!("t{number} scanned {space:?}: {difference}"));
    }
}

/// Describes the first difference between two lists of rows.
pub fn first_difference(found: &Rows, expected: &Rows) -> String {
    let same = found.iter().zip(expected).take_while(|(left, right)| left == right).count();
    let show_at = |rows: &Rows| {
        rows.get(same).map_or_else(|| "the end".to_owned(), |(key, row)| format!("{} = {}", show(key), show(row)))
    };
    format!("row {same} is {}, not {}", show_at(found), show_at(expected))
}

/// Checks that a transaction's first snapshot is the latest commit or, for READ ONLY, at least the latest durable one.
pub fn snapshot_is_fresh(world: &World, number: u64, mode: Mode, at: Timestamp) {
    let oracle = world.oracle.borrow();
    let newest = oracle.newest().1;
    let least = match mode.access {
        Access::ReadWrite => newest,
        Access::ReadOnly => oracle.time_of(oracle.acknowledged()),
    };
    if at < least || at > newest {
        world.violate("fresh", format_args!("t{number} reads at {}, not between {} and {}", at.0, least.0, newest.0));
    }
}

/// Checks that a commit's log index and timestamp exceed those of the previous commit.
pub fn commit_follows(world: &World, number: u64, index: LogIndex, at: Timestamp) {
    let (last_index, last_at) = world.oracle.borrow().newest();
    if index <= last_index || at <= last_at {
        let text = format!("t{number} commits at {index:?} {at:?} behind {last_index:?} {last_at:?}");
        world.violate("order", text);
    }
}

/// Checks that a committing transaction's reads are still current.
pub fn validate_reads(world: &World, number: u64, tracked: bool, seen: &[Seen]) {
    let oracle = world.oracle.borrow();
    let now = oracle.newest().1;
    for seen in seen {
        match seen {
            Seen::Row(..) | Seen::Rows { .. } if !tracked => {}
            Seen::Row(space, key, row) | Seen::Locked(space, key, row) => {
                let current = oracle.get(*space, key, now);
                if current != row.as_deref() {
                    let (was, is) = (show_row(row.as_deref()), show_row(current));
                    let text = format!("t{number} commits though {space:?} {} went from {was} to {is}", show(key));
                    world.violate("validation", text);
                }
            }
            Seen::Selected { selection, rows, own } => {
                let all = oracle.rows(selection.table, Range::ALL.as_range(), now).unwrap_or_default();
                let mut current = selection.apply(all);
                current.retain(|(key, _)| !own.contains(key));
                if current != *rows {
                    let difference = first_difference(rows, &current);
                    world
                        .violate("validation", format!("t{number} commits though {selection:?} changed: {difference}"));
                }
            }
            Seen::Rows { space, range, rows, own } => {
                let mut current = oracle.rows(*space, range.as_range(), now).unwrap_or_default();
                current.retain(|(key, _)| !own.contains(key));
                if current != *rows {
                    let difference = first_difference(rows, &current);
                    let text = format!("t{number} commits though its scan of {space:?} changed: {difference}");
                    world.violate("validation", text);
                }
            }
        }
    }
}
