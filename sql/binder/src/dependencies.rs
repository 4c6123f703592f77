//! The relations that a view's stored query depends on, and its text after they are renamed.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Relation, ViewRead, ViewSource};
use cairn_sql_parser::ast::Statement;
use cairn_sql_parser::ast::tables::{tables, tables_as};
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

/// Returns the distinct (schema, name) pairs of the relations in a view's text. Stored view texts qualify all user
/// relations, so unqualified names are CTEs or system relations and are skipped.
pub fn relations_named(query: &str) -> Result<Vec<(String, String)>, SqlError> {
    let parsed = cairn_sql_parser::grammar::parse_statements(query)?;
    let mut found: Vec<(String, String)> = Vec::new();
    for located in &parsed {
        let Statement::Query(query) = &located.statement else { continue };
        tables(query, &mut |name| {
            if let [.., schema, table] = name.parts.as_slice() {
                let pair = (schema.text.to_string(), table.text.to_string());
                if !found.contains(&pair) {
                    found.push(pair);
                }
            }
            true
        });
    }
    Ok(found)
}

/// Returns a view's text with current relation names and with `columns` as its output names.
///
/// If `t` was renamed to `u` and its columns `a` and `b` were renamed too, `FROM public.t` becomes `FROM public.u t(a,
/// b)`. The aliases keep the rest of the text valid.
pub fn view_text(source: &ViewSource, columns: &[Arc<str>], catalog: &Catalog) -> Result<String, SqlError> {
    crate::labels::labelled(with_current_names(source, catalog)?, columns)
}

/// Returns a stored query with current relation names.
pub(crate) fn with_current_names(source: &ViewSource, catalog: &Catalog) -> Result<String, SqlError> {
    let parsed = cairn_sql_parser::grammar::parse_statements(&source.text)?;
    let tokens = cairn_sql_parser::lexer::tokenize(&source.text)?;
    let end_of =
        |start: u32| tokens.iter().find(|token| token.start == start).map_or(start, |token| token.end) as usize;
    let mut edits: Vec<(usize, usize, String)> = Vec::new();
    for located in &parsed {
        let Statement::Query(query) = &located.statement else { continue };
        tables_as(query, &mut |name, alias| {
            let [.., schema, last] = name.parts.as_slice() else { return true };
            let read = source.reads.iter().find(|read| *read.schema == *schema.text && *read.name == *last.text);
            let Some((read, now)) = read.and_then(|read| Some((read, CurrentNames::of(read, catalog)?))) else {
                return true;
            };
            let after_name = end_of(last.pos);
            if now.name != (read.schema.clone(), read.name.clone()) {
                let name = format!("{}.{}", quote_ident(&now.name.0), quote_ident(&now.name.1));
                edits.push((schema.pos as usize, after_name, name));
            }
            let columns = now.columns_in(alias.map_or(0, |alias| alias.columns.len()));
            match alias {
                None if !columns.is_empty() || now.name.1 != read.name => {
                    let list = if columns.is_empty() { String::new() } else { format!("({})", columns.join(", ")) };
                    edits.push((after_name, after_name, format!(" {}{list}", quote_ident(&read.name))));
                }
                Some(alias) if !columns.is_empty() => {
                    let (at, text) = match alias.columns.last() {
                        Some(last) => (end_of(last.pos), format!(", {}", columns.join(", "))),
                        None => (end_of(alias.name.pos), format!("({})", columns.join(", "))),
                    };
                    edits.push((at, at, text));
                }
                _ => {}
            }
            true
        });
    }
    edits.sort();
    let (mut text, mut at) = (String::new(), 0);
    for (from, to, with) in edits {
        text.push_str(source.text.get(at..from).unwrap_or_default());
        text.push_str(&with);
        at = to.max(at);
    }
    text.push_str(source.text.get(at..).unwrap_or_default());
    Ok(text)
}

/// The current names of a relation and its columns.
struct CurrentNames {
    name: (Arc<str>, Arc<str>),
    /// Each column's name in the view's text and its current name.
    columns: Vec<(Arc<str>, Arc<str>)>,
}

impl CurrentNames {
    fn of(read: &ViewRead, catalog: &Catalog) -> Option<Self> {
        let relation = catalog.relation_by_oid(read.oid)?;
        let (schema, name, _) = relation.identity();
        let schema = catalog.extension_view_schema(read.oid).unwrap_or(schema);
        let columns: Vec<(usize, Arc<str>)> = match relation {
            Relation::Table(table) => table.live_columns().map(|(at, column)| (at, column.name.clone())).collect(),
            Relation::View(view) => view.columns.iter().enumerate().map(|(at, (name, _))| (at, name.clone())).collect(),
            _ => Vec::new(),
        };
        let known = |at: usize| read.columns.iter().find(|(own, _)| *own == at).map(|(_, name)| name.clone());
        let columns = columns.into_iter().map(|(at, now)| (known(at).unwrap_or_else(|| now.clone()), now));
        Some(Self { name: (catalog.schema_by_oid(schema)?.name.clone(), name), columns: columns.collect() })
    }

    /// Returns the column aliases to add after the `written` ones, up to the last renamed column.
    fn columns_in(&self, written: usize) -> Vec<String> {
        let needed = self.columns.iter().rposition(|(then, now)| then != now).map_or(0, |last| last + 1);
        let missing = self.columns.get(written..needed).unwrap_or_default();
        missing.iter().map(|(then, _)| quote_ident(then)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::relations_named;

    #[test]
    fn subqueries_are_searched_and_with_items_are_not() {
        let query =
            "with w as (select * from s.a) select (select max(x) from s.b) from w join t.c on exists (select from s.a)";
        let pair = |schema: &str, name: &str| (schema.to_owned(), name.to_owned());
        let mut found = relations_named(query).unwrap();
        found.sort();
        assert_eq!(found, [pair("s", "a"), pair("s", "b"), pair("t", "c")]);
    }
}
