//! A running node: the production storage stack on the simulated disk, with its background threads turned into
//! scheduler steps.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::Disk;
use cairn_base::seam::sim::{SimClock, SimDisk, SimRng};
use cairn_base::{EngineCode, LogIndex, Timestamp};
use cairn_engine_api::{Engine, EngineError, Persisted, Stamp};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_raft::{Base, Restored};
use cairn_storage::{
    CommitDelay, DataDir, DataDirError, Log, LogHome, LogNote, Noted, RecoverError, Registered, open_shard, recover,
};
use cairn_txn::{Applier, CommitLog, Shard, ShardConfig, record};
use cairn_wal::device::ChosenDevice;
use cairn_wal::{OpenError, Options, Place, Record, Recovery, Resume, Wal};

use crate::device::DeviceSteps;
use crate::disk::BootDisk;
use crate::engine::{SLOW_CODE, SlowHabits, slow};

/// The node settings that the simulator varies.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// WAL options.
    pub log: Options,
    /// See [`ShardConfig::run_ops_min`].
    pub run_ops_min: usize,
    /// See [`ShardConfig::reads_bytes_max`].
    pub reads_bytes_max: usize,
    /// See [`ShardConfig::window_keys_max`].
    pub window_keys_max: usize,
    /// The slow engine's miss and throttling rates.
    pub slow: SlowHabits,
    /// The name of a concurrency control [policy](crate::policy).
    pub policy: Option<String>,
}

/// A task for the slow engine's applier thread.
#[derive(Debug)]
pub enum Order {
    /// Apply a batch.
    Apply {
        /// The record.
        record: Arc<[u8]>,
        /// The target engine.
        engine: EngineCode,
        /// The record's log index and timestamp.
        stamp: Stamp,
    },
    /// Collect garbage up to this watermark.
    Collect(EngineCode, Timestamp),
}

/// The queues between the shard and the slow engine's applier thread.
#[derive(Debug, Default)]
pub struct ApplierQueue {
    /// Pending tasks, in order.
    pub orders: VecDeque<Order>,
    /// Applied records that have not been reported to the shard yet.
    pub reports: VecDeque<(EngineCode, LogIndex)>,
}

impl ApplierQueue {
    /// Returns whether a garbage collection is pending.
    pub fn is_collecting(&self) -> bool {
        self.orders.iter().any(|order| matches!(order, Order::Collect(..)))
    }
}

/// The shard's handle to the queue.
struct ApplierHandle(Rc<RefCell<ApplierQueue>>);

impl Applier for ApplierHandle {
    fn submit(&mut self, record: Arc<[u8]>, engine: EngineCode, stamp: Stamp) {
        self.0.borrow_mut().orders.push_back(Order::Apply { record, engine, stamp });
    }
}

/// The reason why a node could not start.
#[derive(Debug)]
pub enum BootError {
    /// The data directory was refused.
    Dir(DataDirError),
    /// An engine did not open.
    Engine(EngineError),
    /// The WAL did not open or does not match the engines.
    Log(RecoverError),
    /// The Raft log could not be restored.
    Group(cairn_replica::RestoreError),
}

impl BootError {
    /// Returns whether this is an I/O error, which an injected fault can explain.
    pub fn is_io(&self) -> bool {
        match self {
            Self::Dir(error) => matches!(error, DataDirError::Io { .. }),
            Self::Engine(error) => matches!(error, EngineError::Io { .. }),
            Self::Log(RecoverError::Log(error)) => matches!(error, OpenError::Io { .. }),
            Self::Log(RecoverError::Replay(_)) | Self::Group(_) => false,
        }
    }

    /// Returns whether this error reports corrupt data.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Dir(error) => matches!(error, DataDirError::Format { .. }),
            Self::Engine(error) => matches!(error, EngineError::Corrupt(_) | EngineError::Format(_)),
            Self::Log(RecoverError::Log(error)) => !matches!(error, OpenError::Io { .. } | OpenError::Options(_)),
            Self::Log(RecoverError::Replay(_)) | Self::Group(_) => true,
        }
    }
}

