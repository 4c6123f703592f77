//! One snapshot for the queries of a SERIALIZABLE READ WRITE transaction.
//!
//! While such a transaction uses one shard, that shard takes its own snapshot, which costs no message. When a query
//! needs a further shard, the coordinator chooses a time. Each shard that the transaction has used validates the earlier
//! reads and advances to that time, and the others join at it. Later queries keep the time, and a transaction that ends
//! without a write commits at it, without validation.
//!
//! A write may advance its shard alone, so it discards the time. The commit then validates all reads, and only a query
//! that reads several shards by itself chooses a new time.
//!
//! A replay knows which shards the queries will need, and chooses one time for all of them at its first query. If an
//! answer has changed all the same, so do the next blocks that begin with that query.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{IsolationLevel, Utility};
use cairn_sql_catalog::cluster_version::Feature;
use cairn_sql_catalog::schema::Distribution;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::locality::writes_remote_table;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_types::SqlError;
use cairn_txn::Timestamp;
use futures::future::join_all;

use crate::participant::pool::{self, Participant};
use crate::state::RemoteStateExt;
use crate::transaction::clock_steps::advance_snapshot;
use crate::transaction::move_cursors::changes_or_locks;
use crate::transaction::snapshot::{choose_statement_time, sets_in_use, uses_catalog_shard};
use crate::transaction::snapshot_time::{SnapshotTime, is_one_process, leads_catalog_shard};

/// How many blocks use the [`LaterShards`] of one failure. Each may pay for a clock round that it does not need.
const HINTED_BLOCKS_MAX: u32 = 1_000;

/// The shards that a block has needed after its first query, when it was too late. The query's plan stores this.
#[derive(Default)]
struct LaterShards {
    shards: RefCell<Vec<Arc<str>>>,
    blocks_left: Cell<u32>,
}

/// The time at which a transaction's queries read.
#[derive(Default)]
pub(crate) struct QuerySnapshot {
    time: Option<SnapshotTime>,
    /// Whether another coordinator has chosen the time. Its participants keep it, but no further shard can join at it.
    is_adopted: bool,
    /// The coordinator's own snapshot when `time` was chosen. A wait for an advisory lock can advance it.
    local: Timestamp,
    /// Whether a statement has needed the catalog shard: see [`needs_catalog_shard`].
    uses_catalog_shard: bool,
    /// Whether a statement has changed or locked rows.
    has_written: bool,
    /// The shards for which the transaction has last chosen a time.
    shards: Vec<Arc<str>>,
    /// Whether they come from an earlier execution or block instead, and the next time must cover them.
    is_predicted: bool,
    first_query: Option<Rc<LaterShards>>,
}

/// A running statement that reads at the [`QuerySnapshot`].
#[derive(Clone, Copy)]
pub(crate) struct SerializableQuery {
    uses_catalog_shard: bool,
}

impl QuerySnapshot {
    /// Returns the state with which a replay of the transaction begins.
    pub(crate) fn into_replay(self) -> Self {
        let first_query = self.first_query.filter(|_| !self.has_written);
        Self { is_predicted: !self.shards.is_empty(), shards: self.shards, first_query, ..Self::default() }
    }

    /// Records that the replay of a transaction has failed. If it has only read, the next ones can avoid that.
    pub(crate) fn record_failure(&self) {
        if let Some(later) = &self.first_query {
            later.shards.replace(self.shards.clone());
            later.blocks_left.set(HINTED_BLOCKS_MAX);
        }
    }

    fn begin_first_query(&mut self, prepared: &Prepared) {
        let later = self.first_query.insert(prepared.attachment(LaterShards::default));
        if let Some(left) = later.blocks_left.get().checked_sub(1) {
            later.blocks_left.set(left);
            self.shards.extend_from_slice(&later.shards.borrow());
            self.is_predicted = !self.shards.is_empty();
        }
    }

    /// Records that the transaction is about to change or lock rows.
    pub(crate) fn begin_write(&mut self) {
        (self.time, self.is_adopted, self.has_written) = (None, false, true);
    }

    /// Returns whether the transaction has no time, and would need none for a query of the shard that it has used.
    pub(crate) fn is_unused(&self) -> bool {
        self.at().is_none() && !(self.is_predicted || self.uses_catalog_shard)
    }

    /// Returns the `read_at` of the participants that read at the time, if there is one.
    pub(crate) fn at(&self) -> Option<Timestamp> {
        self.time.as_ref().map(|time| time.at).or(self.is_adopted.then_some(Timestamp::MAX))
    }

