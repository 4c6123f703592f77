//! The library `cmsgpack`.

use mlua::{Error, Lua, MultiValue, Result, Table, Value};
use rmp::encode;
use rmpv::ValueRef;

use super::convert::{Budget, DEPTH_MAX, array_shape, number, sequence};
use crate::request::VALUE_BYTES_MAX;

const RESULTS_MAX: usize = 4096;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    lua.create_table_from([("pack", lua.create_function(pack)?), ("unpack", lua.create_function(unpack)?)])
}

fn pack(lua: &Lua, values: MultiValue) -> Result<mlua::String> {
    let (mut output, mut budget) = (Vec::new(), Budget::default());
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
        (_, Value::Table(table)) => budget.nested(|budget| write_table(table, output, budget)),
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

fn unpack(lua: &Lua, packed: mlua::String) -> Result<MultiValue> {
    let packed = packed.as_bytes();
    let (mut input, mut values) = (&*packed, Vec::new());
    while !input.is_empty() {
        if values.len() == RESULTS_MAX || input.len() > VALUE_BYTES_MAX {
            return Err(Error::runtime("too much input to unpack"));
        }
        let value = rmpv::decode::read_value_ref_with_max_depth(&mut input, 2 * DEPTH_MAX).map_err(Error::runtime)?;
        values.push(to_lua(lua, &value)?);
    }
    Ok(MultiValue::from_vec(values))
}

fn to_lua(lua: &Lua, value: &ValueRef) -> Result<Value> {
    Ok(match value {
        ValueRef::Nil => Value::Nil,
        ValueRef::Boolean(flag) => Value::Boolean(*flag),
        ValueRef::Integer(number) => number.as_f64().map_or(Value::Nil, Value::Number),
        ValueRef::F32(number) => Value::Number((*number).into()),
        ValueRef::F64(number) => Value::Number(*number),
        ValueRef::String(text) => Value::String(lua.create_string(text.as_bytes())?),
        ValueRef::Array(items) => sequence(lua, items.iter().map(|item| to_lua(lua, item)))?,
        ValueRef::Map(pairs) => {
            let table = lua.create_table()?;
            pairs.iter().try_for_each(|(key, value)| table.raw_set(to_lua(lua, key)?, to_lua(lua, value)?))?;
            Value::Table(table)
        }
        ValueRef::Binary(_) | ValueRef::Ext(..) => return Err(Error::runtime("Bad data format in input.")),
    })
}
