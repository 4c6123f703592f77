//! `/metrics`, the statistics views on every execution path, the slow-statement log, and Prometheus's tools.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use cairn_tests::server::free_port;
use cairn_tests::tools::{program, require_program};
use cairn_tests::{Client, Cluster, Server, eventually, frames};
use serde_json::Value;

/// More reads than a session needs to move to a reader core.
const READS_BEFORE_OFFLOAD: u64 = 300;

/// Returns the body of `GET /metrics` on this port, if the status is 200.
fn try_scrape(port: u16) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
    stream.read_to_string(&mut response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

/// Returns each sample's value, by its name with its labels.
fn samples(port: u16) -> BTreeMap<String, f64> {
    let text = try_scrape(port).expect("the server answers a scrape");
    let sample = |line: &str| line.rsplit_once(' ').map(|(name, value)| (name.to_owned(), value.parse().expect(line)));
    text.lines().filter(|line| !line.starts_with('#')).filter_map(sample).collect()
}

fn enable_http(server: &mut Server) -> u16 {
    let port = free_port();
    server.set_parameter("instance.http_listen", &format!("127.0.0.1:{port}"));
    port
}

fn start(parameters: &[&str]) -> (Server, u16) {
    let mut server = Server::prepare(parameters);
    let port = enable_http(&mut server);
    server.restart().expect("the server starts");
    (server, port)
}

fn value(client: &mut Client, query: &str) -> String {
    client.ok(query).value().to_owned()
}

/// Waits for a value, because a view omits the latest counts of a shard that responds slowly.
#[track_caller]
fn wait_for_value(client: &mut Client, query: &str, expected: &str) {
    eventually(60, &format!("{query} returns {expected}"), || value(client, query) == expected);
}

/// Returns the calls and rows of the statement with this normalized text.
fn calls_and_rows(client: &mut Client, query: &str) -> String {
    value(client, &format!("select sum(calls) || ' ' || sum(rows) from cairn_statement where query = '{query}'"))
}

#[test]
fn metrics_count_transactions_and_errors() {
    let (server, port) = start(&[]);
    let (mut first, mut second) = (server.connect(), server.connect());
    first.ok("create table t (id int primary key, n int); insert into t values (1, 0), (2, 0)");
    let before = samples(port);

    first.ok("select n from t where id = 1");
    assert!(first.run_extended("update t set n = 1 where id = 1", None).1.is_none());
    assert_eq!(first.err("insert into t values (1, 0)"), "23505");
    // Write skew: one transaction commits, and the other fails.
    first.ok("begin; select sum(n) from t");
    second.ok("begin; select sum(n) from t");
    first.ok("update t set n = 5 where id = 1; commit");
    assert_eq!(second.err("update t set n = 5 where id = 2; commit"), "40001");
    second.ok("rollback");
    first.ok("begin; select pg_advisory_xact_lock(1)");
    second.ok("begin; select pg_advisory_xact_lock(2)");
    let counted = samples(port);
    let increase = |name: &str| counted[name] - before[name];
    let names =
        ["cairn_commits_total", "cairn_aborts_total", "cairn_errors_total", "cairn_serialization_failures_total"];
    assert_eq!(names.map(increase), [3.0, 2.0, 2.0, 1.0]);
    assert_eq!(counted["cairn_statement_seconds_count"], counted["cairn_statement_seconds_bucket{le=\"+Inf\"}"]);
    assert!(increase("cairn_wal_sync_seconds_count") >= 2.0);

    first.ask("select pg_advisory_xact_lock(2)");
    let mut watcher = server.connect();
    watcher.until_one_waits(60);
    assert_eq!(second.err("select pg_advisory_xact_lock(1)"), "40P01");
    assert_eq!(value(&mut watcher, "select sum(deadlocks) from pg_stat_database"), "1");
    watcher.ok("select pg_stat_reset()");
    assert_eq!(value(&mut watcher, "select sum(deadlocks) from pg_stat_database"), "0");
    watcher.ok("checkpoint");

    let last = samples(port);
    assert_eq!(
        ["cairn_deadlocks_total", "cairn_connections", "cairn_checkpoints_total"].map(|name| last[name]),
        [1.0, 3.0, 1.0]
    );
    assert!(last["cairn_engine_memory_bytes{engine=\"memtx\"}"] > 0.0);
    eventually(60, "the WAL's bytes are published", || samples(port)["cairn_wal_bytes_total"] > 0.0);
    assert_eq!(value(&mut watcher, "select count(*) from cairn_metric"), last.len().to_string());
    let buckets = "select count(*) from cairn_metric where labels = '{\"le\": \"+Inf\"}'";
    assert_eq!(value(&mut watcher, buckets), "2");
}

/// Runs point reads in new sessions until a reader core has served some, and checks that each read counts once.
/// Returns the last session, which is still on the reader core.
fn check_offloaded_reads(server: &Server, port: u16) -> Client {
    const READ: &str = "select n from t where id = 1";
    let mut watcher = server.connect();
    watcher.ok("select pg_stat_reset()");
    let commits = samples(port)["cairn_commits_total"];
    let mut sessions = Vec::new();
    eventually(60, "a session moves to a reader core", || {
        let mut client = server.connect();
        for _ in 0..READS_BEFORE_OFFLOAD / 2 {
            client.ok(READ);
            assert!(client.run_extended(READ, None).1.is_none());
        }
        sessions.push(client);
        samples(port)["cairn_reader_core_statements_total"] > 0.0
    });
    let reads = READS_BEFORE_OFFLOAD * sessions.len() as u64;
    assert!(samples(port)["cairn_commits_total"] - commits >= reads as f64);
    assert_eq!(calls_and_rows(&mut watcher, "select n from t where id = $1"), format!("{reads} {reads}"));
    // A shard also counts the rare read that is retried.
    let scans =
        format!("select idx_scan - {reads} between 0 and 10 and idx_tup_fetch = idx_scan from pg_stat_user_tables");
    wait_for_value(&mut watcher, &scans, "t");
    sessions.pop().expect("the wait has succeeded")
}

#[test]
fn reader_cores_are_counted() {
    let (server, port) = start(&["instance.cores=2"]);
    server.connect().ok("create table t (id int primary key, n int); insert into t values (1, 0)");
    let mut client = check_offloaded_reads(&server, port);
    // The reader core attempts this read, and the primary core repeats it.
    let before = samples(port);
    assert_eq!(client.err("select 1 / n from t where id = 1"), "22012");
    let after = samples(port);
    assert_eq!(["cairn_errors_total", "cairn_aborts_total"].map(|name| after[name] - before[name]), [1.0, 1.0]);
}

#[test]
fn per_core_shards_are_counted() {
    let (server, port) = start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut watcher = server.connect();
    watcher.ok("create table t (id int primary key, n int) distributed by (id) in tier cores");
    watcher.ok("insert into t select generate_series(1, 20), 0");
    const WRITES: &str = "select n_tup_ins || ' ' || n_tup_upd from pg_stat_user_tables where relname = 't'";
    wait_for_value(&mut watcher, WRITES, "20 0");
    let mut client = check_offloaded_reads(&server, port);
    for id in 1..=20 {
        client.ok(&format!("update t set n = 1 where id = {id}"));
    }
    assert_eq!(calls_and_rows(&mut watcher, "update t set n = $1 where id = $2"), "20 20");
    wait_for_value(&mut watcher, WRITES, "0 20");
    wait_for_value(&mut watcher, "select sum(tup_updated) from pg_stat_database", "20");
    let local = value(&mut watcher, "select sum(local_transactions) from cairn_stat_shards");
    let of_shard = |shard| samples(port)[&format!("cairn_shard_local_transactions_total{{shard=\"cores/{shard}\"}}")];
    assert_eq!((of_shard(1) + of_shard(2)).to_string(), local);
    assert_ne!(local, "0");
}

#[test]
fn both_executors_count_scans() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, n int, tags int[]); create index t_n on t (n)");
    client.ok("create index t_tags on t using gin (tags)");
    client.ok("insert into t select i, i, array[i] from generate_series(1, 500) i");
    client.ok("analyze t");
    let counts = "select concat_ws(' ', seq_scan, seq_tup_read, idx_scan, idx_tup_fetch) from pg_stat_user_tables";
    let indexes =
        "select string_agg(indexrelname || '=' || idx_scan, ' ' order by indexrelname) from pg_stat_user_indexes";
    for executor in ["short", "stepwise", "analytics"] {
        client.ok(&format!("select pg_stat_reset(); set cairn.executor = {executor}"));
        client.ok("select max(tags) from t");
        client.ok("select tags from t where id between 1 and 3");
        client.ok("select tags from t where n = 7");
        client.ok("reset cairn.executor");
        assert_eq!(value(&mut client, counts), "1 500 2 4", "{executor}");
        assert_eq!(value(&mut client, indexes), "t_n=1 t_pkey=1 t_tags=0", "{executor}");
    }
    client.ok("select id from t where tags @> '{9}'");
    assert_eq!(value(&mut client, indexes), "t_n=1 t_pkey=1 t_tags=1");

    // The rows of dropped and temporary tables still count for the database.
    client.ok("select pg_stat_reset(); create temp table own as select 1 as a");
    for _ in 0..12 {
        client.ok("create table gone (a int); insert into gone values (1), (2)");
        client.ok("drop table gone");
    }
    assert_eq!(value(&mut client, "select sum(tup_inserted) from pg_stat_database"), "25");
}

