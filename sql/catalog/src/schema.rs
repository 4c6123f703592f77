//! Definitions of tables, columns, indexes, constraints, sequences and views. They are immutable once published, and
//! sessions, plans and analytics threads share them through `Arc`.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::Type;
use cairn_sql_types::row::RowLayout;

pub use crate::index::{Deferral, IndexExpression, IndexKey, Method};
use crate::notes::{ColumnNotes, ReplicaIdentity, Statistics};
use crate::operator_class::OperatorClass;
use crate::partition::Partitioning;
use crate::sharding::BucketPlacement;
use crate::trigger::Trigger;

/// An object identifier, as in PostgreSQL. User objects start at 16384.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Oid(pub u32);

impl Oid {
    /// The first OID of a user object.
    pub const FIRST_USER: Oid = Oid(16384);
    /// Schema `pg_catalog`.
    pub const PG_CATALOG: Oid = Oid(11);
    /// Schema `public`.
    pub const PUBLIC: Oid = Oid(2200);
    /// Schema `information_schema`.
    pub const INFORMATION_SCHEMA: Oid = Oid(13000);
}

/// A namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schema {
    /// The OID.
    pub oid: Oid,
    /// The name.
    pub name: Arc<str>,
}

/// A table. Its rows are stored in one space, ordered by its key, and each secondary index has another space.
#[derive(Clone, Debug)]
pub struct Table {
    /// The OID.
    pub oid: Oid,
    /// The schema.
    pub schema: Oid,
    /// The name.
    pub name: Arc<str>,
    /// All columns in attribute order. Dropped columns keep their position, because stored rows still contain their
    /// values.
    pub columns: Vec<Column>,
    /// The space that stores the rows.
    pub space: SpaceId,
    /// The binary row layout, including dropped columns.
    pub layout: Arc<RowLayout>,
    /// The key by which the rows are ordered.
    pub key: TableKey,
    /// Secondary indexes (unique ones included; the primary key is not among them).
    pub indexes: Vec<Arc<Index>>,
    /// CHECK constraints.
    pub checks: Vec<Check>,
    /// Foreign keys of this table.
    pub foreign_keys: Vec<ForeignKey>,
    /// Foreign keys of other tables that reference this one: (referencing table, constraint).
    pub referenced_by: Vec<(Oid, Oid)>,
    /// The partition key, and the parent and bound of a partition.
    pub partitioning: Partitioning,
    /// Engine name as registered: `memtx`, `vinyl`, ...
    pub engine: Arc<str>,
    /// The DISTRIBUTED clause.
    pub distribution: Distribution,
    /// `IN TIER name`.
    pub tier: Option<Arc<str>>,
    /// The remote replica sets that store the rows. Empty for a table on the primary replica set.
    pub clusters: Vec<Arc<str>>,
    /// The assignment of buckets to `clusters`, or `None` if the table is not sharded.
    pub spread: Option<BucketPlacement>,
    /// The remote replica sets that have a replica of this global table.
    pub copies: Vec<Arc<str>>,
    /// `WITH (name = value, ...)`, as given.
    pub options: Vec<(String, String)>,
    /// The index last used by CLUSTER.
    pub clustered_on: Option<Oid>,
    /// REPLICA IDENTITY
    pub replica_identity: ReplicaIdentity,
    /// CREATE STATISTICS
    pub statistics: Vec<Arc<Statistics>>,
    /// The triggers, sorted by name.
    pub triggers: Vec<Arc<Trigger>>,
    /// DISABLE TRIGGER ALL: changes of this table cause no foreign key checks or referential actions.
    pub references_off: bool,
    /// The timestamp of the last rewrite. A transaction with an older snapshot must not read the table.
    pub rewritten_at: Timestamp,
    /// Plain, unlogged, temporary, or a materialized view.
    pub kind: TableKind,
}

/// The kind of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum TableKind {
    /// CREATE TABLE
    #[default]
    Plain,
    /// CREATE UNLOGGED TABLE. It is as durable as a plain table, and only shown as unlogged.
    Unlogged,
    /// CREATE TEMPORARY TABLE
    Temporary(OnCommit),
    /// CREATE MATERIALIZED VIEW
    Materialized(Arc<Materialized>),
}

