//! Loading rows into an engine's cache on a reader pool.

mod misses;
mod rows;
mod stalled;

use std::fmt;
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Direction, Engine, EngineError, KeyRange};

pub(crate) use self::misses::Misses;
use self::rows::FetchedRanges;
pub(crate) use self::rows::FetchedRows;
use self::stalled::{CommittedScan, StalledRows};
use crate::bounds::OwnedRange;
use crate::locks::TxnId;
use crate::run::Run;
use crate::run::deleted_prefix::ScanRequest;

/// A read that missed the cache on a core. [`ReadTask::run`] repeats it on any thread with the engine's blocking
/// methods, which leaves the blocks in the engine's cache.
pub struct ReadTask {
    engine: Arc<dyn Engine>,
    space: SpaceId,
    at: Timestamp,
    what: What,
}

enum What {
    /// The rows are missing because this part of a distributed transaction is undecided.
    Decision(TxnId),
    Key(Vec<u8>),
    /// A key whose row the transaction keeps, under this hash of the read.
    StalledKey(Vec<u8>, u64, Arc<StalledRows>),
    StalledRange(Box<StalledRange>),
    Keys(Vec<Vec<u8>>),
    Several(Vec<ReadTask>),
    Range {
        range: OwnedRange,
        direction: Direction,
        rows_max: usize,
        /// Receives the rows. Without it, they are discarded.
        output: Option<Arc<FetchedRanges>>,
    },
}

/// A scan whose first rows the transaction keeps.
struct StalledRange {
    range: OwnedRange,
    direction: Direction,
    /// The rows that the scan has passed before its miss.
    passed: usize,
    /// The records in the snapshot that write to the range, and that the engine has not applied.
    unapplied: Vec<Arc<Run>>,
    /// The hash of the read.
    read: u64,
    output: Arc<StalledRows>,
    /// Receives the rows too, for the scan's next batches.
    recent: Arc<FetchedRanges>,
}

impl ReadTask {
    /// The default number of rows that one task prefetches from a range.
    pub const ROWS_AHEAD: usize = 1_000;

    /// Creates a task that reads one key.
    pub(crate) fn key(engine: Arc<dyn Engine>, space: SpaceId, key: &[u8], at: Timestamp) -> Self {
        Self { engine, space, at, what: What::Key(key.to_vec()) }
    }

    /// Creates a task that reads several keys.
    pub(crate) fn keys(engine: Arc<dyn Engine>, space: SpaceId, keys: Vec<Vec<u8>>, at: Timestamp) -> Self {
        Self { engine, space, at, what: What::Keys(keys) }
    }

    /// Creates a task that reads the first rows of a range.
    pub(crate) fn range(
        engine: Arc<dyn Engine>,
        space: SpaceId,
        range: OwnedRange,
        direction: Direction,
        at: Timestamp,
    ) -> Self {
        Self { engine, space, at, what: What::Range { range, direction, rows_max: Self::ROWS_AHEAD, output: None } }
    }

    /// Creates a task that stands for the decision of a prepared transaction.
    pub(crate) fn decision(engine: Arc<dyn Engine>, space: SpaceId, part: TxnId) -> Self {
        Self { engine, space, at: Timestamp::ZERO, what: What::Decision(part) }
    }

    /// Returns the prepared transaction whose decision the caller must await instead of running the task.
    #[doc(hidden)]
    pub fn awaited_part(&self) -> Option<TxnId> {
        if let What::Decision(part) = self.what { Some(part) } else { None }
    }

    /// Limits a range read to this many rows.
    pub fn with_rows_max(mut self, rows: usize) -> Self {
        if let What::Range { rows_max, .. } = &mut self.what {
            *rows_max = rows;
        }
        self
    }

    /// Makes a cursor's task read this many rows beyond its position, instead of [`Self::ROWS_AHEAD`].
    #[doc(hidden)]
    pub fn with_rows_ahead(mut self, rows: usize) -> Self {
        if let What::Range { rows_max, .. } = &mut self.what {
            *rows_max = rows_max.saturating_sub(Self::ROWS_AHEAD) + rows;
        }
        self
    }

    fn with_output(mut self, ranges: Arc<FetchedRanges>) -> Self {
        if let What::Range { output, .. } = &mut self.what {
            *output = Some(ranges);
        }
        self
    }

