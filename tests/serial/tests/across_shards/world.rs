//! The model's random scheduler and its invariant checks.

use std::collections::BTreeMap;
use std::fmt;

use cairn_serial::{History, Object, Observed, Operation, UNANSWERED, check};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::Flaw;
use crate::gateway::{ClientResult, Gateway};
use crate::shard::{Shard, State, Taken, Txn};

const SHARDS: usize = 3;
const KEYS: u8 = 6;
const TRANSACTIONS: u64 = 25;
/// Number of concurrent transactions.
const CLIENTS: usize = 4;
/// The step at which faults stop. All transactions must finish by `END`.
const STEPS: u64 = 1_500;
const END: u64 = 200_000;

/// The recipient of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum To {
    Shard(usize),
    Gateway(Txn),
}

/// A protocol message.
#[derive(Clone, Debug)]
pub(crate) enum Message {
    /// Read a list, or append a number to it.
    Run {
        txn: Txn,
        step: usize,
        term: u64,
        key: u8,
        number: Option<u64>,
    },
    /// Read a list as of a timestamp.
    Look {
        txn: Txn,
        step: usize,
        at: u64,
        key: u8,
    },
    Ran {
        step: usize,
        seen: Option<Vec<u64>>,
    },
    Prepare {
        txn: Txn,
        term: u64,
        participants: std::collections::BTreeSet<usize>,
    },
    /// A yes vote with the minimum commit timestamp, or a no vote.
    Vote {
        from: usize,
        at: Option<u64>,
    },
    Decide {
        txn: Txn,
        at: Option<u64>,
    },
    /// Query a transaction's state on another participant.
    Status {
        txn: Txn,
        from: usize,
    },
    State {
        txn: Txn,
        from: usize,
        state: State,
    },
    Forget {
        txn: Txn,
    },
}

/// Returns the shard that stores a list.
pub(crate) fn shard_of(key: u8) -> usize {
    usize::from(key) % SHARDS
}

/// A violated invariant.
pub(crate) struct Violation(String);

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

pub(crate) struct World {
    rng: StdRng,
    shards: Vec<Shard>,
    gateways: BTreeMap<Txn, Gateway>,
    net: Vec<(To, Message)>,
    now: u64,
    next: Txn,
}

