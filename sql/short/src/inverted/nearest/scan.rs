//! The operator that returns rows by distance.
//!
//! A key moves through three queues: it is a *candidate* with a lower bound, then *measured* with its true distance,
//! and then *accepted*. An approximate search can find a nearer row later, so it accepts all rows of its LIMIT before
//! it returns the first. Its rows are therefore in order too.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_types::Datum;

use super::cells::Cells;
use super::trigrams::Trigrams;
use super::{Frontier, NULL_RANK, Nearest, Queue, Rank, TRIGRAMS};
use crate::api::Stop;
use crate::exec::evaluator::{Evaluator, Expressions};
use crate::exec::scan::{RowUsage, SEEK_UNITS, ScanTarget, fetch_together};
use crate::exec::{Context, Memory, Node, Operator};
use crate::inverted::postings::RowKey;
use crate::inverted::scan::{check_missing_row, with_view};
use crate::inverted::tokens::float_ordinal;
use crate::inverted::vector::search::{VectorSearch, approximate_budget};

/// The units of work of one expansion of the frontier.
const EXPANSION_UNITS: u64 = 8;

/// The number of candidates whose rows one fetch loads.
const PREFETCH_ROWS: usize = 15;

/// A vector search does not start under a shorter time limit, because it would probably have to start again.
const VECTOR_TIME_MIN: Duration = Duration::from_millis(2);

/// The plan of a [`NearestScan`].
pub(crate) struct NearestPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) nearest: Arc<Nearest>,
    pub(crate) operands: Expressions,
    pub(crate) filter: Expressions,
    pub(crate) distance: Expressions,
}

/// Returns the rows that pass its filter, the nearest first.
pub(crate) struct NearestScan {
    plan: Arc<NearestPlan>,
    operands: Evaluator,
    filter: Evaluator,
    distance: Evaluator,
    frontier: Option<Box<dyn Frontier>>,
    progress: Progress,
    row: Vec<u8>,
}

#[derive(Default)]
struct Progress {
    phase: Phase,
    candidates: Queue,
    measured: Queue,
    accepted: Queue,
    /// The number of rows that the consumer reads at most.
    limit: Option<usize>,
    is_approximate: bool,
    /// The number of rows to accept before the next one is returned.
    missing: usize,
    /// The key of the row in the register.
    key: RowKey,
    memory: Memory,
}

/// The next step.
#[derive(Clone, Copy, Default)]
enum Phase {
    #[default]
    Choose,
    Filter,
    Measure,
    /// Testing an accepted row again, because it may have changed outside the read set.
    Refilter,
    Return,
    End,
}

fn least(queue: &Queue) -> Option<Rank> {
    queue.peek().map(|Reverse((rank, _))| *rank)
}

