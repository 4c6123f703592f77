//! Engine registration. An engine's code is stored in every space ID, so it must never change.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use cairn_baked::BakedFile;
use cairn_base::EngineCode;
use cairn_base::seam::{Disk, RealDisk, SystemClock};
use cairn_cluster::{BoxError, LocalStorage};
use cairn_config::{Config, EngineOption};
use cairn_engine_api::{Engine, EngineError, EngineSettings, Persisted};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sql_session::has_allocated_spaces;
use cairn_storage::{DataDir, Registered, open_shard};
use cairn_txn::{NoApplier, ShardConfig};
#[cfg(feature = "vinyl")]
use cairn_vinyl::{LazyVinyl, VINYL_CODE, Vinyl, VinylConfig};

use crate::on_demand::{OnDemand, OnDemandEngine};
use crate::{Error, Options, Progress, log_driver, machine, recovery};

/// A storage engine: its name, its code and its constructor.
#[derive(Clone, Copy, Debug)]
pub struct Registration {
    /// The name in `CREATE TABLE ... USING`, and of the engine's directory.
    pub name: &'static str,
    /// The code in space IDs. memtx and vinyl use 1 and 2.
    pub code: EngineCode,
    /// Opens the engine. It is called for each shard at startup, and for each snapshot or backup that is received.
    pub open: fn(&EngineLocation<'_>) -> Result<Arc<dyn Engine>, EngineError>,
}

impl Registration {
    /// Opens the engine in `directory` without a node, for tests and benchmarks.
    #[doc(hidden)]
    pub fn open_in(&self, directory: &Path, settings: &EngineSettings) -> Result<Arc<dyn Engine>, EngineError> {
        let Options { config, progress, .. } = Options::new(Config::defaults());
        let (disk, directory) = (Arc::new(RealDisk), directory.to_owned());
        (self.open)(&EngineLocation {
            disk,
            directory,
            persistent: true,
            config: &config,
            is_embedded: false,
            settings,
            progress,
        })
    }
}

/// The option that becomes [`EngineSettings::cache_bytes`].
const CACHE_BYTES: &str = "cache_bytes";

/// The engines that every server has. The first stores the catalog.
const BUILT_IN: &[Registration] = &[
    Registration { name: "memtx", code: MEMTX_CODE, open: open_memtx },
    #[cfg(feature = "vinyl")]
    Registration { name: "vinyl", code: VINYL_CODE, open: open_vinyl },
];

/// The name and code of the engine that stores large objects, which may exceed the memory: vinyl, if the build has it.
pub(crate) const LARGE_OBJECTS: (&str, EngineCode) = {
    let last = &BUILT_IN[BUILT_IN.len() - 1];
    (last.name, last.code)
};

/// Where an engine stores its files.
#[derive(Debug)]
pub struct EngineLocation<'a> {
    /// The file system interface.
    pub disk: Arc<dyn Disk>,
    /// The engine's own directory, which may not exist yet. The path is valid only in this process, while the engine is
    /// open. It follows the data directory if that is renamed, so the engine must not canonicalize or store it.
    pub directory: PathBuf,
    /// Whether the directory outlives the node. It does not for an in-memory database.
    pub persistent: bool,
    config: &'a Config,
    settings: &'a EngineSettings,
    #[cfg_attr(not(feature = "vinyl"), expect(dead_code))]
    is_embedded: bool,
    progress: Progress,
}

impl EngineLocation<'_> {
    /// Returns the engine's cache size and options, from `instance.engine_options` or a workload file. The engine must
    /// read them before it has opened, because an option that it has not read is reported as unknown.
    pub fn settings(&self) -> &EngineSettings {
        self.settings
    }

    /// Returns an engine that is opened only when it gets its first table.
    #[doc(hidden)]
    pub fn open_on_demand(&self, engine: OnDemandEngine) -> Result<Arc<dyn Engine>, EngineError> {
        Ok(Arc::new(OnDemand::open(engine, &self.directory, self.persistent)?))
    }
}

/// The built-in and registered engines of a node. Backup tools use it to open a data directory without a node.
#[derive(Clone, Debug)]
pub struct Engines {
    config: Config,
    /// A nested node has those of its host.
    pub(crate) options: Vec<EngineOption>,
    registrations: Vec<Registration>,
    pub(crate) is_embedded: bool,
    pub(crate) progress: Progress,
    /// The file that replaces all engines, if the node serves one.
    pub(crate) baked: Option<BakedFile>,
}

impl Engines {
    /// Collects the engines that a node with these options has.
    pub fn new(options: &Options) -> Self {
        let registrations = BUILT_IN.iter().chain(&options.engines).copied().collect();
        Self {
            config: options.config.clone(),
            options: options.config.engine_options(),
            registrations,
            is_embedded: options.is_standalone,
            progress: options.progress,
            baked: options.baked.clone(),
        }
    }

