//! A participant's commit notification is delayed, while a reader and a later commit are sent to it.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, World, words};

const MESSAGE: u64 = MILLI;
/// Readers start up to this long before or after the first commit.
const AROUND: u64 = 10 * MESSAGE;

async fn session(world: &World, commands: &[&str]) -> Client {
    let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
    for command in commands {
        client.ask(command).await.expect(command);
    }
    client
}

/// Returns the changed rows seen by a reader that starts after `wait`. The reader has no connection to the participant
/// yet, so it is slower than the writers.
async fn race(world: Rc<World>, wait: u64) -> String {
    let tables = [
        "create table near (id int primary key)",
        "create table far (id int primary key, n int) in tier cold",
        "insert into far values (1, 0), (2, 0)",
    ];
    let mut second = session(&world, &tables).await;
    world.time.sleep(SECOND).await;
    let mut first =
        session(&world, &["begin", "insert into near values (1)", "update far set n = 1 where id = 1"]).await;
    let mut reader = session(&world, &[]).await;
    world.net.hold_up(Some(HoldUp { words: "\"DECIDE\"", time: SECOND }));
    let write = async {
        world.time.sleep(AROUND).await;
        first.ask("commit").await.expect("it commits");
        second.ask("update far set n = 1 where id = 2").await.expect("it commits");
    };
    let read = async {
        world.time.sleep(wait).await;
        reader.ask("select id from far where n = 1 order by id").await.expect("it is answered")
    };
    words(&tokio::join!(biased; write, read).1)
}

#[test]
fn reader_never_sees_only_the_later_commit() {
    let sees = |wait| {
        let swarm = Swarm { settles: 100 * MILLI, ..Swarm::fixed(1, MESSAGE, MESSAGE / 10) };
        scripted(swarm, move |run| run.wait_for(race(run.world.clone(), wait)).expect("the script finishes"))
    };
    let seen: Vec<String> = (0..=2 * AROUND).step_by(MESSAGE as usize / 2).map(sees).collect();
    assert!(!seen.iter().any(|rows| rows == "2"), "{seen:?}");
    assert!(
        seen[0].is_empty() && seen.iter().any(|rows| rows.starts_with('1')),
        "readers came before and after: {seen:?}"
    );
}
