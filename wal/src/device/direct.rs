//! Direct writes (`O_DIRECT`), which bypass the page cache.
//!
//! They save a copy of each page, which was measured at a tenth of a synced 256 KiB write. They need whole pages in the
//! file and in memory, so the log rewrites its last partial page and [`Buffer`](super::Buffer) is page-aligned.

use cairn_base::seam::DiskFile;

use super::uring::SUBMISSION_BYTES_MAX;
use super::{LogWrite, PAGE_BYTES};

/// Below this size, the overhead of a direct write exceeds the cost of the copy.
pub(super) const BYTES_MIN: usize = 16 << 10;

/// Returns whether this write should be direct. If so, sets `O_DIRECT` on its file until [`end`].
pub(super) fn begin(write: &LogWrite) -> bool {
    let bytes = write.bytes();
    let places = [bytes.len() as u64, write.offset, bytes.as_ptr().addr() as u64];
    let whole_pages = places.iter().all(|place| place.is_multiple_of(PAGE_BYTES as u64));
    // The linked sync ends the write, so all of it must fit into one submission.
    let fits = (BYTES_MIN..=SUBMISSION_BYTES_MAX).contains(&bytes.len());
    write.sync && whole_pages && fits && set(&*write.file, libc::O_DIRECT)
}

/// Switches the file back to buffered writes.
pub(super) fn end(file: &dyn DiskFile) {
    // This cannot fail, because setting the flag has just succeeded.
    set(file, 0);
}

/// Sets the status flags of an open file. Returns whether its file system supports them.
fn set(file: &dyn DiskFile, flags: libc::c_int) -> bool {
    // SAFETY: two integers for an open descriptor; no memory of ours is touched.
    file.raw_fd().is_some_and(|fd| unsafe { libc::fcntl(fd, libc::F_SETFL, flags) } == 0)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use cairn_base::seam::{Disk, OpenMode, RealDisk};

    use super::*;
    use crate::device::Buffer;

    /// Returns whether the file system of `path` supports direct writes.
    fn is_offered(path: &Path) -> bool {
        use std::os::unix::fs::OpenOptionsExt;
        std::fs::OpenOptions::new().write(true).custom_flags(libc::O_DIRECT).open(path).is_ok()
    }

    #[test]
    fn only_large_writes_of_whole_pages_are_direct() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        let file: Arc<dyn DiskFile> = RealDisk.open(&path, OpenMode::CreateNew).expect("create");
        let is_direct = |offset: usize, skip: usize, len: usize, sync: bool| {
            let mut buffer = Buffer::default();
            buffer.set_len(skip + len);
            let write = LogWrite { file: file.clone(), offset: offset as u64, buffer, skip, sync };
            let direct = begin(&write);
            end(&*file);
            direct
        };
        let expected = is_offered(&path);
        assert_eq!(is_direct(0, 0, BYTES_MIN, true), expected);
        assert_eq!(is_direct(3 * PAGE_BYTES, PAGE_BYTES, BYTES_MIN + PAGE_BYTES, true), expected);
        assert!(!is_direct(0, 0, BYTES_MIN - PAGE_BYTES, true), "small");
        assert!(!is_direct(0, 0, BYTES_MIN, false), "the system is to hold it");
        assert!(!is_direct(0, 0, BYTES_MIN + 512, true), "a part of a page");
        assert!(!is_direct(512, 0, BYTES_MIN, true), "inside a page of the file");
        assert!(!is_direct(0, 512, BYTES_MIN, true), "inside a page of memory");
    }
}
