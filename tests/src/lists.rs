//! Clients that append numbers to lists and read them, through whichever server answers, while servers die.
//!
//! Whatever they saw must have a serial order that agrees with real time. Of a commit whose answer was lost, all or nothing has happened.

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
/// Rows in each table. The others are there to be moved.
const ROWS: u32 = 1500;
/// After these answers to a commit nobody knows whether it has happened.
const UNKNOWN: [&str; 3] = ["lost", "40003", "57P01"];

/// What a client does all the time.
#[derive(Clone, Copy, Debug)]
pub enum Habit {
    /// Transactions and lone statements about all tables.
    Anything,
    /// Lone statements about one row of the table with this number, so many of a hundred of them changes: such sessions go to other cores.
    Lone(usize, u32),
}

/// The tables, and what clients have seen of them.
pub struct Lists {
    tables: Vec<String>,
    ports: RwLock<Vec<u16>>,
    /// Moments, and numbers to be appended: it only grows.
    clock: AtomicU64,
    stop: AtomicBool,
    answered: Mutex<Vec<Observed>>,
    doubtful: Mutex<Vec<Observed>>,
    /// By SQLSTATE: how often it came, and the last message.
    failures: Mutex<BTreeMap<String, (u64, String)>>,
}

enum Wish {
    Append(u8, u64),
    /// Of a table, from this list on, so many.
    Read(u8, u8),
}

impl Lists {
    /// Makes a table `list_0`, `list_1`, ... in each of these places.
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
            doubtful: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Where servers take clients now.
    pub fn serve_at(&self, ports: Vec<u16>) {
        *self.ports.write().expect("no panic") = ports;
    }

