//! ALTER TABLE ... SET ACCESS METHOD moves a table to another engine, with its indexes, constraints and views.

use cairn_tests::Server;

const ENGINE: &str = "select amname from pg_class c join pg_am a on a.oid = relam where relname = 'part'";

#[test]
fn a_table_moves_to_another_engine() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table part (id serial primary key, name text unique, price numeric check (price >= 0), old int) using memtx");
    client.ok("create table used (part int references part on delete cascade)");
    client.ok("insert into part (name, price) select 'part ' || i, i from generate_series(1, 5000) i");
    client.ok("insert into used select i from generate_series(1, 100) i");
    client.ok("create index on part (price desc) where price > 10");
    client.ok("create view dear as select name from part where price > 4998");
    client.ok("alter table part drop column old, add column since date default '2026-01-01'");

    for engine in ["vinyl", "memtx", "vinyl"] {
        client.ok(&format!("alter table part set access method {engine}"));
        assert_eq!(client.ok(ENGINE).value(), engine);
        assert_eq!(client.ok("select count(*), sum(price), min(since) from part").text(), "5000,12502500,2026-01-01");
        assert_eq!(
            client.ok("select name from part where price between 20 and 21 order by price desc").text(),
            "part 21;part 20"
        );
        assert_eq!(client.ok("select * from dear order by 1").text(), "part 4999;part 5000");
        assert_eq!(client.err("insert into part (name, price) values ('part 7', 1)"), "23505");
        assert_eq!(client.err("insert into part (name, price) values ('bad', -1)"), "23514");
        assert_eq!(client.err("insert into used values (0)"), "23503");
    }
    client.ok("delete from part where id = 5");
    assert_eq!(client.ok("select count(*) from used").value(), "99");

    // Like other DDL, it can be rolled back.
    client.ok(
        "begin; update part set price = 0 where id = 7; alter table part set using memtx, alter since type timestamp",
    );
    assert_eq!(client.ok("select price, since from part where id = 7").text(), "0,2026-01-01 00:00:00");
    client.ok("rollback");
    assert_eq!(client.ok(ENGINE).value(), "vinyl");
    assert_eq!(client.ok("select price from part where id = 7").value(), "7");

    // Tables without a primary key, and materialized views.
    client
        .ok("create table unkeyed using vinyl as select i % 3 as a, repeat('x', i) as b from generate_series(1, 50) i");
    client.ok("create index on unkeyed (b)");
    client.ok("alter table unkeyed set access method heap");
    assert_eq!(client.ok("select count(*), max(length(b)) from unkeyed").text(), "50,50");
    assert_eq!(client.ok("select a from unkeyed where b = 'xxxx'").value(), "1");
    client.ok("create materialized view names as select name from part");
    client.ok("alter materialized view names set access method vinyl");

    assert_eq!(client.err("alter table part set access method nothing"), "42704");
    assert_eq!(client.err("alter table part set access method memtx, set access method vinyl"), "42601");
    assert_eq!(client.err("alter view dear set access method memtx"), "42809");

    drop(client);
    server.restart().expect("the server restarts with the rewritten tables");
    let mut client = server.connect();
    assert_eq!(client.ok("select count(*), sum(price) from part").text(), "4999,12502495");
    assert_eq!(client.ok("select count(*) from names").value(), "4999");
}