impl std::fmt::Display for BootError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Dir(error) => error.fmt(f),
            Self::Engine(error) => error.fmt(f),
            Self::Log(error) => error.fmt(f),
            Self::Group(error) => error.fmt(f),
        }
    }
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    /// Transactions.
    pub shard: Shard,
    /// The cores that execute transactions for it.
    pub workers: crate::workers::Workers,
    /// The shared handle to the WAL.
    pub log: Log,
    /// The group commit delay.
    pub delay: Rc<RefCell<CommitDelay>>,
    /// memtx and the slow engine.
    pub engines: Vec<Registered>,
    /// The log's device.
    pub device: DeviceSteps,
    /// Set when the WAL driver needs to run.
    pub kicked: Rc<Cell<bool>>,
    /// The queues of the slow engine's applier thread.
    pub applier: Rc<RefCell<ApplierQueue>>,
    /// The disk handle of this boot.
    pub disk: BootDisk,
    dir: DataDir,
}

/// The data directory.
const HOME: &str = "/cairn";

impl Node {
    /// Starts a node as the server does: directory, engines, shard, recovery.
    pub fn boot(
        disk: BootDisk,
        config: &NodeConfig,
        clock: &SimClock,
        rng: &mut SimRng,
    ) -> Result<(Self, Recovery), BootError> {
        let mut node = Self::assemble(disk, config, clock, rng, false)?;
        let home = node.log_home(config, Noted::default());
        let found = recover(home, rng, &node.engines, &mut node.shard, &node.log, &mut |_| {});
        found.map(|found| (node, found)).map_err(BootError::Log)
    }

    /// Starts a cluster instance as the server does, applying only entries known to be committed. `image` is set if the
    /// engines have just received a Raft snapshot. Returns `None` if the instance has never had data. An arbiter has no
    /// engines.
    pub fn boot_in_cluster(
        disk: BootDisk,
        config: &NodeConfig,
        clock: &SimClock,
        rng: &mut SimRng,
        image: Option<&Base>,
        arbiter: bool,
    ) -> Result<Option<(Self, Restored)>, BootError> {
        let mut node = Self::assemble(disk, config, clock, rng, arbiter)?;
        let home = node.log_home(config, LogNote::of(&node.dir).check().map_err(BootError::Dir)?);
        let restored = cairn_replica::restore(home, 0, rng, &node.log, &mut node.shard, &node.engines, image);
        Ok(restored.map_err(BootError::Group)?.map(|restored| (node, restored)))
    }

    /// Opens the data directory, engines and shard, but not the WAL.
    fn assemble(
        disk: BootDisk,
        config: &NodeConfig,
        clock: &SimClock,
        rng: &mut SimRng,
        arbiter: bool,
    ) -> Result<Self, BootError> {
        let dir = DataDir::open(Arc::new(disk.clone()), Path::new(HOME)).map_err(BootError::Dir)?;
        let engines = if arbiter { Vec::new() } else { open_engines(&dir, config, rng).map_err(BootError::Engine)? };
        let kicked = Rc::new(Cell::new(false));
        let bell = kicked.clone();
        let log = Log::new(move || bell.set(true));
        let applier = Rc::new(RefCell::new(ApplierQueue::default()));
        let hand = Box::new(ApplierHandle(applier.clone()));
        let mut shard = open_shard(shard_config(config), &engines, &log, hand, Rc::new(clock.clone()));
        install_policy(&mut shard, config);
        let delay = Rc::new(RefCell::new(CommitDelay::new(true)));
        Ok(Self {
            shard,
            workers: Default::default(),
            log,
            delay,
            engines,
            device: DeviceSteps::default(),
            kicked,
            applier,
            disk,
            dir,
        })
    }

    fn log_home(&self, config: &NodeConfig, noted: Noted) -> LogHome {
        let place = Place { disk: self.dir.disk.clone(), dir: self.dir.log() };
        LogHome { place, options: config.log, device: Some(chosen(&self.device)), noted }
    }

    /// Opens empty engines for an instance that is about to receive a Raft snapshot.
    pub fn empty_engines(
        disk: Arc<dyn Disk>,
        config: &NodeConfig,
        rng: &mut SimRng,
    ) -> Result<Vec<Registered>, EngineError> {
        let dir = DataDir::open(disk, Path::new(HOME)).expect("a disk that works");
        open_engines(&dir, config, rng)
    }

    /// Replaces the shard with a new one over the same engines, which have applied everything up to `start`.
    pub fn open_shard_again(
        &mut self,
        log: Box<dyn CommitLog>,
        config: &NodeConfig,
        clock: &SimClock,
        start: Persisted,
    ) {
        let (engines, hand) = (self.shard.engines().clone(), Box::new(ApplierHandle(self.applier.clone())));
        self.shard = Shard::new(shard_config(config), engines, log, hand, Rc::new(clock.clone()), start);
        install_policy(&mut self.shard, config);
    }

