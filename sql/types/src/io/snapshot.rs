//! `pg_snapshot` and its older name `txid_snapshot`: `xmin:xmax:xip,xip`.

use crate::error::{SqlError, SqlState};

use super::{insufficient, invalid_syntax};

/// Parses a snapshot into xmin, xmax and the in-progress transaction IDs. Returns `None` if it is invalid.
pub(crate) fn numbers(text: &str) -> Option<Vec<u64>> {
    let mut parts = text.splitn(3, ':');
    let (low, high) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    let mut all = vec![low, high];
    for number in parts.next()?.split(',').filter(|part| !part.is_empty()) {
        let number: u64 = number.parse().ok()?;
        if all[2..].last() != Some(&number) {
            all.push(number);
        }
    }
    is_valid(&all).then_some(all)
}

fn is_valid(numbers: &[u64]) -> bool {
    let [low, high, in_progress @ ..] = numbers else { return false };
    *low > 0
        && *high <= i64::MAX as u64
        && low <= high
        && in_progress.is_sorted()
        && in_progress.iter().all(|number| (low..high).contains(&number))
}

fn show(numbers: &[u64]) -> String {
    let in_progress: Vec<String> = numbers[2..].iter().map(u64::to_string).collect();
    format!("{}:{}:{}", numbers[0], numbers[1], in_progress.join(","))
}

pub(super) fn parse(text: &str) -> Result<String, SqlError> {
    numbers(text).map(|numbers| show(&numbers)).ok_or_else(|| invalid_syntax("pg_snapshot", text))
}

/// Appends the binary form: the number of in-progress transactions as `i32`, then xmin, xmax and their IDs as `i64`.
pub(super) fn send(text: &str, out: &mut Vec<u8>) {
    let numbers = numbers(text).unwrap_or_else(|| vec![1, 1]);
    out.extend_from_slice(&(numbers.len() as i32 - 2).to_be_bytes());
    numbers.iter().for_each(|number| out.extend_from_slice(&number.to_be_bytes()));
}

pub(super) fn receive(bytes: &[u8]) -> Result<String, SqlError> {
    let (count, rest) = bytes.split_first_chunk().ok_or_else(insufficient)?;
    let numbers: Vec<u64> =
        rest.chunks_exact(8).map(|number| u64::from_be_bytes(number.try_into().unwrap_or_default())).collect();
    let fits = i64::from(i32::from_be_bytes(*count)) + 2 == numbers.len() as i64 && numbers.len() * 8 == rest.len();
    match fits && is_valid(&numbers) {
        true => Ok(show(&numbers)),
        false => Err(SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, "invalid external pg_snapshot data")),
    }
}
