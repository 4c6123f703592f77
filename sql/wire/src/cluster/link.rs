//! An accepting instance's link to the catalog leader. It receives the rules for logins, and lets the leader list and
//! signal the instance's sessions. Sessions outlive the link, unless they are handed over when the leader fails.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;

use cairn_sql_session::{Core, LocalFuture, ShardCoordinator, Signal, SignalKind, SignalSender, Termination};
use cairn_sql_types::{SqlError, SqlState};
use tokio::sync::mpsc;

use crate::buffer::Buffered;
use crate::cancel::{CancelRegistry, instance_of, random_instance};
use crate::cluster::control::{Control, LeaderInfo, VERSION, unexpected_message};
use crate::cluster::{HEARTBEAT_INTERVAL, timeout};
use crate::connection::ListenerContext;
use crate::stream::Stream;

/// A link that is silent for this long is opened again.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// How long after a heartbeat its rules admit clients. This is also the length of the catalog lease.
const RULES_VALIDITY: Duration = Duration::from_secs(10);
/// How long a login or a hand-over waits for a catalog leader.
const LEADER_WAIT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The heartbeat intervals that a replaced or unreachable leader has left to report the outcomes of its commits.
const GRACE_INTERVALS: u32 = 10;
/// An interval counts this often once a successor is known, because the outcomes are then in its log.
const SUCCESSOR_WEIGHT: u32 = 5;

/// Starts a future that completes when the network path of one connection has broken.
type PathMonitor = Rc<dyn Fn() -> LocalFuture<()>>;

/// The catalog leader that has accepted a connection, and the path to it.
#[derive(Clone)]
pub(crate) struct LeaderPath {
    pub(crate) id: u64,
    monitor: Option<PathMonitor>,
}

/// The services of the cluster layer that accepted sessions use.
pub trait AcceptingInstance {
    /// Opens a connection that the catalog leader passes to its `SessionDirectory`.
    fn dial_catalog_leader(&self) -> LocalFuture<io::Result<Stream>>;
    /// Returns the listener for participants on this instance's own shard, while it leads.
    fn participant_listener(&self) -> Option<ListenerContext>;
    /// Returns the monitor of a connection that [`Self::dial_catalog_leader`] has just opened.
    #[doc(hidden)]
    fn monitor_path(&self, _connection: &Stream) -> Option<PathMonitor> {
        None
    }
}

/// The state that the sessions of an accepting instance share.
pub struct CatalogLink {
    pub(crate) instance: Box<dyn AcceptingInstance>,
    pub(crate) coordinator: Rc<ShardCoordinator>,
    core: Rc<Core>,
    cancels: CancelRegistry,
    signals: SignalSender,
    number: Cell<u16>,
    /// The last heartbeat, and its time of arrival.
    leader: RefCell<Option<(LeaderInfo, Duration)>>,
}

impl CatalogLink {
    /// Starts the link of the instance `name` in a new task. `cancels` must register only its accepted sessions.
    pub fn start(
        name: String,
        instance: Box<dyn AcceptingInstance>,
        coordinator: Rc<ShardCoordinator>,
        cancels: CancelRegistry,
    ) -> Rc<Self> {
        let core = coordinator.core();
        let ((signals, mut outgoing), number) = (mpsc::unbounded_channel(), random_instance(&core));
        cancels.join_cluster(Some(number), signals.clone());
        let link =
            Rc::new(Self { instance, coordinator, core, cancels, signals, number: number.into(), leader: None.into() });
        let (own, token) = (link.clone(), link.core.next_random());
        tokio::task::spawn_local(async move {
            loop {
                let join = Control::Join { version: VERSION, name: name.clone(), token, number: own.number.get() };
                if let Err(error) = own.serve(join, &mut outgoing).await {
                    tracing::debug!(%error, "no link to the catalog leader; retrying");
                }
                own.core.sleep(RETRY_PAUSE).await;
                // A late cancel request could hit another statement.
                let mut late = Vec::from_iter(std::iter::from_fn(|| outgoing.try_recv().ok()));
                late.retain(|signal| matches!(signal.kind, SignalKind::Terminate));
                late.into_iter().for_each(|signal| own.signal_delegate(signal.process, signal.kind));
            }
        });
        link
    }

    async fn serve(&self, join: Control, outgoing: &mut mpsc::UnboundedReceiver<Signal>) -> io::Result<()> {
        let mut peer = Buffered::new(timeout(&self.core, SILENCE_MAX, self.instance.dial_catalog_leader()).await??);
        join.queue(&mut peer)?;
        let mut history_sent = 0;
        loop {
            timeout(&self.core, SILENCE_MAX, peer.flush()).await??;
            let next = tokio::select! {
                biased;
                message = timeout(&self.core, SILENCE_MAX, Control::receive(&mut peer)) => {
                    self.answer(message??, &mut history_sent)?
                }
                signal = outgoing.recv() => signal.map(Control::Signal),
            };
            if let Some(next) = next {
                next.queue(&mut peer)?;
            }
        }
    }

