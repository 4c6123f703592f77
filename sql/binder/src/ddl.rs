//! Bound DDL statements. Names are resolved, and every check that needs no table data has been made.

use std::sync::Arc;

use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::collation::Collation;
use cairn_sql_catalog::comment::Subject;
use cairn_sql_catalog::notes::{ColumnNotes, ReplicaIdentity, Statistics};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{
    Check, Column, Deferral, Distribution, ForeignAction, Identity, Index, Oid, Sequence, Table, TableKind, View,
};
use cairn_sql_catalog::sharding::BucketPlacement;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Type, TypeId};

use crate::partition::{NewPartitioning, PartitionAction};
use crate::tree::{Expr, Query, RelId};

#[doc(hidden)]
pub use crate::bind::ddl::constraints::check_foreign_key_types;

/// One data definition statement.
#[derive(Clone, Debug)]
pub enum Ddl {
    /// CREATE TABLE
    CreateTable(CreateTable),
    /// CREATE TABLE AS, SELECT INTO, CREATE MATERIALIZED VIEW
    CreateTableAs {
        /// The table, columns taken from the query.
        table: CreateTable,
        /// The query that fills the table. `None` means WITH NO DATA.
        query: Option<Box<Query>>,
    },
    /// ALTER TABLE SET TIER
    SetTier(SetTier),
    /// CREATE SCHEMA
    CreateSchema {
        /// Name.
        name: String,
        /// AUTHORIZATION
        owner: Option<Oid>,
        /// IF NOT EXISTS
        if_not_exists: bool,
    },
    /// CREATE EXTENSION
    CreateExtension {
        /// Name.
        name: String,
        /// The schema to install it in.
        schema: Oid,
    },
    /// ALTER EXTENSION ... SET SCHEMA, with the changed extension.
    SetExtensionSchema(cairn_sql_catalog::extension::Extension),
    /// DROP EXTENSION
    DropExtensions {
        /// The named extensions that exist.
        extensions: Vec<Oid>,
        /// CASCADE
        cascade: bool,
    },
    /// CREATE \[UNIQUE\] INDEX
    CreateIndex {
        /// The table.
        table: Arc<Table>,
        /// The definition. An unnamed index has the name that PostgreSQL would generate. `oid` and `space` are not yet
        /// assigned.
        index: Index,
        /// The relation exists and IF NOT EXISTS was given, so only a notice is sent.
        exists: bool,
        /// CONCURRENTLY
        concurrently: bool,
    },
    /// ALTER INDEX SET or RESET
    SetIndexOptions {
        /// The table.
        table: Arc<Table>,
        /// The index.
        index: Oid,
        /// The complete new list of storage parameters.
        options: Vec<(String, String)>,
    },
    /// REINDEX
    Reindex {
        /// The indexes to rebuild, by table. Tables without an index are omitted.
        tables: Vec<Indexes>,
        /// The statement's name for the error message, if it cannot run inside a transaction block.
        alone: Option<&'static str>,
    },
    /// A maintenance statement with nothing to do, such as CLUSTER without an index.
    Maintained {
        /// The command tag.
        tag: &'static str,
        /// The statement's name for the error message, if it cannot run inside a transaction block.
        alone: Option<&'static str>,
    },
    /// CLUSTER table USING index. The choice is only recorded in the catalog.
    Cluster {
        /// The table.
        table: Arc<Table>,
        /// The index, which may be that of the primary key.
        index: Oid,
    },
    /// CREATE, ALTER, DROP TRIGGER
    Triggers {
        /// The changes, in order.
        changes: Vec<TriggerChange>,
        /// The command tag.
        tag: &'static str,
    },
    /// CREATE, ALTER, DROP STATISTICS
    Statistics {
        /// The changes, in order.
        changes: Vec<StatisticsChange>,
        /// The command tag.
        tag: &'static str,
    },
    /// CREATE SEQUENCE
    CreateSequence {
        /// The definition. `oid` is not yet assigned.
        sequence: Sequence,
        /// The relation exists and IF NOT EXISTS was given, so only a notice is sent.
        exists: bool,
    },
    /// ALTER SEQUENCE
    AlterSequence {
        /// The new definition.
        sequence: Sequence,
        /// RESTART [WITH n]
        restart: Option<i64>,
    },
    /// CREATE [OR REPLACE] VIEW
    CreateView {
        /// The definition. `oid` is not yet assigned.
        view: View,
        /// The view that is replaced.
        replaces: Option<Oid>,
    },
    /// REFRESH MATERIALIZED VIEW
    Refresh {
        /// The materialized view.
        table: Arc<Table>,
        /// Its query. `None` means WITH NO DATA.
        query: Option<Box<Query>>,
    },
    /// ALTER TABLE. The actions are applied in order and atomically.
    AlterTable {
        /// The table.
        table: Arc<Table>,
        /// The actions.
        actions: Vec<AlterTable>,
        /// The command tag.
        tag: &'static str,
    },
    /// ALTER VIEW
    AlterView {
        /// Its new definition.
        view: Arc<View>,
        /// The command tag.
        tag: &'static str,
    },
    /// ALTER ... SET SCHEMA
    SetSchema {
        /// The relation.
        relation: Oid,
        /// The new schema.
        schema: Oid,
        /// The command tag.
        tag: &'static str,
    },
    /// ALTER SCHEMA ... RENAME TO
    RenameSchema {
        /// The schema.
        schema: Oid,
        /// New name.
        name: String,
    },
    /// ALTER ... OWNER TO
    HandOver {
        /// The OID of the system catalog that lists the object, such as `pg_class`.
        class: Oid,
        /// The object.
        object: Oid,
        /// Its new owner.
        owner: Oid,
        /// The command tag.
        tag: &'static str,
    },
    /// CREATE, ALTER and DROP FUNCTION
    Routine(RoutineDdl),
    /// GRANT, REVOKE and ALTER DEFAULT PRIVILEGES
    Grant(GrantChange),
    /// GRANT or REVOKE with column lists. The change lists the privileges on the whole relations.
    GrantOnColumns(GrantChange, Vec<ColumnGrant>),
    /// CREATE, ALTER and DROP POLICY
    Policy(PolicyChange),
    /// CREATE, ALTER and DROP PUBLICATION
    Publication {
        /// The new definition.
        put: Option<Box<cairn_sql_catalog::publication::Publication>>,
        /// The publications to drop.
        dropped: Vec<Oid>,
        /// The command tag.
        tag: &'static str,
    },
    /// ALTER TABLE/INDEX/SEQUENCE/VIEW ... RENAME TO
    Rename {
        /// The relation.
        relation: Oid,
        /// New name.
        name: String,
        /// The command tag, which depends on the object type in the statement.
        tag: &'static str,
    },
    /// DROP TABLE / INDEX / SEQUENCE / VIEW
    Drop {
        /// The object type in the statement.
        kind: DropKind,
        /// The relations that exist.
        relations: Vec<Oid>,
        /// The names that do not exist, under IF EXISTS. Each causes a notice.
        missing: Vec<String>,
        /// CASCADE
        cascade: bool,
        /// CONCURRENTLY
        concurrently: bool,
    },
    /// GRANT, REVOKE or ALTER ... OWNER TO on large objects.
    LargeObjects {
        /// Their OIDs.
        objects: Vec<Oid>,
        /// The change to each.
        change: LargeObjectChange,
        /// The command tag.
        tag: &'static str,
    },
    /// DROP SCHEMA
    DropSchema {
        /// The schemas that exist.
        schemas: Vec<Oid>,
        /// Names that do not exist (IF EXISTS was given).
        missing: Vec<String>,
        /// CASCADE
        cascade: bool,
    },
    /// TRUNCATE
    Truncate {
        /// The tables.
        tables: Vec<Arc<Table>>,
        /// RESTART IDENTITY
        restart_identity: bool,
        /// CASCADE
        cascade: bool,
    },
    /// CREATE, ALTER and DROP of types and domains
    Type(TypeDdl),
    /// CREATE, ALTER and DROP COLLATION
    Collation(CollationDdl),
    /// CREATE, ALTER and DROP of casts, operators, event triggers and text search objects
    Object(crate::object::ObjectDdl),
    /// COMMENT ON
    Comment {
        /// The object.
        subject: Subject,
        /// The comment. `None` removes it.
        text: Option<String>,
    },
    /// A valid statement that has no effect, such as `DROP ... IF EXISTS` of a missing object.
    Accepted {
        /// The command tag.
        tag: &'static str,
    },
    /// A statement that only sends a notice, such as `ALTER TABLE IF EXISTS missing`.
    Nothing {
        /// The notice.
        notice: cairn_sql_parser::Notice,
        /// The command tag.
        tag: &'static str,
    },
}

