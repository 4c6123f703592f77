//! Bank workload over two engines, for tests that kill the server or inject faults under load.
//!
//! ```text
//!   transfers   move money within or across engines, and insert the transfer's id in each engine involved
//!   copies      COPY a batch of rows into both engines in one transaction
//!   things      create and drop tables, indexes and columns, each together with a row in the table `things`
//! ```
//! The [`Ledger`] records which operations were started and which were acknowledged. Afterwards [`check`](Bank::check)
//! verifies that:
//!
//! - every acknowledged operation is present, and every present operation was started;
//! - cross-engine transfers and batches are atomic, and the sum of all balances is unchanged;
//! - every table returns the same rows by primary key, by secondary index and by full scan.

mod check;
mod ledger;
mod load;
mod things;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::{Client, Failure, Server};

pub use check::Checked;
pub use ledger::Ledger;

/// The engines of the tables: memtx, and `CAIRN_ENGINE` or else vinyl.
static ENGINES: LazyLock<[&str; 2]> =
    LazyLock::new(|| std::env::var("CAIRN_ENGINE").map_or(crate::ENGINES, |name| ["memtx", name.leak()]));

/// Accounts in each engine.
const ACCOUNTS: u32 = 20;
/// Initial balance of each account.
const START: i64 = 1000;
/// Rows in the tables whose columns are added and dropped.
const WIDE_ROWS: u32 = 50;
/// Ids that one client may use in one load.
const IDS: i64 = 1_000_000;

/// Small size limits, so that a short load causes WAL segment switches, flushes, checkpoints and WAL truncation.
pub const SMALL: [&str; 3] =
    ["instance.wal.segment_bytes=1M", "instance.checkpoint.log_bytes=1M", "instance.vinyl.write_buffer=1M"];

/// The bank's ledger, shared by all of its clients.
#[derive(Clone, Default)]
pub struct Bank {
    ledger: Arc<Mutex<Ledger>>,
    /// Number of clients started so far. Each gets its own range of ids.
    loads: i64,
}

/// Running client threads.
pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Result<(), Failure>>>,
}

impl Bank {
    /// Creates the tables.
    pub fn open(server: &Server) -> Self {
        let mut client = server.connect();
        client.ok("create table things (id bigint primary key)");
        for engine in *ENGINES {
            client.ok(&format!(
                "create table {engine}_account (id int primary key, balance bigint not null) using {engine}"
            ));
            client.ok(&format!("create index on {engine}_account (balance)"));
            for table in ["done", "copied"] {
                client.ok(&format!(
                    "create table {engine}_{table} (id bigint primary key, tag bigint not null, note text storage external) using {engine}"
                ));
                client.ok(&format!("create index on {engine}_{table} (tag)"));
            }
            let rows: Vec<_> = (0..ACCOUNTS).map(|id| format!("({id}, {START})")).collect();
            client.ok(&format!("insert into {engine}_account values {}", rows.join(",")));
            things::create_wide(&mut client, engine);
        }
        Self::default()
    }

    /// Starts five clients: two for transfers and one each for COPY, checkpoints and DDL.
    pub fn load(&mut self, server: &Server, rng: &mut StdRng) -> Load {
        self.try_load(server, rng).unwrap_or_else(|error| panic!("cannot connect: {error}\n{}", server.stderr()))
    }

    /// Like [`Self::load`], but starts no client and returns an error if the server is unreachable.
    pub fn try_load(&mut self, server: &Server, rng: &mut StdRng) -> std::io::Result<Load> {
        let workers = [load::transfers, load::transfers, load::copies, load::checkpoints, things::create_and_drop];
        let connections = workers.iter().map(|_| server.try_connect()).collect::<Result<Vec<_>, _>>()?;
        let stop = Arc::new(AtomicBool::new(false));
        let clients = workers.into_iter().zip(connections).map(|(work, client)| {
            let first = self.loads * IDS;
            self.loads += 1;
            let mut worker = load::Worker {
                client,
                rng: StdRng::seed_from_u64(rng.random()),
                ledger: self.ledger.clone(),
                stop: stop.clone(),
            };
            thread::spawn(move || work(&mut worker, first))
        });
        Ok(Load { clients: clients.collect(), stop })
    }

    /// Verifies the tables against the ledger and panics at the first violation.
    pub fn check(&self, client: &mut Client) -> Checked {
        check::check(client, &self.ledger())
    }

    /// Verifies the tables after the tail of the WAL was lost. Acknowledged operations may be missing, but none may be
    /// partially applied.
    pub fn check_after_wal_loss(&self, client: &mut Client) -> Checked {
        check::check(client, &Ledger::of_begun(&self.ledger()))
    }

    /// Empties the tables that grow, in one transaction, and resets the ledger.
    pub fn tidy(&self, client: &mut Client) {
        let mut ledger = self.ledger();
        check::tidy(client);
        *ledger = Ledger::default();
    }

    /// Returns the number of operations acknowledged since the ledger was last reset.
    pub fn acknowledged(&self) -> usize {
        self.ledger().acknowledged()
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("no client has panicked")
    }
}

impl Load {
    /// Stops the clients, waits for them, and returns the errors that ended any of them.
    pub fn end(self) -> Vec<Failure> {
        self.stop.store(true, Ordering::Relaxed);
        let ends = self.clients.into_iter().map(|client| client.join().expect("a client does not panic"));
        ends.filter_map(Result::err).collect()
    }

    /// Returns whether all clients are still running.
    pub fn goes_on(&self) -> bool {
        self.clients.iter().all(|client| !client.is_finished())
    }
}
