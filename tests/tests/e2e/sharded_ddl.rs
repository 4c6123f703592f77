//! DDL on sharded tables waits only where it would without shards, and the shards keep what their tables need.

use cairn_tests::{Client, Cluster, Postgres, Server, Tiers, eventually};

use crate::concurrent_ddl::{PLACEMENT, SHARDED};

const HOT: &str = "distributed by (id) in tier hot";

const OBJECTS: &str = "create schema s; create schema types; create type types.e as enum ('x');
    create function types.f(types.e) returns int immutable language sql as 'select 1';
    create domain d types.e check (types.f(value) = 1 and value is not null); create type r as range (subtype = int)";

/// Counts a shard's copies of [`OBJECTS`].
const COPIES: &str = "select count(*) from pg_description
    where classoid in ('pg_type'::regclass, 'pg_proc'::regclass) and description like 'cairn%'";

fn sessions<const N: usize>(connect: impl Fn() -> Client) -> [Client; N] {
    [(); N].map(|()| {
        let mut client = connect();
        client.ok("set lock_timeout = '30s'");
        client
    })
}

/// Creates a table with four rows that needs all [`OBJECTS`].
fn create(name: &str, placement: &str) -> String {
    format!(
        "create table {name} (id int primary key, d d, r r) {placement}; create index on {name} (types.f(d));
         insert into {name} select g, 'x' from generate_series(1, 4) g"
    )
}

#[track_caller]
fn check(client: &mut Client, table: &str) {
    assert_eq!(client.ok(&format!("select count(*) from {table} where d::text = 'x' and r is null")).value(), "4");
    assert_eq!(client.err(&format!("update {table} set d = case when id < 0 then d::types.e end")), "23514");
    client.ok(&format!("reindex table {table}"));
}

fn check_first_and_last_users(placement: &str, connect: impl Fn() -> Client) {
    let [mut a, mut b] = sessions(connect);
    a.ok(OBJECTS);
    a.ok("create extension citext; create text search configuration words (copy = english);
        create collation bytes from \"C\"");
    let new = |name: &str| create(name, placement);
    let unique = |name: &str| format!("create table {name} (id int primary key, n int unique) {placement}");
    for (first, second, end, kept) in [
        (new("s.t"), new("s.u"), "rollback", "s.u"),
        (new("v"), "drop table s.u".to_owned(), "commit", "v"),
        ("drop table v".to_owned(), new("w"), "commit", "w"),
        (unique("x"), unique("y"), "commit", "w"),
        (
            "create index on x (to_tsvector('words', n::text))".into(),
            "alter table y add c citext".into(),
            "commit",
            "w",
        ),
        ("create extension hstore".into(), "create extension ltree; alter table y add l ltree".into(), "commit", "w"),
    ] {
        a.ok(&format!("begin; {first}"));
        b.ok(&second);
        a.ok(end);
        check(&mut a, kept);
    }
    // A transaction that changes a type replaces the copies that depend on it.
    a.ok(&format!("begin; drop table w; alter type types.e add value 'y'; {}; commit", new("z")));
    check(&mut b, "z");
    b.ok("update z set d = 'y'");
    // An unused copy must not occupy its name.
    a.ok(&format!("drop table z; drop type r; alter domain d rename to other; {}; {}", unique("r"), unique("d")));
}

#[test]
fn first_and_last_users_of_an_object_do_not_wait() {
    let server = Server::start(&SHARDED);
    check_first_and_last_users(PLACEMENT, || server.connect());
}

#[test]
fn postgresql_does_not_wait_either() {
    let postgres = Postgres::start();
    check_first_and_last_users("", || postgres.connect());
    check_validation(["", ""], || postgres.connect());
}

#[test]
fn unused_copies_are_dropped_also_after_a_crash() {
    let mut tiers = Tiers::over(1, &[]);
    let ([mut a, mut b], mut shard) = (sessions(|| tiers.coordinator.connect()), tiers.connect_directly(0));
    a.ok(OBJECTS);
    a.ok(&format!("{}; {}", create("t", HOT), create("u", HOT)));
    a.ok("begin; drop table t");
    b.ok("drop table u");
    a.ok("commit");
    eventually(60, "the shard has no copies", || shard.ok(COPIES).value() == "0");
    a.ok(&format!("begin; {}", create("t", HOT)));
    assert_eq!(shard.ok(COPIES).value(), "5");
    tiers.coordinator.kill();
    tiers.coordinator.restart().expect("the directory opens");
    eventually(60, "the shard has no copies", || shard.ok(COPIES).value() == "0");
}

