//! Secondary index definitions: access methods, keys, and the properties that planning and constraints depend on.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::Type;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::inverted::Class;

use crate::check_text;
use crate::operator_class::{self, OperatorClass};
use crate::schema::{Index, IndexColumn, Oid, Table};

/// An index access method, by PostgreSQL's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Method {
    /// An ordered index.
    #[default]
    Btree,
    /// An equality index, stored like `btree`.
    Hash,
    /// An inverted index.
    Gin,
    /// A generalized search tree. It is stored as an inverted index.
    Gist,
    /// A space-partitioned search tree, stored like `gist`.
    Spgist,
    /// A block range index, stored like `btree` or `gist`.
    Brin,
    /// The signature index of the extension `bloom`. Only the definition is stored.
    Bloom,
    /// The graph index of the extension `vector`, stored as a k-means tree.
    Hnsw,
    /// The inverted file index of the extension `vector`, stored like `hnsw`.
    Ivfflat,
}

impl Method {
    /// All methods.
    pub const ALL: [Method; 9] = [
        Method::Btree,
        Method::Hash,
        Method::Gist,
        Method::Gin,
        Method::Spgist,
        Method::Brin,
        Method::Bloom,
        Method::Hnsw,
        Method::Ivfflat,
    ];

    /// Returns the method's SQL name, such as `btree`.
    pub fn name(self) -> &'static str {
        match self {
            Method::Btree => "btree",
            Method::Hash => "hash",
            Method::Gin => "gin",
            Method::Gist => "gist",
            Method::Spgist => "spgist",
            Method::Brin => "brin",
            Method::Bloom => "bloom",
            Method::Hnsw => "hnsw",
            Method::Ivfflat => "ivfflat",
        }
    }

    /// Returns the method of this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.name() == name)
    }

    /// Returns PostgreSQL's OID of the access method.
    pub fn oid(self) -> Oid {
        Oid(match self {
            Method::Btree => 403,
            Method::Hash => 405,
            Method::Gist => 783,
            Method::Gin => 2742,
            Method::Spgist => 4000,
            Method::Brin => 3580,
            Method::Bloom => 15_239,
            Method::Hnsw => 15_348,
            Method::Ivfflat => 15_349,
        })
    }

    /// Returns the extension that provides the method.
    pub fn extension(self) -> Option<&'static str> {
        match self {
            Method::Bloom => Some("bloom"),
            Method::Hnsw | Method::Ivfflat => Some("vector"),
            _ => None,
        }
    }

    /// Returns whether indexes of this method store one ordered entry per row. See also [`Index::has_entries`].
    pub fn has_entries(self) -> bool {
        matches!(self, Method::Btree | Method::Hash)
    }
}

/// When a constraint is checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Deferral {
    /// NOT DEFERRABLE: after each statement.
    #[default]
    Never,
    /// DEFERRABLE INITIALLY IMMEDIATE: after each statement, unless SET CONSTRAINTS defers it.
    Immediate,
    /// DEFERRABLE INITIALLY DEFERRED: when the transaction commits.
    Deferred,
}

impl Deferral {
    /// Returns whether the constraint is DEFERRABLE.
    pub fn is_deferrable(self) -> bool {
        self != Deferral::Never
    }
}

/// An index key: a column or an expression.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IndexKey {
    /// A column: its position in `Table::columns`.
    Column(usize),
    /// An expression over the table's columns.
    Expression(Arc<IndexExpression>),
}

/// An indexed expression.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexExpression {
    /// The SQL text over the table's column names, as `pg_get_expr` shows it.
    pub text: Arc<str>,
    /// The result type.
    pub ty: Type,
    /// The name of the index column, such as `lower` or `expr`.
    pub name: Arc<str>,
}

impl IndexColumn {
    /// Creates an index column with the default order.
    pub fn ascending(column: usize) -> Self {
        Self { key: IndexKey::Column(column), descending: false, nulls_first: false, class: None, collation: None }
    }

    /// Returns the position of the table column, or `None` for an expression.
    pub fn column(&self) -> Option<usize> {
        match &self.key {
            IndexKey::Column(column) => Some(*column),
            IndexKey::Expression(_) => None,
        }
    }

    /// Returns the type of the key.
    pub fn ty(&self, table: &Table) -> Type {
        match &self.key {
            IndexKey::Column(column) => table.columns[*column].ty,
            IndexKey::Expression(expression) => expression.ty,
        }
    }

    /// Returns the OID of the key's own collation, or 0 if it is not collatable.
    pub fn own_collation(&self, table: &Table) -> u32 {
        let noted = match &self.key {
            IndexKey::Column(column) => table.columns[*column].notes.collation,
            IndexKey::Expression(expression) => expression.ty.said.collation.oid(),
        };
        noted.unwrap_or_else(|| TypeInfo::of(self.ty(table).id).map_or(0, |info| info.collation))
    }

    /// Returns the name of the index column, before duplicates are numbered.
    pub fn name<'a>(&'a self, table: &'a Table) -> &'a str {
        match &self.key {
            IndexKey::Column(column) => &table.columns[*column].name,
            IndexKey::Expression(expression) => &expression.name,
        }
    }

    /// Returns the explicit operator class, or else the default one of the key's type.
    pub fn operator_class(&self, table: &Table, method: Method) -> Option<&'static OperatorClass> {
        self.class.or_else(|| operator_class::default_of(method, self.ty(table).id))
    }
}

