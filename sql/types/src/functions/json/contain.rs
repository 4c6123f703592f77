//! `@>`, `<@`, `?`, `?|`, `?&` of jsonb. They scan the text of the searched value without building a tree.

use std::borrow::Cow;

use crate::datum::{Array, Datum};
use crate::error::SqlError;
use crate::functions::declare::{f, functions};
use crate::guard;
use crate::io::json::compare;

use super::get::jsonb_member;
use super::tree::{Reader, Value, parse};

/// The parsed right operand of `@>`, which can be tested against any number of values.
#[derive(Debug)]
pub struct Contained<'a>(Value<'a>);

impl<'a> Contained<'a> {
    /// Parses a `jsonb` value.
    pub fn new(jsonb: &'a str) -> Result<Self, SqlError> {
        parse(jsonb).map(Self)
    }

    /// Computes `whole @> self`. At the top level, an array also contains a bare scalar element.
    pub fn is_in(&self, whole: &str) -> Result<bool, SqlError> {
        match self.0.is_scalar() && Reader::new(whole).peek() == Some(b'[') {
            true => has_elements(whole, std::slice::from_ref(&self.0)),
            false => contains(whole, &self.0),
        }
    }
}

/// Returns whether `whole` contains `part`. An object must contain every member, an array must contain every element in
/// any order, and scalars must be equal.
fn contains(whole: &str, part: &Value<'_>) -> Result<bool, SqlError> {
    guard::work(10);
    let mut reader = Reader::new(whole);
    Ok(match (reader.peek(), part) {
        (Some(b'{'), Value::Object(members)) => has_members(reader, members)?,
        (Some(b'['), Value::Array(values)) => has_elements(whole, values)?,
        (Some(b'-' | b'0'..=b'9'), Value::Number(part)) => {
            // Numbers without a fraction have only one canonical text.
            whole == part || (whole.contains('.') || part.contains('.')) && compare(whole, part).is_eq()
        }
        (Some(b'"'), Value::String(part)) => reader.string()? == *part,
        (Some(b't'), Value::Bool(true)) | (Some(b'f'), Value::Bool(false)) | (Some(b'n'), Value::Null) => true,
        _ => false,
    })
}

/// Both objects have their keys in canonical order, so one pass finds them all.
fn has_members(mut object: Reader<'_>, members: &[(Cow<'_, str>, Value<'_>)]) -> Result<bool, SqlError> {
    object.expect(b'{')?;
    for (key, part) in members {
        let value = loop {
            if object.eat(b'}') {
                return Ok(false);
            }
            let name = object.string()?;
            object.expect(b':')?;
            let value = object.skip()?;
            object.eat(b',');
            if name == *key {
                break value;
            }
        };
        if !contains(value, part)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether each part is contained in some element. It scans the array once.
fn has_elements(array: &str, parts: &[Value<'_>]) -> Result<bool, SqlError> {
    let mut missing: Vec<&Value<'_>> = parts.iter().collect();
    let mut reader = Reader::new(array);
    reader.expect(b'[')?;
    while !missing.is_empty() && !reader.eat(b']') {
        let element = reader.skip()?;
        for at in (0..missing.len()).rev() {
            if contains(element, missing[at])? {
                missing.swap_remove(at);
            }
        }
        reader.eat(b',');
    }
    Ok(missing.is_empty())
}

/// Computes `?`: whether `key` is an object's key, an array's string element, or the string value itself.
pub fn exists(jsonb: &str, key: &str) -> Result<bool, SqlError> {
    match Reader::new(jsonb).peek() {
        Some(b'{') => Ok(jsonb_member(jsonb, key)?.is_some()),
        _ => Contained(Value::String(Cow::Borrowed(key))).is_in(jsonb),
    }
}

/// Computes `?&` if `all` is set, and otherwise `?|`. NULL keys are ignored.
pub fn exist(jsonb: &str, keys: &Array, all: bool) -> Result<bool, SqlError> {
    for key in &keys.elements {
        if let Datum::Text(key) = key
            && exists(jsonb, key)? != all
        {
            return Ok(!all);
        }
    }
    Ok(all)
}

functions! {
    4046 jsonb_contains(JSONB, JSONB) -> BOOL = f!(|a: &str, b: &str| Contained::new(b)?.is_in(a));
    4050 jsonb_contained(JSONB, JSONB) -> BOOL = f!(|a: &str, b: &str| Contained::new(a)?.is_in(b));
    4047 jsonb_exists(JSONB, TEXT) -> BOOL = f!(|jsonb: &str, key: &str| exists(jsonb, key));
    4048 jsonb_exists_any(JSONB, TEXT_ARRAY) -> BOOL = f!(|jsonb: &str, keys: &Array| exist(jsonb, keys, false));
    4049 jsonb_exists_all(JSONB, TEXT_ARRAY) -> BOOL = f!(|jsonb: &str, keys: &Array| exist(jsonb, keys, true));
}
