//! Client workloads and their invariants.

mod append;
mod bank;
mod consume;
mod family;
mod hearsay;
mod local;
pub mod marks;
mod migrate;
mod order;
mod people;
pub mod probes;
mod tally;
mod tickets;
mod travel;

use std::cell::RefCell;
use std::rc::Rc;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_serial::Observed;
use cairn_sim::chance::Chance;
use tokio::sync::Notify;

use crate::client::{Client, Rows};
use crate::raft::{MEMBERS, READ_AGE_MAX, READS};
use crate::time::MILLI;
use crate::txn::TxnContext;
use crate::world::{COORDINATOR, Count, World};

/// A client's pause doubles with each consecutive failure, up to this many times.
const BACKOFF_DOUBLINGS: u32 = 7;

/// A kind of transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// Transfers between accounts.
    Bank,
    /// Appends to lists.
    Append,
    /// A unique column that is not the sharding key.
    People,
    /// Foreign keys across replica sets.
    Family,
    /// The order in which commits become visible on one replica set.
    Order,
    /// Sequences and triggers.
    Tickets,
    /// Writes that depend on reads from another replica set.
    Hearsay,
    /// Snapshots that are compared with the commit timestamps.
    Marks,
    /// Transactions on the lists of `Append` that start on one per-core shard.
    Local,
    /// Migration of tables between tiers and engines.
    Travel,
    /// Schema changes.
    Migrate,
    /// Reads the changes of `Bank` from a replication slot.
    Consume,
    /// Transactions that are often replayed.
    Tally,
}

/// The history that clients have observed.
#[derive(Default)]
pub struct Ledger {
    /// The source of transaction numbers and written values.
    pub numbers: Count,
    /// Committed list transactions.
    pub observed: RefCell<Vec<Observed>>,
    /// The lists to which the last acknowledged writer has appended.
    pub last_appended: RefCell<Vec<u8>>,
    /// Signals a change of `last_appended`.
    pub acknowledged: Notify,
    /// List transactions with an unknown outcome.
    pub in_doubt: RefCell<Vec<Observed>>,
    /// Numbers of tickets whose transactions have committed.
    pub sold: RefCell<Vec<i64>>,
    /// The history of `Marks`.
    pub marks: marks::Marks,
    /// The state of `Consume`.
    consumer: RefCell<consume::Consumer>,
    /// The history of `Tally`.
    tallies: tally::Tallies,
}

/// The name suffix and initial placement of a workload's tables.
pub const PLACES: [(&str, &str); 4] = [
    ("home", ""),
    ("cold", "in tier cold"),
    ("hot", "distributed by (id) in tier hot"),
    ("all", "distributed globally"),
];

/// The index in [`PLACES`] of the table on the primary replica set.
const PRIMARY: usize = 0;
/// The index of the table in the tier `cold`.
const COLD: usize = 1;
/// The index of the sharded table.
const SHARDED: usize = 2;
/// The index of the global table.
const GLOBAL: usize = 3;

impl Workload {
    /// The workloads whose tables `Travel` and `Migrate` change.
    pub const ALL: [Self; 7] =
        [Self::Bank, Self::Append, Self::People, Self::Family, Self::Order, Self::Tickets, Self::Hearsay];

    /// Creates the workload's tables.
    pub async fn prepare(self, txn: TxnContext<'_>) -> Option<()> {
        match self {
            Self::Bank => bank::prepare(txn).await,
            Self::Append => append::prepare(txn).await,
            Self::People => people::prepare(txn).await,
            Self::Family => family::prepare(txn).await,
            Self::Order => order::prepare(txn).await,
            Self::Tickets => tickets::prepare(txn).await,
            Self::Hearsay => hearsay::prepare(txn).await,
            Self::Marks => marks::prepare(txn).await,
            Self::Consume => consume::prepare(txn).await,
            Self::Tally => tally::prepare(txn).await,
            Self::Local | Self::Travel | Self::Migrate => Some(()),
        }
    }

    /// Runs one transaction. Returns `None` if it failed or was skipped.
    async fn step(self, txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
        match self {
            Self::Bank => bank::step(txn, rng).await,
            Self::Append => append::step(txn, rng).await,
            Self::People => people::step(txn, rng).await,
            Self::Family => family::step(txn, rng).await,
            Self::Order => order::step(txn, rng).await,
            Self::Tickets => tickets::step(txn, rng).await,
            Self::Hearsay => hearsay::step(txn, rng).await,
            Self::Marks => marks::step(txn, rng).await,
            Self::Consume => consume::step(txn, rng).await,
            Self::Tally => tally::step(txn, rng).await,
            Self::Local => local::step(txn, rng).await,
            Self::Travel => travel::step(txn, rng).await,
            Self::Migrate => migrate::step(txn, rng).await,
        }
    }

    /// Checks the workload's invariant at the end of a run.
    pub async fn check(self, txn: TxnContext<'_>) -> Option<()> {
        match self {
            Self::Bank => bank::check(txn).await,
            Self::Append => append::check(txn).await,
            Self::People => people::check(txn).await,
            Self::Family => family::check(txn).await,
            Self::Order => order::check(txn).await,
            Self::Tickets => tickets::check(txn).await,
            Self::Hearsay => hearsay::check(txn).await,
            Self::Marks => marks::check(txn).await,
            Self::Consume => consume::check(txn).await,
            Self::Tally => tally::check(txn).await,
            Self::Local | Self::Travel => Some(()),
            Self::Migrate => migrate::check(txn).await,
        }
    }

