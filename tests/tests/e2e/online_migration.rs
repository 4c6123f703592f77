//! Online table migration. Other sessions keep working during SET USING and SET TIER, and their writes are preserved.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use cairn_tests::{Client, Server, Tiers, eventually, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const ROWS: u32 = 10_000;

/// Creates `item`, and the reference table `model`, which has the same rows and never moves.
fn fill(client: &mut Client, place: &str) {
    client.ok(&format!("create table item (id int primary key, code int, pad text, unique (id, code)) {place}"));
    client.ok("create index on item (pad); create table model (id int primary key, code int, pad text)");
    for from in (0..ROWS).step_by(2_000) {
        for table in ["item", "model"] {
            let rows = format!("select i, i, md5(i::text) from generate_series({from}, {from} + 1999) i");
            client.ok(&format!("insert into {table} {rows}"));
        }
    }
}

/// Asserts that `item` equals `model`, by full scans and through an index.
fn check(client: &mut Client) {
    for rows in ["", "where pad between '0' and '1'"] {
        let all = |table| format!("select count(*), md5(string_agg(t::text, '' order by id)) from {table} t {rows}");
        assert_eq!(client.ok(&all("item")).text(), client.ok(&all("model")).text(), "{rows}");
    }
    for row in client.ok("select id, pad from model where pad like 'new%' limit 200").text().split_terminator(';') {
        let (id, pad) = row.split_once(',').expect("two values");
        assert_eq!(client.ok(&format!("select id from item where pad = '{pad}'")).text(), id);
    }
}

/// Applies the same random change to both tables in one transaction.
fn write(client: &mut Client, rng: &mut StdRng) {
    let (id, other, new) = (rng.random_range(0..ROWS + 500), rng.random_range(0..ROWS), rng.random::<u32>() >> 2);
    let change = match rng.random_range(0..4) {
        0 => format!("delete from @ where id = {id}"),
        1 => format!("insert into @ values ({id}, {ROWS} + {new}, 'new {id} {new}') on conflict do nothing"),
        2 => format!("update @ set pad = 'new {id} {new}' where id = {id}"),
        // Move a unique value from one row to another.
        _ => format!("update @ set code = null where code = -1; update @ set code = -1 where id = {other}"),
    };
    let both = format!("{}; {}", change.replace('@', "item"), change.replace('@', "model"));
    while let Err(failure) = client.query(&both) {
        assert_eq!(failure.code, "40001", "{both}: {failure}");
    }
}

/// Starts a migration and lets it run until it waits for an open transaction. Returns the migrating session and the
/// blocking one.
fn start_blocked_move(server: &Server, change: &str) -> (Client, Client) {
    let (mut mover, mut open, mut watcher) = (server.connect(), server.connect(), server.connect());
    open.ok("begin isolation level read committed; select * from item where id = 0");
    mover.ask(&format!("alter table item {change}"));
    let waits = format!("select wait_event_type = 'Lock' from pg_stat_activity where pid = {}", mover.key.0);
    eventually(60, "the move waits", || watcher.ok(&waits).text() == "t");
    (mover, open)
}

/// Migrates the table under continuous writes. The transaction that blocks the migration writes last.
fn move_while_written(server: &Server, change: &str, rng: &mut StdRng) {
    let (mut writer, stop) = (server.connect(), AtomicBool::new(false));
    let mut own = StdRng::seed_from_u64(rng.random());
    thread::scope(|scope| {
        let moves = scope.spawn(|| {
            let (mut mover, mut open) = start_blocked_move(server, change);
            // This read would hang if the migration's lock request stayed queued.
            server.connect().ok("select * from item where id = 1");
            open.ok("insert into item values (-1, -2, 'last') on conflict (id) do update set pad = item.pad || '!'");
            open.ok("insert into model values (-1, -2, 'last') on conflict (id) do update set pad = model.pad || '!'");
            open.ok("commit");
            assert_eq!(mover.outcome(), "ok", "{change}");
            stop.store(true, Ordering::Relaxed);
        });
        while !stop.load(Ordering::Relaxed) && !moves.is_finished() {
            write(&mut writer, &mut own);
            thread::sleep(std::time::Duration::from_millis(3));
        }
    });
    (0..20).for_each(|_| write(&mut writer, rng));
    check(&mut writer);
}

