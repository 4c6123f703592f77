//! How soon service returns after the faults of machines that keep running. The bounds are in simulated time.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::cluster::CLIENTS;
use cairn_sim_tiers::machine::Host;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, Swarm};
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, World};

/// A transaction that writes on both shards of the tier `hot`, to rows of its own.
const INSERT: &str = "insert into item select generate_series(1, 20)";

/// Runs a script with three replicas in each replica set, and with two and an arbiter.
fn in_both_layouts(script: impl Fn(&mut Run) + Clone + Send + 'static) {
    for has_arbiters in [false, true] {
        let (fixed, script) = (Swarm::fixed(2, MILLI, MILLI), script.clone());
        let swarm = Swarm {
            coordinators: Coordinators::Everywhere,
            forms_cold: true,
            replicates_primary: true,
            replicates_participants: true,
            has_sick_machines: true,
            measures_clocks: true,
            has_arbiters,
            skew: 0,
            settles: 2 * SECOND,
            moves: 2 * SECOND,
            ..fixed
        };
        scripted(swarm, move |run| {
            Session::open(run, COORDINATOR).ok(run, "create table item (id int) distributed by (id) in tier hot");
            run.run_for(3 * SECOND);
            assert!(time_to_serve(run) < SECOND);
            script(run);
            let torn = "select count(distinct n) from (select count(*) n from item group by id) counts";
            assert_eq!(Session::open(run, COORDINATOR).ok(run, torn), "1");
            assert!(run.world.violation().is_none(), "{:?}", run.world.violation());
        });
    }
}

/// Commits on one instance. Like an application with a timeout, it starts another attempt every half second.
async fn commit_on(world: Rc<World>, address: String) {
    let (sender, mut commits) = tokio::sync::mpsc::unbounded_channel();
    loop {
        let (net, address, sender) = (world.net.clone(), address.clone(), sender.clone());
        tokio::task::spawn_local(async move {
            Client::connect(&net, &address).await.ok()?.ask(INSERT).await.ok()?;
            sender.send(()).ok()
        });
        tokio::select! {
            biased;
            _ = commits.recv() => return,
            () = world.time.sleep(SECOND / 2) => {}
        }
    }
}

/// Returns the time until every instance has admitted a client and committed its transaction.
fn time_to_serve(run: &mut Run) -> u64 {
    let (world, began) = (run.world.clone(), run.world.time.now());
    let all = async move {
        let addresses = world.net.addresses(CLIENTS);
        assert!(addresses.len() >= 8, "{addresses:?}");
        let spawn = |address: String| tokio::task::spawn_local(commit_on(world.clone(), address));
        for client in Vec::from_iter(addresses.into_iter().map(spawn)) {
            client.await.expect("the client does not panic");
        }
        world.time.now() - began
    };
    run.wait_for(all).expect("service returns")
}

#[track_caller]
fn assert_within(seconds: u64, time: u64, what: &str) {
    println!("{what}: {} ms", time / MILLI);
    assert!(time <= seconds * SECOND, "{what}: {} ms", time / MILLI);
}

fn leader(run: &Run, set: &str) -> Rc<Host> {
    run.leader_host(set).expect("the replica set has a leader")
}

#[test]
fn a_leader_with_a_stalled_disk_hands_over() {
    in_both_layouts(|run| {
        for set in ["hot/2", COORDINATOR] {
            let (mut admin, old, began) = (Session::open(run, COORDINATOR), leader(run, set), run.world.time.now());
            run.stall_leader(set, 12 * SECOND);
            // Only a pending write shows the stall.
            admin.send(run, if set == COORDINATOR { "create table note (id int)" } else { INSERT });
            assert_within(5, time_to_serve(run), set);
            run.run_for((began + 5 * SECOND).saturating_sub(run.world.time.now()));
            assert_ne!(leader(run, set).name, old.name);
            assert_within(1, time_to_serve(run), "under the next leader");
            run.run_for(10 * SECOND);
        }
    });
}

fn commit_time(run: &mut Run, session: &mut Session) -> u64 {
    let began = run.world.time.now();
    session.ok(run, INSERT);
    run.world.time.now() - began
}

