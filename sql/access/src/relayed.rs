//! A session behind the PostgreSQL protocol, on the leader or on this instance's coordinator. Its server confirms each
//! result before sending it. Statements whose results are not needed travel with the next request.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

use bytes::BytesMut;
use cairn_sql_types::io::{receive, send};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use fallible_iterator::FallibleIterator;
use postgres_protocol::IsNull;
use postgres_protocol::message::backend::{DataRowBody, Message, NotificationResponseBody};
use postgres_protocol::message::frontend;

use crate::pipe::{Pipe, REVALIDATE, connection_lost, decode_error, invalid_message};
use crate::statement::StatementCache;
use crate::{
    Datum, Description, Mode, Notification, Result, Rows, SqlError, SqlState, Statement, TypeId, unknown_outcome,
};

const BINARY: [i16; 1] = [1];
/// The size at which queued statements are sent.
const QUEUED_BYTES_MAX: usize = 16 << 10;

pub(crate) struct Relayed {
    pipe: Pipe,
    statements: StatementCache<Rc<Named>>,
    /// The evicted statements, which the next Parse closes.
    evicted: Vec<Rc<Named>>,
    names_used: u64,
    /// The number of Execute messages since the last Sync.
    executions: usize,
    block: Block,
    notifications: VecDeque<Notification>,
    settings: EvalSettings,
    pub(crate) is_closed: bool,
}

/// The state of the transaction block, including a queued BEGIN.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Block {
    None,
    Open,
    Failed,
}

/// A prepared statement of the server.
#[derive(Default)]
struct Named {
    name: String,
    description: Description,
}

/// What the server has sent up to ReadyForQuery.
#[derive(Default)]
struct Response {
    rows: Rows,
    description: Description,
    error: Option<SqlError>,
}

impl Relayed {
    pub(crate) fn new(pipe: Pipe) -> Self {
        Self {
            pipe,
            statements: StatementCache::new(),
            evicted: Vec::new(),
            names_used: 0,
            executions: 0,
            block: Block::None,
            notifications: VecDeque::new(),
            settings: EvalSettings::default(),
            is_closed: false,
        }
    }

    /// Runs a statement, after starting a block if there is a `begin`. Without `needs_result` it may only be queued.
    pub(crate) async fn run(
        &mut self,
        begin: Option<Mode>,
        statement: &Statement,
        params: &[Datum],
        needs_result: bool,
    ) -> Result<Rows> {
        self.begin(begin)?;
        let named = self.prepare(statement).await?;
        self.queue_execution(&named, params)?;
        if !needs_result && self.block == Block::Open && self.pipe.output.len() < QUEUED_BYTES_MAX {
            return Ok(Rows::default());
        }
        Ok(self.sync(Some(&named.description), self.block == Block::None).await?.rows)
    }

    pub(crate) async fn script(&mut self, begin: Option<Mode>, sql: &str) -> Result<()> {
        self.begin(begin)?;
        if self.executions > 0 {
            self.sync(None, false).await?;
        }
        self.encode(|output| frontend::query(sql, output))?;
        self.exchange(None, self.block == Block::None).await.map(drop)
    }

    pub(crate) async fn describe(&mut self, statement: &Statement) -> Result<Description> {
        Ok(self.prepare(statement).await?.description.clone())
    }

    pub(crate) async fn commit(&mut self) -> Result<()> {
        let committed = match self.block {
            Block::None => Ok(()),
            Block::Failed => Err(SqlError::new(SqlState::IN_FAILED_SQL_TRANSACTION, "current transaction is aborted")),
            Block::Open => {
                self.queue_command("COMMIT")?;
                self.sync(None, true).await.map(drop)
            }
        };
        self.rollback().await;
        committed
    }

    pub(crate) async fn rollback(&mut self) {
        self.pipe.output.clear();
        self.executions = 0;
        if self.block != Block::None && self.script(None, "ROLLBACK").await.is_err() {
            self.is_closed = true;
        }
    }

    pub(crate) async fn notification(&mut self) -> Result<Notification> {
        if let Some(notification) = self.notifications.pop_front() {
            return Ok(notification);
        } else if self.executions > 0 {
            // Reading would consume the responses of the queued statements.
            return std::future::pending().await;
        }
        loop {
            match self.pipe.receive().await.map_err(|_| connection_lost())? {
                Message::NotificationResponse(body) => return decode_notification(&body).map_err(invalid_message),
                Message::ErrorResponse(body) => return Err(decode_error(&body)),
                _ => {}
            }
        }
    }

    fn begin(&mut self, begin: Option<Mode>) -> Result<()> {
        let Some(mode) = begin else { return Ok(()) };
        self.block = Block::Open;
        self.queue_command(if mode == Mode::ReadOnly { "BEGIN READ ONLY" } else { "BEGIN" })
    }

