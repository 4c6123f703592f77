//! Calls of user-defined aggregates. The query collects each group's arguments with `array_agg`, and one call of the
//! aggregate then applies the transition function to them in order.
//!
//! ```text
//!   SELECT product(x) FROM t     ->    SELECT call(product, array_agg(x)) FROM t
//! ```
//! Several arguments, or one that has no array type, are collected as rows.

use cairn_sql_catalog::routine::Routine;
use cairn_sql_types::kernel::Aggregate;
use cairn_sql_types::resolve::{self, Callable, FunctionMatch};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::resolve::{Overload, ResolvedRoutine, arrange_arguments, bind_arguments};
use super::{array_of, make_call};
use crate::bind::expr::aggregate::{bind_aggregate_filter, bind_aggregate_order, place_aggregate};
use crate::bind::expr::window::{bind_window_clauses, place_window_call};
use crate::bind::{Binder, error_at};
use crate::tree::{AggregateCall, Expr, WindowFunction};
use cairn_sql_parser::ast::Call;
use cairn_sql_parser::lexer::token::Pos;

/// Returns whether the inputs of an aggregate are collected as plain values instead of rows.
pub fn collects_values(aggregate: &Routine) -> bool {
    matches!(aggregate.signature().as_slice(), [only] if !only.is_domain() && only.element().is_none() && only.array().is_some())
}

pub(super) fn bind_user_aggregate(
    binder: &mut Binder<'_>,
    call: &Call,
    overload: &Overload,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let name = call.name.last();
    if call.within_group {
        let message = format!("{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP");
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    if call.args.is_empty() && !call.star {
        let message = format!("{name}(*) must be used to call a parameterless aggregate function");
        return Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, pos));
    }
    let mut resolved = overload.routine.clone();
    let mut bind_inputs = |binder: &mut Binder<'_>| {
        let given = bind_arguments(binder, call)?;
        let written: Vec<Expr> = given.iter().map(|arg| arg.expr.clone()).collect();
        let ResolvedRoutine { routine, args, .. } = arrange_arguments(binder, overload, given)?;
        let input = match collects_values(&routine) {
            true => args[0].clone(),
            false => Expr::Row(args.clone(), Type::plain(TypeId::RECORD)),
        };
        resolved = routine;
        Ok::<_, SqlError>((input, args, written))
    };
    let inputs = match call.over {
        Some(_) => place_window_call(binder, call, name, pos, |binder| {
            let (input, ..) = bind_inputs(binder)?;
            let ty = array_of(input.ty().id)?;
            bind_window_clauses(binder, call, WindowFunction::Aggregate(array_agg()?), vec![input], ty, pos)
        })?,
        None => place_aggregate(binder, pos, |binder| {
            let (input, args, written) = bind_inputs(binder)?;
            let order_by = bind_aggregate_order(binder, call, &args, &written, pos)?;
            let (filter, ty) = (bind_aggregate_filter(binder, call)?, array_of(input.ty().id)?);
            let (aggregate, distinct) = (array_agg()?, call.distinct);
            Ok((AggregateCall { aggregate, args: vec![input], distinct, order_by, filter, ty }, ty))
        })?,
    };
    make_call(binder, &resolved, vec![inputs])
}

fn array_agg() -> Result<&'static Aggregate, SqlError> {
    match resolve::function("array_agg", &[TypeId::RECORD], false)? {
        FunctionMatch::Call(resolve::ResolvedCall { callable: Callable::Aggregate(aggregate), .. }) => Ok(aggregate),
        _ => Err(SqlError::internal("could not find aggregate array_agg")),
    }
}
