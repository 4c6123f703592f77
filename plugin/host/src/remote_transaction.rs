//! The agent's side of a service's transaction. It begins with the first statement, and aborts when it is dropped.
//!
//! In a sharded cluster it begins on the instance's own coordinator. If a statement needs the catalog shard, it rolls
//! back, and its requests are *replayed* on the catalog leader. The handler continues if they get the same replies, and
//! otherwise runs again as after a conflict.

use std::rc::Rc;
use std::time::Instant;

use cairn_plugin::Value;
use cairn_plugin::messages::{Reply, Request, Rpc};
use cairn_sql_exec::core::LocalFuture;
use cairn_sql_types::SqlError;
use serde::Serialize;
use tokio::time::timeout_at;

use crate::Agent;
use crate::call_chains::Depth;
use crate::error::{NEEDS_CATALOG_LEADER, Result, error, link_lost, to_plugin};
use crate::link::Link;
use crate::protocol::{Claim, Invocation, Message};
use crate::runner::{Caller, Loaded, timed_out};
use crate::version::Deployment;

/// The size of a transaction's requests and replies up to which it can be replayed.
const REPLAY_BYTES_MAX: usize = 1 << 20;

pub(crate) struct RemoteTransaction<'a> {
    agent: &'a Rc<Agent>,
    deployment: &'a Deployment,
    depth: Depth,
    deadline: Instant,
    /// The link and the number of the open transaction.
    open: Option<(Rc<Link>, u64)>,
    /// Whether the next transaction may begin on the instance's own coordinator.
    may_run_locally: bool,
    /// Present while the transaction is on that coordinator.
    replay: Option<ReplayLog>,
    /// Whether a replay has failed, so that the handler should begin on the catalog leader.
    pub(crate) needs_leader: bool,
    has_committed: bool,
    /// Whether the transaction has rolled back for a reason that may not recur.
    has_transient_failure: bool,
}

/// The requests of a transaction, each with its encoded reply or error.
#[derive(Default)]
struct ReplayLog {
    entries: Vec<(Request, Vec<u8>)>,
    bytes: usize,
    may_have_locks: bool,
}

impl ReplayLog {
    fn record(&mut self, request: Request, outcome: &Result<Reply>) {
        self.may_have_locks |= !matches!(request, Request::Get(_) | Request::Scan(_));
        if self.bytes <= REPLAY_BYTES_MAX {
            let reply = encode_outcome(outcome);
            self.bytes += encode(&request).len() + reply.len();
            self.entries.push((request, reply));
        }
    }
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(message, Vec::new()).expect("messages can be encoded")
}

fn encode_outcome(outcome: &Result<Reply>) -> Vec<u8> {
    encode(&outcome.as_ref().map_err(to_plugin))
}

fn is_transient(error: &SqlError) -> bool {
    matches!(error.state().as_str(), "40001" | "40P01" | "08006")
}

impl<'a> RemoteTransaction<'a> {
    pub(crate) fn new(
        agent: &'a Rc<Agent>,
        deployment: &'a Deployment,
        depth: Depth,
        deadline: Instant,
        may_run_locally: bool,
    ) -> Self {
        Self {
            agent,
            deployment,
            depth,
            deadline,
            open: None,
            may_run_locally,
            replay: None,
            needs_leader: false,
            has_committed: false,
            has_transient_failure: false,
        }
    }

    /// Runs the handler and commits. Skips a job that has already run.
    pub(crate) async fn run(&mut self, plugin: &Loaded, invocation: &Invocation) -> Result<Reply> {
        if invocation.claim.is_some() && !self.begin(invocation.claim.clone()).await? {
            return Ok(Reply::Nothing);
        }
        let agent = self.agent;
        let reply = agent.runner.run(plugin, &invocation.handler, invocation.event.clone(), self).await?;
        self.access_data(Request::Commit).await.map(|_| reply)
    }

    /// Returns whether the failed handler can safely run again.
    pub(crate) fn may_repeat(&self) -> bool {
        self.has_transient_failure && !self.has_committed
    }

