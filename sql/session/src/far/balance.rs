//! Rebalancer. Moves the rows of sharded tables when a replica set is added, is removed or changes its weight.
//!
//! ```text
//!   begin   create the tables on new replica sets            old and new shares; no row has moved
//!   step    move the next key range, in one transaction      keys up to this one are at their new location
//!   ...     steps are short; clients use the tables between them
//!   end     drop the tables from sets that have no buckets   new shares
//! ```
//!
//! Tables of one tier whose distribution keys have the same types move together, so that joins and foreign keys stay
//! local to one replica set. The position of a move is stored in the catalog and commits with the moved rows, so the
//! move resumes after any crash.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::fault;
use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_binder::FarTier;
use cairn_sql_binder::ddl::{Ddl, SetTier};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spread::{Moving, Shares, Spread};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::{decode_key, encode_key};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::answer::Value;
use super::copies::wants_copies;
use super::gather::ROWS_MAX;
use super::join::{Joined, quoted};
use super::moved::Load;
use super::placement::{ClosedGate, outlast_snapshots};
use super::progress::Scan;
use super::seat::Seat;
use super::spread::{columns, names, parameters, set_of};
use crate::cancel::CancelFlag;
use crate::core::Core;
use crate::ddl::{Work, stop};
use crate::failure::Failure;
use crate::own_statement::Nobody;
use crate::session::{ConnectInfo, Session};

/// Maximum number of rows per statement.
const ROWS_AT_ONCE: usize = 500;
/// Minimum pause between two steps. The pause lasts at least as long as the step did, so that clients have the tables
/// to themselves for half of the time.
const PAUSE: Duration = Duration::from_millis(5);
/// The `lock_timeout` for the final table lock after a whole table has been copied. The wait blocks DDL. On timeout the
/// copy is discarded and repeated later.
const TRIES: &str = "5s";
/// Time limit for dropping tables from a departing replica set. After it the tables stay behind, unreachable for
/// clients.
const DROPS: Duration = Duration::from_secs(5);
/// How long a step waits for READ ONLY transactions that need a table on the replica set that it is about to leave.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(1);

/// Identifies the tables that move together: by tier, replica sets and distribution key types.
type Family<'a> = (&'a str, &'a Vec<Arc<str>>, Vec<u32>);

/// The next rebalancing step for a group of tables.
#[derive(Debug)]
enum Step {
    /// Continue a move that is in progress.
    Move(Vec<Arc<Table>>),
    /// Start a move to these replica sets, with these shares.
    Begin(Vec<Arc<Table>>, Vec<Arc<str>>, Shares),
    /// Drop the tables from the replica set at this position, which has none of their rows.
    Leave(Vec<Arc<Table>>, usize),
    /// Move an unsharded table to this replica set.
    Whole(Arc<Table>, Arc<str>),
    /// Create a replica of a global table on this replica set.
    Copy(Arc<Table>, Arc<str>),
    /// Drop the replicas of a global table that these replica sets no longer need.
    Forget(Arc<Table>, Vec<Arc<str>>),
}

/// Tables, by qualified name, that remain to be dropped from departing replica sets. No step depends on such a replica
/// set, because it may be down.
struct Left {
    clusters: Vec<Arc<str>>,
    names: Vec<String>,
}

impl Step {
    fn tables(&self) -> &[Arc<Table>] {
        match self {
            Self::Move(tables) | Self::Begin(tables, ..) | Self::Leave(tables, _) => tables,
            Self::Whole(table, _) | Self::Copy(table, _) | Self::Forget(table, _) => std::slice::from_ref(table),
        }
    }

