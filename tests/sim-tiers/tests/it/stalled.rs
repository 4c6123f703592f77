//! One replica set's log stalls while the others continue.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{HOME, World, words};

/// Long enough for any statement that does not need the stalled log.
const WHILE: u64 = 100 * MILLI;

fn story(script: impl FnOnce(&mut Run) + Send + 'static) {
    scripted(Swarm { settles: WHILE, ..Swarm::fixed(1, 0, MILLI) }, script);
}

/// Runs the commands in a new session and returns their results, or `None` if they take longer than `WHILE`.
fn say(run: &mut Run, commands: &'static [&'static str]) -> Option<Vec<String>> {
    let (world, time) = (run.world.clone(), run.world.time.clone());
    let told = async move {
        let session = tokio::task::spawn_local(session(world, commands));
        tokio::select! {
            biased;
            told = session => Some(told.expect("nothing panics")),
            () = time.sleep(WHILE) => None,
        }
    };
    run.wait_for(told).expect("the script finishes")
}

async fn session(world: Rc<World>, commands: &[&str]) -> Vec<String> {
    let mut client = Client::connect(&world.net, HOME).await.expect("the replica set is running");
    let mut told = Vec::new();
    for command in commands {
        told.push(client.ask(command).await.map_or_else(|trouble| trouble.to_string(), |rows| words(&rows)));
    }
    told
}

#[test]
fn a_number_in_a_row_is_not_handed_out_again() {
    const INSERT: &[&str] = &["insert into t default values"];
    story(|run| {
        say(run, &["create table t (id serial primary key) in tier cold"]).expect("a table");
        run.stall(HOME, SECOND);
        // The first insert reserves sequence values, and the second finds them reserved.
        say(run, INSERT);
        say(run, INSERT);
        run.restart(HOME);
        for _ in 0..2 {
            assert_eq!(say(run, INSERT), Some(vec![String::new()]));
        }
    });
}

#[test]
fn nothing_stays_of_a_row_that_never_was() {
    for copy in [
        &["begin isolation level read committed", "insert into copy select * from source", "commit"][..],
        &["begin isolation level repeatable read", "insert into copy select * from source", "commit"],
        &["begin isolation level read committed", "insert into copy select max(id) from source group by id", "commit"],
        &["set default_transaction_isolation = 'read committed'", "insert into copy select * from source"],
        &["insert into copy select * from source"],
    ] {
        story(move |run| {
            say(run, &["create table source (id int)", "create table copy (id int) in tier cold"]).expect("tables");
            run.stall(HOME, SECOND);
            say(run, &["insert into source values (1)"]);
            say(run, copy);
            run.restart(HOME);
            assert_eq!(say(run, &["table source", "table copy"]), Some(vec![String::new(); 2]), "{copy:?}");
        });
    }
}

#[test]
fn who_comes_later_sees_no_less() {
    story(|run| {
        let make = &["create table t (id int primary key, n int) in tier cold", "insert into t values (1, 0)"];
        say(run, make).expect("a table");
        run.stall("cold", SECOND);
        say(run, &["update t set n = 1 where id = 1"]);
        let seen = say(run, &["begin isolation level repeatable read", "select n from t where id = 1"]);
        assert_eq!(seen, Some(vec![String::new(), "1".to_owned()]));
        // Returning the old value would order this reader before the earlier one, and thus before everything that the
        // earlier one missed on other replica sets.
        assert_eq!(say(run, &["select n from t where id = 1"]), None);
    });
}
