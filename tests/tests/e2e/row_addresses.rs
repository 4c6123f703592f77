//! The mapping between `ctid` and a row's key.

use cairn_tests::{Server, Tiers};

const TABLE: &str =
    "create table t (a int, b int, primary key (a, b)); insert into t select n, n from generate_series(1, 9) n";

#[test]
fn a_foreign_ctid_matches_no_row() {
    let mut server = Server::start(&[]);
    server.connect().ok(TABLE);
    let old = server.connect().ok("select ctid from t where a = 1").text();
    let lookup = format!("select a from t where ctid = '{old}'");
    assert_eq!(server.connect().ok(&lookup).text(), "1");
    server.kill();
    server.restart().expect("the server starts");
    let mut client = server.connect();
    client.ok("select ctid from t where a > 1");
    assert_eq!(client.ok(&lookup).text(), "");
    assert_eq!(client.ok("select a from t where ctid = '(0,5)'").text(), "");
}

#[test]
fn deleting_in_batches_assigns_no_addresses() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok(TABLE);
    client.ok("create table w (name text primary key); insert into w values ('a'), ('b')");
    let number =
        |a: i32| format!("select (p[0] * 32768 + p[1])::int8 from (select ctid::text::point p from t where a = {a}) s");
    let first: i64 = client.ok(&number(1)).text().parse().expect("a number");
    let delete = "delete from t where ctid in (select ctid from t order by -b limit 1 for update) returning a";
    assert_eq!(client.ok(delete).text(), "9");
    let delete = "delete from w where ctid = any (array(select ctid from w order by name limit 1)) returning name";
    assert_eq!(client.ok(delete).text(), "a");
    assert_eq!(client.ok("select count(*) from t join t u on t.ctid = u.ctid").text(), "8");
    assert_eq!(client.ok(&number(2)).text(), (first + 1).to_string());
}

#[test]
fn offsets_fit_a_signed_number() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table t (id int8 primary key)");
    for id in [32_767, 32_768, 105_536, (1_i64 << 46) - 1, 1 << 46, -1] {
        let address = client.ok(&format!("insert into t values ({id}) returning ctid")).text();
        let lookup = format!("select id from t where ctid = '{address}' and (point '{address}')[1] < 32768");
        assert_eq!(client.ok(&lookup).text(), id.to_string());
    }
    assert_eq!(client.ok("select id from t where ctid = '(0,32768)'").text(), "");
}

#[test]
fn the_coordinator_finds_remote_rows_beyond_the_first_block() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table t (n int) in tier cold; insert into t select generate_series(1, 33000)");
    let address = client.ok("select ctid from t where n = 32900").text();
    assert_eq!(client.ok(&format!("delete from t where n > 32000 and ctid = '{address}' returning n")).text(), "32900");
    assert_eq!(client.ok("select count(*) from t where n between 32899 and 32901").text(), "2");
}
