//! The coordinator's protocol for a distributed query: start the workers, run the query, finish the workers.

use std::time::{Duration, Instant};

use cairn_sql_analytics::distributed::{
    Cluster, INPUT_LOST, Recorder, WorkerInfo, WorkerOptions, WorkerReport, add_traffic, version,
};
use cairn_sql_analytics::{Analytics, Input};
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Severity;
use cairn_sql_exec::execute::row_buffer::RowBuffer;
use cairn_sql_exec::execute::select;
use cairn_sql_exec::execute::stages::statement_fragment;
use cairn_sql_exec::execute::statements::defer_notices;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_types::{Datum, SqlError, SqlState};
use futures::future::{join_all, select_all};
use serde::de::DeserializeOwned;

use super::THRESHOLD_SETTING;
use super::participant::WorkerRequest;
use super::sources::{self, Sources};
use crate::commit::messages::{self, Request};
use crate::participant::pool::{self, Participant};
use crate::query::gather::without_remote_tables;
use crate::state::RemoteStateExt;
use crate::transaction::{deadlock, snapshot};

/// How long an interrupted statement waits for its workers to stop. A participant that takes longer is closed.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A query with its participants.
struct Execution<'a> {
    prepared: &'a Prepared,
    query: &'a Query,
    params: &'a [Datum],
    deadline: Option<Instant>,
    sources: Sources,
    /// In the order of the shards.
    participants: Vec<Participant>,
}

/// The rows of an attempt, or the error of the query itself, which leaves the participants usable.
type Outcome = Result<RowBuffer, SqlError>;

