//! Locking for DDL that runs beside other DDL.
//!
//! A statement takes the locks of its [`LockPlan`], and is bound again after each wait. Its change then takes
//! [object locks](cairn_sql_catalog::object_locks). If one of those waits, the statement is undone and starts again.
//!
//! PostgreSQL has fewer object locks. So that they add no deadlocks, a statement holds none of the plan's tables while
//! it waits for one of the plan's objects, and the reverse.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::object_locks::{self, ObjectLock, is_unchanged};
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::lease::{allows_concurrent_ddl, allows_unused_copies, wait_for_release_reports};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::transaction::ddl_locks::ClosedTables;
use cairn_sql_exec::transaction::partition_locks::{has_narrow_local_locks, has_narrow_locks};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::{in_doubt, locks};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Lock, LockMode, Shard, Txn, TxnError, Wait};

use super::lock_modes::{LockPlan, Request};
use super::{ddl_of, is_temporary_ddl, narrow_locks};

/// The number of deadlocks that a statement resolves by releasing its own locks.
const BACKOFFS_MAX: usize = 16;

/// Identifies the error after which a statement starts again.
const STALE_BINDING: &str = "RevalidateDefinition";

/// The locks of a statement, and the committed state to which it was bound under them.
pub(crate) struct Binding {
    pub(super) plan: LockPlan,
    /// Whether the server had shards when the plan was made.
    pub(super) has_shards: bool,
    catalog: Arc<Catalog>,
    shared: Arc<Shared>,
}

impl Binding {
    /// Returns whether the objects that a change has locked are still as the binder saw them.
    pub(super) fn is_current(&self, objects: &BTreeSet<Oid>, catalog: &Catalog, shared: &Shared) -> bool {
        self.catalog.version == catalog.version
            || objects.iter().all(|oid| is_unchanged(*oid, &self.catalog, catalog))
                && self.catalog.extensions().all(|old| catalog.extension(&old.name).is_some())
                && self.shared.roles.iter().all(|role| shared.role_by_oid(role.oid()).is_some())
    }
}

/// Returns the error of a statement that has been undone, and must be bound again.
pub(super) fn stale_binding_error() -> SqlError {
    let mut error = serialization_failure("statement conflicts with a concurrent schema change");
    error.fields_mut().routine = Some(STALE_BINDING);
    error
}

pub(super) fn is_stale_binding(error: &SqlError) -> bool {
    error.fields().routine == Some(STALE_BINDING)
}

/// Turns a [`stale_binding_error`] into an ordinary 40001, for a statement whose effects cannot be repeated.
pub(super) fn without_retry(mut failure: Failure) -> Failure {
    if let Failure::Sql(error) = &mut failure
        && is_stale_binding(error)
    {
        error.fields_mut().routine = None;
    }
    failure
}

/// Returns whether the session's DDL shares the catalog lock. With shards, it does not during a rolling upgrade.
fn shares_catalog_lock(core: &Core, is_participant: bool, transaction: &TransactionState) -> bool {
    !(core.has_remote_tiers() || is_participant)
        || allows_concurrent_ddl(core) && allows_unused_copies(core)
        || transaction
            .active_ref()
            .is_some_and(|own| core.with_shard(|shard| object_locks::shares_catalog_lock(shard, &own.txn)))
}

/// Applies `lock_timeout` to [`wait_for_release_reports`], as to other waits for lease holders.
async fn wait_for_releases(core: &Core, lock_timeout_ms: u64) -> Result<(), SqlError> {
    let reported = wait_for_release_reports(core);
    match lock_timeout_ms {
        0 => reported.await,
        ms => core.timeout(Duration::from_millis(ms), reported).await.map_err(|_| lock_timeout_error())?,
    }
    Ok(())
}

pub(super) fn lock_timeout_error() -> SqlError {
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
}

impl Request {
    fn would_wait(&self, shard: &Shard, txn: &Txn, objects: SpaceId) -> bool {
        match self {
            Self::Table(table, mode) => locks::table_tag(objects, *table).would_wait(shard, Some(txn), *mode),
            Self::Object(lock, mode) => lock.would_wait(shard, txn, *mode),
        }
    }

    fn send(&self, shard: &mut Shard, txn: &mut Txn, objects: SpaceId) -> Result<Lock, TxnError> {
        match self {
            Self::Table(table, mode) => locks::table_tag(objects, *table).lock(shard, txn, *mode, Wait::Wait),
            Self::Object(lock, mode) => lock.request(shard, txn, *mode),
        }
    }
}

/// The state of a statement that is taking the locks of its plan.
struct Acquisition {
    objects: SpaceId,
    /// The position of the statement's first lock.
    mark: usize,
    has_waited_for_object: bool,
    backoffs: usize,
}

impl Acquisition {
    /// Returns `None` if all locks are held. Otherwise the caller waits for the result if necessary, and calls again.
    fn advance(&mut self, shard: &mut Shard, txn: &mut Txn, plan: &LockPlan) -> Result<Option<Lock>, TxnError> {
        for request in &plan.requests {
            let is_object = matches!(request, Request::Object(..));
            if !((is_object || self.has_waited_for_object) && request.would_wait(shard, txn, self.objects)) {
                match request.send(shard, txn, self.objects) {
                    Ok(Lock::Granted) => continue,
                    Err(TxnError::Deadlock(_)) if shard.lock_mark(txn) > self.mark && self.backoffs < BACKOFFS_MAX => {
                        self.backoffs += 1;
                    }
                    other => return other.map(Some),
                }
            }
            shard.release_locks_since(txn, self.mark);
            self.has_waited_for_object = is_object;
            return request.send(shard, txn, self.objects).map(Some);
        }
        Ok(None)
    }
}

