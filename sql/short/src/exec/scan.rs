//! Table scans: by a B-tree index or the primary key, by a union of such scans, and by inverted indexes.
//!
//! A cursor borrows the shard, so a scan copies a batch of entries, drops the cursor and later seeks past the last key.
//! A whole batch enters the read set. A serializable scan that may stop early therefore starts with single entries, so
//! that it conflicts with little more than it returns.

use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_catalog::cumulative::{RelationCounter, RelationCounters};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Access, ColumnReadSet, Direction, Isolation, KeyRange, ReadTask, Shard, Txn};
use rustc_hash::FxHashSet;

use super::evaluator::{Evaluator, Expressions};
use super::register::RegisterId;
use super::spans::{KeyCondition, Span, encode_single};
use super::{Context, Memory, Node, Operator};
use crate::api::{ExecContext, Stop};
use crate::inverted::{Postings, Search};
use crate::shape::{IndexRef, TableShape, decode_key};

/// The maximum entries and bytes of a batch.
const BATCH_ENTRIES_MAX: usize = 128;
const BATCH_BYTES_MAX: usize = 64 << 10;

/// The maximum number of rows that one fetch loads by their keys.
pub(super) const PREFETCH_KEYS_MAX: usize = 512;

/// The units of work of a seek or a lookup. An entry of a batch is one unit.
const SEEK_UNITS: u64 = 3;

/// The table that one or several scans read into a register.
pub(crate) struct ScanTarget {
    pub(crate) shape: Arc<TableShape>,
    pub(crate) output: RegisterId,
    /// How the plan uses the rows. It is known only when the whole plan has been compiled.
    pub(crate) usage: OnceLock<RowUsage>,
}

/// How a plan uses the rows of a table.
#[derive(Default)]
pub(crate) struct RowUsage {
    /// Whether the index key has all used columns, so that rows are not read (an index-only scan).
    pub(crate) is_index_only: bool,
    /// For an index-only scan, the numbers of leading primary key parts and index parts that include all used columns.
    pub(crate) decoded_parts: (usize, usize),
    /// The columns of a looked-up row that enter the read set; `None` means the whole row.
    pub(crate) columns: Option<Arc<dyn ColumnReadSet>>,
    /// Whether the rows are locked with SKIP LOCKED, so that the scan does not enter the read set.
    pub(crate) skips_locked: bool,
}

/// The plan of a [`Scan`].
pub(crate) struct ScanPlan {
    pub(crate) target: Arc<ScanTarget>,
    pub(crate) index: IndexRef,
    pub(crate) condition: KeyCondition,
    pub(crate) operands: Expressions,
    pub(crate) backward: bool,
    /// Whether the consumer may stop before the end.
    pub(crate) may_stop: bool,
}

/// Reads the rows that satisfy an index condition, in index order.
pub(crate) struct Scan {
    plan: Arc<ScanPlan>,
    operands: Evaluator,
    is_started: bool,
    /// The spans that remain to be read, the next one last.
    spans: Vec<Span>,
    /// Whether `key` is the key of a single lookup that remains to be made.
    has_lookup: bool,
    batch: Batch,
    /// The number of entries that it has read since it started, and that the consumer reads at most.
    entries: usize,
    bound: Option<usize>,
    key: Vec<u8>,
    row: Vec<u8>,
}

/// Index entries that have been read but not returned.
#[derive(Default)]
struct Batch {
    bytes: Vec<u8>,
    /// The end of each entry's key and value in `bytes`.
    ends: Vec<(usize, usize)>,
    next: usize,
    /// Whether it contains the last entry of its span.
    is_last: bool,
    /// The transaction's snapshot when it was read.
    snapshot: Timestamp,
}

impl Batch {
    #[inline]
    fn entry(&self, at: usize) -> (&[u8], &[u8]) {
        let (start, (middle, end)) = (at.checked_sub(1).map_or(0, |before| self.ends[before].1), self.ends[at]);
        (&self.bytes[start..middle], &self.bytes[middle..end])
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        (self.next, self.is_last) = (0, false);
    }
}

