//! The queue of deferred constraint triggers. They fire at COMMIT, at PREPARE TRANSACTION, or when SET CONSTRAINTS makes
//! them immediate.
//!
//! A rollback to a savepoint discards the events queued since, and makes the older events that have fired since pending
//! again. Fired events therefore stay in the queue until the transaction ends.

use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Deferral;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_short::{Deferrals, TriggerEvent};
use cairn_sql_types::SqlError;

use crate::auth::redact::redact;
use crate::auth::role_switch::{RestrictedScope, RoleSwitch, SwitchedRole};
use crate::backend::Backend;
use crate::client::Client;
use crate::execute::statements;
use crate::failure::Failure;
use crate::transaction::state::TransactionState;

/// A transaction's deferred trigger events. Most transactions have none, and allocate nothing.
#[derive(Debug, Default)]
pub(crate) struct DeferredTriggers(Option<Box<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    entries: Vec<Entry>,
    /// The positions of the fired entries, in the order in which they fired.
    fired: Vec<usize>,
    /// No entry before this position is pending.
    first_pending: usize,
}

/// An event for one trigger.
#[derive(Debug)]
struct Entry {
    event: TriggerEvent,
    /// The role switch under which it was queued.
    switched: Option<SwitchedRole>,
    constraint: Oid,
    declared: Deferral,
    is_pending: bool,
}

/// A state of the queue that it can be rolled back to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeferredTriggerMark {
    entries: usize,
    fired: usize,
}

impl DeferredTriggers {
    pub(crate) fn mark(&self) -> DeferredTriggerMark {
        let mark = |queue: &Queue| DeferredTriggerMark { entries: queue.entries.len(), fired: queue.fired.len() };
        self.0.as_deref().map(mark).unwrap_or_default()
    }

    pub(crate) fn rollback_to(&mut self, mark: DeferredTriggerMark) {
        let Some(queue) = self.0.as_deref_mut() else { return };
        for at in queue.fired.drain(mark.fired.min(queue.fired.len())..) {
            queue.entries[at].is_pending = true;
            queue.first_pending = queue.first_pending.min(at);
        }
        queue.entries.truncate(mark.entries);
        queue.first_pending = queue.first_pending.min(mark.entries);
    }

    /// Returns whether an event is pending for this table.
    pub(crate) fn has_pending(&self, table: Oid) -> bool {
        let is_pending = |entry: &Entry| entry.is_pending && entry.event.table.oid == table;
        self.0.as_ref().is_some_and(|queue| queue.entries[queue.first_pending..].iter().any(is_pending))
    }

    /// Marks the first due event at or after `position` as fired, and moves `position` past it. Without `modes`, all
    /// pending events are due.
    fn take_due(
        &mut self,
        position: &mut usize,
        modes: Option<&Deferrals>,
    ) -> Option<(TriggerEvent, Option<SwitchedRole>)> {
        let queue = self.0.as_deref_mut()?;
        while queue.entries.get(queue.first_pending).is_some_and(|entry| !entry.is_pending) {
            queue.first_pending += 1;
        }
        let is_due = |entry: &Entry| {
            entry.is_pending && modes.is_none_or(|modes| !modes.is_deferred(entry.constraint, entry.declared))
        };
        let at = (queue.first_pending.max(*position)..queue.entries.len()).find(|at| is_due(&queue.entries[*at]))?;
        (queue.entries[at].is_pending, *position) = (false, at + 1);
        queue.fired.push(at);
        Some((queue.entries[at].event.clone(), queue.entries[at].switched.clone()))
    }
}

/// Queues the event for a constraint trigger that is currently deferred. Returns `false` if the trigger must fire now.
pub fn defer_trigger(backend: &mut Backend, event: &TriggerEvent, trigger: &Trigger) -> bool {
    let (Some(own), Some(active)) = (&trigger.constraint, backend.state.active()) else { return false };
    let (constraint, declared) = (Oid(own.oid), own.deferral());
    if event.is_due || !active.deferrals.is_deferred(constraint, declared) {
        return false;
    }
    let mut event = event.clone();
    (event.selected, event.is_due, event.transition_rows) = (Some(vec![trigger.oid]), true, None);
    let queue = active.deferred_triggers.0.get_or_insert_default();
    let switched = backend.activity.switched.borrow().clone();
    queue.entries.push(Entry { event, switched, constraint, declared, is_pending: true });
    true
}

/// Returns the number of events that the transaction has deferred.
#[doc(hidden)]
pub fn count_deferred_triggers(transaction: &TransactionState) -> usize {
    transaction.active_ref().map_or(0, |active| active.deferred_triggers.mark().entries)
}

/// Returns whether the transaction has deferred any trigger.
#[inline]
pub fn has_deferred_triggers(backend: &Backend) -> bool {
    backend.state.active_ref().is_some_and(|active| active.deferred_triggers.0.is_some())
}

/// Fires the events that are due, and those that their functions add. With `at_end`, all events are due.
pub(crate) async fn fire_due_triggers(
    backend: &mut Backend,
    at_end: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let mut position = 0;
    while let Some(active) = backend.state.active()
        && let Some((event, switched)) =
            active.deferred_triggers.take_due(&mut position, (!at_end).then_some(&active.deferrals))
    {
        // The trigger may have been dropped since.
        let is_selected = |oid: u32| event.selected.as_ref().is_some_and(|selected| selected.contains(&oid));
        let catalog = backend.catalog();
        if catalog.table(event.table.oid).is_some_and(|table| table.triggers.iter().any(|own| is_selected(own.oid))) {
            let _switch = switched.as_ref().and_then(|own| RoleSwitch::for_queued(backend, own.role));
            let scope = switched
                .filter(|own| own.restricted)
                .map(|_| RestrictedScope::enter(backend, backend.session_identity().identity.role));
            let fired = backend.dispatcher.fire_triggers(backend, event, deadline).await;
            if let Some(scope) = scope {
                scope.leave(backend);
            }
            fired?;
        }
    }
    Ok(())
}

/// Fires all pending events before the transaction commits or prepares, and sends their notices. The functions may
/// enlist further participants, so this precedes the choice of a commit protocol.
pub async fn fire_before_commit(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    let fired = fire_due_triggers(backend, true, backend.statement_deadline()).await;
    statements::send_deferred_notices(backend, client);
    fired.map_err(|failure| redact(backend, None, failure).into())
}
