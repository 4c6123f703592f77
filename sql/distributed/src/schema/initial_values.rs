//! The values that an ALTER TABLE assigns to the existing rows of remote tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_sql_binder::ddl::{AlterTable, Ddl, NewColumn};
use cairn_sql_binder::remote::RemoteDeparser;
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::remote_ddl::InitialValue;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_commands::capture::sent_value;
use cairn_sql_commands::ddl::serial_default;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::plan::prepare::bind_column_default;
use cairn_sql_router::placement::TableLocation;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_literal;

use crate::execute;
use crate::schema::partitions;

/// The initial values of added or retyped columns, by table and column.
#[derive(Default)]
pub(crate) struct InitialValues {
    pub(super) by_column: BTreeMap<(Oid, usize), InitialValue>,
    /// The expressions for the columns that have [`InitialValue::FromHere`].
    pub(super) filled_here: BTreeMap<(Oid, usize), Expr>,
}

impl InitialValues {
    /// Returns the values for a statement that has already changed the coordinator's catalog.
    pub(super) fn of(backend: &Backend, ddl: &Ddl) -> Result<Self, SqlError> {
        let (catalog, settings, mut values) = (backend.catalog(), backend.bind_settings(), Self::default());
        let Ddl::AlterTable { table, actions, .. } = ddl else { return Ok(values) };
        let is_remote = |now: &&Arc<Table>| {
            partitions::tree_of(&catalog, now).iter().any(|own| TableLocation::of_definition(own).is_some())
        };
        let Some(now) = catalog.table(table.oid).filter(is_remote) else {
            return Ok(values);
        };
        for (position, action) in actions.iter().map(partitions::without_only).enumerate() {
            match action {
                AlterTable::AddColumn { column: new, exists: false } => {
                    let Some((at, column)) = now.column(&new.name) else { continue };
                    if catalog.needs_relation(column.declared().id) {
                        return Err(execute::unsupported("adding a column of a table's row type to a remote table"));
                    }
                    if let Some(text) = sent_value(backend, position) {
                        values.by_column.insert((now.oid, at), InitialValue::Text(quote_literal(&text)));
                        continue;
                    }
                    let added = with_first_default(&catalog, now, at, new);
                    let needs_coordinator = new.sequence.is_some()
                        || added.columns[at].default_calls_routine()
                        || new.default_expr.as_ref().is_some_and(|value| value.needs_coordinator());
                    if needs_coordinator && !column.generated {
                        let default = backend
                            .with_fold_context(|eval| bind_column_default(&catalog, &settings, eval, &added, at))?;
                        values.by_column.insert((now.oid, at), InitialValue::FromHere);
                        values.filled_here.insert((now.oid, at), default);
                    } else if let Some(default) = &new.default {
                        values.by_column.insert((now.oid, at), InitialValue::Text(default.clone()));
                    }
                }
                AlterTable::SetTypes { columns, .. } => {
                    for new in columns {
                        let text = backend.with_eval_context(|eval| {
                            RemoteDeparser { catalog: &catalog, settings: &settings, eval, params: &[] }
                                .new_value(table, &new.value)
                        })?;
                        values.by_column.insert((now.oid, new.column), InitialValue::Text(text));
                    }
                }
                _ => {}
            }
        }
        copy_to_partitions(&catalog, now, &mut values.by_column);
        copy_to_partitions(&catalog, now, &mut values.filled_here);
        Ok(values)
    }
}

/// Returns the table with the default that its column `at` had when it was added. A later subcommand of the statement
/// may have replaced that default, but the existing rows still get it.
fn with_first_default(catalog: &Catalog, table: &Table, at: usize, new: &NewColumn) -> Table {
    let is_serial = new.sequence.is_some() && new.identity.is_none();
    let sequence = catalog.owned_sequences(table.oid).iter().find(|(column, _)| is_serial && *column == at);
    let mut added = table.clone();
    added.columns[at].default = match sequence {
        Some((_, sequence)) => Some(serial_default(*sequence)),
        None => new.default.as_deref().map(Arc::from),
    };
    added
}

/// Gives each partition the entries of the table, under its own column positions.
fn copy_to_partitions<T: Clone>(catalog: &Catalog, table: &Arc<Table>, values: &mut BTreeMap<(Oid, usize), T>) {
    for ((_, at), value) in values.clone() {
        for partition in catalog.descendants(table) {
            let own = partition.column(&table.columns[at].name);
            values.extend(own.map(|(at, _)| ((partition.oid, at), value.clone())));
        }
    }
}
