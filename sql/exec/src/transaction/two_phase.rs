//! Two-phase commit: PREPARE TRANSACTION, COMMIT PREPARED and ROLLBACK PREPARED.
//!
//! ```text
//!   session                          core                               any session, at any later time
//!   BEGIN ... PREPARE TRANSACTION -> retains its locks and read set -> COMMIT PREPARED, ROLLBACK PREPARED
//! ```
//! The shard and the catalog (`cairn_sql_catalog::prepared`) store prepared transactions. This module maps their
//! identifiers to them.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, SpaceId, Timestamp, fault};
use cairn_sql_audit::EventKind;
use cairn_sql_catalog::functions::Facts;
use cairn_sql_catalog::prepared::{self, AdvisoryLock, PreparedTransaction};
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_catalog::system::database_names;
use cairn_sql_catalog::{Catalog, Oid, decision_log, load};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Commit, Decision, Parts, Shard, Ticket, TxnError};

use crate::audit;
use crate::auth::redact::redact;
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::core::Core;
use crate::core::access::read_newest;
use crate::failure::{catalog_error, serialization_failure, txn_error};
use crate::layers::BoxFuture;
use crate::transaction::advisory::{AdvisoryKey, AdvisoryMode};
use crate::transaction::in_doubt::is_distributed_gid;
use crate::transaction::state::{ActiveTransaction, TransactionState};
use crate::transaction::{control, deferred, locks};

/// The maximum length of a transaction identifier in bytes, as in PostgreSQL.
const GID_BYTES_MAX: usize = 199;

/// How long a distributed transaction waits for another one's outcome before it assumes a deadlock.
const DISTRIBUTED_DEADLOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a part waits for an older transaction before it fails with 40001. The older one may be waiting for it on
/// another shard, and otherwise is usually decided within this time.
const YOUNGER_PART_TIMEOUT: Duration = Duration::from_millis(50);

/// How long a distributed commit decision waits for other records before the log is flushed for it.
const DECISION_FLUSH_DELAY: Duration = Duration::from_millis(1);

/// The setting that limits the number of prepared transactions.
const LIMIT_SETTING: &str = "max_prepared_transactions";

/// The prepared transactions of a server, by number. Analytical queries read them from other threads.
#[derive(Clone, Debug, Default)]
pub struct PreparedTransactions {
    all: Arc<Mutex<BTreeMap<u32, PreparedTransaction>>>,
    /// The number and the time of each one that was prepared before this core opened.
    recovered: Arc<[(u32, i64)]>,
}

impl PreparedTransactions {
    pub(crate) fn new(restored: BTreeMap<u32, PreparedTransaction>) -> Self {
        let recovered = restored.iter().map(|(number, own)| (*number, own.at)).collect();
        Self { all: Arc::new(Mutex::new(restored)), recovered }
    }

    pub(crate) fn has_recovered(&self) -> bool {
        self.recovered.iter().any(|(number, at)| self.table().get(number).is_some_and(|own| own.at == *at))
    }

    /// Locks the map of prepared transactions. The guard must not be held across an await.
    pub fn table(&self) -> MutexGuard<'_, BTreeMap<u32, PreparedTransaction>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the rows of `pg_prepared_xacts`.
    pub(crate) fn rows(&self, catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
        let row = |(number, transaction): (&u32, &PreparedTransaction)| {
            let database = database_names(catalog, facts).find(|(oid, _)| oid.0 == transaction.database);
            vec![
                Datum::Oid(*number),
                Datum::text(transaction.gid.as_str()),
                Datum::Timestamptz(transaction.at),
                Datum::text(transaction.owner.as_str()),
                database.map_or(Datum::Null, |(_, name)| Datum::text(name)),
            ]
        };
        self.table().iter().filter(|(_, transaction)| transaction.promised).map(row).collect()
    }
}

/// A transaction that has been prepared but not yet resolved.
pub struct PreparedHandle {
    /// Its key in [`PreparedTransactions`].
    pub number: u32,
    /// The log index that must be durable for the prepare to survive a crash.
    pub wait: LogIndex,
}

/// How a part of a distributed transaction is stored.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PartFormat {
    /// With its prepare timestamp, outside the catalog's objects.
    Timed,
    /// As earlier releases expect it.
    Compatible,
}

/// The catalog changes of a prepared transaction, which are published when it commits.
pub(crate) struct PreparedSchema {
    catalog: Arc<Catalog>,
    /// The sequences that it has changed: see `apply_sequence_changes`.
    sequences: Vec<(Oid, Oid)>,
}

