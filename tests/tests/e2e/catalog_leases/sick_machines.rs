//! Machines that fail in part: a stalled disk, a clock that jumps, a broken link. Each fault lasts until the cluster
//! serves again, so no test depends on a time. They print the times, which `make sick-machines` shows.
//!
//! The cluster is the manual's. `i1` and `i2` have the catalog and the first shard, and `i3` and `i4` the second.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use cairn_tests::faults::{Fault, Faults};
use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Cluster, eventually, number};
use serde_json::Value;

use super::network::{Network, Partition};
use super::transfers::{SCHEMA, Transfers};

const ALL: [usize; 4] = [0, 1, 2, 3];
const RETRYABLE: [&str; 8] = ["40001", "40P01", "40003", "08000", "08006", "57P01", "57P03", "lost"];
/// The newest commit timestamp, in seconds since 1970.
const TIMESTAMP: &str = "cairn_tx() / 4096e6 + 946684800";
pub(super) const STALL: Fault = Fault { operation: "sync", answer: "stall", first: 1, count: 0, pattern: "*" };

fn parameters(instance: usize) -> Vec<String> {
    let own = [format!("instance.name=i{}", instance + 1), "instance.cores=1".to_owned()];
    let founder = ["cluster.default_replication_factor=2", "cluster.tier.default.sharded=true"];
    own.into_iter().chain(founder.into_iter().filter(|_| instance == 0).map(str::to_owned)).collect()
}

pub(super) fn start_locally() -> (Cluster, Vec<Faults>) {
    let (mut cluster, mut faults) = (Cluster::default(), Vec::new());
    for number in ALL {
        let mut instance = cluster.another(2);
        parameters(number)
            .iter()
            .filter_map(|it| it.split_once('='))
            .for_each(|(key, value)| instance.set_parameter(key, value));
        instance.set_parameter("instance.wal.device", "portable");
        faults.push(Faults::new(&mut instance));
        cluster.admit(instance);
    }
    fill(&cluster, || status(&cluster, 0));
    (cluster, faults)
}

pub(super) fn start_in(network: &Network) -> Cluster {
    let start = |number| network.start(number, &Vec::from_iter(parameters(number).iter().map(String::as_str)));
    let cluster = Cluster { instances: ALL.map(start).into(), peers: Vec::new() };
    fill(&cluster, || status_in(network, 0));
    cluster
}

/// Waits until the leaders are spread and every set has its arbiter, and creates the tables.
fn fill(cluster: &Cluster, status: impl Fn() -> Value) {
    eventually(120, "the cluster is complete", || {
        let status = status();
        let leads = |machine: &Value| machine["leads"].as_array().map_or(0, Vec::len);
        let machines = status["machines"].as_array().cloned().unwrap_or_default();
        status["state"] == "healthy" && machines.len() == 4 && machines.iter().filter(|it| leads(it) == 1).count() == 3
    });
    cluster.connect(0).ok(&SCHEMA.replace(" in tier hot", ""));
    cluster.connect(0).ok("create table note (id int)");
}

pub(super) fn status(cluster: &Cluster, instance: usize) -> Value {
    serde_json::from_str(&cluster.ask(instance, &["status", "--json"]).unwrap_or_default()).unwrap_or_default()
}

pub(super) fn status_in(network: &Network, instance: usize) -> Value {
    serde_json::from_str(&network.ask(instance, &["status", "--json"])).unwrap_or_default()
}

/// Returns the position of the instance that leads a replica set.
pub(super) fn leader_of(status: &Value, set: &str) -> usize {
    let machines = status["machines"].as_array().expect("a leader has answered");
    let leader =
        machines.iter().find(|machine| machine["leads"].as_array().is_some_and(|sets| sets.contains(&set.into())));
    let name = leader.and_then(|machine| machine["name"].as_str()).unwrap_or_else(|| panic!("{status:#}"));
    name[1..].parse::<usize>().expect("a number") - 1
}

/// Waits until the status has a problem with this code, whose message names these instances.
#[track_caller]
pub(super) fn until_reported(status: impl Fn() -> Value, code: &str, instances: &[usize]) {
    let names = |message: &str| instances.iter().all(|instance| message.contains(&format!("i{}", instance + 1)));
    let matches = |problem: &Value| problem["code"] == code && problem["message"].as_str().is_some_and(names);
    eventually(60, code, || status()["problems"].as_array().is_some_and(|problems| problems.iter().any(matches)));
}

