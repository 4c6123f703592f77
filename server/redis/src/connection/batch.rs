//! Commands share transactions, and therefore row accesses and WAL syncs.
//!
//! The writers of one role queue up. The first runs all their commands in its own session, while the next batch forms.
//! That transaction never waits for a lock. If it fails, each client runs its pipeline itself. If that fails too, each
//! command runs alone, so that only its own client waits or gets the error.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rustc_hash::FxHashMap;
use tokio::sync::Mutex;

use super::{Connection, socket};
use crate::client::Client;
use crate::commands::Call;
use crate::error::{Error, Result};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::{Access, Wait};
use crate::waiters;

/// A batch ends once it has read this much, so that its replies can be sent and freed.
const FETCHED_BYTES_MAX: usize = 4 << 20;

/// The queues of writers, by role.
#[derive(Default)]
pub(crate) struct WriteQueues {
    by_role: RefCell<FxHashMap<i64, Rc<WriteQueue>>>,
    /// Whether some keys are on other shards, where a shared transaction would be a distributed one.
    pub(crate) is_distributed: Cell<bool>,
}

#[derive(Default)]
struct WriteQueue {
    pipelines: RefCell<Vec<Rc<Pipeline>>>,
    turn: Mutex<()>,
}

/// The commands that one client has sent together.
struct Pipeline {
    client: Rc<Client>,
    calls: Vec<Call>,
    is_taken: Cell<bool>,
    /// The replies of the commands that have run. It stays `None` if the outcome is unknown.
    replies: Cell<Option<Vec<Reply>>>,
}

impl WriteQueue {
    async fn run(&self, db: &mut Keyspace, pipeline: &Rc<Pipeline>) -> Result<Vec<Reply>> {
        self.pipelines.borrow_mut().push(pipeline.clone());
        let _turn = self.turn.lock().await;
        if !pipeline.is_taken.get() {
            if self.pipelines.borrow().len() > 1 {
                // Lets the clients whose requests have arrived join.
                tokio::task::yield_now().await;
            }
            if db.sql.inner.is_closed() {
                self.pipelines.borrow_mut().retain(|queued| !Rc::ptr_eq(queued, pipeline));
                return Err(socket::closed());
            }
            let pipelines = self.pipelines.take();
            pipelines.iter().for_each(|pipeline| pipeline.is_taken.set(true));
            let parts: Vec<_> = pipelines.iter().map(|pipeline| (&pipeline.client, &pipeline.calls[..])).collect();
            let mut replies = run_together(db, &parts, Access::Write, Wait::Never).await?.into_iter();
            for pipeline in &pipelines {
                pipeline.replies.set(Some(replies.by_ref().take(pipeline.calls.len()).collect()));
            }
        }
        pipeline.replies.take().ok_or_else(socket::closed)
    }
}

/// Runs some or all of the commands in one transaction, and returns their replies. Runs none if a statement fails.
async fn run_together(
    db: &mut Keyspace,
    parts: &[(&Rc<Client>, &[Call])],
    access: Access,
    wait: Wait,
) -> Result<Vec<Reply>> {
    let work = async |db: &mut Keyspace| {
        let mut replies = Vec::with_capacity(parts.iter().map(|(_, calls)| calls.len()).sum());
        let own = db.client.clone();
        'batch: for (client, calls) in parts {
            (db.sql.database, db.client) = (client.database.get(), Rc::clone(client));
            for call in *calls {
                replies.push(call.run_nested(db).await?);
                waiters::serve(db).await?;
                if db.transaction.served.needs_commit() || db.sql.quota.fetched > FETCHED_BYTES_MAX {
                    break 'batch;
                }
            }
        }
        (db.sql.database, db.client) = (own.database.get(), own);
        Ok(replies)
    };
    match db.transact_unconfirmed(access, wait, work).await {
        Ok(replies) => db.sql.confirm().await.map(|()| replies),
        Err(error @ Error::Io(_)) => Err(error),
        Err(_) => Ok(Vec::new()),
    }
}

/// Runs a command in a transaction of its own, which the caller must confirm.
async fn run_one(db: &mut Keyspace, call: &Call) -> Result<Reply> {
    db.sql.inner.set_command(call.command.name);
    let work = async |db: &mut Keyspace| {
        // A serializable deletion of all rows would lose against every new key.
        if db.transaction.conflicts > 0 && call.command.name.starts_with("flush") && db.cache.keys().next().is_none() {
            db.sql.script("SET TRANSACTION ISOLATION LEVEL READ COMMITTED").await?;
        }
        call.run(db).await
    };
    db.transact_unconfirmed(call.command.access(), Wait::ForAnyKey, work).await
}

impl Connection {
    pub(super) async fn run_alone(&mut self, call: &Call) -> Result<Reply> {
        let db = self.db()?;
        match run_one(db, call).await {
            blocked @ Err(Error::Blocked(_)) => blocked,
            result => db.sql.confirm().await.and(result),
        }
    }

    /// Runs the pipelined commands, and buffers their replies.
    pub(super) async fn run_batch(&mut self) -> Result<()> {
        let mut calls = std::mem::take(&mut self.batch);
        let access = calls.iter().map(|call| call.command.access()).fold(Access::Read, Access::max);
        if access == Access::Write
            && let Some(queue) = self.write_queue()
        {
            let (is_taken, replies) = Default::default();
            let pipeline = Rc::new(Pipeline { client: self.client.clone(), calls, is_taken, replies });
            let replies = queue.run(self.db()?, &pipeline).await?;
            calls = Rc::try_unwrap(pipeline).map_or_else(|shared| shared.calls.clone(), |own| own.calls);
            calls.drain(..replies.len());
            self.socket.send_all(replies).await?;
        }
        while calls.len() > 1 && self.db()?.sql.quota.shared_role.is_some() {
            let client = self.client.clone();
            let replies = run_together(self.db()?, &[(&client, &calls[..])], access, Wait::ForFirstKey).await?;
            if replies.is_empty() {
                break;
            }
            calls.drain(..replies.len());
            self.socket.send_all(replies).await?;
        }
        let (mut replies, last) = (Vec::new(), calls.len());
        for (call, number) in calls.drain(..).zip(1..) {
            let db = self.db()?;
            replies.push(run_one(db, &call).await.or_else(Error::into_reply)?);
            if number == last || db.sql.quota.is_charging() {
                db.sql.confirm().await?;
                self.socket.send_all(std::mem::take(&mut replies)).await?;
            }
        }
        self.batch = calls;
        Ok(())
    }

    /// On a follower each statement is a round trip, so its clients do better in parallel.
    fn write_queue(&self) -> Option<Rc<WriteQueue>> {
        let (session, queues) = (&self.db.as_ref()?.sql, &self.server.write_queues);
        let is_local = session.inner.is_direct() && !session.inner.is_closed() && !queues.is_distributed.get();
        let role = session.quota.shared_role.filter(|_| is_local)?;
        Some(queues.by_role.borrow_mut().entry(role).or_default().clone())
    }
}
