//! The sessions of a core as others see them: who they are, what they do, for whom they wait. `pg_stat_activity`, `pg_locks`,
//! `pg_blocking_pids`, and deadlocks that advisory locks take part in.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_sql_analytics::Progress;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::role::{Identity, MONITOR, READ_ALL_STATS};
use cairn_sql_catalog::schema::Relation;
use cairn_sql_catalog::spaces::locked_table;
use cairn_sql_catalog::system::activity::{self, Activity, CursorNow, HeldLock, Locked};
use cairn_sql_catalog::system::cluster::{ClusterNow, Holdings, SHARES, rows_stored, shares};
use cairn_sql_types::functions::row_address::CURSOR_PLACES;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use cairn_txn::{LockMode, SeenLock, SpaceId, TxnId};
use rustc_hash::{FxHashMap, FxHashSet};
use std::time::Instant;

use crate::cancel::CancelFlag;
use crate::core::Core;
use crate::database::Database;
use crate::far::RemoteWait;
use crate::guest::Postcard;
use crate::prepared::Prepared;
use crate::role_switch::Switched;
use crate::session::Session;

/// What others see of a statement's text, as PostgreSQL's `track_activity_query_size` has it.
const QUERY_BYTES_MAX: usize = 1023;

/// Where a client is.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// Its address; `None`: it came by a Unix socket.
    pub client: Option<SocketAddr>,
    /// The server's address that it came to.
    pub server: Option<SocketAddr>,
    /// The encryption's version, cipher and bits.
    pub tls: Option<(String, String, i32)>,
}

/// What a session does now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Doing {
    /// Runs a statement.
    Active,
    /// Waits for its client, outside of a transaction.
    #[default]
    Idle,
    /// Waits for its client in a transaction.
    InTransaction,
    /// The same, and the transaction has failed.
    InFailed,
}

impl Doing {
    fn name(self) -> &'static str {
        match self {
            Doing::Active => "active",
            Doing::Idle => "idle",
            Doing::InTransaction => "idle in transaction",
            Doing::InFailed => "idle in transaction (aborted)",
        }
    }
}

/// One session as others see it. The session keeps it up to date; that costs a few stores a statement.
#[derive(Debug)]
pub(crate) struct Presence {
    pub(crate) process: i32,
    pub(crate) user: String,
    /// The role that it came in as.
    pub(crate) role: Cell<Oid>,
    /// The role that temporarily replaces its current user.
    pub(crate) switched: RefCell<Option<Switched>>,
    /// It is a participant in a coordinator's transactions, not a client's session.
    pub(crate) participant: Cell<bool>,
    pub(crate) database: Rc<Database>,
    /// What the client calls the database.
    pub(crate) database_name: String,
    pub(crate) origin: Origin,
    pub(crate) began: i64,
    pub(crate) application: RefCell<String>,
    pub(crate) doing: Cell<Doing>,
    /// Since when it does that.
    pub(crate) changed: Cell<i64>,
    pub(crate) statement_began: Cell<i64>,
    pub(crate) transaction_began: Cell<i64>,
    /// The running transaction, or the last.
    pub(crate) txn: Cell<TxnId>,
    /// The beginning of its last statement.
    pub(crate) query: RefCell<String>,
    /// Sessions that its branch on another tier waits for.
    pub(crate) waits_there_for: RefCell<Vec<i32>>,
    /// `wait_event_type`, `wait_event`, and since when.
    pub(crate) waits_for: Cell<Option<(&'static str, &'static str, i64)>>,
    /// Triggers at work, each called by what the one before did.
    pub(crate) trigger_depth: Cell<i32>,
    /// Where the session is on another core: what it does there.
    pub(crate) elsewhere: RefCell<Option<Arc<Postcard>>>,
}

impl Presence {
    /// It begins to run a statement.
    pub(crate) fn work(&self, text: &str, now: i64) {
        let mut query = self.query.borrow_mut();
        query.clear();
        query.push_str(shorten(text));
        self.statement_began.set(now);
        self.changed.set(now);
        self.doing.set(Doing::Active);
    }

    /// Is this the statement that it ran last?
    fn shows(&self, text: &str) -> bool {
        *self.query.borrow() == shorten(text)
    }

