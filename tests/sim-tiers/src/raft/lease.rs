//! The leader lease, as sessions and connections to participants check it.

use std::rc::Weak;

use cairn_sql_session::LocalFuture;
use cairn_sql_wire::LeaderLease;

use super::Replica;
use crate::time::{MILLI, Time};

/// Interval at which a blocked response checks the lease.
const POLL_INTERVAL: u64 = 20 * MILLI;

/// The lease of one term. It ends permanently when the leader steps down.
#[derive(Clone, Debug)]
pub struct Lease {
    pub(super) replica: Weak<Replica>,
    pub(super) term: u64,
    pub(super) time: Time,
}

impl Lease {
    /// Returns the Raft term.
    pub fn term(&self) -> u64 {
        self.term
    }
}

impl LeaderLease for Lease {
    fn holds(&self) -> bool {
        self.replica.upgrade().is_some_and(|replica| replica.serves_in(self.term) && replica.has_lease())
    }

    fn regained(&self) -> LocalFuture<bool> {
        let lease = self.clone();
        Box::pin(async move {
            while !lease.is_over() && !lease.holds() {
                lease.time.sleep(POLL_INTERVAL).await;
            }
            lease.holds()
        })
    }

    fn is_over(&self) -> bool {
        self.replica.upgrade().is_none_or(|replica| !replica.serves_in(self.term))
    }
}
