//! Trigger definitions, and the analysis of which referential actions can fire triggers.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::Type;
use cairn_sql_types::functions::quote_ident;
use serde::{Deserialize, Serialize};

use crate::check_text::renamed;
use crate::functions::index_definition::shown;
use crate::notes::{ColumnNotes, ReplicaIdentity};
use crate::schema::{
    Column, Deferral, Distribution, ForeignAction, ForeignKey, Oid, Relation, Table, TableKey, TableKind, View,
};
use crate::snapshot::Catalog;

/// One trigger of a table or view.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The OID.
    pub oid: u32,
    /// The name. Triggers with the same timing fire in the order of their names.
    pub name: String,
    /// True for BEFORE and INSTEAD OF, false for AFTER.
    pub before: bool,
    /// True for INSTEAD OF, which only a view has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub instead: bool,
    /// True for FOR EACH ROW, false for FOR EACH STATEMENT.
    pub row: bool,
    /// The events that fire it.
    pub events: Events,
    /// The columns of UPDATE OF. If empty, any UPDATE fires the trigger.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<usize>,
    /// The WHEN condition, as SQL text over `old` and `new`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The function.
    pub routine: u32,
    /// The arguments, passed in `TG_ARGV`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// `pg_trigger.tgenabled`
    pub enabled: char,
    /// The constraint of a constraint trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraint: Option<TriggerConstraint>,
    /// REFERENCING OLD TABLE
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_table: Option<String>,
    /// REFERENCING NEW TABLE
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_table: Option<String>,
}

/// The `pg_constraint` entry of a constraint trigger.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TriggerConstraint {
    /// The OID.
    pub oid: u32,
    /// The name, which ALTER TRIGGER does not change.
    pub name: String,
    /// DEFERRABLE
    pub deferrable: bool,
    /// INITIALLY DEFERRED
    pub deferred: bool,
}

impl TriggerConstraint {
    /// Returns the declared mode.
    pub fn deferral(&self) -> Deferral {
        match (self.deferrable, self.deferred) {
            (_, true) => Deferral::Deferred,
            (true, false) => Deferral::Immediate,
            (false, false) => Deferral::Never,
        }
    }
}

/// A set of trigger events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Events {
    /// INSERT
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub insert: bool,
    /// UPDATE
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub update: bool,
    /// DELETE
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub delete: bool,
    /// TRUNCATE
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub truncate: bool,
}

/// A trigger event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// INSERT
    Insert,
    /// UPDATE
    Update,
    /// DELETE
    Delete,
    /// TRUNCATE
    Truncate,
}

impl Event {
    /// The events that change single rows, in PostgreSQL's order.
    pub const ALL: [Self; 3] = [Self::Insert, Self::Delete, Self::Update];

    /// Returns the event's SQL keyword.
    pub fn word(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Truncate => "TRUNCATE",
        }
    }
}

impl Events {
    /// Returns whether the set contains this event.
    pub fn has(self, event: Event) -> bool {
        match event {
            Event::Insert => self.insert,
            Event::Update => self.update,
            Event::Delete => self.delete,
            Event::Truncate => self.truncate,
        }
    }
}

