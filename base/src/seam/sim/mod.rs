//! Simulated implementations: a manual clock, a seeded random number generator and a disk that can crash.

mod clock;
mod disk;
mod image;
mod rng;

pub use clock::SimClock;
pub use disk::{SimDisk, SyncFault};
pub use image::SECTOR_BYTES;
pub use rng::SimRng;
