//! The ways to the other members: messages leave in packets, and may get lost.
//!
//! There are two connections to each member, so that a heartbeat never waits behind rows. Every packet says when it left by the sender's
//! clock, and which was the newest packet of the other side that kept its receiver from voting for somebody else: from that a leader
//! knows how long it may answer.
//!
//! Links have their own thread. While a large commit keeps the core busy, that thread repeats the last heartbeat (on
//! the leader) or heartbeat response (on a follower). Followers then start no election, and the leader does not step
//! down for lack of a quorum. A repeated response does not extend the lease: only the core advances `heeded`.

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
    Malformed, RaftMessage, Reader, is_append, is_heartbeat, is_heartbeat_response, put_message, take_message,
};
use cairn_sql_wire::Line;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use super::TICK;
use super::credentials::Credentials;
use super::frames::{self, Kind};
use super::greeting::{Answer, Wish, dial};

/// Pause before a member is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// Messages that wait for one member. Beyond, they are dropped: raft-rs sends again.
const WAITING_MAX: usize = 4_096;
/// Messages taken at a time.
const PACKET_MAX: usize = 256;
/// A packet leaves when it has grown to this.
const PACKET_BYTES: usize = 256 << 10;
/// The core counts as busy, and heartbeats are repeated for it, when its last tick is older than this...
const BUSY_MIN: Duration = Duration::from_millis(150);
/// ... but not older than this. A core that hangs must cause an election.
const BUSY_MAX: Duration = Duration::from_secs(20);
/// A heartbeat is obsolete once the core has ticked for this long without sending a newer one.
const HEARTBEAT_AGE_MAX: Duration = Duration::from_secs(1);

/// What has arrived from a member.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) from: u64,
    /// When it left, by the sender's clock.
    pub(super) sent: u64,
    /// The newest packet of ours that the sender has heeded.
    pub(super) heeded: u64,
    /// What the sender knew to be committed.
    pub(super) committed: u64,
    pub(super) messages: Vec<RaftMessage>,
}

/// All ways out.
pub(super) struct Links {
    id: u64,
    /// This instance's own address.
    address: String,
    cluster: String,
    credentials: Credentials,
    clock: SystemClock,
    runtime: tokio::runtime::Handle,
    /// When the core last ticked.
    alive: Arc<AtomicU64>,
    /// What is committed, as this instance knows.
    committed: Arc<AtomicU64>,
    by_member: RefCell<HashMap<u64, Link>>,
    /// Addresses of members that joined after everything that this instance knows.
    heard: RefCell<HashMap<u64, String>>,
}

struct Link {
    address: String,
    /// The second carries appends; the first, all other Raft messages.
    lanes: [mpsc::Sender<Out>; 2],
    /// When the newest packet left that kept this instance from voting for somebody else, by the member's clock.
    heeded: Arc<AtomicU64>,
}

enum Out {
    Message(RaftMessage),
    Behind(u64),
    Shared(u64),
}

impl Links {
    /// Starts the thread. `clock`: the leader's own.
    pub(super) fn start(
        id: u64,
        address: String,
        cluster: String,
        credentials: Credentials,
        clock: SystemClock,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let run = move || runtime.block_on(std::future::pending::<()>());
        std::thread::Builder::new().name("links".to_owned()).spawn(run)?;
        let alive = Arc::new(AtomicU64::new(clock.monotonic_nanos()));
        let (by_member, heard) = Default::default();
        Ok(Self {
            id,
            address,
            cluster,
            credentials,
            clock,
            runtime: handle,
            alive,
            committed: Arc::default(),
            by_member,
            heard,
        })
    }

    /// Records a tick of the core.
    pub(super) fn core_ticked(&self) {
        self.alive.store(self.clock.monotonic_nanos(), Ordering::Relaxed);
    }

    /// Everything up to here is committed.
    pub(super) fn committed(&self, index: u64) {
        self.committed.store(index, Ordering::Relaxed);
    }

    /// A member says where it is.
    pub(super) fn hear(&self, member: u64, address: String) {
        let mut links = self.by_member.borrow_mut();
        links.entry(member).or_insert_with(|| self.open(address.clone()));
        self.heard.borrow_mut().insert(member, address);
    }

