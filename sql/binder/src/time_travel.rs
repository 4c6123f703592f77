//! Time travel: the bound forms of `AS OF SYSTEM TIME` and `BEFORE`.
//!
//! A SELECT with such a clause is a *past query*. It is bound against the catalog of its time, runs in a transaction of
//! its own, and the rest of the statement reads its stored rows. Until those rows exist, the statement binds to
//! [`TimeTravel::Statement`], which has the right parameters and columns but which no executor can run.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_parser::ParsedStatement;
use cairn_sql_parser::files::FileRelation;
use cairn_sql_types::{Datum, SqlError};

use crate::Bound;
use crate::tree::Expr;

/// A point in the past.
#[derive(Clone, Debug)]
pub enum PointInTime {
    /// AS OF SYSTEM TIME, with a `timestamptz`, an `interval` or a `text` that contains either.
    SystemTime(Expr),
    /// BEFORE, with a `bigint`.
    Before(Expr),
}

/// A statement that uses history.
#[derive(Clone, Debug)]
pub enum TimeTravel {
    /// A statement with past queries, which must be bound again to run.
    Statement(ParsedStatement),
    /// BEGIN AS OF SYSTEM TIME, BEGIN BEFORE
    Begin {
        /// The time that the transaction reads.
        time: PointInTime,
        /// Whether it was spelled START TRANSACTION.
        start: bool,
    },
}

/// The binder's access to the past. `clause` identifies a past query by its offset in the statement.
pub trait History {
    /// Returns the catalog against which a past query is bound.
    fn catalog(&self, clause: u32, time: &PointInTime) -> Result<Arc<Catalog>, SqlError>;

    /// Receives a bound past query, without parameter types. Returns its rows if it has already run.
    fn rows(&self, clause: u32, query: Bound) -> Option<Vec<Vec<Datum>>>;

    /// Returns the result of a past query that has run, if it is too large for [`Self::rows`].
    #[doc(hidden)]
    fn large_result(&self, _clause: u32) -> Option<Arc<dyn FileRelation>> {
        None
    }
}
