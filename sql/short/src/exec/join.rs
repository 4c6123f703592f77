//! Join operators. The inner side is rewound for each outer row and reads the outer registers, so the same operator
//! runs index joins, hash joins and LATERAL.

use std::collections::VecDeque;
use std::sync::Arc;

use cairn_txn::ReadTask;

use super::evaluator::{Evaluator, Expressions};
use super::materialize::{Materialize, MaterializePlan};
use super::register::{RegisterId, SavedRow};
use super::scan::{PREFETCH_KEYS_MAX, fetch_together};
use super::{Context, Node, Operator};
use crate::api::Stop;

/// The plan of a [`NestedLoop`].
pub(crate) struct NestedLoopPlan {
    pub(crate) outer: Node,
    pub(crate) inner: Node,
    pub(crate) kind: LoopKind,
    /// The outer registers, if the outer side has no side effects and may be read ahead.
    pub(crate) read_ahead: Option<Box<[RegisterId]>>,
}

/// The rows that a [`NestedLoop`] returns.
pub(crate) enum LoopKind {
    /// Each match.
    Inner,
    /// Also each outer row without a match, for which these inner registers are cleared.
    Left(Box<[RegisterId]>),
    /// Each outer row that has a match.
    Semi,
    /// Each outer row that has none.
    Anti,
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
}

/// Outer rows that were read early, so that one fetch loads the inner rows of all of them.
struct ReadAhead {
    rows: VecDeque<SavedRow>,
    /// The registers as the outer side left them, or `None` if it has ended.
    resume: Option<SavedRow>,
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
        })
    }

    fn next_outer(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if let (Some(ahead), Some(registers)) = (&mut self.ahead, &self.plan.read_ahead) {
            if let Some(row) = ahead.rows.pop_front() {
                row.restore(&mut cx.state.registers, registers);
                return Ok(true);
            }
            let Some(resume) = self.ahead.take().and_then(|ahead| ahead.resume) else { return Ok(false) };
            resume.restore(&mut cx.state.registers, registers);
        }
        self.outer.next(cx)
    }

    /// Extends the fetch of an inner row to those of the following outer rows.
    #[cold]
    fn prefetch(&mut self, first: Box<ReadTask>, cx: &mut Context<'_, '_>) -> Stop {
        let lookup = self.inner.lookup_key(cx).filter(|(space, _)| *space == first.space() && self.ahead.is_none());
        let (Some(registers), Some((_, key))) = (&self.plan.read_ahead, lookup) else { return Stop::Fetch(first) };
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
        self.ahead = Some(Box::new(ReadAhead { rows, resume }));
        current.restore(&mut cx.state.registers, registers);
        fetch_together(first, keys, cx.exec)
    }
}

impl Operator for NestedLoop {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let needs_one = matches!(self.plan.kind, LoopKind::Semi | LoopKind::Anti);
        loop {
            if self.matched.is_none() {
                if !self.next_outer(cx)? {
                    return Ok(false);
                }
                self.inner.rewind();
                if let Some(rows) = if needs_one { Some(1) } else { self.bound.take() } {
                    self.inner.set_bound(rows);
                }
                self.matched = Some(false);
            }
            let found = match self.inner.next(cx) {
                Ok(found) => found,
                Err(Stop::Fetch(task)) => return Err(self.prefetch(task, cx)),
                Err(stop) => return Err(stop),
            };
            if found && !needs_one {
                self.matched = Some(true);
                return Ok(true);
            }
            match (&self.plan.kind, found, self.matched.take()) {
                (LoopKind::Semi, true, _) | (LoopKind::Anti, false, _) => return Ok(true),
                (LoopKind::Left(nullable), _, Some(false)) => {
                    clear_all(nullable, cx);
                    return Ok(true);
                }
                (LoopKind::Inner | LoopKind::Semi, false, Some(false)) if self.inner.is_empty() => return Ok(false),
                _ => {}
            }
        }
    }

    fn rewind(&mut self) {
        self.outer.rewind();
        (self.matched, self.ahead, self.bound) = (None, None, None);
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
