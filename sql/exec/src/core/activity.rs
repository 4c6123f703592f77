//! The session registry of a core. It provides `pg_stat_activity`, `pg_locks` and `pg_blocking_pids`, and detects
//! deadlocks that involve advisory locks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use cairn_sql_analytics::Progress;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::role::{Identity, MONITOR, READ_ALL_STATS};
use cairn_sql_catalog::spaces::locked_table;
use cairn_sql_catalog::system::activity::{self, Activity, HeldLock, Locked};
use cairn_sql_catalog::system::cluster::{ReplicaSetContents, ReplicaSetOverview, SHARES, rows_stored, shares};
use cairn_sql_catalog::system::index_progress::{self, IndexProgress};
use cairn_sql_catalog::system::{picodata, replication_slots};
use cairn_sql_types::memory_quota::SessionMemory;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{SeenLock, SpaceId, TableLockTag, TxnId};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::auth::role_switch::SwitchedRole;
use crate::backend::{Backend, ConnectInfo};
use crate::cancel::{CancelFlag, Termination};
use crate::core::Core;
use crate::core::cluster_sessions::{ClusterSessions, Signal, SignalKind, SignalSender, add_listed_locks};
use crate::core::database::Database;
use crate::core::reader::OffloadedActivity;
use crate::functions::transition_tables::TransitionTables;
use crate::plan::prepared::Prepared;
use crate::transaction::locks::table_tag;
use crate::transaction::state::TransactionState;

/// The maximum length of the recorded query text, like PostgreSQL's `track_activity_query_size`.
const QUERY_BYTES_MAX: usize = 1023;

/// The addresses and TLS details of a connection.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Origin {
    /// The client's address, or `None` for a Unix socket.
    pub client: Option<SocketAddr>,
    /// The server address that the client connected to.
    pub server: Option<SocketAddr>,
    /// The TLS version, cipher and key size in bits.
    pub tls: Option<(String, String, i32)>,
}

/// The `state` of a session in `pg_stat_activity`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum ActivityState {
    /// Running a statement.
    Active,
    /// Waiting for the client outside a transaction.
    #[default]
    Idle,
    /// Waiting for the client in a transaction.
    InTransaction,
    /// Waiting for the client in a failed transaction.
    InFailed,
}

impl ActivityState {
    /// The states in the order of their discriminants.
    const ALL: [Self; 4] = [Self::Active, Self::Idle, Self::InTransaction, Self::InFailed];

    fn name(self) -> &'static str {
        match self {
            ActivityState::Active => "active",
            ActivityState::Idle => "idle",
            ActivityState::InTransaction => "idle in transaction",
            ActivityState::InFailed => "idle in transaction (aborted)",
        }
    }
}

/// The activity record of a session, which other sessions can read. Updating it costs a few stores per statement.
#[derive(Debug)]
pub struct SessionActivity {
    /// The session's process ID.
    pub process: i32,
    /// The user name that the client sent.
    pub user: String,
    /// The role that the client logged in as.
    pub role: Cell<Oid>,
    /// The role that temporarily replaces its current user.
    pub(crate) switched: RefCell<Option<SwitchedRole>>,
    /// Whether the session is a participant in a coordinator's transactions, and not a client's session.
    pub(crate) participant: Cell<bool>,
    /// For a participant, the process ID of the client that it works for.
    pub(crate) client_process: Cell<Option<i32>>,
    /// The timestamp of the session's last commit that wrote anything.
    pub(crate) committed_at: Cell<cairn_txn::Timestamp>,
    /// Whether the session, as a coordinator, is writing rows that it moves.
    pub(crate) moves_rows: Cell<bool>,
    /// A transaction, and the tables that it has written on other replica sets.
    pub(crate) remote_writes: RefCell<(TxnId, Vec<cairn_sql_catalog::Oid>)>,
    /// The database that the session is connected to.
    pub database: Rc<Database>,
    /// The database name that the client used.
    pub database_name: String,
    /// The connection's addresses and TLS details.
    pub origin: Origin,
    /// The session's start time (`backend_start`).
    pub(crate) began: i64,
    /// The value of `application_name`.
    pub application: RefCell<String>,
    /// Whether the session is active or idle.
    pub state: Cell<ActivityState>,
    /// The time of the last state change.
    pub changed: Cell<i64>,
    pub(crate) statement_began: Cell<i64>,
    /// The start time of the running or last transaction (`xact_start`).
    pub transaction_began: Cell<i64>,
    /// The running transaction, or the last.
    pub txn: Cell<TxnId>,
    /// The text of its last statement, truncated.
    pub query: RefCell<String>,
    /// The sessions that block it outside the lock queues, such as those that its participant waits for on another
    /// replica set.
    pub remote_blockers: RefCell<Vec<i32>>,
    /// `wait_event_type`, `wait_event`, and the start of the wait.
    pub wait_event: Cell<Option<(&'static str, &'static str, i64)>>,
    /// The progress of its index build.
    #[doc(hidden)]
    pub index_progress: Cell<Option<IndexProgress>>,
    /// The nesting depth of triggers.
    pub trigger_depth: Cell<i32>,
    /// The transition tables that statements can read.
    pub transition_tables: RefCell<Option<Box<TransitionTables>>>,
    /// What event triggers learn about the running DDL statement.
    #[doc(hidden)]
    pub event_state: RefCell<crate::functions::event_triggers::EventState>,
    /// The session's activity on a reader core, while it is offloaded.
    pub(crate) offloaded: RefCell<Option<Arc<OffloadedActivity>>>,
}