    /// Returns the next step, ignoring the tables in `except`.
    fn next(catalog: &Catalog, tiers: &[FarTier], except: &BTreeSet<Oid>) -> Option<Self> {
        let copies = catalog.tables().filter(|table| !except.contains(&table.oid));
        if let Some(copies) = copies.into_iter().find_map(|table| Self::copies_of(table, catalog, tiers)) {
            return Some(copies);
        }
        let mut families: BTreeMap<Family<'_>, Vec<Arc<Table>>> = BTreeMap::new();
        let mut whole = None;
        for table in catalog.tables().filter(|table| !table.clusters.is_empty() && !except.contains(&table.oid)) {
            let Some(tier) = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref()) else {
                continue;
            };
            if table.spread.is_some() {
                let types: Vec<u32> = columns(table).iter().map(|column| table.columns[*column].ty.id.0).collect();
                families.entry((tier.name.as_str(), &table.clusters, types)).or_default().push(table.clone());
            } else if tier.weight(&table.clusters[0]) == 0 {
                let other = tier.clusters.iter().find(|(_, weight)| *weight > 0);
                whole = whole.or(other.map(|(other, _)| Self::Whole(table.clone(), other.clone())));
            }
        }
        let step = |((name, clusters, types), tables): (&Family<'_>, &Vec<Arc<Table>>)| {
            let (tier, mut tables) = (tiers.iter().find(|tier| tier.name == *name)?, tables.clone());
            // Tables that arrive from another tier adopt the placement of the tables already in this tier, so that
            // joined rows are co-located.
            let is_there = |((own, others, alike), _): &(&Family<'_>, _)| {
                (own, alike) == (name, types)
                    && others.iter().all(|one| tier.weight(one) > 0 && !clusters.contains(one))
            };
            let is_new = clusters.iter().all(|one| tier.clusters.iter().all(|(own, _)| own != one));
            let there = families.iter().find(is_there).filter(|_| is_new).map(|(_, tables)| &*tables[0]);
            // Placements can differ within a group: a table may have been added or skipped while the others moved.
            while let Some(spread) = tables.first().and_then(|table| table.spread.clone()) {
                let alike = tables.extract_if(.., |table| table.spread.as_ref() == Some(&spread)).collect();
                let step = Self::of_family(alike, &spread, clusters, tier, there);
                if step.is_some() {
                    return step;
                }
            }
            None
        };
        families.iter().find_map(step).or(whole)
    }

    /// Returns the next step for tables that move together. If `there` is set, they adopt that table's placement on
    /// other replica sets.
    fn of_family(
        tables: Vec<Arc<Table>>,
        spread: &Spread,
        clusters: &[Arc<str>],
        tier: &FarTier,
        there: Option<&Table>,
    ) -> Option<Self> {
        if spread.moving.is_some() {
            return Some(Self::Move(tables));
        }
        if let Some(Table { clusters: others, spread: Some(Spread { shares, moving: None }), .. }) = there {
            return Some(Self::Begin(tables, [clusters, others].concat(), shares.behind(clusters.len())));
        }
        let (all, shares) = wanted_shares(spread, clusters, tier);
        if shares != spread.shares {
            return Some(Self::Begin(tables, all, shares));
        }
        emptied_set(spread, clusters, tier).map(|left| Self::Leave(tables, left))
    }

    fn copies_of(table: &Arc<Table>, catalog: &Catalog, tiers: &[FarTier]) -> Option<Self> {
        // A replica set that is being drained needs its replica until its last row has moved.
        let has_rows = |cluster| catalog.tables().any(|other| other.clusters.contains(cluster));
        let all = || tiers.iter().flat_map(|tier| &tier.clusters);
        let all = || all().filter(|(cluster, weight)| *weight > 0 || has_rows(cluster)).map(|(cluster, _)| cluster);
        let wanted = wants_copies(table, catalog);
        let extra = table.copies.iter().filter(|copy| !wanted || !all().any(|cluster| cluster == *copy));
        let extra: Vec<Arc<str>> = extra.cloned().collect();
        if !extra.is_empty() {
            return Some(Self::Forget(table.clone(), extra));
        }
        // Tables that this table references are replicated first.
        let is_ready = |target: &Table| all().all(|cluster| target.copies.contains(cluster));
        let mut targets = table.foreign_keys.iter().map(|key| key.target).filter(|target| *target != table.oid);
        if !wanted || !targets.all(|target| catalog.table(target).is_some_and(|target| is_ready(target))) {
            return None;
        }
        all().find(|cluster| !table.copies.contains(cluster)).map(|cluster| Self::Copy(table.clone(), cluster.clone()))
    }
}

/// The replica sets and shares that a table should have under its tier's weights. Its current sets come first.
pub(super) fn wanted_shares(spread: &Spread, sets: &[Arc<str>], tier: &FarTier) -> (Vec<Arc<str>>, Shares) {
    let mut all = sets.to_vec();
    let others = tier.clusters.iter().filter(|(one, weight)| *weight > 0 && !sets.contains(one));
    all.extend(others.map(|(one, _)| one.clone()));
    let weights: Vec<u32> = all.iter().map(|set| tier.weight(set)).collect();
    (all, spread.shares.toward(&weights))
}

