//! This instance's part of a group, turn by turn.

mod appends;
mod arbiter;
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
use self::retention::Hold;
use crate::lease::Lease;
use crate::member::{Member, Members};
use crate::record::{Base, Entry, Parts, RecordKind, describe, description, pieces, put_entry_record, put_vote, wish};
use crate::restore::Restored;
use crate::store::Store;

/// Most bytes of entries in one message: heartbeats must not wait long behind it.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;
/// Messages with entries on their way to one member.
const IN_FLIGHT_MAX: usize = 256;
/// Most bytes of committed entries handed out in one turn.
const COMMITTED_BYTES_MAX: u64 = 16 << 20;
/// The election timeout that a lease may rely on. Members can be configured with different timeouts, and a leader does
/// not know those of its followers, so this is the smallest one that the server accepts.
const LEASE_TICKS_MAX: usize = 8;
/// A learner that lacks no more than this many entries may vote.
const CAUGHT_UP: u64 = 1_000;
/// Ticks without an answer from a member that works: heartbeats are answered within one.
const PAUSE: u64 = 2;

/// Where a group keeps its records: the core's log.
pub trait Journal {
    /// Why the log takes nothing any more.
    type Error;

    /// Adds a record behind all earlier ones, without waiting. Answers its place; places rise.
    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, Self::Error>;
}

/// How a group behaves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// This instance's number.
    pub id: u64,
    /// Ticks without a leader before somebody stands for election, at least. Twice as many at most.
    pub election_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// From where election timeouts are drawn.
    pub seed: u64,
    /// Longer batches travel in several entries, so that nothing urgent waits behind one.
    pub entry_bytes_max: usize,
}

/// What came out of a turn.
#[derive(Debug, Default)]
pub struct Turn {
    /// For other members. Any of them may be lost.
    pub messages: Vec<Message>,
    /// What a quorum has, in order. Tell [`Group::applied`] when it is done.
    pub committed: Vec<RaftEntry>,
    /// A member that seems to lack entries, and the first one that is still here. If it does ([`Group::lacks`]), it needs an image.
    pub behind: Option<(u64, u64)>,
}

/// This instance does not lead, so it can add nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this instance does not lead the group")]
pub struct NotLeader;

/// Why Raft turned this leader into a follower.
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

/// How far a member is, as the leader knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// It has everything up to here.
    pub matched: u64,
    /// Has it answered lately?
    pub active: bool,
}

/// A group in a few words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupStatus {
    /// The term.
    pub term: u64,
    /// Who leads; 0: nobody that this instance knows of.
    pub leader: u64,
    /// Who got this instance's vote in this term; 0: nobody yet.
    pub vote: u64,
    /// Last entry here.
    pub last: u64,
    /// That entry's term.
    pub last_term: u64,
    /// Last entry that a quorum has, as this instance knows.
    pub committed: u64,
    /// Last entry applied here.
    pub applied: u64,
}

/// Something that leaves once the log has synced a place.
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
    /// Where the history on disk begins.
    base: (u64, u64),
    applied: u64,
    unsynced: VecDeque<Unsynced>,
    outbox: Vec<Message>,
    /// Last place in the log that belongs to this group.
    place: LogPlace,
    /// Where the newest vote stands.
    voted_at: LogPlace,
    /// Everything up to here is synced.
    synced: LogPlace,
    /// Index and place of some entries, both rising: from where the log is needed.
    places: VecDeque<(u64, LogPlace)>,
    lease: Lease,
    /// Ticks since the start.
    ticks: u64,
    /// This instance leads since then, if it does.
    leads_since: u64,
    /// The members that this leader has heard.
    heard: BTreeMap<u64, Heard>,
    /// Ticks until this instance votes: it may have promised its vote to a leader that it has forgotten.
    silent_ticks: usize,
    /// Ticks for which it has promised its vote to the leader that it heard. The library forgets that with the leader, as soon as it hears of a
    /// newer term: a vote that was asked for before would then count beside the leader's lease.
    promised_ticks: usize,
    /// Tell the leader where this instance stands: after an image it cannot know.
    announce: bool,
    /// Who was asked last to take over.
    heir: u64,
    /// Arbiters may have forgotten everything up to here.
    forgettable: u64,
    /// Log retention for the receivers of snapshots.
    held: Vec<Hold>,
    /// See [`Self::take_step_down`].
    step_down: Option<StepDown>,
    parts: Parts,
    scratch: Vec<u8>,
}

/// When a member spoke, in ticks.
#[derive(Clone, Copy, Debug)]
struct Heard {
    last: u64,
    /// It has answered without a pause since then.
    since: u64,
}

/// Entries distance between two remembered places.
const PLACES_APART: u64 = 256;

impl Group {
    /// Takes up a group where it was left.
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
            places,
            lease: Lease::default(),
            ticks: 0,
            leads_since: 0,
            heard: BTreeMap::new(),
            silent_ticks: if alone || fault!(VoteAfterStart) { 0 } else { settings.election_ticks },
            promised_ticks: 0,
            announce: true,
            heir: 0,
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

