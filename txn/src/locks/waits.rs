//! Lock waits: queuing, granting, timeouts and deadlock detection. All of it runs under one mutex, so a search sees a
//! waits-for graph in which no transaction starts or stops waiting.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::Waker;

use cairn_base::fault;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::graph;
use super::inbox::Inbox;
use super::manager::{Acquired, Held, HeldLocks, LockTable, Request, mode_after};
use super::mode::{Ticket, TxnId};
use super::partition::Place;
use super::queue::{Entry, Waiter};
use super::table_mode::{RequestMode, TableLockMode};
use crate::error::WaitEdge;
use crate::event::Event;

/// For a transaction with more locks than this, deadlock detection runs without first checking them for waiters.
const LOOKED_AT: usize = 1_024;

/// The waiting transactions of all cores.
#[derive(Debug, Default)]
pub(super) struct WaitList {
    pub(super) waiting: FxHashMap<TxnId, Waiting>,
    tickets: FxHashMap<Ticket, TxnId>,
    /// Locks that were granted to a waiter and are not in its [`HeldLocks`] yet.
    granted: FxHashMap<Ticket, Held>,
    pub(super) deadlines: BTreeSet<(u64, Ticket)>,
    last_ticket: u64,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) place: Place,
    ticket: Ticket,
    pub(super) mode: TableLockMode,
    deadline: Option<u64>,
    has_short_timeout: bool,
    /// The inbox of the core on which it waits.
    inbox: Arc<Inbox>,
}

/// One core's turn with the [`WaitList`]. It locks one partition at a time.
pub(super) struct Waits<'a> {
    pub(super) table: &'a LockTable,
    pub(super) list: &'a mut WaitList,
    /// The inbox of this core, and the list that gets its events directly.
    pub(super) own: (&'a Arc<Inbox>, &'a mut Vec<Event>),
    /// The other cores that must collect their events.
    pub(super) woken: SmallVec<[Waker; 2]>,
}

