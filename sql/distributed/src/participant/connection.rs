//! Remote session: the client side of the PostgreSQL protocol, with which the coordinator runs statements on another
//! replica set. A session on the coordinator's own shard passes the same requests to a `LocalSession` instead.
//!
//! A remote session that is dropped with a request in flight cancels that request.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::cluster_version::Feature;
use cairn_sql_catalog::cumulative::{ShardCounter, ShardCounters};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use cairn_sql_exec::failure::serialization_failure;
use cairn_sql_exec::tag::Tag;
use cairn_sql_protocol::backend::{bare, message, text};
use cairn_sql_types::error_cause::CAUSE_PARAMETER;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use futures::FutureExt;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::constraints::capture::CAPTURE_SETTING;
use crate::participant::forwarded::{self, COMMIT, Header, StatementHeader};
use crate::participant::local::{LocalSession, Reply, Request, ShardSession};
use crate::participant::replies::{
    HEADER_BYTES, WholeReply, invalid_message, parse_cstring, parse_data_row, parse_error_response, whole_message,
};
use crate::participant::setup::{SETUP_NAME, SentTexts, Step, parse_name};
use crate::transaction::clock_steps::CarriedClock;

/// Number of rows requested per Execute message.
pub(super) const FETCH_ROWS: i32 = 1_000;

/// Maximum message size, the same as for clients.
const MESSAGE_BYTES_MAX: usize = (1 << 30) - 1;

/// Protocol 3.0.
const PROTOCOL_VERSION: u32 = 3 << 16;

/// The code that replaces the protocol version in a CancelRequest.
const CANCEL_REQUEST_CODE: u32 = 80_877_102;

/// The interval at which a coordinator checks whether an idle local session has ended.
const LOCAL_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A row as received, with its values in binary format.
pub(crate) type RawRow = Vec<Option<Vec<u8>>>;

/// Sends a packet to the same replica set on a new connection, without waiting for a response.
pub(crate) type OutOfBandSender = Box<dyn Fn(Vec<u8>)>;

/// Requests cancellation of the running statement. The request may arrive late, so the remote session must not be
/// reused afterwards.
pub(crate) type CancelHandle = Rc<dyn Fn()>;

/// How a remote session executes a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExecutionMode {
    /// Rows are fetched on demand, and nothing commits before `RemoteSession::commit`, even if the request is
    /// delayed in the network.
    Incremental,
    /// The statement runs to completion as a transaction of its own, in one round trip.
    Autocommit,
}

/// The coordinator's connection to a session on another replica set.
pub(crate) struct RemoteSession {
    connection: BufReader<Box<dyn PeerConnection>>,
    /// If this is set, the connection is empty.
    local: Option<LocalSession>,
    output: Vec<u8>,
    /// The steps that precede the next request.
    steps: Vec<Step>,
    /// Steps were sent, and have not been acknowledged.
    awaits_setup: bool,
    texts: SentTexts,
    /// `None` if the shard shares the clock of this process.
    pub(crate) clock: Option<CarriedClock>,
    /// The shard runs in this process, and therefore the same release.
    is_in_process: bool,
    /// A transaction block is open, so Sync does not commit.
    in_block: bool,
    /// The execution mode of the running statement.
    mode: ExecutionMode,
    /// The running statement needs no further Execute.
    sends_all_rows: bool,
    /// The portal is suspended, and its next rows have not been requested yet.
    has_more: bool,
    /// Number of rows that earlier Execute messages of the statement have returned.
    rows_returned: usize,
    /// The process id of the remote session.
    pub(crate) process: i32,
    /// The BackendKeyData, which a CancelRequest must contain.
    cancel_key: Vec<u8>,
    /// The last command tag.
    tag: String,
    /// A request was sent, and its ReadyForQuery has not been received.
    pub(crate) in_flight: bool,
    /// The row-change reports received so far.
    pub(crate) change_reports: Vec<String>,
    cancel_handle: CancelHandle,
    pub(super) counters: Option<Arc<ShardCounters>>,
}

impl Drop for RemoteSession {
    /// Cancels the running statement, whose result can no longer be read.
    fn drop(&mut self) {
        if self.in_flight {
            (self.cancel_handle)();
        }
    }
}

