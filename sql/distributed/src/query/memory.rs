//! The memtx memory of the other replica sets, by which the catalog leader decides to move their tables to vinyl.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_types::SqlError;
use futures::future::join_all;

use super::{counters, sizes};
use crate::participant::connection::RemoteSession;
use crate::transaction::recovery;

/// A replica set that takes longer is skipped, because the leader also watches its own memory.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// One session for each replica set.
#[derive(Default)]
pub struct MemoryWatch(BTreeMap<Arc<str>, RemoteSession>);

impl MemoryWatch {
    /// Returns the replica set whose memtx is the fullest, with the bytes in use and the limit.
    pub async fn fullest(&mut self, core: &Core) -> Option<(Arc<str>, (u64, u64))> {
        let (tiers, mut sessions) = (core.remote_tiers(), std::mem::take(&mut self.0));
        let requests = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| {
            let request = ask(core, name, sessions.remove(name));
            async move { Some((name.clone(), core.timeout(RESPONSE_TIMEOUT, request).await.ok()??)) }
        });
        let mut all = Vec::new();
        for (name, (session, memory)) in join_all(requests).await.into_iter().flatten() {
            self.0.insert(name.clone(), session);
            all.push((name, memory));
        }
        all.into_iter().max_by_key(|(_, (used, limit))| used * 1000 / limit)
    }
}

impl std::fmt::Debug for MemoryWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

async fn ask(core: &Core, replica_set: &str, session: Option<RemoteSession>) -> Option<(RemoteSession, (u64, u64))> {
    let mut session = match session {
        Some(session) => session,
        None => Box::pin(recovery::open_admin_session(core, replica_set, &core.config.database)).await.ok()?,
    };
    let rows = session.command("SELECT used_bytes, limit_bytes FROM pg_catalog.cairn_memtx").await.ok()?;
    let [Some(used), Some(limit)] = rows.first()?.as_slice() else { return None };
    Some((session, (used.parse().ok()?, limit.parse().ok().filter(|limit| *limit > 0)?)))
}

/// Refreshes the sizes and the counters of the remote tables of the backend's database.
pub async fn refresh_usage(backend: &mut Backend) -> Result<(), SqlError> {
    let deadline = Some(backend.core.instant() + 5 * RESPONSE_TIMEOUT);
    Box::pin(sizes::refresh_remote_sizes(backend, deadline)).await?;
    Box::pin(counters::refresh_remote_counts(backend, deadline)).await
}
