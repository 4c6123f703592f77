//! Administrative commands: status for monitors, leadership transfer, expel, and the placement of new instances.

use std::thread;

use cairn_tests::{Cluster, eventually, server};
use serde_json::{Value, json};

/// The outcome of a command.
#[derive(Debug)]
struct Outcome {
    code: i32,
    stdout: String,
    stderr: String,
}

fn run(cluster: &Cluster, instance: usize, arguments: &[&str]) -> Outcome {
    let peer = format!("127.0.0.1:{}", cluster.peers[instance]);
    let output = server::command(&server::binary()).args(arguments).args(["--peer", &peer]).output();
    let output = output.expect("the cairn binary runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Outcome {
        code: output.status.code().expect("no signal"),
        stdout: text(&output.stdout),
        stderr: text(&output.stderr),
    }
}

/// The exit code and the document of `cairn status --json --check`.
fn status(cluster: &Cluster, instance: usize) -> (i32, Value) {
    let outcome = run(cluster, instance, &["status", "--json", "--check"]);
    (outcome.code, serde_json::from_str(&outcome.stdout).unwrap_or_else(|error| panic!("{error}: {outcome:?}")))
}

/// Waits for a problem, and returns the status that reports it.
fn until_problem(cluster: &Cluster, instance: usize, code: &str) -> (i32, Value) {
    let mut found = (0, Value::Null);
    eventually(60, code, || {
        found = status(cluster, instance);
        found.1["problems"][0]["code"] == code
    });
    found
}

/// One field of each instance of a replica set.
fn column(set: &Value, field: &str) -> Value {
    set["instances"].as_array().expect("a list").iter().map(|instance| instance[field].clone()).collect()
}

fn leader(cluster: &Cluster, instance: usize, set: usize) -> Value {
    status(cluster, instance).1["replicasets"][set]["leader"].clone()
}

/// Instance 0 is the primary replica set. Instances 1 to 3 are `hot/1` and store the 100 rows of table `t`.
fn with_hot_set() -> Cluster {
    let mut cluster = Cluster::with_hot_tier(3);
    (0..3).for_each(|_| cluster.add_hot());
    cluster.until("All is well: 1 copy; hot/1: 3 copies.");
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 100)");
    cluster
}

fn assert_rows(cluster: &Cluster, instance: usize) {
    eventually(60, "all rows are readable", || {
        cluster.connect(instance).query("select count(*) from t").is_ok_and(|answer| answer.value() == "100")
    });
}

fn join(cluster: &mut Cluster, tier: &str) {
    let mut instance = cluster.another(0);
    instance.set_parameter("instance.tier", tier);
    cluster.admit(instance);
}

fn refused_join(cluster: &mut Cluster, tier: &str) -> String {
    let mut instance = cluster.another(0);
    cluster.peers.pop();
    instance.set_parameter("instance.tier", tier);
    instance.refused()
}

#[test]
fn status_follows_a_replica_set_from_healthy_to_lost_and_recovered() {
    let mut cluster = with_hot_set();
    let (code, healthy) = status(&cluster, 2);
    assert_eq!((code, &healthy["state"], &healthy["problems"]), (0, &json!("healthy"), &json!([])), "{healthy:#}");
    let (primary, hot) = (&healthy["replicasets"][0], &healthy["replicasets"][1]);
    assert_eq!(
        json!([primary["name"], primary["primary"], primary["leader"]]),
        json!(["default_1", true, "default_1_1"])
    );
    assert_eq!(
        json!([hot["name"], hot["tier"], hot["replication_factor"], hot["replicas_online"]]),
        json!(["hot/1", "hot", 3, 3])
    );
    assert_eq!(hot["instances"][0]["iproto_address"], format!("127.0.0.1:{}", cluster.peers[1]));
    let text = cluster.status();
    let line = text.lines().find(|line| line.starts_with("hot_1_2")).expect("a line for each instance");
    assert!(line.split_whitespace().skip(6).eq(["hot", "hot/1"]), "{text}");

    cluster.instances[1].kill();
    let (code, degraded) = until_problem(&cluster, 0, "instances_offline");
    assert_eq!(
        (code, &degraded["state"], &degraded["problems"][0]["replicaset"]),
        (3, &json!("degraded"), &json!("hot/1"))
    );

    cluster.instances[2].kill();
    let (code, lost) = until_problem(&cluster, 0, "no_majority");
    assert_eq!((code, column(&lost["replicasets"][1], "online")), (4, json!([false, false, true])), "{lost:#}");
    let plain = run(&cluster, 0, &["status"]);
    assert_eq!(plain.code, 0, "only --check changes the exit code");
    assert!(
        plain.stdout.contains("stop hot_1_3 and run `cairn recover`") && !plain.stdout.contains("expel"),
        "{plain:?}"
    );
    // If the last instance was the leader, it gives another reason until it has stepped down.
    eventually(60, "the refusal names `cairn recover`", || {
        let refused = cluster.ask(0, &["expel", "hot_1_1"]).expect_err("a majority must agree");
        refused.contains("replica set hot/1 has no leader") && refused.contains("cairn recover")
    });

    cluster.instances[3].kill();
    assert_eq!(until_problem(&cluster, 0, "unreachable").0, 4);
    let error = cluster.connect(0).query("table t").expect_err("the rows are unavailable");
    assert!(error.code == "08000" && !error.message.contains("--peer"), "{error:?}");
    assert!(error.message.contains("replica set \"hot/1\""), "{error:?}");

    let mut recover = server::command(&server::binary());
    let recovered = recover.args(["recover", "--force", "--data-dir"]).arg(cluster.instances[3].data()).output();
    assert!(recovered.expect("the cairn binary runs").status.success());
    cluster.instances[3].restart().expect("it starts alone");
    assert_rows(&cluster, 0);
    for name in ["hot_1_1", "hot_1_2"] {
        cluster.ask(0, &["expel", name]).expect("the replica set has a leader again");
    }
    assert_eq!(until_problem(&cluster, 0, "under_replicated").0, 3);
}

