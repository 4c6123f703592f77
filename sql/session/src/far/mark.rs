//! Consistent backup points: one log position per replica set, which together form a consistent snapshot. A cluster
//! backup copies each replica set up to its position.
//!
//! The point is taken like a distributed read snapshot. DDL is blocked meanwhile, because replica sets apply DDL before
//! the coordinator's catalog commits it. Transactions in flight at that point are resolved in the restored cluster;
//! [`cairn_sql_catalog::copied`] explains how.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::Fate;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{ExportedSnapshot, Persisted};

use super::join::unreachable;
use crate::core::Core;
use crate::failure::Failure;
use crate::own_statement::Nobody;
use crate::session::Session;

/// Makes a replica set export a snapshot, whose name identifies its newest commit.
const ASK: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT pg_export_snapshot(); COMMIT";

/// A replica set that does not respond within this time counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(5);

/// A consistent backup point: the newest commit of each replica set at one instant. A position on a remote replica set
/// may not be durable yet. If its leader fails, a different commit can take that position.
#[derive(Clone, Debug)]
pub struct Mark {
    /// The position of the primary replica set.
    pub home: Persisted,
    /// The positions of the other replica sets that store rows, by name.
    pub others: Vec<(Arc<str>, Persisted)>,
}

/// An internal session that takes consistent backup points.
pub struct Marker(Session);

impl std::fmt::Debug for Marker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Marker").finish_non_exhaustive()
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Marker {
    /// Opens the session.
    pub fn new(core: &Rc<Core>) -> Result<Self, SqlError> {
        core.session_of_its_own("cairn copies all clusters", &core.config.database).map(Self)
    }

    /// Takes a backup point. Returns `None` if concurrent DDL prevented it, in which case the caller should retry.
    pub async fn mark(&mut self) -> Result<Option<Mark>, SqlError> {
        let session = &mut self.0;
        if !session.core.has_far_tiers() {
            return Ok(Some(Mark { home: session.core.with_shard(|shard| shard.durable_point()), others: Vec::new() }));
        }
        session.note_time();
        session.ensure_transaction(None)?;
        let marked = match session.begin_statement() {
            Ok(()) => session.mark().await,
            Err(error) => Err(error.into()),
        };
        session.abort(&mut Nobody);
        let mark = match marked.map_err(SqlError::from) {
            Err(error) => {
                let meets_others = [SqlState::LOCK_NOT_AVAILABLE, SqlState::SERIALIZATION_FAILURE];
                return if meets_others.contains(&error.fields().state) { Ok(None) } else { Err(error) };
            }
            Ok(None) => return Ok(None),
            Ok(Some(mark)) => mark,
        };
        match session.core.waits.durable(mark.home.index).await {
            Fate::Happened => Ok(Some(mark)),
            _ => Err(SqlError::new(
                SqlState::CONNECTION_EXCEPTION,
                "could not take a backup point: the primary replica set has lost its leader",
            )),
        }
    }
}

impl Session {
    async fn mark(&mut self) -> Result<Option<Mark>, Failure> {
        let (core, clusters) = (self.core.clone(), self.core.clusters_with_rows());
        for cluster in &clusters {
            let there = core.within(PATIENCE, self.with_branch(cluster, true, None, async |_, _| Ok(()))).await;
            there.map_err(|_| unreachable(cluster, "the request timed out"))??;
        }
        // Lock the catalog only now, so that waiting for a replica set does not block DDL.
        self.lock_catalog(None).await?;
        if clusters != self.core.clusters_with_rows() {
            return Ok(None);
        }
        let deadline = Some(core.moment() + PATIENCE);
        let names = self.at_one_moment(&clusters, ASK, deadline, |_| ()).await?;
        if names.len() < clusters.len() {
            return Err(SqlError::new(
                SqlState::CONNECTION_EXCEPTION,
                "could not take a backup point: a replica set has disconnected",
            )
            .into());
        }
        let own = self.state.active_ref().and_then(|active| active.txn.exported());
        let home = own.ok_or_else(|| SqlError::internal("statement has no snapshot"))?.newest();
        let place = |(cluster, name): &(Arc<str>, String)| {
            // A replica set that has tiers of its own appends further parts to the name.
            let own = name.match_indices('-').nth(2).map_or(&**name, |(end, _)| &name[..end]);
            let snapshot: Result<ExportedSnapshot, ()> = own.parse();
            let snapshot =
                snapshot.map_err(|()| SqlError::internal("a replica set has sent an invalid snapshot name"))?;
            Ok((cluster.clone(), snapshot.newest()))
        };
        Ok(Some(Mark { home, others: names.iter().map(place).collect::<Result<_, SqlError>>()? }))
    }
}
