//! Interruptible waits. Every wait of a statement ends on a cancel request, at `statement_timeout` or at the
//! transaction timeout.

use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::cumulative::CallFlag;
use cairn_sql_short::Stop;
use cairn_sql_types::{SqlError, SqlState, large};
use cairn_txn::{LogIndex, SpaceId};

use crate::backend::Backend;
use crate::client::Client;
use crate::execute::{nested_calls, offload};
use crate::failure::{Failure, txn_error};
use crate::layers::BoxFuture;
use crate::quota;
use crate::transaction::{locks, timestamps};

/// The interval at which a wait for an engine checks whether its disk has failed.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Backend {
    /// Returns the deadline that `statement_timeout` gives a statement that starts now.
    #[inline]
    pub fn statement_deadline(&self) -> Option<Instant> {
        if let Some(outer) = self.statement.outer_deadline.upgrade() {
            return Some(*outer);
        }
        let timeout = self.settings.decoded().statement_timeout_ms;
        (timeout > 0).then(|| self.core.instant() + Duration::from_millis(timeout))
    }

    /// Gives nested statements this deadline instead of their own, until the result is dropped.
    #[doc(hidden)]
    #[must_use]
    pub fn share_deadline(&mut self, deadline: Option<Instant>) -> Option<Rc<Instant>> {
        let shared = Rc::new(deadline.filter(|_| self.statement.outer_deadline.strong_count() == 0)?);
        self.statement.outer_deadline = Rc::downgrade(&shared);
        Some(shared)
    }

    /// Awaits `work`, unless a cancel request, the deadline or the transaction timeout comes first.
    pub async fn interruptible<T>(
        &self,
        deadline: Option<Instant>,
        work: impl Future<Output = T>,
    ) -> Result<T, SqlError> {
        let timeout = async {
            match deadline {
                Some(deadline) => self.core.sleep(deadline.saturating_duration_since(self.core.instant())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.cancel.raised() => Err(self.cancel.error()),
            error = quota::wait_for_transaction_timeout(self) => Err(error),
            () = timeout => Err(timed_out()),
        }
    }

    /// Resolves the condition that stopped a statement, then rolls the statement back for a retry.
    pub async fn wait_and_restart(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        self.resolve_stop(stop, deadline).await?;
        self.restart_statement()?;
        Ok(())
    }

    /// Flushes the client's output buffer if it is large. The deadline still applies if the client does not read.
    pub async fn flush_if_full(&self, deadline: Option<Instant>, client: &mut impl Client) -> Result<(), Failure> {
        match client.is_laden() && self.connection.output.may_flush(&self.core, client.mark()).await? {
            true => Ok(self.interruptible(deadline, client.relieve()).await??),
            false => Ok(()),
        }
    }

    /// Yields the core to other sessions, then checks for memory shortage, cancellation, quotas and the deadline.
    pub async fn yield_and_check(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        tokio::task::yield_now().await;
        self.check_interrupts(deadline)
    }

    /// Like [`Self::yield_and_check`], without yielding. [`Self::interruptible`] checks nothing if its work is ready,
    /// so a loop over a fast producer needs this.
    #[doc(hidden)]
    pub fn check_interrupts(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        large::check_low_memory()?;
        if self.cancel.is_raised() {
            return Err(self.cancel.error());
        }
        self.check_quotas()?;
        match deadline {
            Some(deadline) if self.core.instant() >= deadline => Err(timed_out()),
            _ => Ok(()),
        }
    }

    /// Resolves the condition that stopped a statement. The caller must roll back its partial work.
    pub async fn resolve_stop(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        self.resolve_stop_future(stop, deadline).await
    }

    #[inline(never)]
    fn resolve_stop_future(&mut self, stop: Stop, deadline: Option<Instant>) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            if matches!(stop, Stop::Wait(_) | Stop::Restart) {
                self.statistics.flag(CallFlag::Retried);
            }
            match stop {
                Stop::Wait(ticket) => locks::wait_for_lock(self, ticket, deadline).await?,
                Stop::Fetch(task) if let Some(part) = task.awaited_part() => {
                    Box::pin(timestamps::await_part(self, part, deadline)).await?
                }
                Stop::Fetch(task) => {
                    let fetch = self.core.services.fetch(*task);
                    self.interruptible(deadline, fetch).await?.map_err(|error| txn_error(error.into()))?;
                }
                Stop::Busy(_) => {
                    let core = self.core.clone();
                    core.services.kick();
                    self.interruptible(deadline, core.waits.progress()).await?;
                }
                Stop::Restart | Stop::Pause => {}
                Stop::Aside => {
                    if !Box::pin(nested_calls::run_pending_nested_call(self, deadline)).await? {
                        offload::run_offloaded_call(self, deadline).await?;
                    }
                }
                Stop::Escalate | Stop::Slow => {
                    return Err(SqlError::internal("unexpected escalation of a statement").into());
                }
                Stop::Error(error) => return Err(error.into()),
            }
            if self.cancel.is_raised() {
                return Err(self.cancel.error().into());
            }
            Ok(())
        })
    }
}

/// Waits until the engines of these spaces have applied the log up to `upto`.
#[doc(hidden)]
pub async fn wait_applied(
    backend: &Backend,
    upto: LogIndex,
    spaces: &[SpaceId],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let core = &backend.core;
    core.services.kick();
    let caught_up = async {
        while core.timeout(DISK_CHECK_INTERVAL, core.waits.applied(upto)).await.is_err() {
            core.with_shard(|shard| shard.check_disk(spaces))?;
        }
        Ok(())
    };
    backend.interruptible(deadline, caught_up).await?.map_err(txn_error)
}

pub(crate) fn timed_out() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
}
