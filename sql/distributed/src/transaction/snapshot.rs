//! Distributed snapshots. A read of several shards uses one timestamp on all of them, and delays no commit.
//!
//! | transaction | snapshot |
//! |---|---|
//! | REPEATABLE READ, or SERIALIZABLE READ ONLY | one for all shards, at its first statement |
//! | READ COMMITTED, or a single plain query | one for each statement that reads several shards |
//! | SERIALIZABLE READ WRITE | one from the first query that needs a second shard: see `query_snapshot` |
//!
//! `snapshot_time` chooses the timestamp, and a participant receives it when it joins. `cairn_txn` describes in
//! `shard/parts.rs` how a shard reads at it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Instant;

use cairn_base::fault;
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::statements::is_plain_read;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::timestamps;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Access, Timestamp};
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use crate::commit::driver::wait_for_schema_deliveries;
use crate::commit::messages::CATALOG_SHARD;
use crate::dml::batches;
use crate::participant::pool::{self, DistributedState, Participant};
use crate::participant::setup::Step;
use crate::platform::needs_shards;
use crate::query::compiled::{Compiled, choose_shard, compiled};
use crate::query::locking;
use crate::schema::{extensions, set_engine};
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::clock_steps::{ClockStep, fix_snapshot};
use crate::transaction::lock_waits::remote_waits;
use crate::transaction::snapshot_placement::DistributedSnapshot;
use crate::transaction::snapshot_time::{Scope, SnapshotTime, TimeImage, is_one_process, leads_catalog_shard};
use crate::transaction::{follower_reads, move_cursors, query_snapshot};

/// The setting with which a block guarantees to use one replica set, and so needs no clock round.
const SINGLE_SHARD_SETTING: &str = "cairn.single_shard";

/// The exceptions to what a transaction's isolation level implies.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum SnapshotMode {
    #[default]
    Ordinary,
    /// The transaction is one plain query, so a statement's snapshot suffices.
    OneQuery,
    /// `cairn.single_shard` is on. This is the shard, once the block has used one.
    SingleShard(Option<String>),
    /// The transaction has arrived with a snapshot, at which it does not read the catalog shard yet.
    HandedOver,
}

/// The snapshot of a transaction that moves to another coordinator.
#[doc(hidden)]
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct SnapshotImage {
    has_snapshot: bool,
    has_reader: bool,
    mode: SnapshotMode,
    time: Option<TimeImage>,
}

/// The last result of [`sets_in_use`], with its catalog.
#[derive(Default)]
pub(crate) struct SetsInUse {
    catalog: Weak<Catalog>,
    sets: Rc<[Arc<str>]>,
}

/// A shared reference to a transaction's distributed snapshot.
pub(crate) type SnapshotRef = Rc<DistributedSnapshot>;

/// The open snapshots, by the process id of the session that uses them. Other sessions import them from this map.
pub(crate) type SnapshotRegistry = Rc<RefCell<BTreeMap<i32, SnapshotRef>>>;

/// A session's entry in [`SnapshotRegistry`], which is removed on drop.
pub(crate) struct SnapshotRegistration {
    registry: SnapshotRegistry,
    process: i32,
    pub(crate) snapshot: SnapshotRef,
}

impl Drop for SnapshotRegistration {
    fn drop(&mut self) {
        self.registry.borrow_mut().remove(&self.process);
    }
}

impl DistributedState {
    /// Returns the transaction's snapshot, once it has taken one.
    pub(crate) fn snapshot(&self) -> Option<&SnapshotRef> {
        self.snapshot_registration.as_ref().filter(|_| self.has_snapshot).map(|registration| &registration.snapshot)
    }

    /// Returns whether the transaction's snapshot lets it use this shard.
    pub(crate) fn can_use_shard(&self, shard: &str) -> bool {
        match &self.snapshot_mode {
            SnapshotMode::SingleShard(only) => only.as_ref().is_none_or(|only| only == shard),
            _ => !self.has_snapshot || self.snapshot().is_some_and(|snapshot| snapshot.time.began_on(shard).is_some()),
        }
    }