const PLACE: &str = "select engine, clusters from cairn_table where tablename = 'item'";

#[test]
fn a_table_changes_its_engine_while_it_is_written() {
    let mut rng = StdRng::seed_from_u64(seed());
    // The table exceeds the transaction memory limit.
    let mut server = Server::start(&["instance.transaction.memory=1M"]);
    let mut client = server.connect();
    fill(&mut client, "");
    client.ok("create unique index on item (code); create unique index on model (code)");
    for engine in ["vinyl", "memtx", "vinyl"] {
        move_while_written(&server, &format!("set using {engine}"), &mut rng);
        assert_eq!(client.ok(PLACE).text(), format!("{engine},{{}}"));
    }
    server.kill();
    server.restart().expect("the server restarts");
    check(&mut server.connect());
}

#[test]
fn table_moves_to_a_remote_tier_and_changes_its_engine() {
    let mut rng = StdRng::seed_from_u64(seed());
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    fill(&mut client, "");
    client.ok("create unique index on item (code); create unique index on model (code)");
    move_while_written(&tiers.coordinator, "set tier hot", &mut rng);
    assert_eq!(client.ok(PLACE).text(), "memtx,{hot/1}");
    client.ok("alter table item set tier default");
    move_while_written(&tiers.coordinator, "set tier hot distributed by (id)", &mut rng);
    move_while_written(&tiers.coordinator, "set using vinyl", &mut rng);
    assert_eq!(client.ok(PLACE).text(), "vinyl,{hot/1,hot/2}");
    for nth in 0..2 {
        assert_eq!(tiers.connect_directly(nth).ok(PLACE).text(), "vinyl,{}");
    }
}

/// Starts a coordinator and replica sets whose transaction memory limit is smaller than the table.
fn narrow_tiers() -> Tiers {
    let sets = ["cold", "hot/1", "hot/2"];
    Tiers::start_all(&sets, &["instance.transaction.memory=1M"], &[("instance.transaction.memory", "1M")])
}

#[test]
fn table_moves_between_remote_tiers_and_back() {
    let mut rng = StdRng::seed_from_u64(seed());
    let mut tiers = narrow_tiers();
    let mut client = tiers.coordinator.connect();
    fill(&mut client, "in tier cold");
    for (tier, clusters) in
        [("hot", "{hot/1}"), ("default", "{}"), ("hot distributed by (id)", "{hot/1,hot/2}"), ("default", "{}")]
    {
        move_while_written(&tiers.coordinator, &format!("set tier {tier}"), &mut rng);
        assert_eq!(client.ok(PLACE).text(), format!("memtx,{clusters}"));
    }
    for nth in 0..3 {
        eventually(60, "the old replica sets drop the table", || {
            tiers.connect_directly(nth).ok(PLACE).text().is_empty()
        });
    }
    tiers.coordinator.kill();
    tiers.coordinator.restart().expect("the server restarts");
    check(&mut tiers.coordinator.connect());
}

#[test]
fn unique_values_change_shards_while_the_table_is_unsharded() {
    let mut rng = StdRng::seed_from_u64(seed());
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    fill(&mut client, "distributed by (id) in tier hot");
    client.ok("create unique index on item (code); create unique index on model (code)");
    move_while_written(&tiers.coordinator, "set tier default", &mut rng);
    assert_eq!(client.err("insert into item values (-5, -2)"), "23505");
}

#[test]
fn global_unique_keys_survive_an_engine_change() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table item (id int primary key, code int unique) distributed by (id) in tier hot");
    client.ok("insert into item values (0, 0)");
    for engine in ["vinyl", "memtx"] {
        client.ok(&format!("alter table item set using {engine}"));
        // Some of these ids belong to a different replica set than the first row.
        (1..20).for_each(|id| assert_eq!(client.err(&format!("insert into item values ({id}, 0)")), "23505"));
    }
}

