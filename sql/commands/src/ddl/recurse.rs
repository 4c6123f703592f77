//! ALTER TABLE in a partition tree. A change of columns is repeated on every partition, and may not be made to a
//! partition or to the parent alone.

use std::sync::Arc;

use cairn_sql_binder::Binder;
use cairn_sql_binder::ddl::{AlterTable, NewColumn, NewType};
use cairn_sql_catalog::functions::constraint_by_name;
use cairn_sql_catalog::notes::ColumnNotes;
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState};

use crate::ddl::DdlContext;
use crate::ddl::partition::check_definition;

fn invalid(message: impl Into<String>) -> Stop {
    Stop::Error(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
}

/// Raises 42P16 if the table's partition key depends on a column. `verb` is `drop` or `alter`.
pub(crate) fn check_not_in_partition_key(table: &Table, column: usize, verb: &str) -> Result<(), Stop> {
    if !table.partition_key().is_some_and(|key| key.uses(table, column)) {
        return Ok(());
    }
    let (column, table) = (&table.columns[column].name, &table.name);
    Err(invalid(format!(
        "cannot {verb} column \"{column}\" because it is part of the partition key of relation \"{table}\""
    )))
}

impl DdlContext<'_> {
    /// Executes an action on a table that is partitioned or is a partition.
    pub(crate) fn alter_in_tree(&mut self, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
        if let AlterTable::Partition(action) = action {
            return self.alter_partitions(table, action);
        }
        check_alterable(self, table, action)?;
        alter_with_partitions(self, table, action)?;
        self.propagate(table)
    }

    /// Executes an action of ALTER TABLE ONLY on a partitioned table.
    pub(crate) fn alter_only(&mut self, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
        let partitions = self.catalog().partitions(table);
        let is_nullable = |at: &usize| {
            let name = &table.columns[*at].name;
            partitions.iter().any(|own| own.column(name).is_some_and(|(_, column)| !column.not_null))
        };
        let message = match action {
            _ if partitions.is_empty() => None,
            AlterTable::AddColumn { exists: false, .. } => Some("column must be added to child tables too"),
            AlterTable::DropColumn { column: Some(_), .. } => {
                Some("cannot drop column from only the partitioned table when partitions exist")
            }
            AlterTable::RenameColumn { .. } => Some("inherited column must be renamed in child tables too"),
            AlterTable::SetTypes { .. } => Some("type of inherited column must be changed in child tables too"),
            AlterTable::DropExpression { .. } => {
                let message = "ALTER TABLE / DROP EXPRESSION must be applied to child tables too";
                return Err(SqlError::unsupported_message(message).into());
            }
            AlterTable::AddCheck(_) => Some("constraint must be added to child tables too"),
            AlterTable::SetNotNull { column, not_null: true } if is_nullable(column) => {
                Some("constraint must be added to child tables too")
            }
            AlterTable::AddPrimaryKey { columns, .. } if columns.iter().any(is_nullable) => {
                Some("constraint must be added to child tables too")
            }
            AlterTable::SetNotNull { not_null: false, .. } => {
                Some("cannot remove constraint from only the partitioned table when partitions exist")
            }
            AlterTable::DropConstraint { name, .. } if table.checks.iter().any(|check| *check.name == **name) => {
                Some("cannot remove constraint from only the partitioned table when partitions exist")
            }
            _ => None,
        };
        if let Some(message) = message {
            return Err(invalid(message));
        }
        match action {
            AlterTable::AddForeignKey(key) => {
                let (own, target) = (&table.name, &key.target.as_ref().unwrap_or(table).name);
                let message = format!(
                    "cannot use ONLY for foreign key on partitioned table \"{own}\" referencing relation \"{target}\""
                );
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).into())
            }
            // A partition's copy of a constraint cannot differ from the parent's.
            AlterTable::DropConstraint { .. }
            | AlterTable::RenameConstraint { .. }
            | AlterTable::AlterConstraint { .. }
            | AlterTable::ValidateConstraint { .. } => self.alter_in_tree(table, action),
            _ => {
                check_alterable(self, table, action)?;
                self.alter(table, action)?;
                check_definition(self.catalog(), &*self.table(table.oid)?)
            }
        }
    }
}

