//! Coordinator fencing. A coordinator that loses power closes no connections, so its remote sessions would hold their
//! locks forever.
//!
//! Each remote session therefore holds an advisory lock that identifies its cluster and its coordinator. A new
//! coordinator terminates the sessions of all its predecessors.

use cairn_sql_types::SqlError;

use super::branch::Branch;
use crate::core::Core;

impl Core {
    /// Returns the two keys of the advisory lock: a hash of the cluster id, and this coordinator's random number.
    async fn tenure(&self) -> Result<(u32, u32), SqlError> {
        let database = crc32c::crc32c(self.name_for_others().await?.as_bytes());
        let core = *self.undertakings.tenure.get_or_init(|| self.next_random() as u32);
        Ok((database >> 1, core >> 1))
    }

    /// Makes a new remote session take the advisory lock. A follower's sessions do not, because they only read and
    /// survive a leader change.
    pub(super) async fn mark_as_own(&self, branch: &mut Branch) -> Result<(), SqlError> {
        if !self.is_copy {
            let (database, core) = self.tenure().await?;
            branch.command(&format!("SELECT pg_advisory_lock_shared({database}, {core})")).await?;
        }
        Ok(())
    }

    /// Terminates the remote sessions that earlier coordinators have left on a replica set.
    pub(super) async fn end_old_branches(&self, cluster: &mut Branch) -> Result<(), SqlError> {
        let (database, core) = self.tenure().await?;
        let old = format!("locktype = 'advisory' AND classid = {database} AND objid <> {core} AND objsubid = 2");
        for process in cluster.command(&format!("SELECT pid FROM pg_locks WHERE {old}")).await?.concat() {
            if let Some(process) = process.and_then(|process| process.parse::<i32>().ok()) {
                cluster.command(&format!("SELECT pg_terminate_backend({process})")).await?;
            }
        }
        Ok(())
    }
}
