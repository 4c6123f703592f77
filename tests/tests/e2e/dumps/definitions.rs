//! The definitions of `fixtures/definitions.sql` keep their meaning through DDL, a restart and a dump.

use std::process::Command;

use cairn_tests::{Client, Server};

use super::{METHODS, dump, run, server};

#[test]
fn new_definitions_keep_their_meaning() {
    let from = Server::start(&[]);
    from.connect().ok(include_str!("../../../fixtures/definitions.sql"));
    from.connect().ok("create table odd (n numeric default extract('year from now())); select (1' from now()))");
    change_and_restore(from);
}

#[test]
fn released_definitions_keep_their_meaning() {
    let mut from = Server::prepare(&["instance.wal.segment_bytes=1M"]);
    std::fs::create_dir_all(from.data()).expect("a directory");
    run(Command::new("tar").args(["-xzf", "fixtures/definitions-1.tar.gz", "-C"]).arg(from.data()));
    from.restart().expect("the fixture opens");
    change_and_restore(from);
}

#[test]
fn a_body_with_on_conflict_is_restored_before_its_index() {
    let (from, to, scratch) = (server(), server(), tempfile::tempdir().expect("a temporary directory"));
    from.connect().ok("create table t (id int primary key);
        create procedure p() begin atomic insert into t values (1) on conflict (id) do nothing;
        insert into t values (1) on conflict on constraint t_pkey do update set id = 2; end");
    METHODS[0].1(&from, &to, scratch.path());
    to.connect().ok("call p()");
    assert_eq!(to.connect().ok("table t").text(), "2");
}

#[test]
fn literals_follow_standard_conforming_strings() {
    let server = server();
    let mut client = server.connect();
    client.ok(r"create view v as select E'a\\' as a");
    assert_eq!(client.ok("select pg_get_viewdef('v')").value(), r" select 'a\' as a;");
    client.ok("set standard_conforming_strings = off");
    assert_eq!(client.ok("select pg_get_viewdef('v')").value(), r" select 'a\\' as a;");
}

#[test]
fn a_change_that_no_text_can_follow_is_refused() {
    let server = server();
    let mut client = server.connect();
    client.ok("create table t (a int); create table u (b int)");
    client.ok("create procedure p() begin atomic delete from t where exists (select from u t where b = a); end");
    assert_eq!(client.err("alter table t rename a to b"), "0A000");
    assert_eq!(client.err("alter table t alter a type text"), "0A000");
}

fn change_and_restore(mut from: Server) {
    from.connect().ok("alter table t add k int, add m int; update t set k = id, m = 0;
        alter table t rename n to amount; alter table t rename to renamed;
        create schema own; alter table u set schema own; alter table own.u rename m to other;
        alter sequence s rename to old_s; create sequence s start 100;
        create function own.lower(varchar) returns text return 'captured'; grant usage on schema own to public");
    from.kill();
    from.restart().expect("the server starts");
    let (to, scratch) = (server(), tempfile::tempdir().expect("a temporary directory"));
    METHODS[0].1(&from, &to, scratch.path());
    let text = dump(&to);
    assert!(text.contains("SELECT 1 AS \"end\"") && !text.contains("E'a'") && !text.contains("isn't"), "{text}");
    assert_meaning(&mut from.connect());
    assert_meaning(&mut to.connect());
}

fn assert_meaning(client: &mut Client) {
    for (query, expected) in [
        ("select count(*) from seen", "0"),
        ("select labels(7)", "7"),
        ("select count(*) from seen", "2"),
        ("select a, b, c, \"'1259'::regclass\" from literals", "ab' echo marker\n',',c,d"),
        ("select fallback(), feeling()", "a',ok"),
        ("select * from numbers, listed, joined", "1,2,200,20,200"),
        ("select remove(1)", "10"),
        ("select count(*) from renamed", "2"),
    ] {
        assert_eq!(client.ok(query).text(), expected, "{query}");
    }
    client.ok("create role ann; set role ann; set search_path = own, public");
    assert_eq!(client.ok("select norm('A'), lower('A'::varchar)").text(), "a,captured");
}
