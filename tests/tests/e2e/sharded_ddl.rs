//! DDL on sharded tables waits only where it would without shards, and the shards keep what their tables need.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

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

    // The shard drops the extension with its last user, although the other database still has a table there.
    let installed =
        || tiers.connect_directly(0).ok("select count(*) from pg_extension where extname = 'intarray'").text();
    assert_eq!(installed(), "1");
    theirs.ok("drop extension intarray");
    eventually(30, "the shard drops the extension", || installed() == "0");
    ours.ok("create function has_one(int[]) returns bool immutable language sql as 'select $1 @> array[1]';
        create index on t (has_one(a))");
    ours.ok("create extension intarray");
    ours.ok("drop extension intarray");
    eventually(30, "the shard drops it again", || installed() == "0");
}

#[test]
fn a_shared_replica_set_drops_an_extension_with_its_last_user() {
    let tiers = Tiers::start(&[]);
    let neighbour = Server::start(&[&format!("cluster.tiers={}", tiers.known[0])]);
    let (mut ours, mut theirs) = (tiers.coordinator.connect(), neighbour.connect());
    let extensions = "select string_agg(extname, ' ' order by extname) from pg_extension where extname <> 'plpgsql'";
    let installed = || tiers.connect_directly(0).ok(extensions).text();
    theirs.ok("create extension hstore; create table u (id int primary key, h hstore) in tier cold");
    ours.ok("create extension hstore; create extension citext; create extension \"uuid-ossp\";
        create table t (id int primary key, h hstore, c citext) in tier cold; create extension earthdistance cascade");
    assert_eq!(installed(), "citext cube earthdistance hstore uuid-ossp");
    ours.ok("drop extension hstore, citext, \"uuid-ossp\", cube, earthdistance cascade");
    eventually(30, "only the neighbour's extension is left", || installed() == "hstore");
    assert_eq!(theirs.ok("insert into u values (1, 'a=>b') returning h -> 'a'").value(), "b");
    theirs.ok("drop extension hstore cascade");
    eventually(30, "the shard drops the extension", || installed() == "null");
    ours.ok("create extension citext; alter table t add c citext; insert into t values (1, 'A')");
    assert_eq!(ours.ok("select id from t where c = 'a'").value(), "1");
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
    // The leader does not know the shard's release at first. DDL must not become serial meanwhile.
    std::thread::scope(|scope| {
        let ((_joining, joined), b) = (mpsc::channel::<()>(), &mut b);
        scope.spawn(move || {
            while joined.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                b.ok("begin; create table other (); rollback");
            }
        });
        cluster.admit(instance);
        cluster.until("hot/1: 1 copy");
    });
    b.ok(&format!("begin; create table s.t (id int primary key) {HOT}; insert into s.t values (1)"));
    assert_eq!(a.err("commit"), "40001");
    assert_eq!(b.ok("commit; table s.t").value(), "1");
}

#[test]
fn a_statement_that_waits_for_a_local_partition_sees_the_whole_commit() {
    /// Fails unless both tables have the writer's new value.
    const JOIN: &str = "select 1 / count(*) from far join p using (id, n) where n = NEW";
    const LOCAL: &str = "select 1 / count(*) from p where n = NEW";
    let server = Server::start(&SHARDED);
    let [mut a, mut b, mut observer] = sessions(|| server.connect());
    a.ok(&format!(
        "create table far (id int primary key, n int) {PLACEMENT}; insert into far values (1, 0); create table near (n int);
         create table p (id int primary key, n int) partition by list (id); create table p1 partition of p default"
    ));
    let mut value = 0;
    for (level, statement) in [
        ("read committed", JOIN.to_owned()),
        ("repeatable read", JOIN.to_owned()),
        ("serializable", JOIN.to_owned()),
        ("serializable read only", JOIN.to_owned()),
        ("repeatable read", LOCAL.to_owned()),
        ("repeatable read", format!("declare c cursor for {JOIN}; fetch c")),
        ("repeatable read", format!("copy ({JOIN}) to stdout")),
        ("read committed", format!("copy ({LOCAL}) to stdout")),
        ("read committed", format!("explain analyze {JOIN}")),
        ("read committed", format!("create table new as {JOIN}")),
        ("read committed", format!("create table new as {LOCAL}")),
        ("read committed", format!("insert into far select 2, ({JOIN})")),
        ("read committed", format!("update far set n = ({LOCAL})")),
        ("read committed", format!("with gone as (delete from near) {JOIN}")),
        ("read committed", format!("do 'begin perform from near; perform ({JOIN}); end'")),
        (
            "read committed",
            format!("do 'declare r record; begin perform from near; for r in {LOCAL} loop end loop; end'"),
        ),
    ] {
        for change in ["truncate p1", "lock p1; delete from p1"] {
            value += 1;
            a.ok(&format!("begin; {change}; insert into p1 values (1, {value}); update far set n = {value}"));
            b.ok(&format!("begin isolation level {level}"));
            b.ask(&statement.replace("NEW", &value.to_string()));
            observer.until_blocked(b.key);
            a.ok("commit");
            assert_eq!(b.outcome(), "ok", "{statement} under {level} after {change}");
            b.ok("rollback");
        }
    }
    // A write waits for a new index only when it reaches the partition.
    for write in ["update p set n = -far.n from far", "insert into p select 2, -n from far"] {
        a.ok("begin; create index on p1 (n)");
        b.ask(&format!("begin isolation level read committed; {write}; commit"));
        observer.until_blocked(b.key);
        a.ok("commit");
        assert_eq!(b.outcome(), "ok", "{write}");
    }
    assert_eq!(a.ok(&format!("select count(*) from p1 where n = -{value}")).value(), "2");
    assert_eq!(a.ok("check table p").text(), "");
}

#[test]
fn read_committed_writes_follow_the_ddl_that_they_waited_for() {
    let server = Server::start(&SHARDED);
    let [mut a, mut b, mut observer] = sessions(|| server.connect());
    a.ok(&format!(
        "create table far (id int primary key) {PLACEMENT}; insert into far select generate_series(1, 9);
         create table p (id int primary key, n int) partition by list (id) {PLACEMENT};
         create table p1 partition of p default"
    ));
    b.ok("set default_transaction_isolation = 'read committed'");
    for (ddl, expected) in [
        ("create index on p1 (n)", "ok"),
        ("truncate p1", "ok"),
        ("truncate p; notify changed", "ok"),
        ("truncate p; create unique index on p1 (n)", "23505"),
        ("alter table p1 add check (n > 0)", "23514"),
    ] {
        a.ok(&format!("begin; {ddl}"));
        b.ask("insert into p select id + 100, 0 from far");
        observer.until_blocked(b.key);
        a.ok("commit");
        assert_eq!(b.outcome(), expected, "{ddl}");
    }
}

#[test]
fn a_table_that_is_newer_than_the_snapshot_does_not_appear_empty() {
    let server = Server::start(&SHARDED);
    let mut writer = server.connect();
    writer.ok(&format!("create table far (id int primary key) {PLACEMENT}; create table old as select 1 n"));
    // Each session starts on a coordinator, and is handed over to read a local table.
    let mut readers = [(); 4].map(|()| server.connect());
    for reader in &mut readers {
        reader.ok("begin isolation level repeatable read read only");
        reader.ok("table far");
    }
    writer.ok("create table new as select 1 n");
    assert_eq!(readers[0].ok("table old").value(), "1");
    for reader in &mut readers {
        assert_eq!(reader.err("table new"), "40001");
    }
}

#[test]
#[ignore = "needs 2d5d1185: make upgrade-protocols"]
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
