//! An open REPEATABLE READ transaction survives the DDL that the rows of its snapshot satisfy.

use cairn_tests::{Client, ENGINES, Server};

const READ: &str = "select * from t order by id";

fn make_tables(client: &mut Client, engine: &str, is_partitioned: bool) {
    let columns = "(id int primary key, word varchar(5) not null unique, n int check (n > 0), gone int)";
    client.ok(&format!("drop table if exists t, other; set default_table_access_method = {engine}"));
    client.ok(&match is_partitioned {
        true => format!(
            "create table t {} partition by range (id); create table t1 partition of t default",
            columns.replace(" unique", "")
        ),
        false => format!("create table t {columns}"),
    });
    client.ok("insert into t values (1, 'a', null, 0), (2, 'b', 2, 0); create table other ()");
}

#[test]
fn the_snapshot_is_read_and_written_under_the_new_definition() {
    let server = Server::start(&[]);
    let [mut old, mut other] = [(); 2].map(|()| server.connect());
    for (engine, is_partitioned) in ENGINES.into_iter().flat_map(|engine| [(engine, false), (engine, true)]) {
        make_tables(&mut other, engine, is_partitioned);
        old.ok("begin isolation level repeatable read; table other");
        other.ok("update t set word = 'new' where id = 1; insert into t values (3, 'c')");
        other.ok("alter table t add x int not null default 3, add y text, drop gone, alter word type varchar(9),
            alter word drop not null, alter n set default 5, drop constraint t_n_check; alter table t rename n to m");
        for executor in ["analytics", "auto"] {
            old.ok(&format!("set cairn.executor = {executor}"));
            assert_eq!(old.ok(READ).text(), "1,a,null,3,null;2,b,2,3,null", "{engine} {executor}");
        }
        old.ok("update t set word = 'longer', m = 0 where id = 2; insert into t (id) values (4)");
        assert_eq!(old.err("savepoint s; update t set x = 4 where id = 1"), "40001");
        old.ok("rollback to s; commit");
        assert_eq!(old.ok(READ).text(), "1,new,null,3,null;2,longer,0,3,null;3,c,null,3,null;4,null,5,3,null");
        assert_eq!(old.ok("check table t").text(), "");
    }
}

#[test]
fn a_statement_that_waits_for_the_change_sees_the_new_columns() {
    let server = Server::start(&[]);
    let [mut old, mut other] = [(); 2].map(|()| server.connect());
    make_tables(&mut other, "memtx", false);
    other.ok("alter table t add first int");
    old.ok("begin isolation level repeatable read; table other");
    other.ok("alter table t drop first");
    other.ok("begin; alter table t add x int default 3, drop gone; delete from t where id = 1");
    let process = old.key;
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| old.ok(READ).text());
        server.connect().until_blocked(process);
        other.ok("commit");
        assert_eq!(waiting.join().expect("the query completes"), "1,a,null,3;2,b,2,3");
    });
}

#[test]
fn a_change_that_the_old_rows_may_violate_fails_the_transaction() {
    let server = Server::start(&[]);
    let [mut old, mut other] = [(); 2].map(|()| server.connect());
    let changes = [
        "update t set n = 1; alter table t add x int, alter n set not null",
        "delete from t; alter table t add x int not null",
        "update t set n = 9; alter table t add check (n > 5); alter table t add x int",
        "alter table t add x int; alter table t alter n type bigint",
        "alter table t add x float8 default random()",
        "alter table t drop constraint t_pkey",
    ];
    for (change, is_partitioned) in changes.into_iter().flat_map(|change| [(change, false), (change, true)]) {
        make_tables(&mut other, "memtx", is_partitioned);
        old.ok("begin isolation level repeatable read; table other");
        other.ok(change);
        assert_eq!(old.err(READ), "40001", "{change}");
        old.ok("rollback");
    }
}

#[test]
fn serializable_and_imported_snapshots_need_the_definition_of_their_time() {
    let server = Server::start(&[]);
    let [mut serializable, mut exporter, mut importer, mut other] = [(); 4].map(|()| server.connect());
    make_tables(&mut other, "memtx", false);
    serializable.ok("begin isolation level serializable read only; table other");
    let snapshot = exporter.ok("begin isolation level repeatable read; select pg_export_snapshot()").text();
    importer.ok(&format!("begin isolation level repeatable read; set transaction snapshot '{snapshot}'"));
    other.ok("alter table t add x int default 0; update t set x = id; insert into other default values");
    assert_eq!(serializable.err(READ), "40001");
    assert_eq!(importer.err(READ), "40001");
}
