//! A session of `cairn-sql-access`, with statements that are named by their text. In a statement, `@` stands for the
//! schema of the selected Redis database.
//!
//! The future of a query must be polled to its end, unless the session is dropped too.

mod value;

use std::io;
use std::rc::Rc;

use cairn_sql_access::{self as access, ClientAddress, Datum, Login, Mode, Notification, Rows, SqlError, Statement};
use rustc_hash::FxHashMap;

pub(crate) use self::value::{Param, Row, Time};
use crate::error::{Error, Result};
use crate::quota::Quota;
use crate::{Connector, Peer, schema};

/// These override the defaults of the role and the database.
const SETTINGS: [(&str, &str); 6] = [
    ("application_name", "redis"),
    ("client_encoding", "UTF8"),
    ("search_path", "pg_catalog"),
    ("default_table_access_method", "memtx"),
    ("default_transaction_isolation", "serializable"),
    // Skips the triggers of `sql_writes.sql`.
    ("redis.packs_members", "on"),
];
const QUEUED_MAX: usize = 64;
const QUEUED_PARAMS_MAX: usize = 256;
/// The memory of a row and of its part of a reply, besides its values.
const ROW_OVERHEAD_BYTES: usize = 256;

/// Where sessions come from.
pub(crate) enum Source {
    Node { connector: access::Connector, has_tls: bool },
    Streams(Box<dyn Connector>),
}

impl Source {
    /// Logs in for a client, or without a peer for the server's own work. Fails with 28P01 if the database asks for a
    /// password and there is none.
    pub(crate) async fn open(
        &self,
        peer: Option<Peer>,
        database: &str,
        user: &str,
        password: Option<&[u8]>,
    ) -> Result<Session> {
        let login = Login { user, password, database, settings: &SETTINGS };
        let inner = match (self, peer) {
            (Self::Node { connector, has_tls }, Some(Peer { client, server })) => {
                let is_private = *has_tls || client.ip().to_canonical().is_loopback();
                connector.log_in(ClientAddress { client: Some(client), server: Some(server), is_private }, login).await
            }
            (Self::Node { connector, .. }, None) => connector.log_in_admin(login).await,
            (Self::Streams(connector), _) => {
                let stream = peer.map_or_else(|| connector.connect_admin(), |peer| connector.connect(peer));
                access::Session::connect(stream, login).await
            }
        };
        let (database, quota, existing, statements, queued, params, failure) = Default::default();
        Ok(Session { database, quota, inner: inner.map_err(sql_error)?, existing, statements, queued, params, failure })
    }
}

/// A statement for one Redis database.
struct Template {
    database: u8,
    sql: String,
    statement: Statement,
    parameters: usize,
}

pub(crate) struct Session {
    /// The selected Redis database.
    pub(crate) database: u8,
    pub(crate) quota: Quota,
    pub(crate) inner: access::Session,
    /// The result of [`schema::existing`], with the schema version for which it holds.
    pub(crate) existing: Option<(u64, Vec<u8>)>,
    /// By database and text.
    statements: [FxHashMap<String, Rc<Template>>; schema::DATABASES as usize],
    /// The statements that have yet to run, each with its number of consecutive executions.
    queued: Vec<(Rc<Template>, usize)>,
    params: Vec<Datum>,
    failure: Option<Error>,
}

impl Session {
    /// Makes the next statement begin a transaction block.
    pub(crate) fn begin(&mut self, is_read_only: bool) {
        self.inner.begin(if is_read_only { Mode::ReadOnly } else { Mode::ReadWrite });
    }

    /// Runs the queued statements and commits. No result may reach a client before [`Self::confirm`].
    pub(crate) async fn commit(&mut self) -> Result<()> {
        self.run_queued(false).await?;
        self.inner.commit().await.map_err(|error| self.convert(error))
    }

    /// Waits until the session's commits, and those that it has read, are durable.
    pub(crate) async fn confirm(&mut self) -> Result<()> {
        self.inner.confirm().await.map_err(|error| io::Error::other(error.to_string()).into())
    }

    /// Discards the queued statements and ends the transaction block, if there is one.
    pub(crate) async fn rollback(&mut self) -> Result<()> {
        (self.queued, self.params, self.failure) = Default::default();
        self.inner.rollback().await.map_err(|error| self.convert(error))
    }

    /// Makes the next query or the commit fail.
    pub(crate) fn abort(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }

    /// Queues a statement. The next query or the commit reports its error.
    pub(crate) fn queue(&mut self, sql: &str, params: &[&dyn Param]) {
        match self.queued.last_mut() {
            Some((last, executions)) if last.database == self.database && last.sql == sql => *executions += 1,
            _ => {
                let template = self.template(sql, params);
                self.queued.push((template, 1));
            }
        }
        self.params.extend(params.iter().map(|param| param.datum()));
    }

    fn template(&mut self, sql: &str, params: &[&dyn Param]) -> Rc<Template> {
        let (database, statements) = (self.database, &mut self.statements[usize::from(self.database)]);
        statements.get(sql).cloned().unwrap_or_else(|| {
            let types: Vec<_> = params.iter().map(|param| param.sql_type()).collect();
            let statement = Statement::new(sql.replace('@', &schema::name(database)), &types);
            let template = Template { database, sql: sql.to_owned(), statement, parameters: types.len() };
            statements.entry(sql.to_owned()).or_insert(Rc::new(template)).clone()
        })
    }