    /// Only a handler's first transaction begins locally, because a later one could not run again.
    async fn begin(&mut self, claim: Option<Claim>) -> Result<bool> {
        let is_allowed = std::mem::take(&mut self.may_run_locally) && claim.is_none();
        let local = self.agent.local_coordinator().filter(|_| is_allowed).map(|local| local.link.clone());
        self.replay = local.is_some().then(ReplayLog::default);
        let link = match local {
            Some(link) => link,
            None => timeout_at(self.deadline.into(), self.agent.open_link()).await.map_err(|_| link_lost())??,
        };
        self.open = Some((link.clone(), link.next_number()));
        let (version, depth) = (self.deployment.id.clone(), self.depth);
        let begun = self.send(|transaction| Message::Begin { transaction, version, depth, claim }).await?;
        if let (Reply::Value(Value::Integer(depth)), None) = (&begun, &self.replay) {
            self.depth = u32::try_from(*depth).map_or(self.depth, Depth);
        }
        Ok(matches!(begun, Reply::Value(Value::Boolean(true))))
    }

    async fn send(&mut self, message: impl FnOnce(u64) -> Message) -> Result<Reply> {
        let (link, number) = self.open.clone().expect("the transaction has begun");
        let answer = timeout_at(self.deadline.into(), link.call(message(number))).await;
        answer
            .map_err(|_| timed_out(self.deployment))?
            .inspect_err(|error| self.has_transient_failure = is_transient(error))
    }

    async fn request(&mut self, request: Request) -> Result<Reply> {
        if matches!(request, Request::Commit) {
            return self.commit().await.map(Reply::from);
        } else if self.open.is_none() {
            self.begin(None).await?;
        }
        self.send(|number| Message::Data(number, request)).await
    }

    async fn commit(&mut self) -> Result<()> {
        let Some((link, number)) = self.open.take() else { return Ok(()) };
        let was_open = link.is_open();
        let Err(failure) = link.call(Message::Commit(number)).await else {
            (self.has_committed, self.replay) = (true, None);
            return Ok(());
        };
        if was_open && failure.state().as_str() == "08006" {
            return Err(error(b"40003", "the leader was lost during the commit, whose outcome is unknown"));
        }
        self.has_transient_failure = is_transient(&failure);
        Err(failure)
    }

    fn abort(&mut self) {
        if let Some((link, number)) = self.open.take() {
            drop(link.send(Message::Abort(number)));
        }
    }

    /// Rolls the local transaction back, and replays it on the catalog leader.
    async fn move_to_leader(&mut self) -> Result<()> {
        let log = self.replay.take().unwrap_or_default();
        self.abort();
        let mut is_same = log.bytes <= REPLAY_BYTES_MAX;
        for (request, reply) in log.entries {
            is_same = is_same && encode_outcome(&self.request(request).await) == reply;
        }
        if is_same {
            return Ok(());
        }
        (self.needs_leader, self.has_transient_failure) = (true, true);
        Err(error(b"40001", "could not hand the transaction over to the catalog leader"))
    }
}

impl Caller for RemoteTransaction<'_> {
    async fn access_data(&mut self, request: Request) -> Result<Reply> {
        if !self.may_run_locally && self.replay.is_none() {
            return self.request(request).await;
        }
        let outcome = self.request(request.clone()).await;
        let Some(log) = &mut self.replay else { return outcome };
        if outcome.as_ref().is_err_and(|error| error.state() == NEEDS_CATALOG_LEADER) {
            self.move_to_leader().await?;
            return self.request(request).await;
        }
        log.record(request, &outcome);
        outcome
    }

    /// Only the catalog leader detects that a method waits for a lock of its caller.
    async fn prepare_call(&mut self) -> Result<()> {
        if self.replay.as_ref().is_some_and(|log| log.may_have_locks) { self.move_to_leader().await } else { Ok(()) }
    }

    fn call_remote(&self, rpc: Rpc) -> LocalFuture<Result<Reply>> {
        self.agent.clone().call(self.deployment.id.clone(), rpc, self.depth)
    }

    async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        Ok(work.await)
    }
}

impl Drop for RemoteTransaction<'_> {
    fn drop(&mut self) {
        self.abort();
    }
}
