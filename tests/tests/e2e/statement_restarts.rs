//! Statement restarts after a lock wait. A write whose rows come from an analytical query repeats that query, and COPY
//! and DECLARE see the catalog left by the DDL that they waited for.

use std::thread;

use cairn_tests::{Client, ENGINES, LEVELS, Server};

const UPDATE: &str = "update target set v = target.v + s.total \
    from (select id, sum(w) over () as total from source) s where s.id = target.id";

#[test]
fn rows_are_found_again_after_a_wait() {
    let server = Server::start(&[]);
    for (engine, executor) in ENGINES.into_iter().flat_map(|engine| [(engine, "short"), (engine, "analytics")]) {
        for level in LEVELS {
            let (mut first, mut second) = (server.connect(), server.connect());
            create(&mut first, engine);
            second.ok(&format!("set cairn.executor = {executor}"));
            let plan = second.ok(&format!("explain {UPDATE}")).text();
            assert_eq!(plan.contains("analytics"), executor == "analytics", "{plan}");
            first.ok("begin; update target set v = v + 100 where id = 1; update source set w = 2 where id = 1");
            second.ok(&format!("begin isolation level {level}"));
            let waiting = thread::spawn(move || {
                let updated = second.query(UPDATE);
                (second, updated)
            });
            server.connect().until_one_waits(60);
            assert!(!waiting.is_finished(), "{engine}, {level}: it did not wait");
            first.ok("commit");
            let (mut second, updated) = waiting.join().expect("the thread does not panic");
            match updated {
                Ok(_) => {
                    second.ok("commit");
                    // The restart saw the whole first transaction: 10 + 100 and 20, each plus the sum 2 + 1 + 1.
                    assert_eq!(rows(&mut first), "114 24", "{engine}, {level}");
                }
                Err(failure) => {
                    assert!(failure.is_retryable() && level != "read committed", "{engine}, {level}: {failure:?}");
                    second.ok("rollback");
                    assert_eq!(rows(&mut first), "110 20", "{engine}, {level}");
                }
            }
        }
    }
}

/// With a stale catalog, COPY would write to a dropped index. No engine could apply that WAL record, so every later
/// start would fail.
#[test]
fn copy_and_cursors_see_the_catalog_that_they_waited_for() {
    let mut server = Server::start(&[]);
    for engine in ENGINES {
        let mut ddl = server.connect();
        ddl.ok(&format!("create table {engine}_t (id int primary key, v int) using {engine}"));
        ddl.ok(&format!("insert into {engine}_t values (1, 1)"));
        ddl.ok(&format!("create index {engine}_gone on {engine}_t (v)"));
        let change = [
            format!("drop index {engine}_gone"),
            format!("create index {engine}_new on {engine}_t (v desc)"),
            format!("truncate {engine}_t"),
        ];
        ddl.ok(&format!("begin; {}", change.join(";")));
        let (mut copying, mut declaring) = (server.connect(), server.connect());
        let keys = [copying.key, declaring.key];
        let copy = format!("copy {engine}_t from stdin");
        let copying = thread::spawn(move || copying.run_copy(&copy, Some("2\t2\n")).1);
        declaring.ok("begin isolation level read committed");
        let declare = format!("declare c cursor for select id from {engine}_t where v between 0 and 10 order by v");
        let declaring = thread::spawn(move || {
            declaring.ok(&declare);
            declaring.ok("fetch all from c").text()
        });
        keys.into_iter().for_each(|key| server.connect().until_blocked(key));
        assert!(!copying.is_finished() && !declaring.is_finished(), "{engine}: they did not wait");
        ddl.ok("commit");
        assert_eq!(copying.join().expect("the thread does not panic"), None, "{engine}");
        let read = declaring.join().expect("the thread does not panic");
        assert!(["", "2"].contains(&read.as_str()), "{engine}: the cursor sees {read}");
    }
    server.kill();
    server.restart().expect("every record in the log can be applied");
    for engine in ENGINES {
        let by_index = server.connect().ok(&format!("select id from {engine}_t where v between 0 and 10 order by v"));
        assert_eq!(by_index.text(), "2", "{engine}");
    }
}

fn create(client: &mut Client, engine: &str) {
    client.ok("drop table if exists target, source");
    for table in ["target (id int primary key, v int)", "source (id int primary key, w int)"] {
        client.ok(&format!("create table {table} using {engine}"));
    }
    client.ok("insert into target values (1, 10), (2, 20); insert into source values (1, 1), (2, 1), (3, 1)");
}

fn rows(client: &mut Client) -> String {
    client.ok("select string_agg(v::text, ' ' order by id) from target").value().to_owned()
}
