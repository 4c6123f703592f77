//! Race detection for the bytes of a node or a version that are constant after publication.
//!
//! loom does not track plain memory, so each header contains a [`AccessCheck`] that represents those bytes. Creating it
//! models their write, [`AccessCheck::read`] a read, and [`AccessCheck::end`] their freeing. Under loom, a read panics
//! unless it happens after the write and before the freeing. In other builds the type is empty and its methods do
//! nothing.

#[cfg(not(cairn_loom))]
pub(crate) use nothing::AccessCheck;

#[cfg(cairn_loom)]
pub(crate) use watched::AccessCheck;

#[cfg(not(cairn_loom))]
mod nothing {
    /// See the module documentation.
    pub(crate) struct AccessCheck;

    impl AccessCheck {
        /// Records that the bytes are written.
        #[inline(always)]
        pub(crate) fn new() -> Self {
            Self
        }

        /// Records that the bytes are read.
        #[inline(always)]
        pub(crate) fn read(&self) {}

        /// Records that the bytes are freed.
        #[inline(always)]
        pub(crate) fn end(&self) {}
    }
}

#[cfg(cairn_loom)]
mod watched {
    use loom::cell::UnsafeCell;

    /// See the module documentation. Stores whether the bytes are still allocated.
    pub(crate) struct AccessCheck(UnsafeCell<bool>);

    impl AccessCheck {
        /// Records that the bytes are written.
        pub(crate) fn new() -> Self {
            Self(UnsafeCell::new(true))
        }

        /// Records that the bytes are read.
        pub(crate) fn read(&self) {
            // SAFETY: loom has checked that no write races with this read, and freed memory is retained (`heap.rs`).
            self.0.with(|there| assert!(unsafe { *there }, "a reader is at memory that was freed"));
        }

        /// Records that the bytes are freed.
        pub(crate) fn end(&self) {
            // SAFETY: loom has checked that nothing races this write.
            self.0.with_mut(|there| assert!(unsafe { there.replace(false) }, "memory is freed twice"));
        }
    }
}
