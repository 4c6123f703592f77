//! Buffers that are reused across statements.

use std::rc::{Rc, Weak};
use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::cumulative::CoreStatistics;
use cairn_sql_types::Datum;
use cairn_txn::ReadView;

use crate::cursor::{KeyWatches, ReturnedRows};
use crate::exec::Execution;

/// The state that a session lends to every statement: reusable buffers, and the suspended statement.
#[derive(Debug, Default)]
pub struct Scratch {
    pub(crate) write: WriteBuffers,
    /// The suspended statement. The session takes it out while nested statements run.
    pub execution: Option<Box<Execution>>,
    /// The view through which the next statement reads, if it must not see all of the transaction's writes.
    pub view: Option<ReadView>,
    /// On a participant: the foreign keys that the statement leaves to its coordinator.
    #[doc(hidden)]
    pub delegated_keys: Option<Arc<str>>,
    /// Whether statements lock the local partitions and referenced tables that they reach.
    #[doc(hidden)]
    pub locks_on_access: bool,
    /// The partitions that a read without table locks has reached. It needs their locks if it takes the others.
    #[doc(hidden)]
    pub unlocked_partitions: std::collections::BTreeSet<Oid>,
    /// The positions of the locks that the statement has added for referencing tables.
    #[doc(hidden)]
    pub referencing_locks: std::ops::Range<usize>,
    /// Present while a cursor's query runs.
    pub(crate) cursor: Option<ReturnedRows>,
    /// Receives the counts of scans and written rows.
    pub(crate) statistics: Arc<CoreStatistics>,
}

/// Buffers for reading or writing one row.
#[derive(Debug, Default)]
pub(crate) struct WriteBuffers {
    /// The row's key.
    pub(crate) key: Vec<u8>,
    /// The old row.
    pub(crate) old: Vec<u8>,
    /// The new row.
    pub(crate) new: Vec<u8>,
    /// An index entry before and after the change.
    pub(crate) entry: Vec<u8>,
    pub(crate) new_entry: Vec<u8>,
    /// The value that a constraint check reads.
    pub(crate) found: Vec<u8>,
    pub(crate) values: Vec<Datum>,
    pub(crate) changes: Vec<(usize, Datum)>,
    /// See [`Scratch::begin_batches`].
    pub(crate) batched_table: Weak<Oid>,
    pub(crate) key_watches: KeyWatches,
    pub(crate) capture: crate::capture::CaptureCache,
}

impl Scratch {
    /// Creates the state of a session on the core that writes `statistics`.
    pub fn new(statistics: Arc<CoreStatistics>) -> Self {
        Self {
            write: WriteBuffers::default(),
            execution: None,
            view: None,
            delegated_keys: None,
            locks_on_access: false,
            unlocked_partitions: Default::default(),
            referencing_locks: 0..0,
            cursor: None,
            statistics,
        }
    }

    /// Returns whether a statement is suspended, so that executing its plan resumes it.
    pub fn can_resume(&self) -> bool {
        self.execution.is_some()
    }

    /// Declares that one statement inserts into a table in batches, for as long as the result exists. A row may
    /// reference one of a later batch, so the caller must run the pending constraint checks after the last.
    #[doc(hidden)]
    pub fn begin_batches(&mut self, table: Oid) -> Rc<Oid> {
        let table = Rc::new(table);
        self.write.batched_table = Rc::downgrade(&table);
        table
    }

    /// Discards the suspended statement. Call this before a new statement and before a restart.
    #[inline]
    pub fn discard_progress(&mut self) {
        self.execution = None;
    }

    /// The capacity to which a larger buffer shrinks after a statement.
    const KEEP_BYTES: usize = 64 << 10;

    /// Clears the buffers and releases excess capacity.
    pub(crate) fn reset(&mut self) {
        let WriteBuffers { key, old, new, entry, new_entry, found, values, changes, .. } = &mut self.write;
        for buffer in [key, old, new, entry, new_entry, found] {
            reset(buffer);
        }
        values.clear();
        changes.clear();
    }
}

#[inline]
fn reset(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.shrink_to(Scratch::KEEP_BYTES);
}
