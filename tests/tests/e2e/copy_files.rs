//! COPY to and from server files. Output files appear atomically, and file access can be disabled.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use cairn_tests::Server;
use tempfile::TempDir;

/// Names of the files in a directory.
fn names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).expect("a directory");
    let mut names: Vec<String> =
        entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn tables_round_trip_through_files() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let place = TempDir::new().expect("a directory");
    let dir = place.path().display();
    client.ok("create table t (id int primary key, v text default 'new', n numeric(4,1) check (n > 0))");
    client.ok("insert into t select i, case when i % 7 > 0 then repeat('x\"', i % 50) end, 1.5 from generate_series(1, 20000) i");
    let sum = "select count(*) || ' ' || sum(id) || ' ' || sum(length(v)) || ' ' || sum(n) from t";
    let before = client.ok(sum).value().to_owned();
    for (file, options) in [("t.txt", ""), ("t.csv", "(format csv, header)"), ("t.bin", "(format binary)")] {
        assert_eq!(client.ok(&format!("copy t to '{dir}/{file}' {options}")).tag, "COPY 20000", "{file}");
        client.ok("truncate t");
        assert_eq!(client.ok(&format!("copy t from '{dir}/{file}' {options}")).tag, "COPY 20000", "{file}");
        assert_eq!(client.ok(sum).value(), before, "{file}");
    }
    assert_eq!(client.ok(&format!("select count(v) from read_csv('{dir}/t.csv')")).value(), "17143");
    client.ok("truncate t");
    assert_eq!(client.err("copy t (id, n) from program 'x'"), "0A000");
    client.ok(&format!("copy (select id, n from (values (1, 2), (2, 3)) v (id, n)) to '{dir}/some.csv' csv"));
    assert_eq!(client.ok(&format!("copy t (id, n) from '{dir}/some.csv' csv where id > 1")).tag, "COPY 1");
    assert_eq!(client.ok("select * from t").text(), "2,new,3.0");
    std::fs::write(place.path().join("bad.csv"), "3,1\n4,-1\n").expect("write a file");
    let failure = client.query(&format!("copy t (id, n) from '{dir}/bad.csv' csv")).expect_err("a check");
    assert_eq!((&*failure.code, &*failure.context), ("23514", "COPY t, line 2: \"4,-1\""));
    let header = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
    for (bytes, context) in [(header[..12].to_vec(), ""), ([&header[..], &[0, 9][..]].concat(), "COPY t, line 1")] {
        std::fs::write(place.path().join("bad.bin"), bytes).expect("write a file");
        let failure = client.query(&format!("copy t from '{dir}/bad.bin' (format binary)")).expect_err("a bad format");
        assert_eq!((&*failure.code, &*failure.context), ("22P04", context));
    }
    assert_eq!(client.err(&format!("begin read only; copy t from '{dir}/some.csv'")), "25006");
    client.ok("rollback");
    client.ok(&format!("begin read only; copy t to '{dir}/t.txt'; commit"));
}

#[test]
fn failed_copy_to_leaves_the_target_unchanged() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let place = TempDir::new().expect("a directory");
    let path = place.path().join("t.csv");
    std::fs::write(&path, "as it was").expect("write a file");
    let failing = format!("copy (select 1 / (90000 - i) from generate_series(1, 100000) i) to '{}'", path.display());
    assert_eq!(client.err(&failing), "22012");
    assert_eq!(std::fs::read_to_string(&path).expect("it is there"), "as it was");
    assert_eq!(names(place.path()), ["t.csv"]);
    for (target, code) in [("t.csv", "42602"), ("/no/such/place", "58P01"), ("/", "42809")] {
        assert_eq!(client.err(&format!("copy (select 1) to '{target}'")), code, "{target}");
    }
    assert_eq!(client.ok("copy (select 1) to '/dev/null'").tag, "COPY 1");
}

#[test]
fn file_access_can_be_disabled() {
    let server = Server::start(&["instance.pg.files=off"]);
    let mut client = server.connect();
    client.ok("create table t (id int)");
    for text in ["copy t to '/dev/null'", "copy t from '/etc/hostname'", "select * from read_csv('/etc/hostname')"] {
        assert_eq!(client.err(text), "42501", "{text}");
    }
}

#[test]
fn copy_to_keeps_the_mode_of_an_existing_file() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    let place = TempDir::new().expect("a directory");
    for format in ["csv", "parquet"] {
        let path = place.path().join(format);
        let copy = format!("copy (select 1 as n) to '{}' (format {format})", path.display());
        let mode = || std::fs::metadata(&path).expect("the file exists").permissions().mode() & 0o777;
        client.ok(&copy);
        assert_eq!(mode(), 0o644, "a new file");
        for existing in [0o600, 0o640, 0o666] {
            std::fs::set_permissions(&path, Permissions::from_mode(existing)).expect("set the mode");
            client.ok(&copy);
            assert_eq!(mode(), existing, "{format}");
        }
    }
}
