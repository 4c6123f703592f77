//! The limits of a role on what its Redis clients use outside SQL statements: fetched rows and scripts.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::sql::Session;

/// The limit of one connection whose role has none.
const DEFAULT_BYTES: usize = 1 << 30;
/// The memory of a row and of its part of a reply, besides its values.
const ROW_OVERHEAD_BYTES: usize = 256;
/// What each transaction fetches without being charged, so that small commands pay nothing for the accounting.
const FREE_BYTES: usize = 4 << 10;

/// The bytes that the connections of each limited role hold.
#[derive(Default)]
pub(crate) struct RoleUsage(RefCell<HashMap<String, Arc<AtomicUsize>>>);

/// The limits of a session, as of its login.
pub(crate) struct Quota {
    pub(crate) bytes_max: usize,
    /// `statement_timeout`
    pub(crate) time_max: Duration,
    used: Arc<AtomicUsize>,
    fetched: usize,
}

impl Default for Quota {
    fn default() -> Self {
        Self { bytes_max: DEFAULT_BYTES, time_max: Duration::MAX, used: Arc::default(), fetched: 0 }
    }
}

impl Quota {
    pub(crate) async fn read(session: &mut Session, role: &str, usage: &RoleUsage) -> Result<Self> {
        let sql = "SELECT pg_size_bytes(current_setting('cairn.role_memory_limit')), \
                   (extract(epoch FROM current_setting('statement_timeout')::interval) * 1000)::bigint";
        let (bytes, millis) = session.first(sql, &[]).await?.map_or((0, 0), |row| (row.integer(0), row.integer(1)));
        let mut quota = Self::default();
        if bytes > 0 {
            quota.bytes_max = bytes as usize;
            quota.used = usage.0.borrow_mut().entry(role.to_owned()).or_default().clone();
        }
        if millis > 0 {
            quota.time_max = Duration::from_millis(millis as u64);
        }
        Ok(quota)
    }

    pub(crate) fn begin_transaction(&mut self) {
        self.fetched = 0;
    }

    /// Returns the bytes of a row, which count against the limit until their last slice is dropped.
    pub(crate) fn charge(&mut self, row: &Bytes) -> Result<Bytes> {
        let size = row.len() + ROW_OVERHEAD_BYTES;
        self.fetched += size;
        if self.fetched <= FREE_BYTES {
            return Ok(row.clone());
        }
        let charged = Charged { row: row.clone(), used: self.used.clone() };
        if self.used.fetch_add(size, Ordering::Relaxed) + size > self.bytes_max {
            let message = format!("out of memory: the command reads more than the limit of {} bytes", self.bytes_max);
            return Err(Error::Sql { state: "53200".to_owned(), message });
        }
        Ok(Bytes::from_owner(charged))
    }
}

struct Charged {
    row: Bytes,
    used: Arc<AtomicUsize>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.row
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        self.used.fetch_sub(self.row.len() + ROW_OVERHEAD_BYTES, Ordering::Relaxed);
    }
}
