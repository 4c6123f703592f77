//! # cairn-cluster: the cluster runtime
//!
//! Runs one instance of a replica set: peer transport, membership, snapshots and leader leases. `cairn-raft` and
//! `cairn-replica` contain the logic without I/O; this crate connects it to sockets, timers and the data directory.
//! The leader's shard runs all transactions. Followers apply committed entries, and one of them takes over when the
//! leader fails.
//!
//! ```text
//!   client --> router --> endpoint --> core, shard -- commit records --> Raft group --> WAL
//!                |                          ^                             |   |   ^
//!                |                          +------ committed entries ----+   |   |
//!                v                                                            v   |
//!          the leader's peer listener                                 transport   peer listener
//! ```
//!
//! ## Invariants
//!
//! - A commit is acknowledged only after a majority of the voters have it on disk.
//! - Engines contain only committed entries, so a change of role has nothing to roll back.
//! - A leader sends nothing to a client or to another replica set unless its lease holds.
//! - A received snapshot replaces the engines only when it is complete, and only at startup.
//! - Serde names in `handshake`, `status`, `backup_points` and `directory` are sent to peers or stored. They never
//!   change.
//!
//! Everything runs on the node's primary core, except the Raft transport and the scan and load of a snapshot. The crate
//! opens no engine and no SQL core itself: it calls [`LocalStorage`] and [`LocalNode`]. The node's log driver calls
//! [`Replica::turn`].
//!
//! ## Reading order
//!
//! 1. Startup: `member`, `bootstrap`, `directory`, `node`.
//! 2. Connections between instances: `link_monitor`, `links`, `frames`, `handshake`, `version`, `credentials` (with
//!    `secret`, `tls` and `certificates`), `transport`, `peer_listener`, `leader_lookup`.
//! 3. Replication: `roles`, `replica`, `lease`, `deposed`, `snapshot`, `follower_reads`, `vitals`, `clock_guard`.
//! 4. Clients: `router`, `endpoint`, `accepted`, `forwarded`, `access`, `access_sync`. A standalone server also uses
//!    `endpoint`, `access` and `remote`.
//! 5. Tiers: `placement`, `remote`, `connector`, `watched`, `gateway`, `catalog_lease`, `hosted`.
//! 6. Administration: `command` (client side), `operations` (server side), `status`, `recover`, `balancer`.
//! 7. The server side of `cairn-backup`: `wal_sender`, `backup_points`.

mod accepted;
mod access;
mod access_sync;
mod audit;
pub mod backup_points;
mod balancer;
mod bootstrap;
mod catalog_lease;
pub mod certificates;
mod clock_guard;
mod command;
mod connector;
mod credentials;
mod default_shards;
mod deposed;
mod directory;
mod endpoint;
mod error;
mod follower_reads;
mod forwarded;
pub mod frames;
mod gateway;
mod group_commit;
pub mod handshake;
#[doc(hidden)]
pub mod hosted;
mod leader_lookup;
mod lease;
mod link_monitor;
mod links;
mod load_reports;
mod member;
mod node;
mod operations;
pub mod os;
mod peer_listener;
mod placement;
mod query_workers;
mod recover;
mod remote;
mod remote_sessions;
mod replica;
mod roles;
mod router;
mod secret;
mod shared_link;
pub mod snapshot;
mod snapshot_history;
mod status;
pub mod storage;
mod tls;
mod transport;
mod version;
mod vitals;
mod wal_sender;
mod watched;

#[doc(hidden)]
pub use accepted::accept_clients;
pub use access::AccessControl;
#[doc(hidden)]
pub use clock_guard::{ClockGuard, Clocks};
pub use command::{Command, StatusReport, WARNING, block_on, command, is_uuid, status_report};
#[doc(hidden)]
pub use command::{cancel_rebalancing, recovery_plan};
pub use credentials::Credentials;
pub use deposed::Deposed;
pub use directory::BackupPart;
pub use endpoint::Endpoint;
pub use error::{BoxError, Error};
pub use gateway::serve_tier_clients;
pub use leader_lookup::ask;
pub use lease::{Guarded, Lease, SharedLease};
#[doc(hidden)]
pub use link_monitor::{Hop, LinkTable, Links, Network};
#[doc(hidden)]
pub use load_reports::report_load;
pub use member::{Membership, RestartNeeded, Running};
pub use node::{Leading, LocalNode, LocalStorage};
pub use placement::remote_set_views;
#[doc(hidden)]
pub use query_workers::dial_query_worker;
pub use recover::{recover, wall_time};
pub use remote::RemoteSets;
pub use replica::{Recovered, Replica, ReplicaParts};
#[doc(hidden)]
pub use roles::{RoleHost, Roles};
#[doc(hidden)]
pub use status::notes::report_failure;
pub use status::{Health, Instance, Status};
pub use transport::Packet;
#[doc(hidden)]
pub use vitals::{MachineVitals, Survey, Vitals};
pub use wal_sender::KEEPALIVE_INTERVAL;
pub use watched::Watched;

/// The interval at which the log driver calls [`Replica::tick`]. Raft measures its timeouts in ticks.
pub const TICK: std::time::Duration = std::time::Duration::from_millis(100);
