//! The io_uring device, which completes durable writes without a thread of its own.
//!
//! A write carries `RWF_DSYNC`, so the write and its data sync are one operation. A write linked to an fsync measured
//! the same latency and more CPU time (`docs/decisions.md`). Short writes are continued, but a sync that may have
//! failed is never retried.
//!
//! A large group uses a [direct] write with a linked sync instead. With `RWF_DSYNC`, its sync would wait for the CPU
//! that received the disk interrupt, which may be busy running the core.

use std::io;
use std::os::fd::RawFd;

use io_uring::squeue::Flags;
use io_uring::{IoUring, Probe, opcode, types};

use super::eventfd::EventFd;
use super::{Buffer, LogDevice, LogWrite, LogWritten, direct};

/// The size of the submission queue: enough for one write, with spare entries.
const QUEUE_ENTRIES: u32 = 4;
/// Marks the completion of a linked sync.
const SYNC: u64 = 1;
/// Maximum bytes in one submission. The kernel writes at most 2^31 - 4096 at once anyway.
pub(super) const SUBMISSION_BYTES_MAX: usize = 1 << 30;

/// Writes through io_uring.
pub struct UringDevice {
    ring: IoUring,
    wake: EventFd,
    under_way: Option<UnderWay>,
    /// Whether the kernel can report a write and its linked sync with one completion (Linux 5.17).
    joins_completions: bool,
    /// Whether the submitting call would block on the disk. Determined at the first write.
    syncs_in_caller: Option<bool>,
}

/// Returns whether the file system accepts non-blocking buffered writes and then blocks in their sync. XFS and btrfs do
/// (`FOP_BUFFER_WASYNC`), and ext4 does not. On those, the write must be forced to a kernel thread.
fn syncs_in_caller(fd: RawFd) -> bool {
    const XFS: libc::c_long = 0x5846_5342;
    const BTRFS: libc::c_long = 0x9123_683e;
    // SAFETY: `statfs` is plain numbers, for which zeros are values.
    let mut found: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes into `found`, which outlives it.
    let known = unsafe { libc::fstatfs(fd, &raw mut found) } == 0;
    known && [XFS, BTRFS].contains(&(found.f_type as libc::c_long))
}

/// A write in flight. The buffer and the file must outlive it: see [`UringDevice::start`].
#[derive(Debug)]
struct UnderWay {
    write: LogWrite,
    done_bytes: usize,
    /// Whether it is a direct write with a linked sync.
    direct: bool,
    state: State,
}

/// The state of the last submission.
#[derive(Clone, Copy, Debug)]
enum State {
    /// It was submitted to the kernel, or may have been.
    Submitted,
    /// The write completed with this result.
    Completed(i32),
    /// The direct write completed in full, and its linked sync completed with this result.
    Synced(i32),
    /// It was never submitted to the kernel.
    Unsubmitted,
}

/// The next action after a submission has completed.
#[derive(Debug)]
enum Outcome {
    Ended(io::Result<()>),
    /// Submit the remainder.
    Continue,
}

