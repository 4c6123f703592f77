//! Shared simulation state: the clock, the node, the oracle, the trace and the shard's events.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use cairn_base::seam::Clock;
use cairn_base::seam::sim::SimClock;
use cairn_base::{LogIndex, Timestamp};
use cairn_txn::{Event, Shard, Ticket};

use crate::node::Node;
use crate::oracle::Oracle;
use crate::swarm::Swarm;
use crate::trace::Trace;
use crate::two_phase::TwoPhase;
use cairn_serial::History;

/// A check that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The check's name, as in `docs/testing.md`.
    pub check: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.what)
    }
}

/// What a client waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Its next turn.
    Turn,
    /// A lock, or its timeout.
    Lock(Ticket),
    /// A record's durability.
    Durable(LogIndex),
    /// A record's application by all engines.
    Applied(LogIndex),
    /// A time, in monotonic nanoseconds.
    Until(u64),
}

/// The events that the shard has reported since the node started.
#[derive(Debug, Default)]
pub struct ShardEvents {
    durable: LogIndex,
    applied: LogIndex,
    locks: BTreeMap<Ticket, bool>,
    poisoned: bool,
}

impl ShardEvents {
    /// Returns the state after a start, with everything up to `last` durable and applied.
    pub fn from(last: LogIndex) -> Self {
        Self { durable: last, applied: last, ..Self::default() }
    }

    /// Returns the state of a new leader, whose slow engine may not have applied everything up to `last` yet.
    pub fn serving(last: LogIndex, applied: bool) -> Self {
        Self { applied: if applied { last } else { LogIndex::ZERO }, ..Self::from(last) }
    }
}

/// The shared state. Everything is single-threaded.
#[derive(Debug)]
pub struct World {
    /// The configuration of this run.
    pub swarm: Swarm,
    /// The simulated clock.
    pub clock: SimClock,
    /// The node; `None` while it is down.
    pub node: RefCell<Option<Node>>,
    /// The expected state.
    pub oracle: RefCell<Oracle>,
    /// The history that clients observed.
    pub history: RefCell<History>,
    /// The events reported by the shard.
    pub events: RefCell<ShardEvents>,
    /// Snapshots of open transactions, by transaction number.
    pub snapshots: RefCell<BTreeMap<u64, Timestamp>>,
    /// Transactions that commit in two phases.
    pub two_phase: RefCell<TwoPhase>,
    /// Steps of the safety phase so far.
    pub steps: Cell<u64>,
    /// Set in the liveness phase, when clients start no new transactions.
    pub draining: Cell<bool>,
    /// The number of worker cores.
    pub workers: Cell<usize>,
    trace: RefCell<Trace>,
    violation: RefCell<Option<Violation>>,
    /// The event that the running client waits for when it yields.
    wait: Cell<Wait>,
    numbers: Cell<u64>,
}

impl World {
    /// A world without a node.
    pub fn new(swarm: Swarm, two_phase: TwoPhase, clock: SimClock, trace: Trace) -> Self {
        Self {
            swarm,
            clock,
            node: RefCell::default(),
            oracle: RefCell::default(),
            history: RefCell::default(),
            events: RefCell::default(),
            snapshots: RefCell::default(),
            two_phase: RefCell::new(two_phase),
            steps: Cell::new(0),
            draining: Cell::new(false),
            workers: Cell::new(0),
            trace: RefCell::new(trace),
            violation: RefCell::default(),
            wait: Cell::new(Wait::Turn),
            numbers: Cell::new(0),
        }
    }

    /// Adds a line to the trace.
    pub fn trace(&self, text: fmt::Arguments<'_>) {
        self.trace.borrow_mut().line(self.clock.monotonic_nanos(), text);
    }

    /// The trace so far.
    pub fn with_trace<T>(&self, look: impl FnOnce(&Trace) -> T) -> T {
        look(&self.trace.borrow())
    }

    /// Reports a failed check. Only the first is kept, and the run ends after the current step.
    pub fn violate(&self, check: &'static str, what: impl fmt::Display) {
        let mut violation = self.violation.borrow_mut();
        if violation.is_none() {
            let found = Violation { check, what: what.to_string() };
            self.trace(format_args!("VIOLATION {found}"));
            *violation = Some(found);
        }
    }

    /// The check that failed, if one did.
    pub fn violation(&self) -> Option<Violation> {
        self.violation.borrow().clone()
    }

    /// A number for a transaction, or for a value that is written once.
    pub fn fresh_number(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    /// Runs `work` on the shard and records the events that it produces.
    pub fn with_shard<T>(&self, work: impl FnOnce(&mut Shard) -> T) -> T {
        let mut node = self.node.borrow_mut();
        let node = node.as_mut().expect("clients run only while the node does");
        let result = work(&mut node.shard);
        let of_workers =
            if self.workers.get() > 0 { crate::workers::Workers::collect_events(node) } else { Vec::new() };
        for event in node.shard.take_events().chain(of_workers) {
            self.record_event(event);
        }
        result
    }

    fn record_event(&self, event: Event) {
        let mut events = self.events.borrow_mut();
        match event {
            Event::Granted(ticket) => drop(events.locks.insert(ticket, true)),
            Event::Timeout(ticket) => drop(events.locks.insert(ticket, false)),
            Event::Durable(index) => {
                if index <= events.durable {
                    self.violate("order", format_args!("{index:?} is reported durable after {:?}", events.durable));
                }
                events.durable = index;
                self.oracle.borrow_mut().acknowledge(index, self.swarm.syncs_before_answering());
            }
            Event::Applied(index) => events.applied = events.applied.max(index),
            Event::Poisoned => events.poisoned = true,
        }
    }

    /// Returns whether the awaited event has occurred.
    pub fn is_over(&self, wait: Wait) -> bool {
        let events = self.events.borrow();
        match wait {
            Wait::Turn => true,
            Wait::Lock(ticket) => events.locks.contains_key(&ticket),
            Wait::Durable(index) => events.durable >= index,
            Wait::Applied(index) => events.applied >= index,
            Wait::Until(nanos) => self.clock.monotonic_nanos() >= nanos,
        }
    }

    /// Takes the result of a queued lock request: `true` if granted, `false` if timed out.
    pub fn take_lock_answer(&self, ticket: Ticket) -> bool {
        self.events.borrow_mut().locks.remove(&ticket).unwrap_or(false)
    }

    /// Returns whether the shard has stopped after a WAL failure.
    pub fn is_poisoned(&self) -> bool {
        self.events.borrow().poisoned
    }

    /// Takes the event that the last client to run is waiting for.
    pub fn take_wait(&self) -> Wait {
        self.wait.replace(Wait::Turn)
    }

    /// Suspends the client until the event has occurred and the scheduler chooses the client.
    pub fn wait(&self, wait: Wait) -> impl Future<Output = ()> + '_ {
        Stop { world: self, wait: Some(wait) }
    }

    /// Yields to the scheduler.
    pub fn turn(&self) -> impl Future<Output = ()> + '_ {
        self.wait(Wait::Turn)
    }
}

struct Stop<'w> {
    world: &'w World,
    wait: Option<Wait>,
}

impl Future for Stop<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        match self.wait.take() {
            Some(wait) => {
                self.world.wait.set(wait);
                Poll::Pending
            }
            None => Poll::Ready(()),
        }
    }
}
