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
use cairn_sql_exec::core::backup::LocalSnapshots;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::{control, locks};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{ExportedSnapshot, Persisted};

use crate::participant::pool::{self, unreachable_error};
use crate::schema::rebalancer;
use crate::transaction::snapshot;

/// Makes a replica set export a snapshot, whose name identifies its newest commit.
const EXPORT_SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_export_snapshot(); COMMIT";

/// Like [`EXPORT_SNAPSHOT`], but the transaction stays open, so that the snapshot can be imported.
const HOLD_SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_export_snapshot()";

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

    /// Takes snapshots of all rows on this server, and blocks DDL until the session is dropped. Returns `None` if other
    /// servers store rows too.
    pub async fn hold_local_snapshots(&mut self) -> Result<Option<LocalSnapshots>, SqlError> {
        let backend = &mut self.0;
        loop {
            backend.record_statement_time();
            backend.ensure_transaction(None)?;
            backend.begin_statement()?;
            match take_local_snapshots(backend).await.map_err(SqlError::from) {
                // The session's lock timeout is short, so that DDL does not queue behind it.
                Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => {
                    control::abort_transaction(backend, &mut NullClient);
                }
                taken => return taken,
            }
        }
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

async fn take_local_snapshots(backend: &mut Backend) -> Result<Option<LocalSnapshots>, Failure> {
    let core = backend.core.clone();
    locks::lock_catalog(backend, None).await?;
    if core.sets_with_rows().iter().any(|set| !core.services.has_shard(set)) {
        return Ok(None);
    }
    let tiers = core.remote_tiers();
    let sets = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name);
    let shards: Vec<Arc<str>> = sets.filter(|set| core.services.has_shard(set)).cloned().collect();
    for shard in &shards {
        pool::with_participant(backend, shard, true, None, async |_, _| Ok(())).await?;
    }
    let names = match shards.is_empty() {
        true => Vec::new(),
        false => {
            snapshot::snapshot_with_commits_paused(backend, &shards, HOLD_SNAPSHOT, None, |part| part.begin()).await?
        }
    };
    let (primary, shards) = exported_snapshots(backend, &shards, &names)?;
    core.wait_until_durable(primary.newest().index).await?;
    Ok(Some(LocalSnapshots { primary, shards }))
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
    let (own, others) = exported_snapshots(backend, &replica_sets, &names)?;
    let others = others.into_iter().map(|(replica_set, snapshot)| (replica_set, snapshot.newest())).collect();
    Ok(Some(BackupPoint { home: own.newest(), others }))
}

/// The snapshots of other replica sets, by name.
type RemoteSnapshots = Vec<(Arc<str>, ExportedSnapshot)>;

/// Returns the coordinator's snapshot, and parses the `names` of those that `replica_sets` have exported.
fn exported_snapshots(
    backend: &Backend,
    replica_sets: &[Arc<str>],
    names: &[(Arc<str>, String)],
) -> Result<(ExportedSnapshot, RemoteSnapshots), SqlError> {
    if names.len() < replica_sets.len() {
        return Err(SqlError::new(
            SqlState::CONNECTION_EXCEPTION,
            "could not take a backup point: a replica set has disconnected",
        ));
    }
    let own = backend.state.active_ref().and_then(|active| active.txn.exported());
    let own = own.ok_or_else(|| SqlError::internal("statement has no snapshot"))?;
    let place = |(replica_set, name): &(Arc<str>, String)| {
        // A replica set that has tiers of its own appends further parts to the name.
        let own = name.match_indices('-').nth(2).map_or(&**name, |(end, _)| &name[..end]);
        let snapshot: Result<ExportedSnapshot, ()> = own.parse();
        let snapshot = snapshot.map_err(|()| SqlError::internal("a replica set has sent an invalid snapshot name"))?;
        Ok((replica_set.clone(), snapshot))
    };
    Ok((own, names.iter().map(place).collect::<Result<_, SqlError>>()?))
}
