//! The nodes of the [typed tree](crate::tree) that enforce row-level security.
//!
//! A *security barrier* is a query whose hidden rows must not reach a function that could reveal them, through an error
//! or a side effect. The planners push only [leakproof](Expr::is_leakproof) conditions into it. It is marked by a
//! special `OFFSET 0`, so code that does not know barriers pushes nothing into it.
//!
//! A *policy check* is a [`BoundCheck`] that raises its own error. It precedes the table's constraints, and may contain
//! subqueries.

use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::kernel::{Body, EvalContext, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::bind::all_of;
use crate::tree::{BoundCheck, Expr, Query, RelId};

const BOOL: Type = Type::plain(TypeId::BOOL);
const INT8: Type = Type::plain(TypeId::INT8);

/// `(condition, message [, column])`: returns true if the condition is true, and otherwise raises 42501. The column
/// keeps a planner from evaluating a constant condition in advance.
static ENFORCE_POLICY: Function = Function {
    oid: 0,
    name: "enforce_policy",
    args: &[TypeId::BOOL, TypeId::TEXT, TypeId::ANY],
    optional: 1,
    variadic: false,
    result: TypeId::BOOL,
    strict: false,
    volatility: Volatility::Stable,
    body: Body::Scalar(enforce_policy),
};

fn enforce_policy(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    match args {
        [Datum::Bool(true), ..] => Ok(Datum::Bool(true)),
        [_, Datum::Text(message), ..] => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message.to_string())),
        _ => Err(SqlError::internal("invalid arguments to enforce_policy")),
    }
}

/// Like [`ENFORCE_POLICY`], but raises 44000.
static ENFORCE_CHECK_OPTION: Function =
    Function { name: "enforce_check_option", body: Body::Scalar(enforce_check_option), ..ENFORCE_POLICY };

fn enforce_check_option(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    enforce_policy(context, args).map_err(|error| SqlError::new(SqlState::of(b"44000"), error.fields().message.clone()))
}

/// Builds an expression that is true if `condition` is, and otherwise raises 42501 with this message.
pub(crate) fn enforced(condition: Expr, message: String, column: Option<Expr>) -> Expr {
    let message = Expr::Const(Datum::text(message), Type::plain(TypeId::TEXT));
    Expr::Call { function: &ENFORCE_POLICY, args: [condition, message].into_iter().chain(column).collect(), ty: BOOL }
}

/// Builds `CASE WHEN guard THEN condition ELSE false END`. No executor evaluates `condition` unless `guard` is true.
pub(crate) fn guarded(guard: Expr, condition: Expr) -> Expr {
    let otherwise = Box::new(Expr::Const(Datum::Bool(false), BOOL));
    Expr::Case { branches: vec![(guard, condition)], otherwise, ty: BOOL }
}

/// Rewrites a condition so that the parts that could reveal a row of `rel` are evaluated only if `visible` is true.
pub(crate) fn guard_condition(condition: &Expr, visible: &Expr, rel: RelId) -> Expr {
    let (mut safe, leaky): (Vec<Expr>, Vec<Expr>) =
        condition.conjuncts().into_iter().cloned().partition(|part| part.is_leakproof(Some(rel)));
    safe.extend((!leaky.is_empty()).then(|| guarded(visible.clone(), all_of(leaky))));
    all_of(safe)
}

/// Restricts a WHERE clause to the rows of `rel` for which `visible` is true.
pub(crate) fn restrict(filter: Option<Expr>, visible: Expr, rel: RelId) -> Expr {
    let filter = filter.map(|filter| guard_condition(&filter, &visible, rel));
    all_of(std::iter::once(visible).chain(filter).collect())
}

impl BoundCheck {
    /// Creates the policy check of the rows that a statement inserts or updates. `expr` comes from [`enforced`].
    pub(crate) fn of_policy(event: Event, expr: Expr) -> Self {
        Self { name: event.word().into(), expr, view: false }
    }

