//! Which statements wait for another session, and what they do afterwards.

use cairn_tests::frames::{bind, execute, parse, sync};
use cairn_tests::{Server, eventually};

#[test]
fn do_nothing_waits_for_the_removal_of_its_key() {
    let server = Server::start(&[]);
    let (mut remover, mut client, mut observer) = (server.connect(), server.connect(), server.connect());
    client.ok("create table t (id int primary key, code int unique, note text)");
    for level in ["read committed", "repeatable read", "serializable"] {
        client.ok(&format!("set default_transaction_isolation = '{level}'"));
        for (removal, row) in [
            ("delete from t", "1, 1"),
            ("delete from t where id = 1", "2, 1"),
            ("update t set id = 5", "1, 2"),
            ("update t set code = 5", "2, 1"),
        ] {
            for (end, inserted) in [("commit", "1"), ("rollback", "0")] {
                client.ok("delete from t; insert into t values (1, 1, 'old')");
                remover.ok(&format!("begin; {removal}"));
                client.ask(&format!("insert into t values ({row}, 'new') on conflict do nothing"));
                observer.until_one_waits(30);
                remover.ok(end);
                assert_eq!(client.outcome(), "ok", "{level}: {removal}; {end}");
                assert_eq!(client.ok("select count(*) from t where note = 'new'").value(), inserted);
            }
        }
    }
    // A row that is only locked will remain.
    remover.ok("begin; select from t for update");
    assert!(client.ok("insert into t values (1, 1) on conflict do nothing returning id").rows.is_empty());
}

#[test]
fn ddl_statements_on_one_table_queue_without_a_deadlock() {
    let server = Server::start(&[]);
    let (mut first, mut observer) = (server.connect(), server.connect());
    let mut others = [(); 3].map(|()| server.connect());
    for level in ["read committed", "serializable"] {
        for held in ["alter table t add b int", "create index on t (a)", "delete from t where a = 2", "lock t"] {
            first.ok("drop table if exists t; create table t (a int); insert into t values (1)");
            first.ok(&format!("begin; {held}"));
            let statements = ["alter table t add c int", "create unique index i on t (a)", "alter table t add d int"];
            for (other, statement) in others.iter_mut().zip(statements) {
                other.ok(&format!("set default_transaction_isolation = '{level}'"));
                other.ask(statement);
            }
            let waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
            eventually(30, "the statements wait", || observer.ok(waiting).value() == "3");
            first.ok("alter table t add e int; commit");
            assert_eq!(others.each_mut().map(|other| other.outcome()), ["ok"; 3], "{level}: {held}");
            assert_eq!(first.err("insert into t (a, c, d, e) values (1, 1, 1, 1)"), "23505");
        }
    }
}

#[test]
fn only_fetched_rows_are_locked() {
    let server = Server::start(&[]);
    let (mut worker, mut other) = (server.connect(), server.connect());
    worker.ok("create table job (id int primary key); insert into job select generate_series(1, 2000)");
    let query = "select id from job order by id for update skip locked";
    for (statement, next) in [
        (format!("do $$ declare j int; begin {query} into j; end $$"), "2"),
        (format!("do $$ declare j int; begin for j in {query} loop exit; end loop; end $$"), "11"),
        (format!("declare c cursor for {query}; fetch 3 from c"), "4"),
    ] {
        worker.ok(&format!("begin; {statement}"));
        assert_eq!(other.ok(&format!("{query} limit 1")).text().trim(), next, "{statement}");
        worker.ok("rollback");
    }
}

#[test]
fn cursors_continue_after_concurrent_updates() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table job (id int primary key, n int); insert into job select generate_series(1, 300), 0");
    client.ok("begin isolation level read committed");
    client.ok("declare locking cursor for select id + n from job order by id for update");
    client.ok("declare reading cursor for select id + n from job order by id");
    assert_eq!(client.ok("fetch reading; fetch locking").value(), "1");
    other.ok("set lock_timeout = '10s'; delete from job where id = 2; update job set n = 1000 where id > 2");
    other.ok("vacuum");
    assert_eq!(client.ok("fetch locking").value(), "1003");
    assert_eq!(client.ok("fetch all from locking").rows.len(), 297);
    assert_eq!(client.ok("fetch absolute 300 from reading").value(), "300");
}

#[test]
fn unfetched_rows_do_not_fail_a_serializable_locking_cursor() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table job (id int primary key, n int); insert into job select generate_series(1, 9), 0");
    client.ok("begin; declare c cursor for select id + n from job order by id for update; fetch c");
    other.ok("set lock_timeout = '10s'; update job set n = 100 where id = 2");
    assert_eq!(client.ok("fetch c").value(), "102");
    client.ok("delete from job where current of c; commit");
    // A sort has read all rows, so it locks them.
    client.ok("begin; declare c cursor for select id from job order by n, id for update; fetch c");
    assert_eq!(other.err("select from job where id = 9 for update nowait"), "55P03");
    assert_eq!(client.ok("fetch all from c").rows.len(), 7);
}

