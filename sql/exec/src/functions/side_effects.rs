//! Deferred side effects of functions: notifications, advisory lock waits and sleeps.
//!
//! A function cannot block or modify its session, and on an analytics thread it has no access to the session. It
//! records a request instead, which `apply_side_effects` applies when the statement ends.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::role::{Identity, SIGNAL_BACKEND};
use cairn_sql_types::functions::{procedure, uses_transaction_ids};
use cairn_sql_types::kernel::{Function, Volatility};
use cairn_sql_types::memory_quota::{MemoryCharge, MemoryQuota};
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId};
use rustc_hash::FxHashMap;

use crate::backend::Backend;
use crate::client::{Client, Severity};
use crate::core::activity::{ActivitySnapshot, RemoteWait, SignalTargets};
use crate::core::cluster_sessions;
use crate::core::slots::{self, Confirmation};
use crate::functions::seeded_random::SeededRandom;
use crate::functions::set_config;
use crate::transaction::advisory::{AdvisoryKey, AdvisoryLocks, AdvisoryMode};
use crate::transaction::notify::{self, Notification};

/// The polling interval while waiting for a session to exit.
pub const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The requests of one statement.
#[derive(Debug, Default)]
struct RequestLog {
    /// Requests that survive a restart of the statement.
    retained: Option<Requests>,
    recent: Requests,
    memory: MemoryCharge,
}

/// The side effects that a sequence of calls has requested.
#[derive(Debug, Default)]
struct Requests {
    notifications: Vec<Notification>,
    warnings: Vec<SqlError>,
    confirmations: Vec<Confirmation>,
    /// Advisory locks that must be waited for.
    lock_waits: Vec<(AdvisoryKey, AdvisoryMode)>,
    /// Advisory locks that were granted immediately. A restart of the statement releases them.
    taken: Vec<(AdvisoryKey, AdvisoryMode)>,
    /// Unlock counts of advisory locks. The locks are still held, because the statement may restart.
    released: FxHashMap<(AdvisoryKey, AdvisoryMode), u32>,
    /// Terminated sessions, and how long to wait for each to exit.
    terminations: Vec<(i32, Duration)>,
    /// The total `pg_sleep` time, spent when the statement ends.
    sleep: Duration,
    /// The size of the queued values, if the role has a memory limit.
    bytes: usize,
}

impl Requests {
    fn add(&mut self, later: Self) {
        let Self { notifications, warnings, confirmations, lock_waits, taken, released, terminations, sleep, bytes } =
            later;
        self.bytes += bytes;
        self.notifications.extend(notifications);
        self.warnings.extend(warnings);
        self.confirmations.extend(confirmations);
        self.lock_waits.extend(lock_waits);
        self.taken.extend(taken);
        released.into_iter().for_each(|(lock, count)| *self.released.entry(lock).or_default() += count);
        self.terminations.extend(terminations);
        self.sleep = self.sleep.saturating_add(sleep);
    }
}

impl RequestLog {
    fn parts(&mut self) -> impl Iterator<Item = &mut Requests> {
        self.retained.iter_mut().chain([&mut self.recent])
    }

    fn retain(&mut self) {
        self.retained.get_or_insert_default().add(std::mem::take(&mut self.recent));
    }
}

/// The handle through which functions record side effects for their session. It can be used from any thread.
#[derive(Clone, Debug)]
pub struct SideEffects {
    /// The session's process ID.
    pub(crate) process: i32,
    database: Oid,
    advisory: AdvisoryLocks,
    backends: SignalTargets,
    /// The activity of all sessions at the start of the statement, if the statement reads it.
    pub(crate) activity: Option<Arc<ActivitySnapshot>>,
    /// The status of the other replica sets at that time.
    pub(crate) replica_sets: Vec<cairn_sql_catalog::system::cluster::ReplicaSetOverview>,
    /// The lock waits on other replica sets at that time.
    pub remote_waits: Vec<RemoteWait>,
    has_requests: Arc<AtomicBool>,
    /// Whether a call may have had an effect that a replay of the transaction cannot undo.
    is_irreversible: Arc<AtomicBool>,
    log: Arc<Mutex<RequestLog>>,
    pub(super) random: Arc<SeededRandom>,
}

