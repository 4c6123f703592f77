//! Rebalancer. Moves the rows of sharded tables when a replica set is added, is removed or changes its weight.
//!
//! ```text
//!   begin   create the tables on new replica sets            old and new shares; no row has moved
//!   move    move key ranges in short steps (`bucket_move`)   new shares at its end
//!   return  if the move is cancelled, move them back         old shares at its end
//!   leave   drop the tables from sets that have no buckets
//! ```
//!
//! Tables of one tier whose distribution keys have the same types move together, so that joins and foreign keys stay
//! local to one replica set. The position of a move commits with the moved rows, so the move resumes after any crash.
//!
//! A replica set drops a sharded table only after it has confirmed that the table is empty.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::fault;
use cairn_sql_binder::RemoteTier;
use cairn_sql_binder::ddl::{Ddl, SetTier};
use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::remote_ddl::copies::needed_objects;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::sharding::{BucketMap, BucketPlacement};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_commands::ddl::{self, DdlContext, apply, online, stop_from_catalog_error};
use cairn_sql_exec::backend::{Backend, ConnectInfo};
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::bucket_count;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::lease::allows_placement_format_2;
use cairn_sql_exec::transaction::{control, locks};
use cairn_sql_router::placement::TableLocation;
use cairn_sql_router::sharding::distribution_columns;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use cairn_txn::{LockMode, Wait};

use crate::dml::global_tables::needs_replicas;
use crate::participant::pool::{self, Participant};
use crate::participant::replica_sets;
use crate::query::partial;
use crate::query::results::BinaryValue;
use crate::schema::partitions::{tree_of, with_rows};
use crate::schema::range_move::has_collatable_key;
use crate::schema::{
    bucket_move, cancellation, default_shards, global_references, migration, misplaced, progress, propagate, set_tier,
    unused_copies,
};
use crate::state::CoreStateExt;
use crate::transaction::snapshot_placement::{ClosedGate, wait_for_snapshot_readers};
use crate::transaction::{deadlock, recovery};

pub(super) const APPLICATION_NAME: &str = "cairn moves rows";

/// Minimum pause between two steps. The pause lasts at least as long as the step did, so that clients have the tables
/// to themselves for half of the time.
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// The `lock_timeout` for the final table lock after a whole table has been copied. The wait blocks DDL. On timeout the
/// copy is discarded and repeated later.
const CUTOVER_LOCK_TIMEOUT: &str = "5s";

/// Time limit for verifying or dropping the tables of a departing replica set. After it the tables stay behind,
/// unreachable for clients.
const DROP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a step waits for READ ONLY transactions that need a table on the replica set that it is about to leave.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(1);

/// Identifies the tables that move together: by tier, replica sets and distribution key types.
type ColocationGroup<'a> = (&'a str, &'a Vec<Arc<str>>, Vec<u32>);

/// The next rebalancing step for a group of tables.
#[derive(Debug)]
enum Step {
    /// Continue a move that is in progress.
    Move(Vec<Arc<Table>>),
    /// Return the rows of a cancelled move.
    Return(Vec<Arc<Table>>),
    /// Start a move to these replica sets, with these shares.
    Begin(Vec<Arc<Table>>, Vec<Arc<str>>, BucketMap),
    /// Split the buckets, which gives these shares and moves no row.
    Split(Vec<Arc<Table>>, BucketMap),
    /// Drop the tables from the replica set at this position, which has none of their rows.
    Leave(Vec<Arc<Table>>, usize),
    /// Move a table from the primary replica set to the shards of the default tier.
    Shard(Arc<Table>),
    /// Move an unsharded table to this replica set.
    MoveUnsharded(Arc<Table>, Arc<str>),
    /// Create a replica of a global table on this replica set.
    AddReplica(Arc<Table>, Arc<str>),
    /// Drop the replicas of a global table that these replica sets no longer need.
    DropReplicas(Arc<Table>, Vec<Arc<str>>),
    /// Let the replica sets of the first table enforce its foreign keys to the second, which is a global table.
    DelegateKeys([Arc<Table>; 2]),
}

/// What remains to be dropped from departing replica sets. No step depends on such a replica set, because it may be
/// down.
struct PendingDrops {
    replica_sets: Vec<Arc<str>>,
    leftovers: Leftovers,
}