impl SessionActivity {
    pub(crate) fn new(
        info: &ConnectInfo,
        role: Oid,
        database: Rc<Database>,
        database_name: String,
        began: i64,
    ) -> Self {
        Self {
            process: info.process,
            user: info.user.clone(),
            role: Cell::new(role),
            switched: RefCell::default(),
            participant: Cell::default(),
            client_process: Cell::default(),
            committed_at: Cell::default(),
            moves_rows: Cell::default(),
            remote_writes: RefCell::default(),
            database,
            database_name,
            origin: info.origin.clone(),
            began,
            application: RefCell::default(),
            state: Cell::default(),
            changed: Cell::new(began),
            statement_began: Cell::default(),
            transaction_began: Cell::default(),
            txn: Cell::default(),
            query: RefCell::default(),
            remote_blockers: RefCell::default(),
            wait_event: Cell::default(),
            index_progress: Cell::default(),
            trigger_depth: Cell::default(),
            transition_tables: RefCell::default(),
            event_state: RefCell::default(),
            offloaded: RefCell::default(),
        }
    }

    /// Records for `pg_locks` that the current transaction writes a table on another replica set.
    #[doc(hidden)]
    pub fn record_remote_write(&self, table: cairn_sql_catalog::Oid) {
        let (txn, tables) = &mut *self.remote_writes.borrow_mut();
        if std::mem::replace(txn, self.txn.get()) != self.txn.get() {
            tables.clear();
        }
        if !tables.contains(&table) {
            tables.push(table);
        }
    }

    /// Records the start of a statement, whose text is already truncated.
    #[inline]
    fn start_statement(&self, text: &str, now: i64) {
        let mut query = self.query.borrow_mut();
        query.clear();
        query.push_str(text);
        self.statement_began.set(now);
        self.changed.set(now);
        self.state.set(ActivityState::Active);
    }

    /// Returns the recorded query, unless it may have been truncated.
    pub fn whole_query(&self) -> Option<String> {
        Some(self.query.borrow().clone()).filter(|query| query.len() + 4 <= QUERY_BYTES_MAX)
    }

    /// Returns the record that the session shares while it runs on another core.
    pub fn offloaded(&self) -> Option<Arc<OffloadedActivity>> {
        self.offloaded.borrow().clone()
    }

    /// Copies the activity of an offloaded session into this record.
    pub fn read_offloaded_activity(&self) {
        let published = self.offloaded.borrow();
        let Some(offloaded) = published.as_ref() else { return };
        self.state.set(ActivityState::ALL[usize::from(offloaded.state.load(Ordering::Relaxed))]);
        self.statement_began.set(offloaded.statement_began.load(Ordering::Relaxed));
        self.transaction_began.set(offloaded.transaction_began.load(Ordering::Relaxed));
        self.changed.set(offloaded.changed.load(Ordering::Relaxed));
        self.query.borrow_mut().clone_from(&offloaded.query.lock().unwrap_or_else(PoisonError::into_inner));
        if offloaded.is_on_worker.load(Ordering::Relaxed) {
            self.application
                .borrow_mut()
                .clone_from(&offloaded.application.lock().unwrap_or_else(PoisonError::into_inner));
            self.txn.set(TxnId(offloaded.txn.load(Ordering::Relaxed)));
            let since = Some(offloaded.waits_since.load(Ordering::Relaxed)).filter(|since| *since != 0);
            self.wait_event.set(since.map(|since| ("Lock", "transactionid", since)));
        }
    }

