//! Databases. Each has its own catalog, and a session connects to one. All share the transaction manager, the log and
//! the engines.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::utility::{DatabaseCommand, DatabaseOptions, DefaultsChange};
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::functions::size::SizesThere;
use cairn_sql_catalog::rights::Privileges;
use cairn_sql_catalog::shared::{Copied, Defaults, FIRST_DATABASE, Home, Shared};
use cairn_sql_catalog::system::DatabaseNow;
use cairn_sql_catalog::{Catalog, CatalogError, Edit, Oid, large_objects};
use cairn_sql_short::ddl::Task;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Access;

use crate::asked::LEAVING;
use crate::authorize::{authorize_database, authorize_defaults, may_store_default};
use crate::client::{Client, Severity};
use crate::core::{Core, EngineEntry};
use crate::ddl::Setback;
use crate::failure::{Failure, catalog_error};
use crate::run::Wish;
use crate::session::Session;
use crate::settings::Settings;

/// How long a command waits for other sessions to leave a database, as in PostgreSQL's `CountOtherDBBackends`.
const PATIENCE: Duration = Duration::from_secs(5);

/// A database that sessions can connect to.
#[derive(Debug)]
pub(crate) struct Database {
    pub(crate) oid: Oid,
    /// The spaces that store its catalog and hold its table locks.
    pub(crate) home: Home,
    catalog: RefCell<Arc<Catalog>>,
    /// The number of connected sessions.
    pub(crate) present: Cell<i32>,
    /// The total number of sessions so far.
    pub(crate) visits: Cell<i64>,
    /// The number of committed transactions.
    pub(crate) commits: Cell<i64>,
    /// The number of aborted transactions.
    pub(crate) rollbacks: Cell<i64>,
    /// The sizes of its tables on other replica sets, as last fetched.
    pub(crate) sizes_there: RefCell<Arc<SizesThere>>,
}

impl Database {
    pub(crate) fn new(catalog: Catalog) -> Rc<Self> {
        Rc::new(Self {
            oid: catalog.home.database,
            home: catalog.home,
            catalog: RefCell::new(Arc::new(catalog)),
            present: Cell::default(),
            visits: Cell::default(),
            commits: Cell::default(),
            rollbacks: Cell::default(),
            sizes_there: RefCell::default(),
        })
    }

    /// Returns the latest committed catalog.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.catalog.borrow().clone()
    }

    /// Returns the version of the latest committed catalog.
    pub(crate) fn version(&self) -> u64 {
        self.catalog.borrow().version
    }

    /// Publishes the catalog of a committed transaction.
    pub(crate) fn publish(&self, catalog: Catalog) {
        *self.catalog.borrow_mut() = Arc::new(catalog);
    }

    /// Counts a commit or rollback.
    pub(crate) fn count(&self, committed: bool) {
        let counter = if committed { &self.commits } else { &self.rollbacks };
        counter.set(counter.get() + 1);
    }
}

/// A transaction's uncommitted changes to the shared catalog.
#[derive(Clone, Debug)]
pub(crate) struct SharedChange {
    pub(crate) shared: Arc<Shared>,
    /// Catalogs of other databases that it has created or changed, oldest first.
    catalogs: Vec<Arc<Catalog>>,
}