/// CREATE, ALTER or DROP FUNCTION.
#[derive(Clone, Debug)]
pub enum RoutineDdl {
    /// Stores a definition. The OID is 0 for a new function.
    Put {
        /// The function.
        routine: Arc<Routine>,
        /// The command tag.
        tag: &'static str,
    },
    /// DROP FUNCTION
    Drop {
        /// The functions.
        routines: Vec<Oid>,
        /// CASCADE
        cascade: bool,
        /// The command tag.
        tag: &'static str,
    },
}

/// A bound GRANT, REVOKE or ALTER DEFAULT PRIVILEGES.
#[derive(Clone, Debug)]
pub struct GrantChange {
    /// REVOKE
    pub revoke: bool,
    /// WITH GRANT OPTION; GRANT OPTION FOR
    pub option: bool,
    /// CASCADE
    pub cascade: bool,
    /// The object type in the statement.
    pub kind: Kind,
    /// The privileges.
    pub privileges: Privileges,
    /// ALL PRIVILEGES, which means those that apply to each object.
    pub all: bool,
    /// The objects.
    pub objects: Vec<Granted>,
    /// For ALTER DEFAULT PRIVILEGES: pairs of creating role and schema, where 0 means any schema.
    pub defaults_of: Option<Vec<(Oid, Oid)>>,
    /// The grantees, where 0 means PUBLIC.
    pub grantees: Vec<Oid>,
    /// The command tag.
    pub tag: &'static str,
}