    async fn prepare(&mut self, statement: &Statement) -> Result<Rc<Named>> {
        if let Some(named) = self.statements.get(statement) {
            return Ok(named.clone());
        }
        self.names_used += 1;
        let (name, evicted) = (self.names_used.to_string(), std::mem::take(&mut self.evicted));
        self.encode(|output| {
            evicted.iter().try_for_each(|named| frontend::close(b'S', &named.name, output))?;
            frontend::parse(&name, statement.text(), statement.parameter_types().iter().map(|ty| ty.0), output)?;
            frontend::describe(b'S', &name, output)
        })?;
        let named = Rc::new(Named { name, description: self.sync(None, false).await?.description });
        self.evicted.extend(self.statements.insert(statement, named.clone()));
        Ok(named)
    }

    fn queue_command(&mut self, text: &str) -> Result<()> {
        self.encode(|output| frontend::parse("", text, std::iter::empty(), output))?;
        self.queue_execution(&Named::default(), &[])
    }

    fn queue_execution(&mut self, named: &Named, params: &[Datum]) -> Result<()> {
        let (settings, mut bytes) = (EvalSettings::default(), Vec::new());
        let write = |(at, value): (usize, &Datum), output: &mut BytesMut| {
            // The server rejects a wrong number of parameters.
            let Some(ty) = named.description.parameters.get(at).filter(|_| !value.is_null()) else {
                return Ok(IsNull::Yes);
            };
            bytes.clear();
            send(&EvalContext { settings: &settings, host: &NoCatalogHost }, *ty, value, &mut bytes);
            output.extend_from_slice(&bytes);
            Ok(IsNull::No)
        };
        self.encode(|output| {
            frontend::bind("", &named.name, BINARY, params.iter().enumerate(), write, BINARY, output)
                .map_err(|_| io::Error::other("the parameters are too many or too large"))?;
            frontend::execute("", 0, output)
        })?;
        self.executions += 1;
        Ok(())
    }

    /// Appends complete messages, or nothing.
    fn encode(&mut self, write: impl FnOnce(&mut BytesMut) -> io::Result<()>) -> Result<()> {
        let start = self.pipe.output.len();
        write(&mut self.pipe.output).inspect_err(|_| self.pipe.output.truncate(start)).map_err(invalid_message)
    }

    async fn sync(&mut self, result: Option<&Description>, may_commit: bool) -> Result<Response> {
        frontend::sync(&mut self.pipe.output);
        self.exchange(result, may_commit).await
    }

    /// Sends the queued messages. `result` describes the rows of the last execution, if they are wanted.
    async fn exchange(&mut self, result: Option<&Description>, may_commit: bool) -> Result<Response> {
        if self.is_closed {
            return Err(connection_lost());
        }
        let read = self.read_response(result).await;
        self.executions = 0;
        let error = match read {
            Ok(Response { error: Some(error), .. }) => error,
            Ok(response) => return Ok(response),
            Err(_) if may_commit => unknown_outcome(),
            Err(_) => connection_lost(),
        };
        self.is_closed = error.fields().fatal;
        if error.fields().routine == Some(REVALIDATE) {
            self.evicted.extend(self.statements.drain());
        }
        Err(error)
    }

    async fn read_response(&mut self, result: Option<&Description>) -> io::Result<Response> {
        let mut response = Response::default();
        loop {
            match self.pipe.receive().await? {
                Message::DataRow(body) if self.executions == 1 && response.error.is_none() => {
                    response.error = result.and_then(|result| self.decode_row(result, &body, &mut response.rows).err());
                }
                Message::CommandComplete(body) => {
                    let count = body.tag()?.rsplit(' ').next().and_then(|count| count.parse().ok());
                    response.rows = response.rows.with_count(count.unwrap_or(0));
                    self.executions = self.executions.saturating_sub(1);
                }
                Message::ParameterDescription(body) => {
                    response.description.parameters = body.parameters().map(|oid| Ok(TypeId(oid))).collect()?;
                }
                Message::RowDescription(body) => {
                    let columns = body.fields().map(|field| Ok((field.name().to_owned(), TypeId(field.type_oid()))));
                    response.description.columns = columns.collect()?;
                }
                Message::NotificationResponse(body) => self.notifications.push_back(decode_notification(&body)?),
                Message::ErrorResponse(body) => {
                    let is_fatal = response.error.insert(decode_error(&body)).fields().fatal;
                    if is_fatal {
                        return Ok(response);
                    }
                }
                Message::ReadyForQuery(body) => {
                    self.block = match body.status() {
                        b'I' => Block::None,
                        b'T' => Block::Open,
                        _ => Block::Failed,
                    };
                    return Ok(response);
                }
                _ => {}
            }
        }
    }

    fn decode_row(&self, result: &Description, body: &DataRowBody, rows: &mut Rows) -> Result<()> {
        cairn_sql_types::large::check_low_memory()?;
        let (context, mut ranges) = (EvalContext { settings: &self.settings, host: &NoCatalogHost }, body.ranges());
        rows.push(result.columns.len(), |column| match ranges.next().map_err(invalid_message)?.flatten() {
            Some(range) => receive(&context, result.columns[column].1, &body.buffer()[range]),
            None => Ok(Datum::Null),
        })
    }
}

fn decode_notification(body: &NotificationResponseBody) -> io::Result<Notification> {
    let (channel, payload) = (body.channel()?.to_owned(), body.message()?.to_owned());
    Ok(Notification { process: body.process_id(), channel, payload })
}