#[test]
fn rows_without_a_key_move_while_they_are_written() {
    let tiers = narrow_tiers();
    let mut client = tiers.coordinator.connect();
    client.ok("create table item (id int, pad text); create table model (id int, pad text)");
    let both = |client: &mut Client, change: &str| {
        drop(client.ok(&format!("{}; {}", change.replace('@', "item"), change.replace('@', "model"))))
    };
    // Each row occurs five times.
    for _ in 0..5 {
        both(&mut client, "insert into @ select i, repeat(md5(i::text), 4) from generate_series(0, 1999) i");
    }
    for (round, tier) in (1..).zip(["cold", "hot", "default", "hot distributed by (id)", "default"]) {
        let (mut mover, mut open) = start_blocked_move(&tiers.coordinator, &format!("set tier {tier}"));
        both(
            &mut client,
            &format!("delete from @ where id = {round}; insert into @ values (100, 'new'), (100, 'new')"),
        );
        both(&mut client, "update @ set pad = pad || '?' where id between 90 and 110");
        both(&mut open, "update @ set id = id + 1 where id between 100 and 120");
        open.ok("commit");
        assert_eq!(mover.outcome(), "ok", "{tier}");
        let all = |table| format!("select count(*), md5(string_agg(t::text, '' order by id, pad)) from {table} t");
        assert_eq!(client.ok(&all("item")).text(), client.ok(&all("model")).text(), "{tier}");
    }
}

#[test]
fn foreign_keys_hold_during_a_migration() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table kind (id int primary key); insert into kind values (0), (1), (2)");
    client.ok("create table item (id int primary key, kind int references kind on delete cascade, n int) in tier cold");
    client.ok("create table part (id int primary key, item int references item on delete cascade)");
    client
        .ok("insert into item values (0, 0, 0), (1, 1, 0), (2, 2, 0); insert into part values (0, 0), (1, 1), (2, 2)");
    let (mut mover, mut open) = start_blocked_move(&tiers.coordinator, "set tier default");
    client.ok("delete from kind where id = 1; update item set n = 1");
    open.ok("commit");
    assert_eq!(mover.outcome(), "ok");
    assert_eq!(client.ok("select part.id, n from part left join item on item = item.id order by 1").text(), "0,1;2,1");
    assert_eq!(client.err("insert into item values (3, 1)"), "23503");
    client.ok("delete from kind where id = 2");
    assert_eq!(client.ok("select id from part").text(), "0");
}

#[test]
fn interrupted_tier_change_leaves_the_table_unchanged() {
    let mut tiers = narrow_tiers();
    let mut client = tiers.coordinator.connect();
    fill(&mut client, "in tier cold");
    for tier in ["hot", "default"] {
        let (mut mover, _open) = start_blocked_move(&tiers.coordinator, &format!("set tier {tier}"));
        client.ok(&format!("select pg_cancel_backend({})", mover.key.0));
        assert_eq!(mover.outcome(), "57014");
        check(&mut mover);
    }
    let _both = start_blocked_move(&tiers.coordinator, "set tier default");
    tiers.coordinator.kill();
    tiers.coordinator.restart().expect("the server restarts");
    let mut client = tiers.coordinator.connect();
    assert_eq!(client.ok(PLACE).text(), "memtx,{cold}");
    assert_eq!(tiers.connect_directly(1).ok(PLACE).text(), "");
    client.ok("alter table item set tier default");
    check(&mut client);
}

#[test]
fn unsharded_table_leaves_a_replica_set_of_weight_zero_online() {
    let mut tiers = Tiers::sharded(&[]);
    fill(&mut tiers.coordinator.connect(), "in tier hot");
    // Block the creation of the table on the target until another session is using the table.
    let mut there = tiers.connect_directly(1);
    there.ok("begin; create table item ()");
    tiers.coordinator.set_parameter("cluster.weights", "hot/1=0");
    tiers.reconfigure();
    let (mut client, mut open) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    open.ok("begin; select * from item where id = 0");
    there.ok("rollback");
    let waits = "select count(*) from pg_stat_activity where application_name = 'cairn moves rows' and wait_event_type = 'Lock'";
    eventually(60, "the move waits", || client.ok(waits).text() == "1");
    open.ok("delete from item where id < 5; delete from model where id < 5; commit");
    eventually(60, "it has moved", || client.ok(PLACE).text() == "memtx,{hot/2}");
    check(&mut client);
}

