//! Evaluation of a user-defined aggregate over the collected inputs of one group or window frame.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::collects_values;
use cairn_sql_catalog::collation::DEFAULT;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_types::collation::compares_strings;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, functions, io};

use crate::cache::RoutineCacheExt;
use crate::call::{call_routine, find_routine, instantiate};

/// The number of inputs between two checks for cancellation.
const INPUTS_PER_YIELD: usize = 256;

/// A transition or final function.
enum Support {
    /// A kernel, with the types of its arguments.
    BuiltIn(&'static Function, Vec<TypeId>),
    UserDefined(Arc<Routine>),
}

impl Support {
    fn find(backend: &mut Backend, aggregate: &Routine, oid: u32, types: &[TypeId]) -> Result<Self, SqlError> {
        if let Some(function) = functions::by_oid(oid) {
            let has_strings = types.iter().any(|ty| TypeInfo::of(*ty).is_some_and(|info| info.collation == DEFAULT));
            let collation = aggregate.input_collation.unwrap_or(DEFAULT);
            if compares_strings(function) && has_strings && backend.catalog().sort_locale(collation).is_some() {
                return Err(SqlError::unsupported(format!("function {} with a linguistic collation", function.name)));
            }
            return Ok(Self::BuiltIn(function, types.to_vec()));
        }
        let declared = find_routine(&backend.catalog(), oid)?;
        instantiate(backend.routine_cache.calls(), declared, types.to_vec(), aggregate.input_collation)
            .map(Self::UserDefined)
    }

    fn is_strict(&self) -> bool {
        match self {
            Self::BuiltIn(function, _) => function.strict,
            Self::UserDefined(routine) => routine.strict,
        }
    }

    async fn call(&self, backend: &mut Backend, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
        match self {
            _ if self.is_strict() && args.iter().any(Datum::is_null) => Ok(Datum::Null),
            Self::UserDefined(routine) => call_routine(backend, routine, args, false, deadline).await,
            Self::BuiltIn(function, types) => Ok(backend.with_eval_context(|context| match function.body {
                Body::Scalar(kernel) => kernel(context, args),
                Body::Typed(kernel) => kernel(context, types, args),
                _ => Err(SqlError::internal("support function of an aggregate is not a kernel")),
            })?),
        }
    }
}

/// Returns an aggregate's result. `inputs` is the array that `array_agg` has collected, or NULL for no rows.
pub(crate) async fn run_aggregate(
    backend: &mut Backend,
    aggregate: &Routine,
    inputs: &Datum,
    deadline: Option<Instant>,
) -> Result<Datum, Failure> {
    let definition = aggregate.aggregate().ok_or_else(|| SqlError::internal("routine is not an aggregate"))?;
    let catalog = backend.catalog();
    let base = |ty: TypeId| catalog.user_type(ty).and_then(|found| Some(found.domain()?.base.id)).unwrap_or(ty);
    let types: Vec<TypeId> = std::iter::once(TypeId(definition.state)).chain(aggregate.signature()).map(base).collect();
    let transition = Support::find(backend, aggregate, definition.transition, &types)?;
    let parse = |text: &str| backend.with_eval_context(|context| io::input(context, Type::plain(types[0]), text));
    // `None` until the first input if there is no initial value.
    let mut state = definition.initial.as_deref().map(parse).transpose()?;
    let has_plain_values = collects_values(aggregate);
    // `array_append` copies its array for every input, and would only rebuild the collected array.
    let rebuilds_inputs = has_plain_values
        && matches!(&transition, Support::BuiltIn(function, _) if function.name == "array_append")
        && state.as_ref().is_none_or(|state| matches!(state, Datum::Array(array) if array.elements.is_empty()));
    let inputs = match inputs {
        Datum::Array(_) if rebuilds_inputs => {
            state = Some(inputs.clone());
            &[]
        }
        Datum::Array(inputs) => &inputs.elements[..],
        _ => &[],
    };
    for (at, input) in inputs.iter().enumerate() {
        if (at + 1).is_multiple_of(INPUTS_PER_YIELD) {
            backend.yield_and_check(deadline).await?;
        }
        let values: &[Datum] = match input {
            Datum::Record(fields) if !has_plain_values => fields,
            value => std::slice::from_ref(value),
        };
        // A strict function skips rows with a NULL, and the first other row provides the missing initial state.
        if transition.is_strict() && values.iter().any(Datum::is_null) {
            continue;
        }
        if transition.is_strict() && state.is_none() {
            state = values.first().cloned();
            continue;
        }
        let args: Vec<Datum> = std::iter::once(state.unwrap_or(Datum::Null)).chain(values.iter().cloned()).collect();
        state = Some(transition.call(backend, &args, deadline).await?);
    }
    let state = state.unwrap_or(Datum::Null);
    let Some(finalize) = definition.finalize else { return Ok(state) };
    let types = if definition.final_extra { &types[..] } else { &types[..1] };
    let mut args = vec![state];
    args.resize(types.len(), Datum::Null);
    Support::find(backend, aggregate, finalize, types)?.call(backend, &args, deadline).await
}
