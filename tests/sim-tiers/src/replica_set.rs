//! A simulated replica set: one standalone server, or three members of a Raft group.

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::sim::SimRng;
use cairn_sql_analytics::Analytics;
use cairn_sql_session::Core;

use crate::node::Node;
use crate::raft::{MEMBERS, Peers};
use crate::world::{COORDINATOR, World};

/// A replica set, as the scheduler and the fault injector see it.
pub struct ReplicaSet {
    /// Its name, which is also its address.
    pub name: String,
    /// Its instances.
    pub members: Vec<Node>,
    /// `None` for a standalone server.
    peers: Option<Rc<Peers>>,
}

impl ReplicaSet {
    /// Creates an empty replica set of the size that the run's configuration gives it, without starting it.
    pub fn new(name: &str, world: &World) -> Self {
        let (is_replicated, cores) = match name {
            COORDINATOR => (world.swarm.replicates_primary, world.swarm.cores),
            _ => (world.swarm.replicates_participants, 0),
        };
        assert!(!is_replicated || cores == 0, "only a standalone server can have per-core shards");
        world.net.set_replicated(name, is_replicated);
        let peers = is_replicated.then(|| Rc::new(Peers::new(name)));
        let members = match &peers {
            Some(peers) => MEMBERS.map(|id| Node::member(name, peers, id, &world.swarm)).into(),
            None => vec![Node::standalone(name, cores)],
        };
        Self { name: name.to_owned(), members, peers }
    }

    /// Returns its name, followed by those of its per-core shards.
    pub fn shard_names(&self) -> impl Iterator<Item = String> {
        self.members[0].shard_names()
    }

    /// Returns the latest term in which a leader has served, or 0 for a standalone server.
    pub fn term(&self) -> u64 {
        self.peers.as_ref().map_or(0, |peers| peers.term())
    }

    /// Returns the index of the leader of [`Self::term`], if it still serves.
    pub fn leader_index(&self) -> Option<usize> {
        let is_current = |node: &Node| node.replica().is_none_or(|replica| replica.status().term == self.term());
        self.members.iter().position(|node| node.core().is_some() && is_current(node))
    }

    /// Returns the member at [`Self::leader_index`].
    pub fn leader(&self) -> Option<&Node> {
        self.leader_index().map(|index| &self.members[index])
    }

    /// Returns the leader's primary core.
    pub fn core(&self) -> Option<Rc<Core>> {
        self.leader()?.core()
    }

    /// Spawns a task on the leader's primary core, if there is a leader.
    pub fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        if let Some(leader) = self.leader() {
            leader.threads()[0].spawn(work);
        }
    }

    /// Returns whether a failure of the leader would now interrupt a commit.
    pub fn is_committing(&self) -> bool {
        self.peers.as_ref().is_some_and(|peers| peers.is_committing()) && self.leader().is_some()
    }

    /// Returns the number of prepared transactions on the leader.
    pub fn prepared(&self) -> usize {
        self.core().map_or(0, |core| core.with_shard(|shard| shard.undecided()))
    }

    /// Returns whether there is a leader with a lease, which all members follow.
    pub fn is_stable(&self) -> bool {
        let mut statuses = self.members.iter().filter_map(Node::replica).map(|replica| replica.status());
        self.leader().is_some_and(|leader| leader.replica().is_none_or(|replica| replica.has_lease()))
            && statuses.all(|status| status.term == self.term() && status.leader != 0)
    }

    /// Starts the members that are down.
    pub fn start(&mut self, world: &Rc<World>, analytics: &Arc<Analytics>, rng: &mut SimRng) {
        for node in self.members.iter_mut().filter(|node| node.threads().is_empty()) {
            world.trace(format_args!("{} starts", node.host.name));
            if let Err(reason) = node.start(world, analytics, rng) {
                world.violate("start", format!("{} does not start: {reason}", node.host.name));
            }
        }
    }

    /// Stops all members permanently.
    pub fn remove(mut self, world: &World, rng: &mut SimRng) {
        world.trace(format_args!("{} is removed", self.name));
        world.removed_sets.update(|count| count + 1);
        world.net.set_replicated(&self.name, false);
        self.members.iter_mut().for_each(|node| node.crash(world, rng));
        self.members.iter().for_each(|node| world.net.forget(&node.host));
    }
}
