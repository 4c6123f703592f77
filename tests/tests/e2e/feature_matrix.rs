//! Each SQL feature in each deployment: before and after a crash, a failover or a new shard, and in a restored dump.

use cairn_tests::{Client, Cluster, Server, Tiers, eventually};

const HISTORY: &str = "instance.history.seconds=3600";

/// Each feature with statements that use it, and their last result or SQLSTATE.
#[rustfmt::skip]
pub(crate) const PROBES: &[(&str, &str, &str)] = &[
    ("collated key", "insert into collated select * from collated on conflict do nothing; select count(*) from collated", "52"),
    ("collation", "select distinct word from collated order by 1 limit 3", "A;b;C"),
    ("row security", "set role app; insert into secured values (41, 1); select count(*) from secured", "11"),
    ("row security", "set role app; update secured set team = 2 where id = 1", "42501"),
    ("row security", "set role app; select count(*) from plain_member join secured using (team)", "10"),
    ("column privileges", "set role app; select secret from secured", "42501"),
    ("views", "set role app; select count(*) from all_teams", "4"),
    ("partitions", "update event set month = 2 where id < 11; select count(*) from event_2a", "25"),
    ("partitions", "insert into event select * from event on conflict do nothing; select count(*) from event", "40"),
    ("partitions", "update event set id = 50, month = 1 where id = 1 returning tableoid::regclass", "event_1"),
    ("partitions", "insert into event values (1, 3)", "23514"),
    ("functions in checks", "insert into checked values (200, 0)", "23514"),
    ("functions in domains", "insert into checked values (50, 200)", "23514"),
    ("functions in indexes", "insert into checked values (50, 3)", "23505"),
    ("functions in indexes", "insert into checked values (50, 0); select g from checked where half(n) = 0", "25"),
    ("WASM functions", "select sum(plus(id, 1)) from parent", "65"),
    ("routines", "call count_children(3)", "4"),
    ("foreign keys", "delete from parent where id < 3; select count(*) from child", "32"),
    ("foreign keys", "update child set parent = 11", "23503"),
    ("transition tables", "insert into child values (41, 1), (42, 2); select n from parent where id = 0", "2"),
    ("row triggers", "merge into parent p using child c on p.id = c.id when matched then update set n = 1; select sum(n) from parent", "20"),
    ("trigrams", "select id from document where body like '%umber17%'", "17"),
    ("text search", "select id from document where to_tsvector('english', body) @@ 'stone & number7'", "7"),
    ("vectors", "select id from document order by embedding <-> '[7.2,0]' limit 2", "7;8"),
    ("expiring rows", "update expiring set until = '2000-01-01' where id > 5; select count(*) from expiring", "5"),
    ("ALTER SYSTEM", "show lock_timeout", "77s"),
];

pub(crate) fn create(client: &mut Client, placement: &str) {
    client.ok("create role app");
    client.ok("alter system set lock_timeout = '77s'");
    client.ok(&include_str!("feature_matrix.sql").replace(":placed", placement));
}

pub(crate) fn check(mut client: Client) {
    for (feature, statements, expected) in PROBES {
        let mut answer = String::new();
        eventually(60, "no concurrent move fails the transaction", || {
            answer = client.query(&format!("begin; {statements}")).map_or_else(|error| error.code, |rows| rows.text());
            client.ok("rollback");
            !["40001", "40P01"].contains(&&*answer)
        });
        assert_eq!(answer, *expected, "{feature}: {statements}");
    }
    client.ok("set default_transaction_isolation = 'read committed'");
    let mark = client.ok("select cairn_tx()").text();
    client.ok("update parent set n = 1");
    assert_eq!(client.ok(&format!("select sum(n) from parent before {mark}")).text(), "0", "time travel");
    client.ok("update parent set n = 0");
}

fn check_across_a_crash(server: &mut Server) {
    check(server.connect());
    server.kill();
    server.restart().expect("the server starts");
    check(server.connect());
}

/// Restores a dump in another database of the server.
pub(crate) fn check_dump(server: &Server) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("dump").display().to_string();
    server.connect().ok("create database restored");
    for (program, arguments) in [("pg_dump", ["-Fc", "-f", &file]), ("pg_restore", ["-d", "restored", &file])] {
        let output = server.client_program(program).args(arguments).output().expect("the program runs");
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    }
    let mut restored = Client::connect_to(server.port(), "restored").expect("a connection");
    let placement =
        "select tablename, replicasets, distributed_by from cairn_table where tablename like 'event%' order by 1";
    assert_eq!(restored.ok(placement).text(), server.connect().ok(placement).text());
    check(restored);
}

pub(crate) fn wait_for_three_shards(server: &Server) {
    let is_even = "select bool_and(buckets = 1000) from cairn_share";
    eventually(120, "the rows have moved", || server.connect().ok(is_even).value() == "t");
}

#[test]
fn one_server() {
    for engine in ["memtx", "vinyl"] {
        let mut server = Server::start(&[HISTORY]);
        let mut client = server.connect();
        client.ok(&format!("set default_table_access_method = {engine}"));
        create(&mut client, "");
        check_across_a_crash(&mut server);
    }
}

