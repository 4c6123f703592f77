//! Non-transactional counters. An allocated number stays used even if the transaction that requested it aborts.

use cairn_txn::{Access, Isolation, Shard, Txn};

use crate::error::CatalogError;
use crate::spaces::COUNTERS;

/// An upper bound for the size of a counter's name and row.
pub(crate) const ROW_BYTES_MAX: u64 = 256;

/// Allocates the next number of a counter, in a short transaction of its own. Uses the requesting transaction `txn`
/// instead if that has just created the counters space.
pub(crate) fn take(shard: &mut Shard, txn: &mut Txn, name: &[u8], first: i64) -> Result<i64, CatalogError> {
    match txn.created(COUNTERS) {
        true => change(shard, txn, name, |next| next.unwrap_or(first)),
        false => in_own_transaction(shard, name, |next| next.unwrap_or(first)),
    }
}

/// Allocates the next number of a counter that cycles through `first..end`.
pub(crate) fn take_cyclic(shard: &mut Shard, name: &[u8], first: u32, end: u32) -> Result<u32, CatalogError> {
    let usable = |next: i64| u32::try_from(next).ok().filter(|next| (first..end).contains(next));
    let number = in_own_transaction(shard, name, |next| i64::from(next.and_then(usable).unwrap_or(first)))?;
    Ok(usable(number).unwrap_or(first))
}

fn in_own_transaction(
    shard: &mut Shard,
    name: &[u8],
    choose: impl Fn(Option<i64>) -> i64,
) -> Result<i64, CatalogError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    let number = change(shard, &mut txn, name, choose)?;
    shard.commit(txn)?;
    Ok(number)
}

/// Increments a counter. No lock is needed: the shard is single-threaded, and no long transaction writes these rows.
fn change(
    shard: &mut Shard,
    txn: &mut Txn,
    name: &[u8],
    choose: impl Fn(Option<i64>) -> i64,
) -> Result<i64, CatalogError> {
    let mut row = Vec::new();
    let found = shard.get(txn, COUNTERS, name, &mut row)?;
    let number = choose(<[u8; 8]>::try_from(row.as_slice()).ok().filter(|_| found).map(i64::from_be_bytes));
    // Moving a table out of a full memtx needs space numbers.
    txn.exempt_from_admission(COUNTERS, ROW_BYTES_MAX);
    shard.put_covered(txn, COUNTERS, name, &(number + 1).to_be_bytes())?;
    Ok(number)
}
