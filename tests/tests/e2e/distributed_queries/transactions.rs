//! Workers read as a part of their transaction.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::LEVELS;

use super::{ALWAYS, JOIN, on_workers, two_tables};

#[test]
fn a_join_waits_for_a_truncated_partition() {
    let cluster = two_tables(2, 4);
    let [mut writer, mut reader, mut observer] = [(); 3].map(|()| cluster.connect(0));
    reader.ok(&format!("{ALWAYS}; set default_transaction_isolation = 'read committed'"));
    for (table, placement, has_workers) in
        [("near", "in tier default", false), ("far", "distributed by (id) in tier hot", true)]
    {
        let query = format!("select 1 / (sum(p.id) = 2 is true)::int from a join {table} p on a.k = p.id");
        writer.ok(&format!(
            "create table {table} (id int primary key) partition by list (id) {placement};
             create table {table}_rest partition of {table} default; insert into {table} values (1)"
        ));
        writer.ok(&format!("begin; truncate {table}_rest; insert into {table} values (2)"));
        reader.ask(&query);
        observer.until_blocked(reader.key);
        writer.ok("commit");
        assert_eq!(reader.outcome(), "ok", "{table}");
        // Workers take no partition locks, so they must not read a local table.
        assert_eq!(super::plan(&mut reader, &query).contains("Workers: "), has_workers);
    }
}

#[test]
fn workers_use_the_snapshot_writes_and_read_set_of_the_transaction() {
    let cluster = two_tables(2, 100);
    let (mut client, mut other) = (cluster.connect_accepted(1), cluster.connect(0));
    client.ok(ALWAYS);
    other.ok(ALWAYS);
    for level in LEVELS {
        client.ok(&format!("begin isolation level {level}; delete from a where id <= 10; savepoint before"));
        client.ok("update b set n = 2");
        assert_eq!((client.ok(JOIN).text(), other.ok(JOIN).text()), ("90,270".into(), "100,200".into()), "{level}");
        assert_eq!(client.err("select sum(a.n / (b.id - 7)) from a join b using (k)"), "22012");
        client.ok("rollback to before");
        assert_eq!(client.ok(JOIN).text(), "90,180", "{level}");
        other.ok("update a set n = 2 where id > 90");
        let expected = if level == "read committed" { "90,190" } else { "90,180" };
        assert_eq!(on_workers(&mut client, JOIN), expected, "{level}");
        client.ok("rollback");
        other.ok("update a set n = 1");
    }

    // Write skew: each transaction inserts a row that the other's join would have returned.
    for (session, table) in [(&mut client, "a"), (&mut other, "b")] {
        session.ok(&format!("begin isolation level serializable; {JOIN}; insert into {table} values (101, 1, 1)"));
    }
    other.ok("commit");
    assert_eq!(client.err("commit"), "40001");
}

#[test]
fn a_join_sees_each_transfer_completely_or_not_at_all() {
    let cluster = two_tables(2, 100);
    let (mut reader, mut writer, is_done) = (cluster.connect_accepted(1), cluster.connect(0), AtomicBool::new(false));
    reader.ok("set cairn.distribute_above_rows = 10");
    let results: Vec<_> = thread::scope(|scope| {
        scope.spawn(|| {
            for id in (1..=100).cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
                writer.ok(&format!("update a set n = n - 1 where id = {id}; update b set n = n + 1 where id = 7"));
            }
        });
        let results = (0..15).map(|_| reader.query(JOIN).map(|answer| answer.text())).collect();
        is_done.store(true, Ordering::Relaxed);
        results
    });
    assert!(results.iter().any(Result::is_ok), "{results:?}");
    for result in results {
        match result {
            Ok(text) => assert_eq!(text, "100,200"),
            Err(failure) => assert_eq!(failure.code, "40001", "{failure}"),
        }
    }
}
