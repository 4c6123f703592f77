//! Offloaded read-only sessions, which run on a reader core that has no shard of its own.
//!
//! ```text
//!   primary core                                        reader core
//!   session --- settings, prepared statements --------> offloaded session: plain reads from the engines
//!      ^ sleeps                                            | any other statement, or any error
//!      +-------------------------- returns and retries the statement
//! ```
//! A reader core needs no messages from the primary core. It reads at the published watermark ([`Tide`]), up to which
//! all commits are applied, using a shared catalog snapshot ([`Outlook`]). Reads are suspended during schema changes.
//! Offloaded reads have no side effects, so any that cannot complete is retried on the primary core.
//!
//! Statements on the shards of the server's own cores use the single-shard fast path.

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

/// A session with more prepared statements than this is not offloaded.
const STATEMENTS_MAX: usize = 256;

/// The catalog snapshot and read watermark that the primary core publishes to reader cores.
#[derive(Debug)]
pub struct Outlook {
    /// The watermark up to which the engines can be read.
    pub tide: Arc<Tide>,
    /// The gate of the single-shard fast path.
    pub(crate) clearance: Arc<Clearance>,
    tables: Mutex<Tables>,
}

/// The catalogs of all databases, and the shared catalog.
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

/// A schema change in progress, during which reader cores are suspended. Dropping it without `reshaped` suspends them
/// permanently.
#[must_use = "reader cores are suspended until the schema change ends"]
pub(crate) struct Reshaping(Arc<Outlook>);

/// The activity record through which an offloaded session appears in `pg_stat_activity`.
#[derive(Debug, Default)]
pub(crate) struct Postcard {
    pub(crate) works: AtomicBool,
    pub(crate) changed: AtomicI64,
    pub(crate) query: Mutex<String>,
}

/// The session state that is transferred to a reader core.
#[derive(Debug)]
pub struct Luggage {
    user: String,
    role: Oid,
    database: String,
    process: i32,
    cancel: CancelFlag,
    origin: Origin,
    settings: Settings,
    /// The name, text and types of each prepared statement. The text uses standard-conforming strings regardless of the
    /// current setting.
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

    /// Publishes this core's data to `hosts` reader cores.
    pub fn share(&self, hosts: usize) -> Arc<Outlook> {
        let tide = Arc::new(Tide::new(hosts));
        let outlook = Arc::new(Outlook {
            tide: tide.clone(),
            clearance: self.clearance().clone(),
            tables: Mutex::new(self.tables()),
        });
        // The server calls this once, at startup.
        let _ = self.outlook.set(outlook.clone());
        self.with_shard(|shard| shard.share(tide));
        outlook
    }

    /// Suspends reader cores before a schema change commits.
    pub(crate) fn reshape(&self) -> Option<Reshaping> {
        let outlook = self.outlook.get()?;
        outlook.tide.shut();
        Some(Reshaping(outlook.clone()))
    }

    /// Publishes the catalogs and resumes reader cores, after the schema change was applied or aborted.
    pub(crate) fn reshaped(&self, reshaping: Option<Reshaping>) {
        if let Some(Reshaping(outlook)) = reshaping {
            *outlook.tables() = self.tables();
            outlook.tide.open();
        }
    }

    /// Suspends reader cores until `index` is durable. They read only durable data, but clients may already know of
    /// commits up to `index`.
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

    /// Opens a reader core. `shard` must use the engines of the core that published `outlook`.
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

    /// Returns whether this is a reader core.
    pub(crate) fn is_host(&self) -> bool {
        self.post.is_some()
    }

    /// Sets the snapshot for the reader core's next statement. `reshaped` means that the schema has changed since the
    /// last one.
    pub fn stand_at(&self, look: Look, reshaped: bool, outlook: &Outlook) {
        if reshaped {
            self.catch_up(&outlook.tables().clone());
        }
        self.post.iter().for_each(|post| post.look.set(Some(look)));
        self.with_shard(|shard| shard.stand_at(look.at));
    }

    /// Copies the published catalogs, so that cores do not contend on the same reference counts.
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

    /// Returns whether the engine applies commits as soon as they are durable.
    fn is_quick(&self, code: EngineCode) -> bool {
        self.engines.get(code).is_some_and(|engine| !engine.capabilities().slow_apply)
    }
}

impl Session {
    /// Exports the session state for a reader core. Returns `None` if the session cannot leave this core.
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

    /// Resumes the session on the primary core, and counts its offloaded reads as commits.
    pub fn return_home(&mut self, reads: u64) {
        *self.presence.elsewhere.borrow_mut() = None;
        let commits = &self.database.commits;
        commits.set(commits.get() + reads as i64);
    }

    /// Creates the offloaded session on a reader core. On an error the session must stay on the primary core.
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

    /// Checks that a reader core can run the plain read `prepared`, which must depend only on rows in the engines.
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

/// Returns the error that makes the primary core retry the statement. Clients never see it.
pub(crate) fn not_here() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "statement cannot run on a reader core")
}
