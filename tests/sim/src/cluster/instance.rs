//! One instance: a disk that stays, a clock of its own, and a life now and then.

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

use super::image::Image;
use super::promises::Promises;
use crate::disk::LifeDisk;
use crate::node::{BootError, Node, NodeConfig};

/// Ticks without a leader before an election, at least.
const ELECTION_TICKS: usize = 8;
/// The group's number in the logs.
pub(super) const GROUP: u16 = 0;

/// An instance, running or not.
pub(super) struct Instance {
    /// Its number.
    pub(super) id: u64,
    /// It votes, and has no rows.
    pub(super) arbiter: bool,
    /// Its machine has burnt.
    pub(super) lost: bool,
    /// Its disk.
    pub(super) medium: SimDisk,
    /// Its clock.
    pub(super) clock: SimClock,
    /// How fast that runs, in thousandths.
    pub(super) rate: u64,
    /// It gets no processor until then, by the world's clock.
    pub(super) asleep_until: u64,
    /// It has nothing, or lacks what others no longer keep.
    pub(super) wants_image: bool,
    /// What it has asked for, on its way.
    pub(super) image: Option<Image>,
    /// What others count on.
    pub(super) promises: Promises,
    /// `None`: it is down.
    pub(super) life: Option<Life>,
}

/// An instance from its start to its end.
pub(super) struct Life {
    /// Engines, log, shard. While this instance serves clients it is the world's.
    pub(super) node: Option<Node>,
    /// Its part in the group.
    pub(super) group: Rc<RefCell<Group>>,
    /// What the shard has yet to take.
    pub(super) committed: Committed,
    /// When it serves.
    pub(super) leadership: Leadership,
    /// What it does with its shard.
    pub(super) stage: Stage,
    /// A large batch that another thread reads.
    pub(super) reading: Option<Large>,
    /// When the newest packet left that kept this instance from voting for anybody but its sender.
    pub(super) heeded: BTreeMap<u64, u64>,
    /// When the group's next tick is due.
    pub(super) tick_at: u64,
    /// A record that must be synced before the log is cut before it.
    pub(super) releasing: Option<LogPlace>,
    /// Where the engines stood when this instance stopped leading.
    pub(super) left_at: Persisted,
}

/// How others know an instance.
pub(super) fn member(id: u64, arbiter: bool) -> Member {
    Member { id, name: format!("i{id}"), arbiter, ..Member::default() }
}

impl Instance {
    /// An instance that has never run.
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
            promises: Promises::default(),
            life: None,
        }
    }

    /// Starts it. `image`: its engines have just got one. `Ok(false)`: it has nothing to start with.
    pub(super) fn boot(
        &mut self,
        config: &NodeConfig,
        seed: u64,
        rng: &mut SimRng,
        image: Option<&Base>,
    ) -> Result<bool, BootError> {
        let disk = LifeDisk::new(self.medium.clone());
        let booted = Node::boot_in_cluster(disk, config, &self.clock, rng, image, self.arbiter)?;
        let Some((mut node, restored)) = booted else { return Ok(false) };
        let settings = Settings {
            id: self.id,
            election_ticks: ELECTION_TICKS,
            heartbeat_ticks: 1,
            seed,
            entry_bytes_max: [64, 1 << 20][rng.below(2) as usize],
        };
        let group = Group::open(settings, restored).expect("a group that was taken up before");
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

    /// The process ends, and with it the machine or not.
    pub(super) fn stop(&mut self, machine: bool, rng: &mut SimRng) {
        if let Some(node) = self.life.take().and_then(|life| life.node) {
            node.disk.end();
            // Whether it lacks something shows when it is back.
            self.wants_image = false;
            self.image = None;
        }
        if machine {
            self.medium.crash(rng);
        } else {
            self.medium.kill_process();
        }
    }

    /// How it is, in a few words.
    pub(super) fn state(&self) -> String {
        let Some(life) = &self.life else { return format!("{} is down, image wanted: {}", self.id, self.wants_image) };
        let (group, applied) = (life.group.borrow(), life.committed.applied());
        let members: Vec<_> = group.members().present().map(|member| (member.id, group.role(member.id))).collect();
        let (id, stage, status) = (self.id, life.stage, group.status());
        format!("{id} is {stage:?}, applied {applied}, image wanted: {}, {status:?}, {members:?}", self.wants_image)
    }

    /// Does it run, and get its share of the processor?
    pub(super) fn is_awake(&self, now: u64) -> bool {
        self.life.is_some() && self.asleep_until <= now
    }
}

impl Life {
    /// Takes the shard into its next role: over the engines as they are.
    pub(super) fn follow_again(&mut self, config: &NodeConfig, clock: &SimClock) {
        let node = self.node.as_mut().expect("an instance that serves nobody has its node");
        let proposals = Proposals { group: self.group.clone(), log: node.log.clone() };
        node.open_shard_again(Box::new(proposals), config, clock, self.left_at);
        self.stage = Stage::Follower;
    }

    /// Works on the shard of an instance that serves nobody.
    pub(super) fn with_shard<T>(&mut self, work: impl FnOnce(&mut Shard) -> T) -> T {
        let shard = &mut self.node.as_mut().expect("an instance that serves nobody has its node").shard;
        let result = work(shard);
        shard.take_events().for_each(drop);
        result
    }
}

/// The log of the instance that founds the cluster.
pub(super) fn found(config: &NodeConfig, medium: &SimDisk, rng: &mut SimRng) -> Result<(), BootError> {
    let mut payload = Vec::new();
    let mut base = Base::found(1 << 20, member(1, false));
    // For runs with arbiters; others count for themselves.
    base.members.want(2);
    base.put(&mut payload);
    Node::begin_log(LifeDisk::new(medium.clone()), config, rng, RecordKind::Base as u8, &payload)
}

/// The group's way to a log.
pub(super) fn journal(log: &cairn_storage::Log) -> GroupJournal<'_> {
    GroupJournal { log, group: GROUP }
}
