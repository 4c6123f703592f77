//! Removal of the replica sets' copies of types and routines that no table needs.
//!
//! A transaction that drops a table cannot know whether a concurrent one will need its types. It leaves the copies, and
//! the catalog leader drops them in the background. A [`CopyRecord`] is durable before a copy can become unused. DDL
//! drops the unused copies of the objects that it changes, so a copy always has its object's current name.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::object_locks::{ObjectLock, is_unchanged};
use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::remote_ddl::copies::{CopyRecord, RemoteLock};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{Failure, catalog_error, txn_error};
use cairn_sql_exec::transaction::in_doubt::has_in_doubt_ddl;
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation, Lock, LockMode, Txn};

use crate::commit::resolver::all_shards;
use crate::schema::propagate;
use crate::schema::provision::SeparateTransaction;
use crate::transaction::recovery;

/// The records, by database and replica set.
type Records = BTreeMap<(Oid, Arc<str>), Vec<CopyRecord>>;

fn read_records(core: &Core) -> Result<Records, SqlError> {
    let mut found = Records::new();
    for own in core.with_shard(CopyRecord::all).map_err(catalog_error)? {
        found.entry((own.database, own.set.clone())).or_default().push(own);
    }
    Ok(found)
}

/// Records that copies may become unused. The caller shares their [`RemoteLock::Copies`].
pub(super) async fn record(
    core: &Core,
    database: Oid,
    set: &Arc<str>,
    objects: &BTreeSet<Oid>,
) -> Result<(), SqlError> {
    if objects.is_empty() {
        return Ok(());
    }
    let known = read_records(core)?.remove(&(database, set.clone())).unwrap_or_default();
    let all = objects.iter().map(|object| CopyRecord { database, object: *object, set: set.clone() });
    match &Vec::from_iter(all.filter(|own| !known.contains(own)))[..] {
        [] => Ok(()),
        new => core.in_catalog_transaction(|shard, txn| CopyRecord::store(new, shard, txn)).await,
    }
}

/// Drops the unused copies of the objects that a statement has changed, renamed or dropped, in its transaction.
pub(super) async fn drop_outdated(
    backend: &mut Backend,
    before: &Catalog,
    catalog: &Catalog,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for ((database, set), records) in read_records(&backend.core)? {
        if database != backend.database.oid || !all_shards(&backend.core).contains(&set.to_string()) {
            continue;
        }
        let (was, is) = (RemoteSchema { catalog: before, cluster: &set }, RemoteSchema { catalog, cluster: &set });
        let (mark, needed, mut commands) =
            (recovery::cluster_id(&backend.core).await?, was.needed_objects(), Vec::new());
        for object in records.iter().map(|own| own.object).filter(|object| !needed.contains(object)) {
            let mode = backend.with_txn(|shard, txn| RemoteLock::Copies(object).of(database).held_mode(shard, txn));
            let command = was.drop_copy(object, &mark);
            if command != is.drop_copy(object, &mark)
                || mode == Some(LockMode::Update) && !is_unchanged(object, before, catalog)
            {
                commands.extend(command);
            }
        }
        propagate::run_participant_commands(backend, &set, &commands, deadline).await?;
    }
    Ok(())
}

/// Drops the unused copies that no transaction has locked.
pub(super) async fn drop_unlocked(core: &Rc<Core>) -> Result<(), SqlError> {
    let mut done = Ok(());
    for ((database, set), records) in read_records(core)? {
        done = done.and(drop_on_set(core, database, &set, records).await);
    }
    done
}

async fn drop_on_set(core: &Rc<Core>, database: Oid, set: &str, mut records: Vec<CopyRecord>) -> Result<(), SqlError> {
    let known = core.databases.borrow().get(&database).cloned();
    let Some(known) = known.filter(|_| all_shards(core).iter().any(|own| own == set)) else {
        return core.in_catalog_transaction(|shard, txn| CopyRecord::delete(&records, shard, txn)).await;
    };
    // Connect first, so that no lock is held while a replica set is unreachable.
    let (separate, mark) = (SeparateTransaction::open(core, database, set).await?, recovery::cluster_id(core).await?);
    let txn = core.with_shard(|shard| shard.begin(Isolation::ReadCommitted, Access::ReadWrite)).map_err(txn_error)?;
    let mut locks = LockHolder { core, txn: Some(txn) };
    if has_in_doubt_ddl(core)
        || ![ObjectLock::catalog(), ObjectLock::database(database)]
            .iter()
            .all(|lock| locks.try_lock(lock, LockMode::Share))
    {
        return Ok(());
    }
    records.retain(|own| locks.try_lock(&RemoteLock::Copies(own.object).of(database), LockMode::Update));
    let catalog = known.catalog();
    let remote = RemoteSchema { catalog: &catalog, cluster: set };
    let needed = remote.needed_objects();
    let unused = records.iter().filter(|own| !needed.contains(&own.object));
    let commands = Vec::from_iter(unused.filter_map(|own| remote.drop_copy(own.object, &mark)));
    if commands.is_empty() || separate.commit(&commands, &[]).await? {
        core.in_catalog_transaction(|shard, txn| CopyRecord::delete(&records, shard, txn)).await?;
    }
    Ok(())
}

/// A transaction that only holds locks, until it is dropped.
struct LockHolder<'a> {
    core: &'a Core,
    txn: Option<Txn>,
}

impl LockHolder<'_> {
    fn try_lock(&mut self, lock: &ObjectLock, mode: LockMode) -> bool {
        let Some(txn) = &mut self.txn else { return false };
        self.core.with_shard(|shard| {
            shard.begin_statement(txn).is_ok()
                && !lock.would_wait(shard, txn, mode)
                && matches!(lock.request(shard, txn, mode), Ok(Lock::Granted))
        })
    }
}

impl Drop for LockHolder<'_> {
    fn drop(&mut self) {
        if let Some(txn) = self.txn.take() {
            self.core.with_shard(|shard| shard.abort(txn));
            self.core.services.kick();
        }
    }
}
