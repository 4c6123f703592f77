//! The output formats of EXPLAIN: text, and JSON, XML and YAML with PostgreSQL's property names.

use cairn_sql_binder::plan_tree::{
    AggregateStrategy, Estimate, JoinMethod, Measurement, NodeKind, PlanNode, PlanTree, Property, ScanNode, SubplanRole,
};
use cairn_sql_binder::utility::ExplainFormat;

/// The microseconds of one unit of cost. It puts costs on about PostgreSQL's scale, which `postgres_fdw` relies on.
const COST_UNIT: f64 = 10.0;

/// The properties of an object, in order.
type Properties = Vec<(&'static str, Value)>;

/// A value of a plan's property.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Text(String),
    Integer(i64),
    Decimal(f64),
    Bool(bool),
    Object(Properties),
    List(Vec<Value>),
}

/// Everything that EXPLAIN prints.
pub(crate) struct Report {
    pub(crate) tree: PlanTree,
    /// For a distributed statement, the lines after the first.
    pub(crate) details: Vec<String>,
    /// Whether estimates are shown.
    pub(crate) costs: bool,
    /// Whether the nodes show their times.
    pub(crate) timing: bool,
    /// Whether the total times are shown. By default, ANALYZE shows them.
    pub(crate) summary: Option<bool>,
    /// The milliseconds of planning.
    pub(crate) planning: f64,
    /// The milliseconds of execution, for ANALYZE.
    pub(crate) execution: Option<f64>,
}

impl Report {
    /// Returns the rows of the output.
    pub(crate) fn format(&self, format: ExplainFormat) -> Vec<String> {
        let mut out = String::new();
        match format {
            ExplainFormat::Text => return self.lines(),
            ExplainFormat::Json => json(&Value::List(vec![self.query()]), 0, &mut out),
            ExplainFormat::Yaml => {
                yaml(&Value::List(vec![self.query()]), 0, &mut out);
                out.truncate(out.trim_end().len());
            }
            ExplainFormat::Xml => {
                out.push_str("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n");
                xml("Query", &self.query(), 1, &mut out);
                out.push_str("</explain>");
            }
        }
        vec![out]
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (text, node) in self.tree.lines() {
            let figures = node.map(|node| self.figures(node)).unwrap_or_default();
            lines.push(if figures.is_empty() { text } else { format!("{text}  {}", figures.join(" ")) });
        }
        lines.extend_from_slice(&self.details);
        lines.extend((self.summary == Some(true)).then(|| format!("Planning Time: {:.3} ms", self.planning)));
        let execution = self.execution.filter(|_| self.summary != Some(false));
        lines.extend(execution.map(|millis| format!("Execution Time: {millis:.3} ms")));
        lines
    }

    fn figures(&self, node: &PlanNode) -> Vec<String> {
        let estimate = node.estimate.filter(|_| self.costs).map(|Estimate { rows, startup, total }| {
            format!("(cost={:.2}..{:.2} rows={rows:.0} width={})", startup / COST_UNIT, total / COST_UNIT, node.width)
        });
        let actual = node.actual.map(|Measurement { loops, rows, first_ms, total_ms }| match loops {
            0 => "(never executed)".to_owned(),
            _ if !self.timing => format!("(actual rows={rows} loops={loops})"),
            _ => format!("(actual time={first_ms:.3}..{total_ms:.3} rows={rows} loops={loops})"),
        });
        estimate.into_iter().chain(actual).collect()
    }

    fn query(&self) -> Value {
        let mut query = vec![("Plan", self.node(&self.tree.root, None))];
        query.extend((!self.details.is_empty()).then(|| ("Details", list(&self.details))));
        query.extend(self.tree.summary.iter().map(|(label, value)| (*label, text(value))));
        let has_summary = self.summary.unwrap_or(self.execution.is_some());
        query.extend(has_summary.then_some(("Planning Time", Value::Decimal(self.planning))));
        if let Some(execution) = self.execution {
            query.push(("Triggers", Value::List(Vec::new())));
            query.extend(has_summary.then_some(("Execution Time", Value::Decimal(execution))));
        }
        Value::Object(query)
    }

