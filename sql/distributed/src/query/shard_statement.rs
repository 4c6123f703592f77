//! Statements for one shard that are built once and run many times.
//!
//! On the coordinator's own shard, such a statement keeps its plan, takes its parameters as values and writes its rows
//! straight to the client. Another shard gets it as a [forwarded] request. Values of user-defined types take the general
//! path, because their type IDs differ there.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::point_read::run_point_read;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_exec::transaction::handover::begin_statement_on_coordinator;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::{Datum, TypeId};

use crate::participant::connection::ExecutionMode;
use crate::participant::local::LONG_TEXT_BYTES;
use crate::participant::pool::{self, Participant};
use crate::participant::{forwarded, sole};
use crate::query::results::{self, RemoteResult};
use crate::state::RemoteStateExt;
use crate::transaction::{coordinator, deadlock, follower_reads};

/// A message has at most 65,535 values, and a forwarded request needs two of its own.
const PARAMS_MAX: usize = 1 << 15;

/// A statement that no cross-shard constraint depends on.
pub(crate) struct ShardStatement {
    text: String,
    params: Vec<TypeId>,
    columns: Vec<OutputColumn>,
    /// Whether it can be called or forwarded.
    is_callable: bool,
    /// The statement as bound on the coordinator's own shard.
    plan: RefCell<Option<Rc<Prepared>>>,
}

/// One execution of a [`ShardStatement`].
#[derive(Clone, Copy)]
pub(crate) struct Execution<'a> {
    pub(crate) shard: &'a Arc<str>,
    pub(crate) params: &'a [Datum],
    /// The caller has already described the rows.
    pub(crate) options: ResultOptions<'a>,
    /// Set if the statement is a transaction of its own on the shard.
    pub(crate) alone: Option<ExecutionMode>,
    pub(crate) deadline: Option<Instant>,
}

impl ShardStatement {
    pub(crate) fn new(text: String, params: Vec<TypeId>, columns: Vec<OutputColumn>) -> Self {
        let mut types = params.iter().copied().chain(columns.iter().map(|column| column.ty.id));
        let is_callable =
            text.len() <= LONG_TEXT_BYTES && params.len() < PARAMS_MAX && !types.any(|ty| ty.is_user_defined());
        Self { text, params, columns, is_callable, plan: RefCell::default() }
    }

    /// Runs the statement in the current transaction, and returns its rows.
    pub(crate) async fn collect(
        &self,
        backend: &mut Backend,
        shard: &Arc<str>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let formats = Formats::default();
        let options = ResultOptions { formats: &formats, rows_max: Some(0), describe: false, alone: false };
        let execution = Execution { shard, params, options, alone: None, deadline };
        Ok(match self.run(backend, execution, &mut ClientRef::new(&mut NullClient)).await? {
            Completed::Suspended(pending) => pending.rows.into(),
            Completed::Tag(_) | Completed::Empty => Vec::new(),
        })
    }

    /// Runs the statement and sends its rows to the client.
    pub(crate) async fn run(
        &self,
        backend: &mut Backend,
        execution: Execution<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let Execution { shard, alone, deadline, .. } = execution;
        backend.remote_state.get_mut().skips_capture = true;
        let participant = match sole::shard(backend) == Some(shard) {
            true => sole::take(backend),
            false => Box::pin(pool::acquire_participant(backend, shard, alone.is_some(), deadline)).await,
        };
        backend.remote_state.get_mut().skips_capture = false;
        let mut participant = participant?;
        let called = match self.is_callable {
            true if participant.remote.can_forward() => {
                self.forward(backend, &mut participant, execution, client).await
            }
            true => self.call(backend, &mut participant, execution, client).await,
            false => Ok(None),
        };
        participant.remote.read_local_status();
        let mut done = match called.transpose() {
            Some(done) => done,
            None => Box::pin(self.send(backend, &mut participant, execution, client)).await,
        };
        // Commit last, so that an interruption at any earlier point leaves no change behind.
        if done.is_ok() && alone.is_some() && participant.remote.in_flight {
            done = Box::pin(coordinator::commit_one_phase(backend, &mut participant, deadline))
                .await
                .map_err(Failure::from)
                .and(done);
        }
        pool::release_participant(backend.remote_state.get_mut(), participant);
        done
    }

    async fn send(
        &self,
        backend: &mut Backend,
        participant: &mut Participant,
        execution @ Execution { params, alone, .. }: Execution<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let values = results::encode_values(backend, self.params.iter().copied().zip(params))?;
        let (mode, remote) = (alone.unwrap_or(ExecutionMode::Incremental), &mut participant.remote);
        results::queue_remote_statement_with_mode(&backend.catalog(), mode, remote, (&self.text, &values))?;
        self.receive(backend, participant, execution, client).await
    }

