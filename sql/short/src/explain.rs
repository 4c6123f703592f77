//! The description of a plan's operators, from which EXPLAIN gets its plan tree.

use std::sync::Arc;

use cairn_sql_binder::plan_tree::{self, Estimate, PlanNode, PlanTree, ScanNode};
pub(crate) use cairn_sql_binder::plan_tree::{AggregateStrategy, JoinMethod, NodeKind, SubplanRole};
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;

pub(crate) use crate::deparse::Names;
use crate::exec::instrument::Counters;
use crate::exec::register::RegisterId;
use crate::plan::ShortPlan;
use crate::plan::access::IndexScan;
use crate::plan::cost::Cost;
use crate::shape::{IndexRef, TableShape};

/// The description of a plan node. Its expressions are formatted only when EXPLAIN asks for them.
pub(crate) struct Explain {
    kind: Box<NodeKind>,
    role: Option<SubplanRole>,
    table: Option<Arc<Table>>,
    estimate: Option<Estimate>,
    /// The counters of its operator, in a plan for EXPLAIN ANALYZE.
    pub(crate) counters: Option<Arc<Counters>>,
    /// The register of a scan that may turn out to be index-only.
    register: Option<RegisterId>,
    properties: Vec<Property>,
    children: Vec<Explain>,
}

struct Property {
    label: &'static str,
    exprs: Vec<Expr>,
    /// Whether the expressions are a list, as opposed to conjuncts.
    is_list: bool,
}

impl ShortPlan {
    /// Returns the lines of the plan. The last line names the executor.
    pub fn explain(&self) -> Vec<String> {
        self.tree(false).text()
    }

    /// Returns the plan tree. It includes the fallbacks that have not run only if `verbose` is set.
    #[doc(hidden)]
    pub fn tree(&self, verbose: bool) -> PlanTree {
        let (root, names) = &self.explain;
        PlanTree::new(root.node(names, None, verbose, root.has_run()), "short")
    }
}

impl From<Cost> for Estimate {
    fn from(cost: Cost) -> Self {
        Self { rows: cost.rows, startup: cost.once + cost.startup, total: cost.once + cost.total }
    }
}

impl Explain {
    pub(crate) fn new(kind: impl Into<NodeKind>) -> Self {
        let (kind, properties, children) = (Box::new(kind.into()), Vec::new(), Vec::new());
        Self { kind, role: None, table: None, estimate: None, counters: None, register: None, properties, children }
    }

    fn of_table(method: &str, table: &Arc<Table>, alias: &str, indexes: &[&str], backward: bool) -> Self {
        let indexes = indexes.iter().map(|index| (*index).to_owned()).collect();
        let scan = ScanNode { backward, indexes, alias: alias.to_owned(), ..ScanNode::new(method, &table.name) };
        Self { table: Some(table.clone()), ..Self::new(NodeKind::Scan(scan)) }
    }

    /// Describes a write. Without an event, it is a MERGE.
    pub(crate) fn write(event: Option<Event>, table: &Table) -> Self {
        let verb = match event {
            Some(Event::Insert) => "Insert",
            Some(Event::Update) => "Update",
            Some(Event::Delete | Event::Truncate) => "Delete",
            None => "Merge",
        };
        Self::new(NodeKind::Modify(verb, table.name.clone()))
    }

    pub(crate) fn scan(shape: &TableShape, alias: &str, scan: &IndexScan) -> Self {
        match scan.index {
            IndexRef::Primary if shape.has_row_id() || scan.condition.is_whole() && !scan.backward => {
                Self::of_table("Seq Scan", &shape.table, alias, &[], scan.backward)
            }
            index => Self::of_table("Index Scan", &shape.table, alias, &[shape.name(index)], scan.backward),
        }
    }

    /// Describes the scan of a partitioned table.
    pub(crate) fn append(table: &Arc<Table>, alias: &str, merges: bool) -> Self {
        Self::of_table(if merges { "Merge Append" } else { "Append" }, table, alias, &[], false)
    }

    /// Describes a scan that may use several indexes.
    pub(crate) fn multi_scan<'n>(
        kind: &str,
        indexes: impl Iterator<Item = &'n str>,
        shape: &TableShape,
        alias: &str,
    ) -> Self {
        let mut indexes: Vec<&str> = indexes.collect();
        indexes.sort_unstable();
        indexes.dedup();
        Self::of_table(kind, &shape.table, alias, &indexes, false)
    }

    pub(crate) fn of_register(self, register: RegisterId) -> Self {
        Self { register: Some(register), ..self }
    }

    pub(crate) fn in_role(self, role: SubplanRole) -> Self {
        Self { role: Some(role), ..self }
    }

    pub(crate) fn estimated(self, cost: Cost) -> Self {
        Self { estimate: Some(cost.into()), ..self }
    }

    /// Adds an input.
    pub(crate) fn over(mut self, child: Explain) -> Self {
        self.children.push(child);
        self
    }

    /// Adds conditions, if there are any.
    pub(crate) fn with<'e>(mut self, label: &'static str, conditions: impl IntoIterator<Item = &'e Expr>) -> Self {
        let exprs: Vec<Expr> = conditions.into_iter().cloned().collect();
        match self.properties.iter_mut().find(|property| property.label == label) {
            Some(property) => property.exprs.extend(exprs),
            None if exprs.is_empty() => {}
            None => self.properties.push(Property { label, exprs, is_list: false }),
        }
        self
    }

    /// Adds a list of expressions, unless it is empty.
    pub(crate) fn with_list(mut self, label: &'static str, exprs: &[Expr]) -> Self {
        self.properties.extend((!exprs.is_empty()).then(|| Property { label, exprs: exprs.to_vec(), is_list: true }));
        self
    }

    pub(crate) fn with_text(mut self, label: &'static str) -> Self {
        self.properties.push(Property { label, exprs: Vec::new(), is_list: true });
        self
    }

    /// Marks the scans into these registers as index-only.
    pub(crate) fn with_index_only(mut self, registers: &[RegisterId]) -> Self {
        if let NodeKind::Scan(scan) = &mut *self.kind
            && self.register.is_some_and(|register| registers.contains(&register))
        {
            scan.method = "Index Only Scan".to_owned();
        }
        Self { children: self.children.into_iter().map(|child| child.with_index_only(registers)).collect(), ..self }
    }

    fn has_run(&self) -> bool {
        self.counters.as_ref().is_some_and(|counters| counters.measurement().loops > 0)
    }

    /// Formats the node. If the planner has estimated it only together with its parent, it shows the estimate `above`.
    fn node(&self, names: &Names, above: Option<Estimate>, verbose: bool, is_measured: bool) -> PlanNode {
        let property = |Property { label, exprs, is_list }: &Property| {
            let texts: Vec<String> = exprs.iter().map(|expr| names.expr(expr)).collect();
            (*label, if *is_list { plan_tree::Property::List(texts) } else { plan_tree::Property::conjunction(&texts) })
        };
        let is_shown =
            |child: &&Explain| verbose || child.has_run() || !matches!(child.role, Some(SubplanRole::Fallback));
        let (estimate, children) = (self.estimate.or(above), self.children.iter().filter(is_shown));
        PlanNode {
            role: self.role.clone(),
            properties: self.properties.iter().map(property).collect(),
            scanned: self.table.clone().map(|table| (table, Vec::new())),
            estimate,
            actual: self.counters.as_ref().filter(|_| is_measured).map(|counters| counters.measurement()),
            children: children.map(|child| child.node(names, estimate, verbose, is_measured)).collect(),
            ..PlanNode::new(NodeKind::clone(&self.kind))
        }
    }
}