    fn node(&self, node: &PlanNode, relationship: Option<&str>) -> Value {
        let (name, details) = kind_properties(&node.kind);
        let mut properties = vec![("Node Type", text(name))];
        properties.extend(relationship.map(|side| ("Parent Relationship", text(side))));
        properties.extend(node.role.as_ref().map(|role| ("Subplan Name", Value::Text(role.to_string()))));
        properties.extend([("Parallel Aware", Value::Bool(false)), ("Async Capable", Value::Bool(false))]);
        properties.extend(details);
        if let Some(estimate) = node.estimate.filter(|_| self.costs) {
            properties.push(("Startup Cost", Value::Decimal(estimate.startup / COST_UNIT)));
            properties.push(("Total Cost", Value::Decimal(estimate.total / COST_UNIT)));
            properties.push(("Plan Rows", Value::Integer(estimate.rows as i64)));
            properties.push(("Plan Width", Value::Integer(node.width)));
        }
        properties.extend(node.properties.iter().filter_map(|(label, property)| match property {
            Property::Text(value) => Some((*label, text(value))),
            Property::List(items) => (!items.is_empty()).then(|| (*label, list(items))),
        }));
        if let Some(actual) = node.actual {
            if self.timing {
                properties.push(("Actual Startup Time", Value::Decimal(actual.first_ms)));
                properties.push(("Actual Total Time", Value::Decimal(actual.total_ms)));
            }
            properties.push(("Actual Rows", Value::Integer(actual.rows as i64)));
            properties.push(("Actual Loops", Value::Integer(actual.loops as i64)));
        }
        let is_append = matches!(name, "Append" | "Merge Append");
        properties.extend((!node.children.is_empty()).then(|| ("Plans", self.children(node, is_append))));
        Value::Object(properties)
    }

    fn children(&self, node: &PlanNode, is_append: bool) -> Value {
        let mut first = Some("Outer");
        let children = node.children.iter().map(|child| {
            let relationship = match &child.role {
                Some(SubplanRole::SubPlan(_) | SubplanRole::Fallback) => "SubPlan",
                Some(SubplanRole::InitPlan(_) | SubplanRole::Cte(_)) => "InitPlan",
                None if is_append => "Member",
                None => first.take().unwrap_or("Inner"),
            };
            self.node(child, Some(relationship))
        });
        Value::List(children.collect())
    }
}

fn text(value: &str) -> Value {
    Value::Text(value.to_owned())
}

fn list(items: &[String]) -> Value {
    Value::List(items.iter().cloned().map(Value::Text).collect())
}

/// Returns the node type of an operator, and the properties that belong to it.
fn kind_properties(kind: &NodeKind) -> (&str, Properties) {
    match kind {
        NodeKind::Plain(name) => (name.as_str(), Vec::new()),
        NodeKind::Scan(ScanNode { method, backward, indexes, relation, alias }) => {
            let mut details = Vec::new();
            if !indexes.is_empty() {
                details.push(("Scan Direction", text(if *backward { "Backward" } else { "Forward" })));
                details.push(("Index Name", Value::Text(indexes.join(", "))));
            }
            details.extend([("Relation Name", text(relation)), ("Alias", text(alias))]);
            (method.as_str(), details)
        }
        NodeKind::CteScan(name) => ("CTE Scan", vec![("CTE Name", text(name)), ("Alias", text(name))]),
        NodeKind::Modify(operation, table) => (
            "ModifyTable",
            vec![("Operation", text(operation)), ("Relation Name", text(table)), ("Alias", text(table))],
        ),
        NodeKind::Join(method, kind) => {
            let name = match method {
                JoinMethod::NestedLoop => "Nested Loop",
                JoinMethod::Hash => "Hash Join",
                JoinMethod::Merge => "Merge Join",
            };
            (name, vec![("Join Type", text(kind.unwrap_or("Inner"))), ("Inner Unique", Value::Bool(false))])
        }
        NodeKind::Aggregate(strategy, stage) => {
            let strategy = match strategy {
                AggregateStrategy::Plain => "Plain",
                AggregateStrategy::Hashed => "Hashed",
                AggregateStrategy::Sorted => "Sorted",
            };
            ("Aggregate", vec![("Strategy", text(strategy)), ("Partial Mode", text(stage.unwrap_or("Simple")))])
        }
    }
}

/// Quotes a string for JSON and YAML.
fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            '\0'..' ' => out.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => out.push(character),
        }
    }
    out + "\""
}

fn scalar(value: &Value, quote: bool) -> Option<String> {
    Some(match value {
        Value::Text(text) if quote => quoted(text),
        Value::Text(text) => text.clone(),
        Value::Integer(value) => value.to_string(),
        Value::Decimal(value) => format!("{value:.2}"),
        Value::Bool(value) => value.to_string(),
        Value::Object(_) | Value::List(_) => return None,
    })
}

