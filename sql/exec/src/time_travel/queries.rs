//! Statements with past queries. Such a statement is bound three times: when it is prepared, to describe it; when it
//! runs, to find its past queries and their times; and once more with their rows.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::Bound;
use cairn_sql_binder::time_travel::{History, PointInTime};
use cairn_sql_binder::tree::{Expr, OutputColumn};
use cairn_sql_catalog::Catalog;
use cairn_sql_parser::files::FileRelation;
use cairn_sql_parser::{ParsedStatement, ast};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::{rows, snapshot};
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::core::activity;
use crate::execute::row_buffer::BufferedResult;
use crate::execute::select;
use crate::execute::statements::{self, Completed, ResultOptions};
use crate::failure::{Failure, txn_error};
use crate::layers::{RemoteSlot, Slot};
use crate::plan::prepared::Prepared;
use crate::plan::{prepare, revalidate};
use crate::quota;
use crate::transaction::state::TransactionState;

/// The past queries of the running statement. They stay fixed if concurrent DDL causes it to be bound again.
pub(crate) struct PastQueries {
    text: Rc<str>,
    params: Vec<Datum>,
    by_clause: RefCell<BTreeMap<u32, PastQuery>>,
}

struct PastQuery {
    at: Timestamp,
    catalog: Arc<Catalog>,
    bound: Option<Bound>,
    rows: Option<Arc<BufferedResult>>,
}

/// The binder's access to the past for one statement.
pub(crate) struct StatementHistory<'a> {
    backend: &'a Backend,
    /// `None` if the statement is only being described.
    running: Option<&'a PastQueries>,
}

impl<'a> StatementHistory<'a> {
    pub(crate) fn new(backend: &'a Backend, statement: &ParsedStatement) -> Self {
        let is_this = |running: &&PastQueries| backend.call_depth() == 0 && *running.text == *statement.text();
        Self { backend, running: backend.statement.past_queries.as_deref().filter(is_this) }
    }

    /// Keeps a statement with past rows on the coordinator. A shard that received its text would read only its own.
    pub(crate) fn restrict(&self, prepared: Prepared) -> Prepared {
        if self.running.is_some() {
            prepared.is_shippable.get_or_init(|| false);
        }
        prepared
    }
}

impl History for StatementHistory<'_> {
    fn catalog(&self, clause: u32, time: &PointInTime) -> Result<Arc<Catalog>, SqlError> {
        let (backend, PointInTime::SystemTime(expr) | PointInTime::Before(expr)) = (self.backend, time);
        let Some(running) = self.running else {
            return match expr.any(|part| matches!(part, Expr::Param(..))) {
                true => Ok(backend.database.catalog()),
                false => snapshot::catalog_at(backend, snapshot::resolve(backend, time, &[])?),
            };
        };
        if let Some(known) = running.by_clause.borrow().get(&clause) {
            return Ok(known.catalog.clone());
        }
        let at = snapshot::resolve(backend, time, &running.params)?;
        let catalog = snapshot::catalog_at(backend, at)?;
        let query = PastQuery { at, catalog: catalog.clone(), bound: None, rows: None };
        running.by_clause.borrow_mut().insert(clause, query);
        Ok(catalog)
    }

    fn rows(&self, clause: u32, query: Bound) -> Option<Vec<Vec<Datum>>> {
        let mut all = self.running?.by_clause.borrow_mut();
        let known = all.get_mut(&clause)?;
        known.bound = Some(query);
        rows::constants(known.rows.as_ref()?).map(<[_]>::to_vec)
    }

    fn large_result(&self, clause: u32) -> Option<Arc<dyn FileRelation>> {
        let rows: Arc<BufferedResult> = self.running?.by_clause.borrow().get(&clause)?.rows.clone()?;
        if rows::constants(&rows).is_some() { None } else { Some(rows) }
    }
}

/// Runs a statement with past queries. `described` is the statement as it was prepared.
pub(super) async fn run(
    backend: &mut Backend,
    statement: &ParsedStatement,
    described: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.ensure_transaction(None)?;
    let (text, by_clause) = (statement.text().into(), RefCell::default());
    let queries = Rc::new(PastQueries { text, params: params.to_vec(), by_clause });
    let outer = backend.statement.past_queries.replace(queries.clone());
    let done = run_queries(backend, statement, described, &queries, options, client).await;
    backend.statement.past_queries = outer;
    statements::send_deferred_notices(backend, client);
    done
}

