//! EXPLAIN output, in PostgreSQL's format where the plan nodes correspond.

use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;

pub(crate) use crate::deparse::Names;
use crate::exec::register::RegisterId;
use crate::plan::ShortPlan;
use crate::plan::access::IndexScan;
use crate::shape::{IndexRef, TableShape};

/// The description of a plan node. Its expressions are formatted only when EXPLAIN asks for them.
pub(crate) struct Explain {
    title: String,
    /// A line above the node, such as `SubPlan 1`.
    heading: Option<String>,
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
        let mut lines = Vec::new();
        self.explain.0.print(0, &self.explain.1, &mut lines);
        lines.push("Executor: short".to_owned());
        lines
    }
}

fn relation_name(table: &Table, alias: &str) -> String {
    if *alias == *table.name { alias.to_owned() } else { format!("{} {alias}", table.name) }
}

impl Explain {
    pub(crate) fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), heading: None, register: None, properties: Vec::new(), children: Vec::new() }
    }

    /// Describes a write. Without an event, it is a MERGE.
    pub(crate) fn write(event: Option<Event>, table: &Table) -> Self {
        let verb = match event {
            Some(Event::Insert) => "Insert",
            Some(Event::Update) => "Update",
            Some(Event::Delete | Event::Truncate) => "Delete",
            None => "Merge",
        };
        Self::new(format!("{verb} on {}", table.name))
    }

    pub(crate) fn scan(shape: &TableShape, alias: &str, scan: &IndexScan) -> Self {
        let (name, backward) = (relation_name(&shape.table, alias), if scan.backward { " Backward" } else { "" });
        Self::new(match scan.index {
            IndexRef::Primary if shape.has_row_id() || scan.condition.is_whole() && !scan.backward => {
                format!("Seq Scan{backward} on {name}")
            }
            index => format!("Index Scan{backward} using {} on {name}", shape.name(index)),
        })
    }

    /// Describes the scan of a partitioned table.
    pub(crate) fn append(table: &Table, alias: &str, merges: bool) -> Self {
        Self::new(format!("{}Append on {}", if merges { "Merge " } else { "" }, relation_name(table, alias)))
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
        Self::new(format!("{kind} using {} on {}", indexes.join(", "), relation_name(&shape.table, alias)))
    }

    pub(crate) fn of_register(self, register: RegisterId) -> Self {
        Self { register: Some(register), ..self }
    }

    pub(crate) fn titled(self, heading: String) -> Self {
        Self { heading: Some(heading), ..self }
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
    pub(crate) fn with_index_only(self, registers: &[RegisterId]) -> Self {
        let title = match self.register.is_some_and(|register| registers.contains(&register)) {
            true => self.title.replacen("Index Scan", "Index Only Scan", 1),
            false => self.title,
        };
        Self {
            title,
            children: self.children.into_iter().map(|child| child.with_index_only(registers)).collect(),
            ..self
        }
    }

    /// Prints the node, whose text starts in this column. All nodes but the root get an arrow.
    fn print(&self, mut column: usize, names: &Names, lines: &mut Vec<String>) {
        if let Some(heading) = &self.heading {
            lines.push(format!("{:indent$}{heading}", "", indent = column - 4));
            column += 2;
        }
        lines.push(match column.checked_sub(4) {
            Some(indent) => format!("{:indent$}->  {}", "", self.title),
            None => self.title.clone(),
        });
        for Property { label, exprs, is_list } in &self.properties {
            let texts: Vec<String> = exprs.iter().map(|expr| names.expr(expr)).collect();
            let text = match texts.as_slice() {
                [] => (*label).to_owned(),
                [_, _, ..] if !is_list => format!("{label}: ({})", texts.join(" AND ")),
                _ => format!("{label}: {}", texts.join(", ")),
            };
            lines.push(format!("{:indent$}{text}", "", indent = column + 2));
        }
        self.children.iter().for_each(|child| child.print(column + 6, names, lines));
    }
}
