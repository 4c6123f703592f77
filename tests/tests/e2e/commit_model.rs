//! An exhaustive model check of distributed commit: every order of steps, messages and crashes.
//!
//! Part 0 is the coordinator, and parts 1 and 2 are participants. Each has a log that is flushed asynchronously, and a
//! crash may lose the unflushed records. The steps mirror the server's commit and in-doubt resolution. Each `Mistake`
//! takes a step too early, and the model must detect it.

use std::collections::{BTreeSet, HashSet};

/// Maximum number of crashes per execution.
const CRASHES: u8 = 4;
const OTHERS: [usize; 2] = [1, 2];
const ALL: u8 = 0b110;

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Record {
    Prepared,
    Commit,
    Abort,
    /// All participants know that the transaction has committed.
    Forgotten,
}
use Record::{Abort, Commit, Forgotten, Prepared};

#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct Part {
    log: Vec<Record>,
    written: usize,
    /// The coordinator is waiting for the prepare record to be flushed.
    awaited: bool,
}

impl Part {
    fn last(&self) -> Option<Record> {
        self.log.last().copied()
    }

    fn is_written(&self) -> bool {
        self.written == self.log.len()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Message {
    Prepare(usize),
    Prepared(usize),
    Commit(usize),
    Rollback(usize),
}

/// The coordinator's state for the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
enum Work {
    #[default]
    Begin,
    /// Collecting votes. The mask holds the participants that have prepared.
    Voting(u8),
    Aborting,
    Notifying,
    /// Background resolution. The mask holds the participants that were queried or have the decision durably.
    Resolving(u8),
}

/// A step taken too early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    AcknowledgesBeforeAllVotes,
    NotifiesBeforeCommitIsDurable,
    AbortsBeforeAbortIsDurable,
    TrustsUnflushedPrepare,
    ForgetsUnflushedCommit,
}

#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct World {
    parts: [Part; 3],
    messages: BTreeSet<Message>,
    work: Work,
    /// The result that the client received.
    answer: Option<bool>,
    crashes: u8,
}

impl World {
    /// Returns all successor states.
    fn next(&self, mistake: Option<Mistake>) -> Vec<World> {
        let mut next = Vec::new();
        let mut can = |change: &dyn Fn(&mut World)| {
            let mut world = self.clone();
            change(&mut world);
            next.push(world);
        };
        let errs = |one| mistake == Some(one);
        for at in 0..3 {
            if !self.parts[at].is_written() {
                can(&|world| world.write(at));
            }
            if self.crashes < CRASHES {
                // Unflushed records may or may not have reached the disk.
                for kept in [self.parts[at].written, self.parts[at].log.len()] {
                    can(&|world| world.crash(at, kept));
                }
            }
        }
        for message in &self.messages {
            can(&|world| world.deliver(*message));
        }
        let own = &self.parts[0];
        match self.work {
            Work::Begin => can(&|world| {
                world.parts[0].log.push(Prepared);
                world.messages.extend(OTHERS.map(Message::Prepare));
                world.work = Work::Voting(0);
            }),
            Work::Voting(prepared) => {
                let enough = prepared == ALL || (errs(Mistake::AcknowledgesBeforeAllVotes) && prepared != 0);
                if enough && own.written > 0 {
                    can(&|world| {
                        world.parts[0].log.push(Commit);
                        world.answer = Some(true);
                        world.work = Work::Notifying;
                    });
                }
                // An error, a cancel request, a lost connection.
                can(&|world| {
                    world.parts[0].log.push(Abort);
                    world.work = Work::Aborting;
                });
            }
            Work::Aborting if own.is_written() || errs(Mistake::AbortsBeforeAbortIsDurable) => can(&|world| {
                world.messages.extend(OTHERS.map(Message::Rollback));
                world.answer = Some(false);
                world.work = Work::Resolving(0);
            }),
            Work::Notifying if own.is_written() || errs(Mistake::NotifiesBeforeCommitIsDurable) => can(&|world| {
                world.messages.extend(OTHERS.map(Message::Commit));
                world.work = Work::Resolving(0);
            }),
            Work::Aborting | Work::Notifying => {}
            Work::Resolving(done) => match own.last() {
                Some(Prepared) => {
                    for at in OTHERS {
                        can(&|world| world.ask(at, errs(Mistake::TrustsUnflushedPrepare)));
                    }
                    if done == ALL {
                        can(&|world| world.conclude(Commit));
                    }
                }
                Some(Commit) if own.is_written() => {
                    for at in OTHERS {
                        can(&|world| world.resolve(at, Commit, errs(Mistake::ForgetsUnflushedCommit)));
                    }
                    if done == ALL {
                        can(&|world| world.conclude(Forgotten));
                    }
                }
                Some(Commit) => {}
                Some(Abort | Forgotten) | None => {
                    for at in OTHERS {
                        can(&|world| world.resolve(at, Abort, false));
                    }
                }
            },
        }
        next
    }

