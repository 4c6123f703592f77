//! Calls of user-defined routines, which the host executes, and the kernels that unpack their results.
//!
//! A call's arguments are the routine's OID, one value per input parameter and, for a polymorphic routine, an `oid[]`
//! of the input types. A set-returning routine returns an array with one record per row.

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::kernel::{Body, EvalContext, Function, Volatility};
use crate::resolve::binary_coercible;
use crate::ty::{Type, TypeId};

/// `(function OID, arguments...)`: a call of a VOLATILE routine. The call has the routine's result type.
pub static CALL: Function = call(0, Volatility::Volatile);

/// Like [`CALL`], for a STABLE routine.
pub static CALL_STABLE: Function = call(1, Volatility::Stable);

/// Like [`CALL`], for an IMMUTABLE routine. It may run statements, so the binder does not fold it.
pub static CALL_IMMUTABLE: Function = call(2, Volatility::Immutable);

/// `(is_new)`: the running trigger's OLD TABLE or NEW TABLE, in the form that a set-returning routine returns.
pub static TRANSITION_ROWS: Function = Function {
    args: &[TypeId::BOOL],
    result: TypeId::ANY,
    volatility: Volatility::Stable,
    ..kernel("transition_rows", Body::Host)
};

/// `(rows [, column types])`: the rows of a set-returning routine, each as one record.
pub static RESULT_ROWS: Function =
    Function { optional: 1, ..kernel("routine_rows", Body::Set(result_rows, &[("routine_rows", TypeId::RECORD)])) };

/// `(rows)`: the values of a routine that returns a set of scalars.
pub static RESULT_VALUES: Function = Function {
    args: &[TypeId::ANY],
    ..kernel("routine_values", Body::Set(result_values, &[("routine_values", TypeId::ANYELEMENT)]))
};

/// `(record, column types)`: the record, after checking that its fields have these types.
pub static CHECK_ROW: Function =
    kernel("routine_row", Body::Scalar(|context, args| check_row(context, &args[0], &args[1])));

const fn call(oid: u32, volatility: Volatility) -> Function {
    Function {
        oid,
        name: "call_procedure",
        args: &[TypeId::OID, TypeId::ANY],
        optional: 0,
        variadic: true,
        result: TypeId::ANY,
        strict: false,
        volatility,
        body: Body::Host,
    }
}

const fn kernel(name: &'static str, body: Body) -> Function {
    Function {
        oid: 0,
        name,
        args: &[TypeId::ANY, TypeId::ANY],
        optional: 0,
        variadic: false,
        result: TypeId::ANYELEMENT,
        strict: true,
        volatility: Volatility::Immutable,
        body,
    }
}

/// Returns whether the name is that of [`CALL`], [`CALL_STABLE`] and [`CALL_IMMUTABLE`].
pub fn is_call(function: &str) -> bool {
    function == CALL.name
}

/// Encodes types as the `oid[]` argument of a call or kernel.
pub fn encode_types(types: impl IntoIterator<Item = TypeId>) -> Datum {
    let oids = types.into_iter().map(|ty| Datum::Oid(ty.0)).collect();
    Datum::Array(Array::from_elements(TypeId::OID, oids).into())
}

/// Reverses [`encode_types`].
pub fn decode_types(types: &Datum) -> Vec<TypeId> {
    let decode = |oid: &Datum| if let Datum::Oid(oid) = oid { TypeId(*oid) } else { TypeId::UNKNOWN };
    elements(types).iter().map(decode).collect()
}

fn elements(array: &Datum) -> &[Datum] {
    if let Datum::Array(array) = array { &array.elements } else { &[] }
}

fn result_rows(context: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let checked = |row: &Datum| args.get(1).map_or_else(|| Ok(row.clone()), |types| check_row(context, row, types));
    elements(&args[0]).iter().map(|row| Ok(vec![checked(row)?])).collect()
}

fn result_values(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let value = |row: &Datum| match row {
        Datum::Record(fields) if fields.len() == 1 => Ok(fields.to_vec()),
        _ => Err(SqlError::internal("set-returning function returned a row instead of a scalar")),
    };
    elements(&args[0]).iter().map(value).collect()
}

fn check_row(context: &EvalContext<'_>, row: &Datum, types: &Datum) -> Result<Datum, SqlError> {
    let Datum::Record(row) = row else { return Ok(Datum::Null) };
    let types = decode_types(types);
    let mismatch = |detail: String| {
        let message = "returned record type does not match expected record type";
        SqlError::new(SqlState::DATATYPE_MISMATCH, message).detail(detail)
    };
    if row.len() != types.len() {
        let (found, expected) = (row.len(), types.len());
        let detail = format!("Number of returned columns ({found}) does not match expected column count ({expected}).");
        return Err(mismatch(detail));
    }
    let is_string = |ty: TypeId| matches!(ty, TypeId::TEXT | TypeId::VARCHAR);
    let mut fields = Vec::with_capacity(types.len());
    for (at, ((found, value), expected)) in row.typed().zip(&types).enumerate() {
        fields.push(match value {
            Datum::Null => Datum::Null,
            Datum::Text(text) if found == TypeId::UNKNOWN => crate::io::input(context, Type::plain(*expected), text)?,
            _ if found == *expected || is_string(found) && is_string(*expected) => value.clone(),
            Datum::Record(_) if binary_coercible(found, *expected) => value.clone(),
            _ => {
                let (found, expected, column) = (found.sql_name(), expected.sql_name(), at + 1);
                let detail =
                    format!("Returned type {found} does not match expected type {expected} in column {column}.");
                return Err(mismatch(detail));
            }
        });
    }
    Ok(Datum::record(types, fields))
}
