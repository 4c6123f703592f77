//! Large queries that run in stages on the shards, with one worker in each participant.
//!
//! The coordinator first fetches rows as for any query, because semi-join reduction makes most joins small. Above
//! `cairn.distribute_above_rows`, it starts again with workers. It buffers their result until each has confirmed its
//! reads, so it can still retry with plans that spill, and then fall back to fetching everything.

mod coordinator;
pub(crate) mod participant;
mod result;
mod sources;

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::tree::{Body, Distinct, FromItem, Query, Statement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::stages::statement_fragment;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::query::gather::{inline_remote_tables, too_many_remote_rows, without_remote_tables};
use crate::state::RemoteStateExt;

const THRESHOLD_SETTING: &str = "cairn.distribute_above_rows";

/// The rows that the running statement may still fetch, if there is a limit.
#[derive(Clone, Copy, Default)]
pub(crate) struct FetchBudget(Option<i64>);

impl FetchBudget {
    /// Counts fetched rows. Fails with 54000 above the limit.
    pub(crate) fn spend(&mut self, rows: usize) -> Result<(), SqlError> {
        self.0 = self.0.map(|left| left - rows as i64);
        if self.is_exceeded() { Err(too_many_remote_rows()) } else { Ok(()) }
    }

    fn is_exceeded(self) -> bool {
        self.0.is_some_and(|left| left < 0)
    }
}

/// Returns an equivalent query without remote tables: over a few fetched rows, or over the result of workers. Returns
/// `None` if the caller must fetch the rows, however many there are.
pub(crate) async fn fetch_or_distribute(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<Rc<Prepared>>, Failure> {
    let is_plain = !(prepared.may_have_stages() || prepared.has_side_effects() || prepared.calls_procedures());
    let has_peers = backend.core.analytics.peer_address().is_some() && backend.core.replica_sets().len() > 1;
    let Some(query) = prepared.query().filter(|query| is_plain && has_peers && joins_or_groups(query)) else {
        return Ok(None);
    };
    let Ok(threshold @ 0..) = backend.settings.get(THRESHOLD_SETTING)?.parse::<i64>() else { return Ok(None) };
    if threshold > 0 {
        let mut statement = Statement::Query(Box::new(query.clone()));
        backend.remote_state.get_mut().fetch_budget = FetchBudget(Some(threshold));
        let fetched = inline_remote_tables(backend, &mut statement, |_| true, params, deadline).await;
        let is_large = std::mem::take(&mut backend.remote_state.get_mut().fetch_budget).is_exceeded();
        match fetched {
            Ok(()) => {
                return Ok(Some(without_remote_tables(
                    &backend.core,
                    &backend.catalog(),
                    statement_fragment(prepared, statement)?,
                )));
            }
            Err(Failure::Sql(error)) if is_large && error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED => {}
            Err(failure) => return Err(failure),
        }
    }
    let Some(rows) = Box::pin(coordinator::run(backend, prepared, query, params, deadline)).await? else {
        return Ok(None);
    };
    let rest = Statement::Query(Box::new(result::query_over(rows, &query.columns)));
    Ok(Some(without_remote_tables(&backend.core, &backend.catalog(), statement_fragment(prepared, rest)?)))
}

/// Returns whether workers could do more for a query than scan one table.
fn joins_or_groups(query: &Query) -> bool {
    let Body::Select(select) = &query.body else { return true };
    !matches!(select.from[..], [FromItem::Table { .. }])
        || select.grouping.is_some()
        || select.distinct != Distinct::No
        || query.any_expr(&mut |part| part.is_subquery())
}