/// One batch of a statement's rows.
pub(crate) struct RowBatch {
    pub(crate) rows: Vec<RawRow>,
    /// The command tag, if this is the last batch.
    pub(crate) tag: Option<String>,
}

impl RemoteSession {
    /// Starts a session for this user and database. The connection must already be authenticated.
    pub(crate) async fn open(
        connection: Box<dyn PeerConnection>,
        user: &str,
        database: &str,
        out_of_band: Option<OutOfBandSender>,
    ) -> Result<Self, SqlError> {
        let mut packet = vec![0; 4];
        packet.extend_from_slice(&PROTOCOL_VERSION.to_be_bytes());
        for word in ["user", user, "database", database, "client_encoding", "UTF8", CAUSE_PARAMETER, "on"] {
            text(&mut packet, word);
        }
        packet.push(0);
        let length = packet.len() as u32;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        let mut remote = Self::new(connection);
        remote.output = packet;
        remote.read_until_ready().await?;
        if let Some(out_of_band) = out_of_band {
            remote.enable_cancel(out_of_band);
        }
        Ok(remote)
    }

    /// Takes over a session that is idle in a transaction block.
    pub(crate) fn resume_block(
        connection: Box<dyn PeerConnection>,
        (process, secret): (i32, [u8; 4]),
        out_of_band: OutOfBandSender,
    ) -> Self {
        let mut remote = Self::new(connection);
        remote.in_block = true;
        remote.store_cancel_key([process.to_be_bytes(), secret].concat());
        remote.enable_cancel(out_of_band);
        remote
    }

    fn new(connection: Box<dyn PeerConnection>) -> Self {
        Self {
            connection: BufReader::new(connection),
            local: None,
            output: Vec::new(),
            steps: Vec::new(),
            awaits_setup: false,
            texts: SentTexts::default(),
            clock: None,
            is_in_process: false,
            in_block: false,
            mode: ExecutionMode::Incremental,
            sends_all_rows: false,
            has_more: false,
            rows_returned: 0,
            process: 0,
            cancel_key: Vec::new(),
            tag: String::new(),
            in_flight: false,
            change_reports: Vec::new(),
            cancel_handle: Rc::new(|| {}),
            counters: None,
        }
    }

    fn enable_cancel(&mut self, out_of_band: OutOfBandSender) {
        let length = 8 + self.cancel_key.len() as u32;
        let request = [&length.to_be_bytes()[..], &CANCEL_REQUEST_CODE.to_be_bytes(), &self.cancel_key].concat();
        self.cancel_handle = Rc::new(move || out_of_band(request.clone()));
    }

    /// Counts this session's requests from now on, unless its replica set is an external one. Otherwise they carry clocks.
    pub(crate) fn count_for(&mut self, core: &Core, replica_set: &str) {
        self.counters = core.coordinators_reach(replica_set).then(|| core.cumulative.instance().shard(replica_set));
        self.is_in_process = core.services.has_shard(replica_set) && core.services.shared_clock().is_some();
        if !self.is_in_process {
            self.carry_clock(core);
        }
    }

    /// Returns `false` if the shard has reported a release without this feature, which must be of version 10 or later.
    pub(crate) fn supports(&self, feature: Feature) -> bool {
        self.clock.as_ref().and_then(|clock| clock.version).is_none_or(|version| version.has(feature))
    }

    /// Returns whether the shard is known to serve [forwarded] requests. Its first reply shows that.
    pub(crate) fn can_forward(&self) -> bool {
        let version = self.clock.as_ref().and_then(|clock| clock.version);
        !self.is_local() && (self.is_in_process || version.is_some_and(|it| it.has(Feature::FORWARDED_REQUESTS)))
    }