    /// Records that the transaction uses this shard, or fails if it cannot.
    pub(crate) fn use_shard(&mut self, shard: &str) -> Result<(), SqlError> {
        let name = || match shard {
            CATALOG_SHARD => "the primary replica set".to_owned(),
            _ => format!("replica set \"{shard}\""),
        };
        match (self.can_use_shard(shard), &mut self.snapshot_mode) {
            (true, SnapshotMode::SingleShard(only)) => *only = Some(shard.to_owned()),
            (true, _) => {}
            (false, SnapshotMode::SingleShard(_)) => {
                return Err(SqlError::new(
                    SqlState::of(b"25000"),
                    format!("cannot use {} in this transaction", name()),
                )
                .detail(format!("The transaction has used another replica set, and {SINGLE_SHARD_SETTING} is on.")));
            }
            (false, _) => {
                return Err(serialization_failure(format!("the transaction began without a snapshot of {}", name())));
            }
        }
        Ok(())
    }

    /// Gives a new participant the transaction's snapshot, if there is one.
    pub(crate) fn send_snapshot(&self, participant: &mut Participant) {
        if let Some(snapshot) = self.snapshot() {
            snapshot.time.send(&participant.replica_set, &mut participant.remote);
        } else if matches!(self.snapshot_mode, SnapshotMode::SingleShard(_)) {
            participant.remote.defer(Step::Clock(ClockStep::ReadNewest));
        } else {
            self.query_snapshot.send(participant);
        }
    }

    /// Returns the name under which the transaction connects to a shard: its own, or that of a follower.
    pub(crate) fn replica_of<'a>(&'a self, shard: &'a Arc<str>) -> &'a Arc<str> {
        let follower = self.snapshot().and_then(|snapshot| snapshot.time.followers.get(shard));
        follower.map_or(shard, |follower| &follower.name)
    }

    /// Returns whether the transaction is one plain query, which needs no validation.
    pub(crate) fn is_one_query(&self) -> bool {
        matches!(self.snapshot_mode, SnapshotMode::OneQuery)
    }
}

/// Returns whether the current transaction relies on one distributed snapshot instead of validation at commit.
fn needs_distributed_snapshot(state: &DistributedState, transaction: &TransactionState) -> bool {
    match transaction.active_ref().map(|active| active.isolation) {
        _ if state.is_one_query() => false,
        Some(IsolationLevel::Serializable) => pool::is_always_read_only(state, transaction),
        Some(IsolationLevel::RepeatableRead) => true,
        Some(IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted) | None => false,
    }
}

