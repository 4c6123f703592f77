//! What a group keeps in the core's log.

use bytes::Bytes;
use raft::eraftpb::{self, ConfState, EntryType, HardState};

use crate::codec::{Malformed, Reader, put_entry, put_numbers, take_entry};
use crate::member::{Member, Members};

/// Kinds of records. Number 1 belongs to the log of an instance without replication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// An entry, and how far the group was committed as this instance knew then.
    Entry = 2,
    /// The newest term, and whom this instance voted for.
    Vote = 3,
    /// Where the history begins, and who belongs to the group.
    Base = 4,
}

impl RecordKind {
    /// The kind with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Entry, Self::Vote, Self::Base].into_iter().find(|kind| *kind as u8 == number)
    }
}

/// Where a group's history begins for this instance: its engines have everything up to here. And who belongs to the group.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Base {
    /// Last entry covered; 0: this instance has nothing, and waits for an image.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The entry that last changed who belongs to the group.
    pub members_at: u64,
    /// Who votes, as the library keeps it.
    pub voting: ConfState,
    /// Names and addresses.
    pub members: Members,
    /// An image: entries of before are not what follows here.
    pub is_new: bool,
}

impl Base {
    /// A group of one member, whose engines have everything up to `index`. It wants one copy: see [`Members::want`].
    pub fn found(index: u64, member: Member) -> Self {
        let voting = ConfState { voters: vec![member.id], ..ConfState::default() };
        let mut members = Members::default();
        members.describe(member);
        members.want(1);
        Self { index, term: 1, members_at: index, voting, members, is_new: false }
    }

    /// Appends the record's bytes.
    pub fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.is_new));
        for number in [self.index, self.term, self.members_at] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        put_numbers(out, &self.voting.voters);
        put_numbers(out, &self.voting.learners);
        put_numbers(out, &self.voting.voters_outgoing);
        put_numbers(out, &self.voting.learners_next);
        self.members.put(out);
    }

    /// Reads the record's bytes.
    pub fn take(bytes: Bytes) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes, "description of a group");
        let is_new = from.u8()? != 0;
        let (index, term, members_at) = (from.u64()?, from.u64()?, from.u64()?);
        let voting = ConfState {
            voters: from.numbers()?,
            learners: from.numbers()?,
            voters_outgoing: from.numbers()?,
            learners_next: from.numbers()?,
            ..ConfState::default()
        };
        let members = Members::take(&mut from)?;
        from.end()?;
        Ok(Self { index, term, members_at, voting, members, is_new })
    }
}

/// A committed entry, as whoever applies it sees it.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// Its place in the group's history.
    pub index: u64,
    /// What it says.
    pub payload: Payload,
}

/// What an entry says.
#[derive(Clone, PartialEq, Debug)]
pub enum Payload {
    /// A transaction's batch.
    Commit(Bytes),
    /// Something of the group's own: a new leader's first entry, a change of members.
    Own,
    /// A piece of a large batch. It is no point to stop at: whoever starts again needs all pieces.
    Part,
}

/// The context of an entry that describes a member. A batch has none.
const MEMBER: &[u8] = b"m";
/// The context of an entry that says how many copies are wanted.
const COPIES: &[u8] = b"c";
/// The context of a piece of a batch. The last piece has none.
const PART: &[u8] = b"p";

/// Puts large batches together again. Their pieces stand side by side in the history; those of a leader that was replaced in the middle
/// have no end, and count for nothing.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    pieces: Vec<Bytes>,
    term: u64,
    /// Where the first piece stands.
    first: u64,
}

impl Parts {
    /// Reads the next entry.
    pub(crate) fn read(&mut self, entry: &eraftpb::Entry) -> Entry {
        let is_normal = entry.get_entry_type() == EntryType::EntryNormal;
        let goes_on = !self.pieces.is_empty() && entry.term == self.term;
        let payload = match () {
            () if is_normal && entry.context == PART => {
                if !goes_on {
                    *self = Self { pieces: Vec::new(), term: entry.term, first: entry.index };
                }
                self.pieces.push(entry.data.clone());
                return Entry { index: entry.index, payload: Payload::Part };
            }
            () if !is_normal || !entry.context.is_empty() || entry.data.is_empty() => Payload::Own,
            () if goes_on => {
                self.pieces.push(entry.data.clone());
                Payload::Commit(self.pieces.concat().into())
            }
            () => Payload::Commit(entry.data.clone()),
        };
        self.pieces.clear();
        Entry { index: entry.index, payload }
    }

    /// The last entry before a batch whose end has not come.
    pub(crate) fn before(&self) -> Option<u64> {
        (!self.pieces.is_empty()).then(|| self.first - 1)
    }
}

/// Context and data of the entries for a batch: one, or several of this size.
pub(crate) fn pieces(batch: Bytes, bytes_max: usize) -> Vec<(Bytes, Bytes)> {
    let mut rest = batch;
    let mut pieces = Vec::new();
    while rest.len() > bytes_max {
        pieces.push((Bytes::from_static(PART), rest.split_to(bytes_max)));
    }
    pieces.push((Bytes::new(), rest));
    pieces
}

/// Does this entry change who belongs to the group, or how a member is described?
pub(crate) fn is_about_members(entry: &eraftpb::Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal || entry.context == MEMBER || entry.context == COPIES
}

/// Is this entry a transaction's batch, all of it?
pub(crate) fn is_whole_batch(entry: &eraftpb::Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryNormal && entry.context.is_empty() && !entry.data.is_empty()
}

/// What an entry says about the members, if it leaves their votes as they are. Answers whether it does.
pub(crate) fn describe(members: &mut Members, entry: &eraftpb::Entry) -> bool {
    if entry.get_entry_type() != EntryType::EntryNormal || !is_about_members(entry) {
        return false;
    }
    // Who proposed it encoded it: all instances leave out the same ones.
    let mut data = Reader::new(entry.data.clone(), "members");
    if entry.context == MEMBER {
        Member::take(&mut data).into_iter().for_each(|member| members.describe(member));
    } else {
        data.u32().into_iter().for_each(|copies| members.want(copies));
    }
    true
}

/// Context and data of an entry that describes a member.
pub(crate) fn description(member: &Member) -> (Bytes, Bytes) {
    let mut data = Vec::new();
    member.put(&mut data);
    (Bytes::from_static(MEMBER), data.into())
}

/// Context and data of an entry that says how many copies are wanted.
pub(crate) fn wish(copies: u32) -> (Bytes, Bytes) {
    (Bytes::from_static(COPIES), copies.to_le_bytes().to_vec().into())
}

/// Bytes of an entry's record: the commit index known, then the entry.
pub(crate) fn put_entry_record(out: &mut Vec<u8>, commit: u64, entry: &eraftpb::Entry) {
    out.extend_from_slice(&commit.to_le_bytes());
    put_entry(out, entry);
}

pub(crate) fn take_entry_record(bytes: Bytes) -> Result<(u64, eraftpb::Entry), Malformed> {
    let mut from = Reader::new(bytes, "entry");
    let commit = from.u64()?;
    let entry = take_entry(&mut from)?;
    from.end()?;
    Ok((commit, entry))
}

pub(crate) fn put_vote(out: &mut Vec<u8>, state: &HardState) {
    out.extend_from_slice(&state.term.to_le_bytes());
    out.extend_from_slice(&state.vote.to_le_bytes());
}

/// Term and vote.
pub(crate) fn take_vote(bytes: Bytes) -> Result<(u64, u64), Malformed> {
    let mut from = Reader::new(bytes, "vote");
    let vote = (from.u64()?, from.u64()?);
    from.end()?;
    Ok(vote)
}
