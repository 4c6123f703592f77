//! Simulates Raft groups with membership changes, on a network that drops, duplicates, delays and reorders messages and
//! on disks that lose unsynced writes. Every third run has arbiters and permanently loses one replica when the others
//! must be able to continue. `CAIRN_SEED=7 cargo test -p cairn-raft` repeats a run, and `CAIRN_SEEDS=100000` runs many.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use cairn_base::LogPlace;
use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_raft::codec::{Reader, put_message, take_message};
use cairn_raft::{Base, Group, Journal, Member, Payload, RecordKind, Restoring, Role, Settings};

const STEPS: usize = 6_000;
const SEEDS: u64 = 60;

/// An in-memory log that tracks how many records survive a crash.
#[derive(Default)]
struct Disk {
    /// The WAL position before the first record.
    first: u64,
    records: Vec<(RecordKind, Vec<u8>)>,
    synced: usize,
}

impl Journal for Disk {
    type Error = Infallible;

    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, Infallible> {
        self.records.push((kind, payload.to_vec()));
        Ok(LogPlace(self.first + self.records.len() as u64))
    }
}

struct Node {
    id: u64,
    disk: Disk,
    /// `None` if the node is down or was never initialized.
    group: Option<Group>,
    /// The contents of the engines: index -> batch.
    applied: BTreeMap<u64, Bytes>,
    applied_upto: u64,
    /// The checkpointed contents, which do not need the log.
    kept: (u64, BTreeMap<u64, Bytes>),
    needs_image: bool,
    /// An arbiter votes but applies nothing.
    arbiter: bool,
    /// The node is permanently lost.
    lost: bool,
}

struct World {
    seed: u64,
    /// `None` in a run without arbiters.
    arbiters: Option<Arbiters>,
    rng: SimRng,
    nodes: Vec<Node>,
    /// Messages in flight, encoded so that the codec is tested too.
    net: Vec<Vec<u8>>,
    /// Entries committed on any node. They must never change.
    history: BTreeMap<u64, Bytes>,
    leaders: BTreeMap<u64, u64>,
    /// The node that is partitioned from all others.
    alone: Option<u64>,
    batches: u64,
    images: u64,
}

/// Additional state of a run with arbiters.
#[derive(Default)]
struct Arbiters {
    /// Pending notices to arbiters of the index that all replicas have reached.
    told: Vec<(u64, u64)>,
    /// Membership is frozen. An earlier change either precedes this entry or never takes effect.
    settled: Option<u64>,
    /// The final voting replicas, once every voter has that configuration on disk. One of them may then be lost.
    copies: Vec<u64>,
}

fn settings(id: u64, seed: u64) -> Settings {
    Settings { id, election_ticks: 8, heartbeat_ticks: 1, seed, entry_bytes_max: 8 }
}

fn member(id: u64, arbiter: bool) -> Member {
    Member { id, name: format!("i{id}"), arbiter, ..Member::default() }
}

impl Node {
    fn new(id: u64, arbiter: bool) -> Self {
        Self {
            id,
            arbiter,
            lost: false,
            disk: Disk::default(),
            group: None,
            applied: BTreeMap::new(),
            applied_upto: 0,
            kept: (0, BTreeMap::new()),
            needs_image: true,
        }
    }

    /// Crashes the node, losing unsynced records.
    fn crash(&mut self) {
        self.group = None;
        self.disk.records.truncate(self.disk.synced);
        (self.applied_upto, self.applied) = self.kept.clone();
    }

