//! The typed tree: the output of the binder and the input of both executors. Names are resolved, every expression has a
//! PostgreSQL type, every operator and function is a kernel, and every implicit coercion is explicit.
//!
//! ```text
//! Statement -+- Query: with, body, order, limit, locking
//!            |           body = Select | SetOperation | Values
//!            |           Select: from -> filter -> group/aggregates -> having -> windows -> targets -> distinct
//!            +- Insert / Update / Delete / Merge
//!            +- Ddl, Utility
//! ```
//!
//! **Relations.** Each FROM item has a [`RelId`] that is unique in the whole statement, including subqueries. A column
//! is a relation and a position. A column of a relation outside the query's own FROM is an outer reference, and is
//! listed in [`Subquery::outer`]. In a subquery evaluated after grouping, outer references are columns of FROM that are
//! also group keys.
//!
//! **Grouping.** Expressions evaluated after grouping (HAVING, window arguments, targets) refer to keys as
//! [`Expr::Group`] and to aggregates as [`Expr::Aggregate`]. An ungrouped column there is error 42803. [`Expr::Window`]
//! occurs only in targets. ORDER BY and DISTINCT refer to targets by position.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Oid, Sequence, SystemRelation, Table};
use cairn_sql_parser::files::FileRelation;
use cairn_sql_types::kernel::{Aggregate, Function};
use cairn_sql_types::ty::TypeAnnotations;
use cairn_sql_types::{Datum, Type, TypeId};

pub use crate::ddl::Ddl;
pub use crate::merge::Merge;
pub use crate::utility::Utility;
pub use crate::writes::{BoundCheck, ConflictAction, Delete, Insert, InsertSource, OnConflict, Update};

/// Identifies a relation within a statement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct RelId(pub u32);

/// The column position that denotes the hidden row id, where only a position can be stored.
pub const ROW_ID_COLUMN: usize = u16::MAX as usize;

/// Identifies a common table expression within a statement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct CteId(pub u32);

/// One statement.
#[derive(Clone, Debug)]
pub enum Statement {
    /// SELECT, VALUES, TABLE.
    Query(Box<Query>),
    /// INSERT
    Insert(Box<Insert>),
    /// UPDATE
    Update(Box<Update>),
    /// DELETE
    Delete(Box<Delete>),
    /// MERGE
    Merge(Box<Merge>),
    /// CREATE, ALTER, DROP, TRUNCATE.
    Ddl(Box<Ddl>),
    /// Transaction control, SET/SHOW, PREPARE/EXECUTE, COPY, EXPLAIN, cursors...
    Utility(Box<Utility>),
}

/// A column that a statement returns.
#[derive(Clone, Debug, PartialEq)]
pub struct OutputColumn {
    /// Its name as PostgreSQL derives it (`?column?`, function name, ...).
    pub name: Arc<str>,
    /// Its type.
    pub ty: Type,
    /// For a plain table column, the table and 1-based attribute number that RowDescription reports.
    pub source: Option<(Oid, i16)>,
}

/// A query body with its WITH, ORDER BY, LIMIT, OFFSET and locking clauses.
#[derive(Clone, Debug)]
pub struct Query {
    /// WITH, in dependency order.
    pub with: Vec<Cte>,
    /// The body.
    pub body: Body,
    /// ORDER BY over the body's targets.
    pub order_by: Vec<SortKey>,
    /// LIMIT (int8).
    pub limit: Option<Expr>,
    /// FETCH FIRST ... WITH TIES.
    pub with_ties: bool,
    /// OFFSET (int8).
    pub offset: Option<Expr>,
    /// The locking clauses, such as FOR UPDATE.
    pub locking: Vec<Locking>,
    /// The result columns, one for each visible target.
    pub columns: Vec<OutputColumn>,
}

