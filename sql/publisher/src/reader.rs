//! Reads the change log in commit order and in bounded steps, and assigns positions.
//!
//! ```text
//!   start | gap | BEGIN | entry | entry | ... | gap | COMMIT | end = the next start
//! ```
//! The streams with the same timestamp and the same first entry form one transaction. That can join two transactions of
//! different shards, which no snapshot separates either.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::change_log::Entry;
use cairn_sql_catalog::replication_slot::Point;
use cairn_sql_exec::core::{Core, slots, to_postgres_micros};
use cairn_sql_exec::transaction::timestamps;
use cairn_sql_types::{SqlError, guard};
use cairn_txn::change_log::CHANGE_LOG;
use cairn_txn::{Engine, Parts, Timestamp};

use crate::stream::{Entries, STEP_BYTES, Stream};

/// The interval at which waits without an event test their condition.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The time after which a prepared part counts as in doubt.
const DECISION_TIME: Duration = Duration::from_millis(500);

/// The distance of BEGIN and COMMIT from the ends of a transaction.
const GAP: u64 = 8;

/// A transaction's place in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transaction {
    pub(crate) start: u64,
    pub(crate) end: Point,
}

impl Transaction {
    pub(crate) fn begin_lsn(&self) -> u64 {
        self.start + GAP
    }

    pub(crate) fn commit_lsn(&self) -> u64 {
        self.end.lsn - GAP
    }

    /// Returns an id that differs from those of nearby transactions. PostgreSQL reserves the ids below 3.
    pub(crate) fn xid(&self) -> u32 {
        (self.start / cairn_txn::change_log::FRAME_BYTES % u64::from(u32::MAX - 3)) as u32 + 3
    }

    /// Returns the commit time as a `timestamptz`.
    pub(crate) fn time(&self) -> i64 {
        to_postgres_micros(Timestamp(self.end.at).micros())
    }
}

/// What to do with the next transaction.
pub(crate) enum Choice {
    Read,
    Skip,
    Stop,
}

/// Receives what a [`Reader`] reads.
pub(crate) trait Visitor {
    fn choose(&mut self, txn: &Transaction) -> Choice;

    fn entry(&mut self, _txn: &Transaction, _lsn: u64, _entry: Entry<'_>) -> Result<(), SqlError> {
        Ok(())
    }

    fn commit(&mut self, _txn: &Transaction) -> Result<(), SqlError> {
        Ok(())
    }
}

/// A cursor over the change log. Its steps block.
pub(crate) struct Reader {
    engine: Arc<dyn Engine>,
    /// The point after the last timestamp whose transactions are all complete.
    pub(crate) point: Point,
    /// The position after the last complete transaction.
    pub(crate) position: u64,
    queue: VecDeque<OpenTransaction>,
}

/// A transaction that has not been read completely.
struct OpenTransaction {
    txn: Transaction,
    streams: Vec<Entries>,
    /// The bytes of the entries that have been read.
    offset: u64,
}

impl OpenTransaction {
    /// Merges the streams until the budget is spent. Returns whether they have ended.
    fn read(&mut self, engine: &dyn Engine, budget: &mut usize, visitor: &mut dyn Visitor) -> Result<bool, SqlError> {
        while let Some(next) = (0..self.streams.len()).min_by_key(|at| self.streams[*at].order) {
            let entries = &mut self.streams[next];
            let Some(bytes) = entries.peek(engine)? else {
                self.streams.remove(next);
                continue;
            };
            let length = bytes.len();
            let order = match Entry::decode(bytes)? {
                _ if *budget == 0 => return Ok(false),
                Entry::Order(order) => order,
                entry => visitor.entry(&self.txn, self.txn.begin_lsn() + self.offset, entry).map(|()| 0)?,
            };
            entries.order = entries.order.max(order);
            entries.consume(length);
            (self.offset, *budget) = (self.offset + length as u64, budget.saturating_sub(length));
        }
        visitor.commit(&self.txn).map(|()| true)
    }
}

impl Reader {
    pub(crate) fn new(core: &Core, point: Point) -> Result<Self, SqlError> {
        Ok(Self { engine: log_engine(core)?, point, position: point.lsn, queue: VecDeque::new() })
    }

