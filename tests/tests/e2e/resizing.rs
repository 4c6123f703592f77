//! Instances join and leave a tier, and rows are rebalanced automatically. `CAIRN_INSTANCES` sets the number of
//! instances.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::tools::require_program;
use cairn_tests::{Client, Cluster, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Returns each replica set's current and target share of the 3000 buckets.
fn shares(client: &mut Client) -> String {
    client.ok("select cluster, buckets, buckets_wanted from cairn_share where tablename = 'item' order by 1").text()
}

#[test]
fn new_instances_take_their_share_and_give_it_back() {
    let mut cluster = Cluster::with_hot_tier(1);
    let mut client = cluster.connect(0);
    let create = "create table item (id int primary key, v int) distributed by (id) in tier hot";
    assert_eq!(client.err(create), "55000", "the tier has no instances");
    assert_eq!(client.err("create table item (id int) in tier warm"), "42704");

    cluster.add_hot();
    cluster.until("hot/1: 1 copy.");
    client.ok(create);
    client.ok("insert into item select i, i from generate_series(1, 3000) i");
    cluster.add_hot();
    cluster.until("hot/1: 1 copy; hot/2: 1 copy.");
    eventually(60, "each has half", || shares(&mut client) == "hot/1,1500,1500;hot/2,1500,1500");
    assert_eq!(client.ok("select count(*), sum(v) from item").text(), "3000,4501500");

    // Every instance accepts clients and commands, and the topology survives a restart.
    assert!(cluster.ask(2, &["status"]).expect("the command is forwarded").contains("default_1_1"));
    assert_eq!(cluster.connect(2).ok("select count(*) from item").value(), "3000");
    cluster.instances.iter_mut().for_each(cairn_tests::Server::kill);
    for instance in &mut cluster.instances {
        instance.restart().unwrap_or_else(|error| panic!("an instance did not start again: {error}"));
    }
    cluster.until("hot/1: 1 copy; hot/2: 1 copy.");
    let mut client = cluster.connect(0);
    eventually(30, "everything is there again", || {
        client.query("select count(*), sum(v) from item").is_ok_and(|answer| answer.text() == "3000,4501500")
    });

    assert!(cluster.command(&["expel", "hot_2_1"]).expect("it may go").contains("are moving to other replica sets"));
    eventually(60, "the other has everything", || shares(&mut client) == "hot/1,3000,3000");
    eventually(30, "the instance is no longer listed", || !cluster.status().contains("hot_2_1"));
    cluster.instances[2].kill();
    assert_eq!(client.ok("select count(*), sum(v) from item").text(), "3000,4501500");
    let last = cluster.command(&["expel", "hot_1_1"]).expect_err("it has rows");
    assert!(last.contains("cannot expel instance \"hot_1_1\" because it is the last of tier \"hot\""), "{last}");
    client.ok("alter table item set tier default");
    cluster.command(&["expel", "hot_1_1"]).expect("it has none now");
    eventually(30, "the instance is no longer listed", || !cluster.status().contains("hot_1_1"));
    assert_eq!(client.ok("select count(*), sum(v) from item").text(), "3000,4501500");
}

#[test]
fn replica_set_receives_rows_once_it_is_complete() {
    let mut cluster = Cluster::with_hot_tier(2);
    let mut client = cluster.connect(0);
    cluster.add_hot();
    cluster.until("hot/1: 1 of 2 replicas");
    assert_eq!(client.err("create table item (id int) distributed by (id) in tier hot"), "55000");
    cluster.add_hot();
    cluster.until("All is well: 1 copy; hot/1: 2 copies.");
    client.ok("create table item (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into item select generate_series(1, 100)");
    cluster.add_hot();
    cluster.until("hot/2: 1 of 2 replicas");
    assert_eq!(shares(&mut client), "hot/1,3000,3000", "one more is needed");
    // The only instance of an incomplete replica set can be expelled.
    cluster.command(&["expel", "hot_2_1"]).expect("it stores no rows");
    eventually(30, "the instance is no longer listed", || !cluster.status().contains("hot_2_1"));
    assert_eq!(client.ok("select count(*) from item").value(), "100");
    // A replica set keeps its rows with one replica less, including after a restart.
    cluster.command(&["expel", "hot_1_2"]).expect("the other has everything");
    cluster.instances[0].restart().expect("the server restarts");
    let mut client = cluster.connect(0);
    eventually(30, "the rows are there", || {
        client.query("select count(*) from item").is_ok_and(|all| all.value() == "100")
    });
    assert_eq!(shares(&mut client), "hot/1,3000,3000");
}

/// One writer's results. For each row, the number of acknowledged updates and of updates with an unknown outcome.
struct WriterResult {
    changes: Vec<(u32, u32)>,
    /// The longest time between two acknowledged updates.
    longest: Duration,
}

const WRITERS: usize = 4;
const ROWS_EACH: usize = 500;

/// Updates this writer's own rows, one at a time.
fn write(port: u16, writer: usize, seed: u64, stop: &AtomicBool) -> WriterResult {
    let mut rng = StdRng::seed_from_u64(seed ^ writer as u64);
    let mut result = WriterResult { changes: vec![(0, 0); ROWS_EACH], longest: Duration::ZERO };
    let mut client: Option<Client> = None;
    let mut last = Instant::now();
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(20));
        let Some(connection) = client.as_mut() else {
            client = Client::connect(port).ok();
            continue;
        };
        let row = rng.random_range(0..ROWS_EACH);
        let done = connection.query(&format!("update item set v = v + 1 where id = {}", writer * ROWS_EACH + row));
        match done {
            Ok(answer) => {
                assert_eq!(answer.tag, "UPDATE 1");
                result.changes[row].0 += 1;
                result.longest = result.longest.max(last.elapsed());
                last = Instant::now();
            }
            Err(failure) if failure.code == "40001" => {}
            Err(failure)
                if failure.code.is_empty() || failure.code.starts_with("08") || failure.code.starts_with("57") =>
            {
                result.changes[row].1 += 1;
                client = None;
            }
            Err(failure) => panic!("{}: {}", failure.code, failure.message),
        }
    }
    result
}

