//! CREATE, ALTER and DROP DATABASE, and the stored defaults of ALTER DATABASE, ALTER ROLE and ALTER SYSTEM.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::utility::{DatabaseCommand, DatabaseLocale, DatabaseOptions, DefaultsChange};
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_catalog::object_locks::ObjectLock;
use cairn_sql_catalog::shared::{Defaults, FIRST_DATABASE, SYSTEM_DEFAULTS, Shared, TemplateCopy};
use cairn_sql_catalog::{Catalog, CatalogError, Edit, Oid, large_objects};
use cairn_sql_exec::auth::parameters::may_store_default;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::cluster_sessions;
use cairn_sql_exec::core::database::{Database, SharedChange};
use cairn_sql_exec::core::{Core, EngineEntry};
use cairn_sql_exec::execute::statements::ResultOptions;
use cairn_sql_exec::failure::{Failure, catalog_error};
use cairn_sql_exec::functions::side_effects::EXIT_POLL_INTERVAL;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::settings::{assign, system, table};
use cairn_sql_exec::transaction::{control, locks};
use cairn_sql_exec::{lease, time_travel};
use cairn_sql_short::ddl::Task;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, LockMode};

use crate::authorize::{authorize_database, authorize_defaults, authorize_superuser};
use crate::database_locale::{ctype_of_copy, new_default_collation};
use crate::ddl::apply::{self, Interruption};
use crate::ddl::locking::lock_objects;
use crate::shared_locks;

/// How long a command waits for other sessions to leave a database, as in PostgreSQL's `CountOtherDBBackends`.
const SESSION_EXIT_TIMEOUT: Duration = Duration::from_secs(5);

fn no_database(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_CATALOG_NAME, format!("database \"{name}\" does not exist"))
}