/// Tables that have left a replica set, by qualified name, and the types and routines that they needed there.
struct Leftovers {
    names: Vec<String>,
    objects: BTreeSet<Oid>,
}

impl Step {
    fn tables(&self) -> &[Arc<Table>] {
        match self {
            Self::Move(tables) | Self::Begin(tables, ..) | Self::Split(tables, _) | Self::Leave(tables, _) => tables,
            Self::Return(tables) => tables,
            Self::DelegateKeys(tables) => tables,
            Self::Shard(table)
            | Self::MoveUnsharded(table, _)
            | Self::AddReplica(table, _)
            | Self::DropReplicas(table, _) => std::slice::from_ref(table),
        }
    }

    /// Returns the next step, ignoring the tables in `except`.
    fn next(core: &Core, catalog: &Catalog, except: &BTreeSet<Oid>) -> Option<Self> {
        let tiers = &core.remote_tiers()[..];
        let copies = catalog.tables().filter(|table| !except.contains(&table.oid));
        if let Some(copies) = copies.into_iter().find_map(|table| Self::for_global_table(table, catalog, tiers)) {
            return Some(copies);
        }
        let mut groups: BTreeMap<ColocationGroup<'_>, Vec<Arc<Table>>> = BTreeMap::new();
        let mut whole = None;
        // A partition tree moves as a whole, even if it has changed since its tables were skipped.
        let is_skipped =
            |table: &Table| except.contains(&catalog.ancestors(table).last().map_or(table.oid, |root| root.oid));
        for table in catalog.tables().filter(|table| !table.clusters.is_empty() && !is_skipped(table)) {
            let Some(tier) = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref()) else {
                continue;
            };
            if table.spread.is_some() {
                let types: Vec<u32> =
                    distribution_columns(table).iter().map(|column| table.columns[*column].ty.id.0).collect();
                groups.entry((tier.name.as_str(), &table.clusters, types)).or_default().push(table.clone());
            } else if tier.weight(&table.clusters[0]) == 0 && table.partition_of().is_none() {
                let other = tier.clusters.iter().find(|(_, weight)| *weight > 0);
                whole = whole.or(other.map(|(other, _)| Self::MoveUnsharded(table.clone(), other.clone())));
            }
        }
        let step = |((name, replica_sets, types), tables): (&ColocationGroup<'_>, &Vec<Arc<Table>>)| {
            let (tier, mut tables) = (tiers.iter().find(|tier| tier.name == *name)?, tables.clone());
            // Tables that arrive from another tier adopt the placement of the tables already in this tier, so that
            // joined rows are co-located.
            let is_there = |((own, others, alike), _): &(&ColocationGroup<'_>, _)| {
                (own, alike) == (name, types)
                    && others.iter().all(|one| tier.weight(one) > 0 && !replica_sets.contains(one))
            };
            let is_new = replica_sets.iter().all(|one| tier.clusters.iter().all(|(own, _)| own != one));
            let there = groups.iter().find(is_there).filter(|_| is_new).map(|(_, tables)| &*tables[0]);
            // Placements can differ within a group: a table may have been added or skipped while the others moved.
            while let Some(spread) = tables.first().and_then(|table| table.spread.clone()) {
                if let Some(id) = tables[0].move_id() {
                    // The cursors also apply to tables that have been skipped or given another tier.
                    return Some(Self::Move(
                        catalog.tables().filter(|own| own.move_id() == Some(id)).cloned().collect(),
                    ));
                }
                let alike = tables.extract_if(.., |table| table.spread.as_ref() == Some(&spread)).collect();
                let count = there.map_or_else(|| bucket_count(&core.config, name), Table::bucket_count);
                if let Some(shares) = spread.shares.split(count)
                    && spread.moving.is_none()
                    && allows_placement_format_2(core)
                {
                    return Some(Self::Split(alike, shares));
                }
                let there = there.filter(|other| other.bucket_count() == spread.shares.count());
                let step = Self::for_group(alike, &spread, replica_sets, tier, there);
                if step.is_some() {
                    return step;
                }
            }
            None
        };
        let is_due =
            |table: &&Arc<Table>| tiers.iter().any(|tier| default_shards::is_due(table, tier)) && !is_skipped(table);
        let whole = whole.or_else(|| catalog.tables().find(is_due).cloned().map(Self::Shard));
        let delegation = || global_references::next_to_delegate(catalog, except).map(Self::DelegateKeys);
        match groups.iter().find_map(step).or(whole).or_else(delegation)? {
            Self::Move(tables) if tables.iter().all(|table| cancellation::is_cancelled(table, tiers)) => {
                Some(Self::Return(tables))
            }
            step => Some(step),
        }
    }

    /// Returns the next step for tables that move together. If `there` is set, they adopt that table's placement on
    /// other replica sets.
    fn for_group(
        tables: Vec<Arc<Table>>,
        spread: &BucketPlacement,
        replica_sets: &[Arc<str>],
        tier: &RemoteTier,
        there: Option<&Table>,
    ) -> Option<Self> {
        if spread.moving.is_some() {
            return Some(Self::Move(tables));
        }
        if let Some(Table { clusters: others, spread: Some(BucketPlacement { shares, moving: None }), .. }) = there {
            return Some(Self::Begin(tables, [replica_sets, others].concat(), shares.behind(replica_sets.len())));
        }
        let (all, shares) = wanted_shares(spread, replica_sets, tier);
        if shares != spread.shares {
            return Some(Self::Begin(tables, all, shares));
        }
        emptied_set(spread, replica_sets, tier).map(|left| Self::Leave(tables, left))
    }

    fn for_global_table(table: &Arc<Table>, catalog: &Catalog, tiers: &[RemoteTier]) -> Option<Self> {
        // A replica set that is being drained needs its replica until its last row has moved.
        let has_rows = |replica_set| catalog.tables().any(|other| other.clusters.contains(replica_set));
        let all = || tiers.iter().flat_map(|tier| &tier.clusters);
        let all = || {
            all()
                .filter(|(replica_set, weight)| *weight > 0 || has_rows(replica_set))
                .map(|(replica_set, _)| replica_set)
        };
        let wanted = needs_replicas(table, catalog);
        let extra = table.copies.iter().filter(|copy| !wanted || !all().any(|replica_set| replica_set == *copy));
        let extra: Vec<Arc<str>> = extra.cloned().collect();
        if !extra.is_empty() {
            // A partition's replica goes with that of its parent.
            let has_parent = catalog.ancestors(table).any(|own| extra.iter().any(|set| own.is_on(set)));
            return (!has_parent).then(|| Self::DropReplicas(table.clone(), extra));
        }
        // Its partitions and the tables that it references are replicated first.
        let is_ready = |target: &Table| all().all(|replica_set| target.copies.contains(replica_set));
        let partitions = catalog.partitions(table).into_iter().map(|own| own.oid);
        let mut targets =
            table.foreign_keys.iter().map(|key| key.target).chain(partitions).filter(|target| *target != table.oid);
        if !wanted || !targets.all(|target| catalog.table(target).is_some_and(|target| is_ready(target))) {
            return None;
        }
        all()
            .find(|replica_set| !table.copies.contains(replica_set))
            .map(|replica_set| Self::AddReplica(table.clone(), replica_set.clone()))
    }
}