    /// Adds reads that will probably miss the cache next. They run first, so that they cannot evict this task's rows.
    #[doc(hidden)]
    pub fn with_others(self, mut others: Vec<Self>) -> Self {
        if others.is_empty() || self.awaited_part().is_some() {
            return self;
        }
        let (engine, space, at) = (self.engine.clone(), self.space, self.at);
        others.push(self);
        Self { engine, space, at, what: What::Several(others) }
    }

    /// Returns a task that reads the same rows as this one and as `wider`, which includes this one's first key.
    #[doc(hidden)]
    pub fn widen_to(self, wider: Self) -> Self {
        if matches!(self.what, What::Key(_)) { wider } else { self.with_others(vec![wider]) }
    }

    /// Returns the space that the task reads.
    pub fn space(&self) -> SpaceId {
        self.space
    }

    /// Performs the blocking read and returns the number of rows found.
    pub fn run(&self) -> Result<usize, EngineError> {
        match &self.what {
            What::Decision(_) => Ok(0),
            What::Several(tasks) => tasks.iter().map(Self::run).sum(),
            What::Key(key) => {
                let mut row = Vec::new();
                Ok(usize::from(self.engine.get(self.space, key, self.at, &mut row)?))
            }
            What::StalledKey(key, read, output) => {
                let fetched = FetchedRows::read_key(&*self.engine, self.space, key, self.at)?;
                let rows = fetched.len();
                output.insert(*read, Arc::new(fetched));
                Ok(rows)
            }
            What::StalledRange(stalled) => self.run_stalled(stalled),
            What::Keys(keys) => {
                let rows = self.engine.load_keys(self.space, keys, self.at)?;
                // In a small cache, the others can evict the first row, which the reader is waiting for.
                if let Some(first) = keys.first() {
                    self.engine.get(self.space, first, self.at, &mut Vec::new())?;
                }
                Ok(rows)
            }
            What::Range { range, direction, rows_max, output } => {
                let needed = rows_max.saturating_sub(Self::ROWS_AHEAD) + 1;
                if let Some(output) = output {
                    let scan =
                        ScanRequest { space: self.space, range: range.as_range(), direction: *direction, at: self.at };
                    let mut cursor = self.engine.scan(self.space, scan.range, self.at, *direction)?;
                    let fetched = FetchedRows::read(&mut *cursor, scan, 0..*rows_max)?;
                    let rows = fetched.count_if_enough(needed);
                    output.insert(Arc::new(fetched));
                    if let Some(rows) = rows {
                        return Ok(rows);
                    }
                }
                let rows = self.run_range(range.as_range(), *direction, *rows_max)?;
                // In a small cache, reading ahead can evict the rows that the cursor needs first. Even a few small
                // rows can, because their old versions share their blocks.
                if rows > 0 {
                    self.run_range(range.as_range(), *direction, needed)?;
                }
                Ok(rows)
            }
        }
    }

    fn run_stalled(&self, stalled: &StalledRange) -> Result<usize, EngineError> {
        let StalledRange { range, direction, passed, unapplied, read, output, recent } = stalled;
        let scan = ScanRequest { space: self.space, range: range.as_range(), direction: *direction, at: self.at };
        let mut cursor = CommittedScan::open(&*self.engine, unapplied, scan)?;
        // A scan that starts again after each miss must still take few fetches.
        let rows_min = passed + passed / 2 + 1;
        let fetched = Arc::new(FetchedRows::read(&mut cursor, scan, rows_min..rows_min + Self::ROWS_AHEAD)?);
        recent.insert(Arc::clone(&fetched));
        output.insert(*read, Arc::clone(&fetched));
        Ok(fetched.len())
    }

    /// Returns the number of rows read.
    fn run_range(&self, range: KeyRange<'_>, direction: Direction, rows_max: usize) -> Result<usize, EngineError> {
        let mut cursor = self.engine.scan(self.space, range, self.at, direction)?;
        let mut rows = 0;
        while rows < rows_max && cursor.next()?.is_some() {
            rows += 1;
        }
        Ok(rows)
    }
}

impl fmt::Debug for ReadTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.what {
            What::Decision(_) => "decision",
            What::Key(_) | What::StalledKey(..) => "key",
            What::Keys(_) => "keys",
            What::Several(_) => "several reads",
            What::Range { .. } | What::StalledRange(_) => "range",
        };
        write!(f, "ReadTask({what} of {:?} at {})", self.space, self.at.0)
    }
}