type CallResult = Result<Datum, SqlError>;

impl SideEffects {
    pub(crate) fn new(process: i32, database: Oid, advisory: AdvisoryLocks, backends: SignalTargets) -> Self {
        let (has_requests, is_irreversible, log) = (Arc::default(), Arc::default(), Arc::default());
        let (replica_sets, remote_waits) = (Vec::new(), Vec::new());
        Self {
            process,
            database,
            advisory,
            backends,
            activity: None,
            replica_sets,
            remote_waits,
            has_requests,
            is_irreversible,
            log,
            random: Arc::default(),
        }
    }

    /// Returns whether the session has called `setseed`, which ties it to its core.
    #[doc(hidden)]
    #[inline]
    pub fn has_random_seed(&self) -> bool {
        self.random.is_seeded()
    }

    /// Must precede each call of a host function. A volatile one counts as irreversible unless it is listed here.
    #[inline]
    pub(crate) fn record_call(&self, function: &Function) {
        const PREFIXES: [&str; 3] = ["pg_advisory_xact_", "pg_try_advisory_xact_", "pg_sleep"];
        let name = function.name;
        let is_reversible = function.volatility != Volatility::Volatile
            || matches!(name, "nextval" | "currval" | "lastval" | "set_config" | "pg_notify" | "pg_is_in_recovery")
            || procedure::is_call(name)
            || uses_transaction_ids(name)
            || PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if !is_reversible {
            self.is_irreversible.store(true, Ordering::Release);
        }
    }

    /// Returns whether there has been an irreversible call since the last time.
    #[inline]
    pub(crate) fn take_is_irreversible(&self) -> bool {
        self.is_irreversible.load(Ordering::Acquire) && self.is_irreversible.swap(false, Ordering::AcqRel)
    }

