//! The lifecycle and message loop of a client connection.

mod accepted;
mod delegate;
mod lending;
mod messages;
mod moves;
mod reader;
mod replication;
mod step;

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use cairn_sql_protocol::backend::{self, TransactionStatus};
use cairn_sql_protocol::frontend::{self, ProtocolError, Values};
use cairn_sql_session::forwarded::{self, Served};
use cairn_sql_session::lending::{LoanSlot, is_lendable};
use cairn_sql_session::replication::{ReplicationConnection, connect};
use cairn_sql_session::{CancelFlag, FailedMessage, Severity, Termination};
use cairn_sql_session::{ConnectInfo, Core, Failure, Origin, Session, Tag};
use cairn_sql_types::{SqlError, SqlState};
#[cfg(not(target_family = "wasm"))]
use tokio_rustls::TlsAcceptor;

use self::accepted::DelegateHandle;
pub(crate) use self::delegate::serve_delegate;
use self::lending::Lending;
use self::messages::{audit_error, call, forwarded_arguments, long};
pub(crate) use self::moves::{ConnectionImage, MovingConnection, ParticipantHost, serve_open_participant};
use crate::ErasedFuture;
use crate::auth::{Admission, Auth, Binding};
use crate::buffer::{Buffered, LeaderLease};
use crate::cancel::{CancelRegistry, Registration};
use crate::client_address::ClientAddress;
use crate::cluster::control::DelegateOptions;
use crate::cluster::link::CatalogLink;
use crate::direct::{self, GrantedSession};
use crate::encoding::outgoing;
use crate::handshake::{Outcome, StartupParameters, handshake};
use crate::login::{Login, LoginServices};
use crate::reader_core::{ReaderCores, ReaderLink, WorkerPool};
use crate::response_signal::ResponseSignal;
use crate::responses::Responses;
use crate::shard_coordinator::CoordinatorLink;
use crate::stream::Stream;
#[cfg(target_family = "wasm")]
use crate::stream::TlsAcceptor;

