//! The saved state of a large write between its turns (time slices).

use std::fmt;
use std::time::{Duration, Instant};

use cairn_sql_types::Datum;
use cairn_txn::Blocks;
use rustc_hash::FxHashSet;

use super::find::{Keys, Search};
use super::references::{Event, EventProgress};
use crate::api::{Done, ExecContext, Limits, Stop};
use crate::eval::SubqueryResults;

/// The approximate length of a turn.
const TURN: Duration = Duration::from_millis(1);

/// The deadline of a turn.
#[derive(Clone, Copy)]
pub(super) struct Clock(Option<Instant>);

impl Clock {
    /// Starts a turn. There is no deadline unless the limits enable turns.
    pub(super) fn start(limits: &Limits) -> Self {
        Self(limits.rows_per_turn.map(|_| Instant::now() + TURN))
    }

    pub(super) fn is_over(self) -> bool {
        self.0.is_some_and(|end| Instant::now() >= end)
    }
}

/// The input and progress of a write.
pub(crate) struct Turns {
    pub(super) subs: SubqueryResults,
    pub(super) input: Input,
    /// The number of processed input rows.
    pub(super) next: usize,
    pub(super) done: Done,
    /// The checks queued for the end of the statement.
    pub(super) events: Blocks<Event>,
    /// The progress through `events`.
    pub(super) settled: EventProgress,
    /// The keys of the rows that the statement has affected.
    pub(super) met: KeySet,
    /// `next`, `done`, the number of events and `settled` at the end of the last completed turn.
    kept: (usize, Done, usize, EventProgress),
}

/// The input rows of a write.
pub(super) enum Input {
    /// The session supplies the rows.
    Given,
    /// The search for target keys is in progress.
    Search(Search),
    /// The target keys.
    Keys(Keys),
    /// The rows of a query that ran on the core.
    Rows(Vec<Vec<Datum>>),
}

impl Turns {
    /// Creates the state. `in_turns` is set if the write can be suspended and resumed.
    pub(super) fn new(subs: SubqueryResults, input: Input, in_turns: bool) -> Box<Self> {
        let (events, met) = (Blocks::default(), KeySet { in_turns, ..KeySet::default() });
        let (settled, kept) = (EventProgress::default(), (0, Done::default(), 0, EventProgress::default()));
        Box::new(Self { subs, input, next: 0, done: Done::default(), events, settled, met, kept })
    }

    /// Takes the suspended write, rolled back to the end of its last completed turn. Returns `None` if there is none.
    pub(super) fn take(context: &mut ExecContext<'_>) -> Option<Box<Self>> {
        let mut turns = context.scratch.turns.take()?;
        let (next, done, events, settled) = turns.kept.clone();
        (turns.next, turns.done, turns.settled) = (next, done, settled);
        turns.events.truncate(events);
        turns.met.take_back();
        Some(turns)
    }

    /// Returns the input positions for this turn, out of `count` rows.
    pub(super) fn range(&self, count: usize, rows_per_turn: Option<usize>) -> std::ops::Range<usize> {
        self.next..rows_per_turn.map_or(count, |rows| count.min(self.next + rows))
    }

    /// Ends a turn after row `upto` of `count`. Returns [`Stop::Pause`] if rows or events remain.
    pub(super) fn end(&mut self, upto: usize, count: usize) -> Result<(), Stop> {
        self.next = upto;
        if upto == count && self.settled.events == self.events.len() {
            return Ok(());
        }
        self.keep();
        Err(Stop::Pause)
    }

    /// Saves the progress, so that no work done so far is repeated.
    fn keep(&mut self) {
        // Free completed events now, because freeing all of them at the end would hold the core too long.
        for event in self.kept.3.events..self.settled.events {
            *self.events.get_mut(event) = Event::Placeholder;
        }
        self.kept = (self.next, self.done, self.events.len(), self.settled.clone());
        self.met.keep();
    }

    /// Creates the state of a single-row write whose referential actions need more turns.
    pub(super) fn of_references(events: Blocks<Event>, settled: EventProgress, done: Done) -> Box<Self> {
        let mut turns = Self::new(SubqueryResults::default(), Input::Keys(Keys::default()), true);
        (turns.events, turns.settled, turns.done) = (events, settled, done);
        turns.keep();
        turns
    }

    /// Saves the state in the scratch buffers if the write can resume after this stop.
    pub(super) fn put_aside<T>(self: Box<Self>, stopped: &Result<T, Stop>, context: &mut ExecContext<'_>) {
        if self.met.in_turns && matches!(stopped, Err(Stop::Pause | Stop::Fetch(_) | Stop::Busy(_) | Stop::Aside)) {
            context.scratch.turns = Some(self);
        }
    }
}

impl fmt::Debug for Turns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Turns").field("next", &self.next).field("done", &self.done).finish_non_exhaustive()
    }
}

/// A set of keys that can undo the insertions of the current turn.
#[derive(Default)]
pub(super) struct KeySet {
    all: FxHashSet<Vec<u8>>,
    fresh: Vec<Vec<u8>>,
    /// Whether insertions are tracked in `fresh`.
    in_turns: bool,
}

impl KeySet {
    /// Adds a key. Returns `false` if it was already present.
    pub(super) fn insert(&mut self, key: &[u8]) -> bool {
        let added = self.all.insert(key.to_vec());
        if added && self.in_turns {
            self.fresh.push(key.to_vec());
        }
        added
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.all.contains(key)
    }

    fn keep(&mut self) {
        self.fresh.clear();
    }

    fn take_back(&mut self) {
        for key in self.fresh.drain(..) {
            self.all.remove(&key);
        }
    }
}
