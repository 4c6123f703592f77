//! The operator that reads the rows of a search, in primary key order.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::ReadTask;

use super::postings::{Candidate, Postings};
use super::search::Search;
use crate::api::Stop;
use crate::exec::evaluator::{Evaluator, Expressions};
use crate::exec::read_ahead::unrecorded;
use crate::exec::scan::{BATCH_ENTRIES_MAX, PREFETCH_KEYS_MAX, RowUsage, SEEK_UNITS, ScanTarget, fetch_together};
use crate::exec::{Context, Memory, Node, Operator};
use crate::shape::decode_key;

/// The plan of an [`InvertedScan`].
pub(crate) struct InvertedPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) search: Arc<Search>,
    pub(crate) operands: Expressions,
    /// [`Search::recheck`]. Its columns are not part of the target's usage.
    pub(crate) recheck: Expressions,
    /// A scan of the whole table, for operands that exclude no row.
    pub(crate) fallback: Node,
    /// Whether the consumer may stop early, which limits prefetching.
    pub(crate) may_stop: bool,
}

/// Reads the candidate rows that inverted indexes return. A filter above it tests the conjuncts that it does not
/// enforce.
pub(crate) struct InvertedScan {
    plan: Arc<InvertedPlan>,
    operands: Evaluator,
    recheck: Evaluator,
    source: Option<Source>,
    /// Whether the entries of a row prove the enforced conjuncts.
    is_exact: bool,
    phase: Phase,
    key: Vec<u8>,
    row: Vec<u8>,
    memory: Memory,
}

enum Source {
    Postings(Postings),
    All(Box<dyn Operator>),
}

/// The next step for the current candidate.
#[derive(Clone, Copy)]
enum Phase {
    Find,
    Read { is_proved: bool },
    Recheck,
    Return,
    End,
}

/// Runs a step of a scan. Rows that are locked with SKIP LOCKED are read outside the read set.
pub(super) fn with_view<T>(
    target: &ScanTarget,
    cx: &mut Context<'_, '_>,
    step: impl FnOnce(&RowUsage, &mut Context<'_, '_>) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let usage = target.usage.get_or_init(RowUsage::default);
    if !usage.skips_locked {
        return step(usage, cx);
    }
    cx.exec.txn.set_view(Some(cx.state.view.unrecorded()));
    let found = step(usage, cx);
    cx.exec.txn.set_view(Some(cx.state.view));
    found
}

/// Fails for an entry without a row, unless it is left over or was read at an earlier snapshot.
pub(super) fn check_missing_row(target: &ScanTarget, usage: &RowUsage) -> Result<(), SqlError> {
    if usage.skips_locked || target.shape.inverted.iter().any(|index| index.may_drift()) {
        return Ok(());
    }
    let message = format!("index entry of table \"{}\" points to a missing row", target.shape.table.name);
    Err(SqlError::new(SqlState::DATA_CORRUPTED, message))
}

