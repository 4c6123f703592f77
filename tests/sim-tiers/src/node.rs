//! A simulated instance. Its machine and disks survive a crash, and its process does not.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::sim::SimRng;
use cairn_cluster::BoxError;
use cairn_sim::chance::Chance;
use cairn_sql_analytics::Analytics;
use cairn_sql_session::Core;

use crate::log::{Disk, Log};
use crate::machine::{Host, Machine};
use crate::raft::{self, Peers, Replica};
use crate::server::{Environment, Server};
use crate::swarm::{Coordinators, Swarm};
use crate::thread::Thread;
use crate::world::World;
use crate::{cluster, cores};

/// One member of a replica set, running or crashed.
pub struct Node {
    /// Its machine.
    pub host: Rc<Host>,
    /// The name and disk of its own shard, followed by those of its per-core shards.
    disks: Vec<(String, Rc<Disk>)>,
    /// Its Raft group and member id. `None` for a standalone server.
    membership: Option<(Rc<Peers>, u64)>,
    process: Option<Process>,
}

struct Process {
    /// One for each core, starting with the primary core.
    threads: Vec<Thread>,
    /// One for each disk.
    logs: Vec<Log>,
    database: Database,
}

enum Database {
    Standalone(Rc<Core>),
    Replicated(Rc<Replica>),
}

impl Node {
    /// Creates a standalone server with `cores` per-core shards, without starting it.
    pub fn standalone(name: &str, cores: usize) -> Self {
        let host = Rc::new(Host { name: name.to_owned(), ..Host::default() });
        let mut node = Self { host, disks: vec![(name.to_owned(), Rc::default())], membership: None, process: None };
        (0..cores).for_each(|_| node.add_core());
        node
    }

    /// Creates a member of a new Raft group, without starting it.
    pub fn member(name: &str, peers: &Rc<Peers>, id: u64, swarm: &Swarm) -> Self {
        let disks = vec![(name.to_owned(), Rc::new(raft::bootstrap(swarm)))];
        Self { host: peers.host(id).clone(), disks, membership: Some((peers.clone(), id)), process: None }
    }

    /// Adds a per-core shard, which the next process opens.
    pub fn add_core(&mut self) {
        self.disks.push((format!("hot/{}", self.disks.len()), Rc::default()));
    }

    /// Returns the number of per-core shards.
    pub fn cores(&self) -> usize {
        self.disks.len() - 1
    }

    /// Returns the name of its replica set, followed by those of its per-core shards.
    pub fn shard_names(&self) -> impl Iterator<Item = String> {
        self.disks.iter().map(|(name, _)| name.clone())
    }

    /// Returns the primary core while this instance serves clients.
    pub fn core(&self) -> Option<Rc<Core>> {
        match &self.process.as_ref()?.database {
            Database::Standalone(core) => Some(core.clone()),
            Database::Replicated(replica) => replica.core(),
        }
    }

    /// Returns the replica of a running member of a Raft group.
    pub fn replica(&self) -> Option<&Rc<Replica>> {
        match &self.process.as_ref()?.database {
            Database::Standalone(_) => None,
            Database::Replicated(replica) => Some(replica),
        }
    }

    /// Returns the disk of its own shard.
    pub fn disk(&self) -> Rc<Disk> {
        self.disks[0].1.clone()
    }

    /// Returns the disk of one of its shards.
    pub fn disk_of(&self, shard: &str) -> Option<&Disk> {
        self.disks.iter().find(|(name, _)| name == shard).map(|(_, disk)| &**disk)
    }

    /// Returns the number of records in its own log.
    pub fn records(&self) -> usize {
        self.disks[0].1.count()
    }

    /// Returns the threads of its process. There are none while it is down.
    pub fn threads(&self) -> &[Thread] {
        self.process.as_ref().map_or(&[], |process| &process.threads)
    }

    /// Starts a leadership transfer.
    pub fn transfer_leadership(&self) {
        if let Some(replica) = self.replica() {
            self.threads()[0].spawn(replica.clone().transfer_leadership());
        }
    }

    /// Stalls the log of the named shard until `time` or until the process crashes.
    pub fn stall_until(&self, shard: &str, time: u64) {
        let logs = self.process.iter().flat_map(|process| &process.logs).zip(&self.disks);
        logs.filter(|(_, (name, _))| name == shard).for_each(|(log, _)| log.stall_until(time));
    }

    /// Crashes the process. Each log loses its own share of unwritten records.
    pub fn crash(&mut self, world: &World, rng: &mut SimRng) {
        if let Some(process) = self.process.take() {
            world.trace(format_args!("{} stops", self.host.name));
            world.net.stop_listening(&self.host);
            process.logs.iter().for_each(|log| log.end(rng));
        }
    }

    /// Starts the process as the server does, recovering from its logs.
    pub fn start(&mut self, world: &Rc<World>, analytics: &Arc<Analytics>, rng: &mut SimRng) -> Result<(), BoxError> {
        // The wall clock can go back across a restart.
        let machine = Machine::boot(&world.net, &self.host, rng.choose(&[0, world.swarm.skew / 2, world.swarm.skew]));
        let environment = Rc::new(Environment {
            shared_clock: Default::default(),
            world: world.clone(),
            analytics: analytics.clone(),
            host: self.host.clone(),
            clock: machine.clock.clone(),
            machine: machine.clone(),
            rng: RefCell::new(rng.split()),
            shards: self.shard_names().skip(1).collect(),
        });
        let logs: Vec<Log> = self.disks.iter().map(|(_, disk)| Log::open(disk.clone())).collect();
        let threads: Vec<Thread> = (0..self.cores().max(1)).map(|_| Thread::default()).collect();
        let server = Server::new(&self.disks[0].0, &environment)?;
        if world.swarm.has_sick_machines {
            threads[0].spawn(machine.watch());
        }
        let is_arbiter = self.membership.as_ref().is_some_and(|(_, id)| world.swarm.is_arbiter(*id));
        if world.swarm.coordinators != Coordinators::Standalone && !is_arbiter {
            threads[0].spawn(cluster::hold_leases(server.clone()));
        }
        let database = match self.membership.clone() {
            Some((peers, id)) => {
                Database::Replicated(threads[0].enter(|| Replica::start(server, logs[0].clone(), peers, id))?)
            }
            None => Database::Standalone(cores::start(&server, &threads, &logs)?),
        };
        self.process = Some(Process { threads, logs, database });
        Ok(())
    }
}
