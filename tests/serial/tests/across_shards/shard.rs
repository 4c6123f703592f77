//! A shard: a log that is replicated up to some index, and the leader's state derived from it.

use std::collections::{BTreeMap, BTreeSet};

use crate::Flaw;
use crate::world::{Message, To};

/// A transaction's number. Older transactions have smaller numbers.
pub(crate) type Txn = u64;

/// What a transaction does on one shard.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    txn: Txn,
    participants: BTreeSet<usize>,
    /// The minimum commit timestamp.
    at: u64,
    reads: BTreeSet<u8>,
    writes: Vec<(u8, u64)>,
    /// The log index of its prepare record.
    place: usize,
}

/// A log record.
#[derive(Clone, Debug)]
enum Record {
    Prepared(Part),
    Decided(Txn, Option<u64>),
    Forgotten(Txn),
    /// Snapshots up to this timestamp may have been read.
    Ceiling(u64),
}

/// A shard's response to a status query about a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// Its record is on a quorum.
    Prepared(u64),
    /// Its record is being replicated.
    Wait,
    /// The commit timestamp, or `None` if it was aborted.
    Decided(Option<u64>),
    /// It is not prepared on this shard and never will be.
    Never,
}

/// The result of handling a message.
pub(crate) enum Taken {
    Done(Vec<(To, Message)>),
    /// Another transaction must finish first, so the message is delivered again later.
    Wait,
}

struct Decided {
    participants: BTreeSet<usize>,
    at: Option<u64>,
    /// The log index of the decision record.
    place: usize,
}

#[derive(Default)]
struct OpenTransaction {
    /// The newest number that was seen in each list.
    reads: BTreeMap<u8, u64>,
    writes: Vec<(u8, u64)>,
    /// Earlier responses, for duplicated messages.
    answers: BTreeMap<usize, Vec<u64>>,
}

pub(crate) struct Shard {
    id: usize,
    flaw: Option<Flaw>,
    log: Vec<Record>,
    /// Number of records that a quorum has.
    quorum: usize,
    /// The current leader's term.
    pub(crate) term: u64,
    /// The highest timestamp that this leader has assigned or served a read at.
    pub(crate) clock: u64,
    /// Each list's entries, as commit timestamp and number.
    lists: BTreeMap<u8, Vec<(u64, u64)>>,
    open: BTreeMap<Txn, OpenTransaction>,
    killed: BTreeSet<Txn>,
    undecided: BTreeMap<Txn, Part>,
    decided: BTreeMap<Txn, Decided>,
    heard: BTreeMap<Txn, BTreeMap<usize, State>>,
}

impl Shard {
    pub(crate) fn new(id: usize, flaw: Option<Flaw>) -> Self {
        Self {
            id,
            flaw,
            log: Vec::new(),
            quorum: 0,
            term: 1,
            clock: 0,
            lists: BTreeMap::new(),
            open: BTreeMap::new(),
            killed: BTreeSet::new(),
            undecided: BTreeMap::new(),
            decided: BTreeMap::new(),
            heard: BTreeMap::new(),
        }
    }

    fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    pub(crate) fn take(&mut self, message: &Message) -> Taken {
        match message {
            Message::Run { txn, step, term, key, number } => self.run(*txn, *step, *term, *key, *number),
            Message::Look { txn, step, at, key } => self.look(*txn, *step, *at, *key),
            Message::Prepare { txn, term, participants } => self.prepare(*txn, *term, participants),
            Message::Decide { txn, at } => {
                self.decide(*txn, *at);
                Taken::Done(Vec::new())
            }
            Message::Status { txn, from } => {
                let state = self.state(*txn);
                Taken::Done(vec![(To::Shard(*from), Message::State { txn: *txn, from: self.id, state })])
            }
            Message::State { txn, from, state } => {
                self.heard.entry(*txn).or_default().insert(*from, *state);
                Taken::Done(self.conclude(*txn))
            }
            Message::Forget { txn } => {
                if self.decided.contains_key(txn) {
                    self.append(Record::Forgotten(*txn));
                }
                Taken::Done(Vec::new())
            }
            Message::Ran { .. } | Message::Vote { .. } => unreachable!("for gateways"),
        }
    }

