//! The catalog leader's directory of the instances that accept clients. It gives each the number in its process IDs,
//! collects their sessions on demand, and routes signals. It ends the delegates of an instance that stops responding,
//! because they hold locks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_session::{InstanceReport, LocalFuture, PeerConnection, Signal, Termination};
use cairn_sql_types::{SqlError, SqlState};
use tokio::sync::{Notify, mpsc};

use crate::buffer::Buffered;
use crate::cancel::{INSTANCES_MAX, instance_of, random_instance};
use crate::cluster::control::{Control, LeaderInfo, VERSION, unexpected_message};
use crate::cluster::{HEARTBEAT_INTERVAL, timeout};
use crate::connection::{ListenerContext, serve_delegate};
use crate::login::LoginServices;
use crate::stream::Stream;

/// An instance that misses this many heartbeats in a row is removed.
const MISSES_MAX: u32 = 10;
/// If an instance does not list its sessions within this time, its previous list is used.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The services of the cluster layer that the directory uses.
pub trait CatalogLeader {
    /// Returns the encoded rules that other instances must apply to logins.
    fn login_rules(&self) -> Vec<u8>;
    /// Makes a connection to a participant usable only while this instance leads.
    fn guard(&self, participant: Box<dyn PeerConnection>) -> Box<dyn PeerConnection>;
}

/// The directory of one leader's term.
pub struct SessionDirectory {
    pub(crate) id: u64,
    pub(crate) listener: ListenerContext,
    pub(crate) services: LoginServices,
    leader: Box<dyn CatalogLeader>,
    instances: RefCell<BTreeMap<u16, Instance>>,
    /// For each delegate, the participants that have arrived ahead of their session.
    pub(crate) participants: RefCell<BTreeMap<i32, Vec<Box<dyn PeerConnection>>>>,
    /// The number of the last request for sessions.
    requests: Cell<u64>,
    answered: Notify,
}

struct Instance {
    name: String,
    token: u64,
    outbox: mpsc::UnboundedSender<Control>,
    misses: u32,
    report: InstanceReport,
    /// The number of the last request that it has answered.
    answered: u64,
    /// It has not answered a request in time, so it gets no more until it responds again.
    is_late: bool,
}

impl Instance {
    fn send(&self, message: Control) {
        // An instance whose link has closed joins again, or misses its heartbeats.
        let _ = self.outbox.send(message);
    }

    fn owes(&self, request: u64) -> bool {
        self.answered < request && !self.is_late && !self.outbox.is_closed()
    }
}

impl SessionDirectory {
    /// Starts the directory of the core that `listener` serves.
    pub fn start(listener: ListenerContext, services: LoginServices, leader: Box<dyn CatalogLeader>) -> Rc<Self> {
        let directory = Rc::new(Self {
            id: listener.core.next_random(),
            listener,
            services,
            leader,
            instances: RefCell::default(),
            participants: RefCell::default(),
            requests: Cell::new(0),
            answered: Notify::new(),
        });
        let ((signals, outgoing), weak) = (mpsc::unbounded_channel(), Rc::downgrade(&directory));
        tokio::task::spawn_local(Self::maintain(weak.clone(), outgoing));
        let collect = move || -> LocalFuture<Vec<InstanceReport>> {
            match weak.upgrade() {
                Some(directory) => Box::pin(directory.collect()),
                None => Box::pin(std::future::ready(Vec::new())),
            }
        };
        directory.listener.cancels.join_cluster(None, signals.clone());
        directory.listener.core.connect_instances(Box::new(collect), signals);
        directory
    }

    /// Closes all links, at the end of the term.
    pub fn close(&self) {
        self.instances.borrow_mut().clear();
    }

    /// Sends the rules for logins to all instances.
    pub fn send_heartbeats(&self) {
        let login_rules = self.leader.login_rules();
        for (number, instance) in self.instances.borrow().iter() {
            instance.send(self.heartbeat(*number, login_rules.clone()));
        }
    }

    fn heartbeat(&self, number: u16, login_rules: Vec<u8>) -> Control {
        Control::Heartbeat(LeaderInfo { id: self.id, number, secret: self.listener.secret, login_rules })
    }

    async fn maintain(directory: Weak<Self>, mut signals: mpsc::UnboundedReceiver<Signal>) {
        let mut tick: LocalFuture<()> = Box::pin(std::future::ready(()));
        loop {
            let signal = tokio::select! {
                biased;
                () = &mut tick => None,
                Some(signal) = signals.recv() => Some(signal),
            };
            let Some(directory) = directory.upgrade() else { return };
            match signal {
                Some(signal) => directory.route(signal),
                None => {
                    tick = directory.listener.core.sleep(HEARTBEAT_INTERVAL);
                    directory.remove_silent();
                    directory.send_heartbeats();
                }
            }
        }
    }

    fn route(&self, signal: Signal) {
        let instances = self.instances.borrow();
        if let Some(instance) = instance_of(signal.process).and_then(|number| instances.get(&number)) {
            instance.send(Control::Signal(signal));
        }
    }

