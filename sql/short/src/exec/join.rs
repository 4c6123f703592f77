//! Join operators. The inner side is rewound for each outer row and reads the outer registers, so the same operator
//! runs index joins, hash joins and LATERAL.
//!
//! A hash join filters in both directions. If many outer rows find no match, it passes the keys of its hash table down to
//! them. If the outer rows are few, it reads them first, and the hash table gets only the rows with their keys.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use cairn_txn::ReadTask;

use super::evaluator::{Evaluator, Expressions};
use super::materialize::{FilteredKey, Materialize, MaterializePlan};
use super::register::{RegisterId, SavedRow};
use super::runtime_filter::{KeySet, RuntimeFilter, RuntimeFilters};
use super::scan::{PREFETCH_KEYS_MAX, fetch_together};
use super::{Context, Memory, Node, Operator};
use crate::api::Stop;

/// The outer rows without a match after which a join first considers a filter for them.
const MISSES_MIN: u64 = 32;

/// A filter is worth its test if at least one in this many outer rows has no match.
const PROBES_PER_MISS_MAX: u64 = 4;

/// The most bytes of the outer rows that are read before the hash table is built.
const OUTER_BYTES_MAX: usize = 2 << 20;

/// The plan of a [`NestedLoop`].
pub(crate) struct NestedLoopPlan {
    pub(crate) outer: Node,
    pub(crate) inner: Node,
    pub(crate) kind: LoopKind,
    pub(crate) outer_registers: Box<[RegisterId]>,
    pub(crate) options: LoopOptions,
}

/// The shortcuts that a [`NestedLoop`] may take.
#[derive(Default)]
pub(crate) struct LoopOptions {
    /// Whether the outer side has no side effects and is read to its end, so that it may be read ahead.
    pub(crate) reads_ahead: bool,
    /// Whether the inner side has no side effects, so that outer rows may be dropped before it runs.
    pub(crate) may_filter: bool,
    pub(crate) outer_first: Option<OuterFirst>,
}

/// The limits within which a hash join reads its outer rows before it builds its hash table.
#[derive(Clone, Copy)]
pub(crate) struct OuterFirst {
    pub(crate) key: FilteredKey,
    pub(crate) rows: usize,
    pub(crate) units: u64,
    /// Whether the consumer may need no further outer rows, so that a hash table for these alone is worth building.
    pub(crate) may_stop: bool,
}

/// The rows that a [`NestedLoop`] returns.
pub(crate) enum LoopKind {
    /// Each match.
    Inner,
    /// Also each outer row without a match, for which these inner registers are cleared.
    Left(Box<[RegisterId]>),
    /// Each outer row that has a match.
    Semi,
    /// Each outer row that has none, for which these inner registers are cleared.
    Anti(Box<[RegisterId]>),
}

/// Any join but a full one.
pub(crate) struct NestedLoop {
    plan: Arc<NestedLoopPlan>,
    outer: Box<dyn Operator>,
    inner: Box<dyn Operator>,
    /// While there is an outer row, whether it has had a match.
    matched: Option<bool>,
    ahead: Option<Box<ReadAhead>>,
    /// The consumer's bound, which the first run of the inner side gets. Under a one-time filter, it runs once.
    bound: Option<u64>,
    hashed_keys: HashedKeys,
    /// The outer rows of this run, those without a match, and the number of those at which it considers a filter.
    probes: u64,
    misses: u64,
    next_offer: u64,
    /// The consumer's filters on the inner side.
    filters: RuntimeFilters,
}

/// The keys that the inner side of a hash join buffers.
enum HashedKeys {
    All,
    /// The outer rows are being read. Only the first run does that, because later ones share one hash table.
    Collecting(Box<OuterKeys>),
    /// Those of the rows that were read ahead.
    Collected,
}

#[derive(Default)]
struct OuterKeys {
    ahead: ReadAhead,
    /// The hashes of the rows' keys, and whether some key could not be read.
    hashes: Vec<u64>,
    is_incomplete: bool,
    bytes: usize,
    /// The execution's work when the first row was requested.
    began: Option<u64>,
}

/// Outer rows that were read early, so that one fetch or one hash table has the inner rows of all of them.
#[derive(Default)]
struct ReadAhead {
    rows: VecDeque<SavedRow>,
    /// The registers as the outer side left them, or `None` if it has ended.
    resume: Option<SavedRow>,
    memory: Memory,
}