/// Rejects an action that needs storage on a partitioned table, or that makes a partition differ from its parent.
fn check_alterable(ddl: &DdlContext<'_>, table: &Table, action: &AlterTable) -> Result<(), Stop> {
    let wrong_type = |message: &str| Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).into());
    let unsupported = |message: &str| Err(SqlError::unsupported_message(message).into());
    let is_inherited = |name: &str| cairn_sql_catalog::cold_tier::PARAMETERS.contains(&name);
    match action {
        _ if !table.is_partitioned() => {}
        AlterTable::SetEngine(_) => return wrong_type("cannot change access method of a partitioned table"),
        AlterTable::SetOptions(options) if !options.iter().all(|(name, _)| is_inherited(name)) => {
            return wrong_type("cannot specify storage parameters for a partitioned table");
        }
        AlterTable::ClusterOn(Some(_)) => return unsupported("cannot mark index clustered in partitioned table"),
        AlterTable::AddKeyUsing { .. } => {
            return unsupported("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on partitioned tables");
        }
        AlterTable::AddColumn { column, exists: false }
            if column.identity.is_some() && ddl.catalog().partition_bounds(table).is_some() =>
        {
            return Err(invalid("cannot recursively add identity column to table that has child tables"));
        }
        _ => {}
    }
    let Some(parent) = ddl.catalog().ancestors(table).next() else { return Ok(()) };
    let name_of = |column: &usize| &table.columns[*column].name;
    let is_inherited_check = |name: &str| parent.checks.iter().any(|check| *check.name == *name);
    let is_inherited = |name: &str| {
        let index = ddl.catalog().relation(table.schema, name).map(|index| index.identity().2);
        let mut objects = index.into_iter().chain(constraint_by_name(table, name));
        is_inherited_check(name) || objects.any(|own| table.parent_object(own).is_some())
    };
    Err(invalid(match action {
        AlterTable::AddColumn { exists: false, .. } => return wrong_type("cannot add column to a partition"),
        AlterTable::DropColumn { column: Some(_), name, .. } => format!("cannot drop inherited column \"{name}\""),
        AlterTable::RenameColumn { column, .. } => {
            format!("cannot rename inherited column \"{}\"", name_of(column))
        }
        AlterTable::SetTypes { columns, .. } if let Some(new) = columns.first() => {
            format!("cannot alter inherited column \"{}\"", name_of(&new.column))
        }
        AlterTable::DropExpression { .. } => "cannot drop generation expression from inherited column".to_owned(),
        AlterTable::SetNotNull { column, not_null: false }
            if parent.column(name_of(column)).is_some_and(|(_, own)| own.not_null) =>
        {
            format!("column \"{}\" is marked NOT NULL in parent table", name_of(column))
        }
        AlterTable::DropConstraint { name, .. } if is_inherited(name) => {
            format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name)
        }
        AlterTable::AlterConstraint { name, .. } if is_inherited(name) => {
            format!("cannot alter constraint \"{name}\" on relation \"{}\"", table.name)
        }
        AlterTable::RenameConstraint { from, .. } if is_inherited_check(from) => {
            format!("cannot rename inherited constraint \"{from}\"")
        }
        AlterTable::AddKeyUsing { index, .. } if table.parent_object(*index).is_some() => {
            return unsupported("ALTER TABLE / ADD CONSTRAINT USING INDEX is not supported on an attached index");
        }
        _ => return Ok(()),
    }))
}

