//! Hosted arbiters and the spreading of leaders, with the manual's recipes for data centres.

use std::sync::mpsc::{TryRecvError, channel};
use std::time::{Duration, Instant};

use cairn_tests::{Cluster, eventually};
use serde_json::Value;

/// The rows of one write, which are enough to reach every replica set.
const BATCH: usize = 40;

/// A cluster with a distributed table.
struct Deployment {
    cluster: Cluster,
    acknowledged: usize,
}

/// Returns a statement that writes one batch, and that can be repeated.
fn insert(first: usize) -> String {
    let rows = Vec::from_iter((first..first + BATCH).map(|id| format!("({id})")));
    format!("insert into t values {} on conflict do nothing", rows.join(", "))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the data centres of the online members that have a role, in the order of their replica sets.
fn centres(sets: &[Value], role: &str) -> String {
    let members = sets.iter().flat_map(|set| list(&set["instances"]));
    let found = members.filter(|member| member["role"] == role && member["online"] == true);
    found.map(|member| member["failure_domain"]["dc"].as_str().unwrap_or("?")).collect()
}

impl Deployment {
    /// Starts an instance for each tier and data centre. The table is in the tier of the last one.
    fn start(factor: usize, instances: &[(&str, &str)]) -> Self {
        let mut own = Self { cluster: Cluster::default(), acknowledged: 0 };
        instances.iter().for_each(|(tier, centre)| own.add(factor, tier, centre));
        let tier = if matches!(instances.last(), Some(("hot", _))) { "in tier hot" } else { "" };
        own.until_redundant();
        own.run(0, &format!("create table if not exists t (id int primary key, pad text) distributed by (id) {tier}"));
        eventually(120, "the table is on all shards", || {
            own.run(0, "explain table t").contains(if tier.is_empty() { "default_shards/2" } else { "On hot" })
        });
        own.write(0);
        own
    }

    fn add(&mut self, factor: usize, tier: &str, centre: &str) {
        let mut instance = self.cluster.another(factor);
        instance.set_parameter("instance.tier", tier);
        instance.set_parameter("instance.cores", "1");
        instance.set_parameter("instance.checkpoint.log_bytes", "1M");
        if tier == "default" {
            instance.set_parameter("cluster.tier.default.sharded", "true");
            instance.set_parameter("cluster.tier.hot.replication_factor", &factor.to_string());
        }
        if !centre.is_empty() {
            instance.set_parameter("instance.failure_domain", &format!("dc={centre}"));
        }
        self.cluster.admit(instance);
    }

    /// Waits until the cluster is healthy and its replica sets satisfy a condition, and returns them.
    fn until(&self, what: &str, holds: impl Fn(&[Value]) -> bool) -> Vec<Value> {
        let mut status = Value::Null;
        eventually(120, what, || {
            std::thread::sleep(Duration::from_millis(400));
            status = serde_json::from_str(&self.cluster.ask(0, &["status", "--json"]).unwrap_or_default())
                .unwrap_or_default();
            status["state"] == "healthy"
                && list(&status["rebalancing"]).is_empty()
                && holds(list(&status["replicasets"]))
        });
        list(&status["replicasets"]).to_vec()
    }

    fn until_redundant(&self) {
        let votes = |set: &Value| list(&set["instances"]).iter().map(|member| member["voter"] == true).eq([true; 3]);
        self.until("each replica set has three voters", |sets| sets.len() > 1 && sets.iter().all(votes));
    }

    /// Repeats a statement until it succeeds.
    fn run(&self, instance: usize, text: &str) -> String {
        let mut answer = None;
        eventually(120, text, || {
            answer = self.cluster.connect(instance).query(text).inspect_err(|failure| println!("{failure}")).ok();
            answer.is_some()
        });
        answer.unwrap_or_default().text()
    }

    /// Writes to every replica set, and checks that no earlier write is lost.
    fn write(&mut self, instance: usize) {
        let (first, last, began) = (self.acknowledged + 1, self.acknowledged + BATCH, Instant::now());
        self.run(instance, &insert(first));
        println!("a write through instance {instance} took {:?}", began.elapsed());
        self.acknowledged = last;
        assert_eq!(self.run(instance, "select count(*) from t"), last.to_string());
    }

    fn kill(&mut self, instances: &[usize]) {
        instances.iter().for_each(|at| self.cluster.instances[*at].kill());
    }

    fn restart(&mut self, instances: &[usize]) {
        instances.iter().for_each(|at| self.cluster.instances[*at].restart().expect("the instance restarts"));
    }

    /// Kills some instances, and then cuts them off, while one session on `survivor` writes continuously.
    fn survive(&mut self, lost: &[usize], survivor: usize) {
        for (loss, signal) in [("killed", libc::SIGKILL), ("cut off", libc::SIGSTOP)] {
            let mut client = self.cluster.connect(survivor);
            let ((running, stopped), (acknowledge, acknowledged)) = (channel::<()>(), channel());
            let mut rows = self.acknowledged;
            let writer = std::thread::spawn(move || {
                let mut longest = Duration::ZERO;
                while stopped.try_recv() == Err(TryRecvError::Empty) {
                    let began = Instant::now();
                    eventually(60, "the session writes", || client.query(&insert(rows + 1)).is_ok());
                    (rows, longest) = (rows + BATCH, longest.max(began.elapsed()));
                    acknowledge.send(()).expect("the test is waiting");
                }
                (rows, longest)
            });
            acknowledged.recv().expect("a write");
            lost.iter().for_each(|at| self.cluster.instances[*at].signal(signal));
            acknowledged.try_iter().for_each(drop);
            acknowledged.iter().nth(5).expect("further writes");
            drop(running);
            let (rows, longest) = writer.join().expect("the writer ends");
            println!("instances {lost:?} {loss}: the longest write took {longest:?}");
            self.acknowledged = rows;
            match signal {
                libc::SIGKILL => self.restart(lost),
                _ => lost.iter().for_each(|at| self.cluster.instances[*at].signal(libc::SIGCONT)),
            }
            self.until_redundant();
            self.until("the leaders are spread", |sets| {
                let (leaders, followers) = (centres(sets, "leader"), centres(sets, "follower"));
                let counts = || leaders.chars().chain(followers.chars()).map(|centre| leaders.matches(centre).count());
                counts().max() <= counts().min().map(|fewest| fewest + 1)
            });
            assert_eq!(self.run(survivor, "select count(*) from t"), rows.to_string());
        }
    }

    fn hosted(&self, instance: usize) -> usize {
        std::fs::read_dir(self.cluster.instances[instance].data().join("arbiters")).map_or(0, Iterator::count)
    }
}

#[test]
fn two_data_centres_and_an_arbiter_survive_the_loss_of_either() {
    let mut own = Deployment::start(2, &[("default", "a"), ("default", "b"), ("hot", "a"), ("hot", "b")]);
    own.cluster.until("start an instance with --tier arbiter in another dc");
    own.add(2, "arbiter", "c");
    own.until("the arbiters move to the third data centre", |sets| centres(sets, "arbiter") == "cc");
    eventually(60, "expelled arbiters delete their logs", || (0..5).map(|at| own.hosted(at)).eq([0, 0, 0, 0, 1]));
    own.until("the leaders are apart", |sets| ["ab", "ba"].contains(&centres(sets, "leader").as_str()));

    // Only the arbiter's log, compacted and recovered, can give these rows to the other data centre.
    own.kill(&[1, 3]);
    own.write(0);
    own.run(0, "update t set pad = (select string_agg(md5('x' || k), '') from generate_series(1, 3750) k)");
    own.kill(&[0, 2, 4]);
    own.restart(&[4, 1, 3]);
    own.write(3);
    assert_eq!(own.run(3, "select count(pad) from t"), (2 * BATCH).to_string());
    own.restart(&[0, 2]);
    own.until("the leaders are apart again", |sets| ["ab", "ba"].contains(&centres(sets, "leader").as_str()));
}

#[test]
#[ignore = "make data-centres"]
fn four_instances_survive_the_loss_of_any() {
    let mut own = Deployment::start(2, &[("default", ""); 4]);
    (0..4).for_each(|lost| own.survive(&[lost], 3 - lost));
}

#[test]
#[ignore = "make data-centres"]
fn three_data_centres_survive_the_loss_of_any() {
    let mut own = Deployment::start(3, &["a", "b", "c", "a", "b", "c"].map(|centre| ("default", centre)));
    for lost in 0..3 {
        own.survive(&[lost, lost + 3], (lost + 1) % 3);
    }
}

#[test]
#[ignore = "make data-centres"]
fn a_lost_arbiter_is_replaced_and_a_chosen_leader_stays() {
    let mut own =
        Deployment::start(2, &[("default", "a"), ("default", "b"), ("arbiter", "c"), ("hot", "a"), ("hot", "b")]);
    let sets = own.until("the leaders are apart", |sets| ["ab", "ba"].contains(&centres(sets, "leader").as_str()));
    let crowded = if centres(&sets[..1], "leader") == "a" { "hot_1_1" } else { "hot_1_2" };
    own.cluster.ask(0, &["transfer-leadership", crowded]).expect("the follower takes over");
    own.kill(&[2]);
    own.write(0);
    std::fs::remove_dir_all(own.cluster.instances[2].data().join("arbiters")).expect("it has hosted an arbiter");
    own.restart(&[2]);
    eventually(120, "it hosts a new arbiter", || own.hosted(2) == 1);
    // The replacement takes more rounds of the balancer than a transfer would.
    assert_eq!(own.until("the new arbiter votes", |sets| centres(sets, "arbiter") == "cc")[1]["leader"], crowded);
    own.survive(&[0, 3], 4);
}

#[test]
#[ignore = "make data-centres"]
fn two_data_centres_and_an_arbiter_keep_writing() {
    let mut own = Deployment::start(
        2,
        &[("default", "a"), ("default", "b"), ("arbiter", "c"), ("default", "a"), ("default", "b")],
    );
    own.survive(&[0, 3], 4);
    own.survive(&[1, 4], 3);
    own.survive(&[2], 3);
}

#[test]
#[ignore = "make data-centres"]
fn an_arbiter_catches_up_by_snapshot() {
    let mut own =
        Deployment::start(2, &[("default", "a"), ("default", "b"), ("arbiter", "c"), ("hot", "a"), ("hot", "b")]);
    own.kill(&[2]);
    (0..4).for_each(|round| {
        drop(own.run(
            3,
            &format!("update t set pad = (select string_agg(md5('{round}' || k), '') from generate_series(1, 2500) k)"),
        ))
    });
    // After a restart, a replica's log begins at its last checkpoint.
    own.kill(&[3, 4]);
    own.restart(&[2, 3, 4]);
    eventually(60, "the arbiter catches up", || {
        own.cluster.instances[2].stderr().contains("restarting to install a snapshot")
    });
    own.until_redundant();
    own.survive(&[3], 4);
}

#[test]
#[ignore = "make data-centres"]
fn instances_of_one_failure_domain_wait_for_another() {
    let mut own = Deployment { cluster: Cluster::default(), acknowledged: 0 };
    (0..2).for_each(|_| own.add(2, "default", "a"));
    own.cluster.until("1 of 2 replicas: start more instances with --peer, in other failure domains.");
    own.run(1, "create table t (id int primary key, pad text) distributed by (id)");
    own.write(1);
    (0..2).for_each(|_| own.add(2, "default", "b"));
    own.until_redundant();
    own.write(3);
}
