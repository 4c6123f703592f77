//! Isolation levels and access modes.

/// Isolation level. `READ UNCOMMITTED` is [`Isolation::ReadCommitted`], as in PostgreSQL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Isolation {
    /// Transactions behave as if they ran serially in commit order. The default.
    #[default]
    Serializable,
    /// Snapshot isolation: one snapshot for the whole transaction, first updater wins.
    RepeatableRead,
    /// A new snapshot for each statement.
    ReadCommitted,
}

/// Whether a transaction may write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Access {
    /// Reads at the newest commit, even when it is not durable yet; may write.
    #[default]
    ReadWrite,
    /// Reads at the newest *durable* commit, records no reads and never waits. Also suitable for a single `SELECT`
    /// outside a transaction block. While a commit that created or dropped a space is not durable, it reads at the
    /// newest commit instead, because statements are planned on the newest catalog.
    ReadOnly,
}
