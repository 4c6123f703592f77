//! Row locking (FOR UPDATE, FOR SHARE) for queries that cannot be pushed down. The coordinator finds the rows, and then
//! locks them by key on their replica sets.
//!
//! Under READ COMMITTED a row can change between these steps. The coordinator therefore repeats the query until every
//! result row was locked before the query ran.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::remote::{TableReference, TableRows};
use cairn_sql_binder::tree::{LockWait, Query, Statement};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_binder::{LockQuery, NamedLock};
use cairn_sql_catalog::Oid;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::stages::{self, statement_fragment};
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_short::lock_named;
use cairn_sql_types::{Datum, SqlError};

use crate::dml::keyed::{self, RowKey};
use crate::query::{fetch, fetched, gather};
use crate::state::RemoteStateExt;
use crate::transaction::move_cursors;

/// Maximum number of attempts while concurrent transactions change the rows.
pub(crate) const MAX_ATTEMPTS: usize = 20;

/// Returns the 40001 error for rows that changed during every attempt.
pub(crate) fn retries_exhausted() -> SqlError {
    serialization_failure("could not serialize access due to concurrent update")
        .isolation_conflict()
        .detail("Other transactions changed the target rows during every attempt to lock them.")
}

/// For each locking clause of a query, the keys tried so far and whether their rows were locked.
struct LockAttempts(Vec<BTreeMap<Vec<u8>, bool>>);

/// Returns the key of the row to lock, or `None` if an outer join found no match.
fn lock_key_of<'r>(lock: &NamedLock, row: &'r [Datum]) -> Option<&'r [Datum]> {
    Some(&row[lock.at..]).filter(|key| !key[0].is_null())
}

impl LockAttempts {
    /// Returns whether all source rows of a result row are locked, or `None` if some have not been tried.
    fn is_locked(&self, locks: &[NamedLock], row: &[Datum]) -> Result<Option<bool>, SqlError> {
        let mut all = Some(true);
        for (lock, tried) in locks.iter().zip(&self.0) {
            let Some(key) = lock_key_of(lock, row) else { continue };
            match tried.get(&RowKey(&lock.table).bytes(key)?) {
                Some(true) => {}
                Some(false) => return Ok(Some(false)),
                None => all = None,
            }
        }
        Ok(all)
    }
}

/// Returns whether each statement of the current transaction takes a new snapshot.
pub(crate) fn is_read_committed(transaction: &TransactionState) -> bool {
    let level = transaction.active_ref().map(|active| active.isolation);
    matches!(level, Some(IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted))
}

