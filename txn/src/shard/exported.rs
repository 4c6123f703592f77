//! Exported snapshots: `pg_export_snapshot()` and `SET TRANSACTION SNAPSHOT`, which let a parallel dump read the same
//! data on all its connections.
//!
//! The name encodes the whole snapshot, so exporting stores nothing. A snapshot can be imported while any transaction
//! has it open.

use std::fmt;
use std::str::FromStr;

use cairn_base::{LogIndex, Timestamp};
use cairn_engine_api::Persisted;

use super::Shard;
use crate::error::TxnError;
use crate::mode::Access;
use crate::snapshots::Snapshot;
use crate::txn::{Registered, Txn};

/// The identifier of an exported snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ExportedSnapshot {
    snapshot: Snapshot,
    /// Whether it belongs to a transaction that may write.
    tracked: bool,
}

impl fmt::Display for ExportedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Snapshot { at, index } = self.snapshot;
        write!(f, "{:016X}-{:016X}-{}", at.0, index.0, u8::from(self.tracked))
    }
}

impl FromStr for ExportedSnapshot {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let parts: Vec<&str> = name.split('-').collect();
        let [at, index, tracked @ ("0" | "1")] = parts.as_slice() else { return Err(()) };
        let number = |digits: &str| match digits.len() {
            16 => u64::from_str_radix(digits, 16).map_err(|_| ()),
            _ => Err(()),
        };
        let snapshot = Snapshot { at: Timestamp(number(at)?), index: LogIndex(number(index)?) };
        Ok(Self { snapshot, tracked: *tracked == "1" })
    }
}

impl ExportedSnapshot {
    /// Returns the newest commit in the snapshot, which may not be durable yet.
    pub fn newest(&self) -> Persisted {
        Persisted { at: self.snapshot.at, index: self.snapshot.index }
    }
}

impl Txn {
    /// Exports this transaction's snapshot. Returns `None` before its first statement.
    #[inline]
    pub fn exported(&self) -> Option<ExportedSnapshot> {
        let state = self.state();
        let tracked = match state.registered {
            Registered::No | Registered::Past => return None,
            Registered::Tracked => true,
            Registered::Plain => false,
        };
        Some(ExportedSnapshot { snapshot: state.snapshot, tracked })
    }
}

impl Shard {
    /// Imports a snapshot into a transaction that has not run a statement yet. Returns `false` if no transaction has
    /// the snapshot open any more, or if the importer may write and the exporter may not.
    pub fn import_snapshot(&mut self, txn: &mut Txn, name: ExportedSnapshot) -> Result<bool, TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        if state.statements > 0 {
            return Err(TxnError::ModeTooLate);
        }
        if state.access == Access::ReadWrite && !name.tracked {
            return Ok(false);
        }
        let open = if name.tracked { &mut self.tracked } else { &mut self.plain };
        if !open.add_again(name.snapshot.at) {
            return Ok(false);
        }
        self.close_snapshot(state);
        state.snapshot = name.snapshot;
        state.registered = if name.tracked { Registered::Tracked } else { Registered::Plain };
        state.imported = true;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written() {
        let snapshot = Snapshot { at: Timestamp(0x1234_5678_9abc), index: LogIndex(42) };
        let exported = ExportedSnapshot { snapshot, tracked: true };
        assert_eq!(exported.to_string().parse(), Ok(exported));
        for wrong in ["", "1-2-0", "00000003-0000001B-1", "0000123456789ABC-000000000000002A-2"] {
            assert_eq!(wrong.parse::<ExportedSnapshot>(), Err(()), "{wrong}");
        }
    }
}
