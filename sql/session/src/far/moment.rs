//! Distributed snapshots. A read of several replica sets sees one consistent state of all of them.
//!
//! ```text
//!   reader                                            other sessions
//!   ---- takes a snapshot on the coordinator          delay commit decisions and one-phase commits
//!   ---- takes one on each replica set, in parallel   until the reader has its responses
//! ```
//!
//! The snapshot therefore includes, on every replica set, each commit that was acknowledged before it, and no later
//! one. The fast-path gate is closed meanwhile. Read-write SERIALIZABLE transactions do not need this, because
//! validation at commit detects inconsistent reads.
//!
//! REPEATABLE READ transactions and read-only SERIALIZABLE ones take all snapshots at their first statement. Under READ
//! COMMITTED each statement takes its own, and the participants hold it for the remote queries of that statement.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::fault;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Timestamp};
use futures::future::join_all;
use tokio::sync::RwLockReadGuard;

use super::join::Joined;
use super::lock_waits::remote_waits;
use super::news::Rows;
use super::placement::DistributedSnapshot;
use crate::core::Core;
use crate::failure::{Failure, try_again, txn_error};
use crate::prepared::Prepared;
use crate::session::Session;

/// The setting that makes a participant reuse its last snapshot for later statements.
pub(crate) const NAME: &str = "cairn.moment";
/// How long a reader may delay commits while it waits for pending commit notifications. After this time it lets them
/// proceed and tries again.
const NEWS: Duration = Duration::from_millis(100);
/// A replica set that does not respond within this time counts as unreachable.
const ANSWER: Duration = Duration::from_secs(1);

impl Core {
    /// Waits, before a commit takes effect on other replica sets, until no distributed snapshot is being taken.
    pub(super) async fn between_moments(self: &Rc<Self>) {
        if !fault!(TwoMoments) {
            drop(self.undertakings.moments.write().await);
        }
        // Later reads must see at least the local commits that those snapshots saw.
        self.read_at_home_until(self.undertakings.seen.get());
    }
}

/// A shared reference to a transaction's distributed snapshot.
pub(crate) type Names = Rc<DistributedSnapshot>;

/// The open snapshots, by the process id of the session that uses them. Other sessions import them from this map.
pub(crate) type Shared = Rc<RefCell<BTreeMap<i32, Names>>>;

/// A session's entry in [`Shared`], which is removed on drop.
pub(super) struct Shares {
    shared: Shared,
    process: i32,
    pub(super) snapshot: Names,
}

impl Drop for Shares {
    fn drop(&mut self) {
        self.shared.borrow_mut().remove(&self.process);
    }
}

/// Returns the 40001 error for a statement whose snapshot does not match the current placement of its rows.
pub(crate) fn has_moved(prepared: &Prepared) -> SqlError {
    let message = format!("rows moved to another replica set while the transaction ran: {}", prepared.text);
    try_again(message)
}

impl Session {
    /// Returns whether the current transaction relies on one distributed snapshot instead of validation at commit.
    fn lasts(&self) -> bool {
        match self.state.active_ref().map(|active| active.isolation) {
            Some(IsolationLevel::Serializable) => self.only_reads(),
            Some(IsolationLevel::RepeatableRead) => true,
            Some(IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted) | None => false,
        }
    }

    /// Sets up the snapshot of a statement that has locked its tables and is about to read. `alone` means that no other
    /// statement follows in the same implicit transaction.
    pub(crate) async fn begin_to_look(
        &mut self,
        prepared: &Prepared,
        alone: bool,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if !self.core.has_far_tiers() {
            return Ok(());
        }
        let others_follow = !alone || self.in_block() || prepared.calls_procedures() || self.calls_triggers(prepared);
        if others_follow || self.reaches_out(prepared) {
            Box::pin(self.open_moment(deadline)).await?;
        }
        self.look_where_rows_are(prepared)?;
        if prepared.bound.as_ref().is_some_and(|bound| bound.flags.waits) {
            let waits = Box::pin(remote_waits(&self.core, self.process));
            self.asked.remote_waits = self.interruptible(deadline, waits).await?;
        }
        Ok(())
    }

    /// Advances a snapshot that predates the last move of the statement's rows, because the catalog has only their
    /// current placement. Fails with 40001 if the snapshot cannot advance.
    fn look_where_rows_are(&mut self, prepared: &Prepared) -> Result<(), SqlError> {
        let begins = !self.in_block() && !self.far.opened;
        if !self.has_old_places(prepared) {
            return Ok(());
        }
        let (core, lasts) = (self.core.clone(), self.lasts());
        if let Some(active) = self.state.active().filter(|_| begins || !lasts) {
            core.with_shard(|shard| shard.see_newest(&mut active.txn));
        }
        if self.has_old_places(prepared) { Err(has_moved(prepared)) } else { Ok(()) }
    }