/// Grows a tier from one instance to `instances` and back, waiting for rebalancing after each step.
fn grow_and_shrink(cluster: &mut Cluster, instances: usize) {
    let mut client = cluster.connect(0);
    let mut wait_until_balanced = |clusters: usize| {
        let shares = format!(
            "select bool_and(n = {clusters} and rests) from \
             (select count(*) n, bool_and(buckets = buckets_wanted) rests from cairn_share group by tablename) each"
        );
        eventually(240, "rebalancing has finished", || client.ok(&shares).value() == "t");
    };
    for number in 2..=instances {
        cluster.add_hot();
        wait_until_balanced(number);
    }
    for number in (2..=instances).rev() {
        cluster.command(&["expel", &format!("hot_{number}_1")]).expect("its rows can go");
        wait_until_balanced(number - 1);
        eventually(60, "the instance is no longer listed", || !cluster.status().contains(&format!("hot_{number}_1")));
        cluster.instances[number].kill();
    }
}

#[test]
fn resizing_a_tier_loses_no_update() {
    let instances = number("CAIRN_INSTANCES", 3) as usize;
    let seed = seed();
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy");
    let mut client = cluster.connect(0);
    client.ok("create table item (id int primary key, v int not null) distributed by (id) in tier hot");
    client.ok(&format!("insert into item select i, 0 from generate_series(0, {}) i", WRITERS * ROWS_EACH - 1));
    let (stop, port) = (AtomicBool::new(false), cluster.instances[0].port());
    let result: Vec<WriterResult> = thread::scope(|scope| {
        let write = |writer| {
            scope.spawn({
                let stop = &stop;
                move || write(port, writer, seed, stop)
            })
        };
        let writers: Vec<_> = (0..WRITERS).map(write).collect();
        grow_and_shrink(&mut cluster, instances);
        stop.store(true, Ordering::Relaxed);
        writers.into_iter().map(|writer| writer.join().expect("the thread does not panic")).collect()
    });
    let mut changes = 0;
    for (writer, result) in result.iter().enumerate() {
        let rows = client.ok(&format!("select v from item where id / {ROWS_EACH} = {writer} order by id"));
        assert_eq!(rows.rows.len(), ROWS_EACH);
        for (row, (answered, unknown)) in rows.text().split(';').zip(&result.changes) {
            let found: u32 = row.parse().expect("a number");
            assert!(
                (*answered..=answered + unknown).contains(&found),
                "{found} updates applied, {answered} acknowledged, {unknown} unknown"
            );
            changes += answered;
        }
    }
    let longest = result.iter().map(|result| result.longest).max().unwrap_or_default();
    println!("1 to {instances} instances and back: {changes} changes, none for {} ms at most", longest.as_millis());
}

