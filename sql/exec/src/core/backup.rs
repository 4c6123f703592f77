//! The request with which the BACKUP statement asks the node for a copy of the database.

use std::sync::Arc;

use cairn_txn::ExportedSnapshot;

/// Consistent snapshots of the database and its per-core shards, which can be imported while their session is open.
#[derive(Clone, Debug)]
pub struct LocalSnapshots {
    /// The snapshot of the database's own tables.
    pub primary: ExportedSnapshot,
    /// The snapshot of each shard, by name.
    pub shards: Vec<(Arc<str>, ExportedSnapshot)>,
}

/// The arguments of a backup.
#[derive(Clone, Debug)]
pub struct BackupRequest {
    /// The directory after TO, if the statement names one.
    pub directory: Option<String>,
    /// The snapshots to copy, or `None` if other servers store rows too.
    pub snapshots: Option<LocalSnapshots>,
}
