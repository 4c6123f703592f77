//! The plan tree of a logical plan, for EXPLAIN.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::{AggregateStrategy, JoinMethod, NodeKind, PlanNode, PlanTree, Property, ScanNode};
use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Datum, TypeId, io, operators};
use datafusion::common::JoinType;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, TableScan};

use crate::leaf::Leaf;
use crate::leaf::condition::Condition;
use crate::leaf::key::Access;
use crate::leaf::source::Source;
use crate::materialize::{self, Materialized, MaterializedTable};

/// Describes a plan. A materialized subplan is shown at its first reader.
pub(crate) fn tree(plan: &LogicalPlan, session: &SessionState) -> PlanTree {
    tree_of(Describer { session, shown: Vec::new() }.nodes(plan))
}

/// Builds the tree of the topmost visible operator.
pub(crate) fn tree_of(mut top: Vec<PlanNode>) -> PlanTree {
    PlanTree::new(top.pop().unwrap_or_else(|| PlanNode::new("Result")), "analytics")
}

struct Describer<'a> {
    session: &'a SessionState,
    shown: Vec<*const Materialized>,
}

impl Describer<'_> {
    /// Describes an operator, or its inputs if PostgreSQL has no such node.
    fn nodes(&mut self, plan: &LogicalPlan) -> Vec<PlanNode> {
        let mut children = Vec::new();
        for input in plan.inputs() {
            children.extend(self.nodes(input));
        }
        if let Some(materialized) = materialized(plan).filter(|own| !self.shown.contains(&Arc::as_ptr(own))) {
            self.shown.push(Arc::as_ptr(&materialized));
            // A plan that cannot be optimized is shown as it is.
            let plan = self.session.optimize(&materialized.plan).unwrap_or_else(|_| materialized.plan.clone());
            children.extend(self.nodes(&plan));
        }
        match describe(plan) {
            Some(node) => vec![PlanNode { children, ..node }],
            None => children,
        }
    }
}

/// Returns the materialization that a scan reads, if any.
fn materialized(plan: &LogicalPlan) -> Option<Arc<Materialized>> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    crate::materialize::scanned::<MaterializedTable>(scan).map(|table| table.0.clone())
}

fn describe(plan: &LogicalPlan) -> Option<PlanNode> {
    let kind: NodeKind = match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => return None,
        LogicalPlan::TableScan(scan) => return Some(leaf(scan)),
        LogicalPlan::Filter(_) => "Filter".into(),
        LogicalPlan::Sort(_) => "Sort".into(),
        LogicalPlan::Limit(_) => "Limit".into(),
        LogicalPlan::EmptyRelation(_) => "Result".into(),
        LogicalPlan::RecursiveQuery(_) => "Recursive Union".into(),
        LogicalPlan::Aggregate(own) if own.group_expr.is_empty() => NodeKind::Aggregate(AggregateStrategy::Plain, None),
        LogicalPlan::Aggregate(_) => NodeKind::Aggregate(AggregateStrategy::Hashed, None),
        LogicalPlan::Extension(extension) => extension.node.name().into(),
        LogicalPlan::Join(join) if join.on.is_empty() => join_kind(JoinMethod::NestedLoop, join.join_type),
        LogicalPlan::Join(join) => join_kind(JoinMethod::Hash, join.join_type),
        other => other.display().to_string().into(),
    };
    Some(PlanNode::new(kind))
}

pub(crate) fn join_kind(method: JoinMethod, join_type: JoinType) -> NodeKind {
    let kind = match join_type {
        JoinType::Inner => None,
        JoinType::Left => Some("Left"),
        JoinType::Right => Some("Right"),
        JoinType::Full => Some("Full"),
        JoinType::LeftSemi | JoinType::RightSemi => Some("Semi"),
        JoinType::LeftAnti | JoinType::RightAnti => Some("Anti"),
        JoinType::LeftMark | JoinType::RightMark => Some("Mark"),
    };
    NodeKind::Join(method, kind)
}

/// Describes a reader of a materialized subplan.
pub(crate) fn materialized_kind(materialized: &Materialized) -> NodeKind {
    materialized.name.clone().map_or_else(|| "Materialize".into(), NodeKind::CteScan)
}