#[test]
fn pgbench_continues_while_a_tier_is_resized() {
    require_program("pgbench");
    let instances = number("CAIRN_INSTANCES", 2) as usize;
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy");
    let mut client = cluster.connect(0);
    client.ok("alter role all set default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER hot'");
    let output = |command: &mut Command| {
        let output = command.output().expect("pgbench can be run");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let accounts = number("CAIRN_ROWS", 5000);
    output(cluster.instances[0].client_program("pgbench").args(["-i", "-I", "t"]));
    client.ok("insert into pgbench_branches values (1, 0)");
    client.ok("insert into pgbench_tellers select generate_series(1, 10), 1, 0");
    client.ok(&format!("insert into pgbench_accounts select generate_series(1, {accounts}), 1, 0"));
    output(cluster.instances[0].client_program("pgbench").args(["-i", "-I", "p"]));
    // The built-in script, paced and with this number of accounts.
    let shown = cluster.instances[0].client_program("pgbench").arg("--show-script=tpcb-like").output();
    let text = String::from_utf8(shown.expect("pgbench can be run").stderr).expect("UTF-8");
    let script = cluster.instances[0].data().with_file_name("script.sql");
    std::fs::write(&script, format!("\\sleep 50 ms\n{}", text.replace("100000", &accounts.to_string())))
        .expect("a file");
    let logs = tempfile::tempdir().expect("a directory");
    let mut pgbench = cluster.instances[0].client_program("pgbench");
    pgbench.arg("-f").arg(&script);
    pgbench.args(["-n", "-c", "4", "-T", "2", "--max-tries", "0", "-l"]).current_dir(logs.path());
    thread::scope(|scope| {
        let changes = scope.spawn(|| grow_and_shrink(&mut cluster, instances));
        while !changes.is_finished() {
            output(&mut pgbench);
        }
    });
    // pgbench logs one line per transaction. The third field is the latency in microseconds, or a word if the
    // transaction was abandoned at the end of a run.
    let files = std::fs::read_dir(logs.path()).expect("it is there").flatten();
    let lines: String = files.map(|file| std::fs::read_to_string(file.path()).expect("a log")).collect();
    let times: Vec<u64> = lines.lines().filter_map(|line| line.split(' ').nth(2)?.parse().ok()).collect();
    assert_eq!(client.ok("select count(*) from pgbench_history").value(), times.len().to_string());
    let sums = "select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers), \
                (select sum(bbalance) from pgbench_branches), (select count(distinct aid) from pgbench_accounts)";
    let sum = client.ok("select sum(delta) from pgbench_history").value().to_owned();
    assert_eq!(client.ok(sums).text(), format!("{sum},{sum},{sum},{accounts}"));
    let longest = times.iter().max().expect("there were some") / 1000;
    println!("1 to {instances} instances and back: {} transactions, the longest took {longest} ms", times.len());
}

#[test]
fn a_replica_set_without_rows_keeps_no_copy_of_a_type() {
    let cluster = Cluster::with_coordinators(1, 2);
    let mut client = cluster.connect(0);
    let resize = |client: &mut Client, weight: &str, expected: &str| {
        cluster.command(&["weight", "hot/2", weight]).expect("the replica set exists");
        let unfinished = "select count(*) from cairn_share where state <> 'balanced'";
        eventually(60, expected, || shares(client).starts_with(expected) && client.ok(unfinished).value() == "0");
    };
    let create =
        |columns: &str| format!("create table item (id int primary key, {columns}) distributed by (id) in tier hot");
    client.ok("create type pair as (a int); create type mood as enum ('calm'); create type other as enum ('glad')");
    client.ok(&create("p pair, m mood"));
    // A copy that the rebalancer has created has no record, so no background task would drop it.
    for (weight, expected) in [("0", "hot/1,3000,3000"), ("1", "hot/1,1500,1500"), ("0", "hot/1,3000,3000")] {
        resize(&mut client, weight, expected);
    }
    client.ok("drop table item; drop type pair, mood");
    client.ok(&create("m other"));
    client.ok("insert into item select generate_series(1, 100), 'glad'");
    resize(&mut client, "1", "hot/1,1500,1500");
    client.ok("alter type other rename to mood");
    client.ok("create table pair (id int primary key) distributed by (id) in tier hot");
    assert_eq!(client.ok("select count(*) from item where m = 'glad'::mood").value(), "100");
}

/// Freezes a replica set while it is receiving its part of the table `used`, and checks that writes to that table
/// continue.
fn assert_frozen_target_blocks_no_writer(place: &str) {
    let mut cluster = Cluster::with_hot_tier(1);
    for set in ["hot/1: 1 copy", "hot/2: 1 copy"] {
        cluster.add_hot();
        cluster.until(set);
    }
    cluster.command(&["weight", "hot/2", "0"]).expect("the replica set exists");
    let mut client = cluster.connect(0);
    for (table, place) in [("used", place), ("item", "distributed by (id) in tier hot")] {
        client.ok(&format!("create table {table} (id int primary key, v int) {place}"));
        client.ok(&format!("insert into {table} select generate_series(1, 3000), 0"));
    }
    let joined = "select count(*), sum(used.v) from item join used using (id)";
    let moves = "select count(*) from pg_stat_activity where application_name = 'cairn moves rows'";
    eventually(60, "the first has its part", || client.ok(&format!("explain {joined}")).text().starts_with("On hot/1"));
    eventually(60, "nothing moves", || client.ok(moves).value() == "0");
    cluster.instances[2].signal(libc::SIGSTOP);
    cluster.command(&["weight", "hot/2", "1"]).expect("the replica set exists");
    eventually(60, "the move begins", || client.ok(moves).value() == "1");
    client.ok("set lock_timeout = '1s'");
    for id in 1..=100 {
        client.ok(&format!("update used set v = 1 where id = {id}"));
    }
    client.ok("reset lock_timeout");
    cluster.instances[2].signal(libc::SIGCONT);
    // Global tables are copied before rows move. Each replica set then joins its own rows.
    eventually(60, "each has half", || shares(&mut client) == "hot/1,1500,1500;hot/2,1500,1500");
    assert_eq!(client.ok(joined).text(), "3000,100");
}

#[test]
fn slow_rebalancing_target_blocks_no_writer() {
    assert_frozen_target_blocks_no_writer("distributed by (id) in tier hot");
}

#[test]
fn slow_global_table_copy_blocks_no_writer() {
    assert_frozen_target_blocks_no_writer("distributed globally");
}
