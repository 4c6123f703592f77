//! EXPLAIN in JSON, XML and YAML. The text plan is converted to a tree of properties with PostgreSQL's names.

use cairn_sql_analytics::Actual;
use cairn_sql_binder::utility::ExplainFormat;

use crate::explain::estimate::Estimates;
use crate::explain::tree::{Node, tree};

/// The properties of a node that hold a condition.
const CONDITIONS: [&str; 5] = ["Index Cond", "Hash Cond", "Join Filter", "One-Time Filter", "Filter"];

/// A value of a plan's property.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Integer(i64),
    Decimal(f64),
    Bool(bool),
    Object(Vec<(&'static str, Value)>),
    List(Vec<Value>),
}

impl Value {
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }
}

/// Rows and time of EXPLAIN ANALYZE.
#[derive(Clone, Debug)]
pub(crate) struct Measured {
    /// The actual figures by the operator's line number.
    pub(crate) nodes: Vec<(usize, Actual)>,
    pub(crate) millis: f64,
}

/// Returns the property of the whole query that a line states, or `None` if the line is an operator.
pub(crate) fn summary(line: &str) -> Option<(&'static str, Value)> {
    let (name, value) = line.split_once(": ")?;
    let name = ["Executor", "Row-at-a-time"].into_iter().find(|known| *known == name)?;
    Some((name, Value::Text(value.to_owned())))
}

/// Formats a plan as JSON, XML or YAML. `estimates` is `None` for COSTS OFF.
pub(crate) fn format_plan(
    lines: &[String],
    format: ExplainFormat,
    estimates: Option<&Estimates>,
    measured: Option<&Measured>,
) -> String {
    let mut nodes = tree(lines);
    let summaries: Vec<_> = nodes.iter().filter_map(|node| summary(&node.title)).collect();
    nodes.retain(|node| summary(&node.title).is_none());
    let Some(root) = nodes.into_iter().next() else { return String::new() };
    let plan = root.object(estimates, measured, None);
    let mut query = vec![("Plan", plan)];
    query.extend(summaries);
    if let Some(measured) = measured {
        query.push(("Planning Time", Value::Decimal(0.0)));
        query.push(("Triggers", Value::List(Vec::new())));
        query.push(("Execution Time", Value::Decimal(measured.millis)));
    }
    let query = Value::Object(query);
    let mut out = String::new();
    match format {
        ExplainFormat::Json => json(&Value::List(vec![query]), 0, &mut out),
        ExplainFormat::Yaml => {
            yaml(&Value::List(vec![query]), 0, &mut out);
            out.truncate(out.trim_end().len());
        }
        ExplainFormat::Xml | ExplainFormat::Text => {
            out.push_str("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n");
            xml("Query", &query, 1, &mut out);
            out.push_str("</explain>");
        }
    }
    out
}

impl Node {
    fn object(
        &self,
        estimates: Option<&Estimates>,
        measured: Option<&Measured>,
        relationship: Option<&'static str>,
    ) -> Value {
        let text = |value: &str| Value::Text(value.to_owned());
        let (kind, mut details) = parse_title(&self.title);
        let mut properties = vec![("Node Type", text(kind))];
        if let Some(strategy) = details.iter().position(|(name, _)| matches!(*name, "Strategy" | "Operation")) {
            properties.push(details.remove(strategy));
        }
        properties.extend(relationship.map(|side| ("Parent Relationship", text(side))));
        properties.extend(self.subplan.as_deref().map(|name| ("Subplan Name", text(name))));
        properties.push(("Parallel Aware", Value::Bool(false)));
        properties.push(("Async Capable", Value::Bool(false)));
        properties.extend(details);
        if let Some(estimate) = estimates.and_then(|estimates| estimates.get(&self.line)) {
            properties.push(("Startup Cost", Value::Decimal(estimate.startup)));
            properties.push(("Total Cost", Value::Decimal(estimate.total)));
            properties.push(("Plan Rows", Value::Integer(estimate.rows as i64)));
            properties.push(("Plan Width", Value::Integer(estimate.width)));
        }
        for property in &self.properties {
            let Some((name, value)) = property.split_once(": ") else { continue };
            properties.extend(CONDITIONS.into_iter().find(|known| *known == name).map(|name| (name, text(value))));
        }
        let actual = measured.and_then(|measured| measured.nodes.iter().find(|(line, _)| *line == self.line));
        if let Some((_, actual)) = actual {
            properties.push(("Actual Startup Time", Value::Decimal(actual.first_ms)));
            properties.push(("Actual Total Time", Value::Decimal(actual.total_ms)));
            properties.push(("Actual Rows", Value::Integer(actual.rows as i64)));
            properties.push(("Actual Loops", Value::Integer(actual.loops as i64)));
        }
        if !self.children.is_empty() {
            let mut sides = ["Outer"].into_iter();
            let children = self.children.iter().map(|child| {
                let relationship = match &child.subplan {
                    Some(name) if name.starts_with("SubPlan") => "SubPlan",
                    Some(_) => "InitPlan",
                    None if matches!(kind, "Append" | "Merge Append") => "Member",
                    None => sides.next().unwrap_or("Inner"),
                };
                child.object(estimates, measured, Some(relationship))
            });
            properties.push(("Plans", Value::List(children.collect())));
        }
        Value::Object(properties)
    }
}

