//! Bucket moves with cursors: what their steps involve, and what clients see meanwhile.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, Swarm};
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

const ITEMS: &str = "create table item (id int primary key, n int) distributed by (id) in tier hot;
    insert into item select generate_series(1, 90), 1";
const CLIENTS: &str = "hot/2 clients";

fn swarm() -> Swarm {
    let fixed = Swarm { moves: 100 * MILLI, settles: 500 * MILLI, rows_moved: 3, ..Swarm::fixed(3, MILLI, MILLI) };
    Swarm { coordinators: Coordinators::Everywhere, forms_cold: true, ..fixed }
}

fn percent(run: &mut Run, admin: &mut Session) -> u32 {
    admin.ok(run, "select min(percent) from cairn_share where tablename = 'item'").parse().expect("a number")
}

fn run_until_percent(run: &mut Run, admin: &mut Session, least: u32) {
    let reached = (0..200)
        .map(|_| {
            run.run_for(40 * MILLI);
            percent(run, admin)
        })
        .find(|now| *now >= least);
    assert!(reached.is_some_and(|now| now < 95), "the move is at {reached:?}");
}

/// Creates tables, expels `hot/1`, and returns when some of its rows have moved.
fn begin_move(run: &mut Run, tables: &str) -> Session {
    let mut admin = Session::open(run, COORDINATOR);
    admin.ok(run, tables);
    run.release("hot_1_1".to_owned());
    run_until_percent(run, &mut admin, 1);
    admin
}

/// Waits until `item` is only on these replica sets, and checks that each row is on its owner.
fn finish(run: &mut Run, sets: &str) -> Session {
    let mut admin = Session::open(run, COORDINATOR);
    let has_ended = (0..120).any(|_| {
        run.run_for(SECOND);
        admin.ok(run, "select replicasets from cairn_table where tablename = 'item' and schemaname = 'public'") == sets
    });
    assert!(has_ended, "{}", admin.ok(run, "table cairn_share"));
    assert_eq!(admin.ok(run, "check table item"), "");
    admin
}

/// Returns the keys in a range that a replica set owned when the move began.
fn keys_of(run: &mut Run, admin: &mut Session, set: &str, range: &str) -> Vec<String> {
    let query = format!(
        "select id from generate_series({range}) id, cairn_locate('item', id) where shard = '{set}' order by 1"
    );
    admin.ok(run, &query).split(';').map(str::to_owned).collect()
}

#[test]
fn steps_change_no_catalog_row_and_need_no_other_instance() {
    scripted(swarm(), |run| {
        let mut admin = begin_move(run, ITEMS);
        // The decision row of the move's beginning is removed in the background.
        admin.ok(run, "begin; lock table item in share mode");
        run.run_for(3 * SECOND);
        admin.ok(run, "rollback");
        let records = run.records(COORDINATOR);
        // DDL would wait ten seconds for this instance's lease, which is longer than the wait for the steps.
        run.set_paused("cold/1", true);
        run_until_percent(run, &mut admin, 70);
        assert_eq!(run.records(COORDINATOR), records);
        run.set_paused("cold/1", false);
        assert_eq!(finish(run, "{hot/2,hot/3}").ok(run, "select count(*) from item"), "90");
    });
}

#[test]
pub(crate) fn steps_wait_only_for_users_of_moving_buckets() {
    scripted(swarm(), |run| {
        let (mut admin, mut writer) = (begin_move(run, ITEMS), Session::open(run, CLIENTS));
        let [moving, staying] = ["hot/1", "hot/2"].map(|set| keys_of(run, &mut admin, set, "100, 130").remove(0));
        writer.ok(run, &format!("begin isolation level read committed; insert into item values ({staying}, 1)"));
        run_until_percent(run, &mut admin, 50);
        writer.ok(run, &format!("insert into item values ({moving}, 1)"));
        run.run_for(3 * SECOND);
        assert!(percent(run, &mut admin) < 95, "the cursor has passed a writer");
        writer.ok(run, "commit");
        assert_eq!(finish(run, "{hot/2,hot/3}").ok(run, "select count(*) from item"), "92");
    });
}

