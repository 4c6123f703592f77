//! The assembly of engines, WAL, shard and SQL core, which `cairn-node` does for a native process.

use std::fmt::Display;
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_baked::{BakedFile, Writer};
use cairn_base::seam::{Clock, Disk, OsRng, Rng, SystemClock};
use cairn_base::{EngineCode, LogIndex};
use cairn_engine_api::{Engine, EngineError};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sql_inline::Analytics;
use cairn_sql_session::baked_rows::BakedRows;
use cairn_sql_session::{Core, CoreConfig, EngineEntry, HISTORY_SETTINGS, history_settings, to_postgres_micros};
use cairn_sql_types::{SqlError, SqlState};
use cairn_sql_wire::{Auth, CancelRegistry, ListenerContext};
use cairn_storage::{LogAdapter, LogHome, Noted, Registered, kept_by_all, recover};
use cairn_txn::{CommitLog, CommitLogError, Engines, History, NoApplier, Retention, Shard, ShardConfig};
use cairn_wal::{Options, Place, Wal};

use crate::disk::{LOG_DIRECTORY, PoolDisk};
use crate::maintenance::Maintenance;

pub(crate) const OWNER: &str = "postgres";
/// A second memtx stands in for vinyl, so that schemas and baked files move between this build and a server.
const ENGINES: [(&str, EngineCode); 2] = [("memtx", MEMTX_CODE), ("vinyl", EngineCode(2))];
const SEGMENT_BYTES: u64 = 1 << 20;
const SESSIONS_MAX: usize = 1_000;
const HISTORY_MICROS: u64 = 3_600_000_000;
/// Checkpoints and dumps contain the history, so it must stay small beside a browser's quota.
const HISTORY_BYTES: u64 = 4 << 20;
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Database {
    pub(crate) listener: Rc<ListenerContext>,
    services: Rc<Maintenance>,
}

fn cannot_open(code: &str, cause: impl Display) -> SqlError {
    let state = code.as_bytes().try_into().map_or(SqlState::INTERNAL_ERROR, SqlState::of);
    SqlError::new(state, format!("cannot open the database: {cause}"))
}

impl Database {
    /// Opens a baked file or the host's files, and spawns the background tasks.
    pub(crate) fn open(baked: Option<Vec<u8>>, memory_bytes: u64) -> Result<Self, SqlError> {
        let (engines, disk) = open_engines(baked, memory_bytes)?;
        let services = Maintenance::new(engines.clone(), disk.clone());
        let (clock, log) = (Rc::new(SystemClock::new()), &services.log);
        let mut shard = Shard::new(
            ShardConfig { batch_bytes_max: (memory_bytes / 8) as usize, ..ShardConfig::default() },
            Engines::new(engines.iter().map(|own| (own.code, own.engine.clone()))),
            Box::new(CheckedLog(LogAdapter::new(log.clone()), disk.clone())),
            Box::new(NoApplier),
            clock.clone(),
            kept_by_all(&engines),
        );
        let retention = Retention {
            micros: if disk.is_some() { HISTORY_MICROS } else { 0 },
            bytes: HISTORY_BYTES.min(memory_bytes / 64),
        };
        History::attach(&mut shard, History::new(retention, HISTORY_SETTINGS));
        let open = if let Some(disk) = disk {
            let place = Place { disk, dir: LOG_DIRECTORY.into() };
            let options = Options { segment_bytes: SEGMENT_BYTES, spare_segments_max: 0, ..Options::default() };
            let home = LogHome { place, options, device: None, noted: Noted::default() };
            let mut replayed_bytes = 0;
            recover(home, &mut OsRng, &engines, &mut shard, log, &mut |step| replayed_bytes = step.bytes_done)
                .map_err(|error| cannot_open("XX001", error))?;
            // Many short visits must add up to a checkpoint.
            log.appended(replayed_bytes);
            Core::open
        } else {
            log.set(Wal::nowhere(LogIndex::ZERO));
            Core::open_baked
        };
        let core = open(core_config(retention), shard, Arc::new(Analytics), clock, services.clone(), OsRng.next_u64())?;
        services.start(&core);
        let listener = ListenerContext {
            core,
            tls: None,
            auth: Auth::Trust,
            binding: None,
            secret: [0; 32],
            authentication_timeout: AUTHENTICATION_TIMEOUT,
            cancels: CancelRegistry::new(SESSIONS_MAX),
            attention: Rc::default(),
            standing: None,
            hosts: None,
            keeps_readers: false,
        };
        Ok(Self { listener: Rc::new(listener), services })
    }

