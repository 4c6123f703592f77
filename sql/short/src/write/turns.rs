//! A write over very many rows, between two turns.

use std::fmt;
use std::time::{Duration, Instant};

use cairn_sql_types::Datum;
use cairn_txn::Blocks;
use rustc_hash::FxHashSet;

use super::find::{Keys, Search};
use super::references::{Event, Settled};
use crate::api::{Done, ExecContext, Limits, Stop};
use crate::eval::SubqueryResults;

/// How long a turn lasts, about.
const TURN: Duration = Duration::from_millis(1);

/// Says when a turn has lasted long enough.
#[derive(Clone, Copy)]
pub(super) struct Clock(Option<Instant>);

impl Clock {
    /// For a turn that begins now.
    pub(super) fn start(limits: &Limits) -> Self {
        Self(limits.rows_per_turn.map(|_| Instant::now() + TURN))
    }

    pub(super) fn is_over(self) -> bool {
        self.0.is_some_and(|end| Instant::now() >= end)
    }
}

/// What a write works through, and how far it has come.
pub(crate) struct Turns {
    pub(super) subs: SubqueryResults,
    pub(super) input: Input,
    /// Rows of the input that are done.
    pub(super) next: usize,
    pub(super) done: Done,
    /// Foreign keys to look at in the end.
    pub(super) events: Blocks<Event>,
    /// How far they have been looked at.
    pub(super) settled: Settled,
    /// Keys of rows that the statement has met.
    pub(super) met: KeySet,
    /// `next`, `done`, the number of events and `settled` when the last turn ended.
    kept: (usize, Done, usize, Settled),
}

/// Where the rows come from.
pub(super) enum Input {
    /// From analytics.
    Given,
    /// The keys are being looked for.
    Search(Search),
    /// These keys were found.
    Keys(Keys),
    /// A query on the core gave these.
    Rows(Vec<Vec<Datum>>),
}

impl Turns {
    /// `in_turns`: it can stop and go on.
    pub(super) fn new(subs: SubqueryResults, input: Input, in_turns: bool) -> Box<Self> {
        let (events, met) = (Blocks::default(), KeySet { in_turns, ..KeySet::default() });
        let (settled, kept) = (Settled::default(), (0, Done::default(), 0, Settled::default()));
        Box::new(Self { subs, input, next: 0, done: Done::default(), events, settled, met, kept })
    }

    /// The write that has stopped here, taken back to the end of its last turn; `None`: it is to begin.
    pub(super) fn take(context: &mut ExecContext<'_>) -> Option<Box<Self>> {
        let mut turns = context.scratch.turns.take()?;
        let (next, done, events, settled) = turns.kept.clone();
        (turns.next, turns.done, turns.settled) = (next, done, settled);
        turns.events.truncate(events);
        turns.met.take_back();
        Some(turns)
    }

    /// Rows of this turn, of `count` in all.
    pub(super) fn range(&self, count: usize, rows_per_turn: Option<usize>) -> std::ops::Range<usize> {
        self.next..rows_per_turn.map_or(count, |rows| count.min(self.next + rows))
    }

    /// The rows up to `upto`, of `count` in all, are done. Stops where there are more, or foreign keys to look at.
    pub(super) fn end(&mut self, upto: usize, count: usize) -> Result<(), Stop> {
        self.next = upto;
        if upto == count && self.settled.events == self.events.len() {
            return Ok(());
        }
        self.keep();
        Err(Stop::Pause)
    }

    /// Nothing that was done so far will be done again.
    fn keep(&mut self) {
        // Throwing very many away at once would take long.
        for event in self.kept.3.events..self.settled.events {
            *self.events.get_mut(event) = Event::Settling;
        }
        self.kept = (self.next, self.done, self.events.len(), self.settled.clone());
        self.met.keep();
    }

    /// A write of one row whose references take long: it goes on with them.
    pub(super) fn of_references(events: Blocks<Event>, settled: Settled, done: Done) -> Box<Self> {
        let mut turns = Self::new(SubqueryResults::default(), Input::Keys(Keys::default()), true);
        (turns.events, turns.settled, turns.done) = (events, settled, done);
        turns.keep();
        turns
    }

    /// Puts the write aside if it can go on after this stop.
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

/// Keys, of which those of the last turn can be taken out again.
#[derive(Default)]
pub(super) struct KeySet {
    all: FxHashSet<Vec<u8>>,
    fresh: Vec<Vec<u8>>,
    /// Is `fresh` needed?
    in_turns: bool,
}

impl KeySet {
    /// Adds a key; `false`: it is there already.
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
