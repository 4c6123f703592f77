//! Rebinds a logical plan to another run. Each of Cairn's nodes gets the new run and its parameters, and starts without
//! state.

use std::any::Any;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result, not_impl_err};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{Expr, Extension, LogicalPlan};
use rustc_hash::FxHashMap;

use crate::append::Append;
use crate::context::Run;
use crate::error::wrap;
use crate::leaf::Leaf;
use crate::materialize::{Materialized, MaterializedTable};
use crate::transform::Transform;
use crate::{aggregate, function};

/// Maximum operators and expressions in a cached plan. The plan occupies memory as long as its statement is cached, and
/// a core has to drop it.
const PARTS_MAX: usize = 5000;

/// Returns a copy of the plan for `run`. Fails if the plan is too large or contains an unknown node, which might hold
/// state.
pub(super) fn rebind(plan: &LogicalPlan, run: &Arc<Run>) -> Result<LogicalPlan> {
    Rebinder { run, materialized: FxHashMap::default(), parts: 0 }.plan(plan)
}

struct Rebinder<'a> {
    run: &'a Arc<Run>,
    /// Maps old materializations to new ones, so that their readers still share them.
    materialized: FxHashMap<*const Materialized, Arc<Materialized>>,
    parts: usize,
}

impl Rebinder<'_> {
    fn plan(&mut self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let node = |node: LogicalPlan| {
            self.count()?;
            let node = node.map_expressions(|expr| expr.transform_down(|expr| self.expr(expr))).data()?;
            self.operator(node).map(Transformed::yes)
        };
        plan.clone().transform_down(node).data()
    }

    fn operator(&mut self, node: LogicalPlan) -> Result<LogicalPlan> {
        match node {
            LogicalPlan::TableScan(mut scan) => {
                scan.source = provider_as_source(self.relation(source_as_provider(&scan.source)?)?);
                Ok(LogicalPlan::TableScan(scan))
            }
            LogicalPlan::Extension(own) if !own.node.as_any().is::<Append>() => {
                let Some(node) = own.node.as_any().downcast_ref::<Transform>() else { return unknown() };
                let mut node = node.clone();
                node.transform = node.transform.for_run(self.run);
                Ok(LogicalPlan::Extension(Extension { node: Arc::new(node) }))
            }
            other => Ok(other),
        }
    }

    fn relation(&mut self, provider: Arc<dyn TableProvider>) -> Result<Arc<dyn TableProvider>> {
        let any: &dyn Any = &*provider;
        if let Some(leaf) = any.downcast_ref::<Leaf>() {
            return Ok(Arc::new(leaf.for_run(self.run)));
        }
        let Some(MaterializedTable(old)) = any.downcast_ref() else {
            return if any.is::<CteWorkTable>() { Ok(provider) } else { unknown() };
        };
        if !self.materialized.contains_key(&Arc::as_ptr(old)) {
            let new = Arc::new(old.with_plan(self.plan(&old.plan)?));
            self.materialized.insert(Arc::as_ptr(old), new);
        }
        Ok(Arc::new(MaterializedTable(self.materialized[&Arc::as_ptr(old)].clone())))
    }

    fn expr(&mut self, mut expr: Expr) -> Result<Transformed<Expr>> {
        self.count()?;
        match &mut expr {
            Expr::ScalarFunction(call) => {
                call.func = function::for_run(&call.func, self.run).map_err(wrap)?.map_or_else(unknown, Ok)?;
            }
            Expr::AggregateFunction(call) => {
                call.func = aggregate::for_run(&call.func, self.run).map_or_else(unknown, Ok)?;
            }
            _ => return Ok(Transformed::no(expr)),
        }
        Ok(Transformed::yes(expr))
    }

    fn count(&mut self) -> Result<()> {
        self.parts += 1;
        if self.parts > PARTS_MAX { not_impl_err!("plan is too large to cache") } else { Ok(()) }
    }
}

fn unknown<T>() -> Result<T> {
    not_impl_err!("plan contains a node that cannot be cached")
}
