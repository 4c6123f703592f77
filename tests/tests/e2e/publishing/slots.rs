//! Where a slot starts, what it contains, and who may use it.

use cairn_tests::{Client, Server, eventually};

use super::consumer::Consumer;
use super::{create_slot, current_lsn, published_changes, text_changes};

pub(super) fn published(parameters: &[&str]) -> (Server, Client) {
    let server = Server::start(parameters);
    let mut client = server.connect();
    client.ok("create table t (id int primary key, v text); create publication p for table t");
    (server, client)
}

#[test]
fn a_new_slot_waits_for_earlier_writers_and_starts_after_its_snapshot() {
    let (server, mut client) = published(&[]);
    let (mut writer, mut reader) = (server.connect(), server.connect());
    client.ok("begin; insert into t values (1); prepare transaction 'early'");
    writer.ok("begin; insert into t values (2)");
    reader.ok("begin; select from t");
    assert_eq!(writer.err("savepoint s; select pg_create_logical_replication_slot('own', 'pgoutput')"), "25001");
    let mut creator = Client::connect_for_replication(server.port(), "postgres").unwrap();
    let created = std::thread::scope(|scope| {
        let creation = scope.spawn(|| creator.ok("CREATE_REPLICATION_SLOT s LOGICAL pgoutput (SNAPSHOT 'export')"));
        eventually(60, "the slot is listed", || client.ok("select slot_name from pg_replication_slots").text() == "s");
        writer.ok("rollback to s; insert into t values (3); commit");
        client.ok("commit prepared 'early'");
        creation.join().unwrap()
    });
    assert_eq!(client.ok("select slot_name from pg_replication_slots where database = current_database()").text(), "s");
    assert_eq!(
        client
            .ok("select (information_schema._pg_expandarray(conkey)).n from pg_constraint where conname = 't_pkey'")
            .text(),
        "1"
    );
    client.ok("insert into t values (4)");
    let snapshot = created.rows[0][2].as_ref().unwrap();
    writer.ok(&format!("begin isolation level repeatable read; set transaction snapshot '{snapshot}'"));
    assert_eq!(writer.ok("select id from t order by 1").text(), "1;2;3");
    assert_eq!(writer.ok("savepoint s; select pg_relation_size('t') / 8192 > 0").value(), "t");
    for range in [
        "select * from t where ctid < '(1,0)'",
        "select * from t where ctid::tid < '(1,0)'",
        "select * from t where not t.\"ctid\" >= '(1,0)'",
        "select * from t where ctid = any (array['(0,1)', '(0,2)']::tid[])",
        "declare c cursor for select * from (select ctid as place from t) s where place < '(1,0)'",
        "copy (select * from t where ctid between '(0,0)' and '(1,0)') to stdout",
    ] {
        assert_eq!(writer.err(range), "0A000");
        writer.ok("rollback to s");
    }
    assert_eq!(Consumer::start_on(creator, 0).unwrap().next().unwrap().changes[0].1, "I public.t N|4|null");
}