    fn start(&mut self, seed: u64) {
        let mut restoring = Restoring::new(self.applied_upto);
        for (nth, (kind, payload)) in self.disk.records.iter().enumerate() {
            restoring.take(*kind, LogPlace(self.disk.first + nth as u64 + 1), payload).expect("a sound log");
            while let Some(entry) = restoring.next_committed() {
                if entry.payload == Payload::Part {
                    continue;
                }
                assert!(entry.index > self.applied_upto, "seed {seed}: restored in order");
                self.applied_upto = entry.index;
                if let Payload::Commit(batch) = entry.payload
                    && !self.arbiter
                {
                    self.applied.insert(entry.index, batch);
                }
            }
        }
        if restoring.has_history() {
            self.group = Some(Group::open(settings(self.id, seed), restoring.finish()).expect("a sound group"));
        }
    }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut first = Node::new(1, false);
        let mut bytes = Vec::new();
        let mut base = Base::bootstrap(1_000, member(1, false));
        base.members.set_replication_factor(2);
        base.put(&mut bytes);
        first.disk.append(RecordKind::Base, &bytes).expect("in memory");
        (first.disk.synced, first.needs_image) = (1, false);
        (first.applied_upto, first.kept.0) = (1_000, 1_000);
        first.start(seed);
        Self {
            seed,
            arbiters: (seed % 3 == 2).then(Arbiters::default),
            rng: SimRng::new(seed),
            nodes: vec![first],
            net: Vec::new(),
            history: BTreeMap::new(),
            leaders: BTreeMap::new(),
            alone: None,
            batches: 0,
            images: 0,
        }
    }

    fn below(&mut self, n: usize) -> usize {
        (self.rng.next_u64() % n as u64) as usize
    }

    fn turn(&mut self, at: usize) {
        let seed = self.seed;
        let node = &mut self.nodes[at];
        let Some(group) = &mut node.group else { return };
        let Ok(turn) = group.turn(&mut node.disk);
        for entry in turn.committed {
            let Ok(applied) = group.apply(&entry, &mut node.disk);
            if entry.index <= node.applied_upto {
                continue;
            }
            if applied.payload == Payload::Part {
                continue;
            }
            node.applied_upto = entry.index;
            let batch = match applied.payload {
                Payload::Commit(batch) => batch,
                Payload::Own | Payload::Part => Bytes::new(),
            };
            let known = self.history.entry(entry.index).or_insert_with(|| batch.clone());
            assert_eq!(*known, batch, "seed {seed}: entry {} has two contents", entry.index);
            if !batch.is_empty() && !node.arbiter {
                node.applied.insert(entry.index, batch);
            }
        }
        group.applied(node.applied_upto);
        if group.is_leader() {
            let status = group.status();
            let leader = *self.leaders.entry(status.term).or_insert(node.id);
            assert_eq!(leader, node.id, "seed {seed}: two leaders in term {}", status.term);
        }
        for message in turn.messages {
            let mut bytes = Vec::new();
            put_message(&mut bytes, &message);
            self.net.push(bytes);
        }
        if let Some((behind, first)) = turn.behind {
            let lacks = |node: &mut Node| node.group.as_mut().is_some_and(|group| group.lacks(first));
            let named = self.nodes.iter_mut().find(|node| node.id == behind);
            if let Some(lost) = named.and_then(|node| lacks(node).then_some(node)) {
                // The node keeps voting, because electing the leader that can send the snapshot may need its vote.
                lost.needs_image = true;
            }
        }
    }

    fn deliver(&mut self, lossy: bool) {
        if self.net.is_empty() {
            return;
        }
        let at = self.below(self.net.len());
        let bytes = match lossy && self.below(20) == 0 {
            true => self.net[at].clone(),
            false => self.net.swap_remove(at),
        };
        if lossy && self.below(15) == 0 {
            return;
        }
        let message = take_message(&mut Reader::new(bytes.into(), "message")).expect("as sent");
        if self.alone.is_some_and(|alone| alone == message.to || alone == message.from) {
            return;
        }
        let Some(at) = self.nodes.iter().position(|node| node.id == message.to) else { return };
        if let Some(group) = &mut self.nodes[at].group {
            group.step(message);
            self.turn(at);
        }
    }

    fn sync(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.disk.synced = node.disk.records.len();
        let place = LogPlace(node.disk.first + node.disk.synced as u64);
        if let Some(group) = &mut node.group {
            group.persisted(place);
            self.turn(at);
        }
    }

    fn leader(&self) -> Option<usize> {
        let leads = |node: &Node| node.group.as_ref().is_some_and(Group::is_leader);
        (0..self.nodes.len())
            .filter(|at| leads(&self.nodes[*at]))
            .max_by_key(|at| self.nodes[*at].group.as_ref().map(|group| group.status().term))
    }

    /// Checkpoints the engines and truncates the log.
    fn checkpoint(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(group) = &mut node.group else { return };
        if !node.arbiter {
            node.kept = (node.applied_upto, node.applied.clone());
        }
        let Ok(written) = group.compact(node.applied_upto, &mut node.disk);
        self.sync(at);
        let node = &mut self.nodes[at];
        let Some(group) = &mut node.group else { return };
        let needless = group.needed_from(written).0.saturating_sub(node.disk.first + 1) as usize;
        node.disk.records.drain(..needless);
        node.disk.first += needless as u64;
        node.disk.synced -= needless;
    }

    /// Sends a snapshot of the leader's engines to an empty member.
    fn image(&mut self, to: usize) {
        let Some(from) = self.leader().filter(|from| *from != to) else { return };
        let Node { id, arbiter, .. } = self.nodes[to];
        let source = &mut self.nodes[from];
        let upto = source.applied_upto;
        let Some(group) = &mut source.group else { return };
        if source.arbiter || group.members().get(id).is_none() {
            return;
        }
        let base = if arbiter { group.base_for_arbiter(id, 200) } else { group.base_for_snapshot(id, upto, 200) };
        let Some(mut base) = base else { return };
        let (upto, rows) = if arbiter { (0, BTreeMap::new()) } else { (upto, source.applied.clone()) };
        let target = &mut self.nodes[to];
        if !target.disk.records.is_empty() && target.group.is_none() {
            return;
        }
        if target.group.as_mut().is_some_and(|group| !group.accepts_snapshot(&mut base)) {
            // It has caught up meanwhile.
            target.needs_image = false;
            return;
        }
        target.group = None;
        let mut bytes = Vec::new();
        base.put(&mut bytes);
        let Ok(_) = target.disk.append(RecordKind::Base, &bytes);
        target.disk.synced = target.disk.records.len();
        (target.applied_upto, target.applied, target.kept) = (upto, rows.clone(), (upto, rows));
        target.needs_image = false;
        target.start(self.seed);
        self.images += 1;
    }

    fn members(&mut self) {
        let Some(at) = self.leader() else { return };
        if self.arbiters.is_some() {
            return self.govern(at);
        }
        let wanted = 3 + self.below(3);
        let Some(group) = &mut self.nodes[at].group else { return };
        if group.is_changing() {
            return;
        }
        if let Some(learner) = group.promotable_learner().cloned() {
            // A leader that was removed proposes no more changes, here or below.
            let _ = group.promote(&learner);
        } else if group.members().present().count() < wanted && group.members().next_id() < 8 {
            // If this change never commits, the next new member gets the same id.
            let next = group.members().next_id();
            let _ = group.add(&member(next, false));
            if self.nodes.len() < next as usize {
                self.nodes.push(Node::new(next, false));
            }
        } else if group.members().present().filter(|member| group.role(member.id) == Role::Voter).count() > 3 {
            let other = group.members().present().find(|member| member.id != group.id()).cloned();
            let _ = group.expel(&other.expect("there are several"));
        }
        self.turn(at);
    }

    /// Acts as the server's governor: maintains two voting replicas and an arbiter, adds and removes members, and
    /// notifies arbiters of the entries that they may discard.
    fn govern(&mut self, at: usize) {
        let (expels, joins) = (self.below(8) == 0, self.below(2) == 0);
        let Some(arbiters) = &mut self.arbiters else { return };
        let Some(group) = &mut self.nodes[at].group else { return };
        if let Some(shared) = group.shared() {
            let present = group.members().present().filter(|member| member.arbiter);
            arbiters.told.extend(present.map(|arbiter| (arbiter.id, shared)));
        }
        if arbiters.settled.is_some() || group.is_changing() || group.govern().is_some() {
            return self.turn(at);
        }
        let next = group.members().next_id();
        let other = group.members().present().filter(|member| member.id != group.id()).last().cloned();
        if joins && next < 9 && group.members().present().count() < 4 {
            let is_arbiter = next.is_multiple_of(3);
            let _ = group.add(&member(next, is_arbiter));
            if self.nodes.len() < next as usize {
                self.nodes.push(Node::new(next, is_arbiter));
            }
        } else if let Some(other) = other.filter(|other| expels && group.can_spare(other.id)) {
            let _ = group.expel(&other);
        }
        self.turn(at);
    }

    /// Delivers a notice to an arbiter, possibly late.
    fn tell(&mut self) {
        let waiting = self.arbiters.as_ref().map_or(0, |arbiters| arbiters.told.len());
        if waiting > 0 {
            let nth = self.below(waiting);
            let (id, shared) = self.arbiters.as_mut().expect("they were told").told.swap_remove(nth);
            let node = self.nodes.iter_mut().find(|node| node.id == id);
            node.and_then(|node| node.group.as_mut()).into_iter().for_each(|group| group.forget_shared(shared));
        }
    }

    /// Loses one replica permanently. Another replica or the arbiter must have every entry that the others lack.
    fn lose_one(&mut self) {
        if self.arbiters.is_none() || self.nodes.iter().any(|node| node.lost) {
            return;
        }
        let copies = self.arbiters.as_ref().map(|arbiters| arbiters.copies.clone()).unwrap_or_default();
        if copies.is_empty() {
            self.settle();
        } else if self.below(20) == 0 {
            let victim = copies[self.below(copies.len())];
            let node = self.nodes.iter_mut().find(|node| node.id == victim).expect("it votes");
            (node.group, node.lost) = (None, true);
        }
    }

    /// Freezes membership once two replicas and an arbiter vote, then checks whether all voters know the configuration.
    fn settle(&mut self) {
        let Some(leader) = self.leader().map(|leader| &self.nodes[leader]) else { return };
        let voters = |node: &Node| -> Vec<u64> {
            let Some(group) = &node.group else { return Vec::new() };
            (1..9).filter(|id| group.role(*id) == Role::Voter).collect()
        };
        let all = voters(leader);
        let copies: Vec<u64> = all.iter().copied().filter(|id| !self.nodes[*id as usize - 1].arbiter).collect();
        let are_enough = all.len() >= 3 && copies.len() >= 2;
        let knows = |id: &u64| {
            let node = &self.nodes[*id as usize - 1];
            let is_base = |(kind, _): &(RecordKind, Vec<u8>)| *kind == RecordKind::Base;
            voters(node) == all && !node.disk.records[node.disk.synced..].iter().any(is_base)
        };
        // A node that is down may hold a membership change.
        let down = |node: &Node| if node.disk.records.is_empty() { 0 } else { u64::MAX };
        let last = |node: &Node| node.group.as_ref().map_or_else(|| down(node), |group| group.status().last);
        let highest_end = self.nodes.iter().map(last).max().unwrap_or(0);
        let (applied, all_know) = (leader.applied_upto, all.iter().all(knows));
        let Some(arbiters) = &mut self.arbiters else { return };
        match arbiters.settled {
            None => arbiters.settled = Some(highest_end).filter(|end| are_enough && *end < u64::MAX),
            Some(settled) if applied <= settled => {}
            Some(_) if !are_enough => arbiters.settled = None,
            Some(_) if all_know => arbiters.copies = copies,
            Some(_) => {}
        }
    }

    fn chaos(&mut self) {
        if self.arbiters.is_some() && self.below(50) == 0 {
            self.tell();
        }
        let at = self.below(self.nodes.len());
        if self.nodes[at].lost {
            return self.deliver(true);
        }
        match self.below(100) {
            0..=54 => self.deliver(true),
            55..=69 => self.sync(at),
            70..=84 => {
                if let Some(group) = &mut self.nodes[at].group {
                    group.tick();
                    self.turn(at);
                }
            }
            85..=93 => self.propose(),
            94 => self.nodes[at].crash(),
            95..=96 if self.nodes[at].group.is_none() => self.nodes[at].start(self.seed),
            97 if self.nodes[at].needs_image => self.image(at),
            97 => self.checkpoint(at),
            98 => self.members(),
            99 => self.alone = Some(at as u64 + 1).filter(|_| self.rng.next_u64().is_multiple_of(3)),
            _ => {}
        }
    }

    fn propose(&mut self) {
        let Some(at) = self.leader().filter(|at| !self.nodes[*at].arbiter) else { return };
        self.batches += 1;
        let batch = format!("batch {}", self.batches);
        if let Some(group) = &mut self.nodes[at].group {
            let _ = group.propose(batch.into());
            self.turn(at);
        }
    }

    /// Heals all faults. The group must converge, with identical data on all members.
    fn calm(&mut self) {
        self.alone = None;
        for _ in 0..400 {
            for at in (0..self.nodes.len()).filter(|at| !self.nodes[*at].lost).collect::<Vec<_>>() {
                if self.nodes[at].needs_image {
                    self.image(at);
                }
                if self.nodes[at].group.is_none() {
                    self.nodes[at].start(self.seed);
                }
                if let Some(group) = &mut self.nodes[at].group {
                    group.tick();
                }
                self.turn(at);
                self.sync(at);
            }
            while !self.net.is_empty() {
                self.deliver(false);
                (0..self.nodes.len()).for_each(|at| self.sync(at));
            }
        }
        self.propose();
        for _ in 0..20 {
            (0..self.nodes.len()).for_each(|at| self.sync(at));
            if let Some(group) = self.leader().and_then(|at| self.nodes[at].group.as_mut()) {
                group.tick();
            }
            (0..self.nodes.len()).for_each(|at| self.turn(at));
            while !self.net.is_empty() {
                self.deliver(false);
            }
        }
        let seed = self.seed;
        let leader = self.leader().unwrap_or_else(|| panic!("seed {seed}: no leader"));
        let group = self.nodes[leader].group.as_ref().expect("it leads");
        let last = *self.history.last_key_value().expect("something was committed").0;
        assert_eq!(self.nodes[leader].applied_upto, last, "seed {seed}: the leader has all");
        // A spare arbiter may have to wait for the lost replica.
        let counts = |node: &&Node| !node.lost && (!node.arbiter || group.role(node.id) == Role::Voter);
        for node in self.nodes.iter().filter(counts) {
            if group.members().get(node.id).is_none() || group.members().is_expelled(node.id) {
                continue;
            }
            let same = node.applied == self.nodes[leader].applied || (node.arbiter && node.applied_upto == last);
            assert!(same, "seed {seed}: member {} has entries up to {} of {last}", node.id, node.applied_upto);
        }
        let committed: BTreeMap<_, _> = self.history.iter().filter(|(_, batch)| !batch.is_empty()).collect();
        let same = committed == self.nodes[leader].applied.iter().collect();
        assert!(same, "seed {seed}: a committed entry is lost");
    }
}

#[test]
fn no_committed_entry_is_lost_or_changed() {
    let number = |name: &str| std::env::var(name).ok().map(|number| number.parse::<u64>().expect("a number"));
    let only = number("CAIRN_SEED");
    let seeds = only.map_or(0..number("CAIRN_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1);
    let (mut images, mut terms, mut committed, mut lost) = (0, 0, 0, 0);
    for seed in seeds {
        let mut world = World::new(seed);
        for step in 0..STEPS {
            world.chaos();
            if step > STEPS / 3 && step % 10 == 0 {
                world.lose_one();
            }
        }
        world.calm();
        images += world.images;
        terms += world.leaders.len();
        committed += world.history.len();
        lost += world.nodes.iter().filter(|node| node.lost).count();
    }
    println!("{images} images, {terms} terms, {committed} entries, {lost} copies lost for good");
    let is_wild = images > 100 && terms > 200 && committed > 5_000 && lost > 0;
    assert!(only.is_some() || is_wild, "the chaos has become tame");
}
