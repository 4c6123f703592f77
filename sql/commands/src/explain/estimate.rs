//! Estimates for EXPLAIN: rows, width and cost in PostgreSQL's units. They serve readers and programs that compare
//! plans, such as `postgres_fdw` with `use_remote_estimate`.
//!
//! They are computed from the plan's text, the tables' row counts and PostgreSQL's default selectivities, in the same
//! way for both executors. The planners have their own cost models and do not use these figures.

use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::{Type, TypeId};
use rustc_hash::FxHashMap;

use crate::explain::format::parse_title;
use crate::explain::tree::{Node, tree};

/// The default row estimate.
const DEFAULT_ROWS: f64 = 1000.0;

/// The row estimate for a system relation.
const SYSTEM_ROWS: f64 = 300.0;

/// PostgreSQL's `cpu_tuple_cost`, `cpu_operator_cost`, and `seq_page_cost` of a page of 8 KiB.
const CPU_TUPLE_COST: f64 = 0.01;

const CPU_OPERATOR_COST: f64 = 0.0025;

const BYTE_COST: f64 = 1.0 / 8192.0;

/// The default number of distinct values in a column (`DEFAULT_NUM_DISTINCT`).
const DEFAULT_NUM_DISTINCT: f64 = 200.0;

/// The selectivity of a condition other than `=` (`DEFAULT_INEQ_SEL`).
const DEFAULT_INEQ_SEL: f64 = 1.0 / 3.0;

/// The estimate for one operator.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Estimate {
    /// Cost before the first row.
    pub(crate) startup: f64,
    /// Cost of all rows.
    pub(crate) total: f64,
    pub(crate) rows: f64,
    /// The row width in bytes.
    pub(crate) width: i64,
}

/// Estimates by the operator's line number in the plan.
pub(crate) type Estimates = FxHashMap<usize, Estimate>;

/// The inputs of the estimates.
#[derive(Clone, Debug, Default)]
pub(crate) struct EstimateInputs {
    pub(crate) tables: Vec<TableEstimate>,
    /// The LIMIT, if its value is known.
    pub(crate) limit: Option<f64>,
    /// The number of rows in the statement's own VALUES.
    pub(crate) values: Option<f64>,
    /// The width of a result row in bytes, or `None` if the statement returns no rows.
    pub(crate) width: Option<i64>,
}

/// A table that the statement uses.
#[derive(Clone, Debug)]
pub(crate) struct TableEstimate {
    name: String,
    rows: f64,
    width: i64,
    /// Unique indexes, with their numbers of columns.
    unique: Vec<(String, usize)>,
}

impl TableEstimate {
    pub(crate) fn new(table: &Table, rows: u64) -> Self {
        let mut unique: Vec<(String, usize)> = table
            .indexes
            .iter()
            .filter(|index| index.unique && index.predicate.is_none())
            .map(|index| (index.name.to_string(), index.columns.len()))
            .collect();
        if let TableKey::Primary { name, columns, .. } = &table.key {
            unique.push((name.to_string(), columns.len()));
        }
        let columns = table.columns.iter().filter(|column| !column.dropped);
        Self { name: table.name.to_string(), rows: rows as f64, width: width(columns.map(|column| column.ty)), unique }
    }
}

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

/// Estimates for all operators of a plan.
pub(crate) fn estimates(lines: &[String], known: &EstimateInputs) -> Estimates {
    let mut all = Estimates::default();
    for root in tree(lines).iter().filter(|root| crate::explain::format::summary(&root.title).is_none()) {
        estimate(root, known, true, &mut all);
    }
    all
}