/// Changes the shared catalog in this transaction. `change` edits the catalog `base`, and returns the catalog of
/// another database if it has created or changed one.
pub(crate) async fn change_shared_catalog<T>(
    backend: &mut Backend,
    base: &Catalog,
    deadline: Option<Instant>,
    change: impl Fn(&mut Shared, &mut Edit<'_>) -> Result<(Option<Catalog>, T), CatalogError>,
) -> Result<T, Failure> {
    loop {
        let mut shared = (*backend.shared_catalog()).clone();
        let core = backend.core.clone();
        let active = backend.state.active().expect("a transaction is running");
        let done = core.with_shard(|shard| change(&mut shared, &mut Edit::new(shard, &mut active.txn, base)));
        match done {
            Ok((catalog, result)) => {
                let mut catalogs = active.shared.take().map(|earlier| earlier.catalogs).unwrap_or_default();
                catalogs.extend(catalog.map(Arc::new));
                active.shared = Some(SharedChange { shared: Arc::new(shared), catalogs });
                active.shared_base = Some(core.committed_shared());
                return Ok(result);
            }
            Err(CatalogError::Queued(ticket)) => {
                locks::wait_for_lock(backend, ticket, deadline).await?;
                backend.restart_statement()?;
            }
            Err(error) => return Err(catalog_error(error).into()),
        }
    }
}

/// Executes CREATE, ALTER or DROP DATABASE and returns the command tag.
pub async fn run_database_command(
    backend: &mut Backend,
    command: &DatabaseCommand,
    result_options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<&'static str, Failure> {
    run_database_statement(backend, (command, ""), result_options, deadline, &mut ClientRef::new(client)).await
}

/// Like [`run_database_command`]. The statement's text has the locale of CREATE DATABASE.
#[doc(hidden)]
#[inline(never)]
pub fn run_database_statement<'a>(
    backend: &'a mut Backend,
    (command, text): (&'a DatabaseCommand, &'a str),
    result_options: ResultOptions<'a>,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<&'static str, Failure>> {
    Box::pin(async move {
        let tag = match command {
            DatabaseCommand::Create { .. } => "CREATE DATABASE",
            DatabaseCommand::Drop { .. } => "DROP DATABASE",
            _ => "ALTER DATABASE",
        };
        if tag != "ALTER DATABASE" {
            control::check_outside_block(backend, tag, result_options)?;
        }
        wait_until_database_unused(backend, command, deadline).await?;
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        backend.check_writable(tag)?;
        lock_objects(backend, deadline, &|backend| {
            shared_locks::of_database_command(command, &|name| resolve_database(backend, name).ok(), &|name| {
                backend.resolve_role(name).ok()
            })
        })
        .await?;
        authorize_database(backend, command)?;
        match command {
            DatabaseCommand::Create { name, template, owner, options } => {
                let owner = owner.as_ref().map(|owner| backend.resolve_role(owner)).transpose()?;
                let locale = DatabaseLocale::of_statement(text);
                let new = NewDatabase { name, template: template.as_deref(), owner, options, locale };
                create_database(backend, new, deadline, client).await?;
            }
            DatabaseCommand::Drop { name, if_exists, .. } => {
                if find_database_oid(&backend.shared_catalog(), name).is_none()
                    && !backend.core.is_first_database(&backend.shared_catalog(), name)
                    && *if_exists
                {
                    let notice = format!("database \"{name}\" does not exist, skipping");
                    let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, notice);
                    client.notice(Severity::Notice, &notice);
                } else {
                    let oid = resolve_database(backend, name)?;
                    drop_database(backend, name, deadline).await?;
                    backend.remote.schedule_remote_database_drop(backend, oid, ClientRef::new(client)).await?;
                }
            }
            DatabaseCommand::Rename { name, to } => {
                let oid = resolve_database(backend, name)?;
                check_new_database_name(&backend.core, &backend.shared_catalog(), to)?;
                if oid == backend.database.oid {
                    return Err(SqlError::unsupported_message("current database cannot be renamed").into());
                }
                check_no_other_sessions(backend, "database", name, oid, deadline).await?;
                let remote_name = backend.core.remote_database_name(oid);
                let rename = |database: &mut cairn_sql_catalog::shared::Database| {
                    (database.name, database.known_as) = (to.clone(), Some(remote_name.clone()));
                };
                alter_database(backend, oid, deadline, rename).await?;
            }
            DatabaseCommand::Owner { name, owner } => {
                if find_database_oid(&backend.shared_catalog(), name).is_none()
                    && !backend.core.is_first_database(&backend.shared_catalog(), name)
                    && *name != backend.activity.database_name
                {
                    return Err(no_database(name).into());
                }
                let owner = backend.resolve_role(owner)?;
                let oid = resolve_database(backend, name)?;
                alter_database(backend, oid, deadline, |database| database.owner = Some(owner.0)).await?;
            }
            DatabaseCommand::Alter { name, options } => {
                let oid = resolve_database(backend, name)?;
                if options.closed == Some(true) && oid == backend.database.oid {
                    let message = "cannot disallow connections for current database";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).into());
                }
                alter_database(backend, oid, deadline, |database| apply_database_options(database, options)).await?;
            }
        }
        Ok(tag)
    })
}

