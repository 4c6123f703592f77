//! Raft transport: sends batches of messages (packets) to the other members. Delivery is not guaranteed.
//!
//! Each member gets two connections, so that a heartbeat never queues behind appends. Every packet carries its send
//! time, and echoes the send time of the newest packet that reset its sender's election timer. The leader derives its
//! lease from these echoes.
//!
//! The core sends appends and their responses itself, which saves each commit two wake-ups of a thread. All other messages
//! go through the transport's own thread. While a large commit keeps the core busy, that thread repeats the last heartbeat
//! (on the leader) or heartbeat response (on a follower). Followers then start no election, and the leader does not
//! step down for lack of a quorum. A repeated response does not extend the lease: only the core advances `heeded`.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cairn_base::seam::{Clock, SystemClock};
use cairn_raft::Member;
use cairn_raft::codec::{
    Malformed, RaftMessage, Reader, is_append, is_append_response, is_heartbeat, is_heartbeat_response, put_message,
    take_message,
};
use cairn_sql_wire::TcpTransport;
use socket2::SockRef;
use tokio::io::AsyncReadExt;
use tokio::sync::{mpsc, oneshot};

use crate::TICK;
use crate::credentials::Credentials;
use crate::frames::{self, Kind};
use crate::handshake::{Answer, Request, dial};
use crate::hosted::{EXPELLED, MemberKey};

/// Pause before reconnecting to a member.
const RETRY: Duration = Duration::from_millis(100);
/// Capacity of a connection's queue. Further messages are dropped, and Raft sends them again.
const WAITING_MAX: usize = 4_096;
/// Maximum number of messages that are taken from the queue at once.
const PACKET_MAX: usize = 256;
/// A packet is sent when it reaches this size.
const PACKET_BYTES: usize = 256 << 10;
/// The core counts as busy, and heartbeats are repeated for it, when its last tick is older than this...
const BUSY_MIN: Duration = Duration::from_millis(150);
/// ... but not older than this. A core that hangs must cause an election.
const BUSY_MAX: Duration = Duration::from_secs(20);
/// A connection is opened again when its data stays unacknowledged for this long. TCP's own pauses grow to minutes.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);
/// A heartbeat is obsolete once the core has ticked for this long without sending a newer one.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(1);

/// A batch of Raft messages from one member.
#[derive(Debug)]
pub struct Packet {
    pub(crate) from: u64,
    /// The send time, by the sender's monotonic clock.
    pub(crate) sent: u64,
    /// The send time of the receiver's newest packet that reset the sender's election timer.
    pub(crate) heeded: u64,
    /// The sender's commit index.
    pub(crate) committed: u64,
    pub(crate) messages: Vec<RaftMessage>,
}

/// The outgoing connections to all other members.
pub(crate) struct Transport {
    id: u64,
    /// This instance's own address.
    address: String,
    cluster: String,
    credentials: Credentials,
    clock: SystemClock,
    runtime: tokio::runtime::Handle,
    /// Dropping this stops the thread.
    _stop: oneshot::Sender<()>,
    /// When the core last ticked.
    last_tick: Arc<AtomicU64>,
    /// This instance's commit index.
    committed: Arc<AtomicU64>,
    by_member: RefCell<HashMap<u64, Link>>,
    /// Addresses of members that are not in this instance's membership yet, from their incoming connections.
    learned: RefCell<HashMap<u64, String>>,
}

struct Link {
    address: String,
    /// The second carries appends and their responses; the first, all other Raft messages.
    lanes: [mpsc::Sender<Outgoing>; 2],
    /// The send time, by the member's clock, of its newest packet that reset this instance's election timer.
    heeded: Arc<AtomicU64>,
}

enum Outgoing {
    Message(RaftMessage),
    Behind(u64),
    Shared(u64),
}

impl Transport {
    /// Starts the transport thread. `clock` must be the one that the lease is checked against.
    pub(crate) fn start(
        id: u64,
        address: String,
        cluster: String,
        credentials: Credentials,
        clock: SystemClock,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel::<()>();
        let run = move || runtime.block_on(stopped).unwrap_or_default();
        std::thread::Builder::new().name("raft-transport".to_owned()).spawn(run)?;
        let last_tick = Arc::new(AtomicU64::new(clock.monotonic_nanos()));
        let (by_member, learned) = Default::default();
        Ok(Self {
            id,
            address,
            cluster,
            credentials,
            clock,
            runtime: handle,
            _stop: stop,
            last_tick,
            committed: Arc::default(),
            by_member,
            learned,
        })
    }

