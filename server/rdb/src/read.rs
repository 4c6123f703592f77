//! Decoding of values.

use std::io::Read;

use bytes::Bytes;

use crate::input::Input;
use crate::packed::{Packed, Unpack};
use crate::{CHECKSUM, Error, Result, VERSION_MAX, Value, ensure, parse, stream, tag};

/// Decodes the result of `DUMP` into a value of about `bytes_max` at most.
pub fn read_payload(payload: &[u8], bytes_max: u64) -> Result<Value> {
    let (checked, checksum) = payload.split_last_chunk().ok_or(Error::Checksum)?;
    let (body, version) = checked.split_last_chunk().ok_or(Error::Checksum)?;
    if u16::from_le_bytes(*version) > VERSION_MAX
        || crc_fast::checksum(CHECKSUM, checked) != u64::from_le_bytes(*checksum)
    {
        return Err(Error::Checksum);
    }
    let mut input = Input::new(body, bytes_max);
    let value = input.byte().and_then(|tag| value(&mut input, tag))?;
    ensure(input.source.is_empty(), "bytes follow the value").map(|()| value)
}

pub(crate) fn value(input: &mut Input<impl Read>, tag: u8) -> Result<Value> {
    let value = match tag {
        tag::STRING => Value::String(input.string()?),
        tag::LIST => Value::List(input.counted(Input::string)?),
        tag::LIST_ZIPLIST => Value::List(packed(input, Packed::ziplist)?),
        tag::LIST_ZIPLISTS => Value::List(input.counted(|input| packed(input, Packed::ziplist))?.concat()),
        tag::LIST_LISTPACKS => Value::List(input.counted(list_node)?.concat()),
        tag::SET => Value::Set(input.counted(Input::string)?),
        tag::SET_INTSET => Value::Set(packed(input, Packed::intset)?),
        tag::SET_LISTPACK => Value::Set(packed(input, Packed::listpack)?),
        tag::HASH => Value::Hash(input.counted(|input| Ok([input.string()?, input.string()?]))?.into_flattened()),
        tag::HASH_ZIPMAP => Value::Hash(pairs(input, Packed::zipmap)?),
        tag::HASH_ZIPLIST => Value::Hash(pairs(input, Packed::ziplist)?),
        tag::HASH_LISTPACK => Value::Hash(pairs(input, Packed::listpack)?),
        tag::ZSET => {
            Value::SortedSet(input.counted(|input| Ok((input.string()?, f64::from_le_bytes(input.array()?))))?)
        }
        tag::ZSET_TEXT => Value::SortedSet(input.counted(|input| Ok((input.string()?, text_score(input)?)))?),
        tag::ZSET_ZIPLIST => sorted_set(&pairs(input, Packed::ziplist)?)?,
        tag::ZSET_LISTPACK => sorted_set(&pairs(input, Packed::listpack)?)?,
        tag::STREAM_1 | tag::STREAM_2 | tag::STREAM_3 => Value::Stream(stream::read(input, tag)?),
        tag::MODULE_1 | tag::MODULE_2 | tag::MODULE_DATA => {
            return Err(Error::Unsupported("data of a Redis module".into()));
        }
        _ if tag::EXPIRING_HASHES.contains(&tag) => {
            return Err(Error::Unsupported("a hash whose fields expire".into()));
        }
        _ => return Err(Error::Damaged("a value has an unknown type")),
    };
    if let Value::SortedSet(members) = &value {
        ensure(members.iter().all(|(_, score)| !score.is_nan()), "a score is not a number")?;
    }
    Ok(value)
}

pub(crate) fn packed(input: &mut Input<impl Read>, unpack: Unpack) -> Result<Vec<Bytes>> {
    unpack(Packed(input.string()?), &mut input.budget)
}

fn pairs(input: &mut Input<impl Read>, unpack: Unpack) -> Result<Vec<Bytes>> {
    let elements = packed(input, unpack)?;
    ensure(elements.len().is_multiple_of(2), "a member has no value").map(|()| elements)
}

fn list_node(input: &mut Input<impl Read>) -> Result<Vec<Bytes>> {
    match input.length()? {
        1 => Ok(vec![input.string()?]),
        2 => packed(input, Packed::listpack),
        _ => Err(Error::Damaged("a list node has an unknown encoding")),
    }
}

fn sorted_set(pairs: &[Bytes]) -> Result<Value> {
    pairs.chunks(2).map(|pair| Ok((pair[0].clone(), parse(&pair[1])?))).collect::<Result<_>>().map(Value::SortedSet)
}

fn text_score(input: &mut Input<impl Read>) -> Result<f64> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => parse(&input.bytes(length.into())?),
    }
}
