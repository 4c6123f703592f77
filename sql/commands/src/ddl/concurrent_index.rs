//! CREATE INDEX, REINDEX and DROP INDEX with CONCURRENTLY.
//!
//! ```text
//!   writers     write ...............................................| wait | write, and maintain the index
//!   the build   indexes a snapshot | catches up | catches up ...     | locks, catches up, commits
//! ```
//! The statement is one transaction, and the index is private until it commits. Unlike in PostgreSQL, a failure leaves no
//! invalid index. Each round of catching up takes the index from one snapshot to a later one, so it finds exactly the
//! duplicates that exist at that snapshot.
//!
//! Each shard of a distributed table has [`IndexBuilds`] of its own. The coordinator starts their rounds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, NullClient, Severity};
use cairn_sql_exec::execute::{bulk_load, interrupts};
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::remote::IndexBuildPhase;
use cairn_sql_exec::transaction::locks;
use cairn_sql_short::ddl::row_changes::{ChangedRow, update_indexes};
use cairn_sql_short::ddl::{ScanPosition, Task};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, ChangeSubscription, Isolation, Shard, TableLockMode, Txn, TxnError, Wait};

use super::apply::{self, Interruption};
use super::lock_attempts::LockAttempts;
use super::locking::{self, Binding};
use super::online::{CHANGES_PER_STEP, advance_snapshot};
use super::{DdlContext, DdlResult, checks, ddl_of, progress};

/// The build requests the lock after a round with at most this many rows, or after [`ROUNDS_MAX`] rounds.
const FINAL_ROWS: usize = 256;
const ROUNDS_MAX: usize = 32;

/// The entries that may remain for the commit record, which is written under the lock. So few need no
/// other thread to encode them.
const FINAL_BYTES: usize = 16 << 10;

/// A build that finds more changed rows than this under the lock releases it, at most [`RELEASES_MAX`] times.
const LOCKED_ROWS_MAX: usize = 4_096;
const RELEASES_MAX: usize = 8;

/// The size of a bulk-load batch. Commits queue behind each one in the log and in the engine.
pub(super) const BATCH_BYTES: usize = 512 << 10;

/// An index that follows the commits to its table.
struct Build {
    /// The table with only this index.
    table: Arc<Table>,
    /// Holds the snapshot whose rows the index has.
    indexed: Txn,
    subscription: ChangeSubscription,
}

/// The unfinished index builds of a transaction on one shard.
#[derive(Default)]
pub struct IndexBuilds {
    builds: Vec<Build>,
    /// On a participant: the final locks.
    locks: Vec<(Oid, TableLockMode)>,
    /// The position of the final locks, while they are held and may still be released.
    lock_mark: Option<usize>,
}

/// Returns the mode of a statement's final locks. Only CREATE INDEX drops no index that readers may be using.
fn final_mode(ddl: &Ddl) -> TableLockMode {
    if matches!(ddl, Ddl::CreateIndex { .. }) { TableLockMode::Share } else { TableLockMode::AccessExclusive }
}

