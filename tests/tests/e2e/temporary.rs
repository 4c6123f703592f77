//! Temporary tables are private to their session, block no other session, and disappear after a crash.

use std::time::Duration;

use cairn_tests::{ENGINES, Server};

#[test]
fn temporary_tables_are_private_and_block_no_other_session() {
    let server = Server::start(&[]);
    for engine in ENGINES {
        let (mut one, mut two) = (server.connect(), server.connect());
        two.set_timeout(Duration::from_secs(20));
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
