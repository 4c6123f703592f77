//! Offload to the worker pool. Expensive function calls that need no core state run on pool threads while the core
//! serves other sessions.
//!
//! ```text
//!   core    statement --> call on a large value: Stop::Aside     statement is retried with the cached result --> ...
//!   pool                          '---- Call::run ----------------------^
//! ```

use std::cell::RefCell;
use std::time::Instant;

use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large::{Call, elsewhere};
use cairn_sql_types::{Datum, SqlError};

use crate::host::PoolHost;
use crate::session::Session;
use crate::statement_calls::StatementCalls;

/// The maximum number of cached results per statement step. A statement that exceeds it passes different arguments on
/// each retry, so further calls run inline.
const RESULTS_MAX: usize = 64;

/// The offloaded calls of the running statement, and their results.
#[derive(Debug, Default)]
pub(crate) struct Aside {
    wanted: RefCell<Option<Call>>,
    done: RefCell<Vec<(Call, Result<Datum, SqlError>)>>,
    pub(crate) calls: StatementCalls,
}

impl Aside {
    /// Returns the cached result of a call. Otherwise records the call and returns the error that suspends the
    /// statement.
    pub(crate) fn compute(&self, context: &EvalContext<'_>, call: Call) -> Result<Datum, SqlError> {
        let done = self.done.borrow();
        if let Some((_, result)) = done.iter().find(|(known, _)| known.is_same_as(&call)) {
            return result.clone();
        }
        if done.len() >= RESULTS_MAX {
            return call.run(context);
        }
        *self.wanted.borrow_mut() = Some(call);
        Err(elsewhere())
    }

    /// Discards the results of a finished time slice, which will not be retried.
    pub(crate) fn end_turn(&self) {
        self.done.borrow_mut().clear();
        self.calls.leave_behind();
    }

    /// Discards all cached results.
    pub(crate) fn forget(&self) {
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
        self.calls.go_on();
    }
}

/// How the current thread handles expensive calls.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience<'a> {
    /// Runs them inline.
    Computes,
    /// Rejects them, because the caller can do without the result.
    Refuses,
    /// Offloads them to the worker pool.
    Hands(&'a Aside),
}

impl Session {
    /// Runs the call that suspended the statement on the worker pool, and caches its result.
    pub(crate) async fn compute_aside(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let call = self
            .aside
            .wanted
            .take()
            .ok_or_else(|| SqlError::internal("statement was suspended without an offloaded call"))?;
        let away = call.clone();
        let result = self.elsewhere(deadline, move |context| away.run(context)).await?;
        self.aside.done.borrow_mut().push((call, result));
        Ok(())
    }

    /// Runs `work` on a pool thread, with read-only copies of the current catalog and settings. A cancel request or the
    /// deadline ends the wait, but `work` still runs to completion.
    pub(crate) async fn elsewhere<T: Send + 'static>(
        &self,
        deadline: Option<Instant>,
        work: impl FnOnce(&EvalContext<'_>) -> T + Send + 'static,
    ) -> Result<T, SqlError> {
        let catalog = self.catalog();
        let facts = self.facts(&catalog).get().clone();
        let host = PoolHost {
            catalog,
            facts,
            positions: rustc_hash::FxHashMap::default(),
            asked: self.asked.clone(),
            channels: self.channels(),
            prepared: self.core.prepared.clone(),
            clock: self.core.now(),
            seed: self.core.next_random().into(),
            set_config: std::sync::Arc::default(),
            domains: self.core.domains.clone(),
        };
        let settings = self.settings.decoded().eval.clone();
        let work = move || work(&EvalContext { settings: &settings, host: &host });
        self.interruptible(deadline, self.core.analytics.compute(work)).await?
    }
}
