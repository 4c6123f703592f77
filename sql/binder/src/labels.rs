//! Writes a view's column names into its text: `CREATE VIEW v (x) AS SELECT a FROM t` is displayed and dumped as
//! `SELECT a AS x FROM t`.

use std::sync::Arc;

use cairn_sql_parser::ast::{Body, Distinct, Expr, ExprKind, GroupItem, Query, Select, Statement, Target};
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

use crate::bind::output_name;

/// Rewrites a query so that its output columns have the given names.
pub(crate) fn labelled(text: String, columns: &[Arc<str>]) -> Result<String, SqlError> {
    let parsed = cairn_sql_parser::grammar::parse_statements(&text)?;
    let [located] = parsed.as_slice() else { return Ok(text) };
    let Statement::Query(query) = &located.statement else { return Ok(text) };
    let Some(renamed) = renamed(query, columns) else {
        // Wrap the query, and list the columns as an expanded `*` would.
        let names: Vec<String> = columns.iter().map(|name| quote_ident(name)).collect();
        let targets: Vec<String> = names.iter().map(|name| format!("v.{name}")).collect();
        return Ok(format!("SELECT {} FROM ({text}) v({})", targets.join(", "), names.join(", ")));
    };
    let (mut changed, mut at) = (String::with_capacity(text.len()), 0);
    for (target, name) in renamed {
        let (from, to) = target.label;
        changed.push_str(text.get(at..from as usize).unwrap_or_default());
        changed.push_str(&format!(" AS {}", quote_ident(name)));
        at = to as usize;
    }
    changed.push_str(text.get(at..).unwrap_or_default());
    Ok(changed)
}

/// Returns the targets that need an alias. Returns `None` if aliases are not sufficient or would change the meaning of
/// another clause.
fn renamed<'q, 'n>(query: &'q Query, columns: &'n [Arc<str>]) -> Option<Vec<(&'q Target, &'n str)>> {
    let select = match &query.body {
        Body::Select(select) => select,
        Body::Values(_) => {
            let numbered = columns.iter().enumerate().all(|(at, name)| **name == *format!("column{}", at + 1));
            return numbered.then(Vec::new);
        }
        Body::SetOperation { left, .. } => {
            let renamed = renamed(left, columns)?;
            // The ORDER BY of a set operation refers to output columns by name.
            return (renamed.is_empty() || query.order_by.is_empty()).then_some(renamed);
        }
    };
    if select.targets.len() != columns.len() || select.targets.iter().any(|target| is_star(&target.expr)) {
        return None;
    }
    let targets = select.targets.iter().zip(columns).map(|(target, name)| (target, &**name));
    let renamed: Vec<(&Target, &str)> = targets.filter(|(target, name)| name_of(target) != *name).collect();
    let names = names_used(query, select);
    let is_safe = |(target, new): &(&Target, &str)| {
        let old = name_of(target);
        let is_column = target.alias.is_none() && matches!(target.expr.kind, ExprKind::Column(_));
        !names.contains(new) && (is_column || !names.contains(&&*old))
    };
    renamed.iter().all(is_safe).then_some(renamed)
}

fn is_star(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Star(_) => true,
        ExprKind::Field(_, name) => name.is_none(),
        _ => false,
    }
}

fn name_of(target: &Target) -> String {
    target.alias.as_ref().map_or_else(|| output_name(&target.expr), |alias| alias.text.to_string())
}

/// Returns the unqualified names in ORDER BY, GROUP BY and DISTINCT ON, which may refer to output columns.
fn names_used<'q>(query: &'q Query, select: &'q Select) -> Vec<&'q str> {
    let sorted = query.order_by.iter().map(|sort| &sort.expr);
    let distinct = match &select.distinct {
        Distinct::On(items) => items.as_slice(),
        _ => &[],
    };
    let mut grouped = Vec::new();
    select.group_by.iter().for_each(|item| group_keys(item, &mut grouped));
    let name = |expr: &'q Expr| match &expr.kind {
        ExprKind::Column(parts) if parts.len() == 1 => Some(&*parts[0].text),
        _ => None,
    };
    sorted.chain(distinct).chain(grouped).filter_map(name).collect()
}

fn group_keys<'q>(item: &'q GroupItem, found: &mut Vec<&'q Expr>) {
    match item {
        GroupItem::Expr(expr) => found.push(expr),
        GroupItem::List(items) => found.extend(items),
        GroupItem::Rollup(items) | GroupItem::Cube(items) | GroupItem::Sets(items) => {
            items.iter().for_each(|item| group_keys(item, found));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str, columns: &[&str]) -> String {
        let columns: Vec<Arc<str>> = columns.iter().map(|name| Arc::from(*name)).collect();
        labelled(text.to_owned(), &columns).expect("a query")
    }

    #[test]
    fn aliases_are_added_where_names_differ() {
        assert_eq!(
            shown("select a, count(*) from t group by a", &["a", "count"]),
            "select a, count(*) from t group by a"
        );
        assert_eq!(shown("select a, b + 1 n from t", &["x", "The n"]), "select a AS x, b + 1 AS \"The n\" from t");
        assert_eq!(shown("select a from t union select 1", &["x"]), "select a AS x from t union select 1");
        assert_eq!(shown("values (1)", &["column1"]), "values (1)");
    }

    #[test]
    fn a_query_that_uses_its_own_names_keeps_them() {
        assert_eq!(shown("values (1)", &["x"]), "SELECT v.x FROM (values (1)) v(x)");
        assert_eq!(
            shown("select a + 1 n from t order by n", &["x"]),
            "SELECT v.x FROM (select a + 1 n from t order by n) v(x)"
        );
        assert_eq!(shown("select a from t order by b", &["b"]), "SELECT v.b FROM (select a from t order by b) v(b)");
        assert_eq!(shown("select a from t order by a", &["b"]), "select a AS b from t order by a");
    }
}
