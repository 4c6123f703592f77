//! Conversions between Lua values and replies, by Redis's rules for RESP2.

use bytes::Bytes;
use mlua::{Error, Lua, MultiValue, Result, Table, Value};
use tokio::sync::mpsc::UnboundedSender;

use super::Step;
use super::interpreter::{Link, check_running, stopped};
use crate::reply::{Reply, format_double};
use crate::request::VALUE_BYTES_MAX;

pub(super) const DEPTH_MAX: usize = 128;
/// Lua's own message, which a script cannot catch.
pub(super) const OUT_OF_MEMORY: &str = "not enough memory";

/// Limits a copy of a Lua value. Tables can be cyclic or shared, so Lua's memory limit does not bound the copy.
/// Lua's hook does not run meanwhile, so the budget also ends the copy of a stopped script.
pub(super) struct Budget {
    bytes_left: usize,
    depth: usize,
    steps: Option<UnboundedSender<crate::error::Result<Step>>>,
}

impl Budget {
    pub(super) fn new(lua: &Lua) -> Self {
        let link = lua.app_data_ref::<Link>();
        let bytes_left = link.as_ref().map_or(0, |link| link.bytes_max);
        Self { bytes_left, depth: 0, steps: link.map(|link| link.steps.clone()) }
    }

    pub(super) fn charge_bytes(&mut self, bytes: usize) -> Result<()> {
        if self.steps.as_ref().is_some_and(UnboundedSender::is_closed) {
            return Err(stopped());
        }
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| Error::runtime(OUT_OF_MEMORY))?;
        Ok(())
    }

    /// Accounts for a value, but not for its elements.
    pub(super) fn charge(&mut self, value: &Value) -> Result<()> {
        self.charge_bytes(size_of::<Reply>() + value.as_string().map_or(0, |text| text.as_bytes().len()))
    }

    /// Converts the elements of a table.
    pub(super) fn nested<T>(&mut self, convert: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == DEPTH_MAX {
            return Err(Error::runtime("the value is nested too deeply"));
        }
        self.depth += 1;
        convert(self).inspect(|_| self.depth -= 1)
    }
}

/// Lua 5.1 has only floating-point numbers, but mlua presents the whole ones as integers.
pub(super) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Returns the number of keys and the highest one, if all keys are positive integers.
pub(super) fn array_shape(table: &Table) -> Result<Option<(i64, i64)>> {
    let (mut count, mut highest) = (0, 0);
    for pair in table.clone().pairs::<Value, Value>() {
        let Value::Integer(index @ 1..) = pair?.0 else { return Ok(None) };
        (count, highest) = (count + 1, highest.max(index));
    }
    Ok(Some((count, highest)))
}

pub(super) fn to_lua(lua: &Lua, reply: Reply) -> Result<Value> {
    let tagged = |tag, text: &[u8]| lua.create_table_from([(tag, lua.create_string(text)?)]).map(Value::Table);
    Ok(match reply {
        Reply::Status(text) => tagged("ok", &text)?,
        Reply::Error(text) => tagged("err", text.as_bytes())?,
        Reply::Integer(number) => Value::Number(number as f64),
        Reply::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Reply::Double(number) => Value::String(lua.create_string(format_double(number, 17))?),
        Reply::Null | Reply::NullArray => Value::Boolean(false),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) | Reply::Map(items) | Reply::Pairs(items) => {
            sequence(lua, items.into_iter().map(|item| to_lua(lua, item)))?
        }
    })
}

/// Builds an array one element at a time, because mlua can refer to only a few thousand values at once.
pub(super) fn sequence(lua: &Lua, items: impl Iterator<Item = Result<Value>>) -> Result<Value> {
    let table = lua.create_table()?;
    (1_i64..).zip(items).try_for_each(|(index, item)| {
        check_running(lua, ())?;
        table.raw_set(index, item?)
    })?;
    Ok(Value::Table(table))
}

pub(super) fn to_reply(value: Value, budget: &mut Budget) -> Result<Reply> {
    budget.charge(&value)?;
    Ok(match value {
        Value::String(text) => Reply::Bulk(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Boolean(true) => Reply::Integer(1),
        Value::Table(table) => budget.nested(|budget| table_to_reply(table, budget))?,
        other => number(&other).map(|number| number as i64).into(),
    })
}

fn table_to_reply(table: Table, budget: &mut Budget) -> Result<Reply> {
    for tag in ["err", "ok", "double", "map", "set"] {
        let value: Value = table.raw_get(tag)?;
        if value.is_nil() {
            continue;
        }
        budget.charge(&value)?;
        match (tag, number(&value), value) {
            ("err", _, Value::String(text)) => return Ok(Reply::Error(text.to_string_lossy())),
            ("ok", _, Value::String(text)) => return Ok(Reply::Status(Bytes::copy_from_slice(&text.as_bytes()))),
            ("double", Some(number), _) => return Ok(Reply::Double(number)),
            ("map" | "set", _, Value::Table(pairs)) => {
                let mut items = Vec::new();
                for pair in pairs.pairs() {
                    let (key, value) = pair?;
                    items.push(to_reply(key, budget)?);
                    items.extend((tag == "map").then(|| to_reply(value, budget)).transpose()?);
                }
                return Ok(if tag == "map" { Reply::Map(items) } else { Reply::Set(items) });
            }
            _ => {}
        }
    }
    table.sequence_values().map(|item| to_reply(item?, budget)).collect::<Result<_>>().map(Reply::Array)
}

/// Returns the words of a command, or `None` if an argument is neither a string nor a number.
pub(super) fn to_words(lua: &Lua, arguments: MultiValue) -> Result<Option<Vec<Bytes>>> {
    let mut budget = Budget::new(lua);
    let word = |value: Value| {
        budget.charge(&value)?;
        match value.as_string().map(mlua::String::as_bytes) {
            Some(bytes) if bytes.len() > VALUE_BYTES_MAX => Err(Error::runtime("an argument is longer than 32 MiB")),
            Some(bytes) => Ok(Some(Bytes::copy_from_slice(&bytes))),
            None => Ok(number(&value).map(|number| format_double(number, 17).into())),
        }
    };
    arguments.into_iter().map(word).collect()
}

/// Returns the cause of an error, without a traceback.
pub(super) fn error_text(error: &Error) -> String {
    match error {
        Error::CallbackError { cause, .. } => error_text(cause),
        Error::RuntimeError(message) | Error::MemoryError(message) | Error::SyntaxError { message, .. } => {
            message.lines().next().unwrap_or_default().to_owned()
        }
        other => other.to_string(),
    }
}
