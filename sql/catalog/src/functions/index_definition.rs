//! CREATE INDEX as `pg_get_indexdef` and `pg_indexes` show it.

use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::MARK;

use crate::operator_class;
use crate::schema::{Index, IndexColumn, IndexKey, Method, Oid, Table, TableKey};
use crate::snapshot::Catalog;

/// Formats the CREATE INDEX statement of an index for this search path.
pub(crate) fn index_definition(catalog: &Catalog, path: &[Oid], table: &Table, index: &Index, pretty: bool) -> String {
    let columns: Vec<String> =
        index.columns.iter().map(|column| ordered(catalog, path, table, index.method, column, pretty)).collect();
    let mut text = create_index(catalog, table, (&index.name, index.unique, index.method), &columns.join(", "));
    text.push_str(&behind_columns(table, index));
    if let Some(predicate) = &index.predicate {
        text.push_str(&format!(" WHERE {}", shown(predicate, pretty)));
    }
    text
}

/// Formats an exclusion constraint: `EXCLUDE USING gist (room WITH =, during WITH &&) WHERE (NOT cancelled)`.
pub(crate) fn exclusion_definition(
    catalog: &Catalog,
    path: &[Oid],
    table: &Table,
    index: &Index,
    pretty: bool,
) -> String {
    let item = |(column, operator): (&IndexColumn, &std::sync::Arc<str>)| {
        let key = ordered(catalog, path, table, index.method, column, pretty);
        match catalog.hidden_schema(column.ty(table).id.extension(), path) {
            Some(schema) => format!("{key} WITH OPERATOR({}.{operator})", quote_ident(&schema)),
            None => format!("{key} WITH {operator}"),
        }
    };
    let items: Vec<String> = index.columns.iter().zip(&index.exclusion).map(item).collect();
    let rest = behind_columns(table, index);
    let mut text = format!("EXCLUDE USING {} ({}){rest}", index.method.name(), items.join(", "));
    if let Some(predicate) = &index.predicate {
        text.push_str(&format!(" WHERE ({})", shown(predicate, pretty)));
    }
    text
}

/// Formats the clauses that follow the column list: INCLUDE, NULLS NOT DISTINCT and WITH.
fn behind_columns(table: &Table, index: &Index) -> String {
    let mut text = String::new();
    if !index.include.is_empty() {
        text.push_str(&format!(" INCLUDE ({})", column_list(table, &index.include)));
    }
    if index.nulls_equal {
        text.push_str(" NULLS NOT DISTINCT");
    }
    if !index.options.is_empty() {
        text.push_str(&format!(" WITH ({})", options(&index.options)));
    }
    text
}

/// Formats the CREATE INDEX statement of a table's primary key, if it has one.
pub(crate) fn primary_definition(catalog: &Catalog, table: &Table) -> Option<String> {
    match &table.key {
        TableKey::Primary { name, columns, .. } => {
            Some(create_index(catalog, table, (name, true, Method::Btree), &column_list(table, columns)))
        }
        TableKey::RowId => None,
    }
}

fn create_index(
    catalog: &Catalog,
    table: &Table,
    (name, unique, method): (&str, bool, Method),
    columns: &str,
) -> String {
    let schema = catalog.schema_by_oid(table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
    let unique = if unique { "UNIQUE " } else { "" };
    format!(
        "CREATE {unique}INDEX {} ON {}{}.{} USING {} ({columns})",
        quote_ident(name),
        if table.is_partitioned() { "ONLY " } else { "" },
        quote_ident(&schema),
        quote_ident(&table.name),
        method.name()
    )
}

/// Formats an index column with its options: `a text_pattern_ops DESC`.
pub(crate) fn ordered(
    catalog: &Catalog,
    path: &[Oid],
    table: &Table,
    method: Method,
    column: &IndexColumn,
    pretty: bool,
) -> String {
    let mut text = key(table, &column.key, pretty);
    if let Some(collation) = column.collation.and_then(|oid| catalog.collation_text(oid, path)) {
        text.push_str(&format!(" COLLATE {collation}"));
    }
    let default = operator_class::default_of(method, column.ty(table).id);
    if let Some(class) = column.class.filter(|class| default != Some(class)) {
        text.push(' ');
        if let Some(schema) = catalog.hidden_schema(class.extension(), path) {
            text.push_str(&format!("{}.", quote_ident(&schema)));
        }
        text.push_str(&quote_ident(class.name));
    }
    text.push_str(match (column.descending, column.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    });
    text
}

/// Formats an index key without its options: `a`, `lower(a)` or `(a + b)`.
pub(crate) fn key(table: &Table, key: &IndexKey, pretty: bool) -> String {
    match key {
        IndexKey::Column(column) => quote_ident(&table.columns[*column].name),
        IndexKey::Expression(expression) => {
            let text = shown(&expression.text, pretty);
            if is_call(&text) { text } else { format!("({text})") }
        }
    }
}

/// Formats an expression for a column list, in parentheses unless it is a function call.
pub(crate) fn in_parentheses(expression: &str) -> String {
    let text = shown(expression, true);
    if is_call(&text) { text } else { format!("({text})") }
}

/// Formats a stored expression. `pretty` removes redundant parentheses.
pub(crate) fn shown(expression: &str, pretty: bool) -> String {
    if pretty { super::pretty::pretty(expression) } else { expression.to_owned() }
}

/// Returns whether the whole text is one function call.
fn is_call(text: &str) -> bool {
    let name = text.find('(').unwrap_or(0);
    let is_name = name > 0 && text[..name].chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.' | '"' | MARK));
    is_name && is_wrapped(&text[name..])
}

/// Returns whether one pair of parentheses encloses the whole text.
fn is_wrapped(text: &str) -> bool {
    let mut depth = 0usize;
    let mut quoted = None;
    for (at, character) in text.char_indices() {
        match (quoted, character) {
            (Some(quote), character) => {
                if quote == character {
                    quoted = None;
                }
            }
            (None, '\'' | '"') => quoted = Some(character),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, _) => {}
        }
        if depth == 0 && at + character.len_utf8() < text.len() {
            return false;
        }
    }
    text.starts_with('(')
}

/// Formats storage parameters: `fillfactor='70', fastupdate=off`.
fn options(options: &[(String, String)]) -> String {
    let option = |(name, value): &(String, String)| match quote_ident(value) == *value {
        true => format!("{}={value}", quote_ident(name)),
        false => format!("{}='{}'", quote_ident(name), value.replace('\'', "''")),
    };
    options.iter().map(option).collect::<Vec<_>>().join(", ")
}

/// Formats a list of quoted column names: `a, b`.
pub(crate) fn column_list(table: &Table, columns: &[usize]) -> String {
    columns.iter().map(|column| quote_ident(&table.columns[*column].name)).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::{is_call, shown};

    #[test]
    fn pretty_texts_lose_needless_parentheses() {
        assert_eq!(shown("(deleted_at IS NULL)", true), "deleted_at IS NULL");
        assert_eq!(shown("lower((email)::text)", true), "lower(email::text)");
        assert_eq!(shown("((a + b) * (c)::bigint)", true), "(a + b) * c::bigint");
        assert!(is_call("lower(a)") && !is_call("lower(a) || upper(b)") && !is_call("(a + b)") && !is_call("a"));
    }
}
