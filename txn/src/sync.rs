//! The synchronization primitives of the state that cores share. `make model` replaces them with those of loom.

use std::sync::PoisonError;
#[cfg(not(cairn_loom))]
pub(crate) use std::sync::{Mutex, MutexGuard, RwLock, atomic};

#[cfg(cairn_loom)]
pub(crate) use loom::sync::{Mutex, MutexGuard, RwLock, atomic};

/// Locks a mutex, even if a thread has panicked under it. That panic has ended one session, and others hold locks too.
#[inline]
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
