//! Decision records of distributed transactions, and the cluster id.
//!
//! The coordinator's own part of a transaction writes the record, so it becomes visible exactly if the transaction
//! commits. The record names the participants, and is deleted once the commit is durable on all of them. Older versions
//! of Cairn, which could not notify the participants, reject this row kind.

use std::collections::BTreeMap;

use cairn_txn::{Direction, KeyRange, Shard, Txn};

use crate::error::CatalogError;
use crate::schema::Oid;
use crate::spaces::{Kind, OBJECTS, object_key};

/// The key prefix of decision records.
const TRANSACTIONS: Oid = Oid(0);
/// The key of the cluster id.
const NAME: Oid = Oid(1);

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
    let range = KeyRange { start: std::ops::Bound::Included(&start), end: std::ops::Bound::Excluded(&end) };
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
