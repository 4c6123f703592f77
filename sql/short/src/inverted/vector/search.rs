//! Searches of a vector index. An exact search reads partitions in the order of a lower bound of their distances, so it
//! skips distant clusters. An approximate one descends the tree with a beam, and then reads partitions in the order of
//! their centroids until it has spent its budget of entries.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_sql_catalog::schema::Method;
use cairn_sql_types::functions::by_name;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::packed::vector::Metric;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Direction, TxnCursor};
use smallvec::SmallVec;

use super::code::{Code, Query};
use super::kmeans::centroids;
use super::{CODED, NULL, UNCODED, VectorTree, centroids_key, entry_key};
use crate::api::{ExecContext, Stop};
use crate::inverted::nearest::{Frontier, NULL_RANK, Queue, Rank};
use crate::inverted::postings::RowKey;
use crate::inverted::region::{Reading, key_range};
use crate::inverted::tokens::{damaged, float_ordinal};

/// The number of entries that one step reads at most.
const STEP_ENTRIES: usize = 128;

/// An approximate search reads at least this many entries for each row that it needs.
const ENTRIES_PER_ROW: usize = 32;

/// The beam has one partition of each depth for this many entries of the budget.
const ENTRIES_PER_BEAM: usize = 128;

/// An exact search of more codes is left to the analytics executor, which uses all cores.
const EXACT_BYTES_MAX: usize = 8 << 20;

/// Returns the number of entries that an approximate search reads, or `None` if the session wants exact results.
pub(in crate::inverted) fn approximate_budget(
    method: Method,
    context: &EvalContext<'_>,
) -> Result<Option<usize>, SqlError> {
    if !context.host.has_setting("cairn.approximate_search", "on") {
        return Ok(None);
    }
    let (name, entries) = if method == Method::Hnsw { ("hnsw.ef_search", 100) } else { ("ivfflat.probes", 1000) };
    let unreadable = || SqlError::internal(format!("could not read parameter \"{name}\""));
    let function =
        by_name("current_setting").iter().find(|function| function.args.len() == 1).ok_or_else(unreadable)?;
    match context.host.call(function, context, &[Datum::text(name)])? {
        Datum::Text(value) => Ok(Some(entries * value.parse::<usize>().map_err(|_| unreadable())?)),
        _ => Err(unreadable()),
    }
}

/// A partition whose entries have not been read.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Partition {
    /// The distance of its centroid, or of a nearer one of its children. In an exact search, the lower bound.
    rank: Rank,
    path: SmallVec<[u8; 16]>,
    /// Whether its children have been queued.
    is_expanded: bool,
}

/// The unread entries with a common prefix.
struct Run {
    resume: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Run {
    fn new(prefix: Vec<u8>) -> Self {
        Self { end: prefix_end(&prefix), resume: prefix }
    }
}

/// The entries that one step has read. They become candidates only when the search reaches the nearest of them, which
/// for most batches never happens.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Batch {
    least: Rank,
    /// The concatenated keys of the entries.
    keys: Vec<u8>,
    /// The rank of each entry, and the end of its key.
    entries: Vec<(Rank, usize)>,
}

impl Batch {
    fn key(&self, at: usize) -> &[u8] {
        &self.keys[at.checked_sub(1).map_or(0, |before| self.entries[before].1)..self.entries[at].1]
    }

    /// Appends a step's entries, and returns whether the cursor has ended. After an error, the batch remains valid.
    fn fill(&mut self, cursor: &mut TxnCursor<'_>, query: Option<&Query>, bytes: &mut usize) -> Result<bool, Stop> {
        while self.entries.len() < STEP_ENTRIES {
            let Some(entry) = cursor.next()? else { return Ok(true) };
            let rank = match (entry.key, query) {
                ([CODED, ..], Some(query)) => float_ordinal(query.distance_bound(Code::parse(entry.value)?)),
                ([NULL, ..], _) => NULL_RANK,
                _ => 0,
            };
            if self.entries.is_empty() {
                self.entries.reserve(STEP_ENTRIES / 2);
                self.keys.reserve(STEP_ENTRIES / 2 * entry.key.len());
            }
            self.keys.extend_from_slice(entry.key);
            self.entries.push((rank, self.keys.len()));
            self.least = self.least.min(rank);
            *bytes += entry.key.len() + entry.value.len();
        }
        Ok(false)
    }

