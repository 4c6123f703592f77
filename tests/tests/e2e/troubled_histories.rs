//! Serializability of real processes under faults that the sharding simulator does not model: leader changes, followers
//! and multiple cores. Tables and rows move throughout. `CAIRN_ROUNDS` (1) sets the number of rounds.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use cairn_tests::faults::Faults;
use cairn_tests::lists::{ClientMix, Lists};
use cairn_tests::{Cluster, ENGINES, Server, number, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// Instances per replica set, including the primary one.
const REPLICAS: usize = 3;
const SETS: usize = 2;
/// Number of faults between two checks.
const FAULTS_PER_ROUND: usize = 3;

const CLIENT_MIXES: [ClientMix; 8] = [
    ClientMix::Anything,
    ClientMix::Anything,
    ClientMix::Anything,
    ClientMix::Anything,
    ClientMix::Autocommit(0, 0),
    ClientMix::Autocommit(0, 0),
    ClientMix::Autocommit(1, 30),
    ClientMix::Autocommit(1, 30),
];

/// A fault that hits several instances at once.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    /// A pause that may be shorter or longer than an election.
    Freeze,
    /// A clean shutdown.
    Terminate,
}

fn pause(rng: &mut StdRng, most_millis: u64) {
    thread::sleep(Duration::from_millis(rng.random_range(0..=most_millis)));
}

/// Configures an instance. The primary replica set comes first, then the replica sets of the tier `hot`. Clocks differ
/// by up to ten seconds.
fn prepare(instance: &mut Server, number: usize, rng: &mut StdRng) {
    match number {
        ..REPLICAS => instance.set_parameter("cluster.tier.hot.replication_factor", &REPLICAS.to_string()),
        _ => instance.set_parameter("instance.tier", "hot"),
    }
    Faults::new(instance);
    instance.set_environment("CLOCK_AHEAD", rng.random_range(0..=10).to_string());
}

fn start_clusters(rng: &mut StdRng) -> Cluster {
    let mut cluster = Cluster::default();
    for number in 0..REPLICAS * (1 + SETS) {
        let mut instance = cluster.another(REPLICAS);
        prepare(&mut instance, number, rng);
        cluster.admit(instance);
    }
    cluster.wait_until_healthy_but_for_clocks();
    cluster
}

/// Chooses the instances to hit: usually leaders, and sometimes random instances or all.
fn victims(cluster: &Cluster, rng: &mut StdRng) -> Vec<usize> {
    let (all, leaders): (Vec<usize>, _) = ((0..cluster.instances.len()).collect(), cluster.leaders());
    let (among, count) = match rng.random_range(0..10) {
        0 => (&all, all.len()),
        1..3 => (&all, rng.random_range(1..=4)),
        3..6 => (&leaders, rng.random_range(2..=3)),
        _ => (&leaders, 1),
    };
    among.choose_multiple(rng, count).copied().collect()
}

fn inject_fault(instances: &mut [Server], victims: &[usize], rng: &mut StdRng) {
    let fault = *[Fault::Kill, Fault::Freeze, Fault::Terminate].choose(rng).expect("the list is not empty");
    println!("{victims:?}: {fault:?}");
    let signal = match fault {
        Fault::Kill => libc::SIGKILL,
        Fault::Freeze => libc::SIGSTOP,
        Fault::Terminate => libc::SIGTERM,
    };
    victims.iter().for_each(|&victim| instances[victim].signal(signal));
    pause(rng, 4000);
    thread::scope(|scope| {
        // Restart them in parallel, because an instance may need the others to become ready.
        for (_, instance) in instances.iter_mut().enumerate().filter(|(number, _)| victims.contains(number)) {
            scope.spawn(move || match fault {
                Fault::Freeze => instance.signal(libc::SIGCONT),
                Fault::Kill | Fault::Terminate => instance.restart().expect("the instance restarts"),
            });
        }
    });
}

/// Migrates `list_2` between placements, and tables between engines. A failed migration leaves the table unchanged.
fn move_tables(lists: &Lists, places: &[&str], mut rng: StdRng, stop: &AtomicBool) {
    while !stop.load(Ordering::Relaxed) {
        let change = match rng.random_ratio(1, 4) {
            true => format!("list_{} set using {}", rng.random_range(1..=2), ENGINES[rng.random_range(0..2)]),
            false => format!("list_2 set tier {}", places.choose(&mut rng).expect("the list is not empty")),
        };
        if let Some(mut client) = lists.connect(&mut rng)
            && let Err(failure) = client.query(&format!("alter table {change}"))
        {
            println!("{change}: {failure}");
            assert!(!failure.code.starts_with("XX"), "{change}: {failure}");
        }
        pause(&mut rng, 3000);
    }
}

