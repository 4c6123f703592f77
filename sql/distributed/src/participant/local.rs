//! Local sessions: participants on the coordinator's own shard, which it calls instead of sending messages.
//!
//! A request behaves as it would over a connection. It owns the backend while it runs, so that a coordinator that stops
//! waiting leaves it to finish in the background. No result is returned before the shard has confirmed its Raft lease.

use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::backend::{Backend, ConnectInfo};
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, NullClient, Severity};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::activity::Origin;
use cairn_sql_exec::core::{Core, LocalFuture};
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::control;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_short::RowView;
use cairn_sql_types::io::{output, receive_from_peer, send};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, guard};

use crate::commit;
use crate::constraints::capture::CAPTURE_SETTING;
use crate::participant::connection::{ExecutionMode, FETCH_ROWS, RawRow, connection_lost};
use crate::participant::setup::{self, Step};

/// The size in bytes above which a statement is bound on the worker pool.
pub(crate) const LONG_TEXT_BYTES: usize = 16 << 10;

/// What a coordinator asks of a local session.
pub(super) enum Request {
    /// Nothing but the deferred steps.
    Steps,
    Command(String),
    Statement {
        text: String,
        types: Vec<TypeId>,
        values: RawRow,
        mode: ExecutionMode,
    },
    /// The next batch of the last statement.
    MoreRows,
    Commit,
}

/// The output of one request.
#[derive(Default)]
pub(super) struct Reply {
    pub(super) rows: Vec<RawRow>,
    /// Set when a statement has returned its last row.
    pub(super) tag: Option<String>,
    pub(super) change_reports: Vec<String>,
}

/// A statement with rows that the coordinator has not fetched yet.
struct Portal {
    prepared: Rc<Prepared>,
    pending: PendingRows,
    returned: u64,
    mode: ExecutionMode,
}

/// The shard's side of a local session.
pub(crate) struct ShardSession {
    portal: Option<Portal>,
    pub(crate) backend: Backend,
    coordinator: Weak<Core>,
    /// The session cannot continue, as after a lost connection.
    is_lost: bool,
}

type RunningRequest = LocalFuture<(Box<ShardSession>, Result<Reply, SqlError>)>;

/// The coordinator's side of a local session. Exactly one of `shard` and `running` is set.
pub(super) struct LocalSession {
    pub(super) shard: Option<Box<ShardSession>>,
    running: Option<RunningRequest>,
    /// The statement that `RemoteSession::start` has queued.
    pub(super) queued: Option<Request>,
}

impl Drop for LocalSession {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            tokio::task::spawn_local(running);
        }
    }
}

impl LocalSession {
    pub(super) fn new(shard: ShardSession) -> Self {
        Self { shard: Some(Box::new(shard)), running: None, queued: None }
    }

    /// Applies the steps and runs the request.
    pub(super) async fn call(&mut self, steps: Vec<Step>, request: Request) -> Result<Reply, SqlError> {
        let mut shard = self.shard.take().ok_or_else(|| connection_lost("an earlier request was interrupted"))?;
        let running = self.running.insert(Box::pin(async move {
            let reply = shard.serve(&steps, request).await;
            (shard, reply)
        }));
        let (shard, reply) = running.await;
        (self.shard, self.running, self.queued) = (Some(shard), None, None);
        reply
    }
}

impl ShardSession {
    /// Opens a participant's backend on `shard`.
    pub(super) fn open(
        coordinator: &Rc<Core>,
        shard: Rc<Core>,
        user: &str,
        database: String,
    ) -> Result<Self, SqlError> {
        let mut candidates = std::iter::repeat_with(|| (shard.next_random() >> 34) as i32 | 1 << 30);
        let process = candidates.find(|process| !shard.backends.has(*process)).expect("the iterator is endless");
        let (user, origin, cancel) = (user.to_owned(), Origin::default(), CancelFlag::default());
        let info = ConnectInfo { user, database: Some(database), settings: Vec::new(), origin, process, cancel };
        let mut backend = Backend::open(shard, info)?;
        backend.become_participant();
        backend.deny_files();
        backend.output_control().coordinator = Rc::downgrade(coordinator);
        Ok(Self { portal: None, backend, coordinator: Rc::downgrade(coordinator), is_lost: false })
    }

    /// Returns the backend, for a connection to serve from now on.
    pub(super) fn into_backend(mut self) -> Backend {
        *self.backend.output_control() = Default::default();
        self.backend
    }

