//! An idle transaction retains only the row versions that it can see.

use cairn_tests::{Client, Server, eventually};

const MEMTX_BYTES: &str = "select sum(bytes) from cairn_memory where component ~ 'memtx'";
const GROWTH_MAX: i64 = 3 << 20;

fn memtx_bytes(client: &mut Client) -> i64 {
    client.ok(MEMTX_BYTES).value().parse().expect("a number")
}

/// Writes about 12 MB of versions and of short-lived rows beside a transaction that `begin` opens.
fn churn_beside(server: &Server, placement: &str, begin: &str) {
    let (mut writer, mut idle) = (server.connect(), server.connect());
    writer.ok(&format!("create table t (id int primary key, n int, pad text) {placement}"));
    writer.ok(&format!("create table job (id int primary key, due int, pad text) {placement}"));
    writer.ok("create index on job (due)");
    writer.ok("insert into t select i, 0, repeat('x', 1000) from generate_series(1, 100) i");
    writer.ok("insert into job select i, i, 'first' from generate_series(1, 100) i");
    let contents =
        "select (select sum(n) from t), (select sum(due) from job where due > 0), (select min(pad) from job)";
    idle.ok(begin);
    assert_eq!(idle.ok(contents).text(), "0,5050,first");
    let before = memtx_bytes(&mut writer);
    let mut round = 0;
    let mut write = |writer: &mut Client| {
        round += 1;
        writer.ok("update t set n = n + 1");
        writer.ok(&format!(
            "insert into job select i, i, repeat('y', 1000) from generate_series({round}01, {round}99) i"
        ));
        writer.ok(&format!("delete from job where id < {round}00"));
    };
    (0..60).for_each(|_| write(&mut writer));
    eventually(30, "the unseen versions are freed", || memtx_bytes(&mut writer) < before + GROWTH_MAX);
    assert_eq!(idle.ok(contents).text(), "0,5050,first");
    idle.ok("commit");
    assert_eq!(idle.ok("select sum(n), (select count(*) from job) from t").text(), "6000,99");
}

#[test]
fn an_idle_transaction_retains_only_its_own_rows() {
    for begin in ["begin isolation level repeatable read read only", "begin isolation level serializable"] {
        churn_beside(&Server::start(&[]), "", begin);
    }
}

#[test]
fn an_idle_transaction_on_shards_retains_only_its_own_rows() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    churn_beside(&server, "distributed by (id) in tier cores", "begin isolation level repeatable read read only");
}
