//! Consistent backup points: one log position per replica set, which together form a consistent snapshot. A cluster
//! backup copies each replica set up to its position.
//!
//! The point is taken like a distributed read snapshot. DDL is blocked meanwhile, because replica sets apply DDL before
//! the coordinator's catalog commits it. Transactions in flight at that point are resolved in the restored cluster;
//! [`cairn_sql_catalog::restore`] explains how.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::CommitOutcome;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::{control, locks};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{ExportedSnapshot, Persisted};

use crate::participant::pool::{self, unreachable_error};
use crate::schema::rebalancer;
use crate::transaction::snapshot;

/// Makes a replica set export a snapshot, whose name identifies its newest commit.
const EXPORT_SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_export_snapshot(); COMMIT";

/// A replica set that does not respond within this time counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A consistent backup point: the newest commit of each replica set at one instant. A position on a remote replica set
/// may not be durable yet. If its leader fails, a different commit can take that position.
#[derive(Clone, Debug)]
pub struct BackupPoint {
    /// The position of the primary replica set.
    pub home: Persisted,
    /// The positions of the other replica sets that store rows, by name.
    pub others: Vec<(Arc<str>, Persisted)>,
}

/// An internal session that takes consistent backup points.
pub struct BackupPointSession(Backend);

impl std::fmt::Debug for BackupPointSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupPointSession").finish_non_exhaustive()
    }
}

impl Drop for BackupPointSession {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl BackupPointSession {
    /// Opens the session.
    pub fn new(core: &Rc<Core>) -> Result<Self, SqlError> {
        rebalancer::open_internal_session(core, "cairn copies all clusters", &core.config.database).map(Self)
    }

    /// Takes a backup point. Returns `None` if concurrent DDL prevented it, in which case the caller should retry.
    pub async fn mark(&mut self) -> Result<Option<BackupPoint>, SqlError> {
        let backend = &mut self.0;
        if !backend.core.has_remote_tiers() {
            return Ok(Some(BackupPoint {
                home: backend.core.with_shard(|shard| shard.durable_point()),
                others: Vec::new(),
            }));
        }
        backend.record_statement_time();
        backend.ensure_transaction(None)?;
        let marked = match backend.begin_statement() {
            Ok(()) => collect_backup_point(backend).await,
            Err(error) => Err(error.into()),
        };
        control::abort_transaction(backend, &mut NullClient);
        let mark = match marked.map_err(SqlError::from) {
            Err(error) => {
                let is_conflict = [SqlState::LOCK_NOT_AVAILABLE, SqlState::SERIALIZATION_FAILURE];
                return if is_conflict.contains(&error.fields().state) { Ok(None) } else { Err(error) };
            }
            Ok(None) => return Ok(None),
            Ok(Some(mark)) => mark,
        };
        match backend.core.waits.durable(mark.home.index).await {
            CommitOutcome::Happened => Ok(Some(mark)),
            _ => Err(SqlError::new(
                SqlState::CONNECTION_EXCEPTION,
                "could not take a backup point: the primary replica set has lost its leader",
            )),
        }
    }
}

async fn collect_backup_point(backend: &mut Backend) -> Result<Option<BackupPoint>, Failure> {
    let (core, replica_sets) = (backend.core.clone(), backend.core.sets_with_rows());
    for replica_set in &replica_sets {
        let there =
            core.timeout(TIMEOUT, pool::with_participant(backend, replica_set, true, None, async |_, _| Ok(()))).await;
        there.map_err(|_| unreachable_error(replica_set, "the request timed out"))??;
    }
    // Lock the catalog only now, so that waiting for a replica set does not block DDL.
    locks::lock_catalog(backend, None).await?;
    if replica_sets != backend.core.sets_with_rows() {
        return Ok(None);
    }
    let deadline = Some(core.instant() + TIMEOUT);
    let names =
        snapshot::snapshot_with_commits_paused(backend, &replica_sets, EXPORT_SNAPSHOT, deadline, |_| ()).await?;
    if names.len() < replica_sets.len() {
        return Err(SqlError::new(
            SqlState::CONNECTION_EXCEPTION,
            "could not take a backup point: a replica set has disconnected",
        )
        .into());
    }
    let own = backend.state.active_ref().and_then(|active| active.txn.exported());
    let home = own.ok_or_else(|| SqlError::internal("statement has no snapshot"))?.newest();
    let place = |(replica_set, name): &(Arc<str>, String)| {
        // A replica set that has tiers of its own appends further parts to the name.
        let own = name.match_indices('-').nth(2).map_or(&**name, |(end, _)| &name[..end]);
        let snapshot: Result<ExportedSnapshot, ()> = own.parse();
        let snapshot = snapshot.map_err(|()| SqlError::internal("a replica set has sent an invalid snapshot name"))?;
        Ok((replica_set.clone(), snapshot.newest()))
    };
    Ok(Some(BackupPoint { home, others: names.iter().map(place).collect::<Result<_, SqlError>>()? }))
}
