//! Token-level search and replacement of names in stored SQL text, such as columns in a CHECK constraint or relations
//! in a view.

use crate::schema::{Check, Table};
use cairn_sql_types::functions::quote_ident;

/// The keywords of deparsed expressions. A column of the same name is printed in lower case.
const KEYWORDS: [&str; 17] = [
    "AND", "ARRAY", "BOTH", "CASE", "COLLATE", "DISTINCT", "ELSE", "END", "FALSE", "FROM", "IS", "NOT", "NULL", "OR",
    "THEN", "TRUE", "WHEN",
];

/// The phrases of deparsed expressions whose words can also be column names.
const KEYWORD_PHRASES: [&str; 6] =
    ["AT TIME ZONE", "with time zone", "without time zone", "character varying", "bit varying", "double precision"];

/// Returns whether an expression mentions the column of this name.
pub fn uses(text: &str, column: &str) -> bool {
    let mut found = false;
    scan(text, &mut |word| {
        found |= word == column;
        None
    });
    found
}

/// Returns the positions of the columns that a CHECK constraint uses.
pub(crate) fn columns(table: &Table, check: &Check) -> Vec<usize> {
    table.live_columns().filter(|(_, column)| uses(&check.expression, &column.name)).map(|(at, _)| at).collect()
}

/// Returns the expression with a column renamed.
pub fn renamed(text: &str, old: &str, new: &str) -> String {
    scan(text, &mut |word| (word == old).then(|| quote_ident(new)))
}

/// Returns all pairs of names joined by a dot, in order. They include both `schema.relation` and `relation.column`.
pub(crate) fn qualified_names(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    // The previous name, provided that only a dot has followed it.
    let mut before: Option<String> = None;
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_length(rest, first));
        match name_of(token, first) {
            Some(name) => {
                found.extend(before.take().map(|schema| (schema, name.clone())));
                before = Some(name);
            }
            None if first == '.' => {}
            None => before = None,
        }
        rest = after;
    }
    found
}

/// Returns the contents of the string literals that are visibly `regclass` constants: those cast to that type, and
/// those that are the first argument of a function for which `takes_regclass` returns true.
pub(crate) fn regclass_literals(text: &str, takes_regclass: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut tokens: Vec<&str> = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_length(rest, first));
        tokens.extend((!first.is_whitespace()).then_some(token));
        rest = after;
    }
    let name = |token: &str| token.chars().next().and_then(|first| name_of(token, first));
    let is = |token: &str, word: &str| name(token).is_some_and(|name| name == word);
    let is_regclass = |ty: &[&str]| match ty {
        [schema, ".", ty, ..] => is(schema, "pg_catalog") && is(ty, "regclass"),
        [ty, ..] => is(ty, "regclass"),
        [] => false,
    };
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let Some(content) = token.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) else { continue };
        let is_constant = match (&tokens[..at], &tokens[at + 1..]) {
            ([.., ty], _) if is(ty, "regclass") => true,
            (_, [":", ":", ty @ ..]) => is_regclass(ty),
            ([.., cast, "("], [_, ty @ ..]) if is(cast, "cast") => is_regclass(ty),
            ([.., function, "("], ["," | ")", ..]) => name(function).is_some_and(|name| takes_regclass(&name)),
            _ => false,
        };
        if is_constant {
            found.push(content.replace("''", "'"));
        }
    }
    found
}

/// Removes the schema from each qualified name for which `leads_to(schema, name)` returns true.
pub(crate) fn without_schemas(text: &str, leads_to: &dyn Fn(&str, &str) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_length(rest, first));
        let next = after.strip_prefix('.').and_then(|after| Some((after, after.chars().next()?)));
        let next = next.and_then(|(after, first)| name_of(&after[..token_length(after, first)], first));
        let is_schema = match (name_of(token, first), next) {
            (Some(schema), Some(name)) if !out.ends_with('.') => leads_to(&schema, &name),
            _ => false,
        };
        match is_schema {
            true => rest = &after[1..],
            false => {
                out.push_str(token);
                rest = after;
            }
        }
    }
    out
}