    fn answer(&self, message: Control, history_sent: &mut i64) -> io::Result<Option<Control>> {
        Ok(match message {
            Control::Heartbeat(leader) => {
                if self.number.replace(leader.number) != leader.number {
                    // Another instance has the old number, so the process IDs of these sessions are not unique.
                    self.cancels.terminate_all(Termination::LeaderChange);
                    self.cancels.reopen();
                    self.cancels.join_cluster(Some(leader.number), self.signals.clone());
                }
                self.leader.replace(Some((leader, self.now())));
                Some(
                    self.core
                        .instance_statistics()
                        .history_report(history_sent)
                        .map_or(Control::Alive, Control::History),
                )
            }
            Control::List(request) => {
                let mut report = self.coordinator.report();
                report.sessions.retain(|session| instance_of(session.process).is_some());
                Some(Control::Sessions(request, report))
            }
            Control::Signal(signal) => {
                self.cancels.deliver(signal);
                None
            }
            _ => return Err(unexpected_message()),
        })
    }

    /// Reads the catalog leader's last heartbeat, if it is recent.
    pub(crate) fn with_leader<T>(&self, read: impl FnOnce(&LeaderInfo) -> T) -> Option<T> {
        self.leader.borrow().as_ref().filter(|(_, heard)| self.now() < *heard + RULES_VALIDITY).map(|(it, _)| read(it))
    }

    /// Returns the catalog leader's rules for logins, or `None` if this instance must relay a new client.
    pub async fn login_rules(&self) -> Option<Vec<u8>> {
        self.with_leader(|_| ())?;
        let is_ready = self.coordinator.wait_for_catalog().await && self.coordinator.is_enabled();
        self.with_leader(|leader| leader.login_rules.clone()).filter(|_| is_ready)
    }

    /// Waits until the cached roles and databases are current.
    pub(crate) async fn wait_for_catalog(&self) -> Result<(), SqlError> {
        let current = async {
            while !self.coordinator.wait_for_catalog().await {
                self.core.sleep(RETRY_PAUSE).await;
            }
        };
        let expired = |_| unreachable_error(SqlState::CANNOT_CONNECT_NOW, "The catalog lease has expired.");
        timeout(&self.core, LEADER_WAIT, current).await.map_err(expired)
    }

    fn now(&self) -> Duration {
        Duration::from_nanos(self.core.monotonic_nanos())
    }

    /// Opens a connection with its first message, and returns it with the leader that has accepted it.
    pub(crate) async fn open(&self, first: Control) -> Result<(Buffered, LeaderPath), SqlError> {
        let attempt = async || -> io::Result<(Control, Buffered, Option<PathMonitor>)> {
            let stream = self.instance.dial_catalog_leader().await?;
            let (monitor, mut peer) = (self.instance.monitor_path(&stream), Buffered::new(stream));
            first.send(&mut peer).await?;
            Ok((Control::receive(&mut peer).await?, peer, monitor))
        };
        let (deadline, mut reason) = (self.now() + LEADER_WAIT, "it does not respond".to_owned());
        while self.now() < deadline {
            match timeout(&self.core, deadline.saturating_sub(self.now()), attempt()).await {
                Ok(Ok((Control::Accepted(id), peer, monitor))) => return Ok((peer, LeaderPath { id, monitor })),
                Ok(Ok((Control::Refused(state, message), ..))) => return Err(SqlError::new(SqlState(state), message)),
                Ok(Ok(_)) => reason = unexpected_message().to_string(),
                Ok(Err(error)) => reason = error.to_string(),
                Err(_) => break,
            }
            self.core.sleep(RETRY_PAUSE).await;
        }
        Err(unreachable_error(SqlState::SERIALIZATION_FAILURE, &format!("The last attempt failed: {reason}.")))
    }

    /// Interrupts a session's delegate.
    pub(crate) fn signal_delegate(&self, process: i32, kind: SignalKind) {
        // The link's task never ends.
        let _ = self.signals.send(Signal { process, kind });
    }

    /// Completes when a leader has been replaced or unreachable for some time. A machine that loses power closes no
    /// connection, so a relay must end by this test.
    pub(crate) async fn until_lost(self: Rc<Self>, leader: LeaderPath) {
        let silent = async {
            let mut misses = 0;
            while misses < GRACE_INTERVALS {
                self.core.sleep(HEARTBEAT_INTERVAL).await;
                misses = match self.with_leader(|current| current.id) {
                    Some(current) if current == leader.id => 0,
                    Some(_) => misses + SUCCESSOR_WEIGHT,
                    None => misses + 1,
                };
            }
        };
        let Some(monitor) = &leader.monitor else { return silent.await };
        tokio::select! {
            biased;
            () = silent => {}
            () = monitor() => {}
        }
    }

    /// Ends a delegate that is no longer reachable and may hold locks. Its leader still hears this instance if the
    /// link is relayed. The request waits until a link on the broken path has been replaced.
    pub(crate) fn end_lost_delegate(self: Rc<Self>, process: i32) {
        tokio::task::spawn_local(async move {
            self.core.sleep(SILENCE_MAX / 2).await;
            // A new session may have the process ID by now.
            if self.cancels.flag_of(process).is_none() {
                self.signal_delegate(process, SignalKind::Terminate);
            }
        });
    }
}

fn unreachable_error(state: SqlState, detail: &str) -> SqlError {
    SqlError::new(state, "cannot reach the leader of the primary replica set")
        .detail(detail.to_owned())
        .hint("Retry. Run `cairn status` to see which instances are down.")
}
