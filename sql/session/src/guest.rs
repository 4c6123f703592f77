//! Sessions that only read, on a core that has no shard of its own.
//!
//! ```text
//!   home: the shard's core                              host: another core
//!   session --- luggage: settings, statements --------> its double: plain reads, straight from the engines
//!      ^ sleeps                                            | anything else, or anything odd
//!      +-------------------------- comes back, says it again
//! ```
//! A host needs no messages: [`Tide`] says up to which moment everything is in the engines, and [`Outlook`] has the tables' shape. While that
//! changes nothing is read there. What a guest does has no effects, so at any difficulty it is given up and done again at home.
//! Statements about the shards of the cores are its errands: see `far/errand.rs`.

use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::seam::Clock;
use cairn_base::{EngineCode, Fate, LogIndex};
use cairn_sql_analytics::Analytics;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::{SqlError, SqlState, TypeId};
use cairn_txn::{Look, Shard, Tide};
use rustc_hash::FxHashMap;

use crate::block::State;
use crate::cancel::CancelFlag;
use crate::core::{Core, CoreConfig, Services, initial_settings};
use crate::database::Database;
use crate::far::{Clearance, Post};
use crate::following::Loaded;
use crate::overtaken::same_columns;
use crate::portal::Columns;
use crate::prepared::Prepared;
use crate::session::{ConnectInfo, Session};
use crate::sessions::Origin;
use crate::settings::Settings;

/// More prepared statements than this stay at home, and their session with them.
const STATEMENTS_MAX: usize = 256;

/// What hosts must know of a core.
#[derive(Debug)]
pub struct Outlook {
    /// Up to where the engines can be read.
    pub tide: Arc<Tide>,
    /// Whether errands may set out.
    pub(crate) clearance: Arc<Clearance>,
    tables: Mutex<Tables>,
}

/// The tables' shape.
#[derive(Clone, Debug)]
struct Tables {
    catalogs: Vec<Arc<Catalog>>,
    shared: Arc<Shared>,
}

impl Outlook {
    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A change of the tables' shape that hosts must not see half. Dropped without its end, it keeps them away for good.
#[must_use = "hosts stay away until it has ended"]
pub(crate) struct Reshaping(Arc<Outlook>);

/// What others see of a session that is elsewhere.
#[derive(Debug, Default)]
pub(crate) struct Postcard {
    pub(crate) works: AtomicBool,
    pub(crate) changed: AtomicI64,
    pub(crate) query: Mutex<String>,
}

/// What a session takes to another core.
#[derive(Debug)]
pub struct Luggage {
    user: String,
    role: Oid,
    database: String,
    process: i32,
    cancel: CancelFlag,
    origin: Origin,
    settings: Settings,
    /// Name, text and types. The text has standard-conforming strings, whatever the session's setting is now.
    statements: Vec<(String, String, StatementTypes)>,
    postcard: Arc<Postcard>,
}

/// The parameters and result columns of a prepared statement, as the client knows them.
#[derive(Debug)]
struct StatementTypes {
    params: Vec<TypeId>,
    columns: Columns,
}

impl Core {
    fn tables(&self) -> Tables {
        let catalogs = self.databases.borrow().values().map(|database| database.catalog()).collect();
        Tables { catalogs, shared: self.shared.borrow().clone() }
    }

    /// Lets so many other cores read what this one has.
    pub fn share(&self, hosts: usize) -> Arc<Outlook> {
        let tide = Arc::new(Tide::new(hosts));
        let outlook = Arc::new(Outlook {
            tide: tide.clone(),
            clearance: self.clearance().clone(),
            tables: Mutex::new(self.tables()),
        });
        // Once: the server does it at its start.
        let _ = self.outlook.set(outlook.clone());
        self.with_shard(|shard| shard.share(tide));
        outlook
    }

    /// A transaction that changes tables is about to commit.
    pub(crate) fn reshape(&self) -> Option<Reshaping> {
        let outlook = self.outlook.get()?;
        outlook.tide.shut();
        Some(Reshaping(outlook.clone()))
    }

    /// It is in the engines, or nothing has come of it.
    pub(crate) fn reshaped(&self, reshaping: Option<Reshaping>) {
        if let Some(Reshaping(outlook)) = reshaping {
            *outlook.tables() = self.tables();
            outlook.tide.open();
        }
    }

    /// Clients may hear of what the log has not got yet, up to here. Hosts read what it has, so until then they read nothing.
    pub(crate) fn read_at_home_until(self: &Rc<Self>, index: LogIndex) {
        let Some(outlook) = self.outlook.get().filter(|_| index > self.waits.durable_now()) else { return };
        let (core, tide) = (self.clone(), outlook.tide.clone());
        tide.shut();
        tokio::task::spawn_local(async move {
            if core.waits.durable(index).await == Fate::Happened {
                tide.open();
            }
        });
    }

    /// A host: a core for guests. `shard` stands over the engines of the core that has given this outlook.
    pub fn open_host(
        config: CoreConfig,
        shard: Shard,
        outlook: &Arc<Outlook>,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        let settings = initial_settings(&config)?;
        let core = Self::assemble(config, settings, Loaded::default(), shard, analytics, clock, services, seed);
        core.catch_up(&outlook.tables().clone());
        Ok(Rc::new(Self { is_copy: true, post: Some(Post::new(outlook.clone())), ..core }))
    }

