//! Statements that a coordinator passes to one shard, and connections that are older than their tables.

use cairn_tests::Cluster;

use super::Bank;

#[test]
fn a_connection_from_before_the_first_sharded_table_runs_on_its_own_instance() {
    let mut cluster = Cluster::start_with(1, &[("cluster.tier.hot.replication_factor", "1")]);
    (0..2).for_each(|_| cluster.add_hot());
    let (mut admin, mut client) = (cluster.connect(0), cluster.connect_accepted(1));
    client.ok("create table account (id int primary key, n int); insert into account select generate_series(1, 20), 0");
    admin.ok("create table entry (id int primary key, n int) distributed by (id) in tier hot");
    let handovers = "select coalesce(sum(handovers), 0) from cairn_stat_shards";
    // The session may still be on the catalog leader, and returns at the start of a transaction.
    cairn_tests::eventually(60, "the session needs no hand-over", || {
        let before = admin.ok(handovers).text();
        (1..=20).for_each(|id| drop(client.ok(&format!("insert into entry values ({id}, 1) on conflict do nothing"))));
        admin.ok(handovers).text() == before
    });
    assert_eq!(client.ok("select count(*) from entry join account using (id)").text(), "20");
    assert!(client.is_accepted());
}

#[test]
fn both_shards_answer_the_routed_path_like_the_general_one() {
    let mut bank = Bank::start(1);
    bank.admin.ok("create table line (account int, n int, body text, price numeric check (price > 0), at timestamptz,
                       primary key (account, n)) distributed by (account) in tier hot");
    let mut client = bank.cluster.connect_accepted(1);
    for (id, paths) in bank.accounts.iter().flat_map(|id| [(id, "on"), (id, "off")]) {
        client.ok(&format!("set cairn.fast_paths = {paths}; set timezone = 'Asia/Tokyo'"));
        bank.admin.ok(&format!(
            "insert into line select {id}, n, repeat('x', n), 1.50, '2020-01-01 00:00+00' from generate_series(1, 2500) n"
        ));
        let rows =
            |last: u32| format!("select n, body, price, at from line where account = {id} and n <= {last} order by n");
        for begin in ["begin", "begin isolation level repeatable read", "begin isolation level read committed"] {
            client.ok(begin);
            assert_eq!(client.ok(&rows(1)).text(), "1,x,1.50,2020-01-01 09:00:00+09");
            assert_eq!([0, 90, 2500].map(|last| client.ok(&rows(last)).rows.len()), [0, 90, 2500]);
            let update =
                format!("update line set body = null where account = {id} and n = 1 returning body is null, n");
            assert_eq!(client.ok(&update).text(), "t,1");
            client.ok("savepoint s");
            assert_eq!(client.err(&format!("update line set price = 0 where account = {id} and n = 2")), "23514");
            assert_eq!(client.err(&rows(1)), "25P02");
            client.ok("rollback to s; set local timezone = 'UTC'");
            let zone = format!("select at::text, body is null from line where account = {id} and n = 1");
            assert_eq!(client.ok(&zone).text(), "2020-01-01 00:00:00+00,t");
            client.ok("rollback");
        }
        client.ok("begin read only");
        assert_eq!(client.err(&format!("delete from line where account = {id}")), "25006");
        client.ok("rollback");
        assert_eq!(client.ok(&format!("delete from line where account = {id} returning n")).rows.len(), 2500);
        assert_eq!(bank.admin.ok("select count(*) from line").text(), "0");
    }
}

#[test]
fn a_transaction_never_continues_without_the_writes_of_an_interrupted_shard() {
    let mut bank = Bank::start(1);
    bank.admin.ok("create table line (account int, n int, price int, primary key (account, n))
                   distributed by (account) in tier hot");
    let mut client = bank.cluster.connect_accepted(1);
    let mut refused = 0;
    for id in &bank.accounts {
        bank.admin.ok(&format!("insert into line values ({id}, 1, 0), ({id}, 2, 0)"));
    }
    // The shard has the timeout too. If it reports that first, its part survives, so a round may refuse nothing.
    for (turn, id) in bank.accounts.clone().iter().cycle().take(20).enumerate() {
        if turn >= 2 && refused >= 2 {
            break;
        }
        let update = |n: u32| format!("update line set price = 5 where account = {id} and n = {n}");
        for read in [format!("select sum(price) from line where account = {id}"), "select sum(price) from line".into()]
        {
            bank.admin.ok(&format!("begin; {}", update(1)));
            client.ok(&format!("begin; {}; savepoint s; set local statement_timeout = 200", update(2)));
            assert_eq!(client.err(&update(1)), "57014");
            client.ok("rollback to s");
            match client.query(&read) {
                Ok(sum) => assert_eq!(sum.text(), "5"),
                Err(error) => {
                    assert_eq!(error.code, "40001");
                    refused += 1;
                }
            }
            client.ok("rollback");
            bank.admin.ok("rollback");
        }
    }
    assert!(refused >= 2, "one shard is on another instance");
}
