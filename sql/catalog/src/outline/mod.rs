//! Tables as other clusters have them, in SQL: what makes one there, and what lets it follow a change here.
//!
//! ```text
//!   here    CREATE TABLE t (id serial PRIMARY KEY, mood mood, author int REFERENCES person); triggers, owner, comments
//!   there   CREATE TYPE public.mood AS ENUM (...); CREATE TABLE public.t (id integer NOT NULL, ...); ALTER TABLE ... ADD CONSTRAINT
//! ```
//! A cluster gets what it needs to keep rows and to run statements about them. Sequences, triggers, privileges and foreign keys to rows of
//! other clusters stay here. All names have their schemas.

mod changes;
mod vocabulary;

use std::sync::Arc;

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Type, type_name};

pub use self::changes::{Changes, FirstValue};
use crate::check_text::uses;
use crate::functions::definition::{check_definition, deferral_words, foreign_definition, key_definition};
use crate::functions::index_definition::{column_list, exclusion_definition, index_definition};
use crate::schema::{Column, Deferral, Oid, Table, TableKey, TableKind};
use crate::snapshot::Catalog;

/// Names are looked up nowhere.
const NO_PATH: &[Oid] = &[];

/// The tables of a catalog as one cluster has them.
#[derive(Clone, Copy)]
pub struct Outline<'a> {
    /// The whole definitions.
    pub catalog: &'a Catalog,
    /// The cluster's name.
    pub cluster: &'a str,
}

/// A constraint or an index.
struct Part {
    oid: Oid,
    name: Arc<str>,
    kind: PartKind,
    /// What stands behind ADD CONSTRAINT and the name; of an index, the whole statement.
    text: String,
    not_valid: bool,
    deferral: Deferral,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PartKind {
    Constraint,
    /// A foreign key: it comes when all tables are there, and goes first.
    Reference,
    Index,
}

impl Table {
    /// Does this other cluster have rows of it, or a copy?
    pub fn is_on(&self, cluster: &str) -> bool {
        self.clusters.iter().chain(&self.copies).any(|own| **own == *cluster)
    }
}

impl Column {
    /// Is its default one that only this catalog can compute, as one from a sequence?
    pub fn draws(&self) -> bool {
        self.identity.is_some() || self.default.as_deref().is_some_and(stays_here)
    }
}

fn stays_here(default: &str) -> bool {
    ["nextval", "regclass"].iter().any(|word| uses(default, word))
}

impl<'a> Outline<'a> {
    /// The tables that the cluster has.
    pub fn tables(self) -> impl Iterator<Item = &'a Arc<Table>> {
        self.catalog.tables().filter(move |table| table.is_on(self.cluster))
    }

    /// CREATE TABLE, with columns alone.
    pub fn create(self, table: &Table) -> String {
        let column = |(_, column): (usize, &Column)| {
            let not_null = if column.not_null { " NOT NULL" } else { "" };
            format!("{}{not_null}", self.column(column, column.default.as_deref()))
        };
        let columns: Vec<String> = table.live_columns().map(column).collect();
        let unlogged = if table.kind == TableKind::Unlogged { "UNLOGGED " } else { "" };
        let options = match engine_options(table).as_slice() {
            [] => String::new(),
            options => format!(" WITH ({})", assignments(options)),
        };
        let (name, engine) = (self.name(table), quote_ident(&table.engine));
        format!("CREATE {unlogged}TABLE {name} ({}) USING {engine}{options}", columns.join(", "))
    }

    /// What a new table gets next: its constraints and indexes; and its foreign keys, which need the tables that they refer to.
    /// `comes`: a table that is made there together with it.
    pub fn completion(self, table: &Table, comes: &dyn Fn(Oid) -> bool) -> (Vec<String>, Vec<String>) {
        let (references, own): (Vec<Part>, Vec<Part>) =
            self.parts(table, comes).into_iter().partition(|part| part.kind == PartKind::Reference);
        let name = self.name(table);
        let mut references: Vec<String> = references.iter().map(|part| part.add(&name)).collect();
        references.extend(table.references_off.then(|| format!("ALTER TABLE {name} DISABLE TRIGGER ALL")));
        (own.iter().map(|part| part.add(&name)).collect(), references)
    }

