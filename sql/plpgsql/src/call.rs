//! Calls of user-defined routines in any language: lookup, STRICT, the depth limit, SECURITY DEFINER and SET clauses,
//! and the CALL statement.
//!
//! A call restores the current user and the parameters of its SET clauses on every exit, including an error or a
//! cancellation.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::{Body, Expr, OutputColumn, Query, Statement};
use cairn_sql_binder::utility::Utility;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::routine::{Language, Routine};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::statements::{self, Completed, ResultOptions};
use cairn_sql_exec::execute::{sinks, stages};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::functions::side_effects;
use cairn_sql_exec::functions::transition_tables::TransitionTables;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate;
use cairn_sql_exec::settings::{SettingsMark, assign};
use cairn_sql_parser::stack::StackGuard;
use cairn_sql_types::functions::procedure::decode_types;
use cairn_sql_types::functions::query_rows;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId};
use rustc_hash::FxHashMap;

use crate::aggregate::run_aggregate;
use crate::cache::RoutineCacheExt;
use crate::frame::{Frame, defer_frame_messages};
use crate::interpreter::run_plpgsql;
use crate::spi;
use crate::sql::{Nested, run_nested};
use crate::sql_body::{SqlBody, run_sql_body};

/// The maximum nesting depth of calls, if the stack does not run out first. A task that yields is resumed through all
/// of its callers, so the cost of a recursion is quadratic in its depth.
const DEPTH_MAX: usize = 2000;

/// A routine as declared, and with its polymorphic types and input collation resolved.
type Instance = (Arc<Routine>, Arc<Routine>);

/// A session's state for calls.
#[derive(Default)]
pub(crate) struct CallState {
    depth: usize,
    /// The instance of each routine for each list of input types and input collation.
    instances: FxHashMap<(u32, Vec<TypeId>, Option<u32>), Instance>,
    /// The parsed bodies of SQL routines, by OID.
    pub(crate) sql_bodies: FxHashMap<u32, Rc<SqlBody>>,
}

/// Executes a `procedure::CALL` node. The routine's own arguments follow its OID. After them come their types if it is
/// polymorphic, and their collation if that differs from the default.
pub async fn call_procedure(
    backend: &mut Backend,
    args: &[Datum],
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    let [Datum::Oid(oid), args @ ..] = args else {
        return Err(SqlError::internal("function call has no function OID").into());
    };
    if *oid == query_rows::ROUTINE {
        let [Datum::Text(text), ..] = args else { return Ok(Datum::Null) };
        StackGuard::new().check()?;
        let (_deadline, _switch) = (backend.share_deadline(deadline), RoleSwitch::for_routine(backend));
        let prepared = Box::pin(spi::prepare(backend, text)).await?;
        let Some(query) = prepared.query() else {
            return Err(SqlError::unsupported_message("the argument of the function must be a query").into());
        };
        let output = Box::pin(spi::execute(backend, &prepared, &[], usize::MAX)).await?;
        let types: Arc<[TypeId]> =
            output.types.map_or_else(|| query.columns.iter().map(|column| column.ty.id).collect(), Arc::from);
        let rows = output.rows.into_iter().map(|row| Datum::record(types.clone(), row)).collect();
        return Ok(Datum::Array(Arc::new(Array::from_elements(TypeId::RECORD, rows))));
    }
    let declared = find_routine(&backend.catalog(), *oid)?;
    // The arguments of an event trigger function are TG_EVENT and TG_TAG.
    if declared.result == TypeId::EVENT_TRIGGER.0 {
        return Box::pin(call_routine(backend, &declared, args, false, deadline)).await;
    }
    let count = if declared.aggregate().is_some() { 1 } else { declared.inputs().count() };
    let (args, rest) = args.split_at(count.min(args.len()));
    let types = rest.first().map(decode_types).unwrap_or_default();
    let collation = if let Some(Datum::Oid(oid)) = rest.last() { Some(*oid) } else { None };
    let routine = instantiate(backend.routine_cache.calls(), declared, types, collation)?;
    match args {
        [inputs] if routine.aggregate().is_some() => Box::pin(run_aggregate(backend, &routine, inputs, deadline)).await,
        _ => call_routine(backend, &routine, args, false, deadline).await,
    }
}