    /// Makes the exact positions of the sequences durable.
    pub(crate) fn release_sequences(&self) {
        // The flush takes the place of waiting for the commit.
        drop(self.listener.core.release_sequence_reservations());
        self.services.flush();
    }

    /// Writes all spaces as a baked file. No commit may be in progress.
    pub(crate) fn bake(&self) -> Result<Vec<u8>, SqlError> {
        let (core, mut file) = (&self.listener.core, Vec::new());
        let (engines, at) = core.with_shard(|shard| (shard.engines().clone(), shard.newest()));
        let mut write = || -> Result<(), EngineError> {
            let mut writer = Writer::new(&mut file)?;
            for (space, layout) in core.spaces() {
                let engine = engines.get(space.engine()).ok_or(EngineError::NoSuchSpace(space))?;
                let mut rows = BakedRows::open(&**engine, (space, layout.as_deref()), at)?;
                writer.add_space(space, rows.widths().as_deref(), &mut rows, &mut || {})?;
            }
            writer.finish().map(drop)
        };
        write().map_err(|error| SqlError::internal(format!("cannot bake the database: {error}")))?;
        Ok(file)
    }
}

fn open_engines(
    baked: Option<Vec<u8>>,
    memory_bytes: u64,
) -> Result<(Vec<Registered>, Option<Arc<PoolDisk>>), SqlError> {
    if let Some(bytes) = baked {
        let file = BakedFile::from_bytes(bytes).map_err(|error| cannot_open(error.code, error))?;
        return Ok((ENGINES.map(|(name, code)| Registered { name, code, engine: file.engine(code) }).into(), None));
    }
    let code = |kind| if kind == ErrorKind::Unsupported { "0A000" } else { "XX001" };
    let disk = Arc::new(PoolDisk::open().map_err(|error| cannot_open(code(error.kind()), error))?);
    let open = |(name, code): (&'static str, EngineCode)| {
        let files = (disk.clone() as Arc<dyn Disk>, name.into());
        let engine = Memtx::open(MemtxConfig { memory_bytes_max: Some(memory_bytes / 3) }, Some(files), &|_, _| {});
        let engine: Arc<dyn Engine> = Arc::new(engine.map_err(|error| cannot_open("XX001", error))?);
        Ok(Registered { name, code, engine })
    };
    Ok((ENGINES.into_iter().map(open).collect::<Result<_, SqlError>>()?, Some(disk)))
}

fn core_config(retention: Retention) -> CoreConfig {
    let [memtx, vinyl] = ENGINES.map(|(name, code)| EngineEntry { name: name.into(), code });
    CoreConfig {
        engines: vec![memtx, vinyl.clone()],
        large_objects: vinyl,
        tier: "default".to_owned(),
        far_tiers: Vec::new(),
        weights: Vec::new(),
        rows_moved: 0,
        settings: history_settings(retention),
        // `cairn-sql-inline` refuses each file with a message about this build.
        files: true,
        connections_max: SESSIONS_MAX,
        authentication_timeout: AUTHENTICATION_TIMEOUT,
        tls: false,
        fsync: true,
        database: "cairn".to_owned(),
        owner: OWNER.to_owned(),
        started_at: to_postgres_micros(SystemClock::new().wall_micros()),
    }
}

/// Refuses a large record if the disk has no room for it. Such a record extends its preallocated segment, and a failed
/// write would end all sessions.
struct CheckedLog(LogAdapter, Option<Arc<PoolDisk>>);

impl CommitLog for CheckedLog {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        let disk = self.1.as_ref().ok_or_else(|| CommitLogError::Refused("a baked database is read-only".into()))?;
        if record.len() as u64 > SEGMENT_BYTES / 2 {
            let checked = disk.check_space(record.len() as u64 + 2 * SEGMENT_BYTES);
            checked.map_err(|error| CommitLogError::Full(error.to_string()))?;
        }
        self.0.submit(record)
    }
}