#[test]
fn a_portal_that_is_fetched_in_parts_is_one_call() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let fetch = frames::execute(4);
    let messages = [frames::parse("select generate_series(1, 10)"), frames::bind(), fetch.repeat(3), frames::sync()];
    client.write(&messages.concat()).expect("the messages are sent");
    client.read_to_ready().expect("the server answers");
    assert_eq!(calls_and_rows(&mut client, "select generate_series($1, $2)"), "1 10");
}

#[test]
fn a_full_table_evicts_rare_statements() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create extension pg_stat_statements");
    for batch in 0..11 {
        client.ok("select 1 as frequent; select 2 as frequent; select 3 as frequent");
        client.ok(&(0..500).map(|number| format!("set app.n = {};", batch * 500 + number)).collect::<String>());
    }
    assert_eq!(calls_and_rows(&mut client, "select $1 as frequent"), "33 33");
    assert_eq!(value(&mut client, "select count(*) between 4750 and 5000 from pg_stat_statements"), "t");
    assert_eq!(value(&mut client, "select dealloc from pg_stat_statements_info"), "3");

    client.ok(&format!("select '{}' as long", "é".repeat(50_000)));
    client.ok(&format!("select 1 in ({}1) as long", "1,".repeat(9_000)));
    assert_eq!(value(&mut client, "select max(octet_length(query)) from pg_stat_statements"), "16384");
}

