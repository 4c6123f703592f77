//! Log configuration.

use crate::Durability;
use crate::segment::SEGMENT_HEADER_BYTES;

/// Minimum segment size. With smaller segments, rotation would dominate the cost.
pub const SEGMENT_BYTES_MIN: u64 = 4 * 1024;

/// Settings of one log. May change from one run to the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// The preallocated size of a segment, at least [`SEGMENT_BYTES_MIN`]. Default 64 MiB. A larger batch gets a
    /// segment of its own size.
    pub segment_bytes: u64,
    /// The number of truncated segments that are recycled instead of deleted. Default 2; stress tests use 0.
    pub spare_segments_max: usize,
    /// The size at which a group is closed and the next one begins. Default 64 MiB; stress tests use 1.
    pub group_bytes_max: usize,
    /// The durability mode.
    pub durability: Durability,
    /// The write device.
    pub device: DeviceKind,
}

/// The kind of device that writes the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DeviceKind {
    /// io_uring if the kernel allows it, and otherwise a writer thread. A simulated disk uses the calling thread.
    #[default]
    Auto,
    /// io_uring. Opening the log fails if it is not available.
    Uring,
    /// A thread with `pwrite` and `fdatasync`.
    Portable,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            spare_segments_max: 2,
            group_bytes_max: 64 << 20,
            durability: Durability::default(),
            device: DeviceKind::default(),
        }
    }
}

const _: () = assert!(SEGMENT_BYTES_MIN > SEGMENT_HEADER_BYTES as u64);

impl Options {
    /// Checks that every setting is within its bounds. The error text is for the user.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.segment_bytes < SEGMENT_BYTES_MIN {
            return Err(format!("a log segment has at least {SEGMENT_BYTES_MIN} bytes, not {}", self.segment_bytes));
        }
        Ok(())
    }
}