pub(crate) fn find_routine(catalog: &Catalog, oid: u32) -> Result<Arc<Routine>, SqlError> {
    let found = catalog.routine(Oid(oid)).cloned();
    found.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist")))
}

/// Resolves a routine's polymorphic types and input collation. Equal calls share the result, and so its compiled body.
pub(crate) fn instantiate(
    calls: &mut CallState,
    declared: Arc<Routine>,
    types: Vec<TypeId>,
    input_collation: Option<u32>,
) -> Result<Arc<Routine>, SqlError> {
    if !declared.is_polymorphic() && input_collation.is_none() {
        return Ok(declared);
    }
    let (instances, key) = (&mut calls.instances, (declared.oid, types, input_collation));
    if let Some((_, resolved)) = instances.get(&key).filter(|(known, _)| Arc::ptr_eq(known, &declared)) {
        return Ok(resolved.clone());
    }
    let typed = if declared.is_polymorphic() { declared.with_input_types(&key.1)? } else { Routine::clone(&declared) };
    let resolved = Arc::new(Routine { input_collation, ..typed });
    instances.insert(key, (declared, resolved.clone()));
    Ok(resolved)
}

/// Calls a function or procedure whose polymorphic types are resolved. `may_commit` allows a procedure to end the
/// transaction, unless it is SECURITY DEFINER or has a SET clause.
pub(crate) async fn call_routine(
    backend: &mut Backend,
    routine: &Arc<Routine>,
    args: &[Datum],
    may_commit: bool,
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    let _deadline = backend.share_deadline(deadline);
    if routine.strict && args.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let may_commit = may_commit && !routine.definer && routine.config.is_empty();
    let call = enter_routine(backend, routine, deadline).await?;
    let result = match routine.language {
        Language::Sql => Box::pin(run_sql_body(backend, routine, args)).await,
        Language::Plpgsql => Box::pin(run_plpgsql(backend, routine, args, may_commit, deadline)).await,
        Language::Wasm | Language::Plugin => {
            cairn_sql_exec::transaction::replay::forbid(backend);
            let local = backend.core.services.plugins();
            match local.map_or_else(|| backend.require_catalog_shard().and_then(|()| backend.core.plugins()), Ok) {
                Ok(plugins) => plugins.call(backend, routine, args, deadline).await.map_err(Failure::from),
                Err(error) => Err(error.into()),
            }
        }
    };
    call.leave(backend, routine);
    result
}

/// The caller's state that a running routine has replaced.
#[must_use = "leave the routine with it"]
pub(crate) struct RoutineCall {
    _definer: Option<RoleSwitch>,
    settings: SettingsMark,
    transition_tables: Option<Box<TransitionTables>>,
}

/// Checks the depth limit, applies SECURITY DEFINER and the SET clauses, and hides the caller's transition tables.
pub(crate) async fn enter_routine(
    backend: &mut Backend,
    routine: &Routine,
    deadline: Option<Instant>,
) -> Result<RoutineCall, Failure> {
    if backend.routine_cache.calls().depth >= DEPTH_MAX || StackGuard::new().check().is_err() {
        let hint = "Check the functions for infinite recursion.";
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded").hint(hint).into());
    }
    // Apply the caller's pending side effects first, so that an EXCEPTION block in the routine cannot undo them.
    let mut output = Frame::default();
    let applied = side_effects::apply_side_effects(backend, deadline, &mut output).await;
    defer_frame_messages(backend, &mut output);
    applied?;
    let owner = routine.definer.then(|| backend.catalog().owner(class::FUNCTION, routine.oid()));
    let call = RoutineCall {
        _definer: owner.map(|owner| RoleSwitch::definer(backend, owner)).or_else(|| RoleSwitch::for_routine(backend)),
        settings: backend.settings.mark(),
        transition_tables: backend.activity.transition_tables.take(),
    };
    backend.routine_cache.calls().depth += 1;
    if let Err(error) = apply_config(backend, routine) {
        call.leave(backend, routine);
        return Err(error.into());
    }
    Ok(call)
}