#[test]
fn change_cursor_returns_the_keys_of_visible_changes() {
    let tiers = Tiers::start(&[]);
    let (mut client, mut other) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    client.ok("create table item (a text, b int, n int, primary key (b, a)); create table far (id int) in tier cold");
    client.ok("insert into item values ('before', 0, 0); create role stranger");
    client.ok("begin isolation level read committed; declare c cursor for changes of item");
    other.ok("insert into item values ('x', 1, 0); delete from item where b = 0");
    assert_eq!(client.ok("fetch all from c").text(), "");
    client.ok("select 1");
    other.ok("update item set n = 1");
    assert_eq!(client.ok("fetch all from c").text(), "0,before;1,x");
    client.ok("select 1");
    assert_eq!(client.ok("fetch 5 from c").text(), "1,x");
    assert_eq!(client.err("fetch backward from c"), "55000");
    for (before, table, state) in
        [("", "item", "25P01"), ("begin;", "far", "0A000"), ("begin; set local role stranger;", "item", "42501")]
    {
        client.ok("rollback");
        assert_eq!(client.err(&format!("{before} declare c cursor for changes of {table}")), state);
    }
}

#[test]
fn remote_engine_change_is_online() {
    let tiers = Tiers::start(&[]);
    let (mut client, mut mover, mut there) =
        (tiers.coordinator.connect(), tiers.coordinator.connect(), tiers.connect_directly(0));
    fill(&mut client, "in tier cold");
    there.ok("begin; select * from item where id = 0");
    mover.ask("alter table item set using vinyl");
    let mut watcher = tiers.connect_directly(0);
    watcher.until_one_waits(60);
    client.ok("delete from item where id < 5; delete from model where id < 5");
    there.ok("commit");
    assert_eq!(mover.outcome(), "ok");
    check(&mut client);

    // A session that the participant waits for can run other DDL.
    there.ok("begin; select * from item where id = 0");
    mover.ask("alter table item set using memtx");
    watcher.until_one_waits(60);
    client.ok("begin; select * from item where id = 7");
    client.ok("create table more (id int); commit");
    there.ok("commit");
    assert_eq!(mover.outcome(), "ok");
}

#[test]
fn interrupted_engine_change_leaves_the_table_unchanged() {
    let mut server = Server::start(&["instance.transaction.memory=1M"]);
    let mut client = server.connect();
    fill(&mut client, "");

    let (mut mover, _open) = start_blocked_move(&server, "set using vinyl");
    client.ok(&format!("select pg_cancel_backend({})", mover.key.0));
    assert_eq!(mover.outcome(), "57014");
    mover.ok("set lock_timeout = '50ms'");
    assert_eq!(mover.err("alter table item set using vinyl"), "55P03");

    // The session that the migration waits for can run other DDL.
    let (mut mover, mut open) = start_blocked_move(&server, "set using vinyl");
    open.ok("create table more (id int)");
    client.ok(&format!("select pg_cancel_backend({})", mover.key.0));
    assert_eq!(mover.outcome(), "57014");
    open.ok("commit");

    let _both = start_blocked_move(&server, "set using vinyl");
    server.kill();
    server.restart().expect("the server restarts");
    let mut client = server.connect();
    assert_eq!(client.ok(PLACE).text(), "memtx,{}");
    check(&mut client);
}

#[test]
fn row_ids_continue_after_a_migration() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table item (id int); insert into item values (0), (1)");
    let (mut mover, mut open) = start_blocked_move(&server, "set using vinyl");
    open.ok("insert into item values (2); commit");
    assert_eq!(mover.outcome(), "ok");
    client.ok("insert into item values (3)");
    assert_eq!(client.ok("select id from item order by 1").text(), "0;1;2;3");
}

#[test]
fn self_referencing_table_can_move() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table tree (id int primary key, up int references tree on delete cascade)");
    client.ok("insert into tree select i, nullif(i + 1, 5001) from generate_series(1, 5000) i");
    for tier in ["cold", "default"] {
        client.ok(&format!("alter table tree set tier {tier}"));
        assert_eq!(client.ok("select count(*) from tree").value(), "5000");
        assert_eq!(client.err("insert into tree values (0, -1)"), "23503");
    }
}

/// Starts three replica sets, of which `hot/2` has weight 0, and creates a table in the tier `cold`.
fn with_an_idle_replica_set() -> Tiers {
    let tiers = Tiers::start_with(&["cold", "hot/1", "hot/2"], &["cluster.weights=hot/2=0"]);
    fill(&mut tiers.coordinator.connect(), "in tier cold");
    tiers
}