    /// The text that it runs, where all of it is known.
    pub(crate) fn whole_query(&self) -> Option<String> {
        Some(self.query.borrow().clone()).filter(|query| query.len() + 4 <= QUERY_BYTES_MAX)
    }

    /// Takes over what a session on another core does.
    fn read_postcard(&self) {
        let elsewhere = self.elsewhere.borrow();
        let Some(postcard) = elsewhere.as_ref() else { return };
        let works = postcard.works.load(Ordering::Relaxed);
        self.doing.set(if works { Doing::Active } else { Doing::Idle });
        self.changed.set(postcard.changed.load(Ordering::Relaxed));
        self.query.borrow_mut().clone_from(&postcard.query.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Whether `reader` may see this session's query, state and client address.
    fn is_visible_to(&self, reader: &Identity) -> bool {
        [self.role.get(), READ_ALL_STATS, MONITOR].into_iter().any(|role| reader.has(role))
    }

    fn activity(&self, waits_for_table: bool) -> Activity {
        self.read_postcard();
        let doing = self.doing.get();
        let time = |at: i64| (at != 0).then_some(at);
        let waits_for = match (self.waits_for.get(), doing) {
            (Some(("Lock", "transactionid", _)), _) if waits_for_table => Some(("Lock", "relation")),
            (Some((kind, event, _)), _) => Some((kind, event)),
            (None, Doing::Active) => None,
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
            transaction: time(self.transaction_began.get()).filter(|_| doing != Doing::Idle),
            statement: time(self.statement_began.get()),
            changed: time(self.changed.get()),
            waits_for,
            state: doing.name(),
            writes_as: None,
            query: self.query.borrow().clone(),
        }
    }
}

/// As much of a statement as others see.
fn shorten(text: &str) -> &str {
    &text[..text.floor_char_boundary(QUERY_BYTES_MAX)]
}

/// All sessions of a core, by process number.
#[derive(Debug, Default)]
pub(crate) struct Sessions(RefCell<BTreeMap<i32, Rc<Presence>>>);

impl Sessions {
    pub(crate) fn enter(&self, presence: Rc<Presence>) {
        let database = &presence.database;
        database.visits.set(database.visits.get() + 1);
        database.present.set(database.present.get() + 1);
        self.0.borrow_mut().insert(presence.process, presence);
    }

    pub(crate) fn leave(&self, process: i32) {
        if let Some(presence) = self.0.borrow_mut().remove(&process) {
            let database = &presence.database;
            database.present.set(database.present.get() - 1);
        }
    }

    /// Sessions of a database, but for one.
    pub(crate) fn in_database(&self, database: &Rc<Database>, but: i32) -> Vec<i32> {
        let sessions = self.0.borrow();
        let others = sessions.values().filter(|other| Rc::ptr_eq(&other.database, database) && other.process != but);
        others.map(|other| other.process).collect()
    }

    /// How many sessions came in as this role.
    pub(crate) fn of_role(&self, role: Oid) -> usize {
        self.0.borrow().values().filter(|other| other.role.get() == role).count()
    }

    pub(crate) fn all(&self) -> Vec<Rc<Presence>> {
        self.0.borrow().values().cloned().collect()
    }
}

/// How to stop each session. Any thread may ask.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backends(Arc<Mutex<FxHashMap<i32, Backend>>>);

#[derive(Debug)]
struct Backend {
    cancel: CancelFlag,
    /// Who has logged in.
    user: Identity,
}

impl Backends {
    fn all(&self) -> MutexGuard<'_, FxHashMap<i32, Backend>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn enter(&self, process: i32, cancel: CancelFlag, user: Identity) {
        self.all().insert(process, Backend { cancel, user });
    }

    pub(crate) fn leave(&self, process: i32) {
        self.all().remove(&process);
    }

    /// Is there such a session?
    pub(crate) fn has(&self, process: i32) -> bool {
        self.all().contains_key(&process)
    }

    /// Whose session it is.
    pub(crate) fn user(&self, process: i32) -> Option<Identity> {
        self.all().get(&process).map(|backend| backend.user.clone())
    }

    /// Cancels what a session runs, or ends it. `false`: there is no such session.
    pub(crate) fn stop(&self, process: i32, for_good: bool) -> bool {
        let all = self.all();
        let Some(Backend { cancel, .. }) = all.get(&process) else { return false };
        if for_good {
            cancel.end_session()
        } else {
            cancel.raise()
        }
        true
    }
}

/// What all sessions did when a statement asked.
#[derive(Debug, Default)]
pub(crate) struct Scene {
    rows: FxHashMap<&'static str, Vec<Vec<Datum>>>,
    blockers: FxHashMap<i32, Vec<i32>>,
}

impl Scene {
    /// Rows of a relation that shows sessions.
    pub(crate) fn rows(&self, relation: &str) -> Vec<Vec<Datum>> {
        self.rows.get(relation).cloned().unwrap_or_default()
    }

