//! Schema diff: generates the DDL that updates a replica set from one catalog to the next. It compares definitions, so
//! it works for any statement and any depth of CASCADE.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

use super::{Part, PartKind, RemoteSchema, assignments, engine_options, needs_coordinator};
use crate::capture_rules::{CAPTURE_OPTION, shard_option};
use crate::check_text::uses;
use crate::column_properties::VIRTUAL_STORAGE;
use crate::functions::definition::deferral_words;
use crate::schema::{Column, Deferral, Oid, Table, TableKind};

/// The values that an ALTER TABLE assigns to existing rows, which cannot be derived from the new definition.
#[derive(Clone, Debug)]
pub enum InitialValue {
    /// Stored SQL text: the default of an added column, or the USING expression of a type change.
    Text(String),
    /// The coordinator fills the new column, between the two phases of [`Changes`].
    FromHere,
}

/// The DDL commands for one replica set, in two phases.
#[derive(Default, Debug)]
pub struct Changes {
    /// Drops, renames and column changes.
    pub columns: Vec<String>,
    /// New constraints and indexes, which need the final column values.
    pub rules: Vec<String>,
}

/// The old and new definition of one table.
struct Changed<'a> {
    was: &'a Table,
    is: &'a Table,
    old_parts: Vec<Part>,
    new_parts: Vec<Part>,
}

impl RemoteSchema<'_> {
    /// Returns the commands that update the replica set from the catalog `before`. They do not create tables that are
    /// new on it, and they skip the table `remade`. `values` is keyed by table and column.
    pub fn changes_since(
        self,
        before: Self,
        values: &BTreeMap<(Oid, usize), InitialValue>,
        remade: Option<Oid>,
    ) -> Result<Changes, SqlError> {
        self.changes_except(before, values, remade, &BTreeSet::new())
    }

    /// Like [`Self::changes_since`], but neither creates nor drops the types and routines in `shared`.
    #[doc(hidden)]
    pub fn changes_except(
        self,
        before: Self,
        values: &BTreeMap<(Oid, usize), InitialValue>,
        remade: Option<Oid>,
        shared: &BTreeSet<Oid>,
    ) -> Result<Changes, SqlError> {
        let (mut gone, mut changed, mut kept) = (Vec::new(), Vec::new(), Vec::new());
        for was in before.tables() {
            let Some(is) = self.catalog.table(was.oid).filter(|is| is.is_on(self.cluster)) else {
                gone.push(before.name(was));
                continue;
            };
            if Some(is.oid) == remade {
                continue;
            }
            kept.push(is);
            let is_renamed = || before.schema(was.schema) != self.schema(is.schema);
            if !Arc::ptr_eq(was, is) || is_renamed() {
                let (old_parts, new_parts) = (before.parts(was, &|_| false), self.parts(is, &|_| false));
                changed.push(Changed { was, is, old_parts, new_parts });
            }
        }
        // A violation is then reported for the oldest partition that has one.
        changed.sort_by_key(|table| table.is.oid);
        let mut changes = Changes::default();
        for kind in [PartKind::Reference, PartKind::Constraint, PartKind::Index] {
            changes.columns.extend(changed.iter().flat_map(|table| table.drops(before, kind)));
        }
        changes.columns.extend(changed.iter().flat_map(|table| table.role_check_drops(before)));
        changes.columns.extend(kept.iter().filter_map(|table| self.detachment_since(before, table)));
        if !gone.is_empty() {
            changes.columns.push(format!("DROP TABLE IF EXISTS {} CASCADE", gone.join(", ")));
        }
        changes.columns.extend(self.dependencies_since(before, &kept, shared)?);
        for table in &changed {
            changes.columns.extend(table.renames(before, self));
            table.columns(self, values, &mut changes);
            changes.columns.extend(table.storage(self));
        }
        changes.rules.extend(changed.iter().flat_map(|table| table.additions(self, false)));
        changes.rules.extend(changed.iter().flat_map(|table| self.attachments_since(before, table.was, table.is)));
        changes.rules.extend(changed.iter().flat_map(|table| table.additions(self, true)));
        changes.rules.extend(kept.iter().filter_map(|table| self.capture_since(before, table)));
        changes.rules.extend(self.unneeded_routines(before, shared));
        changes.rules.extend(self.unneeded_types(before, shared));
        changes.rules.extend(self.dropped_text_search_objects(before));
        let is_needed = !(changes.columns.is_empty() && changes.rules.is_empty())
            || self.text_search_objects() != before.text_search_objects()
            || self.catalog.extensions().any(|is| {
                before.catalog.extension(&is.name).is_none_or(|was| before.schema(was.schema) != self.schema(is.schema))
            });
        if is_needed && !kept.is_empty() {
            changes.columns.splice(0..0, self.extensions_and_collations());
        }
        Ok(changes)
    }

    /// Returns the command that updates the rules by which the replica set captures a table's changes.
    fn capture_since(self, before: Self, table: &Arc<Table>) -> Option<String> {
        let action = match shard_option(self.catalog, table) {
            _ if table.is_partitioned() => return None,
            same if same == shard_option(before.catalog, before.catalog.table(table.oid)?) => return None,
            Some(option) => format!("SET ({})", assignments(&[&option])),
            None => format!("RESET ({CAPTURE_OPTION})"),
        };
        Some(format!("ALTER TABLE {} {action}", self.name(table)))
    }
}

