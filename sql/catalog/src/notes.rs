//! Table and column properties that have no effect in Cairn. They are stored and shown, so that a dump preserves them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::check_text;
use crate::functions::index_definition::in_parentheses;
use crate::schema::{Oid, Table};

/// The properties of a column.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ColumnNotes {
    /// The OID of the COLLATE clause, if it differs from the type's collation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collation: Option<u32>,
    /// SET STATISTICS
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statistics: Option<i32>,
    /// SET STORAGE, as PostgreSQL's letter, if it differs from the type's default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<char>,
    /// SET COMPRESSION, as PostgreSQL's letter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compression: Option<char>,
    /// SET (n_distinct = 5)
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<(String, String)>,
}

impl ColumnNotes {
    /// Returns whether all properties have their defaults.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// REPLICA IDENTITY: how logical replication would identify a table's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaIdentity {
    /// The primary key.
    #[default]
    Default,
    /// All columns.
    Full,
    /// Nothing.
    Nothing,
    /// The columns of this index.
    Index(u32),
}

impl ReplicaIdentity {
    /// Returns whether this is REPLICA IDENTITY DEFAULT.
    pub fn is_default(&self) -> bool {
        *self == Self::Default
    }

    /// Returns the value of `pg_class.relreplident`.
    pub fn letter(self) -> &'static str {
        match self {
            Self::Default => "d",
            Self::Full => "f",
            Self::Nothing => "n",
            Self::Index(_) => "i",
        }
    }
}

/// An extended statistics object. Only its definition is stored, and no statistics are collected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Statistics {
    /// The OID.
    pub oid: u32,
    /// The OID of the schema.
    pub schema: u32,
    /// The name.
    pub name: String,
    /// The kinds, as PostgreSQL's letters: `d` for ndistinct, `f` for dependencies and `m` for most common values.
    pub kinds: String,
    /// Columns (positions in `Table::columns`), in order.
    pub columns: Vec<usize>,
    /// Expressions as SQL text over the table's column names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expressions: Vec<String>,
    /// SET STATISTICS
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<i32>,
}

impl Statistics {
    /// Formats the columns and expressions: `a, b, (c + 1)`.
    pub fn shown_columns(&self, table: &Table) -> String {
        let columns =
            self.columns.iter().map(|column| cairn_sql_types::functions::quote_ident(&table.columns[*column].name));
        let expressions = self.expressions.iter().map(|text| in_parentheses(text));
        columns.chain(expressions).collect::<Vec<_>>().join(", ")
    }

    /// Returns whether the object depends on this column of its table.
    pub fn uses(&self, table: &Table, column: usize) -> bool {
        let name = &table.columns[column].name;
        self.columns.contains(&column) || self.expressions.iter().any(|text| check_text::uses(text, name))
    }

    /// Returns the object with a table column renamed in its expressions.
    #[must_use]
    pub fn with_column_renamed(&self, old: &str, new: &str) -> Self {
        let expressions = self.expressions.iter().map(|text| check_text::renamed(text, old, new)).collect();
        Self { expressions, ..self.clone() }
    }
}

impl crate::Catalog {
    /// Returns all extended statistics objects with their tables, in no particular order.
    pub fn statistics(&self) -> impl Iterator<Item = (&Arc<Table>, &Arc<Statistics>)> {
        self.tables().flat_map(|table| table.statistics.iter().map(move |own| (table, own)))
    }

    /// Returns the extended statistics object of this name in this schema.
    pub fn statistics_named(&self, schema: Oid, name: &str) -> Option<(&Arc<Table>, &Arc<Statistics>)> {
        self.statistics().find(|(_, own)| own.schema == schema.0 && own.name == name)
    }
}