    /// For whom a session waits.
    pub(crate) fn blockers(&self, process: i32) -> &[i32] {
        self.blockers.get(&process).map_or(&[], Vec::as_slice)
    }

    /// Shows a lock wait on another replica set like a local one.
    fn add_remote_wait(&mut self, wait: &RemoteWait, sessions: &Sessions) {
        self.blockers.insert(wait.process, wait.blockers.clone());
        for row in self.rows.get_mut(activity::ACTIVITY).into_iter().flatten() {
            activity::show_lock_wait(row, wait.process, wait.event);
        }
        if let Some(rows) = self.rows.get_mut(activity::LOCKS) {
            for lock in wait.locks(&sessions.all()) {
                let is_shown = |row: &Vec<Datum>| activity::is_own_transaction_lock(row, lock.process);
                if lock.waits_since.is_some() || !rows.iter().any(is_shown) {
                    rows.push(lock.row());
                }
            }
        }
    }
}

/// Who runs which transaction.
type ByTxn = FxHashMap<TxnId, i32>;

fn by_txn(sessions: &[Rc<Presence>]) -> ByTxn {
    sessions.iter().map(|session| (session.txn.get(), session.process)).collect()
}

impl Core {
    /// Looks at all sessions; `locks`: also at all that they have locked.
    fn scene(&self, reader: &Identity, locks: bool, others: Option<&[ClusterNow]>) -> Scene {
        let sessions = self.sessions.all();
        let by_txn = by_txn(&sessions);
        let blockers = sessions.iter().map(|session| (session.process, self.blockers(session, &by_txn)));
        let blockers = blockers.filter(|(_, blockers)| !blockers.is_empty()).collect();
        let mut scene = Scene { blockers, ..Scene::default() };
        let homes = self.homes();
        let row = |session: &Rc<Presence>| {
            let place = self.with_shard(|shard| shard.waits_in(session.txn.get()));
            let activity = session.activity(place.is_some_and(|space| homes.contains(&space)));
            if session.is_visible_to(reader) { activity.row() } else { activity.restricted_row() }
        };
        scene.rows.insert(activity::ACTIVITY, sessions.iter().map(row).collect());
        let progress = |running: &Progress| {
            let session = sessions.iter().find(|session| session.process == running.process)?;
            let (read, expected) = running.rows();
            let query = session.is_visible_to(reader).then(|| session.activity(false).query);
            Some(activity::progress(
                running.process,
                read,
                expected,
                query.as_deref().unwrap_or(activity::HIDDEN_QUERY),
            ))
        };
        let running = self.analytics.running();
        scene.rows.insert(activity::PROGRESS, running.iter().filter_map(|running| progress(running)).collect());
        let tls = |session: &Rc<Presence>| activity::tls(session.process, session.origin.tls.as_ref());
        let visible = || sessions.iter().filter(|session| session.is_visible_to(reader));
        scene.rows.insert(activity::TLS, visible().map(tls).collect());
        scene.rows.insert(activity::GSS, visible().map(|session| activity::gss(session.process)).collect());
        let own = ClusterNow { holdings: others.map(|_| self.holdings()), ..self.services.cluster() };
        scene.rows.extend(own.rows(others.unwrap_or_default()));
        if locks {
            let advisory = self.advisory.seen();
            let all = advisory.iter().chain(&self.locks(&sessions, &homes)).map(HeldLock::row).collect();
            scene.rows.insert(activity::LOCKS, all);
        }
        scene
    }

    /// What this cluster has.
    pub fn holdings(&self) -> Holdings {
        let rows = self.databases.borrow().values().map(|it| rows_stored(&it.catalog(), &self.engines)).sum();
        let table = self.prepared.table();
        Holdings { rows, prepared: table.values().filter(|it| it.promised).map(|it| (it.gid.clone(), it.at)).collect() }
    }