/// What a commit does to a temporary table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnCommit {
    /// Nothing.
    #[default]
    PreserveRows,
    /// Empties it.
    DeleteRows,
    /// Drops it.
    Drop,
}

/// The query behind a materialized view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Materialized {
    /// The query, as a view with the table's OID. The view's name is ignored in favour of the table's.
    pub view: Arc<View>,
    /// Whether the view is populated. False after WITH NO DATA.
    pub populated: bool,
}

impl Table {
    /// Returns the query if the table is a materialized view.
    pub fn materialized(&self) -> Option<&Arc<Materialized>> {
        match &self.kind {
            TableKind::Materialized(query) => Some(query),
            _ => None,
        }
    }

    /// Returns whether the table is temporary.
    pub fn is_temporary(&self) -> bool {
        matches!(self.kind, TableKind::Temporary(_))
    }

    /// Returns whether the table is on either side of a foreign key.
    pub fn has_foreign_keys(&self) -> bool {
        !self.foreign_keys.is_empty() || !self.referenced_by.is_empty()
    }

    /// Returns `pg_class.relhastriggers`. PostgreSQL implements a foreign key as triggers on both tables.
    pub fn has_triggers(&self) -> bool {
        self.has_foreign_keys() || !self.triggers.is_empty()
    }

    /// Returns the row layout for these columns.
    pub fn layout_of(columns: &[Column]) -> Arc<RowLayout> {
        let types: Vec<Type> = columns.iter().map(|column| column.ty).collect();
        let mut layout = RowLayout::new(&types);
        for (position, column) in columns.iter().enumerate() {
            if let Some(value) = &column.missing {
                layout.set_missing(position, value.clone());
            }
        }
        Arc::new(layout)
    }

    /// Returns the position and definition of the column of this name, unless it is dropped.
    pub fn column(&self, name: &str) -> Option<(usize, &Column)> {
        self.live_columns().find(|(_, column)| &*column.name == name)
    }

    /// Returns all columns that are not dropped, with their positions.
    pub fn live_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter(|(_, column)| !column.dropped)
    }

    /// Returns the columns of the primary key, or an empty slice if there is none.
    pub fn primary_key(&self) -> &[usize] {
        match &self.key {
            TableKey::RowId => &[],
            TableKey::Primary { columns, .. } => columns,
        }
    }

    /// Returns the OIDs of all indexes, including that of the primary key.
    pub fn index_oids(&self) -> impl Iterator<Item = Oid> + '_ {
        let primary = match &self.key {
            TableKey::Primary { oid, .. } => Some(*oid),
            TableKey::RowId => None,
        };
        self.indexes.iter().map(|index| index.oid).chain(primary)
    }

    /// Returns the secondary index with this OID.
    pub fn index(&self, oid: Oid) -> Option<&Arc<Index>> {
        self.indexes.iter().find(|index| index.oid == oid)
    }

    /// Returns the spaces of the table's rows, its indexes and its long values.
    pub fn spaces(&self) -> impl Iterator<Item = SpaceId> + '_ {
        std::iter::once(self.space).chain(self.indexes.iter().map(|index| index.space)).chain(self.value_space())
    }
}

/// The key by which a table's rows are ordered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableKey {
    /// A hidden row id, for tables without a primary key. It is an ascending `int8` that the core assigns, encoded with
    /// `KeyWriter::put_i64`.
    RowId,
    /// PRIMARY KEY. Its columns are NOT NULL, so their keys carry no presence byte.
    Primary {
        /// The OID of the index. The constraint's OID is derived from it.
        oid: Oid,
        /// The constraint's name.
        name: Arc<str>,
        /// Columns (positions in `Table::columns`), ascending.
        columns: Vec<usize>,
    },
}

