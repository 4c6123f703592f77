//! `WITH (expires = ...)`: hidden rows, replaced keys and background deletion.

use std::time::Duration;

use cairn_tests::{Client, Cluster, ENGINES, Server, eventually};

/// Runs each statement after rows 2 and 3 of `t` have expired. The open transaction keeps them from being deleted.
fn check_hidden_rows(client: &mut Client, more: &[(&str, &str)]) {
    let common = [
        ("select count(*), max(id) from t", "2,4"),
        ("select * from t where id = 2", ""),
        ("select id from t where name in ('a', 'b') for update", "1"),
        ("select n, t.id from generate_series(1, 2) n left join t on t.id = n order by 1", "1,1;2,null"),
        ("select count(*) from t a full join t b on a.id = b.id + 1", "4"),
        ("select n from generate_series(1, 4) n where not exists (select from t where id = n) order by 1", "2;3"),
        ("select id from v order by 1", "1;4"),
        ("update v set until = null where id < 3 returning id", "1"),
        ("update t set until = null where id = 2 returning id", ""),
        ("delete from t where id > 1 returning id", "4"),
        ("insert into t values (2, 'new'); select name from t where id = 2", "new"),
        ("insert into t values (2, 'new') on conflict do nothing returning name", "new"),
        ("insert into t values (2, 'new') on conflict (id) do update set name = 'old' returning name", "new"),
        ("update t set id = 3 where id = 1; select name from t where id = 3", "a"),
        (
            "merge into t using (values (2)) s (n) on id = n when matched then update set name = 'old'
             when not matched then insert values (n, 'new'); select name from t where id = 2",
            "new",
        ),
    ];
    client.ok("create view v as select * from t");
    client.ok("insert into t values (1, 'a', null), (2, 'b', null), (3, 'c', null), (4, 'd', now() + '1 day')");
    for (statement, expected) in common.iter().chain(more) {
        client.ok("begin; update t set until = now() where id in (2, 3)");
        assert_eq!(client.ok(statement).text(), *expected, "{statement}");
        assert_eq!(client.err("reset role; insert into t values (5, 'e'), (5, 'f')"), "23505");
        client.ok("rollback");
    }
}

fn wait_until_stored(client: &mut Client, table: &str, rows: &str) {
    // A pass ends when it cannot lock the table, so the pauses grow until one fits between two probes.
    let mut pause = Duration::ZERO;
    eventually(240, "the expired rows are deleted", || {
        pause += Duration::from_millis(300);
        std::thread::sleep(pause);
        let stored = client.query(&format!("begin; alter table {table} reset (expires); select count(*) from {table}"));
        client.ok("rollback");
        stored.is_ok_and(|stored| stored.value() == rows)
    });
}

#[test]
fn expired_rows_are_hidden_replaced_and_deleted() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    for engine in ENGINES {
        client.ok(&format!("create table t (id int primary key, name text unique, until timestamptz) using {engine} with (expires = until)"));
        check_hidden_rows(
            client,
            &[
                ("insert into t values (2, 'c'); select id from t where name = 'c'", "2"),
                ("insert into t values (9, 'c') on conflict (name) do nothing returning id", "9"),
                ("create role r; grant select (id) on t to r; set role r; select id from t order by 1", "1;4"),
                (
                    "create role r; grant all on t to r; alter table t enable row level security;
              create policy p on t using (id < 4); set role r; select id from t",
                    "1",
                ),
            ],
        );
        client.ok("insert into t select n, n, now() from generate_series(10, 1000) n");
        assert_eq!(client.ok("copy t (id) to stdout").copied, "1\n2\n3\n4\n");
        wait_until_stored(client, "t", "4");
        client.ok("drop table t cascade");
    }
    client.ok(
        "create table keyless as select n, now() + (n % 2) * interval '1 day' as at from generate_series(1, 500) n",
    );
    client.ok("alter table keyless set (expires = 'at'); alter table keyless rename at to \"Good until\"");
    wait_until_stored(client, "keyless", "250");
}

