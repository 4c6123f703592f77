//! In-doubt resolver: completes distributed transactions after a crash or a lost connection.
//!
//! ```text
//!   state on the coordinator                           outcome
//!   prepared, and all participants have prepared       committed
//!   prepared, and some participant has not             aborted; final once the coordinator's abort is durable
//!   a decision record                                  committed
//!   nothing, and no session is committing it           aborted
//! ```
//!
//! The decision record is a catalog row ([`decided`]) that the coordinator's part of the transaction writes.
//! Participants are notified of a commit only after that record is durable. If the coordinator is merely prepared, no
//! participant has therefore committed yet. The record is deleted once the commit is durable on all participants.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{Fate, LogIndex, fault};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{CatalogError, decided};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Decision, Isolation, Shard, Txn, TxnError};

use super::branch::Branch;
use super::deadlock::Speakers;
use super::doubts::Doubts;
use super::join::unreachable;
use super::moment::Shared;
use super::news::{Knows, News, Rows};
use super::progress::Rebalancer;
use super::sets::Departure;
use crate::core::Core;
use crate::failure::{catalog_error, txn_error};
use crate::two_phase::Shape;

/// The prefix of a cluster id. Remote tables have the id of their owning cluster as their comment.
const MARK: &str = "cairn:";
/// For this long after startup, every resolver run polls all replica sets, because requests of a crashed coordinator
/// may still be in flight.
const ALERT: Duration = Duration::from_secs(30);
/// The polling interval after [`ALERT`] has elapsed.
const LOOK: Duration = Duration::from_secs(60);

/// The coordinator's state for distributed transactions, snapshots and rebalancing.
pub(crate) struct Undertakings {
    /// The cluster id, which is the prefix of all global transaction ids.
    name: OnceCell<String>,
    /// A random number that distinguishes this coordinator's remote sessions from those of its predecessors.
    pub(super) tenure: OnceCell<u32>,
    /// The global transaction ids of the commits in progress.
    pub(super) running: Rc<RefCell<BTreeSet<String>>>,
    pub(super) speakers: Speakers,
    pub(super) news: News,
    pub(crate) doubts: Doubts,
    /// The schema changes of prepared transactions, by their numbers.
    pub(crate) shapes: RefCell<BTreeMap<u32, Shape>>,
    /// The log index of the newest commit of a prepared transaction, which may not be durable yet.
    pub(crate) decided: Cell<LogIndex>,
    /// The log index of the newest DDL or sequence reservation, which may not be durable yet. Any remote row can depend
    /// on it.
    pub(crate) defined: Cell<LogIndex>,
    /// Whether there may be decision records to delete.
    has_notes: Cell<bool>,
    /// Held shared while a distributed snapshot is taken. A commit acquires it exclusively before it takes effect on
    /// other replica sets.
    pub(super) moments: tokio::sync::RwLock<()>,
    /// The log index of the newest local commit that a distributed snapshot has seen, which may not be durable yet.
    pub(super) seen: Cell<LogIndex>,
    pub(crate) shared: Shared,
    looked: Cell<Option<Instant>>,
    /// Held during a rebalancing round.
    pub(super) balances: tokio::sync::Mutex<()>,
    pub(super) rebalancer: Rebalancer,
    /// The table whose replica sets are currently changing its engine.
    pub(super) changes_engine: RefCell<Option<Arc<Table>>>,
    /// The error of the last rebalancing round, or an empty string.
    pub(super) misplaced: RefCell<String>,
    /// The removal flag of each replica set, which its remote sessions share.
    pub(super) departures: RefCell<BTreeMap<String, Departure>>,
}

impl Default for Undertakings {
    fn default() -> Self {
        Self {
            name: OnceCell::default(),
            tenure: OnceCell::default(),
            running: Rc::default(),
            speakers: Speakers::default(),
            news: News::default(),
            doubts: Doubts::default(),
            shapes: RefCell::default(),
            decided: Cell::new(LogIndex::ZERO),
            defined: Cell::new(LogIndex::ZERO),
            has_notes: Cell::new(true),
            moments: tokio::sync::RwLock::default(),
            seen: Cell::new(LogIndex::ZERO),
            shared: Shared::default(),
            looked: Cell::default(),
            balances: tokio::sync::Mutex::default(),
            rebalancer: Rebalancer::default(),
            changes_engine: RefCell::default(),
            misplaced: RefCell::default(),
            departures: RefCell::default(),
        }
    }
}

