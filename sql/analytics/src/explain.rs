//! EXPLAIN output of logical plans, in PostgreSQL's format.

use std::sync::Arc;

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

/// Returns the lines of a plan. The last line names the executor. A materialized subplan is shown at its first reader.
pub(crate) fn lines(plan: &LogicalPlan, session: &SessionState) -> Vec<String> {
    let mut lines = Vec::new();
    Printer { session, shown: Vec::new() }.node(plan, 0, &mut lines);
    lines.push("Executor: analytics".to_owned());
    lines
}

struct Printer<'a> {
    session: &'a SessionState,
    shown: Vec<*const Materialized>,
}

impl Printer<'_> {
    fn node(&mut self, plan: &LogicalPlan, depth: usize, lines: &mut Vec<String>) {
        print(plan, depth, lines, &mut |input, depth, lines| self.node(input, depth, lines));
        let Some(materialized) =
            materialized(plan).filter(|materialized| !self.shown.contains(&Arc::as_ptr(materialized)))
        else {
            return;
        };
        self.shown.push(Arc::as_ptr(&materialized));
        // A plan that cannot be optimized is shown as it is.
        let plan = self.session.optimize(&materialized.plan).unwrap_or_else(|_| materialized.plan.clone());
        self.node(&plan, depth + 1, lines);
    }
}

/// Returns the materialization that a scan reads, if any.
fn materialized(plan: &LogicalPlan) -> Option<Arc<Materialized>> {
    let LogicalPlan::TableScan(scan) = plan else { return None };
    crate::materialize::scanned::<MaterializedTable>(scan).map(|table| table.0.clone())
}

/// Prints one node; `below` prints its inputs.
fn print(
    plan: &LogicalPlan,
    depth: usize,
    lines: &mut Vec<String>,
    below: &mut dyn FnMut(&LogicalPlan, usize, &mut Vec<String>),
) {
    let Some((title, details)) = describe(plan) else {
        // PostgreSQL shows no nodes for projections and aliases.
        return plan.inputs().into_iter().for_each(|input| below(input, depth, lines));
    };
    lines.extend(placed(title, details, depth));
    plan.inputs().into_iter().for_each(|input| below(input, depth + 1, lines));
}

/// Returns a node's title and detail lines, indented for `depth`.
pub(crate) fn placed(title: String, details: Vec<String>, depth: usize) -> impl Iterator<Item = String> {
    let (indent, arrow) = match depth {
        0 => (0, ""),
        depth => (6 * depth - 4, "->  "),
    };
    let title = format!("{:indent$}{arrow}{title}", "");
    let indent = 6 * depth + 2;
    std::iter::once(title).chain(details.into_iter().map(move |detail| format!("{:indent$}{detail}", "")))
}

fn describe(plan: &LogicalPlan) -> Option<(String, Vec<String>)> {
    let plain = |title: &str| Some((title.to_owned(), Vec::new()));
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => None,
        LogicalPlan::TableScan(scan) => Some(leaf(scan)),
        LogicalPlan::Filter(_) => plain("Filter"),
        LogicalPlan::Sort(_) => plain("Sort"),
        LogicalPlan::Limit(_) => plain("Limit"),
        LogicalPlan::EmptyRelation(_) => plain("Result"),
        LogicalPlan::RecursiveQuery(_) => plain("Recursive Union"),
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => plain("Aggregate"),
        LogicalPlan::Aggregate(_) => plain("HashAggregate"),
        LogicalPlan::Extension(extension) => plain(extension.node.name()),
        LogicalPlan::Join(join) => {
            plain(&join_title(if join.on.is_empty() { "Nested Loop" } else { "Hash" }, join.join_type))
        }
        other => Some((other.display().to_string(), Vec::new())),
    }
}

pub(crate) fn join_title(method: &str, join_type: JoinType) -> String {
    let kind = match join_type {
        JoinType::Inner => "",
        JoinType::Left => " Left",
        JoinType::Right => " Right",
        JoinType::Full => " Full",
        JoinType::LeftSemi | JoinType::RightSemi => " Semi",
        JoinType::LeftAnti | JoinType::RightAnti => " Anti",
        JoinType::LeftMark | JoinType::RightMark => " Mark",
    };
    let is_plain_loop = method == "Nested Loop" && kind.is_empty();
    format!("{method}{kind}{}", if is_plain_loop { "" } else { " Join" })
}

fn leaf(scan: &TableScan) -> (String, Vec<String>) {
    let unknown = || ("Scan".to_owned(), Vec::new());
    if let Some(table) = materialize::scanned::<MaterializedTable>(scan) {
        return (table.0.title(), Vec::new());
    }
    let Some(leaf) = materialize::scanned::<Leaf>(scan) else { return ("WorkTable Scan".to_owned(), Vec::new()) };
    let Ok((conditions, access)) = leaf.plan(&scan.filters) else { return unknown() };
    scanned(&leaf.source, access.as_ref(), &conditions)
}

/// Returns the title and filter lines of a leaf.
pub(crate) fn scanned(source: &Source, access: Option<&Access>, conditions: &[Condition]) -> (String, Vec<String>) {
    let (title, table) = match (source, access) {
        (Source::Table(table), Some(access)) => (access_title(table, access), Some(&**table)),
        (Source::Sequence(sequence), _) => (format!("Seq Scan on {}", sequence.name), None),
        (Source::File(file), _) => (format!("Function Scan on {}", file.function()), None),
        (Source::System(relation), _) => (format!("Seq Scan on {}", relation.name), None),
        (Source::Values(_), _) | (Source::Table(_), None) => ("Values Scan".to_owned(), None),
    };
    let filters: Vec<String> = conditions.iter().map(|condition| text(&condition.tree, table)).collect();
    let details = match filters.len() {
        0 => Vec::new(),
        1 => vec![format!("Filter: {}", filters[0])],
        _ => vec![format!("Filter: ({})", filters.join(" AND "))],
    };
    (title, details)
}

fn access_title(table: &Table, access: &Access) -> String {
    let narrowed = access.equal > 0 || access.ranged;
    match (&access.index, &table.key) {
        (Some(index), _) => format!("Index Scan using {} on {}", index.name, table.name),
        (None, TableKey::Primary { name, .. }) if narrowed => format!("Index Scan using {name} on {}", table.name),
        _ => format!("Seq Scan on {}", table.name),
    }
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