#[test]
fn a_blocker_on_another_instance_is_shown() {
    scripted(swarm(), |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, ITEMS);
        run.run_for(2 * SECOND);
        let mut holder = Session::open(run, CLIENTS);
        let process = holder.ok(run, "select pg_backend_pid()");
        let assert_blocked = |run: &mut Run, admin: &mut Session, process: &str| {
            // The samples fall both within the attempts and between them.
            for _ in 0..8 {
                run.run_for(1300 * MILLI);
                let shown = admin.ok(run, "select distinct state, blocking_pids from cairn_share");
                assert_eq!(shown, format!("blocked,{{{process}}}"));
            }
        };
        // The beginning waits for a table lock, and a round for a cursor.
        let write = "begin isolation level read committed; update item set n = 2";
        holder.ok(run, write);
        run.set_weight("hot/1", 0);
        assert_blocked(run, &mut admin, &process);
        holder.ok(run, "commit");
        run_until_percent(run, &mut admin, 10);
        assert_eq!(admin.ok(run, "select distinct state, blocking_pids from cairn_share"), "moving,{}");
        holder.ok(run, write);
        assert_blocked(run, &mut admin, &process);

        // The end waits for a reader, and no longer for the writer.
        let mut reader = Session::open(run, CLIENTS);
        let process = reader.ok(run, "select pg_backend_pid()");
        reader.ok(run, "begin isolation level repeatable read read only; select count(*) from item");
        holder.ok(run, "commit");
        run.run_for(10 * SECOND);
        assert_blocked(run, &mut admin, &process);
        reader.ok(run, "commit");
        until_balanced(run);
    });
}

#[test]
pub(crate) fn older_snapshots_miss_no_moved_row() {
    scripted(swarm(), |run| {
        let mut admin = begin_move(run, ITEMS);
        let keys = keys_of(run, &mut admin, "hot/1", "1, 90").join(", ");
        let staying = keys_of(run, &mut admin, "hot/2", "1, 90").remove(0);
        let levels = ["repeatable read", "repeatable read", "serializable"];
        let [mut reader, one, another] = levels.map(|level| {
            let mut session = Session::open(run, COORDINATOR);
            session.ok(run, &format!("begin isolation level {level}; select n from item where id = {staying}"));
            session
        });
        // This keeps the serializable snapshot from advancing.
        admin.ok(run, &format!("update item set n = 2 where id = {staying}"));
        let now = percent(run, &mut admin);
        run_until_percent(run, &mut admin, now + 30);
        let query = format!("select id from item where id in ({keys}) order by 1");
        for mut writer in [one, another] {
            assert_eq!(writer.ask(run, &format!("{query} for update")), Err("40001".to_owned()), "missed rows");
            writer.ok(run, "rollback");
        }
        assert_eq!(reader.ok(run, &query), keys.replace(", ", ";"));
        assert_eq!(reader.ok(run, "select sum(n) from item"), "90");
    });
}

#[test]
fn overlapping_transactions_do_not_starve_a_move() {
    scripted(Swarm { rows_moved: 500, ..swarm() }, |run| {
        Session::open(run, COORDINATOR).ok(run, ITEMS);
        let world = run.world.clone();
        run.wait_for(async move {
            for _ in 0..3 {
                let mut client = world.session().await.expect("a session");
                let block = "begin isolation level read committed; select count(*) from item";
                let time = world.time.clone();
                tokio::task::spawn_local(async move {
                    while client.ask(block).await.is_ok() {
                        time.sleep(SECOND).await;
                        client.ask("commit").await.expect("a reader commits");
                    }
                });
                world.time.sleep(SECOND / 3).await;
            }
        });
        run.release("hot_1_1".to_owned());
        finish(run, "{hot/2,hot/3}");
    });
}

#[test]
fn a_move_survives_crashes_and_the_expulsion_of_a_destination() {
    scripted(swarm(), |run| {
        drop(begin_move(run, ITEMS));
        run.release("hot_3_1".to_owned());
        for (set, millis) in [("hot/1", 47), ("hot/3", 190), (COORDINATOR, 230), ("hot/2", 310)] {
            run.run_for(millis * MILLI);
            run.restart(set);
        }
        run.run_for(SECOND);
        assert_eq!(finish(run, "{hot/2}").ok(run, "select count(*), sum(id) from item"), "90,4095");
    });
}