    /// Returns whether the session is alive, and its shard is still the coordinator's own.
    pub(super) fn is_open(&self) -> bool {
        let own = self.coordinator.upgrade().and_then(|core| core.own_shard());
        !(self.is_lost || self.backend.cancel.is_terminated())
            && own.is_some_and(|(_, shard)| Rc::ptr_eq(&shard, &self.backend.core))
    }

    /// Returns whether a connection would have sent ReadyForQuery.
    pub(super) fn is_ready(&self) -> bool {
        !(self.is_lost || matches!(self.backend.state, TransactionState::Implicit(_)))
    }

    /// Aborts the open transaction, if any.
    pub(super) fn abort(&mut self) {
        self.portal = None;
        control::abort_transaction(&mut self.backend, &mut NullClient);
    }

    /// Starts a request with its steps. The session is lost if that fails.
    pub(crate) async fn begin_request(&mut self, steps: &[Step]) -> Result<(), SqlError> {
        let begun = match self.is_open() {
            true => {
                self.exchange_clocks();
                setup::apply_steps(&mut self.backend, steps).await
            }
            false => Err(connection_lost("the shard has ended the session")),
        };
        self.is_lost = begun.is_err();
        begun
    }

    /// Ends a request. Unless `is_proven`, the shard must still lead, or else it may have read outdated rows.
    pub(crate) async fn end_request<T>(&mut self, done: Result<T, Failure>, is_proven: bool) -> Result<T, Failure> {
        let done = done.map_err(|failure| self.fail(failure));
        self.exchange_clocks();
        let is_retried = matches!(&done, Err(Failure::Sql(error)) if error.state() == SqlState::SERIALIZATION_FAILURE);
        if let Some(coordinator) = self.coordinator.upgrade().filter(|_| !(is_proven || is_retried))
            && !coordinator.confirm_own_shard(&self.backend.core).await
        {
            self.is_lost = true;
            return Err(connection_lost("its leader has changed").into());
        }
        done
    }

    fn exchange_clocks(&self) {
        let Some(coordinator) = self.coordinator.upgrade() else { return };
        let (own, other) = (self.backend.core.shared_clock(), coordinator.shared_clock());
        if !Arc::ptr_eq(own, other) {
            own.observe(other.now());
            other.observe(own.now());
        }
    }

    /// Fails the transaction, and removes from the error what is valid only on the shard. That includes the mark of its
    /// redaction, because the shard does not know the client's privileges.
    #[cold]
    fn fail(&mut self, failure: Failure) -> Failure {
        let Failure::Sql(error) = failure else {
            self.backend.statement_failed();
            return failure;
        };
        let mut error = self.backend.with_type_names_in_error(&error).into_owned();
        self.portal = None;
        self.backend.statement_failed();
        let fields = error.fields_mut();
        (fields.position, fields.routine) = (None, None);
        self.is_lost |= fields.fatal;
        Failure::Sql(match error.cause_data().cloned() {
            _ if self.is_lost => connection_lost(&error.fields().message),
            Some(cause) => error.with_cause(cause.for_coordinator()),
            None => error,
        })
    }

    async fn serve(&mut self, steps: &[Step], request: Request) -> Result<Reply, SqlError> {
        let (portal, mut reply, commits) = (self.portal.take(), Reply::default(), self.backend.proof().commits);
        self.begin_request(steps).await?;
        let done = match request {
            Request::Steps => Ok(()),
            Request::Commit if self.backend.is_failed() => {
                Err(connection_lost("the shard has aborted its part").into())
            }
            Request::Commit => control::commit_transaction_boxed(&mut self.backend, ClientRef::new(&mut NullClient))
                .await
                .map_err(Failure::from),
            Request::Command(text) => Box::pin(self.run_command(&text, &mut reply)).await,
            Request::Statement { text, types, values, mode } => {
                Box::pin(self.start(&text, &types, &values, mode, &mut reply)).await
            }
            Request::MoreRows => Box::pin(self.resume(portal, &mut reply)).await,
        };
        let proof = self.backend.proof();
        self.end_request(done, proof.fresh && proof.commits > commits).await?;
        Ok(reply)
    }

    async fn run_command(&mut self, text: &str, reply: &mut Reply) -> Result<(), Failure> {
        self.backend.end_pipeline();
        self.backend.record_statement_time();
        match commit::shard::is_request(text) {
            true => reply.rows.push(vec![Some(commit::shard::serve(&mut self.backend, text).await?.into_bytes())]),
            false => setup::run_commands(&mut self.backend, text, reply).await?,
        }
        self.commit_implicit().await
    }

    async fn commit_implicit(&mut self) -> Result<(), Failure> {
        if matches!(self.backend.state, TransactionState::Implicit(_)) {
            control::commit_transaction_boxed(&mut self.backend, ClientRef::new(&mut NullClient)).await?;
        }
        Ok(())
    }

