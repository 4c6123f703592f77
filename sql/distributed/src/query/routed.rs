//! The routed path of the [statement pipeline](cairn_sql_exec::pipeline): a coordinator's statement that one shard runs
//! unchanged. The coordinator lists the tables, hashes the key and passes the statement on. Everything else that the
//! general path tests for each execution is decided once for each plan.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::slots::sources;
use cairn_sql_exec::execute::remote_routines;
use cairn_sql_exec::execute::remote_views;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, needs_end_statement};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::{Datum, SqlError};

use crate::participant::sole;
use crate::platform::needs_shards;
use crate::query::admission::{Admission, admission};
use crate::query::compiled::{self, Compiled};
use crate::state::RemoteStateExt;
use crate::transaction::{move_cursors, snapshot};

/// The compiled form of a plan that may take this path.
struct Routable(Option<Rc<Compiled>>);

/// A statement that has locked its tables, with its shard.
pub struct Route {
    compiled: Rc<Compiled>,
    shard: Arc<str>,
    is_autocommit: bool,
}

/// Runs the admit, begin and lock stages on a coordinator. Returns `None` if the statement needs the general path.
pub fn begin(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
) -> Result<Option<Route>, SqlError> {
    if prepared.tables().is_empty() || !pipeline::routed::is_allowed(backend, prepared) {
        return Ok(None);
    }
    let routable = prepared.attachment(|| Routable(classify(backend, prepared)));
    let Some(compiled) = routable.0.clone().filter(|_| admission(backend, prepared) == Admission::Run) else {
        return Ok(None);
    };
    let Some(shard) = compiled::choose_shard(backend, prepared, params) else { return Ok(None) };
    let is_autocommit = options.alone && matches!(backend.state, TransactionState::Idle);
    Ok(pipeline::routed::begin_and_lock(backend, prepared)?.then_some(Route { compiled, shard, is_autocommit }))
}

#[cold]
fn classify(backend: &mut Backend, prepared: &Prepared) -> Option<Rc<Compiled>> {
    let catalog = backend.catalog();
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    let needs_more = prepared.utility().is_some()
        || sources::reads_current_lsn(prepared)
        || move_cursors::uses_moving_table(&catalog, prepared)
        || tables.any(|table| table.is_partitioned() && !table.is_distributed());
    (!needs_more).then(|| compiled::compiled(backend, prepared)).filter(|it| matches!(**it, Compiled::Unchanged(_)))
}

/// Runs the snapshot, execute and finish stages.
#[inline(never)]
pub fn run<'a>(
    backend: &'a mut Backend,
    route: Route,
    prepared: Rc<Prepared>,
    (params, options): (&'a [Datum], ResultOptions<'a>),
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    needs_shards(async move {
        let statement = StatementContext::new(backend, &prepared, params, options);
        let done = execute(backend, &route, &statement, &mut client).await;
        pipeline::conclude(backend, &prepared, done, &mut client)
    })
}

async fn execute(
    backend: &mut Backend,
    route: &Route,
    statement: &StatementContext<'_>,
    client: &mut ClientRef<'_>,
) -> Result<Completed, Failure> {
    let StatementContext { prepared, params, options, deadline } = *statement;
    let (Compiled::Unchanged(unchanged), Some(bound)) = (&*route.compiled, prepared.statement()) else {
        unreachable!("`classify` admits only statements that are sent unchanged")
    };
    // A transaction that is this statement, or has no other participant, uses the snapshot of that shard.
    if !route.is_autocommit && sole::shard(backend) != Some(&route.shard) {
        Box::pin(snapshot::begin_distributed_read(backend, prepared, options.alone, deadline)).await?;
    }
    debug_assert!(
        route.is_autocommit
            || !snapshot::snapshot_predates_move(
                &backend.catalog(),
                &backend.state,
                backend.remote_state.get(),
                prepared
            ),
        "the shard may lack rows that have moved"
    );
    remote_views::number_statement(backend, prepared);
    remote_routines::count_accesses(backend, prepared);
    compiled::begin_access(backend, prepared, bound)?;
    let is_whole = options.alone && !backend.in_block();
    let target = compiled::ShardTarget { statement: unchanged, shard: &route.shard, params, is_whole };
    let completed = compiled::run_on_shard(backend, prepared, target, options, deadline, client).await?;
    if needs_end_statement(backend) {
        Box::pin(backend.end_statement(deadline, client)).await?;
    }
    Ok(completed)
}