impl Scan {
    pub(crate) fn plan(plan: ScanPlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self {
            operands: Evaluator::new(&plan.operands),
            plan: plan.clone(),
            is_started: false,
            spans: Vec::new(),
            has_lookup: false,
            batch: Batch::default(),
            entries: 0,
            bound: None,
            key: Vec::new(),
            row: Vec::new(),
        })
    }

    fn start(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let (plan, operands) = (&*self.plan, self.operands.values(cx)?);
        let parts = plan.target.shape.parts(plan.index);
        if plan.condition.is_single() {
            self.has_lookup = encode_single(parts, operands.drain(..).map(Ok), &mut self.key)?;
        } else {
            self.spans = plan.condition.spans(parts, operands)?;
            operands.clear();
            if !plan.backward {
                self.spans.reverse();
            }
        }
        plan.counters(cx.exec).0.add(RelationCounter::Scans, 1);
        self.is_started = true;
        Ok(())
    }

    /// Looks up the remaining unique keys until one exists.
    fn next_point(&mut self, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let ScanTarget { shape, output, .. } = &*self.plan.target;
        while self.has_lookup || !self.spans.is_empty() {
            cx.work.count(SEEK_UNITS)?;
            if let Some(span) = self.spans.last() {
                self.key.clone_from(&span.start);
            }
            let (reader, columns) = ((&*cx.exec.shard, &*cx.exec.txn), usage.columns.as_ref());
            let found = match look_up(reader, shape, self.plan.index, columns, &mut self.key, &mut self.row) {
                Err(Stop::Fetch(task)) if task.space() == shape.space(self.plan.index) && !self.spans.is_empty() => {
                    let keys = self.spans.iter().rev().take(PREFETCH_KEYS_MAX).map(|span| span.start.clone());
                    return Err(fetch_together(task, keys.collect(), cx.exec));
                }
                found => found?,
            };
            self.has_lookup = false;
            self.spans.pop();
            if found {
                cx.register(*output).set_stored(&self.key, &self.row);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn next_in_range(&mut self, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        // Entries that are not in the read set may be outdated once the snapshot has advanced.
        if usage.skips_locked && self.batch.snapshot != cx.exec.txn.snapshot() {
            self.batch.ends.truncate(self.batch.next);
            self.batch.is_last = false;
        }
        while self.batch.next == self.batch.ends.len() {
            self.pass_batch();
            if self.spans.is_empty() {
                return Ok(false);
            }
            cx.work.count(SEEK_UNITS)?;
            self.read_batch(cx.exec)?;
        }
        let ScanTarget { shape, output, .. } = &*self.plan.target;
        let (key, value) = self.batch.entry(self.batch.next);
        match shape.index(self.plan.index) {
            None => {
                cx.work.count(1)?;
                cx.register(*output).set_stored(key, value);
            }
            Some(index) if usage.is_index_only => {
                cx.work.count(1)?;
                let values = cx.register(*output).values_mut();
                values.resize(shape.table.columns.len(), Datum::Null);
                let (primary_parts, index_parts) = usage.decoded_parts;
                if primary_parts > 0 {
                    decode_key(&shape.key[..primary_parts], index.primary_of(key, value)?, values)?;
                }
                decode_key(&index.parts[..index_parts], key, values)?;
            }
            Some(index) => {
                cx.work.count(SEEK_UNITS)?;
                let primary = index.primary_of(key, value)?;
                match read_row((cx.exec.shard, cx.exec.txn), shape, usage.columns.as_ref(), primary, &mut self.row) {
                    Err(Stop::Fetch(task)) => return Err(fetch_together(task, self.following_keys(cx.exec), cx.exec)),
                    read => read?,
                }
                cx.register(*output).set_stored(primary, &self.row);
            }
        }
        self.batch.next += 1;
        Ok(true)
    }

    /// Removes the entries of the consumed batch from the current span.
    fn pass_batch(&mut self) {
        if self.batch.is_last {
            self.spans.pop();
        } else if let (Some(span), Some(last)) = (self.spans.last_mut(), self.batch.ends.len().checked_sub(1)) {
            let (last, _) = self.batch.entry(last);
            match self.plan.backward {
                true => span.end = Some(last.to_vec()),
                // The smallest greater key.
                false => span.start = [last, &[0]].concat(),
            }
        }
        self.batch.clear();
    }

    fn batch_entries(&self, txn: &Txn) -> usize {
        let is_validated = txn.isolation() == Isolation::Serializable && txn.access() == Access::ReadWrite;
        let entries = match self.bound.filter(|bound| *bound > self.entries) {
            Some(bound) => bound - self.entries,
            None if !self.plan.may_stop => BATCH_ENTRIES_MAX,
            None if is_validated => self.entries / 2,
            None => self.entries + 4,
        };
        entries.clamp(1, BATCH_ENTRIES_MAX)
    }

    /// Reads entries from the start of the current span.
    fn read_batch(&mut self, exec: &ExecContext<'_>) -> Result<(), Stop> {
        let reads_singly = exec.scratch.cursor.as_ref().is_some_and(|cursor| cursor.reads_singly);
        let wanted = if reads_singly { 1 } else { self.batch_entries(exec.txn) };
        let (Some(span), batch) = (self.spans.last(), &mut self.batch) else { return Ok(()) };
        batch.snapshot = exec.txn.snapshot();
        let mut cursor = self.plan.open(span, exec)?;
        while batch.ends.len() < wanted && batch.bytes.len() < BATCH_BYTES_MAX && !batch.is_last {
            match cursor.next() {
                Ok(Some(entry)) => {
                    batch.bytes.extend_from_slice(entry.key);
                    batch.bytes.extend_from_slice(entry.value);
                    batch.ends.push((batch.bytes.len() - entry.value.len(), batch.bytes.len()));
                }
                Ok(None) => batch.is_last = true,
                Err(error) if batch.ends.is_empty() => return Err(error.into()),
                // The next batch meets the error again.
                Err(_) => break,
            }
        }
        self.entries += batch.ends.len();
        Ok(())
    }

    /// Returns the primary keys of the current and following entries, whose rows are probably not in memory either.
    #[cold]
    fn following_keys(&self, exec: &mut ExecContext<'_>) -> Vec<Vec<u8>> {
        let (Some(index), Some(span)) = (self.plan.target.shape.index(self.plan.index), self.spans.last()) else {
            return Vec::new();
        };
        let most = if self.plan.may_stop { BATCH_ENTRIES_MAX.min(4 * self.entries) } else { PREFETCH_KEYS_MAX };
        let view = exec.txn.set_view(None);
        exec.txn.set_view(view.map(|view| view.unrecorded()));
        let mut keys = Vec::new();
        if let Ok(mut cursor) = self.plan.open(span, exec) {
            while keys.len() < self.batch.next + most
                && let Ok(Some(entry)) = cursor.next()
                && let Ok(primary) = index.primary_of(entry.key, entry.value)
            {
                keys.push(primary.to_vec());
            }
        }
        exec.txn.set_view(view);
        keys.split_off(self.batch.next.min(keys.len()))
    }

    fn next_row(&mut self, usage: &RowUsage, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let is_found =
            if self.plan.condition.is_point { self.next_point(usage, cx)? } else { self.next_in_range(usage, cx)? };
        let (counters, rows) = self.plan.counters(cx.exec);
        counters.add(rows, is_found.into());
        Ok(is_found)
    }
}

impl ScanPlan {
    /// Returns the counters of the scanned table or index, and the one among them that counts the rows.
    #[inline]
    fn counters(&self, exec: &ExecContext<'_>) -> (&RelationCounters, RelationCounter) {
        let counters = self.target.shape.counters(exec);
        match self.index == IndexRef::Primary && self.condition.is_whole() {
            true => (&counters.table, RelationCounter::SequentialRows),
            false => (counters.index(self.index), RelationCounter::IndexRows),
        }
    }

    fn open<'c>(&self, span: &'c Span, exec: &'c ExecContext<'_>) -> Result<cairn_txn::TxnCursor<'c>, Stop> {
        let end = span.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let range = KeyRange { start: Bound::Included(span.start.as_slice()), end };
        let direction = if self.backward { Direction::Backward } else { Direction::Forward };
        Ok(exec.shard.scan(exec.txn, self.target.shape.space(self.index), range, direction)?)
    }
}

