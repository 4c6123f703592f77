//! The little that the client does with SQL text: `?` placeholders, statement boundaries and quoting. The scanner
//! assumes `standard_conforming_strings = on`.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

/// Quotes a name for use in SQL.
pub fn quote_identifier(name: &str) -> String {
    postgres_protocol::escape::escape_identifier(name)
}

/// Quotes a string constant for use in SQL, where a parameter is not allowed.
pub fn quote_literal(text: &str) -> String {
    postgres_protocol::escape::escape_literal(text)
}

/// Returns the statement that begins a transaction in the past. `time` is a transaction id, a timestamp or an interval.
pub fn begin_as_of(time: &str) -> String {
    match !time.is_empty() && time.bytes().all(|byte| byte.is_ascii_digit()) {
        true => format!("BEGIN BEFORE {time}"),
        false => format!("BEGIN AS OF SYSTEM TIME {}", quote_literal(time)),
    }
}

/// Replaces each `?` with `$n` and each `??` with `?`, unless the statement already uses `$n`.
pub fn number_placeholders(sql: &str) -> Cow<'_, str> {
    if !sql.contains('?') || tokens(sql).any(|(token, _)| token == Token::Numbered) {
        return sql.into();
    }
    let (mut rewritten, mut count) = (String::with_capacity(sql.len() + 16), 0);
    for (token, range) in tokens(sql) {
        match token {
            Token::Placeholder => {
                count += 1;
                // A space keeps the parameter apart from an adjacent word, as in `LIMIT?`.
                let space = |byte: Option<u8>| if byte.is_some_and(is_word_byte) { " " } else { "" };
                let (before, after) = (space(rewritten.bytes().next_back()), space(sql[range.end..].bytes().next()));
                rewritten.push_str(&format!("{before}${count}{after}"));
            }
            Token::EscapedOperator => rewritten.push('?'),
            _ => rewritten.push_str(&sql[range]),
        }
    }
    rewritten.into()
}

/// Replaces each `:name`, `@name` and `$name` with `$n` if `is_parameter` accepts the name. Returns the new text and
/// the names in the order of their numbers.
pub fn number_named_placeholders(sql: &str, is_parameter: impl Fn(&str) -> bool) -> (String, Vec<&str>) {
    let (mut rewritten, mut names) = (String::with_capacity(sql.len()), Vec::new());
    let (mut numbers, mut previous) = (HashMap::new(), "");
    for (token, range) in tokens(sql) {
        let (before, text) = (&sql[..range.start], &sql[range]);
        // In `::name`, `<@name`, `@@name` and `^@name`, the sign belongs to an operator.
        let has_sign = matches!(previous, ":" | "@" | "$");
        let is_operator = ["::", "<@", "@@", "^@"].iter().any(|operator| before.ends_with(operator));
        if token == Token::Other && has_sign && !is_operator && is_parameter(text) {
            let number = *numbers.entry(text).or_insert_with(|| {
                names.push(text);
                names.len()
            });
            rewritten.pop();
            let space = if rewritten.bytes().next_back().is_some_and(is_word_byte) { " " } else { "" };
            rewritten.push_str(&format!("{space}${number}"));
        } else {
            rewritten.push_str(text);
        }
        previous = text;
    }
    (rewritten, names)
}

/// Splits `sql` at every semicolon outside strings and comments. Each statement comes without the comments and the
/// white space around it.
pub fn split_statements(sql: &str) -> impl Iterator<Item = &str> {
    let mut tokens = tokens(sql).filter(|(token, _)| *token != Token::Blank);
    std::iter::from_fn(move || {
        let (_, first) = tokens.find(|(token, _)| *token != Token::Semicolon)?;
        let last = tokens.by_ref().take_while(|(token, _)| *token != Token::Semicolon).last();
        Some(&sql[first.start..last.map_or(first.end, |(_, range)| range.end)])
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    /// `?`
    Placeholder,
    /// `??`
    EscapedOperator,
    /// `$1`
    Numbered,
    Semicolon,
    /// White space or a comment.
    Blank,
    Other,
}

fn tokens(sql: &str) -> impl Iterator<Item = (Token, Range<usize>)> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let start = end;
        let (token, length) = first_token(&sql[start..])?;
        end += length;
        Some((token, start..end))
    })
}

