//! The stored definition of a subscription, and the interface of each kind of source.

use std::collections::BTreeMap;

use cairn_client::{Config, Result};

use crate::{Lsn, Worker};

/// A row of `pg_subscriber.subscription`. It has no `Debug`, because the connection string may contain a password.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Definition {
    /// Identifies the subscription in its database. It is 0 until the subscription is stored.
    pub oid: u32,
    /// Increases with each ALTER SUBSCRIPTION.
    pub version: i64,
    /// The name.
    pub name: String,
    /// The OID of the role as which the worker runs.
    pub owner: u32,
    /// Whether a worker should run.
    pub is_enabled: bool,
    /// Whether an error that is not transient disables the subscription.
    pub disables_on_error: bool,
    /// CONNECTION
    pub connection: String,
    /// PUBLICATION
    pub publications: Vec<String>,
    /// The options that the driver interprets.
    pub options: BTreeMap<String, String>,
    /// The argument of the last SKIP.
    pub skip: Lsn,
}

/// A kind of source. All methods but `validate` may block. `local` opens a session of the subscription's owner.
pub trait Driver: Sync {
    /// Checks a new or altered definition, without I/O.
    fn validate(&self, definition: &Definition) -> Result<()>;

    /// Checks the source and creates what the subscription needs there.
    fn create(&self, definition: &Definition, local: &Config) -> Result<()>;

    /// Works until [`Worker::should_stop`]. After an error it is called again.
    fn run(&self, worker: &Worker) -> Result<()>;

    /// Removes what `create` has created. The worker has ended.
    fn remove(&self, definition: &Definition, local: &Config) -> Result<()>;
}
