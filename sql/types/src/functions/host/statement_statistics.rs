//! The functions of the extension `pg_stat_statements`, and the columns of its view.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::functions;
use crate::kernel::{Body, EvalContext};
use crate::ty::TypeId;

/// The name of the extension, its view and its set-returning function.
pub const PG_STAT_STATEMENTS: &str = "pg_stat_statements";

const INT8: TypeId = TypeId::INT8;
const FLOAT8: TypeId = TypeId::FLOAT8;

/// The columns of `pg_stat_statements`.
#[rustfmt::skip]
pub const STATEMENT_COLUMNS: &[(&str, TypeId)] = &[
    ("userid", TypeId::OID), ("dbid", TypeId::OID), ("toplevel", TypeId::BOOL), ("queryid", INT8),
    ("query", TypeId::TEXT), ("plans", INT8), ("total_plan_time", FLOAT8), ("min_plan_time", FLOAT8),
    ("max_plan_time", FLOAT8), ("mean_plan_time", FLOAT8), ("stddev_plan_time", FLOAT8), ("calls", INT8),
    ("total_exec_time", FLOAT8), ("min_exec_time", FLOAT8), ("max_exec_time", FLOAT8), ("mean_exec_time", FLOAT8),
    ("stddev_exec_time", FLOAT8), ("rows", INT8), ("shared_blks_hit", INT8), ("shared_blks_read", INT8),
    ("shared_blks_dirtied", INT8), ("shared_blks_written", INT8), ("local_blks_hit", INT8), ("local_blks_read", INT8),
    ("local_blks_dirtied", INT8), ("local_blks_written", INT8), ("temp_blks_read", INT8), ("temp_blks_written", INT8),
    ("blk_read_time", FLOAT8), ("blk_write_time", FLOAT8), ("temp_blk_read_time", FLOAT8),
    ("temp_blk_write_time", FLOAT8), ("wal_records", INT8), ("wal_fpi", INT8), ("wal_bytes", TypeId::NUMERIC),
    ("jit_functions", INT8), ("jit_generation_time", FLOAT8), ("jit_inlining_count", INT8),
    ("jit_inlining_time", FLOAT8), ("jit_optimization_count", INT8), ("jit_optimization_time", FLOAT8),
    ("jit_emission_count", INT8), ("jit_emission_time", FLOAT8),
];

/// The position of the column `query`.
const QUERY: usize = 4;

/// `pg_stat_statements(showtext)`
fn statements(context: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut rows = context.host.session_rows(PG_STAT_STATEMENTS);
    if matches!(args, [Datum::Bool(false)]) {
        rows.iter_mut().for_each(|row| row[QUERY] = Datum::Null);
    }
    Ok(rows)
}

functions! {
    9190000 pg_stat_statements(BOOL) -> RECORD [volatile] = Body::Set(statements, STATEMENT_COLUMNS);
    9190001 pg_stat_statements_reset(OID, OID, INT8) -> VOID [volatile, optional(3)] = Body::Host;
}
