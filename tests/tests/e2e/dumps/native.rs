//! `cairn dump` and `cairn restore`: pg_dump must see no difference after a round trip, and a failure changes nothing.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_tests::server::{binary, command};
use cairn_tests::{Server, Tiers, eventually, number, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::{assert_round_trip, dump, file, generated, load, run, server};

fn cairn(server: &Server, arguments: &[&str]) -> Command {
    let mut command = server.client_command(command(&binary()));
    command.args(arguments);
    command
}

/// Runs a command that must fail with exit code 1, and returns its standard error.
fn refused(command: &mut Command) -> String {
    let output = command.output().expect("cairn can be run");
    assert_eq!(output.status.code(), Some(1), "{command:?}: {output:?}");
    String::from_utf8(output.stderr).expect("UTF-8")
}

pub(super) fn via_file(from: &Server, to: &Server, at: &Path) {
    run(&mut cairn(from, &["dump", "--output", &file(at, "all.sql")]));
    run(&mut cairn(to, &["restore", &file(at, "all.sql")]));
}

#[test]
fn every_schema_in_tests_dumps_round_trips() {
    for entry in fs::read_dir("dumps").expect("the schemas") {
        let (from, path) = (server(), entry.expect("an entry").path().display().to_string());
        load(&from, &path);
        assert_round_trip(&from, &dump(&from), &path, via_file);
    }
}

#[test]
fn every_schema_in_tests_dumps_survives_baking() {
    for entry in fs::read_dir("dumps").expect("the schemas") {
        let (from, path) = (server(), entry.expect("an entry").path().display().to_string());
        load(&from, &path);
        // A baked file keeps no distribution clauses.
        let plain = |server: &Server| {
            let text = run(server.client_program("pg_dump").arg("--no-table-access-method"));
            text.lines().filter(|line| !line.contains("restrict ")).collect::<Vec<_>>().join("\n")
        };
        let (to, directory) = (server(), tempfile::tempdir().expect("a temporary directory"));
        run(&mut cairn(&from, &["bake", "--output", &file(directory.path(), "all.cairn")]));
        run(&mut cairn(&to, &["restore", &file(directory.path(), "all.cairn")]));
        assert_eq!(plain(&from), plain(&to), "{path}");
    }
}

#[test]
fn generated_schemas_round_trip() {
    let mut rng = StdRng::seed_from_u64(seed());
    for _ in 0..number("CAIRN_DUMPS", 2) {
        let (from, directory) = (server(), tempfile::tempdir().expect("a temporary directory"));
        fs::write(directory.path().join("made"), generated::schema(&mut rng)).expect("the schema can be written");
        run(&mut cairn(&from, &["sql", "--file", &file(directory.path(), "made")]));
        assert_round_trip(&from, &dump(&from), "cairn dump", via_file);
    }
}

#[test]
fn psql_loads_a_directory_and_cairn_loads_pg_dump() {
    let from = server();
    load(&from, "dumps/owned.sql");
    assert_round_trip(&from, &dump(&from), "directory", |from, to, at| {
        fs::write(at.join("README"), "mine").expect("a new file");
        for _ in 0..2 {
            run(&mut cairn(from, &["dump", "--directory", &file(at, "")]));
        }
        assert!(at.join("README").exists() && at.join("tables/public.%2E%2E%2Fa%2Fb.sql").exists());
        load(to, &file(at, "dump.sql"));
        let roles = |server: &Server| {
            let all = run(server.client_program("pg_dumpall").args(["--roles-only", "--no-role-passwords"]));
            all.lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n")
        };
        assert_eq!(roles(from), roles(to));
    });
    let from = server();
    load(&from, "dumps/qualified.sql");
    assert_round_trip(&from, &dump(&from), "pg_dump", |from, to, at| {
        run(from.client_program("pg_dump").args(["-f", &file(at, "all")]));
        run(&mut cairn(to, &["restore", &file(at, "all")]));
    });
}

#[test]
fn sharded_tables_round_trip_as_schema_and_data() {
    let (tiers, directory) = (Tiers::sharded(&[]), tempfile::tempdir().expect("a temporary directory"));
    let (server, at) = (&tiers.coordinator, directory.path());
    let mut client = server.connect();
    client.ok("create table z (id serial primary key) distributed by (id) in tier hot");
    client.ok("create table a (id int primary key, z int references z) using vinyl distributed by (id) in tier hot");
    client.ok("insert into z select from generate_series(1, 50); insert into a select id, id from z");
    client.ok("create database copy");
    for part in ["--schema-only", "--data-only"] {
        run(&mut cairn(server, &["dump", part, "--output", &file(at, "part.sql")]));
        run(&mut cairn(server, &["restore", "--dbname", "copy", &file(at, "part.sql")]));
    }
    let contents = |database: &str| {
        run(&mut cairn(server, &["dump", "--dbname", database, "--directory", &file(at, database)]));
        ["dump.sql", "tables/public.a.sql"]
            .map(|name| fs::read_to_string(at.join(database).join(name)).expect("a file"))
    };
    let original = contents("postgres");
    assert!(original[0].contains("USING vinyl DISTRIBUTED BY (id) IN TIER hot"), "{}", original[0]);
    assert!(original[1].contains(&(1..=50).map(|id| format!("{id}\t{id}\n")).collect::<String>()), "{}", original[1]);
    assert_eq!(original, contents("copy"));
}

/// Fails when the catalog gets a kind of object that `rules.sql` neither covers nor lists as not dumped.
#[test]
fn every_catalog_kind_has_a_dump_rule() {
    let spaces = fs::read_to_string("../sql/catalog/src/spaces.rs").expect("the catalog's source");
    let rules = fs::read_to_string("../client/dump/src/rules.sql").expect("the dump rules");
    let named =
        rules.lines().filter_map(|line| line.strip_prefix("-- covers:").or(line.strip_prefix("-- not dumped:")));
    let named: Vec<&str> = named.flat_map(|line| line.split(' ')).collect();
    let body = spaces.split_once("enum Kind {").and_then(|(_, rest)| rest.split_once("\n}")).expect("the enum").0;
    let kinds: Vec<&str> = body.lines().filter_map(|line| Some(line.trim().split_once(" = ")?.0)).collect();
    assert!(kinds.len() >= 17, "{kinds:?}");
    for kind in kinds {
        assert!(named.contains(&kind), "client/dump/src/rules.sql has no rule for the catalog kind {kind}");
    }
}

#[test]
fn an_overload_in_another_schema_does_not_capture_a_restored_call() {
    let (from, to, directory) = (server(), server(), tempfile::tempdir().expect("a temporary directory"));
    from.connect().ok("create table t as select 'A'::varchar as v; create view w as select lower(v) from t;
        alter table t add check (lower(v) = 'a');
        create schema other; create function other.lower(varchar) returns text language sql as 'select ''other'''");
    via_file(&from, &to, directory.path());
    assert_eq!(to.connect().ok("table w").text(), "a");
}

#[test]
fn a_read_only_database_can_be_baked() {
    let (from, directory) = (server(), tempfile::tempdir().expect("a temporary directory"));
    let baked = file(directory.path(), "all.cairn");
    from.connect().ok("alter database postgres set default_transaction_read_only = on;
        alter database postgres set work_mem = '9MB'");
    run(&mut cairn(&from, &["bake", "--output", &baked]));
    assert!(run(command(&binary()).args(["sql", &baked, "-c", "show work_mem"])).contains("9MB"));
}

#[test]
fn a_dump_is_one_snapshot() {
    let (from, stop) = (server(), AtomicBool::new(false));
    let mut client = from.connect();
    client.ok("create table a as select 0 as n; create table b as select 0 as n");
    let text = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                client.ok("update a set n = n + 1; update b set n = n + 1");
            }
        });
        eventually(60, "the writer has committed", || from.connect().ok("table a").value() != "0");
        let output = cairn(&from, &["dump"]).output();
        stop.store(true, Ordering::Relaxed);
        String::from_utf8(output.expect("cairn can be run").stdout).expect("UTF-8")
    });
    let values: Vec<_> = text.split("FROM stdin;\n").skip(1).filter_map(|rest| rest.lines().next()).collect();
    assert!(values.len() == 2 && values[0] == values[1] && values[0] != "0", "{text}");
}

