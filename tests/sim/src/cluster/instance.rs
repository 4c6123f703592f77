//! A simulated instance. Its disk and clock persist across restarts, and the state of its process does not.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_base::LogPlace;
use cairn_base::seam::sim::{SimClock, SimDisk, SimRng};
use cairn_base::seam::{Clock, Rng};
use cairn_engine_api::Persisted;
use cairn_raft::{Base, Group, Member, RecordKind, Settings};
use cairn_replica::{Committed, GroupJournal, Large, Leadership, Proposals, Stage};
use cairn_txn::Shard;

use super::guarantees::RaftGuarantees;
use super::image::Image;
use crate::disk::BootDisk;
use crate::node::{BootError, Node, NodeConfig};

/// Minimum election timeout, in ticks.
const ELECTION_TICKS: usize = 8;
/// The Raft group's number in WAL records.
pub(super) const GROUP: u16 = 0;

/// An instance, running or not.
pub(super) struct Instance {
    /// The Raft member id.
    pub(super) id: u64,
    /// Whether the instance votes without storing rows.
    pub(super) arbiter: bool,
    /// Whether its machine has been destroyed.
    pub(super) lost: bool,
    /// Its disk.
    pub(super) medium: SimDisk,
    /// Its clock.
    pub(super) clock: SimClock,
    /// The clock's speed, in thousandths of real time.
    pub(super) rate: u64,
    /// The process is paused until this time on the global clock.
    pub(super) asleep_until: u64,
    /// Whether the instance needs a Raft snapshot, because it is empty or needs compacted entries.
    pub(super) wants_image: bool,
    /// The requested snapshot, while in transit.
    pub(super) image: Option<Image>,
    /// The vote and the entries that must survive a crash.
    pub(super) guarantees: RaftGuarantees,
    /// The running process, or `None` while the instance is down.
    pub(super) life: Option<Life>,
}

/// The state of an instance's process, which a crash discards.
pub(super) struct Life {
    /// The engines, WAL and shard. Moved to `World` while this instance serves clients.
    pub(super) node: Option<Node>,
    /// The Raft state machine.
    pub(super) group: Rc<RefCell<Group>>,
    /// Committed entries that the shard has not applied yet.
    pub(super) committed: Committed,
    /// Decides when the instance starts and stops serving.
    pub(super) leadership: Leadership,
    /// The shard's current role.
    pub(super) stage: Stage,
    /// A large batch that a background thread is reading.
    pub(super) reading: Option<Large>,
    /// For each sender, the send time of the latest packet accepted from it as leader. Such a packet stops this
    /// instance from voting for other candidates, which renews the sender's lease.
    pub(super) heeded: BTreeMap<u64, u64>,
    /// When the group's next tick is due.
    pub(super) tick_at: u64,
    /// The WAL record that must be synced before the WAL is truncated.
    pub(super) releasing: Option<LogPlace>,
    /// The engines' position when this instance stopped leading.
    pub(super) left_at: Persisted,
}

/// Returns the membership entry of an instance.
pub(super) fn member(id: u64, arbiter: bool) -> Member {
    Member { id, name: format!("i{id}"), arbiter, ..Member::default() }
}

impl Instance {
    /// Creates an instance with an empty disk.
    pub(super) fn new(id: u64, arbiter: bool, wall_micros: u64, rng: &mut SimRng) -> Self {
        Self {
            id,
            arbiter,
            lost: false,
            medium: SimDisk::new(),
            clock: SimClock::at(wall_micros + rng.below(20_000_000)),
            rate: 970 + rng.below(60),
            asleep_until: 0,
            wants_image: true,
            image: None,
            guarantees: RaftGuarantees::default(),
            life: None,
        }
    }

