//! Length, case, concatenation, replacement, characters.

use crate::compare::unpadded;
use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::guard;
use crate::kernel::EvalContext;

/// A PostgreSQL value holds at most 1 GiB.
pub(super) const BYTES_MAX: usize = 0x3fff_ffff;

/// Returns error 54000 for a result that exceeds the maximum value size.
pub(super) fn too_long() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
}

/// Returns the number of characters.
#[inline]
pub fn char_count(text: &str) -> i32 {
    let count = if text.is_ascii() { text.len() } else { text.chars().count() };
    count as i32
}

/// Returns the simple (one-character) upper-case mapping. `ß` has none and is unchanged.
pub(crate) fn upper_letter(c: char) -> char {
    // Greek letters with an iota subscript have a simple mapping, but Rust's full mapping expands them to two
    // characters.
    match c {
        '\u{1f80}'..='\u{1f87}' | '\u{1f90}'..='\u{1f97}' | '\u{1fa0}'..='\u{1fa7}' => {
            char::from_u32(c as u32 + 8).unwrap_or(c)
        }
        '\u{1fb3}' | '\u{1fc3}' | '\u{1ff3}' => char::from_u32(c as u32 + 9).unwrap_or(c),
        _ => {
            let mut letters = c.to_uppercase();
            letters.next().filter(|_| letters.next().is_none()).unwrap_or(c)
        }
    }
}

/// Returns the simple lower-case mapping, in which `İ` becomes a plain `i`.
pub(crate) fn lower_letter(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

fn upper(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_uppercase() } else { text.chars().map(upper_letter).collect() }
}

pub(crate) fn lower(text: &str) -> String {
    if text.is_ascii() { text.to_ascii_lowercase() } else { text.chars().map(lower_letter).collect() }
}

/// Converts the first letter of each word to upper case and the rest to lower case. Words are runs of letters and
/// digits.
fn initcap(text: &str) -> String {
    let mut inside = false;
    let letter = |c: char| {
        let shown = if inside { lower_letter(c) } else { upper_letter(c) };
        inside = c.is_alphanumeric();
        shown
    };
    text.chars().map(letter).collect()
}

/// Implements [`initcap`] for `LC_CTYPE = 'C'`, where words are runs of ASCII letters and digits.
fn ascii_initcap(text: &str) -> String {
    let mut inside = false;
    let letter = |c: char| {
        let shown = if inside { c.to_ascii_lowercase() } else { c.to_ascii_uppercase() };
        inside = c.is_ascii_alphanumeric();
        shown
    };
    text.chars().map(letter).collect()
}

/// Converts text by the rules of the database's `LC_CTYPE`.
fn by_ctype(context: &EvalContext<'_>, text: &str, unicode: fn(&str) -> String, ascii: fn(&str) -> String) -> String {
    if context.settings.ascii_ctype { ascii(text) } else { unicode(text) }
}

/// Implements `upper` under the database's `LC_CTYPE`.
pub fn upper_by_ctype(context: &EvalContext<'_>, text: &str) -> String {
    by_ctype(context, text, upper, str::to_ascii_uppercase)
}

/// Implements `lower` under the database's `LC_CTYPE`.
pub fn lower_by_ctype(context: &EvalContext<'_>, text: &str) -> String {
    by_ctype(context, text, lower, str::to_ascii_lowercase)
}

fn concatenate(a: &str, b: &str) -> String {
    guard::reserve(a.len() + b.len());
    let mut result = String::with_capacity(a.len() + b.len());
    result.push_str(a);
    result.push_str(b);
    result
}

/// Returns the position of the first occurrence in characters starting from 1, or 0 if there is none.
pub fn position(haystack: &str, needle: &str) -> i32 {
    haystack.find(needle).map_or(0, |at| char_count(&haystack[..at]) + 1)
}

fn repeat(context: &EvalContext<'_>, text: &str, times: i32) -> Result<String, SqlError> {
    let times = times.max(0) as usize;
    match text.len().checked_mul(times) {
        Some(bytes) if bytes <= BYTES_MAX => {
            context.host.grow(bytes)?;
            Ok(text.repeat(times))
        }
        _ => Err(too_long()),
    }
}

