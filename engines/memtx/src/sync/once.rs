//! A minimal single-writer `OnceLock` whose memory ordering is visible to the checkers. The standard one publishes its
//! value inside std, which is not instrumented.

use std::ptr;

use super::{AtomicPtr, Ordering};

/// See the module documentation.
pub(crate) struct OnceLock<T>(AtomicPtr<T>);

// SAFETY: as for std's: it shares T between threads, and T may be created on one thread and dropped on another.
unsafe impl<T: Send + Sync> Sync for OnceLock<T> {}
// SAFETY: it owns its T.
unsafe impl<T: Send> Send for OnceLock<T> {}

impl<T> OnceLock<T> {
    /// Creates an empty cell.
    pub(crate) fn new() -> Self {
        Self(AtomicPtr::new(ptr::null_mut()))
    }

    /// Returns the value if the cell is initialized.
    pub(crate) fn get(&self) -> Option<&T> {
        // SAFETY: the pointer is null, or comes from the Box that `get_or_init` published and that only `drop` frees.
        unsafe { self.0.load(Ordering::Acquire).as_ref() }
    }

    /// Returns the value, initializing it first if necessary. Only one thread may call this.
    pub(crate) fn get_or_init(&self, make: impl FnOnce() -> T) -> &T {
        if self.get().is_none() {
            self.0.store(Box::into_raw(Box::new(make())), Ordering::Release);
        }
        self.get().expect("the cell was just filled")
    }
}

impl<T> Drop for OnceLock<T> {
    fn drop(&mut self) {
        let raw = self.0.load(Ordering::Acquire);
        if !raw.is_null() {
            // SAFETY: it came from the Box of `get_or_init`, and `&mut self` proves exclusive access.
            drop(unsafe { Box::from_raw(raw) });
        }
    }
}
