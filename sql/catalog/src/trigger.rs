//! Trigger definitions, and the analysis of which referential actions can fire triggers.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use serde::{Deserialize, Serialize};

use crate::check_text::renamed;
use crate::functions::index_definition::is_wrapped;
use crate::schema::{ForeignAction, ForeignKey, Oid, Table};
use crate::snapshot::Catalog;

/// One trigger of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The OID.
    pub oid: u32,
    /// The name. Triggers with the same timing fire in the order of their names.
    pub name: String,
    /// True for BEFORE, false for AFTER.
    pub before: bool,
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
}

impl Event {
    /// All events, in PostgreSQL's order.
    pub const ALL: [Self; 3] = [Self::Insert, Self::Delete, Self::Update];

    /// Returns the event's SQL keyword.
    pub fn word(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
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
        }
    }
}

impl Trigger {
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

    /// Returns the value of `pg_trigger.tgtype`.
    pub fn bits(&self) -> i32 {
        let events = self.events;
        let bits = [self.row, self.before, events.insert, events.delete, events.update];
        bits.iter().enumerate().map(|(at, bit)| i32::from(*bit) << at).sum()
    }

    /// Returns `BEFORE` or `AFTER`.
    pub fn timing(&self) -> &'static str {
        if self.before { "BEFORE" } else { "AFTER" }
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
        let events: Vec<String> = Event::ALL.iter().filter(|own| self.events.has(**own)).map(event).collect();
        let condition = self.condition.as_ref().map(|text| format!("WHEN {} ", in_parentheses(text, is_pretty)));
        let condition = condition.unwrap_or_default();
        format!(
            "CREATE TRIGGER {} {} {} ON {table_name} FOR EACH {} {condition}EXECUTE FUNCTION {}",
            quote_ident(&self.name),
            self.timing(),
            events.join(" OR "),
            self.level(),
            self.call(function)
        )
    }
}

/// Puts an expression in parentheses. In pretty mode, an existing pair is not doubled.
fn in_parentheses(text: &str, is_pretty: bool) -> String {
    if is_pretty && is_wrapped(text) { text.to_owned() } else { format!("({text})") }
}

impl Table {
    /// Returns whether the table has a trigger for this event that is not disabled.
    pub fn calls_triggers(&self, event: Event) -> bool {
        self.triggers.iter().any(|own| own.enabled != 'D' && own.events.has(event))
    }
}

impl Catalog {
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
        let (mut reached, mut changed) = (BTreeSet::new(), BTreeSet::new());
        while let Some((child, key)) = keys.pop() {
            reached.insert(child.oid);
            if (acts(key.on_delete) || acts(key.on_update)) && changed.insert(child.oid) {
                keys.extend(self.keys_into(child));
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
                Event::Update | Event::Insert => return None,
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
