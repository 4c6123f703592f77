//! `json_populate_record` and `jsonb_populate_record`: an object's members as the fields of a composite type.

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::args::Arg;
use crate::functions::declare::{functions, typed};
use crate::kernel::EvalContext;
use crate::ty::TypeId;

use super::get::readable;
use super::value::record_of;

fn json_populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    populate(context, types, args, "json_populate_record")
}

fn jsonb_populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    populate(context, types, args, "jsonb_populate_record")
}

fn populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum], function: &str) -> Result<Datum, SqlError> {
    let ty = types.first().copied().filter(|ty| ty.is_user_defined() && ty.is_record()).ok_or_else(|| {
        let message = format!("first argument of {function} must be a row type");
        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
    })?;
    let Some(json): Option<&str> = Arg::get(args.get(1))? else { return Ok(args[0].clone()) };
    let before: &[Datum] = if let Datum::Record(fields) = &args[0] { fields } else { &[] };
    record_of(context, readable(json)?, ty, before)
}

functions! {
    3960 json_populate_record(ANYELEMENT, JSON, BOOL) -> ANYELEMENT [stable, lax, optional(1)] = typed(json_populate);
    3209 jsonb_populate_record(ANYELEMENT, JSONB) -> ANYELEMENT [stable, lax] = typed(jsonb_populate);
}