    fn unpack(&self, candidates: &mut Queue) -> Result<(), SqlError> {
        for (at, (rank, _)) in self.entries.iter().enumerate() {
            let key = match self.key(at) {
                [CODED, depth, rest @ ..] => rest.get(usize::from(*depth)..).ok_or_else(damaged)?,
                [UNCODED | NULL, key @ ..] => key,
                _ => return Err(damaged()),
            };
            candidates.push(Reverse((*rank, RowKey::from_slice(key))));
        }
        Ok(())
    }
}

pub(in crate::inverted) struct VectorSearch {
    tree: VectorTree,
    /// The code of the operand, if it has one.
    query: Option<Query>,
    /// The runs to read, the next one last. The first is that of NULL, which follows all partitions.
    runs: Vec<Run>,
    /// The partitions of the current depth that remain to be expanded, and the children of the others.
    beam: Vec<Partition>,
    children: Vec<Partition>,
    partitions: BinaryHeap<Reverse<Partition>>,
    batches: BinaryHeap<Reverse<Batch>>,
    /// The memory of all batches so far.
    batch_bytes: usize,
    /// The number of entries to read at least, if the search is approximate.
    budget: Option<usize>,
    wanted_rows: usize,
    read_entries: usize,
    read_bytes: usize,
}

impl VectorSearch {
    pub(in crate::inverted) fn new(space: SpaceId, metric: Metric, operand: &Datum, budget: Option<usize>) -> Self {
        let query = Query::new(operand, metric);
        let budget = budget.filter(|_| query.is_some());
        let kinds = [NULL, UNCODED].into_iter().chain(budget.is_none().then_some(CODED));
        Self {
            tree: VectorTree { space, metric },
            query,
            runs: kinds.map(|kind| Run::new(vec![kind])).collect(),
            beam: budget.map(|_| Partition::default()).into_iter().collect(),
            children: Vec::new(),
            partitions: BinaryHeap::new(),
            batches: BinaryHeap::new(),
            batch_bytes: 0,
            budget,
            wanted_rows: 0,
            read_entries: 0,
            read_bytes: 0,
        }
    }

    /// Makes an exact search follow the tree instead of reading all codes. The transaction must have no writes, because
    /// its own entries can be below a split that its snapshot does not include.
    pub(in crate::inverted) fn prune(&mut self) {
        if self.query.is_some() && self.tree.metric != Metric::NegativeInnerProduct {
            self.runs.pop();
            self.partitions.push(Reverse(Partition::default()));
        }
    }

    fn entries_wanted(&self) -> usize {
        self.budget.unwrap_or(0).max(self.wanted_rows.saturating_mul(ENTRIES_PER_ROW))
    }

    fn children_of(&self, exec: &ExecContext<'_>, parent: &Partition) -> Result<Vec<Partition>, Stop> {
        let (Some(query), false) = (&self.query, parent.is_expanded) else { return Ok(Vec::new()) };
        let mut stored = Vec::new();
        // The transaction's own entries can be below a split that its snapshot does not include.
        let reading = if self.budget.is_some() && exec.txn.has_writes() { Reading::Locked } else { Reading::Snapshot };
        if !self.tree.get(exec.shard, exec.txn, reading, &centroids_key(&parent.path), &mut stored)? {
            return Ok(Vec::new());
        }
        let centroids = centroids(&stored)?;
        let (distances, least): (Vec<f64>, Rank) = match (self.budget, self.tree.metric) {
            (None, _) => (query.partition_bounds(&centroids), parent.rank),
            (_, Metric::NegativeInnerProduct) => (centroids.iter().map(|own| -query.product(*own)).collect(), 0),
            _ => (centroids.iter().map(|own| query.squared_distance(*own)).collect(), 0),
        };
        let child = |(distance, at): (f64, u8)| Partition {
            rank: float_ordinal(distance).max(least),
            path: parent.path.iter().copied().chain([at]).collect(),
            is_expanded: false,
        };
        Ok(distances.into_iter().zip(0..=u8::MAX).map(child).collect())
    }

