//! The simulator runs of `make test`: a short campaign and twelve golden traces.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use cairn_sim::campaign::{Campaign, campaign};
use cairn_sim::run::{CLUSTER_STEPS, Plan, STEPS, run};

/// Seeds that every `make test` runs.
const SEEDS: u64 = 500;

/// Cluster seeds that every `make test` runs.
const CLUSTER_SEEDS: std::ops::Range<u64> = 0..100;

#[test]
fn single_node_seeds_pass() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let report = campaign(&Campaign { seeds: 0..SEEDS, steps: STEPS, go_on: false, threads, cluster: false }, &|_| {});
    if let Some(failure) = report.failures.values().next() {
        panic!("{failure}\nto reproduce: make sim SEED={}", failure.plan.seed);
    }
    assert_eq!(report.seeds, SEEDS);
    assert!(report.commits > SEEDS * 10, "a campaign of {} commits tests nothing", report.commits);
}

/// The process dies before it syncs a checkpoint's name. The restart deletes the large records that the checkpoint
/// covers, and then the machine loses power.
#[test]
fn a_checkpoint_found_at_startup_survives_a_power_loss() {
    for seed in [8_200_873, 8_201_346] {
        let plan = Plan { trim: "-filtered".parse().expect("a known workload"), ..Plan::of(seed) };
        run(&plan).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// `make sim-cluster SEED=...` reproduces one seed.
#[test]
fn cluster_seeds_pass() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let plan = Campaign { seeds: CLUSTER_SEEDS, steps: CLUSTER_STEPS, go_on: false, threads, cluster: true };
    let report = campaign(&plan, &|_| {});
    if let Some(failure) = report.failures.values().next() {
        panic!("{failure}\nto reproduce: make sim-cluster SEED={}", failure.plan.seed);
    }
    assert!(report.commits > 400, "a campaign of {} commits tests nothing", report.commits);
}

/// Traces must be identical on every machine. After an intended change of the traces, regenerate the hashes with
/// `CAIRN_SIM_BLESS=1 cargo test --release -p cairn-sim --test seeds`.
#[test]
fn golden_traces_hold() {
    // Tests run in their package's directory.
    let path = Path::new("golden.txt");
    let found: BTreeMap<u64, u64> = (1_000_000..1_000_012)
        .map(|seed| {
            let hash = |()| run(&Plan::of(seed)).unwrap_or_else(|failure| panic!("{failure}")).hash;
            let first = hash(());
            assert_eq!(first, hash(()), "seed {seed} runs differently the second time");
            (seed, first)
        })
        .collect();
    let text = found.iter().fold(String::new(), |mut text, (seed, hash)| {
        writeln!(text, "{seed} {hash:016x}").expect("writing to a String cannot fail");
        text
    });
    if std::env::var_os("CAIRN_SIM_BLESS").is_some() {
        std::fs::write(path, &text).expect("write the golden hashes");
    }
    let golden = std::fs::read_to_string(path).expect("read the golden hashes");
    assert_eq!(text, golden, "traces differ from those of the commit that wrote {}", path.display());
}

#[test]
fn different_seeds_produce_different_traces() {
    let hashes: std::collections::BTreeSet<u64> =
        (0..20).map(|seed| run(&Plan::of(seed)).unwrap_or_else(|failure| panic!("{failure}")).hash).collect();
    assert_eq!(hashes.len(), 20);
}

#[cfg(feature = "policies")]
mod policies {
    use cairn_sim::run::{Plan, run};

    fn with_policy(name: &str, plan: Plan) -> Plan {
        Plan { trim: format!("policy={name}").parse().expect("a known policy"), ..plan }
    }

    #[test]
    fn every_policy_passes_the_checks() {
        for name in cairn_txn::policy::names().filter(|name| *name != "default") {
            let mut commits = 0;
            for plan in (0..60).map(Plan::of).chain((0..4).map(Plan::of_cluster)) {
                let outcome = run(&with_policy(name, plan));
                commits += outcome.unwrap_or_else(|failure| panic!("{failure}\n{:?}", failure.plan)).commits;
            }
            assert!(commits > 600, "{name}: a campaign of {commits} commits tests nothing");
        }
    }

    #[test]
    fn only_the_default_policy_leaves_traces_unchanged() {
        let hash = |plan: Plan| run(&plan).unwrap_or_else(|failure| panic!("{failure}")).hash;
        for name in cairn_txn::policy::names() {
            // A policy turns workers off, so these are seeds without any.
            let is_same =
                (0..20).step_by(2).all(|seed| hash(Plan::of(seed)) == hash(with_policy(name, Plan::of(seed))));
            assert_eq!(is_same, name == "default", "{name}");
        }
    }

    #[test]
    fn an_incorrect_policy_fails_with_a_seed_that_replays() {
        for name in ["bug-no-validation", "bug-phantoms"] {
            let failure =
                (0..200).find_map(|seed| run(&with_policy(name, Plan::of(seed))).err()).expect("a seed fails");
            assert_eq!(failure.violation.check, "validation", "{failure}");
            let trim = failure.plan.trim.to_string().parse().expect("the printed arguments are valid");
            let replayed = run(&Plan { trim, ..failure.plan.clone() }).expect_err("the seed fails again");
            assert_eq!(replayed.to_string(), failure.to_string());
        }
    }
}
