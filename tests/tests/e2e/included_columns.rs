//! INCLUDE columns: index-only scans return them, and every kind of write maintains them.

use cairn_tests::{Client, ENGINES, Server};

use crate::check::check;
use crate::fixture_objects::{SMALL_FILES, fixtures, unpack};

/// Asserts that index-only scans and lookups of rows agree with a scan of the table.
fn assert_index_only(client: &mut Client, table: &str) {
    for (column, test) in [("code", "in (2, 3, 7)"), ("code", "< 12"), ("code", "is null"), ("kind", "= 7")] {
        let query = |more: &str, added: &str| {
            format!("select id, price, note {more} from {table} where {column} {added} {test} order by -id")
        };
        let plan = client.ok(&format!("explain {}", query("", ""))).text();
        assert!(plan.contains("Index Only Scan"), "{plan}");
        for (executor, more) in [("analytics", ""), ("short", ""), ("short", ", other")] {
            client.ok(&format!("set cairn.executor = {executor}"));
            assert_eq!(
                client.ok(&query(more, "")).text(),
                client.ok(&query(more, "+ 0")).text(),
                "{}",
                query(more, "")
            );
        }
    }
}

#[test]
fn writes_and_schema_changes_maintain_included_columns() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for statement in include_str!("../../fixtures/included.sql").lines() {
        client.ok(statement);
    }
    for table in ENGINES.map(|engine| format!("{engine}_item")) {
        for change in [
            "update @ set price = 2.5000 where code = 2; update @ set note = null where id = 1",
            "update @ set id = -id where code = 3; update @ set code = null, kind = 7 where id = 4",
            "insert into @ values (0, 5) on conflict (code) do update set note = repeat('x', 70000)",
            "begin; update @ set note = 'undone'; rollback; delete from @ where code = 6",
            "create table @_child (code int references @ (code) on delete cascade, n int);
             create index on @_child (code) include (n); insert into @_child values (8, 1), (9, 2);
             delete from @ where id = 8",
            "alter table @ alter price type float8; alter table @ alter note type varchar",
            "insert into @ select i, i, i, i from generate_series(101, 2200) i; reindex table @",
        ] {
            client.ok(&change.replace('@', &table));
            assert_index_only(&mut client, &table);
            check(&server, &[], 0);
        }
        assert_eq!(client.ok(&format!("table {table}_child")).text(), "9,2");
        assert_eq!(client.err(&format!("insert into {table} values (0, 7)")), "23505");
        assert_eq!(client.err(&format!("create unique index on {table} (kind) include (note)")), "23505");

        // A change of an included column does not wait for a foreign key check, but conflicts with an index-only scan.
        client.ok(&format!("begin; insert into {table}_child values (7); select note from {table} where kind = 7"));
        server.connect().ok(&format!("update {table} set note = 'later' where id = 7"));
        assert_eq!(client.err("commit"), "40001");
    }
}

#[test]
fn included_columns_of_released_versions_are_read() {
    for fixture in fixtures("included-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        check(&server, &[], 0);
        let mut client = server.connect();
        for table in ENGINES.map(|engine| format!("{engine}_item")) {
            assert_eq!(client.ok(&format!("select price, note from {table} where code = 7")).text(), "7.50,changed");
            assert_index_only(&mut client, &table);
        }
    }
}