#[test]
fn a_new_extension_reaches_a_shard_that_gets_its_first_table() {
    const QUERY: &str = "select id from t where levenshtein(v, 'b') = 1";
    let server = Server::start(&SHARDED);
    for (database, table_end, extension_end) in
        [("a", "commit", "select"), ("b", "commit", QUERY), ("c", "select", "select")]
    {
        server.connect().ok(&format!("create database {database}"));
        let [mut a, mut b] = sessions(|| Client::connect_to(server.port(), database).expect("a session"));
        a.ok("begin isolation level read committed; create extension fuzzystrmatch");
        b.ok(&format!(
            "begin; create table t (id int primary key, v text) {PLACEMENT}; insert into t values (1, 'a'); {table_end}"
        ));
        a.ok(&format!("{extension_end}; commit"));
        assert_eq!(b.ok(QUERY).value(), "1");
        b.ok("commit");
    }
}

fn check_validation([child, parent]: [&str; 2], connect: impl Fn() -> Client) {
    let [mut a, mut writer] = sessions(connect);
    a.ok(&format!(
        "create function positive(int) returns bool language plpgsql as 'begin return $1 > 0; end';
         create table parent (id int primary key) {parent}; create table child (id int primary key, n int) {child};
         insert into parent values (1), (2); insert into child values (1, 1), (2, 2), (3, 1)"
    ));
    for (constraint, violation) in [("check (positive(n))", "23514"), ("foreign key (n) references parent", "23503")] {
        a.ok(&format!(
            "update child set n = 0 where id = 3; alter table child add constraint c {constraint} not valid"
        ));
        // The transaction's own changes count.
        a.ok("begin; delete from child where id = 3; alter table child validate constraint c; rollback");
        for expected in [violation, "ok"] {
            for level in ["read committed", "serializable"] {
                writer.ok("begin; update child set n = 2 where id = 1; select from parent for update");
                a.ok(&format!("begin isolation level {level}"));
                a.ask("alter table child validate constraint c");
                assert_eq!(a.outcome(), expected, "{constraint} under {level}");
                writer.ok("commit; update child set n = 1 where id = 1");
                a.ok(if level == "serializable" { "commit" } else { "rollback" });
            }
            a.ok("update child set n = 1 where id = 3");
        }
        a.ok(&format!(
            "alter table child drop constraint c; alter table child add constraint c {constraint} not valid"
        ));
        a.ok("set default_transaction_isolation = 'repeatable read'");
        writer.ok("begin; update child set n = 1 where id = 1");
        a.ok("alter table child validate constraint c");
        writer.ok("commit");
        a.ok("reset default_transaction_isolation");
        assert_eq!(a.ok("select convalidated from pg_constraint where conname = 'c'").value(), "t");
        a.ok("alter table child drop constraint c");
    }
    a.ok("drop table child, parent; drop function positive");
}

#[test]
fn the_coordinator_validates_constraints_beside_writers() {
    let server = Server::start(&SHARDED);
    check_validation([PLACEMENT, PLACEMENT], || server.connect());
    check_validation([PLACEMENT, "in tier default"], || server.connect());
}

#[test]
fn other_ddl_runs_while_a_table_moves() {
    let tiers = Tiers::over(1, &[]);
    let [mut mover, mut writer, mut open, mut other] = sessions(|| tiers.coordinator.connect());
    mover.ok(&format!("{OBJECTS}; {}", create("t", "")));
    open.ok(&format!("begin; {}", create("uncommitted", HOT)));
    for (at, action) in ["tier hot distributed by (id)", "using vinyl", "tier default"].iter().enumerate() {
        writer.ok("begin isolation level read committed; update t set id = id + 10");
        mover.ask(&format!("alter table t set {action}"));
        other.until_blocked(mover.key);
        other.ok(&create(&format!("t{at}"), HOT));
        writer.ok("commit");
        assert_eq!(mover.outcome(), "ok", "{action}");
        check(&mut other, "t");
        assert_eq!(other.ok("select min(id) / 10 - 1 from t").value(), at.to_string());
    }
    open.ok("commit");
    check(&mut other, "uncommitted");
}

