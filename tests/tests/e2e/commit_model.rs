//! The commit of transactions over several clusters, as a model: every order of steps, messages and crashes is tried.
//!
//! One part is the database's own, which has the session; two are on other clusters. Each has a log that is written at some time, and a crash
//! loses what was not. The steps are those of `sql/session/src/far/commit.rs` and `settle.rs`. Mistakes that the model must notice are steps
//! taken too early.

use std::collections::{BTreeSet, HashSet};

/// Crashes in one life of the model.
const CRASHES: u8 = 4;
const OTHERS: [usize; 2] = [1, 2];
const ALL: u8 = 0b110;

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
enum Record {
    Promise,
    Commit,
    Abort,
    /// Everybody knows that it has committed.
    Forgotten,
}
use Record::{Abort, Commit, Forgotten, Promise};

#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct Part {
    log: Vec<Record>,
    written: usize,
    /// Somebody waits until the promise is written.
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
    Promised(usize),
    Commit(usize),
    Rollback(usize),
}

/// What the database's server is doing about the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
enum Work {
    #[default]
    Begin,
    /// These have promised.
    Waits(u8),
    TakesBack,
    Tells,
    /// Nobody is at work on it. These were asked, or told for good.
    Settles(u8),
}

/// A step taken too early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    AnswersBeforeAll,
    TellsBeforeTheNote,
    RefusesBeforeTheLog,
    BelievesTheUnwritten,
    ForgetsTheUnwritten,
}

#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
struct World {
    parts: [Part; 3],
    messages: BTreeSet<Message>,
    work: Work,
    /// What the client was told.
    answer: Option<bool>,
    crashes: u8,
}

impl World {
    /// All that can happen next.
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
                // What was on its way to the disk may have arrived.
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
                world.parts[0].log.push(Promise);
                world.messages.extend(OTHERS.map(Message::Prepare));
                world.work = Work::Waits(0);
            }),
            Work::Waits(promised) => {
                let enough = promised == ALL || (errs(Mistake::AnswersBeforeAll) && promised != 0);
                if enough && own.written > 0 {
                    can(&|world| {
                        world.parts[0].log.push(Commit);
                        world.answer = Some(true);
                        world.work = Work::Tells;
                    });
                }
                // An error, a cancel request, a lost connection.
                can(&|world| {
                    world.parts[0].log.push(Abort);
                    world.work = Work::TakesBack;
                });
            }
            Work::TakesBack if own.is_written() || errs(Mistake::RefusesBeforeTheLog) => can(&|world| {
                world.messages.extend(OTHERS.map(Message::Rollback));
                world.answer = Some(false);
                world.work = Work::Settles(0);
            }),
            Work::Tells if own.is_written() || errs(Mistake::TellsBeforeTheNote) => can(&|world| {
                world.messages.extend(OTHERS.map(Message::Commit));
                world.work = Work::Settles(0);
            }),
            Work::TakesBack | Work::Tells => {}
            Work::Settles(done) => match own.last() {
                Some(Promise) => {
                    for at in OTHERS {
                        can(&|world| world.ask(at, errs(Mistake::BelievesTheUnwritten)));
                    }
                    if done == ALL {
                        can(&|world| world.conclude(Commit));
                    }
                }
                Some(Commit) if own.is_written() => {
                    for at in OTHERS {
                        can(&|world| world.settle(at, Commit, errs(Mistake::ForgetsTheUnwritten)));
                    }
                    if done == ALL {
                        can(&|world| world.conclude(Forgotten));
                    }
                }
                Some(Commit) => {}
                Some(Abort | Forgotten) | None => {
                    for at in OTHERS {
                        can(&|world| world.settle(at, Abort, false));
                    }
                }
            },
        }
        next
    }

    fn write(&mut self, at: usize) {
        let part = &mut self.parts[at];
        part.written = part.log.len();
        if std::mem::take(&mut part.awaited) && part.last() == Some(Promise) {
            self.messages.insert(Message::Promised(at));
        }
    }

    fn crash(&mut self, at: usize, kept: usize) {
        self.crashes += 1;
        let part = &mut self.parts[at];
        part.log.truncate(kept);
        (part.written, part.awaited) = (kept, false);
        if at == 0 {
            // What it has sent may still arrive; nobody hears the answers.
            self.messages.retain(|message| !matches!(message, Message::Promised(_)));
            self.work = Work::Settles(0);
        }
    }

    fn deliver(&mut self, message: Message) {
        self.messages.remove(&message);
        match message {
            Message::Prepare(at) => {
                self.parts[at].log.push(Promise);
                self.parts[at].awaited = true;
            }
            Message::Promised(at) => {
                if let Work::Waits(promised) = &mut self.work {
                    *promised |= 1 << at;
                }
            }
            Message::Commit(at) => self.decide(at, Commit),
            Message::Rollback(at) => self.decide(at, Abort),
        }
    }

    fn decide(&mut self, at: usize, decision: Record) {
        if self.parts[at].last() == Some(Promise) {
            self.parts[at].log.push(decision);
        }
    }

    /// Has this part promised?
    fn ask(&mut self, at: usize, careless: bool) {
        if self.parts[at].last() != Some(Promise) {
            return self.conclude(Abort);
        }
        if !careless {
            self.write(at);
        }
        self.done(at);
    }

    /// Tells a part what has become of its promise, if it has made one.
    fn settle(&mut self, at: usize, decision: Record, careless: bool) {
        self.decide(at, decision);
        if !careless {
            self.write(at);
        }
        self.done(at);
    }

    fn done(&mut self, at: usize) {
        if let Work::Settles(done) = &mut self.work {
            *done |= 1 << at;
        }
    }

    fn conclude(&mut self, record: Record) {
        self.parts[0].log.push(record);
        self.work = Work::Settles(0);
    }

    /// Some have it, and some never will; or the client was told something else.
    fn is_broken(&self) -> bool {
        let somebody = |record| self.parts.iter().any(|part| part.log.contains(&record));
        let (done, undone) = (somebody(Commit), somebody(Abort));
        let lacks = self.parts.iter().any(|part| !part.log.contains(&Promise));
        (done && (undone || lacks)) || (self.answer == Some(true) && undone) || (self.answer == Some(false) && done)
    }
}

/// Tries everything. Answers how many states there are, and whether one of them is broken.
fn explore(mistake: Option<Mistake>) -> (usize, Option<World>) {
    let mut seen = HashSet::from([World::default()]);
    let mut open = vec![World::default()];
    while let Some(world) = open.pop() {
        for next in world.next(mistake) {
            if next.is_broken() {
                return (seen.len(), Some(next));
            }
            // Late messages would let a settled transaction begin again for ever.
            if next.parts.iter().all(|part| part.log.len() < 5) && seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    (seen.len(), None)
}

#[test]
fn a_transaction_over_clusters_happens_whole_or_not_at_all() {
    let (states, broken) = explore(None);
    assert!(broken.is_none(), "{broken:#?}");
    assert!(states > 5_000, "only {states} states");
}

#[test]
fn the_model_notices_mistakes() {
    for mistake in [
        Mistake::AnswersBeforeAll,
        Mistake::TellsBeforeTheNote,
        Mistake::RefusesBeforeTheLog,
        Mistake::BelievesTheUnwritten,
        Mistake::ForgetsTheUnwritten,
    ] {
        assert!(explore(Some(mistake)).1.is_some(), "{mistake:?} goes unnoticed");
    }
}
