//! A reader and writer for JSON text. The text comes from a `json` or `jsonb` value and is already validated, so a
//! syntax error indicates a bug and fails with XX000.

use std::borrow::Cow;

use crate::Datum;
use crate::error::SqlError;
use crate::functions::args::{Answer, Arg};
use crate::guard;
use crate::io::json;

use super::path::datetime::DateTime;

/// A parsed JSON value.
#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    /// The number's original text.
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array(Vec<Value<'a>>),
    /// Members in the order of the text.
    Object(Vec<(Cow<'a, str>, Value<'a>)>),
    /// The result of jsonpath's `.datetime()`. It is printed as a string.
    DateTime(DateTime),
}

impl Value<'_> {
    /// Returns the type name that `json_typeof` reports.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
            Value::DateTime(datetime) => datetime.type_name(),
        }
    }

    pub(crate) fn is_scalar(&self) -> bool {
        !matches!(self, Value::Array(_) | Value::Object(_))
    }
}

/// The stack that must remain for each level of a tree, for the functions that walk it.
const STACK_BYTES_PER_LEVEL: usize = 1 << 10;

/// Fails with 54001 if a value inside `depth` containers exceeds the limit or this thread's stack.
fn check_depth(depth: usize) -> Result<(), SqlError> {
    let lacks_stack = || crate::guard::remaining_stack().is_some_and(|left| left < depth * STACK_BYTES_PER_LEVEL);
    match depth > 128 && (depth > json::DEPTH_MAX || lacks_stack()) {
        true => Err(SqlError::new(crate::SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            .detail("The JSON value is nested too deeply.")),
        false => Ok(()),
    }
}

/// A cursor over valid JSON text.
pub(crate) struct Reader<'a> {
    text: &'a str,
    at: usize,
}

fn corrupt() -> SqlError {
    SqlError::internal("json value contains invalid text")
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: 0 }
    }

    pub(super) fn starting_at(text: &'a str, at: usize) -> Self {
        Self { text, at }
    }

    /// Skips white space and returns the position of the next byte.
    pub(super) fn position(&mut self) -> usize {
        self.peek();
        self.at
    }

    /// Skips white space and returns the next byte without consuming it.
    pub(crate) fn peek(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    /// Consumes the byte if it is next, and returns whether it was.
    pub(crate) fn eat(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    pub(crate) fn expect(&mut self, byte: u8) -> Result<(), SqlError> {
        if self.eat(byte) { Ok(()) } else { Err(corrupt()) }
    }

    /// Skips a value and returns its text.
    pub(crate) fn skip(&mut self) -> Result<&'a str, SqlError> {
        self.peek();
        let start = self.at;
        let mut depth = 0_usize;
        loop {
            match self.peek().ok_or_else(corrupt)? {
                b'[' | b'{' => {
                    depth += 1;
                    self.at += 1;
                }
                b']' | b'}' => {
                    depth = depth.checked_sub(1).ok_or_else(corrupt)?;
                    self.at += 1;
                }
                b',' | b':' => self.at += 1,
                b'"' => {
                    self.raw_string()?;
                }
                _ => {
                    self.word()?;
                }
            }
            if depth == 0 {
                guard::work(10 + self.at - start);
                return Ok(&self.text[start..self.at]);
            }
        }
    }

    /// Reads a number, `true`, `false` or `null`.
    fn word(&mut self) -> Result<&'a str, SqlError> {
        let rest = &self.text[self.at..];
        let end = rest.find([',', ']', '}', ':', ' ', '\t', '\n', '\r']).unwrap_or(rest.len());
        if end == 0 {
            return Err(corrupt());
        }
        self.at += end;
        Ok(&rest[..end])
    }

    /// Reads a string and returns the text between its quotes, still escaped.
    fn raw_string(&mut self) -> Result<&'a str, SqlError> {
        let start = self.at + 1;
        let bytes = self.text.as_bytes();
        let mut at = start;
        loop {
            match bytes.get(at).ok_or_else(corrupt)? {
                b'"' => break,
                b'\\' => at += 2,
                _ => at += 1,
            }
        }
        self.at = at + 1;
        self.text.get(start..at).ok_or_else(corrupt)
    }

    pub(crate) fn string(&mut self) -> Result<Cow<'a, str>, SqlError> {
        if self.peek() != Some(b'"') {
            return Err(corrupt());
        }
        let raw = self.raw_string()?;
        if raw.contains('\\') { unescape(raw).map(Cow::Owned) } else { Ok(Cow::Borrowed(raw)) }
    }

    /// Reads a whole value.
    pub(crate) fn value(&mut self, depth: usize) -> Result<Value<'a>, SqlError> {
        guard::work(30);
        check_depth(depth)?;
        Ok(match self.peek().ok_or_else(corrupt)? {
            b'{' => {
                self.at += 1;
                let mut members = Vec::new();
                while !self.eat(b'}') {
                    let key = self.string()?;
                    self.expect(b':')?;
                    members.push((key, self.value(depth + 1)?));
                    self.eat(b',');
                }
                Value::Object(members)
            }
            b'[' => {
                self.at += 1;
                let mut elements = Vec::new();
                while !self.eat(b']') {
                    elements.push(self.value(depth + 1)?);
                    self.eat(b',');
                }
                Value::Array(elements)
            }
            b'"' => Value::String(self.string()?),
            _ => match self.word()? {
                "null" => Value::Null,
                "true" => Value::Bool(true),
                "false" => Value::Bool(false),
                number => Value::Number(Cow::Borrowed(number)),
            },
        })
    }
}

