//! HyperLogLog. The strings have Redis's layout and hash function, so they can move between the two servers.
//!
//! A header of 16 bytes has `HYLL`, the encoding, and a cached count that Cairn always marks as stale. The dense
//! encoding packs registers of 6 bits, least significant bit first. The sparse one stores runs of equal registers.

use bytes::Bytes;

use super::strings;
use crate::args::Args;
use crate::error::{Error, Result};
use crate::keyspace::{Keyspace, Kind};
use crate::reply::{OK, Reply};

const INDEX_BITS: usize = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
const RANK_BITS: usize = 64 - INDEX_BITS;
const HEADER: &[u8; 16] = b"HYLL\0\0\0\0\0\0\0\0\0\0\0\x80";
const ENCODING_AT: usize = 4;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const SPARSE_BYTES_MAX: usize = 3000;

/// The registers, one in each byte.
struct Sketch(Vec<u8>);

impl Sketch {
    fn decode(value: Option<&[u8]>) -> Result<Self> {
        let Some(value) = value else { return Ok(Self(vec![0; REGISTERS])) };
        let body = value.get(HEADER.len()..).filter(|_| value.starts_with(&HEADER[..ENCODING_AT]));
        match body.map(|body| (value[ENCODING_AT], body)) {
            Some((DENSE, body)) if body.len() == REGISTERS * 6 / 8 => {
                let words = body.chunks(3).map(|bytes| u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]));
                Ok(Self(words.flat_map(|word| [0, 6, 12, 18].map(|shift| (word >> shift) as u8 & 0x3F)).collect()))
            }
            Some((SPARSE, body)) => Self::decode_runs(body)
                .ok_or_else(|| Error::Command("INVALIDOBJ Corrupted HLL object detected".to_owned())),
            _ => Err(Error::Command("WRONGTYPE Key is not a valid HyperLogLog string value.".to_owned())),
        }
    }

    fn decode_runs(mut body: &[u8]) -> Option<Self> {
        let (mut registers, mut filled) = (vec![0_u8; REGISTERS], 0_usize);
        while let Some(&code) = body.split_off_first() {
            let (rank, repeats) = match code {
                0..0x40 => (0, usize::from(code)),
                0x40..0x80 => (0, usize::from(u16::from_be_bytes([code & 0x3F, *body.split_off_first()?]))),
                _ => (((code >> 2) & 0x1F) + 1, usize::from(code & 3)),
            };
            registers.get_mut(filled..=filled + repeats)?.fill(rank);
            filled += repeats + 1;
        }
        (filled == REGISTERS).then_some(Self(registers))
    }

    fn encode(&self) -> Vec<u8> {
        self.encode_runs().unwrap_or_else(|| {
            let mut value = HEADER.to_vec();
            for ranks in self.0.chunks(4) {
                let word = ranks.iter().rfold(0_u32, |word, rank| (word << 6) | u32::from(*rank));
                value.extend_from_slice(&word.to_le_bytes()[..3]);
            }
            value
        })
    }

    fn encode_runs(&self) -> Option<Vec<u8>> {
        let mut value = HEADER.to_vec();
        value[ENCODING_AT] = SPARSE;
        for run in self.0.chunk_by(|left, right| left == right) {
            match (run[0], run.len() - 1) {
                _ if value.len() > SPARSE_BYTES_MAX => return None,
                (0, repeats @ 0..0x40) => value.push(repeats as u8),
                (0, repeats) => value.extend((0x4000 | repeats as u16).to_be_bytes()),
                (rank @ 1..=32, _) => {
                    value.extend(run.chunks(4).map(|part| 0x80 | ((rank - 1) << 2) | (part.len() as u8 - 1)))
                }
                _ => return None,
            }
        }
        Some(value)
    }

    /// Returns whether a register has changed.
    fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur64a(element);
        let (index, rank) =
            (hash as usize % REGISTERS, (hash >> INDEX_BITS).trailing_zeros().min(RANK_BITS as u32) as u8 + 1);
        let old = self.0[index];
        self.0[index] = old.max(rank);
        rank > old
    }

    /// Ertl's estimator, which corrects for empty and for saturated registers.
    fn estimate(&self) -> i64 {
        let (mut histogram, total) = ([0.0_f64; 64], REGISTERS as f64);
        self.0.iter().for_each(|rank| histogram[usize::from(*rank)] += 1.0);
        let (empty, unsaturated) = (histogram[0] / total, 1.0 - histogram[RANK_BITS + 1] / total);
        let powers = (1..64).map(|exponent| 2_f64.powi(exponent));
        let sigma = empty + powers.clone().map(|power| empty.powf(power) * power / 2.0).sum::<f64>();
        let tau = (1.0
            - unsaturated
            - powers.map(|power| (1.0 - unsaturated.powf(1.0 / power)).powi(2) / power).sum::<f64>())
            / 3.0;
        let sum = histogram[1..=RANK_BITS].iter().rfold(total * tau, |sum, count| (sum + count) / 2.0) + total * sigma;
        (0.5 / std::f64::consts::LN_2 * total * total / sum).round() as i64
    }
}

fn murmur64a(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xADC8_3B19;
    let multiply = |word: u64| word.wrapping_mul(0xC6A4_A793_5BD1_E995);
    let mix = |word: u64| word ^ (word >> 47);
    let hash = bytes.chunks(8).fold(SEED ^ multiply(bytes.len() as u64), |hash, chunk| {
        let word = chunk.iter().rfold(0_u64, |word, byte| (word << 8) | u64::from(*byte));
        multiply(hash ^ if chunk.len() == 8 { multiply(mix(multiply(word))) } else { word })
    });
    mix(multiply(mix(hash)))
}

async fn merge(db: &mut Keyspace, keys: &[Bytes]) -> Result<Sketch> {
    let mut merged = Sketch::decode(None)?;
    for key in keys {
        let sketch = Sketch::decode(strings::read(db, key).await?.as_deref())?;
        merged.0.iter_mut().zip(sketch.0).for_each(|(merged, rank)| *merged = rank.max(*merged));
        tokio::task::coop::consume_budget().await;
    }
    Ok(merged)
}

pub(super) async fn pfadd(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let key = args.next()?;
    let old = db.find(key, Kind::String).await?;
    let (mut sketch, mut has_changed) = (Sketch::decode(strings::value_of(&old))?, old.is_none());
    for element in args.rest {
        has_changed |= sketch.add(element);
    }
    if has_changed {
        strings::modify(db, key, old, sketch.encode(), "pfadd");
    }
    Ok(has_changed.into())
}

pub(super) async fn pfcount(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    Ok(merge(db, args.rest).await?.estimate().into())
}

pub(super) async fn pfmerge(db: &mut Keyspace, args: Args<'_>) -> Result<Reply> {
    let (merged, old) = (merge(db, args.rest).await?, db.find_any(&args.rest[0]).await?);
    strings::modify(db, &args.rest[0], old, merged.encode(), "pfadd");
    Ok(OK)
}
