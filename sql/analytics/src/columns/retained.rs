//! The large results of expressions that are still in use. The next expression's memory includes them, so that a long
//! select list is bounded as a whole. Only an expression's latest result counts, because an operator that keeps earlier
//! batches reserves memory for them itself.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use cairn_sql_types::guard::HeapMark;
use cairn_sql_types::{SqlError, guard};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};

use super::Program;

/// Smaller results are not tracked.
const BYTES_MIN: usize = 256 << 10;

struct Retained {
    /// The address of the expression's program.
    program: usize,
    result: Weak<dyn Array>,
    bytes: usize,
}

thread_local! {
    static RETAINED: RefCell<Vec<Retained>> = const { RefCell::new(Vec::new()) };
}

/// Evaluates a program inside a guard, and records the memory of its result.
pub(super) fn track(
    program: &Program,
    evaluate: impl FnOnce() -> Result<ArrayRef, SqlError>,
) -> Result<ArrayRef, SqlError> {
    let program = std::ptr::from_ref(program).addr();
    guard::include(RETAINED.with_borrow_mut(|all| {
        all.retain(|other| other.program != program && other.result.strong_count() > 0);
        all.iter().map(|other| other.bytes).sum()
    }));
    let before = HeapMark::now();
    let result = evaluate()?;
    let bytes = before.growth();
    if let Some(texts) = result.as_string_view_opt().filter(|texts| !texts.data_buffers().is_empty()) {
        // Rows can share one string, which a later operator copies for each of them.
        guard::reserve(texts.total_buffer_bytes_used().saturating_sub(texts.get_buffer_memory_size()));
    }
    if bytes >= BYTES_MIN {
        RETAINED.with_borrow_mut(|all| all.push(Retained { program, result: Arc::downgrade(&result), bytes }));
    }
    Ok(result)
}
