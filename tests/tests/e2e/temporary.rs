//! Temporary tables are private to their session, block no other session, and disappear after a crash.

use cairn_tests::{ENGINES, Server};

#[test]
fn temporary_tables_are_private_and_block_no_other_session() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let (mut one, mut two) = (server.connect(), server.connect());
        one.ok(&format!("begin; create temp table t (id serial primary key, v text unique) using {engine}"));
        one.ok("insert into t (v) values ('mine')");
        // The transaction that created the temporary table is still open.
        two.ok(&format!("create table shared (a int) using {engine}"));
        two.ok("create temp table t (a int)");
        assert_eq!(two.ok("select count(*) from t").value(), "0");
        two.ok("drop table shared");
        one.ok("commit");
        assert_eq!(one.ok("select v from t where id = 1").value(), "mine");
        // A plan cached for the same text in another session refers to a different table.
        two.ok("drop table t");
        two.err("select v from t where id = 1");
        drop(one);
        two.ok("create temp table t (v text, id int)");
        assert_eq!(two.ok("select count(*) from t").value(), "0");
    }
}

#[test]
fn crash_removes_temporary_tables() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    for engine in ENGINES {
        client.ok(&format!("create temp table t_{engine} (id serial primary key, v text unique) using {engine}"));
        client.ok(&format!("insert into t_{engine} (v) select generate_series(1, 100)::text"));
    }
    client.ok("create table stays (id serial, v int)");
    client.ok("insert into stays (v) values (1)");
    server.kill();
    server.restart().unwrap();
    let mut client = server.connect();
    client.err("select * from t_memtx");
    assert_eq!(client.ok("select count(*) from pg_class where relpersistence = 't'").value(), "0");
    for engine in ENGINES {
        client.ok(&format!("create temp table t_{engine} (id serial primary key, v text unique) using {engine}"));
        client.ok(&format!("insert into t_{engine} (v) values ('new')"));
        assert_eq!(client.ok(&format!("select count(*) from t_{engine}")).value(), "1");
    }
    assert_eq!(client.ok("select count(*) from stays").value(), "1");
}

#[test]
fn temporary_routines_are_private_and_never_stored() {
    let mut server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    one.ok("begin; create function pg_temp.f() returns int language plpgsql immutable as 'begin return 1; end'");
    two.ok("create function pg_temp.f() returns int language plpgsql as 'begin return 2; end'; create table t (a int)");
    one.ok("commit; create function pg_temp.g() returns trigger language plpgsql as 'begin return new; end'");
    assert_eq!([one.ok("select pg_temp.f()").text(), two.ok("select pg_temp.f()").text()], ["1", "2"]);
    for refused in [
        "create view v as select pg_temp.f()",
        "create table u (a int default pg_temp.f())",
        "create index on t ((a + pg_temp.f()))",
        "create trigger g before insert on t for each row execute function pg_temp.g()",
        "create policy p on t using (a = pg_temp.f())",
        "create domain d as int check (value = pg_temp.f())",
        "create function h() returns int return pg_temp.f()",
        "alter function pg_temp.f() security definer",
        "revoke execute on function pg_temp.f() from public",
        "comment on function pg_temp.f() is 'mine'",
    ] {
        assert_eq!(one.err(refused), "0A000", "{refused}");
    }
    one.ok("create table u (a int)");
    let count = "select count(*) from pg_proc where proname in ('f', 'g')";
    assert_eq!(server.connect().ok(count).value(), "0");
    server.kill();
    server.restart().expect("the server starts");
    assert_eq!(server.connect().ok(count).value(), "0");
}