    /// Like [`Self::start`], as a forwarded request. The shard sends all rows without being asked.
    pub(crate) fn forward(
        &mut self,
        backend: &Backend,
        (statement, types): (&str, &[TypeId]),
        params: &[Datum],
        alone: Option<ExecutionMode>,
    ) -> Result<(), SqlError> {
        backend.with_eval_context(|context| {
            let ((number, text), eval) = (self.texts.abbreviate(statement), &backend.settings.decoded().eval);
            let (times, oids) = ((eval.statement_start, eval.transaction_start), types.iter().map(|ty| ty.0).collect());
            let header = StatementHeader { number, types: oids, times, alone: alone.is_some() };
            self.queue_forwarded(Some(header), text, types.len(), |out| {
                types.iter().zip(params).for_each(|(ty, value)| forwarded::put_value(out, context, *ty, value));
            });
            Ok(())
        })?;
        (self.mode, self.has_more, self.rows_returned) = (alone.unwrap_or(ExecutionMode::Incremental), false, 0);
        self.sends_all_rows = true;
        self.queue_end_of_request();
        Ok(())
    }

    /// Sends the queued request, and waits for the start of its reply.
    pub(crate) async fn wait_for_reply(&mut self) -> Result<(), SqlError> {
        self.flush().await?;
        self.connection.fill_buf().await.map(drop).map_err(connection_lost)
    }

    /// Ends a forwarded statement if it has succeeded and its whole reply has arrived. Otherwise it has no effect.
    pub(crate) fn take_whole_reply(
        &mut self,
        send_row: impl FnMut(&[u8]) -> Result<(), SqlError>,
    ) -> Result<Option<Tag>, SqlError> {
        let Some(reply) = WholeReply::parse(self.connection.buffer()) else { return Ok(None) };
        self.clock.iter().for_each(|clock| clock.receive_forwarded(reply.clock));
        (self.awaits_setup, self.in_flight, self.in_block) = (false, false, reply.in_block);
        let sent = reply.rows().try_for_each(send_row);
        let WholeReply { tag, bytes, .. } = reply;
        self.connection.consume(bytes);
        sent.map(|()| Some(tag))
    }

    /// Like [`Self::command`], for `COMMIT` and the requests of the commit protocol.
    pub(crate) async fn forward_command(&mut self, command: &str) -> Result<Vec<RawRow>, SqlError> {
        self.queue_forwarded(None, command, 0, |_| {});
        bare(&mut self.output, b'S');
        self.read_until_ready().await
    }

    fn queue_forwarded(
        &mut self,
        statement: Option<StatementHeader>,
        text: &str,
        count: usize,
        params: impl FnOnce(&mut Vec<u8>),
    ) {
        debug_assert!(self.can_forward(), "an earlier release would look for a function");
        let (clock, steps) = (self.clock.as_ref().map(CarriedClock::now), Cow::Borrowed(&self.steps[..]));
        forwarded::put_request(&mut self.output, &Header { clock, steps, statement }, text, count, params);
        // With the request in flight, `flush` adds no step for the clock.
        (self.awaits_setup, self.in_flight) = (!self.steps.is_empty(), true);
        self.steps.clear();
    }

    /// Makes requests and replies carry the clock of their sender.
    pub(crate) fn carry_clock(&mut self, core: &Core) {
        self.clock = Some(CarriedClock::new(core.shared_clock().clone()));
    }

    pub(crate) fn count(&self, counter: ShardCounter) {
        if let Some(counters) = &self.counters {
            counters.increment(counter);
        }
    }

    /// Adds a step to those that travel with the next request.
    pub(crate) fn defer(&mut self, step: Step) {
        self.in_block |= matches!(step, Step::Begin { .. });
        self.steps.push(step);
    }

    /// Sends the deferred steps of a block now.
    pub(crate) async fn send_steps(&mut self) -> Result<(), SqlError> {
        if self.is_local() {
            return self.call(Request::Steps).await.map(drop);
        }
        bare(&mut self.output, b'S');
        self.read_until_ready().await.map(drop)
    }

    /// Returns whether the session has neither a transaction nor a request.
    pub(crate) fn is_idle(&self) -> bool {
        !(self.in_block || self.in_flight) && self.output.is_empty()
    }

    /// Puts the deferred steps before the queued messages.
    fn queue_steps(&mut self) {
        let queued = self.output.len();
        message(&mut self.output, b'P', |out| {
            text(out, SETUP_NAME);
            serde_json::to_writer(&mut *out, &self.steps).expect("steps can be serialized");
            out.extend_from_slice(&[0, 0, 0]);
        });
        self.output.rotate_left(queued);
        self.steps.clear();
        self.awaits_setup = true;
    }

