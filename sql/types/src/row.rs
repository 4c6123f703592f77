//! The row format: the stored bytes of one table row.
//!
//! ```text
//!  0       2            2 + b               2 + b + f           ... + v * w
//! +-------+------------+-------------------+-------------------+------------------------+
//! | head  | null bits  | fixed columns     | ends of variable  | variable columns' bytes|
//! +-------+------------+-------------------+-------------------+------------------------+
//! ```
//! Each fixed-width column has an offset that is computed once per table, and a NULL leaves its slot zeroed.
//! Variable-width columns are located through an array of end offsets. Any single column can therefore be read without
//! decoding the others, and an UPDATE copies unchanged columns as bytes. `docs/formats/row.md` specifies the format.
//!
//! The header records how many columns the row was written with. ADD COLUMN does not rewrite rows: a column that a row
//! lacks reads as the layout's *missing value*. Dropped columns keep their slots and are written as NULL.
//!
//! A table's row can end in a [tail](tail), which has references to [long values](long) and counts the row's updates.
//!
//! Decoding does not trust its input. Invalid bytes produce a [`RowError`], never a panic.

mod field;
mod layout;
#[doc(hidden)]
pub mod long;
mod patch;
mod tail;

#[cfg(test)]
mod tests;

pub(crate) use field::record_bytes;
pub use field::{get_numeric, put_numeric};
pub use layout::{Parts, RowLayout, Stored};
#[doc(hidden)]
pub use tail::UPDATES_COLUMN;

use crate::error::{SqlError, SqlState};

/// An error in encoding or decoding a row.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RowError {
    /// The bytes end before the column.
    #[error("row is truncated: column {column} extends past its {length} bytes")]
    Truncated {
        /// Column number from 0.
        column: usize,
        /// Bytes in the row.
        length: usize,
    },
    /// The row claims more columns than its table has.
    #[error("row has {found} columns, but its table has {known}")]
    ColumnCount {
        /// Columns that the row claims.
        found: usize,
        /// Columns in the table's layout.
        known: usize,
    },
    /// The column's bytes are not a valid value of its type.
    #[error("column {column} contains malformed data")]
    Malformed {
        /// Column number from 0.
        column: usize,
    },
    /// A value has the wrong type, or the number of values differs from the number of columns.
    #[error("value for column {column} has the wrong type")]
    WrongType {
        /// Column number from 0.
        column: usize,
    },
    /// The row would exceed 4 GiB.
    #[error("row is larger than 4 GiB")]
    TooLarge,
    /// The column's type cannot be stored in a table (record, pseudo-types).
    #[error("column {column} has a type that cannot be stored")]
    NotStorable {
        /// Column number from 0.
        column: usize,
    },
}

impl From<RowError> for SqlError {
    fn from(error: RowError) -> Self {
        let state = match error {
            RowError::Truncated { .. } | RowError::ColumnCount { .. } | RowError::Malformed { .. } => {
                SqlState::DATA_CORRUPTED
            }
            RowError::WrongType { .. } => SqlState::INTERNAL_ERROR,
            RowError::TooLarge => SqlState::PROGRAM_LIMIT_EXCEEDED,
            RowError::NotStorable { .. } => SqlState::FEATURE_NOT_SUPPORTED,
        };
        SqlError::new(state, error.to_string())
    }
}
