//! Identifiers and escapes in text: `parse_ident`, `unistr`.

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::guard;
use crate::ty::TypeId;

fn is_start(c: char) -> bool {
    c == '_' || c.is_ascii_alphabetic() || !c.is_ascii()
}

/// Splits a qualified identifier such as `"Some".name`. Unless `strict` is set, trailing text is ignored.
fn parse_ident(text: &str, strict: bool) -> Result<Array, SqlError> {
    let refuse = |detail: Option<&str>| {
        let error =
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("string is not a valid identifier: \"{text}\""));
        match detail {
            Some(detail) => error.detail(detail),
            None => error,
        }
    };
    let blank = |c: char| c.is_ascii_whitespace();
    let mut rest = text.trim_start_matches(blank);
    let (mut parts, mut after_dot) = (Vec::new(), false);
    loop {
        let part = if let Some(quoted) = rest.strip_prefix('"') {
            let (mut part, mut inside) = (String::new(), quoted);
            loop {
                let end = inside.find('"').ok_or_else(|| refuse(Some("String has unclosed double quotes.")))?;
                part.push_str(&inside[..end]);
                inside = &inside[end + 1..];
                match inside.strip_prefix('"') {
                    Some(more) => {
                        part.push('"');
                        inside = more;
                    }
                    None => break,
                }
            }
            rest = inside;
            if part.is_empty() {
                return Err(refuse(Some("Quoted identifier must not be empty.")));
            }
            part
        } else if rest.starts_with(is_start) {
            let end = rest.find(|c: char| !(is_start(c) || c.is_ascii_digit() || c == '$')).unwrap_or(rest.len());
            let (word, after) = rest.split_at(end);
            rest = after;
            word.to_lowercase()
        } else {
            return Err(match (after_dot, rest.starts_with('.')) {
                (true, _) => refuse(Some("No valid identifier after \".\".")),
                (_, true) => refuse(Some("No valid identifier before \".\".")),
                _ => refuse(None),
            });
        };
        guard::work(50);
        parts.push(Datum::text(part));
        rest = rest.trim_start_matches(blank);
        match rest.strip_prefix('.') {
            Some(more) => {
                after_dot = true;
                rest = more.trim_start_matches(blank);
            }
            None if rest.is_empty() || !strict => break,
            None => return Err(refuse(None)),
        }
    }
    let dimensions = vec![(parts.len() as i32, 1)];
    Ok(Array { element: TypeId::TEXT, dimensions, elements: parts })
}

/// Decodes the escapes `\0441`, `\+000441`, `\u0441`, `\U00000441` and `\\`.
fn unistr(text: &str) -> Result<String, SqlError> {
    let invalid = || {
        SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape")
            .hint("Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.")
    };
    let pair = || SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair");
    let mut out = String::with_capacity(text.len());
    let (mut rest, mut high) = (text, None);
    while let Some(c) = rest.chars().next() {
        if c != '\\' || rest.starts_with("\\\\") {
            if high.is_some() {
                return Err(pair());
            }
            out.push(c);
            rest = &rest[c.len_utf8() * if c == '\\' { 2 } else { 1 }..];
            continue;
        }
        let (skip, digits) = match rest.as_bytes().get(1) {
            Some(b'+') => (2, 6),
            Some(b'u') => (2, 4),
            Some(b'U') => (2, 8),
            _ => (1, 4),
        };
        let hex = rest.get(skip..skip + digits).filter(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let code = u32::from_str_radix(hex.ok_or_else(invalid)?, 16).map_err(|_| invalid())?;
        rest = &rest[skip + digits..];
        let code = match (high.take(), code) {
            (None, 0xd800..0xdc00) => {
                high = Some(code);
                continue;
            }
            (Some(high), 0xdc00..0xe000) => 0x1_0000 + ((high - 0xd800) << 10) + (code - 0xdc00),
            (Some(_), _) | (None, 0xdc00..0xe000) => return Err(pair()),
            (None, code) => code,
        };
        let c = char::from_u32(code).filter(|c| *c != '\0');
        out.push(c.ok_or_else(|| {
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid Unicode code point: {code:04X}"))
        })?);
    }
    if high.is_some() { Err(pair()) } else { Ok(out) }
}

functions! {
    1268 parse_ident(TEXT, BOOL) -> TEXT_ARRAY [optional(1)] = f!(|text: &str, strict: Option<bool>| parse_ident(text, strict.unwrap_or(true)));
    6198 unistr(TEXT) -> TEXT = f!(|text: &str| unistr(text));
}
