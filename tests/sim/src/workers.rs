//! Worker cores. In half of the runs, most transactions execute on one, and the node's shard commits them.
//!
//! A worker follows the owner only where the production code must, so its reads and validations use old copies of the
//! window. Other steps run while a request or a transaction is on its way.

use std::cell::Cell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::Waker;

use cairn_txn::{Commit, Event, NoApplier, Owner, ReadWatermark, Shard, TxnError, Worker};

use crate::node::{Node, shard_config};
use crate::session::Tx;
use crate::world::World;

/// The workers of one boot.
#[derive(Debug, Default)]
pub struct Workers {
    /// Each with whether it holds the owner's state readable.
    shards: Vec<(Shard, bool)>,
    /// The visits that have ended since the owner was last told.
    ended_visits: Rc<Cell<usize>>,
}

/// A transaction's stay on a worker.
#[derive(Debug)]
pub(crate) struct Visit {
    core: usize,
    ended: Weak<Cell<usize>>,
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.ended.upgrade().iter().for_each(|ended| ended.set(ended.get() + 1));
    }
}

/// Returns the number of workers for a seed.
pub fn count_for(seed: u64) -> usize {
    [0, 1, 0, 3][(seed % 4) as usize]
}

/// A worker has no log.
struct NoLog;

impl cairn_txn::CommitLog for NoLog {
    fn submit(&mut self, _: &[u8]) -> Result<cairn_base::LogIndex, cairn_txn::CommitLogError> {
        panic!("a worker has submitted a record")
    }
}

impl Workers {
    /// Returns the ends of lock waits on all cores.
    pub(crate) fn collect_events(node: &mut Node) -> Vec<Event> {
        let Node { shard: owner, workers, .. } = node;
        (0..workers.ended_visits.take()).for_each(|_| Owner::remove_visitor(owner));
        let mut events = Vec::new();
        for (worker, _) in &mut workers.shards {
            worker.collect_events(Waker::noop());
            events.extend(worker.take_events().filter(|event| matches!(event, Event::Granted(_) | Event::Timeout(_))));
        }
        owner.collect_events(Waker::noop());
        events
    }
}

impl World {
    /// Returns the worker for a new transaction, or `None` for the owner.
    pub(crate) fn begin_visit(&self, number: u64) -> Option<Visit> {
        let count = self.workers.get();
        let core = (number as usize % (2 * count + 1)).checked_sub(1)? % count;
        let mut node = self.node.borrow_mut();
        let Node { shard: owner, workers, .. } = node.as_mut().expect("clients run only while the node does");
        if workers.shards.is_empty() {
            let shared = Owner::share(owner, Arc::new(ReadWatermark::new(count)));
            workers.shards.extend((0..count).map(|core| {
                let (config, engines, clock) =
                    (shard_config(&self.swarm.node), owner.engines().clone(), self.clock.clone());
                let mut worker = Shard::new(
                    config,
                    engines,
                    Box::new(NoLog),
                    Box::new(NoApplier),
                    Rc::new(clock),
                    Default::default(),
                );
                Worker::attach(&mut worker, shared.clone(), core);
                (worker, false)
            }));
        }
        Owner::add_visitor(owner);
        Some(Visit { core, ended: Rc::downgrade(&workers.ended_visits) })
    }

    /// Calls the shard on which a transaction runs. Unless `follows` is set, a worker may use an old copy.
    pub(crate) fn with_core<T>(&self, visit: Option<&Visit>, follows: bool, work: impl FnOnce(&mut Shard) -> T) -> T {
        let Some(visit) = visit else { return self.with_shard(work) };
        let mut node = self.node.borrow_mut();
        let (worker, is_holding) =
            &mut node.as_mut().expect("clients run only while the node does").workers.shards[visit.core];
        if !std::mem::replace(is_holding, true) || follows {
            Worker::follow(worker);
        }
        let result = work(worker);
        drop(node);
        self.with_shard(|_| result)
    }

    /// Runs the periodic work of all cores. The workers then release their holds, as they do between two polls.
    pub fn tick(&self) {
        for (worker, is_holding) in self.node.borrow_mut().iter_mut().flat_map(|node| &mut node.workers.shards) {
            Worker::follow(worker);
            worker.tick();
            Worker::release(worker);
            *is_holding = false;
        }
        self.with_shard(Shard::tick);
    }
}

impl Tx<'_> {
    /// Continues the transaction on the owner, for something that no worker does.
    pub(crate) async fn move_to_owner(&mut self) {
        let Some(visit) = self.visit.take() else { return };
        let txn = self.txn.as_mut().expect("the transaction is open");
        let detached = self.world.with_core(Some(&visit), false, |worker| Worker::detach(worker, txn));
        self.world.turn().await;
        self.txn = Some(self.world.with_shard(|owner| Owner::adopt(owner, detached)));
        self.world.trace(format_args!("t{} leaves worker {}", self.number, visit.core));
    }

    /// Commits on the transaction's worker. Returns `None` if it has none, or has had to leave it.
    pub(crate) async fn commit_on_worker(&mut self) -> Option<Result<Commit, TxnError>> {
        let (world, visit) = (self.world, self.visit.as_ref()?);
        let txn = self.txn.as_mut().expect("the transaction is open");
        if !txn.has_writes() {
            let txn = self.txn.take()?;
            return Some(world.with_core(Some(visit), false, |worker| worker.commit(txn)));
        }
        if let Some(request) = world.with_core(Some(visit), false, |worker| Worker::request_commit(worker, txn)) {
            // The request has validated the reads and taken a newer snapshot.
            self.forget();
            world.turn().await;
            let mut batch = [request];
            world.with_shard(|owner| Owner::commit_all(owner, &mut batch, |request| Some(request)));
            let [request] = batch;
            let txn = world.with_core(Some(visit), false, |worker| Worker::take_back(worker, request.txn));
            if request.outcome.is_some() {
                world.with_core(Some(visit), false, |worker| Worker::recycle(worker, txn));
                return request.outcome;
            }
            self.txn = Some(txn);
        }
        self.note_snapshot();
        self.move_to_owner().await;
        None
    }
}