#[test]
fn current_of_refuses_a_row_that_may_have_moved() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create table parted (g int, id int, n int, primary key (g, id)) partition by list (g);
        create table part partition of parted default");
    client.ok("create table sharded (g int, id int, n int, primary key (g, id)) distributed by (g) in tier cores");
    client.ok("create function shift() returns trigger language plpgsql as 'begin new.id := 9; return new; end';
        create trigger shift before update on parted for each row when (new.n = 9) execute function shift()");
    for (table, further) in
        [("parted", &["update part set id = -id", "update @ set n = 9 where id = 1"][..]), ("sharded", &[])]
    {
        client.ok(&format!("insert into {table} values (0, 1, 0), (0, 2, 0)"));
        let open = format!("begin; declare c cursor for select * from {table} order by id for update; fetch c");
        let changes = [
            "update @ set id = 5 where id = 1; update @ set id = 1 where id = 2",
            "with moved as (update @ set id = -id) select",
            "insert into @ values (0, 1) on conflict (g, id) do update set id = 5",
            "merge into @ using (select) s on id = 1 when matched then update set id = 5",
        ];
        for change in changes.iter().chain(further) {
            client.ok(&format!("{open}; {}", change.replace('@', table)));
            assert_eq!(client.err(&format!("delete from {table} where current of c")), "0A000", "{table}: {change}");
            client.ok("rollback");
        }
        client.ok(&format!(
            "{open}; update {table} set n = 1, id = id; update {table} set id = 0 where current of c; fetch c"
        ));
        assert_eq!(client.ok(&format!("delete from {table} where current of c returning id")).value(), "2");
        client.ok("rollback");
    }
}

#[test]
fn joins_and_limits_lock_on_demand_and_survive_a_restart() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table queue (q int primary key); insert into queue values (0);
        create table job (id int primary key, q int, n int); insert into job select generate_series(1, 5), 0, 0");
    other.ok("set lock_timeout = '10s'");
    for (query, rest) in [
        ("select id + n from job join queue using (q) order by id for no key update", "2 3 104 5"),
        ("with w as (select 2 limit 1) select id + n from job where id <> (table w) order by id for update", "3 104 5"),
        ("select id + n from job limit 3 offset 1 for update", "3 104"),
        ("select id + n from job order by id + 0 limit 4 for update skip locked", "2 3 104"),
    ] {
        client.ok(&format!("begin isolation level read committed; declare c cursor for {query}; fetch c"));
        other.ok("update job set n = 100 where id = 4");
        let fetched = client.ok("fetch all from c").rows.into_iter().flatten().flatten();
        assert_eq!(fetched.collect::<Vec<_>>().join(" "), rest, "{query}");
        client.ok("commit; update job set n = 0");
    }
}

#[test]
fn a_portal_locks_only_the_rows_that_it_sends() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table job (id int primary key); insert into job select generate_series(1, 5)");
    client.ok("begin");
    let first = [parse("select id from job order by id for update"), bind(), execute(2)].concat();
    for (messages, replies, unlocked) in [(first, "12DDsZ", 3), (execute(1), "DsZ", 2), (execute(0), "DDCZ", 0)] {
        client.write(&[messages, sync()].concat()).expect("sent");
        let kinds: String = client.read_to_ready().expect("answered").iter().map(|own| char::from(own.kind)).collect();
        assert_eq!((&*kinds, other.ok("select id from job for update skip locked").rows.len()), (replies, unlocked));
    }
}

#[test]
fn an_unordered_select_into_locks_one_row_of_a_sharded_table() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok("create table job (id int primary key) distributed by (id) in tier cores");
    client.ok("insert into job select generate_series(1, 40)");
    client.ok("begin; do $$ declare j int; begin select id into j from job for update skip locked; end $$");
    for (limit, rows) in [(40, 39), (35, 35)] {
        assert_eq!(other.ok(&format!("select id from job limit {limit} for update skip locked")).rows.len(), rows);
    }
}

/// The write reuses the rows of its scan, unless the snapshot has advanced since they were read.
#[test]
fn a_write_that_waited_keeps_the_changes_to_columns_that_it_does_not_read() {
    let server = Server::start(&[]);
    let (mut other, mut client, mut observer) = (server.connect(), server.connect(), server.connect());
    client.ok("create table t (id int primary key, a int, b int); create index on t (b)");
    for level in ["read committed", "serializable"] {
        client.ok(&format!("set default_transaction_isolation = '{level}'"));
        for (write, expected) in [
            ("update t set a = a + 1 where id < 9", "1:1:0 2:1:7 3:1:7 4:1:0"),
            ("update t set a = n from generate_series(2, 4) n where id = n", "1:0:0 2:2:7 3:3:7 4:4:0"),
            ("delete from t where id between 2 and 4", "1:0:0"),
        ] {
            client.ok("delete from t; insert into t select n, 0, 0 from generate_series(1, 4) n");
            other.ok("begin; update t set b = 7 where id in (2, 3)");
            client.ask(write);
            observer.until_one_waits(30);
            other.ok("commit");
            assert_eq!(client.outcome(), "ok", "{level}: {write}");
            let rows = client.ok("select string_agg(concat_ws(':', id, a, b), ' ' order by id) from t");
            assert_eq!(rows.value(), expected, "{level}: {write}");
            let indexed = client.ok("select count(*) from t where b = 7");
            assert_eq!(indexed.value(), expected.matches(":7").count().to_string(), "{level}: {write}");
        }
    }
}