/// Estimates a subtree. `returned` means that its rows are the statement's result.
fn estimate(node: &Node, known: &EstimateInputs, returned: bool, all: &mut Estimates) -> Estimate {
    let (kind, details) = parse_title(&node.title);
    let passes = matches!(kind, "Limit" | "LockRows" | "Sort" | "Incremental Sort" | "Filter" | "Unique");
    let (subplans, inputs): (Vec<&Node>, Vec<&Node>) = node.children.iter().partition(|child| child.subplan.is_some());
    let inputs: Vec<Estimate> = inputs.iter().map(|child| estimate(child, known, returned && passes, all)).collect();
    let detail = |name: &str| {
        let found = details.iter().find(|(detail, _)| *detail == name);
        found.and_then(|(_, value)| value.text()).unwrap_or_default()
    };
    let mut result = match kind {
        "Seq Scan" | "Index Scan" | "Index Only Scan" | "Index Union Scan" | "Inverted Index Scan" => {
            let table = known.tables.iter().find(|table| table.name == detail("Relation Name"));
            scan(node, table, detail("Index Name"))
        }
        "ModifyTable" => {
            let below = sum(&inputs);
            Estimate { rows: if known.width.is_some() { below.rows } else { 0.0 }, width: 0, ..below }
        }
        "Values Scan" => leaf_estimate(known.values.unwrap_or(DEFAULT_ROWS)),
        "Result" if inputs.is_empty() => leaf_estimate(1.0),
        "Limit" => limit_estimate(sum(&inputs), known.limit.filter(|_| returned)),
        "Sort" => {
            let below = sum(&inputs);
            let startup = below.total + 2.0 * CPU_OPERATOR_COST * below.rows * below.rows.max(2.0).log2();
            Estimate { startup, total: startup + CPU_OPERATOR_COST * below.rows, ..below }
        }
        "Filter" => {
            let below = sum(&inputs);
            let total = below.total + CPU_OPERATOR_COST * below.rows;
            Estimate { rows: (below.rows * DEFAULT_INEQ_SEL).ceil(), total, ..below }
        }
        "Aggregate" => {
            let below = sum(&inputs);
            let rows = if detail("Strategy") == "Plain" { 1.0 } else { below.rows.min(DEFAULT_NUM_DISTINCT) };
            let startup = below.total + CPU_OPERATOR_COST * below.rows;
            Estimate { startup, total: startup + CPU_TUPLE_COST * rows, rows, width: below.width }
        }
        "Nested Loop" | "Hash Join" => join_estimate(kind, detail("Join Type"), &inputs),
        _ if inputs.is_empty() => leaf_estimate(DEFAULT_ROWS),
        _ => {
            let below = sum(&inputs);
            Estimate { total: below.total + CPU_TUPLE_COST * below.rows, ..below }
        }
    };
    result.total += subplans.iter().map(|subplan| estimate(subplan, known, false, all).total).sum::<f64>();
    result.rows = if kind == "ModifyTable" { result.rows } else { result.rows.round().max(1.0) };
    if returned && let Some(width) = known.width {
        result.width = width;
    }
    all.insert(node.line, result);
    result
}

/// Estimates a source of rows without inputs.
fn leaf_estimate(rows: f64) -> Estimate {
    Estimate { startup: 0.0, total: CPU_TUPLE_COST * rows, rows, width: 32 }
}

/// Estimates the concatenation of the inputs.
fn sum(inputs: &[Estimate]) -> Estimate {
    let Some(first) = inputs.first() else { return leaf_estimate(DEFAULT_ROWS) };
    let all = |of: fn(&Estimate) -> f64| inputs.iter().map(of).sum();
    let width = inputs.iter().map(|input| input.width).max().unwrap_or(0);
    Estimate { startup: first.startup, total: all(|input| input.total), rows: all(|input| input.rows), width }
}

