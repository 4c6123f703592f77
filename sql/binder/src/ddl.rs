//! Bound data definition statements: names checked as far as a statement can be checked before it runs.

use std::sync::Arc;

use cairn_sql_catalog::collation::Collation;
use cairn_sql_catalog::comment::Subject;
use cairn_sql_catalog::notes::{ColumnNotes, ReplicaIdentity, Statistics};
use cairn_sql_catalog::rights::{Kind, Privileges};
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{
    Check, Deferral, Distribution, ForeignAction, Identity, Index, Oid, Sequence, Table, TableKind, View,
};
use cairn_sql_catalog::spread::Spread;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_types::user::UserType;
use cairn_sql_types::{Type, TypeId};

use crate::tree::{Expr, Query, RelId};

/// One data definition statement.
#[derive(Clone, Debug)]
pub enum Ddl {
    /// CREATE TABLE
    CreateTable(CreateTable),
    /// CREATE TABLE AS, SELECT INTO, CREATE MATERIALIZED VIEW
    CreateTableAs {
        /// The table, columns taken from the query.
        table: CreateTable,
        /// Where the rows come from; `None`: WITH NO DATA.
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
        /// Where it is put.
        schema: Oid,
    },
    /// DROP EXTENSION
    DropExtensions {
        /// Those that exist.
        extensions: Vec<Oid>,
        /// CASCADE
        cascade: bool,
    },
    /// CREATE \[UNIQUE\] INDEX
    CreateIndex {
        /// The table.
        table: Arc<Table>,
        /// Its definition, the name made up by PostgreSQL's rule when absent; `oid` and `space` are not yet chosen.
        index: Index,
        /// The relation exists and IF NOT EXISTS was given: only a notice.
        exists: bool,
        /// CONCURRENTLY
        concurrently: bool,
    },
    /// ALTER INDEX SET, RESET: its storage parameters from now on.
    SetIndexOptions {
        /// The table.
        table: Arc<Table>,
        /// The index.
        index: Oid,
        /// All of its parameters.
        options: Vec<(String, String)>,
    },
    /// REINDEX
    Reindex {
        /// What is made anew, table by table. None of them lacks an index.
        tables: Vec<Indexes>,
        /// How messages call it, where it can't run inside a transaction block.
        alone: Option<&'static str>,
    },
    /// CLUSTER without an index, and the like: all is in order already, so only names are checked.
    Maintained {
        /// The command tag.
        tag: &'static str,
        /// How messages call it, where it can't run inside a transaction block.
        alone: Option<&'static str>,
    },
    /// CLUSTER table USING index: remembered and shown.
    Cluster {
        /// The table.
        table: Arc<Table>,
        /// The index, or the primary key's.
        index: Oid,
    },
    /// CREATE, ALTER, DROP TRIGGER
    Triggers {
        /// What changes, in this order.
        changes: Vec<TriggerChange>,
        /// The command tag.
        tag: &'static str,
    },
    /// CREATE, ALTER, DROP STATISTICS
    Statistics {
        /// What changes, in this order.
        changes: Vec<StatisticsChange>,
        /// The command tag.
        tag: &'static str,
    },
    /// CREATE SEQUENCE
    CreateSequence {
        /// Its definition; `oid` is not yet chosen.
        sequence: Sequence,
        /// The relation exists and IF NOT EXISTS was given: only a notice.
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
        /// Its definition; `oid` is not yet chosen.
        view: View,
        /// The view that is replaced.
        replaces: Option<Oid>,
    },
    /// REFRESH MATERIALIZED VIEW
    Refresh {
        /// The materialized view.
        table: Arc<Table>,
        /// Its query; `None`: WITH NO DATA.
        query: Option<Box<Query>>,
    },
    /// ALTER TABLE: actions in order, all or none.
    AlterTable {
        /// The table.
        table: Arc<Table>,
        /// What to do.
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
        /// Where it goes.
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
        /// The catalog of PostgreSQL that has the object.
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
    /// ALTER TABLE/INDEX/SEQUENCE/VIEW ... RENAME TO
    Rename {
        /// The relation.
        relation: Oid,
        /// New name.
        name: String,
        /// The command tag: what the statement called it.
        tag: &'static str,
    },
    /// DROP TABLE / INDEX / SEQUENCE / VIEW
    Drop {
        /// What the statement said: table, index, sequence or view.
        kind: DropKind,
        /// The relations that exist.
        relations: Vec<Oid>,
        /// Names that do not exist (IF EXISTS was given): one notice each.
        missing: Vec<String>,
        /// CASCADE
        cascade: bool,
        /// CONCURRENTLY
        concurrently: bool,
    },
    /// GRANT, REVOKE, ALTER ... OWNER TO of large objects: they must exist.
    LargeObjects {
        /// Their numbers.
        objects: Vec<Oid>,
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
    /// COMMENT ON
    Comment {
        /// What it is about.
        subject: Subject,
        /// Without a text the comment goes.
        text: Option<String>,
    },
    /// Names have been checked, and there is nothing to do: `GRANT` of what everybody has, `DROP ... IF EXISTS` of what does not exist.
    Accepted {
        /// The command tag.
        tag: &'static str,
    },
    /// `ALTER TABLE IF EXISTS missing` and the like: a notice, nothing else.
    Nothing {
        /// The notice.
        notice: cairn_sql_parser::Notice,
        /// The command tag.
        tag: &'static str,
    },
}

/// What becomes of functions.
#[derive(Clone, Debug)]
pub enum RoutineDdl {
    /// A new one (its number is 0), or one as it is from now on.
    Put {
        /// The function.
        routine: Arc<Routine>,
        /// The command tag.
        tag: &'static str,
    },
    /// DROP FUNCTION
    Drop {
        /// Which.
        routines: Vec<Oid>,
        /// CASCADE
        cascade: bool,
        /// The command tag.
        tag: &'static str,
    },
}

/// What is granted or revoked.
#[derive(Clone, Debug)]
pub struct GrantChange {
    /// REVOKE
    pub revoke: bool,
    /// WITH GRANT OPTION; GRANT OPTION FOR
    pub option: bool,
    /// CASCADE
    pub cascade: bool,
    /// What the statement calls the objects.
    pub kind: Kind,
    /// The privileges.
    pub privileges: Privileges,
    /// ALL PRIVILEGES: those that each object has.
    pub all: bool,
    /// What they are on.
    pub objects: Vec<Granted>,
    /// ALTER DEFAULT PRIVILEGES instead: whose new objects, in which schemas (0: any).
    pub defaults_of: Option<Vec<(Oid, Oid)>>,
    /// To or from whom; 0: everybody.
    pub grantees: Vec<Oid>,
    /// The command tag.
    pub tag: &'static str,
}

/// An object that privileges are on.
#[derive(Clone, Debug)]
pub struct Granted {
    /// Its kind.
    pub kind: Kind,
    /// Its number.
    pub object: Oid,
    /// What messages call it.
    pub word: &'static str,
    /// Its name.
    pub name: String,
}

/// What becomes of users' types. Identities that are not chosen yet are 0.
#[derive(Clone, Debug)]
pub enum TypeDdl {
    /// CREATE TYPE, CREATE DOMAIN
    Create(UserType),
    /// ALTER TYPE, ALTER DOMAIN: what the type is from now on.
    Alter {
        /// The new definition.
        ty: UserType,
        /// A domain forbids more than before: values in tables must be looked at.
        stricter: bool,
        /// The tag's word: a domain may be altered as a type.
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
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            TypeDdl::Create(ty) if ty.domain().is_some() => "CREATE DOMAIN",
            TypeDdl::Create(_) => "CREATE TYPE",
            TypeDdl::Alter { domain: true, .. } => "ALTER DOMAIN",
            TypeDdl::Alter { .. } => "ALTER TYPE",
            TypeDdl::Drop { domain: true, .. } => "DROP DOMAIN",
            TypeDdl::Drop { .. } => "DROP TYPE",
        }
    }
}

/// What becomes of a collation.
#[derive(Clone, Debug)]
pub enum CollationDdl {
    /// It is like this from now on; a new one has no identity yet.
    Put {
        /// The definition.
        collation: Collation,
        /// The command tag.
        tag: &'static str,
    },
    /// DROP COLLATION
    Drop {
        /// Those that exist.
        collations: Vec<Oid>,
        /// CASCADE
        cascade: bool,
    },
}

/// What DROP was told to drop.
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
    /// The relation exists and IF NOT EXISTS was given: only a notice.
    pub exists: bool,
    /// Columns in order.
    pub columns: Vec<NewColumn>,
    /// PRIMARY KEY: constraint name and columns.
    pub primary_key: Option<(String, Vec<usize>)>,
    /// UNIQUE constraints, and a PRIMARY KEY that cannot order the rows ([`Index::primary`]); `oid`, `space` and `constraint`
    /// are not yet chosen.
    pub uniques: Vec<Index>,
    /// CHECK constraints; `oid` is not yet chosen.
    pub checks: Vec<Check>,
    /// Foreign keys.
    pub foreign_keys: Vec<NewForeignKey>,
    /// USING, or `default_table_access_method`.
    pub engine: String,
    /// DISTRIBUTED BY / GLOBALLY, or by the primary key.
    pub distribution: Distribution,
    /// IN TIER
    pub tier: Option<String>,
    /// The other clusters that will have its rows.
    pub clusters: Vec<Arc<str>>,
    /// Which of them will have which.
    pub spread: Option<Spread>,
    /// WITH (...)
    pub options: Vec<(String, String)>,
    /// Plain, temporary, ...
    pub kind: TableKind,
    /// Indexes copied by LIKE, with their new names.
    pub indexes: Vec<(String, Arc<Index>)>,
    /// Comments copied by LIKE.
    pub comments: Vec<(TablePart, String)>,
    /// Statistics copied by LIKE; their numbers are not yet chosen.
    pub statistics: Vec<Statistics>,
}

