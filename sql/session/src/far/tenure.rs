//! A server that loses its power closes no connection, and its branches would keep their locks for ever. So each branch holds an advisory
//! lock that names its database and the core that it works for, and whoever speaks for the database next ends those of all others.

use cairn_sql_types::SqlError;

use super::branch::Branch;
use crate::core::Core;

impl Core {
    /// The two keys of that lock.
    async fn tenure(&self) -> Result<(u32, u32), SqlError> {
        let database = crc32c::crc32c(self.name_for_others().await?.as_bytes());
        let core = *self.undertakings.tenure.get_or_init(|| self.next_random() as u32);
        Ok((database >> 1, core >> 1))
    }

    /// A new branch shows whose it is. Those of a copy only read, and stay when the leader changes.
    pub(super) async fn mark_as_own(&self, branch: &mut Branch) -> Result<(), SqlError> {
        if !self.is_copy {
            let (database, core) = self.tenure().await?;
            branch.command(&format!("SELECT pg_advisory_lock_shared({database}, {core})")).await?;
        }
        Ok(())
    }

    /// Ends the branches that earlier servers of this database have left on a cluster.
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