    /// Lets a client with each of these habits work while something happens, and checks what they have seen. Afterwards the lists are empty.
    pub fn check_during(&self, habits: &[Habit], seed: u64, happens: impl FnOnce()) {
        /// Also a panic ends the clients.
        struct Stops<'a>(&'a AtomicBool);
        impl Drop for Stops<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        self.stop.store(false, Ordering::Relaxed);
        thread::scope(|scope| {
            let _stops = Stops(&self.stop);
            for (number, &habit) in (0..).zip(habits) {
                scope.spawn(move || self.work(habit, StdRng::seed_from_u64(seed ^ (number << 48))));
            }
            self.until_all_tables_change();
            happens();
            self.until_all_tables_change();
        });
        self.check();
        for table in &self.tables {
            self.insist(&format!("update {table} set v = '' where id < {LISTS}"));
        }
    }

    /// Waits until a change of each table is answered.
    pub fn until_all_tables_change(&self) {
        let since = self.tick();
        for (number, table) in (0..).zip(&self.tables) {
            let changes =
                |operation: &Operation| matches!(operation, Operation::Append(list, _) if list / LISTS == number);
            eventually(120, &format!("{table} is changed"), || {
                let answered = self.answered.lock().expect("no panic");
                let mut newer = answered.iter().rev().take_while(|one| one.answered > since);
                newer.any(|one| one.began > since && one.operations.iter().any(changes))
            });
        }
    }

    /// A connection to any server, if that one answers.
    pub fn connect(&self, rng: &mut StdRng) -> Option<Client> {
        let port = *self.ports.read().expect("no panic").choose(rng)?;
        Client::connect(port).ok()
    }

    /// Fails if clients have heard of another error than these, or than that nobody knows.
    pub fn assert_no_errors_but(&self, expected: &[&str]) {
        let mut failures = self.failures.lock().expect("no panic").clone();
        println!("{failures:?}");
        failures.retain(|code, _| !expected.contains(&code.as_str()) && !UNKNOWN.contains(&code.as_str()));
        assert!(failures.is_empty(), "{failures:?}");
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    fn work(&self, habit: Habit, mut rng: StdRng) {
        while !self.stop.load(Ordering::Relaxed) {
            if let Some(mut client) = self.connect(&mut rng) {
                while !self.stop.load(Ordering::Relaxed) && self.step(&mut client, habit, &mut rng) {
                    thread::sleep(Duration::from_micros(rng.random_range(0..2000)));
                }
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// One transaction. Answers whether the connection is of further use.
    fn step(&self, client: &mut Client, habit: Habit, rng: &mut StdRng) -> bool {
        let (begin, wishes) = self.plan(habit, rng);
        let (began, mut operations, mut commits) = (self.tick(), Vec::new(), begin.is_none());
        let mut attempt = || {
            begin.map(|begin| client.query(begin)).transpose()?;
            wishes.iter().try_for_each(|wish| self.fulfil(client, wish, &mut operations))?;
            commits = true;
            begin.map(|_| client.query("commit")).transpose()
        };
        let done = attempt();
        let observed = |answered| Observed { number: began, record: 0, began, answered, operations };
        let Err(failure) = done else {
            let mut answered = self.answered.lock().expect("no panic");
            answered.push(observed(self.tick()));
            return true;
        };
        if commits && UNKNOWN.contains(&failure.code.as_str()) {
            self.doubtful.lock().expect("no panic").push(observed(UNANSWERED));
        }
        let is_lost = failure.code == "lost";
        {
            let mut failures = self.failures.lock().expect("no panic");
            let known = failures.entry(failure.code).or_default();
            *known = (known.0 + 1, failure.message);
        }
        !is_lost && (client.status == b'I' || client.query("rollback").is_ok())
    }

    /// What begins the next transaction, unless it is a lone statement; and what it does.
    fn plan(&self, habit: Habit, rng: &mut StdRng) -> (Option<&'static str>, Vec<Wish>) {
        let (begin, changes) = match habit {
            Habit::Lone(_, changes) => (None, changes),
            Habit::Anything => match rng.random_range(0..10) {
                0..3 => (None, 50),
                3..8 => (Some("begin isolation level serializable"), 60),
                8 => (Some("begin isolation level repeatable read"), 0),
                _ => (Some("begin isolation level serializable read only"), 0),
            },
        };
        let count = if begin.is_some() { rng.random_range(2..=4) } else { 1 };
        let wish = |_| {
            let (table, reads_all) = match habit {
                Habit::Lone(table, _) => (table, false),
                Habit::Anything => (rng.random_range(0..self.tables.len()), rng.random_ratio(1, 3)),
            };
            let first = table as u8 * LISTS;
            let list = first + rng.random_range(0..LISTS);
            match rng.random_ratio(changes, 100) {
                true => Wish::Append(list, self.tick()),
                false if reads_all => Wish::Read(first, LISTS),
                false => Wish::Read(list, 1),
            }
        };
        (begin, (0..count).map(wish).collect())
    }

    fn fulfil(&self, client: &mut Client, wish: &Wish, operations: &mut Vec<Operation>) -> Result<(), Failure> {
        let place = |list: u8| (&self.tables[usize::from(list / LISTS)], list % LISTS);
        match *wish {
            Wish::Append(list, new) => {
                // Before it is asked for: a lone statement may happen without an answer.
                operations.push(Operation::Append(list, new));
                let (table, id) = place(list);
                let answer = client.query(&format!("update {table} set v = v || '{new} ' where id = {id}"))?;
                assert_eq!(answer.tag, "UPDATE 1", "list {id} of {table}");
            }
            Wish::Read(list, count) => {
                let (table, id) = place(list);
                let filter = if count == 1 { format!("id = {id}") } else { format!("id < {count} order by id") };
                let answer = client.query(&format!("select v from {table} where {filter}"))?;
                assert_eq!(answer.rows.len(), usize::from(count), "{table} where {filter}");
                operations.extend((list..).zip(lists(&answer)).map(|(list, seen)| Operation::Read(list, seen)));
            }
        }
        Ok(())
    }

    /// Says something until it is answered.
    fn insist(&self, text: &str) -> Answer {
        let (mut rng, mut answer) = (StdRng::seed_from_u64(self.tick()), None);
        eventually(120, text, || {
            answer = self.connect(&mut rng).and_then(|mut client| client.query(text).ok());
            answer.is_some()
        });
        answer.expect("it was waited for")
    }

    fn check(&self) {
        let mut last = BTreeMap::new();
        for (number, table) in (0..).zip(&self.tables) {
            let rows = self.insist(&format!("select count(*), count(distinct id) from {table}"));
            assert_eq!(rows.text(), format!("{ROWS},{ROWS}"), "rows of {table}");
            let all = self.insist(&format!("select v from {table} where id < {LISTS} order by id"));
            last.extend((number * LISTS..).map(Object::List).zip(lists(&all)));
        }
        let mut observed = std::mem::take(&mut *self.answered.lock().expect("no panic"));
        let doubtful = std::mem::take(&mut *self.doubtful.lock().expect("no panic"));
        println!("{} transactions were answered, {} may have happened", observed.len(), doubtful.len());
        for transaction in doubtful {
            let is_there = |operation: &Operation| match operation {
                Operation::Append(list, new) => Some(last[&Object::List(*list)].contains(new)),
                _ => None,
            };
            let there: Vec<bool> = transaction.operations.iter().filter_map(is_there).collect();
            if there.contains(&true) {
                assert!(!there.contains(&false), "a part of {transaction:?} has happened");
                observed.push(transaction);
            }
        }
        cairn_serial::check(&History { observed, last }).unwrap_or_else(|anomaly| panic!("no serial order: {anomaly}"));
    }
}

/// The numbers in each row.
fn lists(answer: &Answer) -> impl Iterator<Item = Vec<u64>> {
    answer.rows.iter().map(|row| {
        let numbers = row[0].as_deref().expect("the column is not null").split_whitespace();
        numbers.map(|number| number.parse().expect("a number")).collect()
    })
}