fn scan(node: &Node, table: Option<&TableEstimate>, index: &str) -> Estimate {
    let conditions = |name: &str| -> Vec<&str> {
        let found = node.properties.iter().find_map(|property| property.strip_prefix(name));
        found.map(|text| text.split(" AND ").collect()).unwrap_or_default()
    };
    let share = |conditions: &[&str]| -> f64 {
        conditions
            .iter()
            .map(|text| if text.contains(" = ") { 1.0 / DEFAULT_NUM_DISTINCT } else { DEFAULT_INEQ_SEL })
            .product()
    };
    let (all, width) = table.map_or((SYSTEM_ROWS, 64), |table| (table.rows, table.width));
    let (keys, filters) = (conditions("Index Cond: "), conditions("Filter: "));
    let equal = keys.iter().filter(|text| text.contains(" = ") && !text.contains(" = ANY ")).count();
    let unique = table.and_then(|table| table.unique.iter().find(|(name, _)| name == index));
    let read = match unique {
        Some((_, columns)) if equal >= *columns => all.min(1.0),
        _ => all * share(&keys),
    }
    .max(1.0);
    let search = if index.is_empty() { 0.0 } else { CPU_OPERATOR_COST * all.max(2.0).log2() };
    let each = CPU_TUPLE_COST + BYTE_COST * width as f64 + CPU_OPERATOR_COST * (keys.len() + filters.len()) as f64;
    Estimate { startup: search, total: search + read * each, rows: read * share(&filters), width }
}

fn limit_estimate(below: Estimate, limit: Option<f64>) -> Estimate {
    // PostgreSQL assumes 10 % of the rows if the limit is unknown.
    let rows = limit.unwrap_or((below.rows / 10.0).ceil()).min(below.rows).max(1.0);
    let total = below.startup + (below.total - below.startup) * rows / below.rows.max(1.0);
    Estimate { total, rows, ..below }
}

fn join_estimate(kind: &str, join: &str, inputs: &[Estimate]) -> Estimate {
    let [outer, inner] = inputs else { return sum(inputs) };
    let pairs = match kind {
        "Nested Loop" => outer.rows * inner.rows,
        _ => outer.rows.max(inner.rows),
    };
    let rows = match join {
        "Left" => pairs.max(outer.rows),
        "Right" => pairs.max(inner.rows),
        "Full" => pairs.max(outer.rows + inner.rows),
        "Semi" | "Anti" | "Mark" => outer.rows,
        _ => pairs,
    };
    let startup = if kind == "Nested Loop" { outer.startup + inner.startup } else { outer.startup + inner.total };
    let work = match kind {
        "Nested Loop" => outer.total + outer.rows * inner.total,
        _ => outer.total + inner.total + CPU_OPERATOR_COST * (outer.rows + inner.rows),
    };
    Estimate { startup, total: work.max(startup) + CPU_TUPLE_COST * rows, rows, width: outer.width + inner.width }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known() -> EstimateInputs {
        let table =
            TableEstimate { name: "t".to_owned(), rows: 500.0, width: 36, unique: vec![("t_pkey".to_owned(), 1)] };
        EstimateInputs { tables: vec![table], width: Some(4), ..EstimateInputs::default() }
    }

    fn of(lines: &[&str], known: &EstimateInputs) -> Estimates {
        estimates(&lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>(), known)
    }

    #[test]
    fn a_key_finds_one_row_and_a_scan_all() {
        let whole = of(&["Seq Scan on t", "Executor: short"], &known())[&0];
        assert_eq!((whole.rows, whole.width), (500.0, 4));
        let one = of(&["Index Scan using t_pkey on t", "  Index Cond: (id = 4)"], &known())[&0];
        assert_eq!(one.rows, 1.0);
        assert!(one.total < whole.total);
    }

    #[test]
    fn a_limit_ends_early() {
        let known = EstimateInputs { limit: Some(5.0), ..known() };
        let plan = of(&["Limit", "  ->  Seq Scan on t"], &known);
        assert_eq!((plan[&0].rows, plan[&1].rows), (5.0, 500.0));
        assert!(plan[&0].total < plan[&1].total / 50.0);
    }

    #[test]
    fn a_write_without_returning_has_no_rows() {
        let quiet = EstimateInputs { width: None, ..known() };
        let lines = ["Update on t", "  ->  Seq Scan on t"];
        assert_eq!((of(&lines, &quiet)[&0].rows, of(&lines, &known())[&0].rows), (0.0, 500.0));
    }
}
