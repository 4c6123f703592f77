//! The tasks that run client connections on the cores of per-core shards.
//!
//! A connection's original task on the primary core sends it to a coordinator and sleeps. Coordinators pass it among
//! themselves, and return it when it needs the catalog shard or has ended. Each keeps the idle copy of its session, so
//! that the next visit opens and prepares nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_session::{Session, ShardCoordinator};
use tokio::sync::{mpsc, oneshot};

use crate::cancel::{CancelRegistry, Registration};
use crate::connection::{Connection, MovingConnection};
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
pub struct CoordinatorInbox(mpsc::UnboundedReceiver<Request>);

impl Coordinators {
    /// Creates one channel for each named shard.
    pub fn new(shards: impl IntoIterator<Item = Arc<str>>) -> (Self, Vec<CoordinatorInbox>) {
        let channel = |shard| {
            let (sender, receiver) = mpsc::unbounded_channel();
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
    CoordinatorInbox(mut requests): CoordinatorInbox,
) {
    let core = Rc::new(CoordinatorCore { coordinator, cancels, attention, idle: RefCell::default() });
    while let Some(request) = requests.recv().await {
        match request {
            Request::Serve(visit) => drop(tokio::task::spawn_local(core.clone().serve(visit))),
            Request::Forget(process) => drop(core.idle.borrow_mut().remove(&process)),
        }
    }
}

struct CoordinatorCore {
    coordinator: Rc<ShardCoordinator>,
    cancels: CancelRegistry,
    attention: Rc<ResponseSignal>,
    /// The idle copies, by process ID.
    idle: RefCell<BTreeMap<i32, Box<IdleCopy>>>,
}

struct IdleCopy {
    session: Session,
    /// The shard's registration of the copy's participant, if it still has one.
    registration: Option<Registration>,
}

impl CoordinatorCore {
    async fn serve(self: Rc<Self>, Visit { connection, coordinators, back }: Visit) {
        let Some((copy, registration)) = self.open_copy(&connection) else {
            self.coordinator.count_handover();
            return drop(back.send(connection));
        };
        // On failure, dropping `back` reports the lost connection to the original task.
        let served = Connection::serve_copy(copy, *connection, self.attention.clone()).await;
        let Ok((copy, mut connection)) = served else { return };
        if connection.ended.is_none() {
            self.retire_copy(copy, registration, &mut connection);
        }
        Visit { connection, coordinators, back }.send();
    }

    fn open_copy(&self, connection: &MovingConnection) -> Option<(Session, Registration)> {
        let idle = self.idle.borrow_mut().remove(&connection.session.process());
        let (idle, registration) = idle.map(|idle| (idle.session, idle.registration)).unzip();
        let registration = registration.flatten().or_else(|| self.cancels.register())?;
        Some((self.coordinator.open_copy(&connection.session, idle, registration.process)?, registration))
    }

    /// Stores the copy of a session that has left, and serves its participant if the transaction still needs that.
    fn retire_copy(&self, mut session: Session, registration: Registration, connection: &mut MovingConnection) {
        let moving = &mut connection.session;
        if moving.destination().is_none() {
            self.coordinator.count_handover();
        }
        let registration = match session.release_participant(moving, registration.secret, &registration.flag) {
            None => Some(registration),
            Some((participant, pipe)) => {
                let (pipe, attention) = (Stream::Inside(Box::new(pipe)), self.attention.clone());
                tokio::task::spawn_local(Connection::serve_participant(participant, pipe, registration, attention));
                None
            }
        };
        let mut idle = self.idle.borrow_mut();
        if idle.len() == IDLE_COPIES_MAX {
            idle.pop_first();
        }
        idle.insert(moving.process(), Box::new(IdleCopy { session, registration }));
    }
}
