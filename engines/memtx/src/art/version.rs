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
//! needs them. After publication only `older` changes, either to null or to a copy of the same version in the
//! [`History`].
//!
//! The top bits of the two lengths record where a version is stored: in its own allocation, in a chunk of the
//! [`History`], or in a mapped window of the checkpoint file ([`slab`]).

use std::marker::PhantomData;
use std::ptr::{self, NonNull};

use cairn_engine_api::Timestamp;

use super::history::{self, History};
use super::slab;
use crate::sync::{AccessCheck, AtomicPtr, Guard, Layout, Ordering, alloc, dealloc, handle_alloc_error};

/// Longest row and longest key that a version can hold: 1 GiB, PostgreSQL's own limit for a field.
pub(crate) const LENGTH_MAX: usize = 1 << 30;

/// Bit of `row_len`: this version lies in a chunk of the [`History`].
const IN_HISTORY: u32 = 1 << 31;
/// Bit of `key_len`: this version lies in a window of a slab. It is alone on its key's chain, or the oldest.
pub(super) const IN_WINDOW: u32 = 1 << 31;

/// Bytes of a version with a short key and a short row.
const SHORT_BYTES: usize = size_of::<Version>() + 16;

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
    /// The key's length.
    #[inline]
    fn key_len(&self) -> usize {
        (self.key_len & !IN_WINDOW) as usize
    }

    /// The row's length; `None` for a tombstone.
    #[inline]
    fn row_len(&self) -> Option<usize> {
        let length = self.row_len & !IN_HISTORY;
        (length != TOMBSTONE).then_some(length as usize)
    }
}

/// A version that stays allocated for `'g`: its reader is pinned, or its holder is the writer that owns it.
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
        // SAFETY: the layout is never empty, it holds at least the header.
        let raw = NonNull::new(unsafe { alloc(layout) }).unwrap_or_else(|| handle_alloc_error(layout));
        // SAFETY: `raw` is a fresh allocation of `layout`, which was computed from key and row.
        unsafe { Self::write(raw, key, row, at, 0) }
    }

    /// Allocates an unpublished tombstone in the history area, unless its key is too long.
    pub(super) fn bury(key: &[u8], at: Timestamp, history: &mut History) -> Option<Self> {
        let raw = history.place(size_of::<Version>() + key.len())?;
        // SAFETY: the place is ours, and large enough for the key without a row.
        Some(unsafe { Self::write(raw, key, None, at, IN_HISTORY) })
    }

    /// Copies this version, without its older ones, to the history area. Returns `None` if it is too large, is already
    /// there, or is in a window, which is also freed as a whole.
    pub(super) fn copy_to(self, history: &mut History) -> Option<Self> {
        if self.is_in_history() || self.is_in_window() {
            return None;
        }
        let raw = history.place(self.bytes())?;
        // SAFETY: the place is ours, and large enough for the same key and row.
        let copy = unsafe { Self::write(raw, self.key(), self.row(), self.at(), IN_HISTORY) };
        copy.header().older.store(self.header().older.load(Ordering::Acquire), Ordering::Release);
        Some(copy)
    }

    /// Writes a version into memory that is its own from now on.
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
        // SAFETY: `into_raw` never gives null.
        Self { raw: unsafe { NonNull::new_unchecked(raw.cast()) }, life: PhantomData }
    }

    /// The address to store in a tree slot; its three low bits are zero.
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
        #[cfg(target_arch = "x86_64")]
        {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            // SAFETY: a prefetch never faults and changes nothing; SSE is part of every x86_64 processor.
            unsafe {
                _mm_prefetch::<_MM_HINT_T0>(self.raw.as_ptr().cast());
                _mm_prefetch::<_MM_HINT_T0>(self.raw.as_ptr().cast::<i8>().wrapping_add(SHORT_BYTES - 1));
            }
        }
    }

    /// The key that this is a version of.
    #[inline]
    pub(crate) fn key(self) -> &'g [u8] {
        let length = self.header().key_len();
        // SAFETY: `write` put `key_len` initialized bytes behind the header; they never change.
        unsafe { std::slice::from_raw_parts(self.tail().as_ptr(), length) }
    }

    /// Where the key begins.
    #[inline]
    fn tail(self) -> NonNull<u8> {
        // SAFETY: every version is allocated with its header and what follows it, so the end of the header is inside.
        unsafe { self.raw.add(1).cast() }
    }

    /// Returns whether this is a version of `key`.
    #[inline]
    pub(crate) fn has_key(self, key: &[u8]) -> bool {
        let own = self.key();
        if own.len() != key.len() {
            return false;
        }
        // Integers and short composites: two overlapping words instead of a call.
        match (own.first_chunk::<8>(), own.last_chunk::<8>(), key.first_chunk::<8>(), key.last_chunk::<8>()) {
            (Some(own_first), Some(own_last), Some(first), Some(last)) if own.len() <= 16 => {
                own_first == first && own_last == last
            }
            _ => own == key,
        }
    }

    /// The row's bytes; `None` for a tombstone.
    #[inline]
    pub(crate) fn row(self) -> Option<&'g [u8]> {
        self.key_and_row().map(|(bytes, key_len)| &bytes[key_len..])
    }

    /// Key and row, which lie side by side, and the key's length; `None` for a tombstone.
    #[inline]
    pub(crate) fn key_and_row(self) -> Option<(&'g [u8], usize)> {
        let header = self.header();
        let row_len = header.row_len()?;
        let key_len = header.key_len();
        let start = self.tail().as_ptr();
        // SAFETY: `write` put key and row, both initialized, one behind the other; they never change.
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

    /// When it was committed.
    #[inline]
    pub(crate) fn at(self) -> Timestamp {
        self.header().at
    }

    /// The version before this one, unless it was trimmed.
    #[inline]
    pub(crate) fn older(self) -> Option<Self> {
        let raw = self.header().older.load(Ordering::Acquire);
        // A trimmed version is freed only after every guard of `'g`'s time is gone.
        NonNull::new(raw).map(|raw| Self { raw, life: PhantomData })
    }

    /// The newest version at or before `at`: what a snapshot sees of this key.
    #[inline]
    pub(crate) fn visible(self, at: Timestamp) -> Option<Self> {
        let mut version = self;
        while version.at() > at {
            version = version.older()?;
        }
        Some(version)
    }

    /// Writer only, before publication: puts this version in front of `older`.
    pub(crate) fn link(self, older: VersionRef<'_>) {
        self.header().older.store(older.raw.as_ptr(), Ordering::Release);
    }

    /// Writer only: unlinks and returns the chain of older versions.
    pub(crate) fn cut(self) -> Option<Self> {
        let older = self.older();
        if older.is_some() {
            self.header().older.store(ptr::null_mut(), Ordering::Release);
        }
        older
    }

    /// Bytes allocated for this version.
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

/// Bytes of a version with a key and a row of these lengths.
pub(crate) const fn version_bytes(key_len: usize, row_len: usize) -> usize {
    size_of::<Version>() + key_len + row_len
}

fn layout(key_len: usize, row_len: usize) -> Layout {
    Layout::from_size_align(version_bytes(key_len, row_len), align_of::<Version>())
        .expect("two lengths of at most 1 GiB fit an allocation")
}
