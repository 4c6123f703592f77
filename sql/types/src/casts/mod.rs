//! Casts: PostgreSQL's `pg_cast` between Cairn's types, and length coercion.
//!
//! A cast converts a value to another type. [`coerce_length`] then enforces the type modifier (`varchar(3)`,
//! `numeric(10,2)`, `timestamp(0)`). This table omits I/O conversion casts, element-wise array casts and some
//! relabelings; [`crate::resolve::coercion`] covers all of them.

mod kernels;
pub(crate) mod length;
mod table;

use std::sync::OnceLock;

use rustc_hash::FxHashMap;

use crate::functions;
use crate::kernel::{Cast, CastContext, CastMethod};
use crate::ty::TypeId;

pub use length::coerce_length;
pub(crate) use length::{interval_fields, rounded};

pub(crate) use kernels::{FUNCTIONS, byte_of_char, char_of_byte, text_to_char};

/// A row of the cast table, with its function given by OID.
struct Row {
    from: TypeId,
    to: TypeId,
    context: CastContext,
    method: CastMethod,
    function: Option<u32>,
}

fn build(row: &Row) -> Cast {
    let function = row.function.map(|oid| functions::by_oid(oid).expect("every cast's function is declared"));
    Cast { from: row.from, to: row.to, context: row.context, method: row.method, function }
}

fn registry() -> &'static FxHashMap<(TypeId, TypeId), Cast> {
    static REGISTRY: OnceLock<FxHashMap<(TypeId, TypeId), Cast>> = OnceLock::new();
    REGISTRY.get_or_init(|| table::ROWS.iter().map(|row| ((row.from, row.to), build(row))).collect())
}

/// Returns the rows of `pg_cast`, in no particular order.
pub fn all() -> impl Iterator<Item = &'static Cast> {
    registry().values()
}

/// Returns the cast between two different types, if `pg_cast` has one.
pub fn find(from: TypeId, to: TypeId) -> Option<&'static Cast> {
    registry().get(&(from, to))
}
