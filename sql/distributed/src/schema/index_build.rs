//! CREATE INDEX and REINDEX with CONCURRENTLY on distributed tables.
//!
//! ```text
//!   coordinator   changes its catalog |       |          | locks out the writers |                 | two-phase commit
//!   all shards                        | build | catch up |                       | lock, catch up  |
//! ```
//! Each shard builds in its part of the transaction, so after any failure no shard has the index.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::changes::rebase;
use cairn_sql_commands::ddl::concurrent_index::IndexBuilds;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::remote::IndexBuildPhase;
use cairn_sql_types::{SqlError, SqlState};
use futures::future::try_join_all;
use serde::{Deserialize, Serialize};

use crate::commit::messages::{self, Request};
use crate::constraints::global_indexes;
use crate::participant::pool::{self, Participant};
use crate::schema::global_index_build::GlobalIndexBuild;
use crate::schema::initial_values::InitialValues;
use crate::schema::propagate;
use crate::state::RemoteStateExt;
use crate::transaction::deadlock;

/// A step of a participant. The reply is a number of changed rows.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum BuildRequest {
    /// Starts these statements.
    Start(Vec<String>),
    CatchUp,
    Finish,
}

/// A session's state between two steps.
pub(crate) enum BuildState {
    Coordinator { sets: Vec<Arc<str>>, global: Vec<GlobalIndexBuild> },
    Participant(IndexBuilds),
}

/// Serves a request in a participant's transaction.
pub(crate) async fn serve(backend: &mut Backend, request: BuildRequest) -> Result<usize, Failure> {
    let mut builds = match (backend.remote_state.get_mut().index_build.take().map(|state| *state), &request) {
        _ if backend.is_failed() || !backend.in_block() => {
            return Err(serialization_failure("a participant has already rolled back").into());
        }
        (None, BuildRequest::Start(_)) => IndexBuilds::default(),
        (Some(BuildState::Participant(builds)), _) => builds,
        _ => return Err(SqlError::internal("the participant is not building an index").into()),
    };
    backend.begin_statement()?;
    match request {
        BuildRequest::Start(statements) => {
            for text in statements {
                builds.start_part(backend, &text).await?;
                backend.begin_statement()?;
            }
        }
        BuildRequest::CatchUp => {}
        BuildRequest::Finish => return builds.finish_part(backend).await.map(|()| 0),
    }
    let rows = builds.catch_up(backend, None).await?;
    backend.remote_state.get_mut().index_build = Some(Box::new(BuildState::Participant(builds)));
    Ok(rows)
}

/// See [`cairn_sql_exec::remote::Remote::build_remote_indexes`].
pub(crate) async fn run_phase(
    backend: &mut Backend,
    phase: IndexBuildPhase<'_>,
    deadline: Option<Instant>,
) -> Result<Option<usize>, Failure> {
    if let IndexBuildPhase::Start(ddl) = phase {
        return Box::pin(start(backend, ddl, deadline)).await;
    }
    let mut state = backend.remote_state.get_mut().index_build.take();
    let Some(BuildState::Coordinator { sets, global }) = state.as_deref_mut() else {
        return Err(SqlError::internal("the coordinator is not building an index").into());
    };
    let is_last = matches!(phase, IndexBuildPhase::Finish);
    let requests = sets.iter().map(|_| if is_last { BuildRequest::Finish } else { BuildRequest::CatchUp }).collect();
    let mut rows = send_all(backend, sets, requests, deadline).await?;
    for build in global {
        rows = rows.max(Box::pin(build.catch_up(backend, is_last, deadline)).await?);
    }
    if is_last {
        Box::pin(global_indexes::sync_global_indexes(backend, true, deadline)).await?;
        // Nothing is left for `propagate_ddl`.
        backend.remote_state.get_mut().catalog_before_ddl = None;
    } else {
        backend.remote_state.get_mut().index_build = state;
    }
    Ok(Some(rows))
}