/// The replica sets and shares that a table should have under its tier's weights. Its current sets come first.
pub(crate) fn wanted_shares(
    spread: &BucketPlacement,
    sets: &[Arc<str>],
    tier: &RemoteTier,
) -> (Vec<Arc<str>>, BucketMap) {
    let mut all = sets.to_vec();
    let others = tier.clusters.iter().filter(|(one, weight)| *weight > 0 && !sets.contains(one));
    all.extend(others.map(|(one, _)| one.clone()));
    let weights: Vec<u32> = all.iter().map(|set| tier.weight(set)).collect();
    (all, spread.shares.toward(&weights))
}

/// The position of a replica set that has neither buckets nor weight, so that the table can be dropped from it.
pub(crate) fn emptied_set(spread: &BucketPlacement, sets: &[Arc<str>], tier: &RemoteTier) -> Option<usize> {
    let sizes = spread.shares.sizes(sets.len());
    (0..sets.len()).find(|at| sets.len() > 1 && sizes[*at] == 0 && tier.weight(&sets[*at]) == 0)
}

/// Rebalances all databases until no work is left. The server calls this periodically.
pub async fn rebalance_tiers(core: &Rc<Core>) -> Result<(), SqlError> {
    rebalance_tiers_future(core).await
}

#[inline(never)]
fn rebalance_tiers_future(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        loop {
            let (mut done, mut is_held) = (Ok(()), false);
            let shared = core.shared.borrow().clone();
            let first = shared.name_of_first().unwrap_or(&core.config.database);
            let others = shared.databases.iter().filter(|other| !other.closed).map(|other| other.name.as_str());
            for database in std::iter::once(first).chain(others) {
                let mut held = BTreeSet::new();
                done = done.and(rebalance_round(core, database, &mut held).await);
                is_held |= !held.is_empty();
            }
            done = done.and(replica_sets::remove_drained_sets(core).await);
            let trouble = done.as_ref().err().map(|error: &SqlError| error.fields().message.clone());
            // Success stores an empty string, which clears the error of an earlier round.
            core.remote_state.get().rebalance_error.replace(trouble.unwrap_or_default());
            if core.has_remote_tiers() {
                // An unused copy does no harm until the next attempt.
                let _ = Box::pin(unused_copies::drop_unlocked(core)).await;
            }
            // A busy table is often locked. Retry it now instead of waiting for the next periodic call.
            if !is_held {
                return done;
            }
        }
    })
}

