//! Remote statement execution: sends one statement to replica sets and forwards their results to the client.
//!
//! Parameters and rows travel in PostgreSQL's binary format.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::remote::with_named_types;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::Catalog;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_types::io::{receive_from_peer, send};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::participant::connection::{ExecutionMode, RawRow, RemoteSession, RowBatch};
use crate::participant::pool::{self, Participant};
use crate::query::gather::too_many_remote_rows;
use crate::state::RemoteStateExt;
use crate::transaction::{coordinator, deadlock};

/// A parameter in binary format, with its type. `None` is NULL.
pub(crate) type BinaryValue = (TypeId, Option<Vec<u8>>);

/// The combined result of one statement from one or more replica sets.
pub(crate) struct RemoteResult<'a> {
    pub(crate) columns: &'a [OutputColumn],
    pub(crate) options: ResultOptions<'a>,
    pub(crate) held: PendingRows,
    pub(crate) sent: u64,
    pub(crate) tag_prefix: String,
    pub(crate) rows: Option<u64>,
}

impl<'a> RemoteResult<'a> {
    pub(crate) fn begin(prepared: &'a Prepared, options: ResultOptions<'a>, client: &mut impl Client) -> Self {
        options.describe_to(prepared, client);
        let columns = prepared.columns().unwrap_or(&[]);
        Self { columns, options, held: PendingRows::default(), sent: 0, tag_prefix: String::new(), rows: None }
    }

    /// Creates a result that is not sent to the client: its rows stay in `held`.
    pub(crate) fn buffered(columns: &'a [OutputColumn], formats: &'a Formats) -> Self {
        let options = ResultOptions { formats, rows_max: Some(0), describe: false, alone: false };
        Self { columns, options, held: PendingRows::default(), sent: 0, tag_prefix: String::new(), rows: None }
    }

    /// Adds the row count of a command tag to the total.
    pub(crate) fn add_command_tag(&mut self, tag: &str) {
        match tag.rsplit_once(' ').and_then(|(words, rows)| Some((words, rows.parse::<u64>().ok()?))) {
            Some((words, rows)) => {
                words.clone_into(&mut self.tag_prefix);
                self.rows = Some(self.rows.unwrap_or(0) + rows);
            }
            None => tag.clone_into(&mut self.tag_prefix),
        }
    }

    pub(crate) fn finish(self) -> Completed {
        match (self.held.rows.is_empty(), self.rows) {
            (false, _) => Completed::Suspended(self.held),
            (true, Some(rows)) => Completed::Tag(Tag::from(self.tag_prefix).with_rows(rows)),
            (true, None) => Completed::Tag(Tag::from(self.tag_prefix)),
        }
    }
}

/// Queues a statement on a participant, as part of its transaction block.
pub(crate) fn queue_remote_statement(
    catalog: &Catalog,
    participant: &mut Participant,
    statement: (&str, &[BinaryValue]),
) -> Result<(), SqlError> {
    queue_remote_statement_with_mode(catalog, ExecutionMode::Incremental, &mut participant.remote, statement)
}

/// Queues a statement and its parameters on a remote session.
pub(crate) fn queue_remote_statement_with_mode(
    catalog: &Catalog,
    mode: ExecutionMode,
    remote: &mut RemoteSession,
    (text, values): (&str, &[BinaryValue]),
) -> Result<(), SqlError> {
    let mut types: Vec<TypeId> = values.iter().map(|(ty, _)| *ty).collect();
    let text = with_named_types(text, &mut types, catalog)?;
    remote.start(&text, &types, values.iter().map(|(_, value)| value.as_deref()), mode);
    Ok(())
}

