//! Memory-mapped rows. After startup, rows stay in the checkpoint file's pages until they change.
//!
//! Copying the rows would take time and duplicate the OS page cache. Instead, each 256 KiB *window* of the file is
//! mapped read-only and locked, so its pages are resident before the first use and never cause I/O. If the process may
//! not lock memory, the rows are copied. Windows are mapped at fixed addresses in an aligned *slab*, so that a
//! version's address identifies its window and each window can be unmapped separately. That needs `libc::mmap` rather
//! than memmap2.
//!
//! ```text
//!   slab   +------------------+----------+----------+----------+---- ... ----+
//!          | head             | window 1 | window 2 |    -     |  window 4   |     1 GiB, aligned to its size
//!          +------------------+----------+----------+----------+---- ... ----+
//!            reference counts
//! ```
//! A version in a window is never modified: only `older` ever changes, and a checkpoint has one version per key.
//! Freeing a version decrements its window's count. The last version unmaps the window, and the last window unmaps the
//! slab. One unchanged row retains its whole window, as in the [`History`](super::History).

use std::ops::Range;
use std::os::fd::RawFd;
use std::ptr::NonNull;

use cairn_engine_api::Timestamp;

use super::laid_out::{self, LaidOut, Versions};
use super::leaves::{Fork, Leaves};
use super::version::{VersionRef, version_bytes};
use crate::sync::{AtomicU64, Layout, Ordering, map_file, map_over, reserve, unmap, withdraw};

/// The size of a window in bytes.
pub(crate) const WINDOW_BYTES: usize = 256 << 10;
/// The size and alignment of a slab in bytes.
const SLAB_BYTES: usize = 1 << 30;
/// The number of windows per slab. The header occupies the space of one more.
const WINDOWS: usize = SLAB_BYTES / WINDOW_BYTES - 1;

/// The header of a slab.
#[repr(C)]
struct Head {
    /// The number of mapped windows, plus one while [`Slabs`] exists.
    windows: AtomicU64,
    /// For each window, the number of live versions and [`Window`] values. The first entry is the header's and stays 0.
    holders: [AtomicU64; WINDOWS + 1],
}

const HEAD_BYTES: usize = size_of::<Head>().next_multiple_of(4096);
const _: () = assert!(HEAD_BYTES <= WINDOW_BYTES && align_of::<Head>() <= SLAB_BYTES);

/// The slabs for the windows of one file. Windows in use outlive this value.
#[derive(Debug)]
pub(crate) struct Slabs {
    heads: Vec<NonNull<Head>>,
}

// SAFETY: a slab is not tied to a thread, and its counts are atomic.
unsafe impl Send for Slabs {}
// SAFETY: as above.
unsafe impl Sync for Slabs {}

impl Slabs {
    /// Reserves addresses for `windows` windows, or for fewer if the address space runs out.
    pub(crate) fn reserve(windows: usize) -> Self {
        Self { heads: (0..windows.div_ceil(WINDOWS)).map_while(|_| new_slab()).collect() }
    }

    /// Returns whether two windows are adjacent in memory, so that one call can map both.
    pub(crate) fn adjoin(first: usize, second: usize) -> bool {
        second == first + 1 && !second.is_multiple_of(WINDOWS)
    }

    /// Maps adjacent windows from a file. Each number can be used once. Maps none and returns `None` if there is no
    /// address for them, a number is in use, or mapping or locking fails.
    ///
    /// # Safety
    /// The file contains the windows consecutively from `offset`, and those bytes do not change while any of their
    /// versions is alive.
    pub(crate) unsafe fn map(&self, numbers: Range<usize>, file: RawFd, offset: u64) -> Option<Vec<Window>> {
        let slab = *self.heads.get(numbers.start / WINDOWS)?;
        let bytes = numbers.len() * WINDOW_BYTES;
        debug_assert!((numbers.start + 1..numbers.end).all(|second| Self::adjoin(second - 1, second)));
        // SAFETY: `self` keeps the slab alive, and the slab has this many windows after its header.
        let claim = |number| unsafe { claim(slab, 1 + number % WINDOWS) };
        // From here on, dropping the windows releases them.
        let windows = numbers.map(claim).collect::<Option<Vec<_>>>()?;
        // SAFETY: the windows were just claimed, are adjacent, and have nothing mapped yet.
        unsafe { map_file(windows.first()?.start, bytes, file, offset) }.then_some(windows)
    }

    /// Returns a window and its number of live versions, or `None` if it is not mapped.
    pub(crate) fn look(&self, number: usize) -> Option<(Window, u64)> {
        let slab = *self.heads.get(number / WINDOWS)?;
        let place = 1 + number % WINDOWS;
        // SAFETY: `self` keeps the slab alive. A window with a nonzero count is mapped, and the increment keeps it so.
        unsafe {
            let one_more = |holders: u64| (holders > 0).then_some(holders + 1);
            let alive =
                slab.as_ref().holders[place].fetch_update(Ordering::AcqRel, Ordering::Relaxed, one_more).ok()?;
            Some((Window { start: slab.cast::<u8>().add(place * WINDOW_BYTES) }, alive))
        }
    }
}

