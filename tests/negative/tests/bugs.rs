//! The simulator must detect every deliberate bug. `CAIRN_BUGS=SkipGuards,VoteAfterStart make negative` tries only the
//! named ones.

use std::sync::Mutex;

use cairn_base::fault::{Fault, switch};
use cairn_negative::{MEDIAN_MAX, SEEDS_MAX};
use cairn_sim::campaign::{Campaign, campaign};
use cairn_sim::run::{CLUSTER_STEPS, STEPS};

/// Serializes the tests, because a bug is enabled for the whole process.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// A bug that was caught.
struct Caught {
    fault: Fault,
    check: &'static str,
    seeds: u64,
}

/// Bugs that need a hundred seeds or more. Only `make negative` tries them.
const RARE: [Fault; 10] = [
    Fault::WorkerLocksStaleRow,
    Fault::NoDeadlockSearch,
    Fault::ForgetExcusedRow,
    Fault::AnswerUnstableReads,
    Fault::ReadTheEndOnce,
    Fault::NoRewrite,
    Fault::NoWitness,
    Fault::VoteAfterStart,
    Fault::ImageForgetsTheTail,
    Fault::ArbiterForgets,
];

#[test]
fn frequent_bugs_are_detected() {
    let _alone = ONE_AT_A_TIME.lock();
    catch_all(|fault| !RARE.contains(&fault));
}

#[test]
#[ignore = "make negative"]
fn all_bugs_are_detected() {
    let _alone = ONE_AT_A_TIME.lock();
    // The limit on the median applies only to the full set.
    let only = std::env::var("CAIRN_BUGS").ok();
    let caught =
        catch_all(|fault| only.as_ref().is_none_or(|only| only.split(',').any(|name| name == format!("{fault:?}"))));
    if only.is_some() {
        return;
    }
    let mut seeds: Vec<u64> = caught.iter().map(|one| one.seeds).collect();
    seeds.sort_unstable();
    let median = seeds[seeds.len() / 2];
    assert!(median <= MEDIAN_MAX, "the median bug needs {median} seeds");
    print_table(&caught, median);
}

#[test]
fn no_check_fails_without_a_bug() {
    let _alone = ONE_AT_A_TIME.lock();
    switch(None);
    let report = campaign(&Campaign { seeds: 0..300, steps: STEPS, go_on: false, threads: 2, cluster: false }, &|_| {});
    assert!(
        report.failures.is_empty(),
        "{}",
        report.failures.values().next().map_or(String::new(), ToString::to_string)
    );
}

/// Switches each selected bug on in turn and asserts that the simulator detects it.
fn catch_all(selected: impl Fn(Fault) -> bool) -> Vec<Caught> {
    // Bugs make production code panic; the simulator reports that as a violation.
    std::panic::set_hook(Box::new(|_| {}));
    let alone = Fault::ALL.iter().filter(|fault| selected(**fault)).map(|fault| catch(*fault, false));
    let together = Fault::CLUSTER.iter().filter(|fault| selected(**fault)).map(|fault| catch(*fault, true));
    let outcomes: Vec<Result<Caught, Fault>> = alone.chain(together).collect();
    switch(None);
    let _ = std::panic::take_hook();
    assert!(!outcomes.is_empty(), "no bug is selected");
    let escaped: Vec<Fault> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).copied().collect();
    assert!(escaped.is_empty(), "not detected within {SEEDS_MAX} seeds: {escaped:?}");
    outcomes.into_iter().filter_map(Result::ok).collect()
}

fn catch(fault: Fault, cluster: bool) -> Result<Caught, Fault> {
    let steps = if cluster { CLUSTER_STEPS } else { STEPS };
    switch(Some(fault));
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    // The seeds start in order and every started one finishes, so the report has the lowest seed that fails.
    let report = campaign(&Campaign { seeds: 0..SEEDS_MAX, steps, go_on: false, threads, cluster }, &|_| {});
    if let Some((seed, failure)) = report.failures.first_key_value() {
        let (check, seeds) = (failure.violation.check, seed + 1);
        println!("{fault:?}: {check} after {seeds} seeds");
        return Ok(Caught { fault, check, seeds });
    }
    println!("{fault:?}: not detected");
    Err(fault)
}

fn print_table(caught: &[Caught], median: u64) {
    let worst = caught.iter().map(|one| one.seeds).max().unwrap_or_default();
    println!("{} bugs, all detected; the median needs {median} seeds, the worst {worst}.\n", caught.len());
    println!("| bug | effect | detected by | seeds |\n|---|---|---|---|");
    for Caught { fault, check, seeds } in caught {
        println!("| `{fault:?}` | {} | `{check}` | {seeds} |", fault.what());
    }
}
