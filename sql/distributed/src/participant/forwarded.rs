//! Forwarded requests: a compiled statement or a step of a commit, in one binary message. The participant serves it as it
//! would a call of its own coordinator, without a portal and without looking the text up.
//!
//! ```text
//!   request   FunctionCall of OID 0. Its arguments are the `Header` in `postcard`, the text, and the parameters.
//!   reply     DataRows, a FunctionCallResponse with the participant's clock, and CommandComplete or ErrorResponse
//! ```
//!
//! Like Execute, a request needs a Sync or Flush after it. If a step fails, the reply has no clock, and the coordinator
//! discards the session.

use std::borrow::Cow;
use std::rc::Rc;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Format, Formats};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::activity;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{is_invalidated_by_ddl, is_plan_current};
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::{control, handover};
use cairn_sql_protocol::backend::message;
use cairn_sql_protocol::frontend::Values;
use cairn_sql_short::RowView;
use cairn_sql_types::io::{receive_from_peer, send};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use serde::{Deserialize, Serialize};

use crate::commit;
use crate::participant::connection::connection_lost;
use crate::participant::replies;
use crate::participant::setup::{self, Step};
use crate::query::{results, shard_statement};
use crate::state::RemoteStateExt;
use crate::transaction::clock_steps;

/// The OID that marks a forwarded request. No function has it.
pub const FUNCTION: u32 = 0;

/// The command that commits the block or the implicit transaction.
pub(super) const COMMIT: &str = "COMMIT";

/// The first argument of a request. A new field or variant needs a new cluster version.
#[derive(Serialize, Deserialize)]
pub(super) struct Header<'a> {
    /// The coordinator's clock, unless the shard shares it.
    pub(super) clock: Option<u64>,
    pub(super) steps: Cow<'a, [Step]>,
    /// `None` if the text is [`COMMIT`] or a request of the commit protocol.
    pub(super) statement: Option<StatementHeader>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StatementHeader {
    /// The number under which the participant stores the text. The text is empty if it has been stored.
    pub(super) number: Option<usize>,
    pub(super) types: Vec<u32>,
    /// The values of `statement_timestamp()` and `now()`.
    pub(super) times: (i64, i64),
    /// The statement is a transaction of its own.
    pub(super) alone: bool,
}

/// Appends a request. `params` must append `count` values with [`put_value`].
pub(super) fn put_request(
    out: &mut Vec<u8>,
    header: &Header<'_>,
    text: &str,
    count: usize,
    params: impl FnOnce(&mut Vec<u8>),
) {
    message(out, b'F', |out| {
        out.extend_from_slice(&FUNCTION.to_be_bytes());
        out.extend_from_slice(&[0, 0]);
        out.extend_from_slice(&(count as u16 + 2).to_be_bytes());
        put_argument(out, |out| {
            postcard::to_io(header, out).expect("a header can be serialized");
        });
        put_argument(out, |out| out.extend_from_slice(text.as_bytes()));
        params(out);
        out.extend_from_slice(&[0, 0]);
    });
}

/// Appends a parameter value in binary format.
pub(super) fn put_value(out: &mut Vec<u8>, context: &EvalContext<'_>, ty: TypeId, value: &Datum) {
    match value {
        Datum::Null => out.extend_from_slice(&(-1_i32).to_be_bytes()),
        value => put_argument(out, |out| send(context, ty, value, out)),
    }
}

fn put_argument(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    let start: usize = out.len();
    out.extend_from_slice(&[0; 4]);
    put(out);
    let length = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Passes the body of a participant's DataRow to the client.
pub(crate) fn send_row(
    backend: &Backend,
    columns: &[OutputColumn],
    formats: &Formats,
    row: &[u8],
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let values = replies::row_values(row)?;
    if values.len() != columns.len() {
        return Err(results::different_columns_error());
    }
    backend.with_eval_context(|context| {
        let mut row: Vec<Datum> = Vec::with_capacity(columns.len());
        for (value, column) in values.zip(columns) {
            row.push(value?.map_or(Ok(Datum::Null), |bytes| receive_from_peer(context, column.ty.id, bytes))?);
        }
        client.row(context, columns, formats, &RowView::values(&row))
    })
}

/// What a participant sends after the rows of a forwarded request.
pub struct Served {
    /// Its clock, or `None` if the request's steps have failed.
    pub clock: Option<u64>,
    /// The command tag, or the error.
    pub outcome: Result<Tag, Failure>,
}

/// Serves a request with these arguments, and sends its rows.
pub fn serve<'a>(
    backend: &'a mut Backend,
    arguments: Values<'a>,
    client: &'a mut impl Client,
) -> BoxFuture<'a, Served> {
    serve_future(backend, arguments, ClientRef::new(client))
}