/// Returns the kind and the length of the first token. An unterminated one extends to the end.
fn first_token(sql: &str) -> Option<(Token, usize)> {
    let bytes = sql.as_bytes();
    Some(match bytes {
        [] => return None,
        [b'?', b'?', ..] => (Token::EscapedOperator, 2),
        [b'?', ..] => (Token::Placeholder, 1),
        [b';', ..] => (Token::Semicolon, 1),
        [b'-', b'-', ..] => (Token::Blank, sql.find(['\n', '\r']).unwrap_or(sql.len())),
        [b'/', b'*', ..] => (Token::Blank, comment_length(bytes)),
        [b'\'' | b'"', ..] => (Token::Other, quoted_length(bytes, false)),
        [b'e' | b'E', b'\'', ..] => (Token::Other, 1 + quoted_length(&bytes[1..], true)),
        [b'$', b'0'..=b'9', ..] => (Token::Numbered, 2),
        [b'$', ..] => (Token::Other, dollar_quoted_length(sql)),
        [first, ..] if first.is_ascii_whitespace() => (Token::Blank, 1),
        _ => (Token::Other, bytes.iter().take_while(|byte| is_word_byte(**byte)).count().max(1)),
    })
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

fn quoted_length(bytes: &[u8], has_escapes: bool) -> usize {
    let (quote, mut at) = (bytes[0], 1);
    while let Some(&byte) = bytes.get(at) {
        let is_doubled = byte == quote && bytes.get(at + 1) == Some(&quote);
        if byte == quote && !is_doubled {
            return at + 1;
        }
        at += if is_doubled || (has_escapes && byte == b'\\') { 2 } else { 1 };
    }
    bytes.len()
}

fn comment_length(bytes: &[u8]) -> usize {
    let (mut depth, mut at) = (1_usize, 2);
    while depth > 0 && at < bytes.len() {
        (depth, at) = match bytes[at..] {
            [b'/', b'*', ..] => (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    at
}

fn dollar_quoted_length(sql: &str) -> usize {
    let name = sql.bytes().skip(1).take_while(|byte| *byte != b'$' && is_word_byte(*byte)).count();
    if sql.as_bytes().get(name + 1) != Some(&b'$') {
        return 1;
    }
    let (tag, body) = sql.split_at(name + 2);
    body.find(tag).map_or(sql.len(), |length| length + 2 * tag.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_numbered_outside_strings_and_comments() {
        for (sql, expected) in [
            ("SELECT ?, '?''?', \"?\", ? -- ?", "SELECT $1, '?''?', \"?\", $2 -- ?"),
            ("SELECT E'\\'?', $a$ ? $1 $a$, /* /* ? */ ? */ ?", "SELECT E'\\'?', $a$ ? $1 $a$, /* /* ? */ ? */ $1"),
            ("SELECT doc ?? ? FROM é$1 LIMIT?OFFSET 1", "SELECT doc ? $1 FROM é$1 LIMIT $2 OFFSET 1"),
            ("SELECT doc ? $1", "SELECT doc ? $1"),
            ("SELECT ?, E'\\", "SELECT $1, E'\\"),
        ] {
            assert_eq!(number_placeholders(sql), expected);
        }
    }

    #[test]
    fn statements_are_split_at_semicolons() {
        let sql = "/* a; */ SELECT ';' ;; -- b\n DO $$ BEGIN END; $$";
        assert_eq!(split_statements(sql).collect::<Vec<_>>(), ["SELECT ';'", "DO $$ BEGIN END; $$"]);
    }
}
