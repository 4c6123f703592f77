//! DataFusion's filter pushdown, with two restrictions.
//!
//! A filter never moves below an aggregate without GROUP BY:
//!
//! ```text
//! SELECT * FROM (SELECT 'sum' AS what, sum(n) FROM t) x WHERE what = 'rows'
//! ```
//! Pushed down, the condition becomes `'sum' = 'rows'`, which has no columns. Below the aggregate it would remove the
//! rows of `t`, but the aggregate would still return a row.
//!
//! A volatile filter such as `random() < 0.5` never moves. Below a join, an aggregate or a set-returning function, it
//! would be evaluated for different rows.
//!
//! A security barrier is such a filter, which keeps every row. Only leakproof conditions move below it.

use std::sync::Arc;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::context::Run;
use crate::function::Eval;

/// The condition of a security barrier. Its argument says whether it admits leakproof conditions.
pub(crate) static BARRIER: Function = Function {
    oid: 0,
    name: "security_barrier",
    args: &[TypeId::BOOL],
    optional: 0,
    variadic: false,
    result: TypeId::BOOL,
    strict: true,
    volatility: Volatility::Volatile,
    body: Body::Typed(|_, _, _| Ok(Datum::Bool(true))),
};

/// Builds the filter condition that makes a query a security barrier.
pub(crate) fn security_barrier(admits_leakproof: bool, run: &Arc<Run>) -> Result<Expr, SqlError> {
    let ty = Type::plain(TypeId::BOOL);
    let args = vec![Tree::Const(Datum::Bool(admits_leakproof), ty)];
    Eval::call(Tree::Call { function: &BARRIER, args, ty }, Vec::new(), run)
}

/// The optimizer rule.
#[derive(Debug, Default)]
pub(crate) struct PushDownConditions(PushDownFilter);

impl OptimizerRule for PushDownConditions {
    fn name(&self) -> &str {
        "push_down_conditions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn supports_rewrite(&self) -> bool {
        true
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if let Some(moved) = below_barrier(&plan)? {
            return Ok(Transformed::yes(moved));
        }
        match is_over_total(&plan) || has_volatile(&plan) {
            true => Ok(Transformed::no(plan)),
            false => self.0.rewrite(plan, config),
        }
    }
}

/// Returns whether the plan is a chain of filters above an aggregate without GROUP BY.
fn is_over_total(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Filter(filter) = plan else { return false };
    match &*filter.input {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        below => is_over_total(below),
    }
}

/// Returns whether any condition that the rule would move is volatile. That includes the filter of a join directly
/// below.
fn has_volatile(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Filter(filter) => filter.predicate.is_volatile() || has_volatile(&filter.input),
        LogicalPlan::Join(join) => join.filter.as_ref().is_some_and(Expr::is_volatile),
        _ => false,
    }
}

/// Moves the leakproof conditions of a filter below the security barrier beneath it. Returns `None` if there are none.
fn below_barrier(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = plan else { return Ok(None) };
    let LogicalPlan::Filter(barrier) = &*filter.input else { return Ok(None) };
    let admits = |tree: &Tree| {
        matches!(tree, Tree::Call { function, args, .. }
            if std::ptr::eq(*function, &raw const BARRIER) && matches!(args[..], [Tree::Const(Datum::Bool(true), _)]))
    };
    if !tree_of(&barrier.predicate).is_some_and(admits) {
        return Ok(None);
    }
    let is_leakproof = |part: &Expr| {
        let Expr::ScalarFunction(call) = part else { return matches!(part, Expr::Column(_)) };
        call.args.iter().all(|arg| matches!(arg, Expr::Column(_)))
            && !part.is_volatile()
            && tree_of(part).is_some_and(|tree| tree.is_leakproof(None))
    };
    let (below, above): (Vec<Expr>, Vec<Expr>) =
        split_conjunction(&filter.predicate).into_iter().cloned().partition(is_leakproof);
    let Some(below) = conjunction(below) else { return Ok(None) };
    let mut moved = LogicalPlan::Filter(Filter::try_new(below, barrier.input.clone())?);
    for predicate in std::iter::once(barrier.predicate.clone()).chain(conjunction(above)) {
        moved = LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(moved))?);
    }
    Ok(Some(moved))
}

/// Returns the bound expression that a call evaluates.
pub(crate) fn tree_of(expr: &Expr) -> Option<&Tree> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.func.inner().downcast_ref::<Eval>().map(|eval| &*eval.tree)
}