fn replace(text: &str, from: &str, to: &str) -> String {
    if from.is_empty() {
        return text.to_owned();
    }
    if to.len() > from.len() {
        guard::reserve(text.len() + text.matches(from).count() * (to.len() - from.len()));
    }
    text.replace(from, to)
}

/// Replaces each character in `from` with the corresponding character in `to`, or deletes it if `to` is shorter.
pub(crate) fn translate(text: &str, from: &str, to: &str) -> String {
    guard::reserve((from.len() + to.len()) * size_of::<char>());
    let from: Vec<char> = from.chars().collect();
    let to: Vec<char> = to.chars().collect();
    text.chars()
        .inspect(|_| guard::work(1 + from.len() / 2))
        .filter_map(|c| match from.iter().position(|f| *f == c) {
            Some(at) => to.get(at).copied(),
            None => Some(c),
        })
        .collect()
}

fn chr(code: i32) -> Result<String, SqlError> {
    let limit = |message: String| SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
    if code < 0 {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "character number must be positive"));
    }
    if code == 0 {
        return Err(limit("null character not permitted".to_owned()));
    }
    if code > 0x10_ffff {
        return Err(limit(format!("requested character too large for encoding: {code}")));
    }
    char::from_u32(code as u32)
        .map(String::from)
        .ok_or_else(|| limit(format!("requested character not valid for encoding: {code}")))
}

functions! {
    1317 length(TEXT) -> INT4 = f!(|text: &str| char_count(text));
    1318 length(BPCHAR) -> INT4 = f!(|text: &str| char_count(unpadded(text)));
    1381 char_length(TEXT) -> INT4 = f!(|text: &str| char_count(text));
    1372 char_length(BPCHAR) -> INT4 = f!(|text: &str| char_count(unpadded(text)));
    1369 character_length(TEXT) -> INT4 = f!(|text: &str| char_count(text));
    1367 character_length(BPCHAR) -> INT4 = f!(|text: &str| char_count(unpadded(text)));
    1257 textlen(TEXT) -> INT4 = f!(|text: &str| char_count(text));
    1374 octet_length(TEXT) -> INT4 = f!(|text: &str| text.len() as i32);
    1375 octet_length(BPCHAR) -> INT4 = f!(|text: &str| text.len() as i32);
    1811 bit_length(TEXT) -> INT4 = f!(|text: &str| text.len() as i32 * 8);
    871 upper(TEXT) -> TEXT = f!(context, |text: &str| upper_by_ctype(context, text));
    6412 casefold(TEXT) -> TEXT = f!(context, |text: &str| lower_by_ctype(context, text));
    870 lower(TEXT) -> TEXT = f!(context, |text: &str| lower_by_ctype(context, text));
    872 initcap(TEXT) -> TEXT = f!(context, |text: &str| by_ctype(context, text, initcap, ascii_initcap));
    1258 textcat(TEXT, TEXT) -> TEXT = f!(|a: &str, b: &str| concatenate(a, b));
    458 text_larger(TEXT, TEXT) -> TEXT = f!(|a: &str, b: &str| a.max(b));
    459 text_smaller(TEXT, TEXT) -> TEXT = f!(|a: &str, b: &str| a.min(b));
    868 strpos(TEXT, TEXT) -> INT4 = f!(|text: &str, needle: &str| position(text, needle));
    849 position(TEXT, TEXT) -> INT4 = f!(|text: &str, needle: &str| position(text, needle));
    3696 starts_with(TEXT, TEXT) -> BOOL = f!(|text: &str, prefix: &str| text.starts_with(prefix));
    1622 repeat(TEXT, INT4) -> TEXT = f!(context, |text: &str, times: i32| repeat(context, text, times));
    2087 replace(TEXT, TEXT, TEXT) -> TEXT = f!(|text: &str, from: &str, to: &str| replace(text, from, to));
    878 translate(TEXT, TEXT, TEXT) -> TEXT = f!(|text: &str, from: &str, to: &str| translate(text, from, to));
    3062 reverse(TEXT) -> TEXT = f!(|text: &str| text.chars().rev().collect::<String>());
    1620 ascii(TEXT) -> INT4 = f!(|text: &str| text.chars().next().map_or(0, |c| c as i32));
    1621 chr(INT4) -> TEXT = f!(|code: i32| chr(code));
}