/// Registers the global transaction id of a commit in progress, until it is dropped.
pub(super) struct Undertaking {
    pub(super) name: String,
    running: Rc<RefCell<BTreeSet<String>>>,
}

impl Drop for Undertaking {
    fn drop(&mut self) {
        self.running.borrow_mut().remove(&self.name);
    }
}

/// Returns whether a text is a cluster id.
fn is_mark(text: &str) -> bool {
    let digits = text.strip_prefix(MARK);
    digits.is_some_and(|digits| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Returns whether `gid` identifies a distributed transaction, as opposed to a client's own prepared transaction.
pub(crate) fn is_undertaking(gid: &str) -> bool {
    gid.rsplit_once(':').is_some_and(|(database, _)| is_mark(database))
}

impl Core {
    /// Returns whether remote replica sets store tables or may do so.
    pub fn has_far_tiers(&self) -> bool {
        self.has_far_tiers.get()
    }

    /// Returns the ids of the clusters for which this replica set stores tables.
    pub fn keeps_for(&self) -> BTreeSet<String> {
        let catalogs: Vec<_> = self.databases.borrow().values().map(|database| database.catalog()).collect();
        let texts = catalogs.iter().flat_map(|catalog| catalog.comments().map(|(_, text)| &**text));
        texts.filter(|text| is_mark(text)).map(str::to_owned).collect()
    }

    /// Returns whether the shard has failed permanently and can no longer commit.
    pub fn has_failed(&self) -> bool {
        self.with_shard(|shard| shard.poisoned().is_some())
    }

    /// Allocates and registers a global transaction id.
    pub(super) async fn undertake(self: &Rc<Self>) -> Result<Undertaking, SqlError> {
        let name = format!("{}:{:016x}", self.name_for_others().await?, self.next_random());
        let running = self.undertakings.running.clone();
        running.borrow_mut().insert(name.clone());
        self.undertakings.has_notes.set(true);
        Ok(Undertaking { name, running })
    }

    /// Returns the cluster id, by which other replica sets identify this database. It is generated and stored on first
    /// use, and is the prefix of all global transaction ids.
    pub async fn name_for_others(&self) -> Result<String, SqlError> {
        if let Some(name) = self.undertakings.name.get() {
            return Ok(name.clone());
        }
        let new = format!("{MARK}{:016x}{:016x}", self.next_random(), self.next_random());
        let name = self.in_transaction(|shard, txn| decided::name(shard, txn, new)).await?;
        Ok(self.undertakings.name.get_or_init(|| name).clone())
    }

    /// Runs `work` on catalog rows in a transaction of its own, and returns once the result is durable.
    pub(super) async fn in_transaction<T>(
        &self,
        work: impl FnOnce(&mut Shard, &mut Txn) -> Result<T, CatalogError>,
    ) -> Result<T, SqlError> {
        let (found, commit) = self.with_shard(|shard| {
            let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).map_err(txn_error)?;
            shard.begin_statement(&mut txn).map_err(txn_error)?;
            let found = match work(shard, &mut txn) {
                Ok(found) => found,
                Err(error) => {
                    shard.abort(txn);
                    return Err(catalog_error(error));
                }
            };
            Ok::<_, SqlError>((found, shard.commit(txn).map_err(txn_error)?))
        })?;
        self.services.kick();
        self.until_sure(commit.wait.unwrap_or(LogIndex::ZERO)).await?;
        Ok(found)
    }

    async fn until_sure(&self, index: LogIndex) -> Result<(), SqlError> {
        match self.waits.durable(index).await {
            Fate::Happened => Ok(()),
            _ => Err(SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, "the transaction log has failed")),
        }
    }

    /// Waits until a replica set has been notified of all earlier commits that changed any of these rows.
    pub(super) async fn until_heard(self: &Rc<Self>, cluster: &Arc<str>, rows: &Rows) -> Result<(), SqlError> {
        let Undertakings { news, running, .. } = &self.undertakings;
        let upto = news.count.get();
        loop {
            let change = news.change.notified();
            let knows = news.knows(cluster, upto, rows, &running.borrow());
            match knows {
                _ if fault!(ReadOldNews) => return Ok(()),
                Knows::All => return Ok(()),
                Knows::Soon => change.await,
                Knows::Perhaps => self.settle_cluster(cluster, false).await?,
            }
        }
    }

    /// Resolves in-doubt transactions and deletes obsolete decision records. The server calls this periodically. Apart
    /// from occasional polling, it contacts only replica sets that have unresolved work.
    pub async fn settle_tiers(self: &Rc<Self>) -> Result<(), SqlError> {
        let Undertakings { news, running, has_notes, looked, .. } = &self.undertakings;
        let now = self.moment();
        let since = |moment| now.duration_since(moment);
        let looks = since(self.began.0) < ALERT || looked.get().is_none_or(|last| since(last) > LOOK);
        let mut over = BTreeMap::new();
        if has_notes.replace(false) {
            let at_work = running.borrow().clone();
            over = self.in_transaction(|shard, txn| decided::all(shard, txn)).await?;
            let notes = over.len();
            over.retain(|name, _| !at_work.contains(name));
            has_notes.set(notes > 0 || !at_work.is_empty());
        }
        if looks {
            looked.set(Some(now));
        }
        let mut done = Ok(());
        for (cluster, _) in self.far_tiers().iter().flat_map(|tier| &tier.clusters) {
            let is_in =
                |clusters: &Vec<String>| clusters.is_empty() || clusters.iter().any(|other| **other == **cluster);
            let forgets = over.values().any(is_in);
            let knows = news.knows(cluster, news.count.get(), &Rows::any(), &running.borrow());
            if forgets || looks || knows == Knows::Perhaps {
                let settled = self.settle_cluster(cluster, forgets).await;
                if settled.is_err() {
                    over.retain(|_, clusters| !is_in(clusters));
                }
                done = done.and(settled);
            }
        }
        if !over.is_empty() {
            self.in_transaction(|shard, txn| over.keys().try_for_each(|one| decided::forget(shard, txn, one))).await?;
        }
        done
    }

    /// Commits or rolls back the abandoned prepared transactions on a replica set. With `for_good`, also waits until
    /// the outcomes are durable there.
    pub(super) async fn settle_cluster(self: &Rc<Self>, cluster: &Arc<str>, for_good: bool) -> Result<(), SqlError> {
        let name = self.name_for_others().await?;
        let Undertakings { news, running, .. } = &self.undertakings;
        if !news.is_ours(cluster) {
            self.check_rows_of(cluster, &name).await?;
            if !self.is_copy {
                self.end_old_branches(&mut self.speak_to(cluster, &self.config.database).await?).await?;
            }
            news.note_ours(cluster);
        }
        if self.is_copy {
            // Only the leader knows which commits are in progress. To a follower, each of them would look abandoned.
            news.trust(cluster, news.count.get(), &running.borrow());
            return Ok(());
        }
        self.find_out(cluster).await?;
        let upto = news.count.get();
        let mut asked = self.speak_to(cluster, &self.config.database).await?;
        let query = format!("SELECT gid, database FROM pg_prepared_xacts WHERE starts_with(gid, '{name}:')");
        let rows = asked.command(&query).await?;
        let mut prepared: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for row in rows {
            if let [Some(transaction), Some(database)] = row.as_slice() {
                prepared.entry(database.clone()).or_default().push(transaction.clone());
            }
        }
        // Read the running commits before the decisions: a transaction that commits in between has then left its
        // decision record.
        let at_work = running.borrow().clone();
        let decided = self.in_transaction(|shard, txn| decided::all(shard, txn)).await?;
        let promised: BTreeSet<String> = self.promises(&name).into_iter().map(|promise| promise.name).collect();
        for (database, transactions) in &prepared {
            let mut branch = self.speak_to(cluster, database).await?;
            for transaction in transactions.iter().filter(|one| !at_work.contains(*one) && !promised.contains(*one)) {
                let decision = if decided.contains_key(transaction) { "COMMIT" } else { "ROLLBACK" };
                let said = branch.command(&format!("{decision} PREPARED '{transaction}'")).await;
                // The transaction's own session may have finished it first.
                said.map(drop).or_else(|error| match error.fields().state {
                    SqlState::UNDEFINED_OBJECT => Ok(()),
                    _ => Err(error),
                })?;
            }
        }
        if for_good && !fault!(ForgetTooEarly) {
            self.write_through(&mut asked).await?;
        }
        news.trust(cluster, upto, &at_work);
        Ok(())
    }

    /// Fails with 55000 if a replica set stores the tables of another cluster. A restored cluster has a new id, and may
    /// mistakenly be configured with the replica sets of the original.
    async fn check_rows_of(&self, cluster: &Arc<str>, name: &str) -> Result<(), SqlError> {
        for database in self.databases_with_rows_on(cluster) {
            self.check_marks(cluster, &database, name).await?;
        }
        Ok(())
    }

    /// Fails with 55000 if the tables of one database on a replica set carry only other cluster ids.
    pub(super) async fn check_marks(&self, cluster: &str, database: &str, name: &str) -> Result<(), SqlError> {
        let mut asked = self.speak_to(cluster, database).await?;
        let query = format!("SELECT DISTINCT description FROM pg_description WHERE starts_with(description, '{MARK}')");
        let marks = asked.command(&query).await?;
        let marks: Vec<String> = marks.into_iter().flatten().flatten().filter(|text| is_mark(text)).collect();
        if !marks.is_empty() && !marks.iter().any(|mark| mark == name) {
            let message = format!("replica set \"{cluster}\" stores the tables of another cluster");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(
                "A restored cluster needs its own replica sets. Restore the other directories of the backup, \
                 and check cluster.tiers.",
            ));
        }
        Ok(())
    }

    /// Makes everything that a replica set has done so far durable, by preparing and rolling back an empty transaction.
    async fn write_through(self: &Rc<Self>, cluster: &mut Branch) -> Result<(), SqlError> {
        let mark = self.undertake().await?;
        cluster.command(&format!("BEGIN; PREPARE TRANSACTION '{}'", mark.name)).await?;
        cluster.command(&format!("ROLLBACK PREPARED '{}'", mark.name)).await?;
        Ok(())
    }

    /// Returns the coordinator's prepared distributed transactions that no session is committing.
    fn promises(&self, own: &str) -> Vec<Left> {
        let running = self.undertakings.running.borrow();
        let table = self.prepared.table();
        let left = table.iter().filter(|(_, one)| {
            one.promised
                && !running.contains(&one.gid)
                && one.gid.strip_prefix(own).is_some_and(|rest| rest.starts_with(':'))
        });
        let left =
            left.map(|(number, one)| Left { number: *number, name: one.gid.clone(), clusters: one.clusters.clone() });
        left.collect()
    }

    /// Decides the coordinator's abandoned prepared transactions that have this replica set as a participant.
    async fn find_out(self: &Rc<Self>, cluster: &str) -> Result<(), SqlError> {
        let own = self.name_for_others().await?;
        for left in self.promises(&own).into_iter().filter(|left| left.clusters.iter().any(|other| other == cluster)) {
            let mut all = true;
            for other in &left.clusters {
                all = all && self.has_promised(other, &left.name).await?;
            }
            let decision = if all { Decision::Commit } else { Decision::Abort };
            // Another session may have resolved it first, and its number may have been reused.
            if self.prepared.table().get(&left.number).is_none_or(|one| one.gid != left.name) {
                continue;
            }
            match self.decide(left.number, decision) {
                Ok(index) => {
                    self.services.kick();
                    self.until_sure(index).await?;
                }
                // Another session has resolved it first.
                Err(TxnError::NotPrepared) => {}
                Err(error) => return Err(txn_error(error)),
            }
        }
        Ok(())
    }

    /// Returns whether a replica set has durably prepared a transaction.
    async fn has_promised(self: &Rc<Self>, cluster: &str, transaction: &str) -> Result<bool, SqlError> {
        let mut asked = self.speak_to(cluster, &self.config.database).await?;
        let found = asked.command(&format!("SELECT 1 FROM pg_prepared_xacts WHERE gid = '{transaction}'")).await?;
        if !found.is_empty() {
            self.write_through(&mut asked).await?;
        }
        Ok(!found.is_empty())
    }

    pub(super) async fn speak_to(&self, tier: &str, database: &str) -> Result<Branch, SqlError> {
        let line = self.reach(tier).await.map_err(|reason| unreachable(tier, &reason))?;
        Branch::open(line, &self.config.owner, database, None).await
    }
}

/// A prepared transaction on the coordinator whose session no longer exists.
struct Left {
    number: u32,
    name: String,
    clusters: Vec<String>,
}