    /// Whether `reader` may see this session's query, state and client address.
    fn is_visible_to(&self, reader: &Identity) -> bool {
        may_see_activity(reader, self.role.get())
    }

    fn to_row_data(&self, waits_for_table: bool) -> Activity {
        let state = self.state.get();
        let time = |at: i64| (at != 0).then_some(at);
        let waits_for = match (self.wait_event.get(), state) {
            (Some(("Lock", "transactionid", _)), _) if waits_for_table => Some(("Lock", "relation")),
            (Some((kind, event, _)), _) => Some((kind, event)),
            (None, ActivityState::Active) => None,
            (None, _) => Some(("Client", "ClientRead")),
        };
        Activity {
            database: (self.database.oid, self.database_name.clone()),
            process: self.process,
            role: self.role.get(),
            user: self.user.clone(),
            application: self.application.borrow().clone(),
            address: self.origin.client.map(|client| client.ip()),
            port: self.origin.client.map_or(-1, |client| client.port().into()),
            began: self.began,
            transaction: time(self.transaction_began.get()).filter(|_| state != ActivityState::Idle),
            statement: time(self.statement_began.get()),
            changed: time(self.changed.get()),
            waits_for,
            state: state.name(),
            writes_as: None,
            query: self.query.borrow().clone(),
        }
    }
}

/// Returns whether `reader` may see the details of the sessions of a login role.
fn may_see_activity(reader: &Identity, login: Oid) -> bool {
    [login, READ_ALL_STATS, MONITOR].into_iter().any(|role| reader.has(role))
}

/// Truncates a query text for the activity record.
fn truncate_query(text: &str) -> &str {
    &text[..text.floor_char_boundary(QUERY_BYTES_MAX)]
}

/// All sessions of a core, by process ID.
#[derive(Debug, Default)]
pub struct Sessions {
    pub(super) local: RefCell<BTreeMap<i32, Rc<SessionActivity>>>,
    pub(super) cluster: ClusterSessions,
}

impl Sessions {
    pub(crate) fn register(&self, activity: Rc<SessionActivity>) {
        let database = &activity.database;
        database.session_count.set(database.session_count.get() + 1);
        self.cluster.remove(activity.process);
        self.local.borrow_mut().insert(activity.process, activity);
    }

    /// Removes a session that has closed.
    pub(crate) fn unregister(&self, process: i32) {
        self.cluster.remove(process);
        if let Some(activity) = self.local.borrow_mut().remove(&process) {
            let database = &activity.database;
            database.session_count.set(database.session_count.get() - 1);
        }
    }

    /// Returns the process IDs of the sessions in a database, except the process `except`.
    pub fn in_database(&self, database: &Rc<Database>, except: i32) -> Vec<i32> {
        let sessions = self.all_in_cluster();
        let others = sessions.iter().filter(|other| Rc::ptr_eq(&other.database, database) && other.process != except);
        others.map(|other| other.process).collect()
    }

    /// Returns the number of sessions logged in as this role.
    pub(crate) fn count_by_role(&self, role: Oid) -> usize {
        self.local.borrow().values().filter(|other| other.role.get() == role).count()
    }

    /// Returns the activity records of all sessions, ordered by process ID.
    pub fn all(&self) -> Vec<Rc<SessionActivity>> {
        self.local.borrow().values().inspect(|session| session.read_offloaded_activity()).cloned().collect()
    }
}

/// The cancel flags and memory counters of all sessions. Can be used from any thread.
#[derive(Clone, Debug, Default)]
pub struct SignalTargets(Arc<Mutex<FxHashMap<i32, SignalTarget>>>);

#[derive(Debug)]
struct SignalTarget {
    cancel: CancelFlag,
    /// The login role.
    user: Identity,
    /// `None` for a session on another instance.
    memory: Option<Arc<SessionMemory>>,
    /// The channel to the instance that runs the session, if that is another one.
    forward: Option<SignalSender>,
}