fn json(value: &Value, depth: usize, out: &mut String) {
    let lines = |open: char, close: char, items: Vec<(Option<&str>, &Value)>, out: &mut String| {
        out.push(open);
        for (number, (name, item)) in items.iter().enumerate() {
            out.push_str(if number > 0 { ",\n" } else { "\n" });
            out.push_str(&"  ".repeat(depth + 1));
            if let Some(name) = name {
                out.push_str(&format!("\"{name}\": "));
            }
            json(item, depth + 1, out);
        }
        if !items.is_empty() {
            out.push('\n');
            out.push_str(&"  ".repeat(depth));
        }
        out.push(close);
    };
    match value {
        Value::Object(properties) => {
            lines('{', '}', properties.iter().map(|(name, value)| (Some(*name), value)).collect(), out);
        }
        Value::List(items) => lines('[', ']', items.iter().map(|item| (None, item)).collect(), out),
        value => out.push_str(&scalar(value, true).unwrap_or_default()),
    }
}

fn yaml(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Object(properties) => {
            for (number, (name, value)) in properties.iter().enumerate() {
                if number > 0 {
                    out.push_str(&"  ".repeat(depth));
                }
                match scalar(value, true) {
                    Some(text) => out.push_str(&format!("{name}: {text}\n")),
                    None => {
                        out.push_str(&format!("{name}: \n"));
                        if let Value::Object(_) = value {
                            out.push_str(&"  ".repeat(depth + 1));
                        }
                        yaml(value, depth + 1, out);
                    }
                }
            }
        }
        Value::List(items) => {
            for item in items {
                out.push_str(&"  ".repeat(depth));
                out.push_str("- ");
                yaml(item, depth + 1, out);
            }
        }
        value => out.push_str(&(scalar(value, true).unwrap_or_default() + "\n")),
    }
}

fn xml(name: &str, value: &Value, depth: usize, out: &mut String) {
    let (tag, indent) = (name.replace(' ', "-"), "  ".repeat(depth));
    if let Some(text) = scalar(value, false) {
        let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        return out.push_str(&format!("{indent}<{tag}>{text}</{tag}>\n"));
    }
    out.push_str(&format!("{indent}<{tag}>\n"));
    match value {
        Value::Object(properties) => properties.iter().for_each(|(name, value)| xml(name, value, depth + 1, out)),
        Value::List(items) => {
            items.iter().for_each(|item| xml(if name == "Plans" { "Plan" } else { "Item" }, item, depth + 1, out))
        }
        _ => {}
    }
    out.push_str(&format!("{indent}</{tag}>\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatted(format: ExplainFormat, costs: bool) -> String {
        let scan = ScanNode { indexes: vec!["t_a".to_owned()], ..ScanNode::new("Index Scan", "t") };
        let subplan = PlanNode { role: Some(SubplanRole::SubPlan(1)), ..PlanNode::new("Result") };
        let root = PlanNode {
            estimate: Some(Estimate { rows: 7.0, startup: 0.0, total: 20.0 }),
            actual: Some(Measurement { loops: 1, rows: 3, first_ms: 1.0, total_ms: 1.5 }),
            children: vec![PlanNode::new(NodeKind::Scan(scan)), PlanNode::new("Hash"), subplan],
            ..PlanNode::new(NodeKind::Join(JoinMethod::Hash, Some("Left")))
        };
        let (tree, details) = (PlanTree::new(root, "short"), Vec::new());
        let report = Report { tree, details, costs, timing: true, summary: None, planning: 0.0, execution: None };
        report.format(format).concat()
    }

    #[test]
    fn json_has_the_keys_that_programs_read() {
        let text = formatted(ExplainFormat::Json, true);
        assert!(text.starts_with("[\n  {\n    \"Plan\": {\n      \"Node Type\": \"Hash Join\","), "{text}");
        for key in [
            "\"Total Cost\": 2.00",
            "\"Plan Rows\": 7",
            "\"Actual Rows\": 3",
            "\"Join Type\": \"Left\"",
            "\"Index Name\": \"t_a\"",
            "\"Subplan Name\": \"SubPlan 1\"",
        ] {
            assert!(text.contains(key), "{key} is missing in {text}");
        }
    }

    #[test]
    fn xml_and_yaml_have_the_same_properties() {
        let text = formatted(ExplainFormat::Xml, false);
        assert!(text.contains("<Node-Type>Hash Join</Node-Type>") && !text.contains("Total-Cost"), "{text}");
        let text = formatted(ExplainFormat::Yaml, true);
        assert!(text.starts_with("- Plan: \n    Node Type: \"Hash Join\"\n"), "{text}");
    }
}
