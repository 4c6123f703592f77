//! Participant management: opens a session's remote sessions, enlists them in transactions and reuses them.
//!
//! A remote session that is interrupted during a request is discarded. If it was a participant, the transaction cannot
//! commit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Timestamp};

use super::branch::Branch;
use super::concerns::{Concerns, Heard};
use super::databases::Dropped;
use super::deadlock::Speaks;
use super::errand::{Fared, Runner};
use super::moment::{self, Names, Shares};
use super::news::{Glance, Rows};
use super::references::Due;
use super::remote_settings::{ResolvedPath, set_command};
use super::savepoints::{Constrain, RemoteSavepoints};
use super::sets::Departure;
use crate::block::isolation_name;
use crate::failure::{Failure, try_again};
use crate::session::Session;
use crate::witness::{FILLS, NAME};

/// The distributed state of a session: its remote sessions, and the state of its transaction and statement.
#[derive(Default)]
pub(crate) struct Branches {
    pub(super) joined: Vec<Joined>,
    /// Remote sessions that the background task has returned after delivering their commit notification.
    pub(super) free: Rc<RefCell<Vec<Joined>>>,
    /// A participant was lost, together with its work.
    pub(super) lost: bool,
    /// The transaction's SET CONSTRAINTS commands, stored for participants that join later.
    pub(super) constraints: Vec<Constrain>,
    /// The catalog before the running DDL statement.
    pub(crate) before: Option<Arc<Catalog>>,
    /// A database to drop from the other replica sets after the commit.
    pub(crate) dropped: Option<Dropped>,
    /// The remote part of the running statement has been handled, so the rest may run locally.
    pub(super) settled: bool,
    /// The transaction was not READ ONLY at its first statement. It may have written, even if it is READ ONLY now.
    pub(super) began_writable: bool,
    /// The transaction has taken its distributed snapshot, so no further participant can join.
    pub(super) opened: bool,
    /// The registration of that snapshot, which lets other transactions import it.
    pub(super) shares: Option<Shares>,
    /// The distributed snapshot that the transaction will import.
    pub(crate) imports: Option<Names>,
    /// The running statement holds a consistent snapshot on its replica sets.
    pub(super) holds: bool,
    /// The running statement bulk-loads a table that is invisible to other transactions, with rows that already satisfy
    /// the constraints.
    pub(super) fills: bool,
    /// The running statement is the whole transaction, and accesses only the rows that it names.
    pub(super) ends_here: bool,
    /// The rows that the running statement accesses, and whether it changes them.
    pub(super) about: Option<(Rows, bool)>,
    /// The unprocessed row-change reports of the running statement.
    pub(super) heard: Vec<Heard>,
    /// The table whose distribution key the running statement may change.
    pub(super) relocates: Option<Oid>,
    /// Row changes are also captured on the coordinator's own tables.
    pub(super) hears_itself: bool,
    /// The current command can delete rows.
    pub(super) deletes: bool,
    /// Deferred foreign key checks.
    pub(super) due: Vec<Due>,
    pub(super) concerns: Option<Rc<Concerns>>,
    pub(super) search_path: Option<ResolvedPath>,
    /// Keys that the running statement has reserved in global unique indexes for rows that it is about to write.
    pub(super) claimed: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    /// The rows that the current transaction may have changed.
    pub(super) changed: Rows,
    /// An internal statement is being bound, with the privileges of the bootstrap superuser.
    pub(crate) as_owner: bool,
    /// The last statement was eligible for the single-shard fast path.
    pub(crate) is_errand: bool,
    /// On a reader core: the session's fast-path connections to shards.
    pub(super) runners: Vec<Runner>,
    /// On a reader core: the outcome of the last fast-path statement.
    pub(super) fared: Fared,
}

/// The saved state of a statement while a function that it calls runs nested statements.
pub(crate) struct Interrupted {
    about: Option<(Rows, bool)>,
    heard: Vec<Heard>,
    relocates: Option<Oid>,
    hears_itself: bool,
    claimed: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
}

/// A remote session, with the state that the coordinator tracks for it.
pub(super) struct Joined {
    pub(super) tier: Arc<str>,
    pub(super) branch: Branch,
    pub(super) departure: Departure,
    /// The settings last sent to the remote session.
    settings: Vec<(String, String)>,
    pub(super) savepoints: RemoteSavepoints,
    /// The remote session is a participant of the current transaction.
    pub(super) takes_part: bool,
    /// The coordinator's newest commit when the participant joined. The participant's snapshot includes all commits up
    /// to it.
    pub(super) newest: Timestamp,
    /// The participant has changed or locked rows in the current transaction.
    pub(super) works: bool,
    /// The participant's statements reuse a held snapshot.
    pub(super) holds: bool,
    /// Set while the participant has yet to take the running statement's snapshot.
    pub(super) glance: Option<Glance>,
    _speaks: Speaks,
}