/// Runs a statement on one replica set and forwards its rows. If `alone` is set, the statement runs there as a
/// transaction of its own, in that execution mode.
pub(crate) async fn run_and_forward(
    backend: &mut Backend,
    set: &Arc<str>,
    alone: Option<ExecutionMode>,
    statement: (&str, &[BinaryValue]),
    answer: &mut RemoteResult<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    pool::with_participant(backend, set, alone.is_some(), deadline, async |backend, participant| {
        queue_remote_statement_with_mode(
            &backend.catalog(),
            alone.unwrap_or(ExecutionMode::Incremental),
            &mut participant.remote,
            statement,
        )?;
        forward_remote_rows(backend, participant, answer, deadline, client).await?;
        // Commit last, so that an interruption at any earlier point leaves no change behind.
        if alone == Some(ExecutionMode::Incremental) {
            coordinator::commit_one_phase(backend, participant, deadline).await?;
        }
        Ok(())
    })
    .await
}

/// Runs the same query on several replica sets in parallel and forwards their rows.
pub(crate) async fn run_and_forward_on_all(
    backend: &mut Backend,
    sets: &[Arc<str>],
    statement: (&str, &[BinaryValue]),
    answer: &mut RemoteResult<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    query_in_parallel(
        backend,
        sets,
        |_| statement,
        deadline,
        async |backend, participants| {
            for participant in participants {
                forward_remote_rows(backend, participant, answer, deadline, client).await?;
            }
            Ok(())
        },
    )
    .await
}

pub(crate) async fn forward_remote_rows(
    backend: &mut Backend,
    participant: &mut Participant,
    answer: &mut RemoteResult<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    loop {
        let RowBatch { rows, tag } = deadlock::receive_batch(backend, participant, deadline).await?;
        let columns = answer.columns;
        answer.held.rows.extend(decode_rows(backend, &rows, columns.iter().map(|column| column.ty.id))?);
        let most = answer.options.rows_max.unwrap_or(u64::MAX) - answer.sent;
        if most > 0 {
            let held = &mut answer.held;
            answer.sent +=
                suspended::send_pending_rows(backend, held, columns, answer.options.formats, most, deadline, client)
                    .await?;
        }
        if let Some(tag) = tag {
            answer.add_command_tag(&tag);
            return Ok(());
        }
    }
}

/// Sends a statement to each replica set. They execute in parallel while `listen` reads their results.
pub(crate) async fn query_in_parallel<'s, T>(
    backend: &mut Backend,
    sets: &[Arc<str>],
    statement: impl Fn(usize) -> (&'s str, &'s [BinaryValue]),
    deadline: Option<Instant>,
    listen: impl AsyncFnOnce(&mut Backend, &mut [Participant]) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut participants = Vec::with_capacity(sets.len());
    let mut done = Ok(());
    for (at, set) in sets.iter().enumerate() {
        done = dispatch_remote_query(backend, set, statement(at), &mut participants, deadline).await;
        if done.is_err() {
            break;
        }
    }
    let mut response = match done {
        Ok(()) => listen(backend, &mut participants).await,
        Err(error) => Err(error.into()),
    };
    let is_canceled = matches!(&response, Err(Failure::Sql(error)) if error.fields().state == SqlState::QUERY_CANCELED);
    for mut participant in participants {
        if participant.remote.in_flight && !is_canceled {
            // Drain the pending response, so that the participant remains usable after a ROLLBACK TO.
            let drained = deadlock::receive_batch(backend, &mut participant, deadline).await;
            // After too many rows the caller tries another plan, which a failed participant could not run.
            if let (Err(cause), Err(Failure::Sql(error))) = (drained, &response)
                && error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED
            {
                response = Err(cause.into());
            }
        }
        pool::release_participant(backend.remote_state.get_mut(), participant);
    }
    response
}

async fn dispatch_remote_query(
    backend: &mut Backend,
    set: &Arc<str>,
    (text, values): (&str, &[BinaryValue]),
    participants: &mut Vec<Participant>,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let mut participant = pool::acquire_participant(backend, set, false, deadline).await?;
    let sent = match queue_remote_statement(&backend.catalog(), &mut participant, (text, values)) {
        Ok(()) => backend.interruptible(deadline, participant.remote.send_pending()).await,
        Err(error) => Err(error),
    };
    participants.push(participant);
    sent?
}

