//! The syntax tree of CQL statements. Unquoted names are in lower case.

use std::collections::BTreeMap;

use crate::types::Type;

/// A statement, with the optional name of each bind marker.
#[derive(Clone, Debug)]
pub struct Parsed {
    pub statement: Statement,
    pub markers: Vec<Option<String>>,
}

#[derive(Clone, Debug)]
pub enum Statement {
    Select(Box<Select>),
    /// One write, or the writes of a batch.
    Write {
        writes: Vec<Write>,
        batch: Option<BatchKind>,
    },
    Command(Box<Command>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchKind {
    Logged,
    Unlogged,
    Counter,
}

/// A statement without bind markers.
#[derive(Clone, Debug)]
pub enum Command {
    Use(String),
    Truncate(Name),
    /// `is_conditional` means `IF EXISTS` or `IF NOT EXISTS`.
    Ddl {
        ddl: Ddl,
        is_conditional: bool,
    },
    Role {
        command: RoleCommand,
        is_conditional: bool,
    },
    Describe(Describe),
}

#[derive(Clone, Debug)]
pub struct Name {
    pub keyspace: Option<String>,
    pub name: String,
}

#[derive(Clone, Debug)]
pub enum TypeName {
    Native(Type),
    List(Box<TypeName>),
    Set(Box<TypeName>),
    Map(Box<TypeName>, Box<TypeName>),
    Tuple(Vec<TypeName>),
    User(Name),
    Frozen(Box<TypeName>),
}

impl TypeName {
    /// Returns whether the elements or fields of such a column are written separately.
    pub fn is_multi_cell(&self) -> bool {
        matches!(self, Self::List(_) | Self::Set(_) | Self::Map(..) | Self::User(_))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Literal {
    String,
    Integer,
    Float,
    Boolean,
    Uuid,
    Hex,
    Duration,
}

/// A term or a selector.
#[derive(Clone, Debug)]
pub enum Expr {
    Null,
    Literal(Literal, String),
    Marker(usize),
    Column(String),
    List(Vec<Expr>),
    /// Also the empty map.
    Set(Vec<Expr>),
    /// A map or, if the keys are names, a value of a user-defined type.
    Map(Vec<(Expr, Expr)>),
    /// Also a single expression in parentheses.
    Tuple(Vec<Expr>),
    /// `count(*)` has no arguments.
    Call(String, Vec<Expr>),
    TypeHint(TypeName, Box<Expr>),
    Cast(Box<Expr>, Type),
    Field(Box<Expr>, String),
    Element(Box<Expr>, Box<Expr>),
    Arithmetic(Box<Expr>, char, Box<Expr>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    /// The right operand is a list.
    In,
    Contains,
    ContainsKey,
}

/// A part of `WHERE` or `IF`.
#[derive(Clone, Debug)]
pub struct Relation {
    pub left: Expr,
    pub operator: Operator,
    pub right: Expr,
}

#[derive(Clone, Debug)]
pub struct Select {
    pub is_json: bool,
    pub is_distinct: bool,
    /// Each with its alias. Empty for `*`.
    pub selectors: Vec<(Expr, Option<String>)>,
    pub table: Name,
    pub relations: Vec<Relation>,
    pub group_by: Vec<String>,
    /// Each column, and whether it descends.
    pub order_by: Vec<(String, bool)>,
    pub partition_limit: Option<Expr>,
    pub limit: Option<Expr>,
    pub allows_filtering: bool,
}

#[derive(Clone, Debug)]
pub struct Write {
    pub table: Name,
    pub action: Action,
    pub using: Using,
    pub relations: Vec<Relation>,
    pub condition: Option<Condition>,
}

#[derive(Clone, Debug, Default)]
pub struct Using {
    pub ttl: Option<Expr>,
    /// The statement's own, or that of its batch.
    pub timestamp: Option<Expr>,
}

#[derive(Clone, Debug)]
pub enum Action {
    Insert(Vec<String>, Vec<Expr>),
    InsertJson {
        document: Expr,
        defaults_to_unset: bool,
    },
    /// Targets and their values.
    Update(Vec<(Expr, Expr)>),
    /// No targets means whole rows.
    Delete(Vec<Expr>),
}

#[derive(Clone, Debug)]
pub enum Condition {
    Exists(bool),
    Columns(Vec<Relation>),
}

/// The options after `WITH`. Each value is a string or an object of strings.
pub type Options = BTreeMap<String, serde_json::Value>;

#[derive(Clone, Debug)]
pub enum Ddl {
    CreateKeyspace(String, Options),
    AlterKeyspace(String, Options),
    DropKeyspace(String),
    CreateTable(Name, TableDeclaration),
    AlterTable(Name, Alteration),
    DropTable(Name),
    CreateType(Name, Vec<ColumnDeclaration>),
    AlterType(Name, Alteration),
    DropType(Name),
    /// `part` is `keys`, `values`, `entries` or `full`.
    CreateIndex {
        name: Option<String>,
        table: Name,
        column: String,
        part: Option<String>,
    },
    DropIndex(Name),
}

#[derive(Clone, Debug, Default)]
pub struct TableDeclaration {
    pub columns: Vec<ColumnDeclaration>,
    pub partition_key: Vec<String>,
    pub clustering_key: Vec<String>,
    pub clustering_order: Vec<(String, bool)>,
    pub options: Options,
}

#[derive(Clone, Debug)]
pub struct ColumnDeclaration {
    pub name: String,
    pub ty: TypeName,
    pub is_static: bool,
}

#[derive(Clone, Debug)]
pub enum Alteration {
    Add(Vec<ColumnDeclaration>),
    Drop(Vec<String>),
    Rename(Vec<(String, String)>),
    Options(Options),
}

#[derive(Clone, Debug)]
pub enum RoleCommand {
    Create(String, RoleOptions),
    Alter(String, RoleOptions),
    Drop(String),
    Membership { is_grant: bool, role: String, member: String },
    Privilege { is_grant: bool, permission: String, resource: Resource, role: String },
    List { of: Option<String>, only_users: bool },
}

#[derive(Clone, Debug, Default)]
pub struct RoleOptions {
    pub password: Option<String>,
    pub can_log_in: Option<bool>,
    pub is_superuser: Option<bool>,
}

#[derive(Clone, Debug)]
pub enum Resource {
    AllKeyspaces,
    Keyspace(String),
    Table(Name),
}

#[derive(Clone, Debug)]
pub enum Describe {
    Cluster,
    Schema {
        includes_system: bool,
    },
    /// The names of all objects of a kind, such as `table`.
    Names(&'static str),
    Keyspace {
        name: Option<String>,
        includes_contents: bool,
    },
    /// One object, of any kind if none is given.
    Object(Option<&'static str>, Name),
}