/// Reserves an identifier while its transaction is being prepared.
struct GidReservation {
    core: Rc<Core>,
    number: u32,
    kept: bool,
}

impl Drop for GidReservation {
    fn drop(&mut self) {
        if !self.kept {
            self.core.prepared.table().remove(&self.number);
        }
    }
}

/// Returns the negative pseudo process ID that owns a prepared transaction's advisory locks.
fn lock_owner_pid(number: u32) -> i32 {
    -1 - number as i32
}

fn advisory_keys(transaction: &PreparedTransaction) -> impl Iterator<Item = (AdvisoryKey, AdvisoryMode)> {
    let database = Oid(transaction.database);
    transaction.advisory.iter().map(move |lock| {
        let AdvisoryLock { class, object, kind, shared } = *lock;
        (AdvisoryKey { database, class, object, kind }, AdvisoryMode { shared, transaction: true })
    })
}

impl Core {
    /// Restores the advisory locks and in-doubt state of recovered prepared transactions.
    pub(crate) fn restore_prepared(&self) {
        for (number, transaction) in self.prepared.table().iter() {
            self.transaction_ids.borrow_mut().recover(lock_owner_pid(*number));
            for (key, mode) in advisory_keys(transaction) {
                self.advisory.try_lock(lock_owner_pid(*number), key, mode);
            }
            // Readers on a data shard wait for the rows of a timed part by themselves.
            let blocks_tables =
                *number < prepared::FIRST_PART_NUMBER || transaction.reshapes || self.has_remote_tiers();
            if is_distributed_gid(&transaction.gid) && blocks_tables {
                self.in_doubt.add(*number);
            }
        }
    }

    /// Commits or aborts a prepared transaction. The decision is visible at once, and durable at the returned log
    /// index.
    pub fn resolve_prepared(self: &Rc<Self>, number: u32, decision: Decision) -> Result<LogIndex, TxnError> {
        self.resolve_with(number, decision, None, |shard| shard.decide(&prepared::place(number), decision))
    }

    fn resolve_with(
        self: &Rc<Self>,
        number: u32,
        decision: Decision,
        committed_at: Option<Timestamp>,
        decide: impl FnOnce(&mut Shard) -> Result<Commit, TxnError>,
    ) -> Result<LogIndex, TxnError> {
        let reshapes = self.prepared.table().get(&number).is_some_and(|one| one.reshapes);
        let schema_change = if reshapes && decision == Decision::Commit { self.begin_schema_change() } else { None };
        let was_in_doubt =
            number < prepared::FIRST_PART_NUMBER && self.in_doubt.contains(number) && decision == Decision::Commit;
        let changed = if was_in_doubt { self.spaces_changed_by(number) } else { Vec::new() };
        let commit = match self.with_shard(decide) {
            Ok(commit) => {
                self.in_doubt.record_resolved_commit(changed, commit.at);
                commit
            }
            Err(error) => {
                self.end_schema_change(schema_change);
                return Err(error);
            }
        };
        self.transaction_ids
            .borrow_mut()
            .finish(lock_owner_pid(number), (decision == Decision::Commit).then_some(&commit));
        let transaction = self.prepared.table().remove(&number);
        let schema = self.prepared_ddl.borrow_mut().remove(&number);
        if reshapes
            && decision == Decision::Commit
            && let Some(transaction) = &transaction
        {
            self.publish_prepared_schema(Oid(transaction.database), schema, &commit, committed_at.unwrap_or(commit.at));
            let (core, index) = (self.clone(), commit.wait.unwrap_or(LogIndex::ZERO));
            tokio::task::spawn_local(async move {
                core.waits.durable(index).await;
                core.end_schema_change(schema_change);
            });
        }
        for (key, mode) in transaction.iter().flat_map(advisory_keys) {
            self.advisory.unlock(lock_owner_pid(number), key, mode);
        }
        self.in_doubt.remove(number);
        let index = commit.wait.unwrap_or(LogIndex::ZERO);
        if decision == Decision::Commit {
            // The client may be acknowledged before the decision is durable.
            self.last_decision.set(self.last_decision.get().max(index));
            self.suspend_readers_until(index);
        }
        Ok(index)
    }

