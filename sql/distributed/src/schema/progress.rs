//! Rebalancing progress, for `cairn status` and the view `cairn_share`.
//!
//! Which tables are due to move follows from the catalog and the weights, so a report shows a change of weight at once.
//! Row counts, blocking sessions and errors are recorded by the rebalancer, in memory only.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_binder::RemoteTier;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sharding::{BucketMove, BucketPlacement};
use cairn_sql_catalog::system::cluster::{MoveState, Rebalancing, TableMove};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::{ActivityState, SessionActivity};
use cairn_sql_router::moving::CursorId;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::TxnId;

use crate::schema::cancellation::is_cancelled;
use crate::schema::partitions::with_rows;
use crate::schema::rebalancer::{emptied_set, wanted_shares};
use crate::state::CoreStateExt;
use crate::transaction::snapshot_placement::{SnapshotGate, snapshot_readers};

/// A transaction counts as a blocker if the rebalancer waits for it in two consecutive samples this far apart.
const SAMPLE: Duration = Duration::from_millis(100);

/// The part of the rebalancer's state that other sessions read.
#[derive(Default)]
pub(crate) struct Rebalancer {
    /// The transaction of the running step.
    pub(crate) txn: Cell<Option<TxnId>>,
    pub(crate) gate: SnapshotGate,
    /// The cursors that steps of this leader have found at their end.
    pub(crate) finished_cursors: RefCell<BTreeSet<CursorId>>,
    /// The record of each table, by database and table.
    records: RefCell<BTreeMap<(Oid, Oid), Record>>,
}

/// What the rebalancer has recorded about one table.
#[derive(Clone, Default)]
struct Record {
    scan: Option<Scan>,
    /// No row before the position of the move has been skipped.
    is_verified: bool,
    /// The running step copies the whole table.
    is_copying: bool,
    /// Sessions that the last step waited for, with their transactions at that time.
    blockers: Vec<(i32, TxnId)>,
    /// The blockers of the step before that.
    earlier_blockers: Vec<(i32, TxnId)>,
    /// Sessions of other instances that the last step waited for. The catalog leader does not see their transactions
    /// end, so they stay until a step ends without waiting for them.
    remote_blockers: Vec<i32>,
    /// The running step has recorded its blockers.
    has_waited: bool,
    /// The consecutive conflicts, since the last one that a transaction of an earlier attempt caused.
    conflicts: u32,
    /// Why the last step failed.
    error: Option<String>,
}

/// The rebalancer's progress through the rows of a table.
#[derive(Clone)]
pub(crate) struct Scan {
    /// The position that the counts belong to.
    pub(crate) position: BucketMove,
    /// The counts are those of a cancelled move's return, which scans the destinations.
    pub(crate) is_return: bool,
    pub(crate) rows_scanned: u64,
    /// An estimate from the start of the move or of its return.
    pub(crate) rows_expected: u64,
}

impl Rebalancer {
    /// Returns the counts for a table, unless they belong to the other direction, or to another position, as after a
    /// failed commit.
    pub(crate) fn scan(&self, database: Oid, table: Oid, position: &BucketMove, is_return: bool) -> Option<Scan> {
        let scan = self.records.borrow().get(&(database, table))?.scan.clone();
        scan.filter(|scan| scan.position == *position && scan.is_return == is_return)
    }

    pub(crate) fn record_scan(&self, database: Oid, table: Oid, scan: Option<Scan>) {
        self.records.borrow_mut().entry((database, table)).or_default().scan = scan;
    }

    /// Adds a step's counts to those of the tables that store rows. `position` is set if the catalog stores it.
    pub(crate) fn add_scanned(
        &self,
        database: Oid,
        tables: &[Arc<Table>],
        counts: &[u64],
        position: Option<&BucketMove>,
    ) {
        let mut records = self.records.borrow_mut();
        for (table, count) in with_rows(tables).zip(counts) {
            if let Some(scan) = records.get_mut(&(database, table.oid)).and_then(|record| record.scan.as_mut()) {
                scan.rows_scanned += count;
                scan.position = position.unwrap_or(&scan.position).clone();
            }
        }
    }

    /// Returns the scanned rows of all tables in the same move as this one.
    pub(crate) fn rows_scanned(&self, table: &Table) -> u64 {
        let records = self.records.borrow();
        let scans = records.values().filter_map(|record| record.scan.as_ref());
        scans
            .filter(|scan| scan.position.id().is_some_and(|id| Some(id) == table.move_id()))
            .map(|scan| scan.rows_scanned)
            .sum()
    }