#[test]
fn locked_table_does_not_block_the_rebalancing_of_others() {
    let mut tiers = with_an_idle_replica_set();
    tiers.coordinator.connect().ok("create table held (id bigint primary key) distributed by (id) in tier hot");
    tiers.coordinator.connect().ok("create database other");
    let other = |tiers: &Tiers, text: &str| tiers.coordinator.psql(&["-d", "other", "-Atc", text]).stdout;
    other(&tiers, "create table t (id int primary key) distributed by (id) in tier hot");
    // Keep rebalancing from starting until the table is locked.
    tiers.remote[2].instances[0].signal(libc::SIGSTOP);
    tiers.coordinator.set_parameter("cluster.weights", "hot/2=1");
    tiers.reconfigure();
    let (mut client, mut open) = (tiers.coordinator.connect(), tiers.coordinator.connect());
    open.ok("begin isolation level read committed; lock table held in access share mode");
    tiers.remote[2].instances[0].signal(libc::SIGCONT);
    client.ok("alter table item set tier hot distributed by (id)");
    assert_eq!(client.ok(PLACE).text(), "memtx,{hot/1,hot/2}");
    let other_placement = "select clusters from cairn_table where tablename = 't'";
    eventually(60, "those of other databases move", || other(&tiers, other_placement) == b"{hot/1,hot/2}\n");
    let held = "select clusters from cairn_table where tablename = 'held'";
    assert_eq!(client.ok(held).text(), "{hot/1}");
    open.ok("commit");
    eventually(60, "it moves, too", || client.ok(held).text() == "{hot/1,hot/2}");
    check(&mut client);
}

#[test]
fn tables_move_in_whatever_order_their_users_lock_them() {
    let mut tiers = with_an_idle_replica_set();
    // Tables whose keys have the same type move together.
    let families = [("int", ["a1", "a2", "a3"]), ("smallint", ["b3", "b2", "b1"])];
    for (ty, tables) in families {
        for table in BTreeSet::from(tables) {
            tiers
                .coordinator
                .connect()
                .ok(&format!("create table {table} (id {ty} primary key) distributed by (id) in tier hot"));
        }
    }
    // Keep rebalancing from starting until the tables are in use.
    tiers.remote[2].instances[0].signal(libc::SIGSTOP);
    tiers.coordinator.set_parameter("cluster.weights", "hot/2=1");
    tiers.reconfigure();
    let stop = Arc::new(AtomicBool::new(false));
    let user = |number: usize| {
        let (mut client, stop) = (tiers.coordinator.connect(), stop.clone());
        let locks =
            families[number % 2].1.map(|table| format!("lock {table} in access share mode; select pg_sleep(0.01);"));
        thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                client.run(&format!("begin isolation level read committed; {}", locks.concat()));
                client.ok("rollback");
            }
        })
    };
    let users: Vec<_> = (0..12).map(user).collect();
    tiers.remote[2].instances[0].signal(libc::SIGCONT);
    let (mut client, moved) = (tiers.coordinator.connect(), "select count(*) from cairn_share where buckets = 1500");
    eventually(90, "both clusters have half of each", || client.ok(moved).value() == "12");
    stop.store(true, Ordering::Relaxed);
    users.into_iter().for_each(|user| user.join().expect("a user comes to an end"));
}

#[test]
fn lock_timeout_ends_the_wait_for_rows_that_do_not_move() {
    let tiers = with_an_idle_replica_set();
    let mut client = tiers.coordinator.connect();
    tiers.remote[1].instances[0].signal(libc::SIGSTOP);
    let output = tiers.coordinator.psql(&[
        "-c",
        "set lock_timeout = '1s'",
        "-c",
        "alter table item set tier hot distributed by (id)",
    ]);
    let warning = String::from_utf8_lossy(&output.stderr);
    assert!(warning.contains("is still being moved") && warning.contains("within lock_timeout"), "{warning}");
    tiers.remote[1].instances[0].signal(libc::SIGCONT);
    eventually(60, "it has arrived", || client.ok(PLACE).text() == "memtx,{hot/1}");
    check(&mut client);
}