impl NestedLoop {
    pub(crate) fn plan(plan: NestedLoopPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            outer: plan.outer.start(),
            inner: plan.inner.start(),
            plan: plan.clone(),
            matched: None,
            ahead: None,
            bound: None,
            hashed_keys: plan.options.outer_first.map_or(HashedKeys::All, |_| HashedKeys::Collecting(Box::default())),
            probes: 0,
            misses: 0,
            next_offer: MISSES_MIN,
            filters: RuntimeFilters::default(),
        })
    }

    fn next_outer(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if matches!(self.hashed_keys, HashedKeys::Collecting(_)) {
            self.collect_keys(cx)?;
        }
        if let Some(ahead) = &mut self.ahead {
            let registers = &self.plan.outer_registers;
            if let Some(row) = ahead.rows.pop_front() {
                row.restore(&mut cx.state.registers, registers);
                return Ok(true);
            }
            let Some(resume) = self.ahead.take().and_then(|ahead| ahead.resume) else { return Ok(false) };
            resume.restore(&mut cx.state.registers, registers);
            self.hash_all_keys();
        }
        self.outer.next(cx)
    }

    /// Reads the first outer rows, and limits the hash table to their keys if the join may need no others.
    #[cold]
    fn collect_keys(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let (HashedKeys::Collecting(keys), Some(limits)) = (&mut self.hashed_keys, self.plan.options.outer_first)
        else {
            return Ok(());
        };
        // A row that a cursor never fetches must raise no error.
        if cx.exec.scratch.cursor.is_some() {
            self.hashed_keys = HashedKeys::All;
            return Ok(());
        }
        let (registers, began) = (&self.plan.outer_registers, *keys.began.get_or_insert(cx.work.done()));
        let mut has_ended = false;
        while keys.ahead.rows.len() < limits.rows
            && keys.bytes < OUTER_BYTES_MAX
            && cx.work.done() - began < limits.units
        {
            has_ended = !self.outer.next(cx)?;
            if has_ended {
                break;
            }
            match limits.key.class.current(&cx.state.registers, limits.key.outer) {
                Some(key) => keys.hashes.extend(key.hash()),
                None => keys.is_incomplete = true,
            }
            let row = SavedRow::of(&cx.state.registers, registers);
            keys.bytes += row.bytes();
            keys.ahead.memory.charge(cx, row.bytes())?;
            keys.ahead.rows.push_back(row);
        }
        let OuterKeys { mut ahead, hashes, is_incomplete, .. } = std::mem::take(&mut **keys);
        ahead.resume = (!has_ended).then(|| SavedRow::of(&cx.state.registers, registers));
        (self.ahead, self.hashed_keys) = (Some(Box::new(ahead)), HashedKeys::All);
        if (has_ended || limits.may_stop) && !is_incomplete {
            self.inner.expect_keys(Some(Rc::new(KeySet::new(&hashes))));
            self.hashed_keys = HashedKeys::Collected;
        }
        Ok(())
    }

    #[inline]
    fn hash_all_keys(&mut self) {
        if !matches!(self.hashed_keys, HashedKeys::All) {
            self.hashed_keys = HashedKeys::All;
            self.inner.expect_keys(None);
        }
    }

    /// Passes the keys of the inner side to the outer side, if that would drop enough rows.
    #[cold]
    fn offer_filter(&mut self) {
        self.next_offer = 2 * self.misses;
        if self.plan.options.may_filter
            && self.misses * PROBES_PER_MISS_MAX >= self.probes
            && let Some(filter) = self.inner.outer_filter()
        {
            if self.plan.outer_registers.contains(&filter.target.register) {
                self.outer.restrict(&filter);
            }
            self.next_offer = u64::MAX;
        }
    }

    /// Extends the fetch of an inner row to those of the following outer rows.
    #[cold]
    fn prefetch(&mut self, first: Box<ReadTask>, cx: &mut Context<'_, '_>) -> Stop {
        let lookup = self.inner.lookup_key(cx).filter(|(space, _)| *space == first.space() && self.ahead.is_none());
        let Some((_, key)) = lookup.filter(|_| self.plan.options.reads_ahead) else { return Stop::Fetch(first) };
        let registers = &self.plan.outer_registers;
        let current = SavedRow::of(&cx.state.registers, registers);
        let (mut keys, mut rows, mut has_ended) = (vec![key], VecDeque::new(), false);
        while rows.len() < PREFETCH_KEYS_MAX && !has_ended {
            match self.outer.next(cx) {
                Ok(true) => {
                    keys.extend(self.inner.lookup_key(cx).map(|(_, key)| key));
                    rows.push_back(SavedRow::of(&cx.state.registers, registers));
                }
                Ok(false) => has_ended = true,
                // The outer side stops again when it is resumed.
                Err(Stop::Fetch(_) | Stop::Pause | Stop::Aside) => break,
                Err(stop) => return stop,
            }
        }
        let resume = (!has_ended).then(|| SavedRow::of(&cx.state.registers, registers));
        self.ahead = Some(Box::new(ReadAhead { rows, resume, memory: Memory::default() }));
        current.restore(&mut cx.state.registers, registers);
        fetch_together(first, keys, cx.exec)
    }
}

