//! # cairn-sql-session: the session of one client
//!
//! A [`Session`] implements the messages of PostgreSQL's simple and extended protocols. It owns prepared statements,
//! portals and cursors, dispatches each statement to the layer that runs it, and reports results to a [`Client`].
//! [`Core`] assembles those layers for one thread. The wire layer and the node use only this crate.
//!
//! ```text
//!   wire --> Session::simple_query, parse, bind, execute, sync
//!              v
//!            exec's pipeline: the fast paths
//!              v
//!            dispatch --> data_statement, utility --> exec, commands, plpgsql, distributed
//! ```
//!
//! **Invariants**
//! - A statement outside a transaction block is acknowledged only after its implicit commit is durable.
//! - Every statement passes `authorize` in `dispatch`, except queries and writes on a fast path, which the binder has
//!   already authorized.
//! - No lower crate depends on this one. They run nested statements through the `Dispatcher` trait.
//!
//! **Reading order:** `session`, `protocol`, `portal`, `dispatch`, `data_statement`, `utility`, `cursor`, `core`.
//! `local` runs sessions on reader cores and on the cores of per-core shards.

#[cfg(target_family = "wasm")]
extern crate cairn_sql_inline as cairn_sql_analytics;

mod audit;
mod backup;
#[doc(hidden)]
pub mod baked_rows;
mod check;
mod cold_tier;
mod compat;
mod core;
mod cumulative;
mod current_of;
mod cursor;
mod data_statement;
#[doc(hidden)]
pub mod direct;
mod dispatch;
mod dispatcher;
mod expiry;
mod function_call;
mod health;
#[doc(hidden)]
pub mod lending;
mod local;
mod long_messages;
mod named;
mod pooled;
mod portal;
mod protocol;
#[doc(hidden)]
pub mod repeat;
mod replan;
#[doc(hidden)]
pub mod replication;
mod services;
mod session;
mod state;
mod utility;

pub use cairn_sql_audit::{Actor, AuditLog, Event, EventKind};
pub use cairn_sql_binder::RemoteTier;
pub use cairn_sql_catalog::CatalogError;
pub use cairn_sql_catalog::access::{AccessPolicy, AccessRule, FirstRolePassword, InheritedRules, Policies};
#[doc(hidden)]
pub use cairn_sql_catalog::cluster_version::{ClusterVersion, Feature};
pub use cairn_sql_catalog::cumulative::{
    CumulativeStatistics, Histogram, HistogramSnapshot, Metric, ShardCounter, ShardCounters, prometheus_text,
};
#[doc(hidden)]
pub use cairn_sql_catalog::cumulative::{HistoryReport, LOAD_INTERVALS, load_between};
#[doc(hidden)]
pub use cairn_sql_catalog::index_keys::KEY_FORMAT;
pub use cairn_sql_catalog::replica_sets::{JoiningInstance, Release, ReplicaSet, SetAssignment, SetInstance};
pub use cairn_sql_catalog::restore::RestoredCluster;
#[doc(hidden)]
pub use cairn_sql_catalog::spaces::{SYSTEM_ENGINE, has_allocated_spaces, stores_tables};
pub use cairn_sql_catalog::system::cluster::{
    InstanceOverview, Rebalancing, ReplicaSetContents, ReplicaSetOverview, instance_uuid,
};
#[doc(hidden)]
pub use cairn_sql_catalog::system::health::{HealthProblem, HealthReport};
#[doc(hidden)]
pub use cairn_sql_distributed::participant::forwarded;
pub use cairn_sql_distributed::query::fast_path::FastPathOutcome;
pub use cairn_sql_distributed::transaction::backup_point::BackupPoint;
#[doc(hidden)]
pub use cairn_sql_distributed::transaction::handover::CancelKey;
pub use cairn_sql_exec::auth::current_role::CleartextMethod;
pub use cairn_sql_exec::backend::{ConnectInfo, LeadershipProof};
pub use cairn_sql_exec::cancel::{CancelFlag, Termination};
pub use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, Severity};
pub use cairn_sql_exec::core::activity::Origin;
pub use cairn_sql_exec::core::backup::{BackupRequest, LocalSnapshots};
#[doc(hidden)]
pub use cairn_sql_exec::core::cluster_sessions::{InstanceReport, SessionReport, Signal, SignalKind, SignalSender};
pub use cairn_sql_exec::core::dirty_bytes::DirtyBytes;
pub use cairn_sql_exec::core::reader::CatalogSnapshot;
pub use cairn_sql_exec::core::replica_sets::PeerConnection;
#[doc(hidden)]
pub use cairn_sql_exec::core::replica_sets::stored_replica_sets;
#[doc(hidden)]
pub use cairn_sql_exec::core::slots::LogEndSearch;
pub use cairn_sql_exec::core::standby::OpenFollowerError;
pub use cairn_sql_exec::core::{CoreConfig, EngineEntry, LocalFuture, from_postgres_micros, to_postgres_micros};
pub use cairn_sql_exec::failure::Failure;
#[doc(hidden)]
pub use cairn_sql_exec::lease::stored_cluster_version;
#[doc(hidden)]
pub use cairn_sql_exec::lease::{LeaseHolder, LeaseServer, Profile};
pub use cairn_sql_exec::plan::prepared::Columns;
pub use cairn_sql_exec::plugins::PluginHost;
#[doc(hidden)]
pub use cairn_sql_exec::request_receiver::RequestReceiver;
pub use cairn_sql_exec::settings;
#[doc(hidden)]
pub use cairn_sql_exec::subscriptions::SubscriptionHost;
pub use cairn_sql_exec::tag::Tag;
pub use cairn_sql_exec::time_travel::settings::configured as history_settings;
pub use cairn_sql_exec::transaction::handover::is_move_request;
pub use cairn_sql_exec::transaction::notify::Notification;
#[doc(hidden)]
pub use cairn_sql_exec::transaction::table_locks::MovingLocks;
#[doc(hidden)]
pub use cairn_sql_exec::worker;
#[doc(hidden)]
pub use cairn_sql_parser::utility::TraceCommand;
pub use cairn_sql_short::{Cell, RowView};
pub use cairn_txn::SnapshotGuard;

pub use crate::audit::FailedMessage;
#[doc(hidden)]
pub use crate::cold_tier::ColdTier;
pub use crate::compat::*;
pub use crate::core::{BackupPointSession, Core};
pub use crate::expiry::RowExpiry;
pub use crate::local::{MovingSession, SessionState, ShardCoordinator};
#[doc(hidden)]
pub use crate::local::{OpenParticipant, PIPE_BYTES, ReaderCore, SessionImage};
pub use crate::long_messages::LONG_BYTES;
#[doc(hidden)]
pub use crate::portal::describe_new_portal;
pub use crate::services::Services;
pub use crate::session::Session;

/// The space in which ALTER SYSTEM stores the settings of history.
pub use cairn_sql_catalog::spaces::COUNTERS as HISTORY_SETTINGS;
