//! Transfers between accounts that are sharded by customer.
//!
//! Each client has its own customers on every shard, so no transaction waits for another's row lock. A transfer debits
//! an account 1 and credits an account 2, so the sum of either kind gives the number of committed transactions.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Options;
use super::sample::Sample;
use crate::error::{BenchError, output};
use crate::scenario::{HEALTHY_TIMEOUT, pgbench, write_script};
use crate::server::{Cairn, Launch, psql, query};

/// It is rounded up so that each client has equally many customers on each shard.
const CUSTOMERS: u32 = 4096;
const WARM_UP_SECONDS: u32 = 1;
const BLOCK: &str = "BEGIN;
SELECT balance FROM account WHERE customer = :payer AND id = 1;
SELECT rate FROM currency WHERE id = :currency;
UPDATE account SET balance = balance - 1 WHERE customer = :payer AND id = 1;
UPDATE account SET balance = balance + 1 WHERE customer = :payee AND id = 2;
COMMIT;";

/// How a client chooses the shards of a block.
#[derive(Clone, Copy)]
pub(super) enum Placement {
    /// The payer is always on the same shard. In this percentage of blocks, the payee is on another.
    Fixed { crossing_percent: u32 },
    /// Each block runs on one random shard.
    Random,
}

impl Placement {
    pub(super) const LOCAL: Self = Self::Fixed { crossing_percent: 0 };
}

impl fmt::Display for Placement {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed { crossing_percent } => write!(formatter, "{crossing_percent} % crossing"),
            Self::Random => formatter.write_str("random shard"),
        }
    }
}

/// A running server with the workload's tables.
pub(super) struct Bank<'a> {
    options: &'a Options,
    server: Cairn,
    directory: PathBuf,
    shards: u32,
    /// The customer at position `n` is on shard `n % shards`.
    customers: Vec<u32>,
    committed: u64,
}

impl<'a> Bank<'a> {
    /// Starts, loads and warms up a server. Without `shards`, it has one core and undistributed tables.
    pub(super) fn start(
        options: &'a Options,
        cairn: &Path,
        shards: Option<u32>,
        directory: &Path,
    ) -> Result<Self, BenchError> {
        let (is_sharded, shards) = (shards.is_some(), shards.unwrap_or(1));
        let (flags, by_customer, globally): (&[&str], _, _) = match is_sharded {
            true => (&["--shard-per-core"], "DISTRIBUTED BY (customer) IN TIER cores", "DISTRIBUTED GLOBALLY"),
            false => (&[], "", ""),
        };
        let launch = Launch::new(cairn, directory)?.args(&["--cores", &shards.to_string()]).args(flags);
        let server = launch.settings(&["instance.pg.busy_poll=0"]).start()?;
        let columns = "customer int, id int, balance bigint, PRIMARY KEY (customer, id)";
        query(&server, &format!("CREATE TABLE account ({columns}) {by_customer}"))?;
        query(&server, &format!("CREATE TABLE currency (id int PRIMARY KEY, rate int) {globally}"))?;
        query(&server, "INSERT INTO currency SELECT n, n FROM generate_series(1, 100) n")?;
        let count = CUSTOMERS.next_multiple_of(options.clients * shards);
        let customers = match shards {
            1 => (0..count).collect(),
            _ => interleave_customers(&server, shards as usize, count as usize, directory)?,
        };
        let last = customers.iter().max().unwrap_or(&0);
        let rows = format!("SELECT c, id, 0 FROM generate_series(0, {last}) c, generate_series(1, 2) id");
        query(&server, &format!("INSERT INTO account {rows}"))?;
        if is_sharded {
            wait_for_global_table(&server)?;
        }
        let mut bank = Self { options, server, directory: directory.to_owned(), shards, customers, committed: 0 };
        bank.run(Placement::LOCAL, WARM_UP_SECONDS)?;
        Ok(bank)
    }

