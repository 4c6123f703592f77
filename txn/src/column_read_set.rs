//! Column read sets, which avoid conflicts on columns that a transaction did not read.
//!
//! A transaction that reads a row's tax rate does not depend on a balance that others update in the same row. If the
//! row has changed by the time of the commit, validation passes the old and the new row to the read's
//! [`ColumnReadSet`]. If the columns that were read are equal, there is no conflict.

use std::fmt;

/// The columns that a read uses from the rows of one space.
pub trait ColumnReadSet: fmt::Debug + Send + Sync {
    /// Returns whether both rows are equal in those columns. `false` is always safe. `true` guarantees that the reader
    /// would have behaved the same with either row.
    fn same(&self, then: &[u8], now: &[u8]) -> bool;
}