/// The privileges that GRANT or REVOKE names for one column.
#[derive(Clone, Debug)]
pub struct ColumnGrant {
    /// The table or view.
    pub relation: Oid,
    /// The column's position.
    pub column: usize,
    /// The privileges.
    pub privileges: Privileges,
}

/// A change of one policy.
#[derive(Clone, Debug)]
pub struct PolicyChange {
    /// Its table.
    pub table: Arc<Table>,
    /// The policy to drop or replace.
    pub before: Option<Oid>,
    /// The new definition. A new policy has no OID yet.
    pub after: Option<cairn_sql_catalog::policy::Policy>,
    /// The command tag.
    pub tag: &'static str,
}

/// An object of GRANT or REVOKE.
#[derive(Clone, Debug)]
pub struct Granted {
    /// Its kind.
    pub kind: Kind,
    /// Its OID.
    pub object: Oid,
    /// Its type as messages spell it.
    pub word: &'static str,
    /// Its name.
    pub name: String,
}

/// CREATE, ALTER or DROP of a type or domain. OIDs that are not yet assigned are 0.
#[derive(Clone, Debug)]
pub enum TypeDdl {
    /// CREATE TYPE, CREATE DOMAIN
    Create(UserType),
    /// CREATE TYPE ... AS RANGE, with the multirange type
    CreateRange(UserType, UserType),
    /// ALTER TYPE, ALTER DOMAIN
    Alter {
        /// The new definition.
        ty: UserType,
        /// The domain's constraints became stricter, so stored values must be validated.
        stricter: bool,
        /// Whether the command tag is ALTER DOMAIN. ALTER TYPE may also name a domain.
        domain: bool,
    },
    /// DROP TYPE, DROP DOMAIN
    Drop {
        /// The types that exist.
        types: Vec<TypeId>,
        /// DROP DOMAIN
        domain: bool,
        /// CASCADE
        cascade: bool,
    },
}

