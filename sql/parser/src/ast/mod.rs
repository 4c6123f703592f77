//! The syntax tree of queries and DML: what was written, nothing resolved. Every node knows the byte offset that
//! PostgreSQL would report for it.

#![allow(missing_docs, reason = "most fields and variants are named after the SQL clause that they hold")]

pub mod collation;
pub mod ddl;
pub mod object;
pub mod routine;
pub mod tables;
pub mod trigger;
pub mod user_types;
pub mod walk;

use self::ddl::Ddl;
use crate::lexer::token::Pos;

/// An identifier: folded unless quoted, cut to 63 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub text: Box<str>,
    pub pos: Pos,
}

/// A dotted name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectName {
    pub parts: Vec<Name>,
}

impl ObjectName {
    #[inline]
    pub fn pos(&self) -> Pos {
        self.parts.first().map_or(0, |name| name.pos)
    }

    /// The last part.
    #[inline]
    pub fn last(&self) -> &str {
        self.parts.last().map_or("", |name| &name.text)
    }

    /// As written, without quotes: `schema.table`.
    pub fn display(&self) -> String {
        display(&self.parts)
    }
}

/// `a.b.c`
pub fn display(parts: &[Name]) -> String {
    parts.iter().map(|part| &*part.text).collect::<Vec<_>>().join(".")
}

/// An expression and where PostgreSQL says it is.
#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: ExprKind,
    pub pos: Pos,
}

/// An operator as written.
#[derive(Clone, Debug)]
pub struct OperatorName {
    /// Only from `OPERATOR(schema.op)`.
    pub schema: Option<Name>,
    pub symbol: Box<str>,
    pub pos: Pos,
}

