//! A connection that threads can share. Its calls take turns, and `cancel` reaches the one that is running.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn::client::json::UserTypes;
use cairn::client::typed::Reply;
use cairn::client::{CancelHandle, Column, PoolSettings, TransactionStatus};
use cairn::{CallbackQueue, Connection, Error, Result};

use crate::boundary::{error_json, fork_depth, guard};
use crate::query;

/// How often a waiting call asks its caller whether to cancel.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);
/// How often a waiting call looks for calls of its callback, and how long it then waits for each further one.
const CALLBACK_INTERVAL: Duration = Duration::from_micros(500);
/// The number of owners of a directory that one request tries.
const OWNERS_MAX: usize = 1000;

/// Returns whether the caller wants to cancel the statement.
pub(crate) type Interrupt = Box<dyn FnMut() -> bool + Send>;

/// Returns the result of a SQL function, or `None` if that fails.
pub(crate) type Callback = Box<dyn FnMut(&str) -> Option<String> + Send>;

pub(crate) struct Session {
    /// Empty after a panic, which may have left a reply half read.
    state: Mutex<Option<Box<State>>>,
    call: Arc<Mutex<Call>>,
    cancel: Mutex<CancelHandle>,
    /// `None` for a URL.
    database: Option<cairn::Database>,
    pool: Option<Arc<PoolSettings>>,
    fork_depth: u32,
}

pub(crate) struct State {
    pub(crate) connection: Connection,
    pub(crate) types: UserTypes,
    /// The reply whose rest is still on its way.
    pub(crate) stream: Option<Arc<Mutex<Reply>>>,
}

/// What the running call shares with the connection's handlers.
#[derive(Default)]
struct Call {
    interrupt: Option<Interrupt>,
    /// The check of the calls that bring none.
    default_interrupt: Option<Interrupt>,
    /// When the connection began to wait, or has last made its check.
    checked: Option<Instant>,
    callback: Option<(CallbackQueue, Callback)>,
    /// `None` outside [`Session::query`]. A typed statement has its notices in its reply.
    notices: Option<Vec<String>>,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn closed() -> Error {
    Error::new("08003", "the connection is closed")
}

fn set_handlers(connection: &mut Connection, call: &Arc<Mutex<Call>>) -> Result<()> {
    let shared = call.clone();
    connection.set_notice_handler(move |notice| {
        if let Some(notices) = &mut lock(&shared).notices {
            notices.push(notice.message);
        }
    });
    let (shared, cancel) = (call.clone(), connection.cancel_handle());
    let interval = if lock(call).callback.is_some() { CALLBACK_INTERVAL } else { INTERRUPT_INTERVAL };
    connection.set_wait_handler(interval, move || {
        let Call { interrupt, default_interrupt, checked, callback, .. } = &mut *lock(&shared);
        if let Some((queue, function)) = callback
            && queue.answer(Duration::ZERO, &mut *function)
        {
            let start = Instant::now();
            while start.elapsed() < INTERRUPT_INTERVAL && queue.answer(CALLBACK_INTERVAL, &mut *function) {}
        }
        if let Some(is_interrupted) = interrupt.as_mut().or(default_interrupt.as_mut())
            && checked.get_or_insert_with(Instant::now).elapsed() >= INTERRUPT_INTERVAL
        {
            *checked = Some(Instant::now());
            if is_interrupted() {
                // The next check repeats a request that failed or came too early.
                let _ = cancel.cancel();
            }
        }
    })
}

impl Session {
    pub(crate) fn new(
        mut connection: Connection,
        database: Option<cairn::Database>,
        pool: Option<Arc<PoolSettings>>,
    ) -> Result<Self> {
        let call = Arc::default();
        set_handlers(&mut connection, &call)?;
        let cancel = Mutex::new(connection.cancel_handle());
        let state = Mutex::new(Some(Box::new(State { connection, types: UserTypes::default(), stream: None })));
        Ok(Self { state, call, cancel, database, pool, fork_depth: fork_depth() })
    }

    pub(crate) fn is_pooled(&self) -> bool {
        self.pool.is_some()
    }

    pub(crate) fn set_interrupt(&self, interrupt: Option<Interrupt>) -> Result<()> {
        self.with_state(|_| {
            lock(&self.call).default_interrupt = interrupt;
            Ok(())
        })
    }

    pub(crate) fn set_callback(&self, callback: Option<Callback>) -> Result<()> {
        self.with_state(|state| {
            let rows = self.request(state, |connection, _| connection.query(CallbackQueue::SESSION_QUERY, &[]))?;
            if self.database.as_ref().is_none_or(cairn::Database::is_attached) {
                return Err(Error::new("0A000", "only the process that owns a database can implement its functions"));
            }
            let row = rows.first().ok_or_else(closed)?;
            let (start, pid) = (row.try_get(0)?, row.try_get(1)?);
            // A session can have only one queue.
            lock(&self.call).callback = None;
            lock(&self.call).callback = callback.map(|callback| (CallbackQueue::new(start, pid), callback));
            set_handlers(&mut state.connection, &self.call)
        })
    }