impl TypeDdl {
    /// Returns the command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            TypeDdl::Create(ty) if ty.domain().is_some() => "CREATE DOMAIN",
            TypeDdl::Create(_) | TypeDdl::CreateRange(..) => "CREATE TYPE",
            TypeDdl::Alter { domain: true, .. } => "ALTER DOMAIN",
            TypeDdl::Alter { .. } => "ALTER TYPE",
            TypeDdl::Drop { domain: true, .. } => "DROP DOMAIN",
            TypeDdl::Drop { .. } => "DROP TYPE",
        }
    }
}

/// CREATE, ALTER or DROP COLLATION.
#[derive(Clone, Debug)]
pub enum CollationDdl {
    /// Stores a definition. A new collation has no OID yet.
    Put {
        /// The definition.
        collation: Collation,
        /// The command tag.
        tag: &'static str,
    },
    /// DROP COLLATION
    Drop {
        /// The named collations that exist.
        collations: Vec<Oid>,
        /// CASCADE
        cascade: bool,
    },
}

/// The relation type that a DROP statement names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropKind {
    /// DROP TABLE
    Table,
    /// DROP INDEX
    Index,
    /// DROP SEQUENCE
    Sequence,
    /// DROP VIEW
    View,
    /// DROP MATERIALIZED VIEW
    Materialized,
}

/// CREATE TABLE
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// Namespace.
    pub schema: Oid,
    /// Name.
    pub name: String,
    /// The relation exists and IF NOT EXISTS was given, so only a notice is sent.
    pub exists: bool,
    /// Columns in order.
    pub columns: Vec<NewColumn>,
    /// PRIMARY KEY: constraint name and columns.
    pub primary_key: Option<(String, Vec<usize>)>,
    /// UNIQUE constraints, and a PRIMARY KEY that cannot serve as the row key ([`Index::primary`]). `oid`, `space` and
    /// `constraint` are not yet assigned.
    pub uniques: Vec<Index>,
    /// CHECK constraints. `oid` is not yet assigned.
    pub checks: Vec<Check>,
    /// Foreign keys.
    pub foreign_keys: Vec<NewForeignKey>,
    /// PARTITION BY and PARTITION OF
    pub partitioning: NewPartitioning,
    /// USING, or `default_table_access_method`.
    pub engine: String,
    /// DISTRIBUTED BY / GLOBALLY, or by the primary key.
    pub distribution: Distribution,
    /// IN TIER
    pub tier: Option<String>,
    /// The remote replica sets that will store the rows.
    pub clusters: Vec<Arc<str>>,
    /// The placement of the rows on those replica sets.
    pub spread: Option<BucketPlacement>,
    /// WITH (...)
    pub options: Vec<(String, String)>,
    /// The kind of table, such as permanent or temporary.
    pub kind: TableKind,
    /// Indexes copied by LIKE, with their new names.
    pub indexes: Vec<(String, Arc<Index>)>,
    /// Comments copied by LIKE.
    pub comments: Vec<(TablePart, String)>,
    /// Statistics objects copied by LIKE. Their OIDs are not yet assigned.
    pub statistics: Vec<Statistics>,
}

/// A column, index or constraint of a table that is being created, and so has no OID yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TablePart {
    /// A column, by position.
    Column(usize),
    /// An index, by name.
    Index(String),
    /// A constraint, by name.
    Constraint(String),
}

