//! Runs with two replicas and an arbiter. The server's governor assigns the votes, members join and leave, and one
//! replica is lost permanently.
//!
//! ```text
//!   membership changes ... membership frozen ... one replica is destroyed ... faults stop, no commit may be lost
//! ```
//! The surviving replica may lack entries that only the lost replica and the arbiter had.

use cairn_raft::{Group, Role};

use super::instance::{Instance, member};
use super::net::{Load, Packet};
use super::{BEGINNING_MICROS, Cluster, INSTANCES_MAX};
use crate::chance::Chance;
use crate::node::Node;

/// The additional state of a run with arbiters.
#[derive(Debug, Default)]
pub(super) struct Arbiters {
    /// Set once membership is frozen. A change proposed earlier either precedes this log index or never commits.
    settled: Option<u64>,
    /// The final voting replicas, set once every voter has persisted that configuration. One of them may then be
    /// destroyed.
    copies: Vec<u64>,
}

impl Arbiters {
    /// Enables arbiters for every fourth seed.
    pub(super) fn of(seed: u64) -> Option<Self> {
        (seed % 4 == 2).then(Self::default)
    }
}

fn is_arbiter(id: u64) -> bool {
    id.is_multiple_of(3)
}

/// Returns the position and Raft group of the leading replica with the highest term.
fn leader(run: &Cluster) -> Option<(usize, std::rc::Rc<std::cell::RefCell<Group>>)> {
    let groups = run.instances.iter().enumerate().filter(|(_, instance)| !instance.arbiter);
    let groups = groups.filter_map(|(at, instance)| Some((at, instance.life.as_ref()?.group.clone())));
    groups.filter(|(_, group)| group.borrow().is_leader()).max_by_key(|(_, group)| group.borrow().status().term)
}

/// Assigns votes as the server's governor does, and notifies arbiters of the entries that they may discard.
pub(super) fn govern(run: &mut Cluster) {
    let Some((at, group)) = leader(run) else { return };
    let mut joins = None;
    {
        let mut group = group.borrow_mut();
        let present: Vec<_> = group.members().present().cloned().collect();
        if let Some(shared) = group.shared() {
            for arbiter in present.iter().filter(|member| member.arbiter) {
                let from = run.instances[at].id;
                run.net.send(Packet { from, to: arbiter.id, sent: 0, heeded: 0, load: Load::Shared(shared) });
            }
        }
        let settled = run.arbiters.as_ref().is_some_and(|arbiters| arbiters.settled.is_some());
        let next = group.members().next_id();
        if settled || group.is_changing() || group.govern().is_some() {
            // Only one membership change runs at a time.
        } else if present.len() < 4 && next <= INSTANCES_MAX {
            // If this leader has been deposed, its successor adds the member.
            joins = group.add(&member(next, is_arbiter(next))).ok().map(|()| next);
        } else if !run.quiet && run.rng.percent(10) {
            let other = present.iter().filter(|member| member.id != group.id()).nth(run.rng.place(3));
            if let Some(other) = other.filter(|other| next <= INSTANCES_MAX && group.can_spare(other.id)) {
                let _ = group.expel(other);
            }
        }
    }
    if let Some(id) = joins.filter(|id| *id as usize > run.instances.len()) {
        run.instances.push(Instance::new(id, is_arbiter(id), BEGINNING_MICROS, &mut run.rng));
    }
    run.turn(at);
}

/// Destroys one replica permanently, once the remaining members are known to suffice.
pub(super) fn lose_one(run: &mut Cluster) {
    let Some(Arbiters { copies, .. }) = &run.arbiters else { return };
    if run.instances.iter().any(|instance| instance.lost) {
        return;
    }
    if copies.is_empty() {
        return settle(run);
    }
    let victim = copies[run.rng.place(copies.len())];
    if run.rng.percent(2) {
        run.world.trace(format_args!("instance {victim} is lost for good"));
        let at = victim as usize - 1;
        run.stop(at, true);
        run.instances[at].lost = true;
    }
}

/// Freezes membership once two replicas and an arbiter vote, then waits until every voter has persisted that
/// configuration.
fn settle(run: &mut Cluster) {
    let Some((at, group)) = leader(run) else { return };
    let voters = |group: &Group| -> Vec<u64> {
        let present = group.members().present().map(|member| member.id);
        present.filter(|id| group.role(*id) == Role::Voter).collect()
    };
    let all = voters(&group.borrow());
    let copies: Vec<u64> = all.iter().copied().filter(|id| !is_arbiter(*id)).collect();
    let are_enough = all.len() >= 3 && copies.len() >= 2;
    let end = |instance: &Instance| match &instance.life {
        Some(life) => life.group.borrow().status().last,
        // A stopped instance either has no log at all, or may hold an unknown membership change.
        None if instance.wants_image => 0,
        None => u64::MAX,
    };
    let highest_end = run.instances.iter().map(end).max().unwrap_or(0);
    let applied = run.instances[at].life.as_ref().map_or(0, |life| life.committed.applied());
    let knows = |id: &u64| {
        let life = run.instances[*id as usize - 1].life.as_ref();
        life.is_some_and(|life| voters(&life.group.borrow()) == all)
    };
    let all_know = all.iter().all(knows);
    let is_written = |node: &mut Node| node.log.with(|wal| wal.synced().next() == wal.next_index());
    let Some(arbiters) = &mut run.arbiters else { return };
    match arbiters.settled {
        None => arbiters.settled = Some(highest_end).filter(|end| are_enough && *end < u64::MAX),
        Some(settled) if applied <= settled => {}
        Some(_) if !are_enough => arbiters.settled = None,
        Some(_) => {
            if all_know && all.iter().all(|id| run.with_node(*id as usize - 1, is_written)) {
                run.arbiters.iter_mut().for_each(|arbiters| arbiters.copies.clone_from(&copies));
            }
        }
    }
}
