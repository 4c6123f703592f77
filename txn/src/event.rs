//! Events that wake waiting sessions.

use cairn_base::LogIndex;

use crate::locks::Ticket;

/// An event that a session waits for. The caller polls [`Shard::take_events`](crate::Shard::take_events); there are no
/// callbacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    /// The lock of this ticket was granted: restart the statement.
    Granted(Ticket),
    /// `lock_timeout` expired: fail the statement with [`TxnError::LockTimeout`](crate::TxnError::LockTimeout).
    Timeout(Ticket),
    /// Every record up to this index is durable under the log's durability mode. Respond to the clients that wait for
    /// it.
    Durable(LogIndex),
    /// All engines have applied every record up to this index. Reported only while a session waits for it, after
    /// [`Shard::frozen`](crate::Shard::frozen) or [`TxnError::EngineBusy`](crate::TxnError::EngineBusy).
    Applied(LogIndex),
    /// The shard has stopped. Commits that wait for durability fail with 40003, and everything else with 57P01.
    Poisoned,
}
