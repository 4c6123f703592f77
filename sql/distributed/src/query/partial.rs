//! Scatter-gather queries on one sharded table, or on co-located tables. Each replica set evaluates the query on its
//! own rows, and the coordinator merges the partial results.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::partial_aggregate::{Combine, PartialAggregation};
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::stages::statement_fragment;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::merge::{MergePlan, compare_rows, is_shard_local, merge_groups, plan_merge};
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::participant::pool::{self, Participant};
use crate::query::gather::{self, ROWS_MAX, too_many_remote_rows};
use crate::query::results::{self, BinaryValue};
use crate::transaction::deadlock;

/// Returns how to merge the results of several replica sets for a statement, or `None` if they cannot be merged.
pub(crate) fn choose_merge(
    backend: &mut Backend,
    statement: &mut Statement,
    prepared: &Prepared,
    params: &[Datum],
) -> Result<Option<MergePlan>, SqlError> {
    if prepared.is_staged() || !is_shard_local(statement) || statement.has_volatile_init_plan() {
        return Ok(None);
    }
    let Statement::Query(query) = &*statement else { return Ok(None) };
    match backend.with_eval_context(|context| plan_merge(context, query, params))? {
        None => plan_partial_aggregation(backend, query, prepared),
        merge => Ok(merge),
    }
}

/// Plans a merge for which the replica sets compute partial aggregates.
fn plan_partial_aggregation(
    backend: &mut Backend,
    query: &Query,
    prepared: &Prepared,
) -> Result<Option<MergePlan>, SqlError> {
    let text = prepared.text_as_bound();
    let (catalog, settings) = (backend.catalog(), backend.bind_settings());
    let apart =
        backend.with_eval_context(|context| Ok(query.partial_aggregation(text, (&catalog, &settings, context))))?;
    let has_keys = |apart: &PartialAggregation| {
        apart.columns.iter().all(|(ty, combine)| *combine != Combine::Key || is_indexable(*ty))
    };
    let Some(apart) = apart.filter(has_keys) else { return Ok(None) };
    let types: Vec<TypeId> = prepared.params().iter().map(|ty| ty.id).collect();
    // Bind the rewritten text to verify that it computes the intended partial aggregates.
    let asks = prepare::prepare_one(backend, &apart.text, &types);
    let is_right = asks.is_ok_and(|asks| asks.query().is_some_and(|other| query.has_parts_in(other)));
    Ok((is_right && apart.final_query(query, Vec::new())?.is_some()).then_some(MergePlan::PartialAggregates(apart)))
}

/// Fetches and combines partial aggregates. Returns the rest of the query, which reads the combined groups.
pub(crate) async fn finish_partial_aggregation(
    backend: &mut Backend,
    prepared: &Prepared,
    apart: &PartialAggregation,
    sets: &[Arc<str>],
    values: &[BinaryValue],
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    let types: Vec<TypeId> = apart.columns.iter().map(|(ty, _)| *ty).collect();
    let combine: Vec<Combine> = apart.columns.iter().map(|(_, combine)| *combine).collect();
    let answers =
        results::collect_rows_from_all(backend, sets, (&apart.text, values), &types, ROWS_MAX, deadline).await?;
    let groups = merge_groups(answers, &combine, &types)?;
    let rest = match prepared.query() {
        Some(query) => apart.final_query(query, groups)?,
        None => None,
    };
    let rest = rest.ok_or_else(|| SqlError::internal("partial aggregates have no query"))?;
    Ok(gather::without_remote_tables(
        &backend.core,
        &backend.catalog(),
        statement_fragment(prepared, Statement::Query(Box::new(rest)))?,
    ))
}

/// Runs a query on these replica sets and merges the results.
pub(crate) async fn collect_and_merge(
    backend: &mut Backend,
    sets: &[Arc<str>],
    (text, values): (&str, &[BinaryValue]),
    types: &[TypeId],
    merge: &MergePlan,
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let answers = results::collect_rows_from_all(backend, sets, (text, values), types, ROWS_MAX, deadline).await?;
    let (mut rows, order, limit) = match merge {
        MergePlan::Append => (answers, &[][..], None),
        MergePlan::Sort { order, limit } => (answers, order.as_slice(), *limit),
        MergePlan::Groups { columns, order } => (merge_groups(answers, columns, types)?, order.as_slice(), None),
        MergePlan::PartialAggregates(_) => {
            return Err(SqlError::internal("partial aggregates cannot be returned as a result").into());
        }
    };
    rows.sort_by(|one, other| compare_rows(one, other, order, types));
    rows.truncate(limit.unwrap_or(usize::MAX));
    Ok(rows)
}

/// Collects the rows that one replica set returns for a statement. Fails if there are more than `most`.
pub(crate) async fn collect_remote_rows(
    backend: &mut Backend,
    set: &Arc<str>,
    (text, values): (&str, &[BinaryValue]),
    types: &[TypeId],
    most: usize,
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    pool::with_participant(backend, set, false, deadline, async |backend, participant: &mut Participant| {
        results::queue_remote_statement(&backend.catalog(), participant, (text, values))?;
        let mut rows = Vec::new();
        loop {
            let batch = deadlock::receive_batch(backend, participant, deadline).await?;
            rows.extend(results::decode_rows(backend, &batch.rows, types.iter().copied())?);
            if rows.len() > most {
                return Err(too_many_remote_rows().into());
            }
            if batch.tag.is_some() {
                return Ok(rows);
            }
        }
    })
    .await
}
