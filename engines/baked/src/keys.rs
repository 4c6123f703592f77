//! Key blocks: strictly increasing keys, each without the prefix that it shares with the previous one.

use cairn_base::limits::KEY_BYTES_MAX;

use crate::block::BLOCK_BYTES_MAX;
use crate::bytes::{Decoded, Input, Strings, bounded};
use crate::integers::{self, Integers};

pub(crate) fn encode(keys: &Strings) -> Vec<u8> {
    let (mut shared, mut lengths, mut suffixes) = (Vec::new(), Vec::new(), Vec::new());
    let mut previous: &[u8] = &[];
    for key in keys.iter() {
        let common = key.iter().zip(previous).take_while(|(a, b)| a == b).count();
        shared.push(common as i64);
        lengths.push(key.len() as i64);
        suffixes.extend_from_slice(&key[common..]);
        previous = key;
    }
    let mut out = Vec::new();
    integers::encode(&lengths, &mut out);
    integers::encode(&shared, &mut out);
    out.extend(suffixes);
    out
}

pub(crate) fn decode(input: &mut Input<'_>, count: usize) -> Decoded<Strings> {
    let (lengths, shared) = (Integers::decode(input, count)?, Integers::decode(input, count)?);
    let mut keys = Strings { bytes: Vec::new(), ends: Vec::with_capacity(count) };
    let mut previous = 0;
    for index in 0..count {
        let start = keys.bytes.len();
        let length = bounded(lengths.get(index), KEY_BYTES_MAX.min(BLOCK_BYTES_MAX - start))?;
        let common = bounded(shared.get(index), length.min(start - previous))?;
        let suffix = input.take(length - common)?;
        if index > 0 && suffix.first() <= keys.bytes[previous + common..].first() {
            return Err("the keys are not in order");
        }
        keys.bytes.extend_from_within(previous..previous + common);
        keys.push(suffix);
        previous = start;
    }
    keys.bytes.shrink_to_fit();
    Ok(keys)
}
