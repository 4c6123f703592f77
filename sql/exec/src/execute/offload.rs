//! Offload to the worker pool. Expensive function calls that need no core state run on pool threads while the core
//! serves other sessions.
//!
//! ```text
//!   core    statement --> call on a large value: Stop::Aside     statement resumes with the cached result --> ...
//!   pool                          '---- Call::run ----------------------^
//! ```

use std::cell::RefCell;
use std::time::Instant;

use cairn_base::seam::HAS_THREADS;
use cairn_sql_catalog::object_locks::ObjectLock;
use cairn_sql_types::kernel::{EvalContext, Host};
use cairn_sql_types::large::{Call, offloaded};
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError, footprint, guard};
use cairn_txn::LockMode;

use crate::backend::Backend;
use crate::execute::nested_calls::NestedCallLog;
use crate::functions::host::PoolHost;
use crate::layers::BoxFuture;
use crate::lease::sequence_ranges;
use crate::plugins::InlineCall;
use crate::transaction::ddl_locks;

/// The maximum number of cached results per statement step. A statement that exceeds it passes different arguments on
/// each retry, so further calls run inline.
const RESULTS_MAX: usize = 64;

/// A call, its result and the charge for it, and whether that has been used since the last suspension.
type CallResult = (Call, Result<Datum, SqlError>, MemoryCharge, bool);

/// The offloaded calls of the running statement, and their results.
#[derive(Debug, Default)]
pub struct OffloadedCalls {
    pending: RefCell<Option<Call>>,
    results: RefCell<Vec<CallResult>>,
    /// The replay log of the statement's nested calls.
    pub(crate) calls: NestedCallLog,
    /// A routine that is returning sets this, with its OID, to let the calling statement make further calls inline.
    #[doc(hidden)]
    pub inline_offer: Option<(u32, Box<dyn InlineCall>)>,
}

impl OffloadedCalls {
    /// Returns the cached result of a call. Otherwise records the call and returns the error that suspends the
    /// statement.
    pub(crate) fn compute(&self, context: &EvalContext<'_>, call: Call) -> Result<Datum, SqlError> {
        let mut done = self.results.borrow_mut();
        if let Some((_, result, _, is_used)) = done.iter_mut().find(|(known, ..)| known.is_same_as(&call)) {
            *is_used = true;
            return result.clone();
        }
        if done.len() >= RESULTS_MAX {
            drop(done);
            return call.run(context);
        }
        *self.pending.borrow_mut() = Some(call);
        Err(offloaded())
    }

    /// Returns whether a call has suspended the statement. Other work that is too long for the core records none.
    pub(crate) fn has_pending(&self) -> bool {
        self.pending.borrow().is_some()
    }

    /// Discards the results that the suspended expression does not need again.
    pub(crate) fn discard_unused(&self) {
        self.results.borrow_mut().retain_mut(|(.., is_used)| std::mem::take(is_used));
    }

    /// Discards the results of a finished time slice, which will not be retried.
    pub fn end_slice(&self) {
        self.results.borrow_mut().clear();
        self.calls.discard_consumed();
    }

    /// Discards all cached results, and a call that was not run.
    #[inline]
    pub fn clear(&self) {
        let mut done = self.results.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
        if self.has_pending() {
            self.pending.take();
        }
        self.calls.clear();
        self.calls.end_inline_calls();
    }
}

/// How the current thread handles expensive calls.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OffloadPolicy<'a> {
    /// Runs them inline.
    Inline,
    /// Rejects them, because the caller can do without the result.
    Reject,
    /// Offloads them to the worker pool.
    Offload(&'a OffloadedCalls),
}

/// Runs the call that suspended the statement on the worker pool, and caches its result. A `nextval` only needs
/// a lock or a new range.
#[inline(never)]
pub(crate) fn run_offloaded_call(
    backend: &mut Backend,
    deadline: Option<Instant>,
) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        if let Some(sequence) = backend.connection.sequences.get_mut().altered.take() {
            let lock = ObjectLock::object(backend.database.oid, sequence);
            ddl_locks::lock_object(backend, lock, LockMode::Share, deadline).await?;
            backend.connection.sequences.get_mut().in_use.push(sequence);
            return Ok(());
        }
        let awaited = backend.connection.sequences.get_mut().awaited.take();
        if let Some(sequence) = awaited {
            let refill =
                Box::pin(sequence_ranges::refill(&backend.core, backend.database.oid, &backend.settings, &sequence));
            backend.interruptible(deadline, refill).await??;
            backend.connection.sequences.borrow_mut().refilled.push(sequence.oid);
            return Ok(());
        }
        let call = backend
            .offloaded
            .pending
            .take()
            .ok_or_else(|| SqlError::internal("statement was suspended without an offloaded call"))?;
        let offloaded = call.clone();
        let result = run_on_pool(backend, deadline, move |context| offloaded.run(context)).await?;
        let mut charge = MemoryCharge::default();
        backend.charge_memory(&mut charge, result.as_ref().map_or(0, footprint::of))?;
        backend.offloaded.results.borrow_mut().push((call, result, charge, false));
        Ok(())
    })
}

/// Runs `work` on a pool thread, with read-only copies of the current catalog and settings. A cancel request or the
/// deadline ends the wait, and `work` then stops at its next checkpoint. Its memory counts towards the role's quota.
pub async fn run_on_pool<T: Send + 'static>(
    backend: &Backend,
    deadline: Option<Instant>,
    work: impl FnOnce(&EvalContext<'_>) -> T + Send + 'static,
) -> Result<T, SqlError> {
    let awaited = std::sync::Arc::new(());
    let host = PoolHost { deadline: deadline.filter(|_| !HAS_THREADS), ..PoolHost::of(backend, &awaited) };
    let settings = backend.settings.decoded().eval.clone();
    let work = move || guard::run(|| host.limits(), || Ok(work(&EvalContext { settings: &settings, host: &host })));
    backend.interruptible(deadline, backend.core.analytics.compute(work)).await??
}

/// Runs `work` on one of the runtime's blocking threads, or inline on a platform without threads.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    if HAS_THREADS { tokio::task::spawn_blocking(work).await } else { Ok(work()) }
}
