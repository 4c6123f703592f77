//! Row-level security and column privileges on the paths that PostgreSQL lacks, and across sessions.
//!
//! `privileges.rs` compares single statements with PostgreSQL.

use cairn_tests::frames::{bind, execute, parse_as, sync};
use cairn_tests::{Client, Server, Tiers};

/// Each of two roles sees one of three rows, and may not read the column `secret`.
pub(crate) const NOTES: &str = "create role alice login; create role bob login;
    create table note (id int primary key, author text, secret text);
    insert into note values (1, 'alice', 'a'), (2, 'bob', 'b'), (3, 'carol', 'c');
    grant select (id, author), insert, update, delete on note to alice, bob;
    alter table note enable row level security;
    create policy own on note using (author = current_user)";

const IDS: &str = "select id from note order by id";

const SHARDED: &[&str] = &["instance.cores=2", "instance.shard_per_core=on"];

fn start(parameters: &[&str]) -> (Server, Client, Client) {
    let server = Server::start(parameters);
    let mut admin = server.connect();
    if parameters == SHARDED {
        admin.ok("set default_table_access_method = 'memtx distributed by primary key in tier cores'");
    }
    admin.ok(NOTES);
    let alice = Client::connect_as(server.port(), "alice", "postgres").expect("the role logs in");
    (server, admin, alice)
}

/// Executes the unnamed prepared statement, and returns the number of rows or the SQLSTATE.
fn execute_prepared(client: &mut Client) -> String {
    client.write(&[bind(), execute(0), sync()].concat()).expect("the server reads");
    let messages = client.read_to_ready().expect("the server answers");
    match messages.iter().find(|message| message.kind == b'E') {
        Some(error) => cairn_tests::client::failure(&error.body).code,
        None => messages.iter().filter(|message| message.kind == b'D').count().to_string(),
    }
}

/// Each change with the number of rows that `alice` then reads, or her error.
const CHANGES: [(&str, &str); 13] = [
    ("create role staff; create policy staff on note to staff using (true)", "0"),
    ("grant staff to alice", "1"),
    ("alter role alice noinherit", "0"),
    ("alter role alice bypassrls", "1"),
    ("alter role alice nobypassrls", "0"),
    ("alter table note disable row level security", "1"),
    ("alter table note enable row level security", "0"),
    ("alter policy own on note using (author <> current_user)", "1"),
    ("revoke select (id) on note from alice", "42501"),
    ("alter table note owner to alice", "1"),
    ("drop policy own on note", "1"),
    ("alter table note force row level security", "0"),
    ("alter role alice superuser", "1"),
];

#[test]
fn changes_reach_cached_plans_and_reader_cores() {
    [&["instance.cores=3"][..], SHARDED].into_iter().for_each(check_changes);
}

fn check_changes(parameters: &[&str]) {
    let (server, mut admin, mut alice) = start(parameters);
    let mut prepared = Client::connect_as(server.port(), "alice", "postgres").expect("the role logs in");
    let point_read = "select id from note where id = 2";
    prepared.write(&[parse_as("", point_read, &[]), sync()].concat()).expect("the server reads");
    prepared.read_to_ready().expect("the statement is prepared");
    for (change, expected) in CHANGES {
        admin.ok(change);
        // This many consecutive reads move a session to a reader core.
        for _ in 0..150 {
            let simple = alice.query(point_read).map_or_else(|error| error.code, |it| it.rows.len().to_string());
            assert_eq!([simple, execute_prepared(&mut prepared)], [expected; 2], "after {change}");
        }
    }
}

#[test]
fn a_session_on_a_reader_core_follows_its_role_and_settings() {
    [&["instance.cores=3"][..], SHARDED].into_iter().for_each(check_role_and_settings);
}

fn check_role_and_settings(parameters: &[&str]) {
    let (_server, mut session, _) = start(parameters);
    session.ok("create policy tenant on note using (id = current_setting('app.id', true)::int)");
    let changes = [
        ("set role alice", "1"),
        ("set role bob", "2"),
        ("set app.id = 3", "2;3"),
        ("set row_security = off", "42501"),
        ("reset role", "1;2;3"),
        ("reset row_security; set app.id = 2; set session authorization alice", "1;2"),
    ];
    for (change, expected) in changes {
        session.ok(change);
        for _ in 0..300 {
            assert_eq!(session.query(IDS).map_or_else(|error| error.code, |it| it.text()), expected, "{change}");
        }
    }
}

