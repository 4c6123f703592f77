//! What becomes of transactions over several tiers when somebody dies on the way.
//!
//! ```text
//!   found here                                       so it
//!   a promise, and everybody else has promised       has committed: as if it had been decided then
//!   a promise, and somebody has not                  has not; when the promise here is gone, it never will
//!   a note that it has committed                     has committed
//!   nothing, and nobody is at work on it             has not
//! ```
//! The note is a row of the catalog ([`decided`]) that the part here writes. A cluster hears that a transaction has committed when the log
//! here has the note, so a promise that stands here alone says that nobody was told yet. The note goes when the logs of all clusters have
//! the decision.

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

/// What the names of databases begin with: as comments they mark the tables that are kept for them.
const MARK: &str = "cairn:";
/// A server that has died may have left something on its way. For so long it is looked for at every opportunity...
const ALERT: Duration = Duration::from_secs(30);
/// ... and then this often.
const LOOK: Duration = Duration::from_secs(60);

/// Transactions over several tiers.
pub(crate) struct Undertakings {
    /// What their names begin with.
    name: OnceCell<String>,
    /// What tells this core's branches from those of earlier ones.
    pub(super) tenure: OnceCell<u32>,
    /// Those that somebody is at work on.
    pub(super) running: Rc<RefCell<BTreeSet<String>>>,
    pub(super) speakers: Speakers,
    pub(super) news: News,
    pub(crate) doubts: Doubts,
    /// What promised transactions make of the schema, by their numbers.
    pub(crate) shapes: RefCell<BTreeMap<u32, Shape>>,
    /// The newest commit of a promise, which the log may not have yet.
    pub(crate) decided: Cell<LogIndex>,
    /// The same for definitions and for numbers that sequences reserve: any row elsewhere may rest on these.
    pub(crate) defined: Cell<LogIndex>,
    /// May there be notes that nobody needs?
    has_notes: Cell<bool>,
    /// Whoever opens snapshots of several clusters reads it; whoever decides something about them waits to write.
    pub(super) moments: tokio::sync::RwLock<()>,
    /// The newest commit here that they have seen, which the log may not have yet.
    pub(super) seen: Cell<LogIndex>,
    pub(crate) shared: Shared,
    looked: Cell<Option<Instant>>,
    /// Whoever moves rows has it.
    pub(super) balances: tokio::sync::Mutex<()>,
    pub(super) rebalancer: Rebalancer,
    /// The table whose clusters move it to another engine now.
    pub(super) changes_engine: RefCell<Option<Arc<Table>>>,
    /// Why rows do not get to where they belong.
    pub(super) misplaced: RefCell<String>,
    /// By cluster: what tells its branches when it leaves.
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

/// One of them, at work.
pub(super) struct Undertaking {
    pub(super) name: String,
    running: Rc<RefCell<BTreeSet<String>>>,
}

impl Drop for Undertaking {
    fn drop(&mut self) {
        self.running.borrow_mut().remove(&self.name);
    }
}

/// Is this the name of a database that keeps tables on other clusters?
fn is_mark(text: &str) -> bool {
    let digits = text.strip_prefix(MARK);
    digits.is_some_and(|digits| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Is this the name of a transaction over several tiers?
pub(crate) fn is_undertaking(gid: &str) -> bool {
    gid.rsplit_once(':').is_some_and(|(database, _)| is_mark(database))
}

impl Core {
    /// Do other clusters keep any tables?
    pub fn has_far_tiers(&self) -> bool {
        self.has_far_tiers.get()
    }

    /// Databases of other clusters whose tables are kept here, by the names that they have given themselves.
    pub fn keeps_for(&self) -> BTreeSet<String> {
        let catalogs: Vec<_> = self.databases.borrow().values().map(|database| database.catalog()).collect();
        let texts = catalogs.iter().flat_map(|catalog| catalog.comments().map(|(_, text)| &**text));
        texts.filter(|text| is_mark(text)).map(str::to_owned).collect()
    }

    /// Will this core never commit anything again?
    pub fn has_failed(&self) -> bool {
        self.with_shard(|shard| shard.poisoned().is_some())
    }

    /// Begins one.
    pub(super) async fn undertake(self: &Rc<Self>) -> Result<Undertaking, SqlError> {
        let name = format!("{}:{:016x}", self.name_for_others().await?, self.next_random());
        let running = self.undertakings.running.clone();
        running.borrow_mut().insert(name.clone());
        self.undertakings.has_notes.set(true);
        Ok(Undertaking { name, running })
    }

    /// The name by which other clusters know this database, with which those of all undertakings begin: chosen once, and kept.
    pub async fn name_for_others(&self) -> Result<String, SqlError> {
        if let Some(name) = self.undertakings.name.get() {
            return Ok(name.clone());
        }
        let new = format!("{MARK}{:016x}{:016x}", self.next_random(), self.next_random());
        let name = self.in_transaction(|shard, txn| decided::name(shard, txn, new)).await?;
        Ok(self.undertakings.name.get_or_init(|| name).clone())
    }

    /// Works on the catalog's rows. What comes back is true for good.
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

    /// Waits until a cluster has heard of everything that has committed before now and changed one of these rows.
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

    /// Finds out and tells what nobody else does. To be called every now and then; asks nobody when nothing is open.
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

    /// Asks a cluster what it has promised, and tells it what has become of that. `for_good`: until its log has it, too.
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
            // Only the leader knows who is at work: to a copy every promise on its way would look like one that was left.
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
        // First who is at work, then what is decided: whoever has ended meanwhile has left a decision.
        let at_work = running.borrow().clone();
        let decided = self.in_transaction(|shard, txn| decided::all(shard, txn)).await?;
        let promised: BTreeSet<String> = self.promises(&name).into_iter().map(|promise| promise.name).collect();
        for (database, transactions) in &prepared {
            let mut branch = self.speak_to(cluster, database).await?;
            for transaction in transactions.iter().filter(|one| !at_work.contains(*one) && !promised.contains(*one)) {
                let decision = if decided.contains_key(transaction) { "COMMIT" } else { "ROLLBACK" };
                let said = branch.command(&format!("{decision} PREPARED '{transaction}'")).await;
                // Its own session may have been quicker.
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

    /// A copy of this database has another name, and its clusters know it by that. 55000 where a cluster has the rows of the other one:
    /// whoever starts a copy may forget to say where its own clusters are.
    async fn check_rows_of(&self, cluster: &Arc<str>, name: &str) -> Result<(), SqlError> {
        for database in self.databases_with_rows_on(cluster) {
            self.check_marks(cluster, &database, name).await?;
        }
        Ok(())
    }

    /// The same for one database there.
    pub(super) async fn check_marks(&self, cluster: &str, database: &str, name: &str) -> Result<(), SqlError> {
        let mut asked = self.speak_to(cluster, database).await?;
        let query = format!("SELECT DISTINCT description FROM pg_description WHERE starts_with(description, '{MARK}')");
        let marks = asked.command(&query).await?;
        let marks: Vec<String> = marks.into_iter().flatten().flatten().filter(|text| is_mark(text)).collect();
        if !marks.is_empty() && !marks.iter().any(|mark| mark == name) {
            let message = format!("replica set \"{cluster}\" has the rows of another database");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(
                "Is one of them a copy? Then it has clusters of its own: see cluster.tiers, and the other directories of the backup.",
            ));
        }
        Ok(())
    }

    /// When this is done, everything that a cluster had done before is in its log.
    async fn write_through(self: &Rc<Self>, cluster: &mut Branch) -> Result<(), SqlError> {
        let mark = self.undertake().await?;
        cluster.command(&format!("BEGIN; PREPARE TRANSACTION '{}'", mark.name)).await?;
        cluster.command(&format!("ROLLBACK PREPARED '{}'", mark.name)).await?;
        Ok(())
    }

    /// Promises of this database's own transactions here that nobody is at work on.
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

    /// Decides what was promised here by somebody who has died, as far as this cluster took part.
    async fn find_out(self: &Rc<Self>, cluster: &str) -> Result<(), SqlError> {
        let own = self.name_for_others().await?;
        for left in self.promises(&own).into_iter().filter(|left| left.clusters.iter().any(|other| other == cluster)) {
            let mut all = true;
            for other in &left.clusters {
                all = all && self.has_promised(other, &left.name).await?;
            }
            let decision = if all { Decision::Commit } else { Decision::Abort };
            // Another session may have been quicker, and the number be somebody else's by now.
            if self.prepared.table().get(&left.number).is_none_or(|one| one.gid != left.name) {
                continue;
            }
            match self.decide(left.number, decision) {
                Ok(index) => {
                    self.services.kick();
                    self.until_sure(index).await?;
                }
                // Another session was quicker.
                Err(TxnError::NotPrepared) => {}
                Err(error) => return Err(txn_error(error)),
            }
        }
        Ok(())
    }

    /// Has a cluster promised its part, so that it cannot forget it?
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

/// A promise whose session has died.
struct Left {
    number: u32,
    name: String,
    clusters: Vec<String>,
}