/// A common table expression.
#[derive(Clone, Debug)]
pub struct Cte {
    /// Identity.
    pub id: CteId,
    /// Name.
    pub name: Arc<str>,
    /// MATERIALIZED (Some(true)), NOT MATERIALIZED (Some(false)).
    pub materialized: Option<bool>,
    /// The query. For a recursive CTE, it is a set operation whose right side references this CTE.
    pub query: Box<Query>,
    /// Whether it references itself.
    pub recursive: bool,
    /// The INSERT, UPDATE or DELETE of a data-modifying CTE. Then `query` only
    /// describes its result columns.
    pub write: Option<Box<Statement>>,
    /// Whether it must run as a stage although it neither writes nor locks. The binder never sets this.
    pub calls: bool,
    /// The number of references, excluding recursive ones, or `usize::MAX` if they were not counted.
    pub references: usize,
    /// Its references to columns outside the query that owns the WITH clause.
    pub outer: Vec<(RelId, usize, Type)>,
}

/// The body of a [`Query`].
#[derive(Clone, Debug)]
pub enum Body {
    /// SELECT
    Select(Box<Select>),
    /// UNION, INTERSECT, EXCEPT. Both sides have the same number of columns, coerced to the same types.
    SetOperation {
        /// The operator.
        kind: SetKind,
        /// ALL
        all: bool,
        /// Left side.
        left: Box<Query>,
        /// Right side.
        right: Box<Query>,
    },
    /// VALUES: rows of equal width, columns coerced to common types.
    Values(Vec<Vec<Expr>>),
}

/// A set operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SetKind {
    /// UNION
    Union,
    /// INTERSECT
    Intersect,
    /// EXCEPT
    Except,
}

/// SELECT ... FROM ... WHERE ... GROUP BY ... HAVING ... WINDOW.
#[derive(Clone, Debug)]
pub struct Select {
    /// FROM; several items are a cross join (later LATERAL items see earlier ones). Empty: one row without columns.
    pub from: Vec<FromItem>,
    /// WHERE (bool).
    pub filter: Option<Expr>,
    /// GROUP BY and aggregates; `None`: no grouping stage.
    pub grouping: Option<Grouping>,
    /// HAVING (bool), over groups.
    pub having: Option<Expr>,
    /// Window function calls, referred to by [`Expr::Window`].
    pub windows: Vec<WindowCall>,
    /// The select list. Hidden targets (at the end) exist only for ORDER BY and DISTINCT ON.
    pub targets: Vec<Target>,
    /// DISTINCT
    pub distinct: Distinct,
}

/// The grouping stage.
#[derive(Clone, Debug)]
pub struct Grouping {
    /// The group keys, including columns that are functionally dependent on a grouped primary key.
    pub keys: Vec<Expr>,
    /// The grouping sets, as positions in `keys`. A plain GROUP BY has one set with all keys. Without GROUP BY there is
    /// one empty set.
    pub sets: Vec<Vec<usize>>,
    /// Aggregate calls, referred to by [`Expr::Aggregate`].
    pub aggregates: Vec<AggregateCall>,
    /// The relation through which subqueries reference the aggregates' results, by position.
    pub rel: Option<RelId>,
}

/// One aggregate call.
#[derive(Clone, Debug)]
pub struct AggregateCall {
    /// The kernel.
    pub aggregate: &'static Aggregate,
    /// Arguments (direct arguments first for ordered-set aggregates).
    pub args: Vec<Expr>,
    /// DISTINCT
    pub distinct: bool,
    /// ORDER BY inside the call, or WITHIN GROUP.
    pub order_by: Vec<ExprSort>,
    /// FILTER (WHERE ...)
    pub filter: Option<Expr>,
    /// Result type (polymorphic ones resolved).
    pub ty: Type,
}

