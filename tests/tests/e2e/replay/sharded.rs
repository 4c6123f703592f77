//! Replay by a coordinator. Each kind of coordinator runs the same checks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::client::{cancel, frame};
use cairn_tests::frames::{bind, execute, parse, sync};
use cairn_tests::{Client, Cluster, Server};

/// It reads all of `t`, and its answer does not change when a row is incremented.
const HARMLESS: &str = "select min(n) >= 0 from t";
const WRITE: &str = "insert into log (what) values ('a')";

/// Two sessions, the sharded tables `t` and `log`, and the unsharded table `plain`.
struct Fixture {
    client: Client,
    other: Client,
    port: u16,
    placement: String,
    /// Two keys of `t` on one shard, and one on another.
    keys: [String; 3],
}

impl Fixture {
    fn new(client: Client, mut other: Client, port: u16, tier: &str) -> Self {
        let placement = format!("distributed by (id) in tier {tier}");
        other.ok(&format!(
            "create table t (id int primary key, n int) {placement};
            create table log (id serial primary key, what text, key uuid default gen_random_uuid()) {placement};
            create table plain (id int primary key, n int);
            insert into t select generate_series(1, 30), 0;
            insert into plain values (1, 0), (2, 0)"
        ));
        let keys = "select min(id), max(id) from generate_series(1, 30) id, cairn_locate('t', id) group by shard";
        let keys = Vec::from_iter(other.ok(keys).rows.into_iter().flatten().flatten());
        Self { client, other, port, placement, keys: [0, 1, 2].map(|at| keys[at].clone()) }
    }

    fn begin(&mut self, statements: &[&str]) {
        self.client.ok("begin");
        statements.iter().for_each(|text| drop(self.client.ok(text)));
    }

    fn outcome(&mut self, statement: &str) -> String {
        self.client.ask(statement);
        self.client.outcome()
    }

    /// Changes every row of `t`, and returns the SQLSTATE of the client's commit.
    fn commit_after_conflict(&mut self) -> String {
        self.other.ok("update t set n = n + 1");
        self.outcome("commit")
    }

    /// Returns the rows of `log`, and deletes them.
    fn take_log(&mut self) -> String {
        let rows = self.other.ok("select what from log order by what").text();
        self.other.ok("delete from log");
        rows
    }

    fn check_all(mut self) {
        self.every_commit_protocol_replays();
        self.only_a_changed_answer_fails();
        self.a_statement_continues_after_its_conflict();
        self.an_implicit_transaction_is_replayed_at_sync();
        self.the_last_statement_of_a_pipeline_does_not_commit_alone();
        self.stored_values_are_those_that_were_shown();
        self.explicit_locks_are_not_released();
        self.the_session_is_rewound_after_a_handover();
        self.a_failed_replay_never_commits();
        self.a_replay_can_be_interrupted();
        self.statements_that_read_a_busy_table_finish();
    }

    fn every_commit_protocol_replays(&mut self) {
        let [first, near, far] = self.keys.clone().map(|key| ("t", key));
        let [plain, next] = ["1", "2"].map(|key| ("plain", key.to_owned()));
        for (read, written) in [(&first, &near), (&first, &far), (&first, &plain), (&plain, &first), (&plain, &next)] {
            let increment = |(table, key): &(&str, String)| format!("update {table} set n = n + 1 where id = {key}");
            let value = |(table, key): &(&str, String)| format!("select n from {table} where id = {key}");
            for (replays, state, added) in [("off", "40001", 0), ("on", "ok", 1)] {
                let before: i64 = self.other.ok(&value(written)).value().parse().expect("a number");
                self.client.ok(&format!("set cairn.replay_transactions = {replays}"));
                self.begin(&[&format!("select ({}) >= 0", value(read)), &increment(written)]);
                self.other.ok(&increment(read));
                assert_eq!(self.outcome("commit"), state, "{read:?}, {written:?}");
                assert_eq!(self.other.ok(&value(written)).value(), (before + added).to_string());
            }
        }
    }

    fn only_a_changed_answer_fails(&mut self) {
        self.begin(&[HARMLESS, "insert into log (what) select sum(n) from t"]);
        assert_eq!(self.commit_after_conflict(), "ok");
        assert_eq!(self.take_log(), self.other.ok("select sum(n) from t").value(), "the new execution has written");

        let notice = "do $$ begin raise notice '%', (select sum(n) from t); end $$";
        let count = "insert into log (what) select 'a' from t where n = 0";
        for changed in ["select sum(n) from t", notice, count] {
            self.other.ok("update t set n = 0");
            self.begin(&[HARMLESS, changed, WRITE]);
            self.other.ok("update t set n = 1");
            let failure = self.client.query("commit").expect_err(changed);
            assert_eq!(failure.code, "40001");
            assert!(failure.detail.contains(&changed[..20]), "{failure:?}");
            assert_eq!(self.client.err("savepoint s"), "25P01", "the block has ended");
        }
        assert_eq!(self.take_log(), "");

        self.begin(&[HARMLESS, WRITE]);
        self.other.ok("update t set n = n + 1");
        for _ in 0..2 {
            self.client.ok("commit and chain");
            self.client.ok(HARMLESS);
            self.client.ok(WRITE);
            self.other.ok("update t set n = n + 1");
        }
        self.client.ok("rollback");
        assert_eq!(self.take_log(), "a;a");
    }

