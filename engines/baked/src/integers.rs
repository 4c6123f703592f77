//! Integer vectors: bit-packed offsets from a minimum (frame of reference), deltas, or runs. Arithmetic wraps.

use crate::bytes::{Decoded, Input, bounded, put_signed, put_varint};

const PACKED: u8 = 0;
const DELTAS: u8 = 1;
const RUNS: u8 = 2;

/// Appends the shortest encoding of `values`.
pub(crate) fn encode(values: &[i64], out: &mut Vec<u8>) {
    let mut best = encode_without_runs(values);
    let runs = values.chunk_by(|a, b| a == b);
    let count = runs.clone().count();
    if count > 1 && count <= values.len() / 2 {
        let (heads, lengths): (Vec<i64>, Vec<i64>) = runs.map(|run| (run[0], run.len() as i64)).unzip();
        let mut encoded = vec![RUNS];
        put_varint(&mut encoded, count as u64);
        encoded.extend(encode_without_runs(&heads));
        Frame::of(&lengths).write(&lengths, &mut encoded);
        if encoded.len() < best.len() {
            best = encoded;
        }
    }
    out.extend(best);
}

fn encode_without_runs(values: &[i64]) -> Vec<u8> {
    let frame = Frame::of(values);
    let mut out = Vec::new();
    if frame.bits > 0 {
        let deltas: Vec<i64> = values.windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
        let narrower = Frame::of(&deltas);
        if narrower.bits < frame.bits {
            out.push(DELTAS);
            put_signed(&mut out, values[0]);
            narrower.write(&deltas, &mut out);
            return out;
        }
    }
    out.push(PACKED);
    frame.write(values, &mut out);
    out
}

/// A frame of reference: each value is `base + step * code`, where the code has `bits` bits.
struct Frame {
    base: i64,
    step: u64,
    bits: u8,
}

impl Frame {
    fn of(values: &[i64]) -> Self {
        let base = values.iter().copied().min().unwrap_or(0);
        let (mut step, mut range) = (0, 0);
        for value in values {
            let mut distance = value.abs_diff(base);
            range = distance.max(range);
            // Euclid's algorithm leaves the greatest common divisor in `step`.
            while step != 1 && distance != 0 {
                (step, distance) = (distance, step % distance);
            }
        }
        let step = step.max(1);
        Self { base, step, bits: (u64::BITS - (range / step).leading_zeros()) as u8 }
    }

    fn write(&self, values: &[i64], out: &mut Vec<u8>) {
        put_signed(out, self.base);
        put_varint(out, self.step);
        out.push(self.bits);
        let (mut pending, mut filled) = (0_u128, 0);
        for value in values {
            pending |= u128::from(value.abs_diff(self.base) / self.step) << filled;
            filled += self.bits;
            if filled >= 64 {
                out.extend_from_slice(&(pending as u64).to_le_bytes());
                (pending, filled) = (pending >> 64, filled - 64);
            }
        }
        out.extend_from_slice(&pending.to_le_bytes()[..usize::from(filled.div_ceil(8))]);
    }
}

/// Bit-packed values.
pub(crate) struct Packed {
    frame: Frame,
    /// The codes and padding, so that a `u128` can be loaded at every code. Empty if the codes have no bits.
    codes: Vec<u8>,
}

impl Packed {
    fn decode(input: &mut Input<'_>, count: usize) -> Decoded<Self> {
        let frame = Frame { base: input.signed()?, step: input.varint()?, bits: input.byte()? };
        let codes = input.take((count * bounded(frame.bits, 64)?).div_ceil(8))?;
        let padding: &[u8] = if codes.is_empty() { &[] } else { &[0; size_of::<u128>()] };
        Ok(Self { frame, codes: [codes, padding].concat() })
    }

    #[inline]
    fn get(&self, index: usize) -> i64 {
        let Frame { base, step, bits } = self.frame;
        let bit = index * usize::from(bits);
        let Some(window) = self.codes[bit / 8..].first_chunk() else { return base };
        let code = (u128::from_le_bytes(*window) >> (bit % 8)) & ((1 << bits) - 1);
        base.wrapping_add((code as u64).wrapping_mul(step).cast_signed())
    }
}

/// A decoded vector with random access.
pub(crate) enum Integers {
    Packed(Packed),
    Expanded(Vec<i64>),
}

impl Integers {
    /// Decodes `count` values. The caller has checked `count` against its limit.
    pub(crate) fn decode(input: &mut Input<'_>, count: usize) -> Decoded<Self> {
        let tag = input.byte()?;
        if tag != RUNS {
            return Self::decode_without_runs(tag, input, count);
        }
        let runs = input.count(count)?;
        let heads = Self::decode_without_runs(input.byte()?, input, runs)?;
        let lengths = Packed::decode(input, runs)?;
        let mut values = Vec::with_capacity(count);
        for run in 0..runs {
            let length = bounded(lengths.get(run), count - values.len())?;
            values.resize(values.len() + length, heads.get(run));
        }
        if values.len() == count { Ok(Self::Expanded(values)) } else { Err("the runs have too few values") }
    }

    fn decode_without_runs(tag: u8, input: &mut Input<'_>, count: usize) -> Decoded<Self> {
        match tag {
            PACKED => Packed::decode(input, count).map(Self::Packed),
            DELTAS if count > 0 => {
                let mut values = vec![input.signed()?; count];
                let deltas = Packed::decode(input, count - 1)?;
                for index in 1..count {
                    values[index] = values[index - 1].wrapping_add(deltas.get(index - 1));
                }
                Ok(Self::Expanded(values))
            }
            _ => Err("unknown integer encoding"),
        }
    }

    /// Returns a value. `index` must be below the decoded count.
    #[inline]
    pub(crate) fn get(&self, index: usize) -> i64 {
        match self {
            Self::Packed(packed) => packed.get(index),
            Self::Expanded(values) => values[index],
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Packed(packed) => packed.codes.len(),
            Self::Expanded(values) => size_of_val(values.as_slice()),
        }
    }
}
