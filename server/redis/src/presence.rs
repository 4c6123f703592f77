//! The subscriber counts and other topics of the other instances.
//!
//! Each instance announces changes of its counts with a version, and acknowledges the versions that it has received.
//! A subscription is confirmed after all known instances have acknowledged it, so a later `PUBLISH` on any of them
//! counts it. An instance that stops announcing is forgotten. An instance without peers sends only its first
//! announcement, which its peers answer with all their counts.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes};
use tokio::sync::Notify;

use crate::Server;
use crate::error::Result;
use crate::notifications::{Event, Outbox, next_part, put_part};
use crate::pubsub::{Scope, Subscriptions};

const HEARTBEAT: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The announcement has all counts of its sender.
const COMPLETE: u8 = 1;
/// The sender asks all instances for complete announcements.
const REQUEST: u8 = 2;

struct Peer {
    counts: [BTreeMap<Bytes, usize>; Scope::Slots as usize + 1],
    version: u64,
    /// The version of this instance that the peer has received.
    acknowledged: Option<u64>,
    seen: Instant,
}

#[derive(Default)]
struct State {
    peers: BTreeMap<u64, Peer>,
    version: u64,
    /// The topics and the flags of the next announcement.
    changed: BTreeSet<(Scope, Bytes)>,
    flags: u8,
    /// The events that precede the next announcement.
    events: Outbox,
    /// The instance's own topics, each with its number of [`Announced`] guards.
    own: BTreeMap<(Scope, Bytes), usize>,
}

pub(crate) struct Presence {
    /// Identifies this process.
    pub(crate) id: u64,
    state: RefCell<State>,
    must_announce: Notify,
    pub(crate) peers_changed: Notify,
}

/// A topic that this instance announces until the guard is dropped.
pub(crate) struct Announced {
    server: Rc<Server>,
    topic: (Scope, Bytes),
}

impl Announced {
    pub(crate) fn new(server: &Rc<Server>, scope: Scope, name: &str) -> Self {
        let (presence, topic) = (&server.subscriptions.presence, (scope, Bytes::copy_from_slice(name.as_bytes())));
        let guards = *presence.state.borrow_mut().own.entry(topic.clone()).and_modify(|count| *count += 1).or_insert(1);
        if guards == 1 {
            presence.note_change(scope, &topic.1);
        }
        Self { server: server.clone(), topic }
    }
}

impl Drop for Announced {
    fn drop(&mut self) {
        let presence = &self.server.subscriptions.presence;
        let removed = presence.state.borrow_mut().own.remove_entry(&self.topic);
        match removed {
            Some((topic, guards @ 2..)) => _ = presence.state.borrow_mut().own.insert(topic, guards - 1),
            _ => presence.note_change(self.topic.0, &self.topic.1),
        }
    }
}

impl Default for Presence {
    fn default() -> Self {
        Self {
            id: rand::random(),
            state: RefCell::default(),
            must_announce: Notify::new(),
            peers_changed: Notify::new(),
        }
    }
}

impl Presence {
    pub(crate) fn has_peers(&self) -> bool {
        !self.state.borrow().peers.is_empty()
    }

    /// Returns the least ID among the peers that have a topic in this scope, and that peer's first topic.
    pub(crate) fn first_topic(&self, scope: Scope) -> Option<(u64, Bytes)> {
        let state = self.state.borrow();
        state.peers.iter().find_map(|(id, peer)| Some((*id, peer.counts[scope as usize].keys().next()?.clone())))
    }

    /// Returns whether a peer runs a release that announces neither its listener nor its blocked clients.
    pub(crate) fn has_outdated_peer(&self) -> bool {
        self.state.borrow().peers.values().any(|peer| peer.counts[Scope::Listener as usize].is_empty())
    }

    /// Adds an event to the next announcement, and returns that announcement's least version.
    pub(crate) fn send(&self, event: Event, subject: &[u8]) -> u64 {
        let mut state = self.state.borrow_mut();
        state.events.add_event(event, &self.id.to_be_bytes(), subject);
        state.version += 1;
        self.must_announce.notify_one();
        state.version
    }

    /// Waits until each peer that has topics in this scope has acknowledged a version or is forgotten.
    pub(crate) async fn wait_for_scope(&self, scope: Scope, version: u64) {
        let is_done = |peer: &Peer| peer.acknowledged >= Some(version) || peer.counts[scope as usize].is_empty();
        let is_known = || self.state.borrow().peers.values().all(is_done);
        while !is_known() {
            self.peers_changed.notified().await;
        }
    }

    pub(crate) fn subscribers(&self, scope: Scope, topic: &[u8]) -> usize {
        self.state.borrow().peers.values().filter_map(|peer| peer.counts[scope as usize].get(topic)).sum()
    }

    pub(crate) fn for_each(&self, scope: Scope, mut visit: impl FnMut(&Bytes, usize)) {
        let state = self.state.borrow();
        state
            .peers
            .values()
            .flat_map(|peer| &peer.counts[scope as usize])
            .for_each(|(topic, count)| visit(topic, *count));
    }