    fn a_statement_continues_after_its_conflict(&mut self) {
        let [first, _, far] = self.keys.clone();
        let undone = "insert into log (what) values ('undone')";
        self.other.ok("update t set n = 0");
        self.begin(&[HARMLESS, WRITE, "savepoint s", undone]);
        assert_eq!(self.client.err(&format!("insert into t values ({far}, 0)")), "23505");
        self.client.ok("rollback to s");
        self.client.ok(undone);
        self.other.ok("update t set n = 1");
        assert_eq!(self.client.ok(&format!("update t set n = n + 1 where id = {first} returning n")).value(), "2");
        self.client.ok("rollback to s");
        self.client.ok("commit");
        assert_eq!(self.take_log(), "a");
        assert_eq!(self.other.ok("select sum(n) from t").value(), "30");

        // A query that needs a further shard validates the earlier reads.
        for (second, answer) in [("select min(n) from t", "2"), ("select count(*) from plain", "2")] {
            self.begin(&[&format!("select n > 0 from t where id = {first}")]);
            self.other.ok("update t set n = n + 1");
            assert_eq!(self.client.ok(second).value(), answer);
            self.client.ok("commit");
        }
    }

    fn an_implicit_transaction_is_replayed_at_sync(&mut self) {
        let run = |text| [parse(text), bind(), execute(0)].concat();
        for last in [Vec::new(), run("select sum(n) from t"), run("prepare p as select 1")] {
            self.client.write(&[run(HARMLESS), run(WRITE), frame(b'H', &[])].concat()).expect("sent");
            for _ in 0..2 {
                while self.client.read().expect("a message").kind != b'C' {}
            }
            self.other.ok("update t set n = n + 1");
            self.client.write(&[last, sync()].concat()).expect("sent");
            assert_eq!(self.client.outcome(), "ok");
            assert_eq!(self.take_log(), "a");
        }
    }

    fn the_last_statement_of_a_pipeline_does_not_commit_alone(&mut self) {
        let run = |text| [parse(text), bind(), execute(0)].concat();
        for first in [
            "select n from plain where id = 1",
            "update plain set n = 0 where id = 2 returning (select sum(n) from plain)",
        ] {
            self.other.ok("update t set n = 0");
            self.client.write(&[run(first), frame(b'H', &[])].concat()).expect("sent");
            while self.client.read().expect("a message").kind != b'C' {}
            self.other.ok("update plain set n = n + 1 where id = 1");
            self.client.write(&[run("update t set n = 1 where id = 1"), sync()].concat()).expect("sent");
            assert_eq!(self.client.outcome(), "40001", "{first}");
            assert_eq!(self.other.ok("select sum(n) from t").value(), "0", "{first}");
        }
    }

    fn stored_values_are_those_that_were_shown(&mut self) {
        self.begin(&[HARMLESS]);
        let shown = self.client.ok("insert into log (what) values ('a'), (clock_timestamp()) returning id, what, key");
        assert_eq!(self.commit_after_conflict(), "ok");
        let mut stored = self.other.ok("select id, what, key from log").rows;
        stored.retain(|row| !shown.rows.contains(row));
        assert_eq!((stored.len(), self.take_log().split(';').count()), (0, 2));

        // The shards evaluate this, and give other values in a replay.
        self.other.ok(WRITE);
        for (returning, state) in [("", "ok"), ("returning key", "40001")] {
            self.begin(&[HARMLESS, &format!("update log set key = gen_random_uuid() {returning}")]);
            assert_eq!(self.commit_after_conflict(), state);
        }

        // A row that is computed from newer rows needs a newer value.
        self.begin(&["insert into log (what) select clock_timestamp() from t where n >= 0 and id = 1"]);
        self.other.ok("update t set n = n + 1");
        let between = self.other.ok("select clock_timestamp()").text();
        self.client.ok("insert into log (what) select 'a' from t where n < 0; update t set n = 1 where id = 1; commit");
        let is_newer = format!("select what::timestamptz > '{between}' from log where what <> 'a'");
        assert_eq!(self.other.ok(&is_newer).value(), "t");
        self.take_log();
    }

