//! What statements about other clusters cost, where messages and writes of a log take fixed times and nothing else takes any.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{HOME, World};

const WRITE: u64 = 10 * MILLI;
/// As in the server.
const SETTLES: u64 = 2 * SECOND;
const TRANSFERS: usize = 100;

/// Makes accounts. Answers a session, and an account of each of the two clusters.
async fn accounts(world: Rc<World>) -> (Client, [u32; 2]) {
    let mut client = Client::connect(&world.net, HOME).await.expect("it is there");
    let create = "create table account (id int primary key, balance int) distributed by (id) in tier hot";
    client.ask(create).await.expect("a table");
    client.ask("insert into account select generate_series(1, 20), 0").await.expect("rows");
    let mut ids = [0; 2];
    for id in 1..=20 {
        let plan = client.ask(&format!("explain select * from account where id = {id}")).await.expect("a plan");
        ids[usize::from(format!("{plan:?}").contains("hot/2"))] = id;
    }
    assert!(!ids.contains(&0), "each cluster has some");
    // What is left to do of all that is not counted.
    world.time.sleep(10 * SECOND).await;
    (client, ids)
}

/// Transfers, each when the logs are idle again. Answers how long they took.
async fn transfers(world: Rc<World>, mut client: Client, [from, to]: [u32; 2]) -> Vec<u64> {
    let mut times = Vec::new();
    for level in ["serializable", "read committed"].iter().cycle().take(TRANSFERS) {
        let began = world.time.now();
        for statement in [
            format!("begin isolation level {level}"),
            format!("update account set balance = balance - 1 where id = {from}"),
            format!("update account set balance = balance + 1 where id = {to}"),
            "commit".to_owned(),
        ] {
            client.ask(&statement).await.expect("nothing is in its way");
        }
        times.push(world.time.now() - began);
        world.time.sleep(10 * WRITE).await;
    }
    times
}

fn two_clusters(message: u64) -> Swarm {
    Swarm { settles: SETTLES, ..Swarm::fixed(2, message, WRITE) }
}

#[test]
fn a_query_of_one_cluster_goes_there_and_back_once() {
    const MESSAGE: u64 = MILLI;
    scripted(two_clusters(MESSAGE), |run| {
        let (mut client, [id, _]) = run.wait_for(accounts(run.world.clone())).expect("it ends");
        let world = run.world.clone();
        let query = async move {
            let began = world.time.now();
            client.ask(&format!("select balance from account where id = {id}")).await.expect("a row");
            world.time.now() - began
        };
        // Two of them are the client's.
        assert_eq!(run.wait_for(query).expect("it ends"), 4 * MESSAGE);
    });
}

#[test]
fn a_transfer_waits_for_one_write_and_leaves_two_records_on_each_cluster() {
    scripted(two_clusters(0), |run| {
        let records = |run: &Run| [HOME, "hot/1", "hot/2"].map(|cluster| run.records(cluster).expect("it is there"));
        let (client, ids) = run.wait_for(accounts(run.world.clone())).expect("it ends");
        let (before, began) = (records(run), run.world.time.now());
        let mut times = run.wait_for(transfers(run.world.clone(), client, ids)).expect("they end");
        let after = records(run);
        let [home, one, other] = [0, 1, 2].map(|at| after[at] - before[at]);
        times.sort_unstable();
        let (median, longest) = (times[TRANSFERS / 2], times[TRANSFERS - 1]);
        println!("{TRANSFERS} transfers: {one} and {other} records, {home} at home; {median} ns, {longest} at most");
        assert_eq!(median, WRITE);
        // Each look whether something is to be settled forgets all that have ended, with up to two records. A transfer may have to wait
        // for one of these.
        let looks = (run.world.time.now() - began).div_ceil(SETTLES) as usize;
        let allowed = 2 * TRANSFERS..=2 * TRANSFERS + 2 * looks;
        assert!([home, one, other].iter().all(|records| allowed.contains(records)), "{allowed:?}");
        assert!(longest <= 2 * WRITE, "{longest}");
    });
}
