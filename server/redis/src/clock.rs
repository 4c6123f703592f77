//! The time of a transaction. Redis runs a command at one instant, but here it may wait for locks. The time therefore
//! catches up after a wait, and a time to live counts from the commit.

use bytes::Bytes;
use rustc_hash::FxHashMap;

use crate::error::Result;
use crate::sql::{Session, Time};
use crate::store::stored_key;
use crate::transaction::unix_time;

/// A delay of up to this many milliseconds does not count as a wait.
const TOLERANCE: i64 = 10;

/// All times are in Unix milliseconds.
#[derive(Default)]
pub(crate) struct Clock {
    now: i64,
    /// The earliest expiry of the keys seen so far. The time never passes it, so none expires during the transaction.
    limit: i64,
    /// The expiry times that were computed from a time to live, each with the time from which it counts.
    origins: FxHashMap<i64, i64>,
    /// The last such expiry time of each key, by database and key.
    written: FxHashMap<(u8, Bytes), i64>,
}

fn wall_time() -> i64 {
    unix_time().as_millis() as i64
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { now: wall_time(), limit: i64::MAX, ..Self::default() }
    }

    pub(crate) fn now(&self) -> i64 {
        self.now
    }

    /// Advances the time after a statement that may have waited.
    pub(crate) fn catch_up(&mut self) {
        let wall = wall_time();
        if wall - self.now > TOLERANCE {
            self.now = wall.min(self.limit);
        }
    }

    /// Returns whether a key with this expiry time exists. If so, it does for the rest of the transaction.
    pub(crate) fn keeps(&mut self, expires_at: i64) -> bool {
        if expires_at >= self.now {
            self.limit = self.limit.min(expires_at);
        }
        expires_at >= self.now
    }

    /// Records that an expiry time was computed from a time to live.
    pub(crate) fn mark_relative(&mut self, expires_at: i64) {
        self.origins.insert(expires_at, self.now);
    }

    /// Records the write of a key that expires.
    pub(crate) fn note_write(&mut self, database: u8, key: &Bytes, expires_at: i64) {
        if self.keeps(expires_at) && self.origins.contains_key(&expires_at) {
            self.written.insert((database, key.clone()), expires_at);
        }
    }

    /// Returns whether the transaction has given a key a time to live.
    pub(crate) fn has_written_expiries(&self) -> bool {
        !self.written.is_empty()
    }

    /// Waits for the queued writes, and extends each time to live by what has passed since it was computed.
    pub(crate) async fn restart_expiries(&self, session: &mut Session) -> Result<()> {
        if !self.has_written_expiries() {
            return Ok(());
        }
        session.send_queued().await?;
        let (wall, selected) = (wall_time(), session.database);
        for ((database, key), expires_at) in &self.written {
            let delay = wall - self.origins[expires_at];
            if delay > TOLERANCE {
                session.database = *database;
                let sql = "UPDATE @.keys SET expires_at = $3 WHERE key = $1 AND expires_at = $2";
                session.queue(sql, &[&*stored_key(key), &Time(*expires_at), &Time(expires_at + delay)]);
            }
        }
        session.database = selected;
        Ok(())
    }
}
