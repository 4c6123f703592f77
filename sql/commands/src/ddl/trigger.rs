//! CREATE, ALTER and DROP TRIGGER. A trigger is stored in its table's definition.

use std::sync::Arc;

use cairn_sql_binder::ddl::TriggerChange;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_short::Stop;

use crate::ddl::depend::{Dependent, Dependents};
use crate::ddl::{DdlContext, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn change_trigger(&mut self, change: &TriggerChange) -> Result<(), Stop> {
        let mut table = (*self.table(change.table.oid)?).clone();
        if let Some(before) = change.before {
            table.triggers.retain(|existing| existing.oid() != before);
        }
        if let Some(after) = &change.after {
            let oid = if change.before.is_some() {
                after.oid
            } else {
                self.edit.new_oid().map_err(stop_from_catalog_error)?.0
            };
            table.triggers.push(Arc::new(Trigger { oid, ..after.clone() }));
            table.triggers.sort_by(|a, b| a.name.cmp(&b.name));
        }
        self.edit.put_table(table).map_err(stop_from_catalog_error).map(drop)
    }

    /// Removes a trigger, unless its table has already been dropped.
    pub(crate) fn drop_trigger(&mut self, table: Oid, trigger: Oid) -> Result<(), Stop> {
        match self.catalog().table(table).cloned() {
            Some(table) => self.change_trigger(&TriggerChange { table, before: Some(trigger), after: None }),
            None => Ok(()),
        }
    }

    /// Adds the table's triggers for which `needs` holds as dependents of `object`.
    pub(crate) fn add_triggers(
        &self,
        table: &Table,
        object: &str,
        found: &mut Dependents,
        needs: impl Fn(&Trigger) -> bool,
    ) {
        for existing in table.triggers.iter().filter(|existing| needs(existing)) {
            let subject = format!("trigger {} on table {}", existing.name, self.relation_name(table.oid));
            found.push(Dependent::Trigger(table.oid, existing.oid()), subject, object);
        }
    }
}