    pub(crate) fn is_verified(&self, database: Oid, table: Oid) -> bool {
        self.records.borrow().get(&(database, table)).is_some_and(|record| record.is_verified)
    }

    pub(crate) fn record_verified(&self, database: Oid, table: Oid) {
        self.records.borrow_mut().entry((database, table)).or_default().is_verified = true;
    }

    pub(crate) fn record_copying(&self, database: Oid, tables: &[Arc<Table>]) {
        self.update(database, tables, |record| record.is_copying = true);
    }

    pub(crate) fn record_success(&self, database: Oid, tables: &[Arc<Table>]) {
        self.update(database, tables, |record| {
            *record = Record { scan: record.scan.take(), is_verified: record.is_verified, ..Record::default() }
        });
    }

    /// Records a failed step. `error` is `None` if the step only conflicted with other transactions.
    pub(crate) fn record_failure(&self, core: &Core, database: Oid, tables: &[Arc<Table>], error: Option<&str>) {
        let sessions = core.sessions.all();
        let is_open = |blocker: (i32, TxnId)| {
            sessions.iter().any(|own| (own.process, own.txn.get()) == blocker && own.state.get() != ActivityState::Idle)
        };
        self.update(database, tables, |record| {
            (record.is_copying, record.error) = (false, error.map(str::to_owned));
            let is_repeated = record.blockers.iter().any(|own| record.earlier_blockers.contains(own) && is_open(*own));
            record.conflicts = if error.is_some() || is_repeated { 0 } else { record.conflicts.wrapping_add(1) };
            record.earlier_blockers.clone_from(&record.blockers);
            if !std::mem::take(&mut record.has_waited) {
                record.remote_blockers.clear();
            }
        });
    }

    /// Returns how long a step may wait for a table lock, if that is longer than usual. The wait doubles after each
    /// conflict, so that overlapping transactions cannot starve a move. Clients queue behind it, so 35 short attempts
    /// follow the longest.
    pub(crate) fn extended_lock_wait(&self, database: Oid, table: Oid) -> Option<Duration> {
        let conflicts = self.records.borrow().get(&(database, table))?.conflicts % 40;
        (1..=4).contains(&conflicts).then(|| Duration::from_millis(300 << conflicts))
    }

    /// Discards the records of a database, except for the tables that still have to move.
    pub(crate) fn retain(&self, database: Oid, unfinished: &BTreeSet<Oid>) {
        self.records.borrow_mut().retain(|(own, table), _| *own != database || unfinished.contains(table));
    }

    fn update(&self, database: Oid, tables: &[Arc<Table>], change: impl Fn(&mut Record)) {
        let mut records = self.records.borrow_mut();
        for table in tables {
            change(records.entry((database, table.oid)).or_default());
        }
    }
}

/// Describes the error of a step for the operator, with its remedy.
pub(crate) fn describe_failure(error: &SqlError) -> String {
    let remedy = match error.state() {
        SqlState::DISK_FULL => "Free disk space on the replica set",
        SqlState::OUT_OF_MEMORY => "Give the replica set more memory",
        SqlState::CONNECTION_EXCEPTION => "Start the instances of the replica set, even if they are expelled",
        _ => return error.fields().message.clone(),
    };
    format!("{}. {remedy}; the move then continues.", error.fields().message.trim_end_matches('.'))
}

/// Records these sessions, of any instance, as the blockers of the tables.
pub(crate) fn record_blockers(core: &Core, database: Oid, tables: &[Arc<Table>], processes: &[i32]) {
    let sessions = core.sessions.all();
    let remote = Vec::from_iter(processes.iter().copied().filter(|id| sessions.iter().all(|own| own.process != *id)));
    let blockers = sessions.iter().filter(|session| processes.contains(&session.process));
    let blockers: Vec<_> = blockers.map(|session| (session.process, session.txn.get())).collect();
    core.remote_state.get().rebalancer.update(database, tables, |record| {
        record.blockers.clone_from(&blockers);
        record.remote_blockers.clone_from(&remote);
        record.has_waited = true;
    });
}

/// Runs concurrently with a step, and records whose locks it waits for.
pub(crate) async fn watch_blockers(core: &Core, database: Oid, tables: &[Arc<Table>]) -> Infallible {
    let mut previous: Vec<TxnId> = Vec::new();
    loop {
        core.sleep(SAMPLE).await;
        let txn = core.remote_state.get().rebalancer.txn.get();
        let current = txn.map(|txn| core.with_shard(|shard| shard.blockers(txn))).unwrap_or_default();
        previous.retain(|txn| current.contains(txn));
        if !previous.is_empty() {
            let sessions = core.sessions.all();
            let local = sessions.iter().filter(|own| previous.contains(&own.txn.get())).map(|own| own.process);
            let proxied = previous.iter().filter_map(|txn| core.proxy_lock_owner(*txn));
            record_blockers(core, database, tables, &Vec::from_iter(local.chain(proxied)));
        }
        previous = current;
    }
}