    /// Reads a list, or appends a number to it.
    fn run(&mut self, txn: Txn, step: usize, term: u64, key: u8, number: Option<u64>) -> Taken {
        let another_leader = term != self.term && !self.has(Flaw::OpensAtAnyLeader);
        if another_leader || self.killed.contains(&txn) || self.is_known(txn) {
            return self.die(txn, step);
        }
        if let Some(seen) = self.open.get(&txn).and_then(|open_txn| open_txn.answers.get(&step)) {
            return ran(txn, step, Some(seen.clone()));
        }
        // A prepared transaction never waits, so this cannot deadlock.
        if self.undecided.values().any(|part| part.writes(key)) {
            return Taken::Wait;
        }
        let holder =
            self.open.iter().find(|(other, open_txn)| **other != txn && open_txn.writes.iter().any(|it| it.0 == key));
        if let Some((holder, _)) = holder.filter(|_| number.is_some()) {
            // Wait-die: the older transaction waits and the younger one aborts, which prevents deadlocks.
            return if txn < *holder { Taken::Wait } else { self.die(txn, step) };
        }
        let list = self.list(key, u64::MAX);
        let open_txn = self.open.entry(txn).or_default();
        let seen = match number {
            Some(number) => {
                open_txn.writes.push((key, number));
                Vec::new()
            }
            None => {
                open_txn.reads.insert(key, list.last().copied().unwrap_or(0));
                list
            }
        };
        open_txn.answers.insert(step, seen.clone());
        ran(txn, step, Some(seen))
    }

    fn die(&mut self, txn: Txn, step: usize) -> Taken {
        self.kill(txn);
        ran(txn, step, None)
    }

    /// Aborts the transaction and prevents it from being prepared on this shard.
    fn kill(&mut self, txn: Txn) {
        self.open.remove(&txn);
        self.killed.insert(txn);
    }

    fn is_known(&self, txn: Txn) -> bool {
        self.undecided.contains_key(&txn) || self.decided.contains_key(&txn)
    }

    /// Returns a list as of a timestamp.
    pub(crate) fn list(&self, key: u8, upto: u64) -> Vec<u64> {
        let list = self.lists.get(&key).map_or(&[][..], Vec::as_slice);
        list.iter().filter(|(at, _)| *at <= upto).map(|(_, number)| *number).collect()
    }

    /// Handles a snapshot read.
    fn look(&mut self, txn: Txn, step: usize, at: u64, key: u8) -> Taken {
        let ceilings = |log: &[Record]| {
            log.iter().filter_map(|record| if let Record::Ceiling(upto) = record { Some(*upto) } else { None }).max()
        };
        if ceilings(&self.log[..self.quorum]).unwrap_or(0) < at {
            if ceilings(&self.log).unwrap_or(0) < at {
                self.append(Record::Ceiling(at + 5));
            }
            return Taken::Wait;
        }
        let belongs = |part: &Part| part.at <= at && part.writes(key);
        if self.undecided.values().any(belongs) && !self.has(Flaw::SnapshotsDoNotWait) {
            return Taken::Wait;
        }
        self.clock = self.clock.max(at);
        ran(txn, step, Some(self.list(key, at)))
    }

    fn prepare(&mut self, txn: Txn, term: u64, participants: &BTreeSet<usize>) -> Taken {
        if self.is_known(txn) {
            return Taken::Done(self.vote(txn).into_iter().collect());
        }
        let no = |shard: &mut Self| {
            shard.kill(txn);
            Taken::Done(vec![(To::Gateway(txn), Message::Vote { from: shard.id, at: None })])
        };
        let another_leader = term != self.term && !self.has(Flaw::OpensAtAnyLeader);
        let Some(open_txn) = self.open.get(&txn).filter(|_| !another_leader) else { return no(self) };
        let writes = |key: u8| open_txn.writes.iter().any(|(written, _)| *written == key);
        let overlaps = |part: &&Part| {
            let reads = |key: &u8| writes(*key) && !self.has(Flaw::ReadsAreFree);
            part.writes.iter().any(|(key, _)| writes(*key) || open_txn.reads.contains_key(key))
                || part.reads.iter().any(reads)
        };
        if let Some(other) = self.undecided.values().find(overlaps) {
            return if txn < other.txn { Taken::Wait } else { no(self) };
        }
        if open_txn.reads.iter().any(|(key, seen)| self.list(*key, u64::MAX).last().unwrap_or(&0) != seen) {
            return no(self);
        }
        let open_txn = self.open.remove(&txn).expect("it was there");
        self.append(Record::Prepared(Part {
            txn,
            participants: participants.clone(),
            at: self.clock + 1,
            reads: open_txn.reads.into_keys().collect(),
            writes: open_txn.writes,
            place: self.log.len(),
        }));
        let early = self.has(Flaw::VotesEarly);
        Taken::Done(early.then(|| self.yes(txn)).flatten().into_iter().collect())
    }

