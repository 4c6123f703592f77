//! Parallel two-phase commit of a distributed transaction.
//!
//! ```text
//!   coordinator     prepare ====+            decide ====+
//!   participant 1   prepare ====+            .          +--- COMMIT PREPARED ---> decision record deleted
//!   participant 2   prepare ====+            .          |
//!                               reply to the client     ==== waits for the WAL
//! ```
//!
//! The transaction has committed if and only if the prepare records of the coordinator and of all participants are
//! durable. They are written in parallel, so the client waits for one WAL write. The in-doubt resolver determines the
//! outcome after a crash.
//!
//! If the coordinator's own part cannot be prepared (notifications, temporary tables), it commits after all
//! participants have prepared, and that commit is the decision.

use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{Fate, LogIndex, fault};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Oid, decided};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Decision, LockMode};
use futures::future::join_all;

use super::join::Joined;
use super::news::Rows;
use super::settle::Undertaking;
use crate::client::Client;
use crate::core::Core;
use crate::failure::{Failure, catalog_error, try_again};
use crate::session::Session;
use crate::two_phase::Promise;

/// Timeout for a participant to acknowledge a decision. After it, the resolver delivers the decision.
const PATIENCE: Duration = Duration::from_secs(10);
/// Timeout for learning the outcome of an interrupted commit.
const GRACE: Duration = Duration::from_secs(2);

/// The setting by which the coordinator marks a participant's `LOCK TABLE` as preceding work on all rows, for which an
/// older snapshot is insufficient. It has no `cairn.` prefix, because older releases reject unknown settings with that
/// prefix.
pub(crate) const ALL_ROWS: &str = "cairn_branch.all_rows";

impl Session {
    /// Commits a transaction that has participants.
    pub(crate) async fn commit_over_tiers(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        if self.far.lost {
            self.abort(client);
            let message = "could not commit distributed transaction";
            return Err(try_again(message).detail("The connection to a participant was lost."));
        }
        let (parts, others) = std::mem::take(&mut self.far.joined).into_iter().partition(|joined| joined.takes_part);
        self.far.joined = others;
        let done = self.commit_parts(parts, client).await;
        if done.is_err() {
            // Abort whatever has not committed.
            self.abort(client);
        }
        done
    }

