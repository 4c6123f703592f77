//! The tasks that run client connections on the cores of per-core shards.
//!
//! A connection's original task on the primary core sends it to a coordinator and sleeps. Coordinators pass it among
//! themselves, and return it when it needs the catalog shard or has ended. Each keeps a task with an idle copy of the
//! session, so that the next visit opens and prepares nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use cairn_sql_session::{MovingSession, PIPE_BYTES, RequestReceiver, Session, ShardCoordinator};
use tokio::sync::{mpsc, oneshot};

use crate::ErasedFuture;
use crate::cancel::CancelRegistry;
use crate::connection::{Connection, MovingConnection, ParticipantHost, serve_open_participant};
use crate::reader_core::core_stopped;
use crate::response_signal::ResponseSignal;
use crate::stream::Stream;

/// The most idle copies of sessions that one coordinator keeps.
const IDLE_COPIES_MAX: usize = 1_024;

enum Request {
    Serve(Visit),
    /// The session with this process ID has ended.
    Forget(i32),
}

struct Visit {
    connection: Box<MovingConnection>,
    coordinators: Coordinators,
    back: oneshot::Sender<Box<MovingConnection>>,
}

/// The channels to the coordinators of all shards. The coordinators stop when all clones are dropped.
#[derive(Clone, Debug, Default)]
pub struct Coordinators(Arc<[(Arc<str>, mpsc::UnboundedSender<Request>)]>);

/// The receiving end of one coordinator's channel, for [`serve_coordinator`].
#[derive(Debug)]
pub struct CoordinatorInbox(RequestReceiver<Request>);

impl Coordinators {
    /// Creates one channel for each named shard.
    pub fn new(shards: impl IntoIterator<Item = Arc<str>>) -> (Self, Vec<CoordinatorInbox>) {
        let channel = |shard| {
            let (sender, receiver) = RequestReceiver::channel();
            ((shard, sender), CoordinatorInbox(receiver))
        };
        let (senders, inboxes): (Vec<_>, _) = shards.into_iter().map(channel).unzip();
        (Self(senders.into()), inboxes)
    }

    /// Lets a new session move to the coordinators, if there are any.
    pub(crate) fn link(&self, session: &mut Session, process: i32) -> Option<CoordinatorLink> {
        let (default_shard, _) = &self.0[(process.unsigned_abs() as usize).checked_rem(self.0.len())?];
        session.enable_moves(default_shard.clone());
        Some(CoordinatorLink { coordinators: self.clone(), process, has_moved: false })
    }
}

impl Visit {
    /// Sends the connection to its destination. If that has stopped, the original task sees `back` dropped.
    fn send(self) {
        let (coordinators, destination) = (self.coordinators.clone(), self.connection.session.destination());
        match coordinators.0.iter().find(|(shard, _)| Some(&**shard) == destination) {
            Some((_, channel)) => drop(channel.send(Request::Serve(self))),
            None => drop(self.back.send(self.connection)),
        }
    }
}

/// An original session's handle to the coordinators. Dropping it closes the session's idle copies.
pub(crate) struct CoordinatorLink {
    coordinators: Coordinators,
    process: i32,
    has_moved: bool,
}

impl CoordinatorLink {
    pub(crate) async fn send_and_wait(
        &mut self,
        connection: Box<MovingConnection>,
    ) -> io::Result<Box<MovingConnection>> {
        let (back, returned) = oneshot::channel();
        self.has_moved = true;
        Visit { connection, coordinators: self.coordinators.clone(), back }.send();
        returned.await.map_err(|_| core_stopped())
    }
}

impl Drop for CoordinatorLink {
    fn drop(&mut self) {
        for (_, channel) in self.coordinators.0.iter().filter(|_| self.has_moved) {
            // A coordinator that has stopped has no copies.
            let _ = channel.send(Request::Forget(self.process));
        }
    }
}