    fn lock_log(&self) -> MutexGuard<'_, RequestLog> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record<T>(&self, request: impl FnOnce(&mut Requests) -> T) -> T {
        let mut log = self.lock_log();
        self.has_requests.store(true, Ordering::Release);
        request(&mut log.recent)
    }

    /// Charges the arguments of a call whose effect is queued until the statement ends.
    pub(crate) fn charge(&self, quota: Option<MemoryQuota>, args: &[Datum]) -> Result<(), SqlError> {
        let Some(quota) = quota else { return Ok(()) };
        let size = |arg: &Datum| size_of::<String>() + if let Datum::Text(text) = arg { text.len() } else { 0 };
        let mut log = self.lock_log();
        self.has_requests.store(true, Ordering::Release);
        log.recent.bytes += args.iter().map(size).sum::<usize>();
        let bytes = log.parts().map(|requests| requests.bytes).sum();
        log.memory.resize(&quota, bytes)
    }

    /// Advances a replication slot once the statement has succeeded, so that a restart or an error loses no changes.
    #[doc(hidden)]
    pub fn confirm_slot(&self, confirmation: Confirmation) {
        self.record(|requests| requests.confirmations.push(confirmation));
    }

    /// Returns whether no side effect is pending.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_requests.load(Ordering::Acquire)
    }

    /// Ends the statement, successful or not: applies its advisory unlocks and returns the remaining requests.
    fn take(&self) -> Option<Requests> {
        if self.is_empty() {
            return None;
        }
        self.apply_unlocks();
        let mut log = self.lock_log();
        self.has_requests.store(false, Ordering::Release);
        log.retain();
        log.memory = MemoryCharge::default();
        log.retained.take()
    }

    /// Applies the pending advisory unlocks. A restart cannot undo this.
    pub(crate) fn apply_unlocks(&self) {
        if self.is_empty() {
            return;
        }
        let released: Vec<_> = self.lock_log().parts().flat_map(|requests| requests.released.drain()).collect();
        for ((key, mode), count) in released {
            for _ in 0..count {
                self.advisory.unlock(self.process, key, mode);
            }
        }
    }

    /// Makes the requests so far survive a restart of the statement.
    pub(crate) fn retain(&self) {
        if !self.is_empty() {
            self.lock_log().retain();
        }
    }

    /// Undoes the requests since the last `retain`, for a restart of the statement.
    pub(crate) fn undo(&self) {
        if self.is_empty() {
            return;
        }
        let mut log = self.lock_log();
        self.has_requests.store(log.retained.is_some(), Ordering::Release);
        let undone = std::mem::take(&mut log.recent);
        log.memory = MemoryCharge::default();
        drop(log);
        for (key, mode) in undone.taken {
            self.advisory.unlock(self.process, key, mode);
        }
    }

    /// Discards the requests of a failed statement. The session-level advisory locks that it took remain held, and the
    /// transaction-level ones are released.
    pub(crate) fn discard(&self) {
        if let Some(requests) = self.take() {
            for (key, mode) in requests.taken.into_iter().filter(|(_, mode)| mode.transaction) {
                self.advisory.unlock(self.process, key, mode);
            }
        }
    }

    /// Evaluates a function with a deferred side effect. Returns `None` if `name` is not such a function. `now` is the
    /// wall-clock time.
    pub(crate) fn call(&self, name: &str, args: &[Datum], now: i64) -> Option<CallResult> {
        match name {
            "pg_sleep" | "pg_sleep_for" | "pg_sleep_until" => Some(Ok(self.sleep(args, now))),
            "pg_advisory_unlock_all" => {
                self.advisory.unlock_all(self.process, false);
                self.lock_log().parts().for_each(|requests| requests.released.clear());
                Some(Ok(Datum::text("")))
            }
            "pg_cancel_backend" | "pg_terminate_backend" => {
                Some(self.signal_backend(name == "pg_terminate_backend", args))
            }
            "pg_blocking_pids" => {
                let snapshot = self.activity.as_ref();
                let blockers = match args {
                    [Datum::Int4(process)] => snapshot.map_or(&[][..], |snapshot| snapshot.blockers(*process)),
                    _ => &[],
                };
                let elements: Vec<Datum> = blockers.iter().map(|process| Datum::Int4(*process)).collect();
                let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
                Some(Ok(Datum::Array(Arc::new(Array { element: TypeId::INT4, dimensions, elements }))))
            }
            name => self.lock(name, args),
        }
    }

    fn sleep(&self, args: &[Datum], now: i64) -> Datum {
        const DAY: i64 = 86_400_000_000;
        let micros = match args.first() {
            Some(Datum::Float8(seconds)) => (seconds.max(0.0) * 1e6) as u64,
            Some(Datum::Interval(long)) => {
                let days = i64::from(long.months) * 30 + i64::from(long.days);
                days.saturating_mul(DAY).saturating_add(long.micros).max(0) as u64
            }
            Some(Datum::Timestamptz(end)) => end.saturating_sub(now).max(0) as u64,
            _ => 0,
        };
        self.record(|requests| requests.sleep = requests.sleep.saturating_add(Duration::from_micros(micros)));
        Datum::text("")
    }

    /// Evaluates `pg_session_memory_usage`. `reader` is `None` for a superuser.
    pub(crate) fn memory_usage(&self, reader: Option<&Identity>, args: &[Datum]) -> Datum {
        let bytes = match args {
            [Datum::Int4(process)] if *process != self.process => self.backends.memory_usage(*process, reader),
            _ => self.backends.memory_usage(self.process, None),
        };
        bytes.map_or(Datum::Null, |bytes| Datum::Int8(bytes as i64))
    }

    /// Fails with 42501 if the call signals a session that `who`, who is not a superuser, may not signal.
    pub fn check_signal_privilege(&self, who: &Identity, function: &str, args: &[Datum]) -> Result<(), SqlError> {
        let (verb, what) = match function {
            "pg_cancel_backend" => (("cancel", "canceled"), "query"),
            "pg_terminate_backend" => (("terminate", "terminated"), "process"),
            _ => return Ok(()),
        };
        let Some(Datum::Int4(process)) = args.first() else { return Ok(()) };
        let message = match self.backends.user(*process) {
            Some(user) if user.superuser => format!("must be a superuser to {} superuser {what}", verb.0),
            Some(user) if !who.has(user.role) && !who.has(SIGNAL_BACKEND) => {
                format!("must be a member of the role whose {what} is being {} or member of pg_signal_backend", verb.1)
            }
            _ => return Ok(()),
        };
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }

    /// Cancels a session's statement, or terminates the session if `terminate` is set.
    fn signal_backend(&self, terminate: bool, args: &[Datum]) -> CallResult {
        let Some(Datum::Int4(process)) = args.first() else { return Ok(Datum::Null) };
        let timeout = match args.get(1) {
            Some(Datum::Int8(millis)) if *millis < 0 => {
                let message = "\"timeout\" must not be negative";
                return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
            }
            Some(Datum::Int8(millis)) => Duration::from_millis(*millis as u64),
            _ => Duration::ZERO,
        };
        let found = self.backends.signal(*process, terminate);
        self.record(|requests| match found {
            true if timeout > Duration::ZERO => requests.terminations.push((*process, timeout)),
            true => {}
            false => {
                let message = format!("PID {process} is not a PostgreSQL backend process");
                requests.warnings.push(SqlError::new(SqlState::WARNING, message));
            }
        });
        Ok(Datum::Bool(found))
    }

    /// Evaluates `pg_notify`.
    pub(crate) fn notify(&self, quota: Option<MemoryQuota>, args: &[Datum]) -> CallResult {
        let text = |at: usize| match args.get(at) {
            Some(Datum::Text(text)) => text.to_string(),
            _ => String::new(),
        };
        let (channel, payload) = (text(0), text(1));
        notify::check_notification(&channel, &payload)?;
        self.charge(quota, args)?;
        self.record(|requests| requests.notifications.push(Notification { process: self.process, channel, payload }));
        Ok(Datum::text(""))
    }

    /// Records an unlock. Returns `false` if no hold in this mode remains after the unlocks already recorded.
    fn unlock(&self, key: AdvisoryKey, mode: AdvisoryMode) -> bool {
        let holds = self.advisory.hold_count(self.process, key, mode);
        let mut log = self.lock_log();
        self.has_requests.store(true, Ordering::Release);
        let released: u32 = log.parts().filter_map(|requests| requests.released.get(&(key, mode))).sum();
        if released < holds {
            *log.recent.released.entry((key, mode)).or_default() += 1;
        } else {
            let message = format!("you don't own a lock of type {}", mode.name());
            log.recent.warnings.push(SqlError::new(SqlState::WARNING, message));
        }
        released < holds
    }

    /// Evaluates `pg_[try_]advisory_[xact_]{lock,unlock}[_shared]`.
    fn lock(&self, name: &str, args: &[Datum]) -> Option<CallResult> {
        let (tries, name) = match name.strip_prefix("pg_try_advisory_") {
            Some(rest) => (true, rest),
            None => (false, name.strip_prefix("pg_advisory_")?),
        };
        let (transaction, name) = name.strip_prefix("xact_").map_or((false, name), |rest| (true, rest));
        let (shared, name) = name.strip_suffix("_shared").map_or((false, name), |rest| (true, rest));
        let mode = AdvisoryMode { shared, transaction };
        let (class, object, kind) = match args {
            [Datum::Int8(number)] => ((*number >> 32) as u32, *number as u32, 1),
            [Datum::Int4(class), Datum::Int4(object)] => (*class as u32, *object as u32, 2),
            _ => return None,
        };
        let key = AdvisoryKey { database: self.database, class, object, kind };
        if name == "unlock" {
            return Some(Ok(Datum::Bool(self.unlock(key, mode))));
        }
        let taken = self.advisory.try_lock(self.process, key, mode);
        self.record(|requests| match taken {
            true => requests.taken.push((key, mode)),
            false if !tries => requests.lock_waits.push((key, mode)),
            false => {}
        });
        Some(Ok(if tries { Datum::Bool(taken) } else { Datum::text("") }))
    }
}

