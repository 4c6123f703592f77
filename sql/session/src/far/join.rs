//! The session's branches: when they come, take part in a transaction, and go.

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

/// The session's branches.
#[derive(Default)]
pub(crate) struct Branches {
    pub(super) joined: Vec<Joined>,
    /// Those that have heard how their last transaction ended.
    pub(super) free: Rc<RefCell<Vec<Joined>>>,
    /// A branch that took part is gone, and what it has done with it.
    pub(super) lost: bool,
    /// SET CONSTRAINTS of the running transaction: for branches that come later, too.
    pub(super) constraints: Vec<Constrain>,
    /// The catalog as the running change of the schema has found it.
    pub(crate) before: Option<Arc<Catalog>>,
    /// A database that is to go there once it has gone here.
    pub(crate) dropped: Option<Dropped>,
    /// The running statement has done there what it had to do.
    pub(super) settled: bool,
    /// The transaction was not READ ONLY at its first statement. One that says so later may have written.
    pub(super) began_writable: bool,
    /// The transaction sees one moment of all clusters: none can come later.
    pub(super) opened: bool,
    /// Others may see it, too.
    pub(super) shares: Option<Shares>,
    /// It will see that of another one.
    pub(crate) imports: Option<Names>,
    /// The running statement sees one moment of all clusters.
    pub(super) holds: bool,
    /// It fills a table that nobody else knows, with rows that constraints know already.
    pub(super) fills: bool,
    /// The transaction ends with the running statement, which is about no rows but those that it names.
    pub(super) ends_here: bool,
    /// Rows that the running statement is about, and whether it changes them.
    pub(super) about: Option<(Rows, bool)>,
    /// What clusters have told of rows that the running statement has changed.
    pub(super) heard: Vec<Heard>,
    /// The table whose rows the running statement may send to other clusters.
    pub(super) relocates: Option<Oid>,
    /// This cluster tells of changes, too.
    pub(super) hears_itself: bool,
    /// What runs now may delete rows.
    pub(super) deletes: bool,
    /// References to look at before the transaction commits.
    pub(super) due: Vec<Due>,
    pub(super) concerns: Option<Rc<Concerns>>,
    pub(super) search_path: Option<ResolvedPath>,
    /// Keys that the running statement has put on lists for rows that it is about to write.
    pub(super) claimed: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    /// Rows that the running transaction may have changed.
    pub(super) changed: Rows,
    /// What is bound now is the database's own.
    pub(crate) as_owner: bool,
    /// Another core could have sent the last statement to its shard.
    pub(crate) is_errand: bool,
    /// On another core: its sessions on shards...
    pub(super) runners: Vec<Runner>,
    /// ... and what has come of its last errand.
    pub(super) fared: Fared,
}

/// What is known of a statement while those of a function that it calls run.
pub(crate) struct Interrupted {
    about: Option<(Rows, bool)>,
    heard: Vec<Heard>,
    relocates: Option<Oid>,
    hears_itself: bool,
    claimed: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
}

/// A branch, and what the session remembers of it.
pub(super) struct Joined {
    pub(super) tier: Arc<str>,
    pub(super) branch: Branch,
    pub(super) departure: Departure,
    /// The followed settings there, and the session's own.
    settings: Vec<(String, String)>,
    pub(super) savepoints: RemoteSavepoints,
    /// It takes part in the running transaction.
    pub(super) takes_part: bool,
    /// What had committed here before it began, and is known there.
    pub(super) newest: Timestamp,
    /// It has changed or locked rows in the running transaction.
    pub(super) works: bool,
    /// Its statements see what an earlier one saw.
    pub(super) holds: bool,
    /// The running statement's snapshot there is still to be taken.
    pub(super) glance: Option<Glance>,
    _speaks: Speaks,
}

impl Joined {
    /// It takes part from now on, and has done nothing yet.
    pub(super) fn begin(&mut self) {
        (self.takes_part, self.works, self.holds) = (true, false, false);
        self.savepoints = RemoteSavepoints::default();
    }

    /// Its settings may have changed, so all that it has ever received are sent again.
    pub(super) fn invalidate_settings(&mut self) {
        self.settings.iter_mut().for_each(|(_, value)| value.clear());
    }
}