/// One column.
#[derive(Clone, Debug)]
pub struct Column {
    /// Name; `........pg.dropped.N........` when dropped.
    pub name: Arc<str>,
    /// Type of the values, with modifier.
    pub ty: Type,
    /// The domain, or array of a domain, with which the column was declared. `ty` is then its base type.
    pub domain: Option<cairn_sql_types::TypeId>,
    /// NOT NULL.
    pub not_null: bool,
    /// DEFAULT as SQL text, as `pg_get_expr` shows it.
    pub default: Option<Arc<str>>,
    /// The value for rows that were written before the column was added, like `attmissingval`.
    pub missing: Option<cairn_sql_types::Datum>,
    /// GENERATED ... AS IDENTITY.
    pub identity: Option<Identity>,
    /// GENERATED ALWAYS AS (`default`) STORED.
    pub generated: bool,
    /// Whether the column has been dropped.
    pub dropped: bool,
    /// Properties that are only stored and shown.
    pub notes: ColumnNotes,
}

/// Kind of an identity column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Identity {
    /// GENERATED ALWAYS
    Always,
    /// GENERATED BY DEFAULT
    ByDefault,
}

/// A secondary index. An entry's key contains each column with its presence byte and order. If [`Index::is_exclusive`]
/// holds and no column is NULL, the value is the row's primary key. Otherwise the primary key is appended to the key,
/// and the value is empty.
///
/// ```text
/// unique, no NULL:   col1 col2            -> primary key bytes
/// otherwise:         col1 col2 pk-bytes   -> (empty)
/// ```
///
/// A partial index has no entries for rows outside its predicate. An [inverted](Index::inverted) index has one
/// entry per token. An index that is only a definition ([`Index::has_entries`]) does not use its space.
///
/// The index of an EXCLUDE constraint has entries of the second form, whatever its method. They contain the columns
/// that are compared with `=`, followed by a form of one that is compared with `&&`.
#[derive(Clone, Debug)]
pub struct Index {
    /// The OID.
    pub oid: Oid,
    /// The name.
    pub name: Arc<str>,
    /// The space that stores the entries.
    pub space: SpaceId,
    /// USING
    pub method: Method,
    /// The key columns.
    pub columns: Vec<IndexColumn>,
    /// The INCLUDE columns. Only entries of format 3 contain them.
    pub include: Vec<usize>,
    /// No two rows with equal, non-NULL columns.
    pub unique: bool,
    /// NULLS NOT DISTINCT: NULLs count as equal.
    pub nulls_equal: bool,
    /// The WHERE clause of a partial index, as SQL text over the table's column names.
    pub predicate: Option<Arc<str>>,
    /// The storage parameters, which are only stored and shown.
    pub options: Vec<(String, String)>,
    /// The OID of the constraint that the index implements, which has the same name. `None` for CREATE INDEX.
    pub constraint: Option<Oid>,
    /// The constraint is a deferrable PRIMARY KEY, which cannot serve as the table's key.
    pub primary: bool,
    /// The operators of an EXCLUDE constraint, one per column. No two rows may satisfy all of them.
    pub exclusion: Vec<Arc<str>>,
    /// When the constraint is checked.
    pub deferral: Deferral,
    /// Whether the space holds the entries of an inverted index. CREATE INDEX and REINDEX set this when they fill it.
    pub inverted: bool,
    /// The format of the entries, 1 to 3, as `docs/formats/key.md` specifies. Set whenever the index is built.
    pub key_format: u32,
    /// Present if the entries contain sort keys of linguistic collations. Set whenever the index is built.
    pub sort_keys: Option<crate::collation::SortKeys>,
    /// See [`Table::rewritten_at`]: snapshots older than this must not use the index.
    pub created_at: Timestamp,
}

/// One column of an index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexColumn {
    /// The indexed column or expression.
    pub key: IndexKey,
    /// DESC.
    pub descending: bool,
    /// NULLS FIRST.
    pub nulls_first: bool,
    /// The operator class, if it is not the type's default.
    pub class: Option<&'static OperatorClass>,
    /// The OID of the COLLATE clause, if it differs from the key's own collation.
    pub collation: Option<u32>,
}

