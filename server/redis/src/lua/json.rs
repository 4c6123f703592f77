//! The library `cjson`. Scripts compare and store its output, so the encoder reproduces its escapes and numbers.

use mlua::{Error, Lua, Result, Table, Value};

use super::convert::{Budget, array_shape, number};
use crate::reply::format_double;
use crate::request::VALUE_BYTES_MAX;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let encode = lua.create_function(|lua, value: Value| {
        let mut output = Vec::new();
        encode(value, &mut output, &mut Budget::new(lua))?;
        lua.create_string(output)
    })?;
    let decode = lua.create_function(|lua, text: mlua::String| match text.as_bytes() {
        text if text.len() > VALUE_BYTES_MAX => Err(Error::runtime("the JSON text is longer than 32 MiB")),
        text => super::json_reader::decode(lua, &text),
    })?;
    lua.create_table_from([
        ("encode", Value::Function(encode)),
        ("decode", Value::Function(decode)),
        ("null", Value::NULL),
    ])
}

fn refuse<T>(kind: &str, reason: &str) -> Result<T> {
    Err(Error::runtime(format!("Cannot serialise {kind}: {reason}")))
}

fn encode(value: Value, output: &mut Vec<u8>, budget: &mut Budget) -> Result<()> {
    budget.charge(&value)?;
    match (number(&value), value) {
        (Some(number), _) if number.is_finite() => output.extend(format_double(number, 14).bytes()),
        (Some(_), _) => return refuse("number", "must not be NaN or Inf"),
        (_, Value::Nil | Value::LightUserData(_)) => output.extend(b"null"),
        (_, Value::Boolean(flag)) => output.extend(flag.to_string().bytes()),
        (_, Value::String(text)) => {
            budget.charge_bytes(5 * text.as_bytes().iter().filter(|byte| byte.is_ascii_control()).count())?;
            encode_string(&text.as_bytes(), output);
        }
        (_, Value::Table(table)) => budget.nested(|budget| encode_table(table, output, budget))?,
        (_, other) => return refuse(other.type_name(), "type not supported"),
    }
    Ok(())
}

fn encode_table(table: Table, output: &mut Vec<u8>, budget: &mut Budget) -> Result<()> {
    match array_shape(&table)? {
        Some((0, _)) => output.extend(b"{}"),
        Some((count, length)) if length > 10 && length > 2 * count => {
            return refuse("table", "excessively sparse array");
        }
        Some((_, length)) => {
            for index in 1..=length {
                output.push(if index == 1 { b'[' } else { b',' });
                encode(table.raw_get(index)?, output, budget)?;
            }
            output.push(b']');
        }
        None => {
            for (index, pair) in table.pairs::<Value, Value>().enumerate() {
                let (key, value) = pair?;
                output.push(if index == 0 { b'{' } else { b',' });
                match number(&key) {
                    Some(number) => encode_string(format_double(number, 14).as_bytes(), output),
                    None if key.is_string() => encode(key, output, budget)?,
                    None => return refuse(key.type_name(), "table key must be a number or string"),
                }
                output.push(b':');
                encode(value, output, budget)?;
            }
            output.push(b'}');
        }
    }
    Ok(())
}

fn encode_string(text: &[u8], output: &mut Vec<u8>) {
    output.push(b'"');
    for &byte in text {
        match byte {
            b'"' | b'\\' | b'/' => output.extend([b'\\', byte]),
            b'\n' | b'\r' | b'\t' => output.extend(byte.escape_ascii()),
            0x08 => output.extend(b"\\b"),
            0x0C => output.extend(b"\\f"),
            _ if byte.is_ascii_control() => output.extend(format!("\\u{byte:04x}").bytes()),
            _ => output.push(byte),
        }
    }
    output.push(b'"');
}