    /// Takes a sample and checks the balances.
    pub(super) fn run(&mut self, placement: Placement, seconds: u32) -> Result<Sample, BenchError> {
        let mut command = pgbench(&self.server);
        command.args(["-M", &self.options.protocol, "-c", &self.options.clients.to_string()]);
        command.args(["-T", &seconds.to_string(), "--max-tries", "10", "-f"]);
        let sample = Sample::take(&self.server, command.arg(write_script(&self.directory, &self.script(placement))?))?;
        self.committed += sample.transactions;
        let sums =
            query(&self.server, "SELECT sum(balance) FROM account GROUP BY id ORDER BY id")?.replace('\n', " and ");
        if sums != format!("-{0} and {0}", self.committed) {
            let output = format!("debits and credits are {sums} after {} transfers", self.committed);
            return Err(BenchError::Program { program: "the balance check".to_owned(), output });
        }
        Ok(sample)
    }

    fn script(&self, placement: Placement) -> String {
        let (shards, clients) = (self.shards, self.options.clients);
        let (shard, crossing) = match placement {
            Placement::Fixed { crossing_percent } => (format!(":client_id % {shards}"), crossing_percent),
            Placement::Random => (format!("random(0, {shards} - 1)"), 0),
        };
        let (groups, customer) = (self.customers.len() as u32 / (clients * shards), lookup(&self.customers, 0));
        format!(
            "\\set shard {shard}\n\
             \\set first (random(0, {groups} - 1) * {clients} + :client_id) * {shards}\n\
             \\set n :first + :shard\n\
             \\set payer {customer}\n\
             \\set distance CASE WHEN random(1, 100) <= {crossing} THEN random(1, {shards} - 1) ELSE 0 END\n\
             \\set n :first + (:shard + :distance) % {shards}\n\
             \\set payee {customer}\n\
             \\set currency random(1, 100)\n\
             {BLOCK}"
        )
    }
}

/// Returns a pgbench expression for `values[:n - offset]`. It is a binary search, because pgbench has no arrays.
fn lookup(values: &[u32], offset: usize) -> String {
    if let [value] = values {
        return value.to_string();
    }
    let (low, high) = values.split_at(values.len() / 2);
    let middle = offset + low.len();
    format!("CASE WHEN :n < {middle} THEN {} ELSE {} END", lookup(low, offset), lookup(high, middle))
}

/// Returns `count` customers, taken from each shard in turn. `EXPLAIN` reports the shard of a customer.
fn interleave_customers(server: &Cairn, shards: usize, count: usize, directory: &Path) -> Result<Vec<u32>, BenchError> {
    // The hash is uneven, so each shard needs spare candidates.
    let explain = |customer| format!("EXPLAIN SELECT id FROM account WHERE customer = {customer};");
    let statements: Vec<String> = (0..count + count / 8 + 64 * shards).map(explain).collect();
    let plans = output(psql::command(server).arg("-f").arg(write_script(directory, &statements.join("\n"))?))?;
    let owners = plans.lines().filter_map(|line| line.strip_prefix("On ")?.split(' ').next());
    let mut by_shard = BTreeMap::<&str, Vec<u32>>::new();
    for (owner, customer) in owners.zip(0..) {
        by_shard.entry(owner).or_default().push(customer);
    }
    let by_shard: Vec<_> = by_shard.into_values().collect();
    let customers: Option<_> = (0..count).map(|n| by_shard.get(n % shards)?.get(n / shards).copied()).collect();
    customers.ok_or_else(|| BenchError::parse("enough customers on every shard", &plans))
}

/// Waits until the shards have their replicas of the global table, which is when a join with it runs on them.
fn wait_for_global_table(server: &Cairn) -> Result<(), BenchError> {
    let deadline = Instant::now() + HEALTHY_TIMEOUT;
    loop {
        let plan = query(server, "EXPLAIN SELECT rate FROM account JOIN currency USING (id)")?;
        if plan.starts_with("On ") {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(BenchError::parse("a join on the shards", &plan));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