/// CHECK (expression).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Check {
    /// The OID.
    pub oid: Oid,
    /// The name.
    pub name: Arc<str>,
    /// The expression as SQL text over the table's column names.
    pub expression: Arc<str>,
    /// NOT VALID: existing rows were not checked.
    pub not_valid: bool,
    /// NO INHERIT
    pub no_inherit: bool,
}

/// FOREIGN KEY (columns) REFERENCES target (target_columns).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignKey {
    /// The OID.
    pub oid: Oid,
    /// The name.
    pub name: Arc<str>,
    /// Referencing columns.
    pub columns: Vec<usize>,
    /// Referenced table.
    pub target: Oid,
    /// Referenced columns (the target's primary key or a unique index's columns).
    pub target_columns: Vec<usize>,
    /// ON DELETE
    pub on_delete: ForeignAction,
    /// ON UPDATE
    pub on_update: ForeignAction,
    /// The column list of ON DELETE SET NULL or SET DEFAULT. Empty means all referencing columns.
    pub set_on_delete: Vec<usize>,
    /// MATCH FULL: either all columns are NULL or none.
    pub match_full: bool,
    /// When it is checked.
    pub deferral: Deferral,
    /// NOT VALID: existing rows were not checked.
    pub not_valid: bool,
    /// The key is cross-shard: referencing and referenced rows can be on different replica sets. Only the coordinator
    /// has the constraint.
    pub apart: bool,
}

impl ForeignKey {
    /// Returns whether it references a key with these columns, which it may list in any order.
    #[doc(hidden)]
    pub fn references(&self, columns: &[usize]) -> bool {
        columns.len() == self.target_columns.len() && columns.iter().all(|at| self.target_columns.contains(at))
    }
}

/// A referential action.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ForeignAction {
    /// NO ACTION: raises an error, checked at the end of the statement.
    #[default]
    NoAction,
    /// RESTRICT: raises an error.
    Restrict,
    /// CASCADE: deletes or updates the referencing rows.
    Cascade,
    /// SET NULL
    SetNull,
    /// SET DEFAULT
    SetDefault,
}

/// DISTRIBUTED BY (...) or GLOBALLY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// Sharded by the hash of these columns, which default to the primary key.
    By(Vec<usize>),
    /// A global table, replicated to every replica set.
    Globally,
}

/// A sequence's definition; its position is data in the catalog's sequence space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sequence {
    /// The OID.
    pub oid: Oid,
    /// The schema.
    pub schema: Oid,
    /// The name.
    pub name: Arc<str>,
    /// int2, int4 or int8.
    pub ty: cairn_sql_types::TypeId,
    /// START
    pub start: i64,
    /// INCREMENT
    pub increment: i64,
    /// MINVALUE
    pub min: i64,
    /// MAXVALUE
    pub max: i64,
    /// CACHE
    pub cache: i64,
    /// CYCLE
    pub cycle: bool,
    /// OWNED BY: table and column.
    pub owned_by: Option<(Oid, usize)>,
    /// The key under which the position is stored. RESTART allocates a new key, so that it rolls back with its
    /// transaction and other sessions use the old position until it commits.
    pub place: Oid,
}

impl Sequence {
    /// Returns the name under which [`cairn_sql_types::kernel::Host::session_rows`] provides the sequence's single row.
    pub fn rows_name(&self) -> String {
        format!("sequence {}", self.place.0)
    }
}

/// A view: its text is bound again at every use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The OID.
    pub oid: Oid,
    /// The schema.
    pub schema: Oid,
    /// The name.
    pub name: Arc<str>,
    /// Column names and types.
    pub columns: Vec<(Arc<str>, Type)>,
    /// The query text with the current names. It is used for display, and for binding if there is no `source`.
    pub query: Arc<str>,
    /// The query as it was written, with the resolution of its names at that time.
    pub source: Option<ViewSource>,
    /// `WITH (security_barrier, check_option = local)`, as given.
    pub options: Vec<(String, String)>,
    /// The view's own column defaults, as positions and SQL text. They override those of the base table.
    pub defaults: Vec<(usize, Arc<str>)>,
    /// The updatable columns, or `None` if the view is not updatable. A view with none still allows DELETE.
    pub writable: Option<Vec<usize>>,
    /// The triggers, sorted by name.
    pub triggers: Vec<Arc<Trigger>>,
}

