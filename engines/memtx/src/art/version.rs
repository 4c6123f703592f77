//! Row versions, which are also the leaves of the tree.
//!
//! ```text
//!  0        8        16       20       24           24+key_len      24+key_len+row_len
//! +--------+--------+--------+--------+------------+---------------+
//! | older  |   at   |key_len | row_len| key bytes  |  row bytes    |     one allocation, align 8
//! +--------+--------+--------+--------+------------+---------------+
//! ```
//! A tree slot points to the newest version of its key, and `older` links to earlier ones. Each version repeats the
//! key, so that reading the newest costs one cache miss instead of two. Older versions exist only while a snapshot
//! needs them. After publication only `older` changes: to null, to an even older version, or to a copy of the same
//! version in the [`History`].
//!
//! The top bits of the two lengths record where a version is stored: in its own allocation, in a chunk of the
//! [`History`], or in a mapped window of the checkpoint file ([`slab`]).

use std::marker::PhantomData;
use std::ptr::{self, NonNull};

use cairn_engine_api::Timestamp;

use super::history::{self, History};
use super::slab;
use crate::sync::{AccessCheck, AtomicPtr, Guard, Layout, Ordering, alloc, dealloc, handle_alloc_error};

/// The maximum length of a row or a key: 1 GiB, which is PostgreSQL's limit for a field.
pub(crate) const LENGTH_MAX: usize = 1 << 30;

/// The flag in `row_len` that marks a version stored in a chunk of the [`History`].
const IN_HISTORY: u32 = 1 << 31;
/// The flag in `key_len` that marks a version stored in a window of a slab. Such a version is the only or the oldest
/// one in its chain.
pub(super) const IN_WINDOW: u32 = 1 << 31;

/// The size of a version with a short key and a short row.
const SHORT_BYTES: usize = size_of::<Version>() + 16;
const CACHE_LINE_BYTES: usize = 64;

/// `row_len` of a tombstone.
const TOMBSTONE: u32 = IN_HISTORY - 1;

const _: () = assert!(LENGTH_MAX < TOMBSTONE as usize && LENGTH_MAX < IN_WINDOW as usize);

#[repr(C)]
pub(super) struct Version {
    pub(super) older: AtomicPtr<Version>,
    pub(super) at: Timestamp,
    pub(super) key_len: u32,
    pub(super) row_len: u32,
    access_check: AccessCheck,
}

#[cfg(not(cairn_loom))]
const _: () = assert!(size_of::<Version>() == 24);

impl Version {
    /// Returns the key's length.
    #[inline]
    fn key_len(&self) -> usize {
        (self.key_len & !IN_WINDOW) as usize
    }

    /// Returns the row's length, or `None` for a tombstone.
    #[inline]
    fn row_len(&self) -> Option<usize> {
        let length = self.row_len & !IN_HISTORY;
        (length != TOMBSTONE).then_some(length as usize)
    }
}

/// A reference to a version that stays allocated for `'g`. It is held by a pinned reader or by the writer that owns the
/// version.
#[derive(Clone, Copy)]
pub(crate) struct VersionRef<'g> {
    raw: NonNull<Version>,
    life: PhantomData<&'g Guard>,
}

impl<'g> VersionRef<'g> {
    /// Allocates an unpublished version. A `row` of `None` makes a tombstone.
    ///
    /// The result lives until [`Self::free`]: the caller picks `'g` and hands the version to a tree or frees it.
    pub(crate) fn allocate(key: &[u8], row: Option<&[u8]>, at: Timestamp) -> Self {
        assert!(key.len() <= LENGTH_MAX && row.is_none_or(|row| row.len() <= LENGTH_MAX), "lengths are checked before");
        let layout = layout(key.len(), row.map_or(0, <[u8]>::len));
        // SAFETY: the layout's size is nonzero, because it holds at least the header.
        let raw = NonNull::new(unsafe { alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout));
        // SAFETY: `raw` is a fresh allocation of `layout`, which was computed from key and row.
        unsafe { Self::write(raw, key, row, at, 0) }
    }

    /// Allocates an unpublished tombstone in the history area, unless its key is too long.
    pub(super) fn tombstone(key: &[u8], at: Timestamp, history: &mut History) -> Option<Self> {
        let raw = history.place(size_of::<Version>() + key.len())?;
        // SAFETY: the allocation is exclusively owned, and large enough for the key without a row.
        Some(unsafe { Self::write(raw, key, None, at, IN_HISTORY) })
    }

