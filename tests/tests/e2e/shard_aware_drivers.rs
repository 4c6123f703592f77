//! The published shard map, and the drivers that use it. `make test-drivers` builds their examples from the packages.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use cairn_tests::{Client, Cluster, Server, eventually};

const LANGUAGES: [&str; 4] = ["python", "java", "go", "rust"];
const ACCOUNTS: usize = 50;

fn per_core_shards() -> Server {
    Server::start(&["instance.cores=2", "instance.shard_per_core=on"])
}

#[test]
fn the_server_computes_the_published_buckets() {
    let server = per_core_shards();
    let mut client = server.connect();
    for line in std::fs::read_to_string("../client/drivers/buckets.tsv").expect("the vectors").lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let list = |item: fn((usize, &[&str])) -> String| {
            fields.chunks_exact(2).enumerate().map(item).collect::<Vec<_>>().join(",")
        };
        let (columns, names) = (list(|(at, column)| format!("c{at} {}", column[0])), list(|(at, _)| format!("c{at}")));
        client.ok(&format!("create table t ({columns}) distributed by ({names}) in tier cores"));
        let key = list(|(_, column)| format!("'{}'", column[1]));
        assert_eq!(client.ok(&format!("select cairn_bucket('t', {key})")).text(), fields[fields.len() - 1], "{line}");
        let encodings = client.ok("select distinct array_to_string(key_encodings, ',') from cairn_shard_map('t')");
        assert_eq!(encodings.text(), list(|(_, column)| column[0].to_owned()));
        client.ok("drop table t");
    }
}

#[test]
fn the_view_and_the_functions_agree() {
    let server = per_core_shards();
    let mut client = server.connect();
    client.ok("create table whole (id int); create table t (id int) distributed by (id) in tier cores;
               insert into t select generate_series(1, 40); create role app; grant select on t to app; set role app");
    let agreeing = "select count(*) from t, cairn_locate('t', id), _pico_bucket \
                    where (table_name, bucket_id, replicaset_name) = ('t', cairn_bucket('t', id), shard)";
    assert_eq!(client.ok(agreeing).text(), "40");
    assert_eq!(client.ok("select id from t where cairn_bucket('t', id) = cairn_bucket('t', 7)").text(), "7");
    assert_eq!(client.ok("select count(*), min(bucket_id), max(bucket_id) from _pico_bucket").text(), "3000,0,2999");
    let whole =
        "select cairn_bucket('whole', 1), first_bucket, last_bucket, key_encodings from cairn_shard_map('whole')";
    assert_eq!(client.ok(whole).text(), "null,0,2999,{}");
    assert_eq!(client.err("select cairn_bucket('t', 1, 2)"), "22023");
    assert_eq!(client.err("select cairn_bucket('t', 'one')"), "22P02");
}

/// A running example, which makes one deposit for each line of its input.
struct Example {
    language: &'static str,
    process: Child,
    replies: BufReader<ChildStdout>,
}

impl Example {
    fn start(language: &'static str, port: u16, user: &str) -> Self {
        let directory = PathBuf::from(std::env::var_os("CAIRN_DRIVER_EXAMPLES").expect("run `make test-drivers`"));
        let mut command = Command::new(directory.join(language).join("run"));
        match language {
            "rust" => command.arg(format!("127.0.0.1:{port}")).arg(format!("user={user} dbname=postgres")),
            _ => command.arg(format!("postgresql://127.0.0.1:{port}/postgres?user={user}")),
        };
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the example starts");
        Self { language, replies: BufReader::new(process.stdout.take().expect("a pipe")), process }
    }

    /// Makes deposits, and returns the messages of those that failed.
    fn deposit(&mut self, count: usize) -> Vec<String> {
        let reply = |number: usize| {
            writeln!(self.process.stdin.as_mut().expect("a pipe"), "{}", number % ACCOUNTS).expect("the example runs");
            (&mut self.replies).lines().next().expect("a reply").expect("text")
        };
        (0..count).map(reply).filter(|reply| reply != "ok").collect()
    }

    /// Returns whether all deposits succeeded, and each ran on its owner alone.
    fn stays_local(&mut self, admin: &mut Client, count: usize) -> bool {
        let before = local_transactions(admin);
        let failures = self.deposit(count);
        let local = local_transactions(admin) - before;
        println!("{}: {local} of {count} transactions were local; failures: {failures:?}", self.language);
        failures.is_empty() && local == count as i64
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn local_transactions(admin: &mut Client) -> i64 {
    let sum = "select coalesce(sum(local_transactions), 0) from cairn_stat_shards where shard like 'hot/%'";
    admin.ok(sum).value().parse().expect("a number")
}

fn check(examples: &mut [Example], admin: &mut Client, count: usize) {
    for example in examples {
        eventually(120, "the driver has the current map", || example.stays_local(admin, ACCOUNTS));
        assert!(example.stays_local(admin, count), "{}", example.language);
    }
}

#[test]
#[ignore = "make test-drivers"]
fn transactions_stay_local_after_a_rebalance_and_a_failover() {
    let count = std::env::var("CAIRN_TRANSACTIONS").map_or(100, |count| count.parse().expect("a number"));
    let mut cluster = Cluster::with_hot_tier(3);
    (0..6).for_each(|_| cluster.add_hot());
    cluster.until("hot/1: 3 copies; hot/2: 3 copies");
    let mut admin = cluster.connect(0);
    // The drivers hash the first key themselves, and ask the server about the second.
    for (user, key) in [("app", "bigint"), ("ledger", "numeric")] {
        admin.ok(&format!(
            "create user {user}; create schema authorization {user};
             create table {user}.account (id {key} primary key, balance int) distributed by (id) in tier hot;
             insert into {user}.account select generate_series(0, {ACCOUNTS}), 0; grant all on {user}.account to {user}"
        ));
    }
    (1..7).for_each(|instance| drop(cluster.connect_accepted(instance)));
    let port = cluster.instances[0].port();
    for language in LANGUAGES {
        let failures = Example::start(language, port, "postgres").deposit(1);
        assert!(failures.concat().contains("does not exist"), "{language}: {failures:?}");
    }
    check(&mut LANGUAGES.map(|language| Example::start(language, port, "ledger")), &mut admin, ACCOUNTS);
    // The drivers' only seed is killed below.
    let seed = cluster.instances[cluster.leaders()[2]].port();
    let mut examples = LANGUAGES.map(|language| Example::start(language, seed, "app"));
    check(&mut examples, &mut admin, ACCOUNTS);

    cluster.ask(0, &["weight", "hot/2", "2"]).expect("the weight is set");
    let moved = "select count(*) from _pico_bucket where replicaset_name = 'hot/2'";
    eventually(120, "the buckets move", || admin.ok(moved).text() == "4000");
    check(&mut examples, &mut admin, ACCOUNTS);

    // A leader that was only paused keeps its connections, as a follower.
    let [_, paused, killed] = cluster.leaders()[..] else { panic!("{}", cluster.status()) };
    cluster.instances[killed].kill();
    cluster.instances[paused].signal(libc::SIGSTOP);
    eventually(120, "both replica sets elect leaders", || {
        cluster.leaders().iter().filter(|leader| ![paused, killed].contains(leader)).count() == 3
    });
    cluster.instances[paused].signal(libc::SIGCONT);
    check(&mut examples, &mut admin, count);
}