/// Runs connections on a shard's core until the channel closes. `cancels` and `attention` are those of the shard's own
/// listener.
pub async fn serve_coordinator(
    coordinator: Rc<ShardCoordinator>,
    cancels: CancelRegistry,
    attention: Rc<ResponseSignal>,
    inbox: CoordinatorInbox,
) {
    coordinator_future(coordinator, cancels, attention, inbox).await
}

#[inline(never)]
fn coordinator_future(
    coordinator: Rc<ShardCoordinator>,
    cancels: CancelRegistry,
    attention: Rc<ResponseSignal>,
    CoordinatorInbox(mut requests): CoordinatorInbox,
) -> ErasedFuture<'static, ()> {
    Box::pin(async move {
        let idle = Rc::new(IdleCopies::default());
        let core = Rc::new(CoordinatorCore { coordinator, cancels, attention, idle: Rc::downgrade(&idle) });
        while let Some(request) = requests.recv().await {
            match request {
                Request::Serve(visit) => {
                    let copy = idle.borrow_mut().remove(&visit.connection.session.process());
                    match copy {
                        Some(copy) => drop(copy.send(visit)),
                        None => drop(tokio::task::spawn_local(core.clone().serve(visit))),
                    }
                }
                Request::Forget(process) => drop(idle.borrow_mut().remove(&process)),
            }
        }
    })
}

/// The tasks of idle copies, by process ID. A task closes its copy when its sender is dropped.
type IdleCopies = RefCell<BTreeMap<i32, oneshot::Sender<Visit>>>;

struct CoordinatorCore {
    coordinator: Rc<ShardCoordinator>,
    cancels: CancelRegistry,
    attention: Rc<ResponseSignal>,
    idle: Weak<IdleCopies>,
}

impl CoordinatorCore {
    /// Opens a copy of a session, and serves this visit and the following ones in it.
    async fn serve(self: Rc<Self>, mut visit: Visit) {
        let Some(copy) = self.coordinator.new_copy(&visit.connection.session) else { return self.refuse(visit) };
        let mut copy = Connection::for_copy(copy, self.attention.clone());
        while self.coordinator.update_copy(&visit.connection.session, &mut copy.session) {
            // On failure, dropping the visit reports the lost connection to the original task.
            let Ok(connection) = copy.serve_copy(visit.connection).await else { return };
            visit.connection = connection;
            self.release_participants(&mut copy.session, &mut visit.connection.session);
            if visit.connection.ended.is_some() {
                drop(copy);
                return visit.send();
            }
            if visit.connection.session.destination().is_none() {
                self.coordinator.count_handover();
            }
            let next = self.register_idle(visit.connection.session.process());
            visit.send();
            let Ok(next) = next.await else { return };
            visit = next;
        }
        self.refuse(visit);
    }

    /// Returns a connection to the catalog shard without serving it.
    fn refuse(&self, visit: Visit) {
        self.coordinator.count_handover();
        drop(visit.back.send(visit.connection));
    }

    /// Serves each participant of a departing session on a pipe, whose other end moves with the session.
    fn release_participants(&self, copy: &mut Session, moving: &mut MovingSession) {
        for participant in copy.take_departed_participants() {
            let (own, other) = tokio::io::duplex(PIPE_BYTES);
            let host =
                ParticipantHost { cancels: self.cancels.clone(), attention: self.attention.clone(), lease: None };
            let (own, never) = (Stream::Inside(Box::new(own)), Box::pin(std::future::pending()));
            moving.add_participant(other, serve_open_participant(participant, own, Some(host), never));
        }
    }

    /// Returns the channel on which an idle copy receives its session's next visit.
    fn register_idle(&self, process: i32) -> oneshot::Receiver<Visit> {
        let (sender, receiver) = oneshot::channel();
        if let Some(idle) = self.idle.upgrade() {
            let mut idle = idle.borrow_mut();
            if idle.len() == IDLE_COPIES_MAX {
                idle.pop_first();
            }
            idle.insert(process, sender);
        }
        receiver
    }
}
