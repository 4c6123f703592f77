//! A serialization failure explains itself in DETAIL, in `cairn_conflicts` and in the log, and reveals nothing else.

use cairn_tests::client::Failure;
use cairn_tests::{Client, Cluster, Server, eventually};

const SCHEMA: &str = "create table t (id int primary key, n int); insert into t values (1, 0), (2, 0);
    create table log (what text); create role app login; grant all on t, log to app";
const WRITE: &str = "insert into log values ('x')";
const NO_REPLAY: &str = "set cairn.replay_transactions = off";
const COUNTS: &str = "select relname, query, sum(failures), sum(replays) from cairn_conflicts group by 1, 2 order by 2";

struct Fixture {
    server: Server,
    /// A session of the role `app`.
    client: Client,
    admin: Client,
}

impl Fixture {
    fn new() -> Self {
        Self::on(Server::start(&[]))
    }

    fn on(server: Server) -> Self {
        let mut admin = server.connect();
        admin.ok(SCHEMA);
        Self { client: connect_app(&server), admin, server }
    }

    fn fail(&mut self, statements: &[&str], change: &str) -> Failure {
        fail(&mut self.client, statements, &mut self.admin, change)
    }

    /// Returns the first line of DETAIL for a transaction whose `read` is invalidated by `change`.
    fn place(&mut self, read: &str, change: &str) -> String {
        let detail = self.fail(&[read, WRITE, "commit"], change).detail;
        let line = detail.lines().next().and_then(|line| line.strip_prefix("Another transaction has written to "));
        line.unwrap_or(&detail).to_owned()
    }
}

fn connect_app(server: &Server) -> Client {
    Client::connect_as(server.port(), "app", "postgres").expect("the role can log in")
}

/// Runs a block in which `other` commits `change` before the last statement, and returns that statement's error.
#[track_caller]
fn fail(client: &mut Client, statements: &[&str], other: &mut Client, change: &str) -> Failure {
    let (last, earlier) = statements.split_last().expect("a statement");
    client.ok("begin");
    earlier.iter().for_each(|text| drop(client.ok(text)));
    other.ok(change);
    let failure = client.query(last).expect_err("a conflict");
    assert_eq!(failure.code, "40001", "{failure}");
    client.ok("rollback");
    failure
}

#[test]
fn a_failed_replay_names_the_changed_statement_and_its_table() {
    let mut it = Fixture::new();
    it.admin.ok("create table busy (n int); grant all on busy to app");
    let harmless = "select count(*) > 100 from busy";
    let change = "insert into busy values (1); insert into t values (7, 0)";
    let failure = it.fail(&[harmless, "select max(id) from t", WRITE, "commit"], change);
    assert_eq!(failure.message, "could not serialize access due to read/write dependencies among transactions");
    assert_eq!(
        failure.detail,
        "Another transaction has written to key (id)=(7) of table \"t\".\n\
         Another transaction has changed the result of this statement: select max(id) from t"
    );
    assert!(!failure.hint.contains("REPEATABLE READ"), "{}", failure.hint);
}

#[test]
fn without_a_replay_the_error_names_the_reader_and_the_reason() {
    let mut it = Fixture::new();
    it.admin.ok("grant create on schema public to app");
    let long = format!("select length('{}')", "x".repeat(2 << 20));
    for (statement, reason) in [
        ("create table made (n int)", "it has run DDL"),
        ("explain select 1", "it has run a command that cannot be repeated, such as COPY, DECLARE or EXECUTE"),
        ("select pg_advisory_lock(1)", "it has had an effect that cannot be undone"),
        (long.as_str(), "its statements and results exceed the limit of the replay log"),
    ] {
        let reads =
            ["select id from t where id = 1", "select n from t where id = 2", "select n + 1 from t where id = 1"];
        let failure =
            it.fail(&[&reads[..], &[WRITE, statement, "commit"]].concat(), "update t set n = n + 1 where id = 2");
        let expected = format!(
            "Another transaction has written to key (id)=(2) of table \"t\".\n\
             This statement had read it: select n from t where id = $1\n\
             The transaction was not replayed, because {reason}."
        );
        assert_eq!(failure.detail, expected);
    }
    it.client.ok(NO_REPLAY);
    let failure = it.fail(&["select sum(n) from t", "update t set n = 5 where id = 1"], "update t set n = n + 1");
    assert_eq!(failure.message, "could not serialize access due to concurrent update");
    assert_eq!(
        failure.detail,
        "Another transaction has written to key (id)=(1) of table \"t\".\n\
         This statement had read it: select sum(n) from t\n\
         The transaction was not replayed, because cairn.replay_transactions is off."
    );
}

