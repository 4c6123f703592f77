//! REINDEX repairs an index that does not match its table. The tests create the mismatch with an index on a float's
//! text, which depends on `extra_float_digits`.

use cairn_tests::{Client, Server, Tiers};

#[test]
fn reindex_rebuilds_stale_entries() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for (table, engine, reindex) in [
        ("table", "memtx", "index t_f"),
        ("table", "vinyl", "table t"),
        ("table", "memtx", "index concurrently t_f"),
        ("table", "vinyl", "schema public"),
        ("table", "memtx", "database postgres"),
        ("temporary table", "memtx", "table t"),
    ] {
        client.ok(&format!("create {table} t (id int primary key, v int unique, x float8) using {engine}"));
        client.ok("insert into t select i, i, i + 0.21 from generate_series(1, 2000) i");
        client.ok("reset extra_float_digits; create unique index t_f on t ((x::text)); set extra_float_digits = -10");
        let by_index = "select id from t where x::text = '1999.2'";
        assert_eq!(client.ok(by_index).text(), "", "its entries are the old ones");
        client.ok("begin; reindex table t; rollback");
        assert_eq!(client.ok(by_index).text(), "", "it was taken back");
        assert_eq!(client.ok(&format!("reindex {reindex}")).tag, "REINDEX");
        assert_eq!(client.ok(by_index).text(), "1999", "{reindex}");
        assert_eq!(client.ok("select id from t where v = 1999").text(), "1999", "{reindex}");
        client.ok("set extra_float_digits = -13");
        assert_eq!(client.err(&format!("reindex {reindex}")), "23505", "two digits are the same for many");
        client.ok("drop table t");
    }
}

#[test]
fn only_the_open_database_can_be_named() {
    let server = Server::start(&[]);
    server.connect().ok("create database shop");
    let mut client = Client::connect_to(server.port(), "shop").expect("it is there");
    client.ok("reindex database shop");
    assert_eq!(client.err("reindex database postgres"), "0A000");
    assert_eq!(server.connect().err("reindex database shop"), "0A000");
}

#[test]
fn pending_constraint_checks_survive_reindex() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table a (k int unique); create table b (k int references a (k) initially deferred)");
    client.ok("insert into a values (1); insert into b values (1)");
    client.ok("begin; delete from a; reindex table a");
    assert_eq!(client.err("commit"), "23503");
    // Duplicates are allowed until commit, although a new index would reject them now.
    client.ok("create table u (k int unique initially deferred)");
    client.ok("begin; insert into u values (1), (1); reindex table u");
    assert_eq!(client.err("commit"), "23505");
}

#[test]
fn reindex_rebuilds_sharded_and_global_unique_indexes() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (id int primary key, email text unique, v int) distributed by (id) in tier hot");
    client.ok("create index on t (v); insert into t select i, 'p' || i, i from generate_series(1, 200) i");
    for (round, reindex) in (1..).zip(["index t_email_key", "index t_v_idx", "table t", "database postgres"]) {
        // An older snapshot cannot read the rebuilt index.
        let mut old = [0, 1].map(|nth| tiers.connect_directly(nth));
        old.iter_mut().for_each(|old| drop(old.ok("begin isolation level repeatable read read only; select 1")));
        client.ok(&format!("reindex {reindex}"));
        old.iter_mut().for_each(|old| assert_eq!(old.err("select id from t where v = 7"), "40001", "{reindex}"));
        for id in 1001..1010 {
            assert_eq!(client.err(&format!("insert into t values ({id}, 'p7', 0)")), "23505", "{reindex}");
        }
        client.ok(&format!("insert into t values (-{round}, 'new{round}', 0)"));
        assert_eq!(client.ok("select id from t where v = 7").value(), "7");
    }
}
