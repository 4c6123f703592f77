//! The long values of an existing row that its update or deletion must fetch. The others are never read.

use cairn_sql_types::{Datum, SqlError};

use super::rows::Writer;
use crate::api::Stop;
use crate::eval::Code;
use crate::long_values::{self, Wanted, reads};
use crate::plan::{Check, WriteTable};
use crate::scratch::WriteBuffers;

impl Writer<'_> {
    /// Attaches the wanted long values to the row in `buffers.old`.
    #[inline]
    pub(super) fn fetch_old(&self, table: usize, buffers: &mut WriteBuffers, wanted: Wanted<'_>) -> Result<(), Stop> {
        long_values::fetch((self.shard, self.txn), &self.shape(table).layout, (&buffers.key, &mut buffers.old), wanted)
    }

    /// Fetches what the indexes, constraints and generated columns read of the row in `buffers.old`.
    #[inline(never)]
    pub(super) fn fetch_for_update(
        &self,
        table: usize,
        changes: &[(usize, Datum)],
        checks: &[Check],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let target @ WriteTable { shape, generated, .. } = &self.schema.tables[table];
        let recomputed = || generated.iter().filter(|(_, code)| depends_on_changes(code, changes));
        let changed = Vec::from_iter(changes.iter().map(|own| own.0).chain(recomputed().map(|own| own.0)));
        let moves = shape.key.iter().any(|part| changed.contains(&part.column));
        let needs = |uses: Wanted<'_>, column| uses(column) && (moves || changed.iter().any(|own| uses(*own)));
        self.fetch_old(table, buffers, &|column| {
            let is_kept = !changed.contains(&column);
            shape.indexes.iter().any(|index| needs(&|own| index.uses(own), column))
                || shape.inverted.iter().any(|index| needs(&|own| index.depends_on(own), column))
                || is_in_foreign_key(target, column)
                || is_kept && checks.iter().any(|check| reads(&check.code, column))
                || is_kept && recomputed().any(|(_, code)| reads(code, column))
        })
    }

    /// Fetches what the indexes and foreign keys read of the row in `buffers.old`.
    #[inline(never)]
    pub(super) fn fetch_for_delete(&self, table: usize, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        let target = &self.schema.tables[table];
        self.fetch_old(table, buffers, &|column| target.shape.is_indexed(column) || is_in_foreign_key(target, column))
    }

    /// Handles the failure of a constraint on an updated row with references, by testing the whole row. A partition key
    /// may have lacked a value, and the error must show all.
    #[cold]
    pub(super) fn recheck_with_values(
        &self,
        table: usize,
        (key, row): (&[u8], &[u8]),
        error: SqlError,
        check: &dyn Fn(&[u8]) -> Result<(), SqlError>,
    ) -> Result<(), Stop> {
        let layout = &self.shape(table).layout;
        if !layout.has_references(row) || cairn_sql_types::large::is_offloaded(&error) {
            return Err(error.into());
        }
        check(&long_values::fetched((self.shard, self.txn), layout, (key, row), long_values::ALL)?)?;
        // A volatile constraint must not get a second chance.
        if long_values::may_lack_value(&error) { Ok(()) } else { Err(error.into()) }
    }
}

/// Returns whether a generation expression reads a changed column.
pub(super) fn depends_on_changes(code: &Code, changes: &[(usize, Datum)]) -> bool {
    code.any(&mut |node| match node {
        Code::Column { column, .. } | Code::TextColumn { column, .. } => {
            changes.iter().any(|(changed, _)| *changed == usize::from(*column))
        }
        _ => false,
    })
}

fn is_in_foreign_key(target: &WriteTable, column: usize) -> bool {
    target.parents.iter().any(|own| own.key.columns.contains(&column))
        || target.children.iter().any(|own| own.key.target_columns.contains(&column))
}