/// A type as written.
#[derive(Clone, Debug)]
pub struct TypeName {
    /// The parser has already turned SQL's spellings into names of `pg_catalog`; those have `system` set.
    pub name: ObjectName,
    pub system: bool,
    pub modifiers: Vec<Expr>,
    /// Field mask of `interval year to month`, as PostgreSQL's typmod range; `None` where absent.
    pub interval_fields: Option<i32>,
    /// Array dimensions.
    pub dimensions: usize,
    pub setof: bool,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub enum ExprKind {
    Null,
    Bool(bool),
    Integer(Box<str>),
    Decimal(Box<str>),
    Text(Box<str>),
    /// `B'..'` or `X'..'`, the letter in front
    Bits(Box<str>),
    Param(u32),
    /// `a`, `t.a`, `s.t.a`, `db.s.t.a`
    Column(Vec<Name>),
    /// `*`, `t.*`
    Star(Vec<Name>),
    /// `(expr).field`; `None`: `(expr).*`
    Field(Box<Expr>, Option<Name>),
    Subscript(Box<Expr>, Vec<Subscript>),
    Prefix(OperatorName, Box<Expr>),
    Binary(OperatorName, Box<Expr>, Box<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    IsNull {
        arg: Box<Expr>,
        negated: bool,
    },
    IsBool {
        arg: Box<Expr>,
        value: Option<bool>,
        negated: bool,
    },
    IsDistinct {
        left: Box<Expr>,
        right: Box<Expr>,
        negated: bool,
    },
    Match(Box<Match>),
    Between(Box<Between>),
    InList {
        arg: Box<Expr>,
        list: Vec<Expr>,
        negated: bool,
    },
    InQuery {
        arg: Box<Expr>,
        query: Box<Query>,
        negated: bool,
    },
    Quantified(Box<Quantified>),
    Exists(Box<Query>),
    Scalar(Box<Query>),
    ArrayQuery(Box<Query>),
    Array(Vec<Expr>),
    Row {
        items: Vec<Expr>,
        explicit: bool,
    },
    Case {
        operand: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
    Coalesce(Vec<Expr>),
    NullIf(Box<Expr>, Box<Expr>),
    Extreme {
        greatest: bool,
        args: Vec<Expr>,
    },
    Cast(Box<Expr>, Box<TypeName>),
    AtTimeZone(Box<Expr>, Box<Expr>),
    Collate(Box<Expr>, ObjectName),
    Call(Box<Call>),
    /// `current_date` and its kin, by their word; precision in parentheses.
    Keyword(&'static str, Option<i32>),
    Grouping(Vec<Expr>),
    /// A direct argument of an ordered-set aggregate that the binder writes out. The parser writes none.
    Direct(Box<Expr>),
    /// DEFAULT as a value in INSERT and UPDATE.
    Default,
    /// The cursor.
    CurrentOf(Name),
}

/// LIKE, ILIKE, SIMILAR TO.
#[derive(Clone, Debug)]
pub struct Match {
    pub kind: MatchKind,
    pub arg: Expr,
    pub pattern: Expr,
    pub escape: Option<Expr>,
    pub negated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MatchKind {
    Like,
    ILike,
    Similar,
}

#[derive(Clone, Debug)]
pub struct Between {
    pub arg: Expr,
    pub low: Expr,
    pub high: Expr,
    pub symmetric: bool,
    pub negated: bool,
}

/// `left op ANY|ALL (...)`
#[derive(Clone, Debug)]
pub struct Quantified {
    pub op: OperatorName,
    pub left: Expr,
    pub right: QuantifiedRight,
    pub all: bool,
}

#[derive(Clone, Debug)]
pub enum QuantifiedRight {
    Array(Expr),
    Query(Box<Query>),
}

#[derive(Clone, Debug)]
pub enum Subscript {
    Index(Expr),
    Slice(Option<Expr>, Option<Expr>),
}

/// A function call in any syntax.
#[derive(Clone, Debug)]
pub struct Call {
    pub name: ObjectName,
    pub args: Vec<Argument>,
    /// `f(*)`
    pub star: bool,
    pub distinct: bool,
    pub variadic: bool,
    pub order_by: Vec<SortBy>,
    pub within_group: bool,
    pub filter: Option<Expr>,
    pub over: Option<Over>,
}

impl Call {
    /// `name(args)`
    pub fn plain(name: &str, args: impl IntoIterator<Item = Expr>, pos: Pos) -> Self {
        Self::of(ObjectName { parts: vec![Name { text: name.into(), pos }] }, args)
    }

    /// The same for a name of several parts.
    pub fn of(name: ObjectName, args: impl IntoIterator<Item = Expr>) -> Self {
        Self {
            name,
            args: args.into_iter().map(|value| Argument { name: None, value }).collect(),
            star: false,
            distinct: false,
            variadic: false,
            order_by: Vec::new(),
            within_group: false,
            filter: None,
            over: None,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Argument {
    pub name: Option<Name>,
    pub value: Expr,
}

#[derive(Clone, Debug)]
pub enum Over {
    Name(Name),
    Spec(Box<WindowSpec>),
}

#[derive(Clone, Debug)]
pub struct WindowSpec {
    pub base: Option<Name>,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortBy>,
    pub frame: Option<Frame>,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound,
    pub end: FrameBound,
    pub exclude: FrameExclusion,
    /// The bound that decides whether they fit: the end, or a start that no end fits.
    pub pos: Pos,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameExclusion {
    Nothing,
    CurrentRow,
    Group,
    Ties,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Debug)]
pub enum FrameBound {
    UnboundedPreceding,
    Preceding(Expr),
    CurrentRow,
    Following(Expr),
    UnboundedFollowing,
}

impl FrameBound {
    /// Can a frame start here at all?
    pub fn may_start(&self) -> bool {
        !matches!(self, FrameBound::UnboundedFollowing)
    }
}

#[derive(Clone, Debug)]
pub struct SortBy {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}

#[derive(Clone, Debug)]
pub struct Query {
    pub with: Option<With>,
    pub body: Body,
    pub order_by: Vec<SortBy>,
    pub limit: Option<Expr>,
    pub with_ties: bool,
    pub offset: Option<Expr>,
    pub locking: Vec<Locking>,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub struct With {
    pub recursive: bool,
    pub items: Vec<Cte>,
}

#[derive(Clone, Debug)]
pub struct Cte {
    pub name: Name,
    pub columns: Vec<Name>,
    pub materialized: Option<bool>,
    /// What it reads; of an item that writes: nothing.
    pub query: Box<Query>,
    /// INSERT, UPDATE or DELETE.
    pub write: Option<Box<Statement>>,
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH DEPTH|BREADTH FIRST BY columns SET column`
#[derive(Clone, Debug)]
pub struct Search {
    pub breadth: bool,
    pub by: Vec<Name>,
    pub set: Name,
    pub pos: Pos,
}

/// `CYCLE columns SET mark [TO value DEFAULT value] USING path`
#[derive(Clone, Debug)]
pub struct Cycle {
    pub by: Vec<Name>,
    pub mark: Name,
    pub value: Expr,
    pub default: Expr,
    pub path: Name,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    SetOperation { kind: SetKind, all: bool, left: Box<Query>, right: Box<Query> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetKind {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Debug)]
pub struct Select {
    pub distinct: Distinct,
    pub targets: Vec<Target>,
    pub into: Option<(ObjectName, ddl::Persistence)>,
    pub from: Vec<TableRef>,
    pub filter: Option<Expr>,
    pub group_by: Vec<GroupItem>,
    pub group_distinct: bool,
    pub having: Option<Expr>,
    pub windows: Vec<(Name, WindowSpec)>,
}

impl Select {
    /// SELECT of nothing.
    pub fn empty() -> Self {
        Self {
            distinct: Distinct::No,
            targets: Vec::new(),
            into: None,
            from: Vec::new(),
            filter: None,
            group_by: Vec::new(),
            group_distinct: false,
            having: None,
            windows: Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub enum Distinct {
    No,
    All,
    On(Vec<Expr>),
}

#[derive(Clone, Debug)]
pub struct Target {
    pub expr: Expr,
    pub alias: Option<Name>,
    /// The bytes after the expression that its alias takes, or would take.
    pub label: ddl::Span,
}

#[derive(Clone, Debug)]
pub enum GroupItem {
    Expr(Expr),
    Rollup(Vec<GroupItem>),
    Cube(Vec<GroupItem>),
    Sets(Vec<GroupItem>),
    /// `(a, b)` as one element, `()` where empty.
    List(Vec<Expr>),
}

#[derive(Clone, Debug)]
pub struct Alias {
    pub name: Name,
    pub columns: Vec<Name>,
}

#[derive(Clone, Debug)]
pub struct TableRef {
    pub kind: TableRefKind,
    pub alias: Option<Alias>,
    pub lateral: bool,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub enum TableRefKind {
    Table(ObjectName),
    Query(Box<Query>),
    /// One function, or those of ROWS FROM.
    Function {
        calls: Vec<FunctionRef>,
        ordinality: bool,
    },
    /// `t TABLESAMPLE ...`
    Sample(Box<Sample>),
    Join(Box<Join>),
}

/// A function call in FROM.
#[derive(Clone, Debug)]
pub struct FunctionRef {
    pub call: Expr,
    /// `AS (a int, b text)`
    pub columns: Option<Vec<ColumnDefinition>>,
}

/// A column that a function returning `record` is said to have.
#[derive(Clone, Debug)]
pub struct ColumnDefinition {
    pub name: Name,
    pub ty: TypeName,
}

/// A table's rows by chance.
#[derive(Clone, Debug)]
pub struct Sample {
    pub table: ObjectName,
    pub method: Name,
    pub args: Vec<Expr>,
    pub seed: Option<Expr>,
}

#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: TableRef,
    pub right: TableRef,
    pub condition: JoinCondition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    Cross,
}

#[derive(Clone, Debug)]
pub enum JoinCondition {
    None,
    On(Expr),
    Using(Vec<Name>, Option<Name>),
    Natural,
}

#[derive(Clone, Debug)]
pub struct Locking {
    pub strength: LockStrength,
    pub of: Vec<ObjectName>,
    pub wait: LockWait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockWait {
    Wait,
    NoWait,
    SkipLocked,
}

#[derive(Clone, Debug)]
pub struct Insert {
    pub with: Option<With>,
    pub table: ObjectName,
    pub alias: Option<Name>,
    pub columns: Vec<TargetColumn>,
    /// OVERRIDING SYSTEM (true) or USER VALUE.
    pub overriding: Option<bool>,
    /// `None`: DEFAULT VALUES
    pub source: Option<Box<Query>>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Vec<Target>,
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    pub target: ConflictTarget,
    /// `None`: DO NOTHING
    pub update: Option<(Vec<Assignment>, Option<Expr>)>,
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub enum ConflictTarget {
    Any,
    Columns(Vec<ddl::IndexItem>, Option<Expr>),
    Constraint(Name),
}

/// A column that gets a value, or a part of it: `a`, `a[2]`, `a.field`.
#[derive(Clone, Debug)]
pub struct TargetColumn {
    pub name: Name,
    pub parts: Vec<Part>,
}

/// One step into a column's value.
#[derive(Clone, Debug)]
pub enum Part {
    Field(Name),
    Subscript(Subscript),
}

#[derive(Clone, Debug)]
pub enum Assignment {
    /// `a = value`
    One { column: TargetColumn, value: Expr },
    /// `(a, b) = row`
    Row { columns: Vec<TargetColumn>, value: Expr },
}

#[derive(Clone, Debug)]
pub struct Update {
    pub with: Option<With>,
    pub table: ObjectName,
    pub alias: Option<Name>,
    pub assignments: Vec<Assignment>,
    pub from: Vec<TableRef>,
    pub filter: Option<Expr>,
    pub returning: Vec<Target>,
}

#[derive(Clone, Debug)]
pub struct Delete {
    pub with: Option<With>,
    pub table: ObjectName,
    pub alias: Option<Name>,
    pub using: Vec<TableRef>,
    pub filter: Option<Expr>,
    pub returning: Vec<Target>,
}

#[derive(Clone, Debug)]
pub struct Merge {
    pub with: Option<With>,
    pub table: ObjectName,
    pub alias: Option<Name>,
    pub source: TableRef,
    pub on: Expr,
    pub clauses: Vec<MergeClause>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`
#[derive(Clone, Debug)]
pub struct MergeClause {
    pub matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug)]
pub enum MergeAction {
    Nothing,
    Update(Vec<Assignment>),
    Delete,
    Insert(Box<Insert>),
}

/// One statement as written.
#[derive(Clone, Debug)]
pub enum Statement {
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
    Ddl(Box<Ddl>),
    Utility(Box<ddl::Utility>),
}
