//! Decision rows of distributed transactions, and the cluster id.
//!
//! Each part of a transaction writes a row, which becomes visible exactly if that part commits. It holds the commit
//! timestamp and the participants, and is deleted once the commit is durable on all of them. Earlier releases read only
//! a *decision record* among the catalog shard's objects, which [`note`] writes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use cairn_txn::{Direction, KeyRange, Shard, Timestamp, Txn};

use crate::error::CatalogError;
use crate::prepared::PARTS;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};

/// The key prefix of decision records.
const TRANSACTIONS: Oid = Oid(0);
/// The key of the cluster id.
pub(crate) const NAME: Oid = Oid(1);

fn key(transaction: &str) -> Vec<u8> {
    [&object_key(Kind::Decided, TRANSACTIONS)[..], transaction.as_bytes()].concat()
}

/// Writes the decision record for a global transaction id. It commits together with `txn`.
pub fn note(shard: &Shard, txn: &mut Txn, transaction: &str, clusters: &[String]) -> Result<(), CatalogError> {
    Ok(shard.put_fresh(txn, OBJECTS, &key(transaction), clusters.join("\n").as_bytes())?)
}

/// Deletes a decision record that no participant needs any more.
pub fn forget(shard: &Shard, txn: &mut Txn, transaction: &str) -> Result<(), CatalogError> {
    Ok(shard.delete_covered(txn, OBJECTS, &key(transaction))?)
}

/// Returns all decision records with their participants. An empty list means that the participants are unknown, because
/// an earlier version wrote the record.
pub fn all(shard: &Shard, txn: &Txn) -> Result<BTreeMap<String, Vec<String>>, CatalogError> {
    let (start, end) = (object_key(Kind::Decided, TRANSACTIONS), object_key(Kind::Decided, NAME));
    let range = KeyRange { start: Bound::Included(&start), end: Bound::Excluded(&end) };
    let mut cursor = shard.scan(txn, OBJECTS, range, Direction::Forward)?;
    let mut found = BTreeMap::new();
    while let Some(entry) = cursor.next()? {
        let clusters = String::from_utf8_lossy(entry.value).lines().map(str::to_owned).collect();
        found.insert(String::from_utf8_lossy(&entry.key[start.len()..]).into_owned(), clusters);
    }
    Ok(found)
}

/// Returns the cluster id, which is the unique prefix of this cluster's global transaction ids. Stores and returns
/// `new` if there is none yet.
pub fn name(shard: &Shard, txn: &mut Txn, new: String) -> Result<String, CatalogError> {
    let mut name = Vec::new();
    if shard.get(txn, OBJECTS, &object_key(Kind::Decided, NAME), &mut name)? {
        return Ok(String::from_utf8_lossy(&name).into_owned());
    }
    shard.put_fresh(txn, OBJECTS, &object_key(Kind::Decided, NAME), new.as_bytes())?;
    Ok(new)
}

/// Replaces the cluster id.
pub fn rename(shard: &Shard, txn: &mut Txn, new: &str) -> Result<(), CatalogError> {
    Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::Decided, NAME), new.as_bytes())?)
}

/// The start of a decision row's key.
const ROW_PREFIX: &[u8] = b"\xffd";

/// A shard's record of a committed distributed transaction.
#[doc(hidden)]
#[derive(Debug)]
pub struct DecisionRow {
    /// The global transaction id.
    pub gid: String,
    /// The commit timestamp, or zero if it is unknown.
    pub at: Timestamp,
    /// The primary and the other participants. Empty on a data shard if the catalog shard is the primary.
    pub participants: Vec<String>,
}

/// Returns the key of a decision row in [`PARTS`].
#[doc(hidden)]
pub fn row_key(gid: &str) -> Vec<u8> {
    [ROW_PREFIX, gid.as_bytes()].concat()
}

/// Encodes a decision row. The commit replaces its first eight bytes with the timestamp.
#[doc(hidden)]
pub fn new_row(participants: &[String]) -> Vec<u8> {
    [&[0; 8], participants.join("\n").as_bytes()].concat()
}

pub(crate) fn parse_row(row: &[u8]) -> Result<(Timestamp, &str), CatalogError> {
    let parsed = row.split_first_chunk().and_then(|(at, names)| Some((*at, std::str::from_utf8(names).ok()?)));
    let (at, names) = parsed.ok_or_else(|| CatalogError::Corrupt("invalid decision row".to_owned()))?;
    Ok((Timestamp(u64::from_be_bytes(at)), names))
}

/// Returns the commit timestamp of a transaction that has a decision row, or zero if it has only a decision record.
#[doc(hidden)]
pub fn committed_at(shard: &Shard, txn: &Txn, gid: &str) -> Result<Option<Timestamp>, CatalogError> {
    let mut row = Vec::new();
    if shard.get(txn, PARTS, &row_key(gid), &mut row)? {
        return Ok(Some(parse_row(&row)?.0));
    }
    Ok(shard.get(txn, OBJECTS, &key(gid), &mut row)?.then_some(Timestamp::ZERO))
}

/// Returns up to `limit` decision rows whose id starts with `prefix` and follows `after`, and whose primary is wanted.
#[doc(hidden)]
pub fn list(
    shard: &Shard,
    txn: &Txn,
    (prefix, after): (&str, &str),
    is_wanted: impl Fn(Option<&str>) -> bool,
    limit: usize,
) -> Result<Vec<DecisionRow>, CatalogError> {
    let (start, end) = (row_key(prefix.max(after)), [row_key(prefix), vec![u8::MAX]].concat());
    let mut found = Vec::new();
    if start >= end {
        return Ok(found);
    }
    let range = KeyRange { start: Bound::Excluded(&start), end: Bound::Excluded(&end) };
    let mut cursor = shard.scan(txn, PARTS, range, Direction::Forward)?;
    while let Some(entry) = cursor.next()?.filter(|_| found.len() < limit) {
        let (at, names) = parse_row(entry.value)?;
        if is_wanted(names.lines().next()) {
            let gid = String::from_utf8_lossy(&entry.key[ROW_PREFIX.len()..]).into_owned();
            found.push(DecisionRow { gid, at, participants: names.lines().map(str::to_owned).collect() });
        }
    }
    Ok(found)
}

/// Returns the ids of all transactions with a decision row or a decision record.
#[doc(hidden)]
pub fn committed(shard: &Shard, txn: &Txn) -> Result<BTreeSet<String>, CatalogError> {
    let rows = list(shard, txn, ("", ""), |_| true, usize::MAX)?;
    Ok(rows.into_iter().map(|row| row.gid).chain(all(shard, txn)?.into_keys()).collect())
}

/// Deletes a transaction's decision row and decision record, as far as they exist.
#[doc(hidden)]
pub fn remove(shard: &Shard, txn: &mut Txn, gid: &str) -> Result<(), CatalogError> {
    for (space, key) in [(PARTS, row_key(gid)), (OBJECTS, key(gid))] {
        if shard.get(txn, space, &key, &mut Vec::new())? {
            shard.delete_covered(txn, space, &key)?;
        }
    }
    Ok(())
}
