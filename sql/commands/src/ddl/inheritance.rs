//! DDL in an inheritance hierarchy. A change of a parent's columns or CHECK constraints is repeated on its descendants.

use std::sync::Arc;

use cairn_sql_binder::ddl::{AlterTable, NewColumn};
use cairn_sql_binder::partition::{NewPartitioning, PartitionAction};
use cairn_sql_catalog::inheritance::{
    Inheritance, check_origin, children, column_origin, descendants, inheritable_check, is_parent, parents,
};
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::{Check, Column, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState, guard};

use crate::ddl::recurse::{action_for_partition, adapt_new_column};
use crate::ddl::{DdlContext, stop_from_catalog_error};

fn refuse(state: SqlState, message: impl Into<String>) -> Result<(), Stop> {
    Err(SqlError::new(state, message).into())
}

fn invalid(message: impl Into<String>) -> Result<(), Stop> {
    refuse(SqlState::INVALID_TABLE_DEFINITION, message)
}

fn child_oids(ddl: &DdlContext<'_>, table: Oid) -> Result<Vec<Oid>, SqlError> {
    guard::check_stack().map(|()| children(ddl.catalog(), table).map(|child| child.oid).collect())
}

/// Returns the descendants of a table, and the tables whose foreign key checks read them.
pub(super) fn tables_to_lock(catalog: &Catalog, table: Oid) -> Vec<Arc<Table>> {
    let all = descendants(catalog, table);
    let referencing = all.iter().flat_map(|own| &own.referenced_by).filter_map(|(other, _)| catalog.table(*other));
    all.iter().copied().chain(referencing).cloned().collect()
}

fn edit_link<T>(ddl: &mut DdlContext<'_>, table: Oid, edit: impl FnOnce(&mut Inheritance) -> T) -> Result<(), Stop> {
    let mut changed = Arc::unwrap_or_clone(ddl.table(table)?);
    edit(Arc::make_mut(changed.partitioning.inheritance.get_or_insert_default()));
    changed.partitioning.inheritance.take_if(|link| link.parents.is_empty());
    ddl.edit.put_table(changed).map(drop).map_err(stop_from_catalog_error)
}

/// Links a new table to its parents, and adds their CHECK constraints.
pub(super) fn link_new_table(ddl: &mut DdlContext<'_>, table: &mut Table, new: &NewPartitioning) -> Result<(), Stop> {
    let parents = new.inherits.iter().map(|parent| parent.oid).collect();
    let mut link =
        Inheritance { parents, columns: new.inherited_columns.iter().copied().collect(), ..Inheritance::default() };
    for check in new.inherits.iter().flat_map(|parent| &parent.checks).filter(|check| !check.no_inherit) {
        match table.checks.iter().find(|own| own.name == check.name) {
            Some(own) if !link.checks.contains(&own.oid) => merge_check(ddl, table, own, check)?,
            Some(own) if own.expression == check.expression => {}
            Some(own) => {
                let message = format!(
                    "check constraint name \"{}\" appears multiple times but with different expressions",
                    own.name
                );
                return refuse(SqlState::DUPLICATE_OBJECT, message);
            }
            None => {
                let oid = ddl.edit.new_oid().map_err(stop_from_catalog_error)?;
                link.checks.insert(oid);
                table.checks.push(Check { oid, not_valid: false, ..check.clone() });
            }
        }
    }
    table.partitioning.inheritance = Some(Arc::new(link));
    Ok(())
}

fn duplicate_constraint(table: &Table, name: &str) -> Result<(), Stop> {
    refuse(SqlState::DUPLICATE_OBJECT, format!("constraint \"{name}\" for relation \"{}\" already exists", table.name))
}