#[test]
fn three_replicas() {
    let mut cluster = Cluster::start_with(3, &[HISTORY.split_once('=').expect("a parameter")]);
    let leader = cluster.leader();
    create(&mut cluster.connect(leader), "");
    cluster.instances[leader].kill();
    check(cluster.connect(cluster.leader()));
}

#[test]
fn global_tables() {
    let mut tiers = Tiers::sharded(&[HISTORY]);
    let mut client = tiers.coordinator.connect();
    create(&mut client, "distributed globally");
    let wait_for_replicas = |query: &str, expected: &str| {
        let has_rows = |nth| tiers.connect_directly(nth).query(query).is_ok_and(|rows| rows.text() == expected);
        eventually(120, query, || (0..2).all(has_rows));
    };
    for table in ["secured", "event", "checked", "child", "document", "expiring"] {
        wait_for_replicas(&format!("select count(*) from {table}"), "40");
    }
    // The writer can read neither this column nor, afterwards, this row.
    client.ok("create policy give on secured for insert with check (true)");
    client.ok("set role app; insert into secured values (50, 2, 'x'); reset role");
    wait_for_replicas("select secret from secured where id = 50", "x");
    client.ok("create table event_4 partition of event for values in (4); insert into event values (1, 4)");
    wait_for_replicas("select count(*) from event", "41");
    client.ok("drop table event_4");
    check_across_a_crash(&mut tiers.coordinator);
    check_dump(&tiers.coordinator);
}

#[test]
fn per_core_shards() {
    let mut server = Server::start(&[HISTORY, "instance.cores=2", "instance.shard_per_core=on"]);
    create(&mut server.connect(), "distributed by (id) in tier cores");
    check_across_a_crash(&mut server);
    server.set_parameter("instance.cores", "3");
    server.restart().expect("the server starts");
    wait_for_three_shards(&server);
    check(server.connect());
    check_dump(&server);
}

#[test]
fn a_tier_of_replica_sets() {
    let history = HISTORY.split_once('=').expect("a parameter");
    let mut tiers = Tiers::start_all(&["hot/1", "hot/2", "hot/3"], &[HISTORY], &[history]);
    let third = tiers.known.pop();
    tiers.reconfigure();
    create(&mut tiers.coordinator.connect(), "distributed by (id) in tier hot");
    check_across_a_crash(&mut tiers.coordinator);
    tiers.known.extend(third);
    tiers.reconfigure();
    wait_for_three_shards(&tiers.coordinator);
    check(tiers.coordinator.connect());
}

#[test]
fn dumps_keep_the_placement_of_a_table_without_partitions() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table a (id int, \"It's\" int) partition by list (id) distributed by (\"It's\") in tier cores;
        create table a_1 partition of a for values in (1) partition by hash (id);
        create table b (id int primary key) partition by list (id) distributed globally;
        create table c (id int) partition by list (id) in tier cores");
    assert_eq!(client.err("security label for cairn on table a is 'in tier cores; drop table b'"), "42602");
    assert_eq!(client.ok("table pg_seclabel").text(), "");
    let mut own_dump = server.client_command(cairn_tests::server::command(&cairn_tests::server::binary()));
    own_dump.args(["dump", &format!("postgres://postgres@127.0.0.1:{}/postgres", server.port())]);
    let placement = "create table a_2 partition of a default; create table b_1 partition of b default;
        create table c_1 partition of c default; select tablename, replicasets, distributed_by from cairn_table order by 1";
    let dumps = [server.client_program("pg_dump"), own_dump].map(|mut dump| dump.output().expect("a dump").stdout);
    let (expected, file) = (client.ok(placement).text(), tempfile::NamedTempFile::new().expect("a file"));
    for dump in dumps {
        client.ok("drop table a, b, c");
        std::fs::write(&file, dump).expect("the dump is written");
        let output = server.psql(&["-1", "-v", "ON_ERROR_STOP=1", "-f", &file.path().display().to_string()]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(client.ok(placement).text(), expected);
    }
}

#[test]
fn a_ranked_limit_fetches_only_the_first_rows_of_each_shard() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create extension pg_stat_statements;
        create table page (id int primary key, words tsvector) distributed by (id) in tier hot;
        create index on page using gin (words);
        insert into page select n, to_tsvector(repeat('stone ', n)) from generate_series(1, 100) n");
    for query in [
        "select id from page where words @@ to_tsquery('stone') order by ts_rank_cd(words, 'stone') desc limit 10",
        "select id from page, to_tsquery('stone') q where words @@ q order by ts_rank_cd(words, q) desc limit 10",
        "select id, ts_rank_cd(words, q) from page, to_tsquery('stone') q where words @@ q order by 2 desc limit 10",
    ] {
        let mut shards = [0, 1].map(|nth| tiers.connect_directly(nth));
        shards.iter_mut().for_each(|shard| drop(shard.ok("select pg_stat_statements_reset()")));
        let ids = Vec::from_iter(client.ok(query).rows.into_iter().filter_map(|mut row| row.swap_remove(0)));
        assert_eq!(ids.join(" "), "100 99 98 97 96 95 94 93 92 91", "{query}");
        let sent = "select sum(rows) from pg_stat_statements where query like '%words%'";
        assert_eq!(shards.map(|mut shard| shard.ok(sent).text()), ["10"; 2], "{query}");
    }
}
