//! This instance's member of a Raft group: the state machine around raft-rs.

mod appends;
mod arbiter;
mod disk;
mod members;
mod retention;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use cairn_base::{LogPlace, fault};
use raft::eraftpb::{Entry as RaftEntry, EntryType, Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, Config, RawNode, StateRole};

use self::appends::split_appends;
use self::disk::DiskWait;
use self::retention::Hold;
use crate::lease::Lease;
use crate::member::{Member, Members};
use crate::record::{
    Base, Entry, Parts, RecordKind, describe, description, pieces, put_entry_record, put_vote, replica_count_entry,
};
use crate::restore::Restored;
use crate::store::Store;

/// Maximum bytes of entries in one message, so that heartbeats are not delayed behind it.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of appends in flight to one member.
const IN_FLIGHT_MAX: usize = 256;
/// Maximum bytes of committed entries that one turn returns.
const COMMITTED_BYTES_MAX: u64 = 16 << 20;
/// The election timeout that a lease may rely on. Members can be configured with different timeouts, and a leader does
/// not know those of its followers, so this is the smallest one that the server accepts.
const LEASE_TICKS_MAX: usize = 8;
/// A learner that lacks no more than this many entries may vote.
const CAUGHT_UP: u64 = 1_000;
/// The number of ticks without a response that still counts as healthy. Heartbeats are normally answered within one.
const PAUSE: u64 = 2;

/// The storage for a group's records: the core's WAL.
pub trait Journal {
    /// The error of a failed log.
    type Error;

    /// Appends a record without blocking and returns its WAL position. Positions increase.
    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, Self::Error>;
}

/// The settings of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// This instance's member id.
    pub id: u64,
    /// The minimum election timeout in ticks. The maximum is twice as long.
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// The seed for randomized election timeouts.
    pub seed: u64,
    /// Longer batches are split into several entries, so that they do not delay urgent messages.
    pub entry_bytes_max: usize,
}

/// The output of one [`Group::turn`].
#[derive(Debug, Default)]
pub struct Turn {
    /// Messages to send to other members. Any of them may be lost.
    pub messages: Vec<Message>,
    /// Newly committed entries, in order. Call [`Group::applied`] after applying them.
    pub committed: Vec<RaftEntry>,
    /// A member that seems to need discarded entries, and the first index that is still retained. If it confirms that
    /// ([`Group::lacks`]), it needs a snapshot.
    pub behind: Option<(u64, u64)>,
}

/// This instance is not the leader, so it cannot propose entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this instance is not the leader of the Raft group")]
pub struct NotLeader;

/// The reason why this leader became a follower.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepDown {
    /// No majority of voters responded within the election timeout.
    QuorumLost {
        /// The voters that did not respond.
        silent: Vec<u64>,
    },
    /// A message carried a higher term.
    HigherTerm {
        /// Its sender.
        member: u64,
        /// Its term.
        term: u64,
    },
}

/// A member's replication progress, as the leader knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The member's log matches the leader's up to this index.
    pub matched: u64,
    /// Whether it responded within the election timeout.
    pub active: bool,
}

/// A summary of the group's state on this instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupStatus {
    /// The term.
    pub term: u64,
    /// The leader's id, or 0 if it is unknown.
    pub leader: u64,
    /// The member that this instance voted for in this term, or 0.
    pub vote: u64,
    /// The index of the last local entry.
    pub last: u64,
    /// That entry's term.
    pub last_term: u64,
    /// The commit index, as far as this instance knows.
    pub committed: u64,
    /// The last index applied on this instance.
    pub applied: u64,
}

/// Messages that may be sent once the WAL is synced up to `place`.
#[derive(Debug)]
struct Unsynced {
    place: LogPlace,
    ready: u64,
    messages: Vec<Message>,
}

