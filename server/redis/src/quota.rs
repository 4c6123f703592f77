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
/// The memory of a member and of its part of a reply, besides its bytes.
const MEMBER_OVERHEAD_BYTES: usize = 128;
/// What each transaction fetches without being charged, so that small commands pay nothing for the accounting.
const FREE_BYTES: usize = 32 << 10;

/// The bytes that the connections of each limited role hold.
#[derive(Default)]
pub(crate) struct RoleUsage(RefCell<HashMap<String, Arc<AtomicUsize>>>);

/// The limits of a session, as of its login.
pub(crate) struct Quota {
    pub(crate) bytes_max: usize,
    /// `statement_timeout`
    pub(crate) time_max: Duration,
    /// The OID of the role, if its sessions may run each other's commands. The audit log must name the right session.
    pub(crate) shared_role: Option<i64>,
    /// The bytes that the transaction has read.
    pub(crate) fetched: usize,
    used: Arc<AtomicUsize>,
}

impl Default for Quota {
    fn default() -> Self {
        Self { bytes_max: DEFAULT_BYTES, time_max: Duration::MAX, shared_role: None, fetched: 0, used: Arc::default() }
    }
}

impl Quota {
    pub(crate) async fn read(session: &mut Session, role: &str, usage: &RoleUsage) -> Result<Self> {
        let sql = "SELECT pg_size_bytes(current_setting('cairn.role_memory_limit')), \
                   (extract(epoch FROM current_setting('statement_timeout')::interval) * 1000)::bigint, \
                   CASE WHEN current_setting('cairn.audit') = 'off' THEN to_regrole(quote_ident(current_user))::oid::bigint END";
        let row = session.first(sql, &[]).await?;
        let [bytes, millis, oid] = [0, 1, 2].map(|column| row.as_ref().map_or(0, |row| row.integer(column)));
        let mut quota = Self { shared_role: (oid != 0).then_some(oid), ..Self::default() };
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

    pub(crate) fn is_charging(&self) -> bool {
        self.fetched > FREE_BYTES
    }

    /// Counts bytes against the limit until the result is dropped.
    pub(crate) fn charge(&mut self, bytes: usize) -> Result<Option<Arc<Charge>>> {
        self.fetched += bytes;
        if !self.is_charging() {
            return Ok(None);
        }
        let charge = Charge { bytes, used: self.used.clone() };
        if self.used.fetch_add(bytes, Ordering::Relaxed) + bytes > self.bytes_max {
            let message = format!("out of memory: the command reads more than the limit of {} bytes", self.bytes_max);
            return Err(Error::Sql { state: "53200".to_owned(), message });
        }
        Ok(Some(Arc::new(charge)))
    }

    /// Returns the bytes of some members, which count against the limit until their last slice is dropped.
    pub(crate) fn hold(&mut self, bytes: Bytes, members: usize) -> Result<Bytes> {
        Ok(match self.charge(bytes.len() + members * MEMBER_OVERHEAD_BYTES)? {
            None => bytes,
            charge => Charged::wrap(bytes, charge),
        })
    }
}

pub(crate) struct Charge {
    bytes: usize,
    used: Arc<AtomicUsize>,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

pub(crate) struct Charged<T> {
    bytes: T,
    _charge: Option<Arc<Charge>>,
}

impl<T: AsRef<[u8]> + Send + 'static> Charged<T> {
    pub(crate) fn wrap(bytes: T, charge: Option<Arc<Charge>>) -> Bytes {
        Bytes::from_owner(Self { bytes, _charge: charge })
    }
}

impl<T: AsRef<[u8]>> AsRef<[u8]> for Charged<T> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}