/// Waits, before taking any lock, until no other session uses the database that the command needs exclusively.
async fn wait_until_database_unused(
    backend: &mut Backend,
    command: &DatabaseCommand,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (kind, name) = match command {
        DatabaseCommand::Drop { name, .. } | DatabaseCommand::Rename { name, .. } => ("database", name),
        DatabaseCommand::Create { template: Some(template), .. } => ("source database", template),
        _ => return Ok(()),
    };
    let Some(oid) = find_database_oid(&backend.shared_catalog(), name).filter(|oid| *oid != backend.database.oid)
    else {
        return Ok(());
    };
    if backend.transaction_modes().access == Access::ReadOnly {
        return Ok(());
    }
    if let DatabaseCommand::Drop { .. } = command {
        check_database_droppable(&backend.shared_catalog(), backend.database.oid, oid, name)?;
    }
    // A prepared transaction makes the command fail, so no session is terminated then.
    let has_prepared = backend.core.prepared.table().values().any(|prepared| prepared.database == oid.0);
    if matches!(command, DatabaseCommand::Drop { force: true, .. }) && !has_prepared {
        backend.interruptible(deadline, cluster_sessions::refresh(&backend.core)).await?;
        crate::authorize::authorize_termination(backend, oid)?;
        let found = backend.core.databases.borrow().get(&oid).cloned();
        let others = found.map(|database| backend.core.sessions.in_database(&database, backend.process));
        for process in others.unwrap_or_default() {
            backend.core.backends.signal(process, true);
        }
    }
    check_no_other_sessions(backend, kind, name, oid, deadline).await.map(drop)
}

async fn alter_database(
    backend: &mut Backend,
    oid: Oid,
    deadline: Option<Instant>,
    change: impl Fn(&mut cairn_sql_catalog::shared::Database),
) -> Result<(), Failure> {
    let base = backend.catalog();
    let alter = |shared: &mut Shared, edit: &mut Edit<'_>| {
        shared.alter(edit.shard, edit.txn, oid, &change).map(|()| (None, ()))
    };
    change_shared_catalog(backend, &base, deadline, alter).await
}

fn find_database_oid(shared: &Shared, name: &str) -> Option<Oid> {
    shared.database(name).map(cairn_sql_catalog::shared::Database::oid)
}

/// Returns the OID of the named database.
pub(crate) fn resolve_database(backend: &Backend, name: &str) -> Result<Oid, SqlError> {
    match find_database_oid(&backend.shared_catalog(), name) {
        Some(oid) => Ok(oid),
        None if backend.database.oid == FIRST_DATABASE && *name == backend.activity.database_name => Ok(FIRST_DATABASE),
        None if backend.core.is_first_database(&backend.shared_catalog(), name) => Ok(FIRST_DATABASE),
        None => Err(no_database(name)),
    }
}

fn check_new_database_name(core: &Core, shared: &Shared, name: &str) -> Result<(), SqlError> {
    // The name `postgres` is free once the first database has been renamed.
    let free = name == "postgres" && shared.name_of_first().is_some();
    match find_database_oid(shared, name).is_some() || core.is_first_database(shared, name) && !free {
        false => Ok(()),
        true => Err(SqlError::new(SqlState::of(b"42P04"), format!("database \"{name}\" already exists"))),
    }
}

/// The clauses of CREATE DATABASE.
struct NewDatabase<'a> {
    name: &'a str,
    template: Option<&'a str>,
    owner: Option<Oid>,
    options: &'a DatabaseOptions,
    locale: DatabaseLocale,
}

