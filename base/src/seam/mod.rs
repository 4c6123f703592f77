//! The interfaces to the operating system: time, randomness, storage and messages.
//!
//! Production code receives these as values instead of calling the OS, so that a simulator can substitute its own:
//!
//! | seam      | real world       | simulated world        |
//! |-----------|------------------|------------------------|
//! | [`Clock`] | [`SystemClock`]  | [`sim::SimClock`]      |
//! | [`Rng`]   | [`OsRng`]        | [`sim::SimRng`]        |
//! | [`Disk`]  | [`RealDisk`]     | [`sim::SimDisk`]       |
//! | [`Net`]   | with replication | [`loopback::Loopback`] |

mod clock;
mod disk;
pub mod loopback;
mod net;
#[cfg(not(target_family = "wasm"))]
mod real_disk;
mod rng;
pub mod sim;
mod steady_time;

pub use clock::{Clock, SystemClock};
pub use disk::{Disk, DiskFile, DiskLock, OpenMode};
pub use net::{Address, Envelope, Net};
#[cfg(not(target_family = "wasm"))]
pub use real_disk::RealDisk;
pub use rng::{OsRng, Rng};
#[doc(hidden)]
pub use steady_time::SteadyTime;

/// Whether the platform can start threads. WebAssembly cannot, and therefore also lacks the analytics executor.
#[doc(hidden)]
pub const HAS_THREADS: bool = !cfg!(target_family = "wasm");
