//! Partitioned tables with concurrent sessions, several engines, many partitions and tiers. The corpus files
//! `sql/partitions*.sql` compare their results with PostgreSQL's.

use cairn_tests::{Client, Server, Tiers};

const SCHEMA: &str = "create table t (id int primary key, v int) partition by range (id);
    create table low partition of t for values from (0) to (10);
    create table high partition of t for values from (10) to (20) using vinyl;
    create table rest partition of t default";

fn sessions(server: &Server) -> [Client; 2] {
    server.connect().ok(SCHEMA);
    [server.connect(), server.connect()]
}

/// Sends `statement`, and returns its outcome after `holder`, for whose lock it waits, has committed.
fn behind(holder: &mut Client, waiter: &mut Client, statement: &str) -> String {
    waiter.ask(statement);
    holder.until_one_waits(30);
    holder.ok("commit");
    waiter.outcome()
}

#[test]
fn serializable_detects_phantoms_only_in_the_partitions_that_were_read() {
    let server = Server::start(&[]);
    let [mut one, mut two] = sessions(&server);
    for (read, concurrent, expected) in [
        ("v = 1", "insert into t values (11, 1)", Some("40001")),
        ("v = 2 and id >= 10", "insert into rest values (50, 2)", Some("40001")),
        ("v = 1 and id between 0 and 8", "update t set id = 1 where id = 11", Some("40001")),
        ("id = 12", "insert into high values (12, 0)", Some("40001")),
        ("v = 3 and id between 0 and 8", "insert into t values (13, 3)", None),
    ] {
        one.ok(&format!("begin; select count(*) from t where {read}; insert into low values (9, 0)"));
        two.ok(&format!("begin; select from low where id = 9; {concurrent}; commit"));
        assert_eq!(one.query("commit").err().map(|error| error.code).as_deref(), expected, "{read}");
    }
}

#[test]
fn attach_and_detach_wait_for_writers() {
    let server = Server::start(&[]);
    let [mut writer, mut ddl] = sessions(&server);
    ddl.ok("create table extra (like t)");
    let attach = "alter table t attach partition extra for values from (20) to (30)";
    for insert in ["t values (25)", "rest values (25)", "extra values (35)"] {
        writer.ok(&format!("begin; insert into {insert}"));
        assert_eq!(behind(&mut writer, &mut ddl, attach), "23514", "{insert}");
        writer.ok("truncate t, extra");
    }
    writer.ok("begin; insert into t values (1)");
    assert_eq!(behind(&mut writer, &mut ddl, "alter table t detach partition low"), "ok");
    assert_eq!(ddl.ok("select (select count(*) from t), count(*) from low").text(), "0,1");
}

#[test]
fn writers_use_the_partitions_of_the_ddl_that_they_waited_for() {
    let server = Server::start(&[]);
    let [mut writer, mut ddl] = sessions(&server);
    writer.ok("create table extra (like t); prepare add(int) as insert into t values ($1); execute add(2)");
    for (change, write, expected) in [
        ("create table t20 partition of t for values from (20) to (30)", "execute add(25)", "ok"),
        ("create table t30 partition of t for values from (30) to (40)", "insert into rest values (35)", "23514"),
        ("alter table t attach partition extra for values from (40) to (50)", "insert into extra values (1)", "23514"),
        ("alter table t detach partition low", "execute add(1)", "ok"),
        ("drop table high", "execute add(11)", "ok"),
    ] {
        ddl.ok(&format!("begin; {change}"));
        assert_eq!(behind(&mut ddl, &mut writer, write), expected, "{change}");
    }
    assert_eq!(writer.ok("select id, tableoid::regclass from t order by id").text(), "1,rest;11,rest;25,t20");
}

