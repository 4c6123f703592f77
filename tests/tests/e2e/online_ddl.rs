//! Index builds, constraint validation and view refreshes that run beside readers and writers.

use cairn_tests::{Client, Cluster, Server};

use crate::concurrent_ddl::{PLACEMENT, SHARDED};

fn create_table(client: &mut Client, engine: &str) {
    client.ok(&format!(
        "drop table if exists t; create table t (id int primary key, n int, tags int[]) using {engine};
         insert into t select i, i, array[i] from generate_series(1, 3000) i"
    ));
}

/// Starts a build, and returns once it has scanned the table and waits for an open transaction.
fn start_build(builder: &mut Client, observer: &mut Client, statement: &str) {
    builder.ask(statement);
    let waits = "exists (select from pg_stat_progress_create_index
        where relid = 't'::regclass and command ~ 'CONCURRENTLY' and lockers_total = 1)";
    observer.until_session(builder.key, waits);
}

#[test]
fn a_concurrent_build_includes_the_writes_that_it_admits() {
    let server = Server::start(&[]);
    let [mut builder, mut open, mut writer] = [(); 3].map(|()| server.connect());
    for engine in ["memtx", "vinyl"] {
        create_table(&mut writer, engine);
        for statement in [
            "create unique index concurrently i on t (n) include (tags)",
            "create index concurrently on t using gin (tags) where n > 2",
            "reindex table concurrently t",
            "drop index concurrently i",
        ] {
            open.ok("begin; update t set n = -n, tags = tags || 1 where id = 9");
            match statement.starts_with("drop") {
                true => builder.ask(statement),
                false => start_build(&mut builder, &mut writer, statement),
            }
            // Two rows exchange their unique values.
            writer.ok("update t set n = n - 3 where id < 3; update t set n = -n where id < 3");
            writer.ok("update t set id = id + 3000 where id > 2990");
            open.ok("commit");
            assert_eq!(builder.outcome(), "ok", "{statement}");
            assert_eq!(writer.ok("check table t").text(), "", "{statement}");
        }
    }
    assert_eq!(writer.ok("select count(*) from pg_stat_progress_create_index").value(), "0");
}

#[test]
fn a_failed_build_leaves_no_index() {
    const BUILD: &str = "create unique index concurrently i on t (n)";
    let mut server = Server::start(&[]);
    let [mut builder, mut open, mut observer] = [(); 3].map(|()| server.connect());
    create_table(&mut open, "memtx");
    open.ok("begin; update t set n = 1 where id = 2");
    start_build(&mut builder, &mut observer, BUILD);
    assert_eq!(observer.ok("select tuples_done from pg_stat_progress_create_index").value(), "3000");
    open.ok("commit");
    assert_eq!(builder.outcome(), "23505");

    open.ok("delete from t where id = 2");
    open.ok("begin; delete from t where id = 3");
    builder.ok("set lock_timeout = 50");
    assert_eq!(builder.err(BUILD), "55P03");
    builder.ok("reset lock_timeout");
    start_build(&mut builder, &mut observer, BUILD);
    server.kill();
    server.restart().expect("the directory opens");
    server.connect().ok(BUILD);
    assert_eq!(server.connect().ok("select id from t where n = 3").value(), "3");
}

#[test]
fn readers_keep_their_snapshots_beside_a_new_index() {
    let server = Server::start(&[]);
    let [mut reader, mut other] = [(); 2].map(|()| server.connect());
    for (level, option) in [("repeatable read", "concurrently"), ("serializable", "")] {
        create_table(&mut other, "memtx");
        reader.ok(&format!("begin isolation level {level}; select id from t where n = 5"));
        reader.ok("declare early cursor for select id from t order by id; fetch early");
        other.ok("update t set n = 4 where id = 5");
        other.ok(&format!("create unique index {option} on t (n, id)"));
        for executor in ["analytics", "auto"] {
            reader.ok(&format!("set cairn.executor = {executor}"));
            assert_eq!(reader.ok("select id from t where n = 5").value(), "5");
        }
        assert_eq!(reader.ok("fetch all early").rows.len(), 2999);
        reader.ok("copy t to stdout; declare c cursor for select id from t where n = 5");
        assert_eq!(reader.ok("fetch c").value(), "5");
        assert_eq!(reader.err("delete from t where n = 6"), "40001");
        reader.ok("rollback");
    }
}