impl World {
    pub(crate) fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            shards: (0..SHARDS).map(|id| Shard::new(id, flaw)).collect(),
            gateways: BTreeMap::new(),
            net: Vec::new(),
            now: 0,
            next: 1,
        }
    }

    /// Runs the model and returns the number of committed transactions.
    pub(crate) fn run(mut self) -> Result<usize, Violation> {
        while self.now < STEPS {
            self.step(true)?;
        }
        let ends = loop {
            if let Some(ends) = self.ends() {
                break ends;
            }
            if self.now > END {
                return Err(Violation(format!("the run does not finish: {:?}", self.net)));
            }
            self.step(false)?;
        };
        self.judge(&ends)
    }

    fn step(&mut self, faults: bool) -> Result<(), Violation> {
        self.now += 1;
        let shard = self.rng.random_range(0..SHARDS);
        let over: Vec<Txn> = self.gateways.values().filter(|it| it.ended.is_some()).map(|it| it.txn).collect();
        let is_over = |txn: Txn| over.contains(&txn);
        let sent = match self.rng.random_range(0..100) {
            0..60 => self.deliver(faults)?,
            60..80 => {
                let upto = self.rng.random_range(self.shards[shard].waiting());
                self.shards[shard].replicate(upto)
            }
            80..86 => self.begin(),
            // Gateways retransmit, sometimes unnecessarily.
            86..92 => {
                self.gateways.values().filter(|_| self.now.is_multiple_of(7)).flat_map(Gateway::next_messages).collect()
            }
            92..96 => self.shards[shard].ask(is_over),
            96..98 => {
                self.shards[shard].tidy(is_over);
                Vec::new()
            }
            98 if faults || self.now.is_multiple_of(50) => {
                let now = self.now;
                let late = |gateway: &&mut Gateway| gateway.ended.is_none() && (faults || gateway.began + 2_000 < now);
                self.gateways.values_mut().find(late).map(|gateway| gateway.give_up(now)).unwrap_or_default()
            }
            99 if faults && self.rng.random_bool(0.3) => {
                let keep = self.rng.random_range(self.shards[shard].waiting());
                self.shards[shard].change_leader(keep);
                Vec::new()
            }
            _ => Vec::new(),
        };
        self.net.extend(sent);
        Ok(())
    }

    fn deliver(&mut self, faults: bool) -> Result<Vec<(To, Message)>, Violation> {
        if self.net.is_empty() {
            return Ok(Vec::new());
        }
        let at = self.rng.random_range(0..self.net.len());
        let roll = if faults { self.rng.random_range(0..100) } else { 100 };
        let (to, message) = if roll < 6 { self.net[at].clone() } else { self.net.swap_remove(at) };
        if (6..9).contains(&roll) {
            return Ok(Vec::new());
        }
        match to {
            To::Gateway(txn) => {
                let sent = self.gateways.get_mut(&txn).map(|gateway| gateway.take(&message, self.now));
                self.is_new_enough(txn)?;
                Ok(sent.unwrap_or_default())
            }
            To::Shard(shard) => match self.shards[shard].take(&message) {
                Taken::Done(sent) => Ok(sent),
                Taken::Wait if roll < 6 => Ok(Vec::new()),
                Taken::Wait => Ok(vec![(to, message)]),
            },
        }
    }

    fn begin(&mut self) -> Vec<(To, Message)> {
        let running = self.gateways.values().filter(|gateway| gateway.ended.is_none()).count();
        if self.next > TRANSACTIONS || running == CLIENTS {
            return Vec::new();
        }
        let txn = self.next;
        self.next += 1;
        let reads_only = self.rng.random_bool(0.3);
        let mut keys: Vec<u8> = (0..KEYS).collect();
        let script = (0..self.rng.random_range(1..=3)).map(|step| {
            let key = keys.swap_remove(self.rng.random_range(0..keys.len()));
            let writes = !reads_only && self.rng.random_bool(0.5);
            (key, writes.then_some(txn * 10 + step))
        });
        let script = script.collect();
        let terms = self.shards.iter().map(|shard| shard.term).collect();
        let snapshot = reads_only.then(|| self.shards.iter().map(|shard| shard.clock).max().unwrap_or(0));
        let gateway = Gateway::new(txn, script, terms, snapshot, self.now);
        let sent = gateway.next_messages();
        self.gateways.insert(txn, gateway);
        sent
    }

    /// Checks that a snapshot reader sees every commit acknowledged before it began.
    fn is_new_enough(&self, txn: Txn) -> Result<(), Violation> {
        let Some(reader) = self.gateways.get(&txn).filter(|gateway| gateway.snapshot.is_some()) else { return Ok(()) };
        let Some(Operation::Read(key, seen)) = reader.operations.last() else { return Ok(()) };
        for writer in self.gateways.values().filter(|it| it.snapshot.is_none()) {
            let before = matches!(writer.ended, Some((at, ClientResult::Committed(_))) if at < reader.began);
            let missed = |operation: &&Operation| matches!(operation, Operation::Append(to, number) if to == key && !seen.contains(number));
            if let Some(missed) = writer.operations.iter().find(missed).filter(|_| before) {
                return Err(Violation(format!("{txn} began after {} was answered, and misses {missed:?}", writer.txn)));
            }
        }
        Ok(())
    }

    /// Returns the outcomes on each shard, or `None` if a transaction is unfinished.
    fn ends(&self) -> Option<Vec<BTreeMap<Txn, Option<u64>>>> {
        let done = self.next > TRANSACTIONS && self.gateways.values().all(|gateway| gateway.ended.is_some());
        if !done {
            return None;
        }
        self.shards.iter().map(Shard::ends).collect()
    }

    /// Checks that no later commit has changed a snapshot that was read.
    fn check_snapshots_are_stable(&self) -> Result<(), Violation> {
        for gateway in self.gateways.values() {
            let Some(time) = gateway.snapshot else { continue };
            for operation in &gateway.operations {
                let Operation::Read(key, seen) = operation else { continue };
                let list = self.shards[shard_of(*key)].list(*key, time);
                if list != *seen {
                    let txn = gateway.txn;
                    return Err(Violation(format!("{txn} saw {seen:?} in list {key} at {time}, which holds {list:?}")));
                }
            }
        }
        Ok(())
    }

    fn judge(&self, ends: &[BTreeMap<Txn, Option<u64>>]) -> Result<usize, Violation> {
        let mut history = History::default();
        let mut readers = Vec::new();
        for gateway in self.gateways.values() {
            let (ended, result) = gateway.ended.expect("all have ended");
            let outcomes: Vec<Option<u64>> = ends.iter().filter_map(|ends| ends.get(&gateway.txn)).copied().collect();
            if outcomes.windows(2).any(|pair| pair[0] != pair[1]) {
                return Err(Violation(format!("shards disagree about {}: {outcomes:?}", gateway.txn)));
            }
            let outcome = outcomes.first().copied().flatten();
            let consistent = match result {
                ClientResult::Committed(_) if gateway.snapshot.is_some() => true,
                ClientResult::Committed(at) => outcome == Some(at),
                ClientResult::Aborted => outcome.is_none(),
                ClientResult::Nothing => true,
            };
            if !consistent {
                return Err(Violation(format!(
                    "the client of {} received {result:?}, but the outcome is {outcome:?}",
                    gateway.txn
                )));
            }
            let answered = if result == ClientResult::Nothing { UNANSWERED } else { ended };
            let operations = gateway.operations.clone();
            let observed = Observed { number: gateway.txn, record: 0, began: gateway.began, answered, operations };
            match gateway.snapshot {
                None if outcome.is_some() => history.commit(observed),
                Some(_) if matches!(result, ClientResult::Committed(_)) => readers.push(observed),
                _ => {}
            }
        }
        for shard in &self.shards {
            for (key, list) in shard.lists() {
                if list.windows(2).any(|pair| pair[0].0 > pair[1].0) {
                    return Err(Violation(format!("timestamps of list {key} do not increase: {list:?}")));
                }
                history.last.insert(Object::List(*key), list.iter().map(|(_, number)| *number).collect());
            }
        }
        self.check_snapshots_are_stable()?;
        let committed = history.observed.len();
        // Writers must be strictly serializable. With snapshot readers included, the history must be serializable.
        check(&history).map_err(|anomaly| Violation(anomaly.to_string()))?;
        history.observed.extend(readers);
        history.observed.iter_mut().for_each(|observed| (observed.began, observed.answered) = (0, UNANSWERED));
        check(&history).map_err(|anomaly| Violation(format!("with readers: {anomaly}")))?;
        Ok(committed)
    }
}