    fn explicit_locks_are_not_released(&mut self) {
        let local_locks = ["select pg_advisory_xact_lock(1)", "select from plain for update", "lock table plain"];
        self.other.ok(WRITE);
        for lock in local_locks.into_iter().chain(["select from log for update", "select from log for share"]) {
            self.begin(&[lock, HARMLESS, WRITE]);
            assert_eq!(self.commit_after_conflict(), "40001", "{lock}");

            // Before the commit, the catalog shard keeps its locks.
            self.begin(&[lock, HARMLESS]);
            self.other.ok("update t set n = n + 1");
            let state = if local_locks.contains(&lock) { "ok" } else { "40001" };
            assert_eq!(self.outcome("update t set n = 1 where id = 1"), state, "{lock}");
            self.client.ok("rollback");
        }
        self.begin(&["select pg_advisory_xact_lock(1)", "select n >= 0 from plain where id = 1"]);
        self.other.ok("update plain set n = n + 1 where id = 1");
        self.client.ok("update plain set n = n + 1 where id = 1");
        assert_eq!(self.other.ok("select pg_try_advisory_lock(1)").value(), "f");
        self.client.ok("commit");
        assert_eq!(self.take_log(), "a");
    }

    fn the_session_is_rewound_after_a_handover(&mut self) {
        self.other.ok("create sequence s");
        let write =
            "insert into log (what) values (concat_ws(' ', current_setting('app.tenant'), currval('s'), now()))";
        for handover in ["select 1", "select count(*) from plain"] {
            self.client.ok("set app.tenant = 'first'");
            let first = self.client.ok("select nextval('s')").text();
            self.begin(&[HARMLESS, write, "set app.tenant = 'second'"]);
            let second = self.client.ok("select nextval('s') || ' ' || now()").text();
            let (_, now) = second.split_once(' ').expect("two values");
            self.client.ok(handover);
            self.client.ok(write);
            assert_eq!(self.commit_after_conflict(), "ok", "{handover}");
            assert_eq!(self.take_log(), format!("first {first} {now};second {second}"));
            assert_eq!(self.client.ok("show app.tenant").value(), "second");
        }
    }

    fn a_failed_replay_never_commits(&mut self) {
        for handover in ["select 1", "notify c"] {
            self.begin(&["select sum(n) from t", WRITE, "savepoint s"]);
            self.other.ok("update t set n = n + 1");
            assert_eq!(self.client.err("update t set n = 1 where id = 1"), "40001");
            self.client.ok("rollback to s");
            drop(self.client.query(handover));
            assert_ne!(self.client.query("commit").map(|answer| answer.tag), Ok("COMMIT".to_owned()), "{handover}");
            assert_eq!(self.take_log(), "");
        }
    }

    fn a_replay_can_be_interrupted(&mut self) {
        let sleep = "select pg_sleep(600 * (select max(n) from t))";
        self.other.ok("update t set n = 0");
        self.begin(&[sleep, WRITE, "set local statement_timeout = '500ms'"]);
        assert_eq!(self.commit_after_conflict(), "57014");

        self.other.ok("update t set n = 0");
        self.begin(&[sleep, WRITE]);
        self.other.ok("update t set n = 1");
        self.client.ask("commit");
        self.other.until_session(self.client.key, "state = 'active' and now() - query_start > '100 ms'");
        cancel(self.port, self.client.key).expect("sent");
        assert_eq!(self.client.outcome(), "57014");
        assert_eq!(self.take_log(), "");
    }

    fn statements_that_read_a_busy_table_finish(&mut self) {
        let Self { client, other: writer, placement, .. } = self;
        client.ok(&format!(
            "create table sale (id int primary key, shop int, n int) {placement};
            insert into sale select g, g % 10, 0 from generate_series(1, 2000) g;
            create materialized view m as select shop, sum(n) from sale group by shop;
            create unique index on m (shop);
            create table report (shop int, n bigint)"
        ));
        let (is_done, [first, _, far]) = (AtomicBool::new(false), &self.keys);
        let transfer =
            format!("update sale set n = n + case id when {first} then 1 else -1 end where id in ({first}, {far})");
        let failures: Vec<_> = thread::scope(|scope| {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    writer.ok(&transfer);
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
            let texts = (0..cairn_tests::number("CAIRN_ROUNDS", 3)).flat_map(round);
            let failures = texts.filter_map(|text| Some((client.query(&text).err()?, text))).collect();
            is_done.store(true, Ordering::Relaxed);
            failures
        });
        assert_eq!(failures, []);
        let sums = "select (select sum(sum) from m), (select sum(n) from copy_0), sum(n) from report";
        assert_eq!(client.ok(sums).text(), "0,0,0", "each statement has read one snapshot");
    }
}

#[test]
fn on_per_core_shards() {
    let server = Server::start(&["instance.cores=3", "instance.shard_per_core=on"]);
    Fixture::new(server.connect(), server.connect(), server.port(), "cores").check_all();
}

#[test]
fn on_the_catalog_leader() {
    let cluster = Cluster::with_coordinators(1, 2);
    Fixture::new(cluster.connect(0), cluster.connect(0), cluster.instances[0].port(), "hot").check_all();
}

#[test]
fn on_another_instance() {
    let cluster = Cluster::with_coordinators(1, 2);
    Fixture::new(cluster.connect_accepted(1), cluster.connect(0), cluster.instances[1].port(), "hot").check_all();
}