async fn create_database(
    backend: &mut Backend,
    NewDatabase { name, template, owner, options, locale }: NewDatabase<'_>,
    deadline: Option<Instant>,
    client: &mut ClientRef<'_>,
) -> Result<(), Failure> {
    check_new_database_name(&backend.core, &backend.shared_catalog(), name)?;
    let source = match template {
        None | Some("template0" | "template1") => None,
        Some(template) => Some(open_template(backend, template, deadline).await?),
    };
    let mut new = cairn_sql_catalog::shared::Database::named(name);
    apply_database_options(&mut new, options);
    new.ascii_ctype =
        ctype_of_copy(options.ascii_ctype, source.as_ref().map(|source| source.catalog_spaces.ascii_ctype))?;
    let template = source.as_ref().map(|source| source.catalog());
    let collation = new_default_collation(&locale, template.as_deref(), client)?;
    if collation.is_some() {
        lease::admit_linguistic_order(&backend.core)?;
    }
    new.known_as = Some(backend.core.new_remote_database_name());
    let owner = owner.unwrap_or(backend.session_identity().identity.role);
    new.owner = Some(owner.0).filter(|_| owner != OWNER);
    let (base, objects) = (backend.catalog(), source.map(|source| source.catalog_spaces.objects));
    let EngineEntry { name: engine, code } = backend.core.config.large_objects.clone();
    let create = |shared: &mut Shared, edit: &mut Edit<'_>| {
        let (catalog, copied) = shared.create(edit, &new, objects)?;
        let mut catalog = large_objects::provide(edit.shard, edit.txn, catalog, &engine, code)?;
        if let Some(collation) = &collation {
            let mut edit = Edit::new(edit.shard, edit.txn, &catalog);
            edit.put_collation(collation.clone())?;
            catalog = edit.into_catalog();
        }
        Ok((Some(catalog), copied))
    };
    loop {
        let copied = change_shared_catalog(backend, &base, deadline, create).await?;
        match copy_template_rows(backend, copied, deadline).await {
            Ok(()) => return Ok(()),
            Err(Interruption::Failed(failure)) => return Err(failure),
            Err(Interruption::Retry(stop)) => {
                backend.state.active().expect("a transaction is running").shared = None;
                backend.wait_and_restart(stop, deadline).await?;
            }
        }
    }
}

/// Returns the template database, after checking that no other session uses it.
async fn open_template(backend: &mut Backend, name: &str, deadline: Option<Instant>) -> Result<Rc<Database>, Failure> {
    let oid = match find_database_oid(&backend.shared_catalog(), name) {
        Some(oid) => oid,
        None if backend.core.is_first_database(&backend.shared_catalog(), name)
            || *name == backend.activity.database_name =>
        {
            FIRST_DATABASE
        }
        None => {
            let message = format!("template database \"{name}\" does not exist");
            return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message).into());
        }
    };
    let database = check_no_other_sessions(backend, "source database", name, oid, deadline).await?;
    lock_objects(backend, deadline, &|_| vec![(ObjectLock::template(oid), LockMode::Share)]).await?;
    if database.catalog().tables().any(|table| !table.clusters.is_empty() || !table.copies.is_empty()) {
        return Err(SqlError::unsupported("copying a template database that has rows on other replica sets").into());
    }
    // Take a new snapshot, so that the copy includes the commits of sessions that have just left.
    backend.restart_statement()?;
    Ok(database)
}

/// Copies the template's rows and sequence positions into a new database.
async fn copy_template_rows(
    backend: &mut Backend,
    copied: TemplateCopy,
    deadline: Option<Instant>,
) -> Result<(), Interruption> {
    for (from, to) in copied.spaces {
        apply::run_ddl_task(backend, &Task::CopySpace { from, to }, deadline).await?;
    }
    let mut sequences = backend.core.sequences.borrow_mut();
    copied.places.into_iter().for_each(|(from, to)| sequences.copy(from, to));
    drop(sequences);
    Ok(control::flush_sequences(backend)?)
}

/// Fails with 55006 if other sessions remain in the database. `kind` names the database in the message.
async fn check_no_other_sessions(
    backend: &mut Backend,
    kind: &str,
    name: &str,
    oid: Oid,
    deadline: Option<Instant>,
) -> Result<Rc<Database>, Failure> {
    let found = backend.core.databases.borrow().get(&oid).cloned();
    let Some(database) = found else { return Err(no_database(name).into()) };
    let limit = backend.core.instant() + SESSION_EXIT_TIMEOUT;
    loop {
        backend.interruptible(deadline, cluster_sessions::refresh(&backend.core)).await?;
        let others = backend.core.sessions.in_database(&database, backend.process);
        let left = backend.core.prepared.table().values().filter(|left| left.database == oid.0).count();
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
        if backend.core.instant() >= limit {
            let detail = match others.len() {
                1 => "There is 1 other session using the database.".to_owned(),
                count => format!("There are {count} other sessions using the database."),
            };
            let message = format!("{kind} \"{name}\" is being accessed by other users");
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).detail(detail).into());
        }
        backend.interruptible(deadline, backend.core.sleep(EXIT_POLL_INTERVAL)).await?;
    }
}

