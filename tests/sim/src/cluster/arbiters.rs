//! Two copies and an arbiter: the server's governor gives them their votes, members come and go, and one copy is lost for good.
//!
//! ```text
//!   members change ........................ settled ... one copy burns ...... faults stop: the rest must have everything
//! ```
//! The copy that is left may lack what only the lost one and the arbiter had.

use cairn_raft::{Group, Role};

use super::instance::{Instance, member};
use super::net::{Load, Packet};
use super::{BEGINNING_MICROS, Cluster, INSTANCES_MAX};
use crate::chance::Chance;
use crate::node::Node;

/// What such a run knows besides.
#[derive(Debug, Default)]
pub(super) struct Arbiters {
    /// Members change no more. What was begun before stands before this entry, or never happens.
    settled: Option<u64>,
    /// The copies that vote now and for ever, once every voter has that on its disk: one of them may be lost.
    copies: Vec<u64>,
}

impl Arbiters {
    /// Every fourth seed has them.
    pub(super) fn of(seed: u64) -> Option<Self> {
        (seed % 4 == 2).then(Self::default)
    }
}

fn is_arbiter(id: u64) -> bool {
    id.is_multiple_of(3)
}

/// The leader among the copies, and its group.
fn leader(run: &Cluster) -> Option<(usize, std::rc::Rc<std::cell::RefCell<Group>>)> {
    let groups = run.instances.iter().enumerate().filter(|(_, instance)| !instance.arbiter);
    let groups = groups.filter_map(|(at, instance)| Some((at, instance.life.as_ref()?.group.clone())));
    groups.filter(|(_, group)| group.borrow().is_leader()).max_by_key(|(_, group)| group.borrow().status().term)
}

/// Votes as the server gives them. Arbiters are told what they may forget.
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
            // One thing after the other.
        } else if present.len() < 4 && next <= INSTANCES_MAX {
            // Who leads no more adds nothing: the next one does.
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

/// One copy never comes back, once it is certain that the others are enough.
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

/// Once two copies and an arbiter vote, members change no more, and then it is looked whether all voters know who they are.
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
        // It never had anything, or may know of a change of members.
        None if instance.wants_image => 0,
        None => u64::MAX,
    };
    let everybody_ends = run.instances.iter().map(end).max().unwrap_or(0);
    let applied = run.instances[at].life.as_ref().map_or(0, |life| life.committed.applied());
    let knows = |id: &u64| {
        let life = run.instances[*id as usize - 1].life.as_ref();
        life.is_some_and(|life| voters(&life.group.borrow()) == all)
    };
    let all_know = all.iter().all(knows);
    let is_written = |node: &mut Node| node.log.with(|wal| wal.synced().next() == wal.next_index());
    let Some(arbiters) = &mut run.arbiters else { return };
    match arbiters.settled {
        None => arbiters.settled = Some(everybody_ends).filter(|end| are_enough && *end < u64::MAX),
        Some(settled) if applied <= settled => {}
        Some(_) if !are_enough => arbiters.settled = None,
        Some(_) => {
            if all_know && all.iter().all(|id| run.with_node(*id as usize - 1, is_written)) {
                run.arbiters.iter_mut().for_each(|arbiters| arbiters.copies.clone_from(&copies));
            }
        }
    }
}
