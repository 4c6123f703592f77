//! The queue of a connection's requests, and the workers that take them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_cql_protocol::frame::{BODY_BYTES_MAX, FLAG_TRACING};
use cairn_cql_protocol::response::Response;
use cairn_sql_access::Session;
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinSet;

use super::execute::Execution;
use super::outbox::Reply;
use super::{Client, Frame, buffered_size};
use crate::Result;
use crate::budget::Budget;

const WORKERS_MAX: usize = 8;
/// How long requests must wait before another worker starts.
const GROWTH_DELAY: Duration = Duration::from_millis(10);
const FAILED_LOGIN_PAUSE: Duration = Duration::from_secs(5);
/// How long the additional workers stay after requests have last waited.
const SHRINK_DELAY: Duration = Duration::from_secs(10);

pub(super) struct Queue {
    frames: RefCell<VecDeque<Frame>>,
    space: Semaphore,
    arrived: Notify,
    idle_workers: Cell<usize>,
    backlog: Notify,
    last_backlog: Cell<Instant>,
}

impl Default for Queue {
    fn default() -> Self {
        let (frames, arrived, idle_workers, backlog) = Default::default();
        let (space, last_backlog) = (Semaphore::new(BODY_BYTES_MAX), Cell::new(Instant::now()));
        Self { frames, space, arrived, idle_workers, backlog, last_backlog }
    }
}

impl Queue {
    pub(super) async fn push(&self, frame: Frame) {
        self.space.acquire_many(buffered_size(&frame.body)).await.expect("the semaphore stays open").forget();
        self.frames.borrow_mut().push_back(frame);
        self.arrived.notify_one();
        if self.has_backlog() {
            self.backlog.notify_one();
        }
    }

    fn pop(&self) -> Option<Frame> {
        self.frames
            .borrow_mut()
            .pop_front()
            .inspect(|frame| self.space.add_permits(buffered_size(&frame.body) as usize))
    }

    fn has_backlog(&self) -> bool {
        self.frames.borrow().len() > self.idle_workers.get()
    }

    /// Waits until requests are left in the queue while all workers are busy.
    async fn congested(&self) {
        loop {
            if !self.has_backlog() {
                self.backlog.notified().await;
            }
            tokio::time::sleep(GROWTH_DELAY).await;
            if self.has_backlog() && self.idle_workers.get() == 0 {
                return self.last_backlog.set(Instant::now());
            }
        }
    }
}

/// Runs the workers until one of them panics.
pub(super) async fn supervise(client: &Rc<Client>, session: Session) {
    let mut workers = JoinSet::new();
    workers.spawn_local(work(client.clone(), session, false));
    loop {
        tokio::select! {
            biased;
            ended = workers.join_next() => if !matches!(ended, Some(Ok(()))) { return },
            () = client.queue.congested() => if workers.len() < WORKERS_MAX {
                match client.open_session().await {
                    Ok(session) => drop(workers.spawn_local(work(client.clone(), session, true))),
                    Err(_) => tokio::time::sleep(FAILED_LOGIN_PAUSE).await,
                }
            },
        }
    }
}

async fn work(client: Rc<Client>, session: Session, is_additional: bool) {
    let (queue, mut session) = (&client.queue, Some(session));
    loop {
        while let Some(frame) = queue.pop() {
            client.outbox.send(answer(&client, &mut session, &frame).await).await;
        }
        if is_additional && (session.is_none() || queue.last_backlog.get().elapsed() >= SHRINK_DELAY) {
            return;
        }
        queue.idle_workers.set(queue.idle_workers.get() + 1);
        tokio::select! {
            biased;
            () = queue.arrived.notified() => {}
            () = drop_when_ended(&mut session) => {}
            () = async { tokio::time::sleep(SHRINK_DELAY).await }, if is_additional => {}
        }
        queue.idle_workers.set(queue.idle_workers.get() - 1);
    }
}

async fn drop_when_ended(slot: &mut Option<Session>) {
    let Some(session) = slot else { return std::future::pending().await };
    while session.notification().await.is_ok() {}
    *slot = None;
}

async fn answer(client: &Client, session: &mut Option<Session>, frame: &Frame) -> Reply {
    let mut execution =
        Execution { client, turn: client.write_order.enter(), budget: Budget::new(&client.quota), is_write: false };
    let outcome = attempt(&mut execution, session, frame).await;
    let mut response = outcome.unwrap_or_else(|error| error.to_response(execution.is_write));
    if frame.header.flags & FLAG_TRACING != 0 {
        response.warn("Tracing is not supported");
    }
    let confirmation = session.as_mut().map(|session| session.confirmation()).unwrap_or_default();
    Reply { stream: frame.header.stream, response, confirmation, is_write: execution.is_write }
}

/// Runs a request. Repeats it once if it had no effect, and a leader change or an outdated schema may be the cause.
async fn attempt(execution: &mut Execution<'_>, slot: &mut Option<Session>, frame: &Frame) -> Result<Response> {
    let mut is_repeated = false;
    loop {
        if slot.as_ref().is_none_or(Session::is_closed) {
            *slot = None;
            *slot = Some(Box::pin(execution.client.open_session()).await?);
        }
        let session = slot.as_mut().expect("the session is open");
        let version = session.schema_version();
        let error = match execution.run(session, frame, is_repeated).await {
            Err(error) if !is_repeated => error,
            outcome => return outcome,
        };
        let may_be_outdated = version.is_none() || version != session.schema_version();
        is_repeated = match session.is_closed() {
            true => !execution.is_write,
            false => {
                may_be_outdated
                    && (matches!(error, crate::Error::Invalid(_)) || matches!(error.state(), "42P01" | "42703"))
            }
        };
        if !is_repeated {
            return Err(error);
        }
    }
}