    /// Runs a query of one row for each parameter in order, as far as that needs no wait and `sink` returns true. The
    /// rows do not count against the quota.
    pub(crate) async fn try_each(
        &mut self,
        sql: &str,
        params: &[&impl Param],
        mut sink: impl FnMut(Option<Row<&[Datum]>>) -> bool,
    ) -> Result<()> {
        let Some(first) = params.first() else { return Ok(()) };
        self.run_queued(false).await?;
        let template = self.template(sql, &[*first]);
        let params: Vec<_> = params.iter().map(|param| param.datum()).collect();
        let mut sink = |values: Option<&[Datum]>| sink(values.map(|values| Row { values, charge: None }));
        let done = self.inner.try_batch(&template.statement, &params, &mut sink).await;
        done.map(drop).map_err(|error| self.convert(error))
    }

    pub(crate) async fn query(&mut self, sql: &str, params: &[&dyn Param]) -> Result<Vec<Row>> {
        self.queue(sql, params);
        let rows = self.run_queued(true).await?;
        rows.iter().flat_map(Rows::iter).map(|values| self.charge(values.to_vec())).collect()
    }

    /// Runs a query that returns at most one row.
    pub(crate) async fn first(&mut self, sql: &str, params: &[&dyn Param]) -> Result<Option<Row>> {
        self.queue(sql, params);
        let rows = self.run_queued(true).await?.filter(|rows| !rows.is_empty());
        rows.map(|rows| self.charge(rows.into_values())).transpose()
    }

    /// Runs a query that returns one integer or boolean.
    pub(crate) async fn integer(&mut self, sql: &str, params: &[&dyn Param]) -> Result<i64> {
        Ok(self.first(sql, params).await?.map_or(0, |row| row.integer(0)))
    }

    /// Returns the number of rows that a statement has changed.
    pub(crate) async fn execute(&mut self, sql: &str, params: &[&dyn Param]) -> Result<i64> {
        self.queue(sql, params);
        Ok(self.run_queued(true).await?.map_or(0, |rows| rows.count() as i64))
    }

    /// Runs the queued statements, and waits for their end.
    pub(crate) async fn send_queued(&mut self) -> Result<()> {
        self.run_queued(true).await.map(drop)
    }

    /// Runs the queued statements if they are many. This bounds the memory of a loop.
    pub(crate) async fn flush_if_full(&mut self) -> Result<()> {
        if self.queued.len() >= QUEUED_MAX || self.params.len() >= QUEUED_PARAMS_MAX {
            let is_relayed = !self.inner.is_direct();
            Box::pin(self.run_queued(is_relayed)).await?;
        }
        Ok(())
    }

    /// Runs statements without preparing them.
    pub(crate) async fn script(&mut self, sql: &str) -> Result<()> {
        self.send_queued().await?;
        self.inner.script(sql).await.map_err(|error| self.convert(error))
    }

    /// Waits, while the session is idle, for a notification or for the session's end. The future may be dropped.
    pub(crate) async fn notification(&mut self) -> Result<Notification> {
        self.inner.notification().await.map_err(|error| io::Error::other(error.to_string()).into())
    }

    /// Returns the rows of the last statement, if they are wanted.
    async fn run_queued(&mut self, wants_rows: bool) -> Result<Option<Rows>> {
        self.failure.take().map_or(Ok(()), Err)?;
        if self.queued.is_empty() {
            return Ok(None);
        }
        let result = self.run_in_batches(wants_rows).await;
        self.queued.clear();
        self.params.clear();
        result.map_err(|error| self.convert(error))
    }

    async fn run_in_batches(&mut self, wants_rows: bool) -> access::Result<Option<Rows>> {
        let mut params = &self.params[..];
        for (index, (template, executions)) in self.queued.iter().enumerate() {
            let Template { statement, parameters, .. } = &**template;
            let returns_rows = wants_rows && index + 1 == self.queued.len();
            let mut left = executions - usize::from(returns_rows);
            while left > 0 {
                let batch = &params[..left.min(QUEUED_MAX) * parameters];
                let done = self.inner.try_batch(statement, batch, &mut |_| true).await?;
                if done == 0 {
                    self.inner.queue(statement, &params[..*parameters]).await?;
                }
                (params, left) = (&params[done.max(1) * parameters..], left - done.max(1));
            }
            if returns_rows {
                return self.inner.run(statement, params).await.map(Some);
            }
        }
        Ok(None)
    }

    fn charge(&mut self, values: Vec<Datum>) -> Result<Row> {
        let mut row = Row { values, charge: None };
        row.charge = self.quota.charge(row.size() + ROW_OVERHEAD_BYTES)?;
        Ok(row)
    }

    /// The end of the session, and a commit whose outcome is unknown, close the client's connection.
    fn convert(&self, error: SqlError) -> Error {
        match self.inner.is_closed() || error.state().as_str() == "40003" {
            true => io::Error::other(error.to_string()).into(),
            false => sql_error(error),
        }
    }
}

fn sql_error(error: SqlError) -> Error {
    Error::Sql { state: error.state().as_str().to_owned(), message: error.fields().message.clone() }
}