impl UringDevice {
    /// Sets up a ring. Fails if the kernel or a sandbox forbids io_uring, or if it lacks the write operation (Linux
    /// 5.6).
    pub fn new() -> io::Result<Self> {
        let ring = IoUring::new(QUEUE_ENTRIES)?;
        let mut probe = Probe::new();
        ring.submitter().register_probe(&mut probe)?;
        if ![opcode::Write::CODE, opcode::Fsync::CODE].into_iter().all(|code| probe.is_supported(code)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let wake = EventFd::new()?;
        ring.submitter().register_eventfd(wake.raw())?;
        let joins_completions = ring.params().is_feature_skip_cqe_on_success();
        Ok(Self { ring, wake, under_way: None, joins_completions, syncs_in_caller: None })
    }

    /// Submits the remainder of the current write.
    fn start(&mut self) -> io::Result<()> {
        let Some(under_way) = &mut self.under_way else { return Ok(()) };
        under_way.state = State::Unsubmitted;
        let write = &under_way.write;
        let fd = write.file.raw_fd().ok_or_else(|| io::Error::other("io_uring needs a real file"))?;
        let left = &write.bytes()[under_way.done_bytes..];
        let length = left.len().min(SUBMISSION_BYTES_MAX);
        let entry = opcode::Write::new(types::Fd(fd), left.as_ptr(), length as u32)
            .offset(write.offset + under_way.done_bytes as u64);
        let entries = if under_way.direct {
            // Both produce one completion: the write's if it fails or is short, and otherwise the sync's.
            let write = entry.build().flags(Flags::IO_LINK | Flags::SKIP_SUCCESS);
            let sync = opcode::Fsync::new(types::Fd(fd)).flags(types::FsyncFlags::DATASYNC).build();
            &[write, sync.user_data(SYNC)][..]
        } else {
            let sync = if write.sync { libc::RWF_DSYNC } else { 0 };
            let entry = entry.rw_flags(sync).build();
            let waits = write.sync && *self.syncs_in_caller.get_or_insert_with(|| syncs_in_caller(fd));
            &[if waits { entry.flags(Flags::ASYNC) } else { entry }]
        };
        // SAFETY: the entries point into `under_way.write.buffer` and name the descriptor of `under_way.write.file`.
        // Both are owned by `self.under_way` and neither touched nor dropped while its state is `Submitted`: `advance`
        // gives them up only after the completion, `drop` waits for it, and `end` leaks them if waiting fails. A moved
        // device moves the buffer's handle, not its heap bytes.
        unsafe { self.ring.submission().push_multiple(entries) }.map_err(io::Error::other)?;
        under_way.state = State::Submitted;
        let count = entries.len();
        if self.enter(0)? < count && count > 1 {
            // A sync that is separated from its write does not cover it. Leak the buffer, which the kernel may still
            // read.
            std::mem::forget(self.under_way.take());
            return Err(io::Error::other("the kernel accepted a write but not the linked sync"));
        }
        Ok(())
    }

    /// Submits the queued entries and waits for `want` completions. Returns the number of entries submitted.
    fn enter(&self, want: usize) -> io::Result<usize> {
        loop {
            match self.ring.submit_and_wait(want) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                taken => return taken,
            }
        }
    }

    /// Consumes the completion, if it has arrived.
    fn reap(&mut self) {
        if let (Some(under_way), Some(completion)) = (&mut self.under_way, self.ring.completion().next()) {
            if under_way.direct {
                direct::end(&*under_way.write.file);
            }
            let result = completion.result();
            under_way.state =
                if completion.user_data() == SYNC { State::Synced(result) } else { State::Completed(result) };
            // No other operation is in flight, so this cannot lose a signal.
            self.wake.drain();
        }
    }

    /// Returns the write's completion, or submits its remainder after a partial write.
    fn advance(&mut self) -> Option<LogWritten> {
        self.reap();
        match self.under_way.as_mut()?.outcome()? {
            Outcome::Ended(result) => self.end(result),
            Outcome::Continue => match self.start() {
                Ok(()) => None,
                Err(error) => self.end(Err(error)),
            },
        }
    }

    fn end(&mut self, result: io::Result<()>) -> Option<LogWritten> {
        let under_way = self.under_way.take()?;
        if let State::Submitted = under_way.state {
            // Leak the buffer, because the kernel may still read it.
            std::mem::forget(under_way.write);
            return Some(LogWritten { result, buffer: Buffer::default() });
        }
        Some(LogWritten { result, buffer: under_way.write.buffer })
    }
}

