//! Index probes. A scan chooses among its access paths by counting their entries in turns, until one has ended.
//!
//! The count is exact for skewed and correlated values, and costs a fraction of reading the rows.

use std::ops::Bound;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::SqlError;
use cairn_txn::{Direction, KeyRange, SnapshotView};

use super::condition::Condition;
use super::estimate;
use super::key::{self, Access};
use crate::context::Run;
use crate::error;

/// The entries of a secondary index that one turn counts. Engines count the rows of smaller tables exactly.
const TURN_ENTRIES: usize = 1_000;

/// The rows that a scan of the table, and one of the column cache, reads in the time of one lookup.
const STORED_ROWS_PER_LOOKUP: usize = 10;
const CACHED_ROWS_PER_LOOKUP: usize = 40;

/// The progress of counting one path.
struct Probe<'a> {
    access: &'a Access,
    range: usize,
    /// The last key counted in the current range.
    after: Option<Vec<u8>>,
}

impl Probe<'_> {
    /// Counts further entries, and returns whether the path has ended.
    fn take_turn(&mut self, view: &SnapshotView) -> Result<bool, SqlError> {
        let mut left = TURN_ENTRIES * if self.access.index.is_some() { 1 } else { STORED_ROWS_PER_LOOKUP };
        while let Some(range) = self.access.ranges.get(self.range) {
            let (after, range) = (self.after.take(), range.as_range());
            let rest = KeyRange { start: after.as_deref().map_or(range.start, Bound::Excluded), end: range.end };
            let mut cursor = view.scan(self.access.space, rest, Direction::Forward).map_err(error::engine)?;
            while let Some(entry) = cursor.next().map_err(error::engine)? {
                left -= 1;
                if left == 0 {
                    self.after = Some(entry.key.to_vec());
                    return Ok(false);
                }
            }
            self.range += 1;
        }
        Ok(true)
    }
}

/// Returns the path that reads all matching rows fastest.
pub(super) fn choose(table: &Table, conditions: &[Condition], run: &Run) -> Result<Access, SqlError> {
    let mut paths = key::paths(table, conditions, run)?;
    let chosen = match &run.view {
        Some(view) if paths.len() > 1 && !paths[0].unique && !run.remote_rows.contains_key(&table.oid) => {
            cheapest(&paths, view, table, conditions, run)?
        }
        _ => 0,
    };
    Ok(paths.swap_remove(chosen))
}

fn cheapest(
    paths: &[Access],
    view: &SnapshotView,
    table: &Table,
    conditions: &[Condition],
    run: &Run,
) -> Result<usize, SqlError> {
    let rows = usize::try_from(view.rows_about(table.space)).unwrap_or(usize::MAX);
    let bounded = paths.iter().take_while(|path| !path.is_whole_table());
    let mut probes: Vec<Probe<'_>> = bounded.map(|access| Probe { access, range: 0, after: None }).collect();
    // A recorded scan of the whole table would conflict with every write to it.
    let whole = paths.iter().position(Access::is_whole_table).filter(|_| !view.read_log().is_tracking());
    if rows < TURN_ENTRIES || probes.len() == 1 && whole.is_none() {
        return Ok(0);
    }
    let entries_max = match whole.map(|_| estimate::cached_share(table, conditions, run)) {
        None => rows,
        Some(None) => rows / STORED_ROWS_PER_LOOKUP,
        Some(Some(share)) if share * CACHED_ROWS_PER_LOOKUP as f64 > 1.0 => TURN_ENTRIES,
        Some(Some(_)) => rows / CACHED_ROWS_PER_LOOKUP,
    };
    let view = view.unrecorded();
    for _ in 0..entries_max.div_ceil(TURN_ENTRIES) {
        run.between_batches()?;
        for (at, probe) in probes.iter_mut().enumerate() {
            if probe.take_turn(&view)? {
                return Ok(at);
            }
        }
    }
    Ok(whole.unwrap_or(0))
}