/// The time allowed for sending the final messages when a connection closes.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason that a connection ended abnormally.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionError {
    /// A network error.
    #[error("connection lost: {0}")]
    Io(#[from] io::Error),
    /// The client violated the protocol.
    #[error("protocol violation: {0}")]
    Protocol(#[from] ProtocolError),
    /// The session was ended by the server.
    #[error("{0}")]
    Fatal(SqlError),
}

/// The configuration and services that a listener's connections share.
#[derive(Clone)]
pub struct ListenerContext {
    /// The core that runs the sessions.
    pub core: Rc<Core>,
    /// The TLS configuration. Without it, requests for TLS are declined.
    pub tls: Option<TlsAcceptor>,
    /// The authentication method.
    pub auth: Auth,
    /// The channel binding data for TLS connections.
    pub binding: Option<Binding>,
    /// The secret from which the fake SCRAM verifiers of unknown users are derived.
    pub secret: [u8; 32],
    /// Longest time from the first byte to the end of authentication.
    pub authentication_timeout: Duration,
    /// The session registry.
    pub cancels: CancelRegistry,
    /// Signalled after responses are sent.
    pub attention: Rc<ResponseSignal>,
    /// The leader lease, which is checked before responses are sent. `None` if the database is not replicated.
    pub standing: Option<Rc<dyn LeaderLease>>,
    /// The reader cores, which relay socket I/O and run short reads.
    pub hosts: Option<Rc<ReaderCores>>,
    /// Set on a participant's listener. Coordinators rely on the newest rows, so its sessions read those and never move
    /// to a reader core.
    pub keeps_readers: bool,
}

/// Serves one connection to its end.
pub async fn serve(stream: Stream, listener: &ListenerContext) -> Result<(), ConnectionError> {
    serve_and_report(stream, listener, None, &|_| {}).await
}

/// Like [`serve`]. Once the client is authenticated, `report` receives the flag that terminates its session.
/// `admission` is `None` for the sessions that a coordinator opens on a participant.
pub async fn serve_and_report(
    stream: Stream,
    listener: &ListenerContext,
    admission: Option<&Admission>,
    report: &dyn Fn(&CancelFlag),
) -> Result<(), ConnectionError> {
    let (address, services) = (ClientAddress::of(&stream), &LoginServices::default());
    serve_login(stream, listener, Login { admission, address, services, is_admin: false, reserve: 0 }, report).await
}

/// Like [`serve_and_report`], with all conditions of the login.
pub async fn serve_login(
    stream: Stream,
    listener: &ListenerContext,
    login: Login<'_>,
    report: &dyn Fn(&CancelFlag),
) -> Result<(), ConnectionError> {
    login_future(stream, listener, login, report, None, None).await
}

/// Like [`serve_login`]. With a `slot`, the connection leaves its session there whenever that is idle and lendable.
#[doc(hidden)]
pub async fn serve_lending(
    stream: Stream,
    listener: &ListenerContext,
    login: Login<'_>,
    report: &dyn Fn(&CancelFlag),
    slot: Option<LoanSlot>,
) -> Result<(), ConnectionError> {
    login_future(stream, listener, login, report, None, slot).await
}

/// Like [`serve_login`], on an instance that is not the catalog leader. The listener's core must be that of the link's
/// coordinator.
#[doc(hidden)]
pub async fn serve_accepted(
    stream: Stream,
    listener: &ListenerContext,
    login: Login<'_>,
    link: &Rc<CatalogLink>,
) -> Result<(), ConnectionError> {
    let secret = link.with_leader(|leader| leader.secret).unwrap_or(listener.secret);
    let listener = ListenerContext { secret, ..listener.clone() };
    login_future(stream, &listener, login, &|_| {}, Some(link), None).await
}

#[inline(never)]
fn login_future<'a>(
    stream: Stream,
    listener: &'a ListenerContext,
    login: Login<'a>,
    report: &'a dyn Fn(&CancelFlag),
    link: Option<&'a Rc<CatalogLink>>,
    slot: Option<LoanSlot>,
) -> ErasedFuture<'a, Result<(), ConnectionError>> {
    Box::pin(async move {
        let requester = direct::take_request(&stream).filter(|_| link.is_none());
        let Outcome::Session { buffered, client, registration } =
            handshake(stream, listener, &login, link.map(Rc::as_ref)).await?
        else {
            return Ok(());
        };
        report(&registration.flag);
        let mut buffered = *buffered;
        buffered.standing = listener.standing.clone();
        let origin =
            Origin { client: login.address.client, server: login.address.server, tls: buffered.stream().tls() };
        let (files, is_replication) = (login.admission.is_none_or(|admission| admission.files), client.is_replication);
        let options = DelegateOptions { files, is_replication, is_login: false };
        let mut delegate = link.map(|link| Box::new(DelegateHandle::new(link, &registration, options)));
        let opened =
            Box::pin(open(&listener.core, &client, &login, origin, &registration, delegate.as_deref_mut())).await;
        let opened = opened.and_then(|(session, warning)| {
            let replication = (is_replication && link.is_none()).then(|| connect(&session).map(Box::new));
            Ok((replication.transpose()?, session, warning))
        });
        match opened {
            Ok((replication, session, warning)) => {
                if let Some(requester) = requester {
                    registration.exempt_from_limit();
                    let workers = listener.hosts.as_ref().filter(|_| !login.is_admin).and_then(WorkerPool::new);
                    let lease = listener.standing.clone();
                    // If the client has given up, this closes the session.
                    let _ = requester.send(GrantedSession { session, registration, lease, workers });
                    return Ok(());
                }
                if let Some(warning) = warning {
                    let start = buffered.output.len();
                    backend::notice(&mut buffered.output, Severity::Warning.as_str(), &warning);
                    outgoing(&mut buffered.output, start, 0, session.encoding());
                }
                send_session_start(&mut buffered.output, &session, &registration);
                let attention = listener.attention.clone();
                let mut connection = Connection::new(buffered, session, attention);
                connection.hosts.clone_from(&listener.hosts);
                // The streams of the embedded library must see when their session waits for input, so none is relayed.
                connection.stays_on_primary =
                    (login.is_admin || slot.is_some()) && matches!(connection.buffered.stream(), Stream::Inside(_));
                if replication.is_some() {
                    (connection.replication, connection.hosts) = (replication, None);
                } else if listener.keeps_readers {
                    connection.stays_on_primary = true;
                    connection.session.become_participant();
                } else if let Some(hosts) = &listener.hosts {
                    connection.coordinators = hosts.coordinators.link(&mut connection.session, registration.process);
                }
                // The WebAssembly build has no other instances or threads.
                #[cfg(target_family = "wasm")]
                let ended = connection.run().await;
                #[cfg(not(target_family = "wasm"))]
                let ended = match (delegate, slot) {
                    (Some(delegate), _) => Box::pin(connection.run_accepted(*delegate)).await,
                    (None, None) => connection.run().await,
                    (None, Some(slot)) => {
                        let (returned, ended) = Box::pin(connection.run_lending(&slot)).await;
                        connection = returned;
                        ended
                    }
                };
                connection.coordinators = None;
                connection.session.close();
                connection.finish(ended).await
            }
            Err(mut error) => {
                login.record_failure(&client, &error);
                error.fields_mut().fatal = true;
                backend::error(&mut buffered.output, &error);
                buffered.flush().await?;
                buffered.shutdown().await;
                Err(ConnectionError::Fatal(error))
            }
        }
    })
}