fn newest_snapshot(shard: &mut Shard) -> Result<Txn, TxnError> {
    let mut txn = shard.begin(Isolation::RepeatableRead, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    Ok(txn)
}

/// Runs the statement, which is alone in a READ COMMITTED transaction. Returns its command tag.
pub(super) async fn run(
    backend: &mut Backend,
    ddl: &Ddl,
    binding: &Binding,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<String, Failure> {
    let (mut builds, mut mode, tables) = (IndexBuilds::default(), final_mode(ddl), &binding.plan.compatible);
    let tag = builds.start(backend, ddl, binding, deadline, client).await?;
    if matches!(ddl, Ddl::CreateIndex { exists: true, .. }) {
        return Ok(tag);
    }
    let is_distributed = |table: &Oid| backend.catalog().table(*table).is_some_and(|own| own.is_distributed());
    let mut is_remote = !matches!(ddl, Ddl::Drop { .. }) && tables.iter().any(is_distributed);
    if is_remote && backend.remote.build_remote_indexes(backend, IndexBuildPhase::Start(ddl), deadline).await?.is_none()
    {
        client.notice(Severity::Notice, &upgrade_notice());
        (is_remote, mode) = (false, TableLockMode::AccessExclusive);
    }
    let (mut attempts, mut releases) = (LockAttempts::new(tables, mode), 0);
    loop {
        progress::update(&backend.activity, |own| (own.phase, own.lockers) = ("index validation: scanning table", 0));
        for _ in 0..ROUNDS_MAX {
            let remote = match is_remote {
                true => backend.remote.build_remote_indexes(backend, IndexBuildPhase::CatchUp, deadline).await?,
                false => None,
            };
            if builds.catch_up(backend, deadline).await?.max(remote.unwrap_or(0)) <= FINAL_ROWS {
                break;
            }
        }
        let mark = backend.with_txn(Shard::lock_mark);
        if attempts.attempt(backend, deadline).await? {
            let releasable = (releases < RELEASES_MAX).then_some(mark);
            builds.lock_mark = releasable;
            builds.apply_changes(backend, deadline).await?;
            if builds.lock_mark == releasable {
                break;
            }
            releases += 1;
        }
    }
    backend.core.with_shard(|shard| builds.close(shard));
    if is_remote {
        backend.remote.build_remote_indexes(backend, IndexBuildPhase::Finish, deadline).await?;
    }
    Ok(tag)
}

pub(super) fn upgrade_notice() -> SqlError {
    SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "the table is locked despite CONCURRENTLY")
        .detail("An instance may run an earlier release.")
}

impl IndexBuilds {
    /// Starts a statement of the coordinator in a participant's transaction, which is READ COMMITTED.
    pub async fn start_part(&mut self, backend: &mut Backend, text: &str) -> Result<(), Failure> {
        self.start_part_future(backend, text).await
    }

    #[inline(never)]
    fn start_part_future<'a>(
        &'a mut self,
        backend: &'a mut Backend,
        text: &'a str,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let mut prepared = prepare::prepare_one(backend, text, &[])?;
            loop {
                let binding = locking::lock_statement(backend, &mut prepared, None).await?;
                let Some(binding) = binding.filter(|binding| binding.plan.is_concurrent) else {
                    return Err(
                        serialization_failure("a shard cannot build the index concurrently during an upgrade").into()
                    );
                };
                let ddl = ddl_of(&prepared)?;
                let _progress = progress::Report::begin(&backend.activity, ddl, true);
                self.locks.extend(binding.plan.compatible.iter().map(|table| (*table, final_mode(ddl))));
                match self.start(backend, ddl, &binding, None, &mut NullClient).await {
                    Err(Failure::Sql(error)) if locking::is_stale_binding(&error) => {}
                    started => return started.map(drop),
                }
            }
        })
    }

    /// Completes the builds of a participant. Its locks wait only for commits that are in flight.
    pub async fn finish_part(mut self, backend: &mut Backend) -> Result<(), Failure> {
        for &(table, mode) in &self.locks {
            locks::lock_table(backend, table, mode, Wait::Wait, None, advance_snapshot).await?;
        }
        self.apply_changes(backend, None).await?;
        backend.core.with_shard(|shard| self.close(shard));
        Ok(())
    }

    fn close(self, shard: &mut Shard) {
        self.builds.into_iter().for_each(|build| shard.abort(build.indexed));
    }

    /// Changes the catalog, and fills the new indexes. Returns the command tag.
    async fn start(
        &mut self,
        backend: &mut Backend,
        ddl: &Ddl,
        binding: &Binding,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<String, Failure> {
        let tasks = RefCell::new(Vec::new());
        let change = |context: &mut DdlContext<'_>| -> DdlResult {
            let tag = match ddl {
                Ddl::Reindex { tables, .. } => {
                    tables.iter().try_for_each(|indexes| context.reindex(indexes).map(drop))?;
                    "REINDEX".to_owned()
                }
                _ => context.run(ddl)?,
            };
            tasks.replace(std::mem::take(&mut context.tasks));
            Ok(tag)
        };
        let tag = apply::change_bound_catalog(backend, deadline, client, false, Some(binding), &[change]).await?;
        backend.with_txn(|_, txn| txn.read_in_log_order());
        for task in tasks.take() {
            let Task::FillIndex { table, index } = &task else {
                return Err(SqlError::internal("unexpected task in a concurrent index build").into());
            };
            checks::check_task_calls(backend, &task)?;
            advance_snapshot(backend)?;
            self.builds.push(Build {
                table: Arc::new(Table { indexes: vec![index.clone()], ..Table::clone(table) }),
                indexed: backend.core.with_shard(newest_snapshot)?,
                subscription: backend.core.with_shard(|shard| shard.subscribe(vec![table.space])),
            });
            apply::run_ddl_task(backend, &task, deadline).await.map_err(Interruption::into_failure)?;
            self.apply_changes(backend, deadline).await?;
        }
        Ok(tag)
    }

    /// Runs one round, after the engines have received the entries so far. Returns the number of changed rows.
    pub async fn catch_up(&mut self, backend: &mut Backend, deadline: Option<Instant>) -> Result<usize, Failure> {
        self.catch_up_future(backend, deadline).await
    }

    #[inline(never)]
    fn catch_up_future<'a>(
        &'a mut self,
        backend: &'a mut Backend,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<usize, Failure>> {
        Box::pin(async move {
            bulk_load::flush(backend, FINAL_BYTES, deadline).await?;
            let (last, spaces) = backend.with_txn(|_, txn| (txn.bulk_load_index(), txn.bulk_loaded_spaces().to_vec()));
            if !backend.core.with_shard(|shard| shard.is_applied(last)) {
                interrupts::wait_applied(backend, last, &spaces, deadline).await?;
            }
            self.apply_changes(backend, deadline).await
        })
    }

    /// Brings each index to a new snapshot. Returns the number of changed rows.
    async fn apply_changes(&mut self, backend: &mut Backend, deadline: Option<Instant>) -> Result<usize, Failure> {
        let (catalog, mut count) = (backend.catalog(), 0);
        for build in &mut self.builds {
            advance_snapshot(backend)?;
            let (newest, mut by_key) = (backend.core.with_shard(newest_snapshot)?, BTreeMap::new());
            while !build.subscription.follow_upto(newest.snapshot(), CHANGES_PER_STEP, |_, key, row| {
                by_key.insert(key.to_vec(), row.map(<[u8]>::to_vec));
                Ok::<_, SqlError>(())
            })? {
                if let Some(mark) = self.lock_mark.take_if(|_| count + by_key.len() > LOCKED_ROWS_MAX) {
                    backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
                    backend.core.services.kick();
                }
                backend.yield_and_check(deadline).await?;
            }
            count += by_key.len();
            // Even moving or freeing all rows at once could hold the core for too long.
            let mut changed: Vec<ChangedRow> = Vec::with_capacity(by_key.len());
            for row in by_key {
                changed.push(row);
                if changed.len().is_multiple_of(CHANGES_PER_STEP) {
                    backend.yield_and_check(deadline).await?;
                }
            }
            let step = |backend: &mut Backend, place: &mut ScanPosition| {
                backend.run_ddl_step(&catalog, |mut data| {
                    update_indexes(&mut data, &build.table, [&build.indexed, &newest], &changed, place)
                })
            };
            let owner = apply::enter_index_build(backend, &build.table, &build.table.indexes[0]);
            let updated = apply::run_steps(backend, step, deadline).await;
            if let Some(owner) = owner {
                owner.leave(backend);
            }
            updated.map_err(Interruption::into_failure)?;
            backend.core.with_shard(|shard| shard.abort(std::mem::replace(&mut build.indexed, newest)));
            while let Some(kept) = changed.len().checked_sub(CHANGES_PER_STEP) {
                changed.truncate(kept);
                backend.yield_and_check(deadline).await?;
            }
        }
        Ok(count)
    }
}