    async fn start(
        &mut self,
        text: &str,
        types: &[TypeId],
        values: &RawRow,
        mode: ExecutionMode,
        reply: &mut Reply,
    ) -> Result<(), Failure> {
        let backend = &mut self.backend;
        backend.end_pipeline();
        backend.record_statement_time();
        let prepared = match text.len() > LONG_TEXT_BYTES {
            true => pool_bind::prepare_on_pool(backend, text, types).await?,
            false => pool_bind::prepare_async(backend, text, types).await?,
        };
        let params: Vec<Datum> = backend.with_eval_context(|context| {
            let decode = |(ty, value): (&Type, &Option<Vec<u8>>)| match value {
                Some(bytes) => receive_from_peer(context, ty.id, bytes),
                None => Ok(Datum::Null),
            };
            prepared.params().iter().zip(values).map(decode).collect()
        })?;
        let (formats, alone) = (Formats::All(Format::Binary), mode == ExecutionMode::Autocommit);
        let options = ResultOptions { formats: &formats, rows_max: Some(FETCH_ROWS as u64), describe: false, alone };
        match backend
            .dispatcher
            .run_statement(backend, prepared.clone(), &params, options, ClientRef::new(reply))
            .await?
        {
            Completed::Suspended(pending) => {
                self.portal = Some(Portal { prepared, pending, returned: reply.rows.len() as u64, mode });
                Ok(())
            }
            Completed::Tag(tag) => self.complete(&tag, mode, reply).await,
            Completed::Empty => self.complete(&Tag::words(""), mode, reply).await,
        }
    }

    async fn resume(&mut self, portal: Option<Portal>, reply: &mut Reply) -> Result<(), Failure> {
        let mut portal = portal.ok_or_else(|| SqlError::internal("a local session has no statement to resume"))?;
        let (columns, formats) = (portal.prepared.columns().unwrap_or(&[]), Formats::All(Format::Binary));
        let (backend, most) = (&mut self.backend, FETCH_ROWS as u64);
        let sent =
            suspended::send_pending_rows(backend, &mut portal.pending, columns, &formats, most, None, reply).await?;
        portal.returned += sent;
        if sent == most {
            self.portal = Some(portal);
            return Ok(());
        }
        let tag = match portal.prepared.statement().is_some_and(|write| write.target().is_some()) {
            true => modify::write_tag(&portal.prepared, portal.returned)?,
            false => Tag::rows("SELECT", portal.returned),
        };
        self.complete(&tag, portal.mode, reply).await
    }

    async fn complete(&mut self, tag: &Tag, mode: ExecutionMode, reply: &mut Reply) -> Result<(), Failure> {
        reply.command_complete(tag);
        if mode == ExecutionMode::Autocommit { self.commit_implicit().await } else { Ok(()) }
    }
}

impl Client for Reply {
    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        let encode = |(at, column): (usize, &OutputColumn)| {
            let (value, mut bytes) = (row.cell(at)?.into_datum(), Vec::new());
            if value.is_null() {
                return Ok(None);
            }
            let write = |out: &mut Vec<u8>| match formats.of(at) {
                Format::Text => output(context, column.ty.id, &value, out),
                Format::Binary => send(context, column.ty.id, &value, out),
            };
            guard::write_value(context.host, &value, &mut bytes, write)?;
            Ok(Some(bytes))
        };
        self.rows.push(columns.iter().enumerate().map(encode).collect::<Result<_, SqlError>>()?);
        Ok(())
    }

    fn command_complete(&mut self, tag: &Tag) {
        self.tag = Some(match tag.parts() {
            (words, Some(rows)) => format!("{words} {rows}"),
            (words, None) => words.to_owned(),
        });
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        if name == CAPTURE_SETTING {
            self.change_reports.push(value.to_owned());
        }
    }

    fn mark(&self) -> usize {
        self.rows.len()
    }

    fn rewind(&mut self, mark: usize) {
        self.rows.truncate(mark);
    }

    fn is_laden(&self) -> bool {
        false
    }

    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}
    fn empty_query(&mut self) {}
    fn portal_suspended(&mut self) {}
    fn notice(&mut self, _: Severity, _: &SqlError) {}
    fn copy_in(&mut self, _: usize, _: Format) {}
    fn copy_out(&mut self, _: usize, _: Format) {}
    fn copy_out_data(&mut self, _: &[u8]) {}
    fn copy_out_done(&mut self) {}

    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Fail("a local session cannot run COPY".to_owned()))
    }
}
