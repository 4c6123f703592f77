//! Crashes and failovers under transfers. `CAIRN_CRASHES` (3) sets the number of kills.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_tests::{Client, Cluster, Server, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::consumer::{Consumer, Transaction};
use super::create_slot;

const ACCOUNTS: i64 = 8;

/// A consumer's copy of the accounts. Each row counts its updates, which exposes a missing or reordered one.
pub(super) struct Ledger {
    accounts: BTreeMap<i64, [i64; 2]>,
    seen: BTreeMap<u64, Transaction>,
    rng: StdRng,
}

impl Ledger {
    pub(super) fn create(client: &mut Client, placement: &str) -> Self {
        client.ok(&format!("create table account (id int primary key, balance int, version int) {placement}"));
        client.ok(&format!("insert into account select generate_series(1, {ACCOUNTS}), 0, 0"));
        client.ok("create publication p for table account");
        create_slot(client, "s", "pgoutput");
        Self {
            accounts: (1..=ACCOUNTS).map(|id| (id, [0, 0])).collect(),
            seen: BTreeMap::new(),
            rng: StdRng::seed_from_u64(seed()),
        }
    }

    /// Returns whether the transaction is new.
    fn apply(&mut self, txn: Transaction) -> bool {
        if self.seen.range(txn.end..).next().is_some() {
            assert_eq!(self.seen.get(&txn.end), Some(&txn), "a redelivered transaction has changed");
            return false;
        }
        assert!(txn.changes.is_sorted_by(|a, b| a.0 < b.0), "{txn:?}");
        for (_, change) in &txn.changes {
            let row: Vec<i64> = change.split('|').skip(1).map(|value| value.parse().unwrap()).collect();
            let [_, version] = self.accounts.insert(row[0], [row[1], row[2]]).unwrap();
            assert_eq!(version + 1, row[2], "{txn:?}");
        }
        assert_eq!(self.accounts.values().map(|[balance, _]| balance).sum::<i64>(), 0, "{txn:?} is torn");
        self.seen.insert(txn.end, txn).is_none()
    }

    /// Receives some new transactions and confirms a few, then calls `disturb` while transfers and the stream continue.
    pub(super) fn under_transfers(&mut self, port: u16, disturb: impl FnOnce()) {
        struct Stop<'a>(&'a AtomicBool);
        impl Drop for Stop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::SeqCst);
            }
        }
        let (is_over, mut wanted) = (&AtomicBool::new(false), self.rng.random_range(20..60));
        std::thread::scope(|scope| {
            let _stop = Stop(is_over);
            for seed in self.rng.random::<[u64; 2]>() {
                scope.spawn(move || transfer(port, StdRng::seed_from_u64(seed), is_over));
            }
            let mut open = None;
            eventually(120, "transfers arrive", || {
                let Ok(mut consumer) = Consumer::start(port, 0) else { return false };
                while wanted > 0
                    && let Ok(txn) = consumer.next()
                {
                    if self.rng.random_ratio(1, 10) {
                        consumer.confirm(txn.end);
                    }
                    wanted -= i32::from(self.apply(txn));
                }
                open = (wanted == 0).then_some(consumer);
                wanted == 0
            });
            disturb();
        });
    }

    /// Reads to the end of the log, and compares the copy with the table.
    pub(super) fn check(&mut self, port: u16) {
        eventually(120, "the copy equals the table", || {
            let (Ok(mut client), Ok(mut consumer)) = (Client::connect(port), Consumer::start(port, 0)) else {
                return false;
            };
            let Ok(table) = client.query("select * from account order by id") else { return false };
            // An election can end the session.
            let Ok(end) = client.query("select pg_current_wal_lsn() - '0/0'") else { return false };
            let end: u64 = end.value().parse().unwrap();
            while let Ok(Some(txn)) = consumer.next_before(end) {
                consumer.confirm(txn.end);
                self.apply(txn);
            }
            let copy = self.accounts.iter().map(|(id, [balance, version])| format!("{id},{balance},{version}"));
            copy.collect::<Vec<_>>().join(";") == table.text()
        });
    }
}

fn transfer(port: u16, mut rng: StdRng, is_over: &AtomicBool) {
    let update = |id: i64, by: i32| {
        format!("update account set balance = balance + {by}, version = version + 1 where id = {id};")
    };
    let mut client: Option<Client> = None;
    while !is_over.load(Ordering::SeqCst) {
        let (from, amount) = (rng.random_range(1..ACCOUNTS), rng.random_range(1..100));
        let text = update(from, -amount) + &update(rng.random_range(from..=ACCOUNTS), amount);
        if client.as_mut().is_none_or(|client| client.query(&text).is_err_and(|error| !error.is_retryable())) {
            client = Client::connect(port).ok();
        }
        std::thread::sleep(std::time::Duration::from_millis(rng.random_range(0..8)));
    }
}

#[test]
fn a_crash_loses_repeats_and_tears_no_transaction() {
    let mut server = Server::start(&[]);
    let mut ledger = Ledger::create(&mut server.connect(), "");
    for _ in 0..number("CAIRN_CRASHES", 3) {
        ledger.under_transfers(server.port(), || server.kill());
        server.restart().unwrap();
    }
    ledger.check(server.port());
}

#[test]
fn a_slot_survives_failover_to_replicas_built_from_a_snapshot() {
    let mut cluster = Cluster::bootstrap(3);
    let mut ledger = Ledger::create(&mut cluster.connect(0), "");
    ledger.under_transfers(cluster.instances[0].port(), || ());
    cluster.connect(0).ok("checkpoint");
    for _ in 0..2 {
        let instance = cluster.another(3);
        cluster.admit(instance);
    }
    for _ in 0..number("CAIRN_CRASHES", 3).div_ceil(3) {
        cluster.wait_until_healthy(3);
        let leader = cluster.leader();
        let port = cluster.instances[(leader + 1) % 3].port();
        ledger.under_transfers(port, || cluster.instances[leader].kill());
        ledger.check(port);
        cluster.instances[leader].restart().unwrap();
    }
}
