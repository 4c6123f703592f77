//! A minimal `Arc` whose memory ordering is visible to the checkers.
//!
//! `std::sync::Arc` orders the last drop with a fence inside std, which neither ThreadSanitizer nor loom can see. This
//! one uses acquire-release operations on the crate's own atomics.

use std::fmt;
use std::marker::PhantomData;
use std::mem::{ManuallyDrop, offset_of};
use std::ops::Deref;
use std::ptr::NonNull;

use super::Ordering;

#[cfg(cairn_loom)]
use loom::sync::atomic::AtomicUsize;
#[cfg(not(cairn_loom))]
use std::sync::atomic::AtomicUsize;

/// See the module documentation.
pub(crate) struct Arc<T> {
    raw: NonNull<Counted<T>>,
    owns: PhantomData<Counted<T>>,
}

struct Counted<T> {
    count: AtomicUsize,
    value: T,
}

// SAFETY: as for std's `Arc`: it gives shared references to T on every thread that it is sent to, and may drop T on any
// of them.
unsafe impl<T: Send + Sync> Send for Arc<T> {}
// SAFETY: as above.
unsafe impl<T: Send + Sync> Sync for Arc<T> {}

impl<T> Arc<T> {
    /// Allocates a value with a reference count of one.
    pub(crate) fn new(value: T) -> Self {
        let counted = Box::new(Counted { count: AtomicUsize::new(1), value });
        Self { raw: NonNull::from(Box::leak(counted)), owns: PhantomData }
    }

    /// Returns the current reference count.
    pub(crate) fn strong_count(this: &Self) -> usize {
        this.counted().count.load(Ordering::Relaxed)
    }

    /// Returns the value, if this was the last reference.
    pub(crate) fn into_inner(this: Self) -> Option<T> {
        let raw = ManuallyDrop::new(this).raw;
        // SAFETY: this reference is still counted, so the allocation is alive.
        let before = unsafe { raw.as_ref() }.count.fetch_sub(1, Ordering::AcqRel);
        // SAFETY: it was the last reference, and its memory came from a Box.
        (before == 1).then(|| unsafe { Box::from_raw(raw.as_ptr()) }.value)
    }

    /// Converts the reference to a raw pointer without decrementing the count.
    pub(crate) fn into_raw(this: Self) -> *const T {
        let this = ManuallyDrop::new(this);
        // SAFETY: the allocation is alive while this reference is counted.
        unsafe { &raw const (*this.raw.as_ptr()).value }
    }

    /// Restores a reference from the result of [`Self::into_raw`].
    ///
    /// # Safety
    /// The pointer came from `into_raw`, and its reference has not been restored before.
    pub(crate) unsafe fn from_raw(raw: *const T) -> Self {
        // SAFETY: the value is at this offset in an allocation that the caller guarantees to be valid.
        let counted = unsafe { raw.byte_sub(offset_of!(Counted<T>, value)) };
        // SAFETY: an address inside an allocation is not null.
        Self { raw: unsafe { NonNull::new_unchecked(counted.cast::<Counted<T>>().cast_mut()) }, owns: PhantomData }
    }

    /// Increments the reference count through a raw pointer.
    ///
    /// # Safety
    /// The pointer came from `into_raw`, and its reference is still counted.
    pub(crate) unsafe fn increment_strong_count(raw: *const T) {
        // SAFETY: the caller guarantees both conditions, and the `Arc` created here is not dropped.
        let this = ManuallyDrop::new(unsafe { Self::from_raw(raw) });
        let _one_more = ManuallyDrop::new(Self::clone(&this));
    }

    fn counted(&self) -> &Counted<T> {
        // SAFETY: the allocation is alive while this reference is counted.
        unsafe { self.raw.as_ref() }
    }
}

impl<T> Deref for Arc<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.counted().value
    }
}

impl<T> Clone for Arc<T> {
    fn clone(&self) -> Self {
        self.counted().count.fetch_add(1, Ordering::Relaxed);
        Self { raw: self.raw, owns: PhantomData }
    }
}

impl<T> Drop for Arc<T> {
    fn drop(&mut self) {
        if self.counted().count.fetch_sub(1, Ordering::AcqRel) == 1 {
            // SAFETY: it was the last reference, and its memory came from a Box.
            drop(unsafe { Box::from_raw(self.raw.as_ptr()) });
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Arc<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