    /// Runs a command with the simple query protocol, and returns its rows as text.
    pub(crate) async fn command(&mut self, command: &str) -> Result<Vec<Vec<Option<String>>>, SqlError> {
        let as_text = |value: Option<Vec<u8>>| value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let rows = match self.is_local() {
            true => self.call(Request::Command(command.to_owned())).await?.rows,
            false => {
                message(&mut self.output, b'Q', |out| text(out, command));
                self.read_until_ready().await?
            }
        };
        Ok(rows.into_iter().map(|row| row.into_iter().map(as_text).collect()).collect())
    }

    /// Queues a statement with its parameters in binary format. `next_batch` returns its rows.
    pub(crate) fn start<'v>(
        &mut self,
        statement: &str,
        types: &[TypeId],
        values: impl Iterator<Item = Option<&'v [u8]>>,
        mode: ExecutionMode,
    ) {
        if let Some(local) = &mut self.local {
            let values = values.map(|value| value.map(<[u8]>::to_vec)).collect();
            local.queued = Some(Request::Statement { text: statement.to_owned(), types: types.to_vec(), values, mode });
            return;
        }
        (self.mode, self.has_more, self.rows_returned) = (mode, false, 0);
        self.sends_all_rows = mode == ExecutionMode::Autocommit;
        let (out, (number, statement)) = (&mut self.output, self.texts.abbreviate(statement));
        message(out, b'P', |out| {
            text(out, &parse_name(number));
            text(out, statement);
            out.extend_from_slice(&(types.len() as u16).to_be_bytes());
            types.iter().for_each(|ty| out.extend_from_slice(&ty.0.to_be_bytes()));
        });
        message(out, b'B', |out| {
            // Bind the unnamed statement to the unnamed portal, with all parameters in binary format.
            out.extend_from_slice(&[0, 0, 0, 1, 0, 1]);
            out.extend_from_slice(&(types.len() as u16).to_be_bytes());
            for value in values {
                match value {
                    Some(bytes) => {
                        out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
                        out.extend_from_slice(bytes);
                    }
                    None => out.extend_from_slice(&(-1i32).to_be_bytes()),
                }
            }
            out.extend_from_slice(&[0, 1, 0, 1]);
        });
        self.queue_execute();
    }

    /// Commits the transaction block, or the statement whose rows have all been fetched.
    pub(crate) async fn commit(&mut self) -> Result<(), SqlError> {
        match self.in_block {
            _ if self.is_local() => return self.call(Request::Commit).await.map(drop),
            _ if self.can_forward() => return self.forward_command(COMMIT).await.map(drop),
            true => message(&mut self.output, b'Q', |out| text(out, COMMIT)),
            false => bare(&mut self.output, b'S'),
        }
        self.read_until_ready().await.map(drop)
    }

    /// Translates an error that occurred after a committing request was sent. If the response is incomplete, the
    /// outcome is unknown: 40003.
    pub(crate) fn commit_error(&self, error: SqlError) -> SqlError {
        if !self.in_flight {
            return error;
        }
        let message = format!("{}: the outcome of the commit on the replica set is unknown", error.fields().message);
        SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
    }

    /// Returns a handle that cancels the running statement while the caller keeps waiting for its response.
    pub(crate) fn cancel_handle(&self) -> CancelHandle {
        self.cancel_handle.clone()
    }

    /// Starts a COPY. Returns whether it is a COPY TO, the number of columns, and whether the format is binary.
    pub(crate) async fn start_copy(&mut self, command: &str) -> Result<(bool, usize, bool), SqlError> {
        message(&mut self.output, b'Q', |out| text(out, command));
        self.flush().await?;
        loop {
            let (kind, body) = self.read_message().await?;
            match (kind, body.as_slice()) {
                (b'G' | b'H', [binary, one, other, ..]) => {
                    return Ok((kind == b'H', u16::from_be_bytes([*one, *other]).into(), *binary != 0));
                }
                (b'E', _) => {
                    self.read_until_ready().await?;
                    return Err(parse_error_response(&body));
                }
                _ => {}
            }
        }
    }

    /// Returns the next chunk of COPY TO data, or `None` at the end.
    pub(crate) async fn receive_copy_data(&mut self) -> Result<Option<Vec<u8>>, SqlError> {
        loop {
            let (kind, body) = self.read_message().await?;
            match kind {
                b'd' => return Ok(Some(body)),
                b'c' => return Ok(None),
                b'E' => {
                    self.read_until_ready().await?;
                    return Err(parse_error_response(&body));
                }
                _ => {}
            }
        }
    }

    /// Sends a chunk of COPY FROM data.
    pub(crate) async fn send_copy_data(&mut self, data: &[u8]) -> Result<(), SqlError> {
        message(&mut self.output, b'd', |out| out.extend_from_slice(data));
        self.flush().await
    }

    /// Finishes a COPY and returns its command tag. `from` is true if the data came from the remote session.
    pub(crate) async fn finish_copy(&mut self, from: bool) -> Result<String, SqlError> {
        if !from {
            bare(&mut self.output, b'c');
        }
        self.read_until_ready().await?;
        Ok(std::mem::take(&mut self.tag))
    }

    fn queue_execute(&mut self) {
        let most = if self.sends_all_rows { 0 } else { FETCH_ROWS };
        message(&mut self.output, b'E', |out| {
            out.push(0);
            out.extend_from_slice(&most.to_be_bytes());
        });
        self.queue_end_of_request();
    }

    fn queue_end_of_request(&mut self) {
        let then = if self.syncs() { b'S' } else { b'H' };
        bare(&mut self.output, then);
    }

    /// Returns whether Sync follows each Execute. Outside a transaction block, Sync commits the statement.
    fn syncs(&self) -> bool {
        self.in_block || self.mode == ExecutionMode::Autocommit
    }

    /// Sends the queued statement, or the request for its next rows, without waiting for the response.
    pub(crate) async fn send_pending(&mut self) -> Result<(), SqlError> {
        if std::mem::take(&mut self.has_more) {
            self.queue_execute();
        }
        self.flush().await
    }

    /// Returns the next batch of rows of the running statement.
    pub(crate) async fn next_batch(&mut self) -> Result<RowBatch, SqlError> {
        if let Some(local) = &mut self.local {
            let request = local.queued.take().unwrap_or(Request::MoreRows);
            return self.call(request).await.map(|Reply { rows, tag, .. }| RowBatch { rows, tag });
        }
        self.send_pending().await?;
        let mut rows = Vec::new();
        loop {
            let (kind, body) = self.read_message().await?;
            match kind {
                b'D' if self.sends_all_rows && rows.len() + 1 == FETCH_ROWS as usize => {
                    rows.push(parse_data_row(&body)?);
                    return Ok(RowBatch { rows, tag: None });
                }
                b'D' => rows.push(parse_data_row(&body)?),
                b's' | b'C' => {
                    if self.syncs() {
                        self.read_until_ready().await?;
                    }
                    if kind == b'C' {
                        return Ok(RowBatch {
                            tag: Some(self.tag_with_total_rows(parse_cstring(&body), rows.len())),
                            rows,
                        });
                    }
                    (self.has_more, self.rows_returned) = (true, self.rows_returned + rows.len());
                    return Ok(RowBatch { rows, tag: None });
                }
                b'E' => {
                    if !self.syncs() {
                        bare(&mut self.output, b'S');
                    }
                    self.read_until_ready().await?;
                    return Err(parse_error_response(&body));
                }
                _ => {}
            }
        }
    }

    /// Corrects the row count of a command tag, which covers only the last Execute.
    fn tag_with_total_rows(&self, tag: String, last: usize) -> String {
        match tag.rsplit_once(' ') {
            Some((words, _)) if self.rows_returned > 0 => format!("{words} {}", self.rows_returned + last),
            _ => tag,
        }
    }

    /// Sends the queued messages and reads responses until ReadyForQuery.
    async fn read_until_ready(&mut self) -> Result<Vec<RawRow>, SqlError> {
        self.flush().await?;
        let (mut rows, mut failed) = (Vec::new(), None);
        loop {
            let (kind, body) = self.read_message().await?;
            match kind {
                b'D' => rows.push(parse_data_row(&body)?),
                b'E' => failed = Some(parse_error_response(&body)),
                b'C' => self.tag = parse_cstring(&body),
                b'K' => self.store_cancel_key(body),
                b'Z' => return failed.map_or(Ok(rows), Err),
                _ => {}
            }
            // No ReadyForQuery follows a FATAL error. Report it as an ERROR, because the client's own connection stays
            // open.
            if let Some(error) = failed.take_if(|error| error.fields().fatal) {
                let (state, message) = (error.state(), error.fields().message.clone());
                let was_let_in = !self.cancel_key.is_empty();
                return Err(match state {
                    SqlState::INVALID_CATALOG_NAME => SqlError::new(state, message),
                    _ if was_let_in || state == SqlState::ADMIN_SHUTDOWN => connection_lost(message),
                    _ => SqlError::new(SqlState::CONNECTION_EXCEPTION, message),
                });
            }
        }
    }

    /// Returns whether the connection is still open. An idle session receives data only when it is being terminated.
    pub(crate) fn is_open(&mut self) -> bool {
        match &self.local {
            Some(local) => local.shard.as_ref().is_some_and(|shard| shard.is_open()),
            None => self.connection.read_u8().now_or_never().is_none(),
        }
    }

    /// Waits until this idle session ends or its replica set has another leader, and returns the 40001 error. If the
    /// caller stops waiting earlier, the session stays usable.
    #[cfg_attr(target_family = "wasm", expect(dead_code, reason = "only distributed workers use it"))]
    pub(crate) async fn until_lost(&mut self, core: &Core) -> SqlError {
        let failure = if self.is_local() {
            while self.is_open() {
                core.sleep(LOCAL_CHECK_INTERVAL).await;
            }
            None
        } else {
            self.connection.fill_buf().await.err()
        };
        // The pool discards a session that has a request in flight.
        self.in_flight = true;
        failure.map_or_else(|| connection_lost("the shard has ended the session"), connection_lost)
    }

    fn store_cancel_key(&mut self, key: Vec<u8>) {
        self.process = key.first_chunk().map_or(0, |bytes| i32::from_be_bytes(*bytes));
        self.cancel_key = key;
    }

    async fn flush(&mut self) -> Result<(), SqlError> {
        if !self.output.is_empty() {
            if let Some(clock) = self.clock.as_ref().filter(|_| !self.in_flight) {
                self.steps.insert(0, clock.step());
            }
            if !self.steps.is_empty() {
                self.queue_steps();
            }
            self.in_flight = true;
            self.count(ShardCounter::Messages);
        }
        let sent = async {
            self.connection.write_all(&self.output).await?;
            self.connection.flush().await
        };
        let sent = sent.await.map_err(connection_lost);
        self.output.clear();
        sent
    }

    async fn read_message(&mut self) -> Result<(u8, Vec<u8>), SqlError> {
        let buffered: &[u8] = self.connection.fill_buf().await.map_err(connection_lost)?;
        let (kind, body) = match whole_message(buffered) {
            Some((kind, body)) => {
                let body: Vec<u8> = body.to_vec();
                self.connection.consume(HEADER_BYTES + body.len());
                (kind, body)
            }
            None => Box::pin(self.read_in_pieces()).await?,
        };
        match kind {
            b'V' => {
                self.clock.iter().for_each(|clock| clock.receive_forwarded(&body));
                self.awaits_setup = false;
            }
            b'S' if let Some(clock) = &mut self.clock => clock.receive(&body),
            b'1' => self.awaits_setup = false,
            // The request stays in flight, so the session is discarded.
            b'E' if self.awaits_setup => {
                let error = parse_error_response(&body);
                self.connection = BufReader::new(Box::new(tokio::io::empty()));
                return Err(if error.fields().fatal { connection_lost(&error.fields().message) } else { error });
            }
            _ => {}
        }
        if kind == b'Z' {
            self.in_flight = false;
            self.in_block = body != b"I";
        }
        if kind == b'S'
            && let Some(report) = body.strip_prefix(CAPTURE_SETTING.as_bytes()).and_then(|rest| rest.strip_prefix(&[0]))
        {
            self.change_reports.push(parse_cstring(report));
        }
        Ok((kind, body))
    }

    async fn read_in_pieces(&mut self) -> Result<(u8, Vec<u8>), SqlError> {
        let kind = self.connection.read_u8().await.map_err(connection_lost)?;
        let length = self.connection.read_u32().await.map_err(connection_lost)? as usize;
        if !(4..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(invalid_message());
        }
        let mut body = Vec::new();
        let read =
            (&mut self.connection).take(length as u64 - 4).read_to_end(&mut body).await.map_err(connection_lost)?;
        if read == length - 4 { Ok((kind, body)) } else { Err(connection_lost(ErrorKind::UnexpectedEof)) }
    }
}