#[test]
fn a_failed_dump_keeps_the_previous_one() {
    let (from, directory) = (server(), tempfile::tempdir().expect("a temporary directory"));
    let at = directory.path();
    from.connect().ok("create table a as select 1 as n; create table secret (n int); create role r login");
    from.connect().ok("grant select on a to r");
    for (option, name, script) in [("--output", "a.sql", "a.sql"), ("--directory", "d", "d/dump.sql")] {
        run(&mut cairn(&from, &["dump", option, &file(at, name)]));
        let before = fs::read(at.join(script)).expect("the dump");
        let error = refused(&mut cairn(&from, &["dump", "--user", "r", option, &file(at, name)]));
        assert!(error.contains("permission denied for table secret"), "{error}");
        assert_eq!(fs::read(at.join(script)).expect("the dump"), before);
    }
    // A write that fails halfway, as on a full disk.
    from.connect().ok("insert into a select generate_series(1, 1000)");
    let before = fs::read(at.join("a.sql")).expect("the dump");
    let mut limited = from.client_command(command(Path::new("sh")));
    limited.args(["-c", "ulimit -f 2 && exec \"$0\" dump --output \"$1\""]).arg(binary()).arg(at.join("a.sql"));
    assert!(refused(&mut limited).contains("File too large"));
    assert_eq!(fs::read(at.join("a.sql")).expect("the dump"), before);
    assert_eq!([at, &at.join("d")].map(|path| fs::read_dir(path).expect("a directory").count()), [2, 2]);
    fs::create_dir(at.join("tables")).expect("a new directory");
    assert!(refused(&mut cairn(&from, &["dump", "--directory", &file(at, "")])).contains("did not write"));
    assert!(refused(&mut cairn(&from, &["dump", &file(at, "missing")])).contains("there is no database"));
}

#[test]
fn a_failed_restore_changes_nothing() {
    let (server, directory) = (server(), tempfile::tempdir().expect("a temporary directory"));
    let mut client = server.connect();
    client.ok("create table t as select 12345 as n; create index on t (n)");
    let text = run(&mut cairn(&server, &["dump"]));
    client.ok("drop table t");
    let cut = |marker: &str| text[..text.find(marker).expect("the marker is in the dump")].to_owned();
    for (script, cause) in [
        (cut(" dump"), "contains no statements"),
        (cut("345"), "the dump is incomplete"),
        (cut("\\.\n"), "the dump is incomplete"),
        (cut("CREATE INDEX"), "the dump is incomplete"),
        (text.replace("12345", "x"), "invalid input syntax for type integer"),
        ("begin; create table t (); commit;\nselect 1 / 0".to_owned(), "a.sql:2: ERROR:  division by zero"),
        ("create table t (); rollback;".to_owned(), "a restore is one transaction"),
    ] {
        fs::write(directory.path().join("a.sql"), script).expect("the script can be written");
        let error = refused(&mut cairn(&server, &["restore", &file(directory.path(), "a.sql")]));
        assert!(error.contains(cause) && error.contains("Nothing was restored"), "{error}");
        assert_eq!(client.err("table t"), "42P01");
    }
}