/// Applies the deferred side effects of the statement. Most statements have none.
pub async fn apply_side_effects(
    backend: &mut Backend,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    for change in backend.statement.set_config.take().into_all() {
        set_config::apply(backend, &change, client)?;
    }
    let Some(requests) = backend.side_effects.take() else { return Ok(()) };
    let transaction_level = |locks: &[(AdvisoryKey, AdvisoryMode)]| {
        locks.iter().copied().filter(|(_, mode)| mode.transaction).collect::<Vec<_>>()
    };
    backend.transaction_locks.extend(transaction_level(&requests.taken));
    for warning in requests.warnings {
        client.notice(Severity::Warning, &warning);
    }
    for (key, mode) in requests.lock_waits {
        wait_for_advisory(backend, key, mode, deadline).await?;
        backend.transaction_locks.extend(transaction_level(&[(key, mode)]));
    }
    requests.notifications.into_iter().for_each(|note| backend.transaction.pending_notifications.push(note));
    for (process, timeout) in requests.terminations {
        wait_for_backend_exit(backend, process, timeout, deadline, client).await?;
    }
    if requests.sleep > Duration::ZERO {
        backend.activity.wait_event.set(Some(("Timeout", "PgSleep", backend.core.now())));
        let slept = backend.interruptible(deadline, backend.core.sleep(requests.sleep)).await;
        backend.activity.wait_event.set(None);
        slept?;
    }
    for Confirmation { slot, restart, lsn } in requests.confirmations {
        backend.core.slots.confirm(&slot, restart, lsn)?;
        backend.core.wait_until_durable(slots::save(&backend.core)?).await?;
    }
    // The statement may have signalled its own session.
    if backend.cancel.is_raised() { Err(backend.cancel.error()) } else { Ok(()) }
}

