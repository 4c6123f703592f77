//! Long values on demand. A scan leaves them out, and an operator fetches one when it has failed to read it. A row that
//! a filter, a join or a limit discards before that therefore costs no fetch.

use cairn_sql_eval::Code;
use cairn_sql_types::SqlError;
use cairn_txn::{Direction, KeyRange, ReadTask};

use super::Context;
use super::register::RegisterId;
use crate::api::Stop;
use crate::long_values::{Wanted, columns_read, may_lack_value};

/// The fetched bytes that count as one unit of work, and the units of the lookup itself.
const BYTES_PER_UNIT: usize = 512;
const FETCH_UNITS: u64 = 4;

/// The most bytes of values that one cache miss reads ahead, and the ascending misses after which it does so.
const AHEAD_BYTES_MAX: usize = 1 << 20;
const AHEAD_MISSES_MIN: u32 = 3;

/// The latest cache misses on long values, as long as their keys ascend.
#[derive(Default)]
pub(super) struct ValueMisses {
    last_key: Vec<u8>,
    count: u32,
}

impl Context<'_, '_> {
    /// Handles the error of an expression by fetching the long values that it reads. Returns the error if none was
    /// lacking. Otherwise the caller evaluates the expression again.
    #[cold]
    #[inline(never)]
    pub(super) fn fetch_operands(&mut self, code: &Code, error: SqlError) -> Result<(), Stop> {
        let mut has_fetched = false;
        if may_lack_value(&error) {
            for (register, column) in columns_read(code) {
                has_fetched |= self.fetch_values(register, &|own| own == column)?;
            }
        }
        if has_fetched { Ok(()) } else { Err(error.into()) }
    }

    /// Attaches the wanted long values to the row of a register. Returns whether any was lacking.
    #[inline(never)]
    pub(super) fn fetch_values(&mut self, register: RegisterId, wanted: Wanted<'_>) -> Result<bool, Stop> {
        match self.state.registers[register].fetch_values((self.exec.shard, self.exec.txn), wanted) {
            Ok(0) => Ok(false),
            Ok(bytes) => {
                self.work.spend(FETCH_UNITS + (bytes / BYTES_PER_UNIT) as u64);
                Ok(true)
            }
            // A lock has advanced the snapshot past a change of a row that was read before, and is not needed yet.
            Err(Stop::Error(error))
                if may_lack_value(&error) && self.exec.txn.snapshot() != self.state.first_snapshot =>
            {
                self.exec.txn.mark_stale();
                Err(Stop::Restart)
            }
            Err(Stop::Fetch(task)) => Err(Stop::Fetch(Box::new(self.read_ahead(register, *task)))),
            Err(stop) => Err(stop),
        }
    }

    /// Extends the fetch of a value to those of the following rows, if the statement seems to read in key order.
    #[cold]
    fn read_ahead(&mut self, register: RegisterId, task: ReadTask) -> ReadTask {
        let Some((key, tail)) = self.state.registers[register].tail() else { return task };
        let misses = self.state.value_misses.get_or_insert_default();
        misses.count = if key < misses.last_key.as_slice() { 0 } else { misses.count + 1 };
        key.clone_into(&mut misses.last_key);
        let longest = tail.references().map(|own| own.length).max().unwrap_or(0);
        let rows_max = (AHEAD_BYTES_MAX / longest.max(1)).min(1 << misses.count.min(10));
        if misses.count < AHEAD_MISSES_MIN || rows_max < 2 {
            return task;
        }
        let ahead = self.exec.shard.prefetch(self.exec.txn, task.space(), KeyRange::from(key), Direction::Forward);
        task.with_others(Vec::from_iter(ahead.ok().flatten().map(|ahead| ahead.with_rows_max(rows_max))))
    }
}