    /// Sends a forwarded request. Most replies arrive in one piece, and go to the client from the connection's buffer.
    async fn forward(
        &self,
        backend: &mut Backend,
        participant: &mut Participant,
        execution @ Execution { params, options, alone, deadline, .. }: Execution<'_>,
        client: &mut impl Client,
    ) -> Result<Option<Completed>, Failure> {
        participant.remote.forward(backend, (&self.text, &self.params), params, alone)?;
        if options.rows_max.is_none() || self.columns.is_empty() {
            let id = [participant.remote_id()];
            let arrived = deadlock::await_remote(backend, &id, deadline, participant.remote.wait_for_reply()).await?;
            arrived.map_err(|error| follower_reads::translate_error(&backend.core, error))?;
            let send_row = |row: &[u8]| forwarded::send_row(backend, &self.columns, options.formats, row, client);
            if let Some(tag) = participant.remote.take_whole_reply(send_row)? {
                return Ok(Some(Completed::Tag(tag)));
            }
        }
        Box::pin(self.receive(backend, participant, execution, client)).await.map(Some)
    }

    /// Passes the rows of the queued statement to the client.
    async fn receive(
        &self,
        backend: &mut Backend,
        participant: &mut Participant,
        Execution { options, deadline, .. }: Execution<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let mut answer = RemoteResult { options, ..RemoteResult::buffered(&self.columns, options.formats) };
        results::forward_remote_rows(backend, participant, &mut answer, deadline, client).await?;
        Ok(answer.finish())
    }

    /// Calls a local participant. Returns `None` if the statement must be sent instead.
    async fn call(
        &self,
        backend: &mut Backend,
        participant: &mut Participant,
        Execution { params, options, alone, deadline, .. }: Execution<'_>,
        client: &mut impl Client,
    ) -> Result<Option<Completed>, Failure> {
        let (replica_set, process) = (&participant.replica_set, participant.remote.process);
        let Some((shard, steps)) = participant.remote.local_shard() else { return Ok(None) };
        let cancel = shard.backend.cancel.clone();
        begin_statement_on_coordinator(backend, &mut shard.backend);
        // A held statement's rows must not be flushed by its participant.
        shard.backend.output_control().is_held = backend.output_control().is_held;
        let mut work = pin!(async {
            let begun = shard.begin_request(steps).await;
            steps.clear();
            begun?;
            let Some(plan) = self.local_plan(&mut shard.backend) else { return Ok(None) };
            let options = ResultOptions { describe: false, alone: alone.is_some(), ..options };
            let done = execute(&mut shard.backend, plan, params, options, client).await;
            shard.end_request(done, false).await.map(Some)
        });
        if let Poll::Ready(done) = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await {
            return done;
        }
        match Box::pin(deadlock::await_remote(backend, &[(replica_set.clone(), process)], deadline, &mut work)).await {
            Ok(done) => done,
            Err(reason) => {
                // The participant stays usable, so that ROLLBACK TO can recover the transaction.
                cancel.raise();
                drop(work.await);
                cancel.clear();
                Err(reason.into())
            }
        }
    }

    /// Returns the shard's plan, unless it fails to bind or has other types.
    fn local_plan(&self, shard: &mut Backend) -> Option<Rc<Prepared>> {
        let cached = self.plan.borrow().clone();
        cached.filter(|plan| is_plan_current(shard, plan) && !plan.depends_on_session()).or_else(|| {
            let plan = prepare::prepare_one(shard, &self.text, &self.params).ok()?;
            let type_of = |column: &OutputColumn| column.ty.id;
            let has_same_types = plan.params().iter().map(|ty| ty.id).eq(self.params.iter().copied())
                && plan.columns().unwrap_or(&[]).iter().map(type_of).eq(self.columns.iter().map(type_of));
            (has_same_types && plan.notices().is_empty()).then(|| self.plan.borrow_mut().insert(plan).clone())
        })
    }
}

/// Runs a statement in a participant's backend. A suspended query is finished, because its portal is the coordinator's.
pub(crate) async fn execute(
    shard: &mut Backend,
    plan: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    if options.rows_max.is_none()
        && matches!(shard.state, TransactionState::Idle)
        && let Some(completed) = run_point_read(shard, &plan, params, options, client)
    {
        return Ok(completed);
    }
    let statement = StatementContext::new(shard, &plan, params, options);
    match pipeline::run(shard, &statement, client).await? {
        Completed::Suspended(mut pending) => {
            let mut all = PendingRows { rows: std::mem::take(&mut pending.rows), ..PendingRows::default() };
            while pending.more.is_some() {
                all.rows.extend(Box::pin(suspended::next_pending_row(shard, &mut pending, None)).await?);
                all.rows.append(&mut pending.rows);
            }
            Ok(Completed::Suspended(all))
        }
        completed => Ok(completed),
    }
}
