//! The plan tree that both executors return for EXPLAIN, and its text in PostgreSQL's format.

use std::fmt;
use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::functions::quote_ident;

use crate::tree::Expr;

/// A whole plan.
#[derive(Clone, Debug)]
pub struct PlanTree {
    /// The operator that returns the result.
    pub root: PlanNode,
    /// The properties of the whole plan, such as its executor.
    pub summary: Vec<(&'static str, String)>,
}

/// An operator.
#[derive(Clone, Debug)]
pub struct PlanNode {
    /// What it does.
    pub kind: NodeKind,
    /// How its parent uses it, unless it is a plain input.
    pub role: Option<SubplanRole>,
    /// Its conditions and keys.
    pub properties: Vec<(&'static str, Property)>,
    /// The table that it scans, and the conditions of the scan if it has no estimate.
    pub scanned: Option<(Arc<Table>, Vec<Arc<Expr>>)>,
    /// The planner's estimate.
    pub estimate: Option<Estimate>,
    /// The estimated bytes of a row.
    pub width: i64,
    /// The measurements of EXPLAIN ANALYZE.
    pub actual: Option<Measurement>,
    /// Its inputs and subplans.
    pub children: Vec<PlanNode>,
}

/// The type of an operator.
#[derive(Clone, Debug)]
pub enum NodeKind {
    /// An operator that has only a name.
    Plain(String),
    /// The scan of a relation.
    Scan(ScanNode),
    /// The scan of the CTE with this name.
    CteScan(Arc<str>),
    /// A write: its operation, such as `Insert`, and its table.
    Modify(&'static str, Arc<str>),
    /// A join: its method, and its type, such as `Left`, unless it is an inner join.
    Join(JoinMethod, Option<&'static str>),
    /// An aggregation: its strategy, and its stage if it is parallel.
    Aggregate(AggregateStrategy, Option<&'static str>),
}

/// The scan of a relation.
#[derive(Clone, Debug)]
pub struct ScanNode {
    /// The node type, such as `Index Scan`.
    pub method: String,
    /// Whether it runs against the order of its index.
    pub backward: bool,
    /// The indexes that it reads.
    pub indexes: Vec<String>,
    /// The name of the relation.
    pub relation: String,
    /// The name by which the statement refers to the relation.
    pub alias: String,
}

/// A join method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinMethod {
    /// Runs the inner side for each outer row.
    NestedLoop,
    /// Looks rows up in a hash table.
    Hash,
    /// Merges sorted inputs.
    Merge,
}

/// How an aggregation finds its groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AggregateStrategy {
    /// There is one group.
    Plain,
    /// In a hash table.
    Hashed,
    /// By the order of the input.
    Sorted,
}

/// The role of a child that is not an input.
#[derive(Clone, Debug)]
pub enum SubplanRole {
    /// The uncorrelated subquery with this number.
    InitPlan(usize),
    /// The correlated subquery with this number.
    SubPlan(usize),
    /// The query of the CTE with this name.
    Cte(Arc<str>),
    /// The plan that starts if the parent exceeds its estimate.
    Fallback,
}

/// The value of an operator's property.
#[derive(Clone, Debug)]
pub enum Property {
    /// A condition.
    Text(String),
    /// A list of expressions. If it is empty, only the label is shown.
    List(Vec<String>),
}

/// The estimate for one execution of an operator.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    /// The rows that it returns.
    pub rows: f64,
    /// The microseconds until its first row.
    pub startup: f64,
    /// The microseconds until its end.
    pub total: f64,
}

/// The measurements of an operator, averaged over its executions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Measurement {
    /// The number of executions.
    pub loops: u64,
    /// The rows returned.
    pub rows: u64,
    /// Milliseconds until the first row.
    pub first_ms: f64,
    /// Milliseconds until the end.
    pub total_ms: f64,
}

impl PlanTree {
    /// Creates the plan of the executor with this name.
    pub fn new(root: PlanNode, executor: &str) -> Self {
        Self { root, summary: vec![("Executor", executor.to_owned())] }
    }

    /// Returns the lines of the text without figures, each with the operator that it starts.
    pub fn lines(&self) -> Vec<(String, Option<&PlanNode>)> {
        let mut lines = Vec::new();
        self.root.print(0, &mut lines);
        lines.extend(self.summary.iter().map(|(label, text)| (format!("{label}: {text}"), None)));
        lines
    }