    /// Reads some of the commits up to `upto`. Returns `true` if none remain or the visitor has stopped.
    pub(crate) fn step(&mut self, upto: Timestamp, visitor: &mut dyn Visitor) -> Result<bool, SqlError> {
        let mut budget = STEP_BYTES;
        self.fill_queue(upto)?;
        while let Some(open) = self.queue.front_mut() {
            let choice = if open.offset == 0 { visitor.choose(&open.txn) } else { Choice::Read };
            match choice {
                Choice::Stop => return Ok(true),
                Choice::Read if !open.read(&*self.engine, &mut budget, visitor)? => return Ok(false),
                Choice::Read | Choice::Skip => {}
            }
            let end = open.txn.end;
            self.queue.pop_front();
            self.position = end.lsn;
            if self.queue.front().is_none_or(|next| next.txn.end.at > end.at) {
                self.point = end;
            }
        }
        self.fill_queue(upto)?;
        Ok(self.queue.is_empty())
    }

    fn fill_queue(&mut self, upto: Timestamp) -> Result<(), SqlError> {
        if !self.queue.is_empty() {
            return Ok(());
        }
        let mut transactions: BTreeMap<(Timestamp, Vec<u8>), Vec<Entries>> = BTreeMap::new();
        let mut streams = Stream::open_after(&*self.engine, self.point, upto)?.into_iter().peekable();
        let (mut previous, mut start) = (None, self.point.lsn);
        while let Some(stream) = streams.next() {
            let (at, mut entries) = (stream.key.at, Entries::new(stream));
            let is_shared = previous.replace(at) == Some(at) || streams.peek().is_some_and(|next| next.key.at == at);
            let begin = if is_shared { entries.peek(&*self.engine)?.unwrap_or_default().to_vec() } else { Vec::new() };
            transactions.entry((at, begin)).or_default().push(entries);
        }
        for ((at, _), streams) in transactions {
            let end = Point::after(at, start + streams.iter().map(|own| own.stream.summary.span()).sum::<u64>());
            self.queue.push_back(OpenTransaction { txn: Transaction { start, end }, streams, offset: 0 });
            start = end.lsn;
        }
        Ok(())
    }
}

pub(crate) fn log_engine(core: &Core) -> Result<Arc<dyn Engine>, SqlError> {
    core.engines
        .get(CHANGE_LOG.engine())
        .cloned()
        .ok_or_else(|| SqlError::unsupported("logical replication without vinyl"))
}

/// Runs blocking work on another thread, which long queries cannot occupy.
pub(crate) async fn off_core<T: Send + 'static>(
    core: &Core,
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, SqlError> {
    if !core.analytics.has_threads() {
        return work();
    }
    let done = tokio::task::spawn_blocking(|| guard::catch(work)).await;
    done.map_err(|error| SqlError::internal(format!("reading the change log failed: {error}")))?
}

/// Waits until this shard's own commits are complete up to `at`. A prepared part may still commit below its newest.
pub(crate) async fn wait_until_complete(core: &Core, at: Timestamp) -> Result<(), SqlError> {
    while !is_complete_soon(core, at).await? {}
    Ok(())
}

/// Like [`wait_until_complete`], but returns `false` if a part stays in doubt. The other commits are then applied.
pub(crate) async fn is_complete_soon(core: &Core, at: Timestamp) -> Result<bool, SqlError> {
    if at > core.with_shard(|shard| shard.newest()) {
        core.shared_clock().observe(at);
        timestamps::raise_ceiling(core, at).await?;
    }
    let (deadline, is_decided) =
        (core.instant() + DECISION_TIME, || !core.with_shard(|shard| Parts::has_undecided(shard, at)));
    while !is_decided() && !core.has_failed() && core.instant() < deadline {
        core.sleep(POLL_INTERVAL).await;
    }
    let is_complete = is_decided();
    slots::wait_until_applied(core).await.map(|()| is_complete)
}

/// Returns a timestamp up to which the log is complete. It includes all earlier commits that have been collected.
pub(crate) async fn complete_end(core: &Core) -> Result<Timestamp, SqlError> {
    let at = match core.slots().sources.exist() {
        true => Timestamp(core.slots().log.get().anchor.at),
        false => core.with_shard(|shard| shard.newest()),
    };
    wait_until_complete(core, at).await.map(|()| at)
}

/// Returns the point after the transactions that commit up to `upto` and below the position `below`.
pub(crate) async fn skip(core: &Core, from: Point, upto: Timestamp, below: u64) -> Result<Point, SqlError> {
    struct SkipBelow(u64);

    impl Visitor for SkipBelow {
        fn choose(&mut self, txn: &Transaction) -> Choice {
            if txn.commit_lsn() < self.0 { Choice::Skip } else { Choice::Stop }
        }
    }

    let (mut is_done, mut reader) = (false, Reader::new(core, from)?);
    while !is_done {
        (is_done, reader) = off_core(core, move || Ok((reader.step(upto, &mut SkipBelow(below))?, reader))).await?;
    }
    Ok(reader.point)
}