#[test]
fn an_update_finds_a_row_that_moved_while_it_waited() {
    let server = Server::start(&[]);
    let [mut mover, mut other] = sessions(&server);
    mover.ok("insert into t values (1, 5)");
    mover.ok("begin; update t set id = 11");
    other.ok("set default_transaction_isolation = 'read committed'");
    assert_eq!(behind(&mut mover, &mut other, "update t set v = v + 1"), "ok");
    assert_eq!(other.ok("table t").text(), "11,6");
}

#[test]
fn a_foreign_key_sees_a_concurrent_deletion_from_a_partition() {
    let server = Server::start(&[]);
    let [mut one, mut two] = sessions(&server);
    one.ok("create table child (id int references t); insert into t values (1), (11)");
    two.ok("set default_transaction_isolation = 'read committed'");
    one.ok("begin; delete from low");
    assert_eq!(behind(&mut one, &mut two, "insert into child values (1)"), "23503");
    one.ok("begin; insert into child values (11)");
    assert_eq!(behind(&mut one, &mut two, "alter table t detach partition high"), "23503");
}

#[test]
fn partitions_keep_their_engines_and_bounds_after_a_crash() {
    let mut server = Server::start(&[]);
    let [mut client, _] = sessions(&server);
    client.ok("create index on t (v); insert into t select i, i % 2 from generate_series(0, 29) i");
    client.ok("alter table low set using vinyl");
    client.ok("update t set id = 100 where id = 1");
    server.kill();
    server.restart().expect("the server starts");
    let mut client = server.connect();
    let engines = "select tablename, engine from cairn_table where tablename <> 't' order by 1";
    assert_eq!(client.ok(engines).text(), "high,vinyl;low,vinyl;rest,memtx");
    let counts = "select tableoid::regclass::text, count(*) from t where v = 1 group by 1 order by 1";
    assert_eq!(client.ok(counts).text(), "high,5;low,4;rest,6");
    assert_eq!(client.err("insert into low values (10)"), "23514");
}

#[test]
fn a_scan_skips_the_partitions_that_its_parameters_exclude() {
    let server = Server::start(&[]);
    let [mut client, _] = sessions(&server);
    // The division fails if `u1` is read.
    client.ok("create table u (k int, v int) partition by list (k);
        create table u1 partition of u for values in (1); create table u2 partition of u for values in (2);
        insert into u values (1, 0), (2, 1)");
    client.ok("prepare q(int) as select count(*) from u where 1 / v = 1 and k >= $1");
    assert_eq!(client.ok("execute q(2)").value(), "1");
    assert_eq!(client.err("execute q(1)"), "22012");
    assert!(client.ok("explain select * from t where id = 1").text().contains("Partition Cond"));
}

#[test]
fn partitions_cannot_be_distributed() {
    let tiers = Tiers::sharded(&[]);
    let [mut client, _] = sessions(&tiers.coordinator);
    client.ok("create table far (id int primary key, v int) distributed by (id) in tier hot");
    for statement in [
        "create table bad (id int) partition by hash (id) distributed by (id) in tier hot",
        "create table bad (id int) partition by hash (id) distributed globally",
        "create table bad partition of t for values from (20) to (30) distributed by (id) in tier hot",
        "alter table t attach partition far for values from (20) to (30)",
        "alter table t set tier hot",
        "alter table low set tier hot",
        "alter table t add foreign key (v) references far",
        "alter table far add foreign key (v) references t",
    ] {
        assert_eq!(client.err(statement), "0A000", "{statement}");
    }
    client.ok("insert into far values (1, 11), (2, 50); insert into t select v, id from far");
    let joined = "select far.id, t.tableoid::regclass from far join t on t.id = far.v order by 1";
    assert_eq!(client.ok(joined).text(), "1,high;2,rest");
}

#[test]
fn an_enum_cannot_be_a_hash_key() {
    let server = Server::start(&[]);
    assert_eq!(
        server.connect().err("create type e as enum ('a'); create table t (k e) partition by hash (k)"),
        "0A000"
    );
}
