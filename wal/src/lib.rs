//! # cairn-wal: the write-ahead log of one core
//!
//! A log stores opaque records in order. After a crash it returns an unaltered prefix of the appended records that
//! includes every record reported as durable.
//!
//! ```text
//!  core thread     append append   submit        append append append    poll      submit
//!                    |      |        |              |      |      |       |          |
//!  open group       [ 1      2 ]-----+             [ 3      4      5 ]----|----------+
//!  device                            write, fdatasync ===================>|          write, fdatasync ==>
//!  durable()         0                                                    2
//!
//!  directory     000000000001.log     000000000002.log     000000000003.log     000000000004.log
//!                full                 full                 active               prepared
//! ```
//!
//! **Group commit.** One write is in flight at a time, and the records appended meanwhile form the next group: one
//! batch, one frame, one write and one sync. A single client waits for one sync, and concurrent clients share it.
//!
//! **No blocking.** [`Wal::append`] and [`Wal::submit`] do no blocking I/O. A [`device`] writes through io_uring or a
//! thread, and a helper thread prepares the next segment. The core receives completions through [`Wal::wake_fd`] and
//! [`Wal::poll_completion`], or blocks in [`Wal::wait`].
//!
//! **Failures are permanent.** After a failed write or sync, every call returns [`WalError::Poisoned`]. A failed fsync
//! is never retried, because the OS may have dropped the data and report the next sync as successful (Rebello et al.,
//! "Can Applications Recover from fsync Failures?", USENIX ATC 2020). For the same reason, recovery rewrites the
//! records that are not known to be synced.
//!
//! **Corruption is distinguished from a torn tail.** Every batch stores the highest index that was synced when it was
//! written. Recovery truncates at damage only if no later batch shows that the damaged part was durable. Otherwise
//! [`Wal::open`] fails with the file and offset ([`OpenError::Corrupt`]). The format is in `docs/formats/log.md`.
//!
//! **Limits.** Records cannot be read while the log is open. There is no compression or encryption. There are no
//! concurrent writes, which would only make groups smaller. The caller interprets the records and locks the directory.
//!
//! Reading order: `record`, `durability`, `batch`, `log/groups`, `segment`, `device`, `log`, `recovery`.

mod batch;
mod compat;
pub mod device;
mod durability;
mod error;
mod log;
mod options;
mod record;
mod recovery;
mod segment;
mod stats;
#[cfg(test)]
mod testing;

pub use durability::{Durability, UnknownDurability};
pub use error::{Failure, OpenError, ReplayError, WalError};
pub use log::{Opened, Place, Progress, Recovery, Resume, SyncFailed, SyncJob, Synced, TornTail, Wal};
pub use options::{DeviceKind, Options, SEGMENT_BYTES_MIN};
pub use record::{RECORD_BYTES_MAX, Record};
pub use stats::Stats;