/// A change of one trigger.
#[derive(Clone, Debug)]
pub struct TriggerChange {
    /// Its table, or its view as `View::as_table` describes it.
    pub table: Arc<Table>,
    /// The trigger to drop or replace.
    pub before: Option<Oid>,
    /// The new definition. A new trigger has no OID yet.
    pub after: Option<Trigger>,
}

/// A change to one extended statistics object.
#[derive(Clone, Debug)]
pub struct StatisticsChange {
    /// Its table.
    pub table: Arc<Table>,
    /// The object to drop or replace.
    pub before: Option<Oid>,
    /// The new definition. A new object has no OID yet.
    pub after: Option<Statistics>,
}

/// A column to create.
#[derive(Clone, Debug)]
pub struct NewColumn {
    /// Name.
    pub name: String,
    /// Type of its values.
    pub ty: Type,
    /// The domain that it is declared with.
    pub domain: Option<TypeId>,
    /// NOT NULL
    pub not_null: bool,
    /// DEFAULT as SQL text.
    pub default: Option<String>,
    /// The default, bound, for ADD COLUMN's existing rows.
    pub default_expr: Option<Expr>,
    /// SERIAL or IDENTITY: a sequence owned by this column is created; its `nextval` becomes the default.
    pub sequence: Option<Sequence>,
    /// GENERATED ... AS IDENTITY
    pub identity: Option<Identity>,
    /// GENERATED ALWAYS AS (`default`) STORED
    pub generated: bool,
    /// The relation whose columns `default_expr` references, for a generated column.
    pub rel: Option<RelId>,
    /// Properties that are only recorded in the catalog.
    pub notes: ColumnNotes,
}

/// A new type for a column.
#[derive(Clone, Debug)]
pub struct NewType {
    /// Position.
    pub column: usize,
    /// The type. For a domain, it is the annotated base type.
    pub ty: Type,
    /// The new value, computed from the old row.
    pub value: Expr,
    /// The stored rows remain valid without conversion. Index entries may not.
    pub keeps: bool,
    /// The column's new catalog-only properties.
    pub notes: ColumnNotes,
}

impl NewType {
    /// Changes a column's definition.
    #[doc(hidden)]
    pub fn apply_to(&self, column: &mut Column) {
        (column.ty, column.domain, column.notes) = (self.ty.of_domain(None), self.ty.said.domain, self.notes.clone());
    }

    /// Returns whether the column's values, and all comparisons of them, stay the same.
    #[doc(hidden)]
    pub fn compares_like(&self, old: &Column) -> bool {
        let is_text = |ty: Type| matches!(ty.id, TypeId::TEXT | TypeId::VARCHAR);
        let has_same_collation = (self.notes.collation, self.ty.said.domain) == (old.notes.collation, old.domain);
        self.keeps && has_same_collation && (self.ty.id == old.ty.id || is_text(self.ty) && is_text(old.ty))
    }
}

/// Returns the OID by which later actions of an ALTER TABLE refer to the index that its action at `position` creates.
#[doc(hidden)]
pub fn provisional_index_oid(position: usize) -> Oid {
    Oid(u32::MAX - position as u32)
}

/// A foreign key to create.
#[derive(Clone, Debug)]
pub struct NewForeignKey {
    /// Constraint name.
    pub name: String,
    /// Referencing columns.
    pub columns: Vec<usize>,
    /// Referenced table; `None`: the table that is being created.
    pub target: Option<Arc<Table>>,
    /// Referenced columns.
    pub target_columns: Vec<usize>,
    /// ON DELETE
    pub on_delete: ForeignAction,
    /// ON UPDATE
    pub on_update: ForeignAction,
    /// ON DELETE SET NULL | SET DEFAULT (columns)
    pub set_on_delete: Vec<usize>,
    /// MATCH FULL
    pub match_full: bool,
    /// The constraint's deferrability.
    pub deferral: Deferral,
    /// NOT VALID
    pub not_valid: bool,
}

