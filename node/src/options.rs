//! Startup options.

use std::net::SocketAddr;

use cairn_config::Config;

use crate::engines::Registration;

/// Called with a description when a long step of recovery starts. The function that it returns receives the work done
/// and the total, and is dropped when the step ends.
pub type Progress = fn(&'static str) -> Box<dyn Fn(u64, u64) + Send + Sync>;

/// How to open a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The configuration. Of its client addresses, the node binds only the admin socket.
    pub config: Config,
    /// Engines in addition to memtx and vinyl.
    pub engines: Vec<Registration>,
    /// The address on which the caller accepts clients, for `cairn status` and the system views.
    pub client_address: Option<SocketAddr>,
    /// Receives the progress of recovery.
    pub progress: Progress,
    /// Whether the process exits or re-executes as soon as the node has stopped. The node then skips freeing its
    /// memory, which is slow for a large database. Its threads and the directory lock remain until the process ends.
    pub leak_on_stop: bool,
    /// Whether the node refuses to be a cluster member, by its configuration or by its data directory.
    pub is_standalone: bool,
}

impl Options {
    /// Returns options with the built-in engines, no client address and no progress reports.
    pub fn new(config: Config) -> Self {
        let progress: Progress = |_| Box::new(|_, _| {});
        Self { config, engines: Vec::new(), client_address: None, progress, leak_on_stop: false, is_standalone: false }
    }
}
