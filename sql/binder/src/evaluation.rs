//! Rules that both executors follow about how often an expression is evaluated.
//!
//! Rewrites and planners copy expressions. Copying must not change an answer, so all copies of a subquery that could
//! give another result share one evaluation.

use std::sync::Arc;

use cairn_sql_types::kernel::Volatility;

use crate::stages::Visit;
use crate::tree::{AggregateCall, Body, Distinct, Expr, OutputColumn, Query, Statement, Subquery, Target};

/// The identity of a subquery in an expression. Clones have the same one; a subquery that is written twice has two.
///
/// It is the allocation that holds the name of the first column, which `clone` shares.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct SubqueryId(Arc<str>);

impl PartialEq for SubqueryId {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Subquery {
    /// Gives the subquery an identity of its own. A bound column name may be shared with the catalog.
    pub(crate) fn with_new_identity(mut self) -> Self {
        if let Some(first) = self.query.columns.first_mut() {
            first.name = Arc::from(&*first.name);
        }
        self
    }

    /// Returns the identity under which copies share their result, or `None` if each may be evaluated on its own.
    #[doc(hidden)]
    pub fn shared_identity(&self) -> Option<SubqueryId> {
        let first = self.query.columns.first()?;
        let mut picks_rows = false;
        self.query.for_each_query(&mut |query| {
            picks_rows |= query.limit.is_some()
                || query.offset.is_some() && !query.admits_leakproof_conditions()
                || !query.locking.is_empty()
                || matches!(&query.body, Body::Select(select) if matches!(select.distinct, Distinct::On(_)));
        });
        (picks_rows || self.query.any_expr(&mut is_volatile_call)).then(|| SubqueryId(first.name.clone()))
    }
}

fn is_volatile_call(node: &Expr) -> bool {
    matches!(node, Expr::Call { function, .. } | Expr::SetCall { function, .. }
        if function.volatility == Volatility::Volatile)
}

impl Expr {
    /// Returns whether each evaluation calls a volatile function. An uncorrelated subquery runs only once.
    pub(crate) fn is_volatile(&self) -> bool {
        let is_repeated = |inner: &Subquery| !inner.outer.is_empty() && inner.query.any_expr(&mut is_volatile_call);
        self.any(|part| is_volatile_call(part) || part.subquery().is_some_and(is_repeated))
    }

    /// Returns a call in FROM in the form for a scan that runs repeatedly. As in PostgreSQL, a call that reads no
    /// column is evaluated only once, so its volatile parts become uncorrelated subqueries.
    #[doc(hidden)]
    #[must_use]
    pub fn for_rescans(&self) -> Expr {
        match self {
            _ if !self.is_volatile() || !self.columns().is_empty() => self.clone(),
            Expr::SetCall { function, args, ty } => {
                Expr::SetCall { function, args: args.iter().map(Expr::for_rescans).collect(), ty: *ty }
            }
            _ if self.returns_set() => self.clone(),
            _ => {
                let columns = vec![OutputColumn { name: "value".into(), ty: self.ty(), source: None }];
                let query =
                    Query::select(Vec::new(), None, vec![Target { expr: self.clone(), hidden: false }], columns);
                Expr::Scalar(Box::new(Subquery { query, outer: Vec::new() }), self.ty())
            }
        }
    }
}

impl AggregateCall {
    /// If a sort key repeats a volatile argument, rewrites it to read that argument's value. `value` returns the
    /// expression for the value of the argument at a position.
    #[doc(hidden)]
    pub fn key_over_arguments(&self, key: &Expr, value: &dyn Fn(usize) -> Expr) -> Option<Expr> {
        fn unlabeled(expr: &Expr) -> &Expr {
            if let Expr::Relabel(inner, _) = expr { unlabeled(inner) } else { expr }
        }
        let is_repeated = |arg: &Expr| arg.is_volatile() && crate::walk::alike(unlabeled(arg), unlabeled(key));
        if let Some(at) = self.args.iter().rposition(is_repeated) {
            return Some(Expr::Relabel(Box::new(value(at)), key.ty()));
        }
        let (collated, locale) = key.as_sort_key()?;
        Some(self.key_over_arguments(collated, value)?.sort_key(locale))
    }
}

impl Statement {
    /// Returns whether a volatile sort key may contain a literal. Such a key shares its evaluation with an equal
    /// target or argument, and equal literals are no longer equal once one of them is a parameter.
    #[doc(hidden)]
    pub fn has_literal_in_volatile_key(&self) -> bool {
        let mut keys = VolatileKeys { found: false };
        self.clone().visit(&mut keys);
        keys.found
    }
}

struct VolatileKeys {
    found: bool,
}

impl Visit for VolatileKeys {
    fn query(&mut self, query: &mut Query) {
        query.for_each_query(&mut |query| {
            let Body::Select(select) = &query.body else { return };
            let calls = select.grouping.iter().flat_map(|grouping| &grouping.aggregates);
            let of_calls = calls.flat_map(|call| &call.order_by).map(|key| &key.expr);
            let mut keys = query.order_by.iter().map(|key| &select.targets[key.target].expr).chain(of_calls);
            self.found |= keys.any(|key| {
                key.is_volatile()
                    && key.any(|part| matches!(part, Expr::Const(..) | Expr::Param(..)) || part.is_subquery())
            });
        });
    }
}