/// ALTER TABLE SET TIER
#[derive(Clone, Debug)]
pub struct SetTier {
    /// The current table definition.
    pub table: Arc<Table>,
    /// The destination tier.
    pub tier: String,
    /// The remote replica sets that will store the rows. Empty means the primary replica set.
    pub clusters: Vec<Arc<str>>,
    /// The new distribution key.
    pub distribution: Distribution,
    /// The placement of the rows on those replica sets.
    pub spread: Option<BucketPlacement>,
}

impl SetTier {
    /// Returns whether the move runs entirely in the statement's transaction, as a dump of a partitioned table requires.
    #[doc(hidden)]
    pub fn is_transactional(&self) -> bool {
        self.table.is_partitioned() && self.table.clusters.is_empty() && self.table.copies.is_empty()
    }
}

/// One action of ALTER TABLE.
#[derive(Clone, Debug)]
pub enum AlterTable {
    /// OWNER TO
    Owner(Oid),
    /// An action that only a partitioned table has.
    Partition(PartitionAction),
    /// ADD COLUMN. Its CHECK constraints are separate actions.
    AddColumn {
        /// The column.
        column: NewColumn,
        /// The column exists and IF NOT EXISTS was given, so only a notice is sent.
        exists: bool,
    },
    /// DROP COLUMN
    DropColumn {
        /// The position, or `None` if the column is missing and IF EXISTS was given.
        column: Option<usize>,
        /// Name.
        name: String,
        /// CASCADE
        cascade: bool,
    },
    /// RENAME COLUMN
    RenameColumn {
        /// Position.
        column: usize,
        /// New name.
        name: String,
    },
    /// ALTER COLUMN SET / DROP DEFAULT
    SetDefault {
        /// Position.
        column: usize,
        /// New default as SQL text.
        default: Option<String>,
    },
    /// ALTER COLUMN SET / DROP NOT NULL
    SetNotNull {
        /// Position.
        column: usize,
        /// SET (true) or DROP.
        not_null: bool,
    },
    /// ADD PRIMARY KEY
    AddPrimaryKey {
        /// Constraint name.
        name: String,
        /// Columns.
        columns: Vec<usize>,
    },
    /// Shards the table by the primary key that this statement adds, as the session's `default_table_access_method`
    /// requests.
    SpreadByKey,
    /// ADD UNIQUE, or a PRIMARY KEY that cannot serve as the row key. See [`CreateTable::uniques`].
    AddUnique(Index),
    /// ADD UNIQUE or PRIMARY KEY USING INDEX. The index is renamed after the constraint.
    AddKeyUsing {
        /// The index.
        index: Oid,
        /// Constraint name.
        name: String,
        /// PRIMARY KEY
        primary: bool,
        /// The constraint's deferrability.
        deferral: Deferral,
    },
    /// ADD CHECK. `oid` is not yet assigned.
    AddCheck(Check),
    /// ALTER CONSTRAINT of a foreign key.
    AlterConstraint {
        /// Constraint name.
        name: String,
        /// The new deferrability.
        deferral: Deferral,
    },
    /// VALIDATE CONSTRAINT
    ValidateConstraint {
        /// Constraint name.
        name: String,
    },
    /// CLUSTER ON; `None`: SET WITHOUT CLUSTER
    ClusterOn(Option<Oid>),
    /// ADD FOREIGN KEY
    AddForeignKey(NewForeignKey),
    /// DROP CONSTRAINT
    DropConstraint {
        /// Name.
        name: String,
        /// IF EXISTS
        if_exists: bool,
        /// CASCADE
        cascade: bool,
    },
    /// RENAME CONSTRAINT
    RenameConstraint {
        /// Old name.
        from: String,
        /// New name.
        to: String,
    },
    /// All ALTER COLUMN TYPE actions of the statement. Each new value may use any column of the old row.
    SetTypes {
        /// The relation that represents the old row in the new values.
        rel: RelId,
        /// The columns.
        columns: Vec<NewType>,
        /// The name and rewritten text of each CHECK constraint on these columns.
        checks: Vec<(String, String)>,
        /// The sequences of the affected identity columns, with the new type.
        sequences: Vec<Sequence>,
    },
    /// ALTER COLUMN ADD GENERATED ... AS IDENTITY
    AddIdentity {
        /// Position.
        column: usize,
        /// ALWAYS or BY DEFAULT.
        identity: Identity,
        /// Its sequence.
        sequence: Sequence,
    },
    /// ALTER COLUMN SET GENERATED, SET INCREMENT..., RESTART
    SetIdentity {
        /// Position.
        column: usize,
        /// ALWAYS or BY DEFAULT.
        identity: Identity,
        /// The new definition of its sequence.
        sequence: Sequence,
        /// RESTART
        restart: Option<i64>,
    },
    /// ALTER COLUMN DROP IDENTITY
    DropIdentity {
        /// Position.
        column: usize,
    },
    /// ALTER COLUMN DROP EXPRESSION
    DropExpression {
        /// Position.
        column: usize,
    },
    /// SET (...) or RESET (...), with the complete new list of options.
    SetOptions(Vec<(String, String)>),
    /// ALTER COLUMN SET STATISTICS, STORAGE, COMPRESSION, (...)
    TuneColumn {
        /// Position.
        column: usize,
        /// The column's new catalog-only properties.
        notes: ColumnNotes,
    },
    /// REPLICA IDENTITY
    SetReplicaIdentity(ReplicaIdentity),
    /// SET LOGGED, SET UNLOGGED
    SetLogged(bool),
    /// SET ACCESS METHOD, SET USING: the engine's name.
    SetEngine(String),
    /// ENABLE (true) or DISABLE TRIGGER ALL: switches the enforcement of foreign keys.
    SetReferences(bool),
    /// ENABLE or DISABLE TRIGGER, with the table's complete new list of triggers.
    SetTriggers(Vec<Arc<Trigger>>),
    /// ENABLE (true) or DISABLE ROW LEVEL SECURITY
    EnableRowSecurity(bool),
    /// FORCE (true) or NO FORCE ROW LEVEL SECURITY
    ForceRowSecurity(bool),
}

