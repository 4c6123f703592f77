//! CREATE, ALTER and DROP TRIGGER, and the firing of TRUNCATE triggers. A trigger is stored in the definition of its table
//! or view.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{Ddl, TriggerChange};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Relation, Table, View};
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::{deferred, locks};
use cairn_sql_short::{Stop, TriggerEvent};
use cairn_sql_types::SqlError;
use cairn_txn::Wait;

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::drop::referencing_tables;
use crate::ddl::{DdlContext, stop_from_catalog_error};

/// Fires the BEFORE or AFTER triggers of a TRUNCATE. Their functions run between the steps of the statement, so that a
/// restart of the catalog change does not undo their writes.
pub(super) async fn fire_truncate_triggers(
    backend: &mut Backend,
    ddl: &Ddl,
    before: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let Ddl::Truncate { tables, cascade, .. } = ddl else { return Ok(()) };
    let catalog = backend.catalog();
    let referencing = referencing_tables(&catalog, tables);
    let named = tables.iter().filter_map(|table| catalog.table(table.oid));
    let all: Vec<&Arc<Table>> = named.chain(referencing.iter().map(|(table, _)| table)).collect();
    // Without CASCADE, a referencing table makes the statement fail.
    if !cascade && !referencing.is_empty() || !all.iter().any(|table| table.calls_triggers(Event::Truncate)) {
        return Ok(());
    }
    for table in all.iter().filter(|_| before) {
        locks::lock_table_exclusive(backend, table, Wait::Wait, deadline).await?;
        deferred::check_no_pending_constraints(backend, "TRUNCATE", table)?;
    }
    backend.end_statement(deadline, &mut NullClient).await?;
    for table in all {
        let event = TriggerEvent::of_statement(table.clone(), Event::Truncate, before, Arc::default());
        backend.dispatcher.fire_triggers(backend, event, deadline).await?;
    }
    Ok(backend.begin_statement()?)
}

impl DdlContext<'_> {
    pub(crate) fn change_trigger(&mut self, change: &TriggerChange) -> Result<(), Stop> {
        let mut after = change.after.clone();
        if let Some(after) = after.as_mut().filter(|_| change.before.is_none()) {
            after.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
            if let Some(constraint) = &mut after.constraint {
                constraint.oid = self.edit.new_oid().map_err(stop_from_catalog_error)?.0;
            }
        }
        let Some(table) = self.catalog().table(change.table.oid).cloned() else {
            return self.replace_trigger(change.table.oid, change.before, after);
        };
        match (change.before.filter(|own| table.parent_object(*own).is_some()), &after) {
            (Some(own), None) => self.check_not_inherited(&table, own)?,
            (Some(_), Some(_)) => {
                return Err(SqlError::unsupported("changing a trigger that a partition inherits").into());
            }
            (None, _) => {}
        }
        self.replace_trigger(table.oid, change.before, after)?;
        self.propagate(&table)
    }

    /// Removes a trigger, unless its relation has already been dropped.
    pub(crate) fn drop_trigger(&mut self, relation: Oid, trigger: Oid) -> Result<(), Stop> {
        self.replace_trigger(relation, Some(trigger), None)
    }

    fn replace_trigger(&mut self, relation: Oid, before: Option<Oid>, after: Option<Trigger>) -> Result<(), Stop> {
        let Some(relation) = self.catalog().relation_by_oid(relation).cloned() else { return Ok(()) };
        let kept = relation.triggers().iter().filter(|existing| Some(existing.oid()) != before).cloned();
        let mut triggers: Vec<Arc<Trigger>> = kept.chain(after.map(Arc::new)).collect();
        triggers.sort_by(|a, b| a.name.cmp(&b.name));
        let stored = match relation {
            Relation::Table(table) => self.edit.put_table(Table { triggers, ..(*table).clone() }).map(drop),
            Relation::View(view) => self.edit.put_view(View { triggers, ..(*view).clone() }).map(drop),
            _ => Ok(()),
        };
        stored.map_err(stop_from_catalog_error)
    }

    /// Adds the relation's triggers for which `needs` holds as dependents of `object`.
    pub(crate) fn add_triggers(
        &self,
        table: &Table,
        object: &str,
        found: &mut Dependents,
        needs: impl Fn(&Trigger) -> bool,
    ) {
        for existing in table.triggers.iter().filter(|existing| needs(existing)) {
            let subject = format!("trigger {} on {}", existing.name, self.describe_relation(table.oid));
            found.push(Dependent::Trigger(table.oid, existing.oid()), subject, object);
        }
    }
}