    /// Returns the text without figures.
    pub fn text(&self) -> Vec<String> {
        self.lines().into_iter().map(|(text, _)| text).collect()
    }
}

impl PlanNode {
    /// Creates an operator without properties and children.
    pub fn new(kind: impl Into<NodeKind>) -> Self {
        let (kind, properties, children) = (kind.into(), Vec::new(), Vec::new());
        Self { kind, role: None, properties, scanned: None, estimate: None, width: 0, actual: None, children }
    }

    /// Prints the node, whose text starts in this column. All nodes but the root get an arrow.
    fn print<'n>(&'n self, mut column: usize, lines: &mut Vec<(String, Option<&'n PlanNode>)>) {
        let indented = |indent: usize, text: String| " ".repeat(indent) + &text;
        if let Some(role) = &self.role {
            lines.push((indented(column.saturating_sub(4), role.to_string()), None));
            column += 2;
        }
        let title = match column.checked_sub(4) {
            Some(indent) => indented(indent, format!("->  {}", self.kind)),
            None => self.kind.to_string(),
        };
        lines.push((title, Some(self)));
        for (label, property) in &self.properties {
            let text = match property {
                Property::Text(text) => format!("{label}: {text}"),
                Property::List(items) if items.is_empty() => (*label).to_owned(),
                Property::List(items) => format!("{label}: {}", items.join(", ")),
            };
            lines.push((indented(column + 2, text), None));
        }
        for child in &self.children {
            child.print(column + 6, lines);
        }
    }
}

impl Property {
    /// Joins conditions with AND.
    pub fn conjunction(conditions: &[String]) -> Self {
        Self::Text(match conditions {
            [only] => only.clone(),
            all => format!("({})", all.join(" AND ")),
        })
    }
}

impl ScanNode {
    /// Describes a forward scan without an index or an alias.
    pub fn new(method: &str, relation: &str) -> Self {
        let (method, alias, relation) = (method.to_owned(), relation.to_owned(), relation.to_owned());
        Self { method, backward: false, indexes: Vec::new(), relation, alias }
    }
}

impl NodeKind {
    /// See [`ScanNode::new`].
    pub fn scan(method: &str, relation: &str) -> Self {
        Self::Scan(ScanNode::new(method, relation))
    }
}

impl From<&str> for NodeKind {
    fn from(name: &str) -> Self {
        Self::Plain(name.to_owned())
    }
}

impl From<String> for NodeKind {
    fn from(name: String) -> Self {
        Self::Plain(name)
    }
}

impl fmt::Display for NodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = |word: &Option<&str>| word.map(|word| format!("{word} ")).unwrap_or_default();
        match self {
            Self::Plain(name) => f.write_str(name),
            Self::Scan(scan) => write!(f, "{scan}"),
            Self::CteScan(name) => write!(f, "CTE Scan on {}", quote_ident(name)),
            Self::Modify(operation, table) => write!(f, "{operation} on {}", quote_ident(table)),
            Self::Join(JoinMethod::NestedLoop, None) => f.write_str("Nested Loop"),
            Self::Join(JoinMethod::NestedLoop, kind) => write!(f, "Nested Loop {}Join", word(kind)),
            Self::Join(JoinMethod::Hash, kind) => write!(f, "Hash {}Join", word(kind)),
            Self::Join(JoinMethod::Merge, kind) => write!(f, "Merge {}Join", word(kind)),
            Self::Aggregate(AggregateStrategy::Plain, stage) => write!(f, "{}Aggregate", word(stage)),
            Self::Aggregate(AggregateStrategy::Hashed, stage) => write!(f, "{}HashAggregate", word(stage)),
            Self::Aggregate(AggregateStrategy::Sorted, stage) => write!(f, "{}GroupAggregate", word(stage)),
        }
    }
}

impl fmt::Display for ScanNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.method, if self.backward { " Backward" } else { "" })?;
        for (at, index) in self.indexes.iter().enumerate() {
            write!(f, "{} {}", if at == 0 { " using" } else { "," }, quote_ident(index))?;
        }
        write!(f, " on {}", quote_ident(&self.relation))?;
        if self.alias == self.relation { Ok(()) } else { write!(f, " {}", quote_ident(&self.alias)) }
    }
}

impl fmt::Display for SubplanRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InitPlan(number) => write!(f, "InitPlan {number}"),
            Self::SubPlan(number) => write!(f, "SubPlan {number}"),
            Self::Cte(name) => write!(f, "CTE {name}"),
            Self::Fallback => f.write_str("Fallback"),
        }
    }
}
