//! Conversions between Lua values and replies, by Redis's rules.

use bytes::Bytes;
use mlua::{Error, Lua, Result, Table, Value};

use super::Step;
use super::interpreter::{Run, Stop, check_running};
use crate::reply::{Reply, format_double};
use crate::request::VALUE_BYTES_MAX;

pub(super) const DEPTH_MAX: usize = 1000;
/// Lua's own message, which a script cannot catch.
pub(super) const OUT_OF_MEMORY: &str = "not enough memory";

/// Limits a copy of a Lua value. Tables can be cyclic or shared, so Lua's memory limit does not bound the copy.
/// Lua's hook does not run meanwhile, so the budget also ends the copy of a stopped script.
pub(super) struct Budget {
    bytes_left: usize,
    pub(super) depth: usize,
    stop: Stop,
    uses_resp3: bool,
}

impl Budget {
    pub(super) fn new(lua: &Lua) -> Result<Self> {
        let run = Run::of(lua)?;
        Ok(Self { bytes_left: run.bytes_max, depth: 0, stop: run.stop.clone(), uses_resp3: run.uses_resp3 })
    }

    pub(super) fn charge_bytes(&mut self, bytes: usize) -> Result<()> {
        self.stop.check()?;
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| Error::runtime(OUT_OF_MEMORY))?;
        Ok(())
    }

    /// Accounts for a value, but not for its elements.
    pub(super) fn charge(&mut self, value: &Value) -> Result<()> {
        self.charge_bytes(size_of::<Reply>() + value.as_string().map_or(0, |text| text.as_bytes().len()))
    }

    /// Converts the elements of a table. The caller limits the depth.
    pub(super) fn nested<T>(&mut self, convert: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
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
    let uses_resp3 = Run::of(lua)?.uses_resp3;
    let tagged = |tag: &str, value: Value| lua.create_table_from([(tag, value)]).map(Value::Table);
    let string = |text: &[u8]| lua.create_string(text).map(Value::String);
    Ok(match reply {
        Reply::Null | Reply::NullArray if uses_resp3 => Value::Nil,
        Reply::Double(number) if uses_resp3 => tagged("double", Value::Number(number))?,
        Reply::Decimal(text) if uses_resp3 => to_lua(lua, crate::args::float(&text).ok().into())?,
        Reply::Pairs(items) if uses_resp3 => {
            sequence(lua, items.chunks(2).map(|pair| to_lua(lua, Reply::Array(pair.to_vec()))))?
        }
        Reply::Map(items) if uses_resp3 => tagged("map", dictionary(lua, items.into_iter())?)?,
        Reply::Set(items) if uses_resp3 => {
            tagged("set", dictionary(lua, items.into_iter().flat_map(|item| [item, Reply::Boolean(true)]))?)?
        }
        Reply::Run(run) => sequence(lua, crate::store::values(&run).map(string))?,
        Reply::Packed { runs, .. } => {
            let runs = runs.iter().filter_map(|run| if let Reply::Run(run) = run { Some(&run[..]) } else { None });
            sequence(lua, runs.flat_map(crate::store::values).map(string))?
        }
        Reply::Boolean(flag) => Value::Boolean(flag),
        Reply::Status(text) => tagged("ok", string(&text)?)?,
        Reply::Error(text) => tagged("err", string(text.as_bytes())?)?,
        Reply::Integer(number) => Value::Number(number as f64),
        Reply::Bulk(text) | Reply::Decimal(text) | Reply::BigNumber(text) | Reply::Verbatim(text) => string(&text)?,
        Reply::Double(number) => Value::String(lua.create_string(format_double(number, 17))?),
        Reply::Null | Reply::NullArray => Value::Boolean(false),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) | Reply::Map(items) | Reply::Pairs(items) => {
            sequence(lua, items.into_iter().map(|item| to_lua(lua, item)))?
        }
    })
}

fn dictionary(lua: &Lua, mut items: impl Iterator<Item = Reply>) -> Result<Value> {
    let table = lua.create_table()?;
    while let (Some(key), Some(value)) = (items.next(), items.next()) {
        check_running(lua, ())?;
        table.raw_set(to_lua(lua, key)?, to_lua(lua, value)?)?;
    }
    Ok(Value::Table(table))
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
        Value::Boolean(flag) if budget.uses_resp3 => Reply::Boolean(flag),
        Value::Boolean(true) => Reply::Integer(1),
        Value::Table(_) if budget.depth == DEPTH_MAX => Reply::Error("ERR reached lua stack limit".to_owned()),
        Value::Table(table) => budget.nested(|budget| table_to_reply(table, budget))?,
        other => number(&other).map(|number| number as i64).into(),
    })
}

fn table_to_reply(table: Table, budget: &mut Budget) -> Result<Reply> {
    for tag in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
        let value: Value = table.raw_get(tag)?;
        if value.is_nil() {
            continue;
        }
        budget.charge(&value)?;
        match (tag, number(&value), value) {
            ("err", _, Value::String(text)) => return Ok(Reply::Error(text.to_string_lossy())),
            ("ok", _, Value::String(text)) => return Ok(Reply::Status(Bytes::copy_from_slice(&text.as_bytes()))),
            ("double", Some(number), _) => return Ok(Reply::Double(number)),
            ("big_number", _, Value::String(text)) => {
                return Ok(Reply::BigNumber(text.to_string_lossy().replace(['\r', '\n'], " ").into()));
            }
            ("verbatim_string", _, Value::Table(parts)) => {
                if let (Reply::Bulk(format), Reply::Bulk(text)) =
                    (to_reply(parts.raw_get("format")?, budget)?, to_reply(parts.raw_get("string")?, budget)?)
                {
                    return Ok(Reply::Verbatim(
                        format.iter().chain(b"   ").take(3).chain(b":").chain(text.iter()).copied().collect(),
                    ));
                }
            }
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

pub(super) fn to_call(lua: &Lua, words: &Table, count: usize) -> Result<Step> {
    let mut budget = Budget::new(lua)?;
    let word = |index: usize| {
        let value: Value = words.raw_get(index)?;
        budget.charge(&value)?;
        match value.as_string().map(mlua::String::as_bytes) {
            Some(bytes) if bytes.len() > VALUE_BYTES_MAX => Err(Error::runtime("an argument is longer than 32 MiB")),
            Some(bytes) => Ok(Some(Bytes::copy_from_slice(&bytes))),
            None => Ok(number(&value).map(|number| format_double(number, 17).into())),
        }
    };
    let words = (1..=count).map(word).collect::<Result<Option<Vec<Bytes>>>>()?;
    Ok(Step::Call { words, uses_resp3: budget.uses_resp3 })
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
