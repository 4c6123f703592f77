//! ALTER SYSTEM START TRACE and STOP TRACE. The traces are replayed on the model engine.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use cairn_engine_testkit::model::ModelEngine;
use cairn_engine_trace::{Replayed, Trace};
use cairn_tests::{Bank, Client, Server, bank, eventually, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;

const STOP: &str = "alter system stop trace";

fn start(path: &Path) -> String {
    format!("alter system start trace to '{}'", path.display())
}

fn replay(path: &Path) -> Replayed {
    let replayed = Trace::open(path).and_then(|trace| trace.replay(&|_| Ok(Arc::new(ModelEngine::in_memory()))));
    replayed.unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn a_trace_that_starts_under_load_replays() {
    let server = Server::start(&bank::SMALL);
    let (mut bank, path) = (Bank::open(&server), server.data().with_file_name("trace"));
    let load = bank.load(&server, &mut StdRng::seed_from_u64(seed()));
    eventually(60, "the load commits", || bank.acknowledged() > 10);
    server.connect().ok(&start(&path));
    let wanted = bank.acknowledged() + 40;
    eventually(60, "the load commits", || bank.acknowledged() > wanted);
    assert!(load.end().is_empty());
    bank.check(&mut server.connect());
    let (row, file) = (server.connect().ok(STOP).text(), path.metadata().expect("a file"));
    assert_eq!(row, format!("{},{},stopped", path.display(), file.len()));
    assert_eq!(file.permissions().mode() & 0o777, 0o600);
    let replayed = replay(&path);
    assert!(replayed.checked > 100 && replayed.timings["apply"].calls > 20, "{replayed:?}");
}

#[test]
fn a_trace_covers_shards_and_is_completed_by_a_shutdown() {
    let mut server = Server::start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let (mut client, path) = (server.connect(), server.data().with_file_name("trace"));
    client.ok("create table t (id int primary key, n int) distributed by (id) in tier cores");
    client.ok("insert into t select generate_series(1, 100), 0");
    client.ok(&start(&path));
    (1..=100).for_each(|id| drop(client.ok(&format!("update t set n = n + 1 where id = {id}"))));
    assert!(server.terminate().success());
    let replayed = replay(&path);
    assert!(replayed.checked >= 90 && replayed.timings["apply"].calls >= 100, "{replayed:?}");
}

#[test]
fn bad_requests_are_refused() {
    let mut server = Server::start(&[]);
    let (mut client, path) = (server.connect(), server.data().with_file_name("trace"));
    client.ok("create user ann; grant pg_write_server_files, pg_read_all_data to ann");
    client.ok("create table t (v text storage plain)");
    client.ok("insert into t select repeat(n::text, 1000) from generate_series(1000, 1400) n");
    for (statement, code) in [
        (STOP.to_owned(), "55000"),
        (start(Path::new("relative")), "42602"),
        (start(&path.join("missing")), "58P01"),
        (start(&server.data().join("LOCK")), "58P02"),
        (start(&path) + " limit 0 MB", "22023"),
        (start(&path) + " limit 1", "42601"),
        (start(&path) + " limit 1 MB", "53400"),
        (start(&path) + "; select 1", "25001"),
    ] {
        assert_eq!(client.err(&statement), code, "{statement}");
    }
    let mut ann = Client::connect_as(server.port(), "ann", "postgres").expect("a login");
    assert_eq!([ann.err(&start(&path)), ann.err(STOP)], ["42501"; 2]);
    client.ok(&(start(&path) + " limit 2 MB"));
    assert_eq!(client.err(&start(&path)), "55000");
    client.ok("insert into t table t");
    client.ok("checkpoint");
    assert!(client.ok(STOP).text().ends_with(",size limit reached"));
    server.set_parameter("instance.pg.files", "off");
    server.restart().expect("a restart");
    assert_eq!(server.connect().err(&start(&path)), "42501");
}
