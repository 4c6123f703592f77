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
    cairn_base::key_hash::cassandra_token(&bytes)
}