fn alter_with_partitions(ddl: &mut DdlContext<'_>, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
    if let AlterTable::SetTypes { columns, .. } = action {
        columns.iter().try_for_each(|new| check_not_in_partition_key(table, new.column, "alter"))?;
    }
    let partitions: Vec<Arc<Table>> = ddl.catalog().partitions(table).into_iter().cloned().collect();
    ddl.alter(table, action)?;
    for partition in partitions {
        let Some(action) = action_for_partition(ddl, action, &ColumnMap::new(table, &partition))? else { break };
        let partition = ddl.table(partition.oid)?;
        alter_with_partitions(ddl, &partition, &action)?;
    }
    Ok(())
}

/// Returns the action that repeats a parent's change of columns on a partition, or `None` for any other action.
/// `map` describes both tables before the change.
pub(super) fn action_for_partition(
    ddl: &DdlContext<'_>,
    action: &AlterTable,
    map: &ColumnMap,
) -> Result<Option<AlterTable>, Stop> {
    let mut action = action.clone();
    match &mut action {
        AlterTable::AddColumn { column, exists: false } => adapt_new_column(ddl, column, map)?,
        AlterTable::SetDefault { column, .. } | AlterTable::SetNotNull { column, not_null: false }
            if map.partition.columns[map.position(*column)].identity.is_some() =>
        {
            let (column, table) = (&map.parent.columns[*column].name, &map.partition.name);
            let message = format!("column \"{column}\" of relation \"{table}\" is an identity column");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).into());
        }
        AlterTable::DropColumn { column: Some(column), .. }
        | AlterTable::RenameColumn { column, .. }
        | AlterTable::SetDefault { column, .. }
        | AlterTable::SetNotNull { column, .. }
        | AlterTable::DropExpression { column }
        | AlterTable::TuneColumn { column, .. } => *column = map.position(*column),
        AlterTable::SetTypes { rel, columns, checks, sequences } => {
            for NewType { column, value, notes, .. } in columns.iter_mut() {
                (*column, *value) = (map.position(*column), value.clone().over_partition(*rel, map)?);
                let own = map.partition.columns[*column].notes.clone();
                *notes = ColumnNotes { collation: notes.collation, storage: None, compression: None, ..own };
            }
            // The partition can have its own identity columns, defaults, indexes and constraints.
            let mut binder = Binder::new(ddl.catalog(), ddl.bind, ddl.eval, Vec::new());
            let partition = ddl.table(map.partition.oid)?;
            *sequences = binder.retyped_sequences(&partition, columns)?;
            *checks = binder.check_type_changes(&partition, columns)?;
        }
        AlterTable::SetReferences(_) => {}
        // The named triggers are copies. A partition follows them even if the parent has that state already.
        AlterTable::SetTriggers(triggers) if !ddl.is_participant && map.parent.is_partitioned() => {
            let named = std::mem::replace(triggers, map.partition.triggers.clone());
            for of in named.iter().filter(|of| !map.parent.triggers.iter().any(|old| Arc::ptr_eq(old, of))) {
                let attached = map.partition.attached_object(of.oid());
                if let Some(own) = triggers.iter_mut().find(|own| Some(own.oid()) == attached) {
                    Arc::make_mut(own).enabled = of.enabled;
                }
            }
        }
        _ => return Ok(None),
    }
    Ok(Some(action))
}

/// Makes a new column of a partition use the parent's sequence, and the partition's column positions.
pub(super) fn adapt_new_column(ddl: &DdlContext<'_>, column: &mut NewColumn, map: &ColumnMap) -> Result<(), Stop> {
    if column.sequence.take().is_some() {
        let parent = ddl.table(map.parent.oid)?;
        let at = parent.columns.len() - 1;
        column.default = parent.columns[at].default.as_deref().map(str::to_owned);
        column.default_expr = Some(prepare::bind_column_default(ddl.catalog(), ddl.bind, ddl.eval, &parent, at)?);
    }
    if let (Some(rel), Some(value)) = (column.rel, &mut column.default_expr) {
        *value = value.clone().over_partition(rel, map)?;
    }
    Ok(())
}