/// A part of a table that does not exist yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TablePart {
    /// By its position.
    Column(usize),
    /// By its name.
    Index(String),
    /// By its name.
    Constraint(String),
}

/// A change of one trigger.
#[derive(Clone, Debug)]
pub struct TriggerChange {
    /// Its table.
    pub table: Arc<Table>,
    /// The trigger that goes or changes.
    pub before: Option<Oid>,
    /// The trigger as it shall be; the number of a new one is not yet chosen.
    pub after: Option<Trigger>,
}

/// A change of one object of CREATE STATISTICS.
#[derive(Clone, Debug)]
pub struct StatisticsChange {
    /// The table that it is about.
    pub table: Arc<Table>,
    /// The object that goes or changes.
    pub before: Option<Oid>,
    /// The object as it shall be; the number of a new one is not yet chosen.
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
    /// The table's columns in `default_expr` are those of this relation.
    pub rel: Option<RelId>,
    /// What changes nothing here.
    pub notes: ColumnNotes,
}

/// A new type for a column.
#[derive(Clone, Debug)]
pub struct NewType {
    /// Position.
    pub column: usize,
    /// The type.
    pub ty: Type,
    /// The new value, over the row as it was.
    pub value: Expr,
    /// What is stored stays valid as it is.
    pub keeps: bool,
    /// What is said of the column from now on.
    pub notes: ColumnNotes,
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
    /// When it is checked.
    pub deferral: Deferral,
    /// NOT VALID
    pub not_valid: bool,
}

