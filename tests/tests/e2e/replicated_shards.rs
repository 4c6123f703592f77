//! Per-core shards in a cluster. `CAIRN_SHARDS` (2) sets the shards of the first test, and `CAIRN_CRASHES` (2) its kills.

use std::sync::mpsc::{TryRecvError, channel};

use cairn_tests::{Client, Cluster, Server, eventually, number, seed, server};
use rand::prelude::*;

const TOTAL: &str = "select count(*), sum(balance) from account";

fn with_shards(mut instance: Server, cores: u64) -> Server {
    instance.set_parameter("instance.shard_per_core", "on");
    instance.set_parameter("instance.cores", &cores.to_string());
    instance
}

/// Starts a primary replica set whose founder alone is configured with shards.
fn start(instances: usize, shards: u64) -> Cluster {
    let mut cluster = Cluster::default();
    for at in 0..instances {
        let mut instance = cluster.another(instances);
        instance.set_parameter("instance.checkpoint.log_bytes", "1M");
        cluster.admit(if at == 0 { with_shards(instance, shards) } else { instance });
    }
    cluster.until(&format!("; cores/{shards}: {instances} copies."));
    create_accounts(&cluster.instances[0], "cores");
    cluster
}

fn create_accounts(server: &Server, tier: &str) {
    let create = format!(
        "create table if not exists account (id int primary key, balance int, note text) distributed by (id) in tier {tier};
         insert into account select generate_series(1, 60), 0 on conflict do nothing"
    );
    retried(server, &create);
}

/// Repeats a statement until no election disturbs it.
pub(crate) fn retried(server: &Server, statement: &str) -> String {
    let mut text = None;
    eventually(90, statement, || {
        let answer = server.try_connect().ok().map(|mut client| client.query(statement));
        text = answer.and_then(|answer| answer.inspect_err(|error| println!("{error:?}")).ok()).map(|it| it.text());
        text.is_some()
    });
    text.unwrap_or_default()
}

#[test]
#[ignore = "make replicated-shards"]
fn kills_lose_no_acknowledged_transfer() {
    let (mut cluster, mut rng) = (start(3, number("CAIRN_SHARDS", 2)), StdRng::seed_from_u64(seed()));
    retried(
        &cluster.instances[0],
        "create table if not exists receipt (id int8 primary key) distributed by (id) in tier cores",
    );
    let mut receipts = Vec::new();
    for round in 0..number("CAIRN_CRASHES", 2) {
        let victim = if round == 0 { 0 } else { rng.random_range(0..3) };
        let port = cluster.instances[(victim + 1) % 3].port();
        let ((running, stopped), (acknowledge, acknowledged)) = (channel::<()>(), channel());
        let writer = std::thread::spawn(move || {
            let mut client = None;
            for id in (round << 32..).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty)) {
                let transfer = format!(
                    "update account set balance = balance - 1 where id = 1 + {id} % 30;
                     update account set balance = balance + 1 where id = 31 + {id} % 29;
                     insert into receipt values ({id})"
                );
                let Some(mut open) = client.take().or_else(|| Client::connect(port).ok()) else { continue };
                if open.query(&transfer).is_ok() && acknowledge.send(id).is_ok() {
                    client = Some(open);
                }
            }
        });
        let mut await_transfers = || {
            receipts.extend(acknowledged.try_iter());
            let before = receipts.len();
            eventually(90, "transfers commit", || {
                receipts.extend(acknowledged.try_iter());
                receipts.len() >= before + 3
            });
        };
        await_transfers();
        cluster.instances[victim].kill();
        await_transfers();
        drop(running);
        writer.join().expect("the writer ends");
        cluster.instances[victim].restart().expect("it restarts");
        cluster.wait_until_healthy(3);
    }
    let server = &cluster.instances[0];
    assert_eq!(retried(server, TOTAL), "60,0");
    let stored = format!("select count(*) from receipt where id = any (array{receipts:?})");
    assert_eq!(retried(server, &stored), receipts.len().to_string());
    assert_eq!(retried(server, "select sum(balance) - (select count(*) from receipt) from account where id > 30"), "0");
}

#[test]
#[ignore = "make replicated-shards"]
fn one_shard_installs_a_snapshot_while_the_instance_runs() {
    let mut cluster = start(3, 2);
    cluster.instances[2].kill();
    for round in 0..8 {
        let update = format!(
            "update account set note = (select string_agg(md5('{round}' || k), '') from generate_series(1, 37500) k) where id = 1"
        );
        retried(&cluster.instances[0], &update);
    }
    // After a restart, the log of that shard begins at its last checkpoint.
    cluster.instances[..2].iter_mut().for_each(Server::kill);
    cluster.instances[..2].iter_mut().for_each(|instance| instance.restart().expect("it restarts"));
    assert_eq!(retried(&cluster.instances[0], TOTAL), "60,0");
    cluster.instances[2].restart().expect("it restarts");
    let (mut client, log) = (cluster.connect(2), || cluster.instances[2].stderr());
    eventually(90, "a shard reopens", || {
        log().split_once("restarting to install a snapshot").is_some_and(|(_, rest)| rest.contains("recovery complete"))
    });
    cluster.wait_until_healthy(3);
    assert!(log().lines().filter(|line| line.contains("restarting to")).all(|line| line.contains("shard")));
    assert_eq!(client.ok("select left(note, 32) = md5('7' || 1) from account where id = 1").value(), "t");
}