/// The position of a replica set that has neither buckets nor weight, so that the table can be dropped from it.
pub(super) fn emptied_set(spread: &Spread, sets: &[Arc<str>], tier: &FarTier) -> Option<usize> {
    let sizes = spread.shares.sizes(sets.len());
    (0..sets.len()).find(|at| sets.len() > 1 && sizes[*at] == 0 && tier.weight(&sets[*at]) == 0)
}

impl Core {
    /// Rebalances all databases until no work is left. The server calls this periodically.
    pub async fn balance_tiers(self: &Rc<Self>) -> Result<(), SqlError> {
        loop {
            let (mut done, mut is_held) = (Ok(()), false);
            let shared = self.shared.borrow().clone();
            let first = shared.name_of_first().unwrap_or(&self.config.database);
            let others = shared.databases.iter().filter(|other| !other.closed).map(|other| other.name.as_str());
            for database in std::iter::once(first).chain(others) {
                let mut held = BTreeSet::new();
                done = done.and(self.balance_unless_held(database, &mut held).await);
                is_held |= !held.is_empty();
            }
            done = done.and(self.forget_sets().await);
            let trouble = done.as_ref().err().map(|error: &SqlError| error.fields().message.clone());
            // Success stores an empty string, which clears the error of an earlier round.
            self.undertakings.misplaced.replace(trouble.unwrap_or_default());
            // A busy table is often locked. Retry it now instead of waiting for the next periodic call.
            if !is_held {
                return done;
            }
        }
    }

    /// Rebalances one database. Tables that other transactions have locked are retried for as long as `waits` returns
    /// true.
    pub(super) async fn balance(self: &Rc<Self>, database: &str, waits: impl Fn() -> bool) -> Result<(), SqlError> {
        loop {
            let mut held = BTreeSet::new();
            let done = self.balance_unless_held(database, &mut held).await;
            if held.is_empty() || !waits() {
                return done;
            }
        }
    }

    /// Runs one round. Tables that other transactions have locked are skipped and added to `held`. Returns the first
    /// error at the end of the round.
    async fn balance_unless_held(self: &Rc<Self>, database: &str, held: &mut BTreeSet<Oid>) -> Result<(), SqlError> {
        let _alone = self.undertakings.balances.lock().await;
        // Tables whose step has failed are skipped until the next round.
        let mut stuck = BTreeSet::new();
        let mut done = Ok(());
        let mut session: Option<Session> = None;
        let rebalancer = &self.undertakings.rebalancer;
        while !self.has_failed() {
            let (oid, catalog) = self.find_database(database, &self.config.owner).map(|it| (it.oid, it.catalog()))?;
            let except = &stuck | &*held;
            let Some(step) = Step::next(&catalog, &self.far_tiers(), &except) else {
                rebalancer.retain(oid, &except);
                break;
            };
            let session = match &mut session {
                Some(session) => session,
                none => none.insert(self.session_of_its_own("cairn moves rows", database)?),
            };
            let began = self.moment();
            let outcome = tokio::select! {
                biased;
                outcome = session.next_step(&except) => outcome,
                never = self.watch_blockers(oid, step.tables()) => match never {},
            };
            rebalancer.txn.set(None);
            if let Err(failure) = outcome {
                let error = SqlError::from(failure);
                let meets_others =
                    [SqlState::LOCK_NOT_AVAILABLE, SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED]
                        .contains(&error.fields().state);
                let message = (!meets_others).then_some(error.fields().message.as_str());
                rebalancer.record_failure(oid, step.tables(), message);
                let tables = step.tables().iter().map(|table| table.oid);
                match step {
                    _ if !meets_others => {
                        stuck.extend(tables);
                        done = done.and(Err(error));
                    }
                    // Retry at once: rows that reference the global table cannot move to the replica set before it.
                    Step::Copy(..) => {}
                    _ => held.extend(tables),
                }
            } else {
                rebalancer.record_success(oid, step.tables());
            }
            self.pause(self.moment().duration_since(began).max(PAUSE)).await;
        }
        if let Some(mut session) = session {
            session.close();
        }
        done
    }