    /// Takes over a participant from another coordinator.
    pub(crate) fn adopt(&mut self, participant: &mut Participant, is_at_time: bool) {
        self.has_written |= participant.has_work;
        if is_at_time {
            (self.is_adopted, participant.read_at) = (true, Timestamp::MAX);
        }
    }

    /// Makes a new participant read at the time, if that covers its shard.
    pub(crate) fn send(&self, participant: &mut Participant) {
        if let Some(time) = self.time.as_ref().filter(|time| time.began_on(&participant.replica_set).is_some()) {
            time.send(&participant.replica_set, &mut participant.remote);
            participant.read_at = time.at;
            // The participant does not see a table that was rewritten after the time.
            participant.newest = participant.newest.min(time.at);
        }
    }
}

fn has_query_snapshot(backend: &Backend) -> bool {
    let state = backend.remote_state.get();
    backend.state.active_ref().is_some_and(|active| active.isolation == IsolationLevel::Serializable)
        && !(state.is_one_query() || pool::is_always_read_only(state, &backend.state))
}

/// Lets a block's statement that writes only on the coordinator fetch its rows as a query does, because a rollback would
/// not validate them. If this returns true, call [`end_source_query`] after the fetch.
pub(crate) fn begin_source_query(backend: &mut Backend, prepared: &Prepared) -> bool {
    let applies = !backend.remote_state.get().only_reads
        && backend.in_block()
        && has_query_snapshot(backend)
        && !(prepared.is_fragment || prepared.may_have_stages() || writes_remote_table(prepared));
    if applies {
        let query = SerializableQuery { uses_catalog_shard: uses_catalog_shard(&backend.catalog(), prepared) };
        let state = backend.remote_state.get_mut();
        (state.only_reads, state.serializable_query) = (true, Some(query));
    }
    applies
}

pub(crate) fn end_source_query(backend: &mut Backend) {
    let state = backend.remote_state.get_mut();
    (state.only_reads, state.serializable_query) = (false, None);
    state.query_snapshot.begin_write();
}

/// Returns whether a statement needs the catalog shard to read at the transaction's time. That shard reads its own rows of
/// a global table. Without a time the commit validates such a read, but with one it may skip the validation.
fn needs_catalog_shard(backend: &Backend, prepared: &Prepared) -> bool {
    let catalog = backend.catalog();
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    uses_catalog_shard(&catalog, prepared)
        || backend.remote_state.get().query_snapshot.at().is_some()
            && leads_catalog_shard(&backend.core)
            && tables.any(|table| table.distribution == Distribution::Globally)
}

/// Records what a statement is about to do. A query of undistributed tables gets the snapshot of the other shards.
pub(crate) async fn begin_statement(
    backend: &mut Backend,
    prepared: &Prepared,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    if !has_query_snapshot(backend) {
        return Ok(());
    }
    let utility = match prepared.statement() {
        Some(Statement::Utility(utility)) => Some(&**utility),
        _ => None,
    };
    if matches!(utility, Some(Utility::Explain { analyze: false, .. })) {
        backend.remote_state.get_mut().only_reads = true;
        return Ok(());
    }
    let (catalog, is_local) = (backend.catalog(), needs_catalog_shard(backend, prepared));
    let state = backend.remote_state.get_mut();
    let own = &mut state.query_snapshot;
    own.uses_catalog_shard |= is_local;
    let is_query = match utility {
        Some(Utility::Copy(copy)) => !copy.from,
        Some(Utility::Declare { .. }) => true,
        Some(Utility::Explain { statement, .. }) => matches!(**statement, Statement::Query(_)),
        _ => prepared.query().is_some(),
    };
    if !is_query || changes_or_locks(prepared) {
        own.begin_write();
        return Ok(());
    }
    if own.first_query.is_none() && !(own.has_written || prepared.tables().is_empty()) {
        own.begin_first_query(prepared);
    }
    // A plain query says this when it is routed.
    state.only_reads |= utility.is_some();
    let mut rewrites = prepared.tables().iter().filter_map(|used| Some(catalog.table(used.table)?.rewritten_at));
    own.time.take_if(|time| rewrites.any(|at| at != Timestamp::MAX && time.at < at));
    state.serializable_query = Some(SerializableQuery { uses_catalog_shard: is_local });
    let has_shards = state.has_participants() || state.query_snapshot.is_predicted;
    if is_local && has_shards { Box::pin(before_read(backend, &[], deadline)).await } else { Ok(()) }
}

/// Gives the running query one snapshot of these shards and of those that the transaction has used.
pub(crate) async fn before_read(
    backend: &mut Backend,
    shards: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    if is_needed(backend, shards) { Box::pin(advance(backend, shards, deadline)).await } else { Ok(()) }
}

