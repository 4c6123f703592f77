//! `= <> < <= > >=` of arrays and rows.

use std::cmp::Ordering;
use std::sync::OnceLock;

use crate::compare::{compare, try_compare};
use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::{f, functions, typed};
use crate::kernel::{EvalContext, Function};
use crate::ty::TypeId;

/// Compares column by column or element by element. NULLs are equal to each other and sort last.
fn order(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Ordering, SqlError> {
    let [a, b] = args else { return Err(SqlError::internal("comparison requires exactly two arguments")) };
    let ty = |at: usize| types.get(at).copied().unwrap_or(TypeId::RECORD);
    try_compare(context, [ty(0), ty(1)], a, b)
}

macro_rules! ordered {
    ($test:ident) => {
        typed(|context, types, args| Ok(Datum::Bool(order(context, types, args)?.$test())))
    };
}

/// Returns a copy of a record comparison for rows whose column types are known to differ. The copy has no OID, so
/// planners do not use it for hash joins or index scans, and every pair of rows is actually compared.
pub fn of_dissimilar(function: &'static Function) -> &'static Function {
    static COMPARISONS: OnceLock<Vec<Function>> = OnceLock::new();
    let of_rows = || FUNCTIONS.iter().filter(|own| own.args == [TypeId::RECORD, TypeId::RECORD]);
    let all = COMPARISONS.get_or_init(|| of_rows().map(|own| Function { oid: 0, ..*own }).collect());
    all.iter().find(|own| own.name == function.name).unwrap_or(function)
}

functions! {
    679 oidvectoreq(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_eq());
    619 oidvectorne(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_ne());
    677 oidvectorlt(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_lt());
    678 oidvectorle(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_le());
    681 oidvectorgt(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_gt());
    680 oidvectorge(OIDVECTOR, OIDVECTOR) -> BOOL = f!(|a: &Datum, b: &Datum| compare(TypeId::ANYARRAY, a, b).is_ge());
    744 array_eq(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_eq);
    390 array_ne(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_ne);
    391 array_lt(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_lt);
    393 array_le(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_le);
    392 array_gt(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_gt);
    396 array_ge(ANYARRAY, ANYARRAY) -> BOOL = ordered!(is_ge);
    2981 record_eq(RECORD, RECORD) -> BOOL = ordered!(is_eq);
    2982 record_ne(RECORD, RECORD) -> BOOL = ordered!(is_ne);
    2983 record_lt(RECORD, RECORD) -> BOOL = ordered!(is_lt);
    2985 record_le(RECORD, RECORD) -> BOOL = ordered!(is_le);
    2984 record_gt(RECORD, RECORD) -> BOOL = ordered!(is_gt);
    2986 record_ge(RECORD, RECORD) -> BOOL = ordered!(is_ge);
}
