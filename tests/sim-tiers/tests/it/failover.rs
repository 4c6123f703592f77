//! A leader fails at each step of a distributed commit, in each of the ways that the simulator knows.

use std::collections::BTreeSet;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::ClientError;
use cairn_sim_tiers::cluster::CATALOG_PARTICIPANTS;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::run::{LeaderFault, Run};
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, Swarm};
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, words};

/// Runs a command in a new session.
fn ask(run: &mut Run, command: &str) -> String {
    let (world, text) = (run.world.clone(), command.to_owned());
    let rows = run.wait_for(async move { world.session().await?.ask(&text).await });
    words(&rows.expect("the script finishes").expect(command))
}

/// Inserts `id` on two replica sets, and makes a leader fail `id` milliseconds after the client has sent COMMIT.
fn interrupted_commit(run: &mut Run, id: u64, replica_set: &str, fault: LeaderFault) -> Result<(), ClientError> {
    let world = run.world.clone();
    let begin = async move {
        let mut client = world.session().await?;
        client.ask(&format!("begin; insert into one values ({id}); insert into other values ({id})")).await?;
        let start = world.time.now() + SECOND;
        let commit = tokio::task::spawn_local(async move {
            world.time.until(start).await;
            client.ask("commit").await.map(drop)
        });
        Ok::<_, ClientError>((start, commit))
    };
    let (start, commit) = run.wait_for(begin).expect("the script finishes").expect("the transaction begins");
    run.run_for(start + id * MILLI - run.world.time.now());
    run.fail_leader(replica_set, fault);
    run.run_for(6 * SECOND);
    run.wait_for(commit).expect("the client gets a response").expect("nothing panics")
}

fn commits_are_atomic(replica_set: &'static str) {
    let fixed = Swarm { settles: 2 * SECOND, moves: 2 * SECOND, ..Swarm::fixed(0, MILLI, MILLI) };
    for fault in LeaderFault::ALL {
        scripted(Swarm { replicates_primary: true, replicates_participants: true, ..fixed.clone() }, move |run| {
            ask(run, "create table one (id int primary key); create table other (id int primary key) in tier cold");
            let mut outcomes = BTreeSet::new();
            for id in 0..14 {
                let response = interrupted_commit(run, id, replica_set, fault);
                let rows =
                    ask(run, &format!("select count(*) from (table one union all table other) t where id = {id}"));
                let allowed: &[&str] = match &response {
                    Ok(()) => &["2"],
                    Err(error) if ["", "40003"].contains(&error.state()) => &["0", "2"],
                    Err(_) => &["0"],
                };
                assert!(allowed.contains(&rows.as_str()), "{fault:?} after {id} ms: {response:?} left {rows} rows");
                outcomes.insert(rows);
            }
            assert_eq!(outcomes.len(), 2, "{fault:?} came both before and after the commit point");
            assert!(run.world.violation().is_none(), "{:?}", run.world.violation());
        });
    }
}

#[test]
fn commit_is_atomic_when_the_coordinator_is_replaced() {
    commits_are_atomic(COORDINATOR);
}

#[test]
fn commit_is_atomic_when_a_participant_is_replaced() {
    commits_are_atomic("cold");
}

fn cluster() -> Swarm {
    let fixed = Swarm { settles: 2 * SECOND, moves: 2 * SECOND, ..Swarm::fixed(1, MILLI, MILLI) };
    Swarm { coordinators: Coordinators::Everywhere, forms_cold: true, ..fixed }
}

const TABLES: &str = "create table near (id int); create table far (id int) in tier cold;
    create table item (id int primary key) distributed by (id) in tier hot";

/// The statement waits for DDL that is in doubt there. It has no connection whose end would stop it, and its table lock
/// would block further DDL for ever.
#[test]
fn a_statement_that_waits_on_a_deposed_own_shard_ends() {
    scripted(Swarm { replicates_participants: true, ..cluster() }, |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, TABLES);
        run.run_for(SECOND);
        let mut reader = Session::open(run, "hot/1#1 clients");
        reader.ok(run, "select from item where id = 1");
        // Neither the coordinator nor the shard's own resolver gets the outcome through.
        run.world.net.delay_requests("hot/1", Some(HoldUp { words: "\"DECIDE\"", time: 5 * SECOND }));
        run.world.net.delay_requests(CATALOG_PARTICIPANTS, Some(HoldUp { words: "", time: 5 * SECOND }));
        admin.ok(run, "alter table item add m int");
        reader.send(run, "select m from item where id = 1");
        run.run_for(50 * MILLI);
        run.fail_leader("hot/1", LeaderFault::Transfer);
        run.world.net.delay_requests("hot/1", None);
        assert_eq!(reader.receive(run), Err("40001".to_owned()));
        admin.ok(run, "alter table item add n int");
    });
}

/// A failed move discards the savepoints. Clients retry 40001, but not the 3B001 of a missing savepoint.
#[test]
fn rollback_to_a_savepoint_reports_a_failed_move() {
    scripted(cluster(), |run| {
        Session::open(run, COORDINATOR).ok(run, TABLES);
        run.run_for(SECOND);
        let mut client = Session::open(run, "hot/1 clients");
        client.ok(run, "begin; insert into item values (1)");
        client.ok(run, "savepoint early");
        // The instance gets no lease from the next leader, so the session moves there with outdated table locks.
        run.world.net.delay_requests("hot/1 leases", Some(HoldUp { words: "", time: 60 * SECOND }));
        run.restart(COORDINATOR);
        run.run_for(12 * SECOND);
        client.send(run, "rollback to early");
        assert_eq!(client.receive(run), Err("40001".to_owned()));
    });
}
