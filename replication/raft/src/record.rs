//! The records that a group writes to the core's WAL.

use bytes::Bytes;
use raft::eraftpb::{self, ConfState, EntryType, HardState};

use crate::codec::{Malformed, Reader, put_entry, put_numbers, take_entry};
use crate::member::{Member, Members};

/// The WAL record kinds. Kind 1 is used by instances without replication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// An entry, with the commit index that this instance knew when it wrote the record.
    Entry = 2,
    /// The current term and this instance's vote in it.
    Vote = 3,
    /// The start of the log, and the membership.
    Base = 4,
}

impl RecordKind {
    /// Returns the kind with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        [Self::Entry, Self::Vote, Self::Base].into_iter().find(|kind| *kind as u8 == number)
    }
}

/// The start of this instance's Raft log, up to which its engines have everything, and the group's membership.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Base {
    /// The last entry covered. Zero means that this instance has no data and waits for a snapshot.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The index of the last membership change.
    pub members_at: u64,
    /// The voters and learners, in raft-rs's representation.
    pub voting: ConfState,
    /// Names and addresses.
    pub members: Members,
    /// Whether it comes from a snapshot that invalidates all earlier local entries.
    pub is_new: bool,
}

impl Base {
    /// Returns the base of a new group with one member, whose engines have everything up to `index`. Its replication
    /// factor is 1; see [`Members::set_replication_factor`].
    pub fn bootstrap(index: u64, member: Member) -> Self {
        let voting = ConfState { voters: vec![member.id], ..ConfState::default() };
        let mut members = Members::default();
        members.describe(member);
        members.set_replication_factor(1);
        Self { index, term: 1, members_at: index, voting, members, is_new: false }
    }

    /// Appends the encoded record.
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

    /// Decodes the record.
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

/// A decoded committed entry.
#[derive(Clone, PartialEq, Debug)]
pub struct Entry {
    /// Its Raft index.
    pub index: u64,
    /// Its contents.
    pub payload: Payload,
}

/// The contents of an entry.
#[derive(Clone, PartialEq, Debug)]
pub enum Payload {
    /// A transaction's batch.
    Commit(Bytes),
    /// An internal entry: a new leader's first entry or a membership change.
    Own,
    /// A non-final part of a large batch. It is not a valid restart point, because recovery needs all parts.
    Part,
}

/// The context of an entry that describes a member. A batch has none.
const MEMBER: &[u8] = b"m";
/// The context of an entry that sets the replication factor.
const COPIES: &[u8] = b"c";
/// The context of a non-final part of a batch. The final part has none.
const PART: &[u8] = b"p";

/// Reassembles large batches, whose parts are consecutive entries. If a leader was replaced in the middle of a batch,
/// that batch has no final part and is ignored.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    pieces: Vec<Bytes>,
    term: u64,
    /// The index of the first part.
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

    /// Returns the index before the first part of an incomplete batch.
    pub(crate) fn before(&self) -> Option<u64> {
        (!self.pieces.is_empty()).then(|| self.first - 1)
    }
}

/// Splits a batch into entries of at most `bytes_max` bytes, and returns the context and data of each.
pub(crate) fn pieces(batch: Bytes, bytes_max: usize) -> Vec<(Bytes, Bytes)> {
    let mut rest = batch;
    let mut pieces = Vec::new();
    while rest.len() > bytes_max {
        pieces.push((Bytes::from_static(PART), rest.split_to(bytes_max)));
    }
    pieces.push((Bytes::new(), rest));
    pieces
}

/// Returns whether the entry changes the membership, a member's description or the replication factor.
pub(crate) fn is_about_members(entry: &eraftpb::Entry) -> bool {
    entry.get_entry_type() != EntryType::EntryNormal || entry.context == MEMBER || entry.context == COPIES
}

/// Returns whether the entry is a batch or the final part of one.
pub(crate) fn is_whole_batch(entry: &eraftpb::Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryNormal && entry.context.is_empty() && !entry.data.is_empty()
}

/// Applies an entry that describes a member or sets the replication factor. Returns `false` for any other entry.
pub(crate) fn describe(members: &mut Members, entry: &eraftpb::Entry) -> bool {
    if entry.get_entry_type() != EntryType::EntryNormal || !is_about_members(entry) {
        return false;
    }
    // All instances decode the same bytes, so they all ignore the same malformed entries.
    let mut data = Reader::new(entry.data.clone(), "members");
    if entry.context == MEMBER {
        Member::take(&mut data).into_iter().for_each(|member| members.describe(member));
    } else {
        data.u32().into_iter().for_each(|copies| members.set_replication_factor(copies));
    }
    true
}

/// Returns the context and data of an entry that describes a member.
pub(crate) fn description(member: &Member) -> (Bytes, Bytes) {
    let mut data = Vec::new();
    member.put(&mut data);
    (Bytes::from_static(MEMBER), data.into())
}

/// Returns the context and data of an entry that sets the replication factor.
pub(crate) fn replica_count_entry(copies: u32) -> (Bytes, Bytes) {
    (Bytes::from_static(COPIES), copies.to_le_bytes().to_vec().into())
}

/// Appends an entry's WAL record: the known commit index, followed by the entry.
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

/// Decodes a term and a vote.
pub(crate) fn take_vote(bytes: Bytes) -> Result<(u64, u64), Malformed> {
    let mut from = Reader::new(bytes, "vote");
    let vote = (from.u64()?, from.u64()?);
    from.end()?;
    Ok(vote)
}
