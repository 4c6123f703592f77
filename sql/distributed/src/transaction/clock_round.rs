//! Clock rounds, by which a coordinator learns a time that includes every commit of some shards.
//!
//! One task per shard asks on behalf of all sessions of the core. They share its *next* request, never one in flight,
//! whose answer could predate them. The task's remote session holds one pin, at the oldest answer that is still in use.
//! The pin ends with the connection.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_exec::core::Core;
use cairn_sql_types::SqlError;
use cairn_txn::Timestamp;
use tokio::sync::{Notify, oneshot};

use crate::commit::heartbeat;
use crate::commit::messages::CATALOG_SHARD;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::unreachable_error;
use crate::participant::setup::Step;
use crate::state::CoreStateExt;
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::recovery;

/// A task without requests updates its pin at this interval.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// A task without a pin ends after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A shard's answer. While it exists, the shard can serve snapshots from `at` on.
pub(crate) struct ClockAnswer {
    /// The coordinator's clock after it has observed the shard's.
    pub(crate) at: Timestamp,
    /// The time up to which parts were still undecided, or zero.
    pub(crate) began: Timestamp,
}

type Answered = Result<Rc<ClockAnswer>, SqlError>;

/// The queues of a core's tasks, by shard.
#[derive(Default)]
pub(crate) struct ClockRounds(RefCell<BTreeMap<Arc<str>, Rc<Queue>>>);

#[derive(Default)]
struct Queue {
    waiting: RefCell<Vec<oneshot::Sender<Answered>>>,
    answers: RefCell<Vec<Weak<ClockAnswer>>>,
    wake: Notify,
}

impl Queue {
    /// Returns the queue of a shard, and wakes or starts its task.
    fn of(core: &Rc<Core>, shard: &Arc<str>) -> Rc<Self> {
        let mut queues = core.remote_state.get().clock_rounds.0.borrow_mut();
        let queue = queues.entry(shard.clone()).or_insert_with(|| {
            let queue = Rc::<Self>::default();
            tokio::task::spawn_local(serve(core.clone(), shard.clone(), queue.clone()));
            queue
        });
        queue.wake.notify_one();
        queue.clone()
    }

    fn add_answer(&self, answer: ClockAnswer) -> Rc<ClockAnswer> {
        let answer = Rc::new(answer);
        self.answers.borrow_mut().push(Rc::downgrade(&answer));
        answer
    }

    fn oldest_in_use(&self) -> Option<u64> {
        let mut answers = self.answers.borrow_mut();
        answers.retain(|answer| answer.strong_count() > 0);
        answers.iter().filter_map(Weak::upgrade).map(|answer| answer.at.0).min()
    }
}

/// Raises the core's clock to that of a shard.
pub(crate) async fn ask(core: &Rc<Core>, shard: &Arc<str>) -> Answered {
    let (sender, answer) = oneshot::channel();
    Queue::of(core, shard).waiting.borrow_mut().push(sender);
    answer.await.unwrap_or_else(|_| Err(unreachable_error(shard, "the coordinator has stopped")))
}

/// Takes over the answer of another coordinator, which must keep its own until then.
pub(crate) fn adopt(core: &Rc<Core>, shard: &Arc<str>, answer: ClockAnswer) -> Rc<ClockAnswer> {
    Queue::of(core, shard).add_answer(answer)
}

/// Serves a queue until it is idle.
async fn serve(core: Rc<Core>, shard: Arc<str>, queue: Rc<Queue>) {
    let (mut session, mut pinned, mut last_use) = (None, None, core.instant());
    while !core.has_failed() {
        let (waiting, in_use) = (queue.waiting.take(), queue.oldest_in_use());
        if !waiting.is_empty() {
            (pinned, last_use) = (in_use.or(Some(u64::MAX)), core.instant());
            let answer =
                request(&core, &shard, &mut session, Some(ClockStep::Pin(pinned)), ClockStep::AwaitParts).await;
            if answer.is_ok() {
                core.remote_state.get().silent_shards.borrow_mut().remove(&shard);
            }
            let at = core.shared_clock().now();
            let answer = answer.map(|[began]| queue.add_answer(ClockAnswer { at, began: Timestamp(began) }));
            waiting.into_iter().for_each(|sender| drop(sender.send(answer.clone())));
        } else if in_use != pinned {
            pinned = in_use;
            if session.is_some() || pinned.is_some() {
                // If the pin is lost, the snapshots fail with 40001 when they reach the shard.
                let _ = request::<0>(&core, &shard, &mut session, None, ClockStep::Pin(pinned)).await;
            }
        } else if pinned.is_none() && core.instant() >= last_use + IDLE_TIMEOUT {
            break;
        }
        let _ = core.timeout(RELEASE_INTERVAL, queue.wake.notified()).await;
    }
    core.remote_state.get().clock_rounds.0.borrow_mut().remove(&shard);
}

/// Sends `first` and `step`, and returns the answer. A session that fails is replaced once.
pub(super) async fn request<const N: usize>(
    core: &Rc<Core>,
    shard: &Arc<str>,
    session: &mut Option<RemoteSession>,
    first: Option<ClockStep>,
    step: ClockStep,
) -> Result<[u64; N], SqlError> {
    loop {
        let (mut remote, is_new) = match session.take() {
            Some(remote) => (remote, false),
            None => (Box::pin(connect(core, shard)).await?, true),
        };
        if let Some(first) = first {
            remote.defer(Step::Clock(first));
        }
        let answer = step.ask(&mut remote).await;
        if answer.is_ok() || is_new {
            *session = answer.is_ok().then_some(remote);
            return answer;
        }
    }
}

/// Opens a session for clock requests.
pub(super) async fn connect(core: &Rc<Core>, shard: &Arc<str>) -> Result<RemoteSession, SqlError> {
    recovery::verify_replica_set(core, shard).await?;
    let mut remote = recovery::open_admin_session(core, shard, &core.config.database).await?;
    if **shard != *CATALOG_SHARD {
        // The shard then releases the pin of a coordinator that has frozen.
        heartbeat::attach(core, shard, &mut remote).await?;
    }
    remote.carry_clock(core);
    Ok(remote)
}