impl SignalTargets {
    fn all(&self) -> MutexGuard<'_, FxHashMap<i32, SignalTarget>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn register(&self, process: i32, cancel: CancelFlag, user: Identity, memory: Arc<SessionMemory>) {
        self.all().insert(process, SignalTarget { cancel, user, memory: Some(memory), forward: None });
    }

    /// Registers a session that runs on another instance.
    pub(super) fn register_remote(&self, process: i32, user: Identity, forward: SignalSender) {
        let cancel = CancelFlag::default();
        self.all().insert(process, SignalTarget { cancel, user, memory: None, forward: Some(forward) });
    }

    /// Replaces a session's memory counter.
    pub(crate) fn set_memory(&self, process: i32, memory: Arc<SessionMemory>) {
        if let Some(target) = self.all().get_mut(&process) {
            target.memory = Some(memory);
        }
    }

    /// Returns a session's memory, if it exists and its activity is visible. `reader` is `None` for a superuser.
    pub(crate) fn memory_usage(&self, process: i32, reader: Option<&Identity>) -> Option<usize> {
        let all = self.all();
        let target = all.get(&process)?;
        let memory = target.memory.as_ref()?;
        reader.is_none_or(|reader| may_see_activity(reader, target.user.role)).then(|| memory.bytes())
    }

    /// Removes a session that has closed.
    pub(crate) fn unregister(&self, process: i32) {
        self.all().remove(&process);
    }

    /// Returns whether the session exists.
    pub fn has(&self, process: i32) -> bool {
        self.all().contains_key(&process)
    }

    /// Makes every session apply the values of ALTER SYSTEM before its next statement.
    pub(crate) fn request_reload(&self) {
        self.all().values().for_each(|target| target.cancel.request_reload());
    }

    /// Updates which sessions belong to superusers, after roles have changed.
    pub(crate) fn update_superusers(&self, is_superuser: impl Fn(Oid) -> bool) {
        self.all().values_mut().for_each(|target| target.user.superuser = is_superuser(target.user.role));
    }

    /// Returns the session's login role.
    pub(crate) fn user(&self, process: i32) -> Option<Identity> {
        self.all().get(&process).map(|backend| backend.user.clone())
    }

    /// Terminates a session of this instance with the given reason.
    pub(crate) fn terminate(&self, process: i32, reason: Termination) {
        if let Some(target) = self.all().get(&process) {
            target.cancel.terminate(reason);
        }
    }

    /// Terminates a session of this instance with a FATAL error.
    #[doc(hidden)]
    pub fn terminate_with(&self, process: i32, mut error: SqlError) {
        error.fields_mut().fatal = true;
        if let Some(target) = self.all().get(&process) {
            target.cancel.terminate_with(error);
        }
    }

    /// Cancels a session's statement, or terminates the session if `terminate` is set. Returns `false` if it does not
    /// exist.
    pub fn signal(&self, process: i32, terminate: bool) -> bool {
        let all = self.all();
        let Some(SignalTarget { cancel, forward, .. }) = all.get(&process) else { return false };
        if let Some(forward) = forward {
            let kind = if terminate { SignalKind::Terminate } else { SignalKind::Cancel };
            return forward.send(Signal { process, kind }).is_ok();
        }
        if terminate {
            cancel.end_session()
        } else {
            cancel.raise()
        }
        true
    }
}

/// A snapshot of all sessions' activity, taken for one statement.
#[derive(Debug, Default)]
pub struct ActivitySnapshot {
    rows: FxHashMap<&'static str, Vec<Vec<Datum>>>,
    blockers: FxHashMap<i32, Vec<i32>>,
    /// The name of each replica set and the client address of its leader, starting with the primary one.
    pub(crate) endpoints: Vec<(String, Option<String>)>,
}

impl ActivitySnapshot {
    /// Sets the rows of a relation.
    pub fn insert(&mut self, relation: &'static str, rows: Vec<Vec<Datum>>) {
        self.rows.insert(relation, rows);
    }

    /// Returns the rows of an activity view.
    pub(crate) fn rows(&self, relation: &str) -> Vec<Vec<Datum>> {
        self.rows.get(relation).cloned().unwrap_or_default()
    }

    /// Returns the processes that block a session.
    pub(crate) fn blockers(&self, process: i32) -> &[i32] {
        self.blockers.get(&process).map_or(&[], Vec::as_slice)
    }