impl Branches {
    /// Does any branch take part in the running transaction?
    pub(crate) fn take_part(&self) -> bool {
        self.lost || self.joined.iter().any(|joined| joined.takes_part)
    }

    /// Does the one on this cluster?
    pub(super) fn takes_part_on(&self, cluster: &Arc<str>) -> bool {
        self.joined.iter().any(|joined| joined.tier == *cluster && joined.takes_part)
    }

    /// The transaction is given up. The other sides notice that nobody speaks to them any more.
    pub(crate) fn give_up(&mut self) {
        self.joined.retain(|joined| !joined.takes_part);
        self.lost = false;
        self.constraints.clear();
        self.end();
    }

    /// Nothing is known of the next statement yet.
    pub(crate) fn begin_statement(&mut self) {
        (self.settled, self.holds, self.ends_here, self.fills) = (false, false, false, false);
        (self.about, self.relocates, self.before) = (None, None, None);
        self.is_errand = false;
        self.forget();
    }

    /// Other statements run in the middle of this one.
    pub(crate) fn interrupt(&mut self) -> Interrupted {
        Interrupted {
            about: self.about.take(),
            heard: std::mem::take(&mut self.heard),
            relocates: self.relocates.take(),
            hears_itself: std::mem::take(&mut self.hears_itself),
            claimed: std::mem::take(&mut self.claimed),
        }
    }

    /// The statement goes on.
    pub(crate) fn resume(&mut self, statement: Interrupted) {
        self.begin_statement();
        let Interrupted { about, heard, relocates, hears_itself, claimed } = statement;
        (self.about, self.heard, self.relocates) = (about, heard, relocates);
        (self.hears_itself, self.claimed) = (hears_itself, claimed);
    }

    /// What was heard is of no interest.
    pub(super) fn forget(&mut self) {
        self.heard.clear();
        self.hears_itself = false;
        self.claimed.clear();
    }

    /// Have clusters told of changes that nobody has looked at?
    pub(crate) fn has_heard(&self) -> bool {
        !self.heard.is_empty() || !self.claimed.is_empty() || self.hears_itself
    }

    /// What SET CONSTRAINTS has said is over.
    pub(crate) fn end_constraints(&mut self) {
        self.constraints.clear();
    }

    /// A transaction begins. If the first tier is made meanwhile, its clusters are no part of the moment that it sees.
    pub(crate) fn begin(&mut self, has_tiers: bool) {
        self.opened = !has_tiers;
    }

    /// The transaction ends.
    pub(crate) fn end(&mut self) {
        (self.opened, self.began_writable) = (false, false);
        (self.shares, self.imports) = (None, None);
        self.changed = Rows::default();
        self.due.clear();
    }

    /// The branches on some clusters: those that take part, where there are several.
    pub(super) fn take_out(&mut self, clusters: &[Arc<str>]) -> Vec<Joined> {
        let best = |joined: &[Joined], cluster: &Arc<str>| {
            let of_cluster = joined.iter().enumerate().filter(|(_, joined)| joined.tier == *cluster);
            of_cluster.max_by_key(|(_, joined)| joined.takes_part).map(|(at, _)| at)
        };
        let taken = clusters.iter().filter_map(|cluster| Some(self.joined.swap_remove(best(&self.joined, cluster)?)));
        taken.collect()
    }

    /// Had the running transaction begun on one of these clusters before this moment?
    pub(super) fn began_before(&self, at: Timestamp, clusters: &[Arc<str>]) -> bool {
        let takes_part = |joined: &&Joined| joined.takes_part && clusters.contains(&joined.tier);
        self.joined.iter().filter(takes_part).any(|joined| joined.newest < at)
    }

    /// A branch is not needed for now. One that was interrupted is of no use any more.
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
    /// Works with the branch on a tier: in the running transaction, or beside it.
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