#[test]
fn a_standalone_server_founds_a_cluster_that_is_backed_up_and_recovered() {
    let mut cluster = Cluster::default();
    let founder = with_shards(cluster.another(1), 2);
    cluster.admit(founder);
    let founder = &mut cluster.instances[0];
    create_accounts(founder, "cores");
    founder.kill();
    founder.set_parameter("cluster.default_replication_factor", "2");
    founder.restart().expect("it founds a cluster");
    let joiner = cluster.another(2);
    cluster.admit(joiner);
    cluster.until("All is well: 2 copies; cores/1: 2 copies; cores/2: 2 copies.");
    retried(&cluster.instances[1], "update account set balance = 1");

    let backup = cluster.instances[0].data().with_file_name("backup");
    // The balancer is about to move a shard's leader, and a leader change makes a running backup fail.
    eventually(90, "a backup completes", || {
        let _ = std::fs::remove_dir_all(&backup);
        cluster.ask(0, &["backup", backup.to_str().expect("UTF-8")]).inspect_err(|error| println!("{error}")).is_ok()
    });
    cluster.instances.iter_mut().for_each(Server::kill);
    let mut restored = with_shards(Cluster::default().another(2), 2);
    restored.take_copy(&backup);
    restored.restart().expect("the backup opens");
    assert_eq!(retried(&restored, TOTAL), "60,60");
    assert!(restored.terminate().success());

    let (survivor, mut recover) = (&mut cluster.instances[1], server::command(&server::binary()));
    let output = recover.args(["recover", "--force", "--data-dir"]).arg(survivor.data()).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    survivor.restart().expect("it starts alone");
    retried(survivor, "update account set note = 'recovered'");
    assert_eq!(retried(survivor, TOTAL), "60,60");
    eventually(60, "the lost shards are removed", || retried(survivor, "select count(*) from cairn_instance") == "3");
}

#[test]
fn membership_changes_cover_every_shard() {
    let cluster = start(2, 2);
    assert!(!cluster.status().contains("with --cores"));
    assert!(cluster.command(&["expel", "default_1_1/2"]).expect_err("a shard").contains("is a per-core shard"));
    cluster.ask(1, &["expel", "default_1_1"]).expect("the founder leaves");
    cluster.ask(1, &["replication-factor", "1"]).expect("one replica suffices");
    cluster.until("All is well: 1 copy; cores/1: 1 copy; cores/2: 1 copy.");
    assert_eq!(retried(&cluster.instances[1], TOTAL), "60,0");
}

#[test]
fn the_shards_of_a_tier_run_local_transactions_and_joins() {
    let mut cluster = Cluster::with_hot_tier(1);
    let mut instance = with_shards(cluster.another(1), 2);
    instance.set_parameter("instance.tier", "hot");
    cluster.admit(instance);
    cluster.until("; hot/2: 1 copy.");
    create_accounts(&cluster.instances[0], "hot");
    let mut admin = cluster.connect(0);
    let key =
        admin.ok("select min(id) from generate_series(1, 60) id where cairn_bucket('account', id) >= 1500").text();
    let port = admin.ok(&format!("select split_part(pg_address, ':', 2) from cairn_locate('account', {key})")).text();
    eventually(60, "the shard's core runs a transaction alone", || {
        let mut client = Client::connect(port.parse().expect("a port")).expect("the shard takes clients");
        client.ok(&format!("update account set note = 'local' where id = {key}"));
        admin.ok("select local_transactions > 0 from cairn_stat_shards where shard = 'hot/2'").text() == "t"
    });
    Client::connect(port.parse().expect("a port")).expect("a connection").ok("update account set balance = 0");
    let calls = "select sum(calls) from cairn_stat_statements where query ilike 'update%balance%'";
    eventually(60, "the instance reports its shard's statement, once", || admin.ok(calls).text() == "1");
    admin.ok("set cairn.distribute_above_rows = 0");
    let plan = admin.ok("explain analyze select count(*) from account a join account b using (balance)").text();
    assert!(plan.contains("Workers: 2"), "{plan}");
    assert!(cluster.command(&["expel", "hot_1_1"]).expect_err("no other set").contains("the only replica of hot/2"));
}

#[test]
#[ignore = "make replicated-shards"]
fn further_instances_add_their_cores_and_one_backup_covers_all() {
    let mut cluster = Cluster::default();
    for cores in [2, 1, 2, 2] {
        let instance = with_shards(cluster.another(2), cores);
        cluster.admit(instance);
        let create = "create table if not exists account (id int primary key, balance int) distributed by (id);
            insert into account select generate_series(1, 600), 1 on conflict do nothing";
        retried(&cluster.instances[0], create);
    }
    let shares = "select count(*) from cairn_share where buckets = 750 and state = 'balanced'";
    eventually(240, "four shards share the table", || retried(&cluster.instances[0], shares) == "4");
    cluster.until("default_1_2 runs the 2 shards of its replica set with --cores 1");
    let backup = cluster.instances[0].data().with_file_name("backup");
    retried(&cluster.instances[0], &format!("backup to '{}'", backup.display()));
    cluster.instances.iter_mut().for_each(Server::kill);

    let (mut restored, apart) = (Cluster::default(), backup.with_file_name("apart"));
    std::fs::rename(backup.join("tiers/cores-4"), &apart).expect("the backup has each shard");
    for (directory, cores) in [(&backup, 2), (&apart, 1)] {
        let mut instance = with_shards(restored.another(1), cores);
        instance.set_parameter("instance.peer", &format!("127.0.0.1:{}", restored.peers[0]));
        instance.take_copy(directory);
        restored.admit(instance);
    }
    assert_eq!(retried(&restored.instances[0], TOTAL), "600,600");
}
