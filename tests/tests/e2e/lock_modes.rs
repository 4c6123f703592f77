//! The eight table lock modes. `lock_modes.txt` has PostgreSQL's conflicts: one line for each statement, with an `x`
//! for each mode that conflicts with it. One test checks the file against PostgreSQL.

use cairn_tests::{Client, Cluster, Postgres, Server};

use crate::fixture_objects::{SMALL_FILES, fixtures, run_script, unpack};

const MODES: [&str; 8] = [
    "access share",
    "row share",
    "row exclusive",
    "share update exclusive",
    "share",
    "share row exclusive",
    "exclusive",
    "access exclusive",
];

fn create_tables(client: &mut Client, placement: &str) {
    client.ok(&format!(
        "create table parent (id int primary key) {placement};
         create table t (id int primary key references parent on delete cascade, n int) {placement}"
    ));
    client.ok("insert into parent values (1), (2), (3); insert into t values (1, 0), (2, 0);
        create view v as select * from t;
        create function touch() returns void language plpgsql as 'begin update t set n = 1 where id = 1; end'");
}

/// Checks whether a statement waits. Only an expected wait gets a short timeout, so a slow machine cannot fail this.
#[track_caller]
pub(crate) fn assert_waits(client: &mut Client, statement: &str, waits: bool, held: &str) {
    client.ok(if waits { "set lock_timeout = 1" } else { "set lock_timeout = '20s'" });
    client.ask(statement);
    assert_eq!(client.outcome(), if waits { "55P03" } else { "ok" }, "`{statement}` beside `{held}`");
    client.ok("rollback");
    client.ok("reset lock_timeout");
}

/// Runs each statement beside each mode, in both orders.
fn check_recorded(recorded: &str, mut locker: Client, connect: impl Fn() -> Client) {
    let lines = || recorded.lines().map(|line| line.split_once(' ').expect("two fields"));
    let locks = MODES.map(|mode| format!("begin; lock table t in {mode} mode"));
    for (column, lock) in locks.iter().enumerate() {
        locker.ok(lock);
        for (conflicts, statement) in lines() {
            // A new session starts on its own coordinator.
            let (mut client, waits) = (connect(), conflicts.as_bytes()[column] == b'x');
            assert_waits(&mut client, &format!("begin; {statement}"), waits, lock);
            if statement.starts_with("select") {
                assert_waits(&mut client, statement, waits, lock);
            }
        }
        locker.ok("rollback");
    }
    for (conflicts, statement) in lines() {
        let mut client = connect();
        client.ok(&format!("begin; {statement}"));
        for (lock, conflict) in locks.iter().zip(conflicts.chars()) {
            assert_waits(&mut locker, lock, conflict == 'x', statement);
        }
        client.ok("rollback");
    }
}

fn check_conflicts(locker: Client, connect: impl Fn() -> Client) {
    check_recorded(include_str!("lock_modes.txt"), locker, connect);
}

fn check_ddl(connect: impl Fn() -> Client) {
    connect().ok("alter table t add constraint positive check (n >= 0) not valid;
        create function nothing() returns trigger language plpgsql as 'begin return null; end'");
    check_recorded(include_str!("ddl_lock_modes.txt"), connect(), connect);
}

fn check_queue(mut observer: Client, connect: impl Fn() -> Client) {
    const READ: &str = "begin isolation level read committed; select n from t where id = 1";
    const WRITE: &str = "update t set n = 2 where id = 1";
    const SHARE: &str = "begin; lock table t in share mode";

    // A reader that begins to write queues behind a SHARE request, and then waits for its holder.
    let [mut reader, mut writer, mut locker] = [(); 3].map(|()| connect());
    reader.ok(READ);
    writer.ok("begin; update t set n = 7 where id = 2");
    locker.ask(SHARE);
    observer.until_blocked(locker.key);
    reader.ask(WRITE);
    observer.until_blocked(reader.key);
    writer.ok("commit");
    assert_eq!(locker.outcome(), "ok");
    assert_eq!(locker.ok("select n from t where id = 2").value(), "7");
    let modes = "select mode, granted from pg_locks where relation = 't'::regclass and mode !~ 'Access' order by 1";
    assert_eq!(observer.ok(modes).rows, observer.ok("values ('RowExclusiveLock', false), ('ShareLock', true)").rows);
    locker.ok("commit");
    assert_eq!(reader.outcome(), "ok");
    reader.ok("commit");

    // A reader can write after a SHARE lock that has come and gone.
    let mut reader = connect();
    reader.ok(READ);
    locker.ok(&format!("{SHARE}; commit"));
    reader.ok(&format!("{WRITE}; lock table parent; commit"));

    // A request passes the queue if its turn would never come.
    reader.ok("begin; lock table parent in share update exclusive mode");
    writer.ok("begin; lock table t in row exclusive mode");
    locker.ask(SHARE);
    observer.until_blocked(locker.key);
    reader.ask("lock table t in row exclusive mode; commit");
    observer.until_blocked(reader.key);
    writer.ok("lock table parent in share update exclusive mode; commit");
    assert_eq!([reader.outcome(), locker.outcome()], ["ok", "ok"]);

    // Two holders of SHARE cannot both write.
    writer.ok(SHARE);
    writer.ask(WRITE);
    observer.until_blocked(writer.key);
    locker.ask(WRITE);
    let mut outcomes = [locker.outcome(), writer.outcome()];
    outcomes.sort();
    assert_eq!(outcomes, ["40P01", "ok"]);
    writer.ok("rollback");
    locker.ok("rollback");

    // The holder of SHARE can run DDL while other DDL waits for it.
    locker.ok(SHARE);
    writer.ask("alter table t add a int");
    observer.until_blocked(writer.key);
    locker.ok("alter table t add b int; commit");
    assert_eq!(writer.outcome(), "ok");
}

fn check(placement: &str, connect: impl Fn() -> Client) {
    create_tables(&mut connect(), placement);
    check_conflicts(connect(), &connect);
    check_queue(connect(), &connect);
}

#[test]
fn postgresql_has_the_recorded_conflicts() {
    let postgres = Postgres::start();
    postgres.connect().ok("alter database postgres set deadlock_timeout = 50");
    check("", || postgres.connect());
    check_ddl(|| postgres.connect());
}

#[test]
fn the_mode_applies_however_the_statement_arrives() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table share ();
        create function f() returns void language sql as 'select; lock share in row share mode'");
    for statement in [
        "; /* in share mode */ LOCK share IN ROW SHARE MODE;",
        "select f()",
        "do 'begin lock share in row share mode; end'",
        "do $$ begin execute 'select; lock share in row share mode'; end $$",
    ] {
        client.ok("begin");
        assert!(client.run_extended(statement, None).1.is_none(), "{statement}");
        assert_eq!(client.ok("select mode from pg_locks where relation = 'share'::regclass").text(), "RowShareLock");
        client.ok("commit");
    }
}

#[test]
fn plain_tables() {
    let server = Server::start(&[]);
    check("", || server.connect());
    check_ddl(|| server.connect());
}

#[test]
fn tables_sharded_over_cores() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    check("distributed by (id) in tier cores", || server.connect());
    check_ddl(|| server.connect());
}

