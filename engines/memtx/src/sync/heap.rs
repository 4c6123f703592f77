//! Raw memory for nodes and versions, either as individual heap allocations or as whole pages from the OS.

pub(crate) use std::alloc::{Layout, handle_alloc_error};

#[cfg(not(cairn_loom))]
pub(crate) use pages::{map, map_file, map_over, reserve, unmap, withdraw};
#[cfg(not(cairn_loom))]
pub(crate) use std::alloc::{alloc, dealloc};

#[cfg(cairn_loom)]
pub(crate) use kept::{alloc, dealloc, map, map_file, map_over, reserve, unmap, withdraw};

#[cfg(all(test, cairn_loom))]
pub(crate) use kept::release_kept;

/// Memory that bypasses the allocator. Unmapping returns it to the OS immediately, and it is not backed by huge pages.
#[cfg(not(cairn_loom))]
mod pages {
    use std::alloc::Layout;
    use std::os::fd::RawFd;
    use std::ptr::{self, NonNull};

    const NO_ACCESS: libc::c_int = libc::PROT_NONE;
    const ANONYMOUS: libc::c_int = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;

    /// Maps new pages for a layout whose size and alignment are compatible with pages. Returns `None` if the mapping
    /// fails.
    pub(crate) fn map(layout: Layout) -> Option<NonNull<u8>> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: a new mapping at an address of the system's choice touches no other memory.
        let raw = unsafe { libc::mmap(ptr::null_mut(), layout.size(), access, ANONYMOUS, -1, 0) };
        if raw == libc::MAP_FAILED { None } else { NonNull::new(raw.cast()) }
    }

    /// Reserves address space of this size and alignment without memory. Returns `None` on failure.
    pub(crate) fn reserve(layout: Layout) -> Option<NonNull<u8>> {
        let bytes = layout.size() + layout.align();
        // SAFETY: as in `map`.
        let raw = unsafe { libc::mmap(ptr::null_mut(), bytes, NO_ACCESS, ANONYMOUS | libc::MAP_NORESERVE, -1, 0) };
        if raw == libc::MAP_FAILED {
            return None;
        }
        let raw = raw.cast::<u8>();
        let before = raw.align_offset(layout.align());
        // SAFETY: both trimmed ranges are inside the new mapping, on either side of the returned range.
        unsafe {
            libc::munmap(raw.cast(), before);
            libc::munmap(raw.add(before + layout.size()).cast(), layout.align() - before);
            NonNull::new(raw.add(before))
        }
    }

    /// Maps zeroed pages at reserved addresses. Returns `false` on failure.
    ///
    /// # Safety
    /// The caller owns the addresses, which came from [`reserve`] and have nothing mapped.
    pub(crate) unsafe fn map_over(raw: NonNull<u8>, bytes: usize) -> bool {
        let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, ANONYMOUS | libc::MAP_FIXED);
        // SAFETY: the caller guarantees that this replaces only the reservation.
        unsafe { libc::mmap(raw.as_ptr().cast(), bytes, access, kind, -1, 0) != libc::MAP_FAILED }
    }

    /// Maps part of a file read-only at reserved addresses and locks it in memory. Returns `false`, with nothing
    /// mapped, if that is not permitted or the file cannot be read.
    ///
    /// # Safety
    /// As for [`map_over`], and that range of the file does not change while it is mapped.
    pub(crate) unsafe fn map_file(raw: NonNull<u8>, bytes: usize, file: RawFd, offset: u64) -> bool {
        let Ok(offset) = libc::off_t::try_from(offset) else { return false };
        let kind = libc::MAP_SHARED | libc::MAP_FIXED;
        // SAFETY: as in `map_over`.
        unsafe {
            if libc::mmap(raw.as_ptr().cast(), bytes, libc::PROT_READ, kind, file, offset) == libc::MAP_FAILED {
                return false;
            }
            if libc::mlock(raw.as_ptr().cast(), bytes) != 0 {
                withdraw(raw, bytes);
                return false;
            }
        }
        true
    }

    /// Unmaps the memory at reserved addresses, which remain reserved.
    ///
    /// # Safety
    /// The caller owns the addresses, which came from [`reserve`], and their memory is no longer used.
    pub(crate) unsafe fn withdraw(raw: NonNull<u8>, bytes: usize) {
        let kind = ANONYMOUS | libc::MAP_NORESERVE | libc::MAP_FIXED;
        // SAFETY: guaranteed by the caller. The OS may refuse to split a mapping if the process has too many; the pages
        // are then released with the whole reservation.
        unsafe { libc::mmap(raw.as_ptr().cast(), bytes, NO_ACCESS, kind, -1, 0) };
    }

    /// Returns pages to the OS.
    ///
    /// # Safety
    /// They came from [`map`] with this layout and are no longer used.
    pub(crate) unsafe fn unmap(raw: NonNull<u8>, layout: Layout) {
        let raw = raw.as_ptr().cast();
        // SAFETY: guaranteed by the caller. The OS may refuse to split a mapping if the process has too many; the
        // addresses then stay in use, but the memory is still released.
        unsafe {
            if libc::munmap(raw, layout.size()) != 0 {
                libc::madvise(raw, layout.size(), libc::MADV_DONTNEED);
            }
        }
    }
}

