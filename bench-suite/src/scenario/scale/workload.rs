//! Transfers between accounts that are sharded by customer.
//!
//! Each client has its own customers on every shard, so no transaction waits for another's row lock. A transfer debits
//! an account 1 and credits an account 2, so the sum of either kind gives the number of committed transactions.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use super::Workload;
use super::address::{Address, SCHEMA};
use crate::error::BenchError;
use crate::scenario::{summary, write_script};

/// It is rounded up so that each client has equally many customers on each shard.
const CUSTOMERS: u32 = 4096;
const WARM_UP_SECONDS: u32 = 1;
const BLOCK: &str = "BEGIN;
SELECT balance FROM account WHERE customer = :payer AND id = 1;
SELECT rate FROM currency WHERE id = :currency;
UPDATE account SET balance = balance - 1 WHERE customer = :payer AND id = 1;
UPDATE account SET balance = balance + 1 WHERE customer = :payee AND id = 2;
COMMIT;";
const LEDGER_BLOCK: &str = "BEGIN;
SELECT balance FROM account WHERE customer = :payer AND id = 1;
INSERT INTO entry (customer, account, currency, amount) VALUES (:payer, 1, :currency, -1) RETURNING id;
UPDATE account SET balance = balance + 1 WHERE customer = :payee AND id = 2;
COMMIT;";
const ROUTINE_CALL: &str = "SELECT transfer(:payer, :payee, :currency);";
const ROUTINE: &str = "CREATE FUNCTION transfer(payer int, payee int, unit int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE available bigint; factor int; BEGIN
    SELECT balance INTO available FROM account WHERE customer = payer AND id = 1;
    SELECT rate INTO factor FROM currency WHERE id = unit;
    UPDATE account SET balance = balance - 1 WHERE customer = payer AND id = 1;
    UPDATE account SET balance = balance + 1 WHERE customer = payee AND id = 2;
    RETURN available * factor;
END $$;";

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

/// A database, and the ports to which its clients connect.
#[derive(Clone)]
pub(super) struct Shards {
    pub(super) database: Address,
    /// The tier of the sharded tables, if there are any.
    pub(super) tier: Option<String>,
    pub(super) count: u32,
    /// The owners of the first shards, which get the clients.
    pub(super) loaded: Vec<Address>,
}

impl Shards {
    pub(super) fn unsharded(database: Address) -> Self {
        Self { loaded: vec![database.clone()], database, tier: None, count: 1 }
    }
}

/// The result of a run.
#[derive(Clone, Copy, Default)]
pub(super) struct Rate {
    pub(super) transactions: u64,
    pub(super) seconds: f64,
}

impl Rate {
    pub(super) fn rate(self) -> f64 {
        self.transactions as f64 / self.seconds
    }
}

/// A database with the workload's tables.
pub(super) struct Bank<'a> {
    workload: &'a Workload,
    shards: Shards,
    directory: PathBuf,
    /// The customer at position `n` is on shard `n % shards.count`.
    customers: Vec<u32>,
    committed: u64,
}

impl<'a> Bank<'a> {
    /// Fails if the schema exists, because it may not be the benchmark's.
    pub(super) fn create_schema(database: &Address) -> Result<(), BenchError> {
        database.query(&format!("CREATE SCHEMA {SCHEMA}")).map(drop)
    }

    pub(super) fn drop_schema(database: &Address) -> Result<(), BenchError> {
        database.query(&format!("DROP SCHEMA {SCHEMA} CASCADE")).map(drop)
    }

    /// Loads the tables into the schema, and warms up the servers.
    pub(super) fn load(workload: &'a Workload, shards: Shards, directory: &Path) -> Result<Self, BenchError> {
        let (database, clients) = (&shards.database, workload.clients * shards.loaded.len() as u32);
        let count: u32 = CUSTOMERS.next_multiple_of(clients * shards.count);
        let mut customers: Vec<u32> = (0..count).collect();
        database.query(&schema(shards.tier.as_deref(), workload))?;
        if shards.tier.is_some() {
            customers = interleave_customers(database, shards.count as usize, count as usize)?;
            // A join with the global table runs on the shards once they have their replicas.
            database.wait_for("EXPLAIN SELECT rate FROM account JOIN currency USING (id)", "On ")?;
            // A client that an instance relays to the catalog leader gets a higher process id.
            let is_own = |owner: &Address| owner.wait_for("SELECT pg_backend_pid() < 2 ^ 30", "t");
            shards.loaded.iter().filter(|_| shards.tier.as_deref() != Some("cores")).try_for_each(is_own)?;
        }
        let last = customers.iter().max().unwrap_or(&0);
        let rows = format!("SELECT c, id, 0 FROM generate_series(0, {last}) c, generate_series(1, 2) id");
        database.query(&format!("INSERT INTO account {rows}"))?;
        std::fs::create_dir_all(directory).map_err(BenchError::io("create", directory))?;
        let mut bank = Self { workload, shards, directory: directory.to_owned(), customers, committed: 0 };
        bank.run_for(Placement::LOCAL, WARM_UP_SECONDS)?;
        Ok(bank)
    }

    /// Takes a sample and checks the balances.
    pub(super) fn run(&mut self, placement: Placement) -> Result<Rate, BenchError> {
        let rate: Rate = self.run_unchecked(placement)?;
        self.check_balances().map(|()| rate)
    }

    pub(super) fn run_unchecked(&mut self, placement: Placement) -> Result<Rate, BenchError> {
        self.run_for(placement, self.workload.seconds)
    }

