//! Binary output functions (`pg_type.typsend`) that can be called from SQL, such as `float8send(x)`.

use crate::datum::Datum;
use crate::functions::declare::{functions, typed};
use crate::kernel::Body;

pub(super) const SEND: Body = typed(|context, types, args| {
    let mut out = Vec::new();
    crate::io::send(context, types[0], &args[0], &mut out);
    Ok(Datum::Bytea(out.into()))
});

functions! {
    2437 boolsend(BOOL) -> BYTEA = SEND;
    2413 byteasend(BYTEA) -> BYTEA = SEND;
    2469 date_send(DATE) -> BYTEA = SEND;
    2425 float4send(FLOAT4) -> BYTEA = SEND;
    2427 float8send(FLOAT8) -> BYTEA = SEND;
    2405 int2send(INT2) -> BYTEA = SEND;
    2407 int4send(INT4) -> BYTEA = SEND;
    2409 int8send(INT8) -> BYTEA = SEND;
    2479 interval_send(INTERVAL) -> BYTEA = SEND;
    324 json_send(JSON) -> BYTEA = SEND;
    3803 jsonb_send(JSONB) -> BYTEA = SEND;
    2423 namesend(NAME) -> BYTEA = SEND;
    2461 numeric_send(NUMERIC) -> BYTEA = SEND;
    2415 textsend(TEXT) -> BYTEA = SEND;
    2471 time_send(TIME) -> BYTEA = SEND;
    2475 timestamp_send(TIMESTAMP) -> BYTEA = SEND;
    2477 timestamptz_send(TIMESTAMPTZ) -> BYTEA = SEND;
    3640 tsquerysend(TSQUERY) -> BYTEA = SEND;
    3638 tsvectorsend(TSVECTOR) -> BYTEA = SEND;
    2962 uuid_send(UUID) -> BYTEA = SEND;
}
