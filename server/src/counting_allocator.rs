//! The allocator wrapper that counts each thread's heap, from which a function call's memory is known.

use std::alloc::{GlobalAlloc, Layout};

use cairn_sql_types::guard::count_heap;

/// A global allocator that lets `cairn.role_memory_limit` cover all the memory of a function call. Without it, only
/// single large values are checked.
///
/// Declare a `#[global_allocator]` with the value `CountingAllocator::new(std::alloc::System)`.
#[derive(Debug)]
pub struct CountingAllocator<A>(A);

impl<A> CountingAllocator<A> {
    /// Wraps an allocator.
    pub const fn new(inner: A) -> Self {
        Self(inner)
    }
}

/// Counts `bytes` if the allocation has succeeded.
#[inline(always)]
fn counted(block: *mut u8, bytes: isize) -> *mut u8 {
    if !block.is_null() {
        count_heap(bytes);
    }
    block
}

// SAFETY: every request goes to the inner allocator unchanged, and counting neither allocates nor unwinds.
unsafe impl<A: GlobalAlloc> GlobalAlloc for CountingAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the same contract.
        counted(unsafe { self.0.alloc(layout) }, layout.size().cast_signed())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller upholds the same contract.
        counted(unsafe { self.0.alloc_zeroed(layout) }, layout.size().cast_signed())
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count_heap(-layout.size().cast_signed());
        // SAFETY: the caller upholds the same contract.
        unsafe { self.0.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller upholds the same contract.
        counted(unsafe { self.0.realloc(block, layout, size) }, size.cast_signed() - layout.size().cast_signed())
    }
}