/// Checks that a table's constraint can also stand for a new one of the same name.
fn merge_check(ddl: &mut DdlContext<'_>, table: &Table, own: &Check, new: &Check) -> Result<(), Stop> {
    let kind = match (own.no_inherit, new.no_inherit) {
        _ if own.expression != new.expression => return duplicate_constraint(table, &own.name),
        (true, _) => "non-inherited",
        (_, true) => "inherited",
        _ if own.not_valid && !new.not_valid => "NOT VALID",
        _ => {
            ddl.notice(format!("merging constraint \"{}\" with inherited definition", own.name));
            return Ok(());
        }
    };
    let message =
        format!("constraint \"{}\" conflicts with {kind} constraint on relation \"{}\"", own.name, table.name);
    refuse(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn check_same_type(child: &Table, own: &Column, inherited: &Column) -> Result<(), Stop> {
    let differs =
        |what: &str| format!("child table \"{}\" has different {what} for column \"{}\"", child.name, own.name);
    if own.declared() != inherited.declared() {
        return refuse(SqlState::DATATYPE_MISMATCH, differs("type"));
    }
    if own.generated && own.notes.is_virtual() && !inherited.notes.is_virtual() {
        return refuse(SqlState::DATATYPE_MISMATCH, differs("kind of generation"));
    }
    if own.notes.collation == inherited.notes.collation {
        Ok(())
    } else {
        refuse(SqlState::of(b"42P21"), differs("collation"))
    }
}

/// Checks that a table has the columns and constraints of a parent.
fn check_matches_parent(table: &Table, parent: &Table) -> Result<(), Stop> {
    let mismatch = |message: String| refuse(SqlState::DATATYPE_MISMATCH, message);
    for (_, inherited) in parent.live_columns() {
        let name = &inherited.name;
        let Some((_, own)) = table.column(name) else {
            return mismatch(format!("child table is missing column \"{name}\""));
        };
        check_same_type(table, own, inherited)?;
        let problem = match (inherited.generated, own.generated) {
            _ if inherited.not_null && !own.not_null => "must be marked NOT NULL",
            (true, false) => "must be a generated column",
            (true, true) if inherited.default != own.default => "has a conflicting generation expression",
            _ => continue,
        };
        return mismatch(format!("column \"{name}\" in child table {problem}"));
    }
    for inherited in parent.checks.iter().filter(|check| !check.no_inherit) {
        let (name, child) = (&inherited.name, &table.name);
        let kind = match table.checks.iter().find(|own| own.name == *name) {
            None => return mismatch(format!("child table is missing constraint \"{name}\"")),
            Some(own) if own.expression != inherited.expression => {
                return mismatch(format!(
                    "child table \"{child}\" has different definition for check constraint \"{name}\""
                ));
            }
            Some(own) if own.no_inherit => "non-inherited",
            Some(own) if own.not_valid && !inherited.not_valid => "NOT VALID",
            Some(_) => continue,
        };
        return refuse(
            SqlState::INVALID_OBJECT_DEFINITION,
            format!("constraint \"{name}\" conflicts with {kind} constraint on child table \"{child}\""),
        );
    }
    Ok(())
}

/// Executes INHERIT, or NO INHERIT.
pub(super) fn set_parent(ddl: &mut DdlContext<'_>, table: &Table, parent: &Table, inherits: bool) -> Result<(), Stop> {
    if table.is_in_partition_tree() {
        let kind = if table.partition_of().is_some() { "a partition" } else { "partitioned table" };
        return refuse(SqlState::WRONG_OBJECT_TYPE, format!("cannot change inheritance of {kind}"));
    }
    let (catalog, name) = (ddl.catalog().clone(), &parent.name);
    match (inherits, parents(&catalog, table).iter().any(|own| own.oid == parent.oid)) {
        (false, true) => edit_link(ddl, table.oid, |link| link.parents.retain(|own| *own != parent.oid)),
        (false, false) => refuse(
            SqlState::UNDEFINED_TABLE,
            format!("relation \"{name}\" is not a parent of relation \"{}\"", table.name),
        ),
        (true, true) => {
            refuse(SqlState::DUPLICATE_TABLE, format!("relation \"{name}\" would be inherited from more than once"))
        }
        (true, false) => {
            if parent.oid == table.oid || descendants(&catalog, table.oid).iter().any(|own| own.oid == parent.oid) {
                let error = SqlError::new(SqlState::DUPLICATE_TABLE, "circular inheritance not allowed");
                return Err(error.detail(format!("\"{name}\" is already a child of \"{}\".", table.name)).into());
            }
            check_matches_parent(table, parent)?;
            edit_link(ddl, table.oid, |link| {
                // What an earlier parent has left behind is local.
                link.columns.retain(|at| !column_origin(&catalog, table, *at).1);
                link.checks = table
                    .checks
                    .iter()
                    .filter(|own| !check_origin(&catalog, table, &own.name).1)
                    .map(|own| own.oid)
                    .collect();
                link.parents.push(parent.oid);
            })
        }
    }
}

/// Executes an action of ALTER TABLE on a parent or a child.
pub(super) fn alter_in_hierarchy(
    ddl: &mut DdlContext<'_>,
    table: &Arc<Table>,
    action: &AlterTable,
) -> Result<(), Stop> {
    let (action, only) = match action {
        AlterTable::Partition(PartitionAction::Only(action)) => (&**action, true),
        action => (action, false),
    };
    check_not_inherited(table, action, &parents(ddl.catalog(), table))?;
    if only {
        check_only(table, action)?;
    }
    match action {
        AlterTable::AddColumn { column, exists: false } => add_column(ddl, table, column.clone()),
        AlterTable::DropColumn { column: Some(column), cascade, .. } => {
            drop_column(ddl, table, *column, *cascade, only)
        }
        AlterTable::AddCheck(check) => add_check(ddl, table, check, true),
        AlterTable::DropConstraint { name, .. } if inheritable_check(table, name).is_some() => {
            drop_check(ddl, table.oid, name, only)
        }
        _ if only => ddl.alter(table, action),
        _ => alter_with_descendants(ddl, table, action),
    }
}

/// Rejects an action that makes a table differ from one of these parents.
fn check_not_inherited(table: &Table, action: &AlterTable, parents: &[&Arc<Table>]) -> Result<(), Stop> {
    let inherited =
        |at: &usize| Some(&table.columns[*at].name).filter(|name| parents.iter().any(|own| own.column(name).is_some()));
    let is_inherited = |name: &str| parents.iter().any(|own| inheritable_check(own, name).is_some());
    invalid(match action {
        AlterTable::DropColumn { column: Some(at), .. } if let Some(name) = inherited(at) => {
            format!("cannot drop inherited column \"{name}\"")
        }
        AlterTable::RenameColumn { column, .. } if let Some(name) = inherited(column) => {
            format!("cannot rename inherited column \"{name}\"")
        }
        AlterTable::SetTypes { columns, .. }
            if let Some(name) = columns.iter().find_map(|new| inherited(&new.column)) =>
        {
            format!("cannot alter inherited column \"{name}\"")
        }
        AlterTable::DropExpression { column } if inherited(column).is_some() => {
            "cannot drop generation expression from inherited column".to_owned()
        }
        AlterTable::DropConstraint { name, .. } if is_inherited(name) => {
            format!("cannot drop inherited constraint \"{name}\" of relation \"{}\"", table.name)
        }
        AlterTable::RenameConstraint { from, .. } if is_inherited(from) => {
            format!("cannot rename inherited constraint \"{from}\"")
        }
        _ => return Ok(()),
    })
}

/// Rejects an action of ALTER TABLE ONLY that the children must follow.
fn check_only(table: &Table, action: &AlterTable) -> Result<(), Stop> {
    let name_of = |column: usize| &table.columns[column].name;
    let requirement = match action {
        AlterTable::AddColumn { exists: false, .. } => "column must be added to".to_owned(),
        AlterTable::AddCheck(check) if !check.no_inherit => "constraint must be added to".to_owned(),
        AlterTable::RenameColumn { column, .. } => {
            format!("inherited column \"{}\" must be renamed in", name_of(*column))
        }
        AlterTable::SetTypes { columns, .. } if let Some(new) = columns.first() => {
            format!("type of inherited column \"{}\" must be changed in", name_of(new.column))
        }
        AlterTable::RenameConstraint { from, .. } if inheritable_check(table, from).is_some() => {
            format!("inherited constraint \"{from}\" must be renamed in")
        }
        AlterTable::ValidateConstraint { name } if inheritable_check(table, name).is_some_and(|own| own.not_valid) => {
            "constraint must be validated on".to_owned()
        }
        AlterTable::DropExpression { .. } => {
            return refuse(
                SqlState::FEATURE_NOT_SUPPORTED,
                "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
            );
        }
        _ => return Ok(()),
    };
    invalid(format!("{requirement} child tables too"))
}

fn alter_with_descendants(ddl: &mut DdlContext<'_>, table: &Arc<Table>, action: &AlterTable) -> Result<(), Stop> {
    let before = ddl.catalog().clone();
    let all = descendants(&before, table.oid);
    ddl.alter(table, action)?;
    for child in &all {
        let map = ColumnMap::new(table, child);
        let actions = match action {
            AlterTable::RenameColumn { name, .. } if child.column(name).is_some() => {
                return refuse(
                    SqlState::DUPLICATE_COLUMN,
                    format!("column \"{name}\" of relation \"{}\" already exists", child.name),
                );
            }
            AlterTable::RenameConstraint { from: name, .. } | AlterTable::ValidateConstraint { name }
                if inheritable_check(table, name).is_none() =>
            {
                break;
            }
            AlterTable::RenameConstraint { to, .. } if has_constraint(child, to) => {
                return duplicate_constraint(child, to);
            }
            AlterTable::RenameConstraint { .. } | AlterTable::ValidateConstraint { .. } => vec![action.clone()],
            AlterTable::AddPrimaryKey { columns, .. } => map
                .positions(columns)
                .into_iter()
                .map(|column| AlterTable::SetNotNull { column, not_null: true })
                .collect(),
            AlterTable::SetDefault { column, .. } if child.columns[map.position(*column)].generated => continue,
            AlterTable::SetReferences(_) => break,
            _ => Vec::from_iter(action_for_partition(ddl, action, &map)?),
        };
        let mut unchanged = parents(&before, child);
        unchanged.retain(|parent| parent.oid != table.oid && all.iter().all(|own| own.oid != parent.oid));
        for action in actions {
            check_not_inherited(child, &action, &unchanged)?;
            ddl.alter(&owned_child(ddl, child.oid)?, &action)?;
        }
    }
    Ok(())
}

fn has_constraint(table: &Table, name: &str) -> bool {
    cairn_sql_catalog::functions::constraint_by_name(table, name).is_some()
}

/// Returns a descendant that the statement changes, or fails with 42501.
fn owned_child(ddl: &DdlContext<'_>, oid: Oid) -> Result<Arc<Table>, Stop> {
    let table = ddl.table(oid)?;
    if !table.is_temporary()
        && !ddl.catalog().owns(&ddl.bind.identity, cairn_sql_catalog::comment::class::RELATION, oid)
    {
        refuse(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", table.name))?;
    }
    Ok(table)
}

fn add_column(ddl: &mut DdlContext<'_>, table: &Arc<Table>, column: NewColumn) -> Result<(), Stop> {
    if column.identity.is_some() && is_parent(ddl.catalog(), table.oid) {
        return invalid("cannot recursively add identity column to table that has child tables");
    }
    ddl.alter(table, &AlterTable::AddColumn { column: column.clone(), exists: false })?;
    let added = ddl.table(table.oid)?.columns[table.columns.len()].clone();
    for oid in child_oids(ddl, table.oid)? {
        let child = owned_child(ddl, oid)?;
        if let Some((_, own)) = child.column(&column.name) {
            check_same_type(&child, own, &added)?;
            ddl.notice(format!("merging definition of column \"{}\" for child \"{}\"", own.name, child.name));
            continue;
        }
        let mut own = column.clone();
        adapt_new_column(ddl, &mut own, &ColumnMap::new(table, &child))?;
        add_column(ddl, &child, own)?;
        edit_link(ddl, oid, |link| link.columns.insert(child.columns.len()))?;
    }
    Ok(())
}

/// The children come first, because their defaults may use a sequence that the parent's column owns.
fn drop_column(ddl: &mut DdlContext<'_>, table: &Table, column: usize, cascade: bool, only: bool) -> Result<(), Stop> {
    for oid in child_oids(ddl, table.oid)? {
        let child = owned_child(ddl, oid)?;
        let Some((at, _)) = child.column(&table.columns[column].name) else { continue };
        if only {
            edit_link(ddl, oid, |link| link.columns.remove(&at))?;
        } else if column_origin(ddl.catalog(), &child, at) == (1, false) {
            drop_column(ddl, &child, at, cascade, false)?;
        }
    }
    ddl.drop_column(&ddl.table(table.oid)?, column, cascade)
}

fn add_check(ddl: &mut DdlContext<'_>, table: &Arc<Table>, check: &Check, is_local: bool) -> Result<(), Stop> {
    if let Some(own) = table.checks.iter().find(|own| own.name == check.name) {
        merge_check(ddl, table, own, check)?;
        return edit_link(ddl, table.oid, |link| is_local && link.checks.remove(&own.oid));
    }
    if has_constraint(table, &check.name) {
        return duplicate_constraint(table, &check.name);
    }
    ddl.add_check(table, check)?;
    if let Some(added) = ddl.table(table.oid)?.checks.last().filter(|_| !is_local) {
        edit_link(ddl, table.oid, |link| link.checks.insert(added.oid))?;
    }
    for oid in child_oids(ddl, table.oid)?.into_iter().filter(|_| !check.no_inherit) {
        let child = owned_child(ddl, oid)?;
        add_check(ddl, &child, check, false)?;
    }
    Ok(())
}

fn drop_check(ddl: &mut DdlContext<'_>, table: Oid, name: &str, only: bool) -> Result<(), Stop> {
    for oid in child_oids(ddl, table)? {
        let child = owned_child(ddl, oid)?;
        if let Some(own) = inheritable_check(&child, name).filter(|_| only) {
            edit_link(ddl, oid, |link| link.checks.remove(&own.oid))?;
        } else if check_origin(ddl.catalog(), &child, name) == (1, false) {
            drop_check(ddl, oid, name, false)?;
        }
    }
    ddl.drop_constraint(&ddl.table(table)?, name, false, false)
}
