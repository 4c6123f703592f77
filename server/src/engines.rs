//! Registration: one line per engine. An engine's code is on disk in every space id, so it never changes.

use std::path::PathBuf;
use std::sync::Arc;

use cairn_base::EngineCode;
use cairn_base::seam::Disk;
use cairn_config::Config;
use cairn_engine_api::{Engine, EngineError, Persisted, Stamp};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_storage::Registered;
use cairn_txn::record;
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};

use crate::machine;

/// An engine that a server has: what USING calls it, its code, and how to open it.
#[derive(Clone, Copy, Debug)]
pub struct Registration {
    /// Its name in SQL.
    pub name: &'static str,
    /// Its code in space ids; 1 and 2 are taken.
    pub code: EngineCode,
    /// Opens it. Called once, when the server starts.
    pub open: fn(&EnginePlace<'_>) -> Result<Arc<dyn Engine>, EngineError>,
}

/// The engines that every server has.
const BUILT_IN: &[Registration] = &[
    Registration { name: "memtx", code: MEMTX_CODE, open: open_memtx },
    Registration { name: "vinyl", code: VINYL_CODE, open: open_vinyl },
    #[cfg(feature = "redb-engine")]
    Registration {
        name: "redb",
        code: cairn_redb::REDB_CODE,
        open: |place| Ok(Arc::new(cairn_redb::Redb::open(&place.directory)?)),
    },
];

/// Name and code of the engine that has large objects: they may be larger than memory.
pub(crate) const LARGE_OBJECTS: (&str, EngineCode) = ("vinyl", VINYL_CODE);

/// Where an engine lives.
#[derive(Debug)]
pub struct EnginePlace<'a> {
    /// On which disk.
    pub disk: Arc<dyn Disk>,
    /// Its own directory, which may not exist yet.
    pub directory: PathBuf,
    /// Does the directory outlive the process?
    pub persistent: bool,
    config: &'a Config,
}

/// Where all engines live.
pub(crate) struct Home {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) directory: PathBuf,
    pub(crate) persistent: bool,
}

/// Opens the built-in engines and those registered beside them.
pub(crate) fn open_all(config: &Config, home: &Home, more: &[Registration]) -> Result<Vec<Registered>, String> {
    let open = |registration: &Registration| {
        let Registration { name, code, open } = *registration;
        let place = EnginePlace {
            disk: home.disk.clone(),
            directory: home.directory.join(name),
            persistent: home.persistent,
            config,
        };
        let engine = open(&place).map_err(|error| format!("cannot open engine {name}: {error}"))?;
        Ok(Registered { name, code, engine })
    };
    BUILT_IN.iter().chain(more).map(open).collect()
}

/// Gives a record to engines that no shard looks after: each takes what is its own.
pub(crate) fn apply_to_all(engines: &[Registered], bytes: &[u8], stamp: Stamp) -> Result<(), String> {
    for registered in engines {
        let applied = record::apply(registered.engine.as_ref(), registered.code, bytes, stamp);
        applied.map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Has them keep everything up to there.
pub(crate) fn keep_all(engines: &[Registered], last: Persisted) -> Result<(), String> {
    for registered in engines {
        registered.engine.checkpoint(last, &|_| {}).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Most bytes for memtx tables, where that is known.
pub(crate) fn memtx_limit(config: &Config) -> Option<u64> {
    match config.memtx_memory {
        0 => machine::memory_bytes().map(|bytes| bytes / 2),
        bytes => Some(bytes),
    }
}

fn open_memtx(place: &EnginePlace<'_>) -> Result<Arc<dyn Engine>, EngineError> {
    let limit = memtx_limit(place.config);
    let home = place.persistent.then(|| (place.disk.clone(), place.directory.clone()));
    let progress = crate::node::progress_bar("loading memtx image");
    let memtx = Memtx::open(MemtxConfig { memory_bytes_max: limit }, home, &|done, total| {
        progress.set_length(total);
        progress.set_position(done);
    })?;
    progress.finish_and_clear();
    Ok(Arc::new(memtx))
}

/// RocksDB needs a directory, persistent or not.
fn open_vinyl(place: &EnginePlace<'_>) -> Result<Arc<dyn Engine>, EngineError> {
    let settings = VinylConfig {
        block_cache_bytes: place.config.vinyl_cache as usize,
        write_buffer_bytes: place.config.vinyl_write_buffer as usize,
        open_files_max: machine::files_of_vinyl(),
        ..VinylConfig::default()
    };
    Ok(Arc::new(Vinyl::open(settings, &place.directory)?))
}
