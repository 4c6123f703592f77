//! # cairn-node: the embeddable database node
//!
//! Assembles engines, WAL, transactions and SQL sessions into a running database, and owns its threads. The `cairn`
//! binary adds a command line, signal handlers and listening sockets.
//!
//! ```no_run
//! use cairn_node::{Config, Node, Options};
//!
//! let node = Node::open(Options::new(Config { data_dir: "shop".into(), ..Config::defaults() }))?;
//! let socket = node.connect()?; // Speaks the PostgreSQL protocol.
//! # drop(socket);
//! node.shutdown()?;
//! # Ok::<(), cairn_node::Error>(())
//! ```
//!
//! [`Node`] runs the primary core on a background thread. [`run`] runs it on the calling thread, together with the
//! caller's listeners. Both use the same startup and shutdown path, whether the log is local or replicated.
//!
//! ```text
//!   primary core (one tokio runtime)             other threads
//!   --------------------------------             -------------
//!   one task per connection                      worker cores; nested nodes for shards and arbiters
//!   log driver                  <-- eventfd --   WAL device (or the kernel's io_uring)
//!   applier reports             <-- channel --   one applier per engine
//!   maintenance                 <-- ticks ----   ticker
//!   peer listener (in a cluster)                 disk readers, checkpoint, analytics pool, Raft transport
//! ```
//!
//! ## Invariants
//!
//! - A data directory is locked for as long as any engine has it open. A second node on it is refused.
//! - An acknowledged commit survives the failures that `instance.durability` names.
//! - After the WAL or an engine fails, no commit is acknowledged and the node stops with an error. The next start
//!   recovers.
//! - A shutdown terminates the sessions, waits up to ten seconds for them, and writes a checkpoint.
//! - The node installs no signal handler, allocator or tracing subscriber, reads no `CAIRN_` environment variable,
//!   listens for clients only on its admin socket and the ports of replicated shards, and never exits the process. It
//!   returns a [`Stop`] reason or an [`Error`].
//!
//! ## Reading order
//!
//! 1. The API: `background`, `handle`, `options`, `clients`, `admin_socket`, `attached`, `direct`, `bake`, `error`.
//! 2. Startup and shutdown: `lifecycle`, `location`, `instance`, `recovery`, `context`, `resources`.
//! 3. Background work: `log_driver`, `commit_timer`, `applier`, `maintenance`, `checkpoint`, `readers`, `services`,
//!    `metrics`, `sql_tasks`.
//! 4. More cores: `cores`, `reader_cores`, `load_monitor`, `busy_poll`, `nested`, `shards`, `shard`, `hosted_members`.
//! 5. Configuration of the layers: `engines`, `settings`, `reception`, `tiers`, `machine`.

mod admin_socket;
mod applier;
mod attached;
mod background;
mod backup;
mod bake;
mod busy_poll;
mod checkpoint;
mod clients;
mod commit_timer;
mod context;
mod coordinator;
mod cores;
mod direct;
mod elastic_threads;
mod engine_trace;
mod engines;
mod error;
mod handle;
mod hosted_members;
mod instance;
mod lifecycle;
mod load_monitor;
mod location;
mod log_driver;
mod login_services;
mod machine;
mod maintenance;
mod memory;
mod metrics;
mod nested;
mod on_demand;
mod options;
mod query_network;
mod reader_cores;
mod readers;
mod reception;
mod recovery;
mod resources;
mod retention;
mod services;
mod settings;
mod shard;
mod shards;
mod sql_tasks;
mod temp_dir;
mod ticker;
mod tiers;
mod validation;

pub use background::Node;
pub use cairn_baked::{BakedFile, OpenError as BakedFileError};
#[doc(hidden)]
pub use cairn_base::pinned_dir::{PinnedDir, with_real_paths};
pub use cairn_cluster::BoxError;
pub use cairn_config::Config;
pub use cairn_sql_wire::ClientAddress;
pub use cairn_storage::DataDirError;
pub use clients::{Clients, MemberName, PasswordLogin};
pub use engines::{EngineLocation, Engines, Registration};
pub use error::Error;
pub use handle::{Handle, Inbox};
pub use lifecycle::{Stop, run};
#[doc(hidden)]
pub use memory::{set_frugal_switch, set_memory_release};
#[doc(hidden)]
pub use on_demand::OnDemandEngine;
pub use options::{Options, Progress};
pub use reception::tls_acceptor;
#[doc(hidden)]
pub use retention::DefaultHistory;

/// Sets the function that is called whenever an engine with process-wide threads has started.
#[doc(hidden)]
pub fn set_shared_threads_hook(_hook: fn()) {
    #[cfg(feature = "vinyl")]
    cairn_vinyl::set_open_hook(_hook);
}

/// Ends the process-wide threads of the engines unless they are in use, and returns whether none is left.
#[doc(hidden)]
pub fn stop_shared_threads() -> bool {
    #[cfg(feature = "vinyl")]
    if !cairn_vinyl::stop_shared_threads() {
        return false;
    }
    true
}

#[cfg(test)]
#[path = "../tests/direct_calls.rs"]
mod direct_calls;
#[cfg(test)]
#[path = "../tests/library.rs"]
mod library;