impl Trigger {
    /// Returns the schema and name of the function, which is user-defined or built in.
    pub(crate) fn function_name<'a>(&self, catalog: &'a crate::Catalog) -> Option<(Oid, &'a str)> {
        match catalog.routine(Oid(self.routine)) {
            Some(routine) => Some((Oid(routine.schema), &*routine.name)),
            None => {
                let schema = catalog.extension_schema(cairn_sql_types::extension::of_number(self.routine))?;
                cairn_sql_types::functions::by_oid(self.routine).map(|function| (schema, function.name))
            }
        }
    }

    /// Returns the OID.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }

    /// Returns whether the trigger fires for an event. `as_replica` is true if `session_replication_role` is `replica`.
    pub fn fires(&self, event: Event, as_replica: bool) -> bool {
        let enabled = match self.enabled {
            'D' => false,
            'A' => true,
            'R' => as_replica,
            _ => !as_replica,
        };
        enabled && self.events.has(event)
    }

    /// Returns whether an UPDATE that assigns these columns matches the trigger's UPDATE OF list. A generated column
    /// counts as assigned if it depends on an assigned column, or if a BEFORE ROW trigger may change the row.
    pub fn watches(&self, table: &Table, assigned: &[usize]) -> bool {
        let is_recomputed = |column: &Column| {
            let is_used = |at: &usize| {
                column.default.as_deref().is_some_and(|text| crate::check_text::uses(text, &table.columns[*at].name))
            };
            column.generated
                && (assigned.iter().any(is_used)
                    || table.triggers.iter().any(|other| other.before && other.row && other.events.update))
        };
        self.columns.is_empty()
            || self.columns.iter().any(|at| assigned.contains(at) || is_recomputed(&table.columns[*at]))
    }

    /// Returns whether the trigger has a REFERENCING clause.
    pub fn has_transition_tables(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }

    /// Returns the value of `pg_trigger.tgtype`.
    pub fn bits(&self) -> i32 {
        let events = self.events;
        let bits = [
            self.row,
            self.before && !self.instead,
            events.insert,
            events.delete,
            events.update,
            events.truncate,
            self.instead,
        ];
        bits.iter().enumerate().map(|(at, bit)| i32::from(*bit) << at).sum()
    }

    /// Returns `BEFORE`, `AFTER` or `INSTEAD OF`.
    pub fn timing(&self) -> &'static str {
        match (self.instead, self.before) {
            (true, _) => "INSTEAD OF",
            (false, true) => "BEFORE",
            (false, false) => "AFTER",
        }
    }

    /// Returns `ROW` or `STATEMENT`.
    pub fn level(&self) -> &'static str {
        if self.row { "ROW" } else { "STATEMENT" }
    }

    /// Returns whether the trigger depends on this column.
    pub fn uses(&self, table: &Table, column: usize) -> bool {
        let name = &table.columns[column].name;
        let in_condition = |text: &String| crate::check_text::uses(text, name);
        self.columns.contains(&column) || self.condition.as_ref().is_some_and(in_condition)
    }

    /// Returns the trigger with a table column renamed in its condition.
    #[must_use]
    pub fn with_column_renamed(&self, old: &str, new: &str) -> Self {
        let condition = self.condition.as_ref().map(|text| renamed(text, old, new));
        Self { condition, ..self.clone() }
    }

    /// Formats the function call: `f('a', 'b')`.
    pub(crate) fn call(&self, function: &str) -> String {
        let args: Vec<String> = self.args.iter().map(|arg| format!("'{}'", arg.replace('\'', "''"))).collect();
        format!("{function}({})", args.join(", "))
    }

    /// Formats the CREATE TRIGGER statement with these names for the table and the function.
    pub(crate) fn definition(&self, table: &Table, (table_name, function): (&str, &str), is_pretty: bool) -> String {
        let event = |event: &Event| match event {
            Event::Update if !self.columns.is_empty() => {
                let columns = self.columns.iter().map(|column| quote_ident(&table.columns[*column].name));
                format!("UPDATE OF {}", columns.collect::<Vec<_>>().join(", "))
            }
            event => event.word().to_owned(),
        };
        let events: Vec<String> =
            Event::ALL.iter().chain(&[Event::Truncate]).filter(|own| self.events.has(**own)).map(event).collect();
        let condition = self.condition.as_ref().map(|text| format!("WHEN ({}) ", shown(text, is_pretty)));
        let condition = condition.unwrap_or_default();
        let mut clauses = String::from(match self.constraint.as_ref().map(TriggerConstraint::deferral) {
            Some(Deferral::Never) => "NOT DEFERRABLE INITIALLY IMMEDIATE ",
            Some(Deferral::Immediate) => "DEFERRABLE INITIALLY IMMEDIATE ",
            Some(Deferral::Deferred) => "DEFERRABLE INITIALLY DEFERRED ",
            None if self.has_transition_tables() => "REFERENCING ",
            None => "",
        });
        for (word, name) in [("OLD", &self.old_table), ("NEW", &self.new_table)] {
            clauses.extend(name.as_ref().map(|name| format!("{word} TABLE AS {} ", quote_ident(name))));
        }
        format!(
            "CREATE {}TRIGGER {} {} {} ON {table_name} {clauses}FOR EACH {} {condition}EXECUTE FUNCTION {}",
            if self.constraint.is_some() { "CONSTRAINT " } else { "" },
            quote_ident(&self.name),
            self.timing(),
            events.join(" OR "),
            self.level(),
            self.call(function)
        )
    }
}

