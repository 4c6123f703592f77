//! The clients of one role share transactions. The first client in a queue runs the commands of all in its own session.
//! Writers take turns, so that the next batch forms during a WAL sync. Readers have another queue, without turns.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Poll;

use rustc_hash::FxHashMap;
use tokio::sync::Mutex;

use super::batch::run_together;
use super::socket;
use crate::client::Client;
use crate::commands::Call;
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::signal::Signal;
use crate::store::Cache;
use crate::transaction::{Access, Wait};

/// How often a batch of writers polls the sockets for further clients.
const POLLS_MAX: usize = 4;

/// The queues of an instance.
#[derive(Default)]
pub(crate) struct SharedQueues {
    /// By role, and by whether they are for writers.
    by_role: RefCell<FxHashMap<(i64, bool), Rc<SharedQueue>>>,
    /// Whether some keys are on other shards, where a shared transaction would be a distributed one.
    pub(crate) is_distributed: Cell<bool>,
}

impl SharedQueues {
    /// Returns a client's queue. On a follower each statement is a round trip, so its clients do better in parallel.
    pub(super) fn find(&self, db: &Keyspace, access: Access) -> Option<Rc<SharedQueue>> {
        let is_local = db.sql.inner.is_direct() && !db.sql.inner.is_closed() && !self.is_distributed.get();
        let role = db.sql.quota.shared_role.filter(|_| is_local)?;
        Some(self.by_role.borrow_mut().entry((role, access == Access::Write)).or_default().clone())
    }
}

#[derive(Default)]
pub(super) struct SharedQueue {
    waiting: RefCell<Vec<Rc<Pipeline>>>,
    turn: Mutex<()>,
    /// An empty cache with room for a batch.
    cache: Cell<Option<Cache>>,
}

/// The commands that one client has sent together.
pub(super) struct Pipeline {
    client: Rc<Client>,
    pub(super) calls: Cell<Vec<Call>>,
    /// The replies of the commands that have run.
    pub(super) replies: RefCell<Vec<Reply>>,
    is_outcome_unknown: Cell<bool>,
    done: Signal,
}

impl Pipeline {
    pub(super) fn new(client: Rc<Client>) -> Self {
        let (calls, replies, is_outcome_unknown, done) = Default::default();
        Self { client, calls, replies, is_outcome_unknown, done }
    }
}

/// The first client's duty to the others. Dropping it wakes them, and they run the commands without a reply themselves.
struct Batch<'a> {
    queue: &'a SharedQueue,
    /// Empty while clients can still join.
    members: Vec<(Rc<Pipeline>, Vec<Call>)>,
}

impl Batch<'_> {
    fn close(&mut self) {
        for pipeline in self.queue.waiting.borrow_mut().drain(..) {
            let calls = pipeline.calls.take();
            self.members.push((pipeline, calls));
        }
    }

    async fn run(&self, db: &mut Keyspace, access: Access) -> Result<()> {
        let parts: Vec<_> = self.members.iter().map(|(pipeline, calls)| (&pipeline.client, &calls[..])).collect();
        self.members.iter().for_each(|(pipeline, _)| pipeline.is_outcome_unknown.set(access == Access::Write));
        let own = std::mem::replace(&mut db.cache, self.queue.cache.take().unwrap_or_else(Cache::shared));
        let mut replies = run_together(db, &parts, access, Wait::Never).await?.into_iter();
        self.queue.cache.set(Some(std::mem::replace(&mut db.cache, own)));
        for (pipeline, calls) in &self.members {
            pipeline.replies.borrow_mut().extend(replies.by_ref().take(calls.len()));
            pipeline.is_outcome_unknown.set(false);
        }
        Ok(())
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        if self.members.is_empty() {
            self.close();
        }
        for (position, (pipeline, calls)) in self.members.drain(..).enumerate() {
            pipeline.calls.set(calls);
            if position > 0 {
                pipeline.done.notify_one();
            }
        }
    }
}

impl SharedQueue {
    /// Runs some or all commands of a pipeline, and leaves their replies in it.
    pub(super) async fn run(&self, db: &mut Keyspace, pipeline: &Rc<Pipeline>, access: Access) -> Result<()> {
        self.waiting.borrow_mut().push(pipeline.clone());
        if self.len() == 1 {
            return Box::pin(self.run_all(db, access)).await;
        }
        pipeline.done.notified().await;
        if pipeline.is_outcome_unknown.get() { Err(socket::closed()) } else { Ok(()) }
    }

    fn len(&self) -> usize {
        self.waiting.borrow().len()
    }

    async fn run_all(&self, db: &mut Keyspace, access: Access) -> Result<()> {
        let mut batch = Batch { queue: self, members: Vec::new() };
        let turn = if access == Access::Write { Some(self.turn.lock().await) } else { None };
        run_ready_tasks().await;
        let mut joined = 1;
        for _ in 0..POLLS_MAX {
            if turn.is_none() || std::mem::replace(&mut joined, self.len()) == self.len() {
                break;
            }
            tokio::task::yield_now().await;
        }
        batch.close();
        // A lone reader may need no transaction block.
        if db.sql.inner.is_closed() || turn.is_none() && batch.members.len() == 1 {
            return Ok(());
        }
        let result = batch.run(db, access).await;
        // The replies go out before the next batch closes.
        drop(batch);
        result
    }
}

/// Lets the tasks that are ready run first. Unlike `yield_now`, it makes no system call.
async fn run_ready_tasks() {
    let mut has_yielded = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