impl Drop for Slabs {
    fn drop(&mut self) {
        for slab in self.heads.drain(..) {
            // SAFETY: this releases the reference of `self` exactly once.
            unsafe { let_slab_go(slab) };
        }
    }
}

/// Claims an unmapped window of a slab. Returns `None` if it is in use.
///
/// # Safety
/// The caller owns a reference to the slab, and `place` is in range.
unsafe fn claim(slab: NonNull<Head>, place: usize) -> Option<Window> {
    // SAFETY: the caller's reference keeps the slab alive. The thread that raises the count from zero owns the window's
    // addresses, and no window is released before it has a nonzero count.
    unsafe {
        let head = slab.as_ref();
        head.holders[place].compare_exchange(0, 1, Ordering::Relaxed, Ordering::Relaxed).ok()?;
        head.windows.fetch_add(1, Ordering::Relaxed);
        Some(Window { start: slab.cast::<u8>().add(place * WINDOW_BYTES) })
    }
}

fn new_slab() -> Option<NonNull<Head>> {
    let raw = reserve(layout())?;
    // SAFETY: the addresses were just reserved, the header fits before the first window, and all zeros are a valid
    // header. On failure no other reference to the addresses exists.
    unsafe {
        if !map_over(raw, HEAD_BYTES) {
            unmap(raw, layout());
            return None;
        }
        let slab = raw.cast::<Head>();
        slab.as_ref().windows.store(1, Ordering::Relaxed);
        Some(slab)
    }
}

/// A mapped part of a file. This value and the versions in it keep it mapped.
pub(crate) struct Window {
    start: NonNull<u8>,
}

// SAFETY: a window is not tied to a thread, and its contents never change.
unsafe impl Send for Window {}

impl Window {
    /// Returns the window's contents.
    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: a window is fully mapped while its count is nonzero, and this value is counted. The file does not
        // change (contract of `Slabs::map`).
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), WINDOW_BYTES) }
    }

    /// Iterates over all versions stored from byte `from` on, including those that have since been freed.
    pub(crate) fn laid_out(&self, from: usize, at: Timestamp) -> Versions<'_> {
        Versions::of(&self.bytes()[from.next_multiple_of(laid_out::ALIGN)..], at)
    }

    /// Returns the `count` versions committed at `at` that start at byte `from`. Returns `None` unless the window
    /// contains exactly those, followed by zeros.
    pub(crate) fn leaves(&self, from: usize, count: u32, at: Timestamp) -> Option<Leaves> {
        let mut versions = self.laid_out(from, at);
        let mut place = from.next_multiple_of(laid_out::ALIGN);
        let mut leaves = Leaves::in_window((count as usize).min(WINDOW_BYTES / laid_out::ALIGN));
        // SAFETY: this value keeps the slab alive.
        let holders = unsafe {
            let (slab, number) = slab_of(self.start);
            &slab.as_ref().holders[number]
        };
        holders.fetch_add(count.into(), Ordering::Relaxed);
        let mut last = None;
        for LaidOut { key, row, whole } in versions.by_ref().take(count as usize) {
            // SAFETY: a valid, aligned version is at this address, and one of the counts added above keeps it mapped
            // until it is freed. Each version is taken once, because `place` only grows.
            let leaf = unsafe { VersionRef::from_raw(self.start.as_ptr().add(place)) };
            let fork = last.map_or(Some(Fork::default()), |last| Fork::between(last, key));
            leaves.add(leaf, fork, version_bytes(key.len(), row.len()));
            last = Some(key);
            place += whole.len();
        }
        let missing = count as usize - leaves.len();
        holders.fetch_sub(missing as u64, Ordering::Relaxed);
        (missing == 0 && versions.are_all()).then_some(leaves)
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        // SAFETY: this value owns one count, which is released once.
        unsafe { release(self.start) };
    }
}

/// Releases one count of the window that contains an address. Returns the bytes returned to the OS: the whole window or
/// zero.
///
/// # Safety
/// `raw` is the start of a window or of a version in it, whose count the caller owns and does not use again.
pub(super) unsafe fn release(raw: NonNull<u8>) -> usize {
    // SAFETY: the count keeps the window and the slab alive until here; the last owner unmaps the window after all
    // others.
    unsafe {
        let (slab, number) = slab_of(raw);
        if slab.as_ref().holders[number].fetch_sub(1, Ordering::AcqRel) > 1 {
            return 0;
        }
        withdraw(slab.cast::<u8>().add(number * WINDOW_BYTES), WINDOW_BYTES);
        let_slab_go(slab);
    }
    WINDOW_BYTES
}

/// Returns the slab that contains an address, and the number of the address's window in that slab.
///
/// # Safety
/// The address is in a window of a slab.
unsafe fn slab_of(raw: NonNull<u8>) -> (NonNull<Head>, usize) {
    let inside = raw.as_ptr().addr() % SLAB_BYTES;
    // SAFETY: a slab is aligned to its size, so it starts `inside` bytes earlier.
    (unsafe { raw.sub(inside) }.cast(), inside / WINDOW_BYTES)
}

