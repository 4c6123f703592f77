//! Completes the estimates of a plan tree.
//!
//! The short planner's operators carry its own estimates. The analytics executor plans only when it runs, so its scans
//! and its result are estimated by the short planner, and its other operators from their inputs.

use cairn_sql_binder::plan_tree::{AggregateStrategy, Estimate, JoinMethod, NodeKind, PlanNode};
use cairn_sql_binder::tree::Expr;
use cairn_sql_exec::backend::Backend;
use cairn_sql_short::{PlanInputs, estimate_scan};
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::{Type, TypeId};

/// The assumed rows and width of a relation without statistics, such as a file.
const DEFAULT_ROWS: f64 = 1000.0;
const DEFAULT_WIDTH: i64 = 32;

/// The assumed number of groups, as in PostgreSQL.
const DEFAULT_GROUPS: f64 = 200.0;

/// The microseconds that an operator without an estimate is assumed to spend on each input row.
const ROW_MICROS: f64 = 0.03;

/// Estimates the width of a row of these types in bytes (`get_typavgwidth`).
pub(crate) fn width(types: impl Iterator<Item = Type>) -> i64 {
    let one = |ty: Type| match TypeInfo::of(ty.id).map(|info| i64::from(info.length)) {
        Some(fixed) if fixed > 0 => fixed,
        _ => match i64::from(ty.modifier) - 4 {
            length if ty.id == TypeId::BPCHAR && length > 0 => length,
            length if ty.id == TypeId::VARCHAR && length > 0 => length.min(32 + (length - 32).max(0) / 2).min(516),
            _ => 32,
        },
    };
    types.map(one).sum()
}

/// Gives every operator of a subtree an estimate and a width.
pub(crate) fn complete(node: &mut PlanNode, backend: &Backend) {
    for child in &mut node.children {
        complete(child, backend);
    }
    let inputs = || node.children.iter().filter(|child| child.role.is_none());
    let bytes = match (&node.scanned, &node.kind) {
        (Some((table, _)), _) => width(table.live_columns().map(|(_, column)| column.ty)),
        (None, NodeKind::Join(..)) => inputs().map(|input| input.width).sum(),
        (None, _) => inputs().map(|input| input.width).max().unwrap_or(DEFAULT_WIDTH),
    };
    let estimates: Vec<Estimate> = inputs().filter_map(|input| input.estimate).collect();
    let estimate =
        node.estimate.or_else(|| of_scan(node, backend)).unwrap_or_else(|| of_inputs(&node.kind, &estimates));
    (node.estimate, node.width) = (Some(Estimate { rows: estimate.rows.round().max(1.0), ..estimate }), bytes);
}

fn of_scan(node: &PlanNode, backend: &Backend) -> Option<Estimate> {
    let (table, conditions) = node.scanned.as_ref()?;
    let conditions: Vec<&Expr> = conditions.iter().map(|condition| &**condition).collect();
    let estimate = backend.with_fold_context(|context| {
        let inputs = PlanInputs { statistics: backend, params: None, context, is_measured: false };
        Ok(estimate_scan(table, &conditions, &backend.catalog(), inputs))
    });
    estimate.ok().flatten()
}

fn of_inputs(kind: &NodeKind, inputs: &[Estimate]) -> Estimate {
    let read: f64 = if inputs.is_empty() { DEFAULT_ROWS } else { inputs.iter().map(|input| input.rows).sum() };
    let total = inputs.iter().map(|input| input.total).sum::<f64>() + ROW_MICROS * read;
    let startup = inputs.first().map_or(0.0, |first| first.startup);
    let (rows, startup) = match (kind, inputs) {
        (NodeKind::Aggregate(AggregateStrategy::Plain, _), _) => (1.0, total),
        (NodeKind::Aggregate(..), _) => (read.min(DEFAULT_GROUPS), total),
        (NodeKind::Join(JoinMethod::NestedLoop, _), [outer, inner]) => (outer.rows * inner.rows, startup),
        (NodeKind::Join(..), [outer, inner]) => (outer.rows.max(inner.rows), startup),
        _ => (read, startup),
    };
    Estimate { rows, startup, total }
}
