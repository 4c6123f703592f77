//! The syntax tree of data definition and utility statements.

use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::schema::Deferral;

use super::ast::{Expr, Name, ObjectName, Query, Statement, TypeName};
use super::thing::{CommentOn, Grant, Thing};
use super::token::Pos;
use super::trigger::CreateTrigger;
use crate::utility::{Discard, FetchDirection, TableLock, TransactionModes};

/// A byte range of the statement's text.
pub(crate) type Span = (Pos, Pos);

#[derive(Clone, Debug)]
pub(crate) enum Ddl {
    CreateTable(CreateTable),
    CreateTableAs {
        table: CreateTable,
        columns: Vec<Name>,
        query: Box<Query>,
        with_data: bool,
    },
    /// Without a name it has its owner's.
    CreateSchema {
        name: Option<Name>,
        if_not_exists: bool,
        owner: Option<Name>,
    },
    CreateExtension {
        name: Name,
        if_not_exists: bool,
        schema: Option<Name>,
    },
    DropExtensions {
        names: Vec<Name>,
        if_exists: bool,
        cascade: bool,
    },
    CreateIndex(Box<CreateIndex>),
    CreateStatistics(Box<CreateStatistics>),
    CreateTrigger(Box<CreateTrigger>),
    RenameTrigger {
        name: Name,
        table: ObjectName,
        to: Name,
    },
    AlterStatistics {
        name: ObjectName,
        if_exists: bool,
        action: AlterStatistics,
    },
    CreateSequence {
        name: ObjectName,
        if_not_exists: bool,
        temporary: bool,
        options: Vec<SequenceOption>,
    },
    AlterSequence {
        name: ObjectName,
        if_exists: bool,
        options: Vec<SequenceOption>,
    },
    CreateView(CreateView),
    /// The table's columns come from the query.
    CreateMaterialized {
        table: CreateTable,
        columns: Vec<Name>,
        query: Box<Query>,
        text: Span,
        with_data: bool,
    },
    Refresh {
        name: ObjectName,
        concurrently: bool,
        with_data: bool,
    },
    AlterTable {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        actions: Vec<AlterAction>,
    },
    Rename {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        to: Name,
    },
    SetSchema {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        to: Name,
    },
    Drop {
        kind: ObjectKind,
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
        concurrently: bool,
    },
    AlterIndex {
        name: ObjectName,
        if_exists: bool,
        action: AlterIndex,
    },
    Reindex(Reindex),
    Cluster {
        table: Option<ObjectName>,
        index: Option<Name>,
    },
    Truncate {
        tables: Vec<ObjectName>,
        restart_identity: bool,
        cascade: bool,
    },
    /// DROP of kinds that are no relations.
    DropThings {
        things: Vec<Thing>,
        if_exists: bool,
        cascade: bool,
        tag: &'static str,
    },
    Comment {
        on: CommentOn,
        text: Option<Box<str>>,
    },
    CreateRoutine(Box<super::routine::CreateRoutine>),
    AlterRoutine {
        kind: &'static str,
        name: ObjectName,
        args: Option<Vec<TypeName>>,
        action: super::routine::AlterRoutine,
    },
    /// GRANT, REVOKE, ALTER DEFAULT PRIVILEGES
    Grant(Box<Grant>),
    /// `ALTER LARGE OBJECT n OWNER TO r`
    LargeObjectOwner(i64, Name),
    Type(super::user_types::TypeStatement),
    Collation(super::collation::CollationStatement),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObjectKind {
    Table,
    Index,
    Sequence,
    View,
    Materialized,
    Schema,
}

/// How long a new object lives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Persistence {
    #[default]
    Permanent,
    Unlogged,
    Temporary,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateView {
    pub(crate) name: ObjectName,
    pub(crate) columns: Vec<Name>,
    pub(crate) or_replace: bool,
    pub(crate) temporary: bool,
    pub(crate) options: Vec<(Name, Option<String>)>,
    pub(crate) query: Box<Query>,
    /// Where the query stands, to be kept as it was written.
    pub(crate) text: Span,
    /// WITH [CASCADED | LOCAL] CHECK OPTION
    pub(crate) check: Option<&'static str>,
    /// CREATE RECURSIVE VIEW: the query may read the view.
    pub(crate) recursive: bool,
}

/// `LIKE table [INCLUDING ...]`
#[derive(Clone, Debug)]
pub(crate) struct Like {
    pub(crate) source: ObjectName,
    /// How many of the written columns stand before it.
    pub(crate) at: usize,
    pub(crate) include: Include,
}

/// What LIKE takes besides names, types and NOT NULL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Include {
    pub(crate) defaults: bool,
    pub(crate) generated: bool,
    pub(crate) identity: bool,
    pub(crate) constraints: bool,
    pub(crate) indexes: bool,
    pub(crate) comments: bool,
    pub(crate) compression: bool,
    pub(crate) statistics: bool,
    pub(crate) storage: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateTable {
    pub(crate) name: ObjectName,
    pub(crate) if_not_exists: bool,
    pub(crate) columns: Vec<ColumnDefinition>,
    pub(crate) constraints: Vec<Constraint>,
    pub(crate) engine: Option<Name>,
    pub(crate) distribution: Option<Distribution>,
    pub(crate) tier: Option<Name>,
    pub(crate) options: Vec<(Name, Option<String>)>,
    pub(crate) persistence: Persistence,
    pub(crate) on_commit: Option<cairn_sql_catalog::schema::OnCommit>,
    pub(crate) likes: Vec<Like>,
}

impl CreateTable {
    /// A table of this name, without anything.
    pub(crate) fn new(name: ObjectName, persistence: Persistence) -> Self {
        Self {
            name,
            if_not_exists: false,
            columns: Vec::new(),
            constraints: Vec::new(),
            engine: None,
            distribution: None,
            tier: None,
            options: Vec::new(),
            persistence,
            on_commit: None,
            likes: Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Distribution {
    By(Vec<Name>),
    ByPrimaryKey,
    Globally,
}

#[derive(Clone, Debug)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: Name,
    pub(crate) ty: TypeName,
    /// With the place of COLLATE.
    pub(crate) collation: Option<(ObjectName, Pos)>,
    /// STORAGE, COMPRESSION
    pub(crate) tuning: Vec<Tuning>,
    pub(crate) constraints: Vec<Constraint>,
}

/// What is said of a column that changes nothing here.
#[derive(Clone, Debug)]
pub(crate) enum Tuning {
    Statistics(i64),
    Storage(Name),
    Compression(Name),
    Set(Vec<(Name, Option<String>)>),
    Reset(Vec<Name>),
}

/// What follows REPLICA IDENTITY.
#[derive(Clone, Debug)]
pub(crate) enum ReplicaIdentity {
    Default,
    Full,
    Nothing,
    Index(Name),
}

/// `CREATE STATISTICS name (kinds) ON columns FROM tables`
#[derive(Clone, Debug)]
pub(crate) struct CreateStatistics {
    pub(crate) name: ObjectName,
    pub(crate) if_not_exists: bool,
    pub(crate) kinds: Vec<Name>,
    pub(crate) items: Vec<Expr>,
    pub(crate) tables: Vec<ObjectName>,
}

#[derive(Clone, Debug)]
pub(crate) enum AlterStatistics {
    Rename(Name),
    Owner(Name),
    Schema(Name),
    Target(i64),
}

#[derive(Clone, Debug)]
pub(crate) struct Constraint {
    pub(crate) name: Option<Name>,
    pub(crate) kind: ConstraintKind,
    pub(crate) pos: Pos,
    pub(crate) attributes: Attributes,
    pub(crate) options: KeyOptions,
}

/// What may stand behind any constraint.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attributes {
    pub(crate) deferral: Deferral,
    pub(crate) not_valid: bool,
    pub(crate) no_inherit: bool,
}

/// What a key or an index has beside its columns.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyOptions {
    pub(crate) include: Vec<IndexItem>,
    pub(crate) nulls_equal: bool,
    pub(crate) storage: Vec<(Name, Option<String>)>,
    pub(crate) tablespace: Option<Name>,
    /// ADD CONSTRAINT ... USING INDEX name
    pub(crate) index: Option<Name>,
}

#[derive(Clone, Debug)]
pub(crate) enum ConstraintKind {
    NotNull,
    Null,
    Default(Expr),
    Check(Expr),
    /// Columns; empty in a column definition.
    PrimaryKey(Vec<Name>),
    Unique(Vec<Name>),
    Exclude(Box<Exclude>),
    Foreign(Foreign),
    Identity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// GENERATED ALWAYS AS (...) STORED
    Generated(Expr),
}

/// `EXCLUDE [USING method] (item WITH operator, ...) [WHERE (predicate)]`
#[derive(Clone, Debug)]
pub(crate) struct Exclude {
    pub(crate) method: Option<Name>,
    pub(crate) items: Vec<(IndexItem, super::ast::OperatorName)>,
    pub(crate) predicate: Option<Expr>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Foreign {
    pub(crate) columns: Vec<Name>,
    pub(crate) target: ObjectName,
    pub(crate) target_columns: Vec<Name>,
    pub(crate) on_delete: cairn_sql_catalog::schema::ForeignAction,
    pub(crate) on_update: cairn_sql_catalog::schema::ForeignAction,
    /// ON DELETE SET NULL | SET DEFAULT (columns)
    pub(crate) set_on_delete: Vec<Name>,
    pub(crate) match_full: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct CreateIndex {
    pub(crate) name: Option<Name>,
    pub(crate) if_not_exists: bool,
    pub(crate) unique: bool,
    pub(crate) concurrently: bool,
    pub(crate) table: ObjectName,
    pub(crate) method: Option<Name>,
    pub(crate) columns: Vec<IndexItem>,
    pub(crate) options: KeyOptions,
    pub(crate) predicate: Option<Expr>,
}

/// One column or expression of an index.
#[derive(Clone, Debug)]
pub(crate) struct IndexItem {
    pub(crate) expr: Expr,
    /// The operator class.
    pub(crate) class: Option<ObjectName>,
    /// ASC or DESC, if it was said.
    pub(crate) descending: Option<bool>,
    /// NULLS FIRST or LAST, if it was said.
    pub(crate) nulls_first: Option<bool>,
}

/// ALTER INDEX, besides RENAME.
#[derive(Clone, Debug)]
pub(crate) enum AlterIndex {
    /// SET (...)
    Set(Vec<(Name, Option<String>)>),
    /// RESET (...)
    Reset(Vec<(Name, Option<String>)>),
    /// SET TABLESPACE
    Tablespace(Name),
}

/// REINDEX
#[derive(Clone, Debug)]
pub(crate) struct Reindex {
    pub(crate) what: ReindexWhat,
    pub(crate) name: ObjectName,
    pub(crate) concurrently: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReindexWhat {
    Index,
    Table,
    Schema,
    Database,
    System,
}

#[derive(Clone, Debug)]
pub(crate) enum SequenceOption {
    As(TypeName),
    Increment(i64, Pos),
    /// `None`: NO MINVALUE
    Min(Option<i64>, Pos),
    Max(Option<i64>, Pos),
    Start(i64, Pos),
    Restart(Option<i64>, Pos),
    Cache(i64, Pos),
    Cycle(bool, Pos),
    /// `None`: NONE
    OwnedBy(Option<ObjectName>, Pos),
    /// SEQUENCE NAME, of an identity column.
    Name(ObjectName, Pos),
}

#[derive(Clone, Debug)]
pub(crate) enum AlterAction {
    AddColumn {
        column: ColumnDefinition,
        if_not_exists: bool,
    },
    DropColumn {
        name: Name,
        if_exists: bool,
        cascade: bool,
    },
    RenameColumn {
        from: Name,
        to: Name,
    },
    SetDefault {
        column: Name,
        default: Option<Expr>,
    },
    SetNotNull {
        column: Name,
        not_null: bool,
    },
    AddConstraint(Constraint),
    DropConstraint {
        name: Name,
        if_exists: bool,
        cascade: bool,
    },
    RenameConstraint {
        from: Name,
        to: Name,
    },
    SetType {
        column: Name,
        ty: TypeName,
        collation: Option<ObjectName>,
        using: Option<Expr>,
    },
    AddIdentity {
        column: Name,
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// `always`: SET GENERATED
    SetIdentity {
        column: Name,
        always: Option<bool>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        column: Name,
        if_exists: bool,
    },
    DropExpression {
        column: Name,
        if_exists: bool,
    },
    Owner(Name),
    SetOptions(Vec<(Name, Option<String>)>),
    ResetOptions(Vec<Name>),
    SetLogged(bool),
    /// SET ACCESS METHOD, SET USING
    SetEngine(Name),
    SetTier {
        tier: Name,
        distribution: Option<Distribution>,
    },
    /// `ENABLE TRIGGER t`: `pg_trigger.tgenabled` from now on, of which triggers.
    SetTrigger(char, TriggerName),
    ReplicaIdentity(ReplicaIdentity),
    /// ALTER COLUMN SET STATISTICS, STORAGE, COMPRESSION, (...)
    TuneColumn(Name, Tuning),
    /// SET WITHOUT CLUSTER and others that say what is so.
    Nothing,
    AlterConstraint {
        name: Name,
        deferral: Deferral,
    },
    ValidateConstraint {
        name: Name,
    },
    /// CLUSTER ON name; `None`: SET WITHOUT CLUSTER
    ClusterOn(Option<Name>),
}

/// Statements for the session.
#[derive(Clone, Debug)]
pub(crate) enum Utility {
    /// Those that name nothing: bound already.
    Plain(crate::utility::Utility),
    Prepare {
        name: Name,
        types: Vec<TypeName>,
        text: Span,
    },
    Execute {
        name: Name,
        args: Vec<Expr>,
    },
    Copy(Box<Copy>),
    Explain {
        analyze: bool,
        verbose: bool,
        format: crate::utility::ExplainFormat,
        costs: bool,
        statement: Box<Statement>,
    },
    Vacuum {
        tables: Vec<(ObjectName, Vec<Name>)>,
        vacuum: bool,
    },
    LockTable {
        tables: Vec<ObjectName>,
        mode: TableLock,
        /// One of these is needed.
        wanted: Privileges,
        nowait: bool,
    },
    Declare {
        name: Name,
        query: Box<Query>,
        hold: bool,
        scroll: Option<bool>,
        binary: bool,
    },
    DeclareChanges {
        name: Name,
        table: ObjectName,
    },
    Fetch {
        name: Name,
        direction: FetchDirection,
        is_move: bool,
    },
    Close(Option<Name>),
    Savepoint(Name),
    RollbackTo(Name),
    Release(Name),
    Deallocate(Option<Name>),
    Discard(Discard),
    Begin {
        modes: TransactionModes,
        start: bool,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Copy {
    pub(crate) table: Option<ObjectName>,
    pub(crate) columns: Vec<Name>,
    pub(crate) query: Option<Box<Query>>,
    pub(crate) from: bool,
    /// The server's; `None`: the client has the data.
    pub(crate) file: Option<Box<str>>,
    pub(crate) options: Vec<CopyOption>,
    /// WHERE
    pub(crate) filter: Option<Expr>,
}

/// One COPY option, both syntaxes: name in lower case, value, column list, position.
#[derive(Clone, Debug)]
pub(crate) struct CopyOption {
    pub(crate) name: Box<str>,
    pub(crate) value: Option<String>,
    /// Column list; `None` with `star`: all columns.
    pub(crate) columns: Vec<Name>,
    pub(crate) star: bool,
    pub(crate) pos: Pos,
}

/// Which triggers ENABLE TRIGGER and DISABLE TRIGGER are about.
#[derive(Clone, Debug)]
pub(crate) enum TriggerName {
    /// `ALL`: also those of foreign keys.
    All,
    /// `USER`
    Users,
    One(Name),
}
