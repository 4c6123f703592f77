//! `json_populate_record` and `jsonb_populate_record`: an object's members as the fields of a row.

use std::sync::Arc;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::args::Arg;
use crate::functions::declare::{functions, typed};
use crate::kernel::EvalContext;
use crate::ty::{Type, TypeId};
use crate::user::Attribute;

use super::get::readable;
use super::value::{fields_of, record_of};

fn json_populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    populate(context, types, args, "json_populate_record")
}

fn jsonb_populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    populate(context, types, args, "jsonb_populate_record")
}

fn populate(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum], function: &str) -> Result<Datum, SqlError> {
    if types.first() == Some(&TypeId::RECORD) {
        return populate_anonymous(context, args, function);
    }
    let ty = types.first().copied().filter(|ty| ty.is_user_defined() && ty.is_record()).ok_or_else(|| {
        let message = format!("first argument of {function} must be a row type");
        SqlError::new(SqlState::DATATYPE_MISMATCH, message)
    })?;
    let Some(json): Option<&str> = Arg::get(args.get(1))? else { return Ok(args[0].clone()) };
    let before: &[Datum] = if let Datum::Record(fields) = &args[0] { fields } else { &[] };
    record_of(context, readable(json)?, ty, before)
}

/// Populates a `record`, whose value supplies the names and types of the fields.
fn populate_anonymous(context: &EvalContext<'_>, args: &[Datum], function: &str) -> Result<Datum, SqlError> {
    let Datum::Record(base) = &args[0] else {
        let message = format!("could not determine row type for result of {function}");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(
            "Provide a non-null record argument, or call the function in the FROM clause using a column \
             definition list.",
        ));
    };
    let Some(json): Option<&str> = Arg::get(args.get(1))? else { return Ok(args[0].clone()) };
    let attribute =
        |(at, ty): (usize, &TypeId)| Attribute { name: base.field_name(at), ty: Type::plain(*ty), domain: None };
    let attributes: Vec<Attribute> = base.types.iter().enumerate().map(attribute).collect();
    Ok(match (fields_of(context, readable(json)?, &attributes, base)?, base.names()) {
        (Datum::Record(row), Some(names)) => {
            Datum::Record(Arc::new(Arc::unwrap_or_clone(row).with_names(names.clone())))
        }
        (row, _) => row,
    })
}

functions! {
    3960 json_populate_record(ANYELEMENT, JSON, BOOL) -> ANYELEMENT [stable, lax, optional(1)] = typed(json_populate);
    3209 jsonb_populate_record(ANYELEMENT, JSONB) -> ANYELEMENT [stable, lax] = typed(jsonb_populate);
}
