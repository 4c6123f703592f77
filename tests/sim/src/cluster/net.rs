//! A network that delays, reorders, duplicates and drops packets, and can block a link in one direction.

use std::collections::BTreeSet;

use cairn_base::seam::sim::SimRng;

use crate::chance::{Chance, Rng};

/// A packet between two instances.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    /// The sender's id.
    pub(super) from: u64,
    /// The receiver's id.
    pub(super) to: u64,
    /// The send time on the sender's clock.
    pub(super) sent: u64,
    /// The send time of the receiver's latest packet that the sender accepted. It renews the leader's lease.
    pub(super) heeded: u64,
    /// The payload.
    pub(super) load: Load,
}

/// The payload of a packet.
#[derive(Clone, Debug)]
pub(super) enum Load {
    /// An encoded Raft message.
    Message(Vec<u8>),
    /// Entries before this index have been compacted.
    Behind(u64),
    /// All replicas have all entries up to this index.
    Shared(u64),
}

/// The packets in flight and the blocked links.
#[derive(Debug, Default)]
pub(super) struct Net {
    packets: Vec<Packet>,
    cut: BTreeSet<(u64, u64)>,
}

impl Net {
    /// Queues a packet, or drops it if its link is blocked.
    pub(super) fn send(&mut self, packet: Packet) {
        if !self.cut.contains(&(packet.from, packet.to)) {
            self.packets.push(packet);
        }
    }

    /// Returns whether no packet is in flight.
    pub(super) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    /// Takes a random packet. If `lossy` is set, the packet may be duplicated or dropped.
    pub(super) fn take(&mut self, rng: &mut SimRng, lossy: bool) -> Option<Packet> {
        if self.packets.is_empty() {
            return None;
        }
        // Most packets arrive soon, and a few very late.
        let near = if rng.percent(80) { self.packets.len().min(8) } else { self.packets.len() };
        let at = rng.place(near);
        if lossy && rng.percent(3) {
            return Some(self.packets[at].clone());
        }
        let packet = self.packets.remove(at);
        (!lossy || !rng.percent(3)).then_some(packet)
    }

    /// Randomly blocks one direction of a link, isolates one of `count` instances, or heals the network.
    pub(super) fn change(&mut self, rng: &mut SimRng, count: u64) {
        let one = rng.between(1, count);
        match rng.below(4) {
            0 => drop(self.cut.insert((one, rng.between(1, count)))),
            1 => self.cut_off(one, count),
            _ => self.cut.clear(),
        }
    }

    /// Isolates an instance and drops the packets that it has sent. Packets already in flight to it still arrive.
    pub(super) fn strand(&mut self, one: u64, count: u64) {
        self.packets.retain(|packet| packet.from != one);
        self.cut_off(one, count);
    }

    fn cut_off(&mut self, one: u64, count: u64) {
        self.cut.extend((1..=count).flat_map(|other| [(one, other), (other, one)]));
    }

    /// Blocks the link between two instances in both directions.
    pub(super) fn part(&mut self, one: u64, other: u64) {
        self.cut.extend([(one, other), (other, one)]);
    }

    /// Unblocks all links.
    pub(super) fn mend(&mut self) {
        self.cut.clear();
    }
}
