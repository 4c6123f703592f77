//! Interruptions, lost instances and skew.

use cairn_tests::client::cancel;
use cairn_tests::{Server, eventually};

use super::{ALWAYS, JOIN, create_two_tables, on_workers, start, two_tables};

/// Joins 10^12 rows if each table has a thousand.
const ENDLESS: &str = "select sum(a.k + b.k + c.k + d.k) from a join b using (n) join a c using (n) join b d using (n)";

/// Returns whether an instance has the threads of a distributed query.
fn runs_stages(instance: &Server) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{}/task", instance.pid())).expect("the process exists");
    let mut names = threads.flatten().filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    names.any(|name| name.trim_end() == "analytics-stage")
}

#[track_caller]
fn wait_for_stages(instances: &[Server], wanted: bool) {
    let what = if wanted { "all instances run stages" } else { "no instance runs a stage" };
    eventually(60, what, || instances.iter().all(|instance| runs_stages(instance) == wanted));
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