impl Joined {
    /// Marks the remote session as a new participant of the current transaction.
    pub(super) fn begin(&mut self) {
        (self.takes_part, self.works, self.holds) = (true, false, false);
        self.savepoints = RemoteSavepoints::default();
    }

    /// Forgets the values of the remote session's settings, so that all of them are sent again.
    pub(super) fn invalidate_settings(&mut self) {
        self.settings.iter_mut().for_each(|(_, value)| value.clear());
    }
}

impl Branches {
    /// Returns whether the current transaction has any participant, including a lost one.
    pub(crate) fn take_part(&self) -> bool {
        self.lost || self.joined.iter().any(|joined| joined.takes_part)
    }

    /// Returns whether the transaction has a participant on this replica set.
    pub(super) fn takes_part_on(&self, cluster: &Arc<str>) -> bool {
        self.joined.iter().any(|joined| joined.tier == *cluster && joined.takes_part)
    }

    /// Aborts the participants by closing their connections.
    pub(crate) fn give_up(&mut self) {
        self.joined.retain(|joined| !joined.takes_part);
        self.lost = false;
        self.constraints.clear();
        self.end();
    }

    /// Resets the per-statement state.
    pub(crate) fn begin_statement(&mut self) {
        (self.settled, self.holds, self.ends_here, self.fills) = (false, false, false, false);
        (self.about, self.relocates, self.before) = (None, None, None);
        self.is_errand = false;
        self.forget();
    }

    /// Saves the state of the running statement before nested statements run.
    pub(crate) fn interrupt(&mut self) -> Interrupted {
        Interrupted {
            about: self.about.take(),
            heard: std::mem::take(&mut self.heard),
            relocates: self.relocates.take(),
            hears_itself: std::mem::take(&mut self.hears_itself),
            claimed: std::mem::take(&mut self.claimed),
        }
    }

    /// Restores the state of a statement after its nested statements have run.
    pub(crate) fn resume(&mut self, statement: Interrupted) {
        self.begin_statement();
        let Interrupted { about, heard, relocates, hears_itself, claimed } = statement;
        (self.about, self.heard, self.relocates) = (about, heard, relocates);
        (self.hears_itself, self.claimed) = (hears_itself, claimed);
    }

    /// Discards the pending row-change reports and key reservations.
    pub(super) fn forget(&mut self) {
        self.heard.clear();
        self.hears_itself = false;
        self.claimed.clear();
    }

    /// Returns whether there may be row changes or key reservations to process.
    pub(crate) fn has_heard(&self) -> bool {
        !self.heard.is_empty() || !self.claimed.is_empty() || self.hears_itself
    }

    /// Discards the transaction's SET CONSTRAINTS commands.
    pub(crate) fn end_constraints(&mut self) {
        self.constraints.clear();
    }

    /// Starts a transaction. If there is no remote tier yet, replica sets that appear later cannot be part of its
    /// snapshot.
    pub(crate) fn begin(&mut self, has_tiers: bool) {
        self.opened = !has_tiers;
    }

    /// Resets the per-transaction state.
    pub(crate) fn end(&mut self) {
        (self.opened, self.began_writable) = (false, false);
        (self.shares, self.imports) = (None, None);
        self.changed = Rows::default();
        self.due.clear();
    }

    /// Takes one remote session per replica set out of the list, preferring participants.
    pub(super) fn take_out(&mut self, clusters: &[Arc<str>]) -> Vec<Joined> {
        let best = |joined: &[Joined], cluster: &Arc<str>| {
            let of_cluster = joined.iter().enumerate().filter(|(_, joined)| joined.tier == *cluster);
            of_cluster.max_by_key(|(_, joined)| joined.takes_part).map(|(at, _)| at)
        };
        let taken = clusters.iter().filter_map(|cluster| Some(self.joined.swap_remove(best(&self.joined, cluster)?)));
        taken.collect()
    }

    /// Returns whether a participant on one of these replica sets joined before the commit at `at`.
    pub(super) fn began_before(&self, at: Timestamp, clusters: &[Arc<str>]) -> bool {
        let takes_part = |joined: &&Joined| joined.takes_part && clusters.contains(&joined.tier);
        self.joined.iter().filter(takes_part).any(|joined| joined.newest < at)
    }