/// This instance's part of one Raft group.
pub struct Group {
    raw: RawNode<Store>,
    settings: Settings,
    members: Members,
    members_at: u64,
    /// The index and term at which the log on disk begins.
    base: (u64, u64),
    applied: u64,
    unsynced: VecDeque<Unsynced>,
    outbox: Vec<Message>,
    /// The WAL position of this group's last record.
    place: LogPlace,
    /// The WAL position of the newest vote.
    voted_at: LogPlace,
    /// The WAL position up to which everything is synced.
    synced: LogPlace,
    disk_wait: DiskWait,
    /// A sparse map from entry index to WAL position, used to find how much of the WAL is needed.
    places: VecDeque<(u64, LogPlace)>,
    lease: Lease,
    /// Ticks since startup.
    ticks: u64,
    /// The tick at which this instance became the leader.
    leads_since: u64,
    /// When the leader last received a message from each member.
    heard: BTreeMap<u64, Heard>,
    /// Ticks until this instance may vote after startup. Before the restart it may have backed a leader's lease.
    silent_ticks: usize,
    /// Ticks for which this instance still backs the leader's lease and refuses votes. raft-rs forgets the leader as
    /// soon as it sees a newer term, and could then grant an earlier vote request during the lease.
    lease_ticks: usize,
    /// Whether to report this instance's log position to the leader, which cannot know it after a snapshot.
    announce: bool,
    /// The target of the last leadership transfer.
    transferee: u64,
    /// Arbiters may have discarded the entries up to this index.
    forgettable: u64,
    /// Log retention for the receivers of snapshots.
    held: Vec<Hold>,
    /// See [`Self::take_step_down`].
    step_down: Option<StepDown>,
    parts: Parts,
    scratch: Vec<u8>,
}

/// When messages from a member arrived, in ticks.
#[derive(Clone, Copy, Debug)]
struct Heard {
    last: u64,
    /// The start of its current uninterrupted period of responses.
    since: u64,
}

/// The number of entries between two recorded WAL positions.
const PLACES_APART: u64 = 256;