/// No other client runs, so no statement may fail with 40001 either.
#[test]
fn statements_give_the_answers_of_undistributed_tables() {
    const TABLES: &str = "create table item (id int primary key, n int, code int unique) PLACED;
        create table part (id int references item on delete cascade on update cascade, n serial) PLACED;
        create table link (id int primary key, item int references item on delete set null) PLACED;
        insert into item select i, 0, i from generate_series(1, 240) i; insert into part values (null)";
    const STATEMENTS: [&str; 14] = [
        "update item set n = n + 1 where id = KEY returning n",
        "select n from item where id = KEY",
        "set local transaction_isolation = 'repeatable read'; update item set n = n + 1 where id % 50 = 0",
        "begin isolation level repeatable read read only; set local cairn.single_shard = on;
         select 1 / count(*) from item where id = KEY; commit",
        "insert into item values (KEY, 0, 0)",
        "insert into part values (KEY) returning n",
        "insert into link values (KEY + 1, KEY), (KEY, KEY + 1)",
        "insert into item values (-KEY, 0, KEY) on conflict (code) do update set n = item.n + 1 returning id",
        "merge into item using (values (KEY), (KEY + 500)) new (id) on item.id = new.id
         when matched then update set n = n + 1 when not matched then insert values (new.id, 0, new.id)",
        "select count(*), sum(item.n) from link join item on item.id = link.item left join part on part.id = item.id",
        "with gone as (delete from item where id = KEY returning *) insert into item select id + 2000, n from gone",
        "update item set id = KEY where id = KEY + 500 returning code",
        "create table tKEY (id int primary key references item) PLACED; insert into tKEY values (KEY)",
        "select count(*), sum(id), sum(n), (select count(item) from link), (select count(*) from part) from item",
    ];
    let placed = |text: &str| text.replace("PLACED", "distributed by (id) in tier hot");
    scripted(Swarm { rows_moved: 2, ..swarm() }, move |run| {
        let mut plain = Session::open(run, COORDINATOR);
        plain.ok(run, &format!("create schema plain; set search_path = plain; {}", TABLES.replace("PLACED", "")));
        let (mut admin, mut client) = (begin_move(run, &placed(TABLES)), Session::open(run, CLIENTS));
        let keys = keys_of(run, &mut admin, "hot/1", "1, 230");
        for key in [&keys[0], &keys[keys.len() - 1]] {
            for statement in STATEMENTS.map(|text| text.replace("KEY", key)) {
                let expected = plain.ask(run, &statement.replace("PLACED", ""));
                assert_eq!(expected.is_err(), statement.ends_with("0, 0)"), "{statement}: {expected:?}");
                assert_eq!(client.ask(run, &placed(&statement)), expected, "{statement}");
            }
        }
        assert_eq!(admin.ok(run, "check table item"), "");
        assert!(percent(run, &mut admin) < 95, "the move has ended too early");
        finish(run, "{hot/2,hot/3}");
        let late = format!("table t{}", keys[keys.len() - 1]);
        for query in [STATEMENTS[13], &late] {
            assert_eq!(client.ok(run, query), plain.ok(run, query));
        }
    });
}

const PLACES: &str = "select id, shard from generate_series(1, 90) id, cairn_locate('item', id) order by 1";

/// Waits until no table is moving or due to move, and checks that each row is on its owner.
fn until_balanced(run: &mut Run) -> Session {
    let mut admin = Session::open(run, COORDINATOR);
    let has_ended = (0..400).any(|_| {
        run.run_for(200 * MILLI);
        admin.ok(run, "select distinct state from cairn_share") == "balanced"
    });
    assert!(has_ended, "{}", admin.ok(run, "table cairn_share"));
    assert_eq!(admin.ok(run, "check table item"), "");
    admin
}

#[test]
fn a_move_can_be_cancelled_and_resumed_at_any_time() {
    scripted(Swarm { rows_moved: 8, ..swarm() }, |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, &format!("{ITEMS}; create table tag (id int, n int) distributed by (id) in tier hot"));
        admin.ok(run, "insert into tag select nullif(i % 7, 0), 1 from generate_series(1, 60) i");
        let (before, mut cancelled) = (admin.ok(run, PLACES), 0);
        for (round, millis) in (1..).step_by(90).enumerate() {
            run.set_weight("hot/3", 10);
            run.run_for(millis * MILLI);
            if admin.ok(run, "select distinct state from cairn_share") == "balanced" {
                break;
            }
            run.cancel_rebalancing();
            run.run_for(150 * MILLI);
            match round % 4 {
                1 => run.restart(["hot/1", "hot/3", COORDINATOR][round / 4 % 3]),
                2 => {
                    run.set_weight("hot/3", 10);
                    run.run_for(200 * MILLI);
                    run.set_weight("hot/3", 1);
                }
                _ => {}
            }
            admin = until_balanced(run);
            let totals = "select count(*), sum(id), (select count(*) from tag) from item";
            assert_eq!(admin.ok(run, totals), "90,4095,60");
            assert_eq!(admin.ok(run, "check table tag"), "");
            cancelled += usize::from(admin.ok(run, PLACES) == before);
            run.set_weight("hot/3", 1);
            admin = until_balanced(run);
        }
        assert!(cancelled >= 4, "only {cancelled} moves were cancelled");
    });
}

#[test]
fn a_cancellation_needs_no_destination_that_has_received_no_row() {
    scripted(swarm(), |run| {
        let (mut admin, mut writer) = (Session::open(run, COORDINATOR), Session::open(run, COORDINATOR));
        admin.ok(run, ITEMS);
        // The move's beginning waits for this lock, and its first round for the next one.
        admin.ok(run, "begin isolation level read committed; lock table item in row exclusive mode");
        run.set_weight("hot/3", 10);
        run.run_for(120 * MILLI);
        writer.send(run, "begin isolation level read committed; lock table item in share mode");
        run.run_for(10 * MILLI);
        admin.ok(run, "commit");
        writer.receive(run).expect("the lock is granted");
        assert_eq!(admin.ok(run, "select distinct percent from cairn_share where state <> 'pending'"), "0");
        run.kill("hot/3");
        run.cancel_rebalancing();
        run.run_for(50 * MILLI);
        writer.ok(run, "commit");
        run.run_for(20 * SECOND);
        assert_eq!(admin.ok(run, "select distinct buckets, state from cairn_share"), "1000,balanced");
    });
}

