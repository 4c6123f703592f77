//! Transfers while the kernel drops the packets between instances (`make partitions`). `CAIRN_ROUNDS` is the number of
//! partitions, and `CAIRN_SEED` repeats their choice.

use std::thread;
use std::time::Duration;

use cairn_tests::{Cluster, eventually, number, seed};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};

use super::network::{Network, Partition};
use super::transfers::{SCHEMA, Transfers};

/// The primary replica set and two shards, with three instances each.
const INSTANCES: usize = 9;

fn random_partition(rng: &mut StdRng, round: u64) -> Partition {
    let mut instances: Vec<usize> = (0..INSTANCES).collect();
    // The first partition cuts off the primary replica set.
    let size = if round == 0 { 3 } else { rng.random_range(1..INSTANCES) };
    if round > 0 {
        instances.shuffle(rng);
    }
    let ((senders, receivers), is_one_way) = (instances.split_at(size), round % 2 == 1);
    println!("{senders:?} cannot reach {receivers:?}{}", if is_one_way { "" } else { ", nor the reverse" });
    Partition::between(senders, receivers, is_one_way)
}

#[test]
#[ignore = "needs network namespaces: make partitions"]
fn transfers_survive_network_partitions() {
    let Some(network) = Network::enter(INSTANCES) else { return };
    let mut cluster = Cluster::default();
    for instance in 0..INSTANCES {
        let own = match instance {
            0 => "cluster.default_replication_factor=3",
            1 | 2 => "instance.tier=default",
            _ => "instance.tier=hot",
        };
        cluster.instances.push(network.start(instance, &[own, "cluster.tier.hot.replication_factor=3"]));
    }
    cluster.connect(0).ok(SCHEMA);
    cluster.connect(0).ok("create table note (id int)");
    (3..INSTANCES).for_each(|instance| drop(cluster.connect_accepted(instance)));
    let (transfers, mut rng) = (Transfers::start(&cluster), StdRng::seed_from_u64(seed()));
    for round in 0..number("CAIRN_ROUNDS", 10) {
        transfers.go_on();
        // This block has been handed over with its participants, and commits during the partition.
        let mut handed = cluster.connect(rng.random_range(3..INSTANCES));
        handed.run("begin; update account set balance = balance + 1 where id > 100; insert into note values (1)");
        let partition = random_partition(&mut rng, round);
        handed.ask("commit");
        // Some partitions outlast the catalog lease.
        thread::sleep(Duration::from_secs(rng.random_range(2..25)));
        drop(partition);
        for instance in 0..INSTANCES {
            eventually(120, "every instance commits again", || {
                cluster.connect(instance).query("update account set balance = balance where id > 100").is_ok()
            });
        }
    }
    transfers.go_on();
    let mut client = cluster.connect(0);
    transfers.check(&mut client, &["40001", "40P01", "40003", "08000", "57P01", "lost"]);
    assert_eq!(
        client.ok("select id from account where id > 100 and balance <> (select count(*) from note)").text(),
        ""
    );
}