#[inline(never)]
fn serve_future<'a>(
    backend: &'a mut Backend,
    arguments: Values<'a>,
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Served> {
    Box::pin(async move {
        let mut arguments = arguments.iter();
        let (statement, text) = match begin(backend, &mut arguments).await {
            Ok(begun) => begun,
            Err(error) => return Served { clock: None, outcome: Err(error.into()) },
        };
        let outcome = match statement {
            Some(statement) => run_statement(backend, statement, text, arguments, &mut client).await,
            None => run_command(backend, text, &mut client).await,
        };
        Served { clock: Some(backend.core.shared_clock().now().0), outcome }
    })
}

/// Reads the header and the text, and applies the steps.
async fn begin<'a>(
    backend: &mut Backend,
    arguments: &mut impl Iterator<Item = Option<&'a [u8]>>,
) -> Result<(Option<StatementHeader>, &'a str), SqlError> {
    let mut next = || arguments.next().flatten().ok_or_else(invalid_request);
    let Header { clock, steps, statement } = postcard::from_bytes(next()?).map_err(|_| invalid_request())?;
    let text: &str = std::str::from_utf8(next()?).map_err(|_| invalid_request())?;
    // The coordinator counts the text as sent, whatever fails from here on.
    if let Some(number) = statement.as_ref().and_then(|statement| statement.number) {
        backend.remote_state.get_mut().stored_texts.store(number, text)?;
    }
    if let Some(clock) = clock {
        clock_steps::observe(&backend.core, clock);
    }
    setup::apply_steps(backend, &steps).await?;
    Ok((statement, text))
}

async fn run_statement<'a>(
    backend: &mut Backend,
    statement: StatementHeader,
    text: &str,
    values: impl Iterator<Item = Option<&'a [u8]>>,
    client: &mut ClientRef<'_>,
) -> Result<Tag, Failure> {
    backend.begin_message()?;
    handover::adopt_times(backend, statement.times);
    let mut plan: Rc<Prepared> = match stored_plan(backend, &statement) {
        Some(plan) => plan,
        None => Box::pin(bind(backend, &statement, text)).await?,
    };
    activity::report_active(backend, &plan.text);
    let params: Vec<Datum> = backend.with_eval_context(|context| {
        let decode = |(ty, value): (&u32, Option<&[u8]>)| {
            value.map_or(Ok(Datum::Null), |bytes| receive_from_peer(context, TypeId(*ty), bytes))
        };
        statement.types.iter().zip(values).map(decode).collect()
    })?;
    if params.len() != plan.params().len() {
        return Err(invalid_request().into());
    }
    let formats = Formats::All(Format::Binary);
    let options = ResultOptions { formats: &formats, rows_max: None, describe: false, alone: statement.alone };
    loop {
        match shard_statement::execute(backend, plan.clone(), &params, options, client).await {
            Ok(Completed::Tag(tag)) => return Ok(tag),
            Ok(Completed::Empty | Completed::Suspended(_)) => return Err(invalid_request().into()),
            // The coordinator already uses the result of DDL that was still committing here.
            Err(failure) if Box::pin(is_invalidated_by_ddl(backend, &plan, &failure)).await => {
                plan = Box::pin(bind(backend, &statement, text)).await?;
            }
            Err(failure) => return Err(failure),
        }
    }
}

/// Returns the plan of the statement's last execution in this session, if that is still valid.
fn stored_plan(backend: &Backend, statement: &StatementHeader) -> Option<Rc<Prepared>> {
    let plan = backend.remote_state.get().stored_texts.get(statement.number?).ok()?.plan.as_ref()?;
    let has_same_types = plan.params().iter().map(|ty| ty.id.0).eq(statement.types.iter().copied());
    (has_same_types && is_plan_current(backend, plan) && !plan.depends_on_session()).then(|| plan.clone())
}

async fn bind(backend: &mut Backend, statement: &StatementHeader, text: &str) -> Result<Rc<Prepared>, SqlError> {
    let types = Vec::from_iter(statement.types.iter().copied().map(TypeId));
    let Some(number) = statement.number else { return pool_bind::prepare_async(backend, text, &types).await };
    let text: Rc<str> = backend.remote_state.get().stored_texts.get(number)?.text.clone();
    let plan: Rc<Prepared> = pool_bind::prepare_async(backend, &text, &types).await?;
    backend.remote_state.get_mut().stored_texts.store_plan(number, plan.clone());
    Ok(plan)
}

async fn run_command(backend: &mut Backend, text: &str, client: &mut ClientRef<'_>) -> Result<Tag, Failure> {
    backend.begin_message()?;
    activity::report_active(backend, text);
    if commit::shard::is_request(text) {
        return Ok(Box::pin(commit::shard::send_reply(backend, text, client)).await?);
    } else if text != COMMIT {
        return Err(invalid_request().into());
    } else if backend.is_failed() {
        control::abort_transaction(backend, client);
        return Err(connection_lost("the shard has aborted its part").into());
    }
    control::commit_transaction_boxed(backend, ClientRef::new(client)).await?;
    Ok(Tag::words(COMMIT))
}

fn invalid_request() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid forwarded request from a coordinator")
}
