//! Long values, which are stored outside their rows. `sql/long_values.sql` compares the answers with PostgreSQL's. These
//! tests cover the storage: what is written, crashes, moves, copies and damage.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use cairn_baked::{BakedFile, Writer};
use cairn_engine_api::{Cursor, Direction, EngineCode, EngineError, Entry, KeyRange, Timestamp};
use cairn_tests::files::{cut, last_segment};
use cairn_tests::{Client, ENGINES, Server, Tiers, corpus, eventually};

use crate::check::check;
use crate::fixture_objects::{SMALL_FILES, assert_answers, fixtures, unpack};
use crate::shell::{cairn, directory, fails, succeeds};

/// Returns an expression for 32 times `parts` bytes that depend on `seed`, and compress to about half.
fn body(seed: &str, parts: usize) -> String {
    format!("(select string_agg(md5({seed} || '.' || k), '' order by k) from generate_series(1, {parts}) k)")
}

/// Creates the table `doc`, in which `hash` is the MD5 of `body`.
fn create(client: &mut Client, rows: usize, clause: &str) {
    client.ok(&format!("create table doc (id int primary key, n int, hash text, body text) {clause}"));
    let rows = format!("select i, {} b from generate_series(1, {rows}) i", body("i", 80));
    client.ok(&format!("insert into doc select i, 0, md5(b), b from ({rows}) x"));
}

fn rewrite(condition: &str) -> String {
    format!("update doc set n = n + 1, body = reverse(body) || n, hash = md5(reverse(body) || n) where {condition}")
}

/// Counts the rows whose value belongs to them.
const INTACT: &str = "select count(*) from doc where md5(body) = hash";

fn number(client: &mut Client, query: &str) -> u64 {
    client.ok(query).value().parse().expect("a number")
}

#[test]
fn the_corpus_leaves_no_missing_or_orphaned_value() {
    for engine in ENGINES {
        let server = Server::start(&[&format!("settings.default_table_access_method={engine}")]);
        let mut client = server.connect();
        for statement in corpus::statements(Path::new("sql/long_values.sql")) {
            client.run(&statement.text);
        }
        assert_eq!(number(&mut client, "select count(*) from js"), 6);
        check(&server, &[], 0);
    }
}

#[test]
fn an_update_logs_only_the_values_that_it_changes() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(&format!(
        "create table doc as select 1 id, 0 n, {} body; alter table doc add primary key (id)",
        body("1", 3200)
    ));
    client.ok("create table cold (like doc including all) using vinyl; insert into cold table doc");
    let mut logged = |statement: &str| {
        let before = last_segment(&server.data()).1;
        client.ok(statement);
        last_segment(&server.data()).1 - before
    };
    for table in ["doc", "cold"] {
        for change in ["n = n + 1", "n = n + 1, body = body || ''"] {
            let bytes = logged(&format!("update {table} set {change} where id = 1"));
            assert!((1..300).contains(&bytes), "{table}, {change}: {bytes}");
        }
        let bytes = logged(&format!("update {table} set body = reverse(body)"));
        assert!((40_000..70_000).contains(&bytes), "102,400 bytes are logged as {bytes}");
    }
    client.ok("alter table doc alter body set storage external");
    let sizes =
        "select pg_relation_size('doc') < 50000, pg_table_size('doc') > 50000, pg_total_relation_size('doc') > 50000";
    assert_answers(&mut client, &[(sizes, "t,t,t")]);
    let before = last_segment(&server.data()).1;
    client.ok("update doc set body = repeat('x', 100000)");
    assert!(last_segment(&server.data()).1 - before > 100_000);
    server.kill();
    server.restart().expect("the server recovers");
    check(&server, &[], 0);
}

