//! # cairn-sql-audit: the audit log
//!
//! Sessions and the cluster add events to a queue in memory. The thread `audit` redacts their passwords, formats them
//! as JSON lines and appends them to a file, so no core waits for that file's disk.
//!
//! ```text
//!   session --wait_for_room--> runs its statement --record_admitted--+
//!                                                                    +--> queue --> writer --> file
//!   login, denial, cluster command ------------------------record----+
//! ```
//!
//! **Invariants**
//! - Events reach the file once each, in queue order. The writer repeats a failed write until it succeeds.
//! - The event of an admitted statement is never dropped. Admission bounds the queue instead: an audited statement
//!   waits while the writer is behind, and fails while the file cannot be written.
//! - Other events never wait, so that other roles can log in while the disk is full. They are dropped only if the queue
//!   exceeds its hard limit, and an `overflow` event then reports their number.
//! - Statement text reaches the file only through `redact_passwords`. Error messages of statements never do, because
//!   they can quote that text.
//!
//! **Reading order:** `event`, `queue`, `writer`. The module `audit` of `cairn-sql-exec` records a session's events.

mod event;
mod queue;
mod writer;

pub use event::{Actor, Event, EventKind};
pub use queue::AuditLog;