    /// Returns the spaces of the tables that a prepared transaction changes if it commits.
    fn spaces_changed_by(&self, number: u32) -> Vec<SpaceId> {
        let place = prepared::place(number);
        let catalogs: Vec<_> = self.databases.borrow().values().map(|database| database.catalog()).collect();
        let spaces = catalogs.iter().flat_map(|catalog| catalog.tables()).map(|table| table.space);
        self.with_shard(|shard| spaces.filter(|space| shard.may_write(&place, *space)).collect())
    }

    /// Publishes the catalog of a committed prepared transaction. Without `schema`, it was prepared before startup,
    /// and the catalog is reloaded from storage.
    fn publish_prepared_schema(
        &self,
        database: Oid,
        schema: Option<PreparedSchema>,
        commit: &Commit,
        committed_at: Timestamp,
    ) {
        let Some(database) = self.databases.borrow().get(&database).cloned() else { return };
        database.retain_catalog(self, committed_at);
        let Some(PreparedSchema { catalog, sequences }) = schema else {
            match read_newest(self, |shard, txn| load::load_from(shard, txn, database.catalog_spaces)) {
                Ok(mut catalog) => {
                    catalog.renew_version();
                    database.publish(catalog);
                }
                // The next startup loads it.
                Err(error) => self.with_shard(|shard| shard.poison(format!("could not load the catalog: {error}"))),
            }
            return;
        };
        let mut catalog = Arc::unwrap_or_clone(database.merge(catalog));
        catalog.stamp_rewrites(commit.at);
        catalog.commit_labels();
        database.publish(catalog);
        self.apply_sequence_changes(&database.catalog(), &sequences);
    }
}

/// Executes PREPARE TRANSACTION and returns the command tag, which is ROLLBACK for a failed block.
pub async fn prepare_transaction(
    backend: &mut Backend,
    gid: &str,
    client: &mut impl Client,
) -> Result<&'static str, SqlError> {
    prepare_transaction_future(backend, gid, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn prepare_transaction_future<'a>(
    backend: &'a mut Backend,
    gid: &'a str,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<&'static str, SqlError>> {
    Box::pin(async move {
        match &backend.state {
            TransactionState::Block(_) => {}
            TransactionState::Failed(_) => return control::rollback_block(backend, false, client),
            TransactionState::Idle | TransactionState::Implicit(_) => {
                control::commit_block(backend, false, client).await?;
                return Ok("ROLLBACK");
            }
        }
        let done = try_prepare_transaction(backend, gid, client).await;
        if done.is_err() {
            // A failed PREPARE TRANSACTION ends the block.
            backend.core.transaction_ids.borrow_mut().finish(backend.process, None);
            control::abort_transaction(backend, client);
        }
        audit::record_outcome(backend, EventKind::Prepare, SqlState::SUCCESSFUL_COMPLETION);
        done.map(|()| "PREPARE TRANSACTION")
    })
}

async fn try_prepare_transaction(backend: &mut Backend, gid: &str, client: &mut impl Client) -> Result<(), SqlError> {
    backend.transaction.replay.check_not_failed()?;
    Box::pin(super::deferred_triggers::fire_before_commit(backend, client)).await?;
    check_deferred_constraints(backend).await?;
    check_preparable(backend, is_distributed_gid(gid))?;
    super::ddl_locks::store_additive_changes(backend).await?;
    let handle = prepare_local(backend, gid, Vec::new()).await?;
    control::clean_up_transaction(backend, true, client);
    control::wait_durable(backend, handle.wait).await
}

/// Checks the deferred constraints.
pub async fn check_deferred_constraints(backend: &mut Backend) -> Result<(), SqlError> {
    if backend.state.active_ref().is_some_and(|active| active.deferrals.next_due(true).is_some()) {
        let checked = deferred::check_pending_constraints(backend, true, backend.statement_deadline()).await;
        checked.map_err(|failure| redact(backend, None, failure))?;
    }
    Ok(())
}

/// Prepares the running transaction, whose participants are on the replica sets `set_names`. The caller must wait
/// for durability.
pub async fn prepare_local(
    backend: &mut Backend,
    gid: &str,
    set_names: Vec<String>,
) -> Result<PreparedHandle, SqlError> {
    Ok(prepare_with(backend, gid, set_names, None).await?.0)
}

/// Prepares the running transaction as a part of a distributed one, and returns its prepare timestamp. Its commit leaves
/// a decision row with `participants`, where the catalog shard has the empty name. The caller must wait for durability.
#[doc(hidden)]
#[inline(never)]
pub fn prepare_part<'a>(
    backend: &'a mut Backend,
    gid: &'a str,
    participants: &[String],
    format: PartFormat,
) -> BoxFuture<'a, Result<(PreparedHandle, Timestamp), SqlError>> {
    let data_shards = participants.iter().filter(|name| !name.is_empty()).cloned().collect();
    Box::pin(prepare_with(backend, gid, data_shards, Some((format, decision_log::new_row(participants)))))
}

