//! Startup options.

use std::net::SocketAddr;

use cairn_baked::BakedFile;
use cairn_config::Config;
use cairn_plugin_host::Plugins;

use crate::engines::Registration;
use crate::{DefaultHistory, Error};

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
    /// The WebAssembly sandbox and the linked plugins. By default there are none.
    pub plugins: Plugins,
    /// The address on which the caller accepts clients, for `cairn status` and the system views.
    pub client_address: Option<SocketAddr>,
    /// Receives the progress of recovery.
    pub progress: Progress,
    /// Whether the process exits or re-executes as soon as the node has stopped. The node then skips freeing its
    /// memory, which is slow for a large database. Its threads and the directory lock remain until the process ends.
    pub leak_on_stop: bool,
    /// Whether the node refuses to be a cluster member, by its configuration or by its data directory.
    pub is_standalone: bool,
    /// The history retention if the configuration has none.
    #[doc(hidden)]
    pub default_history: DefaultHistory,
    pub(crate) baked: Option<BakedFile>,
}

impl Options {
    /// Returns options with the built-in engines, no client address and no progress reports.
    pub fn new(config: Config) -> Self {
        let progress: Progress = |_| Box::new(|_, _| {});
        let (engines, leak_on_stop, is_standalone) = (Vec::new(), false, false);
        Self {
            config,
            engines,
            plugins: Plugins::default(),
            client_address: None,
            progress,
            leak_on_stop,
            is_standalone,
            default_history: DefaultHistory::Seconds(0),
            baked: None,
        }
    }

    /// Makes the node serve a baked file, read-only and without a data directory.
    ///
    /// The file's functions may come from a stranger, so SQL cannot open files unless the configuration allows it.
    pub fn serve_baked(&mut self, file: BakedFile) -> Result<(), Error> {
        let config = &mut self.config;
        if config.shard_per_core == Some(true) || config.wants_cluster() {
            return Err(Error::Config("a baked file cannot be served with shards or by a cluster member".to_owned()));
        }
        config.memory = true;
        config.pg_files.get_or_insert(false);
        config.settings.push(("default_transaction_read_only".to_owned(), "on".to_owned()));
        self.baked = Some(file);
        Ok(())
    }
}
