//! Functions, procedures and triggers, which run in their caller's transaction.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_plugin::messages::{Event, Reply, Request, Rpc};
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::routine::{Language, Routine};
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plugins::PluginHost;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::plugin::PluginCommand;
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::data::{self, KeyStatements};
use crate::error::{Result, about, error};
use crate::runner::{Caller, Loaded, timed_out};
use crate::values::{check_count, to_datum, to_result, to_values};
use crate::version::{Deployment, VersionId};
use crate::{Coordinator, dispatch, lifecycle, status, store};

/// The maximum nesting of handlers through SQL and RPC. Each level holds an instance.
const DEPTH_MAX: u32 = 16;
/// The body of `cairn_plugin.read_status`.
const STATUS: &str = "cairn.status";

/// A session's state for plugins.
#[derive(Default)]
pub(crate) struct SessionState {
    pub(crate) statements: KeyStatements,
    pub(crate) depth: Cell<u32>,
    /// The version whose service the session works for.
    pub(crate) own_version: Option<VersionId>,
    /// A transaction's ID, and the versions that it has called.
    pinned: RefCell<(Option<u64>, Vec<Loaded>)>,
}

impl SessionState {
    pub(crate) fn of(backend: &mut Backend) -> Rc<Self> {
        let state = backend.plugin_state.get_or_insert_with(|| Rc::<Self>::default());
        state.clone().downcast().expect("only this crate sets the state")
    }

    pub(crate) fn for_service(version: VersionId, depth: u32) -> Self {
        Self { own_version: Some(version), depth: Cell::new(depth), ..Self::default() }
    }
}

pub(crate) fn check_depth(id: &VersionId, depth: u32) -> Result<()> {
    if depth < DEPTH_MAX {
        return Ok(());
    }
    let hint = "Check its functions, triggers and RPC methods for infinite recursion.";
    Err(error(b"54001", format!("calls of {id} are nested more than {DEPTH_MAX} deep")).hint(hint))
}

fn split_body(routine: &Routine) -> Result<(&str, &str)> {
    let parts = routine.body.trim().split_once('.');
    parts.ok_or_else(|| error(b"42P13", "the body of a routine in language plugin must be 'PLUGIN.HANDLER'"))
}

fn subject(routine: &Routine) -> impl std::fmt::Display {
    std::fmt::from_fn(|formatter| write!(formatter, "{} \"{}\"", routine.kind.name(), routine.name))
}

