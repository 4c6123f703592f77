//! The `citext` extension: case-insensitive text.
//!
//! Pattern matching and searching follow the database's `LC_CTYPE`. Comparisons always use Unicode case folding,
//! because they must agree with stored index keys.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::compare::compare;
use crate::datum::{Array, Datum};
use crate::error::SqlError;
use crate::functions::array::texts;
use crate::functions::declare::{f, functions, set};
use crate::functions::{lower, lower_by_ctype, translate, upper_by_ctype};
use crate::kernel::EvalContext;
use crate::ty::TypeId;

use super::like::ilike;
use super::regex::Pattern;
use super::regex_functions::{first_match, is_match, matches, replace_by_flags, split};

fn order(a: &str, b: &str) -> Ordering {
    lower(a).cmp(&lower(b))
}

fn extreme(a: &Datum, b: &Datum, wanted: Ordering) -> Datum {
    if compare(TypeId::CITEXT, a, b) == wanted { a.clone() } else { b.clone() }
}

/// Adds the `i` flag, unless `c` requests case-sensitive matching.
fn flags(letters: &str) -> Cow<'_, str> {
    if letters.contains('c') { letters.into() } else { format!("{letters}i").into() }
}

/// Escapes text so that it matches literally.
fn literal(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if !c.is_ascii_alphanumeric() && c != '_' {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

/// Returns the position of `part` in characters starting from 1, or 0 if it does not occur.
fn strpos(context: &EvalContext<'_>, text: &str, part: &str) -> i32 {
    let text = lower_by_ctype(context, text);
    text.find(&lower_by_ctype(context, part)).map_or(0, |at| text[..at].chars().count() as i32 + 1)
}

fn replaced(context: &EvalContext<'_>, text: &str, from: &str, to: &str) -> Result<String, SqlError> {
    replace_by_flags(text, Pattern::new(context, &literal(from)), to, "gi")
}

fn split_part<'a>(
    context: &EvalContext<'_>,
    text: &'a str,
    at: &str,
    number: i32,
) -> Result<Option<&'a str>, SqlError> {
    let parts = split(text, Pattern::new(context, &literal(at)), "i", "regexp_split_to_array")?;
    Ok(usize::try_from(i64::from(number) - 1).ok().and_then(|number| parts.get(number).copied()))
}

/// Implements `translate`, matching the characters of `from` in either case.
fn translated(context: &EvalContext<'_>, text: &str, from: &str, to: &str) -> String {
    translate(&translate(text, &lower_by_ctype(context, from), to), &upper_by_ctype(context, from), to)
}

fn split_array(context: &EvalContext<'_>, text: &str, pattern: &str, letters: &str) -> Result<Array, SqlError> {
    Ok(texts(split(text, Pattern::new(context, pattern), letters, "regexp_split_to_array")?))
}

functions! {
    9210001 citext_eq(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_eq());
    9210002 citext_ne(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_ne());
    9210003 citext_lt(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_lt());
    9210004 citext_le(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_le());
    9210005 citext_gt(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_gt());
    9210006 citext_ge(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_ge());
    9210007 citext_cmp(CITEXT, CITEXT) -> INT4 = f!(|a: &str, b: &str| order(a, b) as i32);
    9210008 citext_smaller(CITEXT, CITEXT) -> CITEXT = f!(|a: &Datum, b: &Datum| extreme(a, b, Ordering::Less));
    9210009 citext_larger(CITEXT, CITEXT) -> CITEXT = f!(|a: &Datum, b: &Datum| extreme(a, b, Ordering::Greater));
    9210010 texticlike(CITEXT, CITEXT) -> BOOL = f!(context, |text: &str, pattern: &str| ilike(context, text, pattern));
    9210011 texticnlike(CITEXT, CITEXT) -> BOOL = f!(context, |text: &str, pattern: &str| ilike(context, text, pattern).map(|found| !found));
    9210012 texticregexeq(CITEXT, CITEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true));
    9210013 texticregexne(CITEXT, CITEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true).map(|found| !found));
    9210014 texticlike(CITEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| ilike(context, text, pattern));
    9210015 texticnlike(CITEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| ilike(context, text, pattern).map(|found| !found));
    9210016 texticregexeq(CITEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true));
    9210017 texticregexne(CITEXT, TEXT) -> BOOL = f!(context, |text: &str, pattern: &str| is_match(text, Pattern::new(context, pattern), true).map(|found| !found));
    9210018 regexp_match(CITEXT, CITEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str| first_match(text, Pattern::new(context, pattern), "i"));
    9210019 regexp_match(CITEXT, CITEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str, letters: &str| first_match(text, Pattern::new(context, pattern), &flags(letters)));
    9210020 regexp_matches(CITEXT, CITEXT) -> TEXT_ARRAY = set!(TEXT_ARRAY "regexp_matches", context, |text: &str, pattern: &str| matches(text, Pattern::new(context, pattern), "i"));
    9210021 regexp_matches(CITEXT, CITEXT, TEXT) -> TEXT_ARRAY = set!(TEXT_ARRAY "regexp_matches", context, |text: &str, pattern: &str, letters: &str| matches(text, Pattern::new(context, pattern), &flags(letters)));
    9210022 regexp_replace(CITEXT, CITEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str| replace_by_flags(text, Pattern::new(context, pattern), with, "i"));
    9210023 regexp_replace(CITEXT, CITEXT, TEXT, TEXT) -> TEXT = f!(context, |text: &str, pattern: &str, with: &str, letters: &str| replace_by_flags(text, Pattern::new(context, pattern), with, &flags(letters)));
    9210024 regexp_split_to_array(CITEXT, CITEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str| split_array(context, text, pattern, "i"));
    9210025 regexp_split_to_array(CITEXT, CITEXT, TEXT) -> TEXT_ARRAY = f!(context, |text: &str, pattern: &str, letters: &str| split_array(context, text, pattern, &flags(letters)));
    9210026 regexp_split_to_table(CITEXT, CITEXT) -> TEXT = set!(TEXT "regexp_split_to_table", context, |text: &str, pattern: &str| split(text, Pattern::new(context, pattern), "i", "regexp_split_to_table"));
    9210027 regexp_split_to_table(CITEXT, CITEXT, TEXT) -> TEXT = set!(TEXT "regexp_split_to_table", context, |text: &str, pattern: &str, letters: &str| split(text, Pattern::new(context, pattern), &flags(letters), "regexp_split_to_table"));
    9210028 strpos(CITEXT, CITEXT) -> INT4 = f!(context, |text: &str, part: &str| strpos(context, text, part));
    9210029 replace(CITEXT, CITEXT, CITEXT) -> TEXT = f!(context, |text: &str, from: &str, to: &str| replaced(context, text, from, to));
    9210030 split_part(CITEXT, CITEXT, INT4) -> TEXT = f!(context, |text: &str, at: &str, number: i32| split_part(context, text, at, number));
    9210031 translate(CITEXT, CITEXT, TEXT) -> TEXT = f!(context, |text: &str, from: &str, to: &str| translated(context, text, from, to));
    9210032 citext_pattern_lt(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_lt());
    9210033 citext_pattern_le(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_le());
    9210034 citext_pattern_gt(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_gt());
    9210035 citext_pattern_ge(CITEXT, CITEXT) -> BOOL = f!(|a: &str, b: &str| order(a, b).is_ge());
    9210036 citext_pattern_cmp(CITEXT, CITEXT) -> INT4 = f!(|a: &str, b: &str| order(a, b) as i32);
}