    /// Copies this version, without its older ones, to the history area. Returns `None` if it is too large, is already
    /// there, or is in a window, which is also freed as a whole.
    pub(super) fn copy_to(self, history: &mut History) -> Option<Self> {
        if self.is_in_history() || self.is_in_window() {
            return None;
        }
        let raw = history.place(self.bytes())?;
        // SAFETY: the allocation is exclusively owned, and large enough for the same key and row.
        let copy = unsafe { Self::write(raw, self.key(), self.row(), self.at(), IN_HISTORY) };
        copy.header().older.store(self.header().older.load(Ordering::Acquire), Ordering::Release);
        Some(copy)
    }

    /// Initializes a version at `raw`. The version takes ownership of that memory.
    ///
    /// # Safety
    /// `raw` is aligned for Version, has room for the header, key and row, and is owned exclusively.
    unsafe fn write(raw: NonNull<u8>, key: &[u8], row: Option<&[u8]>, at: Timestamp, flag: u32) -> Self {
        let raw = raw.cast::<Version>();
        let row_bytes = row.unwrap_or_default();
        let row_len = flag | if row.is_some() { row_bytes.len() as u32 } else { TOMBSTONE };
        let older = AtomicPtr::new(ptr::null_mut());
        let header = Version { older, at, key_len: key.len() as u32, row_len, access_check: AccessCheck::new() };
        // SAFETY: the caller guarantees the room, and exclusively owned memory overlaps neither the key nor the row.
        unsafe {
            raw.write(header);
            let tail = raw.add(1).cast::<u8>();
            tail.copy_from_nonoverlapping(NonNull::from(key).cast(), key.len());
            tail.add(key.len()).copy_from_nonoverlapping(NonNull::from(row_bytes).cast(), row_bytes.len());
        }
        Self { raw, life: PhantomData }
    }

    /// Restores a version from the result of [`Self::into_raw`].
    ///
    /// # Safety
    /// The version is not freed during `'g`.
    #[inline]
    pub(crate) unsafe fn from_raw(raw: *mut u8) -> Self {
        // SAFETY: `into_raw` never returns null.
        Self { raw: unsafe { NonNull::new_unchecked(raw.cast()) }, life: PhantomData }
    }

    /// Returns the address to store in a tree slot; its three low bits are zero.
    #[inline]
    pub(crate) fn into_raw(self) -> *mut u8 {
        self.raw.as_ptr().cast()
    }

