//! Buffers that are reused across statements.

use cairn_sql_types::Datum;

use crate::plan::TABLES_MAX;
use crate::write::Turns;

/// Reusable buffers for keys and rows. Keep one per core or session and lend it to every statement.
#[derive(Debug, Default)]
pub struct Scratch {
    pub(crate) steps: [StepBuffers; TABLES_MAX],
    pub(crate) write: WriteBuffers,
    /// The progress of a suspended write.
    pub(crate) turns: Option<Box<Turns>>,
}

/// The buffers for one table of a query.
#[derive(Debug, Default)]
pub(crate) struct StepBuffers {
    pub(crate) key: Vec<u8>,
    pub(crate) row: Vec<u8>,
    pub(crate) values: Vec<Datum>,
}

/// Buffers for writing one row.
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
}

impl Scratch {
    /// Returns whether a suspended write has saved progress from which it can resume.
    pub fn can_resume(&self) -> bool {
        self.turns.is_some()
    }

    /// Discards the progress of a suspended write. Call this before a new statement, and when a write cannot resume.
    pub fn discard_progress(&mut self) {
        self.turns = None;
    }

    /// The capacity to which a larger buffer shrinks after a statement.
    const KEEP_BYTES: usize = 64 << 10;

    /// Clears the buffers and releases excess capacity.
    pub(crate) fn reset(&mut self) {
        for StepBuffers { key, row, values } in &mut self.steps {
            values.clear();
            [key, row].into_iter().for_each(reset);
        }
        let WriteBuffers { key, old, new, entry, new_entry, found, values, changes } = &mut self.write;
        [key, old, new, entry, new_entry, found].into_iter().for_each(reset);
        values.clear();
        changes.clear();
    }
}

fn reset(buffer: &mut Vec<u8>) {
    buffer.clear();
    buffer.shrink_to(Scratch::KEEP_BYTES);
}
