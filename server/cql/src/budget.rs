//! The time and memory that a request uses outside SQL statements.
//!
//! Expressions follow the rule of SQL's function calls: they start on the core, and start again on a worker thread if
//! they need more than about a millisecond. There they count towards the role's quota, and stop with the request.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_access::Session;
use cairn_sql_types::memory_quota::{MemoryCharge, MemoryQuota, RoleMemory, SessionMemory};
use cairn_sql_types::{Datum, SqlError, SqlState, guard, large};
use tokio::sync::Semaphore;

use crate::Result;
use crate::expr::{Scope, check_size};
use crate::sql::query;

const THREADS_PER_ROLE: usize = 2;
const TIME_SLICE: Duration = Duration::from_millis(1);
const SETTINGS: &str = "SELECT pg_catalog.pg_size_bytes(pg_catalog.current_setting('cairn.role_memory_limit')), \
    (extract(epoch FROM pg_catalog.current_setting('statement_timeout')::pg_catalog.interval) * 1000)::pg_catalog.int8";

/// What the connections of a role share: its memory and its worker threads.
type Shared = (Arc<RoleMemory>, Arc<Semaphore>);

/// The resources of each role.
#[derive(Default)]
pub(crate) struct RoleUsage(RefCell<HashMap<String, Shared>>);

/// The limits of a connection, as of its login.
pub(crate) struct Quota {
    memory: Option<MemoryQuota>,
    statement_timeout: Option<Duration>,
    threads: Arc<Semaphore>,
}

impl Quota {
    pub(crate) async fn read(session: &mut Session, role: &str, usage: &RoleUsage) -> Result<Self> {
        let rows = query(session, SETTINGS, &[]).await?;
        let [bytes, millis] = [0, 1].map(|column| match rows.first().map(|row| &row[column]) {
            Some(Datum::Int8(number @ 1..)) => Some(number.unsigned_abs()),
            _ => None,
        });
        let unused = || (Arc::default(), Arc::new(Semaphore::new(THREADS_PER_ROLE)));
        let (memory, threads) = usage.0.borrow_mut().entry(role.to_owned()).or_insert_with(unused).clone();
        Ok(Self {
            memory: bytes.map(|bytes| MemoryQuota::new(SessionMemory::new(memory, role.to_owned()), bytes as usize)),
            statement_timeout: millis.map(Duration::from_millis),
            threads,
        })
    }
}

/// The limits of one request.
pub(crate) struct Budget<'a> {
    quota: &'a Quota,
    deadline: Option<Instant>,
    slice_end: Cell<Instant>,
}

impl<'a> Budget<'a> {
    pub(crate) fn new(quota: &'a Quota) -> Self {
        let now = Instant::now();
        Self { quota, deadline: quota.statement_timeout.map(|time| now + time), slice_end: Cell::new(now + TIME_SLICE) }
    }

    /// Sets the size of the values or the result that `charge` stands for. Fails if they are too large.
    pub(crate) fn hold(&self, charge: &mut MemoryCharge, bytes: usize) -> Result<()> {
        check_size(bytes)?;
        Ok(self.quota.memory.as_ref().map_or(Ok(()), |quota| charge.resize(quota, bytes))?)
    }

    /// Lets other sessions run if the request has had its time slice. Fails with 57014 after the deadline.
    pub(crate) async fn pause(&self) -> Result<()> {
        let now = Instant::now();
        if self.deadline.is_some_and(|deadline| now > deadline) {
            return Err(timed_out().into());
        } else if now > self.slice_end.get() {
            tokio::task::yield_now().await;
            self.slice_end.set(Instant::now() + TIME_SLICE);
        }
        Ok(())
    }

    /// Calls `evaluate`, which may be interrupted and repeated.
    pub(crate) async fn compute<P: ?Sized + Send + Sync + 'static, T: Send + 'static>(
        &self,
        program: &Arc<P>,
        scope: &Scope<'_>,
        evaluate: fn(&P, &Scope<'_>) -> Result<T>,
    ) -> Result<T> {
        match guard::attempt(|| Ok(evaluate(program, scope))) {
            Err(error) if large::is_offloaded(&error) => Box::pin(self.offload(program.clone(), scope, evaluate)).await,
            done => done?,
        }
    }

    async fn offload<P: ?Sized + Send + Sync + 'static, T: Send + 'static>(
        &self,
        program: Arc<P>,
        scope: &Scope<'_>,
        evaluate: fn(&P, &Scope<'_>) -> Result<T>,
    ) -> Result<T> {
        // The worker stops at its next checkpoint once this future has dropped `waiter`.
        let waiter = Arc::new(());
        let limits =
            guard::Limits { memory: self.quota.memory.clone(), time_max: None, awaited: Some(Arc::downgrade(&waiter)) };
        let work = async {
            let thread = self.quota.threads.clone().acquire_owned().await.expect("the semaphore stays open");
            let (arguments, row, aggregates) =
                (scope.arguments.to_vec(), scope.row.to_vec(), scope.aggregates.to_vec());
            let now = scope.now;
            let worker = tokio::task::spawn_blocking(move || {
                let _thread = thread;
                let scope = Scope { arguments: &arguments, row: &row, aggregates: &aggregates, now };
                guard::run(|| limits, || Ok(evaluate(&program, &scope)))
            });
            worker.await.map_err(|error| SqlError::internal(error.to_string()))?
        };
        match self.deadline {
            Some(deadline) => tokio::time::timeout_at(deadline.into(), work).await.map_err(|_| timed_out())??,
            None => work.await?,
        }
    }
}

fn timed_out() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
}