/// Returns how long all these instances take to serve again. Commits from before the fault do not count.
fn time_to_serve(transfers: &Transfers, instances: &[usize]) -> Duration {
    let began = Instant::now();
    sleep(Duration::from_millis(500));
    transfers.until_served(instances, Instant::now());
    began.elapsed()
}

fn others(instance: usize) -> Vec<usize> {
    ALL.into_iter().filter(|other| *other != instance).collect()
}

#[test]
fn a_leader_whose_disk_stalls_is_replaced() {
    let (cluster, faults) = start_locally();
    let transfers = Transfers::start(&cluster);
    for set in
        ["default_shards/2", "default_shards/1", "default_1"].into_iter().take(number("CAIRN_ROUNDS", 1) as usize)
    {
        transfers.go_on();
        let sick = leader_of(&status(&cluster, 0), set);
        faults[sick].arm(&STALL);
        if set == "default_1" {
            // An idle disk shows no stall.
            cluster.connect(sick).ask("insert into note values (1)");
            let began = Instant::now();
            eventually(60, "another instance leads", || leader_of(&status(&cluster, 3), set) != sick);
            println!("the catalog leader's disk stalls: replaced after {:.1?}", began.elapsed());
        }
        println!(
            "the disk of the leader of {set} stalls: served after {:.1?}",
            time_to_serve(&transfers, &others(sick))
        );
        until_reported(|| status(&cluster, others(sick)[0]), "disk_stalled", &[sick]);
        assert!(cluster.instances[sick].stderr().contains("the disk has stalled"));
        let stalled =
            "select labels->>'machine' from cairn_metric where name = 'cairn_machine_disk_stalled' and value = 1";
        let is_named =
            |mut client: Client| client.query(stalled).is_ok_and(|rows| rows.text() == format!("i{}", sick + 1));
        eventually(60, "the metrics name the disk", || is_named(cluster.connect(others(sick)[0])));
        faults[sick].disarm();
        cluster.until("All is well");
    }
    transfers.check(&mut cluster.connect(0), &RETRYABLE);
}

#[test]
fn disks_that_are_all_slow_cause_no_election() {
    let (mut cluster, mut faults) = (Cluster::default(), Vec::new());
    for _ in 0..3 {
        let mut instance = cluster.another(3);
        instance.set_parameter("instance.wal.device", "portable");
        instance.set_parameter("cluster.election_timeout_ms", "2000");
        faults.push(Faults::new(&mut instance));
        cluster.admit(instance);
    }
    cluster.wait_until_healthy(3);
    let mut client = cluster.connect(cluster.leader());
    faults.iter().for_each(|faults| faults.arm(&STALL));
    client.ask("create table t (id int)");
    let wait = || status(&cluster, 0)["machines"][0]["disk_wait_seconds"].as_f64();
    eventually(60, "the disks stall for longer than a hand-over would wait", || wait() > Some(5.0));
    faults.iter().for_each(Faults::disarm);
    cluster.until("All is well");
    assert!(cluster.instances.iter().all(|instance| !instance.stderr().contains("transferring leadership")));
}

/// Returns the seconds by which the newest commit timestamp is ahead of the clock.
fn timestamp_lead(client: &mut Client) -> f64 {
    client.ok("update account set balance = balance + 1 where id > 100");
    client.ok("insert into note values (1)");
    client.ok(&format!("select {TIMESTAMP} - extract(epoch from now())")).value().parse().expect("a number")
}

#[test]
fn a_clock_that_jumps_reaches_no_timestamp() {
    let (cluster, faults) = start_locally();
    let (transfers, sick) = (Transfers::start(&cluster), leader_of(&status(&cluster, 0), "default_shards/2"));
    for seconds in [600, -600] {
        faults[sick].set_clock_ahead(seconds);
        until_reported(|| status(&cluster, 0), "clock_offset", &[sick]);
        transfers.go_on();
        sleep(Duration::from_secs(3));
        faults[sick].set_clock_ahead(0);
        cluster.until("All is well");
    }
    transfers.check(&mut cluster.connect(0), &RETRYABLE);
    assert!(timestamp_lead(&mut cluster.connect(0)) < 300.0);
    println!("after a clock was 600 s wrong, a commit takes {:.1?}", commit_time(&mut cluster.connect(0)));
}

fn commit_time(client: &mut Client) -> Duration {
    let began = Instant::now();
    (101..=120).for_each(|id| drop(client.query(&format!("update account set balance = balance + 1 where id = {id}"))));
    began.elapsed() / 20
}