#[test]
fn no_definition_hides_a_ctid_range_at_the_snapshot() {
    let (server, mut client) = published(&[]);
    client.ok("insert into t values (1), (100000); create view placed as select ctid as place, id from t;
        create view page as select id from placed where place < '(0,9)';
        create view listed as select id from t where ctid = any ('{\"(0,1)\"}'::tid[]);
        create function inlined() returns setof int stable language sql as 'table page';
        create function called() returns setof int language plpgsql as 'begin return query table page; end';
        create function looped() returns void language plpgsql as 'declare r int; begin for r in table page loop
            end loop; end'");
    let mut creator = Client::connect_for_replication(server.port(), "postgres").unwrap();
    let snapshot = creator.ok("CREATE_REPLICATION_SLOT s LOGICAL pgoutput").rows[0][2].clone().unwrap();
    client.ok("prepare early as table page");
    assert_eq!(client.ok("execute early").text(), "1");
    client.ok(&format!("begin isolation level repeatable read; set transaction snapshot '{snapshot}'; savepoint s"));
    for range in [
        "select id from placed where place < '(0,9)'",
        "table listed",
        "execute early",
        "copy (table page) to stdout",
        "declare c cursor for select id from t where id in (table page)",
        "create temp table part as table page",
        "select * from inlined()",
        "select * from called()",
        "select looped()",
    ] {
        assert_eq!(client.err(range), "0A000", "{range}");
        client.ok("rollback to s");
    }
    client.ok("declare whole cursor for select id from t");
    assert_eq!(client.ok("fetch 2 from whole").text(), "1;100000");
    client.ok("delete from t where current of whole");
}

#[test]
fn a_table_that_is_rewritten_after_the_snapshot_is_not_copied_as_empty() {
    let (server, mut client) = published(&[]);
    client.ok("insert into t values (1)");
    let mut creator = Client::connect_for_replication(server.port(), "postgres").unwrap();
    let snapshot = creator.ok("CREATE_REPLICATION_SLOT s LOGICAL pgoutput").rows[0][2].clone().unwrap();
    client.ok("alter table t alter id type int8");
    client.ok(&format!("begin isolation level repeatable read; set transaction snapshot '{snapshot}'"));
    assert_eq!(client.err("copy t to stdout"), "40001");
}

#[test]
fn a_prepared_transaction_appears_at_its_commit_even_after_a_restart() {
    let (mut server, mut client) = published(&[]);
    create_slot(&mut client, "s", "pgoutput");
    client.ok("begin; insert into t values (1); prepare transaction 'a'");
    client.ok("begin; insert into t values (2); prepare transaction 'b'");
    client.ok("set cairn.replication_origin = east; insert into t values (3)");
    let before = current_lsn(&mut client);
    server.kill();
    server.restart().unwrap();
    let mut client = server.connect();
    assert_eq!(current_lsn(&mut client), before);
    client.ok("rollback prepared 'b'");
    client.ok("commit prepared 'a'");
    let insert = |id| format!("I public.t N|{id}|null #d *id:23 v:25");
    assert_eq!(
        published_changes(&mut client, "s", "p"),
        ["BEGIN", "origin east", &insert(3), "COMMIT", "BEGIN", &insert(1), "COMMIT"]
    );
}

#[test]
fn column_lists_and_filters_follow_renames_and_hide_other_columns() {
    let (server, mut client) = published(&[]);
    client.ok("alter publication p set table t (id) where (10 / id > 1); alter table t rename id to k");
    create_slot(&mut client, "s", "pgoutput");
    client.ok("insert into t values (1, 'secret'), (9, 'secret'); update t set k = 8 where k = 1");
    assert_eq!(
        published_changes(&mut client, "s", "p"),
        ["BEGIN", "I public.t N|1 #d *k:23", "D public.t K|1 #d *k:23", "COMMIT"]
    );
    client.ok("insert into t values (0)");
    assert_eq!(Consumer::start(server.port(), 0).unwrap().next(), Err("22000".to_owned()));
    client.ok("select pg_replication_slot_advance('s', pg_current_wal_lsn())");
    assert_eq!(published_changes(&mut client, "s", "p"), [""; 0]);
}

#[test]
fn a_slot_has_only_the_permanent_tables_of_its_database() {
    let (server, mut client) = published(&[]);
    client.ok("create database other");
    let mut other = Client::connect_to(server.port(), "other").unwrap();
    create_slot(&mut client, "s", "test_decoding");
    create_slot(&mut other, "theirs", "test_decoding");
    other.ok("create table u as select 1 as one");
    client.ok("create temp table a as select 1; create unlogged table b as select 1; select lo_from_bytea(0, 'x')");
    client.ok("begin; select pg_logical_emit_message(false, 'note', 'kept'); insert into t values (1); rollback");
    assert_eq!(client.err("select 1 / (count(*) - 1) from pg_logical_slot_get_changes('s', null, null)"), "22012");
    assert_eq!(text_changes(&mut client, "s"), ["message: transactional: 0 prefix: note, sz: 4 content:kept"]);
    assert_eq!(client.err("select * from pg_logical_slot_peek_changes('theirs', null, null)"), "55000");
    assert_eq!(text_changes(&mut other, "theirs"), ["BEGIN", "table public.u: INSERT: one[integer]:1", "COMMIT"]);
    other.ok("select pg_create_logical_replication_slot('brief', 'pgoutput', temporary => true)");
    drop(other);
    eventually(60, "the temporary slot ends", || client.ok("select count(*) from pg_replication_slots").value() == "2");
    let before = current_lsn(&mut client);
    client.ok("select pg_drop_replication_slot(slot_name) from pg_replication_slots");
    assert_eq!(client.ok("select count(*) from pg_replication_slots").value(), "0");
    assert!(current_lsn(&mut client) >= before);
}

#[test]
fn slots_need_the_replication_attribute() {
    let (server, mut client) = published(&[]);
    client.ok("create role plain login; create role follower login replication");
    create_slot(&mut client, "s", "test_decoding");
    let refusal = Client::connect_for_replication(server.port(), "plain").err().unwrap();
    assert!(refusal.to_string().starts_with("42501"), "{refusal}");
    let mut plain = Client::connect_as(server.port(), "plain", "postgres").unwrap();
    for call in [
        "pg_logical_slot_peek_changes('s', null, null)",
        "pg_drop_replication_slot('s')",
        "pg_replication_slot_advance('s', '1/0')",
        "pg_create_logical_replication_slot('t', 'pgoutput')",
        "set_config('cairn.replication_origin', 'x', false)",
    ] {
        assert_eq!(plain.err(&format!("select {call}")), "42501", "{call}");
    }
    assert_eq!(plain.err("select pg_logical_emit_message(true, 'cairn.ddl', '')"), "42939");
    let mut follower = Client::connect_for_replication(server.port(), "follower").unwrap();
    assert_eq!(follower.ok("IDENTIFY_SYSTEM").rows[0][3].as_deref(), Some("postgres"));
    for (command, code) in [
        ("CREATE_REPLICATION_SLOT s LOGICAL pgoutput", "42710"),
        ("CREATE_REPLICATION_SLOT \"A\" LOGICAL pgoutput", "42602"),
        ("CREATE_REPLICATION_SLOT a LOGICAL wal2json", "0A000"),
        ("CREATE_REPLICATION_SLOT a LOGICAL pgoutput (TWO_PHASE)", "0A000"),
        ("CREATE_REPLICATION_SLOT a LOGICAL pgoutput USE_SNAPSHOT", "25000"),
        ("CREATE_REPLICATION_SLOT a PHYSICAL", "0A000"),
        ("START_REPLICATION SLOT s LOGICAL 0/x", "42601"),
        ("START_REPLICATION SLOT s LOGICAL 0/0 (é 'a", "42601"),
        ("START_REPLICATION SLOT s LOGICAL 0/0 (unknown)", "22023"),
        ("START_REPLICATION SLOT s LOGICAL FFFFFFFF/FFFFFFFF", "55000"),
        ("DROP_REPLICATION_SLOT a", "42704"),
    ] {
        assert_eq!(follower.err(command), code, "{command}");
    }
    assert_eq!(follower.ok("DROP_REPLICATION_SLOT s WAIT").tag, "DROP_REPLICATION_SLOT");
}

#[test]
fn restoring_a_backup_invalidates_its_slots() {
    let (cluster, directory) = (cairn_tests::Cluster::bootstrap(2), tempfile::tempdir().unwrap());
    let (mut client, by_command) = (cluster.connect(0), directory.path().join("backup"));
    create_slot(&mut client, "s", "pgoutput");
    cluster.command(&["backup", by_command.to_str().unwrap()]).unwrap();
    for backup in [by_command, client.ok("backup").rows[0][0].clone().unwrap().into()] {
        let mut restored = Server::prepare(&[]);
        restored.take_copy(&backup);
        restored.restart().unwrap();
        assert_eq!(restored.connect().ok("select wal_status from pg_replication_slots").value(), "lost");
        assert_eq!(Consumer::start(restored.port(), 0).err().unwrap(), "55000");
    }
}
