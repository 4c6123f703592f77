//! PostgreSQL's own consumers. `make clients` tests those of other projects.

use cairn_tests::server::{binary, command};
use cairn_tests::{Postgres, Server, eventually};

use super::slots::published;

#[test]
fn pg_recvlogical_creates_streams_and_drops_a_slot() {
    let (server, mut client) = published(&[]);
    let run = |arguments: &[&str]| {
        let output = server
            .client_program("pg_recvlogical")
            .args(["-d", "postgres", "-S", "s"])
            .args(arguments)
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    run(&["--create-slot"]);
    for id in [1, 2] {
        client.ok(&format!("insert into t values ({id}, 'a')"));
        let end = client.ok("select pg_current_wal_lsn()");
        let printed = run(&["--start", "--no-loop", "-f", "-", "-o", "include-xids=0", "--endpos", end.value()]);
        assert_eq!(printed, format!("BEGIN\ntable public.t: INSERT: id[integer]:{id} v[text]:'a'\nCOMMIT\n"));
        eventually(60, "the slot is free", || client.ok("select active from pg_replication_slots").value() == "f");
    }
    run(&["--drop-slot"]);
}

#[test]
fn postgresql_copies_and_follows_a_publication() {
    let ((mut server, mut client), postgres) = (published(&[]), Postgres::start());
    let mut subscriber = postgres.connect();
    subscriber.ok("alter system set wal_retrieve_retry_interval = 100");
    subscriber.ok("select pg_reload_conf()");
    let table = "create type mood as enum ('ok'); create table u (id int primary key, m mood, n numeric, hidden text)";
    subscriber.ok(&format!("create table t (id int primary key, v text); {table}"));
    client.ok(&format!("{table}; alter publication p add table u (id, m, n) where (id > 1)"));
    client.ok("insert into t values (1, 'a'); insert into u values (1, 'ok', 1, 'x'), (2, 'ok', 2.50, 'x')");
    let source = |port: u16| format!("connection 'host=127.0.0.1 port={port} user=postgres dbname=postgres'");
    subscriber.ok(&format!("create subscription s {} publication p with (binary, streaming)", source(server.port())));
    assert_eq!(subscriber.notices.iter().filter(|notice| notice.code != "00000").count(), 0);
    client.ok("update t set v = 'b'");
    let rows = "select t::text from t union all select u::text from u order by 1";
    eventually(120, "the tables are copied", || {
        subscriber.ok("select bool_and(srsubstate = 'r') from pg_subscription_rel").value() == "t"
            && subscriber.ok(rows).text() == "(1,b);(2,ok,2.50,)"
    });
    server.kill();
    server.restart().unwrap();
    subscriber.ok(&format!("alter subscription s {}", source(server.port())));
    let mut client = server.connect();
    client
        .ok("truncate t; insert into t values (2, 'c'); update u set id = 3 where id = 1; delete from u where id = 2");
    eventually(120, "the changes are applied", || subscriber.ok(rows).text() == "(2,c);(3,ok,1,)");
    subscriber.ok("drop subscription s");
    assert_eq!(client.ok("select count(*) from pg_replication_slots where slot_name = 's'").value(), "0");
}

#[test]
fn dumps_restore_publications() {
    let (server, mut client) = published(&[]);
    client.ok("create schema s; create table s.u (); comment on publication p is 'c'; alter publication p set table t (id) where (id > 1);
               create publication q for table t, tables in schema s with (publish = 'insert', publish_via_partition_root);
               create publication r for all tables with (ddl); create publication e with (publish = '')");
    let definitions = "select pubname, pubinsert, pubupdate, pubviaroot, obj_description(oid, 'pg_publication'), tablename, attnames, rowfilter
                       from pg_publication left join pg_publication_tables using (pubname) order by 1, 6";
    let mut native = command(&binary());
    native.args(["dump", &format!("postgres://postgres@127.0.0.1:{}/postgres", server.port())]);
    for mut dump in [native, server.client_program("pg_dump")] {
        let (copy, script) = (Server::start(&[]), tempfile::NamedTempFile::new().unwrap());
        assert!(dump.stdout(script.reopen().unwrap()).status().unwrap().success());
        assert!(
            copy.client_program("psql")
                .args(["-qXv", "ON_ERROR_STOP=1", "-f"])
                .arg(script.path())
                .status()
                .unwrap()
                .success()
        );
        assert_eq!(copy.connect().ok(definitions).text(), client.ok(definitions).text());
        assert_eq!(copy.connect().ok("select name from cairn_publication where ddl").text(), "r");
    }
    assert_eq!(client.err("security label for cairn on publication r is 'other'"), "42602");
    assert_eq!(client.err("security label for other on publication r is 'ddl'"), "0A000");
    client.ok("create role plain; set role plain");
    assert_eq!(client.err("security label for cairn on publication r is null"), "42501");
    client.ok("reset role; security label for \"cairn\" on publication r is null");
    assert_eq!(client.ok("select count(*) from pg_seclabel").value(), "0");
}