/// Collects the rows that several replica sets return for the same query. Fails if there are more than `most`.
pub(crate) async fn collect_rows_from_all(
    backend: &mut Backend,
    sets: &[Arc<str>],
    statement: (&str, &[BinaryValue]),
    types: &[TypeId],
    most: usize,
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let mut answers: Vec<Vec<Vec<Datum>>> = vec![Vec::new(); sets.len()];
    let mut count = 0;
    let keep = async |_: &mut Backend, at: usize, rows: Vec<Vec<Datum>>| {
        count += rows.len();
        answers[at].extend(rows);
        if count > most { Err(too_many_remote_rows()) } else { Ok(()) }
    };
    for_each_remote_batch(backend, sets, statement, types, deadline, keep).await?;
    Ok(answers.into_iter().flatten().collect())
}

/// Runs the same query on several replica sets. Calls `take` with each batch of rows as it arrives, and with the
/// position of its sender in `sets`.
pub(crate) async fn for_each_remote_batch(
    backend: &mut Backend,
    sets: &[Arc<str>],
    statement: (&str, &[BinaryValue]),
    types: &[TypeId],
    deadline: Option<Instant>,
    mut take: impl AsyncFnMut(&mut Backend, usize, Vec<Vec<Datum>>) -> Result<(), SqlError>,
) -> Result<(), Failure> {
    query_in_parallel(
        backend,
        sets,
        |_| statement,
        deadline,
        async |backend, participants| {
            let mut in_progress = vec![true; participants.len()];
            while in_progress.contains(&true) {
                for at in 0..participants.len() {
                    if !in_progress[at] {
                        continue;
                    }
                    let batch = deadlock::receive_batch(backend, &mut participants[at], deadline).await?;
                    backend.remote_state.get_mut().fetch_budget.spend(batch.rows.len())?;
                    in_progress[at] = batch.tag.is_none();
                    if in_progress[at] {
                        backend.interruptible(deadline, participants[at].remote.send_pending()).await??;
                    }
                    let rows = decode_rows(backend, &batch.rows, types.iter().copied())?;
                    take(backend, at, rows).await?;
                }
            }
            Ok(())
        },
    )
    .await
}

/// Encodes a statement's parameters in binary format.
pub(crate) fn encode_params(
    backend: &Backend,
    prepared: &Prepared,
    params: &[Datum],
) -> Result<Vec<BinaryValue>, SqlError> {
    encode_values(backend, prepared.params().iter().map(|ty| ty.id).zip(params))
}

/// Encodes values in binary format.
pub(crate) fn encode_values<'a>(
    backend: &Backend,
    values: impl Iterator<Item = (TypeId, &'a Datum)>,
) -> Result<Vec<BinaryValue>, SqlError> {
    backend.with_eval_context(|context| {
        let value = |(ty, datum): (TypeId, &Datum)| {
            let mut bytes = Vec::new();
            send(context, ty, datum, &mut bytes);
            (ty, (!matches!(datum, Datum::Null)).then_some(bytes))
        };
        Ok(values.map(value).collect())
    })
}

/// Decodes rows from binary format.
pub(crate) fn decode_rows(
    backend: &Backend,
    rows: &[RawRow],
    types: impl Iterator<Item = TypeId> + Clone,
) -> Result<Vec<Vec<Datum>>, SqlError> {
    backend.with_eval_context(|context| {
        let value = |(value, ty): (&Option<Vec<u8>>, _)| match value {
            Some(bytes) => receive_from_peer(context, ty, bytes),
            None => Ok(Datum::Null),
        };
        let width = types.clone().count();
        let row = |row: &RawRow| match row.len() == width {
            true => row.iter().zip(types.clone()).map(value).collect(),
            false => Err(different_columns_error()),
        };
        rows.iter().map(row).collect()
    })
}

pub(crate) fn different_columns_error() -> SqlError {
    SqlError::internal("a table has different columns on the replica set that stores it")
}