impl PluginHost for Coordinator {
    fn validate<'a>(&'a self, backend: &'a Backend, routine: &'a Routine) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if routine.language == Language::Wasm {
                let compiled = self.agent.runner.programs.compile_function(routine)?.await;
                return compiled.map(drop).map_err(|error| about(&subject(routine), error));
            }
            let (who, (plugin, _)) = (backend.session_identity(), split_body(routine)?);
            if routine.result == TypeId::RECORD.0 && routine.outputs().is_empty() {
                return Err(SqlError::unsupported("RETURNS record without output parameters in language plugin"));
            }
            if who.identity.superuser || who.name.strip_prefix("plugin_") == Some(plugin) {
                Ok(())
            } else {
                Err(foreign_routine(plugin))
            }
        })
    }

    fn call<'a>(
        self: Rc<Self>,
        backend: &'a mut Backend,
        routine: &'a Arc<Routine>,
        args: &'a [Datum],
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Datum>> {
        Box::pin(async move {
            let event = Event::Call(to_values(backend, routine.inputs().map(|own| TypeId(own.ty)), args)?);
            if routine.language == Language::Wasm {
                if args.iter().any(Datum::is_null) {
                    return Ok(Datum::Null);
                }
                let runner = &self.agent.runner;
                let program = backend.interruptible(deadline, runner.programs.of_function(routine)).await??;
                let reply = runner
                    .run_function(&program, &subject(routine), event, &mut Isolated { backend, deadline })
                    .await?;
                return to_result(backend, routine, reply);
            } else if routine.body == STATUS {
                return to_result(backend, routine, Box::pin(status::read(&self, backend, deadline)).await?);
            } else if routine.result == TypeId::TRIGGER.0 {
                return Err(SqlError::unsupported_message("trigger functions can only be called as triggers"));
            }
            // CALL has no snapshot for a procedure's statements to share, and a trigger's driver has done this.
            let (implicit, is_function) = (control::enter_implicit_block(backend), !routine.is_procedure());
            if is_function {
                backend.enter_function();
            }
            let result = Box::pin(call_handler(&self, backend, routine, event, deadline)).await;
            if is_function {
                backend.leave_function();
            }
            control::leave_implicit_block(backend, implicit);
            let (plugin, reply) = result?;
            to_result(backend, routine, reply).map_err(|error| bad_result(&plugin, error))
        })
    }

    fn fire<'a>(
        self: Rc<Self>,
        backend: &'a mut Backend,
        routine: &'a Routine,
        trigger: &'a Trigger,
        event: &'a TriggerEvent,
        deadline: Option<Instant>,
    ) -> BoxFuture<'a, Result<Option<Vec<Datum>>>> {
        Box::pin(async move {
            let columns = || event.table.live_columns().map(|(_, column)| column);
            let convert = |row: &Vec<Datum>| to_values(backend, columns().map(|column| column.ty.id), row);
            let new = event.new.as_ref().map(convert).transpose()?;
            let message = cairn_plugin::Trigger {
                table: data::qualified_name(backend, &event.table),
                operation: event.event.word().to_owned(),
                is_before: event.before,
                args: trigger.args.clone(),
                columns: columns().map(|column| column.name.to_string()).collect(),
                old: event.old.as_ref().map(convert).transpose()?,
                new: new.clone(),
            };
            let (plugin, reply) = call_handler(&self, backend, routine, Event::Trigger(message), deadline).await?;
            let Reply::Rows(mut rows) = reply else {
                return Err(bad_result(&plugin, error(b"39P01", "a trigger handler must return rows")));
            };
            let Some(row) = rows.pop().filter(|_| event.before && event.row) else { return Ok(None) };
            let Some((sent, stored)) = new.zip(event.new.as_ref()) else { return Ok(Some(Vec::new())) };
            // An unchanged value keeps its exact form, whatever the session's output settings are.
            let row = check_count(sent.len(), row.len()).and_then(|()| {
                let fields =
                    row.into_iter().zip(columns()).enumerate().map(|(at, (value, column))| match value == sent[at] {
                        true => Ok(stored[at].clone()),
                        false => to_datum(backend, column.declared(), value),
                    });
                fields.collect()
            });
            row.map(Some).map_err(|error| bad_result(&plugin, error))
        })
    }

    fn execute<'a>(
        self: Rc<Self>,
        backend: &'a Backend,
        command: Arc<PluginCommand>,
    ) -> BoxFuture<'a, Result<Vec<SqlError>>> {
        Box::pin(async move { lifecycle::execute(&self, backend, &command).await })
    }

    fn maintain(self: Rc<Self>, core: &Rc<Core>) {
        self.tick(core);
    }
}

fn bad_result(plugin: &Loaded, error: SqlError) -> SqlError {
    about(&plugin.deployment.id, error).hint("Correct the handler's result or the routine's declaration.")
}

/// Otherwise any user could declare a handler again and so avoid REVOKE EXECUTE.
fn foreign_routine(plugin: &str) -> SqlError {
    error(b"42501", format!("only a superuser or role \"plugin_{plugin}\" can own a routine of plugin \"{plugin}\""))
}

async fn call_handler(
    coordinator: &Rc<Coordinator>,
    backend: &mut Backend,
    routine: &Routine,
    event: Event,
    deadline: Option<Instant>,
) -> Result<(Loaded, Reply)> {
    let ((name, handler), state) = (split_body(routine)?, SessionState::of(backend));
    let plugin = pinned_version(coordinator, backend, &state, name, deadline).await?;
    let (id, depth) = (&plugin.deployment.id, state.depth.get());
    check_depth(id, depth)?;
    let (role, owner) = (store::role_of(&backend.core, id)?, backend.catalog().owner(class::FUNCTION, routine.oid()));
    if owner != role && !backend.shared_catalog().is_superuser(owner) {
        return Err(foreign_routine(name));
    }
    let invoker = backend.session_identity().identity;
    let _switch = RoleSwitch::restricted(backend, if invoker.superuser { role } else { invoker.role });
    state.depth.set(depth + 1);
    let mut caller = Session {
        coordinator,
        backend,
        state: &state,
        deployment: &plugin.deployment,
        began: Instant::now(),
        may_write: routine.volatility == 'v',
        deadline,
    };
    let reply = coordinator.agent.runner.run(&plugin, handler, event, &mut caller).await;
    state.depth.set(depth);
    Ok((plugin, reply?))
}