impl Core {
    /// Finds the database that a client connects to. The first database matches its own name and `postgres`. Until it
    /// is renamed, it also matches the user's name if no other database does, because clients default to that name.
    pub(crate) fn find_database(&self, asked: &str, user: &str) -> Result<Rc<Database>, SqlError> {
        let shared = self.shared.borrow();
        let fatal = |state, message: String| {
            let mut error = SqlError::new(state, message);
            error.fields_mut().fatal = true;
            error
        };
        let made = shared.database(asked);
        let by_user = asked == user && shared.name_of_first().is_none();
        let first = || (self.is_first(&shared, asked) || by_user).then_some(FIRST_DATABASE);
        let oid = made.map(cairn_sql_catalog::shared::Database::oid).or_else(first);
        let made = made.or(shared.first.as_ref().filter(|_| oid == Some(FIRST_DATABASE)));
        let databases = self.databases.borrow();
        let Some(found) = oid.and_then(|oid| databases.get(&oid)) else {
            return Err(fatal(SqlState::INVALID_CATALOG_NAME, format!("database \"{asked}\" does not exist")));
        };
        if made.is_some_and(|made| made.closed) {
            let message = format!("database \"{asked}\" is not currently accepting connections");
            return Err(fatal(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let most = made.and_then(|made| made.sessions_max).map(|most| most as usize);
        if most.is_some_and(|most| found.present.get() as usize >= most) {
            return Err(fatal(
                SqlState::TOO_MANY_CONNECTIONS,
                format!("too many connections for database \"{asked}\""),
            ));
        }
        Ok(found.clone())
    }

    /// Fails with 42501 if the role lacks the CONNECT privilege.
    pub(crate) fn check_connects(&self, role: Oid, database: &Rc<Database>, name: &str) -> Result<(), SqlError> {
        let shared = self.shared.borrow();
        let identity = shared.identity(role, database.oid);
        if !database.catalog().held_on_database(&shared, &identity, Privileges::CONNECT).0.is_empty() {
            return Ok(());
        }
        let message = format!("permission denied for database \"{name}\"");
        let mut error = SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message);
        error.fields_mut().fatal = true;
        Err(error.detail("User does not have CONNECT privilege."))
    }

    pub(crate) fn end_sessions_in(&self, database: &Rc<Database>) {
        for process in self.sessions.in_database(database, 0) {
            self.backends.stop(process, true);
        }
    }

    /// Returns whether `name` means the first database, provided that no other has it. Tools connect to `postgres` by
    /// default.
    fn is_first(&self, shared: &Shared, name: &str) -> bool {
        name == shared.name_of_first().unwrap_or(&self.config.database) || name == "postgres"
    }

    /// Returns the current catalog and statistics of every database.
    pub(crate) fn databases_now(&self) -> Vec<DatabaseNow> {
        let now = |database: &Rc<Database>| DatabaseNow {
            catalog: database.catalog(),
            sessions: database.present.get(),
            visits: database.visits.get(),
            commits: database.commits.get(),
            rollbacks: database.rollbacks.get(),
        };
        self.databases.borrow().values().map(now).collect()
    }

    /// Publishes a committed change to the shared catalog, opening new databases and closing dropped ones.
    pub(crate) fn publish_shared(&self, change: SharedChange) {
        let SharedChange { shared, catalogs } = change;
        let mut databases = self.databases.borrow_mut();
        databases.retain(|oid, database| {
            let stays = *oid == FIRST_DATABASE || shared.databases.iter().any(|made| made.oid() == *oid);
            if !stays {
                // Terminate the sessions that connected during the drop.
                self.end_sessions_in(database);
            }
            stays
        });
        for catalog in catalogs.into_iter().map(Arc::unwrap_or_clone) {
            let oid = catalog.home.database;
            match databases.get(&oid) {
                Some(database) => database.publish(catalog),
                None => drop(databases.insert(oid, Database::new(catalog))),
            }
        }
        // Cached plans depend on the roles of the owners of views and functions, and on the owner of the database.
        let before = self.shared.borrow().clone();
        for database in databases.values() {
            if before.roles != shared.roles || before.owner_of(database.oid) != shared.owner_of(database.oid) {
                let mut catalog = Catalog::clone(&database.catalog());
                catalog.renew_version();
                database.publish(catalog);
            }
        }
        drop(databases);
        *self.shared.borrow_mut() = shared;
    }
}

fn no_database(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Applies the stored defaults to a new session's settings. The most specific one wins.
pub(crate) fn begin_with(settings: &mut Settings, shared: &Shared, database: Oid, role: Oid) {
    let any = Oid(0);
    for (database, role) in [(any, any), (database, any), (any, role), (database, role)] {
        for (name, value) in shared.defaults_of(database, role) {
            // The value was valid when it was stored. If it no longer is, the session starts without it.
            let _ = settings.set_default(name, value);
        }
    }
}

impl Session {
    pub(crate) fn shared(&self) -> Arc<Shared> {
        let own = self.state.active_ref().and_then(|active| active.shared.as_ref());
        own.map_or_else(|| self.core.shared.borrow().clone(), |own| own.shared.clone())
    }

    /// The catalog of another database, including this transaction's changes to it.
    pub(crate) fn catalog_of(&self, database: Oid) -> Option<Arc<Catalog>> {
        let own = self.state.active_ref().and_then(|active| active.shared.as_ref());
        let changed = own.and_then(|own| own.catalogs.iter().rfind(|catalog| catalog.home.database == database));
        changed.cloned().or_else(|| self.core.databases.borrow().get(&database).map(|found| found.catalog()))
    }

    /// Fails with 25001 unless the statement is the only one in its transaction.
    pub(crate) fn check_outside_block(&self, command: &str, wish: Wish<'_>) -> Result<(), SqlError> {
        let refused = |how: &str| Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, format!("{command} {how}")));
        match () {
            () if self.in_block() || wish.is_one_of_several() => refused("cannot run inside a transaction block"),
            () if self.state.active_ref().is_some() => refused("cannot be executed within a pipeline"),
            () => Ok(()),
        }
    }

    /// Changes the shared catalog in this transaction. `change` edits the catalog `base`, and returns the catalog of
    /// another database if it has created or changed one.
    pub(crate) async fn change_shared<T>(
        &mut self,
        base: &Catalog,
        deadline: Option<Instant>,
        change: impl Fn(&mut Shared, &mut Edit<'_>) -> Result<(Option<Catalog>, T), CatalogError>,
    ) -> Result<T, Failure> {
        loop {
            let mut shared = (*self.shared()).clone();
            let core = self.core.clone();
            let active = self.state.active().expect("a transaction is running");
            let done = core.with_shard(|shard| change(&mut shared, &mut Edit::new(shard, &mut active.txn, base)));
            match done {
                Ok((made, answer)) => {
                    let mut catalogs = active.shared.take().map(|earlier| earlier.catalogs).unwrap_or_default();
                    catalogs.extend(made.map(Arc::new));
                    active.shared = Some(SharedChange { shared: Arc::new(shared), catalogs });
                    return Ok(answer);
                }
                Err(CatalogError::Queued(ticket)) => {
                    self.wait_for_lock(ticket, deadline).await?;
                    self.restart_statement()?;
                }
                Err(error) => return Err(catalog_error(error).into()),
            }
        }
    }

    pub(crate) async fn run_database(
        &mut self,
        command: &DatabaseCommand,
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<&'static str, Failure> {
        let tag = match command {
            DatabaseCommand::Create { .. } => "CREATE DATABASE",
            DatabaseCommand::Drop { .. } => "DROP DATABASE",
            _ => "ALTER DATABASE",
        };
        if tag != "ALTER DATABASE" {
            self.check_outside_block(tag, wish)?;
        }
        self.vacate(command, deadline).await?;
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        self.check_writable(tag)?;
        self.lock_catalog(deadline).await?;
        authorize_database(self, command)?;
        match command {
            DatabaseCommand::Create { name, template, owner, options } => {
                let owner = owner.as_ref().map(|owner| self.role(owner)).transpose()?;
                self.create_database(name, template.as_deref(), owner, options, deadline).await?;
            }
            DatabaseCommand::Drop { name, if_exists, .. } => {
                if self.find_made(name).is_none() && !self.core.is_first(&self.shared(), name) && *if_exists {
                    let notice = format!("database \"{name}\" does not exist, skipping");
                    let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, notice);
                    client.notice(Severity::Notice, &notice);
                } else {
                    let oid = self.made(name)?;
                    self.drop_database(name, deadline).await?;
                    Box::pin(self.drop_database_there(oid, client)).await?;
                }
            }
            DatabaseCommand::Rename { name, to } => {
                let oid = self.made(name)?;
                self.check_new_name(to)?;
                if oid == self.database.oid {
                    return Err(SqlError::unsupported_message("current database cannot be renamed").into());
                }
                self.check_nobody_in("database", name, oid, deadline).await?;
                let there = self.core.name_there(oid);
                let rename = |database: &mut cairn_sql_catalog::shared::Database| {
                    (database.name, database.known_as) = (to.clone(), Some(there.clone()));
                };
                self.alter_database(oid, deadline, rename).await?;
            }
            DatabaseCommand::Owner { name, owner } => {
                if self.find_made(name).is_none()
                    && !self.core.is_first(&self.shared(), name)
                    && *name != self.presence.database_name
                {
                    return Err(no_database(name).into());
                }
                let owner = self.role(owner)?;
                let oid = self.made(name)?;
                self.alter_database(oid, deadline, |database| database.owner = Some(owner.0)).await?;
            }
            DatabaseCommand::Alter { name, options } => {
                let oid = self.made(name)?;
                if options.closed == Some(true) && oid == self.database.oid {
                    let message = "cannot disallow connections for current database";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
                }
                self.alter_database(oid, deadline, |database| apply(database, options)).await?;
            }
        }
        Ok(tag)
    }

    /// Waits, before taking any lock, until no other session uses the database that the command needs exclusively.
    async fn vacate(&mut self, command: &DatabaseCommand, deadline: Option<Instant>) -> Result<(), Failure> {
        let (kind, name) = match command {
            DatabaseCommand::Drop { name, .. } | DatabaseCommand::Rename { name, .. } => ("database", name),
            DatabaseCommand::Create { template: Some(template), .. } => ("source database", template),
            _ => return Ok(()),
        };
        let Some(oid) = self.find_made(name).filter(|oid| *oid != self.database.oid) else { return Ok(()) };
        if self.modes().access == Access::ReadOnly {
            return Ok(());
        }
        if let DatabaseCommand::Drop { .. } = command {
            self.check_droppable(oid, name)?;
        }
        // A prepared transaction makes the command fail, so no session is terminated then.
        let has_prepared = self.core.prepared.table().values().any(|prepared| prepared.database == oid.0);
        if matches!(command, DatabaseCommand::Drop { force: true, .. }) && !has_prepared {
            let found = self.core.databases.borrow().get(&oid).cloned();
            let others = found.map(|database| self.core.sessions.in_database(&database, self.process));
            for process in others.unwrap_or_default() {
                self.core.backends.stop(process, true);
            }
        }
        self.check_nobody_in(kind, name, oid, deadline).await.map(drop)
    }

    async fn alter_database(
        &mut self,
        oid: Oid,
        deadline: Option<Instant>,
        change: impl Fn(&mut cairn_sql_catalog::shared::Database),
    ) -> Result<(), Failure> {
        let base = self.catalog();
        let alter = |shared: &mut Shared, edit: &mut Edit<'_>| {
            shared.alter(edit.shard, edit.txn, oid, &change).map(|()| (None, ()))
        };
        self.change_shared(&base, deadline, alter).await
    }