    /// Opens an internal session for background work, with `name` as its `application_name`.
    pub(super) fn session_of_its_own(self: &Rc<Self>, name: &str, database: &str) -> Result<Session, SqlError> {
        let settings = [
            ("application_name", name),
            ("default_transaction_isolation", "read committed"),
            // Roughly bounds how long clients queue behind the session's lock requests.
            ("lock_timeout", "300ms"),
            // Moved rows must not trigger foreign key checks, referential actions or triggers.
            ("session_replication_role", "replica"),
        ];
        let info = ConnectInfo {
            user: self.config.owner.clone(),
            database: Some(database.to_owned()),
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            origin: Default::default(),
            process: (self.next_random() >> 33) as i32,
            cancel: CancelFlag::default(),
        };
        Session::open(self.clone(), info)
    }
}

impl Session {
    async fn next_step(&mut self, except: &BTreeSet<Oid>) -> Result<(), Failure> {
        let mut gate = None;
        let left = self.with_catalog(async |session| session.take_step(except, &mut gate).await).await?;
        drop(gate);
        if let Some(Left { clusters, names }) = left {
            for cluster in &clusters {
                let _ = self.with_catalog(async |session| session.drop_left(cluster, &names).await).await;
            }
        }
        Ok(())
    }

    /// Runs `work` in a transaction of its own that holds the catalog lock.
    async fn with_catalog<T>(&mut self, work: impl AsyncFnOnce(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        self.note_time();
        self.ensure_transaction(None)?;
        self.core.undertakings.rebalancer.txn.set(Some(self.presence.txn.get()));
        let done = async {
            self.begin_statement()?;
            self.lock_catalog(None).await?;
            work(self).await
        };
        match done.await {
            Ok(done) => Ok(self.commit(&mut Nobody).await.map(|()| done)?),
            Err(failure) => {
                self.abort(&mut Nobody);
                Err(failure)
            }
        }
    }

    /// Drops tables from a replica set, except those that the catalog has placed on it again.
    async fn drop_left(&mut self, cluster: &Arc<str>, names: &[String]) -> Result<(), Failure> {
        let catalog = self.catalog();
        let there = catalog.tables().filter(|table| table.is_on(cluster));
        let there: BTreeSet<String> = there.map(|table| self.full_name(table)).collect();
        let left = names.iter().filter(|name| !there.contains(*name));
        let commands: Vec<String> = left.map(|name| format!("DROP TABLE IF EXISTS {name} CASCADE")).collect();
        self.command_on(cluster, &commands, Some(self.core.moment() + DROPS)).await
    }

    /// Runs the next step, and returns the tables to drop after the commit. A step that closes the snapshot gate stores
    /// the guard in `gate`, and the caller holds it until the commit.
    async fn take_step(
        &mut self,
        except: &BTreeSet<Oid>,
        gate: &mut Option<ClosedGate>,
    ) -> Result<Option<Left>, Failure> {
        let (core, database) = (self.core.clone(), self.database.oid);
        let Some(step) = Step::next(&self.catalog(), &self.core.far_tiers(), except) else { return Ok(None) };
        match step {
            Step::Move(tables) => {
                self.until_answered(&tables[0].clusters).await?;
                self.estimate_rows(&tables).await?;
                self.shut_out_users(&tables).await?;
                self.outlast_commits(&tables, None).await?;
                self.move_some(&tables).await?;
            }
            Step::Begin(tables, clusters, shares) => {
                let old = &tables[0].clusters;
                let sets: Vec<Arc<str>> = clusters.iter().filter(|cluster| !old.contains(cluster)).cloned().collect();
                if !sets.is_empty() {
                    self.make_there(&tables, &Seat::beside(&tables[0], sets), None).await?;
                }
                self.shut_out_users(&tables).await?;
                let begin = |spread: &Spread| {
                    let moving = Moving { shares: shares.clone(), upto: Vec::new() };
                    Spread { moving: Some(moving), ..spread.clone() }
                };
                self.change_places(&tables, begin, &clusters).await?;
            }
            Step::Leave(tables, left) => {
                let mut clusters = tables[0].clusters.clone();
                let leaves = vec![clusters.remove(left)];
                outlast_snapshots(&core, database, &tables, &leaves[0], SNAPSHOT_WAIT).await?;
                let without = |spread: &Spread| Spread::at_rest(spread.shares.without(left));
                let change = async |session: &mut Self| session.change_places(&tables, without, &clusters).await;
                return self.take_from(leaves, &tables, change).await.map(Some);
            }
            Step::Whole(table, cluster) => {
                // The commit drops the table from its old replica set, so no snapshot may need it by then.
                let (tables, old) = ([table.clone()], table.clusters[0].clone());
                outlast_snapshots(&core, database, &tables, &old, SNAPSHOT_WAIT).await?;
                core.undertakings.rebalancer.record_copying(database, &tables);
                let new = SetTier {
                    tier: table.tier.as_deref().unwrap_or_default().to_owned(),
                    clusters: vec![cluster],
                    distribution: table.distribution.clone(),
                    spread: None,
                    table,
                };
                let users = self.tables_of(&Ddl::SetTier(new.clone()));
                self.settings.set("lock_timeout", Some(TRIES), true)?;
                self.set_tier(&new, &users, None, &mut Nobody).await?;
                *gate = Some(ClosedGate::new(&core, database));
                outlast_snapshots(&core, database, &tables, &old, SNAPSHOT_WAIT).await?;
            }
            Step::Copy(table, cluster) => {
                let (tables, seat) = (std::slice::from_ref(&table), Seat::beside(&table, vec![cluster.clone()]));
                self.make_there(tables, &seat, None).await?;
                self.settings.set("lock_timeout", Some(TRIES), true)?;
                let there = Table { clusters: seat.sets, ..(*table).clone() };
                self.transport((&table, &there), tables, None).await?;
                let copies = table.copies.iter().cloned().chain([cluster]).collect();
                self.put_tables(&[Table { copies, ..(*table).clone() }]).await?;
            }
            Step::Forget(table, extra) => {
                let copies = table.copies.iter().filter(|copy| !extra.contains(copy)).cloned().collect();
                let change =
                    async |session: &mut Self| session.put_tables(&[Table { copies, ..(*table).clone() }]).await;
                return self.take_from(extra, std::slice::from_ref(&table), change).await.map(Some);
            }
        }
        Ok(None)
    }

    /// Applies a catalog `change` that removes these tables from `clusters`. Replica sets that stay in their tier drop
    /// the tables in the same transaction, because leftover tables would conflict with later DDL. Returns the others.
    async fn take_from(
        &mut self,
        clusters: Vec<Arc<str>>,
        tables: &[Arc<Table>],
        change: impl AsyncFnOnce(&mut Self) -> Result<(), Failure>,
    ) -> Result<Left, Failure> {
        let tiers = self.core.far_tiers();
        let (stay, go): (Vec<_>, _) =
            clusters.into_iter().partition(|one| tiers.iter().any(|tier| tier.weight(one) > 0));
        let names: Vec<String> = tables.iter().map(|table| self.full_name(table)).collect();
        self.until_answered(&stay).await?;
        self.shut_out_users(tables).await?;
        change(self).await?;
        for cluster in &stay {
            self.drop_left(cluster, &names).await?;
        }
        Ok(Left { clusters: go, names })
    }

    async fn until_answered(&mut self, clusters: &[Arc<str>]) -> Result<(), Failure> {
        let answer = async |session: &mut Self, joined: &mut Joined| Ok(session.order(joined, "SELECT", None).await?);
        for cluster in clusters {
            self.with_branch(cluster, true, None, answer).await?;
        }
        Ok(())
    }

    /// Locks the tables exclusively until the step ends. Call this only after every replica set that the step needs has
    /// responded: one that is starting or electing a leader must not block the clients of the others.
    async fn shut_out_users(&mut self, tables: &[Arc<Table>]) -> Result<(), Failure> {
        let tables = if fault!(MoveUnderWriters) { &[] } else { tables };
        self.take_over(tables, None, async |_| Ok(())).await
    }

    /// Stores the new placement of these tables in the catalog.
    async fn change_places(
        &mut self,
        tables: &[Arc<Table>],
        spread: impl Fn(&Spread) -> Spread,
        clusters: &[Arc<str>],
    ) -> Result<(), Failure> {
        let changed = |table: &Arc<Table>| Table {
            clusters: clusters.to_vec(),
            spread: table.spread.as_ref().map(&spread),
            ..(**table).clone()
        };
        self.put_tables(&tables.iter().map(changed).collect::<Vec<_>>()).await
    }

    async fn put_tables(&mut self, tables: &[Table]) -> Result<(), Failure> {
        let change = |work: &mut Work<'_>| {
            for mut table in tables.iter().cloned() {
                work.edit.mark_rebalanced(&mut table);
                work.edit.put_table(table).map_err(stop)?;
            }
            Ok(String::new())
        };
        self.change_catalog(None, &mut Nobody, false, &[change]).await.map(drop)
    }

