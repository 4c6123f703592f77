//! DDL on a table that other transactions have written since the snapshot. No row may be lost, miss an index entry or
//! escape a new constraint, so the DDL either sees all rows or fails with 40001.

use cairn_tests::{Client, LEVELS, Server, Tiers};

/// Each statement with the error that the newer rows cause, if any.
const CHANGES: [(&str, Option<&str>); 14] = [
    ("alter table t alter id type bigint", None),
    ("alter table t alter n type text", None),
    ("alter table t add column more serial", None),
    ("alter table t add column more int generated always as (n + 1) stored", None),
    ("alter table t drop constraint t_pkey", None),
    ("alter table t set using vinyl", None),
    ("create index on t (n)", None),
    ("reindex table t", None),
    ("create unique index on t (n)", Some("23505")),
    ("alter table t add check (n < 9)", Some("23514")),
    ("alter table t alter small set not null", Some("23502")),
    ("alter table t add foreign key (n) references parent", Some("23503")),
    ("alter table t validate constraint later", Some("23514")),
    ("alter domain small add check (value < 9)", Some("23514")),
];

fn make_tables(client: &mut Client, place: &str) {
    client.ok("drop table if exists t, parent; drop domain if exists small; create domain small as int");
    client.ok("create table parent (id int primary key); insert into parent values (1), (2)");
    client.ok(&format!("create table t (id int primary key, n int, small small) {place}; create index on t (small)"));
    client.ok("insert into t values (1, 1, 1)");
}

fn check_all(server: &Server, place: &str) {
    let (mut migrator, mut writer) = (server.connect(), server.connect());
    for level in LEVELS {
        for (change, violation) in CHANGES {
            make_tables(&mut writer, place);
            migrator.ok(&format!("begin isolation level {level}; select from t"));
            writer.ok("insert into t values (2, 9, 9), (3, 9, 9), (4, 9, 9), (5, 9, null)");
            if change.contains("validate") {
                migrator.ok("alter table t add constraint later check (n < 9) not valid");
            }
            let failure = migrator.query(&format!("{change}; commit")).err().map(|failure| failure.code);
            migrator.ok("rollback");
            let gave_up = level != "read committed" && failure.as_deref() == Some("40001");
            assert!(gave_up || failure.as_deref() == violation, "{level}, {change}: {failure:?}");
            let counts = "select (select count(*) from t), (select count(*) from t where id = 5), \
                          (select count(*) from t where n = '9'), (select count(*) from t where small = 9)";
            assert_eq!(writer.ok(counts).text(), "5,1,4,3", "{level}, {change}");
        }
    }
}

#[test]
fn no_newer_row_is_missed() {
    check_all(&Server::start(&["instance.memory=true"]), "");
}

#[test]
fn no_newer_row_is_missed_in_sharded_tables() {
    check_all(&Tiers::sharded(&["instance.durability=os"]).coordinator, "distributed by (id) in tier hot");
}

#[test]
fn ddl_succeeds_if_it_needs_no_rows_or_the_table_was_not_read() {
    let server = Server::start(&["instance.memory=true"]);
    let (mut migrator, mut writer) = (server.connect(), server.connect());
    for (level, change) in [("repeatable read", "add column more int"), ("serializable", "alter id type bigint")] {
        make_tables(&mut writer, "");
        migrator.ok(&format!("begin isolation level {level}; select from parent"));
        writer.ok("insert into t values (2, 2, 2)");
        migrator.ok(&format!("alter table t {change}; commit"));
        assert_eq!(writer.ok("select count(*) from t").value(), "2");
    }
}

#[test]
fn new_foreign_key_detects_concurrently_deleted_parents() {
    let tiers = Tiers::sharded(&["instance.durability=os"]);
    let (mut migrator, mut writer) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    for (level, place) in LEVELS.into_iter().flat_map(|level| [(level, ""), (level, "distributed by (id) in tier hot")])
    {
        make_tables(&mut writer, place);
        migrator.ok(&format!("begin isolation level {level}; select from t"));
        writer.ok("delete from parent");
        let code = migrator.err("alter table t add foreign key (n) references parent; commit");
        assert!(["23503", "40001"].contains(&code.as_str()), "{level} {place}: {code}");
        migrator.ok("rollback");
    }
}
