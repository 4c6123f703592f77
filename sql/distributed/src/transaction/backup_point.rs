//! Consistent backup points: one log position per replica set, which together form a consistent snapshot. A cluster
//! backup copies each replica set up to its position.
//!
//! The positions end at one snapshot timestamp. DDL is blocked meanwhile, because replica sets apply DDL before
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
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::transaction::{control, locks};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{ExportedSnapshot, LogIndex, Parts, Persisted, Timestamp};
use futures::future::try_join_all;

use crate::commit::messages::CATALOG_SHARD;
use crate::participant::pool::{self, unreachable_error};
use crate::schema::rebalancer;
use crate::transaction::clock_round;
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::snapshot;
use crate::transaction::snapshot_time::{Scope, SnapshotTime};

/// A replica set that does not respond within this time counts as unreachable.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long an attempt may block DDL.
const LOCKED_TIMEOUT: Duration = Duration::from_secs(2);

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
        self.hold_local_snapshots_future().await
    }

    #[inline(never)]
    fn hold_local_snapshots_future(&mut self) -> BoxFuture<'_, Result<Option<LocalSnapshots>, SqlError>> {
        Box::pin(async move {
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
        })
    }

    /// Takes a backup point. Returns `None` if DDL or an undecided commit prevented it. The caller should retry.
    pub async fn mark(&mut self) -> Result<Option<BackupPoint>, SqlError> {
        self.mark_future().await
    }

    #[inline(never)]
    fn mark_future(&mut self) -> BoxFuture<'_, Result<Option<BackupPoint>, SqlError>> {
        Box::pin(async move {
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
        })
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
    if !shards.is_empty() {
        snapshot::hold_statement_snapshot(backend, &shards, None).await?;
    }
    let mut exported = Vec::new();
    for shard in shards {
        let export = async |_: &mut Backend, part: &mut pool::Participant| {
            Ok::<_, Failure>(part.remote.command("SELECT pg_export_snapshot()").await?)
        };
        let rows = pool::with_participant(backend, &shard, false, None, export).await?;
        let snapshot = rows.into_iter().flatten().flatten().find_map(|name| name.parse::<ExportedSnapshot>().ok());
        exported
            .push((shard, snapshot.ok_or_else(|| SqlError::internal("a shard has sent an invalid snapshot name"))?));
    }
    let primary =
        backend.with_txn(|_, txn| txn.exported()).ok_or_else(|| SqlError::internal("statement has no snapshot"))?;
    core.wait_until_durable(primary.newest().index).await?;
    Ok(Some(LocalSnapshots { primary, shards: exported }))
}

async fn collect_backup_point(backend: &mut Backend) -> Result<Option<BackupPoint>, Failure> {
    let (core, replica_sets) = (backend.core.clone(), backend.core.sets_with_rows());
    let mut sessions = Vec::new();
    for replica_set in &replica_sets {
        let session = core.timeout(TIMEOUT, clock_round::connect(&core, replica_set)).await;
        sessions.push(session.map_err(|_| unreachable_error(replica_set, "the request timed out"))??);
    }
    // Lock the catalog only now, so that waiting for a replica set does not block DDL.
    locks::lock_catalog(backend, None).await?;
    if replica_sets != backend.core.sets_with_rows() {
        return Ok(None);
    }
    let point = async {
        let time = SnapshotTime::choose(&core, &replica_sets, Scope::Backup).await?;
        // A restore could abort a transaction that is undecided everywhere, although it has been acknowledged.
        let mut shards = replica_sets.iter().map(|set| &**set).chain([CATALOG_SHARD]);
        let is_decided = shards.all(|shard| time.began_on(shard) == Some(Timestamp::ZERO));
        let home = core.with_shard(|shard| Parts::position_at(shard, time.at));
        let Some(home) = home.filter(|_| is_decided) else { return Ok(None) };
        // All leaders observe the time before any reports its position. Unlike a ceiling, this logs nothing.
        try_join_all(sessions.iter_mut().map(|session| ClockStep::Observe(time.at.0).ask::<0>(session))).await?;
        let positions =
            try_join_all(sessions.iter_mut().map(|session| ClockStep::Position(time.at.0).ask::<2>(session))).await?;
        let positions =
            positions.into_iter().map(|[at, index]| Persisted { at: Timestamp(at), index: LogIndex(index) });
        Ok::<_, SqlError>(Some(BackupPoint { home, others: replica_sets.iter().cloned().zip(positions).collect() }))
    };
    Ok(core.timeout(LOCKED_TIMEOUT, point).await.unwrap_or(Ok(None))?)
}
