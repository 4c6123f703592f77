//! Provisioning: creates on a replica set what new tables and columns require there.
//!
//! Concurrent transactions may require the same schema, extension, type or routine. If the first one created it, the
//! others would wait for its commit. A separate transaction therefore creates the objects whose definitions have
//! committed. If that fails, the statement creates them itself, and the others do wait.
//!
//! A copy of a type or routine is current if a committed table needs it or an open transaction has
//! [pinned](RemoteLock::Pin) it. Any other copy is replaced before it is used. A transaction that has changed the object
//! holds [`RemoteLock::Copies`] exclusively, and creates and drops the copies itself. All other copies are *shared*:
//! `unused_copies` drops them.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::remote_ddl::copies::{self, CopyRecord, RemoteLock, excludes_other_ddl};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{Failure, txn_error};
use cairn_sql_exec::transaction::locks::wait_for_lock;
use cairn_sql_types::SqlError;
use cairn_txn::{Lock, LockMode, Shard};

use crate::commit::heartbeat;
use crate::commit::messages::REQUEST_TIMEOUT;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::unreachable_error;
use crate::schema::{propagate, unused_copies};
use crate::transaction::recovery;

/// The lock timeout ends a wait for the transaction on whose behalf the separate one runs.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED, READ WRITE; \
    SET LOCAL lock_timeout = '2s'; SET LOCAL synchronous_commit = on";

/// What a statement requires of a replica set.
pub(super) struct Requirements {
    /// The types and routines that its tables needed before the statement.
    pub(super) present: BTreeSet<Oid>,
    /// Those that the changed or new tables need.
    pub(super) needed: BTreeSet<Oid>,
    /// The schemas that it may lack.
    pub(super) schemas: BTreeSet<Oid>,
    /// Whether it had no table, and so may lack extensions and text search objects.
    pub(super) is_first: bool,
}

/// Takes a lock in the session's database.
pub(super) async fn lock(
    backend: &mut Backend,
    lock: RemoteLock<'_>,
    mode: LockMode,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let lock = lock.of(backend.database.oid);
    while let Lock::Queued(ticket) = backend.with_txn(|shard, txn| lock.request(shard, txn, mode)).map_err(txn_error)? {
        wait_for_lock(backend, ticket, deadline).await?;
    }
    Ok(())
}

/// Provisions a replica set. Returns the types and routines that the statement must neither create nor drop there.
pub(super) async fn provide(
    backend: &mut Backend,
    set: &Arc<str>,
    required: &Requirements,
    deadline: Option<Instant>,
) -> Result<BTreeSet<Oid>, Failure> {
    let (core, database, Requirements { present, needed, .. }) = (backend.core.clone(), backend.database.oid, required);
    if backend.with_txn(|shard, txn| excludes_other_ddl(shard, txn, database)) {
        return Ok(BTreeSet::new());
    }
    for object in needed - present {
        lock(backend, RemoteLock::Copies(object), LockMode::KeyShare, deadline).await?;
    }
    let (mut shared, mut locked) = (BTreeSet::new(), BTreeSet::new());
    for object in present | needed {
        let mode = backend.with_txn(|shard, txn| RemoteLock::Copies(object).of(database).held_mode(shard, txn));
        shared.extend((mode != Some(LockMode::Update)).then_some(object));
        locked.extend((mode == Some(LockMode::KeyShare)).then_some(object));
    }
    // This transaction may remove the last table that needs one of these, alone or together with another transaction.
    unused_copies::record(&core, database, set, &(&locked & present)).await?;
    let (used, mark) = (&locked & needed, backend.with_txn(Shard::lock_mark));
    for object in &used {
        lock(backend, RemoteLock::Creation(set, *object), LockMode::Update, deadline).await?;
    }
    let mut missing = &used - present;
    if !missing.is_empty() {
        missing = &missing - &RemoteSchema { catalog: &backend.database.catalog(), cluster: set }.needed_objects();
        backend.with_txn(|shard, txn| {
            missing.retain(|object| {
                let pin = RemoteLock::Pin(set, *object).of(database);
                pin.held_mode(shard, txn).is_none() && !pin.would_wait(shard, txn, LockMode::Update)
            });
        });
    }
    if create_committed(backend, set, required, &missing, deadline).await? || missing.is_empty() {
        // A transaction that waits for these locks continues only after the pins below are held.
        backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
    } else {
        shared = &shared - &missing;
    }
    for object in used {
        lock(backend, RemoteLock::Pin(set, object), LockMode::KeyShare, deadline).await?;
    }
    Ok(shared)
}

