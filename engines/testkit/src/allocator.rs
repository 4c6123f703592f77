//! A counting allocator, for tests of the number and size of allocations.
//!
//! ```ignore
//! #[global_allocator]
//! static ALLOCATOR: Counting<System> = Counting(System);
//! ```

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Wraps another allocator and counts its calls.
#[derive(Debug)]
pub struct Counting<A>(pub A);

thread_local! {
    static CALLS: Cell<u64> = const { Cell::new(0) };
}

static TAKEN: AtomicU64 = AtomicU64::new(0);
static GIVEN_BACK: AtomicU64 = AtomicU64::new(0);

/// Returns the number of allocations and reallocations by this thread.
pub fn calls() -> u64 {
    CALLS.get()
}

/// Returns the bytes currently allocated by the whole process, excluding allocator overhead.
pub fn bytes_in_use() -> u64 {
    let given_back = GIVEN_BACK.load(Relaxed);
    TAKEN.load(Relaxed).saturating_sub(given_back)
}

// SAFETY: every call is handed to the other allocator unchanged; counting touches atomics and a thread-local without a
// destructor, and allocates nothing.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Counting<A> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { self.0.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        GIVEN_BACK.fetch_add(layout.size() as u64, Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { self.0.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size);
        GIVEN_BACK.fetch_add(layout.size() as u64, Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc`.
        unsafe { self.0.realloc(pointer, layout, size) }
    }
}

fn count(bytes: usize) {
    CALLS.set(CALLS.get() + 1);
    TAKEN.fetch_add(bytes as u64, Relaxed);
}