    /// Spaces whose keys stand for whole tables.
    fn homes(&self) -> FxHashSet<SpaceId> {
        self.databases.borrow().values().map(|database| database.home.objects).collect()
    }

    /// Locks of tables and rows as PostgreSQL shows them: whoever waits for a row waits for the transaction that has it.
    fn locks(&self, sessions: &[Rc<Presence>], homes: &FxHashSet<SpaceId>) -> Vec<HeldLock> {
        let owners: FxHashMap<TxnId, &Rc<Presence>> =
            sessions.iter().map(|session| (session.txn.get(), session)).collect();
        let seen = self.with_shard(|shard| shard.seen_locks(|space| homes.contains(&space)));
        let lock = |session: &Presence, what, mode, waits: bool| {
            let since = session.waits_for.get().map_or(session.changed.get(), |(.., since)| since);
            let (database, process) = (session.database.oid, session.process);
            HeldLock { what, database, process, mode, waits_since: waits.then_some(since) }
        };
        let id = |txn: TxnId| Locked::Transaction(txn.0 as u32);
        let mut locks = Vec::new();
        for session in sessions.iter().filter(|session| session.doing.get() != Doing::Idle) {
            locks.push(lock(session, Locked::Virtual, "ExclusiveLock", false));
        }
        let writers: FxHashSet<TxnId> = seen.owners.iter().map(|(txn, _)| *txn).collect();
        for (txn, session) in writers.iter().filter_map(|txn| Some((*txn, *owners.get(txn)?))) {
            locks.push(lock(session, id(txn), "ExclusiveLock", false));
        }
        for SeenLock { txn, space, key, mode, granted } in &seen.each {
            let Some(session) = owners.get(txn) else { continue };
            if homes.contains(space) {
                let Some(table) = locked_table(key) else { continue };
                let writes = || self.writes_to(session, table, *txn, &seen.owners);
                let mode = match mode {
                    LockMode::KeyShare if writes() => "RowExclusiveLock",
                    LockMode::KeyShare => "AccessShareLock",
                    LockMode::Share => "ShareLock",
                    LockMode::NoKeyUpdate => "ShareUpdateExclusiveLock",
                    LockMode::Update => "AccessExclusiveLock",
                };
                locks.push(lock(session, Locked::Relation(table), mode, !granted));
            } else if !granted {
                let blockers = self.with_shard(|shard| shard.blockers(*txn));
                locks.extend(blockers.into_iter().map(|blocker| lock(session, id(blocker), "ShareLock", true)));
            }
        }
        locks
    }

    fn writes_to(
        &self,
        session: &Presence,
        table: cairn_sql_catalog::Oid,
        txn: TxnId,
        owners: &FxHashSet<(TxnId, SpaceId)>,
    ) -> bool {
        match session.database.catalog().relation_by_oid(table) {
            Some(Relation::Table(table)) => table.spaces().any(|space| owners.contains(&(txn, space))),
            _ => false,
        }
    }

    fn blockers(&self, session: &Presence, by_txn: &ByTxn) -> Vec<i32> {
        let mut blockers = self.advisory.blockers(session.process);
        let of_txn = self.with_shard(|shard| shard.blockers(session.txn.get()));
        blockers.extend(of_txn.iter().filter_map(|txn| by_txn.get(txn)));
        blockers.extend_from_slice(&session.waits_there_for.borrow());
        blockers.sort_unstable();
        blockers.dedup();
        blockers
    }

