//! `LCS`, the longest common subsequence of two strings.

use bytes::Bytes;

use super::compute;
use crate::args::Args;
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::{Keyspace, Kind};
use crate::reply::Reply;

/// The limit on the product of the lengths. The shorter string, and so every cell, then fits into 16 bits.
const CELLS_MAX: usize = 1 << 27;

/// Returns the positions of the common bytes in both strings, from the last.
fn align(left: &[u8], right: &[u8]) -> Vec<(usize, usize)> {
    let width = right.len() + 1;
    let mut lengths = vec![0_u16; (left.len() + 1) * width];
    for (row, first) in left.iter().enumerate() {
        for (at, second) in (row * width..).zip(right) {
            lengths[at + width + 1] =
                if first == second { lengths[at] + 1 } else { lengths[at + 1].max(lengths[at + width]) };
        }
    }
    let (mut row, mut column, mut pairs) = (left.len(), right.len(), Vec::new());
    while row > 0 && column > 0 {
        if left[row - 1] == right[column - 1] {
            (row, column) = (row - 1, column - 1);
            pairs.push((row, column));
        } else if lengths[(row - 1) * width + column] > lengths[row * width + column - 1] {
            row -= 1;
        } else {
            column -= 1;
        }
    }
    pairs
}

async fn read(db: &mut Keyspace, key: &Bytes) -> Result<Bytes> {
    let Some(entry) = db.find_any(key).await? else { return Ok(Bytes::new()) };
    ensure(entry.kind == Kind::String, "The specified keys must contain string values").map(|()| entry.value)
}

pub(super) async fn lcs(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (left, right) = (read(db, args.next()?).await?, read(db, args.next()?).await?);
    let (mut wants_length, mut wants_runs, mut with_run_length, mut run_min) = (false, false, false, 0);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "LEN" => wants_length = true,
            "IDX" => wants_runs = true,
            "WITHMATCHLEN" => with_run_length = true,
            "MINMATCHLEN" => run_min = args.integer()?,
            _ => return fail(SYNTAX),
        }
    }
    ensure(!(wants_length && wants_runs), "If you want both the length and indexes, please just use IDX.")?;
    let (cells, text) = ((left.len() + 1) * (right.len() + 1), left.clone());
    ensure(
        cells <= CELLS_MAX.min(db.sql.quota.bytes_max / 2),
        "Insufficient memory, the strings are too long for LCS",
    )?;
    let pairs = compute(cells, move || align(&left, &right)).await?;
    if wants_length {
        return Ok(pairs.len().into());
    }
    if !wants_runs {
        return Ok(Reply::Bulk(pairs.iter().rev().map(|(at, _)| text[*at]).collect()));
    }
    let runs = pairs.chunk_by(|later, earlier| *later == (earlier.0 + 1, earlier.1 + 1));
    let runs = runs.filter(|run| run.len() as i64 >= run_min).map(|run| {
        let ranges = [run[0].0, run[0].1].map(|last| Reply::pair(last + 1 - run.len(), last));
        Reply::array(ranges.into_iter().chain(with_run_length.then(|| Reply::from(run.len()))))
    });
    Ok(Reply::map([("matches", Reply::array(runs)), ("len", pairs.len().into())]))
}
