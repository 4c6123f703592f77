//! Hosted arbiters: arbiters of other Raft groups that run inside this instance, each on a thread of its own.
//!
//! One has the address `HOST:PORT#GROUP` and the directory `arbiters/GROUP`. The host's peer listener accepts its
//! connections. It serves no clients, and deletes its directory once its group has expelled it.

mod member;
mod voter;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use cairn_base::seam::Disk;
use cairn_config::Config;
use cairn_storage::DataDir;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::credentials::Credentials;
use crate::handshake::{Answer, Hello, Incoming, Request};
use crate::status::Status;
use crate::{Error, frames};

/// Capacity of the queue between the peer listener and an arbiter.
const INPUTS_MAX: usize = 256;
/// Time limit for an arbiter or a replica to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// An arbiter's log is short, and a host may have many.
const SEGMENT_BYTES_MAX: u64 = 8 << 20;

/// Splits an address into that of an instance and, for a hosted arbiter, the ID of its group.
pub(crate) fn split_address(address: &str) -> (&str, Option<&str>) {
    address.split_once('#').map_or((address, None), |(host, group)| (host, Some(group)))
}

/// Returns whether a member with this address is a hosted arbiter.
pub(crate) fn is_hosted(address: &str) -> bool {
    split_address(address).1.is_some()
}

/// The catalog leader's request to host an arbiter.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Assignment {
    /// The ID of the Raft group, and the address of its leader.
    pub(crate) group: String,
    pub(crate) leader: String,
    /// The name of the arbiter.
    pub(crate) name: String,
}

/// What the peer listener passes to an arbiter.
enum Input {
    /// A member has connected from this address.
    Connected(u64, String),
    /// A member's frame, with its kind.
    Frame(u64, u8, bytes::Bytes),
    /// A member or a command asks for the status. An expelled member gets no answer.
    Status(u64, oneshot::Sender<Status>),
}

/// What the arbiters take from their instance.
struct Host {
    config: Config,
    credentials: Credentials,
    address: String,
    disk: Arc<dyn Disk>,
    directory: PathBuf,
}

struct Running {
    inputs: mpsc::Sender<Input>,
    /// Dropping this ends the thread.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

/// The arbiters of one instance. Dropping this stops them.
pub(crate) struct HostedArbiters {
    host: Arc<Host>,
    by_group: RefCell<BTreeMap<String, Running>>,
}

impl HostedArbiters {
    /// Starts the arbiters that have a directory in `dir`. `address` is the instance's own.
    pub(crate) fn open(
        config: &Config,
        credentials: &Credentials,
        address: &str,
        dir: &DataDir,
    ) -> Result<Self, Error> {
        let mut config = config.clone();
        config.log_segment_bytes = config.log_segment_bytes.min(SEGMENT_BYTES_MAX);
        config.checkpoint_log_bytes = config.log_segment_bytes;
        let (disk, directory) = (dir.disk.clone(), dir.path.join("arbiters"));
        let host =
            Arc::new(Host { config, credentials: credentials.clone(), address: address.to_owned(), disk, directory });
        let arbiters = Self { host, by_group: RefCell::default() };
        if arbiters.host.directory.exists() {
            for entry in std::fs::read_dir(&arbiters.host.directory)? {
                if let Some(group) = entry?.file_name().to_str().filter(|name| is_group_id(name)) {
                    arbiters.start(group.to_owned(), None)?;
                }
            }
        }
        Ok(arbiters)
    }

    /// Starts an arbiter that joins a group, unless that group already has one here.
    pub(crate) fn assign(&self, assignment: Assignment) -> Answer {
        if !is_group_id(&assignment.group) {
            return Answer::Refused("invalid Raft group ID".to_owned());
        }
        self.by_group.borrow_mut().retain(|_, running| !running.thread.is_finished());
        if self.by_group.borrow().contains_key(&assignment.group) {
            return Answer::Welcome;
        }
        let started = self.start(assignment.group.clone(), Some(assignment));
        started.map_or_else(|error| Answer::Later(error.to_string()), |()| Answer::Welcome)
    }

    fn start(&self, group: String, assignment: Option<Assignment>) -> std::io::Result<()> {
        let ((inputs, receiver), (stop, stopped)) = (mpsc::channel(INPUTS_MAX), oneshot::channel());
        let (host, own) = (self.host.clone(), group.clone());
        let run = async move || {
            tokio::select! {
                () = member::run(&host, &own, assignment, receiver) => {}
                _ = stopped => {}
            }
        };
        let thread = std::thread::Builder::new().name("arbiter".to_owned()).spawn(move || {
            match tokio::runtime::Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => tokio::task::LocalSet::new().block_on(&runtime, run()),
                Err(error) => tracing::warn!(%error, "cannot start a hosted arbiter"),
            }
        })?;
        self.by_group.borrow_mut().insert(group, Running { inputs, stop, thread });
        Ok(())
    }

    /// Serves a connection to a hosted arbiter. A failure is never a refusal, which would stop a replica.
    pub(crate) async fn serve(&self, mut incoming: Incoming) {
        let Some((inputs, status)) = timeout(ANSWER_TIMEOUT, self.find(&incoming.hello)).await.ok().flatten() else {
            return incoming.answer(Answer::Later("it hosts no such arbiter for the sender".to_owned())).await;
        };
        let from = incoming.hello.from;
        match std::mem::replace(&mut incoming.hello.request, Request::Status) {
            Request::Messages(address) => {
                incoming.answer(Answer::Welcome).await;
                let mut input = Input::Connected(from, address);
                while inputs.send(input).await.is_ok()
                    && let Ok((kind, payload)) = frames::read(&mut incoming.stream).await
                {
                    input = Input::Frame(from, kind, payload);
                }
            }
            Request::LocalStatus if incoming.hello.service.is_none() => {
                incoming.answer(Answer::Status(Box::new(status))).await;
            }
            _ => {
                let leader = status.leader_address().filter(|leader| !is_hosted(leader));
                incoming.answer(Answer::Redirect(leader.map(str::to_owned))).await;
            }
        }
    }

    async fn find(&self, hello: &Hello) -> Option<(mpsc::Sender<Input>, Status)> {
        let inputs = self.by_group.borrow().get(hello.arbiter_of.as_ref()?)?.inputs.clone();
        let (answer, answered) = oneshot::channel();
        inputs.send(Input::Status(hello.from, answer)).await.ok()?;
        Some((inputs, answered.await.ok()?))
    }
}

impl Drop for HostedArbiters {
    fn drop(&mut self) {
        for Running { stop, thread, .. } in self.by_group.take().into_values() {
            drop(stop);
            // A panic has already been printed.
            let _ = thread.join();
        }
    }
}

/// Returns whether `text` has the form of a group's ID, which makes it a safe file name.
fn is_group_id(text: &str) -> bool {
    text.len() >= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
