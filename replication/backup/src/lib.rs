//! # cairn-backup: online backup, WAL archive and point-in-time restore
//!
//! The tools in this crate run in their own process, on any machine, and use the peer protocol of `cairn-cluster`.
//! Writes to the database continue meanwhile. The BACKUP statement runs inside the server, and copies its engines
//! directly unless other servers store rows.
//!
//! ```text
//!   primary replica set -- snapshot (base backup) --> GENERATION/data
//!                       -- committed entries -------> GENERATION/log ---+
//!                       -- backup points -----------> GENERATION/MARKS -+-- restore --> data directories
//!   other replica sets  -- snapshot and entries ----> tiers/hot-1/ -----+
//! ```
//!
//! A *generation* is one base backup with the WAL archived after it. A *backup point* names one commit in each replica
//! set, and together these commits are a consistent state of the database.
//!
//! ## Invariants
//!
//! - An incomplete backup, generation or restored directory never has the name or the files of a complete one.
//! - A restore with a target time succeeds only if the archive shows that no commit up to that time is missing.
//! - A database with several replica sets is restored only to a backup point, so no distributed transaction is
//!   restored in part.
//! - File names and JSON fields in an archive never change.
//!
//! ## Reading order
//!
//! `backup`, `local` and `staging`; `archive`, `generation` (the files) and `archiver`; `plan`, `restore`, `target` (is
//! the recovery target reachable?) and `detach` (makes the copy a separate database).

mod archive;
mod archiver;
mod backup;
mod detach;
mod error;
mod generation;
mod local;
mod plan;
mod restore;
mod staging;
mod target;

pub use archive::{ArchiveOptions, Event, archive};
pub use backup::{backup, backup_until};
pub use error::Error;
pub use local::{LocalBackup, SnapshotSource};
pub use restore::restore;