    /// Returns the workload's tables, each with its last column.
    fn tables(self) -> Vec<(String, &'static str)> {
        let everywhere = |name: &str, column| PLACES.map(|(place, _)| (format!("{name}_{place}"), column)).into();
        let named =
            |all: &[(&str, &'static str)]| all.iter().map(|&(name, column)| (name.to_owned(), column)).collect();
        match self {
            Self::Bank => everywhere("bank", "balance"),
            Self::Append => everywhere("list", "v"),
            Self::People => named(&[("person", "address"), ("people", "number")]),
            Self::Family => named(&[("parent", "id"), ("child", "parent"), ("pet", "parent")]),
            Self::Order => named(&[("step", "n"), ("step_home", "n")]),
            Self::Tickets => named(&[("ticket", "holder"), ("token", "holder"), ("stub", "holder")]),
            Self::Hearsay => everywhere("word", "heard"),
            Self::Marks | Self::Local | Self::Travel | Self::Migrate | Self::Consume | Self::Tally => Vec::new(),
        }
    }
}

/// Runs a client until the run ends. Client 0 only audits the bank, slowly, and exits if the run has no bank.
pub async fn live(world: Rc<World>, who: u64, mut rng: SimRng) {
    let (mut client, mut failures, mut seed) = (None, 0, 0);
    while !world.is_over.get() && (who > 0 || has(&world, Workload::Bank)) {
        if client.is_none() {
            client = world.connect(&mut rng).await;
        }
        // Like an application, a client often repeats a transaction that has failed.
        if failures == 0 || rng.percent(40) {
            seed = rng.next_u64();
        }
        let mut choices = SimRng::new(seed);
        let weights = world.swarm.workloads.iter().map(|(_, weight)| *weight);
        let place = choices.weighted(weights).unwrap_or(0);
        let txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
        let done = match who {
            0 => bank::audit_slowly(txn, &mut rng).await,
            _ => world.swarm.workloads[place].0.step(txn, &mut choices).await,
        };
        // Back off after a failure. With zero network latency, immediate retries would never let time advance.
        failures = if done.is_some() { 0 } else { BACKOFF_DOUBLINGS.min(failures + 1) };
        let least = if done.is_some() { 0 } else { (rng.between(1, 5) * MILLI / 2) << failures };
        world.time.sleep(rng.between(least, world.swarm.pause.max(least))).await;
    }
}

/// Audits the bank on the followers of the primary replica set until the run ends.
pub async fn read_followers(world: Rc<World>, who: u64, mut rng: SimRng) {
    // A follower that still lacks the accounts after this must refuse to answer.
    world.time.sleep(READ_AGE_MAX + world.swarm.messages.most).await;
    let mut client = None;
    while !world.is_over.get() {
        if client.is_none() {
            let address = format!("{COORDINATOR}#{}{READS}", rng.choose(&MEMBERS));
            client = Client::connect_to(&world.net, &address, world.swarm.database).await.ok();
        }
        let txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
        if bank::audit_follower(txn, &mut rng).await.is_some() {
            world.follower_reads.next();
        }
        world.time.sleep(rng.between(10, 400) * MILLI).await;
    }
}

/// Returns whether the run includes this workload.
pub fn has(world: &World, workload: Workload) -> bool {
    world.swarm.workloads.iter().any(|(own, _)| *own == workload)
}

/// Returns all tables of the run, each with its last column.
fn tables(world: &World) -> Vec<(String, &'static str)> {
    world.swarm.workloads.iter().flat_map(|(workload, _)| workload.tables()).collect()
}

/// Sometimes pauses inside a transaction, long enough for rows to move.
async fn think(world: &World, rng: &mut SimRng) {
    if rng.percent(world.swarm.thinks) {
        world.time.sleep(rng.between(1, 300) * MILLI).await;
    }
}

/// Returns a BEGIN statement for a writing transaction.
fn begin(rng: &mut SimRng) -> String {
    let level = rng.choose(&["serializable", "repeatable read", "read committed"]);
    format!("begin isolation level {level}")
}

/// Returns a BEGIN statement for a transaction that reads one snapshot.
fn begin_to_read(rng: &mut SimRng) -> String {
    let modes = ["repeatable read", "repeatable read read only", "serializable", "serializable read only"];
    format!("begin isolation level {}", rng.choose(&modes))
}

/// Returns the query unchanged, or wrapped in COPY or a cursor.
fn wrap_query(select: &str, rng: &mut SimRng) -> String {
    match rng.between(1, 10) {
        1 => format!("copy ({select}) to stdout"),
        2 => format!("declare c cursor for {select}; fetch all from c; close c"),
        _ => select.to_owned(),
    }
}

/// Sometimes runs a statement that cannot be prepared, which forces the transaction onto another commit path.
async fn add_unpreparable_work(txn: &mut TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(10) {
        txn.ask(rng.choose(&["notify chan", "create temp table burden () on commit drop"])).await?;
    }
    Some(())
}

/// Parses a column as numbers.
fn numbers(rows: &Rows, column: usize) -> Vec<i64> {
    rows.iter().map(|row| row[column].as_ref().and_then(|value| value.parse().ok()).unwrap_or(i64::MIN)).collect()
}
