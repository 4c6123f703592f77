//! Work that takes long and needs nothing of the core: done on the pool's threads, while others have the core.
//!
//! ```text
//!   core    statement --> call over a large value: Stop::Aside     statement again: the result is here --> ...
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

/// Results kept for one stretch of a statement. One that wants more has arguments that differ each time it runs.
const RESULTS_MAX: usize = 64;

/// Calls that were taken away from the running statement.
#[derive(Debug, Default)]
pub(crate) struct Aside {
    wanted: RefCell<Option<Call>>,
    done: RefCell<Vec<(Call, Result<Datum, SqlError>)>>,
    pub(crate) calls: StatementCalls,
}

impl Aside {
    /// The result of a call that was computed before; or the call is noted, and the statement has to stop.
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

    /// A turn has ended: what it has asked for is not asked for again.
    pub(crate) fn end_turn(&self) {
        self.done.borrow_mut().clear();
        self.calls.leave_behind();
    }

    /// What was computed is not asked for again.
    pub(crate) fn forget(&self) {
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
        self.calls.go_on();
    }
}

/// What a thread does with calls that take long.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Patience<'a> {
    /// It computes them.
    Computes,
    /// It refuses them: whoever asks can do without.
    Refuses,
    /// They are taken away.
    Hands(&'a Aside),
}

impl Session {
    /// Computes what the statement has stopped for.
    pub(crate) async fn compute_aside(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let call = self.aside.wanted.take().ok_or_else(|| SqlError::internal("nothing was taken away"))?;
        let away = call.clone();
        let result = self.elsewhere(deadline, move |context| away.run(context)).await?;
        self.aside.done.borrow_mut().push((call, result));
        Ok(())
    }

    /// Does something on a thread of the pool. Catalog and settings are there as they are now; nothing that changes the session.
    /// A cancel request or the statement's deadline ends the waiting; the work goes on to its end.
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