impl Operator for Scan {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if !self.is_started {
            self.start(cx)?;
        }
        let target = self.plan.target.clone();
        let usage = target.usage.get_or_init(RowUsage::default);
        if !usage.skips_locked {
            return self.next_row(usage, cx);
        }
        cx.exec.txn.set_view(Some(cx.state.view.unrecorded()));
        let found = self.next_row(usage, cx);
        cx.exec.txn.set_view(Some(cx.state.view));
        found
    }

    fn rewind(&mut self) {
        self.spans.clear();
        self.batch.clear();
        (self.is_started, self.has_lookup, self.entries, self.bound) = (false, false, 0, None);
    }

    fn set_bound(&mut self, rows: u64) {
        self.bound = usize::try_from(rows).ok();
    }

    fn lookup_key(&self, cx: &Context<'_, '_>) -> Option<(SpaceId, Vec<u8>)> {
        let ScanPlan { target, index, condition, operands, .. } = &*self.plan;
        if !condition.is_single() || operands.iter().any(|operand| operand.has_calls || !operand.subplans.is_empty()) {
            return None;
        }
        let (values, mut key) = (operands.iter().map(|operand| operand.code.eval(&cx.frame())), Vec::new());
        encode_single(target.shape.parts(*index), values, &mut key).ok()?.then(|| (target.shape.space(*index), key))
    }
}

