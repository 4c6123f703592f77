//! A connection that threads can share. Its calls take turns, and `cancel` reaches the one that is running.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn::client::json::UserTypes;
use cairn::client::{CancelHandle, PoolSettings, TransactionStatus};
use cairn::{Connection, Error, Result};

use crate::boundary::{error_json, guard};
use crate::query;

/// How often a waiting call asks its caller whether to cancel.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether the caller wants to cancel the statement.
pub(crate) type Interrupt = Box<dyn FnMut() -> bool + Send>;

pub(crate) struct Session {
    /// Empty after a panic, which may have left a reply half read.
    state: Mutex<Option<(Connection, UserTypes)>>,
    call: Arc<Mutex<Call>>,
    cancel: CancelHandle,
    pool: Option<Arc<PoolSettings>>,
    process: u32,
}

/// What the running call shares with the connection's handlers.
#[derive(Default)]
struct Call {
    /// The caller's check, and the time of its last use.
    interrupt: Option<(Interrupt, Instant)>,
    notices: Vec<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn closed() -> Error {
    Error::new("08003", "the connection is closed")
}

impl Session {
    pub(crate) fn new(mut connection: Connection, pool: Option<Arc<PoolSettings>>) -> Result<Self> {
        let call = Arc::new(Mutex::new(Call::default()));
        let shared = call.clone();
        connection.set_notice_handler(move |notice| lock(&shared).notices.push(notice.message));
        let (shared, cancel) = (call.clone(), connection.cancel_handle());
        connection.set_wait_handler(INTERRUPT_INTERVAL, move || {
            if let Some((is_interrupted, checked)) = &mut lock(&shared).interrupt
                && checked.elapsed() >= INTERRUPT_INTERVAL
            {
                *checked = Instant::now();
                if is_interrupted() {
                    // The next check repeats a request that failed or came too early.
                    let _ = cancel.cancel();
                }
            }
        })?;
        let cancel = connection.cancel_handle();
        let state = Mutex::new(Some((connection, UserTypes::default())));
        Ok(Self { state, call, cancel, pool, process: std::process::id() })
    }

    /// Runs a query and returns its result as JSON.
    pub(crate) fn query(&self, sql: &str, params: Option<&str>, interrupt: Option<Interrupt>) -> Result<Vec<u8>> {
        self.check_process()?;
        let mut state = lock(&self.state);
        let (mut connection, mut types) = state.take().ok_or_else(closed)?;
        lock(&self.call).interrupt = interrupt.map(|interrupt| (interrupt, Instant::now()));
        let result = match &self.pool {
            Some(pool) => pool.run(&mut connection, |connection| query::run(connection, &mut types, sql, params)),
            None => query::run(&mut connection, &mut types, sql, params),
        };
        let notices = std::mem::take(&mut *lock(&self.call)).notices;
        let json = result.map(|result| query::to_json(&result, &types, &notices));
        *state = Some((connection, types));
        json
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
        self.cancel.cancel()
    }

    /// Cancels the queries that run in the background, until the session ends with this reference.
    pub(crate) fn abort(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 && self.cancel().is_ok() {
            std::thread::sleep(INTERRUPT_INTERVAL);
        }
    }

    pub(crate) fn status(&self) -> Result<TransactionStatus> {
        self.check_process()?;
        let mut state = lock(&self.state);
        let (connection, _) = state.as_mut().ok_or_else(closed)?;
        // A pool learns here that the server has ended an idle session.
        if connection.is_alive() { Ok(connection.transaction_status()) } else { Err(closed()) }
    }

    pub(crate) fn has_objects(&self) -> Result<bool> {
        self.check_process()?;
        Ok(lock(&self.state).as_ref().is_some_and(|(connection, _)| PoolSettings::has_objects(connection)))
    }

    fn check_process(&self) -> Result<()> {
        match self.process == std::process::id() {
            true => Ok(()),
            false => Err(Error::new("08003", "a connection cannot be used after fork; connect again in the child")),
        }
    }
}