#[test]
fn intarray_of_another_database_does_not_replace_operators() {
    const QUERY: &str = "select id from t where a @> '{1}' and a && '{1}' and '{1}' <@ a";
    let tiers = Tiers::start(&[]);
    let neighbour = Server::start(&[&format!("cluster.tiers={}", tiers.known[0])]);
    let (mut ours, mut theirs) = (tiers.coordinator.connect(), neighbour.connect());
    for (client, table) in [(&mut ours, "t"), (&mut theirs, "u")] {
        client.ok(&format!(
            "create extension intarray; create table {table} (id int primary key, a int[]) in tier cold;
             insert into {table} values (1, '{{1,null}}')"
        ));
    }
    assert_eq!(ours.err(QUERY), "22004");
    ours.ok("drop extension intarray");
    assert_eq!(ours.ok(QUERY).value(), "1");
    ours.ok("alter table t add check (a @> '{1}'); create index on t (id) where a && '{2}'; update t set a = a || 2");
    assert_eq!(theirs.err("select from u where a @> '{1}'"), "22004");
}

#[test]
fn a_schema_is_not_renamed_under_the_first_distributed_table() {
    let mut cluster = crate::tier_changes::alone();
    let [mut a, mut b] = sessions(|| cluster.connect(0));
    a.ok("create schema s");
    a.ok("begin isolation level read committed; alter schema s rename to renamed");
    cluster.command(&["tier", "hot"]).expect("the tier is new");
    let mut instance = cluster.another(1);
    instance.set_parameter("instance.tier", "hot");
    cluster.admit(instance);
    cluster.until("hot/1: 1 copy");
    b.ok(&format!("begin; create table s.t (id int primary key) {HOT}; insert into s.t values (1)"));
    assert_eq!(a.err("commit"), "40001");
    assert_eq!(b.ok("commit; table s.t").value(), "1");
}

#[test]
fn local_tables_keep_narrow_locks_beside_shards() {
    let server = Server::start(&SHARDED);
    let [mut a, mut b, mut observer] = sessions(|| server.connect());
    a.ok(&format!(
        "create type e as enum ('x'); create table far (id int primary key) {PLACEMENT}; insert into far values (1), (2);
         create table p (id int primary key) partition by list (id); create table p3 (id int primary key);
         create table p1 partition of p for values in (1); create table p2 partition of p for values in (2);
         insert into p values (1), (2)"
    ));
    for (first, second) in [
        ("lock table p1", "update p set id = 2 where id = 2"),
        ("create index on p1 (id)", "update p set id = 2 where id = 2"),
        ("table p", "alter table p attach partition p3 for values in (3)"),
        ("create table n (e e)", "alter type e add value 'y'"),
    ] {
        a.ok(&format!("begin isolation level read committed; {first}"));
        b.ok(second);
        a.ok("commit");
    }
    // A distributed query must neither skip a rewritten partition nor read its old space.
    a.ok("begin; truncate p1; insert into p1 values (1)");
    b.ask("select 1 / (count(*) = 2)::int from far join p using (id)");
    observer.until_blocked(b.key);
    a.ok("commit");
    assert_eq!(b.outcome(), "ok");
}

#[test]
#[ignore = "needs release 2d5d1185 in CAIRN_OLD_BIN"]
fn copies_survive_an_upgrade_and_a_failover() {
    let old = std::path::PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN is set"));
    let mut cluster = Cluster::default();
    for tier in ["default", "default", "default", "hot"] {
        if tier == "hot" {
            cluster.wait_until_healthy(3);
        }
        let mut instance = cluster.another(3);
        instance.set_parameter("cluster.tier.hot.replication_factor", "1");
        instance.set_parameter("cluster.election_timeout_ms", "3000");
        instance.set_parameter("instance.tier", tier);
        instance.set_program(old.clone());
        cluster.admit(instance);
    }
    cluster.until("hot/1: 1 copy");
    cluster.connect(0).ok(OBJECTS);
    let replace = |cluster: &Cluster, at: usize| {
        for text in ["drop table if exists s.t".to_owned(), format!("drop table if exists s.t; {}", create("s.t", HOT))]
        {
            eventually(60, &text, || cluster.instances[at].try_connect().is_ok_and(|mut own| own.query(&text).is_ok()));
        }
        check(&mut cluster.connect(at), "s.t");
    };
    for upgraded in [3, 1, 0, 2] {
        cluster.instances[upgraded].terminate();
        cluster.instances[upgraded].set_program(cairn_tests::server::binary());
        cluster.instances[upgraded].restart().expect("the directory opens");
        replace(&cluster, upgraded);
    }
    let leader = cluster.leader();
    let [mut a, mut b] = sessions(|| cluster.connect(leader));
    a.ok(&format!("begin; {}", create("u", HOT)));
    b.ok("drop table s.t");
    cluster.instances[leader].kill();
    replace(&cluster, (leader + 1) % 3);
}