/// Rebalances one database. Tables that other transactions have locked are retried for as long as `waits` returns
/// true.
pub(crate) async fn rebalance_database(
    core: &Rc<Core>,
    database: &str,
    waits: impl Fn() -> bool,
) -> Result<(), SqlError> {
    loop {
        let mut held = BTreeSet::new();
        let done = rebalance_round(core, database, &mut held).await;
        if held.is_empty() || !waits() {
            return done;
        }
    }
}

/// Runs one round. Tables that other transactions have locked are skipped and added to `held`. Returns the first
/// error at the end of the round.
async fn rebalance_round(core: &Rc<Core>, database: &str, held: &mut BTreeSet<Oid>) -> Result<(), SqlError> {
    let _alone = core.remote_state.get().rebalance_lock.lock().await;
    // Tables whose step has failed are skipped until the next round.
    let mut stuck = BTreeSet::new();
    let mut done = Ok(());
    let mut backend: Option<Backend> = None;
    let rebalancer = &core.remote_state.get().rebalancer;
    while !core.has_failed() {
        let (oid, catalog) = core.find_database(database, &core.config.owner).map(|it| (it.oid, it.catalog()))?;
        let except = &stuck | &*held;
        let Some(step) = Step::next(core, &catalog, &except) else {
            rebalancer.retain(oid, &except);
            break;
        };
        let backend = match &mut backend {
            Some(backend) => backend,
            none => none.insert(open_internal_session(core, APPLICATION_NAME, database)?),
        };
        let began = core.instant();
        let outcome = tokio::select! {
            biased;
            outcome = run_step_with_repairs(backend, &step, &except) => outcome,
            never = progress::watch_blockers(core, oid, step.tables()) => match never {},
        };
        rebalancer.txn.set(None);
        if let Err(failure) = outcome {
            let error = SqlError::from(failure);
            let is_conflict = is_conflict(&error);
            let message = (!is_conflict).then(|| progress::describe_failure(&error));
            rebalancer.record_failure(core, oid, step.tables(), message.as_deref());
            let tables = step.tables().iter().map(|table| table.oid);
            match step {
                _ if !is_conflict => {
                    stuck.extend(tables);
                    done = done.and(Err(error));
                }
                // Retry at once: rows that reference the global table cannot move to the replica set before it.
                Step::AddReplica(..) => {}
                _ => held.extend(tables),
            }
        } else {
            rebalancer.record_success(oid, step.tables());
        }
        core.sleep(core.instant().duration_since(began).max(MIN_PAUSE)).await;
    }
    if let Some(mut backend) = backend {
        backend.close();
    }
    done
}

/// Returns whether a step has failed only because of concurrent transactions.
pub(super) fn is_conflict(error: &SqlError) -> bool {
    [SqlState::LOCK_NOT_AVAILABLE, SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED]
        .contains(&error.state())
}

