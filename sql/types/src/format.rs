//! Formatting patterns: `to_char`, `to_timestamp`, `to_date`, `to_number`.
//!
//! A pattern such as `YYYY-MM-DD "at" HH24:MI` or `FM999,990.00` is parsed into nodes (`pattern.rs`). Four interpreters
//! then handle the input and output of date/time values and numbers. They follow PostgreSQL's `formatting.c`, including
//! its quirks, because applications depend on the exact output. The locale is "C": the decimal point is `.`, the group
//! separator is `,`, and there is no currency symbol.

pub(crate) mod datetime_input;
mod datetime_output;
mod number;
mod number_input;
mod number_output;
mod parsed_fields;
mod pattern;
mod roman;

pub use datetime_input::{to_date, to_timestamp};
pub use datetime_output::{DatePattern, interval, timestamp, timestamptz};
pub use number_input::to_number;
pub use number_output::{float4, float8, int4, int8, numeric};

/// Returns the English ordinal suffix for a number: `st`, `nd`, `rd` or `th`.
fn ordinal(digits: &str, upper: bool) -> &'static str {
    let bytes = digits.as_bytes();
    let teen = bytes.len() > 1 && bytes[bytes.len() - 2] == b'1';
    match (bytes.last(), teen, upper) {
        (Some(b'1'), false, true) => "ST",
        (Some(b'2'), false, true) => "ND",
        (Some(b'3'), false, true) => "RD",
        (_, _, true) => "TH",
        (Some(b'1'), false, false) => "st",
        (Some(b'2'), false, false) => "nd",
        (Some(b'3'), false, false) => "rd",
        (_, _, false) => "th",
    }
}