/// Local sessions, and the transfer of a session to another coordinator.
impl RemoteSession {
    pub(super) fn of_local(shard: ShardSession) -> Self {
        let (mut remote, cancel) = (Self::new(Box::new(tokio::io::empty())), shard.backend.cancel.clone());
        remote.process = shard.backend.process;
        remote.cancel_handle = Rc::new(move || cancel.raise());
        remote.local = Some(LocalSession::new(shard));
        remote
    }

    /// Returns whether the session is on the coordinator's own shard.
    pub(crate) fn is_local(&self) -> bool {
        self.local.is_some()
    }

    /// Lends out a local session with its deferred steps. [`Self::read_local_status`] must follow.
    pub(crate) fn local_shard(&mut self) -> Option<(&mut ShardSession, &mut Vec<Step>)> {
        Some((self.local.as_mut()?.shard.as_deref_mut()?, &mut self.steps))
    }

    /// Takes from a local session what ReadyForQuery would report.
    pub(crate) fn read_local_status(&mut self) {
        if let Some(shard) = self.local.as_ref().and_then(|local| local.shard.as_ref()) {
            (self.in_flight, self.in_block) = (!shard.is_ready(), shard.backend.in_block());
        }
    }

    async fn call(&mut self, request: Request) -> Result<Reply, SqlError> {
        let local = self.local.as_mut().expect("the session is local");
        self.in_flight = true;
        let reply = local.call(std::mem::take(&mut self.steps), request).await;
        self.read_local_status();
        let mut reply = reply?;
        self.change_reports.append(&mut reply.change_reports);
        Ok(reply)
    }

