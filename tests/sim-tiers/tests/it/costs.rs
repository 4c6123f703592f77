//! Round trips and log writes of distributed statements, measured with fixed network and log latencies and no other
//! delays.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, World};

const WRITE: u64 = 10 * MILLI;
/// The server's interval for resolving in-doubt transactions.
const SETTLES: u64 = 2 * SECOND;
/// The server's delay before it removes decision rows.
const SWEEP_DELAY: u64 = 500 * MILLI;
const TRANSFERS: usize = 100;

/// Creates accounts. Returns a session and one account id on each of the two replica sets.
async fn accounts(world: Rc<World>) -> (Client, [u32; 2]) {
    let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
    let create = "create table account (id int primary key, balance int) distributed by (id) in tier hot";
    client.ask(create).await.expect("a table");
    client.ask("insert into account select generate_series(1, 20), 0").await.expect("rows");
    let mut ids = [0; 2];
    for id in 1..=20 {
        let plan = client.ask(&format!("explain select * from account where id = {id}")).await.expect("a plan");
        ids[usize::from(format!("{plan:?}").contains("hot/2"))] = id;
    }
    assert!(!ids.contains(&0), "each replica set has an account");
    // Let the setup's background work finish, so that it is not counted.
    world.time.sleep(10 * SECOND).await;
    (client, ids)
}

/// Runs transfers, each when the logs are idle again, and returns their latencies.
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
            client.ask(&statement).await.expect("the statement has no conflict");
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
fn single_shard_query_takes_one_round_trip() {
    const MESSAGE: u64 = MILLI;
    scripted(two_clusters(MESSAGE), |run| {
        let (mut client, [id, _]) = run.wait_for(accounts(run.world.clone())).expect("the script finishes");
        let world = run.world.clone();
        let query = async move {
            let began = world.time.now();
            client.ask(&format!("select balance from account where id = {id}")).await.expect("a row");
            world.time.now() - began
        };
        // Two of the four messages are between the client and the coordinator.
        assert_eq!(run.wait_for(query).expect("the script finishes"), 4 * MESSAGE);
    });
}

#[test]
fn transfer_waits_for_one_write_and_logs_two_records_per_replica_set() {
    scripted(two_clusters(0), |run| {
        let records = |run: &Run| {
            [COORDINATOR, "hot/1", "hot/2"].map(|cluster| run.records(cluster).expect("the replica set is running"))
        };
        let (client, ids) = run.wait_for(accounts(run.world.clone())).expect("the script finishes");
        let (before, began) = (records(run), run.world.time.now());
        let mut times = run.wait_for(transfers(run.world.clone(), client, ids)).expect("the transfers finish");
        let after = records(run);
        let [home, one, other] = [0, 1, 2].map(|at| after[at] - before[at]);
        times.sort_unstable();
        let (median, longest) = (times[TRANSFERS / 2], times[TRANSFERS - 1]);
        println!(
            "{TRANSFERS} transfers: {one} and {other} records, {home} on the coordinator; {median} ns, {longest} at most"
        );
        assert_eq!(median, WRITE);
        // Each sweep removes the finished transactions with one record. A transfer may have to wait for that write.
        let elapsed = run.world.time.now() - began;
        let sweeps = (elapsed.div_ceil(SWEEP_DELAY) + elapsed.div_ceil(SETTLES)) as usize;
        let allowed = 2 * TRANSFERS..=2 * TRANSFERS + sweeps;
        assert!([one, other].iter().all(|records| allowed.contains(records)), "{allowed:?}");
        assert_eq!(home, 0);
        assert!(longest <= 2 * WRITE, "{longest}");
    });
}
