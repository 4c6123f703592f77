//! Races between removing a replica set and placing a table or committing a transaction on it.

use std::collections::BTreeSet;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, words};

const WRITE: u64 = 10 * MILLI;

/// Runs a statement that places a table in a tier, `delay` after the tier's only replica set was expelled. Returns the
/// SQLSTATE of the statement or of a later insert.
fn error_after(delay: u64, table: &'static str, statement: &'static str) -> Option<String> {
    let swarm = Swarm { moves: MILLI, ..Swarm::fixed(1, 0, WRITE) };
    scripted(swarm, move |run| {
        let world = run.world.clone();
        let prepare = async move {
            let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
            client.ask("create table old (id int primary key)").await.expect("a table");
            client
        };
        let (mut client, world) = (run.wait_for(prepare).expect("the script finishes"), run.world.clone());
        run.release("hot_1_1".to_owned());
        let race = async move {
            world.time.sleep(delay).await;
            let answer = client.ask(statement).await;
            world.time.sleep(20 * WRITE).await;
            match answer {
                Ok(_) => client.ask(&format!("insert into {table} values (7)")).await,
                refused => refused,
            }
        };
        run.wait_for(race).expect("the script finishes").err().map(|error| error.state().to_owned())
    })
}

#[test]
fn new_table_keeps_its_replica_set_or_is_rejected() {
    for (table, statement) in [
        ("new", "create table new (id int primary key) in tier hot"),
        ("new", "create table new in tier hot as select 1 as id"),
        ("old", "alter table old set tier hot"),
    ] {
        let errors: BTreeSet<_> = (0..10).map(|step| error_after(step * WRITE / 2, table, statement)).collect();
        // Either the statement comes in time, or the tier has no instances.
        assert_eq!(errors, [None, Some("55000".to_owned())].into(), "{statement}");
    }
}

/// A transaction holds a snapshot on a replica set whose tables it does not use, so that replica set can be removed.
/// The coordinator then crashes during the commit.
#[test]
fn prepared_transaction_does_not_wait_for_a_removed_replica_set() {
    const TABLES: &str = "create table spread (id int primary key, n int unique) distributed by (id) in tier hot; \
                          create table far (id int primary key) in tier cold";
    let seen = scripted(Swarm { moves: MILLI, settles: WRITE, ..Swarm::fixed(2, 0, MILLI) }, |run| {
        let world = run.world.clone();
        let begin = async move {
            let mut client = Client::connect(&world.net, COORDINATOR).await?;
            client.ask(TABLES).await?;
            world.time.sleep(SECOND).await;
            client.ask("begin isolation level repeatable read; insert into far values (1)").await.map(|_| client)
        };
        let mut client = run.wait_for(begin).expect("the script finishes").expect("it begins");
        run.stall("cold", 3 * SECOND);
        run.wait_for(async move { drop(tokio::task::spawn_local(async move { client.ask("commit").await })) });
        run.release("hot_2_1".to_owned());
        let time = run.world.time.clone();
        run.wait_for(async move { time.sleep(2 * SECOND).await });
        run.restart(COORDINATOR);
        let world = run.world.clone();
        let look = async move {
            world.time.sleep(3 * SECOND).await;
            let mut client = Client::connect(&world.net, COORDINATOR).await?;
            client.ask("insert into far values (2)").await?;
            client.ask("select clusters from cairn_table where tablename = 'spread'").await
        };
        run.wait_for(look).expect("the script finishes").map(|rows| words(&rows))
    });
    assert_eq!(seen, Ok("{hot/1}".to_owned()));
}