    /// Returns a remote session to the list, or discards it if a request is still in flight.
    pub(super) fn put_back(&mut self, mut joined: Joined) {
        joined.glance = None;
        match joined.branch.at_work {
            false => self.joined.push(joined),
            true => self.lose(&joined),
        }
    }

    fn lose(&mut self, joined: &Joined) {
        self.lost |= joined.takes_part;
    }
}

impl Session {
    /// Runs `work` with the remote session on a replica set. Unless `beside` is set, that session joins the current
    /// transaction.
    pub(super) async fn with_branch<T>(
        &mut self,
        tier: &Arc<str>,
        beside: bool,
        deadline: Option<Instant>,
        work: impl AsyncFnOnce(&mut Self, &mut Joined) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut joined = self.join_in(tier, beside, deadline).await?;
        let done = work(self, &mut joined).await;
        self.leave(joined);
        done
    }

    /// Takes the remote session on a replica set for one statement. [`Self::leave`] returns it.
    pub(super) async fn join_in(
        &mut self,
        tier: &Arc<str>,
        beside: bool,
        deadline: Option<Instant>,
    ) -> Result<Joined, SqlError> {
        // The replica set is notified of all commits up to this one before it runs the statement. It may or may not
        // know later ones.
        let newest = self.core.with_shard(|shard| shard.newest());
        let mut joined = self.reach(tier, beside, deadline).await?;
        let begun = if beside { Ok(()) } else { self.take_in(&mut joined, newest, deadline).await };
        // Outside a transaction block, only the client's own statement needs a consistent snapshot.
        let needs_snapshot = if beside { self.far.ends_here } else { !joined.holds && !self.keeps_snapshots() };
        if !needs_snapshot {
            joined.glance = None;
        }
        match &self.far.about {
            Some((rows, true)) => self.far.changed.extend(rows),
            Some((_, false)) => {}
            None => self.far.changed = Rows::any(),
        }
        joined.works |= !matches!(self.far.about, Some((_, false)));
        match begun {
            Ok(()) => Ok(joined),
            Err(error) => {
                self.leave(joined);
                Err(error)
            }
        }
    }

    /// Returns a remote session after its statement, and collects its row-change reports.
    pub(super) fn leave(&mut self, mut joined: Joined) {
        let (cluster, deletes) = (joined.tier.clone(), self.far.deletes);
        let told = joined.branch.told.drain(..).map(|told| Heard { cluster: cluster.clone(), told, deletes });
        self.far.heard.extend(told);
        self.far.put_back(joined);
    }

    /// Takes or opens the remote session on a replica set, without enlisting it. The session is closed unless the
    /// caller returns it.
    async fn reach(&mut self, tier: &Arc<str>, beside: bool, deadline: Option<Instant>) -> Result<Joined, SqlError> {
        let any = Rows::any();
        let about = match &self.far.about {
            Some((rows, _)) if beside || !self.keeps_first_sight(tier) => rows,
            _ => &any,
        };
        let glance = (!about.is_one()).then(|| Glance::begin(&self.core, tier, about.clone()));
        self.interruptible(deadline, self.core.until_heard(tier, about)).await??;
        // Collect the returned sessions. Others may still be delivering the last commit notification.
        self.far.joined.extend(self.far.free.take());
        // A session that was closed while idle is replaced without an error.
        let is_there = |joined: &mut Joined| !joined.departure.has_happened() && joined.branch.is_open();
        self.far.joined.retain_mut(|joined| joined.tier != *tier || joined.takes_part || is_there(joined));
        let of_tier = |joined: &Joined| joined.tier == *tier;
        let takes_part = self.far.joined.iter().position(|joined| of_tier(joined) && joined.takes_part);
        let known = takes_part.or_else(|| self.far.joined.iter().position(of_tier));
        let mut joined = match known {
            Some(at) => {
                self.far.joined[at].departure.check(tier)?;
                self.far.joined.swap_remove(at)
            }
            None => {
                let departure = self.core.departure_of(tier);
                let aside = || self.core.aside(tier);
                let opened = Box::pin(self.core.open_branch(tier, &self.presence.user, self.database.oid, aside));
                let branch = self.interruptible(deadline, opened).await??;
                let speaks = self.core.undertakings.speaks(tier, branch.process, self.process);
                Joined {
                    tier: tier.clone(),
                    branch,
                    departure,
                    settings: Vec::new(),
                    savepoints: RemoteSavepoints::default(),
                    takes_part: false,
                    newest: Timestamp::ZERO,
                    works: false,
                    holds: false,
                    glance: None,
                    _speaks: speaks,
                }
            }
        };
        if let Err(error) = self.sync_session(&mut joined, deadline).await {
            self.far.put_back(joined);
            return Err(error);
        }
        joined.glance = glance;
        Ok(joined)
    }