/// Copies a text and calls `f` for each name that can be a column, which excludes keywords, fields, types,
/// collations and functions. A name is replaced if `f` returns a text.
fn scan(text: &str, f: &mut dyn FnMut(&str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if let Some(phrase) = KEYWORD_PHRASES.iter().find(|phrase| rest.starts_with(**phrase)) {
            out.push_str(phrase);
            rest = &rest[phrase.len()..];
            continue;
        }
        let (token, after) = rest.split_at(token_length(rest, first));
        let is_field = out.ends_with("EXTRACT(") || out.ends_with(").");
        let name = name_of(token, first).filter(|_| !is_field && !KEYWORDS.contains(&token));
        let is_type =
            out.trim_end().ends_with("::") || out.ends_with(" COLLATE ") || out.ends_with(cairn_sql_types::user::MARK);
        let is_call = after.trim_start().starts_with('(');
        match name.filter(|_| !is_type && !is_call).and_then(|name| f(&name)) {
            Some(instead) => out.push_str(&instead),
            None => out.push_str(token),
        }
        rest = after;
    }
    out
}

/// Qualifies each unqualified function call for which `schema_of` returns a schema.
pub(crate) fn with_schemas(text: &str, schema_of: &dyn Fn(&str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_length(rest, first));
        let name = name_of(token, first).filter(|_| after.starts_with('(') && !out.ends_with('.'));
        if let Some(schema) = name.and_then(|name| schema_of(&name)) {
            out.push_str(&format!("{}.", quote_ident(&schema)));
        }
        out.push_str(token);
        rest = after;
    }
    out
}

/// Returns the length of the token that begins with `first`: a quoted text, a word or a single character.
pub(crate) fn token_length(text: &str, first: char) -> usize {
    match first {
        '\'' => closing(text, '\''),
        '"' => closing(text, '"'),
        c if is_word(c) => text.find(|c: char| !is_word(c) && c != '$').unwrap_or(text.len()),
        c => c.len_utf8(),
    }
}

/// Returns the identifier that a token represents, folded to lower case unless it is quoted.
fn name_of(token: &str, first: char) -> Option<String> {
    match first {
        '"' => Some(token[1..token.len().max(2) - 1].replace("\"\"", "\"")),
        c if is_word(c) && !c.is_ascii_digit() => Some(token.to_lowercase()),
        _ => None,
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the length of a quoted token, including both quotes. A doubled quote does not end it.
fn closing(text: &str, quote: char) -> usize {
    let mut chars = text.char_indices().skip(1).peekable();
    while let Some((at, c)) = chars.next() {
        if c == quote && chars.next_if(|(_, next)| *next == quote).is_none() {
            return at + 1;
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_columns_are_renamed() {
        let text = "((date > '2020-01-01'::date) AND (Lower(\"date\") <> 'date' ) OR date(x) = dates)";
        let after = "((\"Day\" > '2020-01-01'::date) AND (Lower(\"Day\") <> 'date' ) OR date(x) = dates)";
        assert_eq!(renamed(text, "date", "Day"), after);
        assert!(uses(text, "x") && uses(text, "dates") && !uses(text, "lower") && !uses("'it''s'", "s"));
    }

    #[test]
    fn redundant_schema_qualifiers_are_removed() {
        let text = "SELECT s.t.x, t.y, 's.t' FROM s.t, \"S\".t u";
        let found = without_schemas(text, &|schema, name| (schema, name) == ("s", "t"));
        assert_eq!(found, "SELECT t.x, t.y, 's.t' FROM t, \"S\".t u");
    }

    #[test]
    fn functions_get_their_schemas() {
        let schema_of = |name: &str| (name == "digest").then(|| "My".to_owned());
        let text = "encode(digest('digest(x)', a), digest) || s.digest(b)";
        let after = "encode(\"My\".digest('digest(x)', a), digest) || s.digest(b)";
        assert_eq!(with_schemas(text, &schema_of), after);
    }

    #[test]
    fn regclass_literals_are_recognized_by_their_context() {
        let text = "SELECT 's.a'::regclass, 's.b' :: pg_catalog.REGCLASS, CAST('s.c' AS regclass), regclass 's.d', \
            nextval('s.\"it''s\"'), 's.x', 's.x'::text, CAST('s.x' AS text), lower('s.x'), nextval('s.x' || n)";
        let found = regclass_literals(text, &|name| name == "nextval");
        assert_eq!(found, ["s.a", "s.b", "s.c", "s.d", "s.\"it's\""]);
    }

    #[test]
    fn qualified_names_are_found() {
        let text = "SELECT a.x, 'b.c', 1.5 FROM s.t JOIN \"S 1\".\"T\" ON a . y = s.t.x";
        let found = qualified_names(text);
        let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
        let expected = [pair("a", "x"), pair("s", "t"), pair("S 1", "T"), pair("s", "t"), pair("t", "x")];
        assert_eq!(found, expected);
    }
}
