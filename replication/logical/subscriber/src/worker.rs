//! What a worker thread shares with the launcher, and its loop of attempts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use cairn_client::{Config, Connection, Error, Result};

use crate::{Definition, Driver};

const PAUSE_MIN: Duration = Duration::from_millis(100);
/// PostgreSQL's default `wal_retrieve_retry_interval`.
const PAUSE_MAX: Duration = Duration::from_secs(5);
const ERROR_BYTES_MAX: usize = 2000;

/// What the views and metrics show about a worker.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Status {
    /// The process ID of the session that applies changes.
    pub pid: Option<i32>,
    /// How far the worker is behind, in bytes of the source's log or in messages.
    pub lag: Option<u64>,
    /// The committed changes.
    pub applied: u64,
    /// The changes that were set aside or found no row.
    pub rejected: u64,
    /// The attempts that failed while applying changes.
    pub apply_errors: u64,
    /// The attempts that failed while copying tables.
    pub copy_errors: u64,
    /// Whether tables are being copied.
    pub is_copying: bool,
    /// The last error. The driver clears it once it makes progress.
    pub error: Option<String>,
    /// When the source sent its last message, by its own clock.
    pub sent_at: Option<SystemTime>,
    /// When that message arrived.
    pub received_at: Option<SystemTime>,
}

/// The context of one worker thread.
pub struct Worker {
    definition: Definition,
    local: Config,
    stop: Arc<AtomicBool>,
    status: Mutex<Status>,
}

impl Worker {
    /// Creates the context. `status` is where the previous worker ended.
    pub fn new(definition: Definition, local: Config, status: Status) -> Self {
        Self { definition, local, stop: Arc::default(), status: Mutex::new(status) }
    }

    /// Returns the subscription.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Returns the settings for a session of the owner in the subscription's database.
    pub fn local_config(&self) -> &Config {
        &self.local
    }

    /// Opens such a session. It fails its request when the worker is stopped.
    pub fn connect(&self) -> Result<Connection> {
        let (mut connection, is_stopped) = (Connection::connect(&self.local)?, self.stop_signal());
        connection.set_interrupt(move |_| is_stopped())?;
        connection.execute("SET cairn.transaction_timeout_max = 0; SET transaction_timeout = 0")?;
        Ok(connection)
    }

    /// Asks the thread to end.
    pub fn stop(&self) {
        self.stop.store(true, Ordering::Relaxed);
    }

    /// Returns whether the thread should end.
    pub fn should_stop(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns [`Self::should_stop`] as a function that does not borrow the worker.
    pub fn stop_signal(&self) -> impl Fn() -> bool + Send + use<> {
        let stop = self.stop.clone();
        move || stop.load(Ordering::Relaxed)
    }

    /// Sleeps, unless the worker is stopped.
    pub fn sleep(&self, time: Duration) {
        let start = Instant::now();
        while let Some(left) = time.checked_sub(start.elapsed()).filter(|_| !self.should_stop()) {
            std::thread::sleep(left.min(PAUSE_MIN));
        }
    }

    /// Reads or changes the status.
    pub fn report<T>(&self, change: impl FnOnce(&mut Status) -> T) -> T {
        change(&mut self.status.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs the driver until the worker is stopped, with growing pauses after errors.
    pub fn run(&self, driver: &dyn Driver) {
        let (mut pause, subscription) = (PAUSE_MIN, self.definition.name.as_str());
        while !self.should_stop() {
            let Err(error) = driver.run(self) else { return };
            if self.should_stop() || crate::progress::is_superseded(&error) {
                return;
            }
            let text = describe_error(&error);
            let previous = self.report(|status| {
                *(if status.is_copying { &mut status.copy_errors } else { &mut status.apply_errors }) += 1;
                (status.pid, status.is_copying) = (None, false);
                status.error.replace(text.clone())
            });
            if previous.as_ref() != Some(&text) {
                tracing::warn!(subscription, code = error.code(), error = text.as_str(), "subscription has failed");
            }
            if self.definition.disables_on_error && !is_transient(&error) && self.disable().is_ok() {
                return tracing::warn!(subscription, "subscription has been disabled because of an error");
            }
            pause = if previous.is_some() { (pause * 2).min(PAUSE_MAX) } else { PAUSE_MIN };
            self.sleep(pause);
        }
    }

    fn disable(&self) -> Result<u64> {
        let sql = "UPDATE pg_subscriber.subscription SET enabled = false, version = version + 1 \
                   WHERE id = $1 AND version = $2";
        self.connect()?.execute_with(sql, &[&self.definition.oid, &self.definition.version])
    }
}

/// Returns whether an error comes from a lost connection, a shutdown or concurrent work.
pub(crate) fn is_transient(error: &Error) -> bool {
    matches!(error.code().get(..2), Some("08" | "40" | "57")) || matches!(error.code(), "55006" | "55P03")
}

/// Formats an error with its detail, context and hint.
pub fn describe_error(error: &Error) -> String {
    let cut = |text: &str| text[..text.floor_char_boundary(ERROR_BYTES_MAX)].replace('\0', " ");
    let (fields, mut text) = (error.diagnostic(), cut(error.message()));
    for (label, field) in [("DETAIL", &fields.detail), ("CONTEXT", &fields.context), ("HINT", &fields.hint)] {
        text.extend(field.as_deref().map(|field| format!("\n{label}: {}", cut(field))));
    }
    text
}