    /// Gives a remote session the coordinator's savepoints and settings.
    async fn sync_session(&mut self, joined: &mut Joined, deadline: Option<Instant>) -> Result<(), SqlError> {
        if joined.takes_part {
            self.sync_savepoints(joined, deadline).await?;
        }
        let mut settings = self.remote_settings(&joined.settings)?;
        let witness = if self.far.fills { FILLS.to_owned() } else { self.words_for(&joined.tier) };
        settings.push((NAME.to_owned(), witness));
        if joined.settings != settings {
            self.interruptible(deadline, joined.branch.command(&set_command(&settings))).await??;
            joined.settings = settings;
        }
        Ok(())
    }

    /// Returns whether the running statement takes the snapshot that later statements will use on this replica set.
    fn keeps_first_sight(&self, tier: &Arc<str>) -> bool {
        !self.far.ends_here && self.keeps_snapshots() && !self.far.takes_part_on(tier)
    }

    /// Returns whether participants keep the snapshot that they take when they join.
    fn keeps_snapshots(&self) -> bool {
        let isolation = self.state.active_ref().map(|active| active.isolation);
        matches!(isolation, Some(IsolationLevel::RepeatableRead | IsolationLevel::Serializable))
    }

    /// Enlists a remote session in the current transaction.
    async fn take_in(
        &mut self,
        joined: &mut Joined,
        newest: Timestamp,
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        if joined.takes_part {
            if joined.holds && !self.far.holds {
                let newest = format!("SELECT set_config('{}', '', true)", moment::NAME);
                self.interruptible(deadline, joined.branch.command(&newest)).await??;
                joined.holds = false;
            }
            return Ok(());
        }
        if self.far.opened {
            let message = format!("the transaction began without a snapshot of replica set \"{}\"", joined.tier);
            return Err(try_again(message));
        }
        joined.newest = newest;
        let begin = self.words_to_begin(None)?;
        self.interruptible(deadline, joined.branch.command(&begin)).await??;
        joined.begin();
        self.sync_savepoints(joined, deadline).await
    }

    /// Returns whether the current transaction has been READ ONLY since its first statement.
    pub(super) fn only_reads(&self) -> bool {
        !self.far.began_writable && self.state.active_ref().is_some_and(|active| active.access == Access::ReadOnly)
    }

    /// Returns whether the current transaction validates its reads at commit if it writes.
    pub(super) fn checks_reads(&mut self) -> bool {
        match self.state.active_ref().map(|active| active.isolation) {
            Some(IsolationLevel::Serializable) => true,
            // Cross-shard constraint checks must not miss newer rows.
            Some(IsolationLevel::RepeatableRead) => self.has_concerns(),
            _ => false,
        }
    }

    /// Builds the commands that begin a participant, optionally with an exported snapshot. They always specify READ
    /// WRITE. A READ ONLY participant would read only durable commits, which may be inconsistent with the newest
    /// commits that the transaction reads on other replica sets.
    pub(super) fn words_to_begin(&mut self, snapshot: Option<&str>) -> Result<String, SqlError> {
        let Some(active) = self.state.active_ref() else {
            return Err(SqlError::internal("no transaction for a participant to join"));
        };
        let (isolation, only_reads) = (active.isolation, self.only_reads());
        let isolation = match isolation {
            IsolationLevel::Serializable if only_reads => IsolationLevel::RepeatableRead,
            _ if !only_reads && self.checks_reads() => IsolationLevel::Serializable,
            _ => isolation,
        };
        // `now()` must return the same value on all participants.
        let start = self.settings.decoded().eval.transaction_start;
        let snapshot = snapshot.map_or_else(String::new, |name| format!("SET TRANSACTION SNAPSHOT {}; ", quoted(name)));
        Ok(format!(
            "BEGIN ISOLATION LEVEL {} READ WRITE; {snapshot}SELECT set_config('cairn.transaction_start', '{start}', true)",
            isolation_name(isolation)
        ))
    }
}

/// Returns the 08000 error for a replica set that has no leader or refuses connections.
pub(super) fn unreachable(tier: &str, reason: &str) -> SqlError {
    SqlError::new(SqlState::CONNECTION_EXCEPTION, format!("replica set \"{tier}\" cannot be reached: {reason}"))
}

/// Quotes a value as an SQL string literal.
pub(super) fn quoted(value: &str) -> String {
    format!("E'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}