/// Opens an internal session for background work, with `name` as its `application_name`.
pub(crate) fn open_internal_session(core: &Rc<Core>, name: &str, database: &str) -> Result<Backend, SqlError> {
    let settings = [
        ("application_name", name),
        ("default_transaction_isolation", "read committed"),
        // A database's owner can store a path that puts other functions before the built-in ones.
        ("search_path", "pg_catalog, public"),
        // Defaults that are meant for clients must not stop background work.
        ("default_transaction_read_only", "off"),
        ("statement_timeout", "0"),
        ("transaction_timeout", "0"),
        ("cairn.transaction_timeout_max", "0"),
        ("cairn.role_memory_limit", "0"),
        // Roughly bounds how long clients queue behind the session's lock requests.
        ("lock_timeout", "300ms"),
        // Moved rows must not trigger foreign key checks, referential actions or triggers.
        ("session_replication_role", "replica"),
    ];
    let info = ConnectInfo {
        user: core.config.owner.clone(),
        database: Some(database.to_owned()),
        settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        origin: Default::default(),
        process: (core.next_random() >> 33) as i32,
        cancel: CancelFlag::default(),
    };
    Backend::open(core.clone(), info)
}

/// Runs the next step, which is expected to be `step`, and moves the misplaced rows that it would leave behind.
async fn run_step_with_repairs(backend: &mut Backend, step: &Step, except: &BTreeSet<Oid>) -> Result<(), Failure> {
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let rebalancer = &core.remote_state.get().rebalancer;
    if let Step::Move(tables) | Step::Begin(tables, ..) = step {
        // Release 0.1.0 skipped rows of text keys, so a position that this process did not reach itself is verified.
        for table in with_rows(tables).filter(|table| !rebalancer.is_verified(database, table.oid)) {
            let moving = table.spread.as_ref().and_then(|spread| spread.moving.as_ref());
            if has_collatable_key(table)
                && moving.is_some_and(|moving| !moving.upto.is_empty() || moving.id().is_some())
            {
                for set in &table.clusters {
                    Box::pin(misplaced::repair(backend, table.oid, set, None)).await?;
                }
            }
            rebalancer.record_verified(database, table.oid);
        }
    }
    match (run_rebalance_step(backend, except).await, step) {
        (Err(Failure::Sql(error)), Step::Leave(tables, left)) if error.state() == SqlState::DATA_CORRUPTED => {
            for table in with_rows(tables) {
                Box::pin(misplaced::repair(backend, table.oid, &table.clusters[*left], None)).await?;
            }
            Box::pin(run_rebalance_step(backend, except)).await
        }
        (done, _) => done,
    }
}

async fn run_rebalance_step(backend: &mut Backend, except: &BTreeSet<Oid>) -> Result<(), Failure> {
    let mut gate = None;
    let left =
        with_catalog_lock(backend, async |backend| apply_rebalance_step(backend, except, &mut gate).await).await?;
    drop(gate);
    if let Some(PendingDrops { replica_sets, leftovers }) = left {
        for replica_set in &replica_sets {
            let _ = with_catalog_lock(backend, async |backend| drop_leftovers(backend, replica_set, &leftovers).await)
                .await;
        }
    }
    Ok(())
}

/// Runs `work` in a transaction of its own that holds the catalog lock.
async fn with_catalog_lock<T>(
    backend: &mut Backend,
    work: impl AsyncFnOnce(&mut Backend) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let locked = async move |backend: &mut Backend| {
        backend.core.remote_state.get().rebalancer.txn.set(Some(backend.activity.txn.get()));
        locks::lock_catalog(backend, None).await?;
        work(backend).await
    };
    in_own_transaction(backend, locked).await
}

/// Runs `work` in a new transaction of an idle session.
pub(crate) async fn in_own_transaction<T>(
    backend: &mut Backend,
    work: impl AsyncFnOnce(&mut Backend) -> Result<T, Failure>,
) -> Result<T, Failure> {
    backend.record_statement_time();
    backend.ensure_transaction(None)?;
    let done = async {
        backend.begin_statement()?;
        work(backend).await
    };
    match done.await {
        Ok(done) => {
            Ok(control::commit_transaction_boxed(backend, ClientRef::new(&mut NullClient)).await.map(|()| done)?)
        }
        Err(failure) => {
            control::abort_transaction(backend, &mut NullClient);
            Err(failure)
        }
    }
}

