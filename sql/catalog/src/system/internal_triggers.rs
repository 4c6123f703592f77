//! The internal triggers by which PostgreSQL enforces foreign keys and deferrable keys. Cairn enforces the constraints
//! directly, and derives these triggers for the system relations.

use std::sync::Arc;

use cairn_sql_types::Datum;
use cairn_sql_types::functions::quote_ident;

use super::columns::PG_TRIGGER;
use super::constraints::target_index;
use super::referenced_partitions::{FIRST_OID, parent_oid, retargeted};
use super::row::Row;
use crate::schema::{Deferral, ForeignAction, Oid, Table};
use crate::snapshot::Catalog;

/// The events of a trigger, as `tgtype` and as SQL.
type Events = (i32, &'static str);

const INSERT: Events = (5, "INSERT");
const DELETE: Events = (9, "DELETE");
const UPDATE: Events = (17, "UPDATE");
const INSERT_OR_UPDATE: Events = (21, "INSERT OR UPDATE");

/// `RI_FKey_check_ins`. Each `RI_FKey` function is followed by its counterpart for UPDATE.
const CHECK_INSERT: u32 = 1644;
/// `unique_key_recheck`
const UNIQUE_RECHECK: u32 = 1250;

/// One internal trigger.
pub(crate) struct InternalTrigger {
    pub(super) constraint: Oid,
    /// Distinguishes the triggers of a constraint, of which there are at most four.
    number: u32,
    parent_constraint: Option<Oid>,
    /// The start of the name.
    prefix: &'static str,
    function: u32,
    events: Events,
    deferral: Deferral,
    /// The table on the other side of a foreign key.
    pub(crate) other_table: Option<Oid>,
    index: Oid,
}

/// Derives a trigger's OID. Stored, temporary and derived constraints have separate ranges, above all stored OIDs.
fn trigger_oid(constraint: Oid, number: u32) -> Oid {
    let range: u32 = match constraint.0 {
        FIRST_OID.. => 0xc000_0000,
        _ if constraint.is_temporary_object() => 0xa000_0000,
        _ => 0x8000_0000,
    };
    Oid(range | (constraint.0 << 2) | number)
}

/// Returns the OID of the function that performs an ON DELETE action, such as `RI_FKey_cascade_del`.
fn delete_function(action: ForeignAction) -> u32 {
    match action {
        ForeignAction::Cascade => 1646,
        ForeignAction::Restrict => 1648,
        ForeignAction::SetNull => 1650,
        ForeignAction::SetDefault => 1652,
        ForeignAction::NoAction => 1654,
    }
}

impl InternalTrigger {
    pub(super) fn oid(&self) -> Oid {
        trigger_oid(self.constraint, self.number)
    }

    pub(crate) fn name(&self) -> String {
        format!("{}_{}", self.prefix, self.oid().0)
    }

    /// Formats the statement for `pg_get_triggerdef`, with these names for the tables.
    pub(crate) fn definition(&self, table: &str, other_table: Option<String>) -> String {
        let deferral = match self.deferral {
            Deferral::Never => "NOT DEFERRABLE INITIALLY IMMEDIATE",
            Deferral::Immediate => "DEFERRABLE INITIALLY IMMEDIATE",
            Deferral::Deferred => "DEFERRABLE INITIALLY DEFERRED",
        };
        format!(
            "CREATE CONSTRAINT TRIGGER \"{}\" AFTER {} ON {table} {}{deferral} FOR EACH ROW EXECUTE FUNCTION {}()",
            self.name(),
            self.events.1,
            other_table.map(|name| format!("FROM {name} ")).unwrap_or_default(),
            quote_ident(cairn_sql_types::io::functions::by_oid(self.function).map_or("", |own| own.name)),
        )
    }

    /// Builds the row of pg_trigger.
    pub(super) fn row(&self, catalog: &Catalog, table: &Table) -> Vec<Datum> {
        // pg_dump names a trigger that is enabled differently from its parent, and no restore would find that name.
        let is_like_parent =
            catalog.ancestors(table).next().is_some_and(|own| own.references_off == table.references_off);
        let parent = self.parent_constraint.filter(|_| is_like_parent).map(|parent| trigger_oid(parent, self.number));
        Row::of(&PG_TRIGGER)
            .set("oid", self.oid())
            .set("tgrelid", table.oid)
            .set("tgparentid", parent.unwrap_or_default())
            .set("tgname", self.name())
            .set("tgfoid", Oid(self.function))
            .set("tgtype", self.events.0)
            .set("tgenabled", if table.references_off && self.other_table.is_some() { "D" } else { "O" })
            .set("tgisinternal", true)
            .set("tgconstrrelid", self.other_table.unwrap_or_default())
            .set("tgconstrindid", self.index)
            .set("tgconstraint", self.constraint)
            .set("tgdeferrable", self.deferral.is_deferrable())
            .set("tginitdeferred", self.deferral == Deferral::Deferred)
            .set("tgargs", Datum::Bytea(Vec::<u8>::new().into()))
            .done()
    }
}

/// Returns the internal triggers of a table.
pub(super) fn of_table(catalog: &Catalog, table: &Arc<Table>) -> Vec<InternalTrigger> {
    let mut all = action_triggers(catalog, table);
    for key in &table.foreign_keys {
        all.extend([(0, INSERT), (1, UPDATE)].map(|(number, events)| InternalTrigger {
            constraint: key.oid,
            number: 2 + number,
            parent_constraint: table.parent_object(key.oid),
            prefix: "RI_ConstraintTrigger_c",
            function: CHECK_INSERT + number,
            events,
            deferral: key.deferral,
            other_table: Some(key.target),
            index: target_index(catalog, key),
        }));
    }
    for index in table.indexes.iter().filter(|index| index.deferral.is_deferrable()) {
        all.extend(index.constraint.map(|constraint| InternalTrigger {
            constraint,
            number: 0,
            parent_constraint: None,
            prefix: if index.primary { "PK_ConstraintTrigger" } else { "Unique_ConstraintTrigger" },
            function: UNIQUE_RECHECK,
            events: INSERT_OR_UPDATE,
            deferral: index.deferral,
            other_table: None,
            index: index.oid,
        }));
    }
    all
}

/// Returns the triggers for the keys that reference a table or one of its ancestors.
fn action_triggers(catalog: &Catalog, table: &Arc<Table>) -> Vec<InternalTrigger> {
    let mut all = Vec::new();
    for target in std::iter::once(table).chain(catalog.ancestors(table)) {
        for (referencing, oid) in &target.referenced_by {
            let Some(other) = catalog.table(*referencing).filter(|own| own.parent_object(*oid).is_none()) else {
                continue;
            };
            let Some(key) = other.foreign_keys.iter().find(|key| key.oid == *oid && key.target == target.oid) else {
                continue;
            };
            let own = retargeted(key, target, table);
            let actions = [(0, DELETE, key.on_delete), (1, UPDATE, key.on_update)];
            all.extend(actions.map(|(number, events, action)| InternalTrigger {
                constraint: own.oid,
                number,
                parent_constraint: parent_oid(key, table),
                prefix: "RI_ConstraintTrigger_a",
                function: delete_function(action) + number,
                events,
                deferral: if action == ForeignAction::NoAction { key.deferral } else { Deferral::Never },
                other_table: Some(other.oid),
                index: target_index(catalog, &own),
            }));
        }
    }
    all
}

/// Returns the internal trigger with this OID, and its table.
pub(crate) fn find(catalog: &Catalog, oid: Oid) -> Option<(&Arc<Table>, InternalTrigger)> {
    // Excludes most tables without building their triggers.
    let may_have = |table: &&Arc<Table>| {
        let keys = table.foreign_keys.iter().map(|key| key.oid).chain(table.referenced_by.iter().map(|(_, key)| *key));
        let mut constraints = keys.chain(table.indexes.iter().filter_map(|index| index.constraint));
        constraints.any(|own| trigger_oid(own, oid.0 % 4) == oid)
            || oid >= trigger_oid(Oid(FIRST_OID), 0) && table.partition_of().is_some()
    };
    let mut tables = catalog.tables().filter(may_have);
    tables.find_map(|table| Some((table, of_table(catalog, table).into_iter().find(|own| own.oid() == oid)?)))
}

/// Returns `pg_class.relhastriggers`.
pub(super) fn has_any_trigger(catalog: &Catalog, table: &Arc<Table>) -> bool {
    table.has_triggers() || !of_table(catalog, table).is_empty()
}
