//! Two replicas and an arbiter: either replica may fail without losing an acknowledged commit. `CAIRN_CRASHES` (3) sets
//! the number of kills.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::pairs::{self, WriteOutcomes};
use cairn_tests::{Cluster, Server, number, seed, server};

const WELL: &str = "All is well: 2 copies and an arbiter.";
/// The arbiter's index among the instances.
const ARBITER: usize = 2;

fn start() -> Cluster {
    let mut cluster = Cluster::bootstrap(2);
    for tier in ["default", "arbiter"] {
        let mut instance = cluster.another(2);
        instance.set_parameter("instance.tier", tier);
        instance.restart().expect("joins");
        cluster.instances.push(instance);
    }
    cluster.until(WELL);
    cluster
}

/// The instances to kill.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// The leader, while only the arbiter has the latest commits and the other replica lags.
    LeaderAlone,
    Leader,
    Follower,
    Arbiter,
    All,
}

const LOSSES: [Loss; 5] = [Loss::LeaderAlone, Loss::Follower, Loss::All, Loss::Leader, Loss::Arbiter];

#[test]
fn killing_either_replica_loses_no_acknowledged_commit() {
    let kills = number("CAIRN_CRASHES", 3) as usize;
    let seed = seed();
    let mut cluster = start();
    pairs::create(&cluster);
    let mut reported = WriteOutcomes::default();
    for kill in 0..kills {
        let (stop, commits) = (AtomicBool::new(false), AtomicUsize::new(0));
        let wait_for_commits = || {
            let (before, deadline) = (commits.load(Ordering::Relaxed), Instant::now() + Duration::from_secs(60));
            while commits.load(Ordering::Relaxed) < before + 5 {
                assert!(Instant::now() < deadline, "commits have stopped: {}", cluster.status());
                thread::sleep(Duration::from_millis(5));
            }
        };
        let leader = cluster.leader();
        let (loss, other) = (LOSSES[kill % LOSSES.len()], 1 - leader);
        let victims = match loss {
            Loss::LeaderAlone | Loss::Leader => vec![leader],
            Loss::Follower => vec![other],
            Loss::Arbiter => vec![ARBITER],
            Loss::All => vec![0, 1, 2],
        };
        let outcomes: Vec<WriteOutcomes> = thread::scope(|scope| {
            let writers: Vec<_> = (0..2)
                .map(|writer| {
                    let (cluster, stop, commits) = (&cluster, &stop, &commits);
                    scope.spawn(move || pairs::write(cluster, writer + 2 * kill, seed, stop, commits))
                })
                .collect();
            wait_for_commits();
            if let Loss::LeaderAlone = loss {
                cluster.instances[other].signal(libc::SIGSTOP);
                // Wait twice, because entries sent before the stop may still reach the follower.
                wait_for_commits();
                wait_for_commits();
            }
            victims.iter().for_each(|victim| cluster.instances[*victim].signal(libc::SIGKILL));
            let died = Instant::now();
            cluster.instances[other].signal(libc::SIGCONT);
            if victims.len() == 1 {
                wait_for_commits();
            }
            println!("{loss:?}: clients go on after {:?}", died.elapsed());
            stop.store(true, Ordering::Relaxed);
            writers.into_iter().map(|writer| writer.join().expect("the thread does not panic")).collect()
        });
        outcomes.into_iter().for_each(|outcomes| reported.add(outcomes));
        for victim in victims {
            cluster.instances[victim].restart().unwrap_or_else(|error| panic!("the instance did not restart: {error}"));
        }
        cluster.until(WELL);
    }
    reported.assert_durable(&cluster);
    println!("{kills} kills, {} rows", reported.committed.len());
}

#[test]
fn arbiter_role_is_reported_and_enforced() {
    let mut cluster = start();
    let mut client = cluster.connect(ARBITER);
    client.ok("create table t as select n from generate_series(1, 1000) n");
    assert_eq!(
        client.ok("select role, tier, online from cairn_instance where name = 'arbiter_1_3'").text(),
        "arbiter,arbiter,t"
    );
    assert_eq!(client.ok("select copies, copies_wanted, arbiters from cairn_replicaset").text(), "2,2,1");
    let refused = client.query("create table u (id int) in tier arbiter").expect_err("an arbiter stores no rows");
    assert_eq!(
        (refused.code.as_str(), refused.message.contains("does not store rows")),
        ("0A000", true),
        "{refused:?}"
    );
    assert!(!cluster.instances[ARBITER].data().join("shards/0/memtx").exists());

    // With three replicas the arbiter does not vote. With two it votes again.
    let mut third = cluster.another(0);
    third.restart().expect("joins");
    cluster.instances.push(third);
    cluster.command(&["copies", "3"]).expect("the command succeeds");
    cluster.until("All is well: 3 copies.");
    assert!(cluster.status().contains("  spare arbiter "), "{}", cluster.status());
    cluster.command(&["copies", "2"]).expect("the command succeeds");
    cluster.until(WELL);
    let spare =
        cluster.status().lines().find(|line| line.contains("  spare ")).map(str::to_owned).expect("the third one");
    cluster.command(&["expel", spare.split(' ').next().expect("a name")]).expect("the command succeeds");

    // One replica is lost permanently.
    let leader = cluster.leader();
    let lost = (0..4).find(|at| *at != leader && *at != ARBITER && !spare.contains(&cluster.peers[*at].to_string()));
    let lost = lost.expect("two copies were left");
    cluster.instances[lost].kill();
    cluster.until("Not reached");
    let refused = cluster.command(&["expel", "arbiter_1_3"]).expect_err("one of two would be left");
    assert!(refused.contains("the remaining online voters would not be a majority"), "{refused}");
    std::fs::remove_dir_all(cluster.instances[lost].data()).expect("removed");
    cluster.instances[lost].restart().expect("joins as a new instance");
    cluster.until(WELL);
    assert_eq!(cluster.connect(ARBITER).ok("select count(*) from t").value(), "1000");

    let arbiter = &mut cluster.instances[ARBITER];
    assert!(arbiter.terminate().success());
    refuses(arbiter, "instance.pg.read_listen", "127.0.0.1:0", "an arbiter stores no rows to read");
    arbiter.set_parameter("instance.pg.read_listen", "");
    refuses(arbiter, "instance.tier", "default", "the data directory belongs to an arbiter");
    arbiter.set_parameter("instance.tier", "arbiter");
    let recovered = server::command(&server::binary()).args(["recover", "--data-dir"]).arg(arbiter.data()).output();
    let reported = String::from_utf8_lossy(&recovered.expect("run").stderr).into_owned();
    assert!(reported.contains("is an arbiter and stores no rows"), "{reported}");
    arbiter.restart().expect("as before");
    cluster.until(WELL);

    let mut alone = Server::prepare(&["instance.tier=arbiter"]);
    assert!(alone.refused().contains("--peer must name one"));
}

fn refuses(instance: &mut Server, key: &str, value: &str, reason: &str) {
    instance.set_parameter(key, value);
    let reported = instance.refused();
    assert!(reported.contains(reason), "{key}={value}: {reported}");
}