#[test]
fn slow_statements_are_logged_without_passwords() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("select 'before'; set log_min_duration_statement = '1h'");
    client.ok("select 'fast'");
    client.ok("set log_min_duration_statement = 20");
    client.ok("select pg_sleep(0.03), 'simple\nINFO forged'");
    assert!(client.run_extended("select pg_sleep(0.03), 'extended'", None).1.is_none());
    client.ok("set log_min_duration_statement = 0");
    client.ok("create role ann login password 'hunter2'");
    client.ok("do $$ begin alter role ann password 'hunter2'; end $$");
    client.ok("select 'last'");
    eventually(60, "the last statement is logged", || server.stderr().contains("select 'last'"));
    let log = server.stderr();
    for expected in
        ["slow statement duration_ms=", r"'simple\nINFO forged'", "'extended'", "login password '<redacted>'"]
    {
        assert!(log.contains(expected), "{expected} is missing in:\n{log}");
    }
    assert!(!["'before'", "'fast'", "hunter2"].iter().any(|text| log.contains(text)), "{log}");
    let texts = value(&mut client, "select string_agg(query, ';') from cairn_statement");
    assert!(texts.matches("<redacted>").count() == 2 && !texts.contains("hunter2"), "{texts}");

    let mut ann = Client::connect_as(server.port(), "ann", "postgres").expect("the role logs in");
    assert_eq!(ann.err("set log_min_duration_statement = -1"), "42501");
}

/// Collects the words that start with `cairn_` in the queries of a Grafana dashboard.
fn metrics_in(dashboard: &Value, names: &mut Vec<String>) {
    for key in ["expr", "query"] {
        let words = dashboard[key].as_str().unwrap_or("").split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        names.extend(words.filter(|word| word.starts_with("cairn_")).map(str::to_owned));
    }
    let members = dashboard.as_object().into_iter().flat_map(|object| object.values());
    members.chain(dashboard.as_array().into_iter().flatten()).for_each(|child| metrics_in(child, names));
}