/// Under loom, freed memory is retained until the execution ends, so that a late reader reliably finds an ended
/// [`super::AccessCheck`].
#[cfg(cairn_loom)]
mod kept {
    use std::alloc::Layout;
    use std::cell::RefCell;
    use std::os::fd::RawFd;
    use std::ptr::NonNull;

    pub(crate) use std::alloc::alloc;

    thread_local! {
        /// A thread-local is sufficient, because loom runs all threads of a model on one OS thread.
        static KEPT: RefCell<Vec<(*mut u8, Layout)>> = const { RefCell::new(Vec::new()) };
    }

    /// Keeps the memory until [`release_kept`].
    ///
    /// # Safety
    /// As for [`std::alloc::dealloc`].
    pub(crate) unsafe fn dealloc(raw: *mut u8, layout: Layout) {
        KEPT.with_borrow_mut(|kept| kept.push((raw, layout)));
    }

    /// Replaces OS pages with a heap allocation.
    pub(crate) fn map(layout: Layout) -> Option<NonNull<u8>> {
        // SAFETY: callers request only layouts of whole pages.
        NonNull::new(unsafe { alloc(layout) })
    }

    /// Keeps the memory until [`release_kept`].
    ///
    /// # Safety
    /// It came from [`map`] with this layout.
    pub(crate) unsafe fn unmap(raw: NonNull<u8>, layout: Layout) {
        // SAFETY: guaranteed by the caller.
        unsafe { dealloc(raw.as_ptr(), layout) };
    }

    /// Always fails, because no checkpoint is loaded under loom.
    pub(crate) fn reserve(_layout: Layout) -> Option<NonNull<u8>> {
        None
    }

    /// # Safety
    /// Never called, because no addresses are reserved under loom.
    pub(crate) unsafe fn map_over(_raw: NonNull<u8>, _bytes: usize) -> bool {
        false
    }

    /// # Safety
    /// As for [`map_over`].
    pub(crate) unsafe fn map_file(_raw: NonNull<u8>, _bytes: usize, _file: RawFd, _offset: u64) -> bool {
        false
    }

    /// # Safety
    /// As for [`map_over`].
    pub(crate) unsafe fn withdraw(_raw: NonNull<u8>, _bytes: usize) {}

    /// Frees the memory that the previous execution deallocated. Every model calls it first.
    #[cfg(test)]
    pub(crate) fn release_kept() {
        for (raw, layout) in KEPT.take() {
            // SAFETY: `dealloc` took ownership of the allocation with its layout, and the execution that used it has
            // ended.
            unsafe { std::alloc::dealloc(raw, layout) };
        }
    }
}
