//! Expiring rows: `CREATE TABLE ... WITH (expires = 'column')`.
//!
//! The binder hides a row once its time has passed, a write that needs the row's unique key replaces it, and a
//! background task deletes the rest. Each replica set does this for the rows that it stores.

use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::schema::{Distribution, ForeignAction, Table};
use crate::snapshot::{Catalog, tables_with_options};
use crate::trigger::Event;

/// The storage parameter that names the column.
pub const EXPIRES: &str = "expires";

impl Table {
    fn expiry_column_name(&self) -> Option<&str> {
        self.options.iter().find(|(name, _)| name == EXPIRES).map(|(_, column)| column.as_str())
    }

    /// Returns the position of the column with the expiry time, if the table has one and stores its rows here.
    pub fn expiry_column(&self) -> Option<usize> {
        let name = self.expiry_column_name().filter(|_| self.clusters.is_empty())?;
        self.column(name).map(|(position, _)| position)
    }

    /// Returns whether deleting a row fires a trigger or a referential action.
    pub fn has_delete_actions(&self) -> bool {
        !self.referenced_by.is_empty() || self.triggers.iter().any(|trigger| trigger.events.has(Event::Delete))
    }
}

/// Checks the definitions of all tables with expiring rows.
pub fn check_expiring_tables(catalog: &Catalog) -> Result<(), SqlError> {
    for table in tables_with_options(catalog) {
        let Some(name) = table.expiry_column_name() else { continue };
        if table.column(name).is_none_or(|(_, column)| column.ty.id != TypeId::TIMESTAMPTZ) {
            let message =
                format!("table \"{}\" needs a timestamptz column \"{name}\" for its expiry times", table.name);
            let hint = "Name such a column in the storage parameter \"expires\", or reset the parameter.";
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message).hint(hint));
        }
        if let Some(kind) = unsupported_kind(catalog, table) {
            let detail = format!("The rows of \"{}\" expire.", table.name);
            return Err(SqlError::unsupported(format!("row expiry in {kind}")).detail(detail));
        }
    }
    Ok(())
}

fn unsupported_kind(catalog: &Catalog, table: &Table) -> Option<&'static str> {
    let children = table.referenced_by.iter().filter_map(|(child, _)| catalog.table(*child));
    let mut references = children.flat_map(|child| &child.foreign_keys).filter(|key| key.target == table.oid);
    if table.is_partitioned() || table.partitioning.parent.is_some() {
        Some("a partitioned table or a partition")
    } else if table.materialized().is_some() {
        Some("a materialized view")
    } else if references.any(|key| matches!(key.on_delete, ForeignAction::NoAction | ForeignAction::Restrict)) {
        Some("a table that a foreign key references without an ON DELETE action")
    } else if table.has_delete_actions() && (!table.clusters.is_empty() || table.distribution == Distribution::Globally)
    {
        Some("a distributed table with DELETE triggers or referencing foreign keys")
    } else {
        needs_global_index(table).then_some("a sharded table with a unique key that lacks the distribution key")
    }
}

fn needs_global_index(table: &Table) -> bool {
    let Distribution::By(key) = &table.distribution else { return false };
    let indexes = table.indexes.iter().filter(|index| index.unique);
    let primary_key = Some(table.primary_key().to_vec()).filter(|columns| !columns.is_empty());
    let mut unique =
        indexes.map(|index| index.columns.iter().filter_map(|part| part.column()).collect()).chain(primary_key);
    !table.clusters.is_empty() && unique.any(|columns| key.iter().any(|column| !columns.contains(column)))
}
