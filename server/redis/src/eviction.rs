//! The memory limit. Maintenance measures the rows, and evicts the worst keys of a random sample until they fit.

use std::cell::{Cell, RefCell};
use std::hash::BuildHasher;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustc_hash::FxBuildHasher;

use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::maintenance::BATCH_KEYS;
use crate::sql::{Param, Session};
use crate::transaction::Access;

/// The tables that count, each with the size of a row apart from its key and overhead.
const ROW_SIZES: [(&str, &str); 6] = [
    ("keys", "length(value)"),
    ("hash", "length(coalesce(long_field, field)) + length(value)"),
    ("list", "length(value)"),
    ("set", "length(coalesce(long_member, member))"),
    ("zset", "length(coalesce(long_member, member))"),
    ("stream", "length(fields::text) / 2"),
];
const ROW_OVERHEAD_BYTES: i64 = 64;
const USE_SLOTS: usize = 1 << 20;
/// The expected size of a sample, of which at most a quarter is evicted.
const SAMPLE_KEYS: f64 = 16_384.0;

/// What this instance knows about the use of memory.
#[derive(Default)]
pub(crate) struct Memory {
    /// The last measurement, while there is a limit.
    pub(crate) used: Cell<Option<i64>>,
    /// The time of the last use, by the hash of the key. It is empty unless the policy is LRU.
    last_use: RefCell<Vec<i64>>,
}

impl Memory {
    pub(crate) fn touch(&self, database: u8, key: &[u8], now: i64) {
        let mut last_use = self.last_use.borrow_mut();
        if !last_use.is_empty() {
            last_use[slot(database, key)] = now;
        }
    }

    pub(crate) fn exceeds(&self, limit: i64) -> bool {
        limit > 0 && self.used.get().is_some_and(|used| used > limit)
    }
}

fn slot(database: u8, key: &[u8]) -> usize {
    FxBuildHasher.hash_one((database, key)) as usize % USE_SLOTS
}

/// Returns the bytes that a key occupies, or all keys of the selected database.
pub(crate) async fn size(session: &mut Session, key: Option<&Bytes>) -> Result<i64> {
    let (filter, params): (_, &[&dyn Param]) = match key {
        Some(key) => ("WHERE key = $1", &[key]),
        None => ("", &[]),
    };
    let mut total = 0;
    for (table, row) in ROW_SIZES {
        let sql = format!("SELECT sum({ROW_OVERHEAD_BYTES} + length(key) + {row}) FROM @.{table} {filter}");
        total += session.integer(&sql, params).await?;
    }
    Ok(total)
}

/// Evicts keys if the policy allows it. Returns how long the measurement took.
pub(crate) async fn enforce_limit(db: &mut Keyspace, databases: &[u8]) -> Result<Duration> {
    let (server, settings) = (db.server.clone(), db.server.settings.get().clone());
    server.memory.last_use.borrow_mut().resize(if settings.policy.ends_with("lru") { USE_SLOTS } else { 0 }, 0);
    if settings.memory_max == 0 {
        server.memory.used.set(None);
        return Ok(Duration::ZERO);
    }
    // Without the lock, each instance would evict the whole excess. An error ends the session, which releases it.
    db.sql.script("SELECT pg_advisory_lock(hashtext('redis'), 3)").await?;
    let (started, mut used, mut keys) = (Instant::now(), 0, 0);
    let filter = if settings.policy.starts_with("volatile") { "expires_at IS NOT NULL" } else { "true" };
    for database in databases {
        db.sql.database = *database;
        used += size(&mut db.sql, None).await?;
        keys += db.sql.integer(&format!("SELECT count(*) FROM @.keys WHERE {filter}"), &[]).await?;
    }
    let measuring = started.elapsed();
    while used > settings.memory_max && keys > 0 && settings.policy != "noeviction" {
        let mut sample = Vec::new();
        for &database in databases {
            db.sql.database = database;
            let sql = format!("SELECT key, expires_at FROM @.keys WHERE {filter} AND random() < $1");
            for row in db.sql.query(&sql, &[&(SAMPLE_KEYS / keys as f64)]).await? {
                let rank = match settings.policy {
                    "volatile-ttl" => row.time(1).unwrap_or_default(),
                    "allkeys-lru" | "volatile-lru" => server.memory.last_use.borrow()[slot(database, &row.bytes(0))],
                    _ => rand::random(),
                };
                sample.push((rank, database, row.bytes(0)));
            }
        }
        sample.sort_unstable_by_key(|(rank, ..)| *rank);
        sample.truncate(sample.len().div_ceil(4));
        keys = if sample.is_empty() { 0 } else { keys - sample.len() as i64 };
        for batch in sample.chunks(BATCH_KEYS) {
            let excess = used - settings.memory_max;
            used -= db.transact(Access::Write, async |db| evict(db, batch, filter, excess).await).await?;
        }
    }
    server.memory.used.set(Some(used));
    db.sql.script("SELECT pg_advisory_unlock(hashtext('redis'), 3)").await?;
    Ok(measuring)
}

/// Deletes the candidates that still pass the filter, until `excess` bytes are free. Returns the freed bytes.
async fn evict(db: &mut Keyspace, candidates: &[(i64, u8, Bytes)], filter: &str, excess: i64) -> Result<i64> {
    let mut freed = 0;
    for (_, database, key) in candidates {
        if freed >= excess {
            break;
        }
        db.sql.database = *database;
        let bytes = size(&mut db.sql, Some(key)).await?;
        if db.sql.execute(&format!("DELETE FROM @.keys WHERE key = $1 AND {filter}"), &[key]).await? > 0 {
            db.event('e', "evicted", key);
            freed += bytes;
        }
    }
    Ok(freed)
}