impl Waits<'_> {
    /// Returns the ticket of the pending request if `request` repeats it, and otherwise cancels it.
    pub(super) fn repeat_or_cancel(
        &mut self,
        held: &mut HeldLocks,
        request: &Request<'_, impl RequestMode>,
    ) -> Option<Ticket> {
        let repeats = |waiting: &Waiting| {
            waiting.mode.covers(request.mode.into())
                && self.table.with_entry(waiting.place, |entry| entry.is_for(request.space, request.key))
        };
        if !self.list.waiting.get(&held.txn).is_some_and(repeats) {
            self.stop_waiting(held);
        }
        held.pending
    }

    /// Cancels the pending request, after recording a lock that was granted in the meantime.
    pub(super) fn stop_waiting(&mut self, held: &mut HeldLocks) {
        self.list.settle(held);
        if let Some(ticket) = held.pending.take() {
            self.cancel(ticket, None);
        }
    }

    /// Ends a wait, and reports that with `event`. Returns `false` if it has already ended.
    pub(super) fn cancel(&mut self, ticket: Ticket, event: Option<Event>) -> bool {
        let Some(txn) = self.list.tickets.get(&ticket).copied() else { return false };
        let waiting: Waiting = self.list.remove(txn);
        self.table.with_entry(waiting.place, |entry| entry.dequeue(ticket));
        self.grant(waiting.place);
        event.into_iter().for_each(|event| self.report(&waiting, event));
        true
    }

    /// Grants the request if it has become free, and otherwise queues it unless that would complete a deadlock.
    pub(super) fn enqueue<M: RequestMode>(&mut self, held: &mut HeldLocks, request: Request<'_, M>) -> Acquired {
        let (key, ticket, txn) = (request.lock_key(), Ticket(self.list.last_ticket + 1), held.txn);
        let mut partition = self.table.partition(key.partition());
        // A holder that leaves an empty queue does not take this turn, so the lock may be free by now. From here to the
        // queue the partition stays locked, so a later one sees the waiter.
        let place: Place = match held.try_acquire(&mut partition, key, request.mode) {
            Ok(acquired) if !fault!(QueueWithoutRecheck) => return acquired,
            Ok(_) => return Acquired::Queued(ticket),
            Err(place) => place,
        };
        let entry: &mut Entry = partition.entry(place.slot);
        let own: Option<TableLockMode> = entry.holders.mode_of(txn);
        let (mode, deadline) = (mode_after(own, request.mode), request.deadline);
        entry.enqueue(Waiter { txn, ticket, mode, upgrade: own.is_some(), is_table: M::IS_TABLE });
        drop(partition);
        let (has_short_timeout, inbox) = (held.has_short_timeout, Arc::clone(self.own.0));
        self.list.last_ticket = ticket.0;
        self.list.waiting.insert(txn, Waiting { place, ticket, mode, deadline, has_short_timeout, inbox });
        self.list.tickets.insert(ticket, txn);
        self.list.deadlines.extend(deadline.map(|deadline| (deadline, ticket)));

        let searches = self.is_waited_for(held) && !fault!(NoDeadlockSearch);
        while searches && let Some(cycle) = self.cycle_through(txn) {
            let pass = |entry: &mut Entry| {
                let is_free = !entry.holders.block(mode, own);
                is_free.then(|| entry.holders.set(txn, Some(mode))).is_some()
            };
            if M::IS_TABLE && self.table.with_entry(place, pass) {
                held.log.push(Held { place, before: own });
                self.cancel(ticket, None);
                return Acquired::Now;
            }
            if !cycle.iter().any(|txn| self.grant_out_of_turn(*txn)) {
                let edges = self.describe(&cycle);
                self.cancel(ticket, None);
                return Acquired::Deadlock(edges);
            }
        }
        held.pending = Some(ticket);
        Acquired::Queued(ticket)
    }

    /// Grants all grantable requests on one key. Its waiters may have left since the caller saw them, and then the place
    /// may be empty or belong to another key, for which this has no effect.
    pub(super) fn grant(&mut self, place: Place) {
        let table: &LockTable = self.table;
        let mut partition = table.partition(place.partition);
        if fault!(LostWakeUp) || partition.get(place.slot).is_none() {
            return;
        }
        let entry: &mut Entry = partition.entry(place.slot);
        while let Some(Waiter { txn, ticket, mode, .. }) = entry.next_grant() {
            let before = entry.holders.mode_of(txn);
            entry.holders.set(txn, Some(mode));
            let waiting: Waiting = self.list.remove(txn);
            self.list.granted.insert(ticket, Held { place, before });
            self.report(&waiting, Event::Granted(ticket));
        }
        partition.retire_if_idle(place.slot);
    }

    fn report(&mut self, waiting: &Waiting, event: Event) {
        match Arc::ptr_eq(&waiting.inbox, self.own.0) {
            true => self.own.1.push(event),
            false => self.woken.extend(waiting.inbox.post(event)),
        }
    }

    fn cycle_through(&self, start: TxnId) -> Option<Vec<TxnId>> {
        // A waiter whose lock timeout is shorter than `deadlock_timeout` is not part of a deadlock, as in PostgreSQL,
        // unless it completes the cycle itself.
        let gives_up = |txn| txn != start && self.list.waiting.get(&txn).is_some_and(|own| own.has_short_timeout);
        graph::cycle(start, |txn| if gives_up(txn) { Vec::new() } else { self.list.blockers(self.table, txn) })
    }

    /// Grants a waiter's table lock if only other waiters block it. Returns whether it did.
    fn grant_out_of_turn(&mut self, txn: TxnId) -> bool {
        let place = self.list.waiting[&txn].place;
        if self.table.with_entry(place, |entry| entry.promote(txn)) {
            self.grant(place);
        }
        !self.list.waiting.contains_key(&txn)
    }

    /// Returns whether any transaction could be waiting for this one. Usually none is, and then there can be no cycle.
    fn is_waited_for(&self, held: &HeldLocks) -> bool {
        let has_waiters = |taken: &Held| self.table.with_entry(taken.place, |entry| entry.has_waiters());
        self.list.waiting.len() > 1 && (held.log.len() > LOOKED_AT || held.log.iter_from(0).any(has_waiters))
    }

    fn describe(&self, cycle: &[TxnId]) -> Vec<WaitEdge> {
        let edge = |(at, txn): (usize, &TxnId)| {
            let waiting = &self.list.waiting[txn];
            let (space, key) = self.table.with_entry(waiting.place, |entry| (entry.space, entry.key.to_vec()));
            WaitEdge { waiter: *txn, mode: waiting.mode.row_mode(), space, key, holder: cycle[(at + 1) % cycle.len()] }
        };
        cycle.iter().enumerate().map(edge).collect()
    }
}

impl WaitList {
    /// Records a lock that was granted while the transaction waited. Returns whether there was one.
    pub(super) fn settle(&mut self, held: &mut HeldLocks) -> bool {
        let Some(arrived) = held.pending.and_then(|ticket| self.granted.remove(&ticket)) else { return false };
        held.log.push(arrived);
        (held.pending, held.arrived) = (None, Some(arrived.place));
        true
    }

    /// Returns the transactions that `txn` waits for.
    pub(super) fn blockers(&self, table: &LockTable, txn: TxnId) -> Vec<TxnId> {
        let blockers = |waiting: &Waiting| table.with_entry(waiting.place, |entry| entry.blockers(waiting.ticket));
        self.waiting.get(&txn).map(blockers).unwrap_or_default()
    }

    fn remove(&mut self, txn: TxnId) -> Waiting {
        let waiting: Waiting = self.waiting.remove(&txn).expect("queued transactions are waiting");
        self.tickets.remove(&waiting.ticket);
        if let Some(deadline) = waiting.deadline {
            self.deadlines.remove(&(deadline, waiting.ticket));
        }
        waiting
    }
}
