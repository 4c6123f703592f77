//! Serialization failures that Cairn avoids, and those that must remain.

use std::thread;

use cairn_tests::{Client, Server};

fn start(engine: &str) -> (Server, Client, Client) {
    // A replay would hide what validation does.
    let server = Server::start(&["instance.cores=1", "settings.cairn.replay_transactions=off"]);
    let (mut client, other) = (server.connect(), server.connect());
    client.ok(&format!("create table t (id int primary key, a int, b int) using {engine}; create table log (n int)"));
    client.ok("insert into t select 2 * i, 0, 0 from generate_series(1, 10) i");
    (server, client, other)
}

/// Writes and commits the open block. Returns whether that fails with 40001.
fn conflicts(client: &mut Client) -> bool {
    client.ok("insert into log values (1)");
    client.query("commit").inspect_err(|failure| assert!(failure.is_retryable(), "{failure:?}")).is_err()
}

#[test]
fn a_range_conflicts_only_with_its_columns_and_rows() {
    const SUM: &str = "select sum(a) from t where id between 2 and 10";
    const UPDATE_B: &str = "update t set b = b + 1 where id = 4";
    for engine in ["memtx", "vinyl"] {
        let (_server, mut client, mut other) = start(engine);
        for (read, write, expected) in [
            (SUM, UPDATE_B, false),
            (SUM, "update t set a = a + 1 where id = 4", true),
            (SUM, "insert into t values (5, 0, 0)", true),
            (SUM, "delete from t where id = 5", true),
            ("select a from t where id < 10 and b < 0", UPDATE_B, false),
            ("select a from t where id < 10 and b >= 0", UPDATE_B, true),
            ("select a from t where id < 10 order by b limit 1", UPDATE_B, true),
            ("select t from t where id < 10", UPDATE_B, true),
            ("select (select count(*) from log where n = b) from t where id < 10", UPDATE_B, true),
        ] {
            client.ok("begin");
            client.ok(read);
            other.ok(write);
            assert_eq!(conflicts(&mut client), expected, "{engine}: {read}; {write}");
        }
    }
}

#[test]
fn a_range_update_keeps_a_concurrent_change_of_another_column() {
    let (_server, mut client, mut other) = start("memtx");
    client.ok("begin; select from log");
    other.ok("update t set b = 7 where id in (4, 8)");
    assert_eq!(client.ok("update t set a = a + 1 where id < 10 returning id").rows.len(), 4);
    client.ok("commit");
    assert_eq!(client.ok("select sum(a) * 100 + sum(b) from t").value(), "414");
}

#[test]
fn a_session_with_many_failures_advances_its_snapshot() {
    const FIRST: &str = "select a from t where id = 2";
    const SECOND: &str = "select a from t where id = 4";
    let (_server, mut client, mut other) = start("memtx");
    // Returns whether the second read sees the update, and whether the block fails.
    let mut run = |opening: &str, updated: &str| {
        client.ok(opening);
        client.ok(FIRST);
        other.ok(&format!("update t set a = a + 1 where id in ({updated})"));
        (client.ok(SECOND).value() == other.ok(SECOND).value(), conflicts(&mut client))
    };
    (0..6).for_each(|_| assert_eq!(run("begin", "4"), (false, true)));
    assert_eq!(run("begin", "4"), (true, false));
    assert_eq!(run("begin", "2, 4"), (false, true));
    assert_eq!(run("begin isolation level repeatable read", "4"), (false, false));
    assert_eq!(run("begin; select pg_export_snapshot()", "4"), (false, true));
    assert_eq!(run("begin; declare c cursor for select * from log", "4"), (false, true));
}

/// Each block stores the successor of a maximum that it reads in two ranges, so a serial order has no duplicates.
#[test]
fn contended_blocks_stay_serializable() {
    let (server, mut client, _) = start("memtx");
    let advance = |client: &mut Client, id: u32| {
        client.query("begin")?;
        let low = client.query("select max(a) from t where id <= 10")?;
        let high = client.query("select max(a) from t where id > 10")?;
        client.query(&format!("update t set a = greatest({}, {}) + 1 where id = {id}", low.value(), high.value()))?;
        client.query("commit")
    };
    thread::scope(|scope| {
        for id in [2, 8, 12, 20] {
            let mut client = server.connect();
            scope.spawn(move || {
                for _ in 0..50 {
                    while let Err(failure) = advance(&mut client, id) {
                        assert!(failure.is_retryable(), "{failure:?}");
                        client.ok("rollback");
                    }
                    client.ok(&format!("update t set b = b + 1 where id = {id}"));
                }
            });
        }
    });
    assert_eq!(client.ok("select max(a) || ' ' || sum(b) from t").value(), "200 200");
}
