//! The library `struct`, which packs numbers and strings into bytes. Alignment is not supported.

use mlua::{Error, Lua, MultiValue, Result, Table, Value};

use super::convert::{Budget, number};

const FORMAT_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// With size 0, a string of any length. Unpacking takes the length from the previous field.
    Text,
    ZeroTerminated,
}

struct Field {
    kind: Kind,
    size: usize,
    is_big_endian: bool,
}

pub(super) fn library(lua: &Lua) -> Result<Table> {
    lua.create_table_from([
        ("pack", lua.create_function(pack)?),
        ("unpack", lua.create_function(unpack)?),
        ("size", lua.create_function(size)?),
    ])
}

fn parse(format: &str) -> Result<Vec<Field>> {
    if format.len() > FORMAT_BYTES_MAX {
        return Err(Error::runtime("the format is too long"));
    }
    let (mut fields, mut is_big_endian, mut letters) = (Vec::new(), false, format.chars().peekable());
    while let Some(letter) = letters.next() {
        let digits: String = std::iter::from_fn(|| letters.next_if(char::is_ascii_digit)).collect();
        let count = (!digits.is_empty()).then(|| digits.parse::<u32>()).transpose().map_err(Error::runtime)?;
        let integer = if letter.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
        let (kind, size) = match (letter, count) {
            (' ', None) => continue,
            ('<' | '>', None) => {
                is_big_endian = letter == '>';
                continue;
            }
            ('b' | 'B', None) => (integer, 1),
            ('h' | 'H', None) => (integer, 2),
            ('i' | 'I', None | Some(1..=8)) => (integer, count.unwrap_or(4)),
            ('l' | 'L' | 'T', None) => (integer, 8),
            ('f', None) => (Kind::Float, 4),
            ('d', None) => (Kind::Float, 8),
            ('x', None) => (Kind::Padding, 1),
            ('c', _) => (Kind::Text, count.unwrap_or(1)),
            ('s', None) => (Kind::ZeroTerminated, 0),
            _ => return Err(Error::runtime(format!("format option '{letter}{digits}' is not supported"))),
        };
        fields.push(Field { kind, size: size as usize, is_big_endian });
    }
    Ok(fields)
}

fn size(_: &Lua, format: String) -> Result<usize> {
    let fixed = |field: &Field| {
        if field.size > 0 { Ok(field.size) } else { Err(Error::runtime("the format has no fixed size")) }
    };
    parse(&format)?.iter().map(fixed).sum()
}

fn pack(lua: &Lua, (format, mut values): (String, MultiValue)) -> Result<mlua::String> {
    let (mut output, mut budget) = (Vec::new(), Budget::new(lua)?);
    for Field { kind, size, is_big_endian } in parse(&format)? {
        let value = if let Kind::Padding = kind { Value::Integer(0) } else { values.pop_front().unwrap_or(Value::Nil) };
        budget.charge(&value)?;
        if let Kind::Text | Kind::ZeroTerminated = kind {
            let text: mlua::String = lua.unpack(value)?;
            let text = text.as_bytes();
            let bytes = if size == 0 { Some(&*text) } else { text.get(..size) };
            output.extend(bytes.ok_or_else(|| Error::runtime("string too short"))?);
            output.extend(matches!(kind, Kind::ZeroTerminated).then_some(0));
            continue;
        }
        let bits = match (kind, size, lua.unpack::<f64>(value)?) {
            (Kind::Float, 4, number) => (number as f32).to_bits().into(),
            (Kind::Float, _, number) => number.to_bits(),
            (_, _, number) => number as i128 as u64,
        };
        match is_big_endian {
            true => output.extend(&bits.to_be_bytes()[8 - size..]),
            false => output.extend(&bits.to_le_bytes()[..size]),
        }
    }
    lua.create_string(output)
}

/// Returns the fields, and then the position after them.
fn unpack(lua: &Lua, (format, data, start): (String, mlua::String, Option<usize>)) -> Result<MultiValue> {
    let (too_short, mut values) = (|| Error::runtime("data string too short"), Vec::new());
    let data = data.as_bytes();
    let mut input = data.get(start.unwrap_or(1).wrapping_sub(1)..).ok_or_else(too_short)?;
    for Field { kind, size, is_big_endian } in parse(&format)? {
        let size = match (kind, size) {
            (Kind::ZeroTerminated, _) => input.iter().position(|byte| *byte == 0).ok_or_else(too_short)? + 1,
            (_, 0) => values
                .pop()
                .as_ref()
                .and_then(number)
                .ok_or_else(|| Error::runtime("format 'c0' needs a previous size"))? as usize,
            _ => size,
        };
        let bytes = input.split_off(..size).ok_or_else(too_short)?;
        let shift_in = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = || if is_big_endian { bytes.iter().fold(0, shift_in) } else { bytes.iter().rfold(0, shift_in) };
        values.push(match kind {
            Kind::Padding => continue,
            Kind::Text => Value::String(lua.create_string(bytes)?),
            Kind::ZeroTerminated => Value::String(lua.create_string(&bytes[..size - 1])?),
            Kind::Float if size == 4 => Value::Number(f32::from_bits(bits() as u32).into()),
            Kind::Float => Value::Number(f64::from_bits(bits())),
            Kind::Unsigned => Value::Number(bits() as f64),
            Kind::Signed => Value::Number((((bits() as i64) << (64 - 8 * size)) >> (64 - 8 * size)) as f64),
        });
    }
    values.push(Value::Number((data.len() - input.len() + 1) as f64));
    Ok(MultiValue::from_vec(values))
}