/// Returns whether a query of these shards needs a new time.
pub(crate) fn is_needed(backend: &Backend, shards: &[Arc<str>]) -> bool {
    let state = backend.remote_state.get();
    let Some(query) = state.serializable_query else { return false };
    let own = &state.query_snapshot;
    let mut enlisted = state.participants.iter().filter(|part| part.is_enlisted);
    let earlier = match own.has_written {
        true => 0,
        false => enlisted.clone().filter(|part| !shards.contains(&part.replica_set)).count(),
    };
    let is_covered = |shard: &Arc<str>| match &own.time {
        Some(time) => time.began_on(shard).is_some(),
        None => enlisted.clone().any(|part| part.replica_set == *shard),
    };
    let counts_catalog_shard = query.uses_catalog_shard || own.uses_catalog_shard && !own.has_written;
    (shards.len() + earlier + usize::from(counts_catalog_shard) > 1 || own.is_predicted && !own.has_written)
        && !(shards.iter().all(is_covered) && reads_at_one_time(backend, enlisted.clone()))
        // During a rolling upgrade, only the commit validates the reads.
        && enlisted.all(|part| part.remote.supports(Feature::ADVANCING_SNAPSHOTS))
}

/// Returns whether the coordinator and these participants all read at the transaction's time.
fn reads_at_one_time<'a>(backend: &Backend, mut parts: impl Iterator<Item = &'a Participant>) -> bool {
    let own = &backend.remote_state.get().query_snapshot;
    let is_local_at_time = match own.is_adopted {
        true => !own.uses_catalog_shard,
        false => {
            !leads_catalog_shard(&backend.core)
                || backend.state.active_ref().is_some_and(|active| active.txn.snapshot() == own.local)
        }
    };
    own.at().is_some_and(|at| is_local_at_time && parts.all(|part| part.read_at == at))
}

/// Returns whether the transaction has only read, and all at one time. It then commits without validation.
pub(crate) fn is_read_only_at_one_time(backend: &Backend, parts: &[Participant]) -> bool {
    let Some(active) = backend.state.active_ref() else { return false };
    (active.isolation == IsolationLevel::RepeatableRead || reads_at_one_time(backend, parts.iter()))
        && parts.iter().all(|part| !part.has_work)
        && !active.txn.has_writes()
}

/// Chooses a new time. Fails with 40001 if an earlier read is no longer valid at it.
async fn advance(backend: &mut Backend, shards: &[Arc<str>], deadline: Option<Instant>) -> Result<(), SqlError> {
    let (core, state) = (backend.core.clone(), backend.remote_state.get_mut());
    (state.query_snapshot.time, state.query_snapshot.is_adopted) = (None, false);
    let enlisted = state.participants.iter().filter(|part| part.is_enlisted);
    let enlisted = Vec::from_iter(enlisted.map(|part| part.replica_set.clone()));
    let mut wanted = [shards, &enlisted].concat();
    if std::mem::take(&mut state.query_snapshot.is_predicted) {
        wanted.append(&mut state.query_snapshot.shards);
    }
    // Further shards cost nothing here. Between processes, a query must not depend on a shard that it does not use.
    if is_one_process(&core) {
        wanted.extend(sets_in_use(&core, &backend.catalog()).iter().cloned());
    }
    wanted.sort_unstable();
    wanted.dedup();
    backend.remote_state.get_mut().query_snapshot.shards.clone_from(&wanted);
    let time = choose_statement_time(backend, &wanted, deadline).await;
    // Later blocks must not depend on a predicted shard that is unreachable.
    if let (Err(_), Some(later)) = (&time, &backend.remote_state.get().query_snapshot.first_query) {
        later.blocks_left.set(0);
    }
    let time = time?;
    if leads_catalog_shard(&core) {
        // Later reads must see at least the local commits that this snapshot sees.
        core.suspend_readers_until(core.with_shard(|shard| shard.newest_index()));
        advance_snapshot(&core, &mut backend.state, time.at, time.began_on_catalog_shard())?;
    }
    let mut parts = backend.remote_state.get_mut().take_participants(&enlisted);
    let requests = join_all(parts.iter_mut().map(|part| {
        part.read_at = time.at;
        time.advance(&part.replica_set, &mut part.remote);
        part.remote.send_steps()
    }));
    let responses = backend.interruptible(deadline, requests).await;
    parts.into_iter().for_each(|part| backend.remote_state.get_mut().put_back(part));
    responses?.into_iter().collect::<Result<(), SqlError>>()?;
    let local = backend.with_txn(|_, txn| txn.snapshot());
    let own = &mut backend.remote_state.get_mut().query_snapshot;
    (own.time, own.local) = (Some(time), local);
    Ok(())
}
