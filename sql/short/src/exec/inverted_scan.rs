//! Table scans by inverted indexes.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::RelationCounter;

use super::evaluator::{Evaluator, Expressions};
use super::scan::{BATCH_ENTRIES_MAX, PREFETCH_KEYS_MAX, SEEK_UNITS, ScanTarget, fetch_together, read_row};
use super::{Context, Node, Operator};
use crate::api::Stop;
use crate::inverted::{Postings, Search};

/// The plan of an [`InvertedScan`].
pub(crate) struct InvertedPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) search: Arc<Search>,
    pub(crate) operands: Expressions,
    /// A scan of the whole table, for operands that exclude no row.
    pub(crate) fallback: Node,
    /// Whether the consumer may stop early, which limits prefetching.
    pub(crate) may_stop: bool,
}

/// Reads the candidate rows that inverted indexes return. A filter above it rechecks them.
pub(crate) struct InvertedScan {
    plan: Arc<InvertedPlan>,
    operands: Evaluator,
    source: Option<Candidates>,
    /// Whether `key` is a candidate whose row remains to be read.
    has_key: bool,
    key: Vec<u8>,
    row: Vec<u8>,
}

enum Candidates {
    Postings(Postings),
    All(Box<dyn Operator>),
}

impl InvertedScan {
    pub(crate) fn plan(plan: InvertedPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || {
            let (operands, key, row) = (Evaluator::new(&plan.operands), Vec::new(), Vec::new());
            Self { plan: plan.clone(), operands, source: None, has_key: false, key, row }
        })
    }

    /// Reads the next candidate and returns whether there is one. Returns `None` for the entry of a deleted row.
    fn next_candidate(&mut self, cx: &mut Context<'_, '_>) -> Result<Option<bool>, Stop> {
        let source = match &mut self.source {
            Some(source) => source,
            none => {
                let operands = std::mem::take(self.operands.values(cx)?);
                let postings = self.plan.search.start(&operands, cx.exec.eval).map_err(Stop::Error)?;
                for index in self.plan.search.indexes().iter().filter(|_| postings.is_some()) {
                    self.plan.target.shape.counters(cx.exec).add_to_index(index.oid, RelationCounter::Scans);
                }
                none.insert(postings.map_or_else(|| Candidates::All(self.plan.fallback.start()), Candidates::Postings))
            }
        };
        let postings = match source {
            Candidates::All(scan) => return scan.next(cx).map(Some),
            Candidates::Postings(postings) => postings,
        };
        let count = &mut || cx.work.count(1);
        if !self.has_key && !postings.advance(cx.exec.shard, cx.exec.txn, count, &mut self.key)? {
            return Ok(Some(false));
        }
        self.has_key = true;
        cx.work.count(SEEK_UNITS)?;
        let ScanTarget { shape, output, usage } = &*self.plan.target;
        let columns = usage.get().and_then(|usage| usage.columns.as_ref());
        match read_row((cx.exec.shard, cx.exec.txn), shape, columns, &self.key, &mut self.row) {
            Err(Stop::Fetch(task)) => {
                // The following rows are probably not in memory either. Looking ahead must not enter the read set.
                let view = cx.exec.txn.set_view(None);
                cx.exec.txn.set_view(view.map(|view| view.unrecorded()));
                let most = if self.plan.may_stop { BATCH_ENTRIES_MAX } else { PREFETCH_KEYS_MAX };
                let mut keys = postings.peek(cx.exec.shard, cx.exec.txn, most);
                cx.exec.txn.set_view(view);
                keys.push(self.key.clone());
                return Err(fetch_together(task, keys, cx.exec));
            }
            Err(Stop::Error(_))
                if shape.inverted.iter().any(|index| index.may_drift())
                    && !cx.exec.shard.get(cx.exec.txn, shape.table.space, &self.key, &mut self.row)? =>
            {
                self.has_key = false;
                return Ok(None);
            }
            read => read?,
        }
        cx.register(*output).set_stored(&self.key, &self.row);
        shape.counters(cx.exec).add_to_index(self.plan.search.indexes()[0].oid, RelationCounter::IndexRows);
        self.has_key = false;
        Ok(Some(true))
    }
}

impl Operator for InvertedScan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        loop {
            if let Some(found) = self.next_candidate(cx)? {
                return Ok(found);
            }
        }
    }

    fn rewind(&mut self) {
        self.source = None;
    }
}