/// Opens the session of an authenticated client, and returns it with a warning for the client, if any.
async fn open(
    core: &Rc<Core>,
    client: &StartupParameters,
    login: &Login<'_>,
    origin: Origin,
    registration: &Registration,
    delegate: Option<&mut DelegateHandle>,
) -> Result<(Session, Option<SqlError>), SqlError> {
    // The client has no cancel key yet, so the server has terminated the session.
    if registration.flag.is_raised() {
        return Err(registration.flag.error());
    }
    let admission = login.admission;
    let warning = match admission {
        Some(Admission { auth: Auth::Trust, first_role_names, .. }) => {
            core.check_trusted_user(&client.user, first_role_names)?
        }
        _ => None,
    };
    let info = ConnectInfo {
        user: client.user.clone(),
        database: client.database.clone(),
        settings: client.settings.clone(),
        origin,
        process: registration.process,
        cancel: registration.flag.clone(),
    };
    let mut session = Session::open(core.clone(), info)?;
    match delegate {
        #[cfg(not(target_family = "wasm"))]
        Some(delegate) => delegate.admit(&mut session).await?,
        _ if admission.is_some() => session.check_connection_limits().await?,
        _ => {}
    }
    if admission.is_some_and(|admission| !admission.files) {
        session.deny_files();
    }
    match &login.services.audit {
        Some(log) => session.start_audit(log.clone()),
        None if session.is_audited() && admission.is_some() => {
            tracing::warn!(user = ?client.user, "the role is audited, but this instance has no instance.audit");
        }
        None => {}
    }
    let warning = warning.filter(|_| session.min_messages() <= Severity::Warning);
    Ok((session, warning))
}

fn send_session_start(out: &mut Vec<u8>, session: &Session, registration: &Registration) {
    for (name, value) in session.reported_settings() {
        backend::parameter_status(out, name, &value);
    }
    backend::key_data(out, registration.process, &registration.secret);
    backend::ready(out, TransactionStatus::Idle);
}