/// Returns the version that the transaction has used so far, or else the enabled one.
async fn pinned_version(
    coordinator: &Coordinator,
    backend: &Backend,
    state: &SessionState,
    name: &str,
    deadline: Option<Instant>,
) -> Result<Loaded> {
    let transaction = backend.state.active_ref().map(|active| active.txn.id().0);
    if state.pinned.borrow().0 != transaction {
        state.pinned.replace((transaction, Vec::new()));
    }
    if let Some(pinned) = state.pinned.borrow().1.iter().find(|pinned| pinned.deployment.id.name == name) {
        return Ok(pinned.clone());
    }
    let versions = coordinator.versions.get(&backend.core, backend.database.oid).await?;
    let version = match state.own_version.as_ref().filter(|own| own.name == name) {
        Some(own) => {
            // An instance that was unreachable during an upgrade may still run the old version.
            let dropped = || error(b"57P03", format!("{own} has been dropped")).hint("Repeat the request.");
            Some(versions.iter().find(|version| version.id == *own).ok_or_else(dropped)?)
        }
        None => versions.iter().find(|version| version.id.name == name && version.is_enabled),
    };
    let Some(version) = version else {
        let known = versions.iter().rfind(|version| version.id.name == name).map_or("VERSION", |own| &own.id.version);
        return Err(error(b"55000", format!("plugin \"{name}\" is not enabled"))
            .hint(format!("Run ALTER PLUGIN {name} {known} ENABLE.")));
    };
    let loaded = backend.interruptible(deadline, coordinator.load(&backend.core, version)).await??;
    state.pinned.borrow_mut().1.push(loaded.clone());
    Ok(loaded)
}

/// The caller of a plugin's routine.
struct Session<'a> {
    coordinator: &'a Rc<Coordinator>,
    backend: &'a mut Backend,
    state: &'a SessionState,
    deployment: &'a Deployment,
    began: Instant,
    may_write: bool,
    deadline: Option<Instant>,
}

impl Caller for Session<'_> {
    async fn access_data(&mut self, request: Request) -> Result<Reply> {
        let (cancel, limit) = (self.backend.cancel.clone(), self.began + self.deployment.timeout);
        let mut statement = pin!(data::serve(self.backend, &self.state.statements, request, self.may_write));
        tokio::select! {
            biased;
            reply = &mut statement => return reply,
            () = async { tokio::time::sleep_until(limit.into()).await } => cancel.raise(),
        }
        // A statement must unwind by itself, to restore its caller's state.
        let cancelled = statement.await;
        cancel.clear();
        Err(cancelled.err().filter(|error| error.fields().fatal).unwrap_or_else(|| timed_out(self.deployment)))
    }

    fn call_remote(&self, rpc: Rpc) -> BoxFuture<'static, Result<Reply>> {
        let (coordinator, core, id, depth) =
            (self.coordinator.clone(), self.backend.core.clone(), self.deployment.id.clone(), self.state.depth.get());
        let allowed = self.backend.check_writable("a remote procedure call");
        Box::pin(async move {
            allowed?;
            dispatch::rpc(&coordinator, &core, id, rpc, depth).await
        })
    }

    async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        Isolated { backend: self.backend, deadline: self.deadline }.wait(work).await
    }
}

/// The caller of code that has no access to the database.
pub(crate) struct Isolated<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) deadline: Option<Instant>,
}

impl Caller for Isolated<'_> {
    async fn access_data(&mut self, _: Request) -> Result<Reply> {
        Err(SqlError::unsupported("a statement in a configuration check"))
    }

    fn call_remote(&self, _: Rpc) -> BoxFuture<'static, Result<Reply>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("RPC in a configuration check"))))
    }

    async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        // A short wait would end before the timer fires.
        if self.deadline.is_some_and(|deadline| deadline <= self.backend.core.instant()) {
            self.backend.yield_and_check(self.deadline).await?;
        }
        self.backend.interruptible(self.deadline, work).await
    }
}
