//! Casts that let an index serve the comparison of an integer column with a `float8` or `numeric` parameter.
//!
//! A cast is added only if it preserves the value, and only to a whole operand of a comparison, so no result changes.

use std::borrow::Cow;

use crate::Type;
use crate::scanner::{Scanner, Token};

const OPERATOR_CHARACTERS: &str = "+-*/<>=~!@#%^&|`?";

/// Returns the name of a type that holds the value exactly, and that an index of the `inferred` type can search for.
pub(super) fn exact_type(text: &str, declared: &Type, inferred: &Type) -> Option<&'static str> {
    let is_integer = || text.strip_suffix(".0").unwrap_or(text).parse::<i32>().is_ok();
    match (declared.name(), inferred.name()) {
        ("float8" | "numeric", "int2" | "int4" | "int8") if is_integer() => Some("int4"),
        _ => None,
    }
}

/// Casts each compared parameter to its entry in `casts`.
pub(super) fn add_casts<'a>(sql: &'a str, casts: &[Option<&str>], backslash_escapes: bool) -> Cow<'a, str> {
    if casts.iter().all(Option::is_none) {
        return sql.into();
    }
    let is_in = |word: &str, list: &str| list.split(' ').any(|listed| listed.eq_ignore_ascii_case(word));
    let compares = |word: &str| is_in(word, "= < > <= >= between");
    let (words, mut result, mut copied) = (words(sql, backslash_escapes), String::new(), 0);
    for window in words.windows(3) {
        let [(before, _), (word, end), (after, _)] = *window else { continue };
        let cast =
            word.strip_prefix('$').and_then(|number| *casts.get(number.parse::<usize>().ok()?.checked_sub(1)?)?);
        let ends = is_in(after, ") , ;") || after.starts_with(char::is_alphabetic) && !is_in(after, "at operator");
        let is_right = (compares(before) || is_in(before, "and")) && ends;
        let is_left = is_in(before, "( where on and or") && compares(after);
        if let Some(cast) = cast.filter(|_| is_left || is_right) {
            result += &format!("{}::pg_catalog.{cast}", &sql[copied..end]);
            copied = end;
        }
    }
    (result + &sql[copied..]).into()
}

/// Returns the tokens with their end positions, and a final semicolon. An operator or a parameter is one token.
fn words(sql: &str, backslash_escapes: bool) -> Vec<(&str, usize)> {
    let is_operator = |text: &str| text.starts_with(|c: char| OPERATOR_CHARACTERS.contains(c));
    let (mut words, mut scanner, mut start) = (Vec::<(&str, usize)>::new(), Scanner::default(), 0);
    while start < sql.len() {
        let (token, length) = scanner.scan(&sql[start..], backslash_escapes);
        let end = start + length;
        match words.last_mut().filter(|last| last.1 == start) {
            _ if token == Token::Space => {}
            Some(last) if last.0 == "$" || is_operator(last.0) && is_operator(&sql[start..]) => {
                *last = (&sql[start - last.0.len()..end], end);
            }
            _ => words.push((&sql[start..end], end)),
        }
        start = end;
    }
    words.push((";", start));
    words
}