    /// Opens all engines in subdirectories of `directory`, with the memory limits of `config`.
    pub(crate) fn open(&self, config: &Config, directory: &Path, persistent: bool) -> Result<Vec<Registered>, Error> {
        // A checkpoint without vinyl would release WAL that it still needs.
        if cfg!(not(feature = "vinyl")) && directory.join("vinyl").exists() {
            return Err(Error::Config("the database needs a build with the Cargo feature vinyl".to_owned()));
        }
        if cfg!(not(feature = "vinyl")) && config.memtx_overflows() {
            return Err(Error::Config("instance.memtx.overflow needs a build with the Cargo feature vinyl".to_owned()));
        }
        for (at, Registration { name, code, .. }) in self.registrations.iter().enumerate() {
            if let Some(other) =
                self.registrations[..at].iter().find(|other| other.name == *name || other.code == *code)
            {
                return Err(Error::Config(format!("engine {name} has the same name or code as engine {}", other.name)));
            }
        }
        let names = self.engine_names();
        if let Some(option) = self.options.iter().find(|option| !names.contains(&&*option.engine)) {
            return Err(Error::Config(format!(
                "instance.engine_options: unknown engine \"{}\" (available: {})",
                option.engine,
                names.join(", ")
            )));
        }
        let open = |registration: &Registration| -> Result<Registered, Error> {
            let Registration { name, code, open } = *registration;
            if let Some(file) = &self.baked {
                return Ok(Registered { name, code, engine: file.engine(code) });
            }
            let failed = |source| Error::OpenEngine { engine: name, source };
            let (disk, directory) = (Arc::new(RealDisk), directory.join(name));
            let settings = &self.settings_of(name).map_err(failed)?;
            let location = EngineLocation {
                disk,
                directory,
                persistent,
                config,
                is_embedded: self.is_embedded,
                settings,
                progress: self.progress,
            };
            let engine = open(&location).map_err(failed)?;
            settings.reject_unknown().map_err(failed)?;
            if settings.is_cache_size_ignored() {
                return Err(failed(EngineError::BadOption(format!("unknown option \"{CACHE_BYTES}\""))));
            }
            Ok(Registered { name, code, engine })
        };
        let engines: Vec<Registered> = self.registrations.iter().map(open).collect::<Result<_, _>>()?;
        if self.baked.is_none() {
            for added in &engines[BUILT_IN.len()..] {
                skip_past(added, &*engines[0].engine)
                    .map_err(|source| Error::OpenEngine { engine: added.name, source })?;
            }
        }
        Ok(engines)
    }

    fn settings_of(&self, engine: &str) -> Result<EngineSettings, EngineError> {
        let own = self.options.iter().filter(|option| option.engine == engine).cloned();
        let (cache, options) = own.map(|option| (option.name, option.value)).partition(|own| own.0 == CACHE_BYTES);
        Ok(EngineSettings::new(EngineSettings::new(None, cache).size(CACHE_BYTES)?, options))
    }
}

/// Advances an engine that has never had a table to the checkpoint of `system`, the catalog's engine. If it is new to this
/// database, recovery would otherwise need the WAL from its beginning.
fn skip_past(added: &Registered, system: &dyn Engine) -> Result<(), EngineError> {
    if added.engine.persisted().index < system.persisted().index && !has_allocated_spaces(system, added.code)? {
        added.engine.checkpoint(system.persisted(), &|_| {})?;
    }
    Ok(())
}

impl LocalStorage for Engines {
    fn engine_names(&self) -> Vec<&'static str> {
        self.registrations.iter().map(|registration| registration.name).collect()
    }

    fn open_engines(&self, directory: &Path) -> Result<Vec<Registered>, BoxError> {
        Ok(self.open(&self.config, directory, true)?)
    }

    fn checkpoint_standalone(&self, dir: &DataDir) -> Result<Persisted, BoxError> {
        let engines = self.open_engines(&dir.path)?;
        let (log, _) = log_driver::new_log();
        let clock = Rc::new(SystemClock::new());
        let mut shard = open_shard(ShardConfig::default(), &engines, &log, Box::new(NoApplier), clock);
        recovery::replay(&self.config, dir, &engines, &mut shard, &log, self.progress)?;
        let last = shard.durable_point();
        cairn_cluster::storage::checkpoint_all(&engines, last)?;
        Ok(last)
    }
}

/// Returns the memory limit of memtx tables, or `None` if none is configured and the machine's memory is unknown.
pub(crate) fn memtx_limit(config: &Config) -> Option<u64> {
    match config.memtx_memory {
        0 => machine::memory_bytes().map(|bytes| bytes / 2),
        bytes => Some(bytes),
    }
}

fn open_memtx(location: &EngineLocation<'_>) -> Result<Arc<dyn Engine>, EngineError> {
    let limit = memtx_limit(location.config);
    let files = location.persistent.then(|| (location.disk.clone(), location.directory.clone()));
    let progress = (location.progress)("loading the memtx checkpoint");
    let memtx = Memtx::open(MemtxConfig { memory_bytes_max: limit }, files, &|done, total| progress(done, total))?;
    Ok(Arc::new(memtx))
}

/// Opens vinyl. RocksDB needs a directory even in an in-memory database.
#[cfg(feature = "vinyl")]
fn open_vinyl(location: &EngineLocation<'_>) -> Result<Arc<dyn Engine>, EngineError> {
    let settings = VinylConfig {
        block_cache_bytes: location.config.vinyl_cache as usize,
        write_buffer_bytes: location.config.vinyl_write_buffer as usize,
        // A compaction holds eight bytes for each key of its output file, which can be more than the file itself.
        file_bytes: location.config.vinyl_write_buffer.clamp(8 << 20, VinylConfig::default().file_bytes),
        open_files_max: machine::vinyl_files_max(),
        ..VinylConfig::default()
    };
    // An earlier release would accept a directory with blob files, and its compactions would make their rows unreadable.
    if location.settings.option::<String>("blob_bytes_min")?.is_some() {
        return Err(EngineError::BadOption("option \"blob_bytes_min\" is only for workload files".to_owned()));
    }
    // Only opening RocksDB reads and checks the options.
    if location.is_embedded && location.settings.reject_unknown().is_ok() {
        return Ok(Arc::new(LazyVinyl::open(settings, &location.directory)?));
    }
    Ok(Arc::new(Vinyl::open_with(settings, location.settings, &location.directory)?))
}
