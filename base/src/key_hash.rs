//! The hash functions with which the clients of Redis Cluster and Cassandra choose a server. Each bucket is a range of
//! hash values, so a range of buckets is one too. The placement of stored rows depends on these functions.

/// The number of Redis's hash slots.
pub const SLOTS: u16 = 16_384;
/// The number of buckets of a sharded table.
pub const BUCKETS: u16 = 3_000;

/// Returns the hash slot of a Redis key: the CRC-16/XMODEM of its first `{tag}` unless that is empty, or else of the key.
pub fn redis_slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        rest.iter().position(|byte| *byte == b'}').filter(|length| *length > 0).map(|length| &rest[..length])
    });
    let update = |crc: u16, byte: &u8| {
        let high = (crc >> 8) ^ u16::from(*byte);
        let quotient = high ^ (high >> 4);
        (crc << 8) ^ (quotient << 12) ^ (quotient << 5) ^ quotient
    };
    tag.unwrap_or(key).iter().fold(0, update) % SLOTS
}

/// Returns the bucket that contains a hash slot.
pub fn bucket_of_slot(slot: u16) -> u16 {
    (u32::from(slot) * u32::from(BUCKETS) / u32::from(SLOTS)) as u16
}

/// Returns the greatest hash slot of a bucket.
pub fn last_slot(bucket: u16) -> u16 {
    (((u32::from(bucket) + 1) * u32::from(SLOTS) - 1) / u32::from(BUCKETS)) as u16
}

/// Returns the token of a serialized partition key under Cassandra's `Murmur3Partitioner`.
pub fn cassandra_token(key: &[u8]) -> i64 {
    // The minimum is reserved as the start of the ring.
    Some(murmur3(key)).filter(|hash| *hash != i64::MIN).unwrap_or(i64::MAX)
}

/// Returns the bucket that contains a token.
pub fn bucket_of_token(token: i64) -> u16 {
    ((u128::from(token.abs_diff(i64::MIN)) * u128::from(BUCKETS)) >> 64) as u16
}

/// Returns the greatest token of a bucket.
pub fn last_token(bucket: u16) -> i64 {
    i64::MIN.wrapping_add_unsigned(((((u128::from(bucket) + 1) << 64) - 1) / u128::from(BUCKETS)) as u64)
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