    fn remove_silent(&self) {
        self.instances.borrow_mut().retain(|number, instance| {
            instance.misses += 1;
            if instance.misses <= MISSES_MAX {
                return true;
            }
            let connections = self.listener.cancels.terminate_instance(*number, Termination::ForwarderLost);
            if connections > 0 {
                let instance = &instance.name;
                tracing::warn!(%instance, connections, "instance not responding; ending its forwarded connections");
            }
            false
        });
    }

    async fn collect(self: Rc<Self>) -> Vec<InstanceReport> {
        let request = self.requests.get() + 1;
        self.requests.set(request);
        self.instances.borrow().values().filter(|it| it.owes(request)).for_each(|it| it.send(Control::List(request)));
        let is_awaited = || self.instances.borrow().values().any(|instance| instance.owes(request));
        let all_answers = async {
            while is_awaited() {
                self.answered.notified().await;
            }
        };
        if timeout(&self.listener.core, LIST_TIMEOUT, all_answers).await.is_err() {
            self.instances.borrow_mut().values_mut().filter(|it| it.owes(request)).for_each(|it| it.is_late = true);
        }
        let instances = self.instances.borrow();
        instances.values().filter(|it| !it.outbox.is_closed()).map(|it| it.report.clone()).collect()
    }

    /// Serves a connection from an authenticated instance, in a new task.
    pub fn serve(self: Rc<Self>, stream: Stream) {
        tokio::task::spawn_local(async move {
            if let Err(error) = self.dispatch(Buffered::new(stream)).await {
                tracing::debug!(%error, "connection from an accepting instance ended");
            }
        });
    }

    async fn dispatch(&self, mut peer: Buffered) -> io::Result<()> {
        peer.standing.clone_from(&self.listener.standing);
        match timeout(&self.listener.core, self.listener.authentication_timeout, Control::receive(&mut peer)).await?? {
            Control::Join { version: VERSION, name, token, number } => {
                let (number, outgoing) = self.join(name, token, number)?;
                let ended = self.serve_link(peer, number, outgoing).await;
                self.answered.notify_waiters();
                ended
            }
            Control::OpenDelegate { version: VERSION, session, options } => {
                serve_delegate(self, peer, *session, options).await
            }
            Control::Participant(process) if self.participants.borrow().contains_key(&process) => {
                // The sender opens its next connection only after this answer, so the list is in the session's order.
                Control::Accepted(self.id).send(&mut peer).await?;
                let stream = peer.into_stream().map_err(io::Error::other)?;
                let mut participants = self.participants.borrow_mut();
                participants
                    .get_mut(&process)
                    .ok_or_else(unexpected_message)?
                    .push(self.leader.guard(Box::new(stream)));
                Ok(())
            }
            Control::Participant(_) => {
                refuse(peer, &SqlError::new(SqlState::SERIALIZATION_FAILURE, "the catalog leader has changed")).await
            }
            _ => refuse(peer, &Termination::LeaderChange.error()).await,
        }
    }

    /// Lists an instance under the number that it wants, unless another has that.
    fn join(&self, name: String, token: u64, mut number: u16) -> io::Result<(u16, mpsc::UnboundedReceiver<Control>)> {
        let mut instances = self.instances.borrow_mut();
        while instances.get(&number).is_some_and(|other| other.token != token) {
            if instances.len() >= usize::from(INSTANCES_MAX) {
                return Err(io::Error::other("too many instances accept clients"));
            }
            number = random_instance(&self.listener.core);
        }
        let ((outbox, outgoing), answered) = (mpsc::unbounded_channel(), self.requests.get());
        let instance =
            Instance { name, token, outbox, misses: 0, report: InstanceReport::default(), answered, is_late: false };
        instance.send(self.heartbeat(number, self.leader.login_rules()));
        let replaced = instances.insert(number, instance);
        debug_assert!(replaced.is_none_or(|old| old.token == token), "two instances would have the same process IDs");
        Ok((number, outgoing))
    }

    async fn serve_link(
        &self,
        mut peer: Buffered,
        number: u16,
        mut outgoing: mpsc::UnboundedReceiver<Control>,
    ) -> io::Result<()> {
        loop {
            tokio::select! {
                biased;
                next = outgoing.recv() => match next {
                    Some(message) => message.send(&mut peer).await?,
                    None => return Ok(()),
                },
                message = Control::receive(&mut peer) => self.record(number, message?)?,
            }
        }
    }

    fn record(&self, number: u16, message: Control) -> io::Result<()> {
        let mut instances = self.instances.borrow_mut();
        let instance = instances.get_mut(&number).ok_or_else(unexpected_message)?;
        (instance.misses, instance.is_late) = (0, false);
        match message {
            Control::Alive => {}
            Control::History(report) => self.listener.core.instance_statistics().add_history_report(report),
            Control::Sessions(request, report) => {
                (instance.answered, instance.report) = (request, report);
                self.answered.notify_waiters();
            }
            Control::Signal(signal) => self.listener.cancels.deliver(signal),
            _ => return Err(unexpected_message()),
        }
        Ok(())
    }
}

pub(crate) async fn refuse(mut peer: Buffered, error: &SqlError) -> io::Result<()> {
    Control::Refused(error.state().0, error.fields().message.clone()).send(&mut peer).await
}
