//! Input, ordering and hashing of `json` and `jsonb`. `json` is validated and stored as entered. `jsonb` is stored as
//! canonical text.
//!
//! In canonical text, keys are sorted by length and then bytewise, the last duplicate key wins, the separators are `":
//! "` and `", "`, and numbers are printed like `numeric` (`1e2` becomes `100`, and `1.50` is unchanged).
//!
//! `serde_json` only checks the syntax. Its own tree has at most 127 levels, and gives some keys a special meaning.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use crate::error::{SqlError, SqlState};
use crate::functions::json::{Reader, Value};
use crate::guard;
use crate::numeric::Numeric;
use cairn_base::key::{KeyOrder, KeyWriter};

pub(crate) use super::json_error::check_escapes;

/// The maximum nesting depth of `jsonb`. PostgreSQL's default stack allows a little more.
pub(crate) const DEPTH_MAX: usize = 10_000;

/// Validates JSON text of any depth. Fails with 22P02 for invalid syntax.
pub fn check(text: &str) -> Result<(), SqlError> {
    serde_json::from_str::<serde::de::IgnoredAny>(text).map(|_| ()).map_err(|_| {
        let (detail, context) = super::json_error::describe(text);
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type json")
            .detail(detail)
            .context(|| context)
    })
}

/// Returns the canonical `jsonb` text. Fails with 22P02 for invalid syntax, 22P05 for `\u0000`, and 54001 for more than
/// 10,000 levels.
pub fn canonical(text: &str) -> Result<String, SqlError> {
    check(text)?;
    check_escapes(text)?;
    let mut out = Vec::with_capacity(text.len());
    print_value(&parse(text)?, &mut out)?;
    Ok(String::from_utf8(out).expect("made of UTF-8 parts"))
}

/// Appends a value in canonical form.
pub fn print(value: &serde_json::Value, out: &mut Vec<u8>) -> Result<(), SqlError> {
    canonical(&value.to_string()).map(|text| out.extend_from_slice(text.as_bytes()))
}

/// Parses valid JSON into a tree whose keys are unique and in canonical order.
fn parse(text: &str) -> Result<Value<'_>, SqlError> {
    let mut value = Reader::new(text).value(0)?;
    sort_members(&mut value);
    Ok(value)
}

fn sort_members(value: &mut Value<'_>) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(sort_members),
        Value::Object(members) => {
            // The sort is stable, so the last of equal keys remains.
            members.reverse();
            members.sort_by(|(a, _), (b, _)| compare_keys(a, b));
            members.dedup_by(|a, b| a.0 == b.0);
            members.iter_mut().for_each(|(_, member)| sort_members(member));
        }
        _ => {}
    }
}

fn print_value(value: &Value<'_>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Bool(true) => out.extend_from_slice(b"true"),
        Value::Bool(false) => out.extend_from_slice(b"false"),
        Value::Number(number) => print_number(number, out)?,
        Value::String(text) => print_string(text, out),
        Value::DateTime(datetime) => print_string(&datetime.to_string(), out),
        Value::Array(elements) => {
            out.push(b'[');
            for (at, element) in elements.iter().enumerate() {
                if at > 0 {
                    out.extend_from_slice(b", ");
                }
                print_value(element, out)?;
            }
            out.push(b']');
        }
        Value::Object(members) => {
            out.push(b'{');
            for (at, (key, value)) in members.iter().enumerate() {
                if at > 0 {
                    out.extend_from_slice(b", ");
                }
                print_string(key, out);
                out.extend_from_slice(b": ");
                print_value(value, out)?;
            }
            out.push(b'}');
        }
    }
    Ok(())
}

/// Compares object keys by length and then bytewise.
pub fn compare_keys(a: &str, b: &str) -> Ordering {
    a.len().cmp(&b.len()).then_with(|| a.as_bytes().cmp(b.as_bytes()))
}

