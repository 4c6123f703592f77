//! The condition for sending results: the commits behind them are durable, and this instance led when it read them.

use std::rc::Rc;

use cairn_base::{CommitOutcome, LogIndex};
use cairn_sql_session::direct::Waits;
use cairn_sql_wire::LeaderLease;

use crate::{Result, unknown_outcome};

/// The pending confirmation of a session's results up to some point.
#[derive(Default, Debug)]
#[must_use = "results may be sent only after `wait` has succeeded"]
pub struct Confirmation {
    /// The newest commit, unless it is durable already.
    pub(crate) commit: Option<(Waits, LogIndex)>,
    /// `None` without replicas, or if a commit after the last read proves the leadership.
    pub(crate) lease: Option<Rc<dyn LeaderLease>>,
}

impl Confirmation {
    /// Waits until the results may be sent. After an error they must be discarded, and each of their transactions may or
    /// may not have committed.
    pub async fn wait(self) -> Result<()> {
        if let Some((waits, index)) = &self.commit
            && waits.durable(*index).await != CommitOutcome::Happened
        {
            return Err(unknown_outcome());
        }
        if let Some(lease) = &self.lease
            && !lease.holds()
            && !lease.regained().await
        {
            return Err(unknown_outcome());
        }
        Ok(())
    }
}
