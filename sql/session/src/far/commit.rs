//! The end of a transaction in which other tiers take part: all of it happens, or nothing.
//!
//! ```text
//!   here        promise ====+            decide ====+
//!   cluster 1   promise ====+            .          +--- it has committed ---> forgotten by all
//!   cluster 2   promise ====+            .          |
//!                           client is answered      ==== until the log has it
//! ```
//! It has committed if and only if all have promised to, and everybody's log says so: nothing else decides. So the client waits for one write
//! of the logs, all at the same time. Who is told what, and who finds out after a crash, is in `settle`.
//!
//! What cannot be promised (notifications, temporary tables) commits here when the others have promised.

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

/// Longest wait for the answer to a decision. Who has not heard it by then is told later.
const PATIENCE: Duration = Duration::from_secs(10);
/// Longest wait for the end of a commit that was interrupted.
const GRACE: Duration = Duration::from_secs(2);

/// A setting by which the database says that a branch's `LOCK TABLE` is for work on all rows, so that an older snapshot will not do.
/// Not of class `cairn`, in which older releases refuse what they do not know.
pub(crate) const ALL_ROWS: &str = "cairn_branch.all_rows";

impl Session {
    /// COMMIT where branches take part.
    pub(crate) async fn commit_over_tiers(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        if self.far.lost {
            self.abort(client);
            let message = "a connection that took part in the transaction is lost";
            return Err(try_again(message));
        }
        let (parts, others) = std::mem::take(&mut self.far.joined).into_iter().partition(|joined| joined.takes_part);
        self.far.joined = others;
        let done = self.commit_parts(parts, client).await;
        if done.is_err() {
            // Nothing is left of it where it has not committed.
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
            // Nothing depends on those that were only asked.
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
                    // Whatever becomes of it, nothing has happened.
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
        // Later nobody may wait for others' locks: they may wait for this transaction's news.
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
        // Whoever sees what has changed here must see it there.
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

    /// Can one other cluster commit the transaction all by itself? That may happen after the session has given up, or this server has died.
    /// So nothing may depend on a lock here, as a child does on its parent's; who takes a table [waits for it there](Self::outlast_commits).
    fn has_no_part_here(&self, checks_reads: bool) -> bool {
        let Some(active) = self.state.active_ref() else { return false };
        let has_reads = active.txn.has_reads() || (checks_reads && !active.read_later.is_empty());
        let use_of_table = (self.database.home.objects, LockMode::KeyShare);
        !has_reads
            && !active.txn.has_writes()
            && self.transaction_locks.is_empty()
            && self.core.with_shard(|shard| shard.locks_held(&active.txn).all(|lock| lock == use_of_table))
    }

    /// Something is about to commit on one cluster alone, and comes after all that has committed so far. The log here has no part in that
    /// commit, so it must have what the transaction rests on first.
    pub(super) async fn before_commit_on(&self, cluster: &str, deadline: Option<Instant>) -> Result<(), SqlError> {
        let (core, read) = (&self.core, self.state.active_ref().map(|active| active.txn.newest_read()));
        let basis = core.undertakings.defined.get().max(read.unwrap_or(LogIndex::ZERO));
        if basis > core.waits.durable_now() && !fault!(RestOnUnstable) {
            core.services.kick();
            if self.interruptible(deadline, core.waits.durable(basis)).await? != Fate::Happened {
                let message = "could not commit: the transaction log has lost what the transaction has read";
                return Err(try_again(message));
            }
        }
        let news = &core.undertakings.news;
        self.interruptible(deadline, news.until_in_turn(cluster, news.count.get())).await?;
        core.between_moments().await;
        Ok(())
    }

    /// Commits what a branch has done, all by itself. Only its cluster knows whether an interruption came in time.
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

    /// Takes tables on their clusters, too, which are this transaction's alone here: for whoever must see all rows that they will ever have had.
    /// A [commit](Self::commit_on) whose session has given up holds no lock here any more, and may still be on its way there.
    pub(super) async fn outlast_commits(
        &mut self,
        tables: &[Arc<Table>],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.see_all_rows_there(tables, "ACCESS EXCLUSIVE", deadline).await
    }

    /// Locks tables on their clusters, where the transaction then [sees all their rows](Self::see_all_rows).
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

    /// 40001 if a SERIALIZABLE transaction has read rows of these tables that have changed since, as its commit would find out. It sees each
    /// cluster from another moment on, so such rows may contradict those of the next one.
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

    /// The same for `LOCK TABLE`, which takes no snapshot: where the transaction has not begun, such commits are only waited for. No new
    /// one can set out.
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
                // One that is left in a block that has failed is given up.
                joined.branch.at_work |= waited.is_err();
                Ok(waited?)
            };
            self.with_branch(&cluster, true, deadline, wait).await?;
        }
        Ok(())
    }

    /// The clusters of these tables, each with the command that locks what it has of them.
    fn words_to_lock(&self, tables: &[Arc<Table>]) -> Vec<(Arc<str>, String)> {
        let clusters: BTreeSet<&Arc<str>> = tables.iter().flat_map(|table| &table.clusters).collect();
        let words = |cluster: &Arc<str>| {
            let there = tables.iter().filter(|table| table.clusters.contains(cluster));
            let names: Vec<String> = there.map(|table| self.full_name(table)).collect();
            (cluster.clone(), format!("LOCK TABLE {}", names.join(", ")))
        };
        clusters.into_iter().map(words).collect()
    }

    /// All parts, the one here included, promise at the same time. That is the commit.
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
        // With the promise here they all stay.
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
            // The others may have promised. So the promise here must be gone for good before anybody hears that it has not happened.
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
        // It has committed, whatever becomes of this process. If the log here takes nothing more, the next one to lead finds that out.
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

    /// Tells the other parts that it has committed, as soon as the log here says so, too. Nobody waits for that but those who speak to them
    /// next. `before`: so many have committed before it.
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
            // Who did not answer is asked: see `settle`.
            drop(undertaking);
            core.undertakings.news.changed();
        });
    }
}

impl Core {
    /// It has not happened. Who does not answer hears of that later.
    async fn take_back(self: &Rc<Self>, parts: &mut [Joined], name: &str) {
        let back = format!("ROLLBACK PREPARED '{name}'");
        let told = parts.iter_mut().map(async |part| {
            let said =
                if part.branch.at_work { None } else { self.within(PATIENCE, part.branch.command(&back)).await.ok() };
            let knows = said.is_some_and(|said| match said {
                Ok(_) => true,
                // It had promised nothing.
                Err(error) => error.fields().state == SqlState::UNDEFINED_OBJECT,
            });
            (!knows).then(|| part.tier.clone())
        });
        let doubtful: Vec<Arc<str>> = join_all(told).await.into_iter().flatten().collect();
        doubtful.iter().for_each(|cluster| self.undertakings.news.distrust(cluster));
    }

    /// The promise here is taken back. An error: it may yet be found, and kept.
    async fn take_back_here(self: &Rc<Self>, number: u32) -> Result<(), SqlError> {
        let unknown = |reason: String| {
            let message = format!("{reason} while a transaction was taken back: it may or may not have happened");
            SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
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
