//! Kernels for `json_to_recordset(...) AS x (a int, b text)` and similar functions. The binder rewrites such a call
//! into [`ELEMENTS`], which returns the objects, and one [`MEMBER`] call for each referenced column.

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::args::Arg;
use crate::kernel::{Body, EvalContext, Function, Volatility};
use crate::ty::{Type, TypeId};

use super::get::readable;
use super::tree::Reader;
use super::value::value_as;

const fn function(name: &'static str, args: &'static [TypeId], result: TypeId, body: Body) -> Function {
    Function {
        oid: 0,
        name,
        args,
        optional: 0,
        variadic: false,
        result,
        strict: true,
        volatility: Volatility::Stable,
        body,
    }
}

/// Returns each object of a JSON array as a row.
pub static ELEMENTS: Function = function(
    "json_to_recordset",
    &[TypeId::JSON],
    TypeId::JSON,
    Body::Set(elements, &[("json_to_recordset", TypeId::JSON)]),
);

/// `member(object, name, type)`: converts the member to the type of the last argument, whose value is ignored. Returns
/// NULL if the member is absent or JSON null.
pub static MEMBER: Function = Function {
    strict: false,
    ..function("json_member", &[TypeId::JSON, TypeId::TEXT, TypeId::ANY], TypeId::ANYELEMENT, Body::Typed(member))
};

fn refuse(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn elements(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut reader = Reader::new(Arg::get(args.first())?);
    if !reader.eat(b'[') {
        return Err(refuse("cannot call json_to_recordset on a non-array"));
    }
    let mut rows = Vec::new();
    while !reader.eat(b']') {
        if reader.peek() != Some(b'{') {
            return Err(refuse("argument of json_to_recordset must be an array of objects"));
        }
        rows.push(vec![Datum::text(reader.skip()?)]);
        reader.eat(b',');
    }
    Ok(rows)
}

fn member(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let (Some(object), Some(name), Some(ty)) =
        (<Option<&str>>::get(args.first())?, <Option<&str>>::get(args.get(1))?, types.get(2))
    else {
        return Ok(Datum::Null);
    };
    let mut reader = Reader::new(readable(object)?);
    if !reader.eat(b'{') {
        let kind = if reader.peek() == Some(b'[') { "an array" } else { "a scalar" };
        return Err(refuse(&format!("cannot call json_to_record on {kind}")));
    }
    // The last duplicate key wins.
    let mut found = None;
    while !reader.eat(b'}') {
        let key = reader.string()?;
        reader.expect(b':')?;
        let value = reader.skip()?;
        if key == name {
            found = Some(value);
        }
        reader.eat(b',');
    }
    found.map_or(Ok(Datum::Null), |value| value_as(context, value, Type::plain(*ty), name))
}