#[test]
fn commits_are_fast_again_after_a_clock_jump() {
    in_both_layouts(|run| {
        let mut session = Session::open(run, COORDINATOR);
        let usual = commit_time(run, &mut session);
        // The guard ignores one machine's step. One on all machines reaches the timestamps.
        for hosts in [vec![leader(run, "hot/1")], vec![leader(run, COORDINATOR)], run.hosts()] {
            let (count, end) = (hosts.len(), run.world.time.now() + 3 * SECOND);
            run.jump_clocks(hosts, 600, 3 * SECOND);
            while run.world.time.now() < end {
                let time = commit_time(run, &mut session);
                assert!(count > 1 || time <= 2 * usual, "{} ms during the jump", time / MILLI);
                run.run_for(200 * MILLI);
            }
            run.run_for((end + 5 * SECOND).saturating_sub(run.world.time.now()));
            let time = commit_time(run, &mut session);
            assert!(time <= 2 * usual, "{} ms after the jump of {count} clocks", time / MILLI);
        }
    });
}

#[test]
fn every_instance_serves_around_a_broken_link() {
    for (first, end) in [(0, 1), (1, 2), (0, 2)] {
        in_both_layouts(move |run| {
            for (set, other) in [(COORDINATOR, "hot/2"), ("hot/1", "hot/1")] {
                let one = leader(run, set);
                let follower = run.hosts().into_iter().find(|host| host.name.starts_with(set) && host.name != one.name);
                let other = if set == other { follower.expect("a follower") } else { leader(run, other) };
                let (what, began) = (format!("{} and {}", one.name, other.name), run.world.time.now());
                run.break_links(&[[one.clone(), other.clone()], [other, one]][first..end], 16 * SECOND);
                assert_within(10, time_to_serve(run), &what);
                // By now the leases from before the fault have expired.
                run.run_for((began + 12 * SECOND).saturating_sub(run.world.time.now()));
                assert_within(3, time_to_serve(run), "later");
                run.run_for(6 * SECOND);
            }
        });
    }
}

#[test]
fn service_returns_soon_after_a_long_partition() {
    in_both_layouts(|run| {
        // All machines from each other, the primary replica set from the rest, and the first member of each set.
        let layouts: [fn(usize) -> usize; 3] = [|at| at, |at| usize::from(at < 3), |at| usize::from(at % 3 == 0)];
        for side in layouts {
            let mut session = Session::open(run, COORDINATOR);
            session.ok(run, &format!("begin; {INSERT}"));
            run.partition(side, 30 * SECOND);
            session.send(run, "commit");
            run.run_for(30 * SECOND);
            assert_within(5, time_to_serve(run), "after the partition");
        }
    });
}

#[test]
fn a_commit_that_needs_an_unreachable_replica_set_ends() {
    in_both_layouts(|run| {
        for change in [INSERT, "alter table item add n int"] {
            let (mut session, hosts) = (Session::open(run, COORDINATOR), run.hosts());
            session.ok(run, &format!("begin; {change}"));
            let began = run.world.time.now();
            run.partition(|at| usize::from(hosts[at].name.starts_with("hot/2")), 15 * SECOND);
            assert!(session.ask(run, "commit").is_err(), "{change}");
            assert_within(12, run.world.time.now() - began, change);
            run.run_for((began + 15 * SECOND).saturating_sub(run.world.time.now()));
            assert_within(5, time_to_serve(run), "after the partition");
        }
    });
}

#[test]
fn a_session_on_an_isolated_catalog_leader_ends() {
    in_both_layouts(|run| {
        Session::open(run, COORDINATOR).ok(run, "create table note (id int)");
        let mut session = Session::open(run, &format!("hot/1#1{CLIENTS}"));
        session.ok(run, "begin; insert into note values (1)");
        let (hosts, old, began) = (run.hosts(), leader(run, COORDINATOR), run.world.time.now());
        run.partition(|at| usize::from(hosts[at].name == old.name), 15 * SECOND);
        assert!(session.ask(run, "commit").is_err());
        assert_within(12, run.world.time.now() - began, "the error");
        run.run_for((began + 15 * SECOND).saturating_sub(run.world.time.now()));
        assert_within(5, time_to_serve(run), "after the partition");
    });
}
