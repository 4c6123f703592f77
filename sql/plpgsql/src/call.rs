//! Calls of PL/pgSQL functions. The calling statement is suspended, and runs again with the result: see
//! `NestedCallLog`.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::functions::side_effects;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::plpgsql::{Block, parse_block};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use rustc_hash::FxHashMap;

use crate::cache::RoutineCacheExt;
use crate::frame::{self, Frame, ResolvedText};
use crate::scope::{Value, Variable};
use crate::{interpreter, sql};

/// The maximum nesting depth of function calls.
const DEPTH_MAX: usize = 100;

/// A parsed function, cached by the session.
#[derive(Clone)]
pub(crate) struct CachedFunction {
    routine: Arc<Routine>,
    block: Rc<Block>,
    texts: FxHashMap<String, Rc<ResolvedText>>,
}

/// Calls the function whose OID is the first argument.
pub async fn call_procedure(
    backend: &mut Backend,
    args: &[Datum],
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    let [Datum::Oid(oid), args @ ..] = args else {
        return Err(SqlError::internal("function call has no function OID").into());
    };
    let routine = backend.catalog().routine(Oid(*oid)).cloned().ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"))
    })?;
    if routine.strict && args.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    if backend.call_depth() >= DEPTH_MAX {
        let hint = "Check the functions for infinite recursion.";
        return Err(SqlError::new(SqlState::of(b"54001"), "stack depth limit exceeded").hint(hint).into());
    }
    let known = backend.routine_cache.get_mut().remove(oid).filter(|known| Arc::ptr_eq(&known.routine, &routine));
    let CachedFunction { block, texts, .. } = match known {
        Some(known) => known,
        None => {
            let block = Rc::new(parse_block(&routine.body)?);
            CachedFunction { routine: routine.clone(), block, texts: FxHashMap::default() }
        }
    };
    let result = TypeId(routine.result);
    let mut frame = Frame { returns: result != TypeId::VOID, texts, ..Frame::default() };
    for (at, (parameter, value)) in routine.inputs().zip(args).enumerate() {
        for name in [format!("${}", at + 1), parameter.name.clone()] {
            if !name.is_empty() {
                frame.scope.declare(Variable::plain(&name, TypeId(parameter.ty), value.clone()));
            }
        }
    }
    // Apply the caller's pending side effects first, so that an EXCEPTION block in the function cannot undo them.
    side_effects::apply_side_effects(backend, deadline, &mut frame).await?;
    let implicit = control::enter_implicit_block(backend);
    backend.enter_function();
    let done = Box::pin(run_function_body(backend, &routine, &block, deadline, &mut frame)).await;
    backend.leave_function();
    control::leave_implicit_block(backend, implicit);
    frame::defer_frame_messages(backend, &mut frame);
    backend.routine_cache.get_mut().insert(*oid, CachedFunction { routine, block, texts: frame.texts });
    done
}

async fn run_function_body(
    backend: &mut Backend,
    routine: &Routine,
    block: &Block,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Datum, Failure> {
    interpreter::run_body(backend, block, deadline, frame).await?;
    let result = TypeId(routine.result);
    if result == TypeId::VOID {
        return Ok(Datum::text(""));
    }
    match frame.returned.take() {
        Some(Value::Plain(from, value)) => {
            let name = match result.is_domain() {
                true => backend.with_eval_context(|context| Ok(context.host.reg_out(TypeId::REGTYPE, result.0)))?,
                false => None,
            };
            sql::cast_for_assignment(backend, value, from, Type::plain(result), name.as_deref(), frame).await
        }
        Some(row @ Value::Row(..)) => Ok(row.into_datum()),
        None => {
            let error = SqlError::new(SqlState::of(b"2F005"), "control reached end of function without RETURN");
            Err(error.context(|| format!("PL/pgSQL function {}", routine.name)).into())
        }
    }
}