#[test]
fn status_lists_the_instances_of_a_primary_replica_set_without_a_majority() {
    let mut cluster = Cluster::start_with(3, &[("cluster.tier.hot.replication_factor", "1")]);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy.");
    cluster.instances[1..3].iter_mut().for_each(server::Server::kill);
    // The leader steps down after an election timeout. From then on each command first waits for an election.
    let (plain, (code, through_tier)) = thread::scope(|scope| {
        let through_tier = scope.spawn(|| {
            let mut statuses = (0..1_000).map(|_| status(&cluster, 3));
            statuses.find(|(_, status)| status["replicasets"][0]["leader"].is_null()).expect("it steps down")
        });
        let plain = (0..1_000).map(|_| run(&cluster, 0, &["status"])).find(|outcome| outcome.code != 0);
        (plain.expect("it steps down"), through_tier.join().expect("the thread does not panic"))
    });
    assert_eq!(plain.code, 1, "{plain:?}");
    assert!(plain.stderr.contains("no leader elected"), "{plain:?}");
    assert!(
        plain.stdout.contains("1 of 3 voters running") && plain.stdout.contains("stop default_1_1 and run"),
        "{plain:?}"
    );
    let primary = &through_tier["replicasets"][0];
    assert_eq!((code, &primary["leader"], column(primary, "online")), (4, &Value::Null, json!([true, false, false])));
    assert_eq!(through_tier["problems"][0]["code"], "no_majority");
    assert_eq!(through_tier["replicasets"][1]["name"], "hot/1");
}

#[test]
fn status_checks_the_replica_sets_in_cluster_tiers() {
    let mut cold = Cluster::start_with(2, &[("instance.tier", "cold")]);
    let tiers = format!("cold=127.0.0.1:{}", cold.peers[0]);
    let cluster = Cluster::start_with(2, &[("cluster.tiers", &tiers)]);
    cluster.connect(0).ok("create table t (id int primary key) in tier cold");
    cluster.until("All is well: 2 copies.");
    cold.instances.iter_mut().for_each(server::Server::kill);
    let (code, down) = until_problem(&cluster, 0, "unreachable");
    assert_eq!((code, &down["problems"][0]["replicaset"]), (4, &json!("cold")));
}

#[test]
fn leadership_of_the_primary_replica_set_is_transferred() {
    let mut cluster = Cluster::start(3);
    cluster.connect(0).ok("create table t as select generate_series(1, 100) id");
    for name in ["default_1_3", "default_1_2", "default_1_2"] {
        cluster.ask(0, &["transfer-leadership", name]).expect("it is a follower, or leads already");
        assert_eq!(leader(&cluster, 0, 0), name);
        assert_rows(&cluster, 0);
    }
    let answer = cluster.ask(2, &["transfer-leadership"]).expect("there are followers");
    assert!(answer.contains("from default_1_2 to"), "{answer}");
    assert_ne!(leader(&cluster, 0, 0), "default_1_2");

    cluster.ask(0, &["transfer-leadership", "default_1_1"]).expect("it is online");
    join(&mut cluster, "default");
    join(&mut cluster, "arbiter");
    cluster.wait_until_healthy(3);
    cluster.instances[2].kill();
    cluster.until("Not reached: default_1_3.");
    for (arguments, reason) in [
        (&["default_1_3"][..], "it is offline"),
        (&["arbiter_1_5"], "it is an arbiter"),
        (&["unknown"], "instance unknown does not exist"),
        (&["--replicaset", "hot/1"], "replica set hot/1 does not exist"),
    ] {
        let refused = cluster.ask(0, &[&["transfer-leadership"], arguments].concat()).expect_err("it cannot lead");
        assert!(refused.contains(reason), "{arguments:?}: {refused}");
    }
    assert_eq!(leader(&cluster, 0, 0), "default_1_1");
}