/// Runs a query on workers. Returns `None` if they cannot run it.
///
/// Workers read only distributed tables, whose DDL also locks their ancestors, so partitions need no locks.
pub(super) async fn run(
    backend: &mut Backend,
    prepared: &Prepared,
    query: &Query,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<RowBuffer>, Failure> {
    let Some(sources) = sources::of(backend, query, params)? else { return Ok(None) };
    snapshot::hold_statement_snapshot(backend, &sources.shards, deadline).await?;
    let mut execution = Execution { prepared, query, params, deadline, sources, participants: Vec::new() };
    let done = async {
        for shard in &execution.sources.shards {
            execution.participants.push(pool::acquire_participant(backend, shard, false, deadline).await?);
        }
        if !backend.interruptible(deadline, all_have_workers(&mut execution.participants)).await?? {
            return Ok(None);
        }
        for spills in [false, true] {
            let mut error = match execution.attempt(backend, spills).await? {
                Ok(rows) => return Ok(Some(rows)),
                Err(error) => error,
            };
            let state = error.state();
            if ![SqlState::OUT_OF_MEMORY, SqlState::FEATURE_NOT_SUPPORTED, INPUT_LOST].contains(&state) {
                return Err(Failure::from(error));
            }
            error.fields_mut().message.insert_str(0, "retrying a distributed query with another plan: ");
            defer_notices(backend, &mut vec![(Severity::Debug, error)]);
            if state != SqlState::OUT_OF_MEMORY {
                break;
            }
        }
        Ok(None)
    };
    let done: Result<Option<RowBuffer>, Failure> = done.await;
    if done.is_err() {
        // The transaction may stay open, because it has a savepoint.
        let stopped = ask_all::<WorkerReport>(&mut execution.participants, |_| WorkerRequest::Finish);
        drop(backend.core.timeout(STOP_TIMEOUT, stopped).await);
    }
    for participant in execution.participants {
        pool::release_participant(backend.remote_state.get_mut(), participant);
    }
    done
}

impl Execution<'_> {
    async fn attempt(&mut self, backend: &mut Backend, spills: bool) -> Result<Outcome, Failure> {
        let sessions: Vec<_> = self.participants.iter().map(Participant::remote_id).collect();
        let started = ask_all::<WorkerInfo>(&mut self.participants, |index| WorkerRequest::Start {
            version: version(),
            options: WorkerOptions { index, count: sessions.len(), spills },
            tables: self.sources.names[index].clone(),
        });
        let workers = deadlock::await_remote(backend, &sessions, self.deadline, started).await??;
        let (recorder, refused) = (Recorder::default(), || SqlError::unsupported("a worker on this shard"));
        let outcome = match workers {
            Some(workers) => {
                let cluster = Cluster { tables: self.sources.tables.clone(), workers, spills };
                self.collect(backend, cluster, recorder.clone()).await?
            }
            None => Err(refused()),
        };
        let finished = ask_all::<WorkerReport>(&mut self.participants, |_| WorkerRequest::Finish);
        let Some(mut reports) = backend.interruptible(self.deadline, finished).await?? else {
            return Ok(Err(refused()));
        };
        if let Some(measured) = &self.prepared.measured {
            reports.push(recorder.report());
            add_traffic(measured, &reports);
        }
        Ok(outcome.map_err(|error| match error.state() == INPUT_LOST {
            true => reports.iter().find_map(WorkerReport::error).unwrap_or(error),
            false => error,
        }))
    }

    /// Runs the query and buffers its rows. Fails as soon as any participant is lost, because the result needs the
    /// reports of all workers. The streams do not show the loss of a worker that has already sent its rows.
    async fn collect(
        &mut self,
        backend: &mut Backend,
        cluster: Cluster,
        recorder: Recorder,
    ) -> Result<Outcome, Failure> {
        let mut local = statement_fragment(self.prepared, Statement::Query(Box::new(self.query.clone())))?;
        local.measured.clone_from(&self.prepared.measured);
        let (local, quota) = (without_remote_tables(&backend.core, &backend.catalog(), local), backend.memory_quota());
        let start = |analytics: &Analytics, input: Input| {
            analytics.run_distributed(self.query.clone(), cluster, recorder, input, quota)
        };
        let mut running =
            select::start_on_pool(backend, Box::new(start), None, &local, self.params, self.deadline).await?;
        let mut result = RowBuffer::default();
        let core = backend.core.clone();
        let sessions = self.participants.iter_mut().map(|participant| &mut participant.remote);
        let mut lost = select_all(sessions.map(|session| Box::pin(session.until_lost(&core))));
        loop {
            let batch = tokio::select! {
                biased;
                (error, _, _) = &mut lost => return Err(error.into()),
                batch = backend.interruptible(self.deadline, running.rows.next()) => batch?,
            };
            match batch {
                Some(Ok(rows)) => result.add(rows, backend, self.deadline).await?,
                Some(Err(error)) => return Ok(Err(error)),
                None => return Ok(Ok(result)),
            }
            backend.yield_and_check(self.deadline).await?;
        }
    }
}

/// Returns whether every shard knows worker requests. An unknown request would abort its transaction.
async fn all_have_workers(participants: &mut [Participant]) -> Result<bool, SqlError> {
    let probe = format!("SELECT pg_catalog.current_setting('{THRESHOLD_SETTING}', true)");
    let replies = join_all(participants.iter_mut().map(|participant| participant.remote.command(&probe))).await;
    let replies = replies.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(replies.iter().all(|rows| rows.iter().flatten().flatten().any(|value| !value.is_empty())))
}

/// Sends a request to each participant that has none in flight. Returns `None` if any replies with null.
async fn ask_all<T: DeserializeOwned>(
    participants: &mut [Participant],
    request: impl Fn(usize) -> WorkerRequest,
) -> Result<Option<Vec<T>>, SqlError> {
    let replies = participants.iter_mut().enumerate().map(|(index, participant)| {
        let query = Request::Worker(request(index)).to_query();
        async move {
            match participant.remote.in_flight {
                true => Ok(None),
                false => messages::send::<Option<T>>(&mut participant.remote, &participant.replica_set, &query).await,
            }
        }
    });
    let replies = join_all(replies).await.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(replies.into_iter().collect())
}