/// The WAL is cut inside the commit that replaces a value, at positions before, within and after that value.
#[test]
fn a_crash_never_separates_a_row_from_its_value() {
    for engine in ENGINES {
        let mut server = Server::start(&SMALL_FILES);
        create(&mut server.connect(), 3, &format!("using {engine}"));
        for quarter in 0..=4 {
            let mut client = server.connect();
            let (before, start) = (number(&mut client, "select sum(n) from doc"), last_segment(&server.data()).1);
            client.ok(&rewrite("id = 2"));
            server.kill();
            let (segment, end) = last_segment(&server.data());
            cut(&segment, start + (end - start) * quarter / 4);
            // The last whole record can end with zeros, like the unwritten part of the segment.
            cut(&segment, end + 4096);
            server.restart().expect("the server recovers");
            let mut client = server.connect();
            assert_eq!(number(&mut client, "select sum(n) from doc"), before + quarter / 4);
            assert_eq!(number(&mut client, INTACT), 3);
        }
        check(&server, &[], 0);
    }
}

/// Runs `work` while another session replaces, moves and deletes the values of 20 rows.
fn beside_writes(server: &Server, work: impl FnOnce()) {
    let (stop, commits) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = server.connect();
            for round in (0..).take_while(|_| !stop.load(Ordering::SeqCst)) {
                let row = format!("abs(id) = {}", round % 20 + 1);
                let statement = match round % 3 {
                    0 => rewrite(&row),
                    1 => format!("update doc set id = -id where {row}"),
                    _ => format!("with gone as (delete from doc where {row} returning *) insert into doc select -id, n, hash, body from gone"),
                };
                match client.query(&statement) {
                    Ok(_) => drop(commits.fetch_add(1, Ordering::SeqCst)),
                    Err(failure) => assert!(failure.is_retryable(), "{failure}"),
                }
            }
        });
        let worked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            eventually(60, "the writer commits", || commits.load(Ordering::SeqCst) > 5);
            work();
        }));
        stop.store(true, Ordering::SeqCst);
        worked.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    });
}

#[test]
fn readers_index_builds_engine_moves_and_backups_run_beside_writers() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create(&mut client, 300, "");
    client.ok("alter system set cairn.history_retention = '1 hour'");
    let then = client.ok("select clock_timestamp()").text();
    let past = format!("select count(*), sum(n) from doc as of system time '{then}' where md5(body) = hash");
    let mut backup = String::new();
    beside_writes(&server, || {
        for isolation in ["read committed", "repeatable read", "serializable"] {
            for locking in ["", "for update", "for share skip locked"] {
                let query = format!("select md5(body) = hash from doc where id < 25 order by hash {locking}");
                match client.query(&format!("begin isolation level {isolation}; {query}")) {
                    Ok(answer) => assert!(!answer.text().contains('f'), "{isolation} {locking}"),
                    Err(failure) => assert!(failure.is_retryable(), "{isolation} {locking}: {failure}"),
                }
                client.ok("rollback");
            }
        }
        assert_answers(&mut client, &[(&past, "300,0")]);
        client.ok("create index concurrently on doc (md5(body))");
        for engine in ["vinyl", "memtx"] {
            client.ok(&format!("alter table doc set access method {engine}"));
            for executor in ["analytics", "short"] {
                client.ok(&format!("set cairn.executor = {executor}"));
                assert_eq!(number(&mut client, INTACT), 300);
            }
        }
        backup = client.ok("backup").rows[0][0].clone().expect("a path");
    });
    client.ok("create database copy template postgres");
    assert_eq!(number(&mut Client::connect_to(server.port(), "copy").expect("a connection"), INTACT), 300);
    check(&server, &[], 0);
    let mut restored = Server::prepare(&[]);
    restored.take_copy(Path::new(&backup));
    restored.restart().expect("the backup opens");
    assert_eq!(number(&mut restored.connect(), INTACT), 300);
    check(&restored, &[], 0);
}

