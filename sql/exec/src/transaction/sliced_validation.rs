//! Validation ahead of a commit. A commit cannot wait, so it compares only a bounded number of concurrently written
//! rows, and none that is on disk. The session compares them beforehand, in time slices.

use cairn_sql_types::SqlError;
use cairn_txn::{SlicedValidation, ValidationStep};

use crate::backend::Backend;
use crate::failure::txn_error;
use crate::layers::BoxFuture;

/// Returns whether [`run`] may have anything to do.
#[inline]
pub(crate) fn is_needed(backend: &Backend) -> bool {
    backend.state.active_ref().is_some_and(|active| {
        active.txn.has_writes() && backend.core.with_shard(|shard| SlicedValidation::is_needed(shard, &active.txn))
    })
}

/// Compares the rows. It yields only if they are many or on disk, and leaves a conflict for the commit to report.
#[inline(never)]
pub(crate) fn run(backend: &mut Backend) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        let (mut validation, deadline) = (SlicedValidation::default(), backend.statement_deadline());
        while let Some(active) = backend.state.active_ref() {
            match backend.core.with_shard(|shard| validation.step(shard, &active.txn)) {
                ValidationStep::Done => break,
                ValidationStep::Yield => backend.yield_and_check(deadline).await?,
                ValidationStep::Fetch(task) => {
                    let fetch = backend.core.services.fetch(*task);
                    backend.interruptible(deadline, fetch).await?.map_err(|error| txn_error(error.into()))?;
                }
            }
        }
        Ok(())
    })
}