    /// Adds the statistics of slots, and lists their senders after the followers in `pg_stat_replication`.
    fn add_replication_slots(&mut self, core: &Core, sessions: &[Rc<SessionActivity>], reader: &Identity) {
        let slots = super::slots::overview(core);

        self.rows.insert(replication_slots::STATISTICS, slots.iter().map(|slot| slot.statistics_row()).collect());
        let senders = self.rows.entry(cairn_sql_catalog::system::cluster::REPLICATION).or_default();
        for row in senders.iter_mut() {
            replication_slots::convert_indexes(row, |index| super::slots::follower_lsn(core, index));
        }
        senders.extend(slots.iter().filter_map(|slot| {
            let session = sessions.iter().find(|session| Some(session.process) == slot.active)?;
            Some(slot.sender?.row(&session.to_row_data(false), session.is_visible_to(reader)))
        }));
    }

    /// Shows a lock wait on another replica set like a local one.
    fn add_remote_wait(&mut self, wait: &RemoteWait, sessions: &Sessions) {
        self.blockers.insert(wait.process, wait.blockers.clone());
        for row in self.rows.get_mut(activity::ACTIVITY).into_iter().flatten() {
            activity::show_lock_wait(row, wait.process, wait.event);
        }
        if let Some(rows) = self.rows.get_mut(activity::LOCKS) {
            for lock in wait.locks(&sessions.all_in_cluster()) {
                let is_shown = |row: &Vec<Datum>| activity::is_own_transaction_lock(row, lock.process);
                if lock.waits_since.is_some() || !rows.iter().any(is_shown) {
                    rows.push(lock.row());
                }
            }
        }
    }
}

/// Process IDs by transaction.
type ByTxn = FxHashMap<TxnId, i32>;

fn by_txn(sessions: &[Rc<SessionActivity>]) -> ByTxn {
    sessions.iter().map(|session| (session.txn.get(), session.process)).collect()
}

impl Core {
    /// Takes an activity snapshot as visible to `reader`. It includes `pg_locks` if `locks` is set.
    fn activity_snapshot(
        &self,
        reader: &Identity,
        locks: bool,
        others: Option<&[ReplicaSetOverview]>,
    ) -> ActivitySnapshot {
        let sessions = self.sessions.all_in_cluster();
        let by_txn = by_txn(&sessions);
        let blockers = sessions.iter().map(|session| (session.process, self.blockers(session, &by_txn)));
        let blockers = blockers.filter(|(_, blockers)| !blockers.is_empty()).collect();
        let mut snapshot = ActivitySnapshot { blockers, ..ActivitySnapshot::default() };
        let lock_spaces = self.table_lock_spaces();
        let row = |session: &Rc<SessionActivity>| {
            let waits_in = self.with_shard(|shard| shard.waits_in(session.txn.get()));
            let activity = session.to_row_data(waits_in.is_some_and(|space| lock_spaces.contains(&space)));
            if session.is_visible_to(reader) { activity.row() } else { activity.restricted_row() }
        };
        snapshot.rows.insert(activity::ACTIVITY, sessions.iter().map(row).collect());
        let progress = |running: &Progress| {
            let session = sessions.iter().find(|session| session.process == running.process)?;
            let (read, expected) = running.rows();
            let query = session.is_visible_to(reader).then(|| session.to_row_data(false).query);
            Some(activity::progress(
                running.process,
                read,
                expected,
                query.as_deref().unwrap_or(activity::HIDDEN_QUERY),
            ))
        };
        let running = self.analytics.running();
        snapshot.rows.insert(activity::PROGRESS, running.iter().filter_map(|running| progress(running)).collect());
        let build = |session: &Rc<SessionActivity>| {
            let database = (session.database.oid, session.database_name.as_str());
            Some(session.index_progress.get()?.row(session.process, database, session.is_visible_to(reader)))
        };
        snapshot.rows.insert(index_progress::VIEW, sessions.iter().filter_map(build).collect());
        let tls = |session: &Rc<SessionActivity>| activity::tls(session.process, session.origin.tls.as_ref());
        let visible = || sessions.iter().filter(|session| session.is_visible_to(reader));
        snapshot.rows.insert(activity::TLS, visible().map(tls).collect());
        snapshot.rows.insert(activity::GSS, visible().map(|session| activity::gss(session.process)).collect());
        let local = ReplicaSetOverview { holdings: others.map(|_| self.holdings()), ..self.services.cluster() };
        snapshot.rows.extend(local.rows(others.unwrap_or_default()));
        snapshot.add_replication_slots(self, &sessions, reader);
        if let Some(others) = others {
            snapshot.endpoints = std::iter::once(&local).chain(others).map(ReplicaSetOverview::endpoint).collect();
            let count = |tier: &str| super::replica_sets::bucket_count(&self.config, tier);
            snapshot.rows.extend(picodata::topology_rows_with(&local, others, &self.tier_overviews(), &count));
        }
        if locks {
            let advisory = self.advisory.list_locks();
            let all = advisory.iter().chain(&self.locks(&sessions, &lock_spaces)).map(HeldLock::row).collect();
            snapshot.rows.insert(activity::LOCKS, all);
        }
        snapshot
    }

