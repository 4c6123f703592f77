//! Creation of the space that stores a table's long values.

use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_catalog::schema::{Oid, Table};
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_short::Stop;

use super::{DdlContext, stop_from_catalog_error};

/// Returns whether new notes of a column change how values are stored. Restating the default storage changes no note, and
/// asks for the space that the table lacks.
pub(super) fn sets_storage(table: &Table, column: usize, notes: &ColumnNotes) -> bool {
    let lacks_space = || table.value_space().is_none() && table.packing(column).is_some();
    table
        .columns
        .get(column)
        .is_some_and(|own| own.notes.storage != notes.storage || own.notes == *notes && lacks_space())
}

/// Gives a table an empty space for long values beside its rows, if it can use one. The caller drops the old one.
pub(super) fn renew_value_space(ddl: &mut DdlContext<'_>, table: &mut Table) -> Result<(), Stop> {
    let is_wanted = table.can_have_long_values() && (ddl.allows_long_values || table.value_space().is_some());
    let options = engine_options(&table.engine, &table.options);
    let space = is_wanted.then(|| ddl.edit.new_space(table.space.engine(), &options)).transpose();
    table.set_value_space(space.map_err(stop_from_catalog_error)?);
    Ok(())
}

/// Gives an existing table its first space for long values. Its rows stay as they are.
pub(super) fn add_value_space(ddl: &mut DdlContext<'_>, oid: Oid) -> Result<(), Stop> {
    let mut table = Table::clone(&*ddl.table(oid)?);
    // Beside a compatible change, other statements run with the old definition and could not read the values.
    if table.value_space().is_some() || ddl.edit.is_compatible(oid) {
        return Ok(());
    }
    renew_value_space(ddl, &mut table)?;
    if table.value_space().is_some() {
        ddl.edit.put_table(table).map_err(stop_from_catalog_error)?;
    }
    Ok(())
}