    /// Records a tick of the core.
    pub(crate) fn core_ticked(&self) {
        self.last_tick.store(self.clock.monotonic_nanos(), Ordering::Relaxed);
    }

    /// Sets the commit index that outgoing packets carry.
    pub(crate) fn committed(&self, index: u64) {
        self.committed.store(index, Ordering::Relaxed);
    }

    /// Records the address that a member reported when it connected.
    pub(crate) fn learn_address(&self, member: u64, address: String) {
        let mut links = self.by_member.borrow_mut();
        links.entry(member).or_insert_with(|| self.open(address.clone()));
        self.learned.borrow_mut().insert(member, address);
    }

    /// Opens connections to these members, and closes those to removed or moved ones.
    pub(crate) fn follow<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        let mut links = self.by_member.borrow_mut();
        let others: HashMap<u64, &Member> =
            members.filter(|member| member.id != self.id).map(|member| (member.id, member)).collect();
        let mut learned = self.learned.borrow_mut();
        learned.retain(|id, _| !others.contains_key(id));
        links.retain(|id, link| match others.get(id) {
            Some(member) => member.peer == link.address,
            None => learned.contains_key(id),
        });
        for (id, member) in others {
            links.entry(id).or_insert_with(|| self.open(member.peer.clone()));
        }
    }

    fn open(&self, address: String) -> Link {
        let heeded = Arc::new(AtomicU64::new(0));
        let lane = |is_for_appends: bool| {
            let (sender, receiver) = mpsc::channel(WAITING_MAX);
            let lane = Lane {
                address: address.clone(),
                own: self.address.clone(),
                id: self.id,
                cluster: self.cluster.clone(),
                credentials: self.credentials.clone(),
                clock: self.clock,
                last_tick: self.last_tick.clone(),
                committed: self.committed.clone(),
                heeded: heeded.clone(),
                logs_failures: !is_for_appends,
            };
            match is_for_appends {
                true => drop(tokio::task::spawn_local(lane.run(receiver))),
                false => drop(self.runtime.spawn(lane.run(receiver))),
            }
            sender
        };
        let lanes = [lane(false), lane(true)];
        Link { address, lanes, heeded }
    }

    /// Queues messages for sending.
    pub(crate) fn send(&self, messages: Vec<RaftMessage>) {
        let links = self.by_member.borrow();
        for message in messages {
            if let Some(link) = links.get(&message.to) {
                // An empty append must not overtake earlier ones: the follower would reject it, and the leader would
                // resend everything in flight.
                let lane = usize::from(is_append(&message) || is_append_response(&message));
                // A full queue drops the message, as the network might.
                let _ = link.lanes[lane].try_send(Outgoing::Message(message));
            }
        }
    }

    /// Sends a member the first index in this leader's log.
    pub(crate) fn send_behind(&self, member: u64, first: u64) {
        if let Some(link) = self.by_member.borrow().get(&member) {
            let _ = link.lanes[1].try_send(Outgoing::Behind(first));
        }
    }

    /// Sends an arbiter the index up to which all replicas have the log.
    pub(crate) fn send_shared(&self, member: u64, index: u64) {
        if let Some(link) = self.by_member.borrow().get(&member) {
            let _ = link.lanes[0].try_send(Outgoing::Shared(index));
        }
    }

    /// Records that the packet that `member` sent at time `sent` has reset this instance's election timer.
    pub(crate) fn heed(&self, member: u64, sent: u64) {
        if let Some(link) = self.by_member.borrow().get(&member) {
            link.heeded.fetch_max(sent, Ordering::Relaxed);
        }
    }
}

struct Lane {
    address: String,
    own: String,
    id: u64,
    cluster: String,
    credentials: Credentials,
    clock: SystemClock,
    last_tick: Arc<AtomicU64>,
    committed: Arc<AtomicU64>,
    heeded: Arc<AtomicU64>,
    /// Only one lane of a link logs that the member is unreachable.
    logs_failures: bool,
}