/// Drops tables, types and routines from a replica set, except those that the catalog needs there. The caller holds the
/// catalog lock, so no other transaction is about to use them.
async fn drop_leftovers(backend: &mut Backend, replica_set: &Arc<str>, leftovers: &Leftovers) -> Result<(), Failure> {
    let (catalog, Leftovers { names, objects }) = (backend.catalog(), leftovers);
    let there = catalog.tables().filter(|table| table.is_on(replica_set));
    let there: BTreeSet<String> = there.map(|table| backend.qualified_table_name(table)).collect();
    let left = names.iter().filter(|name| !there.contains(*name));
    let mut commands: Vec<String> = left.map(|name| format!("DROP TABLE IF EXISTS {name} CASCADE")).collect();
    if !objects.is_empty() {
        let (remote, mark) =
            (RemoteSchema { catalog: &catalog, cluster: replica_set }, recovery::cluster_id(&backend.core).await?);
        commands.extend(objects.difference(&remote.needed_objects()).filter_map(|own| remote.drop_copy(*own, &mark)));
    }
    propagate::run_participant_commands(backend, replica_set, &commands, Some(backend.core.instant() + DROP_TIMEOUT))
        .await
}

/// Runs the next step, and returns the tables to drop after the commit. A step that closes the snapshot gate stores
/// the guard in `gate`, and the caller holds it until the commit.
async fn apply_rebalance_step(
    backend: &mut Backend,
    except: &BTreeSet<Oid>,
    gate: &mut Option<ClosedGate>,
) -> Result<Option<PendingDrops>, Failure> {
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let Some(step) = Step::next(&core, &backend.catalog(), except) else { return Ok(None) };
    match step {
        Step::Move(tables) => Box::pin(bucket_move::advance(backend, &tables)).await?,
        Step::Return(tables) => Box::pin(bucket_move::retreat(backend, &tables)).await?,
        Step::Split(tables, shares) => {
            lock_tables_for_rebalance(backend, &tables).await?;
            let split = BucketPlacement::at_rest(shares);
            update_placement(backend, &tables, |_| split.clone(), &tables[0].clusters).await?;
        }
        Step::Begin(tables, replica_sets, shares) => {
            let old = &tables[0].clusters;
            let sets: Vec<Arc<str>> =
                replica_sets.iter().filter(|replica_set| !old.contains(replica_set)).cloned().collect();
            if !sets.is_empty() {
                propagate::create_remote_tables(backend, &tables, &TableLocation::in_tier_of(&tables[0], sets), None)
                    .await?;
            }
            Box::pin(bucket_move::begin(backend, &tables, &replica_sets, &shares)).await?;
        }
        Step::Leave(tables, left) => {
            let mut replica_sets = tables[0].clusters.clone();
            assert!(
                tables.iter().flat_map(|table| &table.spread).all(|spread| {
                    spread.moving.is_none() && spread.shares.ranges().all(|(_, owner)| owner != left)
                }),
                "a replica set drops a table only if it has none of its buckets"
            );
            let leaves = vec![replica_sets.remove(left)];
            wait_for_snapshot_readers(&core, database, &tables, &leaves[0], SNAPSHOT_WAIT).await?;
            let is_confirmed = confirm_empty(backend, &tables, &leaves[0]).await?;
            let without = |spread: &BucketPlacement| BucketPlacement::at_rest(spread.shares.without(left));
            let change = async |backend: &mut Backend| update_placement(backend, &tables, without, &replica_sets).await;
            let drops = remove_tables_from_sets(backend, leaves, &tables, change).await?;
            return Ok(is_confirmed.then_some(drops));
        }
        Step::Shard(table) => {
            core.remote_state.get().rebalancer.record_copying(database, std::slice::from_ref(&table));
            backend.settings.set("lock_timeout", Some(CUTOVER_LOCK_TIMEOUT), true)?;
            Box::pin(default_shards::shard_table(backend, &table)).await?;
        }
        Step::MoveUnsharded(table, replica_set) => {
            // The commit drops the table from its old replica set, so no snapshot may need it by then.
            let (tables, old) = (tree_of(&backend.catalog(), &table), table.clusters[0].clone());
            wait_for_snapshot_readers(&core, database, &tables, &old, SNAPSHOT_WAIT).await?;
            core.remote_state.get().rebalancer.record_copying(database, &tables);
            let new = SetTier {
                tier: table.tier.as_deref().unwrap_or_default().to_owned(),
                clusters: vec![replica_set],
                distribution: table.distribution.clone(),
                spread: None,
                table,
            };
            let users = ddl::tables_to_lock(backend, &Ddl::SetTier(new.clone()));
            backend.settings.set("lock_timeout", Some(CUTOVER_LOCK_TIMEOUT), true)?;
            set_tier::set_tier(backend, &new, &users, None, &mut NullClient).await?;
            *gate = Some(ClosedGate::new(&core, database));
            wait_for_snapshot_readers(&core, database, &tables, &old, SNAPSHOT_WAIT).await?;
        }
        Step::AddReplica(table, replica_set) => {
            let (tables, location) =
                (std::slice::from_ref(&table), TableLocation::in_tier_of(&table, vec![replica_set.clone()]));
            propagate::create_remote_tables(backend, tables, &location, None).await?;
            backend.settings.set("lock_timeout", Some(CUTOVER_LOCK_TIMEOUT), true)?;
            let there = Table { clusters: location.sets, ..(*table).clone() };
            match table.is_partitioned() {
                true => lock_tables_for_rebalance(backend, tables).await?,
                false => {
                    let users = Vec::from_iter(backend.catalog().ancestors(&table).chain([&table]).cloned());
                    migration::migrate_table(backend, (&table, &there), &users, None).await?;
                }
            }
            let copies = table.copies.iter().cloned().chain([replica_set]).collect();
            store_rebalanced_tables(backend, &[Table { copies, ..(*table).clone() }]).await?;
        }
        Step::DropReplicas(table, extra) => {
            let tree = tree_of(&backend.catalog(), &table);
            let change = async |backend: &mut Backend| {
                for table in &tree {
                    let copies = table.copies.iter().filter(|copy| !extra.contains(copy)).cloned().collect();
                    let remaining = Table { copies, ..(**table).clone() };
                    global_references::enforce_on_coordinator(backend, &remaining).await?;
                    store_rebalanced_tables(backend, &[remaining]).await?;
                }
                Ok(())
            };
            return remove_tables_from_sets(backend, extra.clone(), &tree, change).await.map(Some);
        }
        Step::DelegateKeys(tables) => global_references::delegate(backend, &tables).await?,
    }
    Ok(None)
}