fn as_table(relation: &Relation) -> Option<Arc<Table>> {
    match relation {
        Relation::Table(table) => Some(table.clone()),
        Relation::View(view) => Some(view.as_table()),
        _ => None,
    }
}

impl Table {
    /// Returns whether the table has a trigger for this event that is not disabled.
    pub fn calls_triggers(&self, event: Event) -> bool {
        self.triggers.iter().any(|own| own.enabled != 'D' && own.events.has(event))
    }

    /// Returns whether this is a view with INSTEAD OF triggers, as [`View::as_table`] describes it.
    pub fn has_instead_triggers(&self) -> bool {
        self.triggers.iter().any(|own| own.instead)
    }
}

impl View {
    /// Returns whether the view has an INSTEAD OF trigger for this event.
    pub fn has_instead_trigger(&self, event: Event) -> bool {
        self.triggers.iter().any(|own| own.instead && own.events.has(event))
    }

    /// Describes the view's columns, defaults and triggers as a table. The table has no storage and is not in the catalog.
    pub fn as_table(&self) -> Arc<Table> {
        let column = |(at, (name, ty)): (usize, &(Arc<str>, Type))| Column {
            name: name.clone(),
            ty: Type::new(ty.id, ty.modifier),
            domain: ty.said.domain,
            not_null: false,
            default: self.default_of(at).cloned(),
            missing: None,
            identity: None,
            generated: false,
            dropped: false,
            notes: ColumnNotes::default(),
        };
        let columns: Vec<Column> = self.columns.iter().enumerate().map(column).collect();
        Arc::new(Table {
            oid: self.oid,
            schema: self.schema,
            name: self.name.clone(),
            layout: Table::layout_of(&columns),
            columns,
            space: SpaceId(u32::MAX),
            key: TableKey::RowId,
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Vec::new(),
            partitioning: Default::default(),
            engine: Arc::default(),
            distribution: Distribution::By(Vec::new()),
            tier: None,
            clusters: Vec::new(),
            spread: None,
            copies: Vec::new(),
            options: Vec::new(),
            clustered_on: None,
            replica_identity: ReplicaIdentity::default(),
            statistics: Vec::new(),
            triggers: self.triggers.clone(),
            references_off: false,
            rewritten_at: Timestamp::ZERO,
            kind: TableKind::Plain,
        })
    }
}

impl Relation {
    /// Returns the triggers of a table or view.
    pub fn triggers(&self) -> &[Arc<Trigger>] {
        match self {
            Relation::Table(table) => &table.triggers,
            Relation::View(view) => &view.triggers,
            _ => &[],
        }
    }
}

impl Catalog {
    /// Returns the tables and views that have triggers. Views are described by [`View::as_table`].
    pub fn relations_with_triggers(&self) -> impl Iterator<Item = Arc<Table>> {
        self.relations().filter(|relation| !relation.triggers().is_empty()).filter_map(as_table)
    }

    /// Returns the trigger with this OID, and its table or view.
    pub fn find_trigger(&self, oid: Oid) -> Option<(Arc<Table>, &Arc<Trigger>)> {
        self.relations().find_map(|relation| {
            let trigger = relation.triggers().iter().find(|own| own.oid() == oid)?;
            Some((as_table(relation)?, trigger))
        })
    }