    /// Keeps a link to each of these, and to nobody else.
    pub(super) fn follow<'a>(&self, members: impl Iterator<Item = &'a Member>) {
        let mut links = self.by_member.borrow_mut();
        let others: HashMap<u64, &Member> =
            members.filter(|member| member.id != self.id).map(|member| (member.id, member)).collect();
        let mut heard = self.heard.borrow_mut();
        heard.retain(|id, _| !others.contains_key(id));
        links.retain(|id, link| match others.get(id) {
            Some(member) => member.peer == link.address,
            None => heard.contains_key(id),
        });
        for (id, member) in others {
            links.entry(id).or_insert_with(|| self.open(member.peer.clone()));
        }
    }

    fn open(&self, address: String) -> Link {
        let heeded = Arc::new(AtomicU64::new(0));
        let lane = |logs_failures| {
            let (sender, receiver) = mpsc::channel(WAITING_MAX);
            let lane = Lane {
                address: address.clone(),
                own: self.address.clone(),
                id: self.id,
                cluster: self.cluster.clone(),
                credentials: self.credentials.clone(),
                clock: self.clock,
                alive: self.alive.clone(),
                committed: self.committed.clone(),
                heeded: heeded.clone(),
                logs_failures,
            };
            drop(self.runtime.spawn(lane.run(receiver)));
            sender
        };
        let lanes = [lane(true), lane(false)];
        Link { address, lanes, heeded }
    }

    /// Sends messages, perhaps.
    pub(super) fn send(&self, messages: Vec<RaftMessage>) {
        let links = self.by_member.borrow();
        for message in messages {
            if let Some(link) = links.get(&message.to) {
                // An empty append must not overtake earlier ones: the follower would reject it, and the leader would
                // resend everything in flight.
                let lane = usize::from(is_append(&message));
                // A full lane loses it, as any network may.
                let _ = link.lanes[lane].try_send(Out::Message(message));
            }
        }
    }

    /// Tells a member from where on entries are still here.
    pub(super) fn tell_behind(&self, member: u64, first: u64) {
        if let Some(link) = self.by_member.borrow().get(&member) {
            let _ = link.lanes[1].try_send(Out::Behind(first));
        }
    }

    /// Tells an arbiter that all copies have everything up to here.
    pub(super) fn tell_shared(&self, member: u64, index: u64) {
        if let Some(link) = self.by_member.borrow().get(&member) {
            let _ = link.lanes[0].try_send(Out::Shared(index));
        }
    }

    /// A packet that left at `sent` kept this instance from voting for anybody but its sender.
    pub(super) fn heed(&self, member: u64, sent: u64) {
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
    alive: Arc<AtomicU64>,
    committed: Arc<AtomicU64>,
    heeded: Arc<AtomicU64>,
    /// Only one lane of a link logs that the member is unreachable.
    logs_failures: bool,
}

impl Lane {
    /// Connects again and again, until nobody sends any more.
    async fn run(self, mut messages: mpsc::Receiver<Out>) {
        let mut known = String::new();
        while !messages.is_closed() {
            let identity = (Some(self.cluster.as_str()), self.id);
            match dial(&self.address, &self.credentials, identity, Wish::Messages(self.own.clone())).await {
                Ok((mut stream, Answer::Welcome)) => {
                    known.clear();
                    // What has waited is old: newer messages say more.
                    while messages.try_recv().is_ok() {}
                    let ended = self.carry(&mut stream, &mut messages).await;
                    tracing::debug!(address = %self.address, ?ended, "a link to another instance has ended");
                }
                Ok(_) => {}
                Err(error) => {
                    let reason = error.reason();
                    if self.logs_failures && reason != known {
                        tracing::warn!(%reason, "cannot reach another instance");
                        known = reason;
                    }
                }
            }
            tokio::time::sleep(RETRY).await;
            // Whoever has dropped the link is noticed here.
            while messages.try_recv().is_ok() {}
            if messages.is_closed() && messages.is_empty() {
                return;
            }
        }
    }

    async fn carry(&self, stream: &mut Line, messages: &mut mpsc::Receiver<Out>) -> io::Result<()> {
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
                    let ticked = self.alive.load(Ordering::Relaxed);
                    heartbeat.take_if(|(_, at)| Duration::from_nanos(ticked.saturating_sub(*at)) > HEARTBEAT_AGE_MAX);
                    let busy_for = Duration::from_nanos(self.clock.monotonic_nanos().saturating_sub(ticked));
                    if (BUSY_MIN..BUSY_MAX).contains(&busy_for) {
                        is_repetition = true;
                        waiting.extend(heartbeat.iter().map(|(message, _)| Out::Message(message.clone())));
                    }
                    waiting.len().max(1)
                }
                // Nothing comes this way, so this is the end of the connection.
                _ = incoming.read_u8() => return Err(io::ErrorKind::ConnectionReset.into()),
            };
            if received == 0 {
                return Ok(());
            }
            for out in waiting.drain(..) {
                match out {
                    Out::Message(message) => {
                        if packet.is_empty() {
                            packet.extend_from_slice(&self.clock.monotonic_nanos().to_le_bytes());
                            packet.extend_from_slice(&self.heeded.load(Ordering::Relaxed).to_le_bytes());
                            packet.extend_from_slice(&self.committed.load(Ordering::Relaxed).to_le_bytes());
                        }
                        put_message(&mut packet, &message);
                        if is_heartbeat(&message) || is_heartbeat_response(&message) {
                            // A repetition keeps the age of the original.
                            let at = heartbeat.as_ref().filter(|_| is_repetition).map(|(_, at)| *at);
                            heartbeat = Some((message, at.unwrap_or_else(|| self.alive.load(Ordering::Relaxed))));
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
                    Out::Behind(first) => frames::write(&mut outgoing, Kind::Behind, &first.to_le_bytes()).await?,
                    Out::Shared(index) => frames::write(&mut outgoing, Kind::Shared, &index.to_le_bytes()).await?,
                }
            }
            if !packet.is_empty() {
                frames::write(&mut outgoing, Kind::Messages, &packet).await?;
                packet.clear();
            }
        }
    }
}

/// Reads a packet.
pub(super) fn packet(from: u64, payload: Bytes) -> Result<Packet, Malformed> {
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