#[test]
fn older_snapshots_miss_no_returned_row() {
    scripted(swarm(), |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, &format!("{ITEMS}; create table other (id bigint) distributed by (id) in tier hot"));
        run.set_weight("hot/3", 10);
        run_until_percent(run, &mut admin, 60);
        run.cancel_rebalancing();
        let modes = ["repeatable read read only", "repeatable read", "serializable"];
        let [mut reader, one, another] = modes.map(|mode| {
            let mut session = Session::open(run, CLIENTS);
            session.ok(run, &format!("begin isolation level {mode}; select from other"));
            session
        });
        run.run_for(5 * SECOND);
        assert_eq!(reader.ok(run, "select count(*), sum(id) from item"), "90,4095");
        for mut writer in [one, another] {
            let found = writer.ask(run, "with rows as (update item set n = 2 returning 1) select count(*) from rows");
            assert!([Ok("90"), Err("40001")].contains(&found.as_deref().map_err(String::as_str)), "{found:?}");
            writer.ok(run, "rollback");
        }
        reader.ok(run, "commit");
        until_balanced(run);
    });
}

/// Follows the return of a cancelled move to its end.
fn assert_return_shows_progress(run: &mut Run, admin: &mut Session) {
    let counts = "select distinct percent, rows_scanned, rows_expected from cairn_share where rows_expected > 0";
    let mut samples: Vec<Vec<u32>> = Vec::new();
    for _ in 0..2000 {
        run.run_for(10 * MILLI);
        match admin.ok(run, counts).as_str() {
            "" if samples.is_empty() => {}
            "" => break,
            row => samples.push(row.split(',').map(|count| count.parse().expect("a number")).collect()),
        }
    }
    samples.dedup();
    assert!(samples.len() >= 3 && samples.is_sorted(), "{samples:?}");
    let (first, last) = (&samples[0], &samples[samples.len() - 1]);
    assert!(first[0] < 35 && last[0] > 65 && last[1] < last[2] && first[2] == last[2], "{samples:?}");
}

/// A move that begins during an upgrade has its position in the catalog, and no cursors.
#[test]
fn rows_with_any_key_return_with_and_without_cursors() {
    const TABLES: [(&str, &str); 3] = [
        ("id text collate \"en-x-icu\", n int", "chr(65 + i % 26 + 32 * (i % 2)) || i, i"),
        ("id numeric, n int", "nullif(i / 9, 3), nullif(i % 11, 0)"),
        ("id float8, n int", "case when i % 30 = 0 then 'NaN' else 45 - i::float8 end, i"),
    ];
    for coordinators in [Coordinators::Everywhere, Coordinators::Upgrading] {
        for (columns, row) in TABLES {
            scripted(Swarm { coordinators, ..swarm() }, move |run| {
                let mut admin = Session::open(run, COORDINATOR);
                admin.ok(run, &format!("create table item ({columns}) distributed by (id, n) in tier hot"));
                admin.ok(run, &format!("insert into item select {row} from generate_series(1, 120) i"));
                let all = "select id, n from item order by 1, 2";
                let before = (admin.ok(run, all), admin.ok(run, "table cairn_share"));
                run.set_weight("hot/3", 10);
                run_until_percent(run, &mut admin, 50);
                run.cancel_rebalancing();
                assert_return_shows_progress(run, &mut admin);
                let mut admin = until_balanced(run);
                assert_eq!((admin.ok(run, all), admin.ok(run, "table cairn_share")), before, "{columns}");
            });
        }
    }
}

#[test]
fn set_tier_back_cancels_a_move_between_tiers() {
    scripted(swarm(), |run| {
        let (mut admin, mut mover) = (Session::open(run, COORDINATOR), Session::open(run, COORDINATOR));
        admin.ok(run, ITEMS);
        let before = admin.ok(run, PLACES);
        mover.send(run, "alter table item set tier cold distributed by (id)");
        run_until_percent(run, &mut admin, 30);
        admin.ok(run, "alter table item set tier hot distributed by (id)");
        assert_eq!(mover.receive(run), Err("55000".to_owned()));
        assert_eq!(mover.ok(run, "select count(*) from item"), "90");
        let mut admin = until_balanced(run);
        assert_eq!(admin.ok(run, PLACES), before);
        assert_eq!(admin.ok(run, "select count(*), sum(id) from item"), "90,4095");
    });
}
