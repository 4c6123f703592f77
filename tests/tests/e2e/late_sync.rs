//! A command that must be alone in its transaction behaves the same whenever its Sync arrives.

use cairn_tests::client::{failure, frame};
use cairn_tests::frames::{bind, execute, parse, sync};
use cairn_tests::{Client, Server};

fn statement(text: &str) -> Vec<u8> {
    [parse(text), bind(), execute(0)].concat()
}

/// Sends Flush instead of Sync. Returns the command tag or the SQLSTATE.
fn without_sync(client: &mut Client, text: &str) -> String {
    client.write(&[statement(text), frame(b'H', b"")].concat()).expect("sent");
    loop {
        let message = client.read().expect("an answer");
        match message.kind {
            b'C' => return String::from_utf8_lossy(&message.body).trim_end_matches('\0').to_owned(),
            b'E' => return failure(&message.body).code,
            _ => {}
        }
    }
}

/// Sends statements with one Sync. Returns the first SQLSTATE, or `ok`.
fn pipeline(client: &mut Client, texts: &[&str]) -> String {
    let messages: Vec<u8> = texts.iter().flat_map(|text| statement(text)).chain(sync()).collect();
    client.write(&messages).expect("sent");
    client.outcome()
}

#[test]
fn standalone_commands_commit_without_waiting_for_sync() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table t (a int)");
    for name in ["one", "two"] {
        client.ok(&format!("begin; insert into t values (1); prepare transaction '{name}'"));
    }
    let (rows, indexes) = ("select count(*) from t", "select count(*) from pg_indexes where tablename = 't'");
    for (text, tag, query, expected) in [
        ("commit prepared 'one'", "COMMIT PREPARED", rows, "1"),
        ("rollback prepared 'two'", "ROLLBACK PREPARED", rows, "1"),
        ("create index concurrently i on t (a)", "CREATE INDEX", indexes, "1"),
        ("reindex index concurrently i", "REINDEX", indexes, "1"),
        ("drop index concurrently i", "DROP INDEX", indexes, "0"),
        ("create database d", "CREATE DATABASE", "select count(*) from pg_database where datname = 'd'", "1"),
        ("vacuum", "VACUUM", rows, "1"),
    ] {
        assert_eq!(without_sync(&mut client, text), tag);
        assert_eq!(other.ok(query).value(), expected, "{text}");
        assert_eq!(pipeline(&mut client, &[]), "ok");
    }
}

#[test]
fn standalone_commands_may_begin_a_pipeline_but_not_continue_one() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table t (a int)");
    assert_eq!(pipeline(&mut client, &["create index concurrently i on t (a)", "select 1 / 0"]), "22012");
    assert_eq!(pipeline(&mut client, &["insert into t values (1)", "create index concurrently j on t (a)"]), "25001");
    assert_eq!(pipeline(&mut client, &["begin", "create index concurrently k on t (a)"]), "25001");
    client.ok("rollback");
    assert_eq!(client.ok("select indexname from pg_indexes where tablename = 't'").text(), "i");
    assert_eq!(client.ok("select count(*) from t").value(), "0");
}
