//! Transaction blocks on reader cores, and their move to the primary core. `CAIRN_SEED` repeats a random
//! interleaving.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use cairn_tests::client::{cancel, failure};
use cairn_tests::frames::{bind, bind_binary, execute, execute_portal, parse, parse_as, sync};
use cairn_tests::{Client, Server, eventually, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const FIRST: &str = "select n from t where id = 1";
const SECOND: &str = "select n from t where id = 2";
/// The number of consecutive reads after which a session moves.
const READS: u64 = 12;

struct Fixture {
    server: Server,
    /// Stays on the primary core.
    admin: Client,
}

impl Fixture {
    fn new() -> Self {
        let server = Server::start(&["instance.cores=2", "instance.pg.io_offload=off"]);
        let mut admin = server.connect();
        admin.ok("create table t (id int primary key, n int); insert into t values (1, 0), (2, 0), (3, 0)");
        Self { server, admin }
    }

    /// Returns the number of statements that reader cores complete during `work`.
    fn count(&mut self, work: impl FnOnce()) -> u64 {
        const TOTAL: &str = "select value::bigint from cairn_metric where name = 'cairn_reader_core_statements_total'";
        let before = number(&mut self.admin, TOTAL);
        work();
        number(&mut self.admin, TOTAL) - before
    }

    /// Opens a session that runs on the reader core, and that returns there after a transaction on the primary core.
    fn reader(&mut self) -> Client {
        // Cores are assigned in turn.
        let open = |_| {
            let mut client = self.server.connect();
            read_series(&mut client);
            (self.count(|| read_series(&mut client)) == READS).then_some(client)
        };
        (0..6).find_map(open).expect("every second session moves")
    }

    /// Opens a block in which the reader core has run `statements`.
    #[track_caller]
    fn block(&mut self, statements: &[&str]) -> Client {
        let mut client = self.reader();
        let count = self.count(|| statements.iter().for_each(|text| drop(client.ok(text))));
        assert_eq!(count, statements.len() as u64, "{statements:?}");
        client
    }

    fn locks_of(&mut self, client: &Client) -> String {
        let process = client.key.0;
        self.admin.ok(&format!("select mode from pg_locks where pid = {process} and relation = 't'::regclass")).text()
    }
}

fn number(client: &mut Client, text: &str) -> u64 {
    client.ok(text).value().parse().expect("a number")
}

fn read_series(client: &mut Client) {
    (0..READS).for_each(|_| drop(client.ok(FIRST)));
}

/// Sends messages and a Sync, and returns the types of the responses before ReadyForQuery.
fn exchange(client: &mut Client, messages: &[Vec<u8>]) -> String {
    client.write(&[messages.concat(), sync()].concat()).expect("sent");
    client.read_to_ready().expect("an answer").iter().map(|it| char::from(it.kind)).filter(|it| *it != 'Z').collect()
}

#[test]
fn each_isolation_level_keeps_its_snapshots_on_both_cores() {
    let mut db = Fixture::new();
    for (modes, step) in
        [("serializable", 0), ("serializable read only", 0), ("repeatable read read write", 0), ("read committed", 1)]
    {
        let mut client = db.block(&["begin", &format!("set transaction isolation level {modes}")]);
        db.admin.ok("update t set n = 10");
        let session = "select now(), current_user, current_setting('transaction_read_only')";
        let mut seen = String::new();
        assert_eq!(db.count(|| seen = client.ok(session).text()), 1);
        for round in 1..=2 {
            db.admin.ok("update t set n = n + 1");
            db.admin.ok("vacuum");
            let count = db.count(|| assert_eq!(number(&mut client, FIRST), 10 + round * step, "{modes}"));
            assert_eq!(count, 2 - round);
            client.ok("savepoint moves_the_block");
        }
        assert_eq!(client.ok(session).text(), seen);
        let expected = match modes {
            "serializable read only" => "25006",
            "read committed" => "ok",
            _ => "40001",
        };
        client.ask("update t set n = 0 where id = 1");
        assert_eq!(client.outcome(), expected, "{modes}");
        client.ok("rollback");
    }
}

#[test]
fn reads_on_a_reader_core_are_validated() {
    let mut db = Fixture::new();
    for (read, concurrent, expected) in [
        (FIRST, "update t set n = 1 where id = 1", "40001"),
        (FIRST, "update t set n = 1 where id = 3", "ok"),
        ("select id from t where id = 1", "update t set n = 2 where id = 1", "ok"),
        ("select count(*) from t where id between 10 and 20", "insert into t values (15, 0)", "40001"),
        ("select count(*) from t where id between 10 and 20", "insert into t values (25, 0)", "ok"),
    ] {
        let mut client = db.block(&["begin isolation level serializable", read]);
        db.admin.ok(concurrent);
        client.ask("update t set n = n + 1 where id = 2; commit");
        assert_eq!(client.outcome(), expected, "{read} beside {concurrent}");
        client.ok("rollback");
        // A retry runs on the primary core, which has the newest snapshot.
        assert_eq!(db.count(|| drop(client.ok(FIRST))), u64::from(expected == "ok"));
    }
    assert_eq!(number(&mut db.admin, SECOND), 3);
}

#[test]
fn ddl_waits_for_open_blocks() {
    let mut db = Fixture::new();
    let mut ddl = db.server.connect();
    db.admin.ok("create type mood as enum ('calm'); alter table t add m mood; create index on t (n)");
    for (command, end) in [
        ("alter table t add a int", "commit"),
        ("reindex table t", "commit"),
        ("drop type mood cascade", "rollback"),
        ("alter table t drop a", "update t set n = 1; commit"),
    ] {
        let (mut client, mut later) = (db.block(&["begin", FIRST]), db.block(&["begin"]));
        let activity =
            format!("select state from pg_stat_activity where pid = {} and xact_start < now()", client.key.0);
        assert_eq!(db.admin.ok(&activity).value(), "idle in transaction");
        assert_eq!(db.locks_of(&client), "AccessShareLock");
        ddl.ask(command);
        db.admin.until_blocked(ddl.key);
        let blockers = db.admin.ok(&format!("select pg_blocking_pids({})", ddl.key.0));
        assert_eq!(blockers.value(), format!("{{{}}}", client.key.0));
        assert_eq!(db.locks_of(&client), "AccessShareLock");
        later.ask(FIRST);
        db.admin.until_blocked(later.key);
        client.ok(end);
        assert_eq!([ddl.outcome(), later.outcome()], ["ok", "ok"], "{command}");
        later.ok("commit");
    }
    let client = db.block(&["begin", FIRST, "commit"]);
    assert_eq!(db.locks_of(&client), "");
    ddl.ok("begin; lock table t nowait; commit");
}

#[test]
fn waits_of_a_moved_block_end_as_usual() {
    let mut db = Fixture::new();
    db.admin.ok("create table u (id int primary key)");
    let (mut client, mut cancelled) = (db.block(&["begin", FIRST]), db.block(&["begin"]));
    let mut other = db.server.connect();
    other.ok("begin; lock table u");
    cancelled.ask("select * from u where id = 1");
    db.admin.until_blocked(cancelled.key);
    cancel(db.server.port(), cancelled.key).expect("sent");
    assert_eq!(cancelled.outcome(), "57014");
    other.ask("lock table t");
    db.admin.until_blocked(other.key);
    assert_eq!(client.err("select * from u where id = 1"), "40P01");
    assert_eq!(other.outcome(), "ok");
}

#[test]
fn a_session_that_ends_releases_its_locks() {
    let mut db = Fixture::new();
    for (setting, code) in [("idle_in_transaction_session_timeout", "25P03"), ("transaction_timeout", "25P04")] {
        let mut client = db.reader();
        client.ok(&format!("set {setting} = '1s'"));
        assert_eq!(db.count(|| drop(client.ok(&format!("begin; {FIRST}")))), 2);
        db.admin.ok("begin; lock table t; commit");
        assert_eq!(failure(&client.read().expect("an error").body).code, code);
    }
    let (mut terminated, closed) = (db.block(&["begin", FIRST]), db.block(&["begin", FIRST]));
    assert_eq!(db.admin.err("begin; lock table t nowait"), "55P03");
    db.admin.ok(&format!("rollback; select pg_terminate_backend({})", terminated.key.0));
    assert_eq!(failure(&terminated.read().expect("an error").body).code, "57P01");
    drop(closed);
    db.admin.ok("drop table t");
}

#[test]
fn a_move_repeats_only_the_interrupted_statement() {
    let mut db = Fixture::new();
    let (mut client, mut tags) = (db.reader(), Vec::new());
    let text = format!("begin; {FIRST}; commit; {SECOND}; update t set n = 1; {FIRST}");
    assert_eq!(db.count(|| tags.extend(client.run(&text).0.into_iter().map(|answer| answer.tag))), 4);
    assert_eq!(tags, ["BEGIN", "SELECT 1", "COMMIT", "SELECT 1", "UPDATE 3", "SELECT 1"]);

    let mut client = db.block(&["begin"]);
    let open = [parse_as("s", "select id from t order by id", &[]), bind_binary("p", "s", &[]), execute_portal("p", 1)];
    assert_eq!(db.count(|| assert_eq!(exchange(&mut client, &open), "12Ds")), 1);
    let rest = [execute_portal("p", 1), parse("delete from t"), bind(), execute(0), execute_portal("p", 0)];
    assert_eq!(exchange(&mut client, &rest), "Ds12CDC");
    client.ok("rollback");

    for (text, code) in
        [("select 1 / (n - 1) from t where id = 1", "22012"), ("select )", "42601"), ("table v", "42P01")]
    {
        let mut client = db.block(&["begin", FIRST]);
        assert_eq!([client.err(text), client.err(FIRST)], [code, "25P02"]);
        assert_eq!(client.ok("commit").tag, "ROLLBACK");
    }
}

#[test]
fn sessions_that_mostly_write_do_not_move() {
    let mut db = Fixture::new();
    for mut client in [db.server.connect(), db.server.connect()] {
        let script = ["begin", FIRST, "update t set n = n + 1 where id = 1", SECOND, "commit"].repeat(20);
        assert_eq!(db.count(|| script.iter().for_each(|text| drop(client.ok(text)))), 0);
    }
}

#[test]
fn reads_of_vinyl_see_acknowledged_commits() {
    const READ: &str = "select n from v where id = 1";
    let mut db = Fixture::new();
    db.admin.ok("create table v (id int primary key, n int) using vinyl; insert into v values (1, 0)");
    let mut client = db.reader();
    for round in 1..=20 {
        db.admin.ok("update v set n = n + 1");
        assert_eq!(number(&mut client, READ), round);
        read_series(&mut client);
    }
    eventually(60, "the reader core runs a whole block", || {
        read_series(&mut client);
        db.count(|| drop(client.ok(&format!("begin; {READ}; commit")))) == 3
    });
}

#[test]
fn concurrent_blocks_lose_no_update() {
    const ROUNDS: u64 = 25;
    let mut db = Fixture::new();
    let (clients, acknowledged) = ([(); 3].map(|()| db.reader()), AtomicU64::new(0));
    // Each transaction writes only its own row, so no lock protects the maximum that it has read.
    let work = |mut client: Client, id: u32| {
        let mut commits = 0;
        while commits < ROUNDS {
            (0..3).for_each(|_| read_series(&mut client));
            let known = acknowledged.load(Ordering::SeqCst);
            let next = number(&mut client, "begin isolation level serializable; select max(n) + 1 from t");
            assert!(next > known, "{known} was acknowledged, but not read");
            match client.query(&format!("update t set n = {next} where id = {id}; commit")) {
                Ok(_) => {
                    acknowledged.fetch_max(next, Ordering::SeqCst);
                    commits += 1;
                }
                Err(error) => {
                    assert_eq!(error.code, "40001");
                    client.ok("rollback");
                }
            }
        }
    };
    let count = db.count(|| {
        thread::scope(|scope| {
            for (client, id) in clients.into_iter().zip(1..) {
                scope.spawn(move || work(client, id));
            }
        })
    });
    assert!(count > 9 * READS, "no block began on the reader core");
    assert_eq!(number(&mut db.admin, "select max(n) from t"), 3 * ROUNDS);
}

/// Each block reads two rows on the reader core and writes any row, which allows write skew. It must commit if and only
/// if those two are unchanged, so the commit order is a serial order.
#[test]
fn random_interleavings_commit_exactly_the_blocks_with_current_reads() {
    const ROWS: usize = 6;
    let (mut db, mut rng, mut rows) = (Fixture::new(), StdRng::seed_from_u64(seed()), [0_u64; ROWS]);
    db.admin.ok("insert into t values (0, 0), (4, 0), (5, 0)");
    let mut sessions = [(); 3].map(|()| (db.reader(), None::<([u64; ROWS], usize)>));
    let (read, mut commits, mut failures) = (|id: usize| format!("select n from t where id = {id}"), 0, 0);
    while commits < 20 || failures < 10 {
        let (client, open) = &mut sessions[rng.random_range(0..3_usize)];
        let (id, written) = (rng.random_range(0..ROWS), rng.random_range(0..ROWS));
        let Some((snapshot, first)) = open.take() else {
            assert!((0..20).any(|_| db.count(|| read_series(client)) == READS), "the session does not move");
            client.ok("begin isolation level serializable");
            assert_eq!(number(client, &read(id)), rows[id]);
            *open = Some((rows, id));
            continue;
        };
        assert_eq!(db.count(|| assert_eq!(number(client, &read(id)), snapshot[id])), 1);
        client.ask(&format!("update t set n = n + 1 where id = {written}; commit"));
        if [first, id].iter().all(|id| rows[*id] == snapshot[*id]) {
            assert_eq!(client.outcome(), "ok");
            rows[written] += 1;
            commits += 1;
        } else {
            assert_eq!(client.outcome(), "40001");
            client.ok("rollback");
            failures += 1;
        }
    }
    assert_eq!(db.admin.ok("select n from t order by id").text(), rows.map(|n| n.to_string()).join(";"));
}

#[test]
fn an_autocommit_read_waits_only_for_an_explicit_access_exclusive_lock() {
    let mut db = Fixture::new();
    let (mut reader, mut locker) = (db.reader(), db.server.connect());
    locker.ok("begin; lock table t in exclusive mode; create index on t (n)");
    assert_eq!(reader.ok(FIRST).value(), "0");
    locker.ok("lock table t; update t set n = 5");
    reader.ask(FIRST);
    db.admin.until_blocked(reader.key);
    locker.ok("commit");
    assert_eq!(reader.outcome(), "ok");
}

#[test]
fn a_replay_includes_the_reads_of_a_reader_core() {
    let mut fixture = Fixture::new();
    for (query, state) in [("select n > -1 from t where id = 1", "ok"), (FIRST, "40001")] {
        let mut client = fixture.block(&["begin", query]);
        client.ok("update t set n = n + 1 where id = 2");
        fixture.admin.ok("update t set n = n + 1 where id = 1");
        client.ask("commit");
        assert_eq!(client.outcome(), state, "{query}");
        assert_eq!(fixture.admin.ok(SECOND).value(), "1");
    }
}