/// One window function call.
#[derive(Clone, Debug)]
pub struct WindowCall {
    /// A pure window function or an aggregate.
    pub function: WindowFunction,
    /// Arguments.
    pub args: Vec<Expr>,
    /// FILTER (aggregates only).
    pub filter: Option<Expr>,
    /// PARTITION BY
    pub partition_by: Vec<Expr>,
    /// ORDER BY
    pub order_by: Vec<ExprSort>,
    /// The frame.
    pub frame: Frame,
    /// Result type.
    pub ty: Type,
}

/// The function of a window call.
#[derive(Clone, Copy, Debug)]
pub enum WindowFunction {
    /// `row_number`, `rank`, `lag`, ...
    Pure(&'static Function),
    /// An aggregate over the frame.
    Aggregate(&'static Aggregate),
}

/// A window frame.
#[derive(Clone, Debug)]
pub struct Frame {
    /// ROWS, RANGE, GROUPS.
    pub units: FrameUnits,
    /// First row.
    pub start: FrameBound,
    /// Last row.
    pub end: FrameBound,
    /// The EXCLUDE option.
    pub exclude: FrameExclusion,
}

/// The EXCLUDE option of a window frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameExclusion {
    /// EXCLUDE NO OTHERS
    Nothing,
    /// EXCLUDE CURRENT ROW
    CurrentRow,
    /// EXCLUDE GROUP
    Group,
    /// EXCLUDE TIES
    Ties,
}

/// Units of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameUnits {
    /// ROWS
    Rows,
    /// RANGE
    Range,
    /// GROUPS
    Groups,
}

/// One end of a frame.
#[derive(Clone, Debug)]
pub enum FrameBound {
    /// UNBOUNDED PRECEDING
    UnboundedPreceding,
    /// n PRECEDING
    Preceding(Expr),
    /// CURRENT ROW
    CurrentRow,
    /// n FOLLOWING
    Following(Expr),
    /// UNBOUNDED FOLLOWING
    UnboundedFollowing,
}

/// One item of the select list.
#[derive(Clone, Debug)]
pub struct Target {
    /// The expression.
    pub expr: Expr,
    /// Whether it exists only for ORDER BY or DISTINCT ON and is not returned.
    pub hidden: bool,
}

/// DISTINCT
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Distinct {
    /// All rows.
    No,
    /// DISTINCT over all visible targets.
    All,
    /// DISTINCT ON (these targets).
    On(Vec<usize>),
}

/// ORDER BY one target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SortKey {
    /// Position in the body's targets (hidden ones included).
    pub target: usize,
    /// DESC
    pub descending: bool,
    /// NULLS FIRST
    pub nulls_first: bool,
}

/// ORDER BY one expression (in aggregates and windows).
#[derive(Clone, Debug)]
pub struct ExprSort {
    /// What to sort by.
    pub expr: Expr,
    /// DESC
    pub descending: bool,
    /// NULLS FIRST
    pub nulls_first: bool,
}

/// A locking clause, such as FOR UPDATE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Locking {
    /// The lock mode.
    pub strength: LockStrength,
    /// The base tables to lock: those named by OF, or all in this query's FROM.
    pub relations: Vec<RelId>,
    /// The wait policy.
    pub wait: LockWait,
}

/// Row lock modes, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LockStrength {
    /// FOR KEY SHARE
    KeyShare,
    /// FOR SHARE
    Share,
    /// FOR NO KEY UPDATE
    NoKeyUpdate,
    /// FOR UPDATE
    Update,
}

/// The behaviour when another transaction holds a conflicting row lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockWait {
    /// Waits.
    Wait,
    /// NOWAIT
    NoWait,
    /// SKIP LOCKED
    SkipLocked,
}