/// Reads the row with the unique key in `key` into `row`, and replaces `key` with its primary key. After an error,
/// `key` is unchanged.
#[inline]
pub(super) fn look_up(
    (shard, txn): (&Shard, &Txn),
    shape: &TableShape,
    index: IndexRef,
    columns: Option<&Arc<dyn ColumnReadSet>>,
    key: &mut Vec<u8>,
    row: &mut Vec<u8>,
) -> Result<bool, Stop> {
    row.clear();
    if index == IndexRef::Primary {
        return Ok(shard.get_seen(txn, shape.table.space, key, columns, row)?);
    }
    if !shard.get(txn, shape.space(index), key, row)? {
        return Ok(false);
    }
    // The entry's value is the primary key.
    let length = key.len();
    key.append(row);
    let read = read_row((shard, txn), shape, columns, &key[length..], row);
    match read {
        Ok(()) => drop(key.drain(..length)),
        Err(_) => key.truncate(length),
    }
    read.map(|()| true)
}

/// Replaces `row` with the row that an index entry points to.
#[inline]
fn read_row(
    (shard, txn): (&Shard, &Txn),
    shape: &TableShape,
    columns: Option<&Arc<dyn ColumnReadSet>>,
    key: &[u8],
    row: &mut Vec<u8>,
) -> Result<(), Stop> {
    row.clear();
    if shard.get_seen(txn, shape.table.space, key, columns, row)? {
        return Ok(());
    }
    let message = format!("index entry of table \"{}\" points to a missing row", shape.table.name);
    Err(SqlError::new(SqlState::DATA_CORRUPTED, message).into())
}

/// Builds one fetch for all keys. Falls back to `first`, which fetches only the first key.
pub(super) fn fetch_together(first: Box<ReadTask>, keys: Vec<Vec<u8>>, exec: &ExecContext<'_>) -> Stop {
    match (keys.len() > 1 && first.awaited_part().is_none())
        .then(|| exec.shard.prefetch_keys(exec.txn, first.space(), keys))
    {
        Some(Ok(Some(together))) => Stop::Fetch(Box::new(together)),
        _ => Stop::Fetch(first),
    }
}

/// Returns each row that any of several scans of one table returns, once. It serves conditions with OR.
pub(crate) struct ScanUnion {
    scans: Vec<Box<dyn Operator>>,
    output: RegisterId,
    current: usize,
    seen: FxHashSet<Vec<u8>>,
    memory: Memory,
}

impl ScanUnion {
    pub(crate) fn plan(scans: Vec<Node>, output: RegisterId) -> Node {
        Node::new(move || {
            let scans = scans.iter().map(Node::start).collect();
            Self { scans, output, current: 0, seen: FxHashSet::default(), memory: Memory::default() }
        })
    }
}

impl Operator for ScanUnion {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        while let Some(scan) = self.scans.get_mut(self.current) {
            if !scan.next(cx)? {
                self.current += 1;
                continue;
            }
            let row = cx.state.registers[self.output].source();
            let key = row.key().ok_or_else(|| SqlError::internal("scanned row has no key"))?;
            if self.seen.insert(key.to_vec()) {
                self.memory.charge(cx, 48 + key.len())?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn rewind(&mut self) {
        self.scans.iter_mut().for_each(|scan| scan.rewind());
        self.seen.clear();
        self.memory.release();
        self.current = 0;
    }
}

/// Runs the first of several scans of one table whose condition is not true. The last scan has no condition.
pub(crate) struct ScanChoice {
    conditions: Evaluator,
    scans: Vec<Box<dyn Operator>>,
    chosen: Option<usize>,
}

impl ScanChoice {
    pub(crate) fn plan(conditions: Expressions, scans: Vec<Node>) -> Node {
        Node::new(move || Self {
            conditions: Evaluator::new(&conditions),
            scans: scans.iter().map(Node::start).collect(),
            chosen: None,
        })
    }
}

impl Operator for ScanChoice {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let chosen = match self.chosen {
            Some(chosen) => chosen,
            None => {
                self.conditions.values(cx)?.drain(..).take_while(|value| matches!(value, Datum::Bool(true))).count()
            }
        };
        self.scans[*self.chosen.insert(chosen)].next(cx)
    }

    fn rewind(&mut self) {
        self.scans.iter_mut().for_each(|scan| scan.rewind());
        self.chosen = None;
    }
}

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