    /// Creates an instance's WAL with one record.
    pub fn begin_log(
        disk: BootDisk,
        config: &NodeConfig,
        rng: &mut SimRng,
        kind: u8,
        payload: &[u8],
    ) -> Result<(), BootError> {
        let shared: Arc<dyn Disk> = Arc::new(disk);
        let dir = DataDir::open(shared.clone(), Path::new(HOME)).map_err(BootError::Dir)?;
        let place = Place { disk: shared, dir: dir.log() };
        let device = Some(chosen(&DeviceSteps::default()));
        let opened = Wal::open_on(place, config.log, device, rng, Resume::EVERYTHING, &mut |_| Ok(()), &mut |_| {});
        let mut wal = opened.map_err(|error| BootError::Log(error.into()))?.wal;
        let index = wal.next_index();
        wal.append(Record { kind, group: 0, index, payload }).expect("a new log takes records");
        wal.sync().expect("a new disk works");
        Ok(())
    }

    /// Records that the WAL before `from` is no longer needed.
    pub fn note_log(&self, from: LogIndex) -> Result<(), DataDirError> {
        let synced = self.log.with(|wal| wal.synced());
        LogNote::of(&self.dir).write(Noted { synced, from })
    }

    /// Runs the applier thread's next task. Returns the log index if the task applied a record.
    pub fn run_applier_step(&self) -> Result<Option<LogIndex>, String> {
        let mut applier = self.applier.borrow_mut();
        match applier.orders.pop_front().expect("the applier has a pending task") {
            Order::Apply { record, engine, stamp } => {
                applier.reports.push_back((engine, stamp.index));
                let applied = record::apply(self.engine(engine).as_ref(), engine, &record, stamp);
                applied.map(|()| Some(stamp.index)).map_err(|error| error.to_string())
            }
            Order::Collect(engine, watermark) => {
                self.engine(engine).collect(watermark).map(|_| None).map_err(|error| error.to_string())
            }
        }
    }

    /// Collects garbage in every engine. The slow engine does so on its applier thread.
    pub fn collect(&self, watermark: Timestamp) -> Result<(), String> {
        for registered in &self.engines {
            if registered.engine.capabilities().slow_apply {
                self.applier.borrow_mut().orders.push_back(Order::Collect(registered.code, watermark));
            } else if let Err(error) = registered.engine.collect(watermark) {
                return Err(format!("{} cannot collect: {error}", registered.name));
            }
        }
        Ok(())
    }

    /// The engine with this code.
    pub fn engine(&self, code: EngineCode) -> &Arc<dyn Engine> {
        let found = self.engines.iter().find(|registered| registered.code == code);
        &found.expect("spaces are made in engines that exist").engine
    }
}

/// Returns the engines' directories.
pub fn engine_dirs() -> [&'static str; 2] {
    ["/cairn/memtx", "/cairn/slow"]
}

/// Returns the WAL's location, for checks that read it without starting a node.
pub fn log_place(medium: &SimDisk) -> Place {
    Place { disk: Arc::new(medium.clone()), dir: Path::new(HOME).join("log") }
}

fn chosen(device: &DeviceSteps) -> ChosenDevice {
    ChosenDevice { device: Box::new(device.device()), name: "simulated", reason: String::new() }
}

fn install_policy(shard: &mut Shard, config: &NodeConfig) {
    if let Some(name) = &config.policy {
        crate::policy::installer(name).expect("the name was checked when it was parsed")(shard);
    }
}

pub(crate) fn shard_config(config: &NodeConfig) -> ShardConfig {
    ShardConfig {
        run_ops_min: config.run_ops_min,
        reads_bytes_max: config.reads_bytes_max,
        window_keys_max: config.window_keys_max,
        ..ShardConfig::default()
    }
}

fn open_engines(dir: &DataDir, config: &NodeConfig, rng: &mut SimRng) -> Result<Vec<Registered>, EngineError> {
    let memtx = Memtx::open(MemtxConfig::default(), Some((dir.disk.clone(), dir.memtx())), &|_, _| {})?;
    let mood = cairn_base::seam::Rng::next_u64(rng);
    let slow = slow::open(dir.disk.clone(), &dir.path.join("slow"), config.slow, mood)?;
    Ok(vec![
        Registered { name: "memtx", code: MEMTX_CODE, engine: Arc::new(memtx) },
        Registered { name: "slow", code: SLOW_CODE, engine: Arc::new(slow) },
    ])
}