impl NearestScan {
    pub(crate) fn plan(plan: NearestPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            plan: plan.clone(),
            operands: Evaluator::new(&plan.operands),
            filter: Evaluator::new(&plan.filter),
            distance: Evaluator::new(&plan.distance),
            frontier: None,
            progress: Progress::default(),
            row: Vec::new(),
        })
    }

    fn start(&mut self, cx: &mut Context<'_, '_>) -> Result<Box<dyn Frontier>, Stop> {
        let lacks_time = cx.exec.limits.time_max.is_some_and(|most| most < VECTOR_TIME_MIN);
        if lacks_time && self.plan.nearest.key.class != KeyClass::Geometry {
            return Err(Stop::Slow);
        }
        let (key, operand) = (&self.plan.nearest.key, self.operands.values(cx)?.pop().unwrap_or(Datum::Null));
        self.plan.target.shape.counters(cx.exec).add_to_index(key.index.oid, RelationCounter::Scans);
        if key.class == TRIGRAMS {
            return Ok(Box::new(Trigrams::new(key, self.plan.target.shape.table.space, &operand, cx.exec.eval)?));
        }
        let KeyClass::Vector(metric) = key.class else {
            return Ok(Box::new(Cells::new(key.index.space, key.position.unwrap_or(0), &operand)));
        };
        let approximate = approximate_budget(key.index.method, cx.exec.eval)?.zip(self.progress.limit);
        let mut search = VectorSearch::new(key.index.space, metric, &operand, approximate.map(|(budget, _)| budget));
        if let Some((_, limit)) = approximate {
            (self.progress.is_approximate, self.progress.missing) = (true, limit);
            search.widen(limit);
        } else if !cx.exec.txn.has_writes() {
            search.prune();
        }
        Ok(Box::new(search))
    }

    /// Takes one step with whatever has the least rank.
    fn choose(&mut self, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let (progress, Some(frontier)) = (&mut self.progress, &mut self.frontier) else { return Ok(Phase::End) };
        let ranks = [least(&progress.measured), least(&progress.candidates), frontier.bound()];
        let first = ranks.into_iter().flatten().min();
        if !progress.accepted.is_empty() && (progress.missing == 0 || first.is_none()) {
            let next = if usage.skips_locked { Phase::Refilter } else { Phase::Return };
            return self.read_row(next, usage, cx);
        }
        if first.is_none() {
            return Ok(Phase::End);
        } else if first == ranks[0] {
            cx.work.count(1)?;
            progress.accepted.extend(progress.measured.pop());
            progress.missing = progress.missing.saturating_sub(1);
        } else if first == ranks[1] {
            return self.read_row(Phase::Filter, usage, cx);
        } else {
            cx.work.count(EXPANSION_UNITS)?;
            cx.work.allow(EXPANSION_UNITS);
            let bytes = |queue: &Queue| queue.capacity() * size_of::<(Rank, RowKey)>();
            let before = bytes(&progress.candidates) + frontier.bytes();
            let expanded = frontier.expand(cx.exec, &mut progress.candidates);
            progress.memory.charge(cx, bytes(&progress.candidates) + frontier.bytes() - before)?;
            expanded?;
        }
        Ok(Phase::Choose)
    }

    /// Reads the first candidate into the register if `next` is [`Phase::Filter`], and otherwise the first accepted
    /// row.
    fn read_row(&mut self, next: Phase, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let (ScanTarget { shape, output, .. }, progress) = (&*self.plan.target, &mut self.progress);
        cx.work.count(SEEK_UNITS)?;
        // The analytics executor would read all rows instead.
        let saves_work = progress.is_approximate || self.plan.nearest.key.class == TRIGRAMS;
        cx.work.allow(if saves_work { SEEK_UNITS } else { 0 });
        let is_candidate = matches!(next, Phase::Filter);
        let queue = if is_candidate { &mut progress.candidates } else { &mut progress.accepted };
        let Some(Reverse((_, key))) = queue.peek() else { return Ok(Phase::Choose) };
        self.row.clear();
        let read = cx.exec.shard.get_seen(cx.exec.txn, shape.table.space, key, usage.columns.as_ref(), &mut self.row);
        let exists = match read.map_err(Stop::from) {
            Err(Stop::Fetch(task)) => {
                let others = queue.iter().take(PREFETCH_ROWS).map(|Reverse((_, other))| other);
                return Err(fetch_together(
                    task,
                    [key].into_iter().chain(others).map(|own| own.to_vec()).collect(),
                    cx.exec,
                ));
            }
            read => read?,
        };
        progress.key.clone_from(key);
        queue.pop();
        if !exists {
            check_missing_row(&self.plan.target, usage)?;
            return Ok(Phase::Choose);
        }
        if is_candidate {
            shape.counters(cx.exec).add_to_index(self.plan.nearest.key.index.oid, RelationCounter::IndexRows);
        }
        cx.register(*output).set_stored(&progress.key, &self.row);
        Ok(next)
    }

    fn measure(&mut self, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let rank = match self.distance.values(cx)?.pop() {
            Some(Datum::Float8(distance)) => float_ordinal(distance),
            Some(Datum::Float4(distance)) => float_ordinal(distance.into()),
            _ => NULL_RANK,
        };
        let Progress { measured, key, memory, .. } = &mut self.progress;
        let before = measured.capacity();
        measured.push(Reverse((rank, std::mem::take(key))));
        memory.charge(cx, (measured.capacity() - before) * size_of::<(Rank, RowKey)>())?;
        Ok(Phase::Choose)
    }
}

impl Operator for NearestScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if self.frontier.is_none() {
            self.frontier = Some(self.start(cx)?);
        }
        let target = self.plan.target.clone();
        loop {
            self.progress.phase = match self.progress.phase {
                Phase::Choose => with_view(&target, cx, |usage, cx| self.choose(usage, cx))?,
                Phase::Filter if self.filter.holds(cx)? => Phase::Measure,
                Phase::Refilter if self.filter.holds(cx)? => Phase::Return,
                Phase::Filter | Phase::Refilter => {
                    self.frontier.iter_mut().for_each(|frontier| frontier.widen(1));
                    Phase::Choose
                }
                Phase::Measure => self.measure(cx)?,
                Phase::Return => {
                    self.progress.phase = Phase::Choose;
                    return Ok(true);
                }
                Phase::End => return Ok(false),
            };
        }
    }

    fn rewind(&mut self) {
        (self.frontier, self.progress) = (None, Progress::default());
    }

    fn set_bound(&mut self, rows: u64) {
        self.progress.limit = usize::try_from(rows).ok();
    }
}