fn unescape(raw: &str) -> Result<String, SqlError> {
    let mut out = String::with_capacity(raw.len());
    let mut rest = raw.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        out.push(match rest.next().ok_or_else(corrupt)? {
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'u' => unicode(&mut rest)?,
            c => c,
        });
    }
    Ok(out)
}

/// Decodes the digits of `\uXXXX`, including the second half of a surrogate pair.
fn unicode(rest: &mut std::str::Chars<'_>) -> Result<char, SqlError> {
    let unit = hex4(rest)?;
    if (0xd800..0xdc00).contains(&unit) {
        if rest.next() != Some('\\') || rest.next() != Some('u') {
            return Err(corrupt());
        }
        let low = hex4(rest)?;
        let code = 0x1_0000 + ((unit - 0xd800) << 10) + low.wrapping_sub(0xdc00);
        return char::from_u32(code).ok_or_else(corrupt);
    }
    if unit == 0 {
        return Err(SqlError::new(crate::SqlState::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
            .detail("\\u0000 cannot be converted to text."));
    }
    char::from_u32(unit).ok_or_else(corrupt)
}

fn hex4(rest: &mut std::str::Chars<'_>) -> Result<u32, SqlError> {
    let digits: String = rest.by_ref().take(4).collect();
    u32::from_str_radix(&digits, 16).map_err(|_| corrupt())
}

/// Parses JSON text into a tree.
pub(crate) fn parse(text: &str) -> Result<Value<'_>, SqlError> {
    Reader::new(text).value(0)
}

/// Appends a quoted string, escaped as in PostgreSQL.
pub(crate) fn write_string(out: &mut String, text: &str) {
    guard::work(20 + text.len());
    let mut bytes = Vec::with_capacity(text.len() + 2);
    json::print_string(text, &mut bytes);
    out.push_str(std::str::from_utf8(&bytes).expect("escaping keeps UTF-8"));
}

/// Appends a value with the spacing of `jsonb`, without sorting its keys.
pub(crate) fn write_jsonb(out: &mut String, value: &Value<'_>) {
    guard::work(20);
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Number(number) => out.push_str(number),
        Value::String(text) => write_string(out, text),
        Value::DateTime(datetime) => write_string(out, &datetime.to_string()),
        Value::Array(elements) => {
            out.push('[');
            for (at, element) in elements.iter().enumerate() {
                out.push_str(if at > 0 { ", " } else { "" });
                write_jsonb(out, element);
            }
            out.push(']');
        }
        Value::Object(members) => {
            out.push('{');
            for (at, (key, value)) in members.iter().enumerate() {
                out.push_str(if at > 0 { ", " } else { "" });
                write_string(out, key);
                out.push_str(": ");
                write_jsonb(out, value);
            }
            out.push('}');
        }
    }
}

/// Returns a value's canonical `jsonb` text.
pub(crate) fn jsonb_text(value: &Value<'_>) -> Result<String, SqlError> {
    let mut out = String::new();
    write_jsonb(&mut out, value);
    json::canonical(&out)
}

impl<'a> Arg<'a> for Value<'a> {
    fn get(datum: Option<&'a Datum>) -> Result<Self, SqlError> {
        parse(<&str>::get(datum)?)
    }
}

/// Returns the value as `jsonb`.
impl Answer for Value<'_> {
    fn answer(self) -> Result<Datum, SqlError> {
        jsonb_text(&self).map(Datum::text)
    }
}