    fn yes(&self, txn: Txn) -> Option<(To, Message)> {
        let at = self.undecided.get(&txn)?.at;
        Some((To::Gateway(txn), Message::Vote { from: self.id, at: Some(at) }))
    }

    /// Votes yes once a quorum has the prepare record.
    fn vote(&self, txn: Txn) -> Option<(To, Message)> {
        self.undecided.get(&txn).filter(|part| part.place < self.quorum)?;
        self.yes(txn)
    }

    fn decide(&mut self, txn: Txn, at: Option<u64>) {
        if self.undecided.contains_key(&txn) {
            self.append(Record::Decided(txn, at));
            if self.has(Flaw::ForgetsEarly) {
                self.append(Record::Forgotten(txn));
            }
        } else if !self.decided.contains_key(&txn) {
            self.kill(txn);
        }
    }

    fn state(&mut self, txn: Txn) -> State {
        if let Some(decided) = self.decided.get(&txn) {
            // The recipient may then forget the outcome, so it must survive a leader change on this shard.
            return if self.is_safe(decided) { State::Decided(decided.at) } else { State::Wait };
        }
        match self.undecided.get(&txn) {
            Some(part) if part.place < self.quorum => State::Prepared(part.at),
            Some(_) => State::Wait,
            None => {
                if !self.has(Flaw::UnknownIsNotFenced) {
                    self.kill(txn);
                }
                State::Never
            }
        }
    }

    /// Resolves or forgets a transaction, based on the other participants' responses.
    fn conclude(&mut self, txn: Txn) -> Vec<(To, Message)> {
        let Some(heard) = self.heard.get(&txn) else { return Vec::new() };
        if let Some(decided) = self.decided.get(&txn) {
            // A participant that does not know the transaction has either forgotten it or prevented its commit.
            let knows =
                |other: &usize| *other == self.id || matches!(heard.get(other), Some(State::Decided(_) | State::Never));
            let participants = &decided.participants;
            let is_first = participants.first() == Some(&self.id);
            let may_forget = is_first && self.is_safe(decided) && participants.iter().all(knows);
            let forget = |to: &usize| (To::Shard(*to), Message::Forget { txn });
            return participants.iter().filter(|_| may_forget).map(forget).collect();
        }
        let Some(part) = self.undecided.get(&txn).filter(|part| part.place < self.quorum) else { return Vec::new() };
        let mut common = Some(part.at);
        for other in part.participants.iter().filter(|other| **other != self.id) {
            match heard.get(other) {
                Some(State::Decided(at)) => {
                    common = *at;
                    break;
                }
                Some(State::Never) => {
                    common = None;
                    break;
                }
                Some(State::Prepared(at)) => common = common.max(Some(*at)),
                Some(State::Wait) | None => return Vec::new(),
            }
        }
        self.decide(txn, common);
        Vec::new()
    }

    fn is_safe(&self, decided: &Decided) -> bool {
        decided.place < self.quorum || self.has(Flaw::ReportsOutcomeEarly)
    }