/// Sets up the snapshot of a statement that has locked its tables and is about to read. `alone` means that no other
/// statement follows in the same implicit transaction.
pub async fn begin_distributed_read(
    backend: &mut Backend,
    prepared: &Prepared,
    alone: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if !backend.core.has_remote_tiers() || backend.is_in_past() {
        return Ok(());
    }
    if !backend.core.site().can_write() {
        Box::pin(follower_reads::begin_statement(backend, prepared, alone, deadline)).await?;
        // The caller cannot bind the statement again. DDL during that wait may have changed local tables too.
        let is_current = is_plan_current(backend, prepared);
        return if is_current { Ok(()) } else { Err(follower_reads::table_changed_error().into()) };
    }
    // After a handover, the statement has locked its tables at a newer snapshot. A new table would appear empty.
    if backend.remote_state.get().snapshot_mode == SnapshotMode::HandedOver
        && let Some(snapshot) = backend.remote_state.get().snapshot()
        && prepared.tables().iter().any(|used| snapshot.predates_creation_of(used.table))
    {
        return Err(serialization_failure("could not serialize access due to concurrent update").into());
    }
    let runs_others = prepared.calls_procedures() || modify::fires_triggers(backend, prepared);
    let others_follow = !alone || backend.in_block() || runs_others;
    if others_follow || backend.remote_state.get().has_snapshot || backend.accesses_remote_tables(prepared) {
        if !others_follow && is_plain_read(prepared) {
            begin_one_query(backend);
        }
        if others_follow || !may_commit_on_one_shard(backend, prepared) {
            open_distributed_snapshot(backend, deadline).await?;
        }
    }
    if matches!(backend.remote_state.get().snapshot_mode, SnapshotMode::SingleShard(_))
        && uses_catalog_shard(&backend.catalog(), prepared)
    {
        backend.remote_state.get_mut().use_shard(CATALOG_SHARD)?;
    }
    ensure_current_placement(backend, prepared)?;
    query_snapshot::begin_statement(backend, prepared, deadline).await?;
    if backend.state.active_ref().is_some_and(|active| active.catalog.is_some())
        && backend.accesses_remote_tables(prepared)
    {
        Box::pin(extensions::send_uncommitted(backend, false, deadline)).await?;
    }
    if (runs_others || prepared.is_staged()) && backend.core.site().owns_shard() && backend.call_depth() == 0 {
        Box::pin(timestamps::await_parts_on_tables(backend, prepared, None, deadline)).await?;
    }
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.waits) {
        let waits = Box::pin(remote_waits(&backend.core, backend.process));
        backend.side_effects.remote_waits = backend.interruptible(deadline, waits).await?;
    }
    Ok(())
}

/// Locks the move cursors of a write that is about to take its transaction's snapshot, and then takes it. In the other
/// order, the write would fail whenever it had to wait for a step of the rebalancer.
#[doc(hidden)]
#[inline(never)]
pub fn lock_cursors_first<'a>(
    backend: &'a mut Backend,
    prepared: &'a Prepared,
    params: &'a [Datum],
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<(), Failure>> {
    needs_shards(async move {
        let state = backend.remote_state.get();
        if state.has_snapshot
            || state.has_participants()
            || state.imported_snapshot.is_some()
            || !needs_distributed_snapshot(state, &backend.state)
            || !move_cursors::changes_or_locks(prepared)
            || !is_one_process(&backend.core) && backend.settings.get(SINGLE_SHARD_SETTING)? == "on"
        {
            return Ok(());
        }
        let opened = async {
            move_cursors::lock_for_statement(backend, prepared, params, deadline).await?;
            // The keys of new rows are not known yet, unless the statement has a compiled route.
            if let Some(Statement::Insert(insert)) = prepared.statement()
                && choose_shard(backend, prepared, params).is_none()
            {
                move_cursors::lock_all(backend, &insert.table, deadline).await?;
            }
            open_distributed_snapshot(backend, deadline).await
        };
        let mut done = opened.await;
        let state = backend.remote_state.get_mut();
        let mut participants = std::mem::take(&mut state.participants);
        for participant in participants.iter_mut().filter(|own| own.is_enlisted) {
            done = done.and_then(|()| Ok(state.use_shard(&participant.replica_set)?));
            state.send_snapshot(participant);
        }
        state.participants = participants;
        if done.is_err() {
            // After ROLLBACK TO, no participant may continue without the snapshot.
            state.release_sessions(&backend.core);
        }
        done
    })
}

/// Returns whether the only statement of a transaction that needs a snapshot may leave that to its shard. If it needs
/// several shards after all, the general path takes the snapshot.
fn may_commit_on_one_shard(backend: &mut Backend, prepared: &Prepared) -> bool {
    needs_distributed_snapshot(backend.remote_state.get(), &backend.state)
        && !backend.remote_state.get().has_snapshot
        && backend.call_depth() == 0
        && matches!(*compiled(backend, prepared), Compiled::Unchanged(_))
}