    /// Expands one partition of the beam. After the last one, the nearest children form the beam.
    fn descend(&mut self, exec: &ExecContext<'_>) -> Result<(), Stop> {
        let Some(parent) = self.beam.last() else { return Ok(()) };
        let children = self.children_of(exec, parent)?;
        let rank = children.iter().map(|child| child.rank).fold(parent.rank, Rank::min);
        self.partitions.extend(self.beam.pop().map(|own| Reverse(Partition { rank, is_expanded: true, ..own })));
        self.children.extend(children);
        if self.beam.is_empty() {
            let width = self.entries_wanted().div_ceil(ENTRIES_PER_BEAM);
            self.beam = std::mem::take(&mut self.children);
            if width < self.beam.len() {
                self.beam.select_nth_unstable(width);
                self.partitions.extend(self.beam.drain(width..).map(Reverse));
            }
        }
        Ok(())
    }

    /// Queues the entries and the children of the nearest partition.
    fn open_partition(&mut self, exec: &ExecContext<'_>) -> Result<(), Stop> {
        let Some(Reverse(nearest)) = self.partitions.peek() else { return Ok(()) };
        let children = self.children_of(exec, nearest)?;
        self.runs.push(Run::new(entry_key(&nearest.path, &[])));
        self.partitions.pop();
        self.partitions.extend(children.into_iter().map(Reverse));
        Ok(())
    }

    /// Reads entries of the last run, and returns whether it has ended.
    fn read_run(&mut self, exec: &ExecContext<'_>) -> Result<bool, Stop> {
        let Some(Run { resume, end }) = self.runs.last_mut() else { return Ok(true) };
        let mut cursor =
            exec.shard.scan(exec.txn, self.tree.space, key_range(resume, end.as_deref()), Direction::Forward)?;
        let mut batch = Batch { least: NULL_RANK, keys: Vec::new(), entries: Vec::new() };
        let has_ended = batch.fill(&mut cursor, self.query.as_ref(), &mut self.read_bytes);
        drop(cursor);
        if let Some(last) = batch.entries.len().checked_sub(1) {
            *resume = [batch.key(last), &[0]].concat();
            self.read_entries += if resume[0] == CODED { batch.entries.len() } else { 0 };
            self.batch_bytes += batch.keys.capacity() + batch.entries.capacity() * size_of::<(Rank, usize)>();
            self.batches.push(Reverse(batch));
        }
        has_ended
    }

    /// Returns the bound of the entries that are not in a batch yet.
    fn unread_bound(&self) -> Option<Rank> {
        if !self.beam.is_empty() || self.runs.len() > 1 {
            Some(0)
        } else if self.partitions.is_empty() {
            self.runs.first().map(|_| NULL_RANK)
        } else if self.budget.is_none() {
            self.partitions.peek().map(|Reverse(nearest)| nearest.rank)
        } else {
            Some(if self.read_entries < self.entries_wanted() { 0 } else { float_ordinal(f64::MAX) })
        }
    }
}

impl Frontier for VectorSearch {
    fn bound(&self) -> Option<Rank> {
        self.batches.peek().map(|Reverse(batch)| batch.least).into_iter().chain(self.unread_bound()).min()
    }

    fn bytes(&self) -> usize {
        self.batch_bytes
    }

    fn expand(&mut self, exec: &ExecContext<'_>, candidates: &mut Queue) -> Result<(), Stop> {
        if self.batches.peek().map(|Reverse(batch)| batch.least) == self.bound()
            && let Some(Reverse(batch)) = self.batches.pop()
        {
            return Ok(batch.unpack(candidates)?);
        }
        if self.budget.is_none() && self.read_bytes > EXACT_BYTES_MAX && exec.limits.parts_escalate {
            return Err(Stop::Slow);
        }
        if !self.beam.is_empty() {
            return self.descend(exec);
        }
        if self.runs.len() == 1 {
            self.open_partition(exec)?;
        }
        if self.read_run(exec)? {
            self.runs.pop();
        }
        Ok(())
    }

    fn widen(&mut self, rows: usize) {
        self.wanted_rows = self.wanted_rows.saturating_add(rows);
    }
}