    /// Runs one call, after those of other threads.
    pub(crate) fn with_state<T>(&self, work: impl FnOnce(&mut State) -> Result<T>) -> Result<T> {
        self.check_process()?;
        let mut slot = lock(&self.state);
        let mut state = slot.take().ok_or_else(closed)?;
        let result = work(&mut state);
        *slot = Some(state);
        result
    }

    /// Sends requests, of which only the last may commit anything. If the directory's owner closes it between two
    /// transactions, repeats them at the next owner.
    pub(crate) fn request<T>(
        &self,
        state: &mut State,
        mut send: impl FnMut(&mut Connection, &mut UserTypes) -> Result<T>,
    ) -> Result<T> {
        let State { connection, types, stream } = state;
        if let Some(reply) = stream.take() {
            lock(&reply).read(connection, usize::MAX);
        }
        let mut owners = 1;
        loop {
            let result = match &self.pool {
                Some(pool) => pool.run(connection, |connection| send(connection, types)),
                None => send(connection, types),
            };
            match &self.database {
                Some(database) if result.is_err() && self.can_resume(connection) && owners < OWNERS_MAX => {
                    self.reconnect(database, connection)?;
                }
                _ => return result,
            }
            owners += 1;
        }
    }

    /// Returns whether the session has ended, but a new one can replace it unnoticed.
    fn can_resume(&self, connection: &Connection) -> bool {
        connection.is_handed_over() && self.database.is_some() && !PoolSettings::has_objects(connection)
    }

    /// Replaces the connection, unless the new owner is closing the directory too.
    #[cold]
    fn reconnect(&self, database: &cairn::Database, connection: &mut Connection) -> Result<()> {
        let mut new = if self.is_pooled() { database.connect_pooled()? } else { database.connect_direct()? };
        if let Err(error) = PoolSettings::copy(connection, &mut new) {
            return if new.is_handed_over() { Ok(()) } else { Err(error) };
        }
        set_handlers(&mut new, &self.call)?;
        *lock(&self.cancel) = new.cancel_handle();
        *connection = new;
        Ok(())
    }

    /// Loads the names of the user-defined types among these columns.
    pub(crate) fn load_types(&self, state: &mut State, columns: &[Column]) -> Result<()> {
        if columns.iter().all(|column| cairn::client::Type::from_oid(column.data_type().oid()).is_some()) {
            return Ok(());
        }
        self.request(state, |connection, types| types.load(connection, columns.iter().map(Column::data_type)))
    }

    /// Runs a query and returns its result as JSON.
    pub(crate) fn query(&self, sql: &str, params: Option<&str>, interrupt: Option<Interrupt>) -> Result<Vec<u8>> {
        self.with_state(|state| {
            let mut call = lock(&self.call);
            (call.interrupt, call.checked, call.notices) = (interrupt, None, Some(Vec::new()));
            drop(call);
            let result = self.request(state, |connection, types| query::run(connection, types, sql, params));
            let result = result.and_then(|result| {
                self.load_types(state, result.columns.as_deref().unwrap_or_default()).map(|()| result)
            });
            let mut call = lock(&self.call);
            call.interrupt = None;
            let notices = call.notices.take().unwrap_or_default();
            Ok(query::to_json(&result?, &state.types, &notices))
        })
    }

    /// Runs a query on a new thread, which writes the result or the error to the returned socket and closes it.
    pub(crate) fn query_in_background(self: Arc<Self>, sql: String, params: Option<String>) -> Result<UnixStream> {
        self.check_process()?;
        let failed = |error| Error::new("53000", format!("cannot start the query: {error}"));
        let (reader, mut writer) = UnixStream::pair().map_err(failed)?;
        let work = move || {
            let json = guard(|| self.query(&sql, params.as_deref(), None)).unwrap_or_else(|error| error_json(&error));
            // Once the caller has the result, `cairn_disconnect` must end the session at once.
            drop(self);
            // The caller may have closed its end.
            let _ = writer.write_all(&json);
        };
        std::thread::Builder::new().name("query".to_owned()).spawn(work).map_err(failed)?;
        Ok(reader)
    }

    pub(crate) fn cancel(&self) -> Result<()> {
        self.check_process()?;
        let handle = lock(&self.cancel).clone();
        handle.cancel()
    }

    /// Cancels the queries that run in the background, until the session ends with this reference.
    pub(crate) fn abort(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 && self.cancel().is_ok() {
            std::thread::sleep(INTERRUPT_INTERVAL);
        }
    }

    pub(crate) fn status(&self) -> Result<TransactionStatus> {
        self.with_state(|State { connection, stream, .. }| {
            // A pool learns here that the server has ended an idle session.
            let is_usable = stream.is_some() || connection.is_alive() || self.can_resume(connection);
            if is_usable { Ok(connection.transaction_status()) } else { Err(closed()) }
        })
    }

    pub(crate) fn has_objects(&self) -> Result<bool> {
        self.with_state(|state| Ok(PoolSettings::has_objects(&state.connection)))
    }

    fn check_process(&self) -> Result<()> {
        match self.fork_depth == fork_depth() {
            true => Ok(()),
            false => Err(Error::new("08003", "a connection cannot be used after fork; connect again in the child")),
        }
    }
}
