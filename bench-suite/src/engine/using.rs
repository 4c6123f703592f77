//! The engines that `--using` accepts, by their SQL names.
//!
//! Adding an entry to `ENGINES` is enough to run every engine workload on a new engine.

use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::{Disk, RealDisk};
use cairn_engine_api::{Engine, EngineCode};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_redb::{REDB_CODE, Redb};
use cairn_vinyl::{VINYL_CODE, Vinyl, VinylConfig};

use super::beneath::{BareRedb, BareRocksDb};
use super::{EngineStore, Entry, Work, round};
use crate::error::BenchError;
use crate::meter::Meter;
use crate::run::Subject;

/// Returns the settings for vinyl and bare RocksDB: the defaults, with a block cache that holds all rows.
fn vinyl_config() -> VinylConfig {
    VinylConfig { block_cache_bytes: 512 << 20, ..VinylConfig::default() }
}

/// One of Cairn's engines.
struct Known {
    name: &'static str,
    code: EngineCode,
    /// Opens the engine in an empty directory.
    open: fn(&Path) -> Arc<dyn Engine>,
    /// The underlying library, if it can be measured directly.
    beneath: Option<fn() -> Entry>,
}

/// All of Cairn's engines.
const ENGINES: &[Known] = &[
    Known {
        name: "memtx",
        code: MEMTX_CODE,
        open: |home| {
            let disk: Arc<dyn Disk> = Arc::new(RealDisk);
            let place = Some((disk, home.to_owned()));
            Arc::new(Memtx::open(MemtxConfig::default(), place, &|_, _| {}).expect("a new engine opens"))
        },
        beneath: None,
    },
    Known {
        name: "vinyl",
        code: VINYL_CODE,
        open: |home| Arc::new(Vinyl::open(vinyl_config(), home).expect("a new engine opens")),
        beneath: Some(|| Entry {
            subject: peer("bare RocksDB", "11 (rocksdb 0.25)"),
            round: Box::new(|work, home, meter| round(BareRocksDb::open(home, &vinyl_config()), work, home, meter)),
        }),
    },
    Known {
        name: "redb",
        code: REDB_CODE,
        open: |home| Arc::new(Redb::open(home).expect("a new engine opens")),
        beneath: Some(|| Entry {
            subject: peer("bare redb", "4"),
            round: Box::new(|work, home, meter| round(BareRedb::open(home), work, home, meter)),
        }),
    },
];

/// Returns the named engines, followed by their underlying libraries.
///
/// # Errors
/// If there is no such engine.
pub fn entries(names: &[String]) -> Result<Vec<Entry>, BenchError> {
    let engines = names.iter().map(|name| known(name)).collect::<Result<Vec<_>, _>>()?;
    let bare = engines.iter().filter_map(|engine| engine.beneath).map(|entry| entry());
    Ok(engines.iter().map(|engine| ours(engine)).chain(bare).collect())
}

fn known(name: &str) -> Result<&'static Known, BenchError> {
    ENGINES.iter().find(|engine| engine.name == name).ok_or_else(|| {
        let names: Vec<&str> = ENGINES.iter().map(|engine| engine.name).collect();
        BenchError::Missing(format!("an engine {name:?} (there are {})", names.join(", ")))
    })
}

fn ours(engine: &'static Known) -> Entry {
    let subject = Subject { name: engine.name.to_owned(), version: env!("CARGO_PKG_VERSION").to_owned(), peer: false };
    let measure = move |work: &Work, home: &Path, meter: &mut Meter| {
        round(EngineStore::new((engine.open)(home), engine.code), work, home, meter);
    };
    Entry { subject, round: Box::new(measure) }
}

fn peer(name: &str, version: &str) -> Subject {
    Subject { name: name.to_owned(), version: version.to_owned(), peer: true }
}
