//! Commits, deadlocks and failures with a coordinator on every instance.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, Swarm};
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;
use cairn_sql_session::ShardCounter;

const SHARDS: [&str; 3] = ["hot/1", "hot/2", "hot/3"];
const BEGIN: &str = "begin isolation level read committed";
const WRITE: u64 = 100 * MILLI;

/// Runs a scenario. For each shard, it receives a client of that instance and an update of a row there.
fn scenario(script: fn(&mut Run, [Session; 3], [String; 3])) {
    let fixed = Swarm { settles: 2 * SECOND, moves: 2 * SECOND, ..Swarm::fixed(3, 0, WRITE) };
    scripted(Swarm { coordinators: Coordinators::Everywhere, forms_cold: true, ..fixed }, move |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, "create table t (id int primary key, n int) distributed by (id) in tier hot");
        admin.ok(run, "insert into t select generate_series(1, 30), 0");
        let ids = SHARDS.map(|shard| Session::open(run, shard).ok(run, "select min(id) from t"));
        run.run_for(3 * SECOND);
        let clients = SHARDS.map(|shard| Session::open(run, &format!("{shard} clients")));
        script(run, clients, ids.map(|id| format!("update t set n = n + 1 where id = {id}")));
        assert_eq!(run.world.total(ShardCounter::Handovers), 0);
    });
}

fn begin(run: &mut Run, client: &mut Session, updates: &[String]) {
    client.ok(run, BEGIN);
    for update in updates {
        client.ok(run, update);
    }
}

/// Returns the simulated time that a command takes.
fn time_of(run: &mut Run, client: &mut Session, command: &str) -> u64 {
    let began = run.world.time.now();
    client.ok(run, command);
    run.world.time.now() - began
}

#[test]
fn transfer_takes_one_log_wait_while_the_catalog_shard_is_paused() {
    scenario(|run, [mut client, ..], updates| {
        let records = |run: &Run| SHARDS.map(|shard| run.records(shard).expect("the shard runs"));
        let before = records(run);
        let added = |run: &Run| [0, 1, 2].map(|at| records(run)[at] - before[at]);
        run.set_paused(COORDINATOR, true);
        begin(run, &mut client, &updates[..2]);
        assert_eq!(time_of(run, &mut client, "commit") / WRITE, 1);
        assert_eq!(added(run), [2, 2, 0]);
        run.run_for(2 * SECOND);
        assert_eq!(added(run), [3, 3, 0], "the decision rows are removed");
        assert_eq!(client.ok(run, "select sum(n) from t"), "2");
    });
}

#[test]
fn deadlock_of_three_coordinators_has_one_victim() {
    scenario(|run, mut clients, updates| {
        for (client, update) in clients.iter_mut().zip(updates.chunks(1)) {
            begin(run, client, update);
        }
        for (client, update) in clients.iter_mut().zip(updates.iter().cycle().skip(1)) {
            client.send(run, &format!("{update}; commit"));
        }
        let errors: Vec<String> = clients.iter_mut().filter_map(|client| client.receive(run).err()).collect();
        assert_eq!(errors, ["40P01"]);
    });
}

#[test]
fn dead_coordinator_loses_its_locks_within_two_seconds() {
    scenario(|run, [mut blocker, mut other, mut dead], updates| {
        // Its participant waits for a lock, and so does not read from its connection.
        let last = Session::open(run, SHARDS[0]).ok(run, "select max(id) from t");
        let blocked = [format!("update t set n = 7 where id = {last}")];
        begin(run, &mut blocker, &blocked);
        begin(run, &mut dead, &updates[..1]);
        dead.send(run, &blocked[0]);
        run.run_for(SECOND);
        run.kill(SHARDS[2]);
        assert!(time_of(run, &mut other, &updates[0]) < 2 * SECOND);
    });
}

#[test]
fn frozen_coordinator_loses_its_locks_within_twelve_seconds() {
    scenario(|run, [mut other, _, mut frozen], updates| {
        begin(run, &mut frozen, &updates[..2]);
        // An idle transaction survives for as long as the heartbeats continue.
        run.run_for(30 * SECOND);
        run.set_paused(SHARDS[2], true);
        let time = time_of(run, &mut other, &updates[0]);
        assert!((7 * SECOND..12 * SECOND).contains(&time), "{time}");
        run.set_paused(SHARDS[2], false);
        assert!(frozen.ask(run, "commit").is_err());
        assert_eq!(other.ok(run, "select sum(n) from t"), "1");
    });
}

#[test]
fn participants_finish_the_commit_of_a_frozen_coordinator() {
    scenario(|run, [mut other, _, mut frozen], updates| {
        run.set_paused(COORDINATOR, true);
        begin(run, &mut frozen, &updates[..2]);
        run.world.net.delay_requests(SHARDS[1], Some(HoldUp { words: "PREPARE", time: SECOND }));
        frozen.send(run, "commit");
        run.run_for(WRITE);
        run.set_paused(SHARDS[2], true);
        assert!(time_of(run, &mut other, &updates[0]) < 2 * SECOND);
        run.set_paused(SHARDS[2], false);
        assert_eq!(frozen.receive(run), Ok(String::new()));
        assert_eq!(other.ok(run, "select sum(n) from t"), "3");
    });
}

#[test]
fn abort_is_reported_after_remote_locks_are_released() {
    const ERROR: &str = "select 1 / (random() * 0)";
    scenario(|run, [mut client, mut other, _], updates| {
        let lock = updates[1].replace("update t set n = n + 1", "select n from t") + " for update nowait";
        run.world.net.delay_requests(SHARDS[1], Some(HoldUp { words: "ROLLBACK", time: SECOND }));
        for commands in [&["rollback"][..], &[ERROR], &["savepoint s", ERROR, "commit"]] {
            begin(run, &mut client, &updates[1..2]);
            for command in commands {
                assert_eq!(client.ask(run, command).is_err(), *command == ERROR);
            }
            assert_eq!(other.ok(run, &lock), "0");
            client.ok(run, "rollback");
        }
    });
}

/// A global table without a primary key has no replicas, so a block that reads it moves to the catalog shard.
#[test]
fn handed_over_block_reads_global_tables_at_the_time_of_its_shards() {
    scripted(Swarm { coordinators: Coordinators::Everywhere, forms_cold: true, ..Swarm::fixed(3, 0, MILLI) }, |run| {
        let mut writer = Session::open(run, COORDINATOR);
        writer.ok(run, "create table t (id int primary key, n int) distributed by (id) in tier hot");
        writer.ok(run, "create table g (n int) distributed globally");
        writer.ok(run, "insert into t select generate_series(1, 30), 0; insert into g values (0)");
        run.run_for(3 * SECOND);
        let changes = [
            ("update g set n = n + 1", Ok("1")),
            ("update g set n = n + 1; update t set n = n + 1 where id = 1", Err("40001")),
        ];
        for (handovers, (change, expected)) in (1..).zip(changes) {
            let mut reader = Session::open(run, &format!("{} clients", SHARDS[0]));
            reader.ok(run, "begin isolation level serializable");
            assert_eq!(reader.ok(run, "select sum(n) from t"), "0");
            writer.ok(run, change);
            assert_eq!(reader.ask(run, "select n from g").as_deref().map_err(String::as_str), expected, "{change}");
            reader.ok(run, "commit");
            assert_eq!(run.world.total(ShardCounter::Handovers), handovers);
        }
    });
}