fn leaf(scan: &TableScan) -> PlanNode {
    if let Some(table) = materialize::scanned::<MaterializedTable>(scan) {
        return PlanNode::new(materialized_kind(&table.0));
    }
    let Some(leaf) = materialize::scanned::<Leaf>(scan) else { return PlanNode::new("WorkTable Scan") };
    let Ok((conditions, access)) = leaf.plan(&scan.filters) else { return PlanNode::new("Scan") };
    scanned(&leaf.source, access.as_ref(), &conditions)
}

/// Describes a leaf.
pub(crate) fn scanned(source: &Source, access: Option<&Access>, conditions: &[Condition]) -> PlanNode {
    let (kind, table) = match (source, access) {
        (Source::Table(table), Some(access)) => (access_kind(table, access), Some(table.clone())),
        (Source::Sequence(sequence), _) => (NodeKind::scan("Seq Scan", &sequence.name), None),
        (Source::File(file), _) => (NodeKind::scan("Function Scan", file.function()), None),
        (Source::System(relation), _) => (NodeKind::scan("Seq Scan", relation.name), None),
        (Source::Values(_), _) | (Source::Table(_), None) => (NodeKind::from("Values Scan"), None),
    };
    let filters: Vec<String> = conditions.iter().map(|condition| text(&condition.tree, table.as_deref())).collect();
    let mut node = PlanNode::new(kind);
    node.properties.extend((!filters.is_empty()).then(|| ("Filter", Property::conjunction(&filters))));
    node.scanned = table.map(|table| (table, conditions.iter().map(|condition| condition.tree.clone()).collect()));
    node
}

fn access_kind(table: &Table, access: &Access) -> NodeKind {
    let index = match (&access.index, &table.key) {
        (Some(index), _) => index.name.to_string(),
        (None, TableKey::Primary { name, .. }) if access.equal > 0 || access.ranged => name.to_string(),
        _ => return NodeKind::scan("Seq Scan", &table.name),
    };
    NodeKind::Scan(ScanNode { indexes: vec![index], ..ScanNode::new("Index Scan", &table.name) })
}

/// Formats a constant: `3`, `'x'::text`, `'1995-01-01'::date`.
fn constant(value: &Datum, ty: TypeId) -> String {
    let settings = EvalSettings { time_zone: Zone::Fixed(0), ..EvalSettings::default() };
    let text = io::output_string(&EvalContext { settings: &settings, host: &NoCatalogHost }, ty, value);
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Bool(value) => value.to_string(),
        Datum::Int2(_) | Datum::Int4(_) => text,
        _ => format!("'{}'::{}", text.replace('\'', "''"), ty.sql_name()),
    }
}

/// Formats a condition as approximate SQL.
fn text(tree: &Tree, table: Option<&Table>) -> String {
    let list =
        |args: &[Tree], separator: &str| args.iter().map(|arg| text(arg, table)).collect::<Vec<_>>().join(separator);
    match tree {
        Tree::Column(_, column, _) => match table.and_then(|table| table.columns.get(*column)) {
            Some(column) => column.name.to_string(),
            None => format!("column {}", column + 1),
        },
        Tree::Const(value, ty) => constant(value, ty.id),
        Tree::Relabel(arg, _) => text(arg, table),
        Tree::And(args) => format!("({})", list(args, " AND ")),
        Tree::Or(args) => format!("({})", list(args, " OR ")),
        Tree::Not(arg) => format!("(NOT {})", text(arg, table)),
        Tree::IsNull { arg, negated } => {
            format!("({} IS {}NULL)", text(arg, table), if *negated { "NOT " } else { "" })
        }
        Tree::Call { function, args, .. } => {
            let operator =
                operators::all().find(|operator| operator.function.oid == function.oid && operator.name != "@@@");
            match (operator, args.as_slice()) {
                (Some(operator), [left, right]) => {
                    format!("({} {} {})", text(left, table), operator.name, text(right, table))
                }
                _ => format!("{}({})", function.name, list(args, ", ")),
            }
        }
        Tree::InList { arg, list: values, negated, .. } => {
            format!("({} {}IN ({}))", text(arg, table), if *negated { "NOT " } else { "" }, list(values, ", "))
        }
        other => {
            let columns: Vec<String> = other
                .columns()
                .into_iter()
                .map(|(rel, column, ty)| text(&Tree::Column(rel, column, ty), table))
                .collect();
            format!("condition on {}", columns.join(", "))
        }
    }
}