/// Commits a prepared part at the transaction's commit timestamp, like [`Core::resolve_prepared`].
#[doc(hidden)]
pub fn commit_part(core: &Rc<Core>, number: u32, at: Timestamp) -> Result<LogIndex, TxnError> {
    let key = core.prepared.table().get(&number).map(|part| decision_log::row_key(&part.gid));
    let row = key.as_deref().map(|key| (prepared::PARTS, key));
    core.resolve_with(number, Decision::Commit, Some(at), |shard| {
        Parts::commit(shard, &prepared::place(number), at, row)
    })
}

async fn prepare_with(
    backend: &mut Backend,
    gid: &str,
    set_names: Vec<String>,
    part: Option<(PartFormat, Vec<u8>)>,
) -> Result<(PreparedHandle, Timestamp), SqlError> {
    let is_participant = is_distributed_gid(gid) && set_names.is_empty();
    let is_timed = matches!(part, Some((PartFormat::Timed, _)));
    let mut reserved = reserve_gid(backend, gid, set_names, is_timed)?;
    let note = backend.core.prepared.table()[&reserved.number].to_bytes().map_err(catalog_error)?;
    if super::sliced_validation::is_needed(backend) {
        super::sliced_validation::run(backend).await?;
    }
    let mut active = backend.state.take().ok_or_else(|| SqlError::internal("no transaction to prepare"))?;
    backend.dispatcher.close_transaction_portals(backend);
    let core = backend.core.clone();
    active.absorb_suspended_reads(&core);
    let ActiveTransaction { mut txn, durable_index: wait, catalog, sequences, .. } = active;
    let draft = core.with_shard(|shard| shard.draft_prepare(&mut txn, prepared::place(reserved.number), note));
    let draft = match &part {
        Some((_, row)) => draft.with_row(prepared::PARTS, &decision_log::row_key(gid), row).into_timed_part(is_timed),
        None if is_participant => draft.into_part(),
        None => draft,
    };
    let proposal = match draft.is_large() {
        false => draft.encode(),
        true => crate::execute::offload::run_blocking(move || draft.encode())
            .await
            .map_err(|error| SqlError::internal(format!("encoding a transaction failed: {error}")))?,
    };
    let commit = match core.with_shard(|shard| shard.prepare(txn, proposal)) {
        Ok(commit) => commit,
        Err(error) if is_distributed_gid(gid) => retry_blocked_part(backend, gid, part.is_some(), error).await?,
        Err(error) => retry_blocked_commit(backend, error).await?,
    };
    reserved.kept = true;
    let number = reserved.number;
    if let Some(catalog) = catalog {
        core.prepared_ddl.borrow_mut().insert(number, PreparedSchema { catalog, sequences });
    }
    if let Some(transaction) = core.prepared.table().get_mut(&number) {
        transaction.promised = true;
    }
    for (key, mode) in backend.transaction_locks.drain(..) {
        core.advisory.transfer(backend.process, lock_owner_pid(number), key, mode);
    }
    core.transaction_ids.borrow_mut().prepare(backend.process, lock_owner_pid(number));
    Ok((PreparedHandle { number, wait: commit.wait.unwrap_or(LogIndex::ZERO).max(wait) }, commit.at))
}