    /// Returns whether rows of a statement's tables have moved since the transaction's snapshot. For a transaction that
    /// validates its reads, only existing participants count, because new ones take newer snapshots.
    fn has_old_places(&self, prepared: &Prepared) -> bool {
        let Some(active) = self.state.active_ref() else { return false };
        let is_proven = active.isolation == IsolationLevel::Serializable && !self.lasts();
        let is_old = |table: &Table| match is_proven && !table.clusters.is_empty() {
            true => self.far.began_before(table.rewritten_at, &table.clusters),
            false => active.txn.snapshot() < table.rewritten_at,
        };
        let catalog = self.catalog();
        let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        !fault!(LookAtOldPlaces) && tables.any(|table| table.rewritten_at != Timestamp::MAX && is_old(table))
    }

    /// Takes the distributed snapshot of a transaction that needs one. Must be called when the first statement has
    /// begun. A later call gets no snapshot, unless the coordinator has committed nothing in between.
    pub(crate) async fn open_moment(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        let Some(active) = self.state.active_ref().filter(|_| self.core.has_far_tiers()) else { return Ok(()) };
        self.far.began_writable |= active.access == Access::ReadWrite;
        if self.far.opened || !self.lasts() {
            return Ok(());
        }
        (self.far.opened, self.far.shares) = (true, None);
        let mut tried = BTreeSet::new();
        let mut reached = self.connect_to_sets(&mut tried, deadline).await?;
        if reached.is_empty() {
            // Register the snapshot anyway: the rebalancer may still create replicas of global tables.
            if self.in_block() && self.only_reads() {
                self.register_snapshot();
            }
            return Ok(());
        }
        let done = self.open_on(&mut tried, &mut reached, deadline).await;
        if let Some(active) = self.state.active() {
            // Pin the local snapshot, so that a lock wait cannot advance it past the remote ones.
            self.core.with_shard(|shard| shard.begin_part(&mut active.txn)).map_err(txn_error)?;
            active.txn.keep_snapshot();
        }
        done
    }

    /// Returns the replica sets that store tables of this database.
    fn sets_in_use(&self) -> BTreeSet<Arc<str>> {
        self.catalog().tables().flat_map(|table| table.clusters.clone()).collect()
    }

    /// Connects to the replica sets in use that were not `tried` yet. Returns those that responded.
    async fn connect_to_sets(
        &mut self,
        tried: &mut BTreeSet<Arc<str>>,
        deadline: Option<Instant>,
    ) -> Result<Vec<Arc<str>>, Failure> {
        let clusters = &self.sets_in_use() - &*tried;
        tried.extend(clusters.iter().cloned());
        let about = self.far.about.replace((Rows::default(), false));
        let (core, mut reached) = (self.core.clone(), Vec::new());
        for cluster in clusters {
            match core.within(ANSWER, self.with_branch(&cluster, true, deadline, async |_, _| Ok(()))).await {
                Ok(Ok(())) => reached.push(cluster),
                // An unreachable replica set causes an error only when a statement needs it.
                Err(_) => {}
                Ok(Err(Failure::Sql(error)))
                    if matches!(error.state(), SqlState::CONNECTION_EXCEPTION | SqlState::SERIALIZATION_FAILURE) => {}
                Ok(Err(failure)) => return Err(failure),
            }
        }
        self.far.about = about;
        Ok(reached)
    }

    /// Registers the transaction's snapshot: the imported one, or a new one with the current placement of rows.
    fn register_snapshot(&mut self) -> Names {
        let imported = self.far.imports.take();
        let snapshot =
            imported.unwrap_or_else(|| Rc::new(DistributedSnapshot::new(self.database.oid, self.database.catalog())));
        snapshot.has_reader.set(snapshot.has_reader.get() || self.only_reads());
        let (shared, process) = (self.core.undertakings.shared.clone(), self.process);
        shared.borrow_mut().insert(process, snapshot.clone());
        self.far.shares = Some(Shares { shared, process, snapshot: snapshot.clone() });
        snapshot
    }

    /// Takes a new snapshot on all reachable replica sets that store tables at that instant.
    async fn take_snapshot(
        &mut self,
        tried: &mut BTreeSet<Arc<str>>,
        reached: &mut Vec<Arc<str>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let (core, database) = (self.core.clone(), self.database.oid);
        let gate = self.only_reads().then_some(&core.undertakings.rebalancer.gate);
        let paused = loop {
            let paused = self.pause_commits(&core, reached, deadline).await?;
            // The rebalancer may have added or removed a replica set while this session waited.
            let in_use = self.sets_in_use();
            reached.retain(|set| in_use.contains(set));
            tried.retain(|set| in_use.contains(set));
            if *tried == in_use && gate.is_none_or(|gate| gate.is_open(database)) {
                break paused;
            }
            drop(paused);
            if let Some(gate) = gate {
                self.interruptible(deadline, gate.until_open(database)).await?;
            }
            reached.extend(self.connect_to_sets(tried, deadline).await?);
        };
        let begin = self.words_to_begin(None)? + "; SELECT pg_export_snapshot()";
        let snapshot = self.register_snapshot();
        let names = self.while_paused(paused, reached, &begin, deadline, |part| part.begin()).await?;
        snapshot.names.replace(names);
        Ok(())
    }

