//! The background work of the core: WAL writes, checkpoints, timeouts, garbage collection and row expiry.

use std::cell::{Cell, OnceCell};
use std::future::ready;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_engine_api::EngineError;
use cairn_sql_session::replication::maintain_slots;
use cairn_sql_session::{
    Core, CumulativeStatistics, LocalFuture, PeerConnection, ReplicaSetOverview, RowExpiry, Services,
};
use cairn_storage::{Checkpoint, CommitDelay, Log, Registered};
use cairn_txn::{Encoded, History, ReadTask, Shard};
use tokio::sync::Notify;
use tokio::task::{spawn_local, yield_now};

use crate::disk::PoolDisk;
use crate::host;
use crate::scheduler::{sleep, sleep_until};

const TICK: Duration = Duration::from_millis(250);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// A checkpoint is due when the WAL exceeds both this size and that of the last checkpoint.
const LOG_BYTES_MIN: u64 = 4 << 20;
const CHECKPOINT_RETRY_NANOS: u64 = 5_000_000_000;

pub(crate) struct Maintenance {
    pub(crate) log: Log,
    engines: Vec<Registered>,
    /// `None` for a baked file.
    disk: Option<Arc<PoolDisk>>,
    core: OnceCell<Rc<Core>>,
    kicked: Rc<Notify>,
    statistics: Arc<CumulativeStatistics>,
    checkpoint_bytes: Cell<u64>,
    /// The time before which a failed checkpoint is not repeated.
    retry_at: Cell<u64>,
}

fn disk_bytes(engines: &[Registered]) -> u64 {
    engines.iter().map(|own| own.engine.stats(None).disk_bytes).sum()
}

impl Maintenance {
    pub(crate) fn new(engines: Vec<Registered>, disk: Option<Arc<PoolDisk>>) -> Rc<Self> {
        let (kicked, checkpoint_bytes) = (Rc::new(Notify::new()), Cell::new(disk_bytes(&engines)));
        let (kick, (core, statistics, retry_at)) = (kicked.clone(), Default::default());
        let log = Log::new(move || kick.notify_one());
        Rc::new(Self { log, engines, disk, core, kicked, statistics, checkpoint_bytes, retry_at })
    }

    pub(crate) fn start(self: &Rc<Self>, core: &Rc<Core>) {
        self.core.get_or_init(|| core.clone());
        spawn_local(self.clone().drive_shard());
        if self.disk.is_some() {
            spawn_local(self.clone().collect_periodically());
            spawn_local(expire_periodically(core.clone()));
        }
    }

    fn core(&self) -> &Rc<Core> {
        self.core.get().expect("no task runs before the start")
    }

    /// Writes the WAL and ends lock waits at their deadlines.
    async fn drive_shard(self: Rc<Self>) {
        loop {
            self.flush();
            // A failure leaves the WAL intact, and commits fail with 53100 once that has no room.
            if self.is_checkpoint_due() && self.write_checkpoint().is_err() {
                self.retry_at.set(self.core().monotonic_nanos() + CHECKPOINT_RETRY_NANOS);
            }
            match self.core().with_shard(|shard| shard.next_deadline()) {
                None => self.kicked.notified().await,
                Some(deadline) => tokio::select! {
                    biased;
                    () = sleep_until(deadline) => {
                        self.core().with_shard(Shard::tick);
                        yield_now().await;
                    }
                    () = self.kicked.notified() => {}
                },
            }
        }
    }

    /// Makes all submitted commits durable. A failed write is never retried, so it traps.
    pub(crate) fn flush(&self) {
        let turn = |shard: &mut Shard| self.log.turn(shard, &mut CommitDelay::default(), 0);
        match self.log.with(|wal| wal.flush()).and_then(|_| self.core().with_shard(turn)) {
            Ok(_) if !self.core().has_failed() => return,
            Ok(_) => host::report("XX000", "an engine could not apply a commit"),
            Err(error) => host::report("58030", &error.to_string()),
        }
        std::process::abort();
    }

    fn is_checkpoint_due(&self) -> bool {
        let is_long = self.log.since_checkpoint() >= self.checkpoint_bytes.get().max(LOG_BYTES_MIN);
        self.disk.as_ref().is_some_and(|disk| is_long || disk.is_crowded())
            && self.core().monotonic_nanos() >= self.retry_at.get()
    }

    fn write_checkpoint(&self) -> Result<(), String> {
        self.flush();
        // The checkpoint contains the history, which fast writers take far beyond its limit between two ticks.
        self.core().with_shard(|shard| History::advance(shard));
        let checkpoint = self.core().with_shard(|shard| Checkpoint::begin(&self.log, shard, &self.engines));
        // The checkpoint has started a new segment.
        self.flush();
        checkpoint.write(&|_, _| {}).end(&self.log).map_err(|error| error.to_string())?;
        self.checkpoint_bytes.set(disk_bytes(&self.engines));
        Ok(())
    }

    async fn collect_periodically(self: Rc<Self>) {
        loop {
            sleep(TICK).await;
            self.core().with_shard(Shard::tick);
            // The next round repeats what fails.
            let _ = self.core().drop_expired_spaces();
            let _ = self.collect().await;
            // The segment before a checkpoint can be released only once the next one has a record.
            let _ = self.log.with(|wal| wal.truncate_before(cairn_storage::kept_by_all(&self.engines).index.next()));
            self.kick();
        }
    }
}

/// Deletes expired rows and trims the change log. The next round repeats what fails.
async fn expire_periodically(core: Rc<Core>) {
    let mut expiry = RowExpiry::default();
    loop {
        sleep(EXPIRY_INTERVAL).await;
        expiry.run(&core, &|| false).await;
        let _ = maintain_slots(&core).await;
    }
}

impl Services for Maintenance {
    fn kick(&self) {
        self.kicked.notify_one();
    }

    /// All data is in memory.
    fn fetch(&self, _: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        Box::pin(ready(Ok(())))
    }

    fn lay_by(&self, encoded: Encoded) -> LocalFuture<Result<Encoded, String>> {
        Box::pin(ready(Ok(encoded)))
    }

    fn checkpoint(&self) -> LocalFuture<Result<(), String>> {
        Box::pin(ready(if self.disk.is_some() { self.write_checkpoint() } else { Ok(()) }))
    }

    fn collect(&self) -> LocalFuture<Result<(), String>> {
        let (engines, watermark) = (self.engines.clone(), self.core().with_shard(|shard| shard.watermark()));
        Box::pin(async move {
            for Registered { engine, .. } in engines {
                while engine.collect(watermark).map_err(|error| error.to_string())? {
                    yield_now().await;
                }
            }
            Ok(())
        })
    }

    fn reach(&self, _: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        Box::pin(ready(Err("the WebAssembly build has no network".to_owned())))
    }

    fn cluster(&self) -> ReplicaSetOverview {
        ReplicaSetOverview::default()
    }

    fn statistics(&self) -> Arc<CumulativeStatistics> {
        self.statistics.clone()
    }

    fn pause(&self, time: Duration) -> LocalFuture<()> {
        Box::pin(sleep(time))
    }
}
