//! The result of a past query inside another statement. It streams into a buffer that spills, so it may have any size.

use std::time::Instant;

use cairn_sql_parser::files::FileRelation;
use cairn_sql_types::Datum;

use crate::backend::Backend;
use crate::execute::row_buffer::{BufferedResult, RowBuffer};
use crate::execute::select;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;

/// The number of values up to which a result becomes constants, which need no other thread.
const CONSTANTS_MAX: usize = 10_000;

/// Runs a query to its end.
pub(super) async fn read(
    backend: &mut Backend,
    query: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<BufferedResult, Failure> {
    let mut rows = RowBuffer::default();
    if let Some(pending) = select::collect_on_core(backend, query, params, deadline).await? {
        rows.add(pending.rows.into(), backend, deadline).await?;
    } else {
        let mut running = select::start_analytics(backend, query, params, deadline).await?;
        while let Some(batch) = backend.interruptible(deadline, running.rows.next()).await? {
            rows.add(batch?, backend, deadline).await?;
        }
        select::finish_query(backend, &running);
    }
    Ok(BufferedResult::new("past rows", query.columns().unwrap_or(&[]), rows))
}

/// Returns the rows of a small result.
pub(super) fn constants(result: &BufferedResult) -> Option<&[Vec<Datum>]> {
    result.rows.in_memory().filter(|rows| rows.len() * result.columns().len() <= CONSTANTS_MAX)
}