/// Treats the transaction as one query, unless earlier statements of a pipeline belong to it.
fn begin_one_query(backend: &mut Backend) {
    let state = backend.remote_state.get();
    let is_first = !(state.has_snapshot || state.began_writable || state.has_participants());
    if is_first && backend.call_depth() == 0 && backend.with_txn(|shard, txn| shard.read_committed(txn)) {
        backend.remote_state.get_mut().snapshot_mode = SnapshotMode::OneQuery;
    }
}

/// Returns whether a statement uses a permanent table that only the catalog shard stores.
pub(super) fn uses_catalog_shard(catalog: &Catalog, prepared: &Prepared) -> bool {
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    tables
        .any(|table| table.clusters.is_empty() && table.distribution != Distribution::Globally && !table.is_temporary())
}

/// Advances a snapshot that predates the last move of the statement's rows, because the catalog has only their
/// current placement. Fails with 40001 if the snapshot cannot advance.
fn ensure_current_placement(backend: &mut Backend, prepared: &Prepared) -> Result<(), Failure> {
    let begins = !backend.in_block() && !backend.remote_state.get().has_snapshot;
    if !snapshot_predates_move(&backend.catalog(), &backend.state, backend.remote_state.get(), prepared) {
        return Ok(());
    }
    let (core, lasts) = (backend.core.clone(), needs_distributed_snapshot(backend.remote_state.get(), &backend.state));
    if !core.site().owns_shard() && backend.remote_state.get().snapshot().is_some() {
        // Only the catalog shard knows the earlier placements.
        return Err(Failure::Move);
    }
    if let Some(active) = backend.state.active().filter(|_| begins || !lasts) {
        core.with_shard(|shard| shard.see_newest(&mut active.txn));
    }
    if snapshot_predates_move(&backend.catalog(), &backend.state, backend.remote_state.get(), prepared) {
        let message = format!("a table was moved, rewritten or reindexed while the transaction ran: {}", prepared.text);
        Err(serialization_failure(message).into())
    } else {
        Ok(())
    }
}

/// Returns whether rows of a statement's tables have moved since the transaction's snapshot. If each participant takes
/// its own snapshot, only the existing ones count.
pub(crate) fn snapshot_predates_move(
    catalog: &Catalog,
    transaction: &TransactionState,
    state: &DistributedState,
    prepared: &Prepared,
) -> bool {
    let Some(active) = transaction.active_ref() else { return false };
    let is_per_shard = active.isolation == IsolationLevel::Serializable
        && !needs_distributed_snapshot(state, transaction)
        || matches!(state.snapshot_mode, SnapshotMode::SingleShard(_));
    let is_old = |table: &Table| match state.snapshot() {
        Some(snapshot) => snapshot.predates_rewrite_of(table),
        None if is_per_shard && !table.clusters.is_empty() => state.began_before(table.rewritten_at, &table.clusters),
        None => active.txn.snapshot() < table.rewritten_at,
    };
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    !fault!(LookAtOldPlaces) && tables.any(|table| table.rewritten_at != Timestamp::MAX && is_old(table))
}

/// Takes the distributed snapshot of a transaction that needs one. Must be called when the first statement has
/// begun. A later call gets no snapshot, unless the coordinator has committed nothing in between.
pub async fn open_distributed_snapshot(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    let Some(active) = backend.state.active_ref().filter(|_| backend.core.has_remote_tiers()) else { return Ok(()) };
    let state = backend.remote_state.get_mut();
    state.began_writable |= active.access == Access::ReadWrite;
    if matches!(state.snapshot_mode, SnapshotMode::HandedOver) {
        state.use_shard(CATALOG_SHARD)?;
        keep_local_snapshot(backend)?;
        backend.remote_state.get_mut().snapshot_mode = SnapshotMode::Ordinary;
    } else if !state.has_snapshot && needs_distributed_snapshot(backend.remote_state.get(), &backend.state) {
        Box::pin(take_block_snapshot(backend, deadline)).await?;
    }
    Ok(())
}