    /// Starts the process. `image` is set if the engines have just received a Raft snapshot. Returns `Ok(false)` if the
    /// instance has no data to start from.
    pub(super) fn boot(
        &mut self,
        config: &NodeConfig,
        seed: u64,
        rng: &mut SimRng,
        image: Option<&Base>,
    ) -> Result<bool, BootError> {
        let disk = BootDisk::new(self.medium.clone());
        let booted = Node::boot_in_cluster(disk, config, &self.clock, rng, image, self.arbiter)?;
        let Some((mut node, restored)) = booted else { return Ok(false) };
        let settings = Settings {
            id: self.id,
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: 1,
            seed,
            entry_bytes_max: [64, 1 << 20][rng.below(2) as usize],
        };
        let group = Group::open(settings, restored).expect("the restored Raft state is valid");
        let group = Rc::new(RefCell::new(group));
        let start = node.shard.durable_point();
        node.open_shard_again(
            Box::new(Proposals { group: group.clone(), log: node.log.clone() }),
            config,
            &self.clock,
            start,
        );
        self.life = Some(Life {
            committed: Committed::behind(start.index),
            node: Some(node),
            group,
            leadership: Leadership::default(),
            stage: if self.arbiter { Stage::Arbiter } else { Stage::Follower },
            reading: None,
            heeded: BTreeMap::new(),
            tick_at: self.clock.monotonic_nanos(),
            releasing: None,
            left_at: start,
        });
        Ok(true)
    }

    /// Kills the process. If `machine` is set, also simulates a power failure.
    pub(super) fn stop(&mut self, machine: bool, rng: &mut SimRng) {
        if let Some(node) = self.life.take().and_then(|life| life.node) {
            node.disk.end();
            // The instance finds out after its restart whether it needs a snapshot.
            self.wants_image = false;
            self.image = None;
        }
        if machine {
            self.medium.crash(rng);
        } else {
            self.medium.kill_process();
        }
    }

    /// Summarizes the instance's state for a violation message.
    pub(super) fn state(&self) -> String {
        let Some(life) = &self.life else { return format!("{} is down, image wanted: {}", self.id, self.wants_image) };
        let (group, applied) = (life.group.borrow(), life.committed.applied());
        let members: Vec<_> = group.members().present().map(|member| (member.id, group.role(member.id))).collect();
        let (id, stage, status) = (self.id, life.stage, group.status());
        format!("{id} is {stage:?}, applied {applied}, image wanted: {}, {status:?}, {members:?}", self.wants_image)
    }

    /// Returns whether the process is running and not paused.
    pub(super) fn is_awake(&self, now: u64) -> bool {
        self.life.is_some() && self.asleep_until <= now
    }
}

impl Life {
    /// Reopens the shard as a follower over the existing engines.
    pub(super) fn follow_again(&mut self, config: &NodeConfig, clock: &SimClock) {
        let node = self.node.as_mut().expect("an instance that is not serving owns its node");
        let proposals = Proposals { group: self.group.clone(), log: node.log.clone() };
        node.open_shard_again(Box::new(proposals), config, clock, self.left_at);
        self.stage = Stage::Follower;
    }

    /// Runs `work` on the shard of an instance that is not serving clients.
    pub(super) fn with_shard<T>(&mut self, work: impl FnOnce(&mut Shard) -> T) -> T {
        let shard = &mut self.node.as_mut().expect("an instance that is not serving owns its node").shard;
        let result = work(shard);
        shard.take_events().for_each(drop);
        result
    }
}

/// Writes the initial WAL of the instance that bootstraps the cluster.
pub(super) fn found(config: &NodeConfig, medium: &SimDisk, rng: &mut SimRng) -> Result<(), BootError> {
    let mut payload = Vec::new();
    let mut base = Base::bootstrap(1 << 20, member(1, false));
    // Only runs with arbiters use this replication factor. The others count voters themselves.
    base.members.set_replication_factor(2);
    base.put(&mut payload);
    Node::begin_log(BootDisk::new(medium.clone()), config, rng, RecordKind::Base as u8, &payload)
}

/// Returns the Raft group's interface to the WAL.
pub(super) fn journal(log: &cairn_storage::Log) -> GroupJournal<'_> {
    GroupJournal { log, group: GROUP }
}
