//! The rules of distributed commit, without I/O. The coordinator, the resolver and the exhaustive model all call them.
//!
//! A transaction has committed once all participants have prepared durably, unless its primary logs an abort first.
//! The first outcome that the primary logs is final, so any number of resolvers may run beside the coordinator.

use cairn_base::fault;
use serde::{Deserialize, Serialize};

/// The outcome of a distributed transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Outcome {
    /// It commits at this timestamp.
    Commit(u64),
    /// It is rolled back.
    Abort,
}

/// The commit timestamp of a transaction that an earlier release decided. Each participant chooses its own.
pub const NO_TIMESTAMP: u64 = 0;

/// What one shard knows about a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Status {
    /// It has prepared at this timestamp, and awaits the outcome.
    Prepared(u64),
    /// It has committed at this timestamp.
    Committed(u64),
    /// This request has rolled it back.
    Aborted,
    /// It has no record and will never prepare. It may have aborted, or committed and been forgotten.
    Unknown,
}

/// A participant's response to a prepare request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Vote {
    /// It has prepared durably at this timestamp.
    Prepared(u64),
    /// It has rolled back.
    Refused,
    /// It has not responded, and may have prepared.
    Silent,
}

/// Returns the outcome that follows from the votes. After `None`, the coordinator must abort at the primary first,
/// because a resolver may find that all participants have prepared.
pub fn count_votes(votes: impl IntoIterator<Item = Vote>) -> Option<Outcome> {
    let status = |vote| match vote {
        Vote::Prepared(at) => Some(Status::Prepared(at)),
        _ if fault!(CountBeforeAllPromise) => Some(Status::Prepared(NO_TIMESTAMP)),
        Vote::Refused => Some(Status::Aborted),
        Vote::Silent => fault!(AbortWithoutPrimary).then_some(Status::Aborted),
    };
    verdict(votes.into_iter().map(status))
}

/// Returns the outcome that a resolver proposes to the primary, given the durable status of every participant. `None`
/// stands for a silent participant, and as the result, for a transaction that must stay in doubt.
pub fn verdict(statuses: impl IntoIterator<Item = Option<Status>>) -> Option<Outcome> {
    let (mut greatest, mut is_complete, mut is_refused) = (NO_TIMESTAMP, true, false);
    for status in statuses {
        match status {
            Some(Status::Committed(at)) => return Some(Outcome::Commit(at)),
            Some(Status::Prepared(at)) => greatest = greatest.max(at),
            Some(Status::Aborted | Status::Unknown) => is_refused = true,
            None => is_complete = false,
        }
    }
    if is_refused { Some(Outcome::Abort) } else { is_complete.then_some(Outcome::Commit(greatest)) }
}

/// Returns the outcome to send to the other participants, given the primary's durable status. If the primary has
/// forgotten a commit, no participant is still prepared, so the abort has no effect.
pub fn final_outcome(primary: Status) -> Option<Outcome> {
    match primary {
        Status::Prepared(_) => None,
        Status::Committed(at) => Some(Outcome::Commit(at)),
        Status::Aborted | Status::Unknown => Some(Outcome::Abort),
    }
}

/// Returns whether a participant's reply to a final outcome is consistent with it.
pub(crate) fn agrees(reply: Status, outcome: Outcome) -> bool {
    match (reply, outcome) {
        (Status::Unknown, _) | (Status::Aborted, Outcome::Abort) => true,
        (Status::Committed(own), Outcome::Commit(at)) => own == at || own == NO_TIMESTAMP || at == NO_TIMESTAMP,
        _ => false,
    }
}

/// Returns what a coordinator that has given up reports to its client, given the replies of the primary and then of the
/// other participants. `None` means 40003.
pub fn reported_outcome(replies: impl IntoIterator<Item = Option<Status>>) -> Option<Outcome> {
    replies.into_iter().find_map(|reply| match reply {
        Some(Status::Committed(at)) => Some(Outcome::Commit(at)),
        Some(Status::Aborted) => Some(Outcome::Abort),
        _ => fault!(ReportUnknownAsAborted).then_some(Outcome::Abort),
    })
}