#[test]
fn values_move_with_their_buckets() {
    let mut tiers = Tiers::sharded(&["cluster.weights=hot/2=0"]);
    create(&mut tiers.coordinator.connect(), 200, "distributed by (id) in tier hot");
    tiers.coordinator.set_parameter("cluster.weights", "hot/2=1");
    tiers.coordinator.restart().expect("the coordinator starts");
    let mut client = tiers.coordinator.connect();
    beside_writes(&tiers.coordinator, || {
        let balanced = "select count(distinct replicaset) from cairn_share where state = 'balanced'";
        eventually(120, "the move ends", || client.query(balanced).is_ok_and(|answer| answer.text() == "2"));
    });
    assert_eq!(number(&mut client, INTACT), 200);
    assert!(number(&mut tiers.connect_directly(1), INTACT) > 50);
    assert_answers(&mut client, &[("select pg_table_size('doc') > pg_relation_size('doc') + 200000", "t")]);
    check(&tiers.coordinator, &[], 0);
}

#[test]
fn the_column_cache_and_parallel_index_builds_fetch_values() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table doc (id int primary key, n int, hash text, body text)");
    client.ok("insert into doc select i, 0, md5(b), b from generate_series(1, 12000) i, repeat(i || ' ', 1 + i % 40 / 39 * 900) b");
    client.ok("create unique index on doc (md5(body)); alter table doc add check (md5(body) = hash)");
    client.ok("set cairn.executor = analytics");
    for round in 0..5 {
        assert_answers(&mut client, &[("select sum(n) from doc", &(round * 2).to_string()), (INTACT, "12000")]);
        server.connect().ok(&rewrite("id in (39, 40)"));
    }
    check(&server, &[], 0);
}

#[test]
fn change_streams_have_whole_values() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(
        "create table doc (id int primary key, n int, body text); insert into doc values (1, 0, repeat('a', 3000))",
    );
    client.ok("select pg_create_logical_replication_slot('s', 'test_decoding')");
    client.ok("update doc set n = 1; alter table doc replica identity full; update doc set id = 2; delete from doc");
    let changes = client.ok("select replace(data, repeat('a', 3000), 'LONG') from pg_logical_slot_get_changes('s', null, null) where data like 'table%'");
    let counts = Vec::from_iter(changes.rows.iter().flatten().flatten().map(|line| line.matches("'LONG'").count()));
    assert_eq!(counts, [1, 2, 1], "{}", changes.text());
}

#[test]
fn a_change_of_an_unread_value_is_no_conflict() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    create(&mut client, 2, "");
    client.ok("create table log (n int)");
    for (read, change, outcome) in [
        ("n", "body = reverse(body)", None),
        ("md5(body)", "n = n + 1", None),
        ("md5(body)", "body = reverse(body)", Some("40001".to_owned())),
    ] {
        client.ok(&format!("begin; select {read} from doc where id = 1; insert into log values (1)"));
        server.connect().ok(&format!("select count(*) from log; update doc set {change} where id = 1"));
        assert_eq!(client.query("commit").err().map(|failure| failure.code), outcome, "{read}, {change}");
    }
}

/// A cursor that lets a function change the keys and values of a space.
struct Damaged<'a> {
    entries: Box<dyn Cursor + 'a>,
    damage: &'a dyn Fn(&mut Vec<u8>, &mut Vec<u8>),
    entry: (Vec<u8>, Vec<u8>),
}

impl Cursor for Damaged<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let Some(Entry { key, value }) = self.entries.next()? else { return Ok(None) };
        self.entry = (key.to_vec(), value.to_vec());
        // This is the key of `body` in row 2.
        if key == [0x80, 0, 0, 2, 0, 3] && value.len() > 1000 {
            (self.damage)(&mut self.entry.0, &mut self.entry.1);
        }
        Ok(Some(Entry { key: &self.entry.0, value: &self.entry.1 }))
    }
}