    /// Returns this replica set's row count and prepared transactions.
    pub fn holdings(&self) -> ReplicaSetContents {
        let rows = self.databases.borrow().values().map(|it| rows_stored(&it.catalog(), &self.engines)).sum();
        let table = self.prepared.table();
        ReplicaSetContents {
            rows,
            prepared: table.values().filter(|it| it.promised).map(|it| (it.gid.clone(), it.at)).collect(),
        }
    }

    /// Returns the spaces that hold table locks.
    fn table_lock_spaces(&self) -> FxHashSet<SpaceId> {
        self.databases.borrow().values().map(|database| database.catalog_spaces.objects).collect()
    }

    /// Lists locks as PostgreSQL shows them: a wait for a row appears as a wait for the transaction that holds it.
    fn locks(&self, sessions: &[Rc<SessionActivity>], lock_spaces: &FxHashSet<SpaceId>) -> Vec<HeldLock> {
        let owners: FxHashMap<TxnId, &Rc<SessionActivity>> =
            sessions.iter().map(|session| (session.txn.get(), session)).collect();
        let seen = self.with_shard(|shard| shard.seen_locks(|space| lock_spaces.contains(&space)));
        let lock = |session: &SessionActivity, what, mode, waits: bool| {
            let since = session.wait_event.get().map_or(session.changed.get(), |(.., since)| since);
            let (database, process) = (session.database.oid, session.process);
            HeldLock { what, database, process, mode, waits_since: waits.then_some(since) }
        };
        let assigned = |txn: &TxnId| self.transaction_ids.borrow().assigned(owners.get(txn)?.process);
        let id = |txn: TxnId| Locked::Transaction(assigned(&txn).unwrap_or(txn.0 as u32));
        let mut locks = Vec::new();
        for session in sessions.iter().filter(|session| session.state.get() != ActivityState::Idle) {
            locks.push(lock(session, Locked::Virtual, "ExclusiveLock", false));
        }
        let mut writers: FxHashSet<TxnId> = seen.owners.iter().map(|(txn, _)| *txn).collect();
        let writes_remotely = |txn: &TxnId| owners.get(txn).is_some_and(|own| own.remote_writes.borrow().0 == *txn);
        writers.extend(seen.each.iter().map(|held| held.txn).filter(writes_remotely));
        writers.extend(owners.keys().copied().filter(|txn| assigned(txn).is_some()));
        for (txn, session) in writers.iter().filter_map(|txn| Some((*txn, *owners.get(txn)?))) {
            locks.push(lock(session, id(txn), "ExclusiveLock", false));
        }
        for SeenLock { txn, space, key, granted, .. } in &seen.each {
            let Some(session) = owners.get(txn) else { continue };
            if lock_spaces.contains(space) {
                let Some(table) = locked_table(key) else { continue };
                let mode = self.with_shard(|shard| match granted {
                    true => table_tag(*space, table).held_mode(shard, *txn),
                    false => TableLockTag::awaited_mode(shard, *txn),
                });
                locks.extend(mode.map(|mode| lock(session, Locked::Relation(table), mode.name(), !granted)));
            } else if !granted {
                let blockers = self.with_shard(|shard| shard.blockers(*txn));
                locks.extend(blockers.into_iter().map(|blocker| lock(session, id(blocker), "ShareLock", true)));
            }
        }
        add_listed_locks(self, &mut locks);
        locks
    }

