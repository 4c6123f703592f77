//! Execution of one call of a PL/pgSQL function.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::control;
use cairn_sql_parser::plpgsql::{Block, parse_block};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use rustc_hash::FxHashMap;

use crate::cache::RoutineCacheExt;
use crate::frame::{self, Frame, ResolvedText};
use crate::scope::{Value, Variable};
use crate::{interpreter, sql};

/// A parsed function, cached by the session.
#[derive(Clone)]
pub(crate) struct CachedFunction {
    routine: Arc<Routine>,
    block: Rc<Block>,
    texts: FxHashMap<String, Rc<ResolvedText>>,
}

/// Runs a PL/pgSQL routine whose polymorphic types are resolved.
pub(crate) async fn run_plpgsql(
    backend: &mut Backend,
    routine: &Arc<Routine>,
    args: &[Datum],
    _may_commit: bool,
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    if routine.set || !routine.outputs().is_empty() || TypeId(routine.result).is_record() {
        return Err(SqlError::unsupported("a PL/pgSQL function that returns rows").into());
    }
    let (oid, routine) = (&routine.oid, routine.clone());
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
