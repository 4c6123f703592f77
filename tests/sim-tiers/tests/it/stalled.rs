//! One replica set's log stalls while the others continue.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, World, words};
use cairn_sql_session::ShardCounter;

/// Long enough for any statement that does not need the stalled log.
const TIMEOUT: u64 = 100 * MILLI;

fn run_scenario(script: impl FnOnce(&mut Run) + Send + 'static) {
    scripted(Swarm { settles: TIMEOUT, ..Swarm::fixed(1, 0, MILLI) }, script);
}

/// Runs the commands in a new session and returns their results, or `None` if they take longer than `TIMEOUT`.
fn say(run: &mut Run, commands: &'static [&'static str]) -> Option<Vec<String>> {
    let (world, time) = (run.world.clone(), run.world.time.clone());
    let results = async move {
        let session = tokio::task::spawn_local(session(world, commands));
        tokio::select! {
            biased;
            results = session => Some(results.expect("nothing panics")),
            () = time.sleep(TIMEOUT) => None,
        }
    };
    run.wait_for(results).expect("the script finishes")
}

async fn session(world: Rc<World>, commands: &[&str]) -> Vec<String> {
    let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
    let mut results = Vec::new();
    for command in commands {
        results.push(client.ask(command).await.map_or_else(|error| error.to_string(), |rows| words(&rows)));
    }
    results
}

#[test]
fn stored_sequence_value_is_not_reissued() {
    const INSERT: &[&str] = &["insert into t default values"];
    run_scenario(|run| {
        say(run, &["create table t (id serial primary key) in tier cold"]).expect("a table");
        run.stall(COORDINATOR, SECOND);
        // The first insert reserves sequence values, and the second finds them reserved.
        say(run, INSERT);
        say(run, INSERT);
        run.restart(COORDINATOR);
        for _ in 0..2 {
            assert_eq!(say(run, INSERT), Some(vec![String::new()]));
        }
    });
}

#[test]
pub(crate) fn copy_of_a_lost_row_does_not_survive() {
    for copy in [
        &["begin isolation level read committed", "insert into copy select * from source", "commit"][..],
        &["begin isolation level repeatable read", "insert into copy select * from source", "commit"],
        &["begin isolation level read committed", "insert into copy select max(id) from source group by id", "commit"],
        &["set default_transaction_isolation = 'read committed'", "insert into copy select * from source"],
        &["insert into copy select * from source"],
    ] {
        run_scenario(move |run| {
            say(run, &["create table source (id int)", "create table copy (id int) in tier cold"]).expect("tables");
            run.stall(COORDINATOR, SECOND);
            say(run, &["insert into source values (1)"]);
            say(run, copy);
            run.restart(COORDINATOR);
            assert_eq!(say(run, &["table source", "table copy"]), Some(vec![String::new(); 2]), "{copy:?}");
        });
    }
}

#[test]
fn later_reader_sees_what_an_earlier_one_saw() {
    run_scenario(|run| {
        let make = &["create table t (id int primary key, n int) in tier cold", "insert into t values (1, 0)"];
        say(run, make).expect("a table");
        run.stall("cold", SECOND);
        say(run, &["update t set n = 1 where id = 1"]);
        let seen = say(run, &["begin isolation level read committed", "select n from t where id = 1"]);
        assert_eq!(seen, Some(vec![String::new(), "1".to_owned()]));
        // Returning the old value would order this reader before the earlier one, and thus before everything that the
        // earlier one missed on other replica sets.
        assert_eq!(say(run, &["select n from t where id = 1"]), None);
    });
}

#[test]
fn reader_that_leaves_its_core_does_not_commit_a_lost_row() {
    const BEGIN: &str = "begin isolation level read committed";
    const READ: &str = "select n from t where id = 1";
    for reader in [
        &[BEGIN, READ, "commit"][..],
        &[BEGIN, READ, "insert into copy values (1)", "commit"],
        &[BEGIN, READ, "select n from t where id = 2", "select n from t where id = 3", "commit"],
    ] {
        scripted(Swarm { cores: 2, settles: TIMEOUT, ..Swarm::fixed(0, 0, MILLI) }, move |run| {
            let make = &[
                "create table t (id int primary key, n int) distributed by (id) in tier hot",
                "create table copy (n int)",
                "insert into t values (1, 0), (2, 0), (3, 0)",
            ];
            say(run, make).expect("tables");
            run.run_for(SECOND);
            let plan = say(run, &["explain select n from t where id = 1"]).expect("a plan");
            run.stall(if plan[0].contains("hot/1") { "hot/1" } else { "hot/2" }, SECOND);
            say(run, &["update t set n = 1 where id = 1"]);
            assert_eq!(say(run, &[BEGIN, READ]), Some(vec![String::new(), "1".to_owned()]));
            assert!(run.world.total(ShardCounter::ConnectionMoves) > 0);
            assert_eq!(say(run, reader), None, "{reader:?}");
            run.restart(COORDINATOR);
            assert_eq!(say(run, &[READ, "table copy"]), Some(vec!["0".to_owned(), String::new()]), "{reader:?}");
        });
    }
}