/// Takes the locks of a statement's plan, and rebinds `prepared` under them. Returns `None` if the statement needs the
/// exclusive catalog lock, or none.
#[inline(never)]
pub(super) fn lock_statement<'a>(
    backend: &'a mut Backend,
    prepared: &'a mut Rc<Prepared>,
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<Option<Binding>, Failure>> {
    Box::pin(async move {
        let (mark, objects) = (backend.with_txn(Shard::lock_mark), backend.database.catalog_spaces.objects);
        let mut acquisition = Acquisition { objects, mark, has_waited_for_object: false, backoffs: 0 };
        let (core, mut closed) = (backend.core.clone(), ClosedTables::default());
        if !(shares_catalog_lock(&backend.core, backend.is_participant(), &backend.state)
            || is_temporary_ddl(&backend.catalog(), prepared))
        {
            backend
                .interruptible(deadline, wait_for_releases(&core, backend.settings.decoded().lock_timeout_ms))
                .await??;
        }
        while shares_catalog_lock(&backend.core, backend.is_participant(), &backend.state)
            && backend.check_writable("").is_ok()
        {
            // In-doubt DDL may have been acknowledged, so the statement must be bound to its result.
            if in_doubt::has_in_doubt_ddl(&core)
                && (!is_temporary_ddl(&backend.catalog(), prepared)
                    || in_doubt::skips_object_while_ddl_in_doubt(backend, prepared))
            {
                let resolved = in_doubt::wait_for_in_doubt_ddl(backend, deadline);
                match backend.settings.decoded().lock_timeout_ms {
                    0 => resolved.await?,
                    ms => {
                        core.timeout(Duration::from_millis(ms), resolved).await.map_err(|_| lock_timeout_error())??
                    }
                }
            }
            let (committed, shared) = (backend.database.catalog(), backend.shared_catalog());
            *prepared = revalidate::rebind_if_stale(backend, prepared.clone()).await?;
            let (catalog, ddl) = (backend.catalog(), ddl_of(prepared)?);
            if core.targets_removed_set(ddl) || is_temporary_ddl(&catalog, prepared) {
                break;
            }
            let (has_shards, is_narrow) = (core.has_remote_tiers(), has_narrow_locks(&core, &backend.activity));
            let mut plan = LockPlan::of(&catalog, ddl, prepared, has_shards, is_narrow);
            if !is_narrow
                && has_narrow_local_locks(&core, &backend.activity)
                && narrow_locks::applies_beside_shards(&catalog, ddl, &plan.table_locks())
            {
                plan = LockPlan::of(&catalog, ddl, prepared, true, true);
            }
            let tables = plan.table_locks();
            if closed.close(backend, &tables, deadline).await? {
                continue;
            }
            match backend.with_txn(|shard, txn| acquisition.advance(shard, txn, &plan)) {
                Ok(None) => {
                    closed.record_grants(backend, &tables);
                    locks::enable_nested_calls(&backend.offloaded, prepared);
                    if matches!(ddl, Ddl::CreateTableAs { .. } | Ddl::Refresh { .. }) {
                        // Its query can lock and write rows, and must wait for in-doubt ones.
                        *prepared = locks::lock_statement_tables(backend, prepared.clone(), deadline).await?;
                    }
                    if committed.version == backend.database.catalog().version {
                        // A statement that contains fetched rows was not bound again.
                        let bound_to = &mut backend.state.active().expect("a transaction is running").ddl_bound_to;
                        let catalog = bound_to.take().filter(|_| prepared.is_fragment).unwrap_or(committed);
                        *bound_to = Some(catalog.clone());
                        return Ok(Some(Binding { plan, has_shards, catalog, shared }));
                    }
                }
                Ok(Some(Lock::Queued(ticket))) => locks::wait_for_lock(backend, ticket, deadline).await?,
                Ok(Some(_)) | Err(TxnError::Restart) => {}
                Err(error) => return Err(error.into()),
            }
            backend.restart_statement()?;
        }
        Ok(None)
    })
}

/// Takes the catalog lock and object locks, for a command that is not bound to the catalog. `wanted` is called again
/// after each wait. The running statement must not have written anything.
pub(crate) async fn lock_objects(
    backend: &mut Backend,
    deadline: Option<Instant>,
    wanted: &dyn Fn(&Backend) -> Vec<(ObjectLock, LockMode)>,
) -> Result<(), Failure> {
    if !shares_catalog_lock(&backend.core, backend.is_participant(), &backend.state) {
        backend
            .interruptible(deadline, wait_for_releases(&backend.core, backend.settings.decoded().lock_timeout_ms))
            .await??;
    }
    if !shares_catalog_lock(&backend.core, backend.is_participant(), &backend.state) {
        return locks::lock_catalog(backend, deadline).await;
    }
    'again: loop {
        let mut all = wanted(backend);
        all.push((ObjectLock::catalog(), LockMode::Share));
        // A common order, with the stronger mode first, avoids deadlocks between single statements.
        all.sort_by_key(|(lock, mode)| (lock.clone(), *mode != LockMode::Update));
        for (lock, mode) in all {
            if let Lock::Queued(ticket) = backend.with_txn(|shard, txn| lock.request(shard, txn, mode))? {
                locks::wait_for_lock(backend, ticket, deadline).await?;
                backend.restart_statement()?;
                continue 'again;
            }
        }
        return Ok(());
    }
}
