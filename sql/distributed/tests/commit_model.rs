//! An exhaustive model check of distributed commit: every order of steps, messages and crashes.
//!
//! Three participants, of which the first is the primary, have logs that are flushed asynchronously. Each may crash any
//! number of times. The coordinator, a resolver and the removal of decision rows run concurrently, and take their
//! decisions from the server's own rules. Each `Mistake` drops one rule, and the model must detect it.

use std::collections::HashSet;

use cairn_sql_distributed::commit::rules::{self, Outcome, Status, Vote};

const PRIMARY: usize = 0;
const PARTS: usize = 3;
const PREPARED_AT: [u64; PARTS] = [2, 3, 1];
const COMMITTED_AT: u64 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
enum Record {
    #[default]
    Nothing,
    Prepared,
    Committed,
    Forgotten,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Part {
    newest: Record,
    durable: Record,
    /// The prepare request has arrived.
    was_asked: bool,
    /// The transaction's writes were discarded before it prepared.
    lost_writes: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Coordinator {
    Voting([Vote; PARTS]),
    GivingUp,
    /// Its outcome may reach any participant at any later time.
    Sending(Outcome),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Resolver {
    Asking([Option<Status>; PARTS]),
    Proposing(Outcome),
    Sending(Outcome),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mistake {
    AcknowledgesBeforeAllVotes,
    AbortsWithoutThePrimary,
    ReportsUnknownAsAborted,
    ReportsSilenceAsAborted,
    SendsBeforeThePrimaryHasLogged,
    StatusIgnoresRecordsInFlight,
    StatusLeavesUnpreparedWork,
    StatusFromADeposedLeader,
    PrepareBeginsATransaction,
    ForgetsUnflushedCommit,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct World {
    parts: [Part; PARTS],
    coordinator: Coordinator,
    resolver: Resolver,
    /// A participant has committed, or the client was told so.
    saw_commit: bool,
    /// A prepared participant has aborted, or the client was told so.
    saw_abort: bool,
}

impl World {
    fn start() -> Self {
        Self {
            parts: Default::default(),
            coordinator: Coordinator::Voting([Vote::Silent; PARTS]),
            resolver: Resolver::Asking([None; PARTS]),
            saw_commit: false,
            saw_abort: false,
        }
    }

    /// Returns all successor states.
    fn next(&self, mistake: Option<Mistake>) -> Vec<World> {
        let mut next = Vec::new();
        let mut can = |change: &dyn Fn(&mut World)| {
            let mut world = *self;
            change(&mut world);
            next.extend((world != *self).then_some(world));
        };
        for at in 0..PARTS {
            can(&|world| world.flush(at));
            can(&|world| world.crash(at));
            can(&|world| world.prepare(at, mistake));
            can(&|world| world.coordinator_hears(at, mistake));
            can(&|world| world.resolver_contacts(at, mistake));
            can(&|world| world.forget(at, mistake));
        }
        can(&|world| world.coordinator_stops_waiting(mistake));
        can(&|world| world.resolver = Resolver::Asking([None; PARTS]));
        next
    }

    fn flush(&mut self, at: usize) {
        self.parts[at].durable = self.parts[at].newest;
    }

    fn crash(&mut self, at: usize) {
        let part = &mut self.parts[at];
        part.newest = part.durable;
        part.lost_writes |= part.durable == Record::Nothing;
    }

    fn prepare(&mut self, at: usize, mistake: Option<Mistake>) {
        let part = &mut self.parts[at];
        if !part.was_asked && (!part.lost_writes || mistake == Some(Mistake::PrepareBeginsATransaction)) {
            (part.was_asked, part.newest) = (true, Record::Prepared);
        }
    }

    fn status(&mut self, at: usize, mistake: Option<Mistake>) -> Status {
        let part = &mut self.parts[at];
        part.lost_writes |= !part.was_asked && mistake != Some(Mistake::StatusLeavesUnpreparedWork);
        match part.newest {
            Record::Prepared => Status::Prepared(PREPARED_AT[at]),
            Record::Committed => Status::Committed(COMMITTED_AT),
            Record::Nothing | Record::Forgotten => Status::Unknown,
        }
    }

    fn decide(&mut self, at: usize, outcome: Outcome, mistake: Option<Mistake>) -> Status {
        if self.parts[at].newest != Record::Prepared {
            return self.status(at, mistake);
        }
        self.observe(Some(outcome));
        let (record, status) = match outcome {
            Outcome::Commit(at) => (Record::Committed, Status::Committed(at)),
            Outcome::Abort => (Record::Nothing, Status::Aborted),
        };
        self.parts[at].newest = record;
        status
    }

    fn observe(&mut self, outcome: Option<Outcome>) {
        self.saw_abort |= outcome == Some(Outcome::Abort);
        if let Some(Outcome::Commit(at)) = outcome {
            assert_eq!(at, COMMITTED_AT, "the commit timestamp is the greatest prepare timestamp");
            self.saw_commit = true;
        }
    }

    /// The coordinator's current request to a participant completes.
    fn coordinator_hears(&mut self, at: usize, mistake: Option<Mistake>) {
        let part = self.parts[at];
        match &mut self.coordinator {
            Coordinator::Voting(votes) if part.durable != Record::Nothing => {
                votes[at] = Vote::Prepared(PREPARED_AT[at]);
            }
            Coordinator::Voting(votes) if part.lost_writes && !part.was_asked => votes[at] = Vote::Refused,
            Coordinator::GivingUp if at == PRIMARY => {
                let status = self.decide(PRIMARY, Outcome::Abort, mistake);
                self.flush(PRIMARY);
                let outcome = rules::final_outcome(status).expect("the primary has decided");
                let assumed = (mistake == Some(Mistake::ReportsUnknownAsAborted)).then_some(outcome);
                self.observe(rules::reported_outcome([Some(status)]).or(assumed));
                self.coordinator = Coordinator::Sending(outcome);
            }
            &mut Coordinator::Sending(outcome) => {
                let status = self.decide(at, outcome, mistake);
                self.observe(rules::reported_outcome([Some(status)]));
            }
            Coordinator::Voting(_) | Coordinator::GivingUp => {}
        }
    }

    /// All votes have arrived, or the coordinator was cancelled or has lost a connection.
    fn coordinator_stops_waiting(&mut self, mistake: Option<Mistake>) {
        let Coordinator::Voting(votes) = self.coordinator else { return };
        let outcome = rules::count_votes(votes).or(match mistake {
            Some(Mistake::AcknowledgesBeforeAllVotes) => Some(Outcome::Commit(COMMITTED_AT)),
            Some(Mistake::AbortsWithoutThePrimary) => Some(Outcome::Abort),
            _ => None,
        });
        self.observe(outcome.or((mistake == Some(Mistake::ReportsSilenceAsAborted)).then_some(Outcome::Abort)));
        self.coordinator = outcome.map_or(Coordinator::GivingUp, Coordinator::Sending);
    }

    fn resolver_contacts(&mut self, at: usize, mistake: Option<Mistake>) {
        match self.resolver {
            Resolver::Asking(mut statuses) => {
                let is_stale = mistake == Some(Mistake::StatusFromADeposedLeader);
                statuses[at] = Some(if is_stale { Status::Unknown } else { self.status(at, mistake) });
                if mistake != Some(Mistake::StatusIgnoresRecordsInFlight) {
                    self.flush(at);
                }
                self.resolver = rules::verdict(statuses).map_or(Resolver::Asking(statuses), Resolver::Proposing);
            }
            Resolver::Proposing(outcome) if at == PRIMARY => {
                let status = self.decide(PRIMARY, outcome, mistake);
                if mistake != Some(Mistake::SendsBeforeThePrimaryHasLogged) {
                    self.flush(PRIMARY);
                }
                self.resolver = Resolver::Sending(rules::final_outcome(status).expect("the primary has decided"));
            }
            Resolver::Proposing(_) => {}
            Resolver::Sending(outcome) => {
                self.decide(at, outcome, mistake);
            }
        }
    }

    /// Removes a decision row if the commit is durable on all participants.
    fn forget(&mut self, at: usize, mistake: Option<Mistake>) {
        let is_done = |part: &Part| {
            let record = if mistake == Some(Mistake::ForgetsUnflushedCommit) { part.newest } else { part.durable };
            matches!(record, Record::Committed | Record::Forgotten)
        };
        if self.parts.iter().all(is_done) {
            self.parts[at].newest = Record::Forgotten;
        }
    }

    /// Returns whether atomicity is violated or the client received the wrong result.
    fn is_broken(&self) -> bool {
        self.saw_commit && (self.saw_abort || self.parts.iter().any(|part| part.lost_writes))
    }

    /// Returns whether a resolver that runs undisturbed leaves no participant prepared.
    fn can_be_resolved(mut self) -> bool {
        self.resolver = Resolver::Asking([None; PARTS]);
        (0..2 * PARTS).for_each(|step| self.resolver_contacts(step % PARTS, None));
        self.parts.iter().all(|part| part.newest != Record::Prepared)
    }
}

/// Returns all reachable states, or the first broken one.
fn explore(mistake: Option<Mistake>) -> Result<HashSet<World>, Box<World>> {
    let mut seen = HashSet::from([World::start()]);
    let mut open = vec![World::start()];
    while let Some(world) = open.pop() {
        if world.is_broken() {
            return Err(Box::new(world));
        }
        open.extend(world.next(mistake).into_iter().filter(|next| seen.insert(*next)));
    }
    Ok(seen)
}

#[test]
fn distributed_commit_is_atomic_and_can_always_be_resolved() {
    let states = explore(None).expect("no state is broken");
    println!("{} states", states.len());
    assert!(states.len() > 5_000, "only {} states", states.len());
    assert!(states.iter().any(|world| world.parts.iter().all(|part| part.durable == Record::Forgotten)));
    assert_eq!(states.iter().find(|world| !world.can_be_resolved()), None);
}

#[test]
fn the_model_notices_mistakes() {
    for mistake in [
        Mistake::AcknowledgesBeforeAllVotes,
        Mistake::AbortsWithoutThePrimary,
        Mistake::ReportsUnknownAsAborted,
        Mistake::ReportsSilenceAsAborted,
        Mistake::SendsBeforeThePrimaryHasLogged,
        Mistake::StatusIgnoresRecordsInFlight,
        Mistake::StatusLeavesUnpreparedWork,
        Mistake::StatusFromADeposedLeader,
        Mistake::PrepareBeginsATransaction,
        Mistake::ForgetsUnflushedCommit,
    ] {
        assert!(explore(Some(mistake)).is_err(), "{mistake:?} goes unnoticed");
    }
}