/// One item of FROM.
#[derive(Clone, Debug)]
pub enum FromItem {
    /// A table.
    Table {
        /// Identity in this statement; columns are positions in `table.columns`.
        rel: RelId,
        /// The table.
        table: Arc<Table>,
        /// Name or alias, for EXPLAIN and messages.
        alias: Arc<str>,
    },
    /// A relation of pg_catalog or information_schema.
    System {
        /// Identity in this statement.
        rel: RelId,
        /// The relation.
        relation: &'static SystemRelation,
    },
    /// A sequence read as a table: (last_value int8, log_cnt int8, is_called bool).
    Sequence {
        /// Identity in this statement.
        rel: RelId,
        /// The sequence.
        sequence: Arc<Sequence>,
    },
    /// Rows from outside the local storage: files on the server, or rows fetched from a remote table.
    File {
        /// Identity in this statement.
        rel: RelId,
        /// The source of the rows.
        file: Arc<dyn FileRelation>,
    },
    /// A subquery, a view, or a VALUES list.
    Subquery {
        /// Identity in this statement; columns are the query's visible columns.
        rel: RelId,
        /// The query, with its outer references (only for LATERAL).
        subquery: Box<Subquery>,
        /// LATERAL
        lateral: bool,
        /// Name or alias.
        alias: Arc<str>,
    },
    /// A reference to a CTE.
    Cte {
        /// Identity in this statement.
        rel: RelId,
        /// The CTE.
        cte: CteId,
        /// Its columns' types.
        columns: Vec<Type>,
        /// [`Cte::outer`]
        outer: Vec<(RelId, usize, Type)>,
    },
    /// One function call in FROM, or the calls of ROWS FROM.
    Function {
        /// Identity in this statement; columns are the functions', then the ordinality (int8).
        rel: RelId,
        /// The calls. An expression other than [`Expr::SetCall`] yields one row with one column. Shorter results are
        /// padded with NULL.
        calls: Vec<Expr>,
        /// Types of its columns, ordinality included.
        columns: Vec<Type>,
        /// WITH ORDINALITY
        ordinality: bool,
        /// Uses columns of earlier FROM items.
        lateral: bool,
    },
    /// A join.
    Join {
        /// Kind.
        kind: JoinKind,
        /// Left side.
        left: Box<FromItem>,
        /// Right side.
        right: Box<FromItem>,
        /// The join condition. USING and NATURAL are expanded to equalities.
        on: Option<Expr>,
    },
}

/// Kind of a join.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JoinKind {
    /// INNER
    Inner,
    /// LEFT
    Left,
    /// RIGHT
    Right,
    /// FULL
    Full,
    /// CROSS
    Cross,
}

/// A query inside an expression or FROM.
#[derive(Clone, Debug)]
pub struct Subquery {
    /// The query.
    pub query: Query,
    /// Its outer references: relation, column and type. Empty if it is uncorrelated.
    pub outer: Vec<(RelId, usize, Type)>,
}