/// One or all indexes of a table.
#[derive(Clone, Debug)]
pub struct Indexes {
    /// The table.
    pub table: Arc<Table>,
    /// The selected index. `None` means all.
    pub only: Option<Oid>,
}

impl Indexes {
    /// Returns whether `index` is selected.
    pub fn has(&self, index: &Index) -> bool {
        self.only.is_none_or(|only| only == index.oid)
    }
}

impl Ddl {
    /// Returns the statement's name for the error message if it cannot run inside a transaction block.
    pub fn runs_alone(&self) -> Option<&'static str> {
        match self {
            Ddl::CreateIndex { concurrently: true, .. } => Some("CREATE INDEX CONCURRENTLY"),
            Ddl::Drop { concurrently: true, .. } => Some("DROP INDEX CONCURRENTLY"),
            Ddl::Maintained { alone, .. } | Ddl::Reindex { alone, .. } => *alone,
            Ddl::AlterTable { actions, .. }
                if matches!(
                    actions[..],
                    [AlterTable::Partition(PartitionAction::Detach { concurrently: true, .. })]
                ) =>
            {
                Some("ALTER TABLE ... DETACH CONCURRENTLY")
            }
            Ddl::SetTier(new) if !new.is_transactional() => Some("ALTER TABLE SET TIER"),
            _ => None,
        }
    }
}

/// A change to the owner or the grants of a large object.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum LargeObjectChange {
    Owner(Oid),
    Grant(GrantChange),
}
