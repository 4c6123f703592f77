//! A table comes to a cluster at the very moment at which that leaves.

use std::collections::BTreeSet;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::MILLI;
use cairn_sim_tiers::world::HOME;

const WRITE: u64 = 10 * MILLI;

/// A statement brings a table to a tier so long after its only cluster was told to go. The statement's SQLSTATE, or that of a later write.
fn error_after(delay: u64, table: &'static str, statement: &'static str) -> Option<String> {
    let swarm = Swarm { moves: MILLI, ..Swarm::fixed(1, 0, WRITE) };
    scripted(swarm, move |run| {
        let world = run.world.clone();
        let prepare = async move {
            let mut client = Client::connect(&world.net, HOME).await.expect("it is there");
            client.ask("create table old (id int primary key)").await.expect("a table");
            client
        };
        let (mut client, world) = (run.wait_for(prepare).expect("it ends"), run.world.clone());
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
        run.wait_for(race).expect("it ends").err().map(|trouble| trouble.state().to_owned())
    })
}

#[test]
fn the_cluster_stays_for_the_table_or_the_statement_is_refused() {
    for (table, statement) in [
        ("new", "create table new (id int primary key) in tier hot"),
        ("new", "create table new in tier hot as select 1 as id"),
        ("old", "alter table old set tier hot"),
    ] {
        let errors: BTreeSet<_> = (0..10).map(|step| error_after(step * WRITE / 2, table, statement)).collect();
        // It comes in time, or the tier has no instances.
        assert_eq!(errors, [None, Some("55000".to_owned())].into(), "{statement}");
    }
}