#[test]
fn a_concurrent_update_names_the_row_and_the_failed_statement() {
    let mut it = Fixture::new();
    it.client.ok("set default_transaction_isolation = 'repeatable read'");
    let failure = it.fail(&["select * from t", "delete from t where id = 2"], "update t set n = 1");
    assert_eq!(
        failure.detail,
        "Another transaction has written to key (id)=(2) of table \"t\".\n\
         This statement has failed: delete from t where id = $1"
    );
    assert_eq!(failure.hint, "The transaction might succeed if retried.");
}

#[test]
fn an_autocommit_statement_on_a_busy_table_is_advised_to_use_repeatable_read() {
    let mut it = Fixture::new();
    it.client.ok(NO_REPLAY);
    it.admin.ok("select pg_advisory_lock(1)");
    let statement = "do $$ begin insert into log select sum(n) from t; perform pg_advisory_xact_lock(1); end $$";
    let failure = std::thread::scope(|scope| {
        let running = scope.spawn(|| it.client.query(statement));
        it.admin.until_one_waits(60);
        it.admin.ok("update t set n = 1 where id = 1");
        it.admin.ok("select pg_advisory_unlock(1)");
        running.join().expect("no panic").expect_err("a conflict")
    });
    assert!(failure.detail.contains(&format!("table \"t\".\nThis statement has failed: {statement}")), "{failure:?}");
    assert!(failure.hint.contains("run it at REPEATABLE READ"), "{}", failure.hint);
}