/// Returns the tables of a database whose rows are moving or due to move.
pub(crate) fn table_moves(core: &Core, database: Oid, catalog: &Catalog) -> BTreeMap<Oid, TableMove> {
    let (tiers, sessions) = (core.remote_tiers(), core.sessions.all());
    let records = core.remote_state.get().rebalancer.records.borrow();
    let running: BTreeSet<(i32, TxnId)> = sessions
        .iter()
        .filter(|session| session.state.get() != ActivityState::Idle)
        .map(|session| (session.process, session.txn.get()))
        .collect();
    let blockers_of = |table: &Table| -> Vec<i32> {
        let Some(record) = records.get(&(database, table.oid)) else { return Vec::new() };
        let local = record.blockers.iter().filter(|blocker| running.contains(*blocker)).map(|(process, _)| process);
        local.chain(&record.remote_blockers).copied().collect()
    };
    // No rows move until every replica set has its replicas of the global tables.
    let global = catalog.tables().filter(|table| table.clusters.is_empty());
    let common: Vec<i32> = global.flat_map(|table| blockers_of(table)).collect();
    let describe = |table: &Arc<Table>| {
        let tier = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref())?;
        let record = records.get(&(database, table.oid)).cloned().unwrap_or_default();
        let mut found = planned_move(table, tier, &record)?;
        let blockers: BTreeSet<i32> = blockers_of(table).into_iter().chain(common.iter().copied()).collect();
        (found.blocking_pids, found.error) = (blockers.into_iter().collect(), record.error);
        Some((table.oid, found))
    };
    catalog.tables().filter_map(describe).collect()
}

/// Returns the tiers whose rows are moving or due to move.
pub fn rebalancing(core: &Core) -> Vec<Rebalancing> {
    let mut by_tier = moves_by_tier(core);
    // A global table that cannot be replicated counts as a failed move of the primary replica set's tier.
    let databases = core.databases.borrow();
    for ((database, table), record) in core.remote_state.get().rebalancer.records.borrow().iter() {
        let table = databases.get(database).and_then(|database| database.catalog().table(*table).cloned());
        if record.error.is_some()
            && table.is_some_and(|table| {
                table.clusters.is_empty() && table.tier.as_deref() != Some(RemoteTier::DEFAULT_SHARDS)
            })
        {
            let failed = TableMove { error: record.error.clone(), ..TableMove::default() };
            by_tier.entry(core.config.tier.clone()).or_default().push(failed);
        }
    }
    by_tier.into_iter().map(|(tier, moves)| summarize(tier, &moves)).collect()
}

/// Returns the lines of `cairn status` about rebalancing.
pub fn rebalancing_notes(core: &Core) -> Vec<String> {
    let (mut notes, mut has_error) = (Vec::new(), false);
    for (tier, moves) in moves_by_tier(core) {
        let Rebalancing { tier, tables, percent, blocking_pids, error, .. } = summarize(tier, &moves);
        let started = moves.iter().filter(|one| one.has_started).count();
        notes.push(match started {
            0 => format!("Rows of tier {tier} are due to move, tables: {tables} (view cairn_share)."),
            _ => format!(
                "Rows of tier {tier} are moving, tables in progress: {started} ({percent}% done), \
                     tables due: {} (view cairn_share).",
                tables - started
            ),
        });
        notes.extend(describe_blockers(core, &format!("The move in tier {tier}"), &blocking_pids));
        has_error |= error.is_some();
        notes.extend(error.map(|error| format!("The move in tier {tier} has failed and is retried: {error}")));
    }
    for set in core.replica_sets().iter().filter(|set| set.leaves && core.is_used(&set.name())) {
        notes.push(format!(
            "Replica set {} is expelled but still has tables: keep it running until its rows have moved.",
            set.name()
        ));
    }
    for set in core.replica_sets().iter().filter(|set| set.leaves && !core.is_used(&set.name())) {
        let name = set.name();
        let readers = snapshot_readers(core, |snapshot| snapshot.is_open_on(&name));
        notes.extend(describe_blockers(core, &format!("The removal of replica set {name}"), &readers));
    }
    let error = core.remote_state.get().rebalance_error.borrow();
    if !has_error && !error.is_empty() {
        notes.push(format!("Rebalancing has failed and is retried: {error}"));
    }
    notes
}

