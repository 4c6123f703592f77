//! mimalloc, asked for an alignment only where it matters. Its crate always asks for one, which doubles the work for a small block.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_void;

use mimalloc::MiMalloc;

unsafe extern "C" {
    /// C's `malloc`, of the library that the crate links: null, or so many bytes at a multiple of a word's size at least.
    safe fn mi_malloc(size: usize) -> *mut c_void;
}

/// The process's allocator.
pub(crate) struct Allocator;

// SAFETY: every block comes from mimalloc with the size and the alignment that were asked for, and mimalloc frees and resizes its blocks
// whichever of its functions has made them.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match layout.align() <= size_of::<usize>() {
            true => mi_malloc(layout.size()).cast(),
            // SAFETY: the caller's promises are passed on.
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises are passed on.
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_aligned_as_asked() {
        let layouts = (0..8).flat_map(|shift| (1..300).map(move |size| Layout::from_size_align(size, 1 << shift)));
        // All at once: the first block of a page is aligned to anything.
        let take = |layout: Layout| {
            // SAFETY: no size is zero.
            (unsafe { Allocator.alloc(layout) }, layout)
        };
        for (block, layout) in layouts.flatten().map(take).collect::<Vec<_>>() {
            assert!(!block.is_null() && block.addr() % layout.align() == 0, "{block:?} for {layout:?}");
            // SAFETY: it was made with this layout, and goes once.
            unsafe { Allocator.dealloc(block, layout) };
        }
    }
}