/// # Safety
/// The caller owns a reference to the slab and does not use it again.
unsafe fn let_slab_go(slab: NonNull<Head>) {
    // SAFETY: the reference keeps the slab alive until here; the last owner unmaps it after all others.
    unsafe {
        if slab.as_ref().windows.fetch_sub(1, Ordering::AcqRel) == 1 {
            unmap(slab.cast(), layout());
        }
    }
}

fn layout() -> Layout {
    Layout::from_size_align(SLAB_BYTES, SLAB_BYTES).expect("a slab is a layout")
}

#[cfg(all(test, not(cairn_loom)))]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::os::fd::AsRawFd;

    use super::*;

    const AT: Timestamp = Timestamp(7);

    /// Creates a file of `windows` windows, each with 1,000 versions of 100 bytes that start at byte 64.
    fn file(windows: usize) -> File {
        let mut file = tempfile::tempfile().expect("a temporary file");
        for window in 0..windows {
            let mut bytes = vec![0; 64];
            for n in 0..1000u64 {
                laid_out::lay_out(&(window as u64 * 1000 + n).to_be_bytes(), &[window as u8; 68], AT, &mut bytes);
            }
            bytes.resize(WINDOW_BYTES, 0);
            file.write_all(&bytes).expect("the disk takes it");
        }
        file
    }

    fn map(slabs: &Slabs, file: &File, number: usize, offset: usize) -> Option<Window> {
        // SAFETY: the file is not written any more.
        unsafe { slabs.map(number..number + 1, file.as_raw_fd(), offset as u64) }?.pop()
    }

    /// Returns the window count of the first slab, which includes one for `slabs`.
    fn windows(slabs: &Slabs) -> u64 {
        // SAFETY: the reference that `slabs` owns keeps the slab mapped.
        unsafe { slabs.heads[0].as_ref() }.windows.load(Ordering::Relaxed)
    }

    #[test]
    fn a_window_stays_while_a_version_in_it_lives() {
        let file = file(3);
        let slabs = Slabs::reserve(3);
        let window = map(&slabs, &file, 1, WINDOW_BYTES).expect("this process may lock memory");
        assert!(map(&slabs, &file, 1, 0).is_none(), "each number once");
        let holders = || slabs.look(1).map(|(_, holders)| holders);
        let leaves = window.leaves(64, 1000, AT).expect("versions stand there");
        assert_eq!(holders(), Some(1001));
        drop(window);
        assert_eq!(leaves.first_key(), Some(&1000u64.to_be_bytes()[..]));
        assert_eq!((holders(), windows(&slabs)), (Some(1000), 2));
        let other = map(&slabs, &file, 2, 2 * WINDOW_BYTES).expect("as above");
        drop(leaves);
        assert_eq!((holders(), windows(&slabs)), (None, 2));
        drop(slabs);
        assert_eq!(other.bytes()[64..72], [0; 8]);
    }

    #[test]
    fn windows_that_adjoin_one_another_are_mapped_at_once() {
        let file = file(3);
        let slabs = Slabs::reserve(WINDOWS + 1);
        // SAFETY: the file is not written any more.
        let map_run = |numbers| unsafe { slabs.map(numbers, file.as_raw_fd(), 0) };
        let run = map_run(4..7).expect("this process may lock memory");
        let first_keys: Vec<_> =
            run.iter().map(|window| window.laid_out(64, AT).next().map(|version| version.key.to_vec())).collect();
        assert_eq!(first_keys, [0u64, 1000, 2000].map(|n| Some(n.to_be_bytes().to_vec())));
        assert!(map_run(2..5).is_none(), "number 4 is taken");
        assert!(slabs.look(2).is_none() && slabs.look(3).is_none() && slabs.look(4).is_some());
        assert!(Slabs::adjoin(4, 5) && !Slabs::adjoin(4, 6) && !Slabs::adjoin(WINDOWS - 1, WINDOWS));
    }

    #[test]
    fn windows_go_to_as_many_slabs_as_they_need() {
        let slabs = Slabs::reserve(WINDOWS + 1);
        assert_eq!(slabs.heads.len(), 2);
        let file = file(1);
        let last = map(&slabs, &file, WINDOWS, 0).expect("this process may lock memory");
        assert_eq!((windows(&slabs), slabs.look(WINDOWS).map(|(_, holders)| holders)), (1, Some(1)));
        assert!(map(&slabs, &file, 2 * WINDOWS, 0).is_none());
        drop(last);
        assert!(slabs.look(WINDOWS).is_none());
    }

    #[test]
    fn other_bytes_are_no_versions() {
        let file = file(1);
        let slabs = Slabs::reserve(1);
        let window = map(&slabs, &file, 0, 0).expect("this process may lock memory");
        assert!(window.leaves(64, 1001, AT).is_none(), "fewer than that");
        assert!(window.leaves(64, 999, AT).is_none(), "more than that");
        assert!(window.leaves(64, 1000, Timestamp(8)).is_none(), "of another snapshot");
        assert!(window.leaves(72, 1000, AT).is_none(), "wrong offset");
        assert!(window.leaves(64, 1000, AT).is_some());
    }
}