    /// Records row counts for the tables that have none: at the start of a move, and after a restart.
    async fn estimate_rows(&mut self, tables: &[Arc<Table>]) -> Result<(), Failure> {
        let (core, database) = (self.core.clone(), self.database.oid);
        for table in tables {
            let Some(Spread { moving: Some(moving), .. }) = &table.spread else { continue };
            if core.undertakings.rebalancer.scan(database, table.oid, moving).is_some() {
                continue;
            }
            let (name, (column, ty)) = (self.full_name(table), first(table));
            let all = format!("SELECT pg_stat_get_live_tuples({}::regclass::oid)", quoted(&name));
            let rows_expected = self.sum_over_sets(table, (&all, &[])).await?;
            let mut rows_scanned = 0;
            if let Some(last) = last_moved(ty, moving)? {
                let (filter, values) = self.between(&column, ty, (None, Some(&last)))?;
                rows_scanned =
                    self.sum_over_sets(table, (&format!("SELECT count(*) FROM {name}{filter}"), &values)).await?;
            }
            let scan = Scan { position: moving.clone(), rows_scanned, rows_expected };
            core.undertakings.rebalancer.record_scan(database, table.oid, Some(scan));
        }
        Ok(())
    }

    /// Adds up the `bigint` that a query returns on each replica set of a table.
    async fn sum_over_sets(&mut self, table: &Table, query: (&str, &[Value])) -> Result<u64, Failure> {
        let mut sum = 0;
        for set in &table.clusters {
            for value in self.answers_of(set, query, &[TypeId::INT8], 1, None).await?.into_iter().flatten() {
                if let Datum::Int8(count) = value {
                    sum += count.unsigned_abs();
                }
            }
        }
        Ok(sum)
    }

