//! Column read sets and filters, which avoid conflicts on columns and rows that a transaction did not use.
//!
//! A transaction that reads a row's tax rate does not depend on a balance that others update in the same row. Nor does
//! a scan depend on a row that its filter rejects. If a row has changed by the time of the commit, validation passes the
//! old and the new version to the read's [`ColumnReadSet`]:
//!
//! | Versions that pass the filter | Result |
//! |---|---|
//! | neither | no conflict |
//! | one | conflict |
//! | both | conflict, unless the columns that were read are equal |

use std::fmt;

use cairn_base::SpaceId;

/// The columns that a read uses from the rows of one table.
pub trait ColumnReadSet: fmt::Debug + Send + Sync {
    /// Returns whether both rows are equal in those columns. `false` is always safe. `true` guarantees that the reader
    /// would have behaved the same with either row.
    fn same(&self, then: &[u8], now: &[u8]) -> bool;

    /// Returns whether a row passes the reader's filter, or `None` if that is unknown, which is always safe.
    /// `Some(false)` guarantees that the reader would have behaved the same without the row.
    #[doc(hidden)]
    fn passes(&self, _row: &[u8]) -> Option<bool> {
        Some(true)
    }

    /// Returns the space of the rows, if the set also describes reads of an index. Every other space is that index.
    #[doc(hidden)]
    fn indexed_table(&self) -> Option<SpaceId> {
        None
    }

    /// Returns the key of the row to which an index entry points, or `None` if the entry is malformed.
    #[doc(hidden)]
    fn row_key<'e>(&self, _key: &'e [u8], _value: &'e [u8]) -> Option<&'e [u8]> {
        None
    }

    /// Returns the memory of its filter. Validation takes it as the measure of the filter's cost too.
    #[doc(hidden)]
    fn memory_bytes(&self) -> usize {
        0
    }
}