/// Retries the prepare of a part that conflicts with prepared transactions. Two transactions may wait for each other on
/// two shards, so the younger one soon gives way. `has_age` says whether `gid` sorts by the start of its commit.
async fn retry_blocked_part(
    backend: &mut Backend,
    gid: &str,
    has_age: bool,
    mut error: TxnError,
) -> Result<Commit, SqlError> {
    let core = backend.core.clone();
    let last = core.instant() + DISTRIBUTED_DEADLOCK_TIMEOUT;
    while let TxnError::Undecided(ticket) = error {
        let blocker = core.with_shard(|shard| Parts::blocker(shard)).and_then(|at| prepared::number_at(&at));
        let blocker = blocker.and_then(|number| Some(core.prepared.table().get(&number)?.gid.clone()));
        let is_younger = has_age && blocker.is_some_and(|other| is_distributed_gid(&other) && *other < *gid);
        let gives_way = is_younger && !fault!(YoungerPartWaits);
        let limit = if gives_way { last.min(core.instant() + YOUNGER_PART_TIMEOUT) } else { last };
        let deadline = backend.statement_deadline().map_or(limit, |deadline| deadline.min(limit));
        error = match wait_for_prepared_outcome(backend, ticket, Some(deadline)).await {
            Ok(Ok(commit)) => return Ok(commit),
            Ok(Err(next)) => next,
            Err(error) if error.state() != SqlState::QUERY_CANCELED || core.instant() < limit => return Err(error),
            Err(_) if gives_way => {
                return Err(serialization_failure("could not serialize access due to a concurrent distributed commit")
                    .isolation_conflict());
            }
            Err(_) => {
                let message = "deadlock detected between distributed transactions";
                return Err(SqlError::new(SqlState::DEADLOCK_DETECTED, message));
            }
        };
    }
    Err(txn_error(error))
}

/// Fails with 0A000 if the transaction has state that cannot be prepared. `is_distributed` marks a distributed
/// transaction, which Cairn resolves promptly.
pub fn check_preparable(backend: &mut Backend, is_distributed: bool) -> Result<(), SqlError> {
    if !backend.transaction.pending_notifications.is_empty() {
        return Err(cannot_prepare_error("has executed LISTEN, UNLISTEN, or NOTIFY"));
    }
    if backend.dispatcher.has_new_holdable_cursor(backend) {
        return Err(cannot_prepare_error("has created a cursor WITH HOLD"));
    }
    if backend.remote.has_participants(backend) {
        return Err(SqlError::unsupported("PREPARE TRANSACTION for a distributed transaction"));
    }
    let core = backend.core.clone();
    let (temporary, objects) = (backend.temporary_objects().cloned(), backend.database.catalog_spaces.objects);
    let Some(active) = backend.state.active_ref() else { return Ok(()) };
    let uses = |oid| core.with_shard(|shard| shard.lock_held(&active.txn, objects, &table_lock_key(oid)).is_some());
    if active.temporary.is_some() || temporary.is_some_and(|temporary| temporary.tables().any(|table| uses(table.oid)))
    {
        return Err(cannot_prepare_error("has operated on temporary objects"));
    }
    if (active.catalog.is_some() && !is_distributed) || active.shared.is_some() {
        return Err(SqlError::unsupported("PREPARE TRANSACTION after a schema change"));
    }
    advisory_locks_to_prepare(backend).map(drop)
}

