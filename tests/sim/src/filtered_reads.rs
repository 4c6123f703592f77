//! Scans with a filter, as the SQL executors make them. A row has four bytes: its group, which an index covers, a flag
//! that filters test, a value that readers use, and one that they ignore.

use std::sync::Arc;

use cairn_base::{LogIndex, SpaceId};
use cairn_txn::{ColumnReadSet, Direction, SlicedValidation, ValidationStep};

use crate::check::reads::{self, Seen};
use crate::oracle::{Range, Rows};
use crate::session::{Stop, Tx};
use crate::world::Wait;

/// The positions of a row's columns.
pub(crate) const GROUP: usize = 0;
pub(crate) const FLAG: usize = 1;
const VALUE: usize = 2;

/// The start of each row's key, which is followed by one byte.
pub(crate) const ROW_PREFIX: &[u8] = b"item/";

/// The rows of a table that have a flag, and perhaps a group.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    /// The space of the rows.
    pub table: SpaceId,
    /// The space of the index and the group, for an index scan.
    pub group: Option<(SpaceId, u8)>,
    /// The flag.
    pub flag: u8,
}

/// Returns the key of a row's index entry.
pub(crate) fn entry_key(group: u8, row_key: &[u8]) -> Vec<u8> {
    [b"index/", &[group][..], row_key].concat()
}

fn rows_range() -> Range {
    Range::closed(ROW_PREFIX, &[ROW_PREFIX, &[u8::MAX]].concat())
}

impl Selection {
    /// Returns the keys and the used values of the selected rows among these.
    pub(crate) fn apply(&self, rows: Rows) -> Rows {
        let is_selected = |(key, row): &(Vec<u8>, Vec<u8>)| {
            key.starts_with(ROW_PREFIX)
                && row[FLAG] == self.flag
                && self.group.is_none_or(|(_, group)| row[GROUP] == group)
        };
        rows.into_iter().filter(is_selected).map(|(key, row)| (key, vec![row[VALUE]])).collect()
    }
}

/// As in the executors, the filter lacks the condition that the index enforces.
impl ColumnReadSet for Selection {
    fn same(&self, then: &[u8], now: &[u8]) -> bool {
        then[VALUE] == now[VALUE]
    }

    fn passes(&self, row: &[u8]) -> Option<bool> {
        Some(row[FLAG] == self.flag)
    }

    fn indexed_table(&self) -> Option<SpaceId> {
        Some(self.table)
    }

    fn row_key<'e>(&self, key: &'e [u8], _: &'e [u8]) -> Option<&'e [u8]> {
        key.get(entry_key(0, &[]).len()..)
    }

    fn memory_bytes(&self) -> usize {
        // One comparison uses up a quarter of a slice's budget.
        if self.flag == b'0' { 0 } else { 256 << 10 }
    }
}

impl Tx<'_> {
    /// Reads the selected rows on the core.
    pub async fn select(&mut self, selection: Selection) -> Result<(), Stop> {
        self.world.turn().await;
        let columns: Arc<dyn ColumnReadSet> = Arc::new(selection);
        let (space, range) = match selection.group {
            None => (selection.table, rows_range()),
            Some((index, group)) => (index, Range::closed(&entry_key(group, &[]), &entry_key(group, &[u8::MAX]))),
        };
        let rows = self.with(|shard, txn| {
            let (mut rows, mut cursor) = (Rows::new(), shard.scan(txn, space, range.as_range(), Direction::Forward)?);
            cursor.set_columns(Some(&columns));
            while let Some(entry) = cursor.next()? {
                let (mut key, mut row) = (entry.key, entry.value.to_vec());
                if selection.group.is_some() {
                    key = selection.row_key(key, &[]).unwrap_or_default();
                    let is_found = shard.get_seen(txn, selection.table, key, Some(&columns), &mut row)?;
                    assert!(is_found, "an index entry has a row");
                }
                rows.push((key.to_vec(), row));
            }
            Ok(rows)
        });
        let rows = rows.map_err(|error| self.stop(error))?;
        self.see_selected(selection, rows);
        Ok(())
    }

    /// Reads the rows with a flag through a snapshot view, like an analytical query.
    pub async fn select_on_a_thread(&mut self, table: SpaceId, flag: u8) -> Result<(), Stop> {
        self.move_to_owner().await;
        self.world.turn().await;
        let frozen = self.with(|shard, txn| shard.frozen(txn, &[table])).map_err(|error| self.stop(error))?;
        if frozen.ready > LogIndex::ZERO {
            self.world.wait(Wait::Applied(frozen.ready)).await;
        }
        let selection = Selection { table, group: None, flag };
        let view = frozen.view.with_columns(Arc::new(selection));
        let rows = self.read_view(&view, table, &rows_range(), Direction::Forward).await;
        self.with(|shard, txn| shard.absorb(txn, view.read_log()));
        let rows = rows.map_err(|error| self.stop(error.into()))?;
        self.see_selected(selection, rows);
        Ok(())
    }

    fn see_selected(&mut self, selection: Selection, rows: Rows) {
        let (table, mut rows) = (selection.table, selection.apply(rows));
        let expected = selection.apply(self.expected_rows(table, &rows_range(), Direction::Forward, usize::MAX));
        reads::same_rows(self.world, "snapshot", self.number, table, &rows, &expected);
        let own = self.own.keys.keys().filter(|(space, _)| *space == table).map(|(_, key)| key.clone());
        let own: Vec<Vec<u8>> = own.collect();
        rows.retain(|(key, _)| !own.contains(key));
        self.seen.push(Seen::Selected { selection, rows, own });
    }

    /// Advances the snapshot if the reads are still valid.
    pub async fn renew_snapshot(&mut self) {
        self.world.turn().await;
        self.with(|shard, txn| shard.renew_snapshot(txn));
    }

    /// Compares rows ahead of the commit, and lets other clients run between the slices.
    pub async fn validate_in_slices(&mut self) {
        let mut validation = SlicedValidation::default();
        loop {
            self.world.turn().await;
            match self.with(|shard, txn| validation.step(shard, txn)) {
                ValidationStep::Done => return,
                ValidationStep::Yield => {}
                ValidationStep::Fetch(task) => {
                    if let Err(error) = task.run() {
                        self.world.violate("errors", format_args!("a reader failed: {error}"));
                    }
                }
            }
        }
    }
}