pub(crate) struct Connection {
    pub(crate) buffered: Buffered,
    pub(crate) session: Session,
    /// Set after an error in the extended protocol: messages are skipped until Sync.
    skipping: bool,
    attention: Rc<ResponseSignal>,
    /// The `tcp_keepalives_idle`, `_interval` and `_count` applied to the socket. 0 means the system default.
    keepalive: [u32; 3],
    /// The number of the session's commits whose responses have been sent or proven valid.
    commits: u64,
    /// The cores to which the session or its socket I/O may be offloaded.
    hosts: Option<Rc<ReaderCores>>,
    /// Whether the session must stay on the primary core.
    stays_on_primary: bool,
    /// Whether the session has ever had a serialization failure.
    has_conflicted: bool,
    /// The core chosen for this session's reads. It is chosen only once: with repeated choices, every session would end
    /// up on the primary core and stay there.
    reader: Option<ReaderLink>,
    /// The coordinators of per-core shards, if this is an original session that may move to them.
    coordinators: Option<CoordinatorLink>,
    /// The message that has failed with a move request, and that the next core processes first.
    interrupted: Option<Action>,
    /// The buffer positions at which the last [`Self::step`] began.
    step_start: (usize, usize),
    /// Set on a replication connection.
    replication: Option<Box<ReplicationConnection>>,
    lending: Lending,
}

/// The part of processing a message that may have to wait.
#[derive(serde::Serialize, serde::Deserialize)]
enum Action {
    Simple(String),
    Execute {
        portal: String,
        rows_max: i32,
        last: bool,
    },
    /// A Parse or Bind that must run on the worker pool.
    Long(Vec<u8>),
    /// A FunctionCall.
    Call(Vec<u8>),
    Sync,
    Flush,
    End,
    /// The catalog shard must process the next message in the input.
    HandOver,
}

impl Connection {
    fn new(buffered: Buffered, session: Session, attention: Rc<ResponseSignal>) -> Self {
        let keepalive = [0; 3];
        Self {
            buffered,
            session,
            skipping: false,
            attention,
            keepalive,
            commits: 0,
            hosts: None,
            stays_on_primary: false,
            has_conflicted: false,
            reader: None,
            coordinators: None,
            interrupted: None,
            step_start: (0, 0),
            replication: None,
            lending: Lending::Never,
        }
    }

    /// Starts or stops socket I/O offload, following the current policy. Returns whether input came back with the
    /// socket.
    async fn update_io_offload(&mut self) -> io::Result<bool> {
        let Some(hosts) = &self.hosts else { return Ok(false) };
        let stream = self.buffered.stream();
        if !stream.is_relayed() {
            if hosts.offloads_io() && stream.can_detach() {
                self.buffered.start_relay(hosts.next_relay())?;
            }
            return Ok(false);
        }
        if hosts.offloads_io() && self.keepalive == self.session.keepalive() {
            return Ok(false);
        }
        let has_input = self.buffered.stop_relay().await?;
        self.apply_keepalive();
        Ok(has_input)
    }

    async fn run(&mut self) -> Result<(), ConnectionError> {
        loop {
            match self.step()? {
                Some(Action::Simple(text)) => self.simple(&text).await?,
                Some(Action::Execute { portal, rows_max, last }) => self.execute(&portal, rows_max, last).await?,
                Some(Action::Long(message)) => self.long(message).await?,
                Some(Action::Call(message)) => self.call(&message).await?,
                Some(Action::Sync) if self.try_sync() => {}
                Some(Action::Sync) => self.sync().await?,
                Some(Action::Flush) => self.flush_within_timeout().await?,
                Some(Action::End) => return Ok(()),
                Some(Action::HandOver) => unreachable!("only a session's copy is handed over"),
                None => {
                    self.flush_before_waiting().await?;
                    self.commits = self.session.proof().commits;
                    if self.lending == Lending::WhenIdle && is_lendable(&self.session) {
                        self.lending = Lending::Now;
                        return Ok(());
                    }
                    let is_open = match self.wants_reader_core() {
                        false => self.update_io_offload().await? || self.wait_for_bytes().await?,
                        true if self.session.in_block() => self.wait_for_bytes().await?,
                        true => Box::pin(self.visit_reader_core()).await?,
                    };
                    if !is_open {
                        return Ok(());
                    }
                    if self.has_conflicted {
                        self.session.yield_to_older_blocks().await;
                    }
                }
            }
            if self.interrupted.is_some() && !Box::pin(self.run_on_coordinators()).await? {
                return Ok(());
            }
        }
    }