    /// Moves the rows of the next key range.
    async fn move_some(&mut self, tables: &[Arc<Table>]) -> Result<(), Failure> {
        let Some(Spread { moving: Some(moving), .. }) = &tables[0].spread else { return Ok(()) };
        let ty = tables[0].columns[columns(&tables[0])[0]].ty.id;
        let after = last_moved(ty, moving)?;
        let mut upto: Option<(Vec<u8>, Datum)> = None;
        for table in tables {
            for set in &table.clusters {
                if let Some(value) = self.far_key(table, set, after.as_ref()).await? {
                    let key = key_of(ty, &value)?;
                    if upto.as_ref().is_none_or(|(least, _)| key < *least) {
                        upto = Some((key, value));
                    }
                }
            }
        }
        let spread = match &upto {
            Some((key, _)) => {
                let shares =
                    tables[0].spread.as_ref().map_or_else(|| moving.shares.clone(), |spread| spread.shares.clone());
                Spread { shares, moving: Some(Moving { shares: moving.shares.clone(), upto: key.clone() }) }
            }
            None => Spread::at_rest(moving.shares.clone()),
        };
        for table in tables {
            let moved = Arc::new(Table { spread: Some(spread.clone()), ..(**table).clone() });
            let range = (after.as_ref(), upto.as_ref().map(|(_, value)| value));
            // Delete from all replica sets before inserting, so that a row that has just arrived is not scanned again.
            let (mut rows, mut scanned) = (Vec::new(), 0);
            for (at, set) in table.clusters.iter().enumerate() {
                rows.extend(self.take_away(&moved, at, set, range, &mut scanned).await?);
            }
            let load = Load::of(moved);
            for rows in rows.chunks(ROWS_AT_ONCE) {
                self.load(&load, rows.to_vec(), None).await?;
            }
            let (rebalancer, database) = (&self.core.undertakings.rebalancer, self.database.oid);
            let scan = rebalancer.scan(database, table.oid, moving).zip(spread.moving.clone());
            let scan =
                scan.map(|(scan, position)| Scan { position, rows_scanned: scan.rows_scanned + scanned, ..scan });
            rebalancer.record_scan(database, table.oid, scan);
        }
        self.change_places(tables, |_| spread.clone(), &tables[0].clusters).await
    }

