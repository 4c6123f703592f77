//! The agent's side of a service's transaction. It begins with the first statement, and aborts when it is dropped.

use std::rc::Rc;
use std::time::Instant;

use cairn_plugin::Value;
use cairn_plugin::messages::{Reply, Request, Rpc};
use cairn_sql_exec::core::LocalFuture;

use crate::call_chains::Depth;
use crate::error::{Result, error};
use crate::link::Link;
use crate::protocol::{Claim, Invocation, Message};
use crate::runner::{Caller, Loaded, Runner, timed_out};
use crate::version::Deployment;

pub(crate) struct RemoteTransaction<'a> {
    link: Rc<Link>,
    deployment: &'a Deployment,
    depth: Depth,
    deadline: Instant,
    /// The number of the open transaction.
    number: Option<u64>,
    has_committed: bool,
    /// Whether the transaction has rolled back for a reason that may not recur.
    has_transient_failure: bool,
}

impl<'a> RemoteTransaction<'a> {
    pub(crate) fn new(link: Rc<Link>, deployment: &'a Deployment, depth: Depth, deadline: Instant) -> Self {
        Self { link, deployment, depth, deadline, number: None, has_committed: false, has_transient_failure: false }
    }

    /// Runs the handler and commits. Skips a job that has already run.
    pub(crate) async fn run(&mut self, runner: &Runner, plugin: &Loaded, invocation: &Invocation) -> Result<Reply> {
        if invocation.claim.is_some() && !self.begin(invocation.claim.clone()).await? {
            return Ok(Reply::Nothing);
        }
        let reply = runner.run(plugin, &invocation.handler, invocation.event.clone(), self).await?;
        self.commit().await.map(|()| reply)
    }

    /// Returns whether the failed handler can safely run again.
    pub(crate) fn may_repeat(&self) -> bool {
        self.has_transient_failure && !self.has_committed
    }

    async fn begin(&mut self, claim: Option<Claim>) -> Result<bool> {
        let transaction = *self.number.insert(self.link.next_number());
        let begun = self
            .send(Message::Begin { transaction, version: self.deployment.id.clone(), depth: self.depth, claim })
            .await?;
        if let Reply::Value(Value::Integer(depth)) = begun {
            self.depth = u32::try_from(depth).map_or(self.depth, Depth);
        }
        Ok(matches!(begun, Reply::Value(Value::Boolean(true))))
    }

    async fn send(&mut self, message: Message) -> Result<Reply> {
        let answer = tokio::time::timeout_at(self.deadline.into(), self.link.call(message)).await;
        answer.map_err(|_| timed_out(self.deployment))?.inspect_err(|error| {
            self.has_transient_failure = matches!(error.state().as_str(), "40001" | "40P01" | "08006");
        })
    }

    async fn commit(&mut self) -> Result<()> {
        let Some(number) = self.number.take() else { return Ok(()) };
        let was_open = self.link.is_open();
        let Err(failure) = self.link.call(Message::Commit(number)).await else {
            self.has_committed = true;
            return Ok(());
        };
        match failure.state().as_str() {
            "08006" if was_open => {
                return Err(error(b"40003", "the leader was lost during the commit, whose outcome is unknown"));
            }
            code => self.has_transient_failure = matches!(code, "40001" | "40P01" | "08006"),
        }
        Err(failure)
    }
}

impl Caller for RemoteTransaction<'_> {
    async fn access_data(&mut self, request: Request) -> Result<Reply> {
        if matches!(request, Request::Commit) {
            return self.commit().await.map(Reply::from);
        } else if self.number.is_none() {
            self.begin(None).await?;
        }
        self.send(Message::Data(self.number.expect("the transaction has begun"), request)).await
    }

    fn call_remote(&self, rpc: Rpc) -> LocalFuture<Result<Reply>> {
        let (link, message) = (self.link.clone(), Message::Rpc(self.deployment.id.clone(), rpc, self.depth));
        Box::pin(async move { link.call(message).await })
    }

    async fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        Ok(work.await)
    }
}

impl Drop for RemoteTransaction<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            drop(self.link.send(Message::Abort(number)));
        }
    }
}
