//! The fixtures `release-N`: the database of `fixtures/release.sql` in every form in which a standalone server stores it.

use std::path::Path;

use cairn_tests::{Client, Server};

use crate::fixture_objects::{SMALL_FILES, assert_answers, assert_errors, fixtures, pack, run_script, unpack};
use crate::shell::{cairn, succeeds};

const SHARDS: [&str; 2] = ["instance.cores=2", "instance.shard_per_core=on"];
const SHARDED_TABLE: &str = "create table word (k text collate \"en_US\" primary key) distributed by (k) in tier cores;
    insert into word select chr(65 + n % 58) || n from generate_series(1, 100) n";

const READS: [(&str, &str); 8] = [
    (
        "select concat_ws(' ', ticket, letters, size, to_jsonb(size)) from item where id = 1",
        r#"10 3 (2,box) {"label": "box", "width": 2}"#,
    ),
    ("select id from item where folded(name) = 'tea'", "1"),
    ("select id from item where day_of(at) = '2026-01-31' and id > 1", "2"),
    (r#"select id from item where doc = '{"aa": "é", "b": [1.5, null]}'"#, "1"),
    (r#"select id from item where name collate "en-x-icu" < 's'"#, "2"),
    (r#"select "end" || whole from summary where id = 2"#, r#"it's{"id": 2, "name": "rice"}"#),
    ("select name_of() || name_of(2) || name from first_item", "TEARICETea"),
    ("select days from booking", "[1,5)"),
];

const WRITES: &str = "insert into small values (3, 'added'); delete from summary where id = 1; truncate booking;
    update item set doc = null where id = 3";
const EVENTS: (&str, &str) =
    ("select string_agg(name, ' ' order by name) from event", "added deferred instead truncated");

#[test]
fn directories_and_backups_of_released_servers_open() {
    for fixture in fixtures("release-") {
        let directory = tempfile::tempdir().expect("a directory");
        unpack(&fixture, directory.path());
        for form in ["data", "backup"] {
            let mut server = Server::prepare(&[SMALL_FILES, SHARDS].concat());
            server.take_copy(&directory.path().join(form));
            server.restart().expect("the directory opens");
            let client = &mut server.connect();
            assert_answers(client, &READS);
            assert_errors(
                client,
                &[
                    ("insert into small values (10, 'x')", "44000"),
                    ("insert into small values (3, 'TEA')", "23505"),
                    ("insert into booking values (2, '[4,6)')", "23P01"),
                    ("insert into word values ('B1')", "23505"),
                ],
            );
            client.ok(WRITES);
            assert_answers(
                client,
                &[EVENTS, ("select nextval > 11 from next_ticket", "t"), ("select count(*) from word", "100")],
            );
            let ann = &mut Client::connect_as(server.port(), "ann", "postgres").expect("the role logs in");
            assert_answers(
                ann,
                &[("show lock_timeout", "77s"), ("show app.tenant", "a"), ("show cairn.role_memory_limit", "256MB")],
            );
        }
    }
}

#[test]
fn saved_and_baked_files_of_released_servers_open() {
    for fixture in fixtures("release-") {
        let directory = tempfile::tempdir().expect("a directory");
        unpack(&fixture, directory.path());
        let check = |target: &[&str], answers: &[(&str, &str)]| {
            let mut shell = cairn(directory.path(), &["sql", "-qAt"]);
            shell.args(target).args(answers.iter().flat_map(|&(query, _)| ["-c", query]));
            let expected: Vec<&str> = answers.iter().map(|answer| answer.1).collect();
            assert_eq!(succeeds(&mut shell).trim(), expected.join("\n"), "{target:?}");
        };
        check(&["baked.cairn"], &READS);
        // The second start loads what this version has saved.
        check(&SAVED, &READS);
        check(&[&SAVED[..], &["-c", WRITES]].concat(), &[EVENTS, ("show lock_timeout", "77s")]);
    }
}

const SAVED: [&str; 4] = ["--memory", "--dump-on-shutdown", "--dump-file", "saved.sql"];

pub(crate) fn write(name: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let at = directory.path();
    let script = Path::new("fixtures/release.sql").canonicalize().expect("the script");
    succeeds(cairn(at, &["sql", "-f"]).arg(script).args(SAVED));
    let mut server = Server::start(&[SMALL_FILES, SHARDS].concat());
    let mut client = server.connect();
    run_script(&mut client, "release.sql");
    succeeds(cairn(at, &["bake"]).arg(server.data()).args(["--output", "baked.cairn"]));
    client.ok(SHARDED_TABLE);
    client.ok(&format!("backup to '{}'", at.join("backup").display()));
    server.kill();
    std::fs::rename(server.data(), at.join("data")).expect("the same file system");
    pack(at, name);
}
