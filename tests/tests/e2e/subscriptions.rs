//! Subscriptions to PostgreSQL and to Cairn: the copy, each kind of change, errors, kills and failover.

use std::time::{Duration, Instant};

use cairn_tests::{Client, Cluster, Postgres, Server, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::shell::{cairn, directory, succeeds};

pub(crate) fn url(port: u16) -> String {
    format!("postgres://postgres@127.0.0.1:{port}/postgres")
}

/// Waits until a query has this result.
#[track_caller]
pub(crate) fn until(client: &mut Client, query: &str, expected: &str) {
    let start = Instant::now();
    loop {
        let result = client.query(query).map(|answer| answer.text());
        if result.as_deref() == Ok(expected) {
            return;
        } else if start.elapsed() > Duration::from_secs(180) {
            let state = client.query("table cairn_subscription").map(|answer| answer.text());
            panic!("{query}\nreturns {result:?}\ninstead of {expected:?}\nsubscriptions: {state:?}");
        }
        std::thread::sleep((start.elapsed() / 4).clamp(Duration::from_millis(20), Duration::from_secs(1)));
    }
}

#[track_caller]
fn until_equal(source: &mut Client, target: &mut Client, tables: &[&str]) {
    for table in tables {
        let query =
            format!("select count(*), md5(string_agg(r::text, '' order by r::text collate \"C\")) from {table} r");
        until(target, &query, &source.ok(&query).text());
    }
}

/// Waits for an error that contains `part`, and returns the command that its hint suggests.
#[track_caller]
fn until_error(target: &mut Client, part: &str) -> String {
    let command = r"substring(last_error from 'ALTER SUBSCRIPTION [^)]*\)')";
    let query = format!("select {command} from cairn_subscription where strpos(last_error, $${part}$$) > 0");
    let mut found = String::new();
    eventually(90, part, || {
        found = target.ok(&query).text();
        !found.is_empty()
    });
    found
}

fn subscribe(target: &mut Client, port: u16) {
    target.ok(&format!("create subscription s connection '{}' publication p", url(port)));
}

fn check_all_changes(source: &mut Client, port: u16, target: &mut Client, distribution: &str) {
    let schema = |distribution: &str| {
        format!(
            "create type mood as enum ('sad', 'ok');
            create table keyed (id int primary key, big text, m mood, a int[], c char(3), b bit(2),
                twice int generated always as (id * 2) stored) {distribution};
            create table bag (id int, n numeric, j json) {distribution}; alter table bag replica identity full;
            create table \"odd ? 'name\" (code text primary key, \"$1\" int generated always as identity,
                note text);
            create table parent (id int primary key);
            create table child (id int primary key references parent on delete cascade);
            create table parts (id int primary key, v text) partition by range (id);
            create table low partition of parts for values from (0) to (10);
            create table high partition of parts default"
        )
    };
    source.ok(&schema(""));
    target.ok(&schema(distribution));
    source.ok("create publication p for all tables with (publish_via_partition_root)");
    source.ok("insert into keyed select 1, string_agg(md5(i::text), ''), 'sad', '{1,null}', 'ab', '10'
            from generate_series(1, 1000) i;
        insert into bag values (1, 1.0, '{}'), (1, 1.00, '{}'), (1, 1.00, '{}'), (2, null, null);
        insert into parent values (1), (2); insert into child values (1), (2); insert into parts values (1), (11)");
    subscribe(target, port);
    until(target, "select state, tables_copied, rows_copied from cairn_subscription", "following,6,11");
    let tables = ["keyed", "bag", "\"odd ? 'name\"", "parent", "child", "low", "high"];
    source.ok(r#"update keyed set m = 'ok'; update keyed set id = 2;
        insert into keyed (id, big) select i, E'\\.\t\n\\N' || i from generate_series(10, 300) i;
        delete from keyed where id % 7 = 0; update bag set id = 3 where n is null;
        delete from bag where ctid = (select ctid from bag where n::text = '1.00' limit 1);
        insert into "odd ? 'name" (code) values ('a'), (''''); update "odd ? 'name" set "$1" = default, note = 'x';
        delete from parent where id = 1; update parts set id = 12 where id = 1"#);
    until_equal(source, target, &tables);
    source.ok("truncate parent cascade; insert into parent values (5)");
    until_equal(source, target, &tables);
    target.ok("drop subscription s");
    // No worker may start and take the slot while it is being dropped.
    target.ok(&format!("create subscription s connection '{}' publication p with (copy_data = false)", url(port)));
    target.ok("drop subscription s");
    until(source, "select count(*) from pg_replication_slots", "0");
}

#[test]
fn all_changes_arrive_from_postgres_also_in_distributed_tables() {
    let (postgres, server) = (Postgres::start(), Server::start(&["instance.cores=2", "instance.shard_per_core=on"]));
    check_all_changes(
        &mut postgres.connect(),
        postgres.port(),
        &mut server.connect(),
        "distributed by (id) in tier cores",
    );
}

#[test]
fn all_changes_arrive_from_another_database_of_the_same_server() {
    let server = Server::start(&[]);
    server.connect().ok("create database other");
    let mut target = Client::connect_to(server.port(), "other").unwrap();
    check_all_changes(&mut server.connect(), server.port(), &mut target, "");
}

#[test]
fn errors_name_their_remedy() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let (mut source, mut target) = (postgres.connect(), server.connect());
    source.ok("create table t (id int primary key); create publication p for table t where (id > 0)");
    source.ok("insert into t values (-1), (1)");
    target.ok("create table t (id int primary key); insert into t values (3)");
    subscribe(&mut target, postgres.port());
    let ids = "select id from t order by id";
    until(&mut target, ids, "1;3");

    target.ok("alter subscription s disable");
    for rows in ["(2)", "(30), (3)", "(4)"] {
        source.ok(&format!("insert into t values {rows}"));
    }
    target.ok("alter subscription s enable");
    let skip = until_error(&mut target, "Key (id)=(3) already exists");
    assert_eq!(target.ok(ids).text(), "1;2;3");
    until(&mut target, "select value from cairn_metric where name = 'cairn_subscription_failing'", "1");
    target.ok(&skip);
    until(&mut target, ids, "1;2;3;4");

    target.ok("alter subscription s set (disable_on_error)");
    source.ok("alter table t add note text; insert into t values (5, 'new')");
    until_error(&mut target, "is missing replicated column: \"note\"");
    until(&mut target, "select subenabled from pg_subscription", "f");
    target.ok("alter table t add note text; alter subscription s set (disable_on_error = false)");
    target.ok("alter subscription s enable");
    source.ok("create table u as select 1 a, 2 secret; alter publication p add table u (a)");
    assert_eq!(target.err("alter subscription s refresh publication"), "42P01");
    target.ok("create table u (b int default 7, a int)");
    target.ok("alter subscription s refresh publication");
    until(&mut target, "select note, u.* from t, u where id = 5", "new,7,1");

    target.ok("alter subscription s disable");
    // The worker can take the slot again before it stops.
    until(&mut source, "select count(*) from pg_drop_replication_slot('s')", "1");
    source.ok("insert into t values (6)");
    target.ok("alter subscription s enable");
    until_error(&mut target, "does not exist on the publisher");
    source.ok("select pg_create_logical_replication_slot('s', 'pgoutput')");
    let skip = until_error(&mut target, "no longer has the changes");
    target.ok(&skip);
    source.ok("insert into t values (7)");
    until(&mut target, ids, "1;2;3;4;5;7");
}

#[test]
fn a_transaction_beyond_the_limit_stops_until_it_is_raised() {
    let (publisher, mut server) = (Server::start(&[]), Server::start(&["instance.transaction.memory=1M"]));
    let (mut source, mut target) = (publisher.connect(), server.connect());
    for client in [&mut source, &mut target] {
        client.ok("create table t (id int primary key, v text); insert into t values (1), (2)");
        client.ok("alter table t alter v set storage external");
    }
    source.ok("create publication p for table t");
    let from = url(publisher.port());
    target.ok(&format!("create subscription s connection '{from}' publication p with (copy_data = false)"));
    source.ok("insert into t values (3, '')");
    source.ok("update t set v = repeat('x', 500000)");
    until_error(&mut target, "Raise instance.transaction.memory");
    let lengths = "select length(v) from t order by id";
    assert_eq!(target.ok(lengths).text(), "null;null;0");
    server.set_parameter("instance.transaction.memory", "8M");
    server.restart().unwrap();
    until(&mut server.connect(), lengths, "500000;500000;500000");
}

#[test]
fn a_loop_stops_until_origins_are_filtered() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let [mut a, mut b] = servers.each_ref().map(Server::connect);
    let create = |from: &Server, options: &str| {
        format!(
            "create subscription s connection '{}' publication p with (copy_data = false{options})",
            url(from.port())
        )
    };
    for client in [&mut a, &mut b] {
        client.ok("create table t (n int); create publication p for table t");
    }
    assert_eq!(a.err(&create(&servers[0], "")), "42P17");
    a.ok(&create(&servers[1], ""));
    b.ok(&create(&servers[0], ", origin = none"));
    a.ok("insert into t values (1)");
    let remedy = until_error(&mut a, "loops back");
    a.ok(&remedy);
    b.ok("insert into t values (2)");
    until(&mut a, "select n from t order by n", "1;2");
    a.ok("insert into t values (3)");
    until(&mut b, "select n from t order by n", "1;2;3");
}

#[test]
fn a_ring_of_three_stops_only_the_changes_that_return() {
    let servers = [(); 3].map(|()| Server::start(&[]));
    let mut clients = servers.each_ref().map(Server::connect);
    for client in &mut clients {
        client.ok("create table t (n int); create table onward (n int); create publication p for table t, onward");
    }
    clients[0].ok("alter publication p drop table onward");
    for (at, client) in clients.iter_mut().enumerate() {
        let from = url(servers[(at + 2) % 3].port());
        client.ok(&format!("create subscription s connection '{from}' publication p with (copy_data = false)"));
    }
    let [a, b, c] = &mut clients;
    // The third database receives transactions of two origins at once.
    c.ok("alter subscription s disable");
    b.ok("insert into onward values (1)");
    a.ok("insert into t values (2)");
    until(b, "table t", "2");
    c.ok("alter subscription s enable");
    until_error(a, "loops back");
    for client in &mut clients {
        assert_eq!(client.ok("select * from onward, t").text(), "1,2");
    }
}

#[test]
fn definitions_are_transactional_private_and_dumped() {
    let (server, files) = (Server::start(&[]), directory());
    let mut admin = server.connect();
    admin.ok("create role boss superuser; create user reader in role pg_read_all_data");
    admin.ok("alter default privileges grant all on tables to public");
    admin.ok("alter default privileges grant all on schemas to reader");
    let create =
        format!("create subscription s connection 'postgres://u:hush@127.0.0.1:{}/none' publication p", server.port());
    for (options, code) in [
        ("connect", "08006"),
        ("connect = false, enabled", "42601"),
        ("connect = false, what", "42601"),
        ("slot_name = none", "42601"),
        ("binary", "0A000"),
    ] {
        assert_eq!(admin.err(&format!("{create} with ({options})")), code, "{options}");
    }
    assert_eq!(admin.err(&format!("select 1; {create}")), "25001");
    let create = format!("{create} with (connect = false)");
    admin.ok(&format!("begin; {create}; rollback"));
    admin.ok(&create);
    assert_eq!(admin.err(&create), "42710");
    assert_eq!(admin.err("alter subscription s owner to reader"), "42501");
    admin.ok("alter subscription s owner to boss; alter subscription s add publication q with (refresh = false)");
    assert_eq!(admin.err("drop role boss"), "2BP01");
    assert_eq!(admin.err("drop subscription s"), "08006");
    assert_eq!(admin.err("alter subscription s replay 'do $$begin reset role; end$$' as reader"), "42501");

    let mut reader = Client::connect_as(server.port(), "reader", "postgres").unwrap();
    assert_eq!(reader.ok("select subname, subconninfo from pg_subscription").text(), "s,null");
    assert_eq!(reader.err("table pg_subscriber.subscription"), "42501");
    assert_eq!(reader.err("alter subscription s enable"), "42501");
    assert_eq!(admin.ok("select count(*) from cairn_statement where strpos(query, 'hu' || 'sh') > 0").text(), "0");
    assert!(!server.stderr().contains("hush"));

    let dump = succeeds(&mut server.client_program("pg_dump"));
    assert!(
        dump.contains("PUBLICATION p, q WITH (connect = false, slot_name = 's')") && !dump.contains("pg_subscriber")
    );
    succeeds(&mut cairn(files.path(), &["dump", &url(server.port()), "-o", "d.sql"]));
    admin.ok("create database other");
    succeeds(&mut cairn(files.path(), &["restore", "d.sql", &format!("{}?dbname=other", url(server.port()))]));
    let query = "select subowner::regrole, subconninfo, subpublications, subslotname from pg_subscription";
    assert_eq!(Client::connect_to(server.port(), "other").unwrap().ok(query).text(), admin.ok(query).text());
    assert_eq!(admin.err("drop database other with (force)"), "55006");
}

#[test]
fn kills_of_either_side_lose_and_double_nothing() {
    let (mut postgres, mut server, mut random) = (Postgres::start(), Server::start(&[]), StdRng::seed_from_u64(seed()));
    let schema =
        "create table log (round int, amount int, padding text); create table turn (id int primary key, round int);
        create table note (id int references turn)";
    server.connect().ok(schema);
    postgres.connect().ok(&format!("{schema}; create publication p for all tables"));
    postgres.connect().ok("insert into turn select i, 0 from generate_series(1, 12000) i;
        insert into log select 0, 0, repeat('x', 100) || i from generate_series(1, 20000) i");
    for round in 0..number("CAIRN_ROUNDS", 6) {
        let (mut source, mut target) = (postgres.connect(), server.connect());
        if round % 6 == 0 {
            if round > 0 {
                until_equal(&mut source, &mut target, &["log", "turn"]);
                target.ok("drop subscription s");
                target.ok("truncate log, turn, note");
            }
            subscribe(&mut target, postgres.port());
        }
        until(&mut target, "select rows_copied > 0 from cairn_subscription", "t");
        if round % 6 > 1 {
            until_equal(&mut source, &mut target, &["(select * from turn where id = 1)"]);
        }
        for amount in 0..random.random_range(1..200) {
            source.ok(&format!(
                "insert into log values ({round}, {amount}); update turn set round = round + 1 where id = 1;
                insert into log values ({round}, -{amount})"
            ));
        }
        std::thread::sleep(Duration::from_millis(random.random_range(0..50)));
        if random.random_ratio(1, 3) {
            postgres.restart();
        } else {
            server.kill();
            server.restart().unwrap();
        }
        let torn = "select sum(amount) <> 0 or count(*) <> 20000 + 2 * (select round from turn where id = 1) from log";
        let mut target = server.connect();
        let is_copied = target.ok("select tables = tables_copied from cairn_subscription").value() == "t";
        assert!(!is_copied || target.ok(torn).value() == "f", "round {round}");
    }
    until_equal(&mut postgres.connect(), &mut server.connect(), &["log", "turn"]);
}

#[test]
fn a_new_leader_continues_the_subscription() {
    // An election before the kill would end the session `target`.
    let mut cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "3000")]);
    let publisher = Server::start(&[]);
    let (mut source, leader) = (publisher.connect(), cluster.leader());
    source.ok("create table t (n int); insert into t values (0); create publication p for table t");
    let mut target = cluster.connect(leader);
    target.ok("create table t (n int)");
    subscribe(&mut target, publisher.port());
    until_equal(&mut source, &mut target, &["t"]);
    for n in 1..100 {
        source.ok(&format!("insert into t values ({n})"));
        if n == 50 {
            cluster.instances[leader].kill();
        }
    }
    // Each election ends the sessions.
    let rows = "select n from t order by n";
    let expected = source.ok(rows).text();
    eventually(180, "the new leader has each row once", || {
        cluster.connect((leader + 1) % 3).query(rows).is_ok_and(|found| found.text() == expected)
    });
}

#[test]
fn bad_rows_are_set_aside_and_the_others_stay() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let (mut source, mut target) = (postgres.connect(), server.connect());
    source.ok("create table t (id int primary key, \"V\" text); create publication p for table t;
        insert into t select n, case n when 7 then 'seven' else n::text end from generate_series(1, 20000) n");
    target.ok("create table t (id int primary key, \"V\" int check (\"V\" > 0))");
    subscribe(&mut target, postgres.port());
    let remedy = until_error(&mut target, "seven");
    target.ok(&remedy);
    until(&mut target, "select count(*) from t", "19999");
    let rejected = "select operation, new_row, sqlstate from rejected_row where relation = 'public.t' order by 1, 3";
    assert_eq!(target.ok(rejected).text(), "COPY,\"7\\tseven\",22P02");

    source.ok(
        "insert into t select n, (30050 - n) * (30050 - n) from generate_series(30001, 30100) n;
        update t set \"V\" = 'x' where id = 1; update t set \"V\" = '8' where id in (2, 7); delete from t where id = 3",
    );
    until(&mut target, "select count(*), sum(\"V\") filter (where id < 4) from t", "20097,9");
    let expected = r#"COPY,"7\tseven",22P02;INSERT,{"V": "0", "id": "30050"},23514;"#.to_owned()
        + r#"UPDATE,{"V": "8", "id": "7"},02000;UPDATE,{"V": "x", "id": "1"},22P02"#;
    assert_eq!(target.ok(rejected).text(), expected);
    until(&mut target, "select state, rejected >= 3 from cairn_subscription", "following,t");

    // An error that would reject every row stops the worker.
    source.ok("alter table t add note text; insert into t values (0, '1', '')");
    until_error(&mut target, "is missing replicated column");
    assert_eq!(target.ok(rejected).text(), expected);
}

#[test]
fn a_failing_subscription_gives_up_its_slot_at_the_limit() {
    let (postgres, server) = (Postgres::start(), Server::start(&[]));
    let (mut source, mut target) = (postgres.connect(), server.connect());
    source.ok("create table t (id int primary key); create publication p for table t; insert into t values (1)");
    target.ok("create table t (id int primary key check (id > 0))");
    subscribe(&mut target, postgres.port());
    until(&mut target, "table t", "1");
    assert_eq!(target.err("alter subscription s set (max_retained_wal = 'much')"), "22023");
    target.ok("alter subscription s set (max_retained_wal = '8MB')");
    source.ok("insert into t values (-1)");
    until_error(&mut target, "violates check constraint");
    let slots = "select count(*) from pg_replication_slots where slot_name = 's'";
    assert_eq!(source.ok(slots).value(), "1");
    source.ok("select pg_logical_emit_message(true, 'filler', repeat('x', 9000000))");
    until(&mut source, slots, "0");
    until(&mut target, "select last_error ~ 'beyond max_retained_wal' from cairn_subscription", "t");
}