#[test]
fn shards_expire_their_own_rows() {
    let mut cluster = Cluster::with_hot_tier(1);
    (0..2).for_each(|_| cluster.add_hot());
    let client = &mut cluster.connect(0);
    for placement in ["distributed globally", "distributed by (id) in tier hot"] {
        client.ok("drop table if exists t cascade");
        client.ok(&format!(
            "create table t (id int primary key, name text, until timestamptz) {placement} with (expires = 'until')"
        ));
        check_hidden_rows(client, &[]);
        client.ok("alter table t rename until to at; insert into t select n, n, now() from generate_series(10, 500) n");
        wait_until_stored(client, "t", "4");
    }
    assert_eq!(client.err("create unique index on t (name)"), "0A000");
    // Rows expire while they move.
    client.ok(
        "insert into t select n, n, now() + nullif(n % 2, 0) * n * interval '2 ms' from generate_series(11, 3010) n",
    );
    cluster.add_hot();
    eventually(90, "the rows have moved", || {
        client.ok("select count(*) from cairn_share where buckets = 1000").value() == "3"
    });
    wait_until_stored(client, "t", "1504");
}

#[test]
fn deletion_runs_triggers_and_cascades_as_the_owner() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    client.ok("create role app; grant all on schema public to app; set role app;
        create table t (id int primary key, until timestamptz) with (expires = 'until');
        create table child (id int references t on delete cascade); create table log (entry text);
        create function note() returns trigger language plpgsql as $$ begin
            assert old.id <> 1; insert into log values (old.id || current_user); return old; end $$;
        create trigger note after delete on t for each row execute function note();
        insert into t values (1), (2), (3); insert into child values (2), (3);
        alter table t enable row level security, force row level security; reset role");
    assert_eq!(client.err("update t set until = now(); insert into t values (2)"), "40001");
    client.ok("update t set until = now() where id < 3");
    eventually(60, "the trigger fires", || client.ok("select * from log, child").text() == "2app,3");
    eventually(60, "the rejected row is logged", || server.stderr().contains("cannot delete expired rows"));
}

#[test]
fn invalid_definitions_are_refused() {
    let server = Server::start(&[]);
    let client = &mut server.connect();
    client.ok("create table t (id int primary key, until timestamptz) with (expires = 'until')");
    for (statement, code) in [
        ("create table u (id int) with (expires = 'until')", "42P16"),
        ("alter table t set (expires = 'id')", "42P16"),
        ("alter table t drop until", "42P16"),
        ("alter table t alter until type date", "42P16"),
        ("create table u (id int references t)", "0A000"),
        ("create table p (like t) partition by list (id); alter table p attach partition t default", "0A000"),
        ("create materialized view m with (expires = 'until') as table t", "0A000"),
    ] {
        assert_eq!(client.err(statement), code, "{statement}");
    }
    client.ok("alter table t reset (expires), drop until");
}

#[test]
fn a_past_query_sees_the_rows_that_had_not_expired() {
    let server = Server::start(&["instance.history.seconds=3600"]);
    let client = &mut server.connect();
    client.ok("create table t (until timestamptz) with (expires = 'until')");
    client.ok("insert into t select now() + n * interval '10 ms' from generate_series(0, 200) n");
    let first = client.ok("select count(*), now() from t").text();
    eventually(60, "all rows expire", || client.ok("table t").rows.is_empty());
    for seen in [first, client.ok("select count(*), now() from t").text()] {
        let (count, time) = seen.split_once(',').expect("two values");
        assert_eq!(client.ok(&format!("select count(*) from t as of system time '{time}'")).value(), count);
        client.ok(&format!("begin as of system time '{time}'"));
        assert_eq!(client.ok("select count(*) from t").value(), count);
        client.ok("commit");
    }
}