#[test]
fn past_queries_use_the_current_policies_and_column_privileges() {
    let (_server, mut admin, mut alice) = start(&["instance.history.seconds=3600"]);
    admin.ok("alter table note disable row level security; grant select (secret) on note to alice");
    let mark = admin.ok("select cairn_tx()").text();
    admin.ok("alter table note enable row level security; revoke select (secret) on note from alice");
    admin.ok("delete from note");
    let past = format!("select id from note before {mark} order by id");
    assert_eq!(admin.ok(&past).text(), "1;2;3");
    assert_eq!(alice.ok(&past).text(), "1");
    assert_eq!(alice.ok(&format!("select count(*) from ({past}) p")).text(), "1");
    assert_eq!(alice.err(&format!("select secret from note before {mark}")), "42501");
    alice.ok(&format!("begin before {mark}"));
    assert_eq!(alice.ok(IDS).text(), "1");
    alice.ok("commit");
    admin.ok("alter table note rename author to writer; alter policy own on note using (writer = 'bob')");
    assert_eq!(alice.ok(&past).text(), "2");

    // The past contents of `member` could grant what has been withdrawn since.
    admin.ok("create table member (id int); grant select on member to alice");
    let later = format!("select id from note before {}", admin.ok("select cairn_tx()").text());
    admin.ok("alter policy own on note using (id in (select id from member))");
    assert_eq!([alice.err(&past), alice.err(&later)], ["0A000"; 2]);
    admin.ok("alter table note add level int; alter policy own on note using (level is null)");
    assert_eq!(alice.err(&past), "0A000");
}

/// A hash join passes a filter on its keys to the scan, which also reads the rows that a join with the policy's
/// subquery removes later.
#[test]
fn no_join_key_is_computed_for_a_hidden_row() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table item (id int primary key); insert into item select generate_series(1, 2000);
         create table blocked (team int); insert into blocked values (0);
         create table doc (id int primary key, team int, secret text);
         insert into doc select i, i % 2, case i % 2 when 1 then i::text else 'hidden' end from generate_series(1, 3000) i;
         create view shown with (security_barrier) as select * from doc where team not in (select team from blocked);
         alter table doc enable row level security;
         create policy visible on doc using (not exists (select from blocked where blocked.team = doc.team));
         create role reader; grant select on item, blocked, doc, shown to reader;
         analyze; set role reader");
    for executor in ["short", "analytics"] {
        client.ok(&format!("set cairn.executor = {executor}"));
        for source in ["doc", "shown"] {
            for statement in [
                format!("select count(*) from {source} where secret::int in (select id from item where id = 3)"),
                format!("select count(*) from item where id = 3 and id in (select secret::int from {source})"),
                format!(
                    "select count(*) from item i join {source} d on d.secret::int = i.id and d.id = i.id where i.id = 3"
                ),
            ] {
                assert_eq!(client.ok(&statement).text(), "1", "{executor}: {statement}");
            }
        }
    }
}

#[test]
fn files_and_change_cursors_show_no_hidden_rows() {
    [&[][..], SHARDED].into_iter().for_each(check_files_and_change_cursors);
}

fn check_files_and_change_cursors(parameters: &[&str]) {
    let (_server, mut admin, mut alice) = start(parameters);
    admin.ok("grant pg_read_server_files, pg_write_server_files to alice");
    let directory = tempfile::tempdir().expect("a temporary directory");
    for format in ["parquet", "csv"] {
        let file = format!("'{}/note.{format}'", directory.path().display());
        assert_eq!(alice.err(&format!("copy note to {file} (format {format})")), "42501");
        assert_eq!(alice.ok(&format!("copy note (id, author) to {file} (format {format})")).tag, "COPY 1");
        assert_eq!(alice.err(&format!("copy note (id, author) from {file} (format {format})")), "0A000");
    }
    let file = format!("read_parquet('{}/note.parquet')", directory.path().display());
    assert_eq!(alice.err(&format!("insert into note select id + 10, 'bob' from {file}")), "42501");
    assert_eq!(alice.ok(&format!("insert into note select id + 10, author from {file}")).tag, "INSERT 0 1");

    for (grant, sqlstate) in [("select (id)", "42501"), ("select", "0A000")] {
        admin.ok(&format!("grant {grant} on note to alice"));
        alice.ok("begin isolation level read committed");
        assert_eq!(alice.err("declare c cursor for changes of note"), sqlstate);
        alice.ok("rollback");
    }
}

#[test]
fn policies_apply_in_other_tiers_and_hide_no_rows_from_a_move() {
    let tiers = Tiers::start(&[]);
    let mut admin = tiers.coordinator.connect();
    admin.ok(NOTES);
    admin.ok("create table far (id int primary key, secret text) in tier cold");
    admin.ok("insert into far values (1, 'x'), (2, 'y'); grant select (id) on far to alice");
    admin.ok("set role alice");
    assert_eq!(admin.ok("select count(*), max(id) from far").text(), "2,2");
    assert_eq!(admin.err("select id from far where secret = 'x'"), "42501");
    assert_eq!(admin.ok("select id from note join far using (id)").text(), "1");
    admin.ok("reset role; alter table note force row level security, owner to alice");
    for tier in ["cold", "default"] {
        admin.ok("set role alice");
        admin.ok(&format!("alter table note set tier {tier}"));
        assert_eq!(admin.ok("select id from note join far using (id)").text(), "1");
        assert_eq!(admin.ok("copy note (id) to stdout").copied, "1\n");
        assert_eq!(admin.ok(&format!("reset role; {IDS}")).text(), "1;2;3");
    }
}
