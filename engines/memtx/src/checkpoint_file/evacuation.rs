//! Evacuation of mapped windows that are at least half empty.
//!
//! An updated row leaves a hole in its window until the window's last row is gone. The writer therefore checks some
//! windows periodically, and moves the rows of a half-empty one to the heap. The wasted space is then never more than
//! the live rows in the windows.

use cairn_engine_api::{SpaceId, Timestamp};

use super::window;
use crate::art::{Slabs, Window};

/// Maximum number of windows checked per call.
const LOOKS_MAX: usize = 256;

/// The windows of the checkpoint that the engine loaded at startup.
#[derive(Debug)]
pub(crate) struct Windows {
    slabs: Slabs,
    /// The rows' timestamp.
    at: Timestamp,
    /// The windows that may still hold live rows.
    left: Vec<Filled>,
    /// The next window to check.
    next: usize,
}

/// A window's number, space and row count at load time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Filled {
    pub(super) number: usize,
    pub(super) space: SpaceId,
    pub(super) rows: u32,
}

/// A window that was selected for evacuation.
pub(crate) struct Sparse {
    pub(crate) space: SpaceId,
    window: Window,
    at: Timestamp,
}

impl Windows {
    pub(super) fn new(slabs: Slabs, at: Timestamp, left: Vec<Filled>) -> Self {
        Self { slabs, at, left, next: 0 }
    }

    /// Checks some windows, and returns one that is half empty. It is not checked again.
    pub(crate) fn next_sparse(&mut self) -> Option<Sparse> {
        for _ in 0..LOOKS_MAX.min(self.left.len()) {
            if self.next >= self.left.len() {
                self.next = 0;
            }
            let Filled { number, space, rows } = *self.left.get(self.next)?;
            match self.slabs.look(number) {
                Some((_, alive)) if alive > u64::from(rows / 2) => self.next += 1,
                Some((window, _)) => {
                    self.left.swap_remove(self.next);
                    return Some(Sparse { space, window, at: self.at });
                }
                // All its rows have already been replaced.
                None => {
                    self.left.swap_remove(self.next);
                }
            }
        }
        None
    }
}

impl Sparse {
    /// Iterates over the keys that were loaded from the window, with the addresses of their original versions.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (&[u8], *const u8)> {
        window::rows(&self.window, self.at).map(|version| (version.key, version.whole.as_ptr()))
    }
}