    /// Takes the branch on a tier for a statement. [`Self::leave`] puts it back.
    pub(super) async fn join_in(
        &mut self,
        tier: &Arc<str>,
        beside: bool,
        deadline: Option<Instant>,
    ) -> Result<Joined, SqlError> {
        // The cluster hears of everything up to here before it is asked. What commits later it may know or not.
        let newest = self.core.with_shard(|shard| shard.newest());
        let mut joined = self.reach(tier, beside, deadline).await?;
        let begun = if beside { Ok(()) } else { self.take_in(&mut joined, newest, deadline).await };
        // Beside the transaction only the client's own statement shows anybody rows.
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

    /// The branch has answered, and may have told something.
    pub(super) fn leave(&mut self, mut joined: Joined) {
        let (cluster, deletes) = (joined.tier.clone(), self.far.deletes);
        let told = joined.branch.told.drain(..).map(|told| Heard { cluster: cluster.clone(), told, deletes });
        self.far.heard.extend(told);
        self.far.put_back(joined);
    }

    /// The branch on a tier, outside of transactions. It is the caller's until it is put back: one that is not is given up.
    async fn reach(&mut self, tier: &Arc<str>, beside: bool, deadline: Option<Instant>) -> Result<Joined, SqlError> {
        let any = Rows::any();
        let about = match &self.far.about {
            Some((rows, _)) if beside || !self.keeps_first_sight(tier) => rows,
            _ => &any,
        };
        let glance = (!about.is_one()).then(|| Glance::begin(&self.core, tier, about.clone()));
        self.interruptible(deadline, self.core.until_heard(tier, about)).await??;
        // One may still bring the news of the last transaction.
        self.far.joined.extend(self.far.free.take());
        // One that has ended while nobody needed it is not missed.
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

    /// Will later statements of the transaction see a cluster as the running one does, because it is the first there?
    fn keeps_first_sight(&self, tier: &Arc<str>) -> bool {
        !self.far.ends_here && self.keeps_snapshots() && !self.far.takes_part_on(tier)
    }

    /// Does a branch of the running transaction have its snapshot from when it begins?
    fn keeps_snapshots(&self) -> bool {
        let isolation = self.state.active_ref().map(|active| active.isolation);
        matches!(isolation, Some(IsolationLevel::RepeatableRead | IsolationLevel::Serializable))
    }

    /// Lets a branch take part in the running transaction.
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

    /// Is the running transaction READ ONLY, and has always been?
    pub(super) fn only_reads(&self) -> bool {
        !self.far.began_writable && self.state.active_ref().is_some_and(|active| active.access == Access::ReadOnly)
    }

    /// Does the running transaction find out at its end whether what it has read still holds, if it writes?
    pub(super) fn checks_reads(&mut self) -> bool {
        match self.state.active_ref().map(|active| active.isolation) {
            Some(IsolationLevel::Serializable) => true,
            // Constraints must not miss newer rows.
            Some(IsolationLevel::RepeatableRead) => self.has_concerns(),
            _ => false,
        }
    }

    /// What begins a part of the running transaction elsewhere, with a snapshot that somebody else has. One that only reads must not say so
    /// there: it would see what the log has, on other clusters and here what is newest, which need not be one moment.
    pub(super) fn words_to_begin(&mut self, snapshot: Option<&str>) -> Result<String, SqlError> {
        let Some(active) = self.state.active_ref() else {
            return Err(SqlError::internal("no transaction to take part in"));
        };
        let (isolation, only_reads) = (active.isolation, self.only_reads());
        let isolation = match isolation {
            IsolationLevel::Serializable if only_reads => IsolationLevel::RepeatableRead,
            _ if !only_reads && self.checks_reads() => IsolationLevel::Serializable,
            _ => isolation,
        };
        // `now()` is the same everywhere.
        let start = self.settings.decoded().eval.transaction_start;
        let snapshot = snapshot.map_or_else(String::new, |name| format!("SET TRANSACTION SNAPSHOT {}; ", quoted(name)));
        Ok(format!(
            "BEGIN ISOLATION LEVEL {} READ WRITE; {snapshot}SELECT set_config('cairn.transaction_start', '{start}', true)",
            isolation_name(isolation)
        ))
    }
}

/// 08000: nobody leads a cluster, or it lets nobody in.
pub(super) fn unreachable(tier: &str, reason: &str) -> SqlError {
    SqlError::new(SqlState::CONNECTION_EXCEPTION, format!("replica set \"{tier}\" cannot be reached: {reason}"))
}

/// A string literal.
pub(super) fn quoted(value: &str) -> String {
    format!("E'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}