impl Operator for NestedLoop {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let needs_one = matches!(self.plan.kind, LoopKind::Semi | LoopKind::Anti(_));
        loop {
            if self.matched.is_none() {
                if !self.next_outer(cx)? {
                    return Ok(false);
                }
                self.inner.rewind();
                if let Some(rows) = if needs_one { Some(1) } else { self.bound.take() } {
                    self.inner.set_bound(rows);
                }
                (self.matched, self.probes) = (Some(false), self.probes + 1);
            }
            let found = match self.inner.next(cx) {
                Ok(found) => found,
                Err(Stop::Fetch(task)) => return Err(self.prefetch(task, cx)),
                Err(stop) => return Err(stop),
            };
            if found && !needs_one {
                self.matched = Some(true);
                if self.filters.may_pass(&cx.state.registers) {
                    return Ok(true);
                }
                continue;
            }
            match (&self.plan.kind, found, self.matched.take()) {
                (LoopKind::Semi, true, _) => return Ok(true),
                (LoopKind::Left(nullable), _, Some(false)) | (LoopKind::Anti(nullable), false, _) => {
                    clear_all(nullable, cx);
                    return Ok(true);
                }
                (LoopKind::Inner | LoopKind::Semi, false, Some(false)) => {
                    if self.inner.is_empty() {
                        return Ok(false);
                    }
                    self.misses += 1;
                    if self.misses == self.next_offer {
                        self.offer_filter();
                    }
                }
                _ => {}
            }
        }
    }

    fn rewind(&mut self) {
        self.outer.rewind();
        (self.matched, self.ahead, self.bound) = (None, None, None);
        // A subplan is also rewound before its first run.
        if !matches!(&self.hashed_keys, HashedKeys::Collecting(keys) if keys.began.is_none()) {
            self.hash_all_keys();
        }
        (self.probes, self.misses, self.next_offer) = (0, 0, MISSES_MIN);
        self.filters.clear();
    }

    fn restrict(&mut self, filter: &RuntimeFilter) {
        let is_outer = self.plan.outer_registers.contains(&filter.target.register);
        match self.plan.kind {
            _ if is_outer && self.plan.options.may_filter => self.outer.restrict(filter),
            // Under a one-time filter, the inner side is not rewound again.
            LoopKind::Inner if self.plan.outer_registers.is_empty() => self.inner.restrict(filter),
            LoopKind::Inner if !is_outer => self.filters.add(filter.clone()),
            _ => {}
        }
    }

    fn set_bound(&mut self, rows: u64) {
        self.bound = Some(rows);
    }
}

fn clear_all(registers: &[RegisterId], cx: &mut Context<'_, '_>) {
    registers.iter().for_each(|register| cx.register(*register).clear());
}

/// The plan of a [`FullJoin`].
pub(crate) struct FullJoinPlan {
    pub(crate) left: Node,
    pub(crate) left_registers: Box<[RegisterId]>,
    pub(crate) right: Arc<MaterializePlan>,
    /// The conditions other than the hash keys.
    pub(crate) conditions: Expressions,
}

/// A full outer join: a left join, followed by the buffered right rows that had no match.
pub(crate) struct FullJoin {
    plan: Arc<FullJoinPlan>,
    left: Box<dyn Operator>,
    right: Materialize,
    conditions: Evaluator,
    /// Whether each right row has had a match.
    matched: Vec<bool>,
    phase: FullPhase,
}

#[derive(Clone, Copy)]
enum FullPhase {
    Start,
    NextLeft,
    /// Looking for the next candidate, or testing one, for a left row that has or has not had a match.
    NextRight(bool),
    Testing(bool),
    /// Returning the unmatched right rows from this position on.
    Unmatched(usize),
}

impl FullJoin {
    pub(crate) fn plan(plan: FullJoinPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            left: plan.left.start(),
            right: Materialize::new(&plan.right),
            conditions: Evaluator::new(&plan.conditions),
            plan: plan.clone(),
            matched: Vec::new(),
            phase: FullPhase::Start,
        })
    }
}

impl Operator for FullJoin {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        loop {
            let has_row;
            (self.phase, has_row) = match self.phase {
                FullPhase::Start => {
                    self.matched = vec![false; self.right.fill(cx)?];
                    (FullPhase::NextLeft, false)
                }
                FullPhase::NextLeft if self.left.next(cx)? => {
                    self.right.rewind();
                    (FullPhase::NextRight(false), false)
                }
                FullPhase::NextLeft => {
                    clear_all(&self.plan.left_registers, cx);
                    (FullPhase::Unmatched(0), false)
                }
                FullPhase::NextRight(matched) if self.right.next(cx)? => (FullPhase::Testing(matched), false),
                FullPhase::NextRight(matched) => {
                    clear_all(&self.plan.right.registers, cx);
                    (FullPhase::NextLeft, !matched)
                }
                FullPhase::Testing(matched) => {
                    let holds = self.conditions.holds(cx)?;
                    self.matched[self.right.current()] |= holds;
                    (FullPhase::NextRight(matched || holds), holds)
                }
                FullPhase::Unmatched(from) => {
                    let Some(at) = (from..self.matched.len()).find(|at| !self.matched[*at]) else { return Ok(false) };
                    cx.work.count(1)?;
                    self.right.restore(at, cx);
                    (FullPhase::Unmatched(at + 1), true)
                }
            };
            if has_row {
                return Ok(true);
            }
        }
    }

    fn rewind(&mut self) {
        self.left.rewind();
        self.phase = FullPhase::Start;
    }
}
