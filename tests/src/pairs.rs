//! Workload that inserts pairs of rows, one per engine, while instances fail. Every acknowledged pair must survive, and
//! no pair may be incomplete.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::{Client, Cluster, ENGINES};

/// The outcomes of the pairs that clients wrote.
#[derive(Debug, Default)]
pub struct WriteOutcomes {
    /// Pairs whose commit was acknowledged.
    pub committed: BTreeSet<i64>,
    /// Pairs whose outcome is unknown, usually because the connection broke.
    pub unknown: BTreeSet<i64>,
}

/// Creates the tables.
pub fn create(cluster: &Cluster) {
    let mut client = cluster.connect(0);
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key) using {engine}"));
    }
}

/// Writes pairs through random instances until `stop` is set, and counts them in `commits`.
pub fn write(cluster: &Cluster, writer: usize, seed: u64, stop: &AtomicBool, commits: &AtomicUsize) -> WriteOutcomes {
    let mut rng = StdRng::seed_from_u64(seed ^ writer as u64);
    let mut outcomes = WriteOutcomes::default();
    let mut client: Option<Client> = None;
    for nth in 1.. {
        if stop.load(Ordering::Relaxed) {
            return outcomes;
        }
        let id = (writer as i64 + 1) * 100_000 + nth;
        let connection = match client.as_mut() {
            Some(client) => client,
            None => match cluster.instances[rng.random_range(0..cluster.instances.len())].try_connect() {
                Ok(new) => client.insert(new),
                Err(_) => {
                    thread::sleep(Duration::from_millis(20));
                    continue;
                }
            },
        };
        let [one, other] = ENGINES;
        let pair = format!("begin; insert into {one}_t values ({id}); insert into {other}_t values ({id}); commit");
        match connection.run(&pair).1 {
            None => {
                outcomes.committed.insert(id);
                commits.fetch_add(1, Ordering::Relaxed);
            }
            Some(failure) if failure.code == "40001" => {}
            Some(_) => {
                outcomes.unknown.insert(id);
                client = None;
            }
        }
        thread::sleep(Duration::from_micros(rng.random_range(0..4_000)));
    }
    outcomes
}

impl WriteOutcomes {
    /// Merges the outcomes of another writer.
    pub fn add(&mut self, other: Self) {
        self.committed.extend(other.committed);
        self.unknown.extend(other.unknown);
    }

    /// Asserts, through every instance, that all acknowledged pairs exist, that all rows were written by a client, and
    /// that no pair is incomplete.
    pub fn assert_durable(&self, cluster: &Cluster) {
        for instance in 0..cluster.instances.len() {
            let mut client = cluster.connect(instance);
            for engine in ENGINES {
                let rows = client.ok(&format!("select id from {engine}_t"));
                let rows: BTreeSet<i64> =
                    rows.rows.iter().map(|row| row[0].as_ref().expect("a key").parse().expect("a number")).collect();
                let lost: Vec<_> = self.committed.difference(&rows).collect();
                assert!(lost.is_empty(), "{engine}: acknowledged rows are lost: {lost:?}");
                let mut strange = rows.iter().filter(|id| !self.committed.contains(id) && !self.unknown.contains(id));
                assert_eq!(strange.next(), None, "{engine}: found a row that no client wrote");
            }
            let [one, other] = ENGINES;
            let half = format!(
                "select count(*) from {one}_t full join {other}_t using (id) where {one}_t.id is null or {other}_t.id is null"
            );
            assert_eq!(client.ok(&half).value(), "0", "partially applied transaction");
        }
    }
}