    /// Aborts the transaction of a local session at once. Returns `false` if the session needs a ROLLBACK instead.
    pub(super) fn abort_locally(&mut self) -> bool {
        let Some((shard, _)) = self.local_shard().filter(|(_, steps)| steps.is_empty()) else { return false };
        shard.abort();
        self.read_local_status();
        true
    }

    pub(super) fn take_steps(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.steps)
    }

    /// Gives up an idle session without ending it.
    pub(crate) fn detach(mut self) -> DetachedSession {
        if let Some(shard) = self.local.as_mut().and_then(|local| local.shard.take()) {
            return DetachedSession::Local(Box::new(shard.into_backend()));
        }
        let empty: Box<dyn PeerConnection> = Box::new(tokio::io::empty());
        let connection = std::mem::replace(&mut self.connection, BufReader::with_capacity(1, empty));
        let secret: [u8; 4] = self.cancel_key.last_chunk().copied().unwrap_or_default();
        DetachedSession::Stream(Box::new(connection), (self.process, secret))
    }
}

/// A session that another coordinator continues with [`RemoteSession::resume_block`].
#[doc(hidden)]
pub enum DetachedSession {
    /// A backend, which must now be served on a connection.
    Local(Box<Backend>),
    /// A connection, with the process ID and the secret of its cancel requests.
    Stream(Box<dyn PeerConnection>, (i32, [u8; 4])),
}

/// Returns the 40001 error for a lost connection and remote session. A retry may reach a new leader.
pub(super) fn connection_lost(reason: impl Display) -> SqlError {
    serialization_failure(format!("the connection to a replica set was lost: {reason}"))
}