/// Appends a string in quotes, escaped as PostgreSQL escapes it.
pub fn print_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in text.bytes() {
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0c => out.extend_from_slice(b"\\f"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            0..0x20 => {
                out.extend_from_slice(b"\\u00");
                super::bytes::print_hex(&[byte], out);
                guard::work(10);
            }
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

/// Appends a JSON number without an exponent. This bypasses [`Numeric`], so that long numbers keep all their digits.
fn print_number(text: &str, out: &mut Vec<u8>) -> Result<(), SqlError> {
    guard::work(50);
    const ZEROS_MAX: i64 = 131_072;
    let (negative, text) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let overflow = || crate::numeric::overflow();
    let exponent: i64 = exponent.trim_start_matches('+').parse().map_err(|_| overflow())?;
    let mut digits = [whole, fraction].concat();
    let point = whole.len() as i64 + exponent; // digits before the point
    if point.abs() > ZEROS_MAX {
        return Err(overflow());
    }
    if point > digits.len() as i64 {
        digits.push_str(&"0".repeat(point as usize - digits.len()));
    }
    if point < 1 {
        digits.insert_str(0, &"0".repeat((1 - point) as usize));
    }
    let (whole, fraction) = digits.split_at(point.max(1) as usize);
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        trimmed => trimmed,
    };
    if negative && digits.bytes().any(|digit| digit != b'0') {
        out.push(b'-');
    }
    out.extend_from_slice(whole.as_bytes());
    if !fraction.is_empty() {
        out.push(b'.');
        out.extend_from_slice(fraction.as_bytes());
    }
    Ok(())
}

/// Compares two canonical `jsonb` texts in btree order: null < strings < numbers < booleans < arrays < objects.
/// Containers compare by size first. Invalid JSON, which a `jsonb` never contains, compares bytewise.
pub fn compare(a: &str, b: &str) -> Ordering {
    match (parse(a), parse(b)) {
        (Ok(a), Ok(b)) => compare_values(&a, &b, true),
        _ => a.cmp(b),
    }
}

fn rank(value: &Value<'_>, top: bool) -> u8 {
    match value {
        // PostgreSQL sorts a top-level empty array below everything else, and retains this quirk for index
        // compatibility.
        Value::Array(elements) if top && elements.is_empty() => 0,
        Value::Null => 1,
        Value::String(_) | Value::DateTime(_) => 2,
        Value::Number(_) => 3,
        Value::Bool(_) => 4,
        Value::Array(_) => 5,
        Value::Object(_) => 6,
    }
}

fn compare_values(a: &Value<'_>, b: &Value<'_>, top: bool) -> Ordering {
    match (a, b) {
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.as_bytes().cmp(b.as_bytes()),
        (Value::Number(a), Value::Number(b)) => compare_numbers(a, b),
        (Value::Array(a), Value::Array(b)) if !(top && (a.is_empty() || b.is_empty())) => {
            let elements = || a.iter().zip(b).map(|(a, b)| compare_values(a, b, false)).find(|order| order.is_ne());
            a.len().cmp(&b.len()).then_with(|| elements().unwrap_or(Ordering::Equal))
        }
        (Value::Object(a), Value::Object(b)) => {
            let members = || {
                a.iter().zip(b).map(|((ka, va), (kb, vb))| {
                    ka.as_bytes().cmp(kb.as_bytes()).then_with(|| compare_values(va, vb, false))
                })
            };
            a.len().cmp(&b.len()).then_with(|| members().find(|order| order.is_ne()).unwrap_or(Ordering::Equal))
        }
        _ => rank(a, top).cmp(&rank(b, top)),
    }
}

fn compare_numbers(a: &str, b: &str) -> Ordering {
    match (Numeric::parse(a), Numeric::parse(b)) {
        (Ok(a), Ok(b)) => a.cmp(&b),
        // For numbers beyond the limits of `numeric`, compare as floats and break ties by text.
        _ => {
            let double = |text: &str| text.parse::<f64>().unwrap_or(f64::NAN);
            double(a).total_cmp(&double(b)).then_with(|| a.cmp(b))
        }
    }
}

/// Appends a key whose byte order matches [`compare`]. Stored index keys use this format.
pub fn sort_key(text: &str, out: &mut Vec<u8>) -> Result<(), SqlError> {
    append_key(&parse(text)?, true, out)
}

/// Like [`sort_key`], where strings and object keys sort by the results of `string_key`.
pub(crate) fn collated_sort_key(
    text: &str,
    string_key: &dyn Fn(&str) -> String,
    out: &mut Vec<u8>,
) -> Result<(), SqlError> {
    let mut value = parse(text)?;
    // The members keep the order of their own keys, as in PostgreSQL.
    let mut pending = vec![&mut value];
    while let Some(value) = pending.pop() {
        match value {
            Value::String(string) => *string = string_key(string).into(),
            Value::Array(elements) => pending.extend(elements),
            Value::Object(members) => {
                for (key, member) in members {
                    *key = string_key(key).into();
                    pending.push(member);
                }
            }
            _ => {}
        }
    }
    append_key(&value, true, out)
}

fn append_key(value: &Value<'_>, top: bool, out: &mut Vec<u8>) -> Result<(), SqlError> {
    out.push(rank(value, top));
    let text = |text: &str, out: &mut Vec<u8>| KeyWriter::new(out).put_bytes(text.as_bytes(), KeyOrder::ASC);
    match value {
        Value::Null | Value::DateTime(_) => {}
        Value::Bool(value) => out.push(u8::from(*value)),
        Value::String(value) => text(value, out),
        Value::Number(number) => {
            let parsed = Numeric::parse(number);
            let key = match &parsed {
                Ok(number) => number.clone(),
                Err(_) if number.starts_with('-') => Numeric::NegInfinity,
                Err(_) => Numeric::Infinity,
            };
            crate::key::encode_key(
                &crate::Datum::Numeric(key),
                crate::TypeId::NUMERIC,
                KeyOrder::ASC,
                &mut KeyWriter::new(out),
            )?;
            if parsed.is_err() {
                text(number, out);
            }
        }
        Value::Array(elements) => {
            out.extend_from_slice(&(elements.len() as u32).to_be_bytes());
            elements.iter().try_for_each(|element| append_key(element, false, out))?;
        }
        Value::Object(members) => {
            out.extend_from_slice(&(members.len() as u32).to_be_bytes());
            for (key, value) in members {
                text(key, out);
                append_key(value, false, out)?;
            }
        }
    }
    Ok(())
}

/// Hashes canonical `jsonb` text. Values that are equal under [`compare`] have equal hashes.
pub fn hash<H: Hasher>(text: &str, state: &mut H) {
    match parse(text) {
        Ok(value) => hash_value(&value, state),
        Err(_) => text.hash(state),
    }
}

fn hash_value<H: Hasher>(value: &Value<'_>, state: &mut H) {
    rank(value, false).hash(state);
    match value {
        Value::Null | Value::DateTime(_) => {}
        Value::Bool(value) => value.hash(state),
        Value::String(text) => text.hash(state),
        Value::Number(number) => match Numeric::parse(number) {
            Ok(number) => number.hash(state),
            Err(_) => number.hash(state),
        },
        Value::Array(elements) => elements.iter().for_each(|element| hash_value(element, state)),
        Value::Object(members) => members.iter().for_each(|(key, value)| {
            key.hash(state);
            hash_value(value, state);
        }),
    }
}