    /// Creates the policy checks for a view's CHECK OPTION whose condition has a subquery.
    pub(crate) fn of_check_option(view: &str, condition: Expr) -> [Self; 2] {
        let message = Datum::text(format!("new row violates check option for view \"{view}\""));
        let args = vec![condition, Expr::Const(message, Type::plain(TypeId::TEXT))];
        let expr = Expr::Call { function: &ENFORCE_CHECK_OPTION, args, ty: BOOL };
        [Event::Insert, Event::Update].map(|event| Self { view: true, ..Self::of_policy(event, expr.clone()) })
    }

    /// For a policy check, returns whether it applies to inserted or to updated rows.
    pub fn policy_event(&self) -> Option<Event> {
        let is_policy = matches!(self.expr, Expr::Call { function, .. } if std::ptr::eq(function, &raw const ENFORCE_POLICY)
            || std::ptr::eq(function, &raw const ENFORCE_CHECK_OPTION));
        is_policy.then(|| if *self.name == *Event::Insert.word() { Event::Insert } else { Event::Update })
    }
}

impl Query {
    /// Makes the query a security barrier. With LIMIT, or with its own OFFSET, it admits no conditions at all.
    pub(crate) fn set_security_barrier(&mut self) {
        let offset = self.offset.take().unwrap_or(Expr::Const(Datum::Int8(0), INT8));
        self.offset = Some(Expr::Relabel(Box::new(offset), INT8));
    }

    /// Returns whether the query is a security barrier.
    pub fn is_security_barrier(&self) -> bool {
        matches!(&self.offset, Some(Expr::Relabel(offset, _)) if offset.ty().id == TypeId::INT8)
    }

    /// Returns whether the query is a security barrier that neither skips nor limits rows.
    pub fn admits_leakproof_conditions(&self) -> bool {
        self.limit.is_none()
            && matches!(&self.offset, Some(Expr::Relabel(offset, _)) if matches!(**offset, Expr::Const(Datum::Int8(0), _)))
    }
}

impl Expr {
    /// Returns whether the expression reveals nothing about the rows of `rel`, other than by its result. `None` stands
    /// for every relation.
    pub fn is_leakproof(&self, rel: Option<RelId>) -> bool {
        let is_hidden = |own: &RelId| rel.is_none_or(|rel| rel == *own);
        let reads = |expr: &Expr| {
            expr.any(|part| match part {
                Expr::Column(own, ..) | Expr::RowId(own) => is_hidden(own),
                _ => part.subquery().is_some_and(|inner| inner.outer.iter().any(|(own, ..)| is_hidden(own))),
            })
        };
        // The value of such a node may come from a hidden row.
        let is_passed = |part: &Expr| matches!(part, Expr::Element(_) | Expr::Operand(_) | Expr::SubColumn(..));
        !reads(self) || !self.any(|part| !is_leakproof_node(part, &is_hidden) && (reads(part) || part.any(is_passed)))
    }
}

fn is_leakproof_node(node: &Expr, is_hidden: &dyn Fn(&RelId) -> bool) -> bool {
    match node {
        Expr::Call { .. } => node.as_written_call().is_some_and(|(function, _)| is_leakproof_function(function)),
        Expr::InList { equal: function, .. } | Expr::Distinct { equal: function, .. } => {
            is_leakproof_function(function)
        }
        Expr::QuantifiedSubquery { subquery, .. } => !subquery.outer.iter().any(|(own, ..)| is_hidden(own)),
        Expr::Const(..)
        | Expr::Param(..)
        | Expr::Column(..)
        | Expr::RowId(_)
        | Expr::Element(_)
        | Expr::Operand(_)
        | Expr::SubColumn(..)
        | Expr::Relabel(..)
        | Expr::And(_)
        | Expr::Or(_)
        | Expr::Not(_)
        | Expr::IsNull { .. }
        | Expr::IsBool { .. }
        | Expr::Quantified { .. }
        | Expr::Case { .. }
        | Expr::Coalesce(..)
        | Expr::NullIf { .. }
        | Expr::Row(..) => true,
        _ => false,
    }
}

fn is_leakproof_function(function: &'static Function) -> bool {
    cairn_sql_catalog::policy::is_leakproof(function) || crate::sort_key::is_key_function(function)
}
