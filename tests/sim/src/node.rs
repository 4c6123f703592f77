//! One life of a node: the production assembly on the simulated disk, its threads turned into steps.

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
use crate::disk::LifeDisk;
use crate::engine::{SLOW_CODE, SlowHabits, slow};

/// What of a node's settings the simulator varies.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The log's.
    pub log: Options,
    /// See [`ShardConfig::run_ops_min`].
    pub run_ops_min: usize,
    /// See [`ShardConfig::reads_bytes_max`].
    pub reads_bytes_max: usize,
    /// See [`ShardConfig::window_keys_max`].
    pub window_keys_max: usize,
    /// The slow engine's.
    pub slow: SlowHabits,
}

/// What the slow engine's thread is told to do.
#[derive(Debug)]
pub enum Order {
    /// To apply a batch.
    Apply {
        /// The record.
        record: Arc<[u8]>,
        /// Whose.
        engine: EngineCode,
        /// Its place and time.
        stamp: Stamp,
    },
    /// To collect.
    Collect(EngineCode, Timestamp),
}

/// What waits for the slow engine's thread, and what it has reported.
#[derive(Debug, Default)]
pub struct ApplierQueue {
    /// To be done, in order.
    pub orders: VecDeque<Order>,
    /// Applied, and the core does not know yet.
    pub reports: VecDeque<(EngineCode, LogIndex)>,
}

impl ApplierQueue {
    /// Is a collection among the orders?
    pub fn is_collecting(&self) -> bool {
        self.orders.iter().any(|order| matches!(order, Order::Collect(..)))
    }
}

/// `txn`'s hand on the queue.
struct Hand(Rc<RefCell<ApplierQueue>>);

impl Applier for Hand {
    fn submit(&mut self, record: Arc<[u8]>, engine: EngineCode, stamp: Stamp) {
        self.0.borrow_mut().orders.push_back(Order::Apply { record, engine, stamp });
    }
}

/// A node could not start.
#[derive(Debug)]
pub enum BootError {
    /// The data directory was refused.
    Dir(DataDirError),
    /// An engine did not open.
    Engine(EngineError),
    /// The log did not open, or does not fit to the engines.
    Log(RecoverError),
    /// The same, for an instance of a cluster.
    Group(cairn_replica::RestoreError),
}

impl BootError {
    /// Did the operating system refuse, as it does when faults are injected?
    pub fn is_io(&self) -> bool {
        match self {
            Self::Dir(error) => matches!(error, DataDirError::Io { .. }),
            Self::Engine(error) => matches!(error, EngineError::Io { .. }),
            Self::Log(RecoverError::Log(error)) => matches!(error, OpenError::Io { .. }),
            Self::Log(RecoverError::Replay(_)) | Self::Group(_) => false,
        }
    }

    /// Were bytes found that are not what was written?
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
    /// The log, as the assembly shares it.
    pub log: Log,
    /// When its groups leave.
    pub delay: Rc<RefCell<CommitDelay>>,
    /// memtx and the slow engine.
    pub engines: Vec<Registered>,
    /// The log's device.
    pub device: DeviceSteps,
    /// Somebody asked for a turn of the log.
    pub kicked: Rc<Cell<bool>>,
    /// The slow engine's thread.
    pub applier: Rc<RefCell<ApplierQueue>>,
    /// This life's disk.
    pub disk: LifeDisk,
    dir: DataDir,
}

/// Where everything is kept.
const HOME: &str = "/cairn";

impl Node {
    /// Starts a node as the server does: directory, engines, shard, recovery.
    pub fn boot(
        disk: LifeDisk,
        config: &NodeConfig,
        clock: &SimClock,
        rng: &mut SimRng,
    ) -> Result<(Self, Recovery), BootError> {
        let mut node = Self::assemble(disk, config, clock, rng, false)?;
        let home = node.log_home(config, Noted::default());
        let found = recover(home, rng, &node.engines, &mut node.shard, &node.log, &mut |_| {});
        found.map(|found| (node, found)).map_err(BootError::Log)
    }

    /// Starts an instance of a cluster as the server does, with a shard that takes what is committed for certain. `image`: the engines
    /// have just got one. `None`: the instance has never had anything. An arbiter has no engines.
    pub fn boot_in_cluster(
        disk: LifeDisk,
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

    /// Everything but the log.
    fn assemble(
        disk: LifeDisk,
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
        let hand = Box::new(Hand(applier.clone()));
        let shard = open_shard(shard_config(config), &engines, &log, hand, Rc::new(clock.clone()));
        let delay = Rc::new(RefCell::new(CommitDelay::new(true)));
        Ok(Self { shard, log, delay, engines, device: DeviceSteps::default(), kicked, applier, disk, dir })
    }

    fn log_home(&self, config: &NodeConfig, noted: Noted) -> LogHome {
        let place = Place { disk: self.dir.disk.clone(), dir: self.dir.log() };
        LogHome { place, options: config.log, device: Some(chosen(&self.device)), noted }
    }

    /// The engines of an instance that is to get an image.
    pub fn empty_engines(
        disk: Arc<dyn Disk>,
        config: &NodeConfig,
        rng: &mut SimRng,
    ) -> Result<Vec<Registered>, EngineError> {
        let dir = DataDir::open(disk, Path::new(HOME)).expect("a disk that works");
        open_engines(&dir, config, rng)
    }

    /// Another shard over the same engines, which have everything up to `start`.
    pub fn open_shard_again(
        &mut self,
        log: Box<dyn CommitLog>,
        config: &NodeConfig,
        clock: &SimClock,
        start: Persisted,
    ) {
        let (engines, hand) = (self.shard.engines().clone(), Box::new(Hand(self.applier.clone())));
        self.shard = Shard::new(shard_config(config), engines, log, hand, Rc::new(clock.clone()), start);
    }

    /// Begins the log of an instance with a record.
    pub fn begin_log(
        disk: LifeDisk,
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

    /// Notes that nobody needs the log before this record.
    pub fn note_log(&self, from: LogIndex) -> Result<(), DataDirError> {
        let synced = self.log.with(|wal| wal.synced());
        LogNote::of(&self.dir).write(Noted { synced, from })
    }

    /// Does the next thing that the slow engine's thread was told. Answers which record it has applied, if it was one.
    pub fn work_aside(&self) -> Result<Option<LogIndex>, String> {
        let mut applier = self.applier.borrow_mut();
        match applier.orders.pop_front().expect("only asked when there is something to do") {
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

    /// Lets every engine forget what nobody sees, the slow one on its thread.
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

/// Where engines keep their files.
pub fn engine_dirs() -> [&'static str; 2] {
    ["/cairn/memtx", "/cairn/slow"]
}

/// Files of a home on the medium, for checks that look without opening it.
pub fn log_place(medium: &SimDisk) -> Place {
    Place { disk: Arc::new(medium.clone()), dir: Path::new(HOME).join("log") }
}

fn chosen(device: &DeviceSteps) -> ChosenDevice {
    ChosenDevice { device: Box::new(device.device()), name: "simulated", reason: String::new() }
}

fn shard_config(config: &NodeConfig) -> ShardConfig {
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