    /// Schema and name.
    pub fn name(self, table: &Table) -> String {
        self.name_in(table.schema, &table.name)
    }

    fn name_in(self, schema: Oid, name: &str) -> String {
        format!("{}.{}", self.schema(schema), quote_ident(name))
    }

    fn schema(self, schema: Oid) -> String {
        quote_ident(self.catalog.schema_by_oid(schema).map_or("", |schema| &schema.name))
    }

    /// What makes a schema, unless it is there.
    pub fn provide_schema(self, schema: Oid) -> String {
        format!("CREATE SCHEMA IF NOT EXISTS {}", self.schema(schema))
    }

    /// A stored text with names for its types, and with the schemas of extensions' functions.
    fn text(self, stored: &str) -> String {
        self.catalog.with_all_names(stored, NO_PATH).into_owned()
    }

    fn type_text(self, ty: Type, collation: Option<u32>) -> String {
        let ty = self.text(&type_name::format_type(ty.id, Some(ty.modifier)));
        match collation.and_then(|oid| self.catalog.collation_text(oid, NO_PATH)) {
            Some(collation) => format!("{ty} COLLATE {collation}"),
            None => ty,
        }
    }

    /// Name, type and this default.
    fn column(self, column: &Column, default: Option<&str>) -> String {
        let value = match default.filter(|default| !stays_here(default)).map(|default| self.text(default)) {
            Some(value) if column.generated => format!(" GENERATED ALWAYS AS ({value}) STORED"),
            Some(value) => format!(" DEFAULT ({value})"),
            None => String::new(),
        };
        format!("{} {}{value}", quote_ident(&column.name), self.type_text(column.declared(), column.notes.collation))
    }

    /// Keys first.
    fn parts(self, table: &Table, comes: &dyn Fn(Oid) -> bool) -> Vec<Part> {
        let part = |oid: Oid, name: &Arc<str>, kind: PartKind, text: String| Part {
            oid,
            name: name.clone(),
            kind,
            text: self.text(&text),
            not_valid: false,
            deferral: Deferral::Never,
        };
        let mut parts = Vec::new();
        if let TableKey::Primary { oid, name, columns } = &table.key {
            parts.push(part(
                *oid,
                name,
                PartKind::Constraint,
                format!("PRIMARY KEY ({})", column_list(table, columns)),
            ));
        }
        for index in &table.indexes {
            let text = match index.constraint {
                None => index_definition(self.catalog, NO_PATH, table, index, false),
                Some(_) if index.is_exclusion() => {
                    exclusion_definition(self.catalog, NO_PATH, table, index, false) + deferral_words(index.deferral)
                }
                Some(_) => key_definition(table, index),
            };
            let kind = if index.constraint.is_some() { PartKind::Constraint } else { PartKind::Index };
            parts.push(part(index.constraint.unwrap_or(index.oid), &index.name, kind, text));
        }
        for check in &table.checks {
            let own = part(check.oid, &check.name, PartKind::Constraint, check_definition(check, false));
            parts.push(Part { not_valid: check.not_valid, ..own });
        }
        for key in table.foreign_keys.iter().filter(|key| !key.apart) {
            let target = self.catalog.table(key.target);
            let Some(target) = target.filter(|target| target.is_on(self.cluster) || comes(target.oid)) else {
                continue;
            };
            let text = foreign_definition(table, key, target, &self.name(target));
            let own = part(key.oid, &key.name, PartKind::Reference, text);
            parts.push(Part { not_valid: key.not_valid, deferral: key.deferral, ..own });
        }
        parts
    }
}

impl Part {
    fn add(&self, table: &str) -> String {
        match self.kind {
            PartKind::Index => self.text.clone(),
            _ => format!("ALTER TABLE {table} ADD CONSTRAINT {} {}", quote_ident(&self.name), self.text),
        }
    }
}

/// Those of a table's parameters that change anything.
fn engine_options(table: &Table) -> Vec<&(String, String)> {
    table.options.iter().filter(|(name, _)| crate::system::storage::is_own(table, name)).collect()
}

fn assignments(options: &[&(String, String)]) -> String {
    options.iter().map(|(name, value)| format!("{name} = {}", literal(value))).collect::<Vec<_>>().join(", ")
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