    /// Lets one tick pass. Ticks are counted, not timed: after a pause of the process one is enough.
    pub fn tick(&mut self) {
        self.ticks += 1;
        self.silent_ticks = self.silent_ticks.saturating_sub(1);
        self.promised_ticks = self.promised_ticks.saturating_sub(1);
        self.tick_holds();
        let was_leader = self.is_leader();
        self.raw.tick();
        if was_leader && !self.is_leader() {
            self.step_down = Some(StepDown::QuorumLost { silent: self.silent_voters() });
        }
        self.step_aside();
        self.settle();
    }

    /// Takes in a message. What a member of this group could not have sent is dropped; the answer is `false` then.
    pub fn step(&mut self, mut message: Message) -> bool {
        if !self.is_sane(&message) {
            return false;
        }
        let asks_for_vote =
            matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        // Who takes over from a leader that steps aside need not wait.
        let is_heir = message.context == CAMPAIGN_TRANSFER;
        if asks_for_vote && (self.silent_ticks > 0 || (self.promised_ticks > 0 && !is_heir)) {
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
            // Errors say that the message is not for this state, and have no effect.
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
            self.promised_ticks = self.settings.election_ticks;
        }
        if self.announce && leads && self.raw.raft.leader_id == from {
            // The answer may get lost. Entries say that it has arrived.
            self.announce = !brings_entries;
            self.outbox.push(self.position(from));
        }
        self.settle();
        true
    }