/// Returns a query that READ COMMITTED can repeat after locking its rows: its volatile init plans have run.
pub(crate) async fn repeatable_query(
    backend: &mut Backend,
    query: &Query,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Query, Failure> {
    let mut query = query.clone();
    while is_read_committed(&backend.state)
        && let Some(plan) = query.first_volatile_init_plan()
    {
        let rows = stages::run_distributed_query(backend, plan, prepared, params, deadline).await?;
        query.replace_volatile_init_plan(rows);
    }
    Ok(query)
}

/// Returns a query that needs no further remote access: its remote rows have been fetched and, if required, locked.
pub(crate) async fn gather_and_lock_remote_rows(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    let Some(query) = prepared.query() else { return Ok(prepared) };
    let is_remote = |lock: &NamedLock| !lock.table.clusters.is_empty();
    let Some(wanted) = query.lock_query().filter(|wanted| wanted.locks.iter().any(is_remote)) else {
        return gather::gather_remote_rows(backend, prepared, params, deadline).await;
    };
    move_cursors::lock_for_statement(backend, &prepared, params, deadline).await?;
    let rows = lock_query_rows(backend, query, &wanted, &prepared, params, deadline).await?;
    let query = Query::of_rows(query.columns.clone(), rows);
    Ok(gather::without_remote_tables(
        &backend.core,
        &backend.catalog(),
        statement_fragment(&prepared, Statement::Query(Box::new(query)))?,
    ))
}

/// Fetches the remote tables that satisfy `wanted`, for a plan that locks their rows as it reads them. Such a plan cannot
/// restart, so under READ COMMITTED every fetched row for which it might wait is locked beforehand.
pub(crate) async fn fetch_for_locking(
    backend: &mut Backend,
    statement: &mut Statement,
    wanted: impl Fn(&TableReference) -> bool,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<TableRows, Failure> {
    let (catalog, clauses, mut locked) = (backend.catalog(), statement.locking_clauses(), BTreeSet::new());
    for _ in 0..MAX_ATTEMPTS {
        let found = fetch::fetch_remote_tables(backend, statement, &wanted, params, deadline).await?;
        let locked_before = locked.len();
        for (rel, clause) in clauses.iter().flat_map(|clause| clause.relations.iter().map(move |rel| (*rel, clause))) {
            let Some(table) = found.get(&rel).and_then(|rows| catalog.table(Oid(rows.fetched_table()?))) else {
                continue;
            };
            if table.clusters.is_empty() {
                backend.require_catalog_shard()?;
            }
            if clause.wait != LockWait::Wait || !is_read_committed(&backend.state) {
                continue;
            }
            let (key, mut new) = (RowKey(table), Vec::new());
            for row in backend.with_eval_context(|context| fetched::all_rows(&found[&rel], context))? {
                let values = key.of_row(&row);
                new.extend(locked.insert((rel, key.bytes(&values)?)).then_some(values));
            }
            let new = Vec::from_iter(new.iter().map(Vec::as_slice));
            backend.remote_state.get_mut().only_reads = false;
            Box::pin(keyed::lock_by_key(backend, table, &new, (clause.strength, clause.wait), deadline)).await?;
        }
        if locked.len() == locked_before {
            return Ok(found);
        }
    }
    Err(retries_exhausted().into())
}

async fn lock_query_rows(
    backend: &mut Backend,
    query: &Query,
    wanted: &LockQuery,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let (skip, most) = stages::locked_row_window(backend, query, wanted, params)?;
    let most = most.map_or(usize::MAX, |most| most.saturating_add(skip));
    let mut tried = LockAttempts(vec![BTreeMap::new(); wanted.locks.len()]);
    let repeated = repeatable_query(backend, &wanted.query, prepared, params, deadline).await?;
    for _ in 0..MAX_ATTEMPTS {
        let rows = stages::run_distributed_query(backend, repeated.clone(), prepared, params, deadline).await?;
        let (mut answer, mut rest, mut is_sure) = (Vec::new(), &rows[..], true);
        // Lock no more rows than the LIMIT still needs. SKIP LOCKED may make further batches necessary.
        while answer.len() < most && !rest.is_empty() {
            let next;
            (next, rest) = rest.split_at(rest.len().min(most - answer.len()));
            let locks_now = try_lock_result_rows(backend, &wanted.locks, next, &mut tried, params, deadline).await?;
            is_sure &= !(locks_now && is_read_committed(&backend.state));
            for row in next {
                if tried.is_locked(&wanted.locks, row)? == Some(true) {
                    answer.push(row[..wanted.visible].to_vec());
                }
            }
        }
        if is_sure {
            return Ok(answer.split_off(skip.min(answer.len())));
        }
    }
    Err(retries_exhausted().into())
}

/// Tries to lock the source rows of these result rows that have not been tried yet. Returns whether there were any.
async fn try_lock_result_rows(
    backend: &mut Backend,
    locks: &[NamedLock],
    rows: &[Vec<Datum>],
    tried: &mut LockAttempts,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<bool, Failure> {
    let mut any = false;
    for (at, lock) in locks.iter().enumerate() {
        let mut new = BTreeMap::new();
        for row in rows {
            if let (Some(key), None) = (lock_key_of(lock, row), tried.is_locked(locks, row)?) {
                new.insert(RowKey(&lock.table).bytes(key)?, key);
            }
        }
        new.retain(|bytes, _| !tried.0[at].contains_key(bytes));
        any |= !new.is_empty();
        let keys: Vec<&[Datum]> = new.values().copied().collect();
        let got: Vec<bool> = match lock.table.clusters.is_empty() {
            true => lock_local_rows(backend, lock, &keys, params, deadline).await?,
            false => {
                let got = keyed::lock_by_key(backend, &lock.table, &keys, (lock.strength, lock.wait), deadline).await?;
                new.keys().map(|bytes| got.contains(bytes)).collect()
            }
        };
        tried.0[at].extend(new.into_keys().zip(got));
    }
    Ok(any)
}

async fn lock_local_rows(
    backend: &mut Backend,
    lock: &NamedLock,
    keys: &[&[Datum]],
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<bool>, Failure> {
    let locks = [NamedLock { at: 0, ..lock.clone() }];
    let keys: Vec<Vec<Datum>> = keys.iter().map(|key| key.to_vec()).collect();
    // Earlier reads stay valid, so a lock wait must not restart the statement.
    backend.mark_progress();
    loop {
        match backend.run_on_core(|exec, _| lock_named(&locks, &keys, exec), params) {
            Ok(got) => return Ok(got),
            Err(stop) => backend.resolve_stop(stop, deadline).await?,
        }
        if !backend.resume_statement()? {
            return Err(retries_exhausted().into());
        }
    }
}