#[test]
fn only_a_role_that_may_read_the_key_sees_it() {
    let mut it = Fixture::new();
    it.admin.ok("create table s (a int, b text, n int, primary key (a, b)); insert into s values (1, 'secret', 0);
        create function total() returns bigint language sql security definer as 'select sum(n) from s where a < 99';
        grant select (a, n) on s to app");
    let (read, change) = ("select sum(n) from s", "update s set n = n + 1");
    let (hidden, shown) = ("table \"s\".", "key (a, b)=(1, secret) of table \"s\".");
    assert_eq!(it.place(read, change), hidden);
    let detail = it.fail(&["select total()", WRITE, "commit"], change).detail;
    assert!(detail.ends_with(": select total()") && !detail.contains("secret") && !detail.contains("99"), "{detail}");
    it.admin.ok("grant select (b) on s to app");
    assert_eq!(it.place(read, change), shown);

    it.admin.ok("alter table s enable row level security; create policy everything on s using (true)");
    assert_eq!(it.place(read, change), hidden);
    // The failed COMMIT returns this session to the superuser before the error is sent.
    let mut pooled = it.server.connect();
    let detail = fail(&mut pooled, &["set local role app", read, WRITE, "commit"], &mut it.admin, change).detail;
    assert!(detail.contains(&format!("written to {hidden}")), "{detail}");
    let detail = fail(&mut pooled, &[read, WRITE, "commit"], &mut it.admin, change).detail;
    assert!(detail.contains(shown), "{detail}");
}

#[test]
fn partitions_and_indexes_are_named_with_their_tables() {
    let mut it = Fixture::new();
    it.admin.ok("create table p (id int primary key, n int) partition by range (id);
        create table p1 partition of p for values from (0) to (100); grant select on p to app;
        create index by_n on t (n); insert into t select i, i from generate_series(100, 2000) i; analyze t");
    let read = "select count(*) from p";
    assert_eq!(it.place(read, "insert into p values (1, 0)"), "key (id)=(1) of partition \"p1\" of table \"p\".");
    it.admin
        .ok("grant select on p1 to app; alter table p enable row level security; create policy o on p using (true)");
    assert_eq!(it.place(read, "insert into p values (2, 0)"), "partition \"p1\" of table \"p\".");
    let by_index = it.place("select count(*) from t where n = 7", "insert into t values (3, 7)");
    assert_eq!(by_index, "index \"by_n\" of table \"t\".");
    assert_eq!(it.place("select count(*) from log", WRITE), "table \"log\".");
}

#[test]
fn the_view_counts_by_table_and_statement_like_pg_stat_statements() {
    let mut it = Fixture::on(Server::start(&["instance.cores=3"]));
    it.admin.ok("create extension pg_stat_statements; create role other login");
    for id in [1, 2] {
        it.fail(&[&format!("select n from t where id = {id}"), WRITE, "commit"], "update t set n = n + 1");
    }
    it.client.ok("begin");
    it.client.ok("select sum(n) > 0 from t");
    it.client.ok(WRITE);
    it.admin.ok("update t set n = n + 1");
    it.client.ok("commit");
    let counts = "t,select n from t where id = $1,2,0;t,select sum(n) > $1 from t,0,1";
    assert_eq!(it.admin.ok(COUNTS).text(), counts);
    assert_eq!(it.client.ok(COUNTS).text(), counts);
    let joined = "select count(*) from cairn_conflicts c join pg_stat_statements using (userid, dbid, queryid, query)
        where relid = 't'::regclass and schemaname = 'public' and last_conflict <= clock_timestamp()";
    assert_eq!(it.admin.ok(joined).value(), "2");

    let mut other = Client::connect_as(it.server.port(), "other", "postgres").expect("the role can log in");
    assert_eq!(other.ok(COUNTS).text(), "t,<insufficient privilege>,2,1");
    assert_eq!(other.ok("select count(queryid) from cairn_conflicts").value(), "0");
    it.admin.ok("grant pg_read_all_stats to other");
    assert_eq!(other.ok(COUNTS).text(), counts);

    it.admin.ok("select pg_stat_statements_reset('other'::regrole, 0, 0)");
    assert_eq!(it.admin.ok(COUNTS).text(), counts);
    it.admin.ok("select pg_stat_statements_reset()");
    assert_eq!(it.admin.ok(COUNTS).text(), "");
    let totals = "select value from cairn_metric
        where name in ('cairn_replayed_transactions_total', 'cairn_serialization_failures_total') order by name";
    assert_eq!(it.admin.ok(totals).text(), "1;2");
    eventually(60, "the advice is logged", || it.server.stderr().contains("--isolation read-committed"));
    assert_eq!(it.server.stderr().matches("--isolation read-committed").count(), 1);
}

#[test]
fn the_view_evicts_its_oldest_entries() {
    let mut it = Fixture::on(Server::start(&["instance.durability=os"]));
    it.client.ok("set default_transaction_isolation = 'repeatable read'");
    for number in 0..1005 {
        it.fail(&["select * from t", &format!("delete from t as t{number}")], "update t set n = n + 1");
    }
    let kept = "select count(*), count(*) filter (where query ~ 't0$'), count(*) filter (where query ~ 't1004$')
        from cairn_conflicts";
    assert_eq!(it.admin.ok(kept).text(), "1000,0,1");
}

/// Checks failures on one shard and on several, at commit and in a statement. Returns the number of them.
fn check_sharded(client: &mut Client, admin: &mut Client, tier: &str) -> usize {
    admin.ok(&format!("create table s (id int primary key, n int) distributed by (id) in tier {tier}"));
    admin.ok("insert into s select generate_series(1, 20), 0; grant all on s to app");
    let (shown, mut count) = ("Another transaction has written to key (id)=(3) of table \"s\".\n", 0);
    let change = "update s set n = n + 1 where id = 3";
    for replays in ["on", "off"] {
        client.ok(&format!("set cairn.replay_transactions = {replays}"));
        for id in 4..10 {
            let write = format!("update s set n = 1 where id = {id}");
            let detail = fail(client, &["select n from s where id = 3", &write, "commit"], admin, change).detail;
            assert!(detail.starts_with(shown) && detail.contains(": select n from s where id = $1"), "{detail}");
            count += 1;
        }
    }
    let repeatable = "set transaction isolation level repeatable read";
    let detail =
        fail(client, &[repeatable, "select sum(n) from s", "delete from s where id = 3"], admin, change).detail;
    assert_eq!(detail, format!("{shown}This statement has failed: delete from s where id = $1"));

    admin.ok("alter table s enable row level security; create policy below on s using (id < 77)");
    let detail = fail(client, &["select sum(n) from s", "delete from s where id = 4", "commit"], admin, change).detail;
    assert!(detail.starts_with("Another transaction has written to table \"s\".\n"), "{detail}");
    assert!(detail.contains(": select sum(n) from s\n") && !detail.contains("77"), "{detail}");
    count + 2
}

#[test]
fn per_core_shards_report_to_their_coordinators() {
    let mut it = Fixture::on(Server::start(&["instance.cores=3", "instance.shard_per_core=on"]));
    let failures = check_sharded(&mut it.client, &mut it.admin, "cores");
    let counts = it.admin.ok("select relname, sum(failures) from cairn_conflicts group by 1").text();
    assert_eq!(counts, format!("s,{failures}"));
}

#[test]
fn replica_sets_report_to_their_coordinators_and_those_to_the_leader() {
    let cluster = Cluster::with_coordinators(1, 2);
    let mut admin = cluster.connect(0);
    admin.ok("create role app login");
    let mut client = None;
    eventually(60, "the role can log in on a shard's instance", || {
        client = Client::connect_as(cluster.instances[1].port(), "app", "postgres").ok();
        client.is_some()
    });
    let failures = check_sharded(&mut client.expect("the wait has succeeded"), &mut admin, "hot");
    let counts = "select relname, sum(failures) from cairn_conflicts group by 1";
    eventually(60, "the leader has all counts", || admin.ok(counts).text() == format!("s,{failures}"));
}