#[test]
fn every_member_serves_the_metrics_of_the_dashboard() {
    require_program("promtool");
    let mut cluster = Cluster::default();
    let mut ports = Vec::new();
    for _ in 0..3 {
        let mut member = cluster.another(3);
        ports.push(enable_http(&mut member));
        cluster.admit(member);
    }
    cluster.wait_until_healthy(3);
    let mut on_leader = BTreeMap::new();
    eventually(60, "one leader reports two followers that have caught up", || {
        let (leaders, followers): (Vec<_>, Vec<_>) =
            ports.iter().map(|port| samples(*port)).partition(|own| own.get("cairn_raft_leader") == Some(&1.0));
        on_leader = leaders.first().cloned().unwrap_or_default();
        let lags = on_leader.iter().filter(|(name, _)| name.starts_with("cairn_raft_lag_entries{peer="));
        lags.map(|(_, lag)| *lag).eq([0.0, 0.0])
            && on_leader.keys().filter(|name| name.starts_with("cairn_machine_needed_by{")).count() == 3
            && followers.len() == 2
            && followers.iter().all(|own| own["cairn_wal_sync_seconds_count"] > 0.0)
    });

    for port in ports {
        let mut promtool = Command::new(program("promtool"));
        let promtool = promtool.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut promtool = promtool.spawn().expect("promtool starts");
        let text = try_scrape(port).expect("the member answers a scrape");
        promtool.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("promtool reads");
        let output = promtool.wait_with_output().expect("promtool ends");
        assert!(output.status.success(), "{}\n{text}", String::from_utf8_lossy(&output.stderr));
    }

    let read = |path: &str| std::fs::read_to_string(path).expect(path);
    let mut named = Vec::new();
    metrics_in(&serde_json::from_str(&read("../deploy/grafana-dashboard.json")).expect("JSON"), &mut named);
    let served: Vec<&str> = on_leader.keys().filter_map(|name| name.split('{').next()).collect();
    assert!(named.len() > 15, "{named:?}");
    for name in named {
        assert!(served.contains(&name.as_str()), "the dashboard names {name}, which the leader does not serve");
    }
    let rules = Command::new(program("promtool")).args(["check", "rules", "../deploy/alerts.yml"]).output();
    assert!(rules.as_ref().is_ok_and(|checked| checked.status.success()), "{rules:?}");
    // This cluster has neither shards nor slots.
    let (alerts, absent) = (read("../deploy/alerts.yml"), ["cairn_catalog_lease", "cairn_slot_lost"]);
    for name in alerts.split(|c: char| c != '_' && !c.is_alphanumeric()).filter(|word| word.starts_with("cairn_")) {
        assert!(served.contains(&name) || absent.contains(&name), "an alert names {name}, which is not served");
    }
    let manual = read("../docs/user/monitoring.md");
    for name in served {
        let family = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
        assert!(manual.contains(&format!("`{family}")), "the manual does not list {family}");
    }
}

/// A process that is killed when the test ends.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn postgres_exporter_collects_without_errors() {
    require_program("prometheus-postgres-exporter");
    let server = Server::start(&[]);
    server
        .connect()
        .ok("create table t as select generate_series(1, 50); create role exporter login in role pg_monitor");
    let (port, source) =
        (free_port(), format!("postgres://exporter@127.0.0.1:{}/postgres?sslmode=disable", server.port()));
    let mut exporter = Command::new(program("prometheus-postgres-exporter"));
    exporter.arg(format!("--web.listen-address=127.0.0.1:{port}")).env("DATA_SOURCE_NAME", source);
    exporter.arg("--log.level=warn");
    let _exporter = Killed(exporter.spawn().expect("the exporter starts"));
    eventually(60, "the exporter listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let metrics = samples(port);
    let values = |prefix: &str| -> Vec<f64> {
        metrics.iter().filter(|(name, _)| name.starts_with(prefix)).map(|(_, value)| *value).collect()
    };
    assert_eq!([metrics["pg_up"], metrics["pg_exporter_last_scrape_error"]], [1.0, 0.0]);
    let collectors = values("pg_scrape_collector_success");
    assert!(!collectors.is_empty() && !collectors.contains(&0.0), "{metrics:?}");
    assert!(values("pg_stat_database_tup_inserted{").contains(&50.0), "{metrics:?}");
    for prefix in
        ["pg_database_size_bytes{", "pg_locks_count{", "pg_stat_activity_count{", "pg_settings_max_connections{"]
    {
        assert!(!values(prefix).is_empty(), "{prefix} is missing");
    }
}

#[test]
fn the_memory_view_shows_compact_indexes() {
    let mut server = Server::start(&[]);
    let bytes = |client: &mut Client, part: &str| -> u64 {
        value(client, &format!("select sum(bytes) from cairn_memory where component ~ '{part}'")).parse().expect(part)
    };
    let mut client = server.connect();
    client.ok("create table t (id int primary key, n int, pad char(30) default '')");
    client.ok("insert into t select i, i / 10 from generate_series(1, 20000) i");
    client.ok("create index on t (n)");
    client.ok("checkpoint");
    client.ok("delete from t where n < 500");
    for _ in 0..2 {
        assert_eq!(value(&mut client, "select min(n) from t"), "500");
        assert_eq!(value(&mut client, "select count(*) from t where n between 490 and 509"), "100");
        eventually(60, "an index entry takes less than 8 bytes", || {
            (15_000..8 * 15_000).contains(&bytes(&mut client, "memtx index blocks"))
        });
        assert!(bytes(&mut client, "memtx rows") > 15_000 * 32);
        assert!(bytes(&mut client, "program") > 1 << 20 && bytes(&mut client, "other") > 0);
        server.kill();
        server.restart().expect("the server restarts");
        client = server.connect();
    }
}