/// Parses a node's title into its node type and properties.
pub(crate) fn parse_title(title: &str) -> (&str, Vec<(&'static str, Value)>) {
    let text = |value: &str| Value::Text(value.to_owned());
    let relation = |rest: &str| {
        let (name, alias) = rest.split_once(' ').unwrap_or((rest, rest));
        vec![("Relation Name", text(name)), ("Alias", text(alias))]
    };
    if let Some((how, on)) = title.split_once(" on ") {
        if matches!(how, "Insert" | "Update" | "Delete" | "Merge") {
            let mut details = vec![("Operation", text(how))];
            details.extend(relation(on));
            return ("ModifyTable", details);
        }
        if how == "CTE Scan" {
            return ("CTE Scan", vec![("CTE Name", text(on)), ("Alias", text(on))]);
        }
        let (scan, index) = how.split_once(" using ").unwrap_or((how, ""));
        let backward = scan.ends_with(" Backward");
        let mut details = Vec::new();
        if !index.is_empty() {
            details.push(("Scan Direction", text(if backward { "Backward" } else { "Forward" })));
            details.push(("Index Name", text(index)));
        }
        details.extend(relation(on));
        return (scan.trim_end_matches(" Backward"), details);
    }
    let join = |kind: &str| {
        vec![("Join Type", text(if kind.is_empty() { "Inner" } else { kind })), ("Inner Unique", Value::Bool(false))]
    };
    for (prefix, kind) in [("Nested Loop", "Nested Loop"), ("Hash", "Hash Join")] {
        if let Some(rest) = title.strip_prefix(prefix)
            && (title == "Nested Loop" || rest.ends_with(" Join"))
        {
            return (kind, join(rest.trim_end_matches(" Join").trim()));
        }
    }
    let (stage, whole) = match title.split_once(' ') {
        Some((stage @ ("Partial" | "Finalize"), whole)) => (Some(stage), whole),
        _ => (None, title),
    };
    let strategy = match whole {
        "Aggregate" => "Plain",
        "HashAggregate" => "Hashed",
        "GroupAggregate" => "Sorted",
        _ => return (title, Vec::new()),
    };
    let stage = stage.map(|stage| ("Partial Mode", text(stage)));
    ("Aggregate", std::iter::once(("Strategy", text(strategy))).chain(stage).collect())
}

fn scalar(value: &Value, quote: bool) -> Option<String> {
    Some(match value {
        Value::Text(text) if quote => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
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
        value => out.push_str(&scalar(value, true).unwrap_or_default()),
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
        Value::List(items) => items.iter().for_each(|item| xml("Plan", item, depth + 1, out)),
        _ => {}
    }
    out.push_str(&format!("{indent}</{tag}>\n"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explain::estimate::{self, EstimateInputs};

    fn lines() -> Vec<String> {
        [
            "Sort",
            "  ->  Hash Left Join",
            "        ->  Index Scan using t_a on t x",
            "              Index Cond: (a = 1)",
            "        ->  Seq Scan on u",
            "Executor: analytics",
        ]
        .map(str::to_owned)
        .to_vec()
    }

    fn estimates() -> Estimates {
        estimate::estimates(&lines(), &EstimateInputs::default())
    }

    #[test]
    fn json_has_the_keys_that_programs_read() {
        let actual = Actual { loops: 1, rows: 3, first_ms: 1.0, total_ms: 1.5 };
        let measured = Measured { nodes: vec![(0, actual)], millis: 1.5 };
        let text = format_plan(&lines(), ExplainFormat::Json, Some(&estimates()), Some(&measured));
        assert!(text.starts_with("[\n  {\n    \"Plan\": {\n      \"Node Type\": \"Sort\","), "{text}");
        for key in [
            "\"Total Cost\":",
            "\"Plan Rows\":",
            "\"Actual Rows\": 3",
            "\"Join Type\": \"Left\"",
            "\"Index Name\": \"t_a\"",
        ] {
            assert!(text.contains(key), "{key} is missing in {text}");
        }
    }

    #[test]
    fn a_subplan_is_a_child_of_the_node_that_evaluates_it() {
        let lines = [
            "Hash Join",
            "  ->  Seq Scan on t",
            "  ->  Hash",
            "        ->  Seq Scan on u",
            "  SubPlan 1",
            "    ->  Result",
        ];
        let roots = tree(&lines.map(str::to_owned));
        let children: Vec<_> =
            roots[0].children.iter().map(|child| (parse_title(&child.title).0, child.subplan.as_deref())).collect();
        assert_eq!(children, [("Seq Scan", None), ("Hash", None), ("Result", Some("SubPlan 1"))]);
    }

    #[test]
    fn xml_and_yaml_have_the_same_properties() {
        let text = format_plan(&lines(), ExplainFormat::Xml, None, None);
        assert!(text.contains("<Node-Type>Hash Join</Node-Type>") && !text.contains("Total-Cost"), "{text}");
        let text = format_plan(&lines(), ExplainFormat::Yaml, Some(&estimates()), None);
        assert!(text.starts_with("- Plan: \n    Node Type: \"Sort\"\n"), "{text}");
    }
}