    fn blockers(&self, session: &SessionActivity, by_txn: &ByTxn) -> Vec<i32> {
        let mut blockers = self.advisory.blockers(session.process);
        let of_txn = self.with_shard(|shard| shard.blockers(session.txn.get()));
        blockers.extend(of_txn.iter().filter_map(|txn| by_txn.get(txn)));
        blockers.extend_from_slice(&session.remote_blockers.borrow());
        blockers.sort_unstable();
        blockers.dedup();
        blockers
    }

    /// Returns a deadlock error if `process`, which has just begun to wait, is part of a cycle. The lock table detects
    /// cycles of row locks itself. This search also follows advisory locks.
    pub fn detect_deadlock(&self, process: i32) -> Option<SqlError> {
        let all = self.sessions.all();
        let by_txn = by_txn(&all);
        let sessions: FxHashMap<i32, &Rc<SessionActivity>> =
            all.iter().map(|session| (session.process, session)).collect();
        let next = |process: i32| sessions.get(&process).map_or_else(Vec::new, |it| self.blockers(it, &by_txn));
        let mut path = vec![(process, next(process))];
        let mut seen = FxHashSet::default();
        while let Some((_, open)) = path.last_mut() {
            match open.pop() {
                Some(found) if found == process => {
                    let cycle: Vec<i32> = path.iter().map(|(process, _)| *process).collect();
                    return Some(self.deadlock_error(&cycle));
                }
                Some(other) if seen.insert(other) => path.push((other, next(other))),
                Some(_) => {}
                None => {
                    path.pop();
                }
            }
        }
        None
    }

    fn deadlock_error(&self, cycle: &[i32]) -> SqlError {
        let line = |(at, process): (usize, &i32)| {
            let blocker = cycle[(at + 1) % cycle.len()];
            let wanted = self.advisory.describe_wait(*process).unwrap_or_else(|| "ShareLock on a row".to_owned());
            format!("Process {process} waits for {wanted}; blocked by process {blocker}.")
        };
        let lines: Vec<String> = cycle.iter().enumerate().map(line).collect();
        SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
            .detail(lines.join("\n"))
            .hint("The transaction might succeed if retried.")
    }
}

/// Fetches the status of the other replica sets, for a statement that reads it.
#[doc(hidden)]
pub async fn fetch_replica_set_status(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    let mut set_names = backend.interruptible(deadline, backend.core.services.other_clusters(&backend.core)).await?;
    let tiers = backend.core.remote_tiers();
    for (name, weight) in tiers.iter().flat_map(|tier| &tier.clusters) {
        set_names.iter_mut().filter(|it| it.name.as_deref() == Some(name)).for_each(|it| it.weight = Some(*weight));
    }
    backend.side_effects.replica_sets = set_names;
    Ok(())
}

/// Takes the activity snapshot for a statement that may read the activity views.
pub fn take_activity_snapshot(backend: &mut Backend, prepared: &Prepared) {
    let Some(flags) = prepared.bound.as_ref().map(|bound| bound.flags).filter(|flags| flags.sessions) else {
        return;
    };
    if flags.locks && prepared.query().is_some() {
        // Assigns the transaction's ID if the query asks for it, so that the query finds its lock.
        crate::transaction::ids::results_for_pool(
            &backend.core,
            (backend.process, backend.settings.decoded().eval.statement_start),
            backend.transaction_modes(),
            prepared,
        );
    }
    let reader = flags.activity_reader.map(|role| backend.shared_catalog().identity(role, backend.database.oid));
    let reader = reader.unwrap_or_else(|| backend.session_identity().identity);
    let mut snapshot = backend.core.activity_snapshot(
        &reader,
        flags.locks,
        flags.clusters.then_some(&backend.side_effects.replica_sets[..]),
    );
    backend.dispatcher.add_session_rows(backend, &mut snapshot);
    let mut slots = super::slots::overview(&backend.core);
    // The first database answers to several names, and a consumer looks for its slot under the one that it uses.
    for slot in slots.iter_mut().filter(|slot| slot.data.database == backend.database.oid.0) {
        slot.database.clone_from(&backend.activity.database_name);
    }
    snapshot.rows.insert(replication_slots::SLOTS, slots.iter().map(|slot| slot.row()).collect());
    snapshot.rows.insert(activity::HISTORY, vec![crate::time_travel::history_row(&backend.core)]);
    if flags.waits {
        backend
            .side_effects
            .remote_waits
            .iter()
            .for_each(|wait| snapshot.add_remote_wait(wait, &backend.core.sessions));
    }
    if flags.shares {
        let catalog = backend.catalog();
        snapshot.rows.insert(
            SHARES,
            shares(&catalog, &backend.core.layers.remote.table_moves(&backend.core, backend.database.oid, &catalog)),
        );
    }
    backend.side_effects.activity = Some(Arc::new(snapshot));
}