async fn start(backend: &mut Backend, ddl: &Ddl, deadline: Option<Instant>) -> Result<Option<usize>, Failure> {
    let Some(before) = backend.remote_state.get().catalog_before_ddl.clone() else { return Ok(None) };
    let (catalog, before) = (backend.catalog(), rebase(&before, &backend.database.catalog()));
    let (tables, rebuilt) = match ddl {
        Ddl::CreateIndex { table, index, .. } => {
            propagate::check_remote_index_name(backend, table, &index.name, deadline).await?;
            (vec![table.oid], &[][..])
        }
        Ddl::Reindex { tables, .. } => (tables.iter().map(|one| one.table.oid).collect(), &tables[..]),
        _ => return Ok(None),
    };
    let tables = Vec::from_iter(tables.into_iter().filter_map(|table| catalog.table(table)));
    let sets = tables.iter().flat_map(|table| table.clusters.iter().chain(&table.copies)).cloned();
    let sets = Vec::from_iter(BTreeSet::from_iter(sets));
    for set in &sets {
        match backend
            .interruptible(deadline, messages::ask::<bool>(&backend.core, set, &Request::BuildsConcurrently))
            .await?
        {
            Ok(true) => {}
            Err(error) if error.state() != SqlState::PROTOCOL_VIOLATION => return Err(error.into()),
            _ => return Ok(None),
        }
    }
    let (mut requests, mut global) = (Vec::new(), Vec::new());
    for set in &sets {
        let changes =
            propagate::commands_for(backend, set, (&*before, &*catalog), &InitialValues::default(), None, deadline)
                .await?;
        let mut commands = [changes.columns, changes.rules].concat();
        let created = commands
            .extract_if(.., |text| text.starts_with("CREATE INDEX ") || text.starts_with("CREATE UNIQUE INDEX "));
        let mut builds = Vec::from_iter(created.map(|text| text.replacen(" INDEX ", " INDEX CONCURRENTLY ", 1)));
        for one in rebuilt.iter().filter(|one| one.table.is_on(set) && !one.table.is_partitioned()) {
            let indexes = one.table.indexes.iter().filter(|index| one.has(index));
            let names = indexes.map(|index| backend.qualified_name(one.table.schema, &index.name));
            builds.extend(names.map(|name| format!("REINDEX INDEX CONCURRENTLY {name}")));
        }
        propagate::run_participant_commands(backend, set, &commands, deadline).await?;
        requests.push(BuildRequest::Start(builds));
    }
    let rows = send_all(backend, &sets, requests, deadline).await?;
    for table in tables.into_iter().filter(|table| table.spread.is_some()) {
        global.extend(Box::pin(GlobalIndexBuild::start_all(backend, table, deadline)).await?);
    }
    backend.remote_state.get_mut().index_build = Some(Box::new(BuildState::Coordinator { sets, global }));
    Ok(Some(rows))
}

/// Sends each replica set its request at the same time, and returns the greatest reply.
async fn send_all(
    backend: &mut Backend,
    sets: &[Arc<str>],
    requests: Vec<BuildRequest>,
    deadline: Option<Instant>,
) -> Result<usize, Failure> {
    for set in sets {
        // A participant that captures row changes does not bulk-load.
        let state = backend.remote_state.get_mut();
        (state.skips_capture, state.only_reads) = (true, false);
        let enlisted = pool::with_participant(backend, set, false, deadline, async |_, _| Ok(())).await;
        backend.remote_state.get_mut().skips_capture = false;
        enlisted?;
    }
    let mut parts = backend.remote_state.get_mut().take_participants(sets);
    let remotes = Vec::from_iter(parts.iter().map(Participant::remote_id));
    let replies = try_join_all(parts.iter_mut().zip(requests).map(|(part, request)| async move {
        messages::send::<usize>(&mut part.remote, &part.replica_set, &Request::IndexBuild(request).to_query()).await
    }));
    let replies = deadlock::await_remote(backend, &remotes, deadline, replies).await;
    parts.into_iter().for_each(|part| backend.remote_state.get_mut().put_back(part));
    Ok(replies??.into_iter().max().unwrap_or(0))
}
