//! The token of a partition key under Cassandra's `Murmur3Partitioner`.

use crate::frame::Writer;
use crate::types::Type;
use crate::value::{self, Value};

/// Returns the token of the partition with these key values.
pub fn token<'a>(key: impl ExactSizeIterator<Item = (&'a Value, &'a Type)>) -> i64 {
    let (is_composite, mut bytes) = (key.len() > 1, Vec::new());
    for (own, ty) in key {
        if is_composite {
            bytes.put_short_bytes(&value::to_bytes(own, ty));
            bytes.push(0);
        } else {
            value::encode(own, ty, &mut bytes);
        }
    }
    // The minimum is reserved as the start of the ring.
    Some(murmur3(&bytes)).filter(|hash| *hash != i64::MIN).unwrap_or(i64::MAX)
}

/// Returns the first half of MurmurHash3 x64-128. Unlike the reference algorithm and its libraries, Cassandra
/// sign-extends the bytes of the last, partial block.
fn murmur3(bytes: &[u8]) -> i64 {
    const C1: u64 = 0x87c3_7b91_1142_53d5;
    const C2: u64 = 0x4cf5_ad43_2745_937f;
    let mix_low = |word: u64| word.wrapping_mul(C1).rotate_left(31).wrapping_mul(C2);
    let mix_high = |word: u64| word.wrapping_mul(C2).rotate_left(33).wrapping_mul(C1);
    let (blocks, tail) = bytes.as_chunks::<16>();
    let (mut low, mut high) = (0u64, 0u64);
    for block in blocks.iter().map(|block| u128::from_le_bytes(*block)) {
        low ^= mix_low(block as u64);
        low = low.rotate_left(27).wrapping_add(high).wrapping_mul(5).wrapping_add(0x52dc_e729);
        high ^= mix_high((block >> 64) as u64);
        high = high.rotate_left(31).wrapping_add(low).wrapping_mul(5).wrapping_add(0x3849_5ab5);
    }
    let mut words = [0u64; 2];
    for (at, byte) in tail.iter().enumerate() {
        words[at / 8] ^= (*byte as i8 as u64) << (8 * (at % 8));
    }
    low ^= mix_low(words[0]) ^ bytes.len() as u64;
    high ^= mix_high(words[1]) ^ bytes.len() as u64;
    low = low.wrapping_add(high);
    avalanche(low).wrapping_add(avalanche(high.wrapping_add(low))) as i64
}

fn avalanche(word: u64) -> u64 {
    let fold = |word: u64| word ^ (word >> 33);
    fold(fold(fold(word).wrapping_mul(0xff51_afd7_ed55_8ccd)).wrapping_mul(0xc4ce_b9fe_1a85_ec53))
}