/// A scalar expression.
#[derive(Clone, Debug)]
pub enum Expr {
    /// A constant.
    Const(Datum, Type),
    /// A parameter, numbered from 0. Parameterized literals are parameters too.
    Param(usize, Type),
    /// A column of a relation.
    Column(RelId, usize, Type),
    /// A group key (position in [`Grouping::keys`]).
    Group(usize, Type),
    /// An aggregate's result (position in [`Grouping::aggregates`]).
    Aggregate(usize, Type),
    /// GROUPING(keys...) int4.
    GroupingId(Vec<usize>),
    /// A window call's result (position in [`Select::windows`]).
    Window(usize, Type),
    /// A kernel call. Operators and casts are calls.
    Call {
        /// The kernel.
        function: &'static Function,
        /// Arguments, coerced to what the kernel takes.
        args: Vec<Expr>,
        /// Result type (polymorphic ones resolved, modifier known).
        ty: Type,
    },
    /// A set-returning call in a select list or FROM.
    SetCall {
        /// The kernel ([`cairn_sql_types::kernel::Body::Set`]).
        function: &'static Function,
        /// Arguments.
        args: Vec<Expr>,
        /// Type of one row.
        ty: Type,
    },
    /// A binary-compatible cast.
    Relabel(Box<Expr>, Type),
    /// A cast through the types' output and input functions.
    ViaText(Box<Expr>, Type),
    /// A length coercion to the type's modifier.
    Length {
        /// The value.
        arg: Box<Expr>,
        /// Its type with the modifier to enforce.
        ty: Type,
        /// Whether it is an explicit cast, which truncates silently where SQL specifies that.
        explicit: bool,
    },
    /// Element-wise cast of an array: `element` is an expression over [`Expr::Element`].
    ArrayCast {
        /// The array.
        arg: Box<Expr>,
        /// The cast of one element.
        element: Box<Expr>,
        /// The array type.
        ty: Type,
    },
    /// The element inside [`Expr::ArrayCast`] and [`Expr::Quantified`].
    Element(Type),
    /// Evaluates the volatile `value` once, and then `body`, which may reference it any number of times as
    /// [`Expr::Operand`].
    Once {
        /// The operand.
        value: Box<Expr>,
        /// A simple CASE, NULLIF, [`Expr::Quantified`], or the body of a STRICT function.
        body: Box<Expr>,
        /// The body's type.
        ty: Type,
    },
    /// The value of the nearest enclosing [`Expr::Once`]. There is never a subquery, or a subquery's test, between the
    /// two.
    Operand(Type),
    /// AND of two or more.
    And(Vec<Expr>),
    /// OR of two or more.
    Or(Vec<Expr>),
    /// NOT
    Not(Box<Expr>),
    /// IS \[NOT\] NULL
    IsNull {
        /// The value.
        arg: Box<Expr>,
        /// IS NOT NULL
        negated: bool,
    },
    /// IS \[NOT\] TRUE / FALSE / UNKNOWN (`None`).
    IsBool {
        /// The value.
        arg: Box<Expr>,
        /// The value tested for.
        value: Option<bool>,
        /// NOT
        negated: bool,
    },
    /// IS \[NOT\] DISTINCT FROM; `equal` is the `=` kernel, operands coerced to it.
    Distinct {
        /// The `=` kernel.
        equal: &'static Function,
        /// Left.
        left: Box<Expr>,
        /// Right.
        right: Box<Expr>,
        /// IS NOT DISTINCT FROM
        negated: bool,
    },
    /// `arg [NOT] IN (list)` where one `=` kernel applies to all items. Otherwise the binder produces ORs.
    InList {
        /// The value.
        arg: Box<Expr>,
        /// Candidates, coerced.
        list: Vec<Expr>,
        /// The `=` kernel.
        equal: &'static Function,
        /// NOT IN
        negated: bool,
    },
    /// `arg op ANY|ALL (array)`: `test` is a bool expression over [`Expr::Element`] and the left operand.
    Quantified {
        /// The array.
        array: Box<Expr>,
        /// The comparison of one element.
        test: Box<Expr>,
        /// ALL instead of ANY.
        all: bool,
    },
    /// CASE. A simple CASE is expanded to equalities.
    Case {
        /// (condition, result)
        branches: Vec<(Expr, Expr)>,
        /// ELSE (NULL constant where absent).
        otherwise: Box<Expr>,
        /// Result type.
        ty: Type,
    },
    /// COALESCE
    Coalesce(Vec<Expr>, Type),
    /// NULLIF: NULL if `test` is true, otherwise `value`.
    NullIf {
        /// The value returned.
        value: Box<Expr>,
        /// The comparison (bool), over coerced copies of both.
        test: Box<Expr>,
    },
    /// GREATEST or LEAST.
    Extreme {
        /// GREATEST
        greatest: bool,
        /// Arguments of type `ty`.
        args: Vec<Expr>,
        /// Result type.
        ty: Type,
    },
    /// ARRAY[...]
    Array {
        /// Elements (or sub-arrays).
        elements: Vec<Expr>,
        /// The array type.
        ty: Type,
        /// The elements are arrays of the same type: one more dimension.
        nested: bool,
    },
    /// `array[i]`, `array[i][j]`, `array[a:b]`
    Subscript {
        /// The array.
        array: Box<Expr>,
        /// Per dimension.
        subscripts: Vec<Subscript>,
        /// Result type.
        ty: Type,
    },
    /// ROW(...)
    Row(Vec<Expr>, Type),
    /// A scalar subquery. It is NULL for no rows, and error 21000 for more than one.
    Scalar(Box<Subquery>, Type),
    /// ARRAY(SELECT ...)
    ArraySubquery(Box<Subquery>, Type),
    /// \[NOT\] EXISTS
    Exists {
        /// The subquery.
        subquery: Box<Subquery>,
        /// NOT
        negated: bool,
    },
    /// `row op ANY|ALL (subquery)`; IN is `= ANY`, NOT IN is `<> ALL`.
    QuantifiedSubquery {
        /// The subquery; its columns are referred to by [`Expr::SubColumn`] in `test`.
        subquery: Box<Subquery>,
        /// The comparison (bool) of the left operands with one row.
        test: Box<Expr>,
        /// ALL instead of ANY.
        all: bool,
    },
    /// A column of the row under test inside [`Expr::QuantifiedSubquery`].
    SubColumn(usize, Type),
    /// The hidden `int8` row id of a [`TableKey::RowId`](cairn_sql_catalog::schema::TableKey) table. It lets a query
    /// return the keys of the rows to update or delete.
    RowId(RelId),
}

