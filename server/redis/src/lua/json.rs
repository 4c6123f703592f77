//! The library `cjson`. Scripts compare and store its output, so the encoder reproduces its escapes and numbers.

use mlua::{Error, Lua, Result, Table, Value, Variadic};

use super::convert::{Budget, DEPTH_MAX, array_shape, number};
use super::interpreter::Run;
use crate::reply::format_double;
use crate::request::VALUE_BYTES_MAX;

/// The settings of one script. Switches are 0 or 1.
#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) decode_depth_max: i64,
    encode_depth_max: i64,
    digits: i64,
    encodes_invalid_numbers: i64,
    /// Scripts can only read this back, because it does not affect results.
    keeps_buffer: i64,
    /// Whether a sparse array becomes an object, the ratio of length to elements above which an array is sparse, and
    /// the length up to which none is.
    sparse: [i64; 3],
}

impl Default for Options {
    fn default() -> Self {
        let depth = DEPTH_MAX as i64;
        Self {
            decode_depth_max: depth,
            encode_depth_max: depth,
            digits: 14,
            encodes_invalid_numbers: 0,
            keeps_buffer: 1,
            sparse: [0, 2, 10],
        }
    }
}

const SWITCH: (i64, i64) = (0, 1);
const DEPTH: (i64, i64) = (1, DEPTH_MAX as i64);
const COUNT: (i64, i64) = (0, i32::MAX as i64);

/// Returns a function that changes some options within their bounds, and returns their values.
fn setter<const N: usize>(
    lua: &Lua,
    bounds: [(i64, i64); N],
    select: fn(&mut Options) -> [&mut i64; N],
) -> Result<Value> {
    let set = move |lua: &Lua, values: Variadic<Value>| {
        let (mut run, mut results) = (Run::of(lua)?, Variadic::<Value>::new());
        for (index, (option, (least, most))) in select(&mut run.json).into_iter().zip(bounds).enumerate() {
            let is_switch = (least, most) == SWITCH;
            *option = match values.get(index) {
                None | Some(Value::Nil) => *option,
                Some(Value::Boolean(flag)) if is_switch => i64::from(*flag),
                Some(Value::String(word)) if is_switch && (*word == "on" || *word == "off") => i64::from(*word == "on"),
                Some(Value::Integer(number)) if (least..=most).contains(number) => *number,
                _ => return Err(Error::runtime(format!("expected integer between {least} and {most}"))),
            };
            results.push(if is_switch { Value::Boolean(*option == 1) } else { Value::Integer(*option) });
        }
        Ok(results)
    };
    lua.create_function(set).map(Value::Function)
}

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let encode = lua.create_function(|lua, value: Value| {
        let (mut output, options) = (Vec::new(), Run::of(lua)?.json);
        encode(value, &mut output, &options, &mut Budget::new(lua)?)?;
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
        ("decode_max_depth", setter(lua, [DEPTH], |options| [&mut options.decode_depth_max])?),
        ("encode_invalid_numbers", setter(lua, [SWITCH], |options| [&mut options.encodes_invalid_numbers])?),
        ("encode_keep_buffer", setter(lua, [SWITCH], |options| [&mut options.keeps_buffer])?),
        ("encode_max_depth", setter(lua, [DEPTH], |options| [&mut options.encode_depth_max])?),
        ("encode_number_precision", setter(lua, [(1, 14)], |options| [&mut options.digits])?),
        ("encode_sparse_array", setter(lua, [SWITCH, COUNT, COUNT], |options| options.sparse.each_mut())?),
    ])
}

fn refuse<T>(kind: &str, reason: &str) -> Result<T> {
    Err(Error::runtime(format!("Cannot serialise {kind}: {reason}")))
}

fn encode(value: Value, output: &mut Vec<u8>, options: &Options, budget: &mut Budget) -> Result<()> {
    budget.charge(&value)?;
    match (number(&value), value) {
        (Some(number), _) if number.is_finite() || options.encodes_invalid_numbers == 1 => {
            output.extend(format_double(number, options.digits as i32).bytes())
        }
        (Some(_), _) => return refuse("number", "must not be NaN or Inf"),
        (_, Value::Nil | Value::LightUserData(_)) => output.extend(b"null"),
        (_, Value::Boolean(flag)) => output.extend(flag.to_string().bytes()),
        (_, Value::String(text)) => {
            budget.charge_bytes(5 * text.as_bytes().iter().filter(|byte| byte.is_ascii_control()).count())?;
            encode_string(&text.as_bytes(), output);
        }
        (_, Value::Table(_)) if budget.depth as i64 >= options.encode_depth_max => {
            return refuse("table", "excessive nesting");
        }
        (_, Value::Table(table)) => budget.nested(|budget| encode_table(table, output, options, budget))?,
        (_, other) => return refuse(other.type_name(), "type not supported"),
    }
    Ok(())
}

fn encode_table(table: Table, output: &mut Vec<u8>, options: &Options, budget: &mut Budget) -> Result<()> {
    let [converts, ratio, safe] = options.sparse;
    let is_sparse = |(count, length): (i64, i64)| ratio > 0 && length > safe && length > ratio * count;
    match array_shape(&table)?.filter(|shape| converts == 0 || !is_sparse(*shape)) {
        Some((0, _)) => output.extend(b"{}"),
        Some(shape) if is_sparse(shape) => {
            return refuse("table", "excessively sparse array");
        }
        Some((_, length)) => {
            for index in 1..=length {
                output.push(if index == 1 { b'[' } else { b',' });
                encode(table.raw_get(index)?, output, options, budget)?;
            }
            output.push(b']');
        }
        None => {
            for (index, pair) in table.pairs::<Value, Value>().enumerate() {
                let (key, value) = pair?;
                output.push(if index == 0 { b'{' } else { b',' });
                match number(&key) {
                    Some(number) => encode_string(format_double(number, options.digits as i32).as_bytes(), output),
                    None if key.is_string() => encode(key, output, options, budget)?,
                    None => return refuse(key.type_name(), "table key must be a number or string"),
                }
                output.push(b':');
                encode(value, output, options, budget)?;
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