async fn take_block_snapshot(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    let (core, state) = (backend.core.clone(), backend.remote_state.get_mut());
    (state.has_snapshot, state.snapshot_registration) = (true, None);
    let snapshot = match state.imported_snapshot.take() {
        Some(imported) => imported,
        None if backend.is_in_past() => return Ok(()),
        None if !is_one_process(&core) && backend.settings.get(SINGLE_SHARD_SETTING)? == "on" => {
            backend.remote_state.get_mut().snapshot_mode = SnapshotMode::SingleShard(None);
            return Ok(());
        }
        None => {
            let time = backend.interruptible(deadline, choose_block_time(backend)).await??;
            let is_bound_earlier = backend.with_txn(|shard, txn| {
                shard.see_newest(txn);
                txn.snapshot() < shard.newest()
            });
            if is_bound_earlier && core.site().owns_shard() {
                return Ok(());
            }
            Rc::new(DistributedSnapshot::new(&core, &backend.database, time))
        }
    };
    snapshot
        .has_reader
        .set(snapshot.has_reader.get() || pool::is_always_read_only(backend.remote_state.get(), &backend.state));
    register_snapshot(&backend.core, backend.process, backend.remote_state.get_mut(), snapshot);
    // Without remote tables the local snapshot may advance as on a single server.
    if sets_in_use(&backend.core, &backend.catalog()).is_empty() { Ok(()) } else { keep_local_snapshot(backend) }
}

/// Chooses a time for all replica sets that store tables at that time.
async fn choose_block_time(backend: &Backend) -> Result<SnapshotTime, SqlError> {
    let (core, database) = (&backend.core, backend.database.oid);
    let gate = pool::is_always_read_only(backend.remote_state.get(), &backend.state)
        .then_some(&core.remote_state.get().rebalancer.gate);
    loop {
        if let Some(gate) = gate {
            gate.until_open(database).await;
        }
        let sets = sets_in_use(&backend.core, &backend.catalog());
        let time = SnapshotTime::choose(core, &sets, Scope::Block).await?;
        // The rebalancer may have added a replica set during the round.
        if sets == sets_in_use(&backend.core, &backend.catalog()) && gate.is_none_or(|gate| gate.is_open(database)) {
            return Ok(time);
        }
    }
}

/// Returns the replica sets that store tables of this database.
pub(super) fn sets_in_use(core: &Core, catalog: &Arc<Catalog>) -> Rc<[Arc<str>]> {
    let mut known = core.remote_state.get().sets_in_use.borrow_mut();
    if !std::ptr::eq(known.catalog.as_ptr(), Arc::as_ptr(catalog)) {
        let sets: BTreeSet<&Arc<str>> = catalog.tables().flat_map(|table| &table.clusters).collect();
        *known = SetsInUse { catalog: Arc::downgrade(catalog), sets: sets.into_iter().cloned().collect() };
    }
    known.sets.clone()
}

pub(super) fn register_snapshot(core: &Core, process: i32, state: &mut DistributedState, snapshot: SnapshotRef) {
    let registry = core.remote_state.get().snapshots.clone();
    registry.borrow_mut().insert(process, snapshot.clone());
    state.snapshot_registration = Some(SnapshotRegistration { registry, process, snapshot });
}

/// Makes a block read the coordinator's own tables at its snapshot, even after a lock wait.
fn keep_local_snapshot(backend: &mut Backend) -> Result<(), SqlError> {
    if let Some(snapshot) = backend.remote_state.get().snapshot().cloned() {
        read_locally_at(backend, &snapshot.time)?;
        backend.with_txn(|_, txn| txn.keep_snapshot());
    }
    Ok(())
}

/// Makes the running statement read the coordinator's own tables at `time`. A follower reads the newest that it has.
fn read_locally_at(backend: &mut Backend, time: &SnapshotTime) -> Result<(), SqlError> {
    if !leads_catalog_shard(&backend.core) {
        backend.with_txn(|shard, txn| shard.see_newest(txn));
        return Ok(());
    }
    // Later reads must see at least the local commits that this snapshot sees.
    backend.core.suspend_readers_until(backend.core.with_shard(|shard| shard.newest_index()));
    fix_snapshot(&backend.core, &mut backend.state, time.at, time.began_on_catalog_shard())
}

