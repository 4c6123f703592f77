//! The primary core's task for its workers. It commits their transactions in batches, and answers each once it is durable.
//!
//! A request owns its transaction, so it commits or aborts as a whole even if its session has ended meanwhile.

use std::collections::VecDeque;
use std::rc::Weak;
use std::task::Poll;

use cairn_base::{CommitOutcome, LogIndex};
use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_txn::{CommitRequest, Owner};
use tokio::sync::oneshot;

use crate::core::Core;
use crate::core::waits::Waits;
use crate::request_receiver::RequestReceiver;
use crate::transaction::notify::PendingNotifications;
use crate::transaction::timestamps;

/// The requests of one batch. Their locks are released only at its end.
const BATCH_MAX: usize = 64;

pub(super) enum Request {
    Commit(Box<Submission>, oneshot::Sender<CommitReply>),
    /// Asks for the outcome of the commit at this index.
    Durable(LogIndex, oneshot::Sender<CommitOutcome>),
    /// Gets a reply only if this process is part of a deadlock.
    FindDeadlock(i32, oneshot::Sender<SqlError>),
}

/// The effects of a worker's transaction.
pub(super) struct Submission {
    /// `None` if it has only notified or advanced sequences.
    pub(super) commit: Option<CommitRequest>,
    /// The newest commit that it has read. In an early reply, the commit for which its client must wait.
    pub(super) after: LogIndex,
    /// Whether the reply comes early, before the commit is durable.
    pub(super) defers_durability: bool,
    pub(super) notifications: PendingNotifications,
    pub(super) process: i32,
    pub(super) database: Oid,
}

pub(super) struct CommitReply {
    /// Its memory is freed on the worker.
    pub(super) submission: Box<Submission>,
    /// `None` if the primary core has refused it.
    pub(super) outcome: Option<CommitOutcome>,
}

/// The requests that wait for the log, in the order of their indexes.
#[derive(Default)]
struct Waiting(VecDeque<(LogIndex, Request)>);

/// Serves requests until the primary core and its workers have stopped.
pub(super) async fn serve(core: Weak<Core>, waits: Waits, mut requests: RequestReceiver<Request>) {
    let (mut batch, mut waiting) = (Vec::new(), Waiting::default());
    loop {
        let oldest = waiting.0.front().map(|(index, _)| *index);
        // The workers end lock waits of this core's sessions too.
        let grants = std::future::poll_fn(|context| {
            core.upgrade().iter().for_each(|core| core.with_shard(|shard| shard.collect_events(context.waker())));
            Poll::<()>::Pending
        });
        tokio::select! {
            biased;
            () = grants => {}
            outcome = waits.durable(oldest.unwrap_or_default()), if oldest.is_some() => {
                let through = if outcome == CommitOutcome::Happened { Some(waits.durable_index()) } else { oldest };
                core.upgrade().iter().for_each(|core| core.notifications.borrow_mut().release(waits.durable_index()));
                while let Some((_, request)) = waiting.0.pop_front_if(|(index, _)| Some(*index) <= through) {
                    request.reply(Some(outcome));
                }
            }
            count = requests.recv_many(&mut batch, BATCH_MAX) => match core.upgrade().filter(|_| count > 0) {
                Some(core) => serve_batch(&core, &mut batch, &mut waiting),
                None => return,
            },
        }
    }
}

fn serve_batch(core: &Core, batch: &mut Vec<Request>, waiting: &mut Waiting) {
    // The positions of sequences precede the rows that contain their values, or a crash could repeat those.
    let is_possible = core.store_sequences().is_ok() && !core.has_remote_tiers() && !timestamps::has_commit_wait(core);
    let is_refused = |request: &mut Request| match request {
        Request::Commit(submission, _) => !is_possible || submission.must_wait(core),
        Request::Durable(..) | Request::FindDeadlock(..) => false,
    };
    batch.extract_if(.., is_refused).for_each(|request| request.reply(None));
    core.with_shard(|shard| Owner::commit_all(shard, batch, Request::commit_mut));
    for mut request in batch.drain(..) {
        match &mut request {
            Request::Commit(submission, _) => match submission.complete(core) {
                Some(index) if submission.defers_durability => {
                    submission.after = index;
                    request.reply(Some(CommitOutcome::Happened));
                }
                Some(index) => waiting.add(index, request),
                None => request.reply(None),
            },
            Request::Durable(index, _) => waiting.add(*index, request),
            Request::FindDeadlock(process, _) => {
                let deadlock = core.advisory.has_waiters().then(|| core.detect_deadlock(*process)).flatten();
                if let (Some(deadlock), Request::FindDeadlock(_, reply)) = (deadlock, request) {
                    drop(reply.send(deadlock));
                }
            }
        }
    }
}

impl Submission {
    /// Returns whether its commit would wait or fail, which its session handles on the primary core.
    fn must_wait(&self, core: &Core) -> bool {
        self.commit.as_ref().is_some_and(|commit| core.holds.cover(|spaces| commit.writes_any(spaces)))
            || core.notifications.borrow().check_capacity(&self.notifications).is_err()
    }

    /// Queues the notifications in commit order. Returns the index that must be durable, or `None` after a refusal.
    fn complete(&mut self, core: &Core) -> Option<LogIndex> {
        let index = match self.commit.as_ref().map(|request| &request.outcome) {
            Some(None) => return None,
            Some(Some(Err(_))) => return Some(LogIndex::ZERO),
            Some(Some(Ok(commit))) => commit.wait.unwrap_or_default(),
            None => self.after.max(core.last_definition.get()),
        };
        if !self.notifications.is_empty() {
            let pending = std::mem::take(&mut self.notifications);
            // A session on a worker does not listen, so it needs no signal.
            core.notifications.borrow_mut().commit(self.process, self.database, &Default::default(), pending, index);
        }
        Some(index)
    }
}

impl Request {
    fn commit_mut(&mut self) -> Option<&mut CommitRequest> {
        match self {
            Self::Commit(submission, _) => submission.commit.as_mut(),
            Self::Durable(..) | Self::FindDeadlock(..) => None,
        }
    }

    /// If the session has ended, this drops the transaction, which releases whatever it still holds.
    fn reply(self, outcome: Option<CommitOutcome>) {
        match self {
            Self::Commit(submission, reply) => drop(reply.send(CommitReply { submission, outcome })),
            Self::Durable(_, reply) => _ = reply.send(outcome.unwrap_or(CommitOutcome::Unknown)),
            Self::FindDeadlock(..) => {}
        }
    }
}

impl Waiting {
    fn add(&mut self, index: LogIndex, request: Request) {
        let position = self.0.iter().rposition(|(other, _)| *other <= index).map_or(0, |before| before + 1);
        self.0.insert(position, (index, request));
    }
}
