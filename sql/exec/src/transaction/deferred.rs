//! Deferrable constraints of the running transaction: SET CONSTRAINTS, and the check before the commit.
//!
//! ```text
//!   statement -> Deferrals: "constraint c is due"      SET CONSTRAINTS ... IMMEDIATE, COMMIT -> DueCheck, step by step
//! ```

use std::time::Instant;

use cairn_sql_catalog::schema::{Deferral, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::ddl::Step;
use cairn_sql_short::{Due, DueCheck, Stop};
use cairn_sql_types::{SqlError, SqlState};

use crate::auth::table_owner;
use crate::backend::Backend;
use crate::failure::Failure;
use crate::functions::facts::search_path;
use crate::transaction::deferred_triggers::fire_due_triggers;

/// Executes SET CONSTRAINTS. Constraints that become immediate are checked at once for the transaction's earlier
/// writes.
pub async fn set_constraints(
    backend: &mut Backend,
    names: Option<&[Vec<String>]>,
    deferred: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let constraints = names.map(|names| resolve_constraints(backend, names, deferred)).transpose()?;
    let Some(active) = backend.state.active() else { return Ok(()) };
    active.deferrals.set(constraints.as_deref(), deferred);
    if deferred {
        return Ok(());
    }
    fire_due_triggers(backend, false, deadline).await?;
    check_pending_constraints(backend, false, deadline).await?;
    backend.remote.run_deferred_cross_shard_checks(backend, false, deadline).await
}

/// Runs the pending constraint checks, including the deferred ones if `at_end` is set. Violations raise the usual
/// errors, such as 23503 and 23505.
pub async fn check_pending_constraints(
    backend: &mut Backend,
    at_end: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    while let Some(due) = backend.state.active_ref().and_then(|active| active.deferrals.next_due(at_end)) {
        // The check evaluates the expressions of an index, perhaps long after the statement that wrote the row.
        let table = backend.catalog().table(due.table).cloned();
        let (owner, mut is_done) = (table.and_then(|table| table_owner::enter_table(backend, &table)), Ok(false));
        while matches!(is_done, Ok(false)) {
            is_done = try_check_constraint(backend, &due, deadline).await;
        }
        if let Some(owner) = owner {
            owner.leave(backend);
        }
        is_done?;
        if let Some(active) = backend.state.active() {
            active.deferrals.mark_checked(&due);
        }
    }
    Ok(())
}

/// Runs one pending check. Returns `false` if it had to wait for a lock and must be retried.
async fn try_check_constraint(backend: &mut Backend, due: &Due, deadline: Option<Instant>) -> Result<bool, Failure> {
    backend.begin_statement()?;
    let Some(mut check) = DueCheck::new(due, &backend.catalog())? else { return Ok(true) };
    loop {
        backend.mark_progress();
        match backend.run_on_core(|exec, _| check.step(exec), &[]) {
            Ok(Step::Done) => return Ok(true),
            Ok(Step::More) => backend.yield_and_check(deadline).await?,
            Err(stop @ (Stop::Fetch(_) | Stop::Busy(_))) => {
                backend.resolve_stop(stop, deadline).await?;
                if !backend.resume_statement()? {
                    backend.restart_statement()?;
                    return Ok(false);
                }
            }
            Err(stop) => {
                backend.wait_and_restart(stop, deadline).await?;
                return Ok(false);
            }
        }
    }
}

/// Fails with 55006 if DDL would change a table that has pending constraint checks.
pub fn check_no_pending_constraints(backend: &Backend, command: &str, table: &Table) -> Result<(), SqlError> {
    match backend.state.active_ref() {
        Some(active)
            if active.deferrals.has_pending(table.oid)
                || active.deferred_triggers.has_pending(table.oid)
                || backend.remote.has_deferred_checks(backend, table) =>
        {
            Err(SqlError::new(
                SqlState::OBJECT_IN_USE,
                format!("cannot {command} \"{}\" because it has pending trigger events", table.name),
            ))
        }
        _ => Ok(()),
    }
}

/// Resolves constraint names. An unqualified name means all matches in the first schema of the search path that has
/// any.
pub fn resolve_constraints(backend: &Backend, names: &[Vec<String>], deferred: bool) -> Result<Vec<Oid>, SqlError> {
    let catalog = backend.catalog();
    let path = search_path(&backend.settings, &backend.activity, &catalog);
    let mut found = Vec::new();
    for parts in names {
        let Some((name, schema)) = parts.split_last() else { continue };
        let schemas = match schema.last() {
            None => path.clone(),
            Some(schema) => match catalog.schema(schema) {
                Some(schema) => vec![schema.oid],
                None => {
                    let message = format!("schema \"{schema}\" does not exist");
                    return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
                }
            },
        };
        let in_schema = |schema: &Oid| -> Vec<(Oid, Deferral)> {
            let tables = catalog.tables().filter(|table| table.schema == *schema);
            tables.flat_map(|table| constraints_with_partitions(&catalog, table, name)).collect()
        };
        let matches = schemas.iter().map(in_schema).find(|matches| !matches.is_empty()).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist"))
        })?;
        for (constraint, deferral) in matches {
            if deferral.is_deferrable() {
                found.push(constraint);
            } else if deferred {
                let message = format!("constraint \"{name}\" is not deferrable");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        }
    }
    Ok(found)
}

/// Returns the table's constraints with this name, and those of its partitions that are attached to them.
fn constraints_with_partitions(catalog: &Catalog, table: &Table, name: &str) -> Vec<(Oid, Deferral)> {
    fn named_objects(table: &Table) -> impl Iterator<Item = (Oid, &str)> {
        let indexes = table.indexes.iter().map(|index| (index.oid, &*index.name));
        let keys = table.foreign_keys.iter().map(|key| (key.oid, &*key.name));
        let triggers = table.triggers.iter().filter_map(|own| Some((own.oid(), &*own.constraint.as_ref()?.name)));
        indexes.chain(keys).chain(triggers)
    }
    let mut found = constraints_of(table, name);
    for (object, _) in named_objects(table).filter(|(_, own)| *own == name) {
        for partition in catalog.partitions(table) {
            let attached = named_objects(partition).filter(|(own, _)| partition.parent_object(*own) == Some(object));
            found.extend(attached.flat_map(|(_, own)| constraints_with_partitions(catalog, partition, own)));
        }
    }
    found
}

/// Returns the table's constraints with this name.
fn constraints_of(table: &Table, name: &str) -> Vec<(Oid, Deferral)> {
    use cairn_sql_catalog::schema::TableKey;
    let primary = match &table.key {
        TableKey::Primary { oid, name: key_name, .. } if **key_name == *name => Some((*oid, Deferral::Never)),
        _ => None,
    };
    let unique = table.indexes.iter().filter(|index| *index.name == *name);
    let unique = unique.filter_map(|index| Some((index.constraint?, index.deferral)));
    let check = table.checks.iter().filter(|check| *check.name == *name).map(|check| (check.oid, Deferral::Never));
    let foreign = table.foreign_keys.iter().filter(|key| *key.name == *name).map(|key| (key.oid, key.deferral));
    let triggers = table.triggers.iter().filter_map(|trigger| trigger.constraint.as_ref());
    let triggers = triggers.filter(|own| own.name == name).map(|own| (Oid(own.oid), own.deferral()));
    primary.into_iter().chain(unique).chain(check).chain(foreign).chain(triggers).collect()
}