/// Fails with XX001 if a replica set without buckets still has rows of these tables. Returns `false` if it is
/// unreachable and no move can have left rows on it; it then keeps its tables.
async fn confirm_empty(backend: &mut Backend, tables: &[Arc<Table>], set: &Arc<str>) -> Result<bool, Failure> {
    let may_leave_rows = tables.iter().any(|table| {
        has_collatable_key(table) || distribution_columns(table).iter().any(|at| !table.columns[*at].not_null)
    });
    for table in tables {
        let deadline = (!may_leave_rows).then(|| backend.core.instant() + DROP_TIMEOUT);
        let query = format!("SELECT 1 FROM {} LIMIT 1", backend.qualified_table_name(table));
        let ask = async |backend: &mut Backend, participant: &mut Participant| {
            Ok(backend.interruptible(deadline, participant.remote.command(&query)).await??)
        };
        match pool::with_participant(backend, set, true, deadline, ask).await {
            Ok(rows) if rows.is_empty() => {}
            Ok(_) => {
                let message = format!(
                    "replica set \"{set}\" still has rows of table \"{}\"; run `cairn check --repair`",
                    table.name
                );
                return Err(SqlError::new(SqlState::DATA_CORRUPTED, message).into());
            }
            Err(Failure::Sql(error)) if error.state() == SqlState::UNDEFINED_TABLE => {}
            Err(failure) if may_leave_rows => return Err(failure),
            Err(_) => return Ok(false),
        }
    }
    Ok(true)
}

