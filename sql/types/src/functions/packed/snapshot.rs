//! Functions for `pg_snapshot` and its older equivalent `txid_snapshot`.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::declare::{f, functions, set};
use crate::io::snapshot_numbers;
use crate::packed::packed;
use crate::ty::TypeId;

use super::args::Lsn;

/// Returns a snapshot's xmin, xmax and in-progress transaction IDs.
fn parts(text: &str) -> Result<(u64, u64, Vec<u64>), SqlError> {
    match snapshot_numbers(text).as_deref() {
        Some([low, high, in_progress @ ..]) => Ok((*low, *high, in_progress.to_vec())),
        _ => Err(SqlError::internal("pg_snapshot value contains invalid text")),
    }
}

fn bound(text: &str, upper: bool) -> Result<i64, SqlError> {
    parts(text).map(|(low, high, _)| if upper { high as i64 } else { low as i64 })
}

fn in_progress(text: &str) -> Result<Vec<i64>, SqlError> {
    parts(text).map(|(.., in_progress)| in_progress.into_iter().map(|number| number as i64).collect())
}

/// Returns whether the transaction had completed when the snapshot was taken.
fn is_visible(number: u64, text: &str) -> Result<bool, SqlError> {
    let (low, high, in_progress) = parts(text)?;
    Ok(number < low || number < high && !in_progress.contains(&number))
}

fn xid8(number: i64) -> Datum {
    packed(TypeId::XID8, number.to_be_bytes())
}

functions! {
    2945 txid_snapshot_xmin(TXID_SNAPSHOT) -> INT8 = f!(|snapshot: &str| bound(snapshot, false));
    2946 txid_snapshot_xmax(TXID_SNAPSHOT) -> INT8 = f!(|snapshot: &str| bound(snapshot, true));
    2947 txid_snapshot_xip(TXID_SNAPSHOT) -> INT8 = set!(INT8 "txid_snapshot_xip", |snapshot: &str| in_progress(snapshot));
    2948 txid_visible_in_snapshot(INT8, TXID_SNAPSHOT) -> BOOL = f!(|number: i64, snapshot: &str| is_visible(number as u64, snapshot));
    5062 pg_snapshot_xmin(PG_SNAPSHOT) -> XID8 = f!(|snapshot: &str| bound(snapshot, false).map(xid8));
    5063 pg_snapshot_xmax(PG_SNAPSHOT) -> XID8 = f!(|snapshot: &str| bound(snapshot, true).map(xid8));
    5064 pg_snapshot_xip(PG_SNAPSHOT) -> XID8 = set!(XID8 "pg_snapshot_xip", |snapshot: &str| in_progress(snapshot).map(|all| all.into_iter().map(xid8)));
    5065 pg_visible_in_snapshot(XID8, PG_SNAPSHOT) -> BOOL = f!(|number: Lsn, snapshot: &str| is_visible(number.0, snapshot));
}
