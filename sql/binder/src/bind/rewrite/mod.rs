//! Rewrites of the bound tree that control when calls with side effects are evaluated.
//!
//! The analytics executor skips unread columns and cannot call functions that need the shard's core. These rewrites
//! arrange a query so that such calls still run, for the same rows as in PostgreSQL.

mod hand_down;
pub(super) mod inner_calls;
pub(super) mod late_calls;
pub(super) mod late_numbers;