fn moves_by_tier(core: &Core) -> BTreeMap<String, Vec<TableMove>> {
    let mut by_tier: BTreeMap<String, Vec<TableMove>> = BTreeMap::new();
    for database in core.databases.borrow().values() {
        let catalog = database.catalog();
        for (table, found) in table_moves(core, database.oid, &catalog) {
            let tier = catalog.table(table).and_then(|table| table.tier.as_deref());
            by_tier.entry(tier.unwrap_or_default().to_owned()).or_default().push(found);
        }
    }
    by_tier
}

/// Returns one status line for each of these blocking sessions.
fn describe_blockers(core: &Core, subject: &str, processes: &[i32]) -> Vec<String> {
    let line = |session: &SessionActivity| {
        let seconds = (core.now() - session.transaction_began.get()).max(0) / 1_000_000;
        format!(
            "{subject} waits for the transaction of process {} (user {:?}, database {:?}, application {:?}), \
                 open for {seconds} s.",
            session.process,
            session.user,
            session.database_name,
            session.application.borrow().as_str()
        )
    };
    let sessions = core.sessions.all();
    let describe = |process: &i32| match sessions.iter().find(|session| session.process == *process) {
        Some(session) => line(session),
        None => format!(
            "{subject} waits for the transaction of process {process} on another instance (view pg_stat_activity)."
        ),
    };
    processes.iter().map(describe).collect()
}

/// Returns what remains to be done for a table under the current weights.
fn planned_move(table: &Table, tier: &RemoteTier, record: &Record) -> Option<TableMove> {
    let buckets = |sets: &[Arc<str>], sizes: Vec<u16>| -> Vec<_> { sets.iter().cloned().zip(sizes).collect() };
    let rows = |moving: &BucketMove, is_return: bool| {
        let scan = record.scan.as_ref()?;
        (scan.position.shares == moving.shares && scan.is_return == is_return)
            .then(|| (scan.rows_scanned, scan.rows_expected.max(scan.rows_scanned)))
    };
    match &table.spread {
        None => {
            let must_move = super::default_shards::is_due(table, tier)
                || tier.weight(table.clusters.first()?) == 0 && tier.clusters.iter().any(|set| set.1 > 0);
            must_move.then(|| TableMove { has_started: record.is_copying, ..TableMove::default() })
        }
        Some(spread) if is_cancelled(table, std::slice::from_ref(tier)) => {
            let buckets_wanted = buckets(&table.clusters, spread.shares.sizes(table.clusters.len()));
            let rows = spread.moving.as_ref().and_then(|moving| rows(moving, true));
            Some(TableMove { has_started: true, buckets_wanted, rows, ..TableMove::default() })
        }
        Some(BucketPlacement { moving: Some(moving), .. }) => Some(TableMove {
            has_started: true,
            buckets_wanted: buckets(&table.clusters, moving.shares.sizes(table.clusters.len())),
            rows: rows(moving, false),
            ..TableMove::default()
        }),
        Some(spread) => {
            let (sets, shares) = wanted_shares(spread, &table.clusters, tier);
            if shares != spread.shares {
                let buckets_wanted = buckets(&sets, shares.sizes(sets.len()));
                return Some(TableMove { buckets_wanted, ..TableMove::default() });
            }
            emptied_set(spread, &table.clusters, tier)?;
            Some(TableMove { has_started: true, has_moved_all_rows: true, ..TableMove::default() })
        }
    }
}

/// Summarizes the moves of one tier's tables.
fn summarize(tier: String, moves: &[TableMove]) -> Rebalancing {
    let blockers: BTreeSet<i32> = moves.iter().flat_map(|one| one.blocking_pids.iter().copied()).collect();
    let total = TableMove {
        has_moved_all_rows: moves.iter().any(|one| one.has_moved_all_rows)
            && moves.iter().all(|one| one.has_moved_all_rows || !one.has_started),
        rows: moves.iter().filter_map(|one| one.rows).reduce(|sum, rows| (sum.0 + rows.0, sum.1 + rows.1)),
        ..TableMove::default()
    };
    Rebalancing {
        tier,
        state: moves.iter().map(TableMove::state).max().unwrap_or(MoveState::Pending).name().to_owned(),
        tables: moves.len(),
        percent: total.percent(),
        blocking_pids: blockers.into_iter().collect(),
        error: moves.iter().find_map(|one| one.error.clone()),
    }
}