/// A baked file lets the test change one value and repair the checksums around it.
#[test]
fn a_damaged_value_is_an_error_and_is_found() {
    let directory = directory();
    let at = directory.path();
    let mut server = Server::start(&[]);
    create(&mut server.connect(), 3, "");
    server.terminate();
    succeeds(&mut cairn(at, &["bake", &server.data().to_string_lossy(), "--output", "good.cairn"]));
    let query = |file: &str, sql: &str| cairn(at, &["sql", file, "-qAtc", sql]);
    assert_eq!(succeeds(&mut query("good.cairn", INTACT)), "3\n");
    type Damage = fn(&mut Vec<u8>, &mut Vec<u8>);
    let damages: [(Damage, &[&str]); 6] = [
        (|key, _| key.push(0), &["missing_value", "orphaned_value"]),
        (|_, value| value[0] ^= 1, &["damaged_value"]),
        (|_, value| value[16] = 9, &["damaged_value"]),
        (|_, value| value[17] ^= 1, &["damaged_value"]),
        (|_, value| value[700] ^= 4, &["damaged_value"]),
        (|_, value| value.truncate(900), &["damaged_value"]),
    ];
    for (damage, findings) in damages {
        let file = BakedFile::from_bytes(fs::read(at.join("good.cairn")).expect("a file")).expect("a baked file");
        let mut writer = Writer::new(Vec::new()).expect("a header");
        for engine in [1, 2].map(|code| file.engine(EngineCode(code))) {
            for (space, _) in engine.spaces().expect("the spaces") {
                let entries = engine.scan(space, KeyRange::ALL, Timestamp::MAX, Direction::Forward).expect("a scan");
                let mut damaged = Damaged { entries, damage: &damage, entry: Default::default() };
                writer.add_space(space, None, &mut damaged, &mut || {}).expect("a space");
            }
        }
        fs::write(at.join("bad.cairn"), writer.finish().expect("a footer")).expect("a file");
        for sql in ["select body from doc where id = 2", INTACT, &format!("set cairn.executor = analytics; {INTACT}")] {
            fails(&mut query("bad.cairn", sql), "long value of column 4 is missing or damaged");
        }
        assert_eq!(succeeds(&mut query("bad.cairn", "select count(hash), sum(n) from doc")), "3|0\n");
        let report = succeeds(&mut query("bad.cairn", "check table doc"));
        assert_eq!(Vec::from_iter(report.lines().filter_map(|line| line.split('|').next())), findings, "{report}");
    }
}

#[test]
fn long_values_of_released_versions_are_read() {
    for fixture in fixtures("values-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        check(&server, &[], 0);
        for engine in ENGINES {
            let query = format!(
                "select n, left(body, 6), length(body), length(raw), j #>> '{{k250,0}}' from {engine}_doc where id < 4 order by id"
            );
            assert_answers(
                &mut server.connect(),
                &[(&query, "0,body 1,6000,3000,1;1,newnew,3000,3000,2;1,short,5,null,null")],
            );
        }
    }
}

#[test]
fn a_table_of_an_earlier_release_gets_long_values_by_a_catalog_change() {
    let mut server = Server::prepare(&SMALL_FILES);
    unpack(Path::new("fixtures/included-1.tar.gz"), &server.data());
    server.restart().expect("the fixture opens");
    let mut client = server.connect();
    let has_long_values = "select pg_table_size('memtx_item') > pg_relation_size('memtx_item')";
    client.ok("update memtx_item set note = repeat('old', 1000) where id = 1");
    assert_answers(&mut client, &[(has_long_values, "f")]);
    client.ok("alter table memtx_item alter note set storage extended");
    client.ok("update memtx_item set note = repeat('new', 1000) where id = 2");
    let notes = "select left(note, 3), length(note) from memtx_item where id < 3 order by id";
    assert_answers(&mut client, &[(has_long_values, "t"), (notes, "old,3000;new,3000")]);
    check(&server, &[], 0);
}
