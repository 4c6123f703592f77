//! Clients that move money between shards, and record each transfer in the same transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cairn_tests::{Answer, Client, Cluster, Server, eventually, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Accounts above 100 are left to the test itself.
pub(super) const SCHEMA: &str = "
    create table account (id int primary key, balance bigint not null) distributed by (id) in tier hot;
    create table transfer (id bigint primary key, payer int, payee int) distributed by (id) in tier hot;
    insert into account select generate_series(1, 120), 0";

#[derive(Default)]
struct Shared {
    ports: Mutex<Vec<u16>>,
    next: AtomicU64,
    committed: Mutex<BTreeSet<u64>>,
    aborted: Mutex<BTreeSet<u64>>,
    errors: Mutex<BTreeSet<(String, String)>>,
    /// When each client last committed.
    last_commits: Mutex<BTreeMap<usize, Instant>>,
    longest_pause: Mutex<Duration>,
    is_done: AtomicBool,
}

pub(super) struct Transfers {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

impl Transfers {
    /// Starts one client at each instance.
    pub(super) fn start(cluster: &Cluster) -> Self {
        let (mut transfers, seed) = (Self { shared: Arc::default(), clients: Vec::new() }, seed());
        transfers.follow(cluster);
        for instance in 0..cluster.instances.len() {
            let (shared, rng) = (transfers.shared.clone(), StdRng::seed_from_u64(seed + instance as u64));
            transfers.clients.push(thread::spawn(move || shared.run(instance, rng)));
        }
        transfers
    }

    /// Updates the ports, which a restart changes.
    pub(super) fn follow(&self, cluster: &Cluster) {
        *self.shared.ports.lock().unwrap() = cluster.instances.iter().map(Server::port).collect();
    }

    /// Waits for more commits.
    #[track_caller]
    pub(super) fn go_on(&self) {
        let count = || self.shared.committed.lock().unwrap().len();
        let wanted = count() + 20;
        eventually(90, "transfers commit", || count() >= wanted);
    }

    /// Waits until the client of each of these instances has committed after `since`, and returns how long that took.
    #[track_caller]
    pub(super) fn until_served(&self, instances: &[usize], since: Instant) -> Duration {
        let has_committed = |instance: &usize| self.shared.last_commits.lock().unwrap().get(instance) > Some(&since);
        eventually(90, "the instances serve their clients", || instances.iter().all(has_committed));
        since.elapsed()
    }

    /// Returns the longest time since the last call in which no client has committed.
    pub(super) fn take_longest_pause(&self) -> Duration {
        std::mem::take(&mut self.shared.longest_pause.lock().unwrap())
    }

    /// Stops the clients. Checks that nothing was lost, doubled or torn, and that they saw only `allowed` errors.
    pub(super) fn check(mut self, client: &mut Client, allowed: &[&str]) {
        self.shared.is_done.store(true, SeqCst);
        self.clients.drain(..).for_each(|client| client.join().expect("the client does not panic"));
        let rows = read(client, "select id from transfer").rows.concat();
        let stored: BTreeSet<u64> = rows.iter().flatten().map(|id| id.parse().expect("a number")).collect();
        assert_eq!(stored.len(), rows.len());
        assert_eq!(self.shared.committed.lock().unwrap().difference(&stored).next(), None, "a transfer was lost");
        assert_eq!(self.shared.aborted.lock().unwrap().intersection(&stored).next(), None, "a failure was wrong");
        let wrong = "select id from account a where id <= 100 and balance <>
            (select count(*) from transfer where payee = a.id) - (select count(*) from transfer where payer = a.id)";
        assert_eq!(read(client, wrong).text(), "");
        let errors = self.shared.errors.lock().unwrap();
        assert!(errors.iter().all(|(code, _)| allowed.contains(&code.as_str())), "{errors:#?}");
    }
}

/// Repeats a query that fails with 40001, because the cluster may still be spreading its leaders.
fn read(client: &mut Client, text: &str) -> Answer {
    let mut answer = Ok(Answer::default());
    eventually(60, text, || {
        answer = client.query(text);
        !answer.as_ref().is_err_and(|failure| failure.is_retryable())
    });
    answer.unwrap_or_else(|failure| panic!("{text}\n  failed with {failure}"))
}

impl Drop for Transfers {
    fn drop(&mut self) {
        self.shared.is_done.store(true, SeqCst);
        if thread::panicking() {
            println!("errors of the transfers: {:#?}", self.shared.errors);
        }
    }
}

impl Shared {
    fn run(&self, instance: usize, mut rng: StdRng) {
        while !self.is_done.load(SeqCst) {
            let port = self.ports.lock().unwrap()[instance];
            if let Ok(mut client) = Client::connect(port) {
                while !self.is_done.load(SeqCst) && self.transfer(instance, &mut client, &mut rng) {
                    thread::sleep(Duration::from_millis(20));
                }
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Returns whether the connection is still open.
    fn transfer(&self, instance: usize, client: &mut Client, rng: &mut StdRng) -> bool {
        let (id, payer, payee) = (self.next.fetch_add(1, SeqCst), rng.random_range(1..=50), rng.random_range(51..=100));
        let statements = [
            "begin".to_owned(),
            format!("update account set balance = balance - 1 where id = {payer}"),
            format!("update account set balance = balance + 1 where id = {payee}"),
            format!("insert into transfer (id, payer, payee) values ({id}, {payer}, {payee})"),
            "commit".to_owned(),
        ];
        let Some(failure) = statements.iter().find_map(|statement| client.query(statement).err()) else {
            self.committed.lock().unwrap().insert(id);
            let (mut last_commits, mut longest) =
                (self.last_commits.lock().unwrap(), self.longest_pause.lock().unwrap());
            *longest = last_commits.values().max().map(Instant::elapsed).unwrap_or_default().max(*longest);
            last_commits.insert(instance, Instant::now());
            return true;
        };
        if failure.is_retryable() {
            self.aborted.lock().unwrap().insert(id);
        }
        self.errors.lock().unwrap().insert((failure.code, failure.message));
        client.query("rollback").is_ok()
    }
}