#[test]
fn a_repeatable_read_writer_maintains_an_index_that_it_cannot_read() {
    let server = Server::start(&[]);
    let [mut writer, mut other] = [(); 2].map(|()| server.connect());
    for (engine, option) in [("memtx", ""), ("vinyl", "concurrently")] {
        create_table(&mut other, engine);
        writer.ok("begin isolation level repeatable read; select id from t where n = 5");
        other.ok("update t set n = 6 where id = 5");
        other.ok(&format!("create index {option} on t (n)"));
        assert_eq!(writer.ok("update t set n = -n where n = 6 returning id").value(), "6");
        assert_eq!(writer.ok("delete from t using t u where t.id = u.n and u.n = 7 returning t.id").value(), "7");
        assert_eq!(writer.ok("select id from t where n = 8 for update").value(), "8");
        writer.ok("insert into t values (0, 6); update t set id = 4000 where id = 9");
        assert_eq!(writer.ok("select string_agg(id::text, ' ' order by id) from t where n in (5, 6)").value(), "0 5");
        writer.ok("savepoint s");
        assert_eq!(writer.err("update t set n = 0 where n = 5"), "40001");
        writer.ok("rollback to s; commit");
        assert_eq!(other.ok("select string_agg(id::text, ' ' order by id) from t where n = 6").value(), "0 5");
        assert_eq!(other.ok("check table t").text(), "");
    }
}