impl Group {
    /// Opens a group from its restored state.
    pub fn open(settings: Settings, restored: Restored) -> raft::Result<Self> {
        let Restored { store, base, applied, places, place } = restored;
        let config = Config {
            id: settings.id,
            election_tick: settings.election_ticks,
            heartbeat_tick: settings.heartbeat_ticks,
            max_election_tick: 3 * settings.election_ticks,
            applied,
            max_size_per_msg: MESSAGE_BYTES_MAX,
            max_inflight_msgs: IN_FLIGHT_MAX,
            max_committed_size_per_ready: COMMITTED_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            skip_bcast_commit: true,
            batch_append: true,
            ..Config::default()
        };
        let alone = base.voting.voters == [settings.id];
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, store, &logger)?;
        let forgettable = raw.raft.raft_log.last_index();
        let mut group = Self {
            raw,
            settings,
            members: base.members,
            members_at: base.members_at,
            base: (base.index, base.term),
            applied,
            unsynced: VecDeque::new(),
            outbox: Vec::new(),
            place,
            voted_at: LogPlace::default(),
            synced: place,
            disk_wait: DiskWait::default(),
            places,
            lease: Lease::default(),
            ticks: 0,
            leads_since: 0,
            heard: BTreeMap::new(),
            silent_ticks: if alone || fault!(VoteAfterStart) { 0 } else { settings.election_ticks },
            lease_ticks: 0,
            announce: true,
            transferee: 0,
            forgettable,
            held: Vec::new(),
            step_down: None,
            parts: Parts::default(),
            scratch: Vec::new(),
        };
        if alone {
            group.raw.campaign()?;
        }
        group.settle();
        Ok(group)
    }

    /// Advances by one tick. Ticks are counted rather than timed, so one call is enough after a process pause.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.silent_ticks = self.silent_ticks.saturating_sub(1);
        self.lease_ticks = self.lease_ticks.saturating_sub(1);
        self.tick_holds();
        self.tick_disk_wait();
        let was_leader = self.is_leader();
        self.raw.tick();
        if was_leader && !self.is_leader() {
            self.step_down = Some(StepDown::QuorumLost { silent: self.silent_voters() });
        }
        self.step_aside();
        self.settle();
    }

    /// Processes a message. Returns `false` and drops it if no healthy member of this group could have sent it.
    pub fn step(&mut self, mut message: Message) -> bool {
        if !self.is_sane(&message) {
            return false;
        }
        let asks_for_vote =
            matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        // The target of a leadership transfer need not wait for the lease.
        let is_transferee = message.context == CAMPAIGN_TRANSFER;
        if asks_for_vote && (self.silent_ticks > 0 || (self.lease_ticks > 0 && !is_transferee)) {
            return true;
        }
        let from = message.from;
        let leads = matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat);
        let brings_entries = message.entries.first().is_some_and(|entry| entry.index <= self.status().last + 1);
        let before = self.heard.get(&from).filter(|before| before.last + PAUSE >= self.ticks);
        let since = before.map_or(self.ticks, |before| before.since);
        self.heard.insert(from, Heard { last: self.ticks, since });
        let is_needed = asks_for_vote && self.is_needed_by(&message);
        let (was_leader, term) = (self.is_leader(), message.term);
        if self.correct_rejection(&mut message) {
            // An error means that the message does not apply in this state and had no effect.
            let _ = self.raw.step(message);
        }
        if was_leader && !self.is_leader() {
            self.step_down = Some(StepDown::HigherTerm { member: from, term });
        }
        if is_needed {
            let _ = self.raw.campaign();
        }
        self.step_aside();
        if leads && self.raw.raft.leader_id == from {
            self.lease_ticks = self.settings.election_ticks;
        }
        if self.announce && leads && self.raw.raft.leader_id == from {
            // The report may be lost, so repeat it until the leader sends entries that follow this log.
            self.announce = !brings_entries;
            self.outbox.push(self.position(from));
        }
        self.settle();
        true
    }

    /// Returns whether a healthy member could have sent the message. raft-rs panics on some that could not.
    fn is_sane(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let follows = |(nth, entry): (usize, &RaftEntry)| {
            entry.index == message.index + 1 + nth as u64
                && entry.term <= message.term
                && entry.term >= message.log_term
        };
        let to_me = message.to == self.settings.id && message.from != self.settings.id && message.term > 0;
        // The sender may have joined after the last membership change that this instance knows.
        to_me
            && !self.members.is_expelled(message.from)
            && match message.get_msg_type() {
                MessageType::MsgAppend => {
                    // Committed entries never change. Term 0 means that the entry has been compacted.
                    let conflict = message.entries.iter().any(|entry| {
                        entry.index <= raft.raft_log.committed
                            && raft.raft_log.term(entry.index).is_ok_and(|term| term != 0 && term != entry.term)
                    });
                    !conflict && message.entries.iter().enumerate().all(follows)
                }
                MessageType::MsgHeartbeat => message.commit <= raft.raft_log.last_index(),
                MessageType::MsgAppendResponse => message.reject || message.index <= raft.raft_log.last_index(),
                _ => message.entries.is_empty(),
            }
    }

    /// Builds an append response that reports this instance's position. The leader relies on it, so it covers only
    /// persisted entries.
    fn position(&self, leader: u64) -> Message {
        let raft = &self.raw.raft;
        let index = raft.raft_log.committed.min(raft.raft_log.persisted);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppendResponse);
        (message.to, message.from, message.term) = (leader, self.settings.id, raft.term);
        (message.index, message.commit) = (index, index);
        message
    }

    /// Proposes a batch and returns its index. It takes effect when a turn returns it as committed.
    pub fn propose(&mut self, batch: Bytes) -> Result<u64, NotLeader> {
        self.propose_entries(pieces(batch, self.settings.entry_bytes_max))
    }

    /// Proposes a member's new addresses.
    pub fn describe(&mut self, member: &Member) -> Result<u64, NotLeader> {
        let (context, data) = description(member);
        self.propose_entries(vec![(context, data)])
    }

    /// Proposes a new replication factor. See [`Self::govern`].
    pub fn set_replication_factor(&mut self, copies: u32) -> Result<u64, NotLeader> {
        self.propose_entries(vec![replica_count_entry(copies)])
    }

    /// Proposes the entries contiguously, or none of them.
    fn propose_entries(&mut self, entries: Vec<(Bytes, Bytes)>) -> Result<u64, NotLeader> {
        if !self.is_leader() {
            return Err(NotLeader);
        }
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.settings.id;
        let entry = |(context, data)| RaftEntry { context, data, ..RaftEntry::default() };
        message.entries = entries.into_iter().map(entry).collect::<Vec<_>>().into();
        self.raw.step(message).map_err(|_| NotLeader)?;
        Ok(self.raw.raft.raft_log.last_index())
    }

    /// Reports that the WAL is synced up to `place`.
    pub fn persisted(&mut self, place: LogPlace) {
        if place > self.synced {
            (self.synced, self.disk_wait) = (place, DiskWait::default());
        }
        while let Some(unsynced) = self.unsynced.pop_front_if(|unsynced| unsynced.place <= self.synced) {
            self.outbox.extend(unsynced.messages);
            self.raw.on_persist_ready(unsynced.ready);
        }
    }

    /// Appends new state to the journal and returns the messages to send and the entries to apply. Call it after every
    /// input.
    pub fn turn<J: Journal>(&mut self, journal: &mut J) -> Result<Turn, J::Error> {
        let mut turn = Turn::default();
        loop {
            while self.raw.has_ready() {
                self.take_ready(journal, &mut turn)?;
            }
            // A ready that wrote no records needs no sync and is complete already.
            let before = self.unsynced.len();
            self.persisted(self.synced);
            if self.unsynced.len() == before {
                break;
            }
        }
        turn.messages.append(&mut self.outbox);
        turn.behind = self.raw.store().take_behind().map(|member| (member, self.raw.store().first()));
        if let Some((member, first)) = turn.behind {
            self.ask_again(member, first);
        }
        self.settle();
        Ok(turn)
    }

    fn take_ready<J: Journal>(&mut self, journal: &mut J, turn: &mut Turn) -> Result<(), J::Error> {
        let mut ready = self.raw.ready();
        let mut messages = split_appends(ready.take_messages());
        turn.committed.append(&mut ready.take_committed_entries());
        let commit = self.raw.raft.raft_log.committed;
        for entry in ready.take_entries() {
            self.scratch.clear();
            put_entry_record(&mut self.scratch, commit, &entry);
            self.place = journal.append(RecordKind::Entry, &self.scratch)?;
            note_place(&mut self.places, entry.index, self.place);
            let follows = self.raw.mut_store().put(entry);
            assert!(follows, "the library appends without gaps");
        }
        if let Some(state) = ready.hs() {
            let known = &self.raw.store().hard;
            if (known.term, known.vote) != (state.term, state.vote) {
                self.scratch.clear();
                put_vote(&mut self.scratch, state);
                self.place = journal.append(RecordKind::Vote, &self.scratch)?;
                self.voted_at = self.place;
            }
            self.raw.mut_store().hard = state.clone();
        }
        let mut later = ready.take_persisted_messages();
        if fault!(AcknowledgeBeforeSync) {
            turn.messages
                .extend(later.extract_if(.., |message| message.get_msg_type() == MessageType::MsgAppendResponse));
        }
        if fault!(VoteBeforeSync) {
            turn.messages
                .extend(later.extract_if(.., |message| message.get_msg_type() == MessageType::MsgRequestVoteResponse));
        }
        if self.voted_at <= self.synced {
            // Heartbeat and pre-vote responses depend on no entries, so they must not wait for a long sync.
            let needs_no_sync = |message: &mut Message| {
                matches!(
                    message.get_msg_type(),
                    MessageType::MsgHeartbeatResponse | MessageType::MsgRequestPreVoteResponse
                )
            };
            turn.messages.append(&mut messages);
            turn.messages.extend(later.extract_if(.., needs_no_sync));
        }
        // A sole voter becomes the leader immediately. Other members must not see a term that it could win again after
        // a crash.
        messages.append(&mut later);
        self.unsynced.push_back(Unsynced { place: self.place, ready: ready.number(), messages });
        self.raw.advance_append_async(ready);
        Ok(())
    }

    /// Decodes a committed entry and applies membership changes. Call it for every committed entry, in order.
    pub fn apply<J: Journal>(&mut self, entry: &RaftEntry, journal: &mut J) -> Result<Entry, J::Error> {
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.change_members(entry);
            self.write_base(journal)?;
        } else if describe(&mut self.members, entry) {
            self.members_at = entry.index;
            self.write_base(journal)?;
        }
        Ok(self.parts.read(entry))
    }

    /// Reports that everything up to `index` is applied on this instance.
    pub fn applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
        self.raw.advance_apply_to(self.applied);
        self.trim_log();
    }

    /// Records that the Raft log now begins after `index`, which the engines have persisted. Once the returned position
    /// is synced, the WAL is needed only from [`Self::needed_from`] on.
    pub fn compact<J: Journal>(&mut self, index: u64, journal: &mut J) -> Result<LogPlace, J::Error> {
        // An arbiter has no engines, so its log is its only copy of the entries.
        let index = if self.is_arbiter() { self.raw.store().first() - 1 } else { index.min(self.applied) };
        if index > self.base.0
            && let Some(term) = self.raw.store().term_of(index)
        {
            self.base = (index, term);
        }
        self.write_base(journal)?;
        self.scratch.clear();
        put_vote(&mut self.scratch, &self.raw.store().hard);
        self.place = journal.append(RecordKind::Vote, &self.scratch)?;
        Ok(self.place)
    }

    /// Returns the first WAL position that a restart needs. `written` is the result of [`Self::compact`].
    pub fn needed_from(&mut self, written: LogPlace) -> LogPlace {
        while let Some((index, _)) = self.places.get(1)
            && *index <= self.base.0 + 1
        {
            self.places.pop_front();
        }
        // The two records written last are a base and a vote.
        let oldest = self.places.front().map_or(LogPlace(u64::MAX), |(_, place)| *place);
        oldest.min(LogPlace(written.0.saturating_sub(1)))
    }

    fn write_base<J: Journal>(&mut self, journal: &mut J) -> Result<(), J::Error> {
        let base = self.description();
        self.scratch.clear();
        base.put(&mut self.scratch);
        self.place = journal.append(RecordKind::Base, &self.scratch)?;
        Ok(())
    }

    fn description(&self) -> Base {
        let (index, term) = self.base;
        let voting = self.raw.store().voting.clone();
        Base { index, term, members_at: self.members_at, voting, members: self.members.clone(), is_new: false }
    }

    /// Returns the log base for a member that receives a snapshot at `index`, and retains the later entries for
    /// `ticks`. Returns `None` if the membership changed after `index` or the entry has been discarded; a newer
    /// snapshot is needed then.
    pub fn base_for_snapshot(&mut self, member: u64, index: u64, ticks: usize) -> Option<Base> {
        if index < self.members_at {
            return None;
        }
        let term = self.raw.store().term_of(index)?;
        self.hold(member, index, ticks);
        Some(Base { index, term, is_new: true, ..self.description() })
    }

    /// Returns whether a received snapshot with this `base` should be installed. Local entries that follow it are
    /// preserved, because this instance may have acknowledged them. If it returns `true`, the group must process no
    /// messages until it is reopened.
    pub fn accepts_snapshot(&mut self, base: &mut Base) -> bool {
        let lacks = self.raw.store().term_of(base.index) != Some(base.term);
        base.is_new = fault!(ImageForgetsTheTail) || lacks;
        if !lacks && self.is_arbiter() {
            // The arbiter has the entry and only lacks the commit index. Installing the snapshot would discard earlier
            // entries.
            self.raw.raft.raft_log.commit_to(base.index);
            return false;
        }
        base.index > self.applied
    }

    /// Returns whether this instance needs a snapshot, given that the leader retains entries from `first` on. Also
    /// schedules a position report to the leader. Uncommitted entries do not count, because they may have been
    /// replaced.
    pub fn lacks(&mut self, first: u64) -> bool {
        self.announce = true;
        self.status().committed + 1 < first
    }

    pub(crate) fn store(&self) -> &Store {
        self.raw.store()
    }

    /// Returns whether this instance is the leader.
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns, once, why this instance last stepped down.
    pub fn take_step_down(&mut self) -> Option<StepDown> {
        self.step_down.take()
    }

    /// Returns whether this instance is still the leader in `term`.
    pub fn leads_in(&self, term: u64) -> bool {
        self.is_leader() && self.raw.raft.term == term
    }

    /// Returns the leader, as far as this instance knows.
    pub fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|leader| *leader != raft::INVALID_ID)
    }

    /// Returns whether this member leads, or has heard from the leader within the election timeout.
    #[doc(hidden)]
    pub fn hears_leader(&self) -> bool {
        self.is_leader() || self.lease_ticks > 0
    }

    /// Returns a summary of the group's state.
    pub fn status(&self) -> GroupStatus {
        let raft = &self.raw.raft;
        GroupStatus {
            term: raft.term,
            leader: raft.leader_id,
            vote: raft.vote,
            last: raft.raft_log.last_index(),
            last_term: raft.raft_log.term(raft.raft_log.last_index()).unwrap_or(0),
            committed: raft.raft_log.committed,
            applied: self.applied,
        }
    }

    /// Returns the group's members.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Returns this instance's member id.
    pub fn id(&self) -> u64 {
        self.settings.id
    }

    /// Reports that `member` responded to a message that this leader sent at `sent`, by the leader's clock.
    pub fn answered(&mut self, member: u64, sent: u64) {
        if self.is_leader() {
            self.lease.answered(member, sent);
        }
    }

    /// Returns when the leader's lease expires, by its own clock, or `None` if it has no lease. `tick` is the duration
    /// of a tick. Check the lease after reading and before responding, because the process may have been paused in
    /// between.
    pub fn lease_until(&self, now: u64, tick: u64) -> Option<u64> {
        if !self.is_leader() {
            return None;
        }
        let conf = self.raw.raft.prs();
        if fault!(LeaseWithoutQuorum) {
            return Some(now + tick);
        }
        let heard = self.lease.quorum_heard(self.settings.id, now, conf)?;
        // A follower refuses votes for this many ticks after a message from the leader. Subtract one, because the first
        // tick may have been about to end, and 10% for clock drift.
        let ticks = self.settings.election_ticks.min(LEASE_TICKS_MAX) as u64 - 1;
        Some(heard + ticks * tick / 10 * 9)
    }

    /// Sets the election timeout from the seed, because raft-rs would use system randomness. Resets the leader state on
    /// a non-leader.
    fn settle(&mut self) {
        let ticks = self.settings.election_ticks as u64;
        let mixed = mix(self.settings.seed ^ mix(self.settings.id ^ mix(self.raw.raft.term)));
        // An arbiter starts an election only after all replicas have had time to.
        let patience = if self.is_arbiter() { 2 * ticks } else { ticks };
        self.raw.raft.set_randomized_election_timeout((patience + mixed % ticks) as usize);
        if !self.is_leader() {
            self.forgettable = self.raw.raft.raft_log.last_index();
            self.lease.reset();
            self.heard.clear();
            self.held.clear();
            self.leads_since = self.ticks;
        }
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("id", &self.settings.id).field("status", &self.status()).finish_non_exhaustive()
    }
}

/// Records a lower bound of an entry's WAL position. The bound also covers the entries that it replaces, because after
/// a crash the WAL may end with those.
pub(crate) fn note_place(places: &mut VecDeque<(u64, LogPlace)>, index: u64, place: LogPlace) {
    let mut replaced = None;
    while let Some((_, before)) = places.pop_back_if(|(last, _)| *last >= index) {
        replaced = Some(before);
    }
    let before = places.back().copied();
    match replaced {
        // The position of the first replaced entry is unknown, but it is after the previously recorded one.
        Some(replaced) => places.push_back((index, before.map_or(replaced, |(_, before)| before))),
        None if before.is_none_or(|(last, _)| index >= last + PLACES_APART) => places.push_back((index, place)),
        None => {}
    }
}

/// Mixes bits with splitmix64's finalizer (Steele et al., "Fast Splittable Pseudorandom Number Generators", 2014).
fn mix(mut x: u64) -> u64 {
    x = x.wrapping_add(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}