    fn write(&mut self, at: usize) {
        let part = &mut self.parts[at];
        part.written = part.log.len();
        if std::mem::take(&mut part.awaited) && part.last() == Some(Prepared) {
            self.messages.insert(Message::Prepared(at));
        }
    }

    fn crash(&mut self, at: usize, kept: usize) {
        self.crashes += 1;
        let part = &mut self.parts[at];
        part.log.truncate(kept);
        (part.written, part.awaited) = (kept, false);
        if at == 0 {
            // The coordinator's requests may still arrive, but the responses are lost.
            self.messages.retain(|message| !matches!(message, Message::Prepared(_)));
            self.work = Work::Resolving(0);
        }
    }

    fn deliver(&mut self, message: Message) {
        self.messages.remove(&message);
        match message {
            Message::Prepare(at) => {
                self.parts[at].log.push(Prepared);
                self.parts[at].awaited = true;
            }
            Message::Prepared(at) => {
                if let Work::Voting(prepared) = &mut self.work {
                    *prepared |= 1 << at;
                }
            }
            Message::Commit(at) => self.decide(at, Commit),
            Message::Rollback(at) => self.decide(at, Abort),
        }
    }

    fn decide(&mut self, at: usize, decision: Record) {
        if self.parts[at].last() == Some(Prepared) {
            self.parts[at].log.push(decision);
        }
    }

    /// Asks a participant whether it has prepared.
    fn ask(&mut self, at: usize, careless: bool) {
        if self.parts[at].last() != Some(Prepared) {
            return self.conclude(Abort);
        }
        if !careless {
            self.write(at);
        }
        self.done(at);
    }

    /// Sends the decision to a participant, which applies it if it has prepared.
    fn resolve(&mut self, at: usize, decision: Record, careless: bool) {
        self.decide(at, decision);
        if !careless {
            self.write(at);
        }
        self.done(at);
    }

    fn done(&mut self, at: usize) {
        if let Work::Resolving(done) = &mut self.work {
            *done |= 1 << at;
        }
    }

    fn conclude(&mut self, record: Record) {
        self.parts[0].log.push(record);
        self.work = Work::Resolving(0);
    }

    /// Returns whether atomicity is violated or the client received the wrong result.
    fn is_broken(&self) -> bool {
        let any_log_has = |record| self.parts.iter().any(|part| part.log.contains(&record));
        let (done, undone) = (any_log_has(Commit), any_log_has(Abort));
        let lacks = self.parts.iter().any(|part| !part.log.contains(&Prepared));
        (done && (undone || lacks)) || (self.answer == Some(true) && undone) || (self.answer == Some(false) && done)
    }
}

/// Explores all states. Returns their number and the first broken one, if any.
fn explore(mistake: Option<Mistake>) -> (usize, Option<World>) {
    let mut seen = HashSet::from([World::default()]);
    let mut open = vec![World::default()];
    while let Some(world) = open.pop() {
        for next in world.next(mistake) {
            if next.is_broken() {
                return (seen.len(), Some(next));
            }
            // Bound the logs, because delayed messages could restart a resolved transaction indefinitely.
            if next.parts.iter().all(|part| part.log.len() < 5) && seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    (seen.len(), None)
}

#[test]
fn distributed_commit_is_atomic() {
    let (states, broken) = explore(None);
    assert!(broken.is_none(), "{broken:#?}");
    assert!(states > 5_000, "only {states} states");
}

#[test]
fn the_model_notices_mistakes() {
    for mistake in [
        Mistake::AcknowledgesBeforeAllVotes,
        Mistake::NotifiesBeforeCommitIsDurable,
        Mistake::AbortsBeforeAbortIsDurable,
        Mistake::TrustsUnflushedPrepare,
        Mistake::ForgetsUnflushedCommit,
    ] {
        assert!(explore(Some(mistake)).1.is_some(), "{mistake:?} goes unnoticed");
    }
}