    /// Returns the value of the first distribution column that ends one step's worth of rows on a replica set, or
    /// `None` if fewer rows remain.
    async fn far_key(
        &mut self,
        table: &Table,
        set: &Arc<str>,
        after: Option<&Datum>,
    ) -> Result<Option<Datum>, Failure> {
        let (column, ty) = first(table);
        let (filter, values) = self.between(&column, ty, (after, None))?;
        let skipped = self.core.config.rows_moved - 1;
        let text = format!(
            "SELECT {column} FROM {}{filter} ORDER BY {column} LIMIT 1 OFFSET {skipped}",
            self.full_name(table)
        );
        let found = self.answers_of(set, (&text, &values), &[ty], 1, None).await?;
        Ok(found.into_iter().flatten().next())
    }

    /// Deletes and returns the rows in a key range that now belong to another replica set. Adds the number of rows in
    /// the range to `scanned`.
    async fn take_away(
        &mut self,
        table: &Table,
        at: usize,
        set: &Arc<str>,
        range: (Option<&Datum>, Option<&Datum>),
        scanned: &mut u64,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let (column, ty) = first(table);
        let (filter, values) = self.between(&column, ty, range)?;
        let (name, key) = (self.full_name(table), columns(table));
        let types =
            |columns: &[usize]| columns.iter().map(|column| table.columns[*column].ty.id).collect::<Vec<TypeId>>();
        let text = format!("SELECT {} FROM {name}{filter}", names(table, key));
        let mut leave: BTreeMap<Vec<u8>, Vec<Datum>> = BTreeMap::new();
        for row in self.answers_of(set, (&text, &values), &types(key), ROWS_MAX, None).await? {
            *scanned += 1;
            if set_of(table, &row)? != at {
                let bytes = row.iter().zip(types(key)).map(|(value, ty)| key_of(ty, value));
                leave.insert(bytes.collect::<Result<Vec<_>, _>>()?.concat(), row);
            }
        }
        let all = Load::columns_of(table);
        let and = if filter.is_empty() { " WHERE" } else { " AND" };
        let mut rows = Vec::new();
        let keys: Vec<Vec<Datum>> = leave.into_values().collect();
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let text = format!(
                "DELETE FROM {name}{filter}{and} ({}) IN ({}) RETURNING {}",
                names(table, key),
                parameters(keys.len(), key.len(), values.len()),
                names(table, &all)
            );
            let mut values = values.clone();
            for key_values in keys {
                values.extend(self.binary(types(key).into_iter().zip(key_values))?);
            }
            rows.extend(self.answers_of(set, (&text, &values), &types(&all), ROWS_MAX - rows.len(), None).await?);
        }
        Ok(rows)
    }

    /// Builds a WHERE clause for the range `(after, upto]` of a column, with its parameters.
    fn between(
        &self,
        column: &str,
        ty: TypeId,
        (after, upto): (Option<&Datum>, Option<&Datum>),
    ) -> Result<(String, Vec<Value>), SqlError> {
        let bounds = [(">", after), ("<=", upto)];
        let given: Vec<(&str, &Datum)> = bounds.into_iter().filter_map(|(sign, value)| Some((sign, value?))).collect();
        let text = given.iter().zip(1..).map(|((sign, _), at)| format!("{column} {sign} ${at}"));
        let text = text.collect::<Vec<_>>().join(" AND ");
        let values = self.binary(given.iter().map(|(_, value)| (ty, *value)))?;
        Ok((if text.is_empty() { text } else { format!(" WHERE {text}") }, values))
    }
}

/// Returns the quoted name and the type of the first column of a table's distribution key.
fn first(table: &Table) -> (String, TypeId) {
    let column = &table.columns[columns(table)[0]];
    (quote_ident(&column.name), column.ty.id)
}

/// Returns the greatest value of the first distribution column whose rows have moved.
fn last_moved(ty: TypeId, moving: &Moving) -> Result<Option<Datum>, SqlError> {
    match moving.upto.as_slice() {
        [] => Ok(None),
        key => Ok(Some(decode_key(ty, KeyOrder::ASC, &mut KeyReader::new(key))?)),
    }
}

fn key_of(ty: TypeId, value: &Datum) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
    Ok(key)
}