    pub(crate) fn note_change(&self, scope: Scope, topic: &Bytes) {
        let mut state = self.state.borrow_mut();
        state.version += 1;
        if !state.peers.is_empty() {
            state.changed.insert((scope, topic.clone()));
            self.must_announce.notify_one();
        }
    }

    /// Waits until every peer has the current counts or is forgotten.
    pub(crate) async fn wait_for_peers(&self) {
        let version = self.state.borrow().version;
        let is_known = || self.state.borrow().peers.values().all(|peer| peer.acknowledged >= Some(version));
        while !is_known() {
            self.peers_changed.notified().await;
        }
    }

    /// Forgets all peers, because their announcements may have been missed.
    pub(crate) fn reset(&self) {
        self.state.borrow_mut().peers.clear();
        self.peers_changed.notify_waiters();
    }

    /// Applies an announcement, and returns whether its sender has just learned of this instance. Returns `None` if
    /// it is malformed.
    pub(crate) fn receive(&self, mut header: Bytes, mut counts: Bytes) -> Option<bool> {
        let (id, version, flags) = (header.try_get_u64().ok()?, header.try_get_u64().ok()?, header.try_get_u8().ok()?);
        if id == self.id {
            return Some(false);
        }
        let state = &mut *self.state.borrow_mut();
        let is_new = !state.peers.contains_key(&id);
        let peer = state.peers.entry(id).or_insert_with(|| Peer {
            counts: Default::default(),
            version,
            acknowledged: None,
            seen: Instant::now(),
        });
        if flags & COMPLETE != 0 {
            peer.counts = Default::default();
        } else if is_new {
            state.flags |= REQUEST;
        }
        if is_new || flags & REQUEST != 0 {
            state.flags |= COMPLETE;
        }
        if state.flags != 0 || version != peer.version {
            self.must_announce.notify_one();
        }
        (peer.version, peer.seen) = (version, Instant::now());
        let was_unaware = peer.acknowledged.take().is_none() || flags & REQUEST != 0;
        while let (Ok(subject), Ok(acknowledged)) = (header.try_get_u64(), header.try_get_u64()) {
            if subject == self.id {
                peer.acknowledged = Some(acknowledged);
                self.peers_changed.notify_waiters();
            }
        }
        while let Ok(scope) = counts.try_get_u8() {
            let topics = peer.counts.get_mut(usize::from(scope))?;
            match (counts.try_get_u32().ok()?, next_part(&mut counts)?) {
                (0, topic) => topics.remove(&topic),
                (count, topic) => topics.insert(Bytes::copy_from_slice(&topic), count as usize),
            };
        }
        Some(was_unaware && peer.acknowledged.is_some())
    }

    /// Forgets silent peers, and returns the next announcement. It is sent even to a peer that was just forgotten.
    fn announcement(&self, subscriptions: &Subscriptions) -> Outbox {
        let state = &mut *self.state.borrow_mut();
        let mut outbox = std::mem::take(&mut state.events);
        if state.peers.is_empty() && state.flags == 0 {
            return outbox;
        }
        state.peers.retain(|_, peer| peer.seen.elapsed() < SILENCE_MAX);
        self.peers_changed.notify_waiters();
        for scope in Scope::ALL.into_iter().filter(|_| state.flags & COMPLETE != 0) {
            state.changed.extend(subscriptions.local_names(scope).into_iter().map(|topic| (scope, topic)));
        }
        if state.flags & COMPLETE != 0 {
            state.changed.extend(state.own.keys().cloned());
        }
        let (mut header, mut counts) = ([self.id, state.version].map(u64::to_be_bytes).concat(), Vec::<u8>::new());
        header.push(std::mem::take(&mut state.flags));
        header.extend(state.peers.iter().flat_map(|(id, peer)| [*id, peer.version]).flat_map(u64::to_be_bytes));
        for (scope, topic) in std::mem::take(&mut state.changed) {
            counts.push(scope as u8);
            counts.put_u32(match Scope::ALL.contains(&scope) {
                true => subscriptions.local_subscribers(scope, &topic) as u32,
                false => u32::from(state.own.contains_key(&(scope, topic.clone()))),
            });
            put_part(&mut counts, &topic);
        }
        outbox.add_event(Event::Counts, &header, &counts);
        outbox
    }
}

/// Sends announcements until the session fails. The instance must already receive notifications.
pub(crate) async fn announce(server: &Server) -> Result<()> {
    let (presence, mut session) = (&server.subscriptions.presence, server.open_admin().await?);
    presence.state.borrow_mut().flags = COMPLETE | REQUEST;
    loop {
        // The announcement acknowledges the keys that peers have created.
        server.waiters.finish_turns().await;
        let outbox = presence.announcement(&server.subscriptions);
        if !outbox.is_empty() {
            session.begin(false);
            outbox.send(&mut session).await?;
            session.commit().await?;
            session.confirm().await?;
        }
        // The timeout is the heartbeat.
        let _ = tokio::time::timeout(HEARTBEAT, presence.must_announce.notified()).await;
    }
}
