//! The state that the members of a group share: the packets in flight, and the simulator's record of its leaders.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use cairn_raft::Message;
use tokio::sync::Notify;

use super::MEMBERS;
use crate::machine::Host;
use crate::pipe::Delay;
use crate::server::Environment;
use crate::world::World;

/// A Raft message with the times from which the leader derives its lease.
pub(super) struct Packet {
    pub(super) message: Message,
    pub(super) sent: u64,
    /// The send time of the receiver's newest packet that reset the sender's election timer.
    pub(super) heeded: u64,
    /// The sender's commit index.
    pub(super) committed: u64,
    /// For an arbiter, the index up to which all replicas have the log.
    pub(super) shared: Option<u64>,
}

struct Peer {
    host: Rc<Host>,
    /// Packets for this member, ordered by their arrival times.
    inbox: RefCell<VecDeque<(u64, Packet)>>,
    /// Wakes the member's log driver.
    kick: Notify,
}

/// The members of one group.
pub struct Peers {
    members: [Peer; 3],
    term: Cell<u64>,
    is_committing: Cell<bool>,
}

impl Peers {
    /// Creates the machines of the named replica set.
    pub fn new(name: &str) -> Self {
        let host = |id| Rc::new(Host { name: format!("{name}#{id}"), ..Host::default() });
        let members = MEMBERS.map(|id| Peer { host: host(id), inbox: RefCell::default(), kick: Notify::new() });
        Self { members, term: Cell::default(), is_committing: Cell::default() }
    }

    fn peer(&self, id: u64) -> &Peer {
        &self.members[id as usize - 1]
    }

    /// Returns a member's machine.
    pub fn host(&self, id: u64) -> &Rc<Host> {
        &self.peer(id).host
    }

    pub(super) fn kick(&self, id: u64) -> &Notify {
        &self.peer(id).kick
    }

    /// Sends a packet, which is lost if either member is cut off. Packets between two members stay in order.
    pub(super) fn send(&self, packet: Packet, environment: &Environment) {
        let Message { from, to, .. } = packet.message;
        let is_cut_off = |id| self.host(id).is_partitioned.get() || self.host(id).offline_until.get() > packet.sent;
        if is_cut_off(from) || is_cut_off(to) {
            return;
        }
        // Late packets could cause elections while the tables are created or checked.
        let delay = Delay { late: 0, ..environment.world.swarm.messages }.draw(&mut environment.rng.borrow_mut());
        let mut inbox = self.peer(to).inbox.borrow_mut();
        let previous = inbox.iter().rfind(|(_, other)| other.message.from == from);
        let arrives = (packet.sent + delay).max(previous.map_or(0, |(arrives, _)| *arrives));
        let place = inbox.partition_point(|(other, _)| *other <= arrives);
        inbox.insert(place, (arrives, packet));
        if place == 0 {
            self.kick(to).notify_one();
        }
    }

    /// Takes a member's next packet, if it has arrived by `now`.
    pub(super) fn receive(&self, id: u64, now: u64) -> Option<Packet> {
        self.peer(id).inbox.borrow_mut().pop_front_if(|(arrives, _)| *arrives <= now).map(|(_, packet)| packet)
    }

    pub(super) fn next_arrival(&self, id: u64) -> Option<u64> {
        self.peer(id).inbox.borrow().front().map(|(arrives, _)| *arrives)
    }

    /// Returns the latest term in which a leader has served.
    pub fn term(&self) -> u64 {
        self.term.get()
    }

    /// Returns whether the leader of [`Self::term`] has proposed a record while a client was waiting for a commit, and
    /// has not learned that it is committed. An election in this state counts as an election during a commit.
    pub fn is_committing(&self) -> bool {
        self.is_committing.get()
    }

    pub(super) fn set_committing(&self, term: u64, is_committing: bool) {
        if term == self.term() {
            self.is_committing.set(is_committing);
        }
    }

    /// Records that a leader starts to serve.
    pub(super) fn record_leader(&self, term: u64, world: &World) {
        if term > self.term() {
            self.term.set(term);
            if self.is_committing.take() {
                world.elections_during_commits.next();
            }
        }
    }
}
