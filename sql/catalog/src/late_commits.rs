//! The distributed transactions that were prepared at a snapshot in the past or on a follower. Each belongs to the
//! snapshot if its [decision row](crate::decision_log) has a commit timestamp at or below it.

use std::ops::Bound;

use cairn_txn::{Direction, KeyRange, Parts, Shard, Timestamp, Txn};

use crate::error::CatalogError;
use crate::prepared::{FIRST_PART_NUMBER, PARTS, PreparedTransaction, place};
use crate::{decision_log, stored};

/// The end of the key of a prepared transaction's first row.
const NOTE_SUFFIX: [u8; 4] = [0; 4];

/// A part that a snapshot cannot ignore.
#[derive(Debug)]
pub struct LateCommit {
    /// Whether this replica has its outcome.
    pub is_decided: bool,
    /// Whether it changes the catalog.
    pub has_ddl: bool,
    body: Vec<u8>,
}

impl LateCommit {
    /// Makes the transaction read the part's writes, or fail to read their keys if it is undecided.
    pub fn add_to(&self, txn: &mut Txn) -> Result<(), CatalogError> {
        Parts::add_stored(txn, &self.body, self.is_decided).map_err(|error| CatalogError::Corrupt(error.to_string()))
    }
}

/// Returns the parts that have committed at or below the transaction's snapshot but were logged above it, and those
/// that may still do so.
pub fn find(shard: &Shard, txn: &Txn) -> Result<Vec<LateCommit>, CatalogError> {
    let mut found: Vec<LateCommit> = Vec::new();
    for (first, last) in [(0, FIRST_PART_NUMBER - 1), (FIRST_PART_NUMBER, u32::MAX)] {
        let (start, end, mut is_wanted) = (place(first), place(last), false);
        let range = KeyRange { start: Bound::Included(start.key.as_slice()), end: Bound::Excluded(end.key.as_slice()) };
        let mut cursor = shard.scan(txn, start.space, range, Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            if !entry.key.ends_with(&NOTE_SUFFIX) {
                if let Some(part) = found.last_mut().filter(|_| is_wanted) {
                    part.body.extend_from_slice(entry.value);
                }
                continue;
            }
            let note: PreparedTransaction = stored::from_bytes(entry.value)?;
            let decided = Parts::next_change(shard, txn, start.space, entry.key)?;
            is_wanted = match decided {
                Some(logged) => commit_time(shard, txn, &note.gid, logged)?.is_some_and(|at| at <= txn.snapshot()),
                // A client's own prepared transaction commits in log order.
                None => start.space == PARTS || !note.clusters.is_empty(),
            };
            if is_wanted {
                found.push(LateCommit { is_decided: decided.is_some(), has_ddl: note.reshapes, body: Vec::new() });
            }
        }
    }
    Ok(found)
}

/// Returns the commit timestamp that the decision at `logged` has stored. An abort stores none.
fn commit_time(shard: &Shard, txn: &Txn, gid: &str, logged: Timestamp) -> Result<Option<Timestamp>, CatalogError> {
    let Some(row) = Parts::later_row(shard, txn, PARTS, &decision_log::row_key(gid), logged)? else { return Ok(None) };
    let (at, _) = decision_log::parse_row(&row)?;
    Ok((at != Timestamp::ZERO).then_some(at))
}