    fn find_made(&self, name: &str) -> Option<Oid> {
        self.shared().database(name).map(cairn_sql_catalog::shared::Database::oid)
    }

    /// Returns the OID of the named database.
    pub(crate) fn made(&self, name: &str) -> Result<Oid, SqlError> {
        match self.find_made(name) {
            Some(oid) => Ok(oid),
            None if self.database.oid == FIRST_DATABASE && *name == self.presence.database_name => Ok(FIRST_DATABASE),
            None if self.core.is_first(&self.shared(), name) => Ok(FIRST_DATABASE),
            None => Err(no_database(name)),
        }
    }

    fn check_new_name(&self, name: &str) -> Result<(), SqlError> {
        let shared = self.shared();
        // The name `postgres` is free once the first database has been renamed.
        let free = name == "postgres" && shared.name_of_first().is_some();
        match self.find_made(name).is_some() || self.core.is_first(&shared, name) && !free {
            false => Ok(()),
            true => Err(SqlError::new(SqlState::of(b"42P04"), format!("database \"{name}\" already exists"))),
        }
    }

    async fn create_database(
        &mut self,
        name: &str,
        template: Option<&str>,
        owner: Option<Oid>,
        options: &DatabaseOptions,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.check_new_name(name)?;
        let source = match template {
            None | Some("template0" | "template1") => None,
            Some(template) => Some(self.template(template, deadline).await?),
        };
        let mut new = cairn_sql_catalog::shared::Database::named(name);
        apply(&mut new, options);
        new.ascii_ctype = ctype_of_copy(options.ascii_ctype, source.as_ref().map(|source| source.home.ascii_ctype))?;
        new.known_as = Some(self.core.new_name_there());
        let owner = owner.unwrap_or(self.who().identity.role);
        new.owner = Some(owner.0).filter(|_| owner != OWNER);
        let (base, objects) = (self.catalog(), source.map(|source| source.home.objects));
        let EngineEntry { name: engine, code } = self.core.config.large_objects.clone();
        let create = |shared: &mut Shared, edit: &mut Edit<'_>| {
            let (catalog, copied) = shared.create(edit, &new, objects)?;
            let catalog = large_objects::provide(edit.shard, edit.txn, catalog, &engine, code)?;
            Ok((Some(catalog), copied))
        };
        loop {
            let copied = self.change_shared(&base, deadline, create).await?;
            match self.copy_rows(copied, deadline).await {
                Ok(()) => return Ok(()),
                Err(Setback::Failed(failure)) => return Err(failure),
                Err(Setback::Again(stop)) => {
                    self.state.active().expect("a transaction is running").shared = None;
                    self.pause(stop, deadline).await?;
                }
            }
        }
    }

    /// Returns the template database, after checking that no other session uses it.
    async fn template(&mut self, name: &str, deadline: Option<Instant>) -> Result<Rc<Database>, Failure> {
        let oid = match self.find_made(name) {
            Some(oid) => oid,
            None if self.core.is_first(&self.shared(), name) || *name == self.presence.database_name => FIRST_DATABASE,
            None => {
                let message = format!("template database \"{name}\" does not exist");
                return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message).into());
            }
        };
        let database = self.check_nobody_in("source database", name, oid, deadline).await?;
        if database.catalog().tables().any(|table| !table.clusters.is_empty() || !table.copies.is_empty()) {
            return Err(SqlError::unsupported("copying a template database that has rows on other replica sets").into());
        }
        // Take a new snapshot, so that the copy includes the commits of sessions that have just left.
        self.restart_statement()?;
        Ok(database)
    }

    /// Copies the template's rows and sequence positions into a new database.
    async fn copy_rows(&mut self, copied: Copied, deadline: Option<Instant>) -> Result<(), Setback> {
        for (from, to) in copied.spaces {
            self.carry_out_task(&Task::CopySpace { from, to }, deadline).await?;
        }
        let mut sequences = self.core.sequences.borrow_mut();
        copied.places.into_iter().for_each(|(from, to)| sequences.copy(from, to));
        drop(sequences);
        Ok(self.flush_sequences()?)
    }

    /// Fails with 55006 if other sessions remain in the database. `kind` names the database in the message.
    async fn check_nobody_in(
        &mut self,
        kind: &str,
        name: &str,
        oid: Oid,
        deadline: Option<Instant>,
    ) -> Result<Rc<Database>, Failure> {
        let found = self.core.databases.borrow().get(&oid).cloned();
        let Some(database) = found else { return Err(no_database(name).into()) };
        let limit = self.core.moment() + PATIENCE;
        loop {
            let others = self.core.sessions.in_database(&database, self.process);
            let left = self.core.prepared.table().values().filter(|left| left.database == oid.0).count();
            if left > 0 {
                let detail = match left {
                    1 => "There is 1 prepared transaction using the database.".to_owned(),
                    count => format!("There are {count} prepared transactions using the database."),
                };
                let message = format!("{kind} \"{name}\" is being accessed by other users");
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).detail(detail).into());
            }
            if others.is_empty() {
                return Ok(database);
            }
            if self.core.moment() >= limit {
                let detail = match others.len() {
                    1 => "There is 1 other session using the database.".to_owned(),
                    count => format!("There are {count} other sessions using the database."),
                };
                let message = format!("{kind} \"{name}\" is being accessed by other users");
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).detail(detail).into());
            }
            self.interruptible(deadline, self.core.pause(LEAVING)).await?;
        }
    }

    fn check_droppable(&self, oid: Oid, name: &str) -> Result<(), SqlError> {
        if oid == self.database.oid {
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
        }
        if oid == FIRST_DATABASE {
            return Err(SqlError::unsupported(format!("dropping the first database \"{name}\"")));
        }
        if self.shared().databases.iter().any(|made| made.oid() == oid && made.template) {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
        }
        Ok(())
    }

    async fn drop_database(&mut self, name: &str, deadline: Option<Instant>) -> Result<(), Failure> {
        let oid = self.made(name)?;
        self.check_droppable(oid, name)?;
        let dropped = self.check_nobody_in("database", name, oid, deadline).await?.catalog();
        let (base, own) = (self.catalog(), dropped.clone());
        let remove = |shared: &mut Shared, edit: &mut Edit<'_>| shared.remove(edit, &own).map(|()| (None, ()));
        self.change_shared(&base, deadline, remove).await?;
        let active = self.state.active().expect("a transaction is running");
        // OID 0 matches no sequence, so the counters are removed when the transaction commits.
        active.sequences.extend(dropped.places().map(|place| (Oid(0), place)));
        Ok(())
    }

    /// Executes `ALTER DATABASE ... SET` and `ALTER ROLE ... SET`.
    pub(crate) async fn change_defaults(
        &mut self,
        database: Option<&str>,
        role: Option<&str>,
        change: &DefaultsChange,
        deadline: Option<Instant>,
    ) -> Result<&'static str, Failure> {
        let tag = if role.is_some() { "ALTER ROLE" } else { "ALTER DATABASE" };
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        self.check_writable(tag)?;
        self.lock_catalog(deadline).await?;
        authorize_defaults(self, database, role, change)?;
        let database = database.map_or(Ok(Oid(0)), |name| self.made(name))?;
        let role = match role {
            Some("") | None => Oid(0),
            Some(role) => self.role(role)?,
        };
        let mut values = self.shared().defaults_of(database, role).to_vec();
        match change {
            DefaultsChange::ResetAll if self.who().identity.superuser => values.clear(),
            DefaultsChange::ResetAll => values.retain(|(name, _)| !may_store_default(name)),
            DefaultsChange::Set(name, None) => values.retain(|(own, _)| !own.eq_ignore_ascii_case(name)),
            DefaultsChange::Set(name, Some(words)) => {
                let value = crate::utility::joined(name, words)?;
                // Check that the value is valid as a session default.
                let value = self.settings.kept_as(name, Some(&value))?;
                self.settings.clone().set_default(name, &value)?;
                let name = crate::settings::definition(name).map_or(name.as_str(), |definition| definition.name);
                match values.iter_mut().find(|(own, _)| own == name) {
                    Some((_, old)) => *old = value,
                    None => values.push((name.to_owned(), value)),
                }
            }
        }
        let base = self.catalog();
        let new = Defaults { database: database.0, role: role.0, settings: values };
        let set = |shared: &mut Shared, edit: &mut Edit<'_>| {
            shared.set_defaults(edit.shard, edit.txn, new.clone()).map(|()| (None, ()))
        };
        self.change_shared(&base, deadline, set).await?;
        Ok(tag)
    }
}

/// Whether a new database has the `LC_CTYPE` `C`. A copy keeps its template's, because its indexes depend on it.
fn ctype_of_copy(wanted: Option<bool>, template: Option<bool>) -> Result<bool, SqlError> {
    use cairn_sql_catalog::shared::ctype_name;
    match (wanted, template) {
        (Some(wanted), Some(template)) if wanted != template => {
            let (new, old) = (ctype_name(wanted), ctype_name(template));
            let message =
                format!("new LC_CTYPE ({new}) is incompatible with the LC_CTYPE of the template database ({old})");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .hint("Use the same LC_CTYPE as in the template database, or use template0 as template."))
        }
        _ => Ok(wanted.or(template).unwrap_or(false)),
    }
}

/// Applies the options that the statement specifies.
fn apply(database: &mut cairn_sql_catalog::shared::Database, options: &DatabaseOptions) {
    database.template = options.template.unwrap_or(database.template);
    database.closed = options.closed.unwrap_or(database.closed);
    database.sessions_max = options.sessions_max.unwrap_or(database.sessions_max);
}
