//! An ordered map from `u64` to `Arc<T>` over congee, for one writer and many readers.
//!
//! Every value in the tree is a pointer from [`Arc::into_raw`], so the tree owns one reference. A replaced or removed
//! reference is released only after all readers that were pinned at that time have unpinned.

use std::marker::PhantomData;
use std::ptr::with_exposed_provenance;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use congee::U64Congee;
use congee::epoch::{Guard, pin};

/// Maximum number of entries that one range scan returns.
pub(crate) const CHUNK_ENTRIES: usize = 64;

pub(crate) struct Index<T: Send + Sync + 'static> {
    tree: U64Congee<usize>,
    /// Sequence lock: odd while the writer adds or removes a key. congee's range scan does not recheck a node's version
    /// after skipping entries, so it can miss a key that a concurrent insert or remove shifts within the node.
    sequence: AtomicU64,
    values: PhantomData<Arc<T>>,
}

/// The first entries of a key range, in ascending order.
pub(crate) struct Chunk<T> {
    pub(crate) entries: Vec<(u64, Arc<T>)>,
    /// The key at which to resume, or `None` if `entries` covers the whole range.
    pub(crate) next: Option<u64>,
}

impl<T: Send + Sync + 'static> Index<T> {
    pub(crate) fn new() -> Self {
        Self { tree: U64Congee::new(), sequence: AtomicU64::new(0), values: PhantomData }
    }

    pub(crate) fn get<'a>(&'a self, key: u64, guard: &'a Guard) -> Option<&'a T> {
        let address = self.tree.get(key, guard)?;
        // SAFETY: the address was in the tree while `guard` was pinned, and neither the guard nor the tree can be
        // dropped during `'a`, so the tree's reference has not been released.
        Some(unsafe { &*with_exposed_provenance::<T>(address) })
    }

    /// Returns a reference that remains valid without an epoch guard.
    pub(crate) fn get_owned(&self, key: u64) -> Option<Arc<T>> {
        let guard = pin();
        let address = self.tree.get(key, &guard)?;
        // SAFETY: the address was in the tree while `guard` was pinned, and it still is pinned.
        Some(unsafe { clone_value(address) })
    }

    /// Adds a key that is not in the map.
    pub(crate) fn insert(&self, key: u64, value: Arc<T>, guard: &Guard) {
        self.change_keys(|| self.replace(key, value, guard));
    }

    /// Replaces the value of a key that is in the map. No entry moves, so range scans need not retry.
    pub(crate) fn replace(&self, key: u64, value: Arc<T>, guard: &Guard) {
        let address = Arc::into_raw(value).expose_provenance();
        let old = self.tree.insert(key, address, guard).expect("congee's default allocator returns no errors");
        if let Some(old) = old {
            // SAFETY: the tree returned this address when it stopped storing it.
            unsafe { release_later::<T>(old, guard) };
        }
    }

    pub(crate) fn remove(&self, key: u64, guard: &Guard) {
        if let Some(old) = self.change_keys(|| self.tree.remove(key, guard)) {
            // SAFETY: the tree returned this address when it stopped storing it.
            unsafe { release_later::<T>(old, guard) };
        }
    }

    fn change_keys<R>(&self, change: impl FnOnce() -> R) -> R {
        self.sequence.fetch_add(1, Ordering::Relaxed);
        fence(Ordering::Release);
        let result = change();
        self.sequence.fetch_add(1, Ordering::Release);
        result
    }

    /// Returns the first entries of `first..=last`. The chunk is empty only if the range is.
    pub(crate) fn range(&self, first: u64, last: u64) -> Chunk<T> {
        if first >= last {
            let value = if first == last { self.get_owned(first) } else { None };
            return Chunk { entries: value.map(|value| (first, value)).into_iter().collect(), next: None };
        }
        let guard = pin();
        let mut buffer = [([0; 8], 0); CHUNK_ENTRIES];
        let (count, is_full) = self.scan_from(first, &mut buffer, &guard);
        let found = buffer[..count].iter().map(|(key, address)| (u64::from_be_bytes(*key), *address));
        let mut entries = Vec::with_capacity(count);
        for (key, address) in found.take_while(|(key, _)| *key <= last) {
            // SAFETY: the address was in the tree while `guard` was pinned, and it still is pinned.
            entries.push((key, unsafe { clone_value(address) }));
        }
        if is_full {
            let end = u64::from_be_bytes(buffer[count - 1].0);
            return Chunk { entries, next: (end < last).then(|| end + 1) };
        }
        // congee's upper bound is exclusive, so its scans never return the largest key.
        if last == u64::MAX {
            entries.extend(self.get_owned(last).map(|value| (last, value)));
        }
        Chunk { entries, next: None }
    }

    /// Fills the start of `buffer` with the entries from `first` on. Returns their number, and whether the scan stopped
    /// because it reached its limit.
    fn scan_from(&self, first: u64, buffer: &mut [([u8; 8], usize)], guard: &Guard) -> (usize, bool) {
        let mut limit = buffer.len();
        loop {
            let before = self.sequence.load(Ordering::Acquire);
            if before.is_multiple_of(2) {
                // No upper bound is passed: if both bounds diverge within a node's prefix, congee walks that node's
                // subtree from its start instead of seeking.
                let count = self.tree.range(first, u64::MAX, &mut buffer[..limit], guard);
                fence(Ordering::Acquire);
                if self.sequence.load(Ordering::Relaxed) == before {
                    return (count, count == limit);
                }
            }
            // A shorter scan is more likely to fit between two changes.
            if limit > 1 {
                limit /= 2;
            } else {
                std::thread::yield_now();
            }
        }
    }

    /// Iterates over all entries in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, Arc<T>)> {
        let mut next = Some(0);
        let chunks = std::iter::from_fn(move || {
            let chunk = self.range(next?, u64::MAX);
            next = chunk.next;
            Some(chunk.entries)
        });
        chunks.flatten()
    }
}

impl<T: Send + Sync + 'static> Drop for Index<T> {
    fn drop(&mut self) {
        for (_, value) in self.iter() {
            // SAFETY: this releases the tree's own reference. The iterator visits each entry once, and nothing reads
            // the tree's values afterwards.
            unsafe { Arc::decrement_strong_count(Arc::as_ptr(&value)) };
        }
    }
}

/// Returns a new reference to a value of the tree.
///
/// # Safety
/// `address` came from `Arc::<T>::into_raw`, and that reference has not been released.
unsafe fn clone_value<T>(address: usize) -> Arc<T> {
    let pointer = with_exposed_provenance::<T>(address);
    // SAFETY: the caller guarantees that the allocation is alive. The new `Arc` owns the added count.
    unsafe {
        Arc::increment_strong_count(pointer);
        Arc::from_raw(pointer)
    }
}

/// Releases the tree's reference to a value after all currently pinned readers have unpinned.
///
/// # Safety
/// `address` came from `Arc::<T>::into_raw`, is no longer in the tree, and is released only once.
unsafe fn release_later<T: Send + Sync + 'static>(address: usize, guard: &Guard) {
    // SAFETY: the caller passes ownership of the reference.
    let value = unsafe { Arc::from_raw(with_exposed_provenance::<T>(address)) };
    guard.defer(move || drop(value));
}
