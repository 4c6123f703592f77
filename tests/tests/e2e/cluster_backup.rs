//! Online backups. A backup is a consistent snapshot of all tables on all replica sets, and consists of ordinary data
//! directories.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread;

use cairn_tests::{Client, Cluster, ENGINES, Server, Traffic, eventually, seed};

/// Asserts that both tables hold the same ids, and returns their number.
fn pairs(client: &mut Client) -> i64 {
    let [one, other] = ENGINES;
    let both = format!(
        "select count(*), count({one}_t.id), count({other}_t.id), max(id) from {one}_t full join {other}_t using (id)"
    );
    let counted = client.ok(&both);
    let counted: Vec<i64> =
        counted.rows[0].iter().map(|it| it.as_ref().expect("a number").parse().expect("a number")).collect();
    assert!(counted.iter().all(|one| one == &counted[0]), "partially applied transaction: {counted:?}");
    counted[0]
}

#[test]
fn backup_is_consistent_and_opens_as_a_node_or_a_cluster() {
    let cluster = Cluster::start_stable(2);
    let mut client = cluster.connect(0);
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key, v text) using {engine}"));
        client.ok(&format!("insert into {engine}_t select i, repeat('x', 500) from generate_series(1, 5000) i"));
    }
    client.ok("create sequence s start 7");
    client.ok("select nextval('s')");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backup = directory.path().join("monday");
    let path = backup.to_str().expect("UTF-8");
    let (stop, written) = (AtomicBool::new(false), AtomicI64::new(5_000));
    let before = thread::scope(|scope| {
        scope.spawn(|| {
            let [one, other] = ENGINES;
            for id in 5_001.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                client.ok(&format!(
                    "begin; insert into {one}_t values ({id}); insert into {other}_t values ({id}); commit"
                ));
                written.store(id, Ordering::SeqCst);
            }
        });
        while written.load(Ordering::SeqCst) < 5_010 {
            thread::sleep(std::time::Duration::from_millis(5));
        }
        let before = written.load(Ordering::SeqCst);
        // The command also works through a follower.
        let reported = cluster.ask(1, &["backup", path]);
        stop.store(true, Ordering::Relaxed);
        assert!(
            reported.as_ref().is_ok_and(|reported| reported.contains("everything that was committed by")),
            "{reported:?}"
        );
        before
    });
    let refused = cluster.ask(1, &["backup", path]).expect_err("there is one already");
    assert!(refused.contains("is not empty"), "{refused}");
    let mut alone = Server::prepare(&[]);
    alone.take_copy(&backup);
    alone.restart().expect("it opens");
    let mut client = alone.connect();
    let found = pairs(&mut client);
    assert!(
        (before..=written.load(Ordering::SeqCst)).contains(&found),
        "{before} pairs were there before, {found} are in it"
    );
    client.ok("insert into memtx_t values (0, 'new')");
    assert!(client.ok("select nextval('s')").value().parse::<i64>().expect("a number") > 7);
    drop(client);
    alone.restart().expect("and again");
    assert_eq!(alone.connect().ok("select v from memtx_t where id = 0").value(), "new");

    let mut copies = Cluster::default();
    for nth in 0..2 {
        let mut instance = copies.another(2);
        if nth == 0 {
            instance.take_copy(&backup);
        }
        instance.restart().expect("starts");
        copies.instances.push(instance);
    }
    copies.wait_until_healthy(2);
    assert_eq!(pairs(&mut copies.connect(1)), found);
}

#[test]
fn backup_of_a_sharded_cluster_is_consistent() {
    let mut cluster = Cluster::with_hot_tier(1);
    (0..2).for_each(|_| cluster.add_hot());
    cluster.until("hot/1: 1 copy; hot/2: 1 copy.");
    let traffic = Traffic::begin(cluster.instances[0].port(), seed());
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backup = directory.path().join("monday");
    let path = backup.to_str().expect("UTF-8");
    // The command works through an instance of any replica set.
    let reported = cluster.ask(2, &["backup", path]).expect("a backup");
    assert!(reported.contains("on all replica sets (in tiers: hot/1, hot/2)"), "{reported}");
    assert!(!directory.path().join("monday.half").exists());
    traffic.goes_on();

    let mut copy = Cluster::from_backup(&backup, 2);
    let mut client = copy.connect(0);
    let transfers = Traffic::check(&mut client);
    assert!(transfers > 20, "{transfers}");
    // The original and the restored cluster are independent.
    client.ok("update purse set amount = amount - 5 where id = 1; update box set amount = amount + 5 where id = 1");
    assert!(Traffic::check(&mut cluster.connect(0)) > transfers);

    // The restored cluster can be resized.
    copy.add_hot();
    copy.until("hot/3: 1 copy.");
    let shares = "select coalesce(string_agg(cluster || ' ' || buckets, ' ' order by cluster), '') from cairn_share \
                  where buckets = buckets_wanted and tablename = 'purse'";
    eventually(60, "the new one has its share", || client.ok(shares).value() == "hot/1 1000 hot/2 1000 hot/3 1000");
    copy.command(&["expel", "hot_1_1"]).expect("its rows can go");
    eventually(60, "the others have everything", || client.ok(shares).value() == "hot/2 1500 hot/3 1500");
    assert_eq!(Traffic::check(&mut client), transfers);

    // A failed backup names the unreachable replica set and leaves no directory that looks complete.
    drop(traffic);
    cluster.instances[1].kill();
    let missing = cluster.ask(0, &["backup", &format!("{path}2")]).expect_err("hot/1 is away");
    assert!(missing.contains("hot/1"), "{missing}");
    assert!(!directory.path().join("monday2").exists());
}

#[test]
fn restored_coordinator_does_not_use_the_original_replica_sets() {
    let founds = |key: &str, value: &str| {
        let mut cluster = Cluster::default();
        let mut instance = cluster.another(1);
        instance.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[0]));
        instance.set_parameter(key, value);
        cluster.instances.push(instance);
        cluster
    };
    let start = |cluster: &mut Cluster| {
        cluster.instances[0].restart().expect("it starts");
        cluster.leader();
    };
    let mut cold = founds("instance.tier", "cold");
    start(&mut cold);
    let known = format!("cold=127.0.0.1:{}", cold.peers[0]);
    let mut primary = founds("cluster.tiers", &known);
    start(&mut primary);
    let mut client = primary.connect(0);
    client.ok("create table old (id int primary key) in tier cold; insert into old values (1), (2)");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backup = directory.path().join("monday");
    primary.ask(0, &["backup", backup.to_str().expect("UTF-8")]).expect("a backup");

    // Start the backup with the original's configuration.
    let mut copy = founds("cluster.tiers", &known);
    copy.instances[0].take_copy(&backup);
    start(&mut copy);
    let mut own = copy.connect(0);
    assert_eq!(own.err("delete from old"), "55000");
    drop(own);
    let mut cold_copy = founds("instance.tier", "cold");
    cold_copy.instances[0].take_copy(&backup.join("tiers/cold"));
    start(&mut cold_copy);
    copy.instances[0].set_parameter("cluster.tiers", &format!("cold=127.0.0.1:{}", cold_copy.peers[0]));
    start(&mut copy);
    assert_eq!(copy.connect(0).ok("delete from old").tag, "DELETE 2");
    assert_eq!(client.ok("select count(*) from old").value(), "2");
    // The restored replica set forwards its clients to the restored coordinator.
    assert_eq!(cold_copy.connect(0).ok("select count(*) from old").value(), "0");
}
