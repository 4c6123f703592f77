//! Running scripts, and the idle interpreters of the core and of worker threads.

use std::cell::RefCell;
use std::sync::mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::interpreter::{Interpreter, Stop};
use super::{Job, Step, aborted, convert};
use crate::error::{Error, Result, ensure};
use crate::quota::Quota;
use crate::reply::Reply;

const TIME_SLICE: Duration = Duration::from_millis(1);
/// This also limits the time of an instruction that copies a string or a table.
const CORE_MEMORY_BYTES_MAX: usize = 1 << 20;
const MEMORY_BYTES_MAX: usize = 256 << 20;
const IDLE_MAX: usize = 64;
/// A stopped script ends only after its current C function. Scripts are refused while this many workers are still
/// running past their time limit.
const OVERDUE_WORKERS_MAX: usize = 64;
/// Lua nests at most 200 C calls, and `pattern` and `convert` bound their own recursion.
const STACK_BYTES: usize = 16 << 20;

/// A job for a worker. The script must stop once the other ends of the channels are dropped.
struct Assignment {
    job: Job,
    bytes_max: usize,
    steps: UnboundedSender<Result<Step>>,
    answers: mpsc::Receiver<Reply>,
}

/// A thread with an interpreter. It ends when this is dropped.
struct Worker {
    jobs: mpsc::Sender<Assignment>,
    thread: JoinHandle<()>,
}

impl Worker {
    fn start() -> Result<Self> {
        let (jobs, receiver) = mpsc::channel();
        let thread =
            std::thread::Builder::new().name("redis-lua".to_owned()).stack_size(STACK_BYTES).spawn(move || {
                if let Err(error) = Self::serve(&receiver) {
                    tracing::warn!(%error, "a Lua interpreter has failed");
                }
            });
        Ok(Self { jobs, thread: thread.map_err(cannot_start)? })
    }

    fn serve(jobs: &mpsc::Receiver<Assignment>) -> mlua::Result<()> {
        let mut interpreter = Interpreter::new(false)?;
        for Assignment { job, bytes_max, steps, answers } in jobs {
            let outcome = interpreter.start(&job, bytes_max, || Stop::Abandoned(steps.clone()), Some(answers));
            // The connection may have stopped waiting.
            let _ = steps.send(outcome.map_err(|error| match convert::error_text(&error).as_str() {
                convert::OUT_OF_MEMORY => aborted("ran out of memory (SQLSTATE 53200)"),
                cause => aborted(&format!("failed ({cause})")),
            }));
            interpreter.finish()?;
        }
        Ok(())
    }
}

fn cannot_start(error: impl std::fmt::Display) -> Error {
    Error::general(format!("cannot start a script: {error}"))
}

#[derive(Default)]
pub(crate) struct Interpreters {
    on_core: RefCell<Vec<Interpreter>>,
    workers: RefCell<Vec<Worker>>,
    overdue: RefCell<Vec<JoinHandle<()>>>,
}

impl Interpreters {
    /// Returns the memory of the core's idle interpreters.
    pub(crate) fn bytes(&self) -> usize {
        self.on_core.borrow().iter().map(Interpreter::bytes).sum()
    }

    /// Frees the idle interpreters with their compiled scripts.
    pub(crate) fn clear(&self) {
        self.on_core.take();
        self.workers.take();
    }

    pub(crate) fn start<'a>(
        &'a self,
        job: &'a Job,
        is_on_core: bool,
        time_limit: Duration,
        quota: &Quota,
    ) -> Result<Execution<'a>> {
        let bytes_max = quota.bytes_max.min(if is_on_core { CORE_MEMORY_BYTES_MAX } else { MEMORY_BYTES_MAX });
        let place = if is_on_core {
            let interpreter = self.on_core.borrow_mut().pop().map_or_else(|| Interpreter::new(true), Ok);
            Place::Core { interpreter: interpreter.map_err(cannot_start)?, bytes_max, yielded: Instant::now() }
        } else {
            self.overdue.borrow_mut().retain(|thread| !thread.is_finished());
            ensure(
                self.overdue.borrow().len() < OVERDUE_WORKERS_MAX,
                "too many scripts are still running past their time limit",
            )?;
            let worker = self.workers.borrow_mut().pop().map_or_else(Worker::start, Ok)?;
            let ((step_sender, steps), (answers, answer_receiver)) = (unbounded_channel(), mpsc::channel());
            // If the thread has ended, the first step reports it.
            let _ = worker.jobs.send(Assignment {
                job: job.clone(),
                bytes_max,
                steps: step_sender,
                answers: answer_receiver,
            });
            Place::Worker { worker, steps, answers }
        };
        let (time_limit, timeout) = match quota.time_max < time_limit {
            true => (quota.time_max, "exceeded statement_timeout (SQLSTATE 57014)"),
            false => (time_limit, "exceeded lua-time-limit"),
        };
        Ok(Execution { interpreters: self, job, place: Some(place), deadline: Instant::now() + time_limit, timeout })
    }
}

enum Place {
    Core { interpreter: Interpreter, bytes_max: usize, yielded: Instant },
    Worker { worker: Worker, steps: UnboundedReceiver<Result<Step>>, answers: mpsc::Sender<Reply> },
}

/// A running script. Dropping this stops it.
pub(crate) struct Execution<'a> {
    interpreters: &'a Interpreters,
    job: &'a Job,
    place: Option<Place>,
    deadline: Instant,
    /// The reason that the deadline gives.
    timeout: &'static str,
}

impl Execution<'_> {
    /// Runs the script to its next step. `answer` is the reply to the previous one.
    pub(crate) async fn next(&mut self, answer: Option<Reply>) -> Result<Step> {
        let now = Instant::now();
        let reason = match self.place.as_mut().filter(|_| now <= self.deadline) {
            None => self.timeout,
            Some(Place::Core { interpreter, bytes_max, yielded }) => {
                if now > *yielded + TIME_SLICE {
                    tokio::task::yield_now().await;
                    *yielded = Instant::now();
                }
                let slice = || Stop::At(Instant::now() + TIME_SLICE);
                let step = match answer {
                    None => interpreter.start(self.job, *bytes_max, slice, None),
                    Some(reply) => interpreter.resume(self.job, reply, slice()),
                };
                return Ok(step.unwrap_or(Step::NeedsWorker));
            }
            Some(Place::Worker { steps, answers, .. }) => {
                // If the thread has ended, the step reports it.
                let _ = answer.map(|reply| answers.send(reply));
                match tokio::time::timeout_at(self.deadline.into(), steps.recv()).await {
                    Ok(Some(step)) => return step,
                    Ok(None) => "failed in the interpreter",
                    Err(_) => self.timeout,
                }
            }
        };
        if let Some(Place::Worker { worker, .. }) = self.place.take() {
            self.interpreters.overdue.borrow_mut().push(worker.thread);
        }
        Err(aborted(reason))
    }
}

impl Drop for Execution<'_> {
    /// A worker has finished, or waits for an answer and will unwind at once.
    fn drop(&mut self) {
        let Interpreters { on_core, workers, .. } = self.interpreters;
        match self.place.take() {
            Some(Place::Core { mut interpreter, .. }) if on_core.borrow().len() < IDLE_MAX => {
                on_core.borrow_mut().extend(interpreter.finish().is_ok().then_some(interpreter));
            }
            Some(Place::Worker { worker, .. }) if workers.borrow().len() < IDLE_MAX => {
                workers.borrow_mut().push(worker)
            }
            _ => {}
        }
    }
}