impl Index {
    /// Returns the positions of the key columns, or `None` if any key is an expression.
    pub fn plain_columns(&self) -> Option<Vec<usize>> {
        self.columns.iter().map(IndexColumn::column).collect()
    }

    /// Returns the names of the index's key columns and included columns. Duplicate names get a numeric suffix.
    pub fn column_names(&self, table: &Table) -> Vec<String> {
        let included = self.include.iter().map(|column| &*table.columns[*column].name);
        let mut names: Vec<String> = Vec::new();
        for name in self.columns.iter().map(|column| column.name(table)).chain(included) {
            let numbered = |number: u32| if number == 0 { name.to_owned() } else { format!("{name}{number}") };
            names.push((0..).map(numbered).find(|name| !names.contains(name)).unwrap_or_default());
        }
        names
    }

    /// Returns whether the index stores entries, instead of being only a definition.
    pub fn has_entries(&self) -> bool {
        self.is_ordered() && !self.has_outdated_sort_keys() || self.is_exclusion() || self.inverted
    }

    /// Returns the class that computes the tokens of each key, if the key can have any in format 1.
    pub fn inverted_classes<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = Option<Class>> + 'a {
        let class =
            |column: &IndexColumn| Class::named(column.operator_class(table, self.method)?.name, column.ty(table).id);
        self.columns.iter().map(class)
    }

    /// Returns whether CREATE INDEX and REINDEX build this index as an inverted index.
    pub fn can_be_inverted(&self, table: &Table) -> bool {
        let mut built = self.clone();
        built.choose_format(table);
        built.inverted
    }

    /// Returns whether the index implements an EXCLUDE constraint.
    pub fn is_exclusion(&self) -> bool {
        !self.exclusion.is_empty()
    }

    /// Returns whether every row of the table can be found through the index.
    pub fn is_total(&self) -> bool {
        self.is_ordered() && self.predicate.is_none() && !self.is_exclusion() && !self.has_outdated_sort_keys()
    }

    /// Returns whether non-null keys are unique at all times. A deferrable unique index can have duplicates
    /// temporarily.
    pub fn is_exclusive(&self) -> bool {
        self.unique && self.deferral == Deferral::Never
    }

    /// Returns the key columns if a foreign key can reference them, which requires them to be unique at all times
    /// across the whole table.
    pub fn key(&self) -> Option<Vec<usize>> {
        if self.is_exclusive() && self.sort_keys.is_none() && self.is_total() { self.plain_columns() } else { None }
    }

    /// Returns whether the index's expressions or predicate contain numeric or string literals.
    pub fn has_constants(&self) -> bool {
        let in_text = |text: &str| {
            let mut before = ' ';
            text.chars().any(|c| {
                let in_name = before.is_alphanumeric() || before == '_';
                before = c;
                c == '\'' || c.is_ascii_digit() && !in_name
            })
        };
        self.predicate.as_deref().is_some_and(in_text)
            || self.columns.iter().any(|column| match &column.key {
                IndexKey::Column(_) => false,
                IndexKey::Expression(expression) => in_text(&expression.text),
            })
    }

    /// Returns the stored text of the index's expressions and predicate.
    pub fn texts(&self) -> impl Iterator<Item = &str> {
        let expressions = self.columns.iter().filter_map(|column| match &column.key {
            IndexKey::Expression(expression) => Some(&*expression.text),
            IndexKey::Column(_) => None,
        });
        expressions.chain(self.predicate.as_deref())
    }

    /// Returns whether the index depends on this column of its table.
    pub fn uses(&self, table: &Table, column: usize) -> bool {
        let name = &table.columns[column].name;
        let in_text = |text: &str| check_text::uses(text, name);
        self.include.contains(&column)
            || self.predicate.as_deref().is_some_and(in_text)
            || self.columns.iter().any(|own| match &own.key {
                IndexKey::Column(own) => *own == column,
                IndexKey::Expression(expression) => in_text(&expression.text),
            })
    }

    /// Returns whether the rows can be stored in the order of this unique index, if it becomes the primary key.
    #[doc(hidden)]
    pub fn can_be_row_key(&self) -> bool {
        self.include.is_empty() && self.sort_keys.is_none()
    }

    /// Returns the index with a table column renamed in its expressions and predicate.
    #[must_use]
    pub fn with_column_renamed(&self, old: &str, new: &str) -> Self {
        let renamed = |text: &str| -> Arc<str> { check_text::renamed(text, old, new).into() };
        let mut index = self.clone();
        index.predicate = self.predicate.as_deref().map(renamed);
        for column in &mut index.columns {
            if let IndexKey::Expression(expression) = &mut column.key {
                let text = renamed(&expression.text);
                Arc::make_mut(expression).text = text;
            }
        }
        index
    }
}

impl Default for Index {
    fn default() -> Self {
        Self {
            oid: Oid::default(),
            name: Arc::from(""),
            space: SpaceId(0),
            method: Method::default(),
            columns: Vec::new(),
            include: Vec::new(),
            unique: false,
            nulls_equal: false,
            predicate: None,
            options: Vec::new(),
            constraint: None,
            primary: false,
            exclusion: Vec::new(),
            deferral: Deferral::default(),
            inverted: false,
            key_format: 1,
            sort_keys: None,
            created_at: Timestamp::ZERO,
        }
    }
}
