//! The faults of machines that keep running: a stalled disk, a clock that jumps, a broken link and a long partition.

use std::rc::Rc;

use cairn_sim::chance::Chance;

use super::Run;
use crate::machine::Host;
use crate::swarm::Sickness;
use crate::time::{MICRO, SECOND};

/// TCP keepalives end an idle connection this long after its link has broken.
const KEEPALIVE_TIMEOUT: u64 = 6 * SECOND;

impl Run {
    /// Injects a fault with random victims, and runs until it ends or the clients have done enough.
    pub(super) fn sicken(&mut self, sickness: Sickness) {
        let hosts = self.hosts();
        let set = &self.sets[self.rng.place(self.sets.len())];
        let (name, leader) = (set.name.clone(), set.leader().unwrap_or(&set.members[0]).host.clone());
        let time = match sickness {
            Sickness::StalledDisk => {
                let time = self.rng.between(2 * SECOND, 8 * SECOND);
                self.stall_leader(&name, time);
                time
            }
            Sickness::ClockJump => {
                let (time, seconds) = (self.rng.between(SECOND, 4 * SECOND), self.rng.choose(&[600, 600, -600, 3]));
                // A step that most machines confirm reaches the timestamps, which then no longer follow real time.
                let is_everywhere = self.world.swarm.skew > 0 && self.rng.percent(30);
                self.jump_clocks(if is_everywhere { hosts } else { vec![leader] }, seconds, time);
                time
            }
            Sickness::BrokenLink => {
                let catalog = self.sets[0].leader().map(|node| node.host.clone()).filter(|_| self.rng.percent(50));
                let other = catalog.unwrap_or_else(|| hosts[self.rng.place(hosts.len())].clone());
                let (pairs, time) =
                    ([[leader.clone(), other.clone()], [other, leader]], self.rng.between(1, 15) * SECOND);
                let (first, end) = self.rng.choose(&[(0, 1), (1, 2), (0, 2)]);
                self.break_links(&pairs[first..end], time);
                time
            }
            Sickness::LongPartition => {
                let (groups, time) = (self.rng.choose(&[2, 2, 3, 100]), self.rng.between(4, 30) * SECOND);
                let sides = Vec::from_iter(hosts.iter().map(|_| self.rng.place(groups)));
                self.partition(|at| sides[at], time);
                time
            }
        };
        self.run_for_commits(time, self.world.swarm.commits);
    }

    /// Returns the machines of all replica sets.
    pub fn hosts(&self) -> Vec<Rc<Host>> {
        self.sets.iter().flat_map(|set| &set.members).map(|node| node.host.clone()).collect()
    }

    /// Stalls only the disk of a replica set's leader.
    pub fn stall_leader(&self, set: &str, time: u64) {
        if let Some(leader) = self.leader_of(set) {
            self.world.trace(format_args!("the disk of {} stalls for {} s", leader.host.name, time / SECOND));
            leader.stall_until(set, self.world.time.now() + time);
        }
    }

    /// Moves the system clocks of these machines by `seconds`, and back after `time`.
    pub fn jump_clocks(&self, hosts: Vec<Rc<Host>>, seconds: i64, time: u64) {
        let names = Vec::from_iter(hosts.iter().map(|host| &host.name));
        self.world.trace(format_args!("the clocks of {names:?} jump by {seconds} s for {} s", time / SECOND));
        let (micros, end) = (seconds * (SECOND / MICRO) as i64, self.world.time.sleep(time));
        hosts.iter().for_each(|host| host.clock_jump.update(|jump| jump + micros));
        self.clients.spawn(async move {
            end.await;
            hosts.iter().for_each(|host| host.clock_jump.update(|jump| jump - micros));
        });
    }

    /// Drops the packets from the first machine of each pair to the second.
    pub fn break_links(&self, pairs: &[[Rc<Host>; 2]], time: u64) {
        let (world, until) = (self.world.clone(), self.world.time.now() + time);
        let pairs = Vec::from_iter(pairs.iter().filter(|[from, to]| !Rc::ptr_eq(from, to)));
        let names = Vec::from_iter(pairs.iter().map(|[from, to]| format!("{}>{}", from.name, to.name)));
        world.trace(format_args!("links break for {} s: {}", time / SECOND, names.join(" ")));
        for [from, to] in pairs {
            let until = until.max(from.drops_until(to));
            from.broken_links.borrow_mut().insert(to.name.clone(), until);
        }
        self.clients.spawn(async move {
            world.time.sleep(KEEPALIVE_TIMEOUT).await;
            world.net.end_idle_connections_without_link();
        });
    }

    /// Breaks all links between different sides. `side` takes a position in [`Self::hosts`].
    pub fn partition(&self, side: impl Fn(usize) -> usize, time: u64) {
        let hosts = self.hosts();
        let all = (0..hosts.len()).flat_map(|from| (0..hosts.len()).map(move |to| [from, to]));
        let cut = all.filter(|[from, to]| side(*from) != side(*to));
        self.break_links(&Vec::from_iter(cut.map(|pair| pair.map(|at| hosts[at].clone()))), time);
    }
}