    /// Runs one pgbench for each loaded shard, all at once.
    fn run_for(&mut self, placement: Placement, seconds: u32) -> Result<Rate, BenchError> {
        let (script, workload) = (write_script(&self.directory, &self.script(placement))?, self.workload);
        let length = workload.transactions.map_or_else(|| format!("-T{seconds}"), |count| format!("-t{count}"));
        let run = |number: usize, owner: &Address| {
            let mut command = owner.program("pgbench");
            command.args(["-n", "-M", &workload.protocol, "-c", &workload.clients.to_string()]);
            summary(command.args(["-D", &format!("owner={number}"), &length, "--max-tries", "100", "-f"]).arg(&script))
        };
        let summaries = std::thread::scope(|scope| {
            let owners = self.shards.loaded.iter().enumerate();
            let runs: Vec<_> = owners.map(|(number, owner)| scope.spawn(move || run(number, owner))).collect();
            runs.into_iter().map(|run| run.join().expect("pgbench's thread")).collect::<Result<Vec<_>, _>>()
        })?;
        let mut rate = Rate::default();
        for summary in summaries {
            if summary.failed > 0 || summary.transactions == 0 {
                let output = format!("{} transactions committed and {} failed", summary.transactions, summary.failed);
                return Err(BenchError::Program { program: "pgbench".to_owned(), output });
            }
            rate.transactions += summary.transactions;
            rate.seconds = rate.seconds.max(summary.transactions as f64 / summary.tps);
        }
        self.committed += rate.transactions;
        Ok(rate)
    }

    pub(super) fn check_balances(&self) -> Result<(), BenchError> {
        for sum in ["-sum(balance) FROM account WHERE id = 1", "sum(balance) FROM account WHERE id = 2"] {
            let total: String = self.shards.database.query(&format!("SELECT {sum}"))?;
            if total != self.committed.to_string() {
                let output = format!("{sum} is {total} after {} transfers", self.committed);
                return Err(BenchError::Program { program: "the balance check".to_owned(), output });
            }
        }
        Ok(())
    }

    fn script(&self, placement: Placement) -> String {
        let (shards, owners) = (self.shards.count, self.shards.loaded.len() as u32);
        let clients = self.workload.clients * owners;
        let block: &str = match self.workload {
            Workload { ledger: true, .. } => LEDGER_BLOCK,
            Workload { routine: true, .. } => ROUTINE_CALL,
            _ => BLOCK,
        };
        let (shard, crossing) = match placement {
            Placement::Fixed { crossing_percent } => (":owner".to_owned(), crossing_percent),
            Placement::Random => (format!("random(0, {shards} - 1)"), 0),
        };
        let (groups, customer) = (self.customers.len() as u32 / (clients * shards), lookup(&self.customers, 0));
        format!(
            "\\set client :client_id * {owners} + :owner\n\
             \\set shard {shard}\n\
             \\set first (random(0, {groups} - 1) * {clients} + :client) * {shards}\n\
             \\set n :first + :shard\n\
             \\set payer {customer}\n\
             \\set distance CASE WHEN random(1, 100) <= {crossing} THEN random(1, {shards} - 1) ELSE 0 END\n\
             \\set n :first + (:shard + :distance) % {shards}\n\
             \\set payee {customer}\n\
             \\set currency random(1, 100)\n\
             {block}"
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

fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns the statements that create the tables, in one transaction like a migration.
fn schema(tier: Option<&str>, workload: &Workload) -> String {
    let sharded =
        tier.map(|tier| format!("DISTRIBUTED BY (customer) IN TIER {}", quote_identifier(tier))).unwrap_or_default();
    let global = if tier.is_some() { "DISTRIBUTED GLOBALLY" } else { "" };
    let accounts = format!(
        "CREATE TABLE account (customer int, id int, balance bigint, PRIMARY KEY (customer, id)) {sharded};
         CREATE TABLE currency (id int PRIMARY KEY, rate int) {global};
         INSERT INTO currency SELECT n, n FROM generate_series(1, 100) n;"
    );
    if workload.routine {
        return accounts + ROUTINE;
    } else if !workload.ledger {
        return accounts;
    }
    format!(
        "{accounts}
         CREATE TABLE entry (customer int, id bigserial, account int, currency int REFERENCES currency, amount int,
             PRIMARY KEY (customer, id), FOREIGN KEY (customer, account) REFERENCES account) {sharded};
         CREATE FUNCTION post() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
             UPDATE account SET balance = balance + NEW.amount WHERE customer = NEW.customer AND id = NEW.account;
             RETURN NULL;
         END $$;
         CREATE TRIGGER post AFTER INSERT ON entry FOR EACH ROW EXECUTE FUNCTION post();"
    )
}

/// Returns `count` customers, taken from each shard in turn. Replica sets are numbered in the order of their joining.
fn interleave_customers(database: &Address, shards: usize, count: usize) -> Result<Vec<u32>, BenchError> {
    // The hash is uneven, so each shard needs spare candidates.
    let last = count + count / 8 + 64 * shards;
    let locate = format!("SELECT shard FROM generate_series(0, {last}) c, cairn_locate('account', c) ORDER BY c");
    let owners = database.query(&locate)?;
    let mut by_shard = BTreeMap::<(usize, &str), Vec<u32>>::new();
    for (owner, customer) in owners.lines().zip(0..) {
        by_shard.entry((owner.len(), owner)).or_default().push(customer);
    }
    let by_shard: Vec<_> = by_shard.into_values().collect();
    let customers: Option<_> = (0..count).map(|n| by_shard.get(n % shards)?.get(n / shards).copied()).collect();
    customers.ok_or_else(|| BenchError::parse("enough customers on every shard", &owners))
}
