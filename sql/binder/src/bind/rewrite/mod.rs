//! Rewrites that move calls with side effects from the query of a write to the step that writes each row. The query can
//! then run on either executor.

pub(super) mod late_calls;
pub(super) mod late_numbers;