fn check_database_droppable(shared: &Shared, current: Oid, oid: Oid, name: &str) -> Result<(), SqlError> {
    if oid == current {
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, "cannot drop the currently open database"));
    }
    if oid == FIRST_DATABASE {
        return Err(SqlError::unsupported(format!("dropping the first database \"{name}\"")));
    }
    if shared.databases.iter().any(|entry| entry.oid() == oid && entry.template) {
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot drop a template database"));
    }
    Ok(())
}

async fn drop_database(backend: &mut Backend, name: &str, deadline: Option<Instant>) -> Result<(), Failure> {
    let oid = resolve_database(backend, name)?;
    check_database_droppable(&backend.shared_catalog(), backend.database.oid, oid, name)?;
    let database = check_no_other_sessions(backend, "database", name, oid, deadline).await?;
    lock_objects(backend, deadline, &|_| vec![(ObjectLock::database(oid), LockMode::Update)]).await?;
    let dropped = database.catalog();
    let (base, catalog) = (backend.catalog(), dropped.clone());
    let remove = |shared: &mut Shared, edit: &mut Edit<'_>| shared.remove(edit, &catalog).map(|()| (None, ()));
    change_shared_catalog(backend, &base, deadline, remove).await?;
    let active = backend.state.active().expect("a transaction is running");
    // OID 0 matches no sequence, so the counters are removed when the transaction commits.
    active.sequences.extend(dropped.places().map(|place| (Oid(0), place)));
    Ok(())
}

/// Executes `ALTER DATABASE ... SET` and `ALTER ROLE ... SET`.
pub async fn alter_stored_defaults(
    backend: &mut Backend,
    database: Option<&str>,
    role: Option<&str>,
    change: &DefaultsChange,
    deadline: Option<Instant>,
) -> Result<&'static str, Failure> {
    alter_stored_defaults_future(backend, database, role, change, deadline).await
}

#[inline(never)]
fn alter_stored_defaults_future<'a>(
    backend: &'a mut Backend,
    database: Option<&'a str>,
    role: Option<&'a str>,
    change: &'a DefaultsChange,
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<&'static str, Failure>> {
    Box::pin(async move {
        let tag = if role.is_some() { "ALTER ROLE" } else { "ALTER DATABASE" };
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        backend.check_writable(tag)?;
        lock_objects(backend, deadline, &|backend| {
            let database = database.and_then(|name| resolve_database(backend, name).ok());
            let role = role.and_then(|name| backend.resolve_role(name).ok());
            shared_locks::of_defaults(database.unwrap_or(Oid(0)), role.unwrap_or(Oid(0)))
        })
        .await?;
        authorize_defaults(backend, database, role, change)?;
        let database = database.map_or(Ok(Oid(0)), |name| resolve_database(backend, name))?;
        let role = match role {
            Some("") | None => Oid(0),
            Some(role) => backend.resolve_role(role)?,
        };
        let mut values = backend.shared_catalog().defaults_of(database, role).to_vec();
        match change {
            DefaultsChange::ResetAll if backend.session_identity().identity.superuser => values.clear(),
            DefaultsChange::ResetAll => values.retain(|(name, _)| !may_store_default(name)),
            DefaultsChange::Set(name, None) => values.retain(|(stored, _)| !stored.eq_ignore_ascii_case(name)),
            DefaultsChange::Set(name, Some(words)) => {
                let value = assign::join_set_values(name, words)?;
                // Check that the value is valid as a session default.
                let value = backend.settings.canonical_value(name, Some(&value))?;
                backend.settings.clone().set_default(name, &value)?;
                let name = table::definition(name).map_or(name.as_str(), |definition| definition.name);
                put_default(&mut values, name, value);
            }
        }
        store_defaults(backend, Defaults { database: database.0, role: role.0, settings: values }, deadline).await?;
        Ok(tag)
    })
}