#[test]
fn tables_sharded_over_instances() {
    let cluster = Cluster::with_coordinators(1, 2);
    create_tables(&mut cluster.connect(0), "distributed by (id) in tier hot");
    check_conflicts(cluster.connect(0), || cluster.connect_accepted(1));
    check_queue(cluster.connect(0), || cluster.connect_accepted(1));
}

#[test]
fn global_tables() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let mut admin = server.connect();
    admin.ok("create table account (customer int primary key) distributed by (customer) in tier cores");
    create_tables(&mut admin, "distributed globally");
    for table in ["parent", "t"] {
        crate::local_transactions::wait_for_replicas(&server, table);
    }
    check_conflicts(admin, || server.connect());
    check_queue(server.connect(), || server.connect());
}

#[test]
fn a_prepared_transaction_keeps_its_modes_after_a_restart() {
    let server = Server::start(&[]);
    run_script(&mut server.connect(), "locks.sql");
    check_restored_modes(server);
    for fixture in fixtures("locks-") {
        let server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        check_restored_modes(server);
    }
}

fn check_restored_modes(mut server: Server) {
    server.kill();
    server.restart().expect("the directory opens");
    for (statement, waits) in [
        ("begin; lock table parent in share mode", false),
        ("insert into parent values (4)", true),
        ("begin; lock table t in share mode", true),
        ("begin; lock table t in row exclusive mode", false),
    ] {
        assert_waits(&mut server.connect(), statement, waits, "locks.sql");
    }
}
