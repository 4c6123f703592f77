//! Limits on recursion, like PostgreSQL's `max_stack_depth`: what is left of the thread's stack decides, and how much of it one
//! statement has used. A core's thread has a large stack, a test's a small one.

use cairn_sql_types::{SqlError, SqlState};

/// Stack that one parse or bind may use, in bytes.
const STACK_BYTES_MAX: usize = 16 << 20;

/// What must be left for whoever walks the tree afterwards.
const STACK_BYTES_MIN: usize = 768 << 10;

/// The highest tree that left-deep chains (`1 + 1 + 1 + ...`) may build.
const HEIGHT_MAX: usize = 8000;

/// Stack that walking down one level of a tree takes at most.
const BYTES_PER_LEVEL: usize = 2 << 10;

/// Remembers what was left of the stack when the work began.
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

    /// 54001 when too much stack is in use.
    #[inline]
    pub fn check(self) -> Result<(), SqlError> {
        let left = left();
        if left < STACK_BYTES_MIN || self.0.saturating_sub(left) > STACK_BYTES_MAX { Err(too_deep()) } else { Ok(()) }
    }

    /// How high a tree may be on this thread.
    pub fn height_max(self) -> usize {
        HEIGHT_MAX.min(self.0 / BYTES_PER_LEVEL)
    }
}

/// Bytes left on this thread's stack; where the system does not tell, as much as any thread has.
#[inline]
fn left() -> usize {
    stacker::remaining_stack().unwrap_or(2 << 20)
}

/// PostgreSQL's words for it.
pub fn too_deep() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
        .hint("Rewrite the statement with fewer levels of nesting.")
}
