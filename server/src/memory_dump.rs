//! `--dump-file` and `--dump-on-shutdown` of an in-memory database, and the warning about changes that are lost.
//!
//! The methods are clients of the database. They run on blocking threads, because the caller may be its primary core.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cairn_client::Config;
use cairn_dump::{DumpFile, Saved};
use cairn_node::BoxError;
use clap::Args;
use tokio::task::spawn_blocking;

use crate::cli::with_progress;
use crate::{process, signals};

const DEFAULT_FILE: &str = "cairn-dump.sql";
/// The pause before a failed dump is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Args, Clone)]
pub(crate) struct DumpOptions {
    /// With --memory: load this dump at startup (default with --dump-on-shutdown: cairn-dump.sql).
    #[arg(long, value_name = "FILE")]
    dump_file: Option<PathBuf>,
    /// With --memory: load the dump file if it exists, and replace it at shutdown.
    #[arg(long)]
    dump_on_shutdown: bool,
}

impl DumpOptions {
    /// Refuses the options for a durable database, which would load the dump again at every start.
    pub(crate) fn check(&self, is_in_memory: bool) -> Result<(), String> {
        match is_in_memory || self.dump_file.is_none() && !self.dump_on_shutdown {
            true => Ok(()),
            false => {
                Err("--dump-file and --dump-on-shutdown require --memory; a data directory is already durable".into())
            }
        }
    }
}

/// An in-memory database whose dump file, if it has one, has been loaded.
pub(crate) struct MemoryDump {
    /// The settings of a superuser's connection.
    config: Config,
    file: Option<Arc<DumpFile>>,
}

impl MemoryDump {
    /// Loads the dump file. Call it before any client can connect.
    pub(crate) async fn load(options: &DumpOptions, config: Config) -> Result<Self, BoxError> {
        let will_save = options.dump_on_shutdown;
        let Some(path) = options.dump_file.clone().or_else(|| will_save.then(|| DEFAULT_FILE.into())) else {
            return Ok(Self { config, file: None });
        };
        let (client, name) = (config.clone(), path.display().to_string());
        let load = move || {
            with_progress("loading", |bar| DumpFile::load(&client, &path, will_save, bar, &process::print_error))
        };
        let failed = |error| format!("cannot start from \"{name}\", which is left unchanged: {error}");
        let file = spawn_blocking(load).await?.map_err(failed)?;
        if file.is_new {
            process::print_error(&format!("\"{name}\" does not exist yet; starting with an empty database"));
        }
        Ok(Self { config, file: Some(Arc::new(file)) })
    }

    /// Dumps the database if that was requested. With `retries`, a dump that cannot be written anywhere is repeated
    /// until it succeeds or another signal arrives.
    ///
    /// `refuse_clients` is called with `true` before each attempt, because the dump would miss a new client's commits,
    /// and with `false` between attempts, so that an administrator can connect.
    pub(crate) async fn save(&self, retries: bool, refuse_clients: &dyn Fn(bool)) -> Result<(), BoxError> {
        let Some(file) = &self.file else { return Ok(()) };
        loop {
            refuse_clients(true);
            let (file, config) = (file.clone(), self.config.clone());
            let error = match spawn_blocking(move || with_progress("dumping", |bar| file.save(&config, bar))).await? {
                Ok(Saved::AsRequested) => return Ok(()),
                Ok(Saved::InTemporaryDirectory(report)) => return Err(report.into()),
                Err(error) if retries => error,
                Err(error) => return Err(error.into()),
            };
            refuse_clients(false);
            process::print_error(&format!(
                "{error}\nTrying again shortly. Press Ctrl-C or send SIGTERM to discard the data."
            ));
            if tokio::time::timeout(RETRY_INTERVAL, signals::shutdown_requested()).await.is_ok() {
                return Err("the changes since the last dump are lost".into());
            }
        }
    }

    /// Returns the warning for a database that is about to lose changes.
    pub(crate) async fn warning(&self) -> Option<String> {
        // After a dump at shutdown, only the server's own background work can have committed.
        if self.file.as_ref().is_some_and(|file| file.will_save()) {
            return None;
        }
        let config = self.config.clone();
        let bytes =
            spawn_blocking(move || cairn_dump::dirty_bytes(&config)).await.ok()?.ok().filter(|bytes| *bytes > 0)?;
        Some(format!("{bytes} bytes of changes are in no dump and are lost; see --dump-on-shutdown"))
    }
}