impl RoutineCall {
    /// Restores the caller's state.
    pub(crate) fn leave(self, backend: &mut Backend, routine: &Routine) {
        backend.routine_cache.calls().depth -= 1;
        backend.activity.transition_tables.replace(self.transition_tables);
        if !routine.config.is_empty() {
            assign::restore_routine_settings(backend, self.settings, &routine.config);
        }
    }
}

fn apply_config(backend: &mut Backend, routine: &Routine) -> Result<(), SqlError> {
    routine.config.iter().try_for_each(|(name, value)| match name.as_str() {
        "role" | "session_authorization" => assign::set_role(backend, name, Some(value), true, &mut NullClient),
        _ => assign::set_parameter(backend, name, Some(value), true, &mut NullClient),
    })
}

/// Executes CALL, and sends the procedure's output parameters as one row.
pub async fn run_call_statement(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    run_call_statement_future(backend, prepared, params, options, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn run_call_statement_future<'a>(
    backend: &'a mut Backend,
    prepared: Rc<Prepared>,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(async move {
        let may_commit = !backend.in_block() && !options.is_one_of_several();
        backend.ensure_transaction(None)?;
        let prepared = revalidate::rebind_if_stale(backend, prepared).await?;
        let result = execute_call(backend, &prepared, params, may_commit).await;
        statements::send_deferred_notices(backend, client);
        let result = result?;
        if let Some(columns) = prepared.columns() {
            let Datum::Record(row) = result else {
                return Err(SqlError::internal("procedure returned null record").into());
            };
            sinks::send_utility_rows(backend, columns, &[row.to_vec()], options, client)?;
        }
        Ok(Completed::tag("CALL"))
    })
}

/// Evaluates the arguments of a prepared CALL and calls the procedure. Returns the record of its output parameters.
pub(crate) async fn execute_call(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    may_commit: bool,
) -> Result<Datum, Failure> {
    let call = match prepared.statement() {
        Some(Statement::Utility(utility)) if let Utility::Call(call) = &**utility => call,
        _ => return Err(SqlError::internal("statement is not a CALL").into()),
    };
    let args = evaluate_arguments(backend, prepared, &call.args, params).await?;
    let declared = find_routine(&backend.catalog(), call.routine.oid)?;
    let routine =
        instantiate(backend.routine_cache.calls(), declared, call.routine.signature(), call.routine.input_collation)?;
    call_routine(backend, &routine, &args, may_commit, backend.statement_deadline()).await
}

/// Evaluates the arguments of a CALL or an EXECUTE.
#[doc(hidden)]
pub async fn evaluate_arguments(
    backend: &mut Backend,
    prepared: &Prepared,
    args: &[Expr],
    params: &[Datum],
) -> Result<Vec<Datum>, Failure> {
    // Other functions and side effects need a running statement.
    if prepared.bound.as_ref().is_some_and(|bound| !bound.flags.on_core && !bound.flags.volatile) {
        return Ok(backend.with_eval_context(|context| {
            args.iter().map(|arg| cairn_sql_short::eval_constant(arg, arg.ty(), params, context)).collect()
        })?);
    }
    let columns = args.iter().map(|arg| OutputColumn { name: "argument".into(), ty: arg.ty(), source: None });
    let query = Query::of(Body::Values(vec![args.to_vec()]), columns.collect());
    let query = stages::statement_fragment(prepared, Statement::Query(Box::new(query)))?;
    let mut output = Frame::default();
    let done = run_nested(backend, Nested::new(&Rc::new(query), params, 1), &mut output).await;
    defer_frame_messages(backend, &mut output);
    done.map(|()| output.result.rows.pop().unwrap_or_default())
}
