//! Splits a statement into tokens.

use crate::ast::Literal;
use crate::error::{Error, Result};
use crate::invalid;

const TOKENS_MAX: usize = 500_000;
const UUID_BYTES: usize = 36;
/// Longer symbols come first.
const SYMBOLS: [&str; 25] = [
    "<=", ">=", "!=", "+=", "-=", "..", "(", ")", ",", "?", "=", ".", ";", ":", "[", "]", "{", "}", "<", ">", "+", "-",
    "*", "/", "%",
];

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Token<'a> {
    Word(&'a str),
    QuotedName(String),
    Literal(Literal, String),
    Symbol(&'static str),
    End,
}

/// Returns the tokens with their byte offsets. The last one is [`Token::End`].
pub(super) fn tokenize(text: &str) -> Result<Vec<(Token<'_>, usize)>> {
    let (mut tokens, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start();
        let offset = text.len() - rest.len();
        if rest.is_empty() {
            tokens.push((Token::End, offset));
            return Ok(tokens);
        } else if rest.starts_with("--") || rest.starts_with("//") {
            rest = rest.split_once(['\n', '\r']).unwrap_or_default().1;
        } else if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/").ok_or_else(|| syntax_error(text, offset, "unterminated comment"))?.1;
        } else if tokens.len() == TOKENS_MAX {
            invalid!("The statement has more than {TOKENS_MAX} tokens");
        } else {
            let (token, length) =
                token(rest).ok_or_else(|| syntax_error(text, offset, "invalid or unterminated token"))?;
            tokens.push((token, offset));
            rest = &rest[length..];
        }
    }
}

pub(super) fn syntax_error(text: &str, offset: usize, problem: &str) -> Error {
    let (before, after) = text.split_at(offset);
    let (line, column) = (before.split('\n').count(), before.chars().rev().take_while(|c| *c != '\n').count());
    let near = if after.is_empty() { "<EOF>" } else { &after[..after.floor_char_boundary(30)] };
    Error::Syntax(format!("line {line}:{column} {problem} at '{near}'"))
}

/// Returns the first token and its length.
fn token(text: &str) -> Option<(Token<'_>, usize)> {
    let literal = |kind: Literal, length: usize| (Token::Literal(kind, text[..length].to_owned()), length);
    let word = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != 'µ').unwrap_or(text.len());
    if word == 8 && text.get(..UUID_BYTES).is_some_and(|start| uuid::Uuid::try_parse(start).is_ok()) {
        return Some(literal(Literal::Uuid, UUID_BYTES));
    }
    match text.as_bytes() {
        [b'\'', ..] => quoted(text, "'").map(|(string, length)| (Token::Literal(Literal::String, string), length)),
        [b'"', ..] => {
            let (name, length) = quoted(text, "\"")?;
            (!name.is_empty() && !name.contains('\0')).then_some((Token::QuotedName(name), length))
        }
        [b'$', b'$', ..] => {
            let (string, _) = text[2..].split_once("$$")?;
            Some((Token::Literal(Literal::String, string.to_owned()), string.len() + 4))
        }
        [b'0', b'x' | b'X', ..] => Some(literal(Literal::Hex, word)),
        [b'0'..=b'9', ..] => Some(match number(text.as_bytes()) {
            (_, length) if length < word => literal(Literal::Duration, word),
            (kind, length) => literal(kind, length),
        }),
        [b'a'..=b'z' | b'A'..=b'Z', ..] => Some((Token::Word(&text[..word]), word)),
        _ => SYMBOLS
            .into_iter()
            .find(|symbol| text.starts_with(*symbol))
            .map(|symbol| (Token::Symbol(symbol), symbol.len())),
    }
}

fn number(text: &[u8]) -> (Literal, usize) {
    let digits_end = |start: usize| start + text[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let integer = digits_end(0);
    let fraction = match text[integer..] {
        [b'.', b'.', ..] => integer,
        [b'.', ..] => digits_end(integer + 1),
        _ => integer,
    };
    let end = match text[fraction..] {
        [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => digits_end(fraction + 2),
        _ => fraction,
    };
    (if end == integer { Literal::Integer } else { Literal::Float }, end)
}

/// Reads text between quotes, in which a quote is doubled.
fn quoted(text: &str, quote: &str) -> Option<(String, usize)> {
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
    }
    Some((text[1..end - 1].replace(&quote.repeat(2), quote), end))
}
