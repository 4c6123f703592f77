//! The library `cmsgpack`.

use mlua::{Error, Lua, MultiValue, Result, Table, Value};
use rmp::{Marker, decode, encode};
use rmpv::ValueRef;

use super::convert::{Budget, DEPTH_MAX, array_shape, number, sequence};
use super::interpreter::check_running;
use crate::request::VALUE_BYTES_MAX;

const RESULTS_MAX: usize = 4096;
/// Deeper tables are packed as nil, which ends cycles.
const PACK_DEPTH_MAX: usize = 16;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    lua.create_table_from([
        ("pack", lua.create_function(pack)?),
        (
            "unpack",
            lua.create_function(|lua, packed: mlua::String| unpack(lua, &mut &packed.as_bytes()[..], usize::MAX))?,
        ),
        (
            "unpack_one",
            lua.create_function(|lua, (packed, offset): (mlua::String, Option<usize>)| {
                unpack_part(lua, (packed, 1, offset))
            })?,
        ),
        ("unpack_limit", lua.create_function(unpack_part)?),
    ])
}

fn pack(lua: &Lua, values: MultiValue) -> Result<mlua::String> {
    let (mut output, mut budget) = (Vec::new(), Budget::new(lua)?);
    values.into_iter().try_for_each(|value| write(value, &mut output, &mut budget))?;
    lua.create_string(output)
}

fn write(value: Value, output: &mut Vec<u8>, budget: &mut Budget) -> Result<()> {
    budget.charge(&value)?;
    match (number(&value), value) {
        (_, Value::Integer(number)) => encode::write_sint(output, number).map(drop).map_err(Error::runtime),
        (Some(number), _) if f64::from(number as f32) == number => {
            encode::write_f32(output, number as f32).map_err(Error::runtime)
        }
        (Some(number), _) => encode::write_f64(output, number).map_err(Error::runtime),
        (_, Value::Boolean(flag)) => encode::write_bool(output, flag).map_err(Error::runtime),
        (_, Value::String(text)) => {
            encode::write_str_len(output, text.as_bytes().len() as u32).map_err(Error::runtime)?;
            output.extend_from_slice(&text.as_bytes());
            Ok(())
        }
        (_, Value::Table(table)) if budget.depth < PACK_DEPTH_MAX => {
            budget.nested(|budget| write_table(table, output, budget))
        }
        _ => encode::write_nil(output).map_err(Error::runtime),
    }
}

fn write_table(table: Table, output: &mut Vec<u8>, budget: &mut Budget) -> Result<()> {
    if let Some((length, _)) = array_shape(&table)?.filter(|(count, highest)| count == highest) {
        encode::write_array_len(output, length as u32).map_err(Error::runtime)?;
        return table.sequence_values().try_for_each(|item| write(item?, output, budget));
    }
    encode::write_map_len(output, table.clone().pairs::<Value, Value>().count() as u32).map_err(Error::runtime)?;
    table.pairs().try_for_each(|pair| {
        let (key, value) = pair?;
        write(key, output, budget).and_then(|()| write(value, output, budget))
    })
}

/// Returns the next offset, or -1 at the end, before the values.
fn unpack_part(lua: &Lua, (packed, limit, offset): (mlua::String, usize, Option<usize>)) -> Result<MultiValue> {
    let packed = packed.as_bytes();
    let mut input =
        packed.get(offset.unwrap_or(0)..).ok_or_else(|| Error::runtime("the offset is beyond the input"))?;
    let mut values = unpack(lua, &mut input, limit)?;
    values.push_front(Value::Integer(if input.is_empty() { -1 } else { (packed.len() - input.len()) as i64 }));
    Ok(values)
}

fn unpack(lua: &Lua, input: &mut &[u8], limit: usize) -> Result<MultiValue> {
    let mut values = Vec::new();
    while !input.is_empty() && values.len() < limit {
        if values.len() == RESULTS_MAX || input.len() > VALUE_BYTES_MAX {
            return Err(Error::runtime("too much input to unpack"));
        }
        values.push(read(lua, input, 0)?);
    }
    Ok(MultiValue::from_vec(values))
}

/// Builds a value as it reads, so that Lua's memory limit covers it.
fn read(lua: &Lua, input: &mut &[u8], depth: usize) -> Result<Value> {
    check_running(lua, ())?;
    match input.first().copied().map(Marker::from_u8) {
        _ if depth > DEPTH_MAX => Err(Error::runtime("the value is nested too deeply")),
        Some(Marker::FixArray(_) | Marker::Array16 | Marker::Array32) => {
            let length = decode::read_array_len(input).map_err(Error::runtime)?;
            sequence(lua, (0..length).map(|_| read(lua, input, depth + 1)))
        }
        Some(Marker::FixMap(_) | Marker::Map16 | Marker::Map32) => {
            let table = lua.create_table()?;
            for _ in 0..decode::read_map_len(input).map_err(Error::runtime)? {
                table.raw_set(read(lua, input, depth + 1)?, read(lua, input, depth + 1)?)?;
            }
            Ok(Value::Table(table))
        }
        _ => scalar(lua, &rmpv::decode::read_value_ref(input).map_err(Error::runtime)?),
    }
}

fn scalar(lua: &Lua, value: &ValueRef) -> Result<Value> {
    Ok(match value {
        ValueRef::Nil => Value::Nil,
        ValueRef::Boolean(flag) => Value::Boolean(*flag),
        ValueRef::Integer(number) => number.as_f64().map_or(Value::Nil, Value::Number),
        ValueRef::F32(number) => Value::Number((*number).into()),
        ValueRef::F64(number) => Value::Number(*number),
        ValueRef::String(text) => Value::String(lua.create_string(text.as_bytes())?),
        _ => return Err(Error::runtime("Bad data format in input.")),
    })
}
