//! List-append workload. Clients append unique numbers to lists and read them, through any reachable server, while
//! servers fail.
//!
//! The observed history must be strictly serializable. A commit whose response was lost must be applied completely or
//! not at all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, RwLock};
use std::thread;
use std::time::Duration;

use cairn_serial::{History, Object, Observed, Operation, UNANSWERED};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use crate::client::{Answer, Client, Failure};
use crate::eventually;

/// Lists in each table.
const LISTS: u8 = 6;
/// Rows in each table. The rows that hold no list give rebalancing something to move.
const ROWS: u32 = 1500;
/// Errors after which the outcome of a commit is unknown.
const UNKNOWN: [&str; 3] = ["lost", "40003", "57P01"];

/// The statement mix of one client.
#[derive(Clone, Copy, Debug)]
pub enum ClientMix {
    /// Transactions and autocommit statements on all tables.
    Anything,
    /// Single-row autocommit statements on the table with this number, with this percentage of writes. The server
    /// offloads such sessions to reader cores.
    Autocommit(usize, u32),
}

/// The tables and the history that clients have observed.
pub struct Lists {
    tables: Vec<String>,
    ports: RwLock<Vec<u16>>,
    /// A counter that provides both logical timestamps and the numbers to append.
    clock: AtomicU64,
    stop: AtomicBool,
    answered: Mutex<Vec<Observed>>,
    in_doubt: Mutex<Vec<Observed>>,
    /// The count and the last message of each SQLSTATE.
    failures: Mutex<BTreeMap<String, (u64, String)>>,
}

enum Request {
    Append(u8, u64),
    /// Reads consecutive lists of one table, given the first list and their number.
    Read(u8, u8),
}