/// Reserves a transaction identifier.
fn reserve_gid(
    backend: &Backend,
    gid: &str,
    set_names: Vec<String>,
    is_timed: bool,
) -> Result<GidReservation, SqlError> {
    if gid.len() > GID_BYTES_MAX {
        let message = format!("transaction identifier \"{gid}\" is too long");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let limit: usize = backend.settings.get(LIMIT_SETTING)?.parse().unwrap_or(0);
    // Distributed transactions are resolved automatically, so the limit does not apply to them.
    let is_distributed = is_distributed_gid(gid);
    if limit == 0 && !is_distributed {
        let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "prepared transactions are disabled");
        return Err(error.hint(format!("Set {LIMIT_SETTING} to a nonzero value.")));
    }
    let advisory = advisory_locks_to_prepare(backend);
    let mut prepared = backend.core.prepared.table();
    if prepared.values().any(|transaction| transaction.gid == gid) {
        let message = format!("transaction identifier \"{gid}\" is already in use");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if !is_distributed && prepared.values().filter(|other| !is_distributed_gid(&other.gid)).count() >= limit {
        let error = SqlError::new(SqlState::OUT_OF_MEMORY, "maximum number of prepared transactions reached");
        return Err(error.hint(format!("Increase {LIMIT_SETTING} (currently {limit}).")));
    }
    let advisory = advisory?;
    let number = match is_timed {
        // A busy shard always has parts, so their numbers must be reused.
        true => {
            let first = prepared::FIRST_PART_NUMBER;
            first + prepared.range(first..).zip(first..).take_while(|((used, _), next)| **used == *next).count() as u32
        }
        false => prepared.range(..prepared::FIRST_PART_NUMBER).next_back().map_or(1, |(last, _)| last + 1),
    };
    let (owner, at) = (backend.session_identity().login_name, backend.core.now());
    let database = backend.database.oid.0;
    let gid = gid.to_owned();
    let reshapes = backend.state.active_ref().is_some_and(|active| active.catalog.is_some());
    let transaction =
        PreparedTransaction { gid, owner, database, at, advisory, clusters: set_names, reshapes, promised: false };
    prepared.insert(number, transaction);
    Ok(GidReservation { core: backend.core.clone(), number, kept: false })
}

fn advisory_locks_to_prepare(backend: &Backend) -> Result<Vec<AdvisoryLock>, SqlError> {
    let mut locks = Vec::new();
    for (key, mode) in &backend.transaction_locks {
        if backend.core.advisory.has_session_lock(backend.process, *key) {
            let message =
                "cannot PREPARE while holding both session-level and transaction-level locks on the same object";
            return Err(SqlError::unsupported_message(message));
        }
        let AdvisoryKey { class, object, kind, .. } = *key;
        locks.push(AdvisoryLock { class, object, kind, shared: mode.shared });
    }
    Ok(locks)
}

/// Executes COMMIT PREPARED or ROLLBACK PREPARED.
pub async fn finish_prepared(
    backend: &mut Backend,
    gid: &str,
    decision: Decision,
    alone: bool,
) -> Result<&'static str, SqlError> {
    let command = match decision {
        Decision::Commit => "COMMIT PREPARED",
        Decision::Abort => "ROLLBACK PREPARED",
    };
    if !alone || backend.in_block() {
        let message = format!("{command} cannot run inside a transaction block");
        return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let core = backend.core.clone();
    let who = backend.session_identity();
    let found = core.prepared.table().iter().find_map(|(number, transaction)| {
        let is_own = [&who.login_name, &who.name].contains(&&transaction.owner);
        (transaction.gid == gid).then_some((*number, transaction.database, is_own))
    });
    let Some((number, database, is_own)) = found else {
        let message = format!("prepared transaction with identifier \"{gid}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    };
    if !is_own && !who.identity.superuser {
        let error = SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to finish prepared transaction");
        return Err(error.hint("Must be superuser or the user that prepared the transaction."));
    }
    if database != backend.database.oid.0 {
        let error = SqlError::unsupported_message("prepared transaction belongs to another database");
        return Err(error.hint("Connect to the database where the transaction was prepared to finish it."));
    }
    let holder = core.with_shard(|shard| shard.prepared_txn(&prepared::place(number)));
    let wait = core.resolve_prepared(number, decision).map_err(|error| match error {
        // The identifier is reserved, but the transaction is still being prepared.
        TxnError::NotPrepared => {
            let message = format!("prepared transaction with identifier \"{gid}\" is busy");
            SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        }
        error => txn_error(error),
    })?;
    if let Some(holder) = holder {
        core.release_locks(holder).await;
    }
    match is_distributed_gid(gid) && decision == Decision::Commit {
        // All participants have prepared, so a lost decision is recovered and need not be awaited. The log is
        // flushed shortly, usually together with another commit.
        true => drop(tokio::task::spawn_local(async move {
            core.sleep(DECISION_FLUSH_DELAY).await;
            core.services.kick();
        })),
        false => control::wait_durable(backend, wait).await?,
    }
    Ok(command)
}

/// Handles a failed commit. If it only conflicts with a prepared transaction, waits for that outcome and retries.
pub(crate) async fn retry_blocked_commit(backend: &mut Backend, mut error: TxnError) -> Result<Commit, SqlError> {
    let deadline = backend.statement_deadline();
    while let TxnError::Undecided(ticket) = error {
        match wait_for_prepared_outcome(backend, ticket, deadline).await? {
            Ok(commit) => return Ok(commit),
            Err(next) => error = next,
        }
    }
    Err(txn_error(error))
}

async fn wait_for_prepared_outcome(
    backend: &mut Backend,
    ticket: Ticket,
    deadline: Option<Instant>,
) -> Result<Result<Commit, TxnError>, SqlError> {
    let core = backend.core.clone();
    let Some(unfinished) = core.with_shard(Shard::take_unfinished) else {
        return Err(SqlError::internal("state of a commit that waits for a prepared transaction is missing"));
    };
    match locks::wait_for_lock(backend, ticket, deadline).await {
        Ok(()) => Ok(core.with_shard(|shard| shard.resume_commit(unfinished))),
        Err(error) => {
            core.with_shard(|shard| shard.abort(unfinished.into_txn()));
            Err(error)
        }
    }
}

fn cannot_prepare_error(what: &str) -> SqlError {
    SqlError::unsupported_message(format!("cannot PREPARE a transaction that {what}"))
}