    async fn commit_parts(&mut self, mut parts: Vec<Joined>, client: &mut impl Client) -> Result<(), SqlError> {
        let promises = self.check_preparable(true).is_ok();
        let changed = std::mem::take(&mut self.far.changed);
        let deadline = self.deadline();
        let (only_reads, checks_reads) = (self.only_reads(), self.checks_reads());
        if only_reads || !checks_reads {
            // Commit the participants that have only read: the outcome does not depend on them.
            let mut asked: Vec<Joined> = parts.extract_if(.., |part| !part.works).collect();
            self.order_all(&mut asked, "COMMIT", deadline).await?;
            asked.iter_mut().for_each(|part| part.takes_part = false);
            self.far.joined.extend(asked);
        }
        if parts.is_empty() || only_reads || (parts.len() == 1 && self.has_no_part_here(checks_reads)) {
            if let Some(part) = parts.first().filter(|_| !only_reads) {
                self.before_commit_on(&part.tier, deadline).await?;
            }
            for mut part in parts {
                match only_reads {
                    // The transaction has changed nothing, so a failure leaves no outcome in doubt.
                    true => self.hear_of(&[part.whereabouts()], deadline, part.branch.commit()).await??,
                    false => self.commit_on(&mut part, deadline).await?,
                }
                part.takes_part = false;
                self.far.put_back(part);
            }
            return self.commit_here(client).await;
        }
        let core = self.core.clone();
        let undertaking = core.undertake().await?;
        if promises {
            return self.commit_by_promises(parts, undertaking, changed, client).await;
        }
        let name = undertaking.name.clone();
        // Run deferred checks now. Waiting for a lock later could deadlock with a transaction that waits for this one's
        // commit notification.
        self.settle_deferred().await?;
        let prepare = format!("PREPARE TRANSACTION '{name}'");
        if let Err(error) = self.order_all(&mut parts, &prepare, deadline).await {
            core.take_back(&mut parts, &name).await;
            return Err(error);
        }
        let Some(active) = self.state.active() else { return Err(SqlError::internal("no transaction to commit")) };
        let clusters = names(&parts);
        core.with_shard(|shard| decided::note(shard, &mut active.txn, &name, &clusters)).map_err(catalog_error)?;
        core.between_moments().await;
        // Queue the notifications first: a reader that sees the local changes must also see the remote ones.
        let before = core.undertakings.news.owe(&parts, &name, changed);
        let committed = self.commit_here(client).await;
        match &committed {
            Ok(()) => self.pass_on(parts, undertaking, before, LogIndex::ZERO),
            Err(error) if error.fields().state != SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                core.take_back(&mut parts, &name).await;
                core.undertakings.news.forgive(&name);
            }
            Err(_) => {}
        }
        committed
    }

    /// Returns whether a single participant can commit the transaction in one phase. That commit may take effect after
    /// the session has given up or this server has crashed. It must therefore not depend on any lock on the
    /// coordinator, such as a foreign key's lock on the referenced row. Shared table locks are allowed, because DDL
    /// [also locks the table on its replica sets](Self::outlast_commits).
    fn has_no_part_here(&self, checks_reads: bool) -> bool {
        let Some(active) = self.state.active_ref() else { return false };
        let has_reads = active.txn.has_reads() || (checks_reads && !active.read_later.is_empty());
        let use_of_table = (self.database.home.objects, LockMode::KeyShare);
        !has_reads
            && !active.txn.has_writes()
            && self.transaction_locks.is_empty()
            && self.core.with_shard(|shard| shard.locks_held(&active.txn).all(|lock| lock == use_of_table))
    }

    /// Waits until a one-phase commit on a replica set may start, ordered after all earlier commits. The coordinator's
    /// WAL is not part of that commit, so everything that the transaction depends on must be durable in it first.
    pub(super) async fn before_commit_on(&self, cluster: &str, deadline: Option<Instant>) -> Result<(), SqlError> {
        let (core, read) = (&self.core, self.state.active_ref().map(|active| active.txn.newest_read()));
        let basis = core.undertakings.defined.get().max(read.unwrap_or(LogIndex::ZERO));
        if basis > core.waits.durable_now() && !fault!(RestOnUnstable) {
            core.services.kick();
            if self.interruptible(deadline, core.waits.durable(basis)).await? != Fate::Happened {
                let message = "could not commit distributed transaction";
                return Err(
                    try_again(message).detail("The transaction depends on a commit that did not become durable.")
                );
            }
        }
        let news = &core.undertakings.news;
        self.interruptible(deadline, news.until_in_turn(cluster, news.count.get())).await?;
        core.between_moments().await;
        Ok(())
    }

    /// Commits a participant in one phase. After an interruption it still waits for the response, because only the
    /// participant knows whether the cancellation arrived in time.
    pub(super) async fn commit_on(&self, part: &mut Joined, deadline: Option<Instant>) -> Result<(), SqlError> {
        let (whereabouts, stop) = (part.whereabouts(), part.branch.stopper());
        let (said, reason) = {
            let mut answer = pin!(part.branch.commit());
            match self.hear_of(&[whereabouts], deadline, &mut answer).await {
                Ok(said) => (said, None),
                Err(reason) => {
                    stop();
                    (self.core.within(GRACE, answer).await.unwrap_or_else(|_| Err(reason.clone())), Some(reason))
                }
            }
        };
        let said = said.map_err(|error| part.branch.after_commit(error));
        part.branch.at_work |= reason.is_some();
        match (said, reason) {
            (Err(error), Some(reason)) if error.state() == SqlState::QUERY_CANCELED => Err(reason),
            (said, _) => said,
        }
    }

    /// Extends the exclusive lock on these tables to their replica sets, for work that must see every row. A [one-phase
    /// commit](Self::commit_on) whose session has given up holds no lock on the coordinator, but may still be in
    /// flight.
    pub(super) async fn outlast_commits(
        &mut self,
        tables: &[Arc<Table>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.see_all_rows_there(tables, "ACCESS EXCLUSIVE", deadline).await
    }

    /// Locks tables on their replica sets in this mode, and requires the participants' snapshots to include all
    /// committed rows of those tables.
    pub(super) async fn see_all_rows_there(
        &mut self,
        tables: &[Arc<Table>],
        mode: &str,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        for (cluster, lock) in self.words_to_lock(tables) {
            self.command_in(&cluster, &words_for_all_rows(&lock, mode), deadline).await?;
        }
        Ok(())
    }

    /// Fails with 40001 if a SERIALIZABLE transaction has read rows of these tables that have changed since, as its
    /// commit would. Such a transaction has a different snapshot on each replica set, so stale rows can look like a
    /// constraint violation.
    pub(super) async fn check_reads_of(&mut self, tables: [Oid; 2], deadline: Option<Instant>) -> Result<(), Failure> {
        if !self.state.active_ref().is_some_and(|active| active.isolation == IsolationLevel::Serializable) {
            return Ok(());
        }
        let catalog = self.catalog();
        let tables: Vec<Arc<Table>> = tables.iter().filter_map(|table| catalog.table(*table).cloned()).collect();
        for (cluster, lock) in self.words_to_lock(&tables) {
            if self.far.takes_part_on(&cluster) {
                self.command_in(&cluster, &words_for_all_rows(&lock, "ACCESS SHARE"), deadline).await?;
            }
        }
        Ok(tables.iter().try_for_each(|table| self.see_all_rows(table.oid))?)
    }

    /// Waits for one-phase commits in flight on behalf of `LOCK TABLE`, which must not take a snapshot. On a replica
    /// set that is not yet a participant, the lock is taken and released at once. The coordinator's lock prevents new
    /// commits.
    pub(crate) async fn wait_out_commits(
        &mut self,
        tables: &[Arc<Table>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        for (cluster, lock) in self.words_to_lock(tables) {
            let wait = async |session: &mut Self, joined: &mut Joined| {
                if joined.takes_part {
                    return Ok(session.order(joined, &lock, deadline).await?);
                }
                let waited = session.order(joined, &format!("BEGIN; {lock}; COMMIT"), deadline).await;
                // A remote session left in a failed transaction block is discarded.
                joined.branch.at_work |= waited.is_err();
                Ok(waited?)
            };
            self.with_branch(&cluster, true, deadline, wait).await?;
        }
        Ok(())
    }

    /// Returns the replica sets of these tables, each with the `LOCK TABLE` command for the tables that it stores.
    fn words_to_lock(&self, tables: &[Arc<Table>]) -> Vec<(Arc<str>, String)> {
        let clusters: BTreeSet<&Arc<str>> = tables.iter().flat_map(|table| &table.clusters).collect();
        let words = |cluster: &Arc<str>| {
            let there = tables.iter().filter(|table| table.clusters.contains(cluster));
            let names: Vec<String> = there.map(|table| self.full_name(table)).collect();
            (cluster.clone(), format!("LOCK TABLE {}", names.join(", ")))
        };
        clusters.into_iter().map(words).collect()
    }

    /// Prepares the coordinator and all participants in parallel. The transaction has committed once all have
    /// succeeded.
    async fn commit_by_promises(
        &mut self,
        mut parts: Vec<Joined>,
        undertaking: Undertaking,
        changed: Rows,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        let (core, deadline) = (self.core.clone(), self.deadline());
        let name = undertaking.name.clone();
        self.settle_deferred().await?;
        // No participant may have been removed. Once the coordinator has prepared, none can be.
        parts.iter().try_for_each(|part| part.departure.check(&part.tier))?;
        let Some(active) = self.state.active() else { return Err(SqlError::internal("no transaction to commit")) };
        let id = active.txn.id();
        let clusters = names(&parts);
        core.with_shard(|shard| decided::note(shard, &mut active.txn, &name, &clusters)).map_err(catalog_error)?;
        let Promise { number, wait } = self.promise(&name, clusters).await?;
        core.services.kick();
        let prepare = format!("PREPARE TRANSACTION '{name}'");
        if let Err(error) = self.order_all(&mut parts, &prepare, deadline).await
            && !fault!(CountBeforeAllPromise)
        {
            // All participants may have prepared nevertheless. The coordinator's abort must therefore be durable before
            // the failure is reported.
            core.take_back_here(number).await?;
            core.take_back(&mut parts, &name).await;
            return Err(error);
        }
        if let Err(error) = self.wait_durable(wait).await {
            if error.fields().state != SqlState::STATEMENT_COMPLETION_UNKNOWN {
                core.take_back(&mut parts, &name).await;
            }
            return Err(error);
        }
        core.between_moments().await;
        let before = core.undertakings.news.owe(&parts, &name, changed);
        // The transaction has committed, even if this process crashes. If the WAL accepts no more records, the next
        // leader resolves it.
        let decided = core.decide(number, Decision::Commit);
        core.services.kick();
        self.database.count(true);
        self.reads_in_a_row = 0;
        self.report(true, client);
        core.release(id).await;
        match decided {
            Ok(index) => {
                self.last_commit = self.last_commit.max(index);
                self.pass_on(parts, undertaking, before, index);
            }
            Err(_) => core.undertakings.doubts.add(number),
        }
        Ok(())
    }

    /// Notifies the participants of the commit in the background, once the decision is durable on the coordinator. Only
    /// later statements for those replica sets wait for this. `before` is the number of earlier distributed commits.
    fn pass_on(&mut self, parts: Vec<Joined>, undertaking: Undertaking, before: u64, decided: LogIndex) {
        let (core, free) = (self.core.clone(), self.far.free.clone());
        tokio::task::spawn_local(async move {
            if core.waits.durable(decided).await != Fate::Happened {
                return;
            }
            let commit = format!("COMMIT PREPARED '{}'", undertaking.name);
            let told = parts.into_iter().map(async |mut part| {
                core.undertakings.news.until_in_turn(&part.tier, before).await;
                if let Ok(Ok(_)) = core.within(PATIENCE, part.branch.command(&commit)).await {
                    part.takes_part = false;
                    let cluster = part.tier.clone();
                    free.borrow_mut().push(part);
                    core.undertakings.news.heard(&cluster, &undertaking.name);
                }
            });
            join_all(told).await;
            // The resolver takes over for participants that did not respond.
            drop(undertaking);
            core.undertakings.news.changed();
        });
    }
}

impl Core {
    /// Rolls back the prepared participants. The resolver later handles those that do not respond.
    async fn take_back(self: &Rc<Self>, parts: &mut [Joined], name: &str) {
        let back = format!("ROLLBACK PREPARED '{name}'");
        let told = parts.iter_mut().map(async |part| {
            let said =
                if part.branch.at_work { None } else { self.within(PATIENCE, part.branch.command(&back)).await.ok() };
            let knows = said.is_some_and(|said| match said {
                Ok(_) => true,
                // The participant had not prepared.
                Err(error) => error.fields().state == SqlState::UNDEFINED_OBJECT,
            });
            (!knows).then(|| part.tier.clone())
        });
        let doubtful: Vec<Arc<str>> = join_all(told).await.into_iter().flatten().collect();
        doubtful.iter().for_each(|cluster| self.undertakings.news.distrust(cluster));
    }

    /// Durably aborts the coordinator's prepared transaction. After an error, recovery may still find it and commit it.
    async fn take_back_here(self: &Rc<Self>, number: u32) -> Result<(), SqlError> {
        let unknown = |reason: String| {
            let message = format!("could not roll back distributed transaction: {reason}");
            SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
                .detail("The transaction may or may not have committed.")
        };
        let index = self.decide(number, Decision::Abort).map_err(|error| unknown(error.to_string()))?;
        self.services.kick();
        match self.waits.durable(index).await {
            Fate::Happened => Ok(()),
            _ => Err(unknown("the transaction log failed".to_owned())),
        }
    }
}

fn words_for_all_rows(lock: &str, mode: &str) -> String {
    format!("SET LOCAL {ALL_ROWS} = 'on'; {lock} IN {mode} MODE; SET LOCAL {ALL_ROWS} = 'off'")
}

fn names(parts: &[Joined]) -> Vec<String> {
    parts.iter().map(|part| part.tier.to_string()).collect()
}
