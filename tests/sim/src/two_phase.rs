//! Two-phase commit in the simulator. Any transaction may be prepared and then committed or rolled back after a delay,
//! during which the node may crash. After a restart, a recovery task resolves the transactions that are still prepared.
//!
//! These decisions use a separate random generator, so they do not affect runs without two-phase commit.

use std::collections::BTreeMap;

use cairn_base::seam::sim::SimRng;
use cairn_base::seam::{Clock, Rng};
use cairn_base::{LogIndex, SpaceId};
use cairn_memtx::MEMTX_CODE;
use cairn_serial::{Observed, Operation, UNANSWERED};
use cairn_txn::{Access, Commit, Decision, Direction, Isolation, KeyRange, PreparedAt, Shard, TxnError};

use crate::chance::Chance;
use crate::check::reads::{self, Seen};
use crate::oracle::{Committed, Rows, Write};
use crate::session::{Mode, Own, Stop, Tx, stop};
use crate::world::{Wait, World};

/// Where prepared transactions are stored.
pub const SPACE: SpaceId = SpaceId::new(MEMTX_CODE, 900);

/// Longest time between the two phases, in nanoseconds.
const UNDECIDED_NANOS_MAX: u64 = 2_000_000;

/// Seeds that never use two-phase commit. The golden traces use this range.
const ONE_PHASE: std::ops::Range<u64> = 1_000_000..2_000_000;

/// The prepared transactions of a run.
#[derive(Debug)]
pub struct TwoPhase {
    /// How many commits take two phases, in percent.
    pub percent: u64,
    chance: SimRng,
    prepared: BTreeMap<u64, Prepared>,
}

/// A transaction that was prepared.
#[derive(Debug)]
struct Prepared {
    index: LogIndex,
    decided: Option<LogIndex>,
    /// Rows that the decision removes.
    stored: Vec<Vec<u8>>,
    began: u64,
    tracked: bool,
    own: Own,
    seen: Vec<Seen>,
    operations: Vec<Operation>,
}

impl TwoPhase {
    /// Derives the rate of two-phase commits from the seed.
    pub fn of(seed: u64) -> Self {
        let mut chance = SimRng::new(seed ^ 0x2_face);
        let percent = if ONE_PHASE.contains(&seed) { 0 } else { chance.choose(&[0, 0, 5, 30]) };
        Self { percent, chance, prepared: BTreeMap::new() }
    }

    /// Draws whether the next commit uses two phases.
    pub fn next_is_two_phase(&mut self) -> bool {
        self.percent > 0 && self.chance.percent(self.percent)
    }

    /// Returns the numbers of the unresolved transactions.
    pub fn undecided(&self) -> Vec<u64> {
        let undecided = self.prepared.iter().filter(|(_, prepared)| prepared.decided.is_none());
        undecided.map(|(number, _)| *number).collect()
    }

    /// Discards the prepare records and decisions after `last`, the index at which recovery ended.
    fn recovered(&mut self, last: LogIndex) {
        self.prepared.retain(|_, prepared| prepared.index <= last && prepared.decided.is_none_or(|index| index > last));
        self.prepared.values_mut().for_each(|prepared| prepared.decided = None);
    }
}

fn place(number: u64) -> PreparedAt {
    PreparedAt { space: SPACE, key: number.to_be_bytes().to_vec() }
}

/// Returns all stored rows of prepared transactions.
fn stored(shard: &mut Shard) -> Result<Rows, TxnError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    let mut rows = Rows::new();
    let mut cursor = shard.scan(&txn, SPACE, KeyRange::ALL, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        rows.push((entry.key.to_vec(), entry.value.to_vec()));
    }
    drop(cursor);
    shard.abort(txn);
    Ok(rows)
}

/// Restores the prepared transactions and their locks after a start, and checks that exactly the expected ones exist.
pub fn restore_prepared_transactions(world: &World, last: LogIndex) {
    world.two_phase.borrow_mut().recovered(last);
    if !world.oracle.borrow().has_space(SPACE) {
        return;
    }
    let rows = world.with_shard(stored).unwrap_or_default();
    let mut bodies: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    for (key, row) in rows {
        let (number, part) = key.split_at(8);
        let body = bodies.entry(u64::from_be_bytes(number.try_into().expect("eight bytes"))).or_default();
        if part != [0; 4] {
            body.extend_from_slice(&row);
        }
    }
    let (found, expected) = (bodies.keys().copied().collect::<Vec<_>>(), world.two_phase.borrow().undecided());
    if found != expected {
        world.violate("prepared", format_args!("after a start {found:?} are prepared, not {expected:?}"));
    }
    for (number, body) in bodies {
        if let Err(error) = world.with_shard(|shard| shard.restore_prepared(place(number), &body)) {
            world.violate("prepared", format_args!("t{number} cannot be restored: {error}"));
        }
    }
}

/// Resolves the transactions that were prepared before the last restart. Running clients resolve their own.
pub async fn coordinate(world: &World, left: Vec<u64>) {
    for number in left {
        pause(world).await;
        // An error means that the node has failed. The next recovery resolves the transaction.
        let _ = decide(world, number).await;
    }
}

