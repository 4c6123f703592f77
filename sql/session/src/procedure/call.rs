//! Calls of PL/pgSQL functions. The calling statement is suspended, and runs again with the result: see
//! `StatementCalls`.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::procedure::{Block, parse_block};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use rustc_hash::FxHashMap;

use super::inside::{Inside, Text};
use super::scope::{Value, Variable};
use crate::failure::Failure;
use crate::session::Session;

/// The maximum nesting depth of function calls.
const DEPTH_MAX: usize = 100;

/// A parsed function, cached by the session.
#[derive(Clone)]
pub(crate) struct Known {
    routine: Arc<Routine>,
    block: Rc<Block>,
    texts: FxHashMap<String, Rc<Text>>,
}

impl Session {
    /// Calls the function whose OID is the first argument.
    pub(crate) async fn call_procedure(&mut self, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
        let [Datum::Oid(oid), args @ ..] = args else {
            return Err(SqlError::internal("function call has no function OID").into());
        };
        let routine = self.catalog().routine(Oid(*oid)).cloned().ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {oid} does not exist"))
        })?;
        if routine.strict && args.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        if self.calls >= DEPTH_MAX {
            let hint = "Check the functions for infinite recursion.";
            return Err(SqlError::new(SqlState::of(b"54001"), "stack depth limit exceeded").hint(hint).into());
        }
        let known = self.procedures.remove(oid).filter(|known| Arc::ptr_eq(&known.routine, &routine));
        let Known { block, texts, .. } = match known {
            Some(known) => known,
            None => {
                let block = Rc::new(parse_block(&routine.body)?);
                Known { routine: routine.clone(), block, texts: FxHashMap::default() }
            }
        };
        let result = TypeId(routine.result);
        let mut inside = Inside { returns: result != TypeId::VOID, texts, ..Inside::default() };
        for (at, (parameter, value)) in routine.inputs().zip(args).enumerate() {
            for name in [format!("${}", at + 1), parameter.name.clone()] {
                if !name.is_empty() {
                    inside.scope.declare(Variable::plain(&name, TypeId(parameter.ty), value.clone()));
                }
            }
        }
        // Apply the caller's pending side effects first, so that an EXCEPTION block in the function cannot undo them.
        self.grant_requests(deadline, &mut inside).await?;
        let implicit = self.open_block();
        self.calls += 1;
        let done = Box::pin(self.answer_of(&routine, &block, deadline, &mut inside)).await;
        self.calls -= 1;
        self.close_block(implicit);
        self.keep_word_of(&mut inside);
        self.procedures.insert(*oid, Known { routine, block, texts: inside.texts });
        done
    }

    async fn answer_of(
        &mut self,
        routine: &Routine,
        block: &Block,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Datum, Failure> {
        self.run_whole(block, deadline, inside).await?;
        let result = TypeId(routine.result);
        if result == TypeId::VOID {
            return Ok(Datum::text(""));
        }
        match inside.returned.take() {
            Some(Value::Plain(from, value)) => {
                let name = match result.is_domain() {
                    true => self.with_eval(|context| Ok(context.host.reg_out(TypeId::REGTYPE, result.0)))?,
                    false => None,
                };
                self.converted(value, from, Type::plain(result), name.as_deref(), inside).await
            }
            Some(row @ Value::Row(..)) => Ok(row.into_datum()),
            None => {
                let error = SqlError::new(SqlState::of(b"2F005"), "control reached end of function without RETURN");
                Err(error.context(|| format!("PL/pgSQL function {}", routine.name)).into())
            }
        }
    }
}