    /// Returns the trigger with this OID, and its table.
    pub fn trigger(&self, oid: Oid) -> Option<(&Arc<Table>, &Arc<Trigger>)> {
        let of = |table| move |own| (table, own);
        { self.tables() }
            .flat_map(|table: &Arc<Table>| table.triggers.iter().map(of(table)))
            .find(|(_, own): &(_, &Arc<Trigger>)| own.oid() == oid)
    }

    /// Returns the foreign keys whose referential actions can fire triggers, directly or through a cascade, when rows
    /// of `table` are deleted or updated in the columns `changed`. Each comes with its referencing table and the event
    /// that it causes there.
    pub fn keys_to_triggers(
        &self,
        table: &Table,
        event: Event,
        changed: &[usize],
    ) -> Vec<(&Arc<Table>, &ForeignKey, Event)> {
        let mut seen = Vec::new();
        { self.keys_that_change(table, event, changed).into_iter() }
            .filter(|(child, key, event)| self.leads_to_triggers(child, *event, &key.columns, &mut seen))
            .collect()
    }

    /// Returns the tables that foreign keys read or change when the columns of `table` that satisfy `changes` lose
    /// values.
    pub fn followers(&self, table: &Table, changes: impl Fn(usize) -> bool) -> Vec<Oid> {
        let acts = |action| !matches!(action, ForeignAction::NoAction | ForeignAction::Restrict);
        let mut keys: Vec<_> = self.keys_into(table).collect();
        keys.retain(|(_, key)| key.target_columns.iter().any(|column| changes(*column)));
        // An update that moves a row to another partition deletes it, whichever columns it assigns.
        if table.is_in_partition_tree() && table.live_columns().any(|(column, _)| changes(column)) {
            let others = self.ancestors(table).chain(self.descendants(table));
            keys.extend(others.flat_map(|other| self.keys_into(other)));
        }
        let (mut reached, mut changed) = (BTreeSet::new(), BTreeSet::new());
        while let Some((child, key)) = keys.pop() {
            reached.insert(child.oid);
            if (acts(key.on_delete) || acts(key.on_update)) && changed.insert(child.oid) {
                keys.extend(self.keys_into(child));
                keys.extend(self.ancestors(child).flat_map(|ancestor| self.keys_into(ancestor)));
            }
        }
        reached.into_iter().collect()
    }

    /// Returns the foreign keys that reference a table, each with its referencing table.
    fn keys_into(&self, table: &Table) -> impl Iterator<Item = (&Arc<Table>, &ForeignKey)> {
        table.referenced_by.iter().filter_map(|(child, key)| {
            let child = self.table(*child)?;
            Some((child, child.foreign_keys.iter().find(|own| own.oid == *key)?))
        })
    }

    fn keys_that_change(
        &self,
        table: &Table,
        event: Event,
        changed: &[usize],
    ) -> Vec<(&Arc<Table>, &ForeignKey, Event)> {
        let acting = self.keys_into(table).filter_map(|(child, key)| {
            let action = match event {
                Event::Delete => key.on_delete,
                Event::Update if key.target_columns.iter().any(|column| changed.contains(column)) => key.on_update,
                Event::Update | Event::Insert | Event::Truncate => return None,
            };
            match action {
                ForeignAction::NoAction | ForeignAction::Restrict => None,
                ForeignAction::Cascade if event == Event::Delete => Some((child, key, Event::Delete)),
                _ => Some((child, key, Event::Update)),
            }
        });
        acting.collect()
    }

    fn leads_to_triggers(&self, table: &Table, event: Event, changed: &[usize], seen: &mut Vec<(Oid, Event)>) -> bool {
        if table.calls_triggers(event) {
            return true;
        }
        if seen.contains(&(table.oid, event)) {
            return false;
        }
        seen.push((table.oid, event));
        { self.keys_that_change(table, event, changed).into_iter() }
            .any(|(child, key, event)| self.leads_to_triggers(child, event, &key.columns, seen))
    }
}