    async fn open_on(
        &mut self,
        tried: &mut BTreeSet<Arc<str>>,
        reached: &mut Vec<Arc<str>>,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        match self.far.imports {
            None => self.take_snapshot(tried, reached, deadline).await?,
            Some(_) => {
                let names = self.register_snapshot().names.borrow().clone();
                self.see_others_moment(&names, reached, deadline).await?;
            }
        }
        Ok(())
    }

    /// Imports the snapshots that another transaction has exported on these replica sets.
    async fn see_others_moment(
        &mut self,
        names: &[(Arc<str>, String)],
        clusters: &[Arc<str>],
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        let mut parts = self.far.take_out(clusters);
        let mut done = Ok(());
        for part in &mut parts {
            if let Some((_, name)) = names.iter().find(|(cluster, _)| *cluster == part.tier) {
                let begin = self.words_to_begin(Some(name))?;
                let said = self.interruptible(deadline, part.branch.command(&begin)).await;
                done = done.and(said.and_then(|said| said.map(drop)));
                part.begin();
            }
        }
        parts.into_iter().for_each(|part| self.far.put_back(part));
        done
    }

    /// Gives the running READ COMMITTED statement a consistent snapshot of these replica sets and of the coordinator.
    pub(super) async fn see_one_moment(
        &mut self,
        clusters: &[Arc<str>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        if !self.sees_each_commit() {
            return Ok(());
        }
        for cluster in clusters {
            match self.words_to_keep_spaces(cluster) {
                Some(words) => self.command_in(cluster, &words, deadline).await?,
                None => self.with_branch(cluster, false, deadline, async |_, _| Ok(())).await?,
            }
        }
        self.far.holds = true;
        // The first command releases the previous snapshot. The second takes a new one and holds it.
        let hold = format!("SELECT set_config('{NAME}', '', true); SELECT set_config('{NAME}', 'held', true)");
        self.at_one_moment(clusters, &hold, deadline, |part| part.holds = true).await.map(drop)
    }

    /// Runs a command that takes a snapshot on each of these replica sets, while commits are paused. Returns the first
    /// value of each one's last result row.
    pub(super) async fn at_one_moment(
        &mut self,
        clusters: &[Arc<str>],
        command: &str,
        deadline: Option<Instant>,
        opened: impl Fn(&mut Joined),
    ) -> Result<Vec<(Arc<str>, String)>, Failure> {
        let core = self.core.clone();
        let paused = self.pause_commits(&core, clusters, deadline).await?;
        self.while_paused(paused, clusters, command, deadline, opened).await
    }

    /// Waits until these replica sets have received all commit decisions. The guard delays new decisions.
    async fn pause_commits<'c>(
        &self,
        core: &'c Rc<Core>,
        clusters: &[Arc<str>],
        deadline: Option<Instant>,
    ) -> Result<RwLockReadGuard<'c, ()>, SqlError> {
        let rows = self.far.about.as_ref().map_or_else(Rows::any, |(rows, _)| rows.clone());
        let hear = async || {
            for cluster in clusters {
                core.until_heard(cluster, &rows).await?;
            }
            Ok::<_, SqlError>(())
        };
        loop {
            self.interruptible(deadline, hear()).await??;
            let others_wait = self.interruptible(deadline, core.undertakings.moments.read()).await?;
            // Also wait for the decisions that were made before the lock was acquired.
            if let Ok(heard) = self.interruptible(deadline, core.within(NEWS, hear())).await? {
                heard?;
                return Ok(others_wait);
            }
        }
    }

    /// Takes the snapshots for [`Self::at_one_moment`], and then releases the guard that pauses commits.
    async fn while_paused(
        &mut self,
        others_wait: RwLockReadGuard<'_, ()>,
        clusters: &[Arc<str>],
        command: &str,
        deadline: Option<Instant>,
        opened: impl Fn(&mut Joined),
    ) -> Result<Vec<(Arc<str>, String)>, Failure> {
        let core = self.core.clone();
        core.clearance().withdraw();
        let lasts = self.lasts();
        if let Some(active) = self.state.active() {
            let (at, index) = core.with_shard(|shard| {
                shard.see_newest(&mut active.txn);
                (shard.newest(), shard.newest_index())
            });
            if lasts && active.txn.snapshot() < at {
                // The transaction is already bound to an older local snapshot.
                return Ok(Vec::new());
            }
            core.undertakings.seen.set(index);
        }
        let mut parts = self.far.take_out(clusters);
        let say = join_all(parts.iter_mut().map(async |part| {
            let rows = part.branch.command(command).await?;
            let word = rows.into_iter().next_back().and_then(|row| row.into_iter().next().flatten());
            Ok::<_, SqlError>((part.tier.clone(), word.unwrap_or_default()))
        }));
        let said = self.interruptible(deadline, core.within(ANSWER, say)).await;
        drop(others_wait);
        for mut part in parts {
            opened(&mut part);
            self.far.put_back(part);
        }
        let silent = |_| try_again(format!("timed out taking a snapshot on replica sets {}", clusters.join(", ")));
        Ok(said?.map_err(silent)?.into_iter().collect::<Result<_, _>>()?)
    }
}
