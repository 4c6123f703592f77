//! Password redaction, for statement texts that are logged or shown to other roles.
//!
//! In a text that parses, only string constants are replaced, so a client cannot hide what a statement does. In a text
//! that does not parse, the end of a password is unknown, so the rest of the text is replaced.

use std::borrow::Cow;

use super::Lexer;
use super::token::TokenKind;

const KEYWORD: &str = "password";
/// A connection string follows this keyword in the statements that define a subscription.
const CONNECTION: &str = "connection";
const REDACTED: &str = "'<redacted>'";

/// The depth to which string constants are searched for statements. A deeper constant is replaced as a whole.
const DEPTH_MAX: usize = 4;

/// Replaces the passwords in SQL text with `'<redacted>'`: constants after `PASSWORD` or `password =`, also inside
/// routine bodies and dynamic SQL. The text need not be valid. Takes linear time.
pub fn redact_passwords(text: &str) -> Cow<'_, str> {
    let after_keyword = find_keyword(text);
    // A misspelled keyword, or IDENTIFIED BY, also precedes a password.
    let first_quote = defines_role(text).then(|| text.find(['\'', '"', '$'])).flatten();
    let Some(cut) = after_keyword.into_iter().chain(first_quote).min() else { return Cow::Borrowed(text) };
    match crate::grammar::parse_statements(text) {
        Ok(_) => redact_constants(text, 0),
        Err(_) => Cow::Owned(format!("{} {REDACTED}", text[..cut].trim_end())),
    }
}

/// Returns whether the text contains `password`, in any case, or the connection string of a subscription.
pub fn mentions_password(text: &str) -> bool {
    find_keyword(text).is_some()
}

/// Returns the offset just past the first `password`, or past the CONNECTION of a subscription.
fn find_keyword(text: &str) -> Option<usize> {
    let connection = end_of(text, "subscription").and_then(|at| Some(at + end_of(&text[at..], CONNECTION)?));
    end_of(text, KEYWORD).into_iter().chain(connection).min()
}

fn end_of(text: &str, word: &str) -> Option<usize> {
    let is_word = |window: &[u8]| window.eq_ignore_ascii_case(word.as_bytes());
    text.as_bytes().windows(word.len()).position(is_word).map(|start| start + word.len())
}

/// Returns whether the text starts with CREATE or ALTER, followed by ROLE or USER.
fn defines_role(text: &str) -> bool {
    let mut lexer = Lexer { text, at: 0 };
    [["create", "alter"], ["role", "user"]].iter().all(
        |words| matches!(lexer.next_token().map(|token| token.kind), Ok(TokenKind::Word(word)) if words.contains(&&*word)),
    )
}

/// Returns whether a constant is part of a statement whose password follows separately, as in
/// `format('ALTER ROLE a PASSWORD %L', 'secret')` or `'ALTER ROLE a PASSWORD ' || quote_literal('secret')`.
fn is_template(value: &str) -> bool {
    let Some(end) = find_keyword(value).filter(|_| defines_role(value) || end_of(value, " subscription ").is_some())
    else {
        return false;
    };
    let rest = value[end..].trim_start_matches([' ', '\t', '\n', '\r', '\'']);
    rest.is_empty() || rest.starts_with('%')
}

fn redact_constants(text: &str, depth: usize) -> Cow<'_, str> {
    let mut lexer = Lexer { text, at: 0 };
    let (mut redacted, mut copied) = (String::new(), 0);
    let (mut follows_keyword, mut follows_template) = (false, false);
    loop {
        let before = lexer.at;
        let Ok(token) = lexer.next_token() else {
            // The value of a constant need not be SQL. As in a text that does not parse, a password has no known end.
            let cut = if follows_keyword { Some(0) } else { find_keyword(&text[before..]) };
            let Some(cut) = cut else { break };
            return Cow::Owned(format!("{redacted}{} {REDACTED}", &text[copied..before + cut]));
        };
        let (start, end) = (token.start as usize, token.end as usize);
        let replacement = match &token.kind {
            TokenKind::End => break,
            TokenKind::Text(_) if follows_keyword || follows_template => Some(REDACTED.to_owned()),
            TokenKind::Text(value) if mentions_password(value) => {
                follows_template = is_template(value);
                redact_value(value, &text[start..end], depth)
            }
            _ => None,
        };
        if let Some(replacement) = replacement {
            redacted.push_str(&text[copied..start]);
            redacted.push_str(&replacement);
            copied = end;
        }
        follows_template &= token.kind != TokenKind::Punct(';');
        follows_keyword = match &token.kind {
            TokenKind::Word(word) | TokenKind::Quoted(word) => word.ends_with(KEYWORD) || &**word == CONNECTION,
            TokenKind::Operator(operator) => follows_keyword && &**operator == "=",
            TokenKind::ColonEquals | TokenKind::Arrow => follows_keyword,
            _ => false,
        };
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(redacted + &text[copied..]) }
}

/// Returns the replacement of a string constant whose value contains a password. `source` is the constant as written.
fn redact_value(value: &str, source: &str, depth: usize) -> Option<String> {
    if depth == DEPTH_MAX {
        return Some(REDACTED.to_owned());
    }
    let Cow::Owned(value) = redact_constants(value, depth + 1) else { return None };
    Some(match source.strip_prefix('$').and_then(|rest| rest.split_once('$')) {
        Some((tag, _)) => format!("${tag}${value}${tag}$"),
        None => format!("'{}'", value.replace('\'', "''")),
    })
}
