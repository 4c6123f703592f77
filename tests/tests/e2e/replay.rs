//! A serializable transaction fails only if its client has seen something that has since changed.

mod generated;
mod sharded;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::{Client, ENGINES, Server};

/// It reads all of `t`, and its answer does not change when a row is added.
const HARMLESS: &str = "select count(*) filter (where n = 0) from t";

struct Fixture {
    server: Server,
    client: Client,
    other: Client,
}

impl Fixture {
    fn new() -> Self {
        let server = Server::start(&[]);
        let (client, mut other) = (server.connect(), server.connect());
        other.ok("create table t (id serial primary key, n int); insert into t (n) values (0), (0), (0);
            create table log (id serial primary key, what text)");
        Self { server, client, other }
    }

    fn begin(&mut self, statements: &[&str]) {
        self.client.ok("begin");
        statements.iter().for_each(|text| drop(self.client.ok(text)));
    }

    /// Invalidates every scan of `t`, and returns the SQLSTATE of the client's commit.
    fn commit_after_conflict(&mut self) -> String {
        self.other.ok("insert into t (n) values (1)");
        self.client.ask("commit");
        self.client.outcome()
    }

    fn log(&mut self) -> String {
        self.other.ok("select what from log order by id").text()
    }
}

#[test]
fn only_a_changed_answer_fails() {
    let mut it = Fixture::new();
    let write = "insert into log (what) select count(*) from t";
    it.begin(&[HARMLESS, write]);
    assert_eq!(it.commit_after_conflict(), "ok");
    assert_eq!(it.log(), "4", "the write is that of the new execution");

    let notice = "do $$ begin raise notice '%', (select count(*) from t); end $$";
    let long = "select id, repeat('x', 100000) from t where n = 0 union all select count(*), '' from t";
    for changed in ["select count(*) from t", "update t set n = n where n = 1", notice, long] {
        it.begin(&[changed, write]);
        assert_eq!(it.commit_after_conflict(), "40001", "{changed}");
    }
    it.begin(&["select id, repeat('x', 100000) from t where n + 0 = 0", "insert into log (what) values ('long')"]);
    assert_eq!(it.commit_after_conflict(), "ok");
    assert_eq!(it.log(), "4;long");

    it.begin(&[HARMLESS, "select max(id) from t", write]);
    it.other.ok("insert into t (n) values (1)");
    let detail = it.client.query("commit").expect_err("the maximum has changed").detail;
    assert!(detail.ends_with("has changed the result of this statement: select max(id) from t"), "{detail}");

    it.client.ok("set cairn.replay_transactions = off");
    it.begin(&[HARMLESS, write]);
    assert_eq!(it.commit_after_conflict(), "40001");
}

#[test]
fn volatile_values_are_reused_once() {
    let mut it = Fixture::new();
    it.other.ok("create table u (id serial primary key, key uuid unique default gen_random_uuid(), at timestamptz)");
    it.begin(&[HARMLESS]);
    let shown =
        it.client.ok("insert into u (at) select clock_timestamp() from generate_series(1, 30) returning *").text();
    it.client.ok("insert into u default values");
    it.other.ok("insert into u default values");
    assert_eq!(it.commit_after_conflict(), "ok");
    assert_eq!(it.other.ok("select * from u where id <= 30 order by id").text(), shown);
    assert_eq!(it.other.ok("select count(*), max(id) from u").text(), "32,32");
    assert_eq!(it.client.ok("select currval('u_id_seq')").value(), "31");
}

#[test]
fn a_row_that_follows_a_newer_one_gets_a_newer_id() {
    let mut it = Fixture::new();
    let append = "insert into t (n) select n + 10 from t order by id desc limit 1";
    for (returning, state, newest) in [("", "ok", "20"), ("returning id", "40001", "30")] {
        it.begin(&[&format!("{append} {returning}")]);
        it.other.ok(append);
        it.client.ask("commit");
        assert_eq!(it.client.outcome(), state);
        assert_eq!(it.other.ok("select n from t order by id desc limit 1").value(), newest);
    }
}

#[test]
fn a_copy_that_calls_a_routine_stays_serializable() {
    let mut it = Fixture::new();
    it.other.ok("create function writes() returns text language plpgsql as $$ begin
            insert into log (what) values (current_setting('transaction_isolation')); return ''; end $$;
        create function wrapper() returns text stable language plpgsql as $$ begin return writes(); end $$");
    it.client.ok("create table copy as select wrapper()");
    assert_eq!(it.log(), "serializable");
}

#[test]
fn the_session_is_rewound() {
    let mut it = Fixture::new();
    let mut listener = it.server.connect();
    listener.ok("listen c");
    it.other.ok("create role plain; grant all on log, log_id_seq, t to plain; create sequence s");
    it.client.ok("set app.tenant = 'first'; select nextval('s')");
    let write =
        "insert into log (what) values (concat_ws(' ', current_setting('app.tenant'), currval('s'), current_user))";
    it.other.ok("grant all on s to plain");
    it.begin(&[HARMLESS, write, "set app.tenant = 'second'", "select nextval('s')", "set local role plain", write]);
    it.client.ok("do $$ begin perform pg_notify('c', (select count(*) from t)::text); end $$");
    assert_eq!(it.commit_after_conflict(), "ok");
    assert_eq!(it.log(), "first 1 postgres;second 2 plain");
    assert_eq!(
        it.client.ok("select current_setting('app.tenant'), currval('s'), current_user").text(),
        "second,2,postgres"
    );
    let notification = listener.read().expect("a notification");
    assert_eq!((notification.kind, &notification.body[4..]), (b'A', &b"c\x004\0"[..]));
}

#[test]
fn an_irreversible_statement_prevents_a_replay() {
    let mut it = Fixture::new();
    it.client.ok("prepare p as select 1");
    for irreversible in [
        "create table new ()",
        "do $$ begin create temp table new (); end $$",
        "declare c cursor for select 1",
        "select setval('log_id_seq', 100)",
        "select pg_advisory_lock(1)",
        "select lo_creat(-1)",
        "execute p",
        "select set_config('client_min_messages', 'error', true)",
    ] {
        it.begin(&[HARMLESS, irreversible, "insert into log (what) values ('a')"]);
        assert_eq!(it.commit_after_conflict(), "40001", "{irreversible}");
    }
    it.begin(&[HARMLESS]);
    assert_eq!(it.client.run_copy("copy log (what) from stdin", Some("a\n")).1, None);
    assert_eq!(it.commit_after_conflict(), "40001");

    it.begin(&[HARMLESS, "select pg_advisory_xact_lock(2)", "deallocate p", "insert into log (what) values ('b')"]);
    assert_eq!(it.commit_after_conflict(), "ok");
    assert_eq!(it.log(), "b");
    assert_eq!(it.other.ok("select pg_try_advisory_lock(2)").value(), "t");
}

#[test]
fn a_savepoint_does_not_recover_from_a_failed_replay() {
    let mut it = Fixture::new();
    for last in ["commit", "prepare transaction 'p'", "select 1"] {
        it.begin(&["insert into log (what) values ('a')", "select sum(n) from t", "savepoint s"]);
        it.other.ok("update t set n = n + 1");
        assert_eq!(it.client.err("update t set n = 0 where id = 1"), "40001");
        it.client.ok("rollback to s");
        it.client.ok("release s");
        assert_eq!(it.client.err(last), "40001", "{last}");
        it.client.ok("rollback");
        assert_eq!(it.client.ok("select count(*) from log").value(), "0");
    }
}

#[test]
fn a_replay_obeys_timeouts_and_privileges() {
    let mut it = Fixture::new();
    it.other.ok("create role plain; grant all on t, log, log_id_seq to plain");
    it.client.ok("set role plain");
    let sleep = "select pg_sleep(case count(*) when 3 then 0 else 600 end) from t";
    it.begin(&[sleep, "insert into log (what) values ('a')", "set local statement_timeout = '100ms'"]);
    assert_eq!(it.commit_after_conflict(), "57014");
    it.begin(&[HARMLESS, "insert into log (what) values ('a')"]);
    it.other.ok("revoke all on log_id_seq from plain");
    assert_eq!(it.commit_after_conflict(), "40001");
    assert_eq!(it.log(), "");
}

#[test]
fn a_log_beyond_its_limit_is_dropped() {
    let mut it = Fixture::new();
    it.begin(&[HARMLESS, "insert into log (what) values ('a')"]);
    for _ in 0..1_200 {
        it.client.ok("select repeat('x', 15000)");
    }
    assert_eq!(it.commit_after_conflict(), "40001");
}

#[test]
fn statements_that_read_a_busy_table_finish() {
    for engine in ENGINES {
        let server = Server::start(&[]);
        let (mut client, mut writer, is_done) = (server.connect(), server.connect(), AtomicBool::new(false));
        client.ok(&format!(
            "create table sale (id int primary key, shop int, n int) using {engine};
            insert into sale select g, g % 10, 0 from generate_series(1, 5000) g;
            create materialized view m as select shop, sum(n) from sale group by shop;
            create unique index on m (shop);
            create table report (shop int, n bigint)"
        ));
        let failures: Vec<_> = thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    writer.ok("update sale set n = n + case id when 1 then 1 else -1 end where id in (1, 4999)");
                }
            });
            let round = |number| {
                [
                    "refresh materialized view m".to_owned(),
                    "refresh materialized view concurrently m".to_owned(),
                    format!("create table copy_{number} as select * from sale"),
                    "insert into report select shop, sum(n) from sale group by shop".to_owned(),
                ]
            };
            let failures = (0..5).flat_map(round).filter_map(|text| Some((client.query(&text).err()?, text))).collect();
            is_done.store(true, Ordering::Relaxed);
            failures
        });
        assert_eq!(failures, [], "{engine}");
        let sums = "select (select sum(sum) from m), (select sum(n) from copy_4), sum(n), count(*) from report";
        assert_eq!(client.ok(sums).text(), "0,0,0,50", "each statement has read one snapshot");
    }
}

#[test]
fn concurrent_copies_do_not_fail_each_other() {
    let mut it = Fixture::new();
    it.other.ok("create materialized view m as select n from t");
    thread::scope(|scope| {
        for session in 0..4 {
            let mut client = it.server.connect();
            scope.spawn(move || {
                for number in 0..10 {
                    client.ok("insert into t (n) values (1)");
                    client.ok(&format!("create table copy_{session}_{number} as select * from t"));
                    client.ok("refresh materialized view m");
                }
            });
        }
    });
    assert_eq!(it.other.ok("select count(*) from m").value(), "43");
}