    #[inline]
    async fn flush_before_waiting(&mut self) -> Result<(), ConnectionError> {
        match self.session.has_transaction_deadline() {
            true => self.flush_within_timeout().await,
            false => Ok(self.buffered.flush().await?),
        }
    }

    /// Sends the buffered output. A client that does not read cannot keep its transaction open beyond the timeout.
    async fn flush_within_timeout(&mut self) -> Result<(), ConnectionError> {
        tokio::select! {
            biased;
            flushed = self.buffered.flush() => Ok(flushed?),
            error = self.session.wait_for_transaction_timeout() => Err(ConnectionError::Fatal(error)),
        }
    }

    /// Waits for input or for the server to terminate the session, and meanwhile delivers notifications. Returns
    /// `false` if the client closed the connection.
    #[inline]
    pub(crate) fn wait_for_bytes(&mut self) -> impl Future<Output = Result<bool, ConnectionError>> {
        self.session.report_idle();
        self.wait_while_idle()
    }

    /// Like [`Self::wait_for_bytes`], for a session that already shows as idle.
    async fn wait_while_idle(&mut self) -> Result<bool, ConnectionError> {
        self.attention.mark();
        if self.session.backend_mut().is_passive() {
            let (cancel, mut read) = (&self.session.backend_mut().cancel, pin!(self.buffered.read()));
            let wait = |context: &mut Context<'_>| match read.as_mut().poll(context) {
                Poll::Ready(read) => Poll::Ready(read.map_err(ConnectionError::from)),
                Poll::Pending => cancel.poll_idle(context).map(|error| Err(ConnectionError::Fatal(error))),
            };
            return poll_fn(wait).await;
        }
        loop {
            let Self { buffered, session, .. } = self;
            tokio::select! {
                biased;
                read = buffered.read() => return Ok(read?),
                error = session.idle() => return Err(ConnectionError::Fatal(error)),
                () = session.wait_for_notifications() => {}
            }
            self.send_notifications();
            self.buffered.flush().await?;
        }
    }

    fn send_notifications(&mut self) {
        for note in self.session.take_notifications() {
            let out = &mut self.buffered.output;
            let start = out.len();
            backend::notification(out, note.process, &note.channel, &note.payload);
            outgoing(out, start, 4, self.session.encoding());
        }
    }

    async fn simple(&mut self, text: &str) -> Result<(), ConnectionError> {
        if self.replication.is_some() && Box::pin(self.try_replication_command(text)).await? {
            return Ok(());
        }
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        let outcome = self.session.simple_query(text, &mut responses).await;
        if let Err(Failure::Move | Failure::RetryOnPrimary) = outcome {
            self.interrupted = Some(Action::Simple(text.to_owned()));
            return Ok(());
        } else if let Err(Failure::Sql(error)) = &outcome {
            self.session.audit_error(FailedMessage::Text(text), error);
        }
        if let Err(failure) = outcome {
            self.report_failure(failure).await?;
        }
        self.ready();
        if self.buffered.is_full() {
            self.flush_within_timeout().await?;
        }
        Ok(())
    }

    async fn execute(&mut self, portal: &str, rows_max: i32, last: bool) -> Result<(), ConnectionError> {
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        let limit = u64::try_from(rows_max).ok().filter(|rows| *rows > 0);
        let outcome = self.session.execute(portal, limit, last, &mut responses).await;
        if let Err(failure) = &outcome {
            if let Failure::Move | Failure::RetryOnPrimary = failure {
                self.interrupted = Some(Action::Execute { portal: portal.to_owned(), rows_max, last });
                return Ok(());
            }
            self.skipping = true;
            if let Failure::Sql(error) = failure {
                self.session.audit_error(FailedMessage::Execute(portal), error);
            }
        }
        match outcome {
            Ok(()) => Ok(()),
            Err(failure) => self.report_failure(failure).await,
        }
    }

    async fn long(&mut self, message: Vec<u8>) -> Result<(), ConnectionError> {
        let message = Arc::new(message);
        let outcome = long(&mut self.session, &message).await;
        // As in `step`. An interruption is final, because the catalog shard would not see it.
        let is_repeatable = |error: &SqlError| error.state() != SqlState::QUERY_CANCELED && !error.fields().fatal;
        if self.session.is_on_coordinator() && outcome.as_ref().is_err_and(is_repeatable) {
            self.interrupted = Some(Action::Long(Arc::unwrap_or_clone(message)));
            return Ok(());
        }
        self.skipping = outcome.is_err();
        if let (Err(error), Ok(Some(frame))) = (&outcome, frontend::next(&message)) {
            audit_error(&mut self.session, &frame, error);
        }
        match outcome {
            Ok(answer) => backend::bare(&mut self.buffered.output, answer),
            Err(error) => self.report_outcome(Err(error.into()))?,
        }
        Ok(())
    }

    async fn call(&mut self, message: &[u8]) -> Result<(), ConnectionError> {
        if let Some(arguments) = forwarded_arguments(&mut self.session, message) {
            return self.serve_forwarded(arguments).await;
        }
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        match call(&mut self.session, message, &mut responses).await {
            Ok(result) => backend::function_call_response(&mut self.buffered.output, result.as_deref()),
            Err(failure) => self.report_outcome(Err(failure))?,
        }
        self.ready();
        Ok(())
    }

    /// Answers a coordinator's forwarded request. As after Execute, an error skips the messages up to Sync.
    async fn serve_forwarded(&mut self, arguments: Values<'_>) -> Result<(), ConnectionError> {
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        let Served { clock, outcome } = forwarded::serve(self.session.backend_mut(), arguments, &mut responses).await;
        let out = &mut self.buffered.output;
        if let Some(clock) = clock {
            backend::function_call_response(out, Some(&clock.to_be_bytes()));
        }
        self.skipping = outcome.is_err();
        match outcome.as_ref().map(Tag::parts) {
            Ok((words, rows)) => backend::command_complete(out, words, rows),
            Err(_) => self.report_outcome(outcome.map(drop))?,
        }
        Ok(())
    }

    /// Answers a Sync that needs neither a commit nor a flush. Returns `false` for any other.
    #[inline]
    fn try_sync(&mut self) -> bool {
        let is_done = !self.buffered.is_full() && self.session.try_sync();
        if is_done {
            self.skipping = false;
            self.ready();
        }
        is_done
    }

    async fn sync(&mut self) -> Result<(), ConnectionError> {
        let failed = std::mem::take(&mut self.skipping);
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        let outcome = self.session.sync(failed, &mut responses).await;
        if matches!(&outcome, Err(Failure::Move)) {
            self.interrupted = Some(Action::Sync);
            return Ok(());
        }
        if let Err(failure) = outcome {
            self.report_failure(failure).await?;
        }
        self.ready();
        if self.buffered.is_full() {
            self.flush_within_timeout().await?;
        }
        Ok(())
    }

    /// Reports a statement's failure. If that aborts the transaction, its locks are free before the client learns of it.
    async fn report_failure(&mut self, failure: Failure) -> Result<(), ConnectionError> {
        self.report_outcome(Err(failure))?;
        self.session.wait_for_rollbacks().await;
        Ok(())
    }

    /// Sends an SQL error to the client. Fatal errors and I/O errors end the connection.
    fn report_outcome(&mut self, outcome: Result<(), Failure>) -> Result<(), ConnectionError> {
        match outcome {
            Ok(()) => Ok(()),
            Err(Failure::Sql(error)) if error.fields().fatal => Err(ConnectionError::Fatal(error)),
            Err(failure @ (Failure::Sql(_) | Failure::Move | Failure::RetryOnPrimary)) => {
                self.fail(&failure.into());
                Ok(())
            }
            Err(Failure::Io(error)) => Err(match error.downcast::<ProtocolError>() {
                Ok(violation) => violation.into(),
                Err(error) => error.into(),
            }),
        }
    }

    fn fail(&mut self, error: &SqlError) {
        if error.state() == SqlState::SERIALIZATION_FAILURE {
            self.session.record_serialization_failure();
            self.has_conflicted = true;
        }
        // A failed move also discards the savepoints, so ROLLBACK TO finds none.
        let hides_cause = [SqlState::IN_FAILED_SQL_TRANSACTION, SqlState::INVALID_SAVEPOINT].contains(&error.state());
        let cause = self.session.take_move_error().filter(|_| hides_cause);
        let error = cause.as_ref().unwrap_or(error);
        self.session.audit_error(FailedMessage::Other, error);
        let error = self.session.with_type_names_in_error(error);
        self.session.count_error(&error);
        self.session.statement_failed();
        // After a leader change, the new leader's log shows that the commit did not happen, so 40001 needs no lease.
        let proven = error.state() == SqlState::SERIALIZATION_FAILURE && self.buffered.discard_if_deposed();
        let out = &mut self.buffered.output;
        let start = out.len();
        backend::error_with_cause(out, &error, error.cause_data().filter(|_| self.session.serves_coordinator()));
        outgoing(out, start, 0, self.session.encoding());
        if proven {
            self.buffered.prove();
        }
    }

    /// Applies changed `tcp_keepalives_*` settings to the socket.
    fn apply_keepalive(&mut self) {
        let wanted = self.session.keepalive();
        if self.keepalive != wanted && !self.buffered.stream().is_relayed() {
            self.keepalive = wanted;
            self.buffered.stream().keep_alive(wanted);
        }
    }

    fn ready(&mut self) {
        let proven = self.buffered.is_proven();
        if self.session.has_async_messages() {
            for (name, value) in self.session.take_changed_settings() {
                backend::parameter_status(&mut self.buffered.output, name, &value);
            }
            self.send_notifications();
        }
        self.session
            .report_pooled_state(|name, value| backend::parameter_status(&mut self.buffered.output, name, value));
        self.apply_keepalive();
        let status = match (self.session.in_block(), self.session.is_failed()) {
            (false, _) => TransactionStatus::Idle,
            (true, false) => TransactionStatus::Block,
            (true, true) => TransactionStatus::Failed,
        };
        backend::ready(&mut self.buffered.output, status);
        let proof = self.session.proof();
        if proof.fresh || proven {
            self.buffered.prove();
            self.commits = proof.commits;
        }
    }

    /// Returns the error that ends the session after a leader change.
    fn replaced(&self) -> SqlError {
        if self.session.proof().commits != self.commits {
            let message = "could not confirm the commit because the leader changed";
            return SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
                .detail("Another instance became the leader before the response to a commit was sent.")
                .hint("Reconnect and check whether the transaction committed before retrying it.");
        }
        Termination::LeaderChange.error()
    }

    /// Sends the final error, if the client is still connected, and closes the connection.
    async fn finish(mut self, mut ended: Result<(), ConnectionError>) -> Result<(), ConnectionError> {
        let replaced = self.buffered.discard_if_deposed();
        if replaced && let Err(ConnectionError::Io(_)) = &ended {
            // The I/O error may only mean that the flush was refused for lack of a lease.
            ended = Err(ConnectionError::Fatal(self.replaced()));
        }
        let last = match &ended {
            Ok(()) | Err(ConnectionError::Io(_)) => None,
            // As in PostgreSQL, an invalid length gets no response.
            Err(ConnectionError::Protocol(ProtocolError::Length)) => None,
            Err(ConnectionError::Protocol(error)) => Some(SqlError::new(error.state(), error.to_string())),
            Err(ConnectionError::Fatal(error)) => Some(error.clone()),
        };
        if let Some(mut error) = last {
            error.fields_mut().fatal = true;
            backend::error(&mut self.buffered.output, &error);
        }
        if replaced {
            self.buffered.prove();
        }
        if !matches!(ended, Err(ConnectionError::Io(_))) {
            let closing = async {
                // The client may already have disconnected.
                let _ = self.buffered.flush().await;
                self.buffered.shutdown().await;
            };
            // The timeout covers a client that is not reading.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
        }
        ended
    }
}