    /// Does it only serve the guests of another core of this server?
    pub(crate) fn is_host(&self) -> bool {
        self.post.is_some()
    }

    /// The host's next statement reads at this moment; `reshaped`: tables have changed since the last one.
    pub fn stand_at(&self, look: Look, reshaped: bool, outlook: &Outlook) {
        if reshaped {
            self.catch_up(&outlook.tables().clone());
        }
        self.post.iter().for_each(|post| post.look.set(Some(look)));
        self.with_shard(|shard| shard.stand_at(look.at));
    }

    /// Takes copies, so that the cores do not count references on the same tables.
    fn catch_up(&self, newest: &Tables) {
        let mut databases = self.databases.borrow_mut();
        let mut before: FxHashMap<Oid, Rc<Database>> = std::mem::take(&mut databases);
        for catalog in &newest.catalogs {
            let oid = catalog.home.database;
            let database = match before.remove(&oid) {
                Some(database) if database.version() == catalog.version => database,
                Some(database) => {
                    database.publish(Catalog::clone(catalog));
                    database
                }
                None => Database::new(Catalog::clone(catalog)),
            };
            databases.insert(oid, database);
        }
        *self.shared.borrow_mut() = Arc::new(Shared::clone(&newest.shared));
    }

    /// Is a space's engine one that has everything as soon as it is durable?
    fn is_quick(&self, code: EngineCode) -> bool {
        self.engines.get(code).is_some_and(|engine| !engine.capabilities().slow_apply)
    }
}

impl Session {
    /// What the session needs to read elsewhere; `None`: something ties it to this core.
    pub fn pack(&mut self) -> Option<Luggage> {
        self.reads_in_a_row = 0;
        let decoded = self.settings.decoded();
        let bound = !matches!(self.state, State::Idle)
            || self.mail.is_some()
            || !self.cursors.is_empty()
            || self.own_objects().is_some()
            || decoded.idle_session_timeout_ms > 0
            || self.statements.with_names().count() > STATEMENTS_MAX;
        if bound || (self.far.is_errand && !self.core.give_clearance()) {
            return None;
        }
        // A statement that the reader core does not have makes the session return to the primary core.
        let statements = self.statements.with_names().filter(|(_, it)| !it.prepared.borrow().depends_on_session());
        let statements = statements.map(|(name, it)| {
            let params = it.params.iter().map(|ty| ty.id).collect();
            (
                name.clone(),
                it.prepared.borrow().text.to_string(),
                StatementTypes { params, columns: it.columns.clone() },
            )
        });
        let postcard = Arc::new(Postcard::default());
        postcard.changed.store(self.core.now(), Ordering::Relaxed);
        postcard.query.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&self.presence.query.borrow());
        let luggage = Luggage {
            user: self.presence.user.clone(),
            role: self.presence.role.get(),
            database: self.presence.database_name.clone(),
            process: self.process,
            cancel: self.cancel.clone(),
            origin: self.presence.origin.clone(),
            settings: self.settings.clone(),
            statements: statements.collect(),
            postcard: postcard.clone(),
        };
        *self.presence.elsewhere.borrow_mut() = Some(postcard);
        Some(luggage)
    }

    /// It is back, and has read so often.
    pub fn return_home(&mut self, reads: u64) {
        *self.presence.elsewhere.borrow_mut() = None;
        let commits = &self.database.commits;
        commits.set(commits.get() + reads as i64);
    }

    /// The double on a host. An error: it can do nothing here.
    pub fn unpack(core: &Rc<Core>, luggage: Luggage) -> Result<Self, SqlError> {
        let Luggage { user, role, database, process, cancel, origin, settings, statements, postcard } = luggage;
        let info = ConnectInfo { user, database: Some(database), settings: Vec::new(), origin, process, cancel };
        let mut session = Self::open(core.clone(), info)?;
        session.presence.role.set(role);
        session.settings = settings;
        session.postcard = Some(postcard);
        // A statement that reads files is retried on the primary core, which knows whether it may.
        session.deny_files();
        for (name, text, types) in statements {
            // The primary core reports a statement that no longer binds, or whose result type has changed.
            if let Ok(prepared) = session.prepare_one(&text, &types.params)
                && same_columns(prepared.columns(), types.columns.as_deref())
            {
                session.name_statement(&name, prepared)?;
            }
        }
        Ok(session)
    }

    /// A host answers what it can tell from the engines' rows alone. `prepared` is a plain read.
    pub(crate) fn check_guest(&self, prepared: &Prepared) -> Result<(), SqlError> {
        let here = prepared.suits_hosts.get_or_init(|| self.suits_hosts(prepared));
        if *here && !prepared.escalated.is_noted() { Ok(()) } else { Err(not_here()) }
    }

    fn suits_hosts(&self, prepared: &Prepared) -> bool {
        let fits = |flags: cairn_sql_binder::Flags| {
            !(flags.stable || flags.system || flags.sessions || flags.sequences || flags.on_core || flags.staged)
        };
        let catalog = self.catalog();
        let is_near = |used: &cairn_sql_binder::TableUse| {
            catalog
                .table(used.table)
                .is_some_and(|table| self.core.is_quick(table.space.engine()) && table.clusters.is_empty())
        };
        prepared.bound.as_ref().is_some_and(|bound| fits(bound.flags)) && prepared.tables().iter().all(is_near)
    }
}

/// Nobody reads this: the statement is done again at home.
pub(crate) fn not_here() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "this core only reads")
}
