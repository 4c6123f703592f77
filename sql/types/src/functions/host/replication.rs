//! The functions of replication slots. They wait for the log, so a call suspends its statement.
//!
//! A set-returning kernel cannot do that. The binder therefore passes the arguments to [`SLOT_CALL`], and gives the
//! kernel only its result, an array of records.

use super::listing::rows_of_array;
use crate::functions::declare::functions;
use crate::kernel::{Body, Function, Volatility};
use crate::ty::TypeId;

/// `(function name, arguments...)`: computes the rows of a set-returning function of this module.
pub static SLOT_CALL: Function = Function {
    oid: 0,
    name: "replication_slot_call",
    args: &[TypeId::TEXT, TypeId::ANY],
    optional: 0,
    variadic: true,
    result: TypeId::ANY,
    strict: false,
    volatility: Volatility::Volatile,
    body: Body::Host,
};

/// The only function of this module that every role may call.
pub const EMIT_MESSAGE: &str = "pg_logical_emit_message";

/// Returns whether the name is that of a scalar call which the publisher executes.
pub fn is_call(name: &str) -> bool {
    matches!(name, "replication_slot_call" | "pg_drop_replication_slot" | EMIT_MESSAGE)
}

/// Returns whether a set-returning function gets its rows from [`SLOT_CALL`].
pub fn needs_slot_call(function: &Function) -> bool {
    FUNCTIONS.iter().any(|own| own.oid == function.oid)
}

const fn rows(columns: &'static [(&'static str, TypeId)]) -> Body {
    Body::Set(|_, args| Ok(args.first().map(rows_of_array).unwrap_or_default()), columns)
}

const HOST: Body = Body::Host;
const CREATED: Body = rows(&[("slot_name", TypeId::NAME), ("lsn", TypeId::PG_LSN)]);
const ADVANCED: Body = rows(&[("slot_name", TypeId::NAME), ("end_lsn", TypeId::PG_LSN)]);
const CHANGES: Body = rows(&[("lsn", TypeId::PG_LSN), ("xid", TypeId::XID), ("data", TypeId::TEXT)]);
const BINARY_CHANGES: Body = rows(&[("lsn", TypeId::PG_LSN), ("xid", TypeId::XID), ("data", TypeId::BYTEA)]);

functions! {
    3577 pg_logical_emit_message(BOOL, TEXT, TEXT) -> PG_LSN [volatile] = HOST;
    3578 pg_logical_emit_message(BOOL, TEXT, BYTEA) -> PG_LSN [volatile] = HOST;
    3780 pg_drop_replication_slot(NAME) -> VOID [volatile] = HOST;
    3786 pg_create_logical_replication_slot(NAME, NAME, BOOL, BOOL) -> RECORD [volatile, optional(2)] = CREATED;
    3878 pg_replication_slot_advance(NAME, PG_LSN) -> RECORD [volatile] = ADVANCED;
    3782 pg_logical_slot_get_changes(NAME, PG_LSN, INT4, TEXT_ARRAY) -> RECORD
        [volatile, lax, variadic, optional(1)] = CHANGES;
    3783 pg_logical_slot_get_binary_changes(NAME, PG_LSN, INT4, TEXT_ARRAY) -> RECORD
        [volatile, lax, variadic, optional(1)] = BINARY_CHANGES;
    3784 pg_logical_slot_peek_changes(NAME, PG_LSN, INT4, TEXT_ARRAY) -> RECORD
        [volatile, lax, variadic, optional(1)] = CHANGES;
    3785 pg_logical_slot_peek_binary_changes(NAME, PG_LSN, INT4, TEXT_ARRAY) -> RECORD
        [volatile, lax, variadic, optional(1)] = BINARY_CHANGES;
}