impl Lists {
    /// Creates the tables `list_0`, `list_1`, ..., one for each placement clause.
    pub fn create(client: &mut Client, places: &[&str]) -> Self {
        let tables: Vec<String> = (0..places.len()).map(|number| format!("list_{number}")).collect();
        for (table, place) in tables.iter().zip(places) {
            client.ok(&format!("create table {table} (id int primary key, v text not null) {place}"));
            client.ok(&format!("insert into {table} select generate_series(0, {}), ''", ROWS - 1));
        }
        Self {
            tables,
            ports: RwLock::default(),
            clock: AtomicU64::new(1),
            stop: AtomicBool::new(false),
            answered: Mutex::default(),
            in_doubt: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Sets the ports that clients connect to.
    pub fn serve_at(&self, ports: Vec<u16>) {
        *self.ports.write().expect("the lock is not poisoned") = ports;
    }

    /// Runs one client per entry of `mixes` during `happens`, checks the history, and empties the lists.
    pub fn check_during(&self, mixes: &[ClientMix], seed: u64, happens: impl FnOnce()) {
        /// Stops the clients even if the test panics.
        struct StopOnDrop<'a>(&'a AtomicBool);
        impl Drop for StopOnDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        self.stop.store(false, Ordering::Relaxed);
        thread::scope(|scope| {
            let _stops = StopOnDrop(&self.stop);
            for (number, &mix) in (0..).zip(mixes) {
                scope.spawn(move || self.work(mix, StdRng::seed_from_u64(seed ^ (number << 48))));
            }
            self.until_all_tables_change();
            happens();
            self.until_all_tables_change();
        });
        self.check();
        for table in &self.tables {
            self.retry_query(&format!("update {table} set v = '' where id < {LISTS}"));
        }
    }

    /// Waits until a new write to each table has been acknowledged.
    pub fn until_all_tables_change(&self) {
        let since = self.tick();
        for (number, table) in (0..).zip(&self.tables) {
            let changes =
                |operation: &Operation| matches!(operation, Operation::Append(list, _) if list / LISTS == number);
            eventually(120, &format!("{table} is changed"), || {
                let answered = self.answered.lock().expect("the lock is not poisoned");
                let mut newer = answered.iter().rev().take_while(|one| one.answered > since);
                newer.any(|one| one.began > since && one.operations.iter().any(changes))
            });
        }
    }

    /// Tries to connect to a randomly chosen server.
    pub fn connect(&self, rng: &mut StdRng) -> Option<Client> {
        let port = *self.ports.read().expect("the lock is not poisoned").choose(rng)?;
        Client::connect(port).ok()
    }

    /// Asserts that clients received only the `expected` errors and those that leave a commit's outcome unknown.
    pub fn assert_no_errors_but(&self, expected: &[&str]) {
        let mut failures = self.failures.lock().expect("the lock is not poisoned").clone();
        println!("{failures:?}");
        failures.retain(|code, _| !expected.contains(&code.as_str()) && !UNKNOWN.contains(&code.as_str()));
        assert!(failures.is_empty(), "{failures:?}");
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    fn work(&self, mix: ClientMix, mut rng: StdRng) {
        while !self.stop.load(Ordering::Relaxed) {
            if let Some(mut client) = self.connect(&mut rng) {
                while !self.stop.load(Ordering::Relaxed) && self.step(&mut client, mix, &mut rng) {
                    thread::sleep(Duration::from_micros(rng.random_range(0..2000)));
                }
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Runs one transaction. Returns whether the connection is still usable.
    fn step(&self, client: &mut Client, mix: ClientMix, rng: &mut StdRng) -> bool {
        let (begin, requests) = self.plan(mix, rng);
        let (began, mut operations, mut commits) = (self.tick(), Vec::new(), begin.is_none());
        let mut attempt = || {
            begin.map(|begin| client.query(begin)).transpose()?;
            requests.iter().try_for_each(|request| self.execute(client, request, &mut operations))?;
            commits = true;
            begin.map(|_| client.query("commit")).transpose()
        };
        let done = attempt();
        let observed = |answered| Observed { number: began, record: 0, began, answered, operations };
        let Err(failure) = done else {
            let mut answered = self.answered.lock().expect("the lock is not poisoned");
            answered.push(observed(self.tick()));
            return true;
        };
        if commits && UNKNOWN.contains(&failure.code.as_str()) {
            self.in_doubt.lock().expect("the lock is not poisoned").push(observed(UNANSWERED));
        }
        let is_lost = failure.code == "lost";
        {
            let mut failures = self.failures.lock().expect("the lock is not poisoned");
            let known = failures.entry(failure.code).or_default();
            *known = (known.0 + 1, failure.message);
        }
        !is_lost && (client.status == b'I' || client.query("rollback").is_ok())
    }

    /// Generates the next transaction: its BEGIN statement (`None` for autocommit) and its operations.
    fn plan(&self, mix: ClientMix, rng: &mut StdRng) -> (Option<&'static str>, Vec<Request>) {
        let (begin, changes) = match mix {
            ClientMix::Autocommit(_, changes) => (None, changes),
            ClientMix::Anything => match rng.random_range(0..10) {
                0..3 => (None, 50),
                3..8 => (Some("begin isolation level serializable"), 60),
                8 => (Some("begin isolation level repeatable read"), 0),
                _ => (Some("begin isolation level serializable read only"), 0),
            },
        };
        let count = if begin.is_some() { rng.random_range(2..=4) } else { 1 };
        let request = |_| {
            let (table, reads_all) = match mix {
                ClientMix::Autocommit(table, _) => (table, false),
                ClientMix::Anything => (rng.random_range(0..self.tables.len()), rng.random_ratio(1, 3)),
            };
            let first = table as u8 * LISTS;
            let list = first + rng.random_range(0..LISTS);
            match rng.random_ratio(changes, 100) {
                true => Request::Append(list, self.tick()),
                false if reads_all => Request::Read(first, LISTS),
                false => Request::Read(list, 1),
            }
        };
        (begin, (0..count).map(request).collect())
    }

    fn execute(&self, client: &mut Client, request: &Request, operations: &mut Vec<Operation>) -> Result<(), Failure> {
        let place = |list: u8| (&self.tables[usize::from(list / LISTS)], list % LISTS);
        match *request {
            Request::Append(list, new) => {
                // Record the append first, because an autocommit statement can commit even if its response is lost.
                operations.push(Operation::Append(list, new));
                let (table, id) = place(list);
                let answer = client.query(&format!("update {table} set v = v || '{new} ' where id = {id}"))?;
                assert_eq!(answer.tag, "UPDATE 1", "list {id} of {table}");
            }
            Request::Read(list, count) => {
                let (table, id) = place(list);
                let filter = if count == 1 { format!("id = {id}") } else { format!("id < {count} order by id") };
                let answer = client.query(&format!("select v from {table} where {filter}"))?;
                assert_eq!(answer.rows.len(), usize::from(count), "{table} where {filter}");
                operations.extend((list..).zip(lists(&answer)).map(|(list, seen)| Operation::Read(list, seen)));
            }
        }
        Ok(())
    }

    /// Retries a query until it succeeds.
    fn retry_query(&self, text: &str) -> Answer {
        let (mut rng, mut answer) = (StdRng::seed_from_u64(self.tick()), None);
        eventually(120, text, || {
            answer = self.connect(&mut rng).and_then(|mut client| client.query(text).ok());
            answer.is_some()
        });
        answer.expect("the query has succeeded")
    }

    fn check(&self) {
        let mut last = BTreeMap::new();
        for (number, table) in (0..).zip(&self.tables) {
            let rows = self.retry_query(&format!("select count(*), count(distinct id) from {table}"));
            assert_eq!(rows.text(), format!("{ROWS},{ROWS}"), "rows of {table}");
            let all = self.retry_query(&format!("select v from {table} where id < {LISTS} order by id"));
            last.extend((number * LISTS..).map(Object::List).zip(lists(&all)));
        }
        let mut observed = std::mem::take(&mut *self.answered.lock().expect("the lock is not poisoned"));
        let in_doubt = std::mem::take(&mut *self.in_doubt.lock().expect("the lock is not poisoned"));
        println!("{} transactions were acknowledged, {} have an unknown outcome", observed.len(), in_doubt.len());
        for transaction in in_doubt {
            let is_there = |operation: &Operation| match operation {
                Operation::Append(list, new) => Some(last[&Object::List(*list)].contains(new)),
                _ => None,
            };
            let there: Vec<bool> = transaction.operations.iter().filter_map(is_there).collect();
            if there.contains(&true) {
                assert!(!there.contains(&false), "{transaction:?} was partially applied");
                observed.push(transaction);
            }
        }
        cairn_serial::check(&History { observed, last }).unwrap_or_else(|anomaly| panic!("no serial order: {anomaly}"));
    }
}

/// Parses the list in each row.
fn lists(answer: &Answer) -> impl Iterator<Item = Vec<u64>> {
    answer.rows.iter().map(|row| {
        let numbers = row[0].as_deref().expect("the column is not null").split_whitespace();
        numbers.map(|number| number.parse().expect("a number")).collect()
    })
}