impl Changed<'_> {
    /// Returns the commands that drop the removed constraints or indexes of one kind.
    fn drops(&self, before: RemoteSchema<'_>, kind: PartKind) -> Vec<String> {
        let is_gone = |part: &&Part| part.kind == kind && !self.new_parts.iter().any(|new| new.oid == part.oid);
        let table = before.name(self.was);
        let drop = |part: &Part| match kind {
            PartKind::Index => format!("DROP INDEX IF EXISTS {} CASCADE", before.name_in(self.was.schema, &part.name)),
            _ => format!("ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {} CASCADE", quote_ident(&part.name)),
        };
        self.old_parts.iter().filter(is_gone).map(drop).collect()
    }

    /// Returns the commands that drop role-dependent checks, which earlier releases created on replica sets.
    fn role_check_drops(&self, before: RemoteSchema<'_>) -> Vec<String> {
        let checks = self.was.checks.iter().filter(|check| super::depends_on_role(self.was, &check.expression));
        let table = before.name(self.was);
        checks.map(|own| format!("ALTER TABLE {table} DROP CONSTRAINT IF EXISTS {}", quote_ident(&own.name))).collect()
    }

    /// Returns the commands that rename the table, its constraints and its indexes.
    fn renames(&self, before: RemoteSchema<'_>, after: RemoteSchema<'_>) -> Vec<String> {
        let (was, is, mut commands) = (self.was, self.is, Vec::new());
        if before.schema(was.schema) != after.schema(is.schema) {
            commands.push(after.provide_schema(is.schema));
            commands.push(format!("ALTER TABLE {} SET SCHEMA {}", before.name(was), after.schema(is.schema)));
        }
        if was.name != is.name {
            let old = after.name_in(is.schema, &was.name);
            commands.push(format!("ALTER TABLE {old} RENAME TO {}", quote_ident(&is.name)));
        }
        for (old, new) in self.kept_parts().filter(|(old, new)| old.name != new.name) {
            let name = quote_ident(&new.name);
            let has_index = new.kind != PartKind::Reference && is.checks.iter().all(|check| check.oid != new.oid);
            commands.push(match has_index {
                true => format!("ALTER INDEX {} RENAME TO {name}", after.name_in(is.schema, &old.name)),
                false => {
                    format!("ALTER TABLE {} RENAME CONSTRAINT {} TO {name}", after.name(is), quote_ident(&old.name))
                }
            });
        }
        commands
    }

    fn kept_parts(&self) -> impl Iterator<Item = (&Part, &Part)> {
        self.old_parts.iter().filter_map(|old| Some((old, self.new_parts.iter().find(|new| new.oid == old.oid)?)))
    }

    fn columns(&self, after: RemoteSchema<'_>, values: &BTreeMap<(Oid, usize), InitialValue>, changes: &mut Changes) {
        let alter = |action: String| format!("ALTER TABLE {} {action}", after.name(self.is));
        let (mut first, mut dropped, mut types, mut last) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for (at, is) in self.is.columns.iter().enumerate() {
            let was = self.was.columns.get(at);
            let name = quote_ident(&is.name);
            let value = match values.get(&(self.is.oid, at)) {
                Some(InitialValue::Text(text)) => Some(text.as_str()),
                // The domain's own default may name a sequence that only the coordinator has.
                Some(InitialValue::FromHere) if is.domain.is_some() => Some("NULL"),
                Some(InitialValue::FromHere) | None => None,
            };
            // The remote column's default and NOT NULL state after it has been added, renamed or retyped.
            let (default, not_null) = match was {
                Some(was) if is.dropped && !was.dropped => {
                    dropped.push(format!("DROP COLUMN IF EXISTS {} CASCADE", quote_ident(&was.name)));
                    continue;
                }
                _ if is.dropped => continue,
                // The domain would apply its default and constraints to the rows before the coordinator fills them.
                None if self.gets_domain_late(at, values) => {
                    last.push(format!("ADD COLUMN {name} {}", after.type_text(is.ty, None)));
                    let domain = after.type_text(is.declared(), is.notes.collation);
                    changes.rules.push(alter(format!("ALTER COLUMN {name} TYPE {domain}")));
                    (None, false)
                }
                None => {
                    last.push(format!("ADD COLUMN {}", after.column(is, value)));
                    (value.filter(|default| !needs_coordinator(default)), false)
                }
                Some(was) => {
                    first.extend(Self::before_new_type(was, is, value.is_some()));
                    let ty = || after.type_text(is.declared(), is.notes.collation);
                    let using =
                        |using| if is.generated { String::new() } else { format!(" USING {}", after.text(using)) };
                    types.extend(value.map(|value| format!("ALTER COLUMN {name} TYPE {}{}", ty(), using(value))));
                    (remote_default(was).filter(|_| value.is_none()), was.not_null)
                }
            };
            if is.generated && is.notes.is_virtual() && was.is_some_and(|was| !was.notes.is_virtual()) {
                last.push(format!("ALTER COLUMN {name} SET STORAGE {VIRTUAL_STORAGE}"));
            }
            match remote_default(is) {
                _ if is.generated => {}
                same if same == default => {}
                Some(new) => last.push(format!("ALTER COLUMN {name} SET DEFAULT ({})", after.text(new))),
                None => last.push(format!("ALTER COLUMN {name} DROP DEFAULT")),
            }
            match (not_null, is.not_null) {
                (false, true) => changes.rules.push(alter(format!("ALTER COLUMN {name} SET NOT NULL"))),
                (true, false) => last.push(format!("ALTER COLUMN {name} DROP NOT NULL")),
                _ => {}
            }
        }
        // One command drops columns and changes all types, because each USING expression may read any old value.
        let types = Some([dropped, types].concat().join(", ")).filter(|actions| !actions.is_empty());
        changes.columns.extend(first.into_iter().chain(types).chain(last).map(alter));
    }

    /// Returns whether the coordinator fills this new column, and it has a domain that can be set afterwards. A column
    /// that a generation expression reads cannot change its type.
    fn gets_domain_late(&self, at: usize, values: &BTreeMap<(Oid, usize), InitialValue>) -> bool {
        let column = &self.is.columns[at];
        let reads_it =
            |own: &Column| own.generated && own.default.as_deref().is_some_and(|text| uses(text, &column.name));
        matches!(values.get(&(self.is.oid, at)), Some(InitialValue::FromHere))
            && column.domain.is_some_and(|domain| domain.element().is_none())
            && !self.is.columns.iter().any(reads_it)
    }

    /// Returns the actions that rename a column and drop its expression, identity or default before a type change.
    fn before_new_type(was: &Column, is: &Column, is_retyped: bool) -> Vec<String> {
        let name = quote_ident(&is.name);
        let loses = [
            (was.generated && !is.generated, "EXPRESSION"),
            // Earlier versions created identity columns on replica sets.
            (was.identity.is_some() && is.identity.is_none(), "IDENTITY IF EXISTS"),
            (is_retyped && remote_default(was).is_some(), "DEFAULT"),
        ];
        let loses = loses.iter().filter(|(does, _)| *does).map(|(_, what)| format!("ALTER COLUMN {name} DROP {what}"));
        let rename = (was.name != is.name).then(|| format!("RENAME COLUMN {} TO {name}", quote_ident(&was.name)));
        rename.into_iter().chain(loses).collect()
    }

    /// Returns the commands that change the engine, its parameters, persistence and foreign key enforcement.
    fn storage(&self, after: RemoteSchema<'_>) -> Vec<String> {
        let (was, is, mut actions) = (self.was, self.is, Vec::new());
        let (old, new) = (engine_options(was), engine_options(is));
        if old != new && !old.is_empty() {
            let names: Vec<&str> = old.iter().map(|(name, _)| name.as_str()).collect();
            actions.push(format!("RESET ({})", names.join(", ")));
        }
        if old != new && !new.is_empty() {
            actions.push(format!("SET ({})", assignments(&new)));
        }
        if was.engine != is.engine {
            actions.push(format!("SET ACCESS METHOD {}", quote_ident(&is.engine)));
        }
        if was.kind != is.kind {
            actions.push(format!("SET {}LOGGED", if is.kind == TableKind::Unlogged { "UN" } else { "" }));
        }
        if was.references_off != is.references_off {
            actions.push(format!("{} TRIGGER ALL", if is.references_off { "DISABLE" } else { "ENABLE" }));
        }
        actions.into_iter().map(|action| format!("ALTER TABLE {} {action}", after.name(is))).collect()
    }

    /// Returns the commands that add, alter or validate constraints and indexes: foreign keys if `references` is set,
    /// and otherwise all others.
    fn additions(&self, after: RemoteSchema<'_>, references: bool) -> Vec<String> {
        let (table, mut commands) = (after.name(self.is), Vec::new());
        for new in self.new_parts.iter().filter(|part| (part.kind == PartKind::Reference) == references) {
            let name = quote_ident(&new.name);
            let Some(old) = self.old_parts.iter().find(|old| old.oid == new.oid) else {
                if new.kind == PartKind::Index {
                    // A failed attempt by an older release may have left the index behind.
                    commands.push(format!("DROP INDEX IF EXISTS {}", after.name_in(self.is.schema, &new.name)));
                }
                commands.push(new.add(&table));
                continue;
            };
            if old.deferral != new.deferral {
                let words =
                    if new.deferral == Deferral::Never { " NOT DEFERRABLE" } else { deferral_words(new.deferral) };
                commands.push(format!("ALTER TABLE {table} ALTER CONSTRAINT {name}{words}"));
            }
            if old.not_valid && !new.not_valid {
                commands.push(format!("ALTER TABLE {table} VALIDATE CONSTRAINT {name}"));
            }
        }
        commands
    }
}

fn remote_default(column: &Column) -> Option<&str> {
    column.default.as_deref().filter(|default| !column.generated && !needs_coordinator(default))
}
