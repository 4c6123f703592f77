//! A statement that waits for a table lock held by DDL uses the table's new definition.
//!
//! Set `CAIRN_DRIVER_PORT` to run the same checks against a running PostgreSQL server.

use cairn_tests::{Client, Server, Tiers, eventually};

/// Runs a check in a schema of its own.
fn with_sessions<const N: usize>(schema: &str, check: impl FnOnce(&mut [Client; N])) {
    let other: Option<u16> = std::env::var("CAIRN_DRIVER_PORT").ok().map(|port| port.parse().expect("a port"));
    let server = other.is_none().then(|| Server::start(&[]));
    let connect = || match other {
        Some(port) => Client::connect(port).expect("a connection"),
        None => server.as_ref().expect("it was started").connect(),
    };
    connect().ok(&format!("drop schema if exists {schema} cascade; create schema {schema}"));
    let mut sessions = [(); N].map(|()| connect());
    for session in &mut sessions {
        session.ok(&format!("set search_path = {schema}"));
    }
    check(&mut sessions);
}

fn until_waiting(observer: &mut Client, sessions: u32) {
    // PostgreSQL caches `pg_stat_activity` for the duration of a transaction.
    let waits = "select pg_stat_clear_snapshot(); select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
    eventually(30, "the sessions wait for a lock", || observer.ok(waits).value() == sessions.to_string());
}

/// Runs `work` while an open transaction executes `migration`, commits once `work` is blocked, and returns its result.
fn behind<T: Send>(migrator: &mut Client, migration: &str, work: impl FnOnce() -> T + Send) -> T {
    migrator.ok(&format!("begin; {migration}"));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(work);
        until_waiting(migrator, 1);
        migrator.ok("commit");
        waiting.join().expect("the statement completes")
    })
}

#[test]
fn lock_table_resolves_the_name_again_after_waiting() {
    with_sessions("locks", |[one, two]| {
        let replace = "drop table t; create table t (n int)";
        one.ok("create table t (n int)");
        two.ok("begin");
        behind(one, replace, || two.ok("lock table t"));
        let refusal = one.query("begin; lock table t in row exclusive mode nowait").expect_err("the table is locked");
        assert_eq!((&*refusal.code, &*refusal.message), ("55P03", "could not obtain lock on relation \"t\""));
        one.ok("rollback");
        two.ok("commit; begin");
        assert_eq!(behind(one, "drop table t", || two.err("lock table t")), "42P01");
    });
}

#[test]
fn change_cursor_resolves_the_name_again_after_waiting() {
    let server = Server::start(&[]);
    let (mut one, mut two) = (server.connect(), server.connect());
    one.ok("create table t (id int primary key)");
    for (id, away) in [(1, "drop table t"), (2, "alter table t rename to old")] {
        two.ok("begin isolation level read committed");
        let replace = format!("{away}; create table t (id int primary key)");
        behind(&mut one, &replace, || two.ok("declare c cursor for changes of t"));
        one.ok(&format!("insert into t values ({id})"));
        assert_eq!(two.ok("select 1; fetch all from c").text(), id.to_string());
        two.ok("commit");
    }
}

#[test]
fn locks_come_before_the_snapshot() {
    with_sessions("snapshot", |[one, two]| {
        one.ok("create table a (n int); create table b (n int)");
        two.ok("begin isolation level repeatable read; lock table a");
        behind(one, "insert into b values (1)", || two.ok("lock table b"));
        assert_eq!(two.ok("table b").text(), "1");
    });
}

#[test]
fn blocked_statement_returns_the_new_columns() {
    with_sessions("columns", |[one, two]| {
        let into = "do $$ declare r record; begin select * into r from t; assert r.more = 7; end $$";
        for text in ["select * from t", "select 1; table t", "update t set id = 1 returning *", into] {
            one.ok("drop table if exists t; create table t (id int); insert into t values (1)");
            two.ok("begin isolation level read committed");
            let answer = behind(one, "alter table t add more int default 7", || two.ok(text));
            assert_eq!(answer.text(), if text == into { "" } else { "1,7" }, "{text}");
            two.ok("commit");
        }
    });
}

#[test]
fn blocked_parse_returns_the_new_columns() {
    with_sessions("parsed", |[one, two]| {
        for (begin, text) in [
            ("begin", "select * from t"),
            ("", "delete from t returning *"),
            ("set cairn.executor = analytics", "select * from t union select * from t"),
        ] {
            one.ok("drop table if exists t; create table t (id int); insert into t values (1)");
            two.ok(begin);
            let (answers, failure) =
                behind(one, "alter table t add more int default 7", || two.run_extended(text, None));
            assert_eq!(failure.map(|failure| failure.code), None, "{text}");
            assert_eq!(answers[0].text(), "1,7", "{text}");
            two.ok("commit");
        }
    });
}

#[test]
fn statement_queued_behind_waiting_ddl_returns_the_new_columns() {
    with_sessions("queued", |[user, migrator, late]| {
        user.ok("create table t (id int); insert into t values (1)");
        user.ok("begin; table t");
        migrator.ask("alter table t add more int default 7");
        until_waiting(user, 1);
        late.ok("begin");
        let (answers, _) = std::thread::scope(|scope| {
            let waiting = scope.spawn(|| late.run_extended("table t", None));
            until_waiting(user, 2);
            user.ok("commit");
            waiting.join().expect("the statement completes")
        });
        assert_eq!(answers.iter().map(|answer| answer.text()).collect::<Vec<_>>(), ["1,7"]);
    });
}

#[test]
fn earlier_prepared_statement_fails_if_its_result_type_changes() {
    with_sessions("prepared", |[one, two]| {
        one.ok("create table t (id int)");
        two.ok("prepare p as select * from t");
        two.ok("begin");
        assert_eq!(behind(one, "alter table t add more int", || two.err("execute p")), "0A000");
    });
}

#[test]
fn literals_get_the_new_column_types() {
    with_sessions("literals", |[one, two]| {
        for (was, is, literal, stored) in [
            ("text", "int", "020", Ok("20")),
            ("int", "text", "020", Ok("020")),
            ("date", "timestamp", "2020-01-01 10:00", Ok("2020-01-01 10:00:00")),
            ("text", "int", "x", Err("22P02")),
        ] {
            one.ok(&format!("drop table if exists t; create table t (v {was})"));
            let insert = format!("insert into t values ('{literal}')");
            let done = behind(one, &format!("alter table t alter v type {is} using null"), || two.query(&insert));
            let found = done.map(|_| two.ok("table t").text()).map_err(|failure| failure.code);
            assert_eq!(found.as_deref().map_err(String::as_str), stored, "{was} to {is}");
        }
    });
}

#[test]
fn blocked_remote_ddl_uses_the_new_definition() {
    let tiers = Tiers::start(&[]);
    let [one, two] = &mut [(); 2].map(|()| tiers.coordinator.connect());
    let create = "create table if not exists t (id int primary key) in tier cold";
    behind(one, &format!("{create}; insert into t values (1)"), || two.ok(create));
    assert_eq!(two.ok("table t").text(), "1");
    let add = "alter table t add if not exists n serial";
    behind(one, add, || two.ok(add));
    assert_eq!(two.ok("table t").text(), "1,1");
    let copy = "create table if not exists copy in tier cold as table t";
    behind(one, copy, || two.ok(copy));
    assert_eq!(two.ok("table copy").text(), "1,1");
    one.ok("create index i on t (n)");
    behind(one, "drop index i", || two.ok("reindex table t"));
}