    /// Queries the other participants about a transaction whose gateway has finished, to resolve or forget it.
    pub(crate) fn ask(&self, is_over: impl Fn(Txn) -> bool) -> Vec<(To, Message)> {
        let undecided = self.undecided.values().map(|part| (part.txn, &part.participants));
        let decided = self.decided.iter().map(|(txn, decided)| (*txn, &decided.participants));
        let asked = undecided.chain(decided).find(|(txn, _)| is_over(*txn));
        let Some((txn, participants)) = asked else { return Vec::new() };
        let others = participants.iter().filter(|other| **other != self.id);
        let mut messages: Vec<_> =
            others.map(|other| (To::Shard(*other), Message::Status { txn, from: self.id })).collect();
        if messages.is_empty() {
            // A sole participant queries itself.
            messages.push((To::Shard(self.id), Message::Status { txn, from: self.id }));
        }
        messages
    }

    /// Aborts the open transactions of gateways that have finished.
    pub(crate) fn tidy(&mut self, is_over: impl Fn(Txn) -> bool) {
        let left: Vec<Txn> = self.open.keys().copied().filter(|txn| is_over(*txn)).collect();
        left.into_iter().for_each(|txn| self.kill(txn));
    }

    /// Advances the replicated prefix of the log.
    pub(crate) fn replicate(&mut self, upto: usize) -> Vec<(To, Message)> {
        let before = self.quorum;
        self.quorum = self.quorum.max(upto);
        let new: Vec<Txn> = self
            .undecided
            .values()
            .filter(|part| (before..self.quorum).contains(&part.place))
            .map(|part| part.txn)
            .collect();
        new.into_iter().filter_map(|txn| self.vote(txn)).collect()
    }

    /// Returns the possible new lengths of the replicated prefix.
    pub(crate) fn waiting(&self) -> std::ops::RangeInclusive<usize> {
        self.quorum..=self.log.len()
    }

    /// Starts a new leader with the first `keep` records.
    pub(crate) fn change_leader(&mut self, keep: usize) {
        let mut next = Self::new(self.id, self.flaw);
        next.term = self.term + 1;
        for record in self.log.drain(..).take(keep) {
            if let Record::Ceiling(upto) = record
                && !next.has(Flaw::CeilingIsForgotten)
            {
                next.clock = next.clock.max(upto);
            }
            next.append(record);
        }
        next.quorum = keep;
        *self = next;
    }

    fn append(&mut self, record: Record) {
        match &record {
            Record::Prepared(part) => {
                self.clock = self.clock.max(part.at);
                self.undecided.insert(part.txn, part.clone());
            }
            Record::Decided(txn, at) => {
                let part = self.undecided.remove(txn).expect("only what is prepared is decided");
                let at = if self.has(Flaw::OwnTimes) { at.map(|_| part.at) } else { *at };
                for (key, number) in part.writes.iter().filter(|_| at.is_some()) {
                    self.lists.entry(*key).or_default().push((at.unwrap_or(0), *number));
                }
                self.clock = self.clock.max(at.unwrap_or(0));
                let decided = Decided { participants: part.participants, at, place: self.log.len() };
                self.decided.insert(*txn, decided);
            }
            Record::Forgotten(txn) => {
                self.decided.remove(txn);
                self.heard.remove(txn);
                // A duplicated message must not reopen the transaction.
                self.killed.insert(*txn);
            }
            Record::Ceiling(_) => {}
        }
        self.log.push(record);
    }

    /// Returns the outcome of every transaction on this shard, or `None` if one is unfinished.
    pub(crate) fn ends(&self) -> Option<BTreeMap<Txn, Option<u64>>> {
        let ends = self.log.iter().filter_map(|record| match record {
            Record::Decided(txn, at) => Some((*txn, *at)),
            _ => None,
        });
        (self.undecided.is_empty() && self.open.is_empty()).then(|| ends.collect())
    }

    /// Returns all lists with their commit timestamps.
    pub(crate) fn lists(&self) -> &BTreeMap<u8, Vec<(u64, u64)>> {
        &self.lists
    }
}

impl Part {
    fn writes(&self, key: u8) -> bool {
        self.writes.iter().any(|(written, _)| *written == key)
    }
}

fn ran(txn: Txn, step: usize, seen: Option<Vec<u64>>) -> Taken {
    Taken::Done(vec![(To::Gateway(txn), Message::Ran { step, seen })])
}