/// A view's text with the resolution of its names. A view tracks its dependencies by OID, so renaming relations or
/// columns and adding columns do not change its meaning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewSource {
    /// The SELECT.
    pub text: Arc<str>,
    /// Tables, views and sequences that it names.
    pub reads: Arc<[ViewRead]>,
}

/// One relation that a view's text names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ViewRead {
    /// The name of the relation's schema in the text.
    pub schema: Arc<str>,
    /// The name of the relation in the text.
    pub name: Arc<str>,
    /// The OID of the relation.
    pub oid: Oid,
    /// The columns that existed when the view was created, with their names in the text.
    pub columns: Vec<(usize, Arc<str>)>,
    /// The query groups by the relation's primary key, and relies on that to select other columns.
    pub by_key: bool,
}

impl View {
    /// Returns the view's own default for a column.
    pub fn default_of(&self, column: usize) -> Option<&Arc<str>> {
        self.defaults.iter().find_map(|(at, text)| (*at == column).then_some(text))
    }

    /// Returns whether the view's text names this relation, or `None` if it has no recorded dependencies.
    pub fn reads(&self, relation: Oid) -> Option<bool> {
        self.source.as_ref().map(|source| source.reads.iter().any(|read| read.oid == relation))
    }
}

/// A relation of pg_catalog or information_schema, whose rows are computed from the catalog.
#[derive(Debug)]
pub struct SystemRelation {
    /// PostgreSQL's OID of the relation.
    pub oid: Oid,
    /// `pg_catalog` or `information_schema`.
    pub schema: Oid,
    /// The name.
    pub name: &'static str,
    /// Column names and types.
    pub columns: &'static [(&'static str, cairn_sql_types::TypeId)],
    /// Whether it is a view in PostgreSQL.
    pub view: bool,
    /// The source of its rows.
    pub rows: SystemRows,
}

/// How the rows of a system relation are computed.
#[derive(Clone, Copy, Debug)]
pub enum SystemRows {
    /// From the catalog alone.
    Catalog(fn(&crate::Catalog) -> Vec<Vec<cairn_sql_types::Datum>>),
    /// From the catalog and the session's state, such as its role and database.
    Facts(fn(&crate::Catalog, &crate::functions::Facts) -> Vec<Vec<cairn_sql_types::Datum>>),
    /// By the session, through [`cairn_sql_types::kernel::Host::session_rows`].
    Session,
}

/// Any object in the namespace of relations.
#[derive(Clone, Debug)]
pub enum Relation {
    /// A table.
    Table(Arc<Table>),
    /// A view.
    View(Arc<View>),
    /// A sequence (readable as a one-row table: last_value, log_cnt, is_called).
    Sequence(Arc<Sequence>),
    /// A secondary index with its table. Only DDL and `regclass` can name it.
    Index(Arc<Table>, Arc<Index>),
    /// The index of a primary key, which has no storage apart from its table.
    PrimaryKey(Arc<Table>),
    /// A relation of pg_catalog or information_schema.
    System(&'static SystemRelation),
}

impl Relation {
    /// Returns the schema, name and OID.
    pub fn identity(&self) -> (Oid, Arc<str>, Oid) {
        match self {
            Relation::Table(table) => (table.schema, table.name.clone(), table.oid),
            Relation::View(view) => (view.schema, view.name.clone(), view.oid),
            Relation::Sequence(sequence) => (sequence.schema, sequence.name.clone(), sequence.oid),
            Relation::Index(table, index) => (table.schema, index.name.clone(), index.oid),
            Relation::PrimaryKey(table) => match &table.key {
                TableKey::Primary { oid, name, .. } => (table.schema, name.clone(), *oid),
                TableKey::RowId => (table.schema, table.name.clone(), Oid::default()),
            },
            Relation::System(relation) => (relation.schema, relation.name.into(), relation.oid),
        }
    }
}