#[test]
fn validation_neither_blocks_nor_conflicts_with_writers() {
    let server = Server::start(&[]);
    let [mut validator, mut writer] = [(); 2].map(|()| server.connect());
    create_table(&mut writer, "memtx");
    writer.ok("alter table t add constraint k foreign key (n) references t not valid,
        add constraint c check (n > 0) not valid, add constraint violated check (n <> 7) not valid");
    writer.ok("begin; insert into t values (0, 1)");
    assert_eq!(validator.err("alter table t validate constraint violated"), "23514");
    validator.ok("begin; alter table t validate constraint k, validate constraint c");
    writer.ok("commit; begin isolation level repeatable read; insert into t values (-1, 1)");
    validator.ok("commit");
    writer.ok("insert into t values (-2, 1); commit");
    assert_eq!(writer.ok("select conname from pg_constraint where not convalidated").value(), "violated");
}

#[test]
fn a_concurrent_refresh_admits_readers() {
    const SUM: &str = "select sum(n) from m where id < 4";
    let server = Server::start(&[]);
    let [mut reader, mut owner] = [(); 2].map(|()| server.connect());
    create_table(&mut owner, "memtx");
    owner.ok("create materialized view m as table t; create unique index on m (n); create index on m using gin (tags)");
    reader.ok(&format!("begin isolation level repeatable read; {SUM}"));
    owner.ok("update t set n = 3 - n where id < 3; delete from t where id % 3 = 0; insert into t values (0, -1)");
    owner.ok("refresh materialized view concurrently m");
    assert_eq!([reader.ok(SUM).value(), owner.ok(SUM).value()], ["6", "2"]);
    assert_eq!(owner.ok("(table m except all table t) union all (table t except all table m)").text(), "");
    assert_eq!(owner.ok("check table m").text(), "");
    assert_eq!(owner.err("update t set n = 1 where id = 0; refresh materialized view concurrently m"), "23505");
}

/// The unique index is a global one.
fn check_sharded_builds(placement: &str, connect: impl Fn() -> Client) {
    const UNIQUE: &str = "create unique index concurrently i on t (n)";
    let [mut builder, mut observer] = [(); 2].map(|()| connect());
    builder.ok(&format!(
        "create table t (id int primary key, n int) {placement}; insert into t select i, i from generate_series(1, 200) i"
    ));
    for statement in ["create index concurrently on t (n, id)", UNIQUE, "reindex table concurrently t"] {
        // New sessions start on their own coordinators.
        let [mut open, mut writer] = [(); 2].map(|()| connect());
        open.ok("begin isolation level read committed; update t set n = -n where id = 9");
        start_build(&mut builder, &mut observer, statement);
        writer.ok("update t set n = n - 3 where id < 3; update t set n = -n where id < 3");
        writer.ok("update t set id = id + 200 where id > 190; delete from t where id = (select max(id) from t)");
        open.ok("commit");
        assert_eq!(builder.outcome(), "ok", "{statement}");
        assert_eq!(writer.ok("check table t").text(), "", "{statement}");
    }
    let free =
        "insert into t select i + 5000, i from generate_series(-9, 200) i on conflict (n) do nothing returning n";
    assert_eq!(builder.ok(free).rows.len(), 13);
    builder.ok("drop index concurrently i");

    // Some of these duplicates are on different shards.
    for id in 21..25 {
        let mut open = connect();
        open.ok(&format!("begin; update t set n = 20 where id = {id}"));
        start_build(&mut builder, &mut observer, UNIQUE);
        open.ok("commit");
        assert_eq!(builder.outcome(), "23505");
        open.ok(&format!("delete from t where id = {id}"));
    }
    builder.ok(UNIQUE);
}

#[test]
fn shards_on_cores_build_beside_writers() {
    let server = Server::start(&SHARDED);
    check_sharded_builds(PLACEMENT, || server.connect());
}

#[test]
fn shards_on_instances_build_beside_writers() {
    let mut cluster = Cluster::with_coordinators(1, 2);
    check_sharded_builds("distributed by (id) in tier hot", || cluster.connect_accepted(1));

    const BUILD: &str = "create index concurrently interrupted on t (id, n)";
    let [mut builder, mut open, mut observer] = [(); 3].map(|()| cluster.connect(0));
    open.ok("begin; lock table t in row exclusive mode");
    start_build(&mut builder, &mut observer, BUILD);
    cluster.instances[2].kill();
    cluster.instances[2].restart().expect("the directory opens");
    open.ok("commit");
    assert_ne!(builder.outcome(), "ok");
    cairn_tests::eventually(60, "the index is built", || builder.query(BUILD).is_ok());
    assert_eq!(builder.ok("check table t").text(), "");
}

#[test]
fn a_partition_changes_while_its_parent_is_in_use() {
    let server = Server::start(&[]);
    let [mut owner, mut open, mut writer] = [(); 3].map(|()| server.connect());
    create_table(&mut owner, "memtx");
    owner.ok("create table p (like t including all) partition by range (id);
        create table other partition of p for values from (minvalue) to (1); insert into p values (0, 0)");
    owner.ok("alter table p attach partition t for values from (1) to (maxvalue)");
    for statement in [
        "create index concurrently on t (n)",
        "reindex table concurrently t",
        "alter table p detach partition t concurrently",
    ] {
        open.ok("begin; update p set n = -n where id = 9");
        owner.ask(statement);
        writer.until_blocked(owner.key);
        writer.ok("update p set n = n + 1 where id < 3");
        open.ok("commit");
        assert_eq!(owner.outcome(), "ok", "{statement}");
        assert_eq!(writer.ok("check table t").text(), "", "{statement}");
    }
}

#[test]
fn readers_of_a_parent_keep_their_snapshots_beside_a_new_index() {
    let server = Server::start(&[]);
    let [mut reader, mut owner] = [(); 2].map(|()| server.connect());
    for (option, link) in [("partition by list (id)", "p attach partition t default"), ("", "t inherit p")] {
        create_table(&mut owner, "memtx");
        owner.ok(&format!("drop table if exists p; create table p (like t) {option}; alter table {link}"));
        reader.ok("begin isolation level repeatable read; select id from p where n = 5");
        owner.ok("create unique index on t (n)");
        for executor in ["analytics", "short"] {
            reader.ok(&format!("set local cairn.executor = {executor}"));
            assert_eq!(reader.ok("select id from p where n = 5").value(), "5");
        }
        assert_eq!(reader.err("delete from p where n = 6"), "40001");
        reader.ok("rollback");
    }
}

#[test]
fn an_event_trigger_leaves_a_build_concurrent() {
    let server = Server::start(&[]);
    let [mut builder, mut open, mut observer] = [(); 3].map(|()| server.connect());
    create_table(&mut builder, "memtx");
    builder.ok("create table log (tag text);
        create function f() returns event_trigger language plpgsql as 'begin insert into log values (tg_tag); end';
        create event trigger e on ddl_command_start execute function f()");
    open.ok("begin; delete from t where id = 1");
    start_build(&mut builder, &mut observer, "create index concurrently on t (n)");
    open.ok("commit");
    assert_eq!([builder.outcome(), observer.ok("table log").text()], ["ok", "CREATE INDEX"]);
}

#[test]
#[ignore = "needs b8eb0740: make upgrade-protocols"]
fn ddl_becomes_concurrent_at_the_end_of_an_upgrade() {
    let old = std::path::PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN is set"));
    let mut cluster = Cluster::of_release(&old);
    create_table(&mut cluster.connect(0), "memtx distributed by (id) in tier hot");
    for upgraded in [1, 0, 2] {
        cluster.instances[upgraded].terminate();
        cluster.instances[upgraded].set_program(cairn_tests::server::binary());
        cluster.instances[upgraded].restart().expect("the directory opens");
        (1..3).for_each(|at| drop(cluster.connect_accepted(at)));
        let mut client = cluster.connect(0);
        cairn_tests::eventually(60, "the shards answer", || client.query("select count(*) from t").is_ok());
        client.ok("create index concurrently i on t (n)");
        client.ok(&format!("alter index i rename to i{upgraded}; update t set n = n + 1 where id < 9"));
        assert_eq!(client.ok("check table t").text(), "");
    }
    // Instances coordinate only while some table is distributed.
    cluster.connect(0).ok("alter table t rename to anchor");
    check_sharded_builds("distributed by (id) in tier hot", || cluster.connect_accepted(1));
}
