//! MERGE into a remote table. The coordinator determines the action for each row, and applies the actions clause by
//! clause.

use std::collections::BTreeSet;
use std::time::Instant;

use cairn_sql_binder::merge::{Merge, MergeAction, Values};
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify::WriteResult;
use cairn_sql_exec::execute::remote_routines::TableWatch;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_short::distributed;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::dml::by_coordinator::{self, eval_with_columns};
use crate::dml::insert;
use crate::dml::keyed::{RowKey, RowOperation};
use crate::execute::unsupported;
use crate::query::evaluate;

/// Returns the columns that a clause assigns, with their expressions.
fn assignments_of(action: &MergeAction) -> Vec<&(usize, Expr)> {
    match action {
        MergeAction::Update(values) => values.columns.iter().collect(),
        MergeAction::Insert { values, defaults } => values.columns.iter().chain(defaults).collect(),
        MergeAction::Nothing | MergeAction::Delete => Vec::new(),
    }
}

pub(crate) async fn run_remote_merge(
    backend: &mut Backend,
    merge: &Merge,
    write: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    let table = &merge.table;
    let is_followed =
        |(other, _): &(_, _)| backend.catalog().table(*other).is_some_and(|other| !other.triggers.is_empty());
    if !table.triggers.is_empty() || table.referenced_by.iter().any(is_followed) {
        return Err(unsupported("MERGE into a table with triggers").into());
    }
    if table.clusters.is_empty() {
        return Err(unsupported("MERGE that changes a primary key with ON UPDATE actions on other replica sets")
            .hint("Use UPDATE ... FROM.")
            .into());
    }
    by_coordinator::expect_row_movement(backend, write.statement())?;
    let changes = |row: &[Datum]| !row[0].is_null() && row.last().is_some_and(|what| !what.is_null());
    let found =
        by_coordinator::select_and_lock_targets(backend, table, &merge.row_query(), write, params, deadline, changes)
            .await?;
    let watch = TableWatch::begin(backend, table);
    let (mut by_clause, mut seen) = (vec![Vec::new(); merge.clauses.len()], BTreeSet::new());
    for row in &found {
        let Some((at, inputs)) = clause_of(row)? else { continue };
        if merge.clauses[at].matched && !seen.insert(RowKey(table).bytes(row)?) {
            return Err(distributed::merged_twice().into());
        }
        let values = |context: &EvalContext<'_>| clause_values(merge, at, row, &inputs, params, context);
        by_clause[at].push(evaluate::evaluate_row(backend, params, deadline, values).await?);
    }
    if by_clause.iter().map(Vec::len).sum::<usize>() > 1 {
        watch.refuse_access(backend, "MERGE")?;
    }
    let mut count = 0;
    // Apply deletes, then updates, then inserts, so that keys are freed before they are reused.
    let mut clauses: Vec<_> = merge.clauses.iter().zip(by_clause).filter(|(_, rows)| !rows.is_empty()).collect();
    clauses.sort_by_key(|(clause, _)| (!clause.matched, !matches!(clause.action, MergeAction::Delete)));
    for (clause, rows) in clauses {
        let columns: Vec<usize> = assignments_of(&clause.action).iter().map(|(column, _)| *column).collect();
        count += match clause.action {
            MergeAction::Nothing => 0,
            MergeAction::Delete => {
                by_coordinator::change_remote_rows(backend, table, RowOperation::Delete, &rows, false, deadline)
                    .await?
                    .len()
            }
            MergeAction::Update(_) => by_coordinator::change_remote_rows(
                backend,
                table,
                RowOperation::Update(&columns),
                &rows,
                false,
                deadline,
            )
            .await?
            .len(),
            MergeAction::Insert { .. } => {
                let new = rows.len();
                insert::insert_remote_rows_silently(backend, table, &columns, rows, deadline).await?;
                new
            }
        };
    }
    Ok(WriteResult { count: count as u64, rows: Vec::new() })
}

/// Returns the number of the clause that applies to a joined row, and the inputs of that clause's expressions.
fn clause_of(row: &[Datum]) -> Result<Option<(usize, Vec<&Datum>)>, SqlError> {
    let Some(Datum::Record(what)) = row.last() else { return Ok(None) };
    let mut fields = what.typed().map(|(_, field)| field);
    let Some(Datum::Int4(at)) = fields.next() else { return Err(SqlError::internal("MERGE row has no clause number")) };
    Ok(Some((*at as usize, fields.collect())))
}

/// Returns the key of the target row, unless the clause inserts, followed by the values that the clause assigns.
fn clause_values(
    merge: &Merge,
    clause: usize,
    row: &[Datum],
    inputs: &[&Datum],
    params: &[Datum],
    context: &EvalContext<'_>,
) -> Result<Vec<Datum>, SqlError> {
    let clause = &merge.clauses[clause];
    let mut new = if clause.matched { row[..RowKey(&merge.table).len()].to_vec() } else { Vec::new() };
    if let MergeAction::Update(Values { rel, .. }) | MergeAction::Insert { values: Values { rel, .. }, .. } =
        &clause.action
    {
        let input = |of: RelId, at: usize| inputs.get(at).filter(|_| of == *rel).map(|value| (*value).clone());
        for (_, value) in assignments_of(&clause.action) {
            new.push(eval_with_columns(value, &input, params, context)?);
        }
    }
    Ok(new)
}
