//! Keys that do not fit into an index. Their rows are stored under a prefix and a digest, and `keys.long_key` has the
//! whole name. `key_functions.sql` computes the same.

use std::borrow::Cow;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use crate::error::Result;
use crate::keyspace::Keyspace;

/// The longest key that the primary key accepts. A zero byte counts twice, because an index escapes it.
const INDEXED_BYTES_MAX: usize = 8190;
/// It exceeds the length of a pattern, whose literal prefix `SCAN` looks up.
const PREFIX_BYTES: usize = 2048;
const DIGEST_BYTES: usize = 32;

fn escaped_length(key: &[u8]) -> usize {
    key.len() + memchr::memchr_iter(0, key).count()
}

pub(super) fn is_long(key: &[u8]) -> bool {
    key.len() > INDEXED_BYTES_MAX / 2 && escaped_length(key) > INDEXED_BYTES_MAX
}

/// Returns the value of the column `key`.
pub(crate) fn stored_key(key: &Bytes) -> Cow<'_, Bytes> {
    match is_long(key) {
        true => Cow::Owned([&key[..PREFIX_BYTES], &Sha256::digest(key)[..]].concat().into()),
        false => Cow::Borrowed(key),
    }
}

/// Returns the value of `nodes.origin`, which shares an index entry with two numbers.
pub(super) fn origin(key: &Bytes) -> Bytes {
    let stored = stored_key(key);
    if escaped_length(&stored) + 16 > INDEXED_BYTES_MAX { stored.slice(..PREFIX_BYTES) } else { stored.into_owned() }
}

/// The inverse of [`stored_key`], for a key of the selected database.
pub(crate) async fn whole_key(db: &mut Keyspace, stored: Bytes) -> Result<Bytes> {
    if stored.len() != PREFIX_BYTES + DIGEST_BYTES {
        return Ok(stored);
    }
    let row = Box::pin(db.sql.first("SELECT long_key FROM @.keys WHERE key = $1", &[&stored])).await?;
    Ok(row.map(|row| row.bytes(0)).filter(|whole| *stored_key(whole) == stored).unwrap_or(stored))
}
