//! Worker cores, which execute the transactions of sessions that have moved there. `cairn_txn::Worker` describes how they
//! share the primary core's locks and recent commits.
//!
//! ```text
//!   primary core                                          worker core
//!   session ---- between transactions: socket, settings --> its copy: statements, row locks, triggers, routines
//!     ^ sleeps                                                |      |
//!     |   commit service <------------- commit request -------+      | anything else
//!     +------------- its open transaction, and the interrupted message
//! ```
//! A worker does only what usually succeeds. It undoes a statement that needs more, or that has a conflict, and the primary
//! core runs that again in the same transaction. Replays, schema changes and their errors therefore exist in one place.
//!
//! A worker's catalog is a copy. A transaction stays only while the *schema epoch* is the one in which it began, and that
//! is checked after each statement, when its table locks keep any further change out.
//!
//! Reading order: `admit`, `attempt`, `commit`, `commit_service`, `moving`.

pub mod admit;
pub mod attempt;
pub(crate) mod commit;
mod commit_service;
mod moving;

use std::cell::Cell;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use cairn_sql_catalog::sequence::Sequences;
use cairn_sql_short::RowIds;
use cairn_txn::{SharedShard, Worker};
use tokio::sync::{Notify, mpsc};

use self::commit_service::Request;
pub use self::moving::{AdoptedTransaction, MovingWrites, WorkerVisit};
use crate::core::Core;
use crate::core::reader::CatalogSnapshot;
use crate::request_receiver::RequestReceiver;

/// How long an idle worker may retain records that the primary core has discarded.
const RETENTION_NANOS: u64 = 1_000_000_000;

/// What the primary core shares with its workers, besides the catalog.
#[derive(Debug)]
pub(crate) struct Workers {
    shard: Arc<SharedShard>,
    sequences: Sequences,
    row_ids: RowIds,
    requests: mpsc::UnboundedSender<Request>,
    /// The commit service takes this when the first session leaves.
    receiver: Mutex<Option<RequestReceiver<Request>>>,
    /// Whether a transaction with several statements may run on a worker.
    pub(crate) allows_blocks: AtomicBool,
    /// Whether the shard validates and locks as a worker does.
    allows_writes: AtomicBool,
    /// Whether the load is too high for one core.
    is_busy: AtomicBool,
}

impl Workers {
    pub(crate) fn new(core: &Core, shard: Arc<SharedShard>) -> Self {
        let (requests, receiver) = RequestReceiver::channel();
        Self {
            shard,
            sequences: core.sequences.borrow().share(),
            row_ids: core.row_ids.borrow().share(),
            requests,
            receiver: Mutex::new(Some(receiver)),
            allows_blocks: AtomicBool::new(false),
            allows_writes: AtomicBool::new(true),
            is_busy: AtomicBool::new(false),
        }
    }

    /// Returns the state that a worker or its primary core shares.
    #[inline]
    fn of(core: &Core) -> Option<&Self> {
        core.worker.get().map(|worker| &worker.published).or(core.shared_snapshot.get())?.workers.as_ref()
    }
}

/// Keeps all writes on the primary core, whose shard has a validator or a policy of its own.
pub fn forbid_writes(published: &CatalogSnapshot) {
    published.workers.iter().for_each(|workers| workers.allows_writes.store(false, Ordering::Relaxed));
}

/// Reports whether the load is too high for one core. See `cairn.parallel_writes`.
pub fn set_busy(published: &CatalogSnapshot, is_busy: bool) {
    published.workers.iter().for_each(|workers| workers.is_busy.store(is_busy, Ordering::Relaxed));
}

/// The state of one worker core.
pub(crate) struct WorkerCore {
    published: Arc<CatalogSnapshot>,
    /// The schema epoch of its catalog.
    era: Cell<Option<u64>>,
    /// When [`maintain`] next runs, in monotonic nanoseconds.
    next_tick: Cell<u64>,
    needs_earlier_tick: Notify,
}

/// Makes a core from [`Core::open_reader`] worker `number` of the primary core.
pub fn attach(core: &Core, published: Arc<CatalogSnapshot>, number: usize) {
    let workers = published.workers.as_ref().expect("only a core with a shard has workers");
    Worker::attach(&mut core.shard.borrow_mut(), workers.shard.clone(), number);
    core.sequences.replace(workers.sequences.share());
    core.row_ids.replace(workers.row_ids.share());
    let (era, next_tick) = (Cell::new(None), Cell::new(u64::MAX));
    core.worker.get_or_init(|| WorkerCore { published, era, next_tick, needs_earlier_tick: Notify::new() });
}

/// Loads the newest catalog, and returns its schema epoch. Returns `None` during a schema change.
#[inline]
pub fn refresh_catalog(core: &Core) -> Option<u64> {
    let worker = core.worker.get()?;
    let era = Some(worker.published.tide.era()).filter(|era| era.is_multiple_of(2))?;
    // The catalog may already be that of a later epoch. The check after the statement then fails.
    if worker.era.replace(Some(era)) != Some(era) {
        load_catalog(core, worker);
    }
    Some(era)
}

#[cold]
fn load_catalog(core: &Core, worker: &WorkerCore) {
    core.load_published_catalogs(&worker.published);
    core.row_ids.replace_with(|known| known.share());
}

/// Runs a task of a worker core. Between its polls, the worker holds back neither garbage collection nor the window.
pub async fn run_task<T>(core: &Core, task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    std::future::poll_fn(|context| {
        let polled = task.as_mut().poll(context);
        end_poll(core);
        polled
    })
    .await
}

/// Like [`run_task`], for a worker without a thread of its own. It must not wait, because nothing maintains that worker.
pub fn run_call<T>(core: &Core, call: impl FnOnce() -> T) -> T {
    let result = call();
    Worker::release(&mut core.shard.borrow_mut());
    result
}

/// Frees the recent commits that such a worker has copied.
pub fn discard_commits(core: &Core) {
    Worker::discard_copy(&mut core.shard.borrow_mut());
}

fn end_poll(core: &Core) {
    let (Some(worker), shard) = (core.worker.get(), &mut *core.shard.borrow_mut()) else { return };
    Worker::release(shard);
    let next_tick = worker.next_tick.get();
    if shard.next_deadline().is_some_and(|deadline| deadline < next_tick)
        || next_tick == u64::MAX && Worker::retains_records(shard)
    {
        worker.next_tick.set(0);
        worker.needs_earlier_tick.notify_one();
    }
}

/// Delivers the lock grants of other cores, ends waits at their timeout, and frees memory. Never completes.
pub async fn maintain(core: &Core) {
    let worker = core.worker.get().expect("the core is a worker");
    let ticks = async {
        loop {
            let now = core.monotonic_nanos();
            let next_tick = core.with_shard(|shard| {
                shard.tick();
                let retention = Worker::retains_records(shard).then_some(now + RETENTION_NANOS);
                shard.next_deadline().into_iter().chain(retention).min().unwrap_or(u64::MAX)
            });
            worker.next_tick.set(next_tick);
            match next_tick.saturating_sub(now) {
                0 => tokio::task::yield_now().await,
                _ if next_tick == u64::MAX => worker.needs_earlier_tick.notified().await,
                nanos => drop(core.timeout(Duration::from_nanos(nanos), worker.needs_earlier_tick.notified()).await),
            }
        }
    };
    let grants = std::future::poll_fn(|context| {
        core.with_shard(|shard| shard.collect_events(context.waker()));
        Poll::<()>::Pending
    });
    run_task(core, async { tokio::join!(ticks, grants) }).await;
}