/// Runs rounds of faults and checks the history of each.
fn check_rounds(lists: &Lists, places: &[&str], rng: &mut StdRng, mut fault: impl FnMut(&mut StdRng) + Send) {
    for _ in 0..number("CAIRN_ROUNDS", 1) {
        let (stop, mover) = (AtomicBool::new(false), StdRng::from_rng(rng));
        lists.check_during(&CLIENT_MIXES, rng.random(), || {
            thread::scope(|scope| {
                scope.spawn(|| move_tables(lists, places, mover, &stop));
                let faults = scope.spawn(|| {
                    for _ in 0..FAULTS_PER_ROUND {
                        pause(rng, 2000);
                        fault(rng);
                        lists.until_all_tables_change();
                    }
                });
                let done = faults.join();
                stop.store(true, Ordering::Relaxed);
                done.expect("the thread does not panic");
            });
        });
    }
}

fn assert_no_panics(instances: &[Server]) {
    assert!(instances.iter().all(|instance| !instance.stderr().contains("panicked")));
}

#[test]
fn histories_are_serial_while_leaders_are_replaced() {
    let mut rng = StdRng::seed_from_u64(seed());
    let mut cluster = start_clusters(&mut rng);
    let places = ["", "distributed by (id) in tier hot", "in tier hot", "distributed globally"];
    let lists = Lists::create(&mut cluster.connect(0), &places);
    lists.serve_at(cluster.instances.iter().map(Server::port).collect());
    check_rounds(&lists, &["default", "hot", "hot distributed by (id)"], &mut rng, |rng| {
        let (set, weight) = (format!("hot/{}", rng.random_range(1..=SETS)), rng.random_range(1..=3).to_string());
        // A replica set may currently have no leader.
        let _ = cluster.command(&["weight", &set, &weight]);
        pause(rng, 2500);
        let victims = victims(&cluster, rng);
        if rng.random_ratio(1, 4) {
            println!("{}: replaced", victims[0]);
            cluster.replace(victims[0], |new| prepare(new, victims[0], rng));
        } else {
            inject_fault(&mut cluster.instances, &victims, rng);
        }
        lists.serve_at(cluster.instances.iter().map(Server::port).collect());
        cluster.wait_until_healthy_but_for_clocks();
    });
    // 08000 occurs while a replica set has lost its majority.
    lists.assert_no_errors_but(&["40001", "40P01", "08000"]);
    assert_no_panics(&cluster.instances);
}

#[test]
fn histories_are_serial_while_the_cores_of_a_node_change() {
    let mut rng = StdRng::seed_from_u64(seed());
    let mut node = [Server::start(&["instance.cores=2", "instance.shard_per_core=on"])];
    let places = ["", "distributed by (id) in tier cores", "in tier cores", "distributed globally"];
    let lists = Lists::create(&mut node[0].connect(), &places);
    lists.serve_at(vec![node[0].port()]);
    check_rounds(&lists, &["default", "cores", "cores distributed by (id)"], &mut rng, |rng| {
        node[0].set_parameter("instance.cores", &rng.random_range(2..=3).to_string());
        pause(rng, 2500);
        inject_fault(&mut node, &[0], rng);
        lists.serve_at(vec![node[0].port()]);
    });
    lists.assert_no_errors_but(&["40001", "40P01"]);
    assert_no_panics(&node);
}

/// Tests the checker, which must detect a server that validates no reads.
#[test]
#[should_panic(expected = "no serial order")]
fn without_validation_histories_are_not_serial() {
    let (node, seed) = (Server::start(&["instance.memory=true", "instance.debug.validation=none"]), seed());
    let lists = Lists::create(&mut node.connect(), &["", ""]);
    lists.serve_at(vec![node.port()]);
    for round in 0..100 {
        lists.check_during(&CLIENT_MIXES, seed.wrapping_add(round), || thread::sleep(Duration::from_millis(500)));
    }
}
