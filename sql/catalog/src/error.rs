//! Errors from reading or changing the catalog.

use cairn_txn::{Ticket, TxnError};

/// A failure of the catalog itself. The binder reports errors in a statement as `SqlError`.
#[derive(Debug, thiserror::Error)]
pub enum CatalogError {
    /// The transaction layer has failed the operation.
    #[error(transparent)]
    Txn(#[from] TxnError),
    /// A catalog row is locked. The caller must wait for this ticket and restart the statement.
    #[error("waiting for a lock on the catalog")]
    Queued(Ticket),
    /// A catalog row cannot be decoded.
    #[error("the catalog is corrupt: {0}")]
    Corrupt(String),
    /// A catalog row was written by a newer version.
    #[error("unsupported catalog format {found}: this version of Cairn supports formats up to {known}")]
    NewerFormat {
        /// The format version of the row.
        found: u32,
        /// The newest supported format version.
        known: u32,
    },
    /// A table names an engine that this server does not have.
    #[error("table \"{table}\" uses engine \"{engine}\", which this server does not have")]
    NoSuchEngine {
        /// The table.
        table: String,
        /// The engine.
        engine: String,
    },
    /// A table is stored on a replica set that the configuration does not name.
    #[error("table \"{table}\" is stored on replica set \"{cluster}\", which is not listed in cluster.tiers")]
    NoSuchCluster {
        /// The table.
        table: String,
        /// The replica set.
        cluster: String,
    },
    /// All identifiers of this kind are in use.
    #[error("no more {0} can be created")]
    Exhausted(&'static str),
}