/// One subscript.
#[derive(Clone, Debug)]
pub enum Subscript {
    /// `[i]`
    Index(Expr),
    /// `[a:b]`
    Slice(Option<Expr>, Option<Expr>),
}

/// A pattern for all variants that store their type.
macro_rules! typed {
    ($ty:ident) => {
        Expr::Const(_, $ty)
            | Expr::Param(_, $ty)
            | Expr::Column(_, _, $ty)
            | Expr::Group(_, $ty)
            | Expr::Aggregate(_, $ty)
            | Expr::Window(_, $ty)
            | Expr::Call { ty: $ty, .. }
            | Expr::SetCall { ty: $ty, .. }
            | Expr::Relabel(_, $ty)
            | Expr::ViaText(_, $ty)
            | Expr::Length { ty: $ty, .. }
            | Expr::ArrayCast { ty: $ty, .. }
            | Expr::Element($ty)
            | Expr::Once { ty: $ty, .. }
            | Expr::Operand($ty)
            | Expr::Case { ty: $ty, .. }
            | Expr::Coalesce(_, $ty)
            | Expr::Extreme { ty: $ty, .. }
            | Expr::Array { ty: $ty, .. }
            | Expr::Subscript { ty: $ty, .. }
            | Expr::Row(_, $ty)
            | Expr::Scalar(_, $ty)
            | Expr::ArraySubquery(_, $ty)
            | Expr::SubColumn(_, $ty)
    };
}

impl Expr {
    /// Returns the type of the value.
    pub fn ty(&self) -> Type {
        match self {
            typed!(ty) => *ty,
            Expr::NullIf { value, .. } => value.ty().of_domain(None),
            Expr::GroupingId(_) => Type::plain(TypeId::INT4),
            Expr::RowId(_) => Type::plain(TypeId::INT8),
            Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull { .. }
            | Expr::IsBool { .. }
            | Expr::Distinct { .. }
            | Expr::InList { .. }
            | Expr::Quantified { .. }
            | Expr::Exists { .. }
            | Expr::QuantifiedSubquery { .. } => Type::plain(TypeId::BOOL),
        }
    }

    /// Returns the domain and collation annotations of the expression's type, or `None` if the variant stores no type.
    pub(crate) fn annotations_mut(&mut self) -> Option<&mut TypeAnnotations> {
        match self {
            typed!(ty) => Some(&mut ty.said),
            _ => None,
        }
    }
}