    #[inline]
    fn header(self) -> &'g Version {
        // SAFETY: allocated for `'g` (type invariant), and only its atomic field changes.
        let header = unsafe { self.raw.as_ref() };
        header.access_check.read();
        header
    }

    /// Prefetches the first bytes of the version, which may span two cache lines.
    #[inline]
    pub(crate) fn prefetch(self) {
        self.prefetch_at(0);
        self.prefetch_at(SHORT_BYTES - 1);
    }

    /// Prefetches what [`Self::prefetch`] omits of a key and a row that together have about `bytes` bytes.
    #[inline]
    pub(crate) fn prefetch_row(self, bytes: usize) {
        for line in 1..=(size_of::<Version>() + bytes).div_ceil(CACHE_LINE_BYTES) {
            self.prefetch_at(line * CACHE_LINE_BYTES);
        }
    }

    #[inline]
    fn prefetch_at(self, offset: usize) {
        let address = self.raw.as_ptr().cast::<i8>().wrapping_add(offset);
        #[cfg(target_arch = "x86_64")]
        {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            // SAFETY: a prefetch never faults and changes nothing; SSE is part of every x86_64 processor.
            unsafe { _mm_prefetch::<_MM_HINT_T0>(address) };
        }
        #[cfg(not(target_arch = "x86_64"))]
        let _ = address;
    }

    /// Returns the version's key.
    #[inline]
    pub(crate) fn key(self) -> &'g [u8] {
        let length = self.header().key_len();
        // SAFETY: `write` stored `key_len` initialized bytes after the header, and they never change.
        unsafe { std::slice::from_raw_parts(self.tail().as_ptr(), length) }
    }

    /// Returns the address of the key.
    #[inline]
    fn tail(self) -> NonNull<u8> {
        // SAFETY: a version's header and payload are allocated together, so the end of the header is in bounds.
        unsafe { self.raw.add(1).cast() }
    }

    /// Returns whether this is a version of `key`.
    #[inline]
    pub(crate) fn has_key(self, key: &[u8]) -> bool {
        let own = self.key();
        if own.len() != key.len() {
            return false;
        }
        // Compare integers and short composite keys as two overlapping words, which avoids a function call.
        match (own.first_chunk::<8>(), own.last_chunk::<8>(), key.first_chunk::<8>(), key.last_chunk::<8>()) {
            (Some(own_first), Some(own_last), Some(first), Some(last)) if own.len() <= 16 => {
                own_first == first && own_last == last
            }
            _ => own == key,
        }
    }

    /// Returns the row's bytes, or `None` for a tombstone.
    #[inline]
    pub(crate) fn row(self) -> Option<&'g [u8]> {
        self.key_and_row().map(|(bytes, key_len)| &bytes[key_len..])
    }

    /// Returns the key and the row as one contiguous slice, with the key's length. Returns `None` for a tombstone.
    #[inline]
    pub(crate) fn key_and_row(self) -> Option<(&'g [u8], usize)> {
        let header = self.header();
        let row_len = header.row_len()?;
        let key_len = header.key_len();
        let start = self.tail().as_ptr();
        // SAFETY: `write` stored the key and the row contiguously, both initialized, and they never change.
        Some((unsafe { std::slice::from_raw_parts(start, key_len + row_len) }, key_len))
    }

    /// Returns whether this version is a deletion.
    #[inline]
    pub(crate) fn is_tombstone(self) -> bool {
        self.header().row_len().is_none()
    }

    /// Returns whether it is stored in the history area.
    #[inline]
    fn is_in_history(self) -> bool {
        self.header().row_len & IN_HISTORY != 0
    }

    /// Returns whether it is stored in a mapped window.
    #[inline]
    fn is_in_window(self) -> bool {
        self.header().key_len & IN_WINDOW != 0
    }

    /// Returns the commit timestamp.
    #[inline]
    pub(crate) fn at(self) -> Timestamp {
        self.header().at
    }

    /// Returns the next older version, unless it was trimmed.
    #[inline]
    pub(crate) fn older(self) -> Option<Self> {
        let raw = self.header().older.load(Ordering::Acquire);
        // A trimmed version is freed only after every guard that was pinned during `'g` has been dropped.
        NonNull::new(raw).map(|raw| Self { raw, life: PhantomData })
    }

    /// Returns the newest version at or before `at`, which is the one visible to that snapshot.
    #[inline]
    pub(crate) fn visible(self, at: Timestamp) -> Option<Self> {
        let mut version = self;
        while version.at() > at {
            version = version.older()?;
        }
        Some(version)
    }

    /// Writer only, before publication: links this version to its predecessor `older`.
    pub(crate) fn link(self, older: VersionRef<'_>) {
        self.header().older.store(older.raw.as_ptr(), Ordering::Release);
    }

    /// Writer only: unlinks `next`, the next older version. That one keeps its own link, for the readers that are on it.
    pub(super) fn bypass(self, next: Self) {
        self.header().older.store(next.header().older.load(Ordering::Acquire), Ordering::Release);
    }

    /// Writer only: unlinks and returns the chain of older versions.
    pub(crate) fn cut(self) -> Option<Self> {
        let older = self.older();
        if older.is_some() {
            self.header().older.store(ptr::null_mut(), Ordering::Release);
        }
        older
    }

    /// Returns the number of bytes allocated for this version.
    #[inline]
    pub(crate) fn bytes(self) -> usize {
        let header = self.header();
        version_bytes(header.key_len(), header.row_len().unwrap_or(0))
    }

    /// Frees this version without its older ones, and returns the bytes released. For a version in the history area or
    /// in a window, that is zero unless it was the last one there.
    ///
    /// # Safety
    /// The version is unreachable, and no reference to it is used again.
    pub(crate) unsafe fn free(self) -> usize {
        let bytes = self.bytes();
        let layout = layout(bytes - size_of::<Version>(), 0);
        let (in_history, in_window) = (self.is_in_history(), self.is_in_window());
        self.header().access_check.end();
        if in_window {
            // SAFETY: only versions in windows have this flag, and the caller guarantees exclusive access.
            return unsafe { slab::release(self.raw.cast()) };
        }
        if in_history {
            // SAFETY: only versions in the history area have this flag, and the caller guarantees exclusive access.
            return unsafe { history::release(self.raw.cast()) };
        }
        // SAFETY: `allocate` allocated it with exactly this size, and the caller guarantees exclusive access.
        unsafe { dealloc(self.raw.as_ptr().cast(), layout) };
        bytes
    }
}

/// Returns the size of a version with the given key and row lengths.
pub(crate) const fn version_bytes(key_len: usize, row_len: usize) -> usize {
    size_of::<Version>() + key_len + row_len
}

fn layout(key_len: usize, row_len: usize) -> Layout {
    Layout::from_size_align(version_bytes(key_len, row_len), align_of::<Version>())
        .expect("two lengths of at most 1 GiB fit an allocation")
}
