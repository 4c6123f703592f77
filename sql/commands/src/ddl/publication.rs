//! CREATE, ALTER and DROP PUBLICATION, and the effects of other DDL on publications and on the change log.

use std::sync::Arc;

use cairn_sql_catalog::change_log::{CASCADE, RESTART_IDENTITY};
use cairn_sql_catalog::publication::{self, Publication, PublishedTable};
use cairn_sql_catalog::schema::{Table, TableKind};
use cairn_sql_catalog::{Catalog, Oid, check_text};
use cairn_sql_short::Stop;
use cairn_sql_short::capture::Capture;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::change_log::ChangeCapture;

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, stop_from_catalog_error};

pub(super) fn change(ddl: &mut DdlContext<'_>, put: Option<&Publication>, dropped: &[Oid]) -> Result<(), Stop> {
    if let Some(new) = put {
        publication::put(&mut ddl.edit, new.clone()).map_err(stop_from_catalog_error)?;
    }
    dropped.iter().try_for_each(|oid| publication::remove(&mut ddl.edit, *oid)).map_err(stop_from_catalog_error)
}

/// Returns the distributed tables of the changed publications, whose shards may need new rules.
pub(super) fn tables_to_lock(catalog: &Catalog, put: Option<&Publication>, dropped: &[Oid]) -> Vec<Arc<Table>> {
    let is_changed = |old: &&Publication| dropped.contains(&Oid(old.oid)) || put.is_some_and(|new| new.oid == old.oid);
    let changed: Vec<&Publication> =
        catalog.publications().iter().map(|old| &**old).filter(is_changed).chain(put).collect();
    let distributed = catalog.tables().filter(|table| !table.clusters.is_empty());
    distributed.filter(|table| changed.iter().any(|own| own.resolve(catalog, table).is_some())).cloned().collect()
}

pub(super) fn capture_truncate(
    ddl: &mut DdlContext<'_>,
    tables: &[Oid],
    restart_identity: bool,
    cascade: bool,
) -> Result<(), Stop> {
    let options = u8::from(cascade) * CASCADE + u8::from(restart_identity) * RESTART_IDENTITY;
    Capture { shard: ddl.edit.shard, txn: ddl.edit.txn, catalog: &ddl.edit.catalog, context: ddl.eval }
        .truncate(tables, options)
}

fn describe_entry(ddl: &DdlContext<'_>, table: Oid, publication: &Publication) -> String {
    format!("publication of table {} in publication {}", ddl.relation_name(table), publication.name)
}

/// Adds the row filters and column lists that name a dropped column. `table` still has the column.
pub(super) fn add_column_dependents(
    ddl: &DdlContext<'_>,
    table: &Table,
    column: usize,
    object: &str,
    found: &mut Dependents,
) {
    for publication in ddl.catalog().publications() {
        if publication.tables.get(&table.oid.0).is_some_and(|entry| entry.depends_on(table, column)) {
            found.push(Dependent::Member, describe_entry(ddl, table.oid, publication), object);
        }
    }
}

/// Adapts the publications to the schemas, tables and columns that a change has dropped or renamed.
pub(super) fn follow_table_changes(ddl: &mut DdlContext<'_>) -> Result<(), Stop> {
    // A new slot waits for this transaction, and then checks the catalog that it has left.
    ChangeCapture::of(ddl.edit.shard).scope_for_write(ddl.edit.txn, ddl.before.home.database.0);
    let mut all_changed = Vec::new();
    for old in ddl.catalog().publications() {
        let mut changed = Publication::clone(old);
        changed.schemas.retain(|schema, _| ddl.catalog().schema_by_oid(Oid(*schema)).is_some());
        for (oid, entry) in std::mem::take(&mut changed.tables) {
            if let (Some(before), Some(after)) = (ddl.before.table(Oid(oid)), ddl.catalog().table(Oid(oid))) {
                changed.tables.extend(follow_table(ddl, old, entry, before, after)?.map(|entry| (oid, entry)));
            }
        }
        if changed != **old {
            all_changed.push(changed);
        }
    }
    all_changed.into_iter().try_for_each(|new| publication::put(&mut ddl.edit, new)).map_err(stop_from_catalog_error)
}

/// Returns a table's entry after its change, or `None` if the entry needs a dropped column.
fn follow_table(
    ddl: &DdlContext<'_>,
    publication: &Publication,
    mut entry: PublishedTable,
    before: &Table,
    after: &Table,
) -> Result<Option<PublishedTable>, SqlError> {
    if std::ptr::eq(before, after) {
        return Ok(Some(entry));
    }
    if after.kind == TableKind::Unlogged {
        let message = format!("cannot change table \"{}\" to unlogged because it is part of a publication", after.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .detail("Unlogged relations cannot be replicated."));
    }
    for (at, old) in before.live_columns() {
        if !entry.depends_on(before, at) {
            continue;
        }
        let Some(new) = after.columns.get(at).filter(|new| !new.dropped) else { return Ok(None) };
        if new.declared() != old.declared() {
            let detail = format!("{} depends on column \"{}\"", describe_entry(ddl, before.oid, publication), old.name);
            let message = "cannot alter type of a column used by a publication WHERE clause";
            return Err(SqlError::unsupported_message(message).detail(detail));
        } else if new.name != old.name {
            entry.filter = entry.filter.map(|text| check_text::renamed(&text, &old.name, &new.name));
        }
    }
    Ok(Some(entry))
}
