//! Distributed transactions over the primary replica set and the tier `hot`. A backup taken under this load must be a
//! consistent snapshot.
//!
//! ```text
//!   box, purse      transfers preserve the total amount
//!   sent, received  each transfer inserts its number into both tables atomically
//!   step, stair     one client writes n to each row in turn, so a later row is never ahead of an earlier one
//! ```
//! The first table of each pair is on the primary replica set, and the second is sharded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::client::Client;
use crate::eventually;

const PURSES: u32 = 40;
const STEPS: u32 = 10;
const WORKERS: u64 = 3;
/// The pause between a client's transactions, which leaves processor time for other tests.
const PAUSE: Duration = Duration::from_millis(10);

/// Running clients. Dropping this stops them.
pub struct Traffic {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU32>,
    workers: Vec<thread::JoinHandle<()>>,
}

impl Traffic {
    /// Creates the tables and starts the clients.
    pub fn begin(port: u16, seed: u64) -> Self {
        let mut client = Client::connect(port).expect("a connection");
        for table in ["purse (id int primary key, amount int not null)", "received (id int primary key)"] {
            client.ok(&format!("create table {table} distributed by (id) in tier hot"));
        }
        client.ok("create table stair (id int primary key, n int not null) distributed by (id) in tier hot");
        client.ok("create table box (id int primary key, amount int not null)");
        client.ok("create table sent (id int primary key); create table step (id int primary key, n int not null)");
        client.ok(&format!("insert into purse select i, 100 from generate_series(1, {PURSES}) i"));
        client.ok("insert into box select i, 100 from generate_series(1, 4) i");
        for table in ["step", "stair"] {
            client.ok(&format!("insert into {table} select i, 0 from generate_series(1, {STEPS}) i"));
        }
        let (stop, done) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
        let worker = |number: u64| {
            let (stop, done) = (stop.clone(), done.clone());
            thread::spawn(move || match number {
                0 => walk(port, &stop),
                _ => transfer(port, seed ^ number, number as u32, &stop, &done),
            })
        };
        let traffic = Self { workers: (0..=WORKERS).map(worker).collect(), stop, done };
        traffic.goes_on();
        traffic
    }

    /// Waits until more transfers have committed.
    pub fn goes_on(&self) {
        let before = self.done.load(Ordering::Relaxed);
        eventually(30, "more transfers", || self.done.load(Ordering::Relaxed) > before + 20);
    }

    /// Waits until all replica sets are reachable and asserts that the tables are consistent. Returns the number of
    /// transfers.
    pub fn check(client: &mut Client) -> u32 {
        let everything = "select (select sum(amount) from purse) + (select sum(amount) from box), \
            (select count(*) from sent), (select count(*) from received), \
            (select string_agg(n::text, ' ' order by id, there) from \
             (select id, n, 0 as there from step union all select id, n, 1 from stair) steps), \
            (select count(*) from sent join received using (id))";
        let deadline = Instant::now() + Duration::from_secs(60);
        let found = loop {
            let (mut answers, failure) =
                client.run(&format!("begin isolation level repeatable read read only; {everything}; commit"));
            match failure {
                None => break answers.swap_remove(1),
                Some(failure) => assert!(Instant::now() < deadline, "{}: {}", failure.code, failure.message),
            }
            client.run("rollback");
            thread::sleep(Duration::from_millis(50));
        };
        let value = |at: usize| found.rows[0][at].as_deref().expect("a value");
        assert_eq!(value(0), ((PURSES + 4) * 100).to_string(), "the total amount has changed");
        assert_eq!((value(1), value(2)), (value(4), value(4)), "partially applied transfer");
        let steps: Vec<u32> = value(3).split(' ').map(|n| n.parse().expect("a number")).collect();
        assert!(steps.is_sorted_by(|a, b| a >= b), "a later write is visible without an earlier one: {steps:?}");
        value(1).parse().expect("a number")
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for worker in self.workers.drain(..) {
            let ended = worker.join();
            assert!(ended.is_ok() || thread::panicking(), "a worker has panicked");
        }
    }
}

fn transfer(port: u16, seed: u64, worker: u32, stop: &AtomicBool, done: &AtomicU32) {
    let mut client = Client::connect(port).expect("a connection");
    let mut rng = StdRng::seed_from_u64(seed);
    for number in (worker * 1_000_000).. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let mut some = || match rng.random_range(0..3) {
            0 => format!("box set amount = amount + 1 where id = {}", rng.random_range(1..=4)),
            _ => format!("purse set amount = amount + 1 where id = {}", rng.random_range(1..=PURSES)),
        };
        let (from, to) = (some().replace('+', "-"), some());
        let text = format!(
            "begin; update {from}; insert into sent values ({number}); update {to}; insert into received values ({number}); commit"
        );
        match client.run(&text).1 {
            None => drop(done.fetch_add(1, Ordering::Relaxed)),
            Some(failure) => {
                assert!(["40001", "40P01"].contains(&failure.code.as_str()), "{}", failure.message);
                client.run("rollback");
            }
        }
        thread::sleep(PAUSE);
    }
}

/// Writes the same number to each row in turn, alternating between the local and the sharded table.
fn walk(port: u16, stop: &AtomicBool) {
    let mut client = Client::connect(port).expect("a connection");
    for n in 1.. {
        for id in 1..=STEPS {
            for table in ["step", "stair"] {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                client.ok(&format!("update {table} set n = {n} where id = {id}"));
            }
            thread::sleep(PAUSE);
        }
    }
}
