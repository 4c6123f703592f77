//! The string kernels as functions of `&str`, for callers that process a column without building a datum per value.

pub use super::pattern::like::like;
pub use super::pattern::regex_functions::{PreparedRegex, regex_matcher};
pub use super::text::basic::{char_count, lower_by_ctype, position, upper_by_ctype};
pub use super::text::slice::{left, right, split_part, substring};