async fn run_queries(
    backend: &mut Backend,
    statement: &ParsedStatement,
    described: &Prepared,
    queries: &PastQueries,
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let (types, params, deadline) = (revalidate::params_of(described), &queries.params, backend.statement_deadline());
    let bind = |backend: &mut Backend| prepare::bind_statement(backend, statement, statement.text(), &types);
    let mut found = bind(backend)?;
    if backend.core.has_remote_tiers() {
        // A schema change or a move of rows may have been undecided when the catalogs were loaded.
        let times: Vec<_> = queries.by_clause.borrow().iter().map(|(clause, query)| (*clause, query.at)).collect();
        for (clause, at) in times {
            let past = snapshot::begin_past(backend, at, None).await?;
            backend.core.with_shard(|shard| shard.commit(past.txn)).map_err(txn_error)?;
            if let Some(catalog) = past.past {
                queries.by_clause.borrow_mut().entry(clause).and_modify(|query| query.catalog = catalog);
            }
        }
        found = bind(backend)?;
    }
    if !options.describe {
        check_columns(found.columns(), described.columns())?;
    }
    // A portal that is suspended would outlive the past transaction.
    let streams = is_past_query(&statement.tree) && options.rows_max.is_none();
    let clauses: Vec<u32> = queries.by_clause.borrow().keys().copied().collect();
    for clause in clauses {
        let take = |query: &mut PastQuery| Some((query.at, query.catalog.clone(), query.bound.take()?));
        let Some((at, catalog, bound)) = queries.by_clause.borrow_mut().get_mut(&clause).and_then(take) else {
            return Err(SqlError::internal("a past query was not bound").into());
        };
        let (current, mut columns) = (backend.catalog(), bound.columns.iter().flatten());
        if let Some(column) = columns.find(|column| !streams && has_type_changed(column.ty.id, &catalog, &current)) {
            let what =
                format!("passing past values of column \"{}\", whose type has changed, to a statement", column.name);
            return Err(SqlError::unsupported(what).hint("Cast the column to text in the past query.").into());
        }
        let version = prepare::binding_version(backend, &catalog);
        let bound = Bound { params: found.params().to_vec(), ..bound };
        let query = Rc::new(Prepared::new(queries.text.clone(), Some(bound), version));
        let past = snapshot::begin_past(backend, at, Some(catalog)).await?;
        // The query counts towards the timeout of the session's own transaction.
        if let Some((end, timeout)) = quota::transaction_deadline(backend).zip(quota::transaction_timeout(backend)) {
            past.timer.get_or_init(|| end - timeout);
        }
        let participants = std::mem::replace(&mut backend.remote_state, backend.remote.new_state());
        let outer = (std::mem::replace(&mut backend.state, TransactionState::Implicit(past)), participants);
        if streams {
            let done = match begin_query(backend, query, params, deadline).await {
                Ok(query) => select::run_query(backend, query, params, options, deadline, client).await,
                Err(failure) => Err(failure),
            };
            return_to_present(backend, outer);
            return done;
        }
        let rows = match begin_query(backend, query, params, deadline).await {
            Ok(query) => rows::read(backend, &query, params, deadline).await,
            Err(failure) => Err(failure),
        };
        return_to_present(backend, outer);
        let rows = Arc::new(rows?);
        queries.by_clause.borrow_mut().entry(clause).and_modify(|query| query.rows = Some(rows));
    }
    let rest = bind(backend)?;
    if !options.describe {
        check_columns(rest.columns(), described.columns())?;
    }
    backend.dispatcher.run_statement(backend, rest, params, options, ClientRef::new(client)).await
}

/// Returns whether a user-defined type has been dropped or has other attributes now.
fn has_type_changed(ty: TypeId, past: &Catalog, current: &Catalog) -> bool {
    let mut nested = cairn_sql_catalog::nested_types(past, [ty]).filter_map(|own| past.user_type(own));
    nested.any(|then| current.user_type(then.id).is_none_or(|now| now.attributes() != then.attributes()))
}

/// Returns whether the whole statement is one past query.
fn is_past_query(statement: &ast::Statement) -> bool {
    let ast::Statement::Query(query) = statement else { return false };
    matches!(&query.body, ast::Body::Select(select) if select.as_of.is_some() && select.into.is_none())
}

/// Checks that the result has the columns that the client was told.
fn check_columns(found: Option<&[OutputColumn]>, described: Option<&[OutputColumn]>) -> Result<(), SqlError> {
    if revalidate::same_columns(found, described) {
        return Ok(());
    }
    Err(SqlError::unsupported_message("the result had other columns at the requested time than it was prepared with")
        .hint("Write the time as a constant, or use BEGIN AS OF SYSTEM TIME."))
}

/// Begins a past query, and returns it with the rows of its remote tables.
async fn begin_query(
    backend: &mut Backend,
    mut query: Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    backend.begin_statement()?;
    snapshot::check_past_statement(backend, &query)?;
    if backend.accesses_remote_tables(&query) {
        query.is_shippable.get_or_init(|| false);
        query = backend.remote.gather_remote_rows(backend, query, params, deadline).await?;
    }
    activity::take_activity_snapshot(backend, &query);
    Ok(query)
}

/// Ends the past transaction and continues the session's own.
fn return_to_present(backend: &mut Backend, (outer, participants): (TransactionState, Slot<RemoteSlot>)) {
    backend.remote.on_abort(backend);
    backend.remote_state = participants;
    backend.statement.scratch.discard_progress();
    if let Some(past) = std::mem::replace(&mut backend.state, outer).take() {
        // It has written nothing, so a failure changes nothing.
        let _ = backend.core.with_shard(|shard| shard.commit(past.txn));
    }
}
