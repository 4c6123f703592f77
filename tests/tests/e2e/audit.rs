//! The audit log: its events on every execution path, redaction, a full disk, rotation and clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use cairn_tests::client::frame;
use cairn_tests::frames::{bind, bind_binary, execute, parse, parse_as, sync};
use cairn_tests::server::free_port;
use cairn_tests::tools::{program, require, require_program};
use cairn_tests::{Client, Cluster, Server, eventually};
use serde_json::{Value, json};

use crate::ldap::ARGON2;

/// Enough consecutive reads for a session that is not audited to move to a reader core.
const READS: usize = 300;

/// The audit log of one server.
pub(crate) struct Log(tempfile::TempDir);

impl Log {
    /// Gives the server an audit log, from its next start on.
    pub(crate) fn prepare(server: &mut Server) -> Self {
        let log = Self(tempfile::tempdir().expect("a temporary directory"));
        server.set_parameter("instance.audit", &log.path().display().to_string());
        log
    }

    /// Starts the server with an audit log.
    pub(crate) fn start(server: &mut Server) -> Self {
        let log = Self::prepare(server);
        server.restart().expect("the server starts");
        log
    }

    fn path(&self) -> std::path::PathBuf {
        self.0.path().join("audit.log")
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.path()).unwrap_or_default()).into_owned()
    }

    /// Returns the complete lines.
    pub(crate) fn events(&self) -> Vec<Value> {
        let text = self.text();
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))).collect()
    }

    /// Returns the events, after waiting until the file has all that precede this call.
    pub(crate) fn flushed(&self, server: &Server) -> Vec<Value> {
        static MARKS: AtomicU32 = AtomicU32::new(0);
        let mark = format!("flush_{}_", MARKS.fetch_add(1, Ordering::Relaxed));
        Client::connect_as(server.port(), &mark, "postgres").expect("an unknown name logs in");
        eventually(60, "the log is written", || self.text().contains(&mark));
        self.events()
    }

    /// Returns `event sqlstate statement` for the events of a client's session, without its login.
    fn of_session(&self, server: &Server, client: &Client) -> Vec<String> {
        let own = self.flushed(server).into_iter().filter(|event| event["pid"] == client.key.0);
        own.skip(1).map(|event| summary(&event)).collect()
    }
}

fn summary(event: &Value) -> String {
    ["event", "sqlstate", "statement"].iter().filter_map(|field| event[field].as_str()).collect::<Vec<_>>().join(" ")
}