    /// Does `process`, which has just begun to wait, wait for itself? The lock table of rows finds its own circles; these go
    /// through an advisory lock, too.
    pub(crate) fn deadlock(&self, process: i32) -> Option<SqlError> {
        let all = self.sessions.all();
        let by_txn = by_txn(&all);
        let sessions: FxHashMap<i32, &Rc<Presence>> = all.iter().map(|session| (session.process, session)).collect();
        let next = |process: i32| sessions.get(&process).map_or_else(Vec::new, |it| self.blockers(it, &by_txn));
        let mut path = vec![(process, next(process))];
        let mut seen = FxHashSet::default();
        while let Some((_, open)) = path.last_mut() {
            match open.pop() {
                Some(found) if found == process => {
                    let circle: Vec<i32> = path.iter().map(|(process, _)| *process).collect();
                    return Some(self.describe(&circle));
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

    fn describe(&self, circle: &[i32]) -> SqlError {
        let line = |(at, process): (usize, &i32)| {
            let blocker = circle[(at + 1) % circle.len()];
            let wanted = self.advisory.wanted(*process).unwrap_or_else(|| "ShareLock on a row".to_owned());
            format!("Process {process} waits for {wanted}; blocked by process {blocker}.")
        };
        let lines: Vec<String> = circle.iter().enumerate().map(line).collect();
        SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected")
            .detail(lines.join("\n"))
            .hint("See server log for query details.")
    }
}

impl Session {
    /// Asks other clusters how they are, for a statement that shows it.
    pub(crate) async fn ask_clusters(&mut self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let mut clusters = self.interruptible(deadline, self.core.services.other_clusters(&self.core)).await?;
        let tiers = self.core.far_tiers();
        for (name, weight) in tiers.iter().flat_map(|tier| &tier.clusters) {
            clusters.iter_mut().filter(|it| it.name.as_deref() == Some(name)).for_each(|it| it.weight = Some(*weight));
        }
        self.asked.clusters = clusters;
        Ok(())
    }

    /// A statement begins that may show what sessions do: then this is the moment that it shows.
    pub(crate) fn look_around(&mut self, prepared: &Prepared) {
        let Some(flags) = prepared.bound.as_ref().map(|bound| bound.flags).filter(|flags| flags.sessions) else {
            return;
        };
        let reader = flags.activity_reader.map(|role| self.shared().identity(role, self.database.oid));
        let reader = reader.unwrap_or_else(|| self.who().identity);
        let mut scene = self.core.scene(&reader, flags.locks, flags.clusters.then_some(&self.asked.clusters[..]));
        let cursor = |(name, it): (&String, &crate::cursor::Cursor)| {
            let (hold, binary, scroll, declared) = (it.hold, it.binary, it.scroll, it.declared);
            CursorNow { name, statement: &it.text, hold, binary, scroll, declared }.row()
        };
        scene.rows.insert(activity::CURSORS, self.cursors.iter().map(cursor).collect());
        let places = self.cursors.iter().map(|(name, it)| it.place(name)).collect();
        scene.rows.insert(CURSOR_PLACES, places);
        let prepared = self.statements.with_names().map(|(name, it)| {
            let types: Vec<TypeId> = it.params.iter().map(|ty| ty.id).collect();
            let text = it.from_sql.clone().unwrap_or_else(|| it.prepared.borrow().text.clone());
            activity::statement(name, &text, it.made, &types, it.from_sql.is_some())
        });
        scene.rows.insert(activity::STATEMENTS, prepared.collect());
        if flags.waits {
            self.asked.remote_waits.iter().for_each(|wait| scene.add_remote_wait(wait, &self.core.sessions));
        }
        if flags.shares {
            let catalog = self.catalog();
            scene.rows.insert(SHARES, shares(&catalog, &self.core.table_moves(self.database.oid, &catalog)));
        }
        self.asked.scene = Some(Arc::new(scene));
    }

    /// Others see that this session waits for its client.
    pub(crate) fn rest(&self) {
        use crate::block::State;
        self.asked.let_go();
        self.time_noted.set(false);
        self.presence.changed.set(self.core.now());
        self.presence.doing.set(match self.state {
            State::Idle => Doing::Idle,
            State::Failed(_) => Doing::InFailed,
            State::Implicit(_) | State::Block(_) => Doing::InTransaction,
        });
        if let Some(postcard) = &self.postcard {
            postcard.changed.store(self.presence.changed.get(), Ordering::Relaxed);
            postcard.works.store(false, Ordering::Relaxed);
        }
    }

    /// Others see that this session runs a statement.
    pub(crate) fn work(&self, text: &str) {
        let now = self.settings.decoded().eval.statement_start;
        if let Some(postcard) = &self.postcard {
            postcard.changed.store(now, Ordering::Relaxed);
            postcard.works.store(true, Ordering::Relaxed);
            if !self.presence.shows(text) {
                shorten(text).clone_into(&mut postcard.query.lock().unwrap_or_else(PoisonError::into_inner));
            }
        }
        self.presence.work(text, now);
    }
}