/// Gives the running statement a consistent snapshot of these replica sets and of the coordinator, unless the
/// transaction has one, or the statement is a write whose reads the commit validates.
pub(crate) async fn hold_statement_snapshot(
    backend: &mut Backend,
    replica_sets: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let state = backend.remote_state.get();
    if state.snapshot().is_some() {
        return Ok(());
    }
    if !(locking::is_read_committed(&backend.state) || state.is_one_query()) {
        return Ok(query_snapshot::before_read(backend, replica_sets, deadline).await?);
    }
    for replica_set in replica_sets {
        match set_engine::engine_change_lock_command(backend, replica_set) {
            Some(words) => batches::run_participant_command(backend, replica_set, &words, deadline).await?,
            None => pool::with_participant(backend, replica_set, false, deadline, async |_, _| Ok(())).await?,
        }
    }
    let time = choose_statement_time(backend, replica_sets, deadline).await?;
    read_locally_at(backend, &time)?;
    backend.leave_snapshot_of_caller();
    backend.remote_state.get_mut().holds_snapshot = true;
    let mut parts = backend.remote_state.get_mut().take_participants(replica_sets);
    let requests = join_all(parts.iter_mut().map(|part| {
        part.holds_snapshot = true;
        time.send(&part.replica_set, &mut part.remote);
        part.remote.send_steps()
    }));
    let responses = backend.interruptible(deadline, requests).await;
    parts.into_iter().for_each(|part| backend.remote_state.get_mut().put_back(part));
    Ok(responses?.into_iter().collect::<Result<(), SqlError>>()?)
}

/// Chooses a time for a statement that needs all these replica sets.
pub(super) async fn choose_statement_time(
    backend: &Backend,
    replica_sets: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<SnapshotTime, SqlError> {
    // Between processes, the clock round waits for the prepared parts instead.
    if Rc::strong_count(&backend.core.remote_state.get().schema_deliveries) > 1 && is_one_process(&backend.core) {
        Box::pin(backend.interruptible(deadline, wait_for_schema_deliveries(&backend.core))).await?;
    }
    let time = SnapshotTime::choose(&backend.core, replica_sets, Scope::Statement);
    backend.interruptible(deadline, time).await?
}

/// Takes the snapshot out of a transaction that moves to another coordinator.
#[doc(hidden)]
pub fn export_snapshot(backend: &mut Backend) -> SnapshotImage {
    let state = backend.remote_state.get_mut();
    let snapshot = state.snapshot().cloned();
    state.snapshot_registration = None;
    SnapshotImage {
        has_snapshot: state.has_snapshot,
        has_reader: snapshot.as_ref().is_some_and(|snapshot| snapshot.has_reader.get()),
        mode: std::mem::take(&mut state.snapshot_mode),
        time: snapshot.map(|snapshot| snapshot.time.export(&backend.core)),
    }
}

/// Gives a transaction that has arrived its snapshot.
#[doc(hidden)]
pub fn restore_snapshot(backend: &mut Backend, image: SnapshotImage) {
    let state = backend.remote_state.get_mut();
    (state.has_snapshot, state.snapshot_registration) = (image.has_snapshot, None);
    state.snapshot_mode = match image.mode {
        _ if image.time.is_some() && leads_catalog_shard(&backend.core) => SnapshotMode::HandedOver,
        mode @ SnapshotMode::SingleShard(_) => mode,
        _ => SnapshotMode::Ordinary,
    };
    if let Some(time) = image.time {
        let snapshot =
            DistributedSnapshot::new(&backend.core, &backend.database, SnapshotTime::import(&backend.core, time));
        snapshot.has_reader.set(image.has_reader);
        register_snapshot(&backend.core, backend.process, backend.remote_state.get_mut(), Rc::new(snapshot));
    }
}