    /// The library panics on what no healthy member sends.
    fn is_sane(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let follows = |(nth, entry): (usize, &RaftEntry)| {
            entry.index == message.index + 1 + nth as u64
                && entry.term <= message.term
                && entry.term >= message.log_term
        };
        let to_me = message.to == self.settings.id && message.from != self.settings.id && message.term > 0;
        // The sender may have joined after everything that this instance knows.
        to_me
            && !self.members.is_expelled(message.from)
            && match message.get_msg_type() {
                MessageType::MsgAppend => {
                    // Committed entries never change. 0: this one is not in the log any more.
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

    /// "I have everything up to here." A leader counts on it, so it must be on the disk.
    fn position(&self, leader: u64) -> Message {
        let raft = &self.raw.raft;
        let index = raft.raft_log.committed.min(raft.raft_log.persisted);
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppendResponse);
        (message.to, message.from, message.term) = (leader, self.settings.id, raft.term);
        (message.index, message.commit) = (index, index);
        message
    }

    /// Adds a batch to the history, if this instance leads. Answers its index. It counts once it comes back as committed.
    pub fn propose(&mut self, batch: Bytes) -> Result<u64, NotLeader> {
        self.propose_entries(pieces(batch, self.settings.entry_bytes_max))
    }

    /// Makes a member's new addresses known.
    pub fn describe(&mut self, member: &Member) -> Result<u64, NotLeader> {
        let (context, data) = description(member);
        self.propose_entries(vec![(context, data)])
    }

    /// So many members are to vote from now on: see [`Self::govern`].
    pub fn want(&mut self, copies: u32) -> Result<u64, NotLeader> {
        self.propose_entries(vec![wish(copies)])
    }

    /// All of them stand side by side, or none is taken.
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

    /// Everything up to `place` of the log is synced.
    pub fn persisted(&mut self, place: LogPlace) {
        self.synced = self.synced.max(place);
        while let Some(unsynced) = self.unsynced.pop_front_if(|unsynced| unsynced.place <= self.synced) {
            self.outbox.extend(unsynced.messages);
            self.raw.on_persist_ready(unsynced.ready);
        }
    }

    /// Brings the journal up to date and collects what is to be sent and applied. To be called after anything has happened.
    pub fn turn<J: Journal>(&mut self, journal: &mut J) -> Result<Turn, J::Error> {
        let mut turn = Turn::default();
        loop {
            while self.raw.has_ready() {
                self.take_ready(journal, &mut turn)?;
            }
            // Without anything new to sync, what was just recorded as waiting is done.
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
            // "I hear you" and "you could win" promise nothing, and must not wait for many entries.
            let promises_nothing = |message: &mut Message| {
                matches!(
                    message.get_msg_type(),
                    MessageType::MsgHeartbeatResponse | MessageType::MsgRequestPreVoteResponse
                )
            };
            turn.messages.append(&mut messages);
            turn.messages.extend(later.extract_if(.., promises_nothing));
        }
        // Who is the only one to vote leads at once. Others must not hear of a term that a crash could make it lead again.
        messages.append(&mut later);
        self.unsynced.push_back(Unsynced { place: self.place, ready: ready.number(), messages });
        self.raw.advance_append_async(ready);
        Ok(())
    }

    /// Reads a committed entry; changes of members take effect here. Call it for every one, in order.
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

    /// Everything up to `index` is applied here.
    pub fn applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
        self.raw.advance_apply_to(self.applied);
        self.trim_log();
    }

    /// The engines keep everything up to `index` without the log. Writes down that the history begins there. When the answer is synced,
    /// the log is needed only from [`Self::needed_from`] on.
    pub fn compact<J: Journal>(&mut self, index: u64, journal: &mut J) -> Result<LogPlace, J::Error> {
        // An arbiter has no engines that keep anything: its log is what it has.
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

    /// The first place of the log that a start after `written` (see [`Self::compact`]) needs.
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

    /// How the history of a member begins that has everything up to `index`: with an image of that moment. Entries behind it are kept for
    /// it for `ticks`. `None`: members changed after that moment, or the entry is gone; a newer image will do.
    pub fn base_for_image(&mut self, member: u64, index: u64, ticks: usize) -> Option<Base> {
        if index < self.members_at {
            return None;
        }
        let term = self.raw.store().term_of(index)?;
        self.hold(member, index, ticks);
        Some(Base { index, term, is_new: true, ..self.description() })
    }

    /// An image has come whose history begins with `base`. Is it of use still? If so, what follows it here is kept where it does follow:
    /// this instance may have acknowledged it. Nothing may be taken in between this answer and the next start.
    pub fn welcomes(&mut self, base: &mut Base) -> bool {
        let lacks = self.raw.store().term_of(base.index) != Some(base.term);
        base.is_new = fault!(ImageForgetsTheTail) || lacks;
        if !lacks && self.is_arbiter() {
            // It has the entry, and has only not heard that it is committed. With the image it would forget what stands before.
            self.raw.raft.raft_log.commit_to(base.index);
            return false;
        }
        base.index > self.applied
    }

    /// The leader has entries from `first` on, and takes this instance for older. Is it, so that it needs an image? If not, the leader is
    /// told. (Entries that are not committed do not count: they may be others' by now.)
    pub fn lacks(&mut self, first: u64) -> bool {
        self.announce = true;
        self.status().committed + 1 < first
    }

    pub(crate) fn store(&self) -> &Store {
        self.raw.store()
    }

    /// Does this instance lead?
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns, once, why this instance last stepped down.
    pub fn take_step_down(&mut self) -> Option<StepDown> {
        self.step_down.take()
    }

    /// Does it still lead in this term?
    pub fn leads_in(&self, term: u64) -> bool {
        self.is_leader() && self.raw.raft.term == term
    }

    /// Who leads, as far as this instance knows.
    pub fn leader(&self) -> Option<u64> {
        Some(self.raw.raft.leader_id).filter(|leader| *leader != raft::INVALID_ID)
    }

    /// The group in a few words.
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

    /// Who belongs to the group.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// This instance's number.
    pub fn id(&self) -> u64 {
        self.settings.id
    }

    /// `member` answers something that this leader sent at `sent`, by the leader's clock.
    pub fn answered(&mut self, member: u64, sent: u64) {
        if self.is_leader() {
            self.lease.answered(member, sent);
        }
    }

    /// Until when this leader may answer clients, by its own clock, if a tick takes `tick`. Check it after reading, before the answer
    /// leaves: the process may have stood still in between. `None`: it may not.
    pub fn lease_until(&self, now: u64, tick: u64) -> Option<u64> {
        if !self.is_leader() {
            return None;
        }
        let conf = self.raw.raft.prs();
        if fault!(LeaseWithoutQuorum) {
            return Some(now + tick);
        }
        let heard = self.lease.quorum_heard(self.settings.id, now, conf)?;
        // Whoever heard this leader votes for nobody else for so many ticks. The first one may have been about to end, and clocks differ.
        let ticks = self.settings.election_ticks.min(LEASE_TICKS_MAX) as u64 - 1;
        Some(heard + ticks * tick / 10 * 9)
    }

    /// The library draws election timeouts from the system's randomness. Ours come from the seed.
    fn settle(&mut self) {
        let ticks = self.settings.election_ticks as u64;
        let mixed = mix(self.settings.seed ^ mix(self.settings.id ^ mix(self.raw.raft.term)));
        // An arbiter stands for election when all copies have had the time to.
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

/// Remembers where an entry stands, roughly: what is remembered lies at or before what is asked for. And at or before entries that it replaces:
/// the log must lead up to those as well, for if the machine stops now, it may end with them.
pub(crate) fn note_place(places: &mut VecDeque<(u64, LogPlace)>, index: u64, place: LogPlace) {
    let mut replaced = None;
    while let Some((_, before)) = places.pop_back_if(|(last, _)| *last >= index) {
        replaced = Some(before);
    }
    let before = places.back().copied();
    match replaced {
        // Where the first one of those stood is not known, but that it was behind the one noted before.
        Some(replaced) => places.push_back((index, before.map_or(replaced, |(_, before)| before))),
        None if before.is_none_or(|(last, _)| index >= last + PLACES_APART) => places.push_back((index, place)),
        None => {}
    }
}

/// splitmix64's last steps (Steele et al., "Fast Splittable Pseudorandom Number Generators", 2014).
fn mix(mut x: u64) -> u64 {
    x = x.wrapping_add(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}
