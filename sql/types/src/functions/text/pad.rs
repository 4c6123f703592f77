//! Trimming and padding.

use crate::error::SqlError;
use crate::functions::declare::{f, functions};
use crate::guard;
use crate::kernel::EvalContext;

use super::basic::{BYTES_MAX, char_count, too_long};

fn is_among(set: &str, c: char) -> bool {
    guard::work(4 + set.len() / 8);
    set.contains(c)
}

fn trim_start<'a>(text: &'a str, set: &str) -> &'a str {
    text.trim_start_matches(|c| is_among(set, c))
}

fn trim_end<'a>(text: &'a str, set: &str) -> &'a str {
    text.trim_end_matches(|c| is_among(set, c))
}

/// Returns `Ok` with the padding that extends `text` to `length` characters. If no padding applies, returns `Err` with
/// the text truncated to that length.
fn padding(context: &EvalContext<'_>, text: &str, length: i32, fill: &str) -> Result<Result<String, String>, SqlError> {
    let length = length.max(0) as usize;
    let have = char_count(text) as usize;
    if have >= length || fill.is_empty() {
        return Ok(Err(text.chars().take(length).collect()));
    }
    let missing = length - have;
    if missing.saturating_mul(4) > BYTES_MAX {
        return Err(too_long());
    }
    context.host.grow(missing * fill.len() / char_count(fill) as usize)?;
    Ok(Ok(fill.chars().cycle().take(missing).collect()))
}

fn pad_left(context: &EvalContext<'_>, text: &str, length: i32, fill: &str) -> Result<String, SqlError> {
    Ok(match padding(context, text, length, fill)? {
        Ok(padding) => padding + text,
        Err(cut) => cut,
    })
}

fn pad_right(context: &EvalContext<'_>, text: &str, length: i32, fill: &str) -> Result<String, SqlError> {
    Ok(match padding(context, text, length, fill)? {
        Ok(padding) => [text, &padding].concat(),
        Err(cut) => cut,
    })
}

functions! {
    885 btrim(TEXT) -> TEXT = f!(|text: &str| trim_end(trim_start(text, " "), " "));
    884 btrim(TEXT, TEXT) -> TEXT = f!(|text: &str, set: &str| trim_end(trim_start(text, set), set));
    881 ltrim(TEXT) -> TEXT = f!(|text: &str| trim_start(text, " "));
    875 ltrim(TEXT, TEXT) -> TEXT = f!(|text: &str, set: &str| trim_start(text, set));
    882 rtrim(TEXT) -> TEXT = f!(|text: &str| trim_end(text, " "));
    876 rtrim(TEXT, TEXT) -> TEXT = f!(|text: &str, set: &str| trim_end(text, set));
    879 lpad(TEXT, INT4) -> TEXT = f!(context, |text: &str, length: i32| pad_left(context, text, length, " "));
    873 lpad(TEXT, INT4, TEXT) -> TEXT = f!(context, |text: &str, length: i32, fill: &str| pad_left(context, text, length, fill));
    880 rpad(TEXT, INT4) -> TEXT = f!(context, |text: &str, length: i32| pad_right(context, text, length, " "));
    874 rpad(TEXT, INT4, TEXT) -> TEXT = f!(context, |text: &str, length: i32, fill: &str| pad_right(context, text, length, fill));
}