async fn pause(world: &World) {
    let nanos = world.two_phase.borrow_mut().chance.below(UNDECIDED_NANOS_MAX);
    world.wait(Wait::Until(world.clock.monotonic_nanos() + nanos)).await;
}

/// Retries a commit for as long as it has to wait for conflicting prepared transactions.
pub async fn after_decisions(world: &World, mut result: Result<Commit, TxnError>) -> Result<Commit, TxnError> {
    while let Err(TxnError::Undecided(ticket)) = result {
        let unfinished = world.with_shard(Shard::take_unfinished).expect("it was just given back");
        world.wait(Wait::Lock(ticket)).await;
        if !world.take_lock_answer(ticket) {
            world.with_shard(|shard| shard.abort(unfinished.into_txn()));
            return Err(TxnError::LockTimeout);
        }
        result = world.with_shard(|shard| shard.resume_commit(unfinished));
    }
    result
}

impl Tx<'_> {
    /// Prepares the transaction, and then commits it or rolls it back.
    pub(crate) async fn commit_in_two_phases(mut self) -> Result<(), Stop> {
        let (world, number) = (self.world, self.number);
        let mut txn = self.txn.take().expect("a transaction ends once");
        let note = number.to_be_bytes().to_vec();
        let proposal = world.with_shard(|shard| shard.draft_prepare(&mut txn, place(number), note)).encode();
        let removed: Vec<Vec<u8>> = proposal.removes().collect();
        let result = world.with_shard(|shard| shard.prepare(txn, proposal));
        let result = after_decisions(world, result).await;
        self.forget();
        let commit = match result {
            Ok(commit) => commit,
            Err(error) => {
                world.trace(format_args!("t{number} not prepared: {}", error.sqlstate()));
                return Err(stop(world, error));
            }
        };
        let index = commit.wait.expect("what is prepared has a record");
        let rows = world.with_shard(stored).unwrap_or_default().into_iter();
        let rows = rows.filter(|(key, _)| key.starts_with(&number.to_be_bytes()));
        let writes = rows.map(|(key, row)| Write::Key(SPACE, key, Some(row))).collect();
        reads::commit_follows(world, number, index, commit.at);
        world.trace(format_args!("t{number} is prepared as {}", index.0));
        world.oracle.borrow_mut().commit(Committed { index, at: commit.at, number, writes });
        let prepared = Prepared {
            index,
            decided: None,
            stored: removed,
            began: self.began,
            tracked: self.mode.isolation == Mode::SERIALIZABLE.isolation && self.mode.access == Access::ReadWrite,
            own: std::mem::take(&mut self.own),
            seen: std::mem::take(&mut self.seen),
            operations: std::mem::take(&mut self.operations),
        };
        world.two_phase.borrow_mut().prepared.insert(number, prepared);
        if !world.is_over(Wait::Durable(index)) {
            world.wait(Wait::Durable(index)).await;
        }
        pause(world).await;
        decide(world, number).await
    }
}

async fn decide(world: &World, number: u64) -> Result<(), Stop> {
    let commits = world.two_phase.borrow_mut().chance.percent(80);
    let decision = if commits { Decision::Commit } else { Decision::Abort };
    let commit = loop {
        world.turn().await;
        match world.with_shard(|shard| shard.decide(&place(number), decision)) {
            Ok(commit) => break commit,
            Err(TxnError::LogFull { .. }) if world.swarm.faults.full => pause(world).await,
            Err(error) => return Err(stop(world, error)),
        }
    };
    let index = commit.wait.expect("a decision has a record");
    record(world, number, decision, index, commit);
    if !world.is_over(Wait::Durable(index)) {
        world.wait(Wait::Durable(index)).await;
    }
    world.trace(format_args!("t{number} is answered"));
    if !commits {
        return Err(Stop::GivenUp);
    }
    world.history.borrow_mut().answer(number, world.with_trace(|trace| trace.lines()));
    Ok(())
}

/// Records a logged decision in the oracle and, for a commit, validates the transaction's reads.
fn record(world: &World, number: u64, decision: Decision, index: LogIndex, commit: Commit) {
    reads::commit_follows(world, number, index, commit.at);
    let mut two_phase = world.two_phase.borrow_mut();
    let prepared = two_phase.prepared.get_mut(&number).expect("only what is prepared is decided");
    prepared.decided = Some(index);
    let mut own = match decision {
        Decision::Commit => prepared.own.clone(),
        Decision::Abort => Own::default(),
    };
    own.keys.extend(prepared.stored.iter().map(|key| ((SPACE, key.clone()), None)));
    if decision == Decision::Commit {
        reads::validate_reads(world, number, prepared.tracked, &prepared.seen);
        if !prepared.operations.is_empty() {
            let (began, operations) = (prepared.began, prepared.operations.clone());
            let observed = Observed { number, record: index.0, began, answered: UNANSWERED, operations };
            world.history.borrow_mut().commit(observed);
        }
    }
    world.trace(format_args!("t{number} is decided as {}: {decision:?}", index.0));
    world.oracle.borrow_mut().commit(Committed { index, at: commit.at, number, writes: own.writes() });
}