#[test]
fn timestamps_in_the_future_do_not_delay_commits() {
    let (mut cluster, faults) = start_locally();
    // A step on which all machines agree is followed.
    faults.iter().for_each(|faults| faults.set_clock_ahead(600));
    // The leaders of the shards assign the timestamps, and each instance follows independently.
    let has_followed = || cluster.instances.iter().all(|it| it.stderr().contains("moved this instance's time"));
    eventually(60, "all instances follow the step", has_followed);
    eventually(60, "a commit has the new time", || cluster.connect(0).query("update account set balance = 0").is_ok());
    cluster.instances.iter_mut().for_each(|instance| instance.kill());
    faults.iter().for_each(|faults| faults.set_clock_ahead(0));
    cluster.instances.iter_mut().for_each(|instance| instance.restart().expect("the instance starts"));
    let is_repaired = || cluster.instances.iter().any(|it| it.stderr().contains("now advance at half speed"));
    eventually(60, "the catalog leader sets a meeting time", is_repaired);
    let transfers = Transfers::start(&cluster);
    transfers.go_on();
    let mut client = cluster.connect(0);
    transfers.check(&mut client, &RETRYABLE);
    // Without the meeting time, only the counter of the timestamps would advance.
    let time = &format!("select {TIMESTAMP}");
    client.ok("insert into note values (1)");
    let first: f64 = client.ok(time).value().parse().expect("a number");
    eventually(60, "the timestamps advance", || {
        client.ok("insert into note values (2)");
        client.ok(time).value().parse::<f64>().is_ok_and(|later| later > first + 0.3)
    });
    assert!(timestamp_lead(&mut client) > 300.0);
    println!("with timestamps 600 s ahead, a commit takes {:.1?}", commit_time(&mut client));
}

#[test]
fn one_command_plans_the_recovery_of_all_replica_sets() {
    let (mut cluster, _faults) = start_locally();
    assert_eq!(
        cluster.ask(1, &["recover", "--plan"]).expect("a plan").trim(),
        "Nothing needs recovery: all instances respond."
    );
    let needed = |status: &Value| {
        Vec::from_iter(status["machines"].as_array().into_iter().flatten().map(|it| it["needed_by"].to_string()))
    };
    assert_eq!(needed(&status(&cluster, 0)), ["[]"; 4]);
    cluster.connect_accepted(3).ok("update account set balance = 7");
    // The survivors must have that commit.
    cluster.connect_accepted(1);
    eventually(60, "all replicas are current", || {
        !cluster.status().lines().any(|line| line.contains(" online ") && !line.contains(" online  0 "))
    });
    let host_of_arbiter = if cluster.status().contains("default_1@i3") { 2 } else { 3 };
    [0, host_of_arbiter].into_iter().for_each(|lost| cluster.instances[lost].kill());
    let plan = cluster.ask(1, &["recover", "--plan"]).expect("a plan");
    println!("{plan}");
    for step in plan
        .lines()
        .filter_map(|line| line.split_once(". ").filter(|(number, _)| number.len() == 1))
        .map(|(_, step)| step)
    {
        if let Some(name) = step.strip_prefix("Stop i").and_then(|rest| rest.split_once(", run `cairn recover")) {
            let instance = &mut cluster.instances[name.0.parse::<usize>().expect("a number") - 1];
            instance.kill();
            assert!(
                command(&binary())
                    .args(["recover", "--force", "--data-dir"])
                    .arg(instance.data())
                    .status()
                    .is_ok_and(|it| it.success())
            );
            instance.restart().expect("the survivor starts");
        } else if let Some(arguments) = step.strip_prefix("Run `cairn ").and_then(|rest| rest.strip_suffix("`.")) {
            let expel = || command(&binary()).args(arguments.split(' ')).status().is_ok_and(|it| it.success());
            eventually(90, step, expel);
        } else {
            assert!(step.starts_with("Start ") && !step.contains("--tier"), "{step}");
            let count = step.split(' ').nth(1).and_then(|count| count.parse().ok()).unwrap_or(1);
            for _ in 0..count {
                let mut instance = cluster.another(0);
                instance.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.peers[1]));
                instance.set_parameter("instance.cores", "1");
                cluster.admit(instance);
            }
        }
    }
    eventually(120, "the cluster is healthy", || status(&cluster, 1)["state"] == "healthy");
    eventually(60, "all rows are back", || {
        cluster.connect(1).query("select sum(balance) from account").is_ok_and(|sum| sum.value() == "840")
    });
}