impl UnderWay {
    /// Interprets the last completion. Returns `None` while there is none.
    fn outcome(&mut self) -> Option<Outcome> {
        let ended = |error| Some(Outcome::Ended(Err(error)));
        match self.state {
            State::Submitted => return None,
            State::Unsubmitted => return ended(io::Error::other("the write was never submitted")),
            State::Synced(0) => return Some(Outcome::Ended(Ok(()))),
            State::Synced(n) => return ended(io::Error::from_raw_os_error(-n)),
            // Nothing was synced yet, so a rejected or short direct write can be repeated as a buffered one.
            State::Completed(n) if self.direct && (n >= 0 || [-libc::EINVAL, -libc::EAGAIN].contains(&n)) => {
                self.direct = false;
                return Some(Outcome::Continue);
            }
            State::Completed(0) => return ended(io::ErrorKind::WriteZero.into()),
            State::Completed(n) if n > 0 => self.done_bytes += n as usize,
            // Nothing was written and so nothing was synced. This retry therefore does not repeat a sync.
            State::Completed(n) if n == -libc::EAGAIN => {}
            // Retry EINTR only without a sync, because it may have been the sync that was interrupted.
            State::Completed(n) if n == -libc::EINTR && !self.write.sync => {}
            State::Completed(n) => return ended(io::Error::from_raw_os_error(-n)),
        }
        let all = self.done_bytes == self.write.bytes().len();
        Some(if all { Outcome::Ended(Ok(())) } else { Outcome::Continue })
    }
}

impl LogDevice for UringDevice {
    fn submit(&mut self, write: LogWrite) -> io::Result<()> {
        assert!(self.under_way.is_none(), "one write at a time");
        assert!(!write.bytes().is_empty(), "there is something to write");
        let direct = self.joins_completions && direct::begin(&write);
        self.under_way = Some(UnderWay { write, done_bytes: 0, direct, state: State::Unsubmitted });
        self.start()
    }

    fn poll(&mut self) -> Option<LogWritten> {
        self.advance()
    }

    fn wait(&mut self) -> LogWritten {
        assert!(self.under_way.is_some(), "no write to wait for");
        loop {
            if let Some(written) = self.advance() {
                return written;
            }
            if let Err(error) = self.enter(1)
                && let Some(written) = self.end(Err(error))
            {
                return written;
            }
        }
    }

    fn wake_fd(&self) -> Option<RawFd> {
        Some(self.wake.raw())
    }
}

impl Drop for UringDevice {
    /// Waits for the write in flight, because the kernel reads its buffer until it completes.
    fn drop(&mut self) {
        if self.under_way.is_some() {
            self.wait();
        }
    }
}

