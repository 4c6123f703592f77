//! The simulator must detect every deliberate bug. `CAIRN_BUGS=SkipGuards,VoteAfterStart make negative` tries only the
//! named ones.

use std::fmt::Write;
use std::sync::Mutex;

use cairn_base::fault::{Fault, switch};
use cairn_negative::{MEDIAN_MAX, SEEDS_MAX};
use cairn_sim::campaign::{Campaign, campaign};
use cairn_sim::run::{CLUSTER_STEPS, STEPS};

/// Serializes the tests, because a bug is enabled for the whole process.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Number of seeds per batch. The search stops after the first batch with a failure.
const SEEDS_AT_ONCE: usize = 20;

/// A bug that was caught.
struct Caught {
    fault: Fault,
    check: &'static str,
    seeds: u64,
}

/// Bugs that need a hundred seeds or more. Only `make negative` tries them.
const RARE: [Fault; 7] = [
    Fault::AnswerUnstableReads,
    Fault::ReadTheEndOnce,
    Fault::NoRewrite,
    Fault::NoWitness,
    Fault::VoteAfterStart,
    Fault::ImageForgetsTheTail,
    Fault::ArbiterForgets,
];

#[test]
fn every_frequent_bug_turns_a_check_red() {
    let _alone = ONE_AT_A_TIME.lock();
    catch_all(|fault| !RARE.contains(&fault));
}

#[test]
#[ignore = "run by `make negative`, which also rewrites docs/deliberate-bugs.md"]
fn every_bug_turns_a_check_red() {
    let _alone = ONE_AT_A_TIME.lock();
    // With a selection, the table in the documentation stays unchanged.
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
    write_table(&caught, median);
}

#[test]
fn without_a_bug_nothing_turns_red() {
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
    for first in (0..SEEDS_MAX).step_by(SEEDS_AT_ONCE) {
        let seeds = first..first + SEEDS_AT_ONCE as u64;
        let report = campaign(&Campaign { seeds, steps, go_on: true, threads, cluster }, &|_| {});
        if let Some((seed, failure)) = report.failures.first_key_value() {
            let (check, seeds) = (failure.violation.check, seed + 1);
            println!("{fault:?}: {check} after {seeds} seeds");
            return Ok(Caught { fault, check, seeds });
        }
    }
    println!("{fault:?}: not detected");
    Err(fault)
}

fn write_table(caught: &[Caught], median: u64) {
    let worst = caught.iter().map(|one| one.seeds).max().unwrap_or_default();
    let mut text = String::from(
        "# Deliberate bugs\n\nWritten by `make negative` ([`tests/negative`](../tests/negative/tests/bugs.rs)). Each bug is one line of production code \
         behind [`fault!`](../base/src/fault.rs), off in every build that serves users. The simulator \
         runs seed after seed until a [check](simulator.md) turns red.\n\nTwo more were tried and are no bugs, as 5,000 seeds \
         each confirmed: memtx applying a batch again writes the same versions at the same times, and an image that lacks \
         versions collected while it was written lacks only what the log behind it writes again.\n\n",
    );
    writeln!(text, "{} bugs, all caught; the median needs {median} seeds, the worst {worst}.\n", caught.len())
        .expect("memory");
    text.push_str("| bug | what it does | caught by | seeds |\n|---|---|---|---|\n");
    for Caught { fault, check, seeds } in caught {
        writeln!(text, "| `{fault:?}` | {} | `{check}` | {seeds} |", fault.what()).expect("memory takes it");
    }
    // Tests run in their package's directory.
    std::fs::write("../../docs/deliberate-bugs.md", text).expect("write the table");
}
