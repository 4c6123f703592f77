//! The process-wide state of embedded databases.
//!
//! RocksDB's static destructors crash if its threads are still working, so an exit handler closes every open database
//! first. Handlers run in reverse order of registration, so it is registered after RocksDB's first use.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::source::Source;

static SOURCES: Mutex<Vec<Weak<Source>>> = Mutex::new(Vec::new());

/// The process that started the first node, or 0. A forked child inherits the value, but not the threads.
static NODE_PROCESS: AtomicU32 = AtomicU32::new(0);

/// Remembers a database, so that the exit handler can close it.
pub(super) fn add(source: &Arc<Source>) {
    if !is_forked_from_node() {
        let mut sources = SOURCES.lock().unwrap_or_else(PoisonError::into_inner);
        sources.retain(|source| source.strong_count() > 0);
        sources.push(Arc::downgrade(source));
    }
}

/// Registers the exit handler after the first node has started.
pub(super) fn node_started() {
    if NODE_PROCESS.swap(std::process::id(), Ordering::AcqRel) == 0 {
        // SAFETY: the handler is a function without arguments. If the call fails, the next open recovers from the WAL.
        unsafe { libc::atexit(close_all) };
    }
}

/// Returns whether this process is a fork of one that had started a node. RocksDB's process-wide thread pools then
/// count threads that do not exist, so no node can run.
pub(super) fn is_forked_from_node() -> bool {
    ![0, std::process::id()].contains(&NODE_PROCESS.load(Ordering::Acquire))
}

extern "C" fn close_all() {
    if is_forked_from_node() {
        return;
    }
    let sources = std::mem::take(&mut *SOURCES.lock().unwrap_or_else(PoisonError::into_inner));
    for source in sources.iter().filter_map(Weak::upgrade) {
        // The next open recovers from a failed shutdown.
        let _ = source.close();
    }
}
