//! Transactions that change different objects are independent, and those that conflict take turns.

use cairn_tests::{Client, Postgres, Server};

pub(crate) const SHARDED: [&str; 2] = ["instance.cores=2", "instance.shard_per_core=on"];
pub(crate) const PLACEMENT: &str = "distributed by (id) in tier cores";

fn sessions<const N: usize>(server: &Server) -> [Client; N] {
    [(); N].map(|()| {
        let mut client = server.connect();
        client.ok("set lock_timeout = '60s'; set default_transaction_isolation = 'read committed'");
        client
    })
}

/// Lists the names of all user objects, with the derived state that a merge must maintain.
const OBJECTS: &str = "select string_agg(name, ' ' order by name) from (
    select concat_ws(':', relnamespace, relname, relhastriggers, relacl, obj_description(oid, 'pg_class'))
        from pg_class where relnamespace not in (11, 13000)
    union all select concat(conrelid, conname) from pg_constraint where connamespace <> 11
    union all select typname::text from pg_type where typtype = 'e') objects (name)";

#[test]
fn independent_transactions_see_and_keep_each_others_commits() {
    let mut server = Server::start(&[]);
    let [mut a, mut b] = sessions(&server);
    a.ok("create table t (id int primary key); create table u (id int); create table old (id int references t);
        create table x (x int); create table y (y int); insert into t values (1)");
    a.ok("begin; create schema s; create type s.mood as enum ('ok'); create table s.parent (id serial primary key);
        create table s.child (id int references s.parent, mood s.mood); comment on table s.child is 'a';
        grant select on s.child to public; create function s.f() returns int return 1; drop table old;
        alter table x rename to z; alter table y rename to x; alter table z rename to y;
        savepoint p; create table undone ()");
    b.ok("truncate u; create unique index on u (id); create table new (id int references t); create role r;
        comment on table u is 'b'; create type colour as enum ('red')");
    b.ok("create database other");
    Client::connect_to(server.port(), "other").expect("a session").ok("create table undone ()");
    assert_eq!(a.err("insert into u values (1), (1)"), "23505");
    a.ok("rollback to p; insert into new values (1); grant select on new to r");
    b.ok("create table undone (b int)");
    a.ok("commit");
    b.ok("select x.y, y.x, s.f(), b, 'red'::colour from x, y, undone");
    assert_eq!(b.err("delete from t"), "23503");
    b.ok("insert into s.parent default values; insert into s.child values (1, 'ok')");
    assert_eq!(b.err("delete from s.parent"), "23503");
    let merged = b.ok(OBJECTS).text();
    server.kill();
    server.restart().expect("the directory opens");
    assert_eq!(server.connect().ok(OBJECTS).text(), merged);
}

#[test]
fn conflicting_statements_wait_and_then_see_the_commit() {
    const FUNCTION: &str = "create or replace function f(int) returns int immutable language sql as 'select 2'";
    let server = Server::start(&[]);
    let [mut a, mut b, mut observer] = sessions(&server);
    a.ok("create role r; create role q");
    for (first, second, outcome) in [
        ("create table n ()", "create table n ()", "42P07"),
        ("create table n ()", "create table if not exists n ()", "ok"),
        ("create table n ()", "create table if not exists n as select 1", "ok"),
        ("create table n ()", "create type n as enum ()", "42710"),
        ("create table t_n_idx ()", "create index on t (n)", "ok"),
        ("create index on t (n)", "create index on t (n)", "ok"),
        ("create schema s", "create schema if not exists s", "ok"),
        ("create table s.n ()", "drop schema s", "2BP01"),
        ("drop schema s cascade", "create table s.other ()", "3F000"),
        ("create table n (e e[])", "drop type e", "2BP01"),
        ("drop type e", "alter table t add a int, add e e", "42704"),
        ("create table n (d outer_d); insert into n values (0)", "alter domain d add check (value > 0)", "23514"),
        ("create view w as select f(1)", "drop function f", "2BP01"),
        ("create view w as select * from v", "drop view v", "2BP01"),
        ("create index on t (f(n))", FUNCTION, "ok"),
        ("create function g() returns int return 1", "create function g() returns int return 2", "42723"),
        ("create table n (id int default nextval('counter'))", "drop sequence counter", "2BP01"),
        ("drop view v", "comment on view v is 'gone'", "42P01"),
        ("grant select on t to r", "drop role r", "2BP01"),
        ("drop role q", "grant select on t to q", "42704"),
        ("create role x", "create role x", "42710"),
        ("grant x to r", "grant r to x", "0LP01"),
        ("drop role x", "alter role x set work_mem = 100", "42704"),
        ("delete from t", "create table n as select 1 id; alter table n add foreign key (id) references t", "23503"),
    ] {
        a.ok("drop schema public cascade; create schema public; create table t (id int primary key, n int);
            insert into t values (1, 1); create view v as select 1 one; create type e as enum (); create sequence counter;
            create domain d int; create domain outer_d d; create function f(int) returns int immutable return 1");
        println!("{second} after {first}");
        a.ok(&format!("begin; {first}"));
        b.ask(second);
        observer.until_blocked(b.key);
        a.ok("commit");
        assert_eq!(b.outcome(), outcome, "`{second}` after `{first}`");
    }
}

#[test]
fn a_waiting_statement_does_not_block_the_transaction_that_it_waits_for() {
    let server = Server::start(&[]);
    let [mut a, mut b, mut observer] = sessions(&server);
    a.ok("create table t (a int); insert into t values (1)");
    for (first, waiting, then) in [
        ("select * from t", "alter table t add b int", "create table v (a int)"),
        ("create index on t (a)", "alter table t add d int", "update t set a = 2"),
        ("update t set a = 3", "create index on t (b)", "create index on t (a)"),
        ("create table w ()", "create publication p for all tables with (ddl = true)", "alter table t add c int"),
    ] {
        a.ok(&format!("begin; {first}"));
        b.ask(waiting);
        observer.until_blocked(b.key);
        a.ok(&format!("{then}; commit"));
        assert_eq!(b.outcome(), "ok", "{waiting}");
    }
}

#[test]
fn an_index_build_on_a_partition_reports_a_deadlock_through_the_parent() {
    let server = Server::start(&SHARDED);
    let [mut builder, mut writer, mut observer] = sessions(&server);
    builder.ok(&format!(
        "create table p (id int primary key, n int) partition by list (id) {PLACEMENT};
         create table part partition of p for values in (1); create index i on part (n)"
    ));
    for statement in ["reindex table concurrently part", "drop index concurrently i"] {
        writer.ok("begin; insert into part values (1, 1)");
        builder.ask(statement);
        observer.until_one_waits(60);
        writer.ask("alter table part rename to other");
        let renamed = writer.outcome();
        writer.ok("rollback");
        let mut outcomes = [renamed, builder.outcome()];
        outcomes.sort();
        assert_eq!(outcomes, ["40P01", "ok"], "{statement}");
    }
}

#[test]
fn index_builds_that_wait_for_each_other_outside_the_queue_end() {
    let server = Server::start(&SHARDED);
    let [mut a, mut b, mut reader, mut observer] = sessions(&server);
    a.ok(&format!(
        "create table p (id int primary key, n int) partition by list (id) {PLACEMENT}; create index on p (n);
         create table one partition of p for values in (1); create table two partition of p for values in (2)"
    ));
    reader.ok("begin; lock table p in access share mode");
    a.ask("reindex table concurrently one");
    b.ask("reindex table concurrently two");
    let started = "select count(*) from pg_stat_activity
        where query like 'reindex%' and (wait_event = 'virtualxid' or state = 'idle')";
    cairn_tests::eventually(60, "both wait, or one has failed", || observer.ok(started).value() == "2");
    reader.ok("commit");
    let mut outcomes = [a.outcome(), b.outcome()];
    outcomes.sort();
    assert_eq!(outcomes, ["40P01", "ok"]);
}

#[test]
fn a_serialization_failure_names_the_remedy_if_the_level_is_the_built_in_default() {
    let server = Server::start(&[]);
    let mut writer = server.connect();
    writer.ok("create table t as select 0 n");
    for (begin, has_hint) in [
        ("begin", true),
        ("begin isolation level serializable", false),
        ("set default_transaction_isolation = serializable; begin", false),
    ] {
        let mut client = server.connect();
        client.ok(&format!("{begin}; select n from t"));
        writer.ok("update t set n = n + 1");
        let failure = format!("{:?}", client.query("update t set n = 0").expect_err("a conflict"));
        assert!(failure.contains("40001") && failure.contains("--isolation") == has_hint, "{failure}");
    }
}

/// Runs each second statement while the transaction of the first one is open.
fn check_independence(placement: &str, connect: impl Fn() -> Client) {
    let [mut a, mut b] = [(); 2].map(|()| connect());
    b.ok("set lock_timeout = '20s'");
    a.ok(&format!(
        "create type e as enum ('x'); create role g;
         create table t (id int primary key, n int, e e) {placement}; create table u (id int primary key, n int) {placement};
         create table p (id int primary key, n int) partition by list (id) {placement};
         create table p1 partition of p for values in (1); create table p2 partition of p for values in (2);
         insert into t values (1, 1), (2, 2); insert into p values (1, 1), (2, 2);
         alter table p1 add constraint c check (n > 0) not valid"
    ));
    let [v, w] = ["v", "w"].map(|name| format!("create table {name} (id int primary key, e e) {placement}"));
    for (first, second) in [
        (&*v, &*w),
        ("alter table t add a int", "alter table u add b int"),
        ("truncate u", "drop table w"),
        ("create index i1 on t (n)", "create unique index i2 on t (id, n)"),
        ("create index i3 on p1 (n)", "create index i4 on p2 (n)"),
        ("create index i5 on p (id, n)", "begin; table p; commit"),
        ("insert into t values (3, 3)", "alter index i1 rename to i6; alter index t_pkey rename to i7"),
        ("update p set n = n + 1", "alter table p1 validate constraint c"),
        ("create role r1 in role g", "create role r2 in role g"),
        ("alter role r1 login; alter role r1 set work_mem = 100", "alter role r2 set work_mem = 200"),
        ("alter role r2 rename to r3", "create database other"),
        ("alter database other connection limit 5", "create role r4"),
    ] {
        a.ok(&format!("begin isolation level read committed; {first}"));
        b.ok(second);
        a.ok("commit");
    }
    check_merged(connect());
}

fn check_merged(mut client: Client) {
    let mut list = |query: &str| client.ok(&format!("select array({query} order by 1)")).text();
    assert_eq!(list("select relname from pg_class where relname ~ '^i[0-9]$'"), "{i2,i3,i4,i5,i6,i7}");
    assert_eq!(list("select rolname from pg_roles where rolname ~ '^r[0-9]$'"), "{r1,r3,r4}");
    assert_eq!(list("select setconfig[1] from pg_db_role_setting where setrole <> 0").matches("work_mem").count(), 2);
    assert_eq!(list("select datconnlimit from pg_database where datname = 'other'"), "{5}");
    // A shard that has lost an index fails to rebuild it.
    client.ok("begin; reindex table t; reindex table p1; reindex table p2; select a, b, v.e from t, u, v; rollback");
}

#[test]
fn postgresql_runs_the_independent_statements_together() {
    let postgres = Postgres::start();
    check_independence("", || postgres.connect());
}

#[test]
fn independent_statements_run_together() {
    for (parameters, placement) in [(&[][..], ""), (&SHARDED[..], PLACEMENT)] {
        let mut server = Server::start(parameters);
        check_independence(placement, || server.connect());
        server.kill();
        server.restart().expect("the directory opens");
        check_merged(server.connect());
        assert_eq!(server.connect().ok("check table t").text(), "");
    }
}
