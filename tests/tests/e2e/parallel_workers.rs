//! COPY, index builds and constraint validation have the same results and errors with and without parallel workers.

use std::time::Duration;

use cairn_tests::{Client, Server};

const ROWS: usize = 24_000;

fn connect(server: &Server) -> Client {
    let mut client = server.connect();
    client.set_timeout(Duration::from_secs(120));
    client
}

/// Returns CSV lines with distinct, unordered values in the second column.
fn lines(rows: usize) -> Vec<String> {
    (1..=rows).map(|id| format!("{id},{},\"{{{},99}}\"\n", id * 7_919 % ROWS, id % 10)).collect()
}

#[test]
fn copy_reports_the_first_bad_line() {
    let server = Server::start(&[]);
    let mut client = connect(&server);
    client.ok("create table t (id int primary key, n int, tags int[])");
    let faults = [
        ("7,1,{}\n", "23505", "COPY t, line 2100"),
        ("0,x,{}\n", "22P02", "COPY t, line 2100, column n: \"x\""),
        ("0,1\n", "22P04", "COPY t, line 2100: \"0,1\""),
        ("0,1,{}\r\n", "22P04", "COPY t, line 2100"),
    ];
    for workers in [2, 0] {
        client.ok(&format!("set max_parallel_maintenance_workers = {workers}"));
        for (at, (line, code, context)) in faults.into_iter().enumerate() {
            let mut input = lines(3_000);
            for (later, position) in [(1, 2_105), (2, 2_400), (3, 2_700)] {
                input[position] = faults[(at + later) % faults.len()].0.to_owned();
            }
            input[2_099] = line.to_owned();
            let failure = client.run_copy("copy t from stdin csv", Some(&input.concat())).1.expect("an error");
            assert_eq!((&*failure.code, &*failure.context), (code, context), "{workers} workers");
        }
    }
    assert_eq!(client.ok("select count(*) from t").value(), "0");
}

#[test]
fn copy_inserts_in_input_order_in_every_format() {
    let server = Server::start(&[]);
    let mut client = connect(&server);
    let path = server.data().with_extension("rows");
    client.ok(
        "set datestyle = 'SQL, DMY'; set timezone = 'Asia/Tokyo'; create type mood as enum ('sad', 'ok');
        create view source as select id, date '2020-01-01' + id as day, 'ok'::mood as mood,
            nullif(repeat(E'é,\"\\n\\t\\\\ and some plain text', id % 4), '') as note from generate_series(1, 3000) id",
    );
    for format in ["text", "csv, header", "binary"] {
        let file = format!("'{}' (format {format})", path.display());
        client.ok("create table t (like source, position serial)");
        client.ok(&format!("copy (table source order by id) to {file}"));
        assert_eq!(client.ok(&format!("copy t (id, day, mood, note) from {file} where id > 10")).tag, "COPY 2990");
        let equal = "select count(*) from (table t intersect select *, id - 10 from source) s";
        assert_eq!(client.ok(equal).value(), "2990", "{format}");
        client.ok("create domain small as int check (value < 2500); alter table t drop id, add id small");
        assert_eq!(client.err(&format!("copy t (id, day, mood, note) from {file}")), "23514", "{format}");
        client.ok("drop table t; drop domain small");
    }
}

/// With little memory, the entries of an index are sorted in several rounds.
#[test]
fn indexes_and_constraints_cover_every_row() {
    for (engine, memory) in [("memtx", "1G"), ("vinyl", "1M")] {
        let server = Server::start(&[&format!("instance.transaction.memory={memory}")]);
        let mut client = connect(&server);
        client.ok(&format!("create table t (id int primary key, n int, tags int[]) using {engine}"));
        assert!(client.run_copy("copy t from stdin csv", Some(&lines(ROWS).concat())).1.is_none());
        for twin in [2, ROWS] {
            let unique = format!("create unique index on t ((case id when {twin} then 1 else id end))");
            let failure = client.query(&unique).expect_err("a duplicate");
            assert!(failure.code == "23505" && failure.detail.ends_with("=(1) is duplicated."), "{failure:?}");
        }
        assert_eq!(client.err("create index on t ((1 / (id - 5000)))"), "22012");
        client.ok("begin; insert into t values (-1), (-2); create unique index on t (n); commit");
        client.ok("create index on t using gin (tags) where id > 20000; set cairn.executor = short");
        assert_eq!(client.ok("select count(*), max(n) from t where n >= 0").text(), format!("{ROWS},{}", ROWS - 1));
        assert_eq!(client.ok("select id from t where n = 7919").value(), "1");
        assert_eq!(client.ok("select count(*) from t where n is null").value(), "2");
        assert_eq!(client.ok("select count(*) from t where tags @> '{3,99}' and id > 20000").value(), "400");

        let failure = client.query("alter table t add foreign key (n) references t").expect_err("a missing key");
        assert_eq!((&*failure.code, &*failure.detail), ("23503", "Key (n)=(0) is not present in table \"t\"."));
        assert_eq!(client.err("alter table t add check (n > 0)"), "23514");
        assert_eq!(client.err("alter table t add check (1 / (id - 5000) < 2)"), "22012");
        client.ok("insert into t values (0); alter table t add foreign key (n) references t, add check (n >= 0)");
        client.ok("alter table t drop constraint t_n_fkey; create table p (like t) partition by range (id)");
        let attach = |end: usize| format!("alter table p attach partition t for values from (-2) to ({end})");
        assert_eq!(client.err(&attach(ROWS)), "23514");
        client.ok(&attach(ROWS + 1));
    }
}

#[test]
fn a_copied_row_can_reference_one_of_a_later_batch() {
    let server = Server::start(&["instance.transaction.memory=1M"]);
    let mut client = connect(&server);
    client.ok("create table plain (id int primary key, up int references plain, pad text);
        create table large (id int primary key, up int references large, pad text) using vinyl;
        create table parted (id int primary key, up int references parted, pad text) partition by range (id);
        create table low partition of parted for values from (0) to (700); create table high partition of parted default");
    for (table, pad) in [("plain", 1), ("large", 800), ("parted", 1)] {
        let input = |rows: usize| (1..=rows).map(|id| format!("{id}\t2000\t{id:0pad$}\n")).collect::<Vec<_>>().concat();
        let copy = format!("copy {table} from stdin");
        client.ok("begin; set constraints all deferred");
        assert_eq!(client.run_copy(&copy, Some(&input(1_999))).1.expect("a missing row").code, "23503", "{table}");
        client.ok("rollback; begin");
        assert_eq!(client.err(&format!("insert into {table} values (1, 2)")), "23503", "{table}");
        client.ok("rollback");
        assert!(client.run_copy(&copy, Some(&input(2_000))).1.is_none(), "{table}");
        assert_eq!(client.ok(&format!("select count(*) from {table}")).value(), "2000");
    }
}
