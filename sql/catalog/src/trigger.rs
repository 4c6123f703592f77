//! Triggers: functions that a table calls when its rows change.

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
    /// Identity.
    pub oid: u32,
    /// Name. Triggers of one time run in the order of their names.
    pub name: String,
    /// BEFORE, or AFTER
    pub before: bool,
    /// FOR EACH ROW, or for each statement
    pub row: bool,
    /// What it is called for.
    pub events: Events,
    /// UPDATE OF: only where one of these columns is assigned. Empty: any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<usize>,
    /// WHEN, over the rows `old` and `new` (SQL).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The function.
    pub routine: u32,
    /// What it finds in TG_ARGV.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// `pg_trigger.tgenabled`
    pub enabled: char,
}

/// Kinds of changes.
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

/// One kind of change.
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
    /// All of them, in PostgreSQL's order.
    pub const ALL: [Self; 3] = [Self::Insert, Self::Delete, Self::Update];

    /// Its word in SQL.
    pub fn word(self) -> &'static str {
        match self {
            Self::Insert => "INSERT",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
        }
    }
}

impl Events {
    /// Is this one of them?
    pub fn has(self, event: Event) -> bool {
        match event {
            Event::Insert => self.insert,
            Event::Update => self.update,
            Event::Delete => self.delete,
        }
    }
}

impl Trigger {
    /// Identity.
    pub fn oid(&self) -> Oid {
        Oid(self.oid)
    }

    /// Is it called for such changes, by a session whose `session_replication_role` is `replica` or not?
    pub fn fires(&self, event: Event, as_replica: bool) -> bool {
        let enabled = match self.enabled {
            'D' => false,
            'A' => true,
            'R' => as_replica,
            _ => !as_replica,
        };
        enabled && self.events.has(event)
    }

    /// `pg_trigger.tgtype`
    pub fn bits(&self) -> i32 {
        let events = self.events;
        let bits = [self.row, self.before, events.insert, events.delete, events.update];
        bits.iter().enumerate().map(|(at, bit)| i32::from(*bit) << at).sum()
    }

    /// BEFORE or AFTER
    pub fn timing(&self) -> &'static str {
        if self.before { "BEFORE" } else { "AFTER" }
    }

    /// ROW or STATEMENT
    pub fn level(&self) -> &'static str {
        if self.row { "ROW" } else { "STATEMENT" }
    }

    /// Does it name this column?
    pub fn uses(&self, table: &Table, column: usize) -> bool {
        let name = &table.columns[column].name;
        let in_condition = |text: &String| crate::check_text::uses(text, name);
        self.columns.contains(&column) || self.condition.as_ref().is_some_and(in_condition)
    }

    /// The trigger after a column of its table got another name.
    #[must_use]
    pub fn with_column_renamed(&self, old: &str, new: &str) -> Self {
        let condition = self.condition.as_ref().map(|text| renamed(text, old, new));
        Self { condition, ..self.clone() }
    }

    /// What it executes: `f('a', 'b')`.
    pub(crate) fn call(&self, function: &str) -> String {
        let args: Vec<String> = self.args.iter().map(|arg| format!("'{}'", arg.replace('\'', "''"))).collect();
        format!("{function}({})", args.join(", "))
    }

    /// CREATE TRIGGER, with the names that the table and the function have.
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

/// One pair is enough where it shall be easy to read.
fn in_parentheses(text: &str, is_pretty: bool) -> String {
    if is_pretty && is_wrapped(text) { text.to_owned() } else { format!("({text})") }
}

impl Table {
    /// Has it triggers for such changes that are not disabled?
    pub fn calls_triggers(&self, event: Event) -> bool {
        self.triggers.iter().any(|own| own.enabled != 'D' && own.events.has(event))
    }
}

impl Catalog {
    /// The trigger with this number, and its table.
    pub fn trigger(&self, oid: Oid) -> Option<(&Arc<Table>, &Arc<Trigger>)> {
        let of = |table| move |own| (table, own);
        { self.tables() }
            .flat_map(|table: &Arc<Table>| table.triggers.iter().map(of(table)))
            .find(|(_, own): &(_, &Arc<Trigger>)| own.oid() == oid)
    }

    /// Foreign keys that change rows when rows of `table` go, or get other values in the columns `changed`; of those the ones that lead to
    /// triggers: referencing table, key, and what it does there.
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

    /// Tables whose rows foreign keys look at or change when values go away in those columns of `table` that `changes` names.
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

    /// The foreign keys that refer to a table, each with its own.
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
