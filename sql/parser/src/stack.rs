//! Recursion limits, like PostgreSQL's `max_stack_depth`. They depend on the stack that remains, because threads
//! differ: a core has a large stack and a test a small one.

use cairn_sql_types::{SqlError, SqlState};

/// The most stack that parsing or binding one statement may use.
const STACK_BYTES_MAX: usize = 16 << 20;

/// The stack reserved for the passes that walk the tree afterwards.
const STACK_BYTES_MIN: usize = 768 << 10;

/// The maximum height of a left-deep tree such as `1 + 1 + 1 + ...`.
const HEIGHT_MAX: usize = 8000;

/// An upper bound on the stack that a pass uses for each level of a tree.
const BYTES_PER_LEVEL: usize = 2 << 10;

/// The stack that was free when parsing or binding started.
#[derive(Clone, Copy, Debug)]
pub struct StackGuard(usize);

impl Default for StackGuard {
    fn default() -> Self {
        Self::new()
    }
}

impl StackGuard {
    /// Starts measuring from the current stack depth.
    pub fn new() -> Self {
        Self(left())
    }

    /// Fails with 54001 if too much stack is in use or too little remains.
    #[inline]
    pub fn check(self) -> Result<(), SqlError> {
        let left = left();
        if left < STACK_BYTES_MIN || self.0.saturating_sub(left) > STACK_BYTES_MAX { Err(too_deep()) } else { Ok(()) }
    }

    /// Returns the maximum tree height for this thread.
    pub fn height_max(self) -> usize {
        HEIGHT_MAX.min(self.0 / BYTES_PER_LEVEL)
    }
}

/// Returns the free bytes of this thread's stack, or the default stack size if the platform cannot report them.
#[inline]
fn left() -> usize {
    stacker::remaining_stack().unwrap_or(2 << 20)
}

/// Returns error 54001, with PostgreSQL's message.
pub fn too_deep() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .hint("Rewrite the statement with fewer levels of nesting.")
}
