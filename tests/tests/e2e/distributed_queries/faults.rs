//! Interruptions, lost instances and skew.

use std::time::Duration;

use cairn_tests::client::cancel;
use cairn_tests::{Client, Cluster, Server, eventually};

use super::{ALWAYS, JOIN, create_two_tables, on_workers, start, two_tables};

/// Joins 10^12 rows if each table has a thousand.
const ENDLESS: &str = "select sum(a.k + b.k + c.k + d.k) from a join b using (n) join a c using (n) join b d using (n)";

/// Returns the CPU time of an instance's threads for distributed queries, or `None` if it has no such threads.
fn stage_cpu_time(instance: &Server) -> Option<Duration> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", instance.pid())).expect("the process exists");
    let times = threads.flatten().filter_map(|thread| {
        let read = |file: &str| std::fs::read_to_string(thread.path().join(file)).ok();
        read("comm").filter(|name| name.trim_end() == "analytics-stage")?;
        read("schedstat")?.split(' ').next()?.parse().ok().map(Duration::from_nanos)
    });
    times.reduce(|sum, time| sum + time)
}

/// Creates `a` and `b` with all rows on one shard, so that one worker joins them under both a broadcast and a shuffle.
fn create_skewed_tables(client: &mut Client) {
    for table in ["a", "b"] {
        client.ok(&format!(
            "create table {table} (id int, k int, n int, primary key (k, id)) distributed by (k) in tier hot"
        ));
        client.ok(&format!("insert into {table} select generate_series(1, 1000), 1, 1"));
    }
}

/// Waits until one of two workers is far into the join of [`ENDLESS`]. Returns its instance, and that of the idle worker.
fn busy_and_idle_workers(cluster: &Cluster) -> (usize, usize) {
    let mut workers: Vec<(Duration, usize)> = Vec::new();
    eventually(60, "one worker runs the join", || {
        let instances = cluster.instances.iter().enumerate().skip(1);
        workers = instances.filter_map(|(at, instance)| stage_cpu_time(instance).zip(Some(at))).collect();
        workers.sort_unstable();
        matches!(workers[..], [(idle, _), (busy, _)] if busy > 2 * idle + Duration::from_millis(50))
    });
    (workers[1].1, workers[0].1)
}

#[track_caller]
fn wait_for_stages(instances: &[Server], wanted: bool) {
    let what = if wanted { "all instances run stages" } else { "no instance runs a stage" };
    eventually(60, what, || instances.iter().all(|instance| stage_cpu_time(instance).is_some() == wanted));
}

#[test]
fn an_interrupted_query_leaves_nothing_running() {
    let mut cluster = two_tables(3, 1_000);
    let mut client = cluster.connect(0);
    client.ok(ALWAYS);
    client.ok("begin; update a set k = null where id <= 100; savepoint before");
    client.ask(ENDLESS);
    wait_for_stages(&cluster.instances, true);
    cancel(cluster.instances[0].port(), client.key).expect("the request is sent");
    assert_eq!(client.outcome(), "57014");
    wait_for_stages(&cluster.instances, false);
    client.ok("rollback");

    assert_eq!(client.err(&format!("set local statement_timeout = '300ms'; {ENDLESS}")), "57014");
    wait_for_stages(&cluster.instances, false);

    client.ask(ENDLESS);
    wait_for_stages(&cluster.instances, true);
    cluster.instances[3].kill();
    assert_eq!(client.outcome(), "40001");
    wait_for_stages(&cluster.instances[..3], false);
    cluster.instances[3].restart().expect("the worker's instance restarts");
    eventually(60, "the replica set has a leader", || client.query(JOIN).is_ok());
    assert_eq!(on_workers(&mut client, JOIN), "1000,2000");

    wait_for_stages(&cluster.instances, false);
    client.ask(ENDLESS);
    wait_for_stages(&cluster.instances, true);
    cluster.instances[0].kill();
    wait_for_stages(&cluster.instances[1..], false);
}

#[test]
fn a_worker_that_is_killed_after_sending_its_rows_fails_the_query() {
    let mut cluster = start(2, &[]);
    let mut client = cluster.connect(0);
    create_skewed_tables(&mut client);
    client.ok(ALWAYS);
    client.ok("begin; insert into anchor select generate_series(1, 100); savepoint before");
    client.ask(ENDLESS);
    let (busy, idle) = busy_and_idle_workers(&cluster);
    cluster.instances[idle].kill();
    assert_eq!(client.outcome(), "40001");
    wait_for_stages(&cluster.instances[busy..=busy], false);

    cluster.instances[idle].restart().expect("the worker's instance restarts");
    assert_eq!(client.err("rollback to before; commit"), "40001");
    client.ok("rollback");
    eventually(60, "the replica set has a leader", || client.query("table anchor").is_ok());
    assert_eq!(client.ok("select count(*) from anchor").value(), "0");
}

#[test]
fn a_frozen_worker_fails_the_query_after_a_failover() {
    let mut cluster = Cluster::with_hot_tier(3);
    (0..6).for_each(|_| cluster.add_hot());
    cluster.until("hot/1: 3 copies; hot/2: 3 copies");
    let mut client = cluster.connect(0);
    create_skewed_tables(&mut client);
    client.ok(ALWAYS);
    client.ask(ENDLESS);
    let (busy, idle) = busy_and_idle_workers(&cluster);
    cluster.instances[idle].signal(libc::SIGSTOP);
    assert_eq!(client.outcome(), "40001");
    wait_for_stages(&cluster.instances[busy..=busy], false);
}

#[test]
fn a_key_with_half_of_the_rows_is_retried_with_another_plan() {
    let cluster = start(2, &[("instance.analytics.memory", "32M")]);
    let mut client = cluster.connect(0);
    create_two_tables(&mut client, 40_000);
    client.ok(ALWAYS);
    client.ok("set client_min_messages = debug1");
    // Both inputs are wide, so either hash table exceeds the memory of a worker.
    let wide = "repeat(lpad(id::text, 10), 200) as wide";
    let query = format!(
        "select count(*), sum(greatest(octet_length(a.wide), octet_length(b.wide))) \
         from (select k * (k % 2) + 1 as k, {wide} from a) a join (select k, {wide} from b) b using (k)"
    );
    assert_eq!(client.ok(&query).text(), "40000,80000000");
    assert!(client.notices.iter().any(|notice| notice.code == "53200"), "{:?}", client.notices);
    wait_for_stages(&cluster.instances, false);
}