/// Sends a query over HTTP as `user:password`.
pub(crate) fn curl(port: u16, login: &str, body: &Value) -> Value {
    let mut curl = Command::new(program("curl"));
    curl.args(["-sS", "--noproxy", "*", "-u", login, "-d", &body.to_string()]);
    let output = curl.arg(format!("http://127.0.0.1:{port}/v1/query")).output().expect("curl can be run");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Starts a server with the table `t` and the role `alice`, which has this audit level.
fn start(level: &str, parameters: &[&str]) -> (Server, Log) {
    let mut server = Server::prepare(&[&["instance.memory=true", "instance.cores=3"], parameters].concat());
    let log = Log::start(&mut server);
    server.connect().ok(&format!(
        "create user alice; alter user alice set cairn.audit = '{level}'; grant create on schema public to alice;
         create table t (id int primary key, n int); insert into t values (1, 0), (2, 0); grant all on t to alice;
         create table closed (id int)"
    ));
    (server, log)
}

fn connect(server: &Server, user: &str) -> Client {
    Client::connect_as(server.port(), user, "postgres").expect("the role logs in")
}

#[test]
fn every_statement_of_pgbench_is_recorded_once() {
    require_program("pgbench");
    let (server, log) = start("all", &[]);
    server.connect().ok("create table pgbench_accounts (aid int primary key, bid int, abalance int);
        create table pgbench_branches (bid int primary key, bbalance int); insert into pgbench_branches values (1, 0);
        create table pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp);
        insert into pgbench_accounts select generate_series(1, 1000), 1, 0;
        alter user alice set default_transaction_isolation = 'read committed';
        grant all on all tables in schema public to alice");
    for protocol in ["simple", "extended", "prepared"] {
        for (script, count) in [("select-only", "300"), ("simple-update", "25")] {
            let mut pgbench = server.client_program("pgbench");
            pgbench.args(["-n", "-U", "alice", "-c", "2", "-M", protocol, "-b", script, "-t", count]);
            let output = pgbench.output().expect("pgbench can be run");
            assert!(output.status.success(), "{output:?}");
        }
    }
    let events = log.flushed(&server);
    let mut counts = BTreeMap::<String, usize>::new();
    for event in events.iter().filter(|event| event["user"] == "alice" && event["event"] != "login") {
        *counts.entry(summary(event).chars().take(31).collect()).or_default() += 1;
    }
    // pgbench also inspects its tables at each start.
    counts.retain(|name, _| !name.contains("select"));
    let expected = [
        ("commit 00000", 150),
        ("statement 00000 BEGIN", 150),
        ("statement 00000 END", 150),
        ("statement 00000 INSERT INTO pgb", 150),
        ("statement 00000 SELECT abalance", 1950),
        ("statement 00000 UPDATE pgbench_", 150),
    ];
    let mut merged = BTreeMap::<&str, usize>::new();
    counts.iter().for_each(|(name, count)| *merged.entry(name.trim_end_matches(';')).or_default() += count);
    assert_eq!(merged, expected.into());
    let ids: BTreeSet<_> = events.iter().map(|event| event["id"].as_str()).collect();
    assert_eq!(ids.len(), events.len());
}

#[test]
fn each_kind_of_message_is_recorded_once() {
    let http = free_port();
    let (server, log) = start("all", &[&format!("instance.http_listen=127.0.0.1:{http}")]);
    let mut alice = connect(&server, "alice");
    let long = format!("select length('{}')", "x".repeat(20_000));
    alice.run("select 1; select nothing; select 3");
    alice.run("selec");
    alice.run("");
    alice.run(&long);
    alice.run_extended(&long, None);
    alice.run_extended("select from missing", None);
    alice.run_copy("copy t from stdin", Some("3\t0\n"));
    alice.run_extended("copy t to stdout", None);
    alice.run_extended("insert into t values (3, 0)", None);
    alice.run("select from closed");
    alice.run("create table own (id int unique deferrable initially deferred)");
    alice.run_extended("insert into own values (1), (1)", None);
    // A suspended portal, a Bind that fails, and a FunctionCall of version().
    for messages in [
        vec![parse("select id from t"), bind(), execute(1), execute(1), execute(0), sync()],
        vec![parse_as("", "select $1", &[23]), bind_binary("", "", &[Some(b"x")]), execute(0), sync()],
        vec![frame(b'F', &[&89_u32.to_be_bytes()[..], &[0; 6]].concat())],
    ] {
        alice.write(&messages.concat()).and_then(|()| alice.read_to_ready()).expect("an answer");
    }
    let expected = [
        "statement 00000 select 1",
        "statement 42703 select nothing",
        "statement 42601 selec",
        &format!("statement 00000 {long}"),
        &format!("statement 00000 {long}"),
        "statement 42P01 select from missing",
        "statement 00000 copy t from stdin",
        "commit 00000",
        "statement 00000 copy t to stdout",
        "statement 23505 insert into t values (3, 0)",
        "rollback 00000",
        "denied 42501 select from closed",
        "ddl 00000 create table own (id int unique deferrable initially deferred)",
        "commit 00000",
        "statement 23505 insert into own values (1), (1)",
        "rollback 00000",
        "statement 00000 select id from t",
        "statement 08P01 select $1",
        "statement 00000 FUNCTION CALL version",
        "commit 00000",
    ];
    assert_eq!(log.of_session(&server, &alice), expected);

    curl(http, "alice:", &json!({"sql": "select $1::int, $2::text, $3::text", "params": [7, "a\"\n", null]}));
    let events = log.flushed(&server);
    let found: Vec<_> = events.iter().filter(|event| event["parameters"] == json!(["7", "a\"\n", null])).collect();
    assert_eq!(found.len(), 1);
    assert!(found[0]["client"].as_str().is_some_and(|client| client.starts_with("127.0.0.1:")), "{found:?}");
}

#[test]
fn statements_on_shards_and_reader_cores_are_recorded_once() {
    let (server, log) = start("all", &["instance.shard_per_core=on"]);
    let mut admin = server.connect();
    admin.ok("create table account (id int primary key, n bigint not null) distributed by (id) in tier cores");
    admin.ok("insert into account select generate_series(1, 10), 0; grant all on account to alice");
    let (read, write) = ("select n from account where id = 1", "update account set n = n + 1 where id = 2");
    let mut alice = connect(&server, "alice");
    for _ in 0..READS / 2 {
        alice.ok(read);
        alice.ok(write);
    }
    let round = [format!("statement 00000 {read}"), format!("statement 00000 {write}"), "commit 00000".to_owned()];
    assert_eq!(log.of_session(&server, &alice), vec![round; READS / 2].concat());

    // A session that already runs on another core returns when its auditing begins.
    let mut reader = crate::shards::offloaded_session(&server, &mut admin);
    admin.ok("alter system set cairn.audit = 'all'");
    (0..READS).for_each(|_| drop(reader.ok(read)));
    assert_eq!(log.of_session(&server, &reader), vec![format!("statement 00000 {read}"); READS]);
}

#[test]
fn the_write_level_records_writes_and_their_outcomes() {
    let (server, log) = start("off", &[]);
    let mut admin = server.connect();
    admin.ok("audit policy dml_default by alice");
    admin.ok("create procedure commit_and_fail() language plpgsql
        as $$ begin delete from t where id = 9; commit; perform 1 / 0; end $$");
    let mut alice = connect(&server, "alice");
    for text in [
        "select * from t",
        "prepare p as delete from t where id = $1; explain delete from t",
        "execute p(2)",
        "with gone as (delete from t where id = 5 returning 1) select * from gone",
        "begin; update t set n = 1; savepoint s; update t set n = 2; rollback to s; select 1; commit",
        "begin; update t set n = 3; select 1 / 0",
        "rollback",
        "begin; update t set n = 4; prepare transaction 'g'",
        "commit prepared 'g'",
        "call commit_and_fail()",
        "set cairn.audit = off",
        "select set_config('cairn.audit', 'off', false)",
        "alter user alice reset cairn.audit",
        "begin; delete from t",
    ] {
        alice.run(text);
    }
    admin.ok(&format!("select pg_terminate_backend({}, 60000)", alice.key.0));
    let expected = [
        "statement 00000 execute p(2)",
        "commit 00000",
        "statement 00000 with gone as (delete from t where id = 5 returning 1) select * from gone",
        "commit 00000",
        "statement 00000 update t set n = 1",
        "statement 00000 savepoint s",
        "statement 00000 update t set n = 2",
        "statement 00000 rollback to s",
        "commit 00000",
        "statement 00000 update t set n = 3",
        "rollback 00000",
        "statement 00000 update t set n = 4",
        "prepare 00000",
        "statement 00000 commit prepared 'g'",
        // The procedure's own COMMIT.
        "commit 00000",
        "statement 22012 call commit_and_fail()",
        "rollback 00000",
        "denied 42501 set cairn.audit = off",
        "denied 42501 select set_config('cairn.audit', 'off', false)",
        "denied 42501 alter user alice reset cairn.audit",
        "rollback 00000",
        "statement 00000 delete from t",
        "rollback 00000",
    ];
    assert_eq!(log.of_session(&server, &alice), expected);
    assert!(log.events().iter().any(|event| event["prepared"] == "delete from t where id = $1"));

    assert_eq!(admin.err("set cairn.audit = off"), "42501");
    admin.ok("audit policy dml_default except alice");
    assert_eq!(connect(&server, "alice").ok("show cairn.audit").value(), "off");
}

#[test]
fn administration_is_recorded_for_every_role() {
    let mut server = Server::prepare(&[]);
    let log = Log::start(&mut server);
    let mut admin = server.connect();
    for text in [
        "create table t (id int); insert into t values (1); create user bob",
        "grant select on t to bob",
        "begin; drop table t; rollback",
        "do $$ begin execute 'drop table t'; end $$",
        "alter system set lock_timeout = '1min'",
        "backup",
        "select 1 / 0",
        "set role bob",
        "create role other",
    ] {
        admin.run(text);
    }
    let expected = [
        "ddl 00000 create table t (id int)",
        "role 00000 create user bob",
        "commit 00000",
        "privilege 00000 grant select on t to bob",
        "commit 00000",
        "ddl 00000 drop table t",
        "rollback 00000",
        "ddl 00000 drop table t",
        "commit 00000",
        "system 00000 alter system set lock_timeout = '1min'",
        "commit 00000",
        "backup 00000 backup",
        "denied 42501 create role other",
    ];
    assert_eq!(log.of_session(&server, &admin), expected);
    assert!(Client::connect_to(server.port(), "missing").is_err());
    assert!(server.terminate().success());
    let events = log.events();
    let ends = [&events[0], &events[events.len() - 2], &events[events.len() - 1]].map(summary);
    assert_eq!(ends, ["start 00000", "login_failed 3D000", "stop 00000"]);
    assert!(events.iter().any(|event| event["event"] == "denied" && event["role"] == "bob"));
}

#[test]
fn no_password_is_recorded() {
    let (server, log) = start("all", &[]);
    server.connect().ok("alter user alice createrole");
    let mut alice = connect(&server, "alice");
    let cases = [
        ("create user a password 'hunter2' nologin", "create user a password '<redacted>' nologin"),
        ("ALTER USER a PASSWORD/**/E'hun\\'ter2'", "ALTER USER a PASSWORD/**/'<redacted>'"),
        ("alter user a password $x$hunter2$x$", "alter user a password '<redacted>'"),
        ("alter user a password 'hun'\n'ter2'", "alter user a password '<redacted>'"),
        ("alter user a password U&'hun!0074er2' uescape '!'", "alter user a password '<redacted>'"),
        (&format!("alter user a password '{ARGON2}'"), "alter user a password '<redacted>'"),
        ("alter user a password null", "alter user a password null"),
        ("alter user a password hunter2", "alter user a password '<redacted>'"),
        ("alter user a password 'hun'ter2'", "alter user a password '<redacted>'"),
        ("alter user a pasword 'hunter2'", "alter user a pasword '<redacted>'"),
        ("create user b identified by \"hunter2\"", "create user b identified by '<redacted>'"),
        (
            "do $$ begin alter user a password 'hunter2'; end $$",
            "do $$ begin alter user a password '<redacted>'; end $$",
        ),
        (
            "do $$ begin execute 'alter user a password ''hunter2'''; end $$",
            "do $$ begin execute 'alter user a password ''<redacted>'''; end $$",
        ),
        (
            "do $$ begin execute format('alter user a password %L', 'hunter2'); end $$",
            "do $$ begin execute format('alter user a password %L', '<redacted>'); end $$",
        ),
        ("select $$ 1x alter user a password 'hunter2' $$", "select $$ 1x alter user a password '<redacted>'$$"),
        ("select $$ alter user a password 'hunter2 $$", "select $$ alter user a password '<redacted>'$$"),
        ("select 'a password', /* password */ 'kept'", "select 'a password', /* password */ 'kept'"),
    ];
    for (text, _) in &cases {
        alice.run(text);
        alice.run_extended(text, None);
    }
    let parameter =
        [parse_as("", "select $1 as password", &[25]), bind_binary("", "", &[Some(b"hunter2")]), execute(0)];
    alice.write(&[parameter.concat(), sync()].concat()).and_then(|()| alice.read_to_ready()).expect("an answer");

    let events = log.flushed(&server);
    let own = events.iter().filter(|event| event["pid"] == alice.key.0 && event["nested"].is_null());
    let statements: Vec<&str> = own.filter_map(|event| event["statement"].as_str()).collect();
    let expected: Vec<&str> = cases.iter().flat_map(|(_, text)| [*text; 2]).chain(["select $1 as password"]).collect();
    assert_eq!(statements, expected);
    assert!(!log.text().contains("er2") && !log.text().contains("argon"), "{}", log.text());
}

#[test]
fn a_full_disk_blocks_only_audited_roles_and_loses_no_event() {
    let (server, log) = start("all", &[]);
    let (mut alice, mut admin) = (connect(&server, "alice"), server.connect());
    alice.ok("begin; update t set n = 1");
    log.flushed(&server);
    let rotated = log.0.path().join("rotated");
    std::fs::rename(log.path(), &rotated).expect("a rename");
    std::os::unix::fs::symlink("/dev/full", log.path()).expect("a link");
    server.signal(libc::SIGHUP);
    eventually(60, "a write fails", || {
        server.connect();
        server.stderr().contains("cannot write the audit log")
    });
    alice.ok("commit");
    let error = alice.query("update t set n = 2").expect_err("the statement cannot be recorded");
    assert_eq!(error.code, "53100");
    assert!(error.message.contains("could not write to the audit log: No space left"), "{error}");
    admin.ok("create table meanwhile (id int)");
    assert_eq!(server.connect().ok("select max(n) from t").value(), "1");

    std::fs::remove_file(log.path()).expect("the link exists");
    server.signal(libc::SIGHUP);
    eventually(60, "a write succeeds", || server.stderr().contains("writable again"));
    alice.ok("select 1");
    let events = log.flushed(&server);
    let own: Vec<_> = events.iter().filter(|event| event["pid"] == alice.key.0).map(summary).collect();
    let expected =
        ["statement 00000 commit", "commit 00000", "statement 53100 update t set n = 2", "statement 00000 select 1"];
    assert_eq!(own, expected);
    let both = std::fs::read_to_string(rotated).expect("the old file") + &log.text();
    for (index, line) in both.lines().enumerate() {
        assert!(line.contains(&format!(".{}\",\"event\"", index + 1)), "line {index}: {line}");
    }
}

#[test]
fn audited_statements_wait_for_a_slow_disk() {
    let (server, log) = start("all", &[]);
    server.connect().ok("create user bob; audit policy dml_default by bob; alter user bob set statement_timeout = 50");
    server.connect().ok("grant all on t to bob");
    let (mut alice, mut bob) = (connect(&server, "alice"), connect(&server, "bob"));
    log.flushed(&server);
    std::fs::remove_file(log.path()).expect("the file exists");
    require(Command::new("mkfifo").arg(log.path()));
    server.signal(libc::SIGHUP);
    // This returns once the writer has opened the pipe.
    let pipe = std::fs::File::open(log.path()).expect("the pipe opens");
    alice.ok(&format!("select /*{}*/ 1", " ".repeat(4 << 20)));
    assert_eq!(bob.err("delete from t"), "57014");
    alice.ask("update t set n = 7");
    assert_eq!(server.connect().ok("select max(n) from t").value(), "0");

    let mut lines = BufReader::new(pipe).lines().map(|line| line.expect("a line"));
    assert!(lines.any(|line| line.contains(r#""update t set n = 7","sqlstate":"00000""#)));
    assert_eq!(alice.outcome(), "ok");
    assert_eq!(server.connect().ok("select max(n) from t").value(), "7");
}

#[test]
fn a_setting_without_a_log_draws_a_warning() {
    let server = Server::start(&["instance.memory=true"]);
    let mut admin = server.connect();
    admin.ok("create user alice; alter user alice set cairn.audit = 'all'");
    assert!(admin.notices.iter().any(|notice| notice.message.contains("has no audit log")));
    assert_eq!(connect(&server, "alice").ok("select 1").value(), "1");
}

#[test]
fn the_leader_records_forwarded_clients_and_cluster_commands() {
    let mut cluster = Cluster::default();
    let mut logs = Vec::new();
    for tier in ["default", "default", "hot"] {
        let mut instance = cluster.another(2);
        instance.set_parameter("instance.tier", tier);
        instance.set_parameter("cluster.tier.hot.replication_factor", "1");
        logs.push(Log::prepare(&mut instance));
        cluster.admit(instance);
    }
    cluster.connect(0).ok("create user alice; alter user alice set cairn.audit = 'all'");
    let events = || logs.iter().flat_map(Log::events).collect::<Vec<_>>();
    for instance in &cluster.instances {
        let mut alice = None;
        eventually(60, "the instance forwards a client", || {
            alice = Client::connect_as(instance.port(), "alice", "postgres").ok();
            alice.is_some()
        });
        let text = format!("select inet_client_port(), inet_server_port() = {}", instance.port());
        let answer = alice.expect("the wait has succeeded").ok(&text).text();
        let port = answer.strip_suffix(",t").unwrap_or_else(|| panic!("{text}: {answer}"));
        let clients = || events().into_iter().filter(|it| it["statement"] == text).map(|it| it["client"].clone());
        eventually(60, "the statement is recorded", || clients().count() > 0);
        assert_eq!(clients().collect::<Vec<_>>(), [json!(format!("127.0.0.1:{port}"))]);
    }
    assert!(cluster.ask(1, &["expel", "stranger"]).is_err());
    eventually(60, "the commands are recorded", || {
        let events = events();
        let count = |start: &str| {
            events.iter().filter(|it| it["detail"].as_str().is_some_and(|it| it.starts_with(start))).count()
        };
        count("join ") >= 2 && count("expel stranger: ") == 1
    });
}

#[test]
fn a_prepared_read_that_ddl_turns_into_a_write_is_recorded() {
    let (server, log) = start("write", &[]);
    let mut alice = connect(&server, "alice");
    alice.ok("create function f() returns int language sql as 'select 1'");
    alice.ok("prepare p as select f()");
    alice.ok("create or replace function f() returns int language sql as 'insert into t values (3, 0) returning id'");
    assert_eq!(alice.ok("execute p").value(), "3");
    let events = log.of_session(&server, &alice);
    assert!(events.iter().any(|event| event == "statement 00000 execute p"), "{events:?}");
}
