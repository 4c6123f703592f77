//! The engines that `--using` accepts, by their SQL names.
//!
//! Adding an entry to `ENGINES` is enough to run every engine workload on a new engine.

use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::{Disk, RealDisk};
use cairn_congee::{CONGEE_CODE, Congee};
use cairn_engine_api::{Engine, EngineCode};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_redb::{REDB_CODE, Redb};
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};

use super::underlying::{BareRedb, BareRocksDb};
use super::{EngineStore, Entry, Work, round};
use crate::error::BenchError;
use crate::meter::Meter;
use crate::run::Subject;

/// Returns the settings for vinyl and bare RocksDB: the defaults, with a block cache that holds all rows.
fn vinyl_config() -> VinylConfig {
    VinylConfig { block_cache_bytes: 512 << 20, ..VinylConfig::default() }
}

/// One of Cairn's engines.
struct EngineEntry {
    name: &'static str,
    code: EngineCode,
    /// Opens the engine in an empty directory.
    open: fn(&Path) -> Arc<dyn Engine>,
    /// The underlying library, if it can be measured directly.
    underlying: Option<fn() -> Entry>,
}

/// All of Cairn's engines.
const ENGINES: &[EngineEntry] = &[
    EngineEntry {
        name: "memtx",
        code: MEMTX_CODE,
        open: |directory| {
            let disk: Arc<dyn Disk> = Arc::new(RealDisk);
            let place = Some((disk, directory.to_owned()));
            Arc::new(Memtx::open(MemtxConfig::default(), place, &|_, _| {}).expect("a new engine opens"))
        },
        underlying: None,
    },
    EngineEntry {
        name: "vinyl",
        code: VINYL_CODE,
        open: |directory| Arc::new(Vinyl::open(vinyl_config(), directory).expect("a new engine opens")),
        underlying: Some(|| Entry {
            subject: peer("bare RocksDB", "11 (rocksdb 0.25)"),
            round: Box::new(|work, directory, meter| {
                round(BareRocksDb::open(directory, &vinyl_config()), work, directory, meter)
            }),
        }),
    },
    EngineEntry {
        name: "redb",
        code: REDB_CODE,
        open: |directory| Arc::new(Redb::open(directory).expect("a new engine opens")),
        underlying: Some(|| Entry {
            subject: peer("bare redb", "4"),
            round: Box::new(|work, directory, meter| round(BareRedb::open(directory), work, directory, meter)),
        }),
    },
    // congee indexes the first 8 bytes of a key, which are distinct in these workloads, and emulates backward scans.
    // `bench-peers index` measures the bare tree.
    EngineEntry {
        name: "congee",
        code: CONGEE_CODE,
        open: |directory| Arc::new(Congee::open(directory).expect("a new engine opens")),
        underlying: None,
    },
];

/// Returns the named engines, followed by their underlying libraries.
///
/// # Errors
/// If there is no such engine.
pub fn entries(names: &[String]) -> Result<Vec<Entry>, BenchError> {
    let engines = names.iter().map(|name| find_engine(name)).collect::<Result<Vec<_>, _>>()?;
    let bare = engines.iter().filter_map(|engine| engine.underlying).map(|entry| entry());
    Ok(engines.iter().map(|engine| ours(engine)).chain(bare).collect())
}

fn find_engine(name: &str) -> Result<&'static EngineEntry, BenchError> {
    ENGINES.iter().find(|engine| engine.name == name).ok_or_else(|| {
        let names: Vec<&str> = ENGINES.iter().map(|engine| engine.name).collect();
        BenchError::Missing(format!("engine {name:?} (available: {})", names.join(", ")))
    })
}

fn ours(engine: &'static EngineEntry) -> Entry {
    let subject = Subject { name: engine.name.to_owned(), version: env!("CARGO_PKG_VERSION").to_owned(), peer: false };
    let measure = move |work: &Work, directory: &Path, meter: &mut Meter| {
        round(EngineStore::new((engine.open)(directory), engine.code), work, directory, meter);
    };
    Entry { subject, round: Box::new(measure) }
}

fn peer(name: &str, version: &str) -> Subject {
    Subject { name: name.to_owned(), version: version.to_owned(), peer: true }
}