/// Applies a catalog `change` that removes these tables from `replica_sets`. Replica sets that stay in their tier drop
/// the tables in the same transaction, because leftover tables would conflict with later DDL. Returns the others.
async fn remove_tables_from_sets(
    backend: &mut Backend,
    replica_sets: Vec<Arc<str>>,
    tables: &[Arc<Table>],
    change: impl AsyncFnOnce(&mut Backend) -> Result<(), Failure>,
) -> Result<PendingDrops, Failure> {
    let tiers = backend.core.remote_tiers();
    let (stay, go): (Vec<_>, _) =
        replica_sets.into_iter().partition(|one| tiers.iter().any(|tier| tier.weight(one) > 0));
    let names = tables.iter().map(|table| backend.qualified_table_name(table)).collect();
    let leftovers = Leftovers { names, objects: needed_objects(&backend.catalog(), tables) };
    ping_replica_sets(backend, &stay).await?;
    lock_tables_for_rebalance(backend, tables).await?;
    change(backend).await?;
    for replica_set in &stay {
        drop_leftovers(backend, replica_set, &leftovers).await?;
    }
    Ok(PendingDrops { replica_sets: go, leftovers })
}

pub(super) async fn ping_replica_sets(backend: &mut Backend, replica_sets: &[Arc<str>]) -> Result<(), Failure> {
    let answer = async |backend: &mut Backend, participant: &mut Participant| {
        Ok(deadlock::run_remote_command(backend, participant, "SELECT", None).await?)
    };
    for replica_set in replica_sets {
        pool::with_participant(backend, replica_set, true, None, answer).await?;
    }
    Ok(())
}

/// Locks the tables exclusively until the step ends. Call this only after every replica set that the step needs has
/// responded: one that is starting or electing a leader must not block the clients of the others.
pub(super) async fn lock_tables_for_rebalance(backend: &mut Backend, tables: &[Arc<Table>]) -> Result<(), Failure> {
    let tables = if fault!(MoveUnderWriters) { &[] } else { tables };
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let rebalancer = &core.remote_state.get().rebalancer;
    if let Some(wait) = tables.first().and_then(|table| rebalancer.extended_lock_wait(database, table.oid)) {
        online::advance_snapshot(backend)?;
        backend.with_txn(|_, txn| txn.set_lock_timeout(Some(wait)));
        for table in core.lock_order.of(tables) {
            let lock =
                locks::lock_table_in_mode(backend, table, LockMode::Update, Wait::Wait, None, online::advance_snapshot);
            lock.await.inspect_err(|_| core.lock_order.put_first(table))?;
        }
    }
    online::lock_tables_with_backoff(backend, tables, None, async |_| Ok(())).await
}

/// Stores the new placement of these tables in the catalog.
pub(super) async fn update_placement(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    spread: impl Fn(&BucketPlacement) -> BucketPlacement,
    replica_sets: &[Arc<str>],
) -> Result<(), Failure> {
    let changed = |table: &Arc<Table>| Table {
        clusters: replica_sets.to_vec(),
        spread: table.spread.as_ref().map(&spread),
        ..(**table).clone()
    };
    store_rebalanced_tables(backend, &tables.iter().map(changed).collect::<Vec<_>>()).await
}

pub(super) async fn store_rebalanced_tables(backend: &mut Backend, tables: &[Table]) -> Result<(), Failure> {
    let change = |ddl: &mut DdlContext<'_>| {
        for mut table in tables.iter().cloned() {
            ddl.edit.mark_rebalanced(&mut table);
            ddl.edit.put_table(table).map_err(stop_from_catalog_error)?;
        }
        Ok(String::new())
    };
    apply::change_catalog(backend, None, &mut NullClient, false, &[change]).await.map(drop)
}

/// Adds up the `bigint` that a query returns on each replica set of a table.
pub(crate) async fn sum_over_sets(
    backend: &mut Backend,
    table: &Table,
    query: (&str, &[BinaryValue]),
) -> Result<u64, Failure> {
    let mut sum = 0;
    for set in &table.clusters {
        for value in
            partial::collect_remote_rows(backend, set, query, &[TypeId::INT8], 1, None).await?.into_iter().flatten()
        {
            if let Datum::Int8(count) = value {
                sum += count.unsigned_abs();
            }
        }
    }
    Ok(sum)
}