impl InvertedScan {
    pub(crate) fn plan(plan: InvertedPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            plan: plan.clone(),
            operands: Evaluator::new(&plan.operands),
            recheck: Evaluator::new(&plan.recheck),
            source: None,
            is_exact: false,
            phase: Phase::Find,
            key: Vec::new(),
            row: Vec::new(),
            memory: Memory::default(),
        })
    }

    fn start(&mut self, cx: &mut Context<'_, '_>) -> Result<Source, Stop> {
        let InvertedPlan { target, search, fallback, .. } = &*self.plan;
        let operands = std::mem::take(self.operands.values(cx)?);
        let Some(postings) = search.start(target.shape.table.space, &operands, cx.exec.eval).map_err(Stop::Error)?
        else {
            return Ok(Source::All(fallback.start()));
        };
        for index in search.indexes() {
            target.shape.counters(cx.exec).add_to_index(index.oid, RelationCounter::Scans);
        }
        self.is_exact = search.is_exact(&operands);
        Ok(Source::Postings(postings))
    }

    fn find(&mut self, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let postings = match &mut self.source {
            Some(Source::Postings(postings)) => postings,
            Some(Source::All(scan)) => return Ok(if scan.next(cx)? { Phase::Recheck } else { Phase::End }),
            None => return Ok(Phase::End),
        };
        let found = postings.advance(cx.exec.shard, cx.exec.txn, &mut || cx.work.count(1), &mut self.key);
        self.memory.charge(cx, postings.take_new_bytes())?;
        if let Err(Stop::Fetch(task)) = found {
            let others = unrecorded(cx.exec, |exec| postings.following_seeks(exec.shard, exec.txn));
            return Err(Stop::Fetch(Box::new(task.with_others(others))));
        }
        let Some(candidate) = found? else { return Ok(Phase::End) };
        let is_proved = candidate == Candidate::Listed && self.is_exact && !usage.skips_locked;
        Ok(Phase::Read { is_proved: is_proved || self.plan.recheck.is_empty() })
    }

    fn read(&mut self, is_proved: bool, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<Phase, Stop> {
        let ScanTarget { shape, output, .. } = &*self.plan.target;
        if is_proved && usage.is_key_only && !self.plan.recheck.is_empty() {
            cx.work.count(1)?;
            let values = cx.register(*output).values_mut();
            values.resize_with(shape.table.columns.len(), || Datum::Null);
            decode_key(&shape.key[..usage.decoded_parts.0], &self.key, values)?;
        } else {
            cx.work.count(SEEK_UNITS)?;
            self.row.clear();
            let columns = usage.columns.as_ref().filter(|_| is_proved);
            let read = cx.exec.shard.get_seen(cx.exec.txn, shape.table.space, &self.key, columns, &mut self.row);
            match read.map_err(Stop::from) {
                Ok(true) => cx.register(*output).set_stored(&self.key, &self.row),
                Ok(false) => return Ok(check_missing_row(&self.plan.target, usage).map(|()| Phase::Find)?),
                Err(Stop::Fetch(task)) => return Err(self.fetch_following(task, cx)),
                Err(stop) => return Err(stop),
            }
        }
        shape.counters(cx.exec).add_to_index(self.plan.search.indexes()[0].oid, RelationCounter::IndexRows);
        Ok(if is_proved { Phase::Return } else { Phase::Recheck })
    }

    /// Extends the fetch of the current row to the following ones, which are probably not in memory either.
    #[cold]
    fn fetch_following(&self, task: Box<ReadTask>, cx: &mut Context<'_, '_>) -> Stop {
        let Some(Source::Postings(postings)) = &self.source else { return Stop::Fetch(task) };
        let most = if self.plan.may_stop { BATCH_ENTRIES_MAX } else { PREFETCH_KEYS_MAX };
        let mut keys = unrecorded(cx.exec, |exec| postings.peek(exec.shard, exec.txn, most));
        keys.insert(0, self.key.clone());
        fetch_together(task, keys, cx.exec)
    }
}

impl Operator for InvertedScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if self.source.is_none() {
            self.source = Some(self.start(cx)?);
        }
        let target = self.plan.target.clone();
        loop {
            self.phase = match self.phase {
                Phase::Find => with_view(&target, cx, |usage, cx| self.find(usage, cx))?,
                Phase::Read { is_proved } => with_view(&target, cx, |usage, cx| self.read(is_proved, usage, cx))?,
                Phase::Recheck if self.recheck.holds(cx)? => Phase::Return,
                Phase::Recheck => Phase::Find,
                Phase::Return => {
                    self.phase = Phase::Find;
                    return Ok(true);
                }
                Phase::End => return Ok(false),
            };
        }
    }

    fn rewind(&mut self) {
        (self.source, self.phase) = (None, Phase::Find);
        self.memory.release();
    }
}
