//! A direct session's visits to a worker core. Its caller stays on the primary core, and sends each operation to the
//! session's copy.
//!
//! ```text
//!   primary core                              worker core
//!   caller ------------ Call ---------------> copy
//!   original, in a task <---- session ------- when an operation needs the primary core, or the visit no longer pays
//! ```
//! A call without a reply has had no effect, except that it may have begun its block. The caller repeats it on the original.

use cairn_base::LogIndex;
use cairn_sql_session::direct::{DirectSession, MovingDirectSession};
use cairn_sql_session::{CancelFlag, ReaderCore, RequestReceiver, is_move_request};
use cairn_sql_types::footprint;
use cairn_sql_wire::{Worker, WorkerPool};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::local::LocalSession;
use crate::{Datum, Mode, Result, Rows, Statement, unknown_outcome};

/// A batch on a worker ends once its rows are this large.
const BATCH_BYTES_MAX: usize = 256 << 10;

pub(crate) enum Request {
    Run { begin: Option<Mode>, statement: Statement, params: Vec<Datum> },
    Batch { begin: Option<Mode>, statement: Statement, params: Vec<Datum> },
    Commit,
    Rollback,
}

#[derive(Default)]
pub(crate) struct Output {
    pub(crate) rows: Rows,
    /// The row of each execution of a batch.
    pub(crate) batch: Vec<Option<Vec<Datum>>>,
}

pub(crate) struct Reply {
    pub(crate) outcome: Result<Output>,
    pub(crate) last_commit: LogIndex,
    pub(crate) is_leadership_proven: bool,
}

struct Call(Request, oneshot::Sender<Reply>);

/// A session that arrives at its worker.
struct Arrival {
    session: MovingDirectSession,
    calls: RequestReceiver<Call>,
    back: oneshot::Sender<MovingDirectSession>,
}

/// A session's way to its worker. Dropping it closes the copy.
pub(crate) struct WorkerLink {
    pool: WorkerPool,
    arrivals: Option<mpsc::UnboundedSender<Arrival>>,
}

/// A visit in progress. Dropping it makes the session return.
pub(crate) struct Visit {
    calls: mpsc::UnboundedSender<Call>,
    original: JoinHandle<Result<()>>,
}

impl WorkerLink {
    pub(crate) fn new(pool: WorkerPool) -> Self {
        Self { pool, arrivals: None }
    }

    /// Sends a session to its worker. `resume` gets it when it returns, whether or not its caller still exists, because
    /// the primary core must retain recent commits until then.
    pub(crate) fn visit(
        &mut self,
        session: MovingDirectSession,
        cancel: CancelFlag,
        resume: impl FnOnce(MovingDirectSession) -> Result<()> + 'static,
    ) -> Visit {
        let arrivals = self.arrivals.get_or_insert_with(|| {
            let (sender, arrivals) = RequestReceiver::channel();
            self.pool.spawn(move |worker| Box::pin(serve_copy(worker, arrivals)));
            sender
        });
        let ((sender, calls), (back, returned)) = (RequestReceiver::channel(), oneshot::channel());
        // If the worker has stopped or has panicked, `back` is dropped.
        drop(arrivals.send(Arrival { session, calls, back }));
        let original = tokio::task::spawn_local(async move {
            returned.await.map_err(|_| unknown_outcome()).and_then(resume).inspect_err(|_| cancel.end_session())
        });
        Visit { calls: sender, original }
    }
}

impl Visit {
    /// Returns `None` if the session is returning, and the caller must repeat the request after [`Self::end`].
    pub(crate) async fn call(&self, request: Request) -> Option<Reply> {
        let (reply, replied) = oneshot::channel();
        self.calls.send(Call(request, reply)).ok()?;
        replied.await.ok()
    }

    /// Returns whether the worker accepts no further call.
    pub(crate) fn is_ending(&self) -> bool {
        self.calls.is_closed()
    }

    /// Waits until the session has returned. An error has ended it.
    pub(crate) async fn end(self) -> Result<()> {
        drop(self.calls);
        self.original.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }
}

/// Serves the visits of one session, in the same copy.
async fn serve_copy(worker: Worker, mut arrivals: RequestReceiver<Arrival>) {
    let (core, mut copy) = (worker.core(), None::<LocalSession>);
    while let Some(Arrival { mut session, mut calls, back }) = arrivals.recv().await {
        copy = copy.or_else(|| DirectSession::open_copy(core, &session).map(LocalSession::new));
        if let Some(copy) = copy.as_mut().and_then(|copy| copy.inner.update_copy(core, &session).then_some(copy)) {
            if copy.inner.arrive(session).is_err() {
                return;
            }
            serve_calls(core, copy, &mut calls).await;
            session = copy.inner.depart();
        }
        drop((calls, back.send(session)));
    }
}

async fn serve_calls(core: &ReaderCore, copy: &mut LocalSession, calls: &mut RequestReceiver<Call>) {
    loop {
        copy.inner.session.report_idle();
        let call = tokio::select! {
            biased;
            call = calls.recv() => call,
            _ = copy.inner.session.wait_for_termination() => None,
        };
        let Some(Call(request, reply)) = call.filter(|_| core.refresh_catalog()) else { return };
        let outcome = perform(copy, request).await;
        if outcome.as_ref().is_err_and(is_move_request) {
            return copy.inner.forget_durations();
        }
        // The caller learns with the reply that the visit ends, so an idle session is never in between.
        if copy.inner.is_between_transactions() && !copy.inner.prefers_worker() {
            calls.close();
        }
        let (last_commit, is_leadership_proven) = (copy.inner.last_commit(), copy.inner.session.proof().fresh);
        drop(reply.send(Reply { outcome, last_commit, is_leadership_proven }));
    }
}

async fn perform(copy: &mut LocalSession, request: Request) -> Result<Output> {
    let mut output = Output::default();
    match request {
        // An audited session does not leave the primary core, so the command has no use here.
        Request::Run { begin, statement, params } => output.rows = copy.run(begin, &statement, &params, "").await?,
        Request::Batch { begin, statement, params } => {
            let mut bytes = 0;
            let mut collect = |row: Option<&[Datum]>| {
                bytes += row.map_or(0, footprint::of_all);
                output.batch.push(row.map(<[Datum]>::to_vec));
                bytes < BATCH_BYTES_MAX
            };
            let executions = copy.run_batch(begin, &statement, &params, &mut collect).await?;
            debug_assert_eq!(executions, output.batch.len());
        }
        Request::Commit => copy.inner.commit().await?,
        Request::Rollback => copy.inner.rollback(),
    }
    Ok(output)
}
