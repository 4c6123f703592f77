//! EXPLAIN output, in PostgreSQL's format where the plan nodes correspond.

use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::schema::Table;

use crate::deparse::Names;
use crate::plan::{
    DeletePlan, Find, InsertPlan, InsertRows, Kind, Ordering, QueryPlan, SessionScan, ShortPlan, Step, StepKind,
    UpdatePlan,
};
use crate::shape::IndexRef;

impl ShortPlan {
    /// Returns the lines of the plan. The last line names the executor.
    pub fn explain(&self) -> Vec<String> {
        let mut out = Lines::default();
        match &self.kind {
            Kind::Query(plan) => out.query(plan, 0),
            Kind::Insert(plan) => out.insert(plan),
            Kind::Update(UpdatePlan { schema, find, .. }) => {
                out.change("Update", &schema.tables[0].shape.table, find);
            }
            Kind::Delete(DeletePlan { schema, find, .. }) => {
                out.change("Delete", &schema.tables[0].shape.table, find);
            }
            Kind::Merge(plan) => {
                out.node(0, &format!("Merge on {}", plan.schema.tables[0].shape.table.name));
                out.node(1, "Rows from analytics");
            }
        }
        out.lines.push("Executor: short".to_owned());
        out.lines
    }
}

#[derive(Default)]
struct Lines {
    lines: Vec<String>,
}

impl Lines {
    /// Prints a node. All nodes but the root are indented and get an arrow.
    fn node(&mut self, depth: usize, text: &str) {
        self.lines.push(match depth {
            0 => text.to_owned(),
            depth => format!("{:indent$}->  {text}", "", indent = depth * 6 - 4),
        });
    }

    /// Prints a property of the preceding node.
    fn property(&mut self, depth: usize, text: &str) {
        self.lines.push(format!("{:indent$}{text}", "", indent = depth * 6 + 2));
    }

    fn query(&mut self, plan: &QueryPlan, mut depth: usize) {
        if plan.limit.is_some() || plan.offset.is_some() {
            self.node(depth, "Limit");
            depth += 1;
        }
        if plan.locks.is_some() {
            self.node(depth, "LockRows");
            depth += 1;
        }
        if let Ordering::Sort(_) = plan.ordering {
            self.node(depth, "Sort");
            depth += 1;
        }
        let names = Names::new(plan.steps.iter().map(named).chain(plan.listed.as_deref().map(listed_names)).collect());
        if plan.distinct.is_some() {
            self.node(depth, "HashAggregate");
            depth += 1;
        }
        if let Some(grouping) = &plan.grouping {
            self.node(depth, if grouping.keys.is_empty() { "Aggregate" } else { "HashAggregate" });
            if !grouping.shown.is_empty() {
                let keys: Vec<String> = grouping.shown.iter().map(|key| names.expr(key)).collect();
                self.property(depth, &format!("Group Key: {}", keys.join(", ")));
            }
            depth += 1;
        }
        match (&plan.values, plan.steps.as_slice()) {
            _ if plan.listed.is_some() => plan.listed.iter().for_each(|listed| self.listed(listed, &names, depth)),
            (Some(_), _) => self.node(depth, "Values Scan on \"*VALUES*\""),
            (None, []) => self.node(depth, "Result"),
            (None, steps) => self.steps(steps, &names, depth),
        }
        for (number, sub) in plan.subs.iter().enumerate() {
            self.property(depth, &format!("InitPlan {}", number + 1));
            self.query(&sub.plan, depth + 1);
        }
    }

    fn listed(&mut self, listed: &SessionScan, names: &Names, depth: usize) {
        self.node(depth, &format!("Seq Scan on {}", listed.relation.name));
        if !listed.shown.filter.is_empty() {
            self.property(depth, &format!("Filter: {}", conditions(&listed.shown.filter, names)));
        }
    }

    fn steps(&mut self, steps: &[Step], names: &Names, depth: usize) {
        let mut depth = depth;
        // The join tree is left-deep, and the last table is the innermost loop.
        for step in steps.iter().skip(1).rev() {
            let kind = if step.kind == StepKind::Left { "Nested Loop Left Join" } else { "Nested Loop" };
            self.node(depth, kind);
            depth += 1;
        }
        for (at, step) in steps.iter().enumerate() {
            let depth = if at == 0 { depth } else { depth - at + 1 };
            self.scan(step, names, depth);
        }
    }

    fn scan(&mut self, step: &Step, names: &Names, depth: usize) {
        let table = &step.shape.table;
        let alias = if *step.alias == *table.name { String::new() } else { format!(" {}", step.alias) };
        let access = &step.access;
        let whole = access.equal.is_empty() && access.range.is_none();
        let backward = if access.backward { " Backward" } else { "" };
        let how = match access.which {
            IndexRef::Primary if step.shape.has_row_id() => format!("Seq Scan{backward} on"),
            IndexRef::Primary if whole && !access.backward => "Seq Scan on".to_owned(),
            which => {
                let only = if access.covering { " Only" } else { "" };
                format!("Index{only} Scan{backward} using {} on", step.shape.name(which))
            }
        };
        self.node(depth, &format!("{how} {}{alias}", table.name));
        if !step.shown.index.is_empty() {
            self.property(depth, &format!("Index Cond: {}", conditions(&step.shown.index, names)));
        }
        if !step.shown.filter.is_empty() {
            self.property(depth, &format!("Filter: {}", conditions(&step.shown.filter, names)));
        }
    }

    fn insert(&mut self, plan: &InsertPlan) {
        self.node(0, &format!("Insert on {}", plan.schema.tables[0].shape.table.name));
        if plan.conflict.is_some() {
            self.property(0, "Conflict Resolution");
        }
        match &plan.rows {
            InsertRows::Values(rows) if rows.len() == 1 => self.node(1, "Result"),
            InsertRows::Values(_) => self.node(1, "Values Scan on \"*VALUES*\""),
            InsertRows::Query(query) => self.query(query, 1),
            InsertRows::Given => self.node(1, "Rows from analytics"),
        }
    }

    fn change(&mut self, verb: &str, table: &Table, find: &Find) {
        self.node(0, &format!("{verb} on {}", table.name));
        match find {
            Find::OnCore { step, .. } => self.scan(step, &Names::new(vec![named(step)]), 1),
            Find::Given => self.node(1, "Rows from analytics"),
        }
    }
}

fn named(step: &Step) -> (u32, String, Vec<String>) {
    let columns = step.shape.table.columns.iter().map(|column| column.name.to_string()).collect();
    (step.shown.rel, step.alias.to_string(), columns)
}

fn listed_names(listed: &SessionScan) -> (u32, String, Vec<String>) {
    let columns = listed.relation.columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    (listed.shown.rel, listed.relation.name.to_owned(), columns)
}

fn conditions(exprs: &[Expr], names: &Names) -> String {
    match exprs {
        [one] => names.expr(one),
        several => {
            format!("({})", several.iter().map(|expr| names.expr(expr)).collect::<Vec<_>>().join(" AND "))
        }
    }
}