/// Waits until a session has exited, and sends a warning if the wait times out.
async fn wait_for_backend_exit(
    backend: &Backend,
    process: i32,
    timeout: Duration,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let limit = backend.core.instant() + timeout;
    while backend.core.backends.has(process) {
        if backend.core.instant() >= limit {
            let millis = timeout.as_millis();
            let message = format!("backend with PID {process} did not terminate within {millis} milliseconds");
            client.notice(Severity::Warning, &SqlError::new(SqlState::WARNING, message));
            break;
        }
        backend.interruptible(deadline, backend.core.sleep(EXIT_POLL_INTERVAL)).await?;
        backend.interruptible(deadline, cluster_sessions::refresh(&backend.core)).await?;
    }
    Ok(())
}

async fn wait_for_advisory(
    backend: &mut Backend,
    key: AdvisoryKey,
    mode: AdvisoryMode,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let core = backend.core.clone();
    let now = core.now();
    let Some(granted) = core.advisory.queue(backend.process, key, mode, now) else { return Ok(()) };
    if let Some(deadlock) = core.detect_deadlock(backend.process) {
        core.advisory.stop_waiting(backend.process);
        return Err(deadlock);
    }
    let timeout = backend.settings.decoded().lock_timeout_ms;
    let limit = if timeout > 0 { Duration::from_millis(timeout) } else { Duration::MAX };
    backend.activity.wait_event.set(Some(("Lock", "advisory", now)));
    let waited = backend.interruptible(deadline, core.timeout(limit, granted.notified())).await;
    backend.activity.wait_event.set(None);
    let is_held = core.advisory.stop_waiting(backend.process);
    match waited {
        Ok(Ok(())) => {
            // Take a new snapshot, so that the transaction sees what the previous holder committed under the lock.
            if let Some(active) = backend.state.active() {
                core.with_shard(|shard| shard.renew_snapshot(&mut active.txn));
            }
            Ok(())
        }
        failed => {
            if is_held {
                core.advisory.unlock(backend.process, key, mode);
            }
            let timed_out = || SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
            Err(failed.err().unwrap_or_else(timed_out))
        }
    }
}

/// Releases the transaction-level advisory locks taken since `mark`.
pub(crate) fn release_transaction_locks(backend: &mut Backend, mark: usize) {
    for (key, mode) in backend.transaction_locks.drain(mark.min(backend.transaction_locks.len())..) {
        backend.core.advisory.unlock(backend.process, key, mode);
    }
}
