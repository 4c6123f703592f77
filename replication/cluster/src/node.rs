//! The interface to the node, which owns the engines and the threads. `cairn-node` implements these traits.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use cairn_engine_api::Persisted;
use cairn_sql_session::{AuditLog, CatalogSnapshot, Core, PeerConnection, Profile};
use cairn_sql_wire::{CancelRegistry, LeaderLease};
use cairn_storage::{DataDir, Registered};
use cairn_txn::{CommitLog, Shard};

use crate::access::AccessControl;
use crate::endpoint::Endpoint;
use crate::error::BoxError;
use crate::lease::{Lease, SharedLease};
use crate::replica::Replica;

/// Opens the storage engines of this process.
pub trait LocalStorage {
    /// Returns the names of all engines, which are also the names of their directories.
    fn engine_names(&self) -> Vec<&'static str>;

    /// Opens all engines in subdirectories of `directory`.
    fn open_engines(&self, directory: &Path) -> Result<Vec<Registered>, BoxError>;

    /// Recovers a standalone data directory and checkpoints all engines, so that its WAL is no longer needed. Returns
    /// the last commit.
    fn checkpoint_standalone(&self, dir: &DataDir) -> Result<Persisted, BoxError>;
}

/// Opens shards and SQL cores for a [`Replica`] whenever its role changes.
pub trait LocalNode {
    /// Returns the node's audit log, if it has one.
    fn audit_log(&self) -> Option<AuditLog>;

    /// Gives a link from the primary leader to the node's plugin agent. By default the link is closed.
    fn serve_plugins(&self, _: Box<dyn PeerConnection>) {}

    /// Gives a connection to the worker of a distributed query. By default the connection is closed.
    #[doc(hidden)]
    fn serve_query_worker(&self, _: u64, _: cairn_sql_wire::TcpTransport) {}

    /// Gives a link from another instance's plugin agent to the node's own. By default the link is closed.
    #[doc(hidden)]
    fn serve_plugin_calls(&self, _: Box<dyn PeerConnection>) {}

    /// Starts the coordinator of a member of the named replica set, or of the primary one, with its leased catalog. By
    /// default the member relays its clients.
    #[doc(hidden)]
    fn open_coordinator(
        &self,
        _: &Rc<Replica>,
        _: Option<&str>,
        _: &Arc<CatalogSnapshot>,
        _: &Profile,
    ) -> Result<(), BoxError> {
        Ok(())
    }

    /// Returns the channels between the node and its hosted members. By default it can host none.
    #[doc(hidden)]
    fn hosted_routes(&self) -> Option<Arc<crate::hosted::HostedRoutes>> {
        None
    }

    /// Opens a shard over the node's engines, which contain all commits up to `start`.
    fn open_shard(&self, log: Box<dyn CommitLog>, start: Persisted) -> Shard;

    /// Opens the database for writing and starts the reader cores. Sessions may answer only while `lease` holds.
    fn open_leader(&self, replica: &Rc<Replica>, shard: Shard, lease: &Lease) -> Result<Leading, BoxError>;

    /// Opens the database for reading on a follower. Returns the shard if it contains no catalog yet.
    fn open_follower(&self, replica: &Rc<Replica>, shard: Shard) -> Result<Rc<Core>, Box<Shard>>;

    /// Creates the endpoint for read-only sessions on a follower. They may answer only while `freshness` holds.
    fn follower_endpoint(
        &self,
        core: Rc<Core>,
        cancels: CancelRegistry,
        freshness: Rc<dyn LeaderLease>,
        access: Rc<AccessControl>,
    ) -> Result<Rc<Endpoint>, BoxError>;
}

/// The database as a leader serves it.
pub struct Leading {
    /// The primary core.
    pub core: Rc<Core>,
    /// The endpoint for PostgreSQL clients.
    pub clients: Rc<Endpoint>,
    /// The endpoint for sessions that a coordinator opens, which need no authentication.
    pub participants: Rc<Endpoint>,
    /// Where the replica publishes its lease for the reader cores, if there are any.
    pub shared_lease: Option<Arc<SharedLease>>,
}