/// Records that the session is waiting for its client.
#[doc(hidden)]
pub fn report_idle(backend: &Backend) {
    backend.side_effects.apply_unlocks();
    backend.statement.time_recorded.set(false);
    let ended = backend.statistics.take_statement_end(backend.activity.statement_began.get());
    backend.activity.changed.set(ended.unwrap_or_else(|| backend.core.now()));
    backend.activity.state.set(match backend.state {
        TransactionState::Idle => ActivityState::Idle,
        TransactionState::Failed(_) => ActivityState::InFailed,
        TransactionState::Implicit(_) | TransactionState::Block(_) => ActivityState::InTransaction,
    });
    if let Some(offloaded) = &backend.connection.offloaded_activity {
        offloaded.changed.store(backend.activity.changed.get(), Ordering::Relaxed);
        offloaded.state.store(backend.activity.state.get() as u8, Ordering::Relaxed);
    }
}

/// Shows a new `application_name`.
pub(crate) fn report_application(backend: &Backend, name: &str) {
    name.clone_into(&mut backend.activity.application.borrow_mut());
    if let Some(offloaded) = &backend.connection.offloaded_activity {
        name.clone_into(&mut offloaded.application.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Shows since when the session waits for a row or a table, or that it no longer does.
pub(crate) fn report_lock_wait(backend: &Backend, since: Option<i64>) {
    backend.activity.wait_event.set(since.map(|since| ("Lock", "transactionid", since)));
    if let Some(offloaded) = &backend.connection.offloaded_activity {
        offloaded.waits_since.store(since.unwrap_or(0), Ordering::Relaxed);
    }
}

/// Records that the session is running a statement.
pub fn report_active(backend: &Backend, text: &str) {
    let (now, text) = (backend.settings.decoded().eval.statement_start, truncate_query(text));
    if let Some(offloaded) = &backend.connection.offloaded_activity {
        offloaded.changed.store(now, Ordering::Relaxed);
        offloaded.statement_began.store(now, Ordering::Relaxed);
        offloaded.transaction_began.store(backend.settings.decoded().eval.transaction_start, Ordering::Relaxed);
        offloaded.state.store(ActivityState::Active as u8, Ordering::Relaxed);
        if *backend.activity.query.borrow() != text {
            let mut query = offloaded.query.lock().unwrap_or_else(PoisonError::into_inner);
            query.clear();
            query.push_str(text);
        }
    }
    backend.activity.start_statement(text, now);
}

/// A session whose remote session waits for a lock.
#[derive(Clone, Debug)]
pub struct RemoteWait {
    /// The process ID of the waiting session on the coordinator.
    pub process: i32,
    /// Its `wait_event`.
    pub event: &'static str,
    /// The coordinator's sessions that it waits for.
    pub blockers: Vec<i32>,
}

impl RemoteWait {
    /// Returns the rows that PostgreSQL shows in `pg_locks` for such a wait: the waiter requests a lock on the
    /// blocker's transaction, which the blocker holds. Transaction 0 represents a blocker that is not a session of the
    /// coordinator.
    pub fn locks(&self, sessions: &[Rc<SessionActivity>]) -> Vec<HeldLock> {
        let find = |process: &i32| sessions.iter().find(|session| session.process == *process);
        let Some(waiter) = find(&self.process) else { return Vec::new() };
        let lock = |session: &SessionActivity, what, mode, waits_since| HeldLock {
            what,
            database: session.database.oid,
            process: session.process,
            mode,
            waits_since,
        };
        let since = Some(waiter.statement_began.get());
        let Some(blocker) = self.blockers.iter().find_map(find) else {
            return vec![lock(waiter, Locked::Transaction(0), "ShareLock", since)];
        };
        let transaction = Locked::Transaction(blocker.txn.get().0 as u32);
        vec![lock(blocker, transaction, "ExclusiveLock", None), lock(waiter, transaction, "ShareLock", since)]
    }
}