/// ALTER TABLE SET TIER
#[derive(Clone, Debug)]
pub struct SetTier {
    /// The table as it is.
    pub table: Arc<Table>,
    /// Where it goes.
    pub tier: String,
    /// The other clusters that will have its rows; none: they will be here.
    pub clusters: Vec<Arc<str>>,
    /// What decides which of them has a row.
    pub distribution: Distribution,
    /// Which of them will have which.
    pub spread: Option<Spread>,
}

/// One action of ALTER TABLE.
#[derive(Clone, Debug)]
pub enum AlterTable {
    /// OWNER TO
    Owner(Oid),
    /// ADD COLUMN; `check`s are separate actions.
    AddColumn {
        /// The column.
        column: NewColumn,
        /// It exists and IF NOT EXISTS was given: only a notice.
        exists: bool,
    },
    /// DROP COLUMN
    DropColumn {
        /// Position; `None`: missing and IF EXISTS was given.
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
    /// From now on the rows are spread by the primary key, which has just come: the session's `default_table_access_method` says so.
    SpreadByKey,
    /// ADD UNIQUE, and a PRIMARY KEY that cannot order the rows: see [`CreateTable::uniques`].
    AddUnique(Index),
    /// ADD UNIQUE or PRIMARY KEY USING INDEX: the index stays and gets the constraint's name.
    AddKeyUsing {
        /// The index.
        index: Oid,
        /// Constraint name.
        name: String,
        /// PRIMARY KEY
        primary: bool,
        /// When it is checked.
        deferral: Deferral,
    },
    /// ADD CHECK; `oid` is not yet chosen.
    AddCheck(Check),
    /// ALTER CONSTRAINT of a foreign key.
    AlterConstraint {
        /// Constraint name.
        name: String,
        /// When it is checked from now on.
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
    /// ALTER COLUMN TYPE, of all columns at once: each new value may use the old ones of all.
    SetTypes {
        /// The row as it was, in the new values.
        rel: RelId,
        /// The columns.
        columns: Vec<NewType>,
        /// CHECK constraints over them, written anew: name, text.
        checks: Vec<(String, String)>,
        /// Sequences of identity columns among them, with the new type.
        sequences: Vec<Sequence>,
    },
    /// ALTER COLUMN ADD GENERATED ... AS IDENTITY
    AddIdentity {
        /// Position.
        column: usize,
        /// Which kind.
        identity: Identity,
        /// Its sequence.
        sequence: Sequence,
    },
    /// ALTER COLUMN SET GENERATED, SET INCREMENT..., RESTART
    SetIdentity {
        /// Position.
        column: usize,
        /// Which kind.
        identity: Identity,
        /// Its sequence as it shall be.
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
    /// SET (...), RESET (...): all options as they shall be.
    SetOptions(Vec<(String, String)>),
    /// ALTER COLUMN SET STATISTICS, STORAGE, COMPRESSION, (...)
    TuneColumn {
        /// Position.
        column: usize,
        /// All that is said of it from now on.
        notes: ColumnNotes,
    },
    /// REPLICA IDENTITY
    SetReplicaIdentity(ReplicaIdentity),
    /// SET LOGGED, SET UNLOGGED
    SetLogged(bool),
    /// SET ACCESS METHOD, SET USING: the engine's name.
    SetEngine(String),
    /// ENABLE TRIGGER ALL (true), DISABLE TRIGGER ALL: those of foreign keys.
    SetReferences(bool),
    /// ENABLE and DISABLE TRIGGER: the table's triggers as they shall be.
    SetTriggers(Vec<Arc<Trigger>>),
}

/// Indexes of one table.
#[derive(Clone, Debug)]
pub struct Indexes {
    /// The table.
    pub table: Arc<Table>,
    /// This one; `None`: all.
    pub only: Option<Oid>,
}

impl Indexes {
    /// Is this index of the table among them?
    pub fn has(&self, index: &Index) -> bool {
        self.only.is_none_or(|only| only == index.oid)
    }
}

impl Ddl {
    /// How messages call it, if it can't run inside a transaction block.
    pub fn runs_alone(&self) -> Option<&'static str> {
        match self {
            Ddl::CreateIndex { concurrently: true, .. } => Some("CREATE INDEX CONCURRENTLY"),
            Ddl::Drop { concurrently: true, .. } => Some("DROP INDEX CONCURRENTLY"),
            Ddl::Maintained { alone, .. } | Ddl::Reindex { alone, .. } => *alone,
            Ddl::SetTier(_) => Some("ALTER TABLE SET TIER"),
            _ => None,
        }
    }
}
