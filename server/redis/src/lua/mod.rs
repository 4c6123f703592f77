//! Lua scripts. Each runs on a worker thread, so it cannot hold the core, and sends its commands to the connection's
//! task. A script that exceeds a limit is stopped, and its transaction is rolled back.

mod bit;
mod convert;
mod interpreter;
mod json;
mod json_reader;
mod msgpack;
mod packing;
mod pattern;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use sha1::{Digest, Sha1};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use self::interpreter::Link;
use crate::args::text;
use crate::error::{Error, Result, ensure, unsupported};
use crate::quota::Quota;
use crate::reply::Reply;

const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// A cache that exceeds this size is emptied. Clients load their scripts again after `NOSCRIPT`.
const CACHE_BYTES_MAX: usize = 64 << 20;
const IDLE_WORKERS_MAX: usize = 64;
/// A stopped script ends only after its current C function. Scripts are refused while this many workers are still
/// running past their time limit.
const OVERDUE_WORKERS_MAX: usize = 64;
const MEMORY_BYTES_MAX: usize = 256 << 20;
/// Lua nests at most 200 C calls, and `pattern` bounds its own recursion.
const STACK_BYTES: usize = 16 << 20;

fn sha1_hex(bytes: &[u8]) -> String {
    hex::encode(Sha1::digest(bytes))
}

#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) sha: String,
    source: Arc<[u8]>,
}

impl Script {
    pub(crate) fn new(source: &[u8]) -> Result<Self> {
        ensure(source.len() <= SCRIPT_BYTES_MAX, "the script is longer than 1 MiB")?;
        match source {
            [b'#', b'!', ..] => unsupported("a script with a shebang line"),
            [0x1B, ..] => unsupported("Lua bytecode"),
            _ => Ok(Self { sha: sha1_hex(source), source: source.into() }),
        }
    }
}

pub(crate) struct Job {
    pub(crate) script: Script,
    /// `KEYS` and `ARGV`. Without them, the script is only compiled.
    pub(crate) arguments: Option<[Vec<Bytes>; 2]>,
}

/// What a running script does next.
pub(crate) enum Step {
    Call(Vec<Bytes>),
    Return(Reply),
}

/// A thread with an interpreter. It ends when this is dropped.
struct Worker {
    jobs: mpsc::Sender<(Job, Link)>,
    thread: std::thread::JoinHandle<()>,
}

/// The script cache and the workers of an instance.
#[derive(Default)]
pub(crate) struct Scripts {
    cache: RefCell<HashMap<String, Script>>,
    cache_bytes: Cell<usize>,
    idle: RefCell<Vec<Worker>>,
    overdue: RefCell<Vec<std::thread::JoinHandle<()>>>,
}

impl Scripts {
    pub(crate) fn find(&self, sha: &[u8]) -> Option<Script> {
        self.cache.borrow().get(&text(sha).to_ascii_lowercase()).cloned()
    }

    pub(crate) fn add(&self, script: Script) {
        if self.cache_bytes.get() > CACHE_BYTES_MAX {
            self.clear();
        }
        self.cache_bytes.update(|bytes| bytes + script.source.len() + 4 * script.sha.len());
        self.cache.borrow_mut().insert(script.sha.clone(), script);
    }

    pub(crate) fn clear(&self) {
        self.cache.take();
        self.cache_bytes.set(0);
    }

    pub(crate) fn start(&self, job: Job, time_limit: Duration, quota: &Quota) -> Result<Execution<'_>> {
        self.overdue.borrow_mut().retain(|thread| !thread.is_finished());
        ensure(
            self.overdue.borrow().len() < OVERDUE_WORKERS_MAX,
            "too many scripts are still running past their time limit",
        )?;
        let worker = match self.idle.borrow_mut().pop() {
            Some(worker) => worker,
            None => {
                let (jobs, receiver) = mpsc::channel();
                let thread = std::thread::Builder::new().name("redis-lua".to_owned()).stack_size(STACK_BYTES);
                let thread = thread.spawn(move || interpreter::serve(&receiver));
                Worker {
                    jobs,
                    thread: thread.map_err(|error| Error::general(format!("cannot start a script: {error}")))?,
                }
            }
        };
        let ((step_sender, steps), (answers, answer_receiver)) = (unbounded_channel(), mpsc::channel());
        let bytes_max = quota.bytes_max.min(MEMORY_BYTES_MAX);
        // If the thread has ended, the first step reports it.
        let _ = worker.jobs.send((job, Link { steps: step_sender, answers: answer_receiver, bytes_max }));
        let (time_limit, timeout) = match quota.time_max < time_limit {
            true => (quota.time_max, "exceeded statement_timeout (SQLSTATE 57014)"),
            false => (time_limit, "exceeded lua-time-limit"),
        };
        Ok(Execution {
            scripts: self,
            worker: Some(worker),
            steps,
            answers,
            deadline: Instant::now() + time_limit,
            timeout,
        })
    }
}

/// A running script. Dropping this stops it.
pub(crate) struct Execution<'a> {
    scripts: &'a Scripts,
    worker: Option<Worker>,
    steps: UnboundedReceiver<Result<Step>>,
    answers: mpsc::Sender<Reply>,
    deadline: Instant,
    /// The reason that the deadline gives.
    timeout: &'static str,
}

impl Execution<'_> {
    pub(crate) async fn next(&mut self) -> Result<Step> {
        let reason = match tokio::time::timeout_at(self.deadline.into(), self.steps.recv()).await {
            Ok(Some(Ok(Step::Call(_)))) if Instant::now() > self.deadline => self.timeout,
            Ok(Some(step)) => return step,
            Ok(None) => "failed in the interpreter",
            Err(_) => self.timeout,
        };
        self.scripts.overdue.borrow_mut().extend(self.worker.take().map(|worker| worker.thread));
        Err(aborted(reason))
    }

    /// Returns the reply of a [`Step::Call`] to the script.
    pub(crate) fn answer(&self, reply: Reply) {
        // If the thread has ended, the next step reports it.
        let _ = self.answers.send(reply);
    }
}

impl Drop for Execution<'_> {
    /// The worker has finished, or waits for an answer and will unwind at once.
    fn drop(&mut self) {
        let mut idle = self.scripts.idle.borrow_mut();
        if idle.len() < IDLE_WORKERS_MAX {
            idle.extend(self.worker.take());
        }
    }
}

fn aborted(reason: &str) -> Error {
    Error::Aborted(format!("ERR the script {reason}, and its transaction was rolled back"))
}