/// Creates `objects`, and the other required ones that have committed. Returns whether it has succeeded.
async fn create_committed(
    backend: &mut Backend,
    set: &Arc<str>,
    required: &Requirements,
    objects: &BTreeSet<Oid>,
    deadline: Option<Instant>,
) -> Result<bool, Failure> {
    let (core, database, catalog) = (backend.core.clone(), backend.database.oid, backend.database.catalog());
    let remote = RemoteSchema { catalog: &catalog, cluster: set };
    let mut schemas = required.schemas.clone();
    schemas.retain(|oid| catalog.schema_by_oid(*oid).is_some_and(|own| !matches!(&*own.name, "public" | "pg_catalog")));
    let mut conditions = remote.absence_conditions(&schemas);
    if !objects.is_empty() || required.is_first && !remote.extensions_and_collations().is_empty() {
        // The query still runs, because its session creates the database.
        conditions = vec!["true".to_owned()];
    }
    let query = format!("SELECT 1 WHERE {}", conditions.join(" OR "));
    if conditions.is_empty() || !propagate::has_remote_row(backend, set, &query, deadline).await? {
        return Ok(true);
    }
    let (types, routines) = copies::definitions(&catalog, objects);
    let commands = [
        remote.extension_moves(&recovery::cluster_id(&core).await?),
        remote.extensions_and_collations(),
        schemas.iter().map(|schema| remote.provide_schema(*schema)).collect(),
        remote.make_dependencies(&types, &routines),
        propagate::mark_dependencies(backend, remote, (&types, &routines), deadline).await?,
    ];
    let records =
        Vec::from_iter(objects.iter().map(|object| CopyRecord { database, object: *object, set: set.clone() }));
    let mark = backend.with_txn(Shard::lock_mark);
    lock(backend, RemoteLock::Provisioning(set), LockMode::Update, deadline).await?;
    let create =
        async { SeparateTransaction::open(&core, database, set).await?.commit(&commands.concat(), &records).await };
    let is_created = backend.interruptible(deadline, create).await??;
    backend.with_txn(|shard, txn| shard.release_locks_since(txn, mark));
    Ok(is_created)
}

/// A transaction on one replica set that belongs to no client.
pub(super) struct SeparateTransaction<'a> {
    core: &'a Core,
    set: &'a str,
    session: RemoteSession,
}

impl<'a> SeparateTransaction<'a> {
    pub(super) async fn open(core: &'a Rc<Core>, database: Oid, set: &'a str) -> Result<Self, SqlError> {
        let open = async {
            recovery::verify_replica_set(core, set).await?;
            let mut session = recovery::open_admin_session(core, set, &core.remote_database_name(database)).await?;
            session.count_for(core, set);
            heartbeat::attach(core, set, &mut session).await?;
            Ok::<_, SqlError>(Self { core, set, session })
        };
        core.timeout(REQUEST_TIMEOUT, open).await.map_err(|_| unreachable_error(set, "the request timed out"))?
    }

    /// Runs commands, stores `records` and commits. Returns `false` if the commands fail, and so have no effect.
    ///
    /// COMMIT is sent only after the reply, so commands that the network has delayed never commit, and a delayed COMMIT
    /// still holds their locks. The durable write in between proves that no later leader has used the objects.
    pub(super) async fn commit(self, commands: &[String], records: &[CopyRecord]) -> Result<bool, SqlError> {
        let Self { core, set, mut session } = self;
        let text = format!("{BEGIN};\n{}", commands.join(";\n"));
        if !matches!(core.timeout(REQUEST_TIMEOUT, session.command(&text)).await, Ok(Ok(_))) {
            return Ok(false);
        }
        core.in_catalog_transaction(|shard, txn| CopyRecord::store(records, shard, txn)).await?;
        match core.timeout(REQUEST_TIMEOUT, session.command("COMMIT")).await {
            Ok(Ok(_)) => Ok(true),
            Ok(Err(error)) => Err(unreachable_error(set, &error.fields().message)),
            Err(_) => Err(unreachable_error(set, "the request timed out")),
        }
    }
}