/// Returns the notice for a default of a role or a database that has no effect.
#[doc(hidden)]
pub fn no_effect_notice(backend: &Backend, change: &DefaultsChange) -> Option<SqlError> {
    let DefaultsChange::Set(name, Some(words)) = change else { return None };
    backend.core.settings.clone().notice_for_stored(name, &assign::join_set_values(name, words).ok()?)
}

/// Executes ALTER SYSTEM. As in PostgreSQL, it also runs if transactions are read-only by default.
pub async fn alter_system(
    backend: &mut Backend,
    change: &DefaultsChange,
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<&'static str, Failure> {
    alter_system_future(backend, change, options, deadline, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn alter_system_future<'a>(
    backend: &'a mut Backend,
    change: &'a DefaultsChange,
    options: ResultOptions<'a>,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<&'static str, Failure>> {
    Box::pin(async move {
        const TAG: &str = "ALTER SYSTEM";
        check_maintenance_command(backend, TAG, options)?;
        backend.ensure_transaction(Some(Access::ReadWrite))?;
        backend.begin_statement()?;
        lock_objects(backend, deadline, &|_| shared_locks::of_defaults(Oid(0), SYSTEM_DEFAULTS)).await?;
        authorize_superuser(backend, TAG)?;
        let mut settings = backend.shared_catalog().system_settings().to_vec();
        match change {
            DefaultsChange::ResetAll => settings.clear(),
            DefaultsChange::Set(name, None) => {
                let name = system::find_system_parameter(name)?.name;
                settings.retain(|(stored, _)| stored != name);
            }
            DefaultsChange::Set(name, Some(words)) => {
                let name = system::find_system_parameter(name)?.name;
                let value = assign::join_set_values(name, words)?;
                let (value, notice) = system::check_system_value(backend, name, &value)?;
                if let Some(notice) = notice {
                    client.notice(Severity::Notice, &notice);
                }
                put_default(&mut settings, name, value);
            }
        }
        let history = time_travel::settings::changes(backend, &settings)?;
        store_defaults(backend, Defaults { database: 0, role: SYSTEM_DEFAULTS.0, settings }, deadline).await?;
        time_travel::settings::commit_changes(backend, &history, client).await?;
        Ok(TAG)
    })
}

/// Checks that a command on the whole server runs on the leader and outside a transaction block.
pub fn check_maintenance_command(backend: &Backend, command: &str, options: ResultOptions<'_>) -> Result<(), SqlError> {
    control::check_outside_block(backend, command, options)?;
    if !backend.core.site().can_write() {
        let message = format!("cannot execute {command} during recovery");
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    Ok(())
}

fn put_default(values: &mut Vec<(String, String)>, name: &str, value: String) {
    match values.iter_mut().find(|(stored, _)| stored == name) {
        Some((_, old)) => *old = value,
        None => values.push((name.to_owned(), value)),
    }
}

async fn store_defaults(backend: &mut Backend, new: Defaults, deadline: Option<Instant>) -> Result<(), Failure> {
    let base = backend.catalog();
    let set = |shared: &mut Shared, edit: &mut Edit<'_>| {
        shared.set_defaults(edit.shard, edit.txn, new.clone()).map(|()| (None, ()))
    };
    change_shared_catalog(backend, &base, deadline, set).await
}

/// Applies the options that the statement specifies.
fn apply_database_options(database: &mut cairn_sql_catalog::shared::Database, options: &DatabaseOptions) {
    database.template = options.template.unwrap_or(database.template);
    database.closed = options.closed.unwrap_or(database.closed);
    database.sessions_max = options.sessions_max.unwrap_or(database.sessions_max);
}