impl Lane {
    /// Sends the queued messages, and reconnects after failures, until the queue is closed.
    async fn run(self, mut messages: mpsc::Receiver<Outgoing>) {
        let mut logged = String::new();
        while !messages.is_closed() {
            let identity = (Some(self.cluster.as_str()), self.id);
            match dial(&self.address, &self.credentials, identity, Request::Messages(self.own.clone())).await {
                Ok((mut stream, Answer::Welcome)) => {
                    logged.clear();
                    // Messages that were queued while disconnected are stale.
                    while messages.try_recv().is_ok() {}
                    let ended = self.send_loop(&mut stream, &mut messages).await;
                    tracing::debug!(address = %self.address, ?ended, "outgoing Raft connection closed");
                }
                Ok(_) => {}
                Err(error) => {
                    let reason = error.reason();
                    // The refusal of an expelled member advises to empty the directory, which is wrong for its host.
                    let was_replaced = MemberKey::of(&self.own).is_some() && reason.ends_with(EXPELLED);
                    if self.logs_failures && !was_replaced && reason != logged {
                        tracing::warn!(%reason, "cannot reach another instance");
                        logged = reason;
                    }
                }
            }
            tokio::time::sleep(RETRY).await;
            // Draining the queue also detects that the link was dropped.
            while messages.try_recv().is_ok() {}
            if messages.is_closed() && messages.is_empty() {
                return;
            }
        }
    }

    async fn send_loop(&self, stream: &mut TcpTransport, messages: &mut mpsc::Receiver<Outgoing>) -> io::Result<()> {
        SockRef::from(stream.tcp()).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
        let (mut incoming, mut outgoing) = tokio::io::split(stream);
        let mut waiting = Vec::new();
        let mut packet = Vec::new();
        // The last heartbeat or heartbeat response, and the core's last tick at that time.
        let mut heartbeat: Option<(RaftMessage, u64)> = None;
        loop {
            let mut is_repetition = false;
            let received = tokio::select! {
                received = messages.recv_many(&mut waiting, PACKET_MAX) => received,
                () = tokio::time::sleep(TICK), if heartbeat.is_some() => {
                    let ticked = self.last_tick.load(Ordering::Relaxed);
                    heartbeat.take_if(|(_, at)| Duration::from_nanos(ticked.saturating_sub(*at)) > HEARTBEAT_AGE_MAX);
                    let busy_for = Duration::from_nanos(self.clock.monotonic_nanos().saturating_sub(ticked));
                    if (BUSY_MIN..BUSY_MAX).contains(&busy_for) {
                        is_repetition = true;
                        waiting.extend(heartbeat.iter().map(|(message, _)| Outgoing::Message(message.clone())));
                    }
                    waiting.len().max(1)
                }
                // The peer never writes to this connection, so any read result means that it is closed.
                _ = incoming.read_u8() => return Err(io::ErrorKind::ConnectionReset.into()),
            };
            if received == 0 {
                return Ok(());
            }
            for out in waiting.drain(..) {
                match out {
                    Outgoing::Message(message) => {
                        if packet.is_empty() {
                            packet.extend_from_slice(&self.clock.monotonic_nanos().to_le_bytes());
                            packet.extend_from_slice(&self.heeded.load(Ordering::Relaxed).to_le_bytes());
                            packet.extend_from_slice(&self.committed.load(Ordering::Relaxed).to_le_bytes());
                        }
                        put_message(&mut packet, &message);
                        if is_heartbeat(&message) || is_heartbeat_response(&message) {
                            // A repetition keeps the age of the original.
                            let at = heartbeat.as_ref().filter(|_| is_repetition).map(|(_, at)| *at);
                            heartbeat = Some((message, at.unwrap_or_else(|| self.last_tick.load(Ordering::Relaxed))));
                        } else {
                            heartbeat.take_if(|(heartbeat, _)| heartbeat.term != message.term);
                        }
                        if packet.len() >= PACKET_BYTES {
                            frames::write(&mut outgoing, Kind::Messages, &packet).await?;
                            packet.clear();
                            // The other lanes have heartbeats to send.
                            tokio::task::yield_now().await;
                        }
                    }
                    Outgoing::Behind(first) => frames::write(&mut outgoing, Kind::Behind, &first.to_le_bytes()).await?,
                    Outgoing::Shared(index) => frames::write(&mut outgoing, Kind::Shared, &index.to_le_bytes()).await?,
                }
            }
            if !packet.is_empty() {
                frames::write(&mut outgoing, Kind::Messages, &packet).await?;
                packet.clear();
            }
        }
    }
}

/// Decodes a packet from member `from`.
pub(crate) fn packet(from: u64, payload: Bytes) -> Result<Packet, Malformed> {
    let mut reader = Reader::new(payload, "packet");
    let (sent, heeded, committed) = (reader.u64()?, reader.u64()?, reader.u64()?);
    let mut messages = Vec::new();
    while !reader.is_empty() {
        let message = take_message(&mut reader)?;
        if message.from != from {
            return Err(Malformed("sender"));
        }
        messages.push(message);
    }
    Ok(Packet { from, sent, heeded, committed, messages })
}