impl std::fmt::Debug for UringDevice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UringDevice").field("under_way", &self.under_way).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cairn_base::seam::sim::SimDisk;
    use cairn_base::seam::{Disk, DiskFile, OpenMode, RealDisk};

    use super::*;

    fn simulated_file() -> Arc<dyn DiskFile> {
        SimDisk::new().open(std::path::Path::new("/x"), OpenMode::Create).expect("create")
    }

    /// Containers often forbid `io_uring`. `.config/nextest.toml` shows the output of the tests that call this
    /// function.
    fn device_or_skip() -> Option<UringDevice> {
        UringDevice::new().inspect_err(|error| eprintln!("SKIPPED: io_uring is not available: {error}")).ok()
    }

    fn ten_bytes(sync: bool) -> LogWrite {
        LogWrite { file: simulated_file(), offset: 0, buffer: Buffer::from(&[0; 10][..]), skip: 0, sync }
    }

    /// Returns the outcome of a ten-byte write that completes with `result` after `done_bytes` were already written.
    fn outcome(sync: bool, done_bytes: usize, result: i32) -> (Outcome, usize) {
        let write = ten_bytes(sync);
        let mut under_way = UnderWay { write, done_bytes, direct: false, state: State::Completed(result) };
        (under_way.outcome().expect("it completed"), under_way.done_bytes)
    }

    #[test]
    fn short_and_interrupted_writes_go_on() {
        for sync in [false, true] {
            assert!(matches!(outcome(sync, 0, 4), (Outcome::Continue, 4)));
            assert!(matches!(outcome(sync, 4, 5), (Outcome::Continue, 9)));
            assert!(matches!(outcome(sync, 4, -libc::EAGAIN), (Outcome::Continue, 4)));
            assert!(matches!(outcome(sync, 4, 6), (Outcome::Ended(Ok(())), 10)));
        }
        assert!(matches!(outcome(false, 4, -libc::EINTR), (Outcome::Continue, 4)));
    }

    #[test]
    fn failures_are_final() {
        let error = |result| match outcome(true, 0, result).0 {
            Outcome::Ended(Err(error)) => error,
            other => panic!("{other:?}"),
        };
        assert_eq!(error(0).kind(), io::ErrorKind::WriteZero);
        assert_eq!(error(-libc::ENOSPC).kind(), io::ErrorKind::StorageFull);
        assert_eq!(error(-libc::EIO).raw_os_error(), Some(libc::EIO));
        // It may have been the sync that was interrupted.
        assert_eq!(error(-libc::EINTR).raw_os_error(), Some(libc::EINTR));
    }

    #[test]
    fn a_direct_write_that_was_not_whole_is_repeated_through_the_systems_memory() {
        let direct = |state| UnderWay { write: ten_bytes(true), done_bytes: 0, direct: true, state };
        for result in [0, 4, -libc::EINVAL, -libc::EAGAIN] {
            let mut under_way = direct(State::Completed(result));
            assert!(matches!(under_way.outcome(), Some(Outcome::Continue)));
            assert_eq!((under_way.direct, under_way.done_bytes), (false, 0));
        }
        for state in [State::Completed(-libc::EIO), State::Synced(-libc::EIO)] {
            assert!(matches!(direct(state).outcome(), Some(Outcome::Ended(Err(_)))), "failures are final");
        }
        assert!(matches!(direct(State::Synced(0)).outcome(), Some(Outcome::Ended(Ok(())))));
    }

    /// Buffered and direct writes overwrite each other correctly.
    #[test]
    fn direct_writes_and_others_see_each_other() {
        let Some(mut device) = device_or_skip() else { return };
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let file = RealDisk.open(&temporary.path().join("file"), OpenMode::CreateNew).expect("create");
        let mut expected = vec![0; 1 << 20];
        file.write_at(&expected, 0).expect("write");
        for (byte, offset, len) in [
            (1, 0, 256 << 10),
            (2, 10, 128 << 10),
            (3, 8192, 64 << 10),
            (4, 8192, 60 << 10),
            (5, 4096, 300 << 10),
            (6, 0, 100_000),
        ] {
            expected[offset..][..len].fill(byte);
            let buffer = Buffer::from(&expected[offset..][..len]);
            let write = LogWrite { file: file.clone(), offset: offset as u64, buffer, skip: 0, sync: true };
            device.submit(write).expect("submit");
            device.wait().result.expect("written");
            let mut found = vec![0; expected.len()];
            file.read_exact_at(&mut found, 0).expect("read");
            assert!(found == expected, "{len} bytes at {offset}");
        }
    }

    /// The linked sync of a failed write is cancelled and leaves no completion for the next write.
    #[test]
    fn a_failed_direct_write_is_told_once() {
        let Some(mut device) = device_or_skip() else { return };
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let path = temporary.path().join("file");
        let write = |mode| {
            let buffer = Buffer::from(&[7; 128 << 10][..]);
            LogWrite { file: RealDisk.open(&path, mode).expect("open"), offset: 0, buffer, skip: 0, sync: true }
        };
        for (mode, works) in [(OpenMode::CreateNew, true), (OpenMode::Read, false), (OpenMode::Write, true)] {
            device.submit(write(mode)).expect("submit");
            assert_eq!(device.wait().result.is_ok(), works, "{mode:?}");
            assert!(device.ring.completion().next().is_none());
        }
    }

    #[test]
    fn a_simulated_file_is_refused() {
        let Some(mut device) = device_or_skip() else { return };
        device.submit(ten_bytes(true)).expect_err("no descriptor");
    }
}