#[test]
#[ignore = "needs network namespaces: make sick-machines"]
fn every_instance_serves_around_a_broken_link() {
    let Some(network) = Network::enter(4) else { return };
    let cluster = start_in(&network);
    let transfers = Transfers::start(&cluster);
    let links = [(0, 2, false), (2, 0, true), (0, 3, true), (1, 2, false), (0, 1, false), (3, 2, true)];
    for (from, to, is_one_way) in links {
        transfers.go_on();
        let partition = Partition::between(&[from], &[to], is_one_way);
        let taken = time_to_serve(&transfers, &ALL);
        // The catalog lease lasts ten seconds.
        sleep(Duration::from_secs(12));
        let later = time_to_serve(&transfers, &ALL);
        println!(
            "i{} loses its link to i{}: all serve after {taken:.1?}, and later after {later:.1?}",
            from + 1,
            to + 1
        );
        if from == 0 && to == 2 {
            until_reported(|| status_in(&network, 1), "link_broken", &[from, to]);
            println!("{}", network.ask(1, &["status"]));
        }
        drop(partition);
        eventually(60, "the cluster is healthy", || status_in(&network, 0)["state"] == "healthy");
    }
    transfers.check(&mut cluster.connect(0), &RETRYABLE);
}

#[test]
#[ignore = "needs network namespaces: make sick-machines"]
fn service_returns_after_a_partition() {
    let Some(network) = Network::enter(4) else { return };
    let cluster = start_in(&network);
    let transfers = Transfers::start(&cluster);
    for seconds in [30, 13] {
        transfers.go_on();
        let partitions = [0, 1, 2].map(|instance| Partition::between(&[instance], &ALL[instance + 1..], false));
        sleep(Duration::from_secs(seconds));
        drop(partitions);
        println!(
            "after a partition of {seconds} s, all serve after {:.1?}",
            transfers.until_served(&ALL, Instant::now())
        );
    }
    transfers.check(&mut cluster.connect(0), &RETRYABLE);
}

#[test]
#[ignore = "needs network namespaces: make sick-machines"]
fn no_statement_waits_for_ever_for_an_unreachable_instance() {
    let Some(network) = Network::enter(4) else { return };
    let cluster = start_in(&network);
    let mut client = cluster.connect(0);
    client.ok("begin; alter table account add column n int");
    let (partition, began) = (Partition::between(&[0, 1], &[2, 3], false), Instant::now());
    let failure = client.query("commit").expect_err("a replica set is unreachable");
    println!("COMMIT fails with {} after {:.1?}", failure.code, began.elapsed());
    assert!(RETRYABLE.contains(&failure.code.as_str()), "{failure:?}");
    drop(partition);
    eventually(60, "the cluster is healthy", || status_in(&network, 0)["state"] == "healthy");

    let leader = leader_of(&status_in(&network, 0), "default_1");
    let mut clients = Vec::from_iter(others(leader).into_iter().map(|instance| cluster.connect_accepted(instance)));
    clients.iter_mut().for_each(|client| drop(client.ok("insert into note values (1)")));
    let (_partition, began) = (Partition::between(&[leader], &others(leader), false), Instant::now());
    thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(move || {
                let code = client.query("insert into note values (2)").err().map(|failure| failure.code);
                println!("with the catalog leader isolated, INSERT answers {code:?} after {:.1?}", began.elapsed());
                assert!(code.is_none_or(|code| RETRYABLE.contains(&code.as_str())));
            });
        }
    });
    eventually(60, "a new leader serves", || cluster.connect(3).query("insert into note values (3)").is_ok());
    println!("a new catalog leader has committed after {:.1?}", began.elapsed());
}

/// `CAIRN_SECONDS` is the duration.
#[test]
#[ignore = "takes long: make sick-machines"]
fn saturated_processors_cause_no_election() {
    let (cluster, _faults) = start_locally();
    let terms = || {
        Vec::from_iter(
            status(&cluster, 0)["replicasets"].as_array().into_iter().flatten().map(|set| set["term"].clone()),
        )
    };
    let (transfers, before, is_done) = (Transfers::start(&cluster), terms(), AtomicBool::new(false));
    thread::scope(|scope| {
        for _ in 0..2 * thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while !is_done.load(SeqCst) {
                    std::hint::spin_loop()
                }
            });
        }
        sleep(Duration::from_secs(number("CAIRN_SECONDS", 60)));
        is_done.store(true, SeqCst);
    });
    assert!(before.len() == 3 && terms() == before, "{before:?}, then {:?}", terms());
    transfers.check(&mut cluster.connect(0), &["40001"]);
}