#[test]
fn the_leader_of_the_primary_replica_set_is_expelled() {
    let cluster = Cluster::start(2);
    cluster.connect(0).ok("create table t as select generate_series(1, 100) id");
    cluster.ask(0, &["transfer-leadership", "default_1_1"]).expect("it is online");
    let expelled = run(&cluster, 0, &["expel", "default_1_1"]);
    assert_eq!((expelled.code, expelled.stdout.as_str()), (0, "done\n"), "{expelled:?}");
    assert!(expelled.stderr.contains("WARNING: the data now has 1 of 2 replicas"), "{expelled:?}");
    assert_eq!(column(&status(&cluster, 1).1["replicasets"][0], "name"), json!(["default_1_2"]));
    assert_rows(&cluster, 1);
    for command in [&["expel", "default_1_2"][..], &["transfer-leadership"]] {
        let refused = cluster.ask(1, command).expect_err("it is the only instance");
        assert!(refused.contains("follower"), "{refused}");
    }
}

#[test]
fn the_leader_of_a_tier_is_changed_and_expelled() {
    let cluster = with_hot_set();
    cluster.ask(2, &["transfer-leadership", "hot_1_3"]).expect("it is a follower");
    assert_eq!(leader(&cluster, 0, 1), "hot_1_3");
    cluster.ask(0, &["transfer-leadership", "--replicaset", "hot/1"]).expect("it has followers");
    let name = leader(&cluster, 0, 1).as_str().expect("a leader").to_owned();
    assert_ne!(name, "hot_1_3");
    let refused = cluster.ask(0, &["transfer-leadership", "default_1_1", "--replicaset", "hot/1"]);
    assert!(refused.expect_err("another replica set").contains("not a member of replica set hot/1"));

    let expelled = run(&cluster, 0, &["expel", &name]);
    assert_eq!(expelled.code, 0, "{expelled:?}");
    assert!(expelled.stderr.contains("WARNING: the rows of hot/1 now have 2 of 3 replicas"), "{expelled:?}");
    assert!(!cluster.status().contains(&name));
    assert_rows(&cluster, 0);
}

#[test]
fn a_new_instance_replaces_a_dead_one_before_that_is_expelled() {
    let mut cluster = with_hot_set();
    cluster.instances[1].kill();
    cluster.add_hot();
    let replaced = status(&cluster, 0).1;
    assert_eq!(replaced["replicasets"][2], Value::Null, "{replaced:#}");
    let expelled = run(&cluster, 0, &["expel", "hot_1_1"]);
    assert_eq!((expelled.code, expelled.stderr.as_str()), (0, ""));
    cluster.until("All is well: 1 copy; hot/1: 3 copies.");
    assert_rows(&cluster, 0);

    // An instance that has begun a replica set can be moved to one that lacks a replica.
    cluster.add_hot();
    cluster.ask(0, &["expel", "hot_1_2"]).expect("two replicas remain");
    cluster.until("It receives no rows until it is complete. To move one of its instances to hot/1");
}

#[test]
fn an_unknown_tier_is_refused() {
    let mut cluster = Cluster::with_hot_tier(1);
    let refused = refused_join(&mut cluster, "hto");
    assert!(refused.contains("tier \"hto\" does not exist (known tiers: default, hot)"), "{refused}");
    assert!(!cluster.status().contains("hto"));
}

#[test]
fn a_tier_with_replica_sets_outlives_its_configuration() {
    let tiers = "{hot: {replication_factor: 2}, compute: {replication_factor: 1, bucket_count: 0}}";
    let mut cluster = Cluster::start_with(1, &[("cluster.tier", tiers)]);
    ["hot", "compute"].into_iter().for_each(|tier| join(&mut cluster, tier));
    cluster.instances[0].set_parameter("cluster.tier", "{}");
    cluster.instances[0].restart().expect("it starts without tiers in its configuration");
    cluster.add_hot();
    cluster.until("All is well: 1 copy; hot/1: 2 copies; compute/1: 1 copy.");
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key) in tier hot");
    assert_eq!(client.err("create table u (id int primary key) in tier compute"), "55000");
}
