//! Stress test: readers on every CPU run against one writer that grows, shrinks and sweeps the trees. Every point read
//! and range scan is checked against the history at its timestamp.
//!
//! `CAIRN_SEED=n` repeats a history (not the interleaving), `CAIRN_ROUNDS=n` runs the n seeds from there on, and
//! `CAIRN_BATCHES=n` sets the length of each history. `make races` is the long form. ThreadSanitizer and
//! AddressSanitizer run the same program (`docs/testing.md`).

mod history;
mod race;
mod spaces;

use history::{DrawBatch, History, index_batch, row_batch};
use race::Race;

/// The number of batches in a history, unless `CAIRN_BATCHES` overrides it.
const BATCHES: u64 = 12_000;

/// Reads a number from an environment variable.
fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}

#[test]
fn every_racing_read_is_right() {
    run_races(row_batch);
}

/// The writer merges, splits and joins index blocks under the readers.
#[test]
fn reads_that_race_merges_are_right() {
    run_races(index_batch);
}

fn run_races(batch: DrawBatch) {
    switch_planted_bug();
    let (first, rounds, batches) =
        (number("CAIRN_SEED", 7), number("CAIRN_ROUNDS", 1), number("CAIRN_BATCHES", BATCHES));
    for seed in first..first + rounds {
        println!("CAIRN_SEED={seed}");
        let history = History::draw(seed, batches, batch);
        let race = Race::new(&history);
        let reads = race.run(seed);
        println!("{reads} reads raced {batches} batches");
        race.check_the_end();
    }
}

/// Spaces are created, filled and dropped during reads. A reader sees a whole space or none of it.
#[test]
fn spaces_come_and_go_under_readers() {
    switch_planted_bug();
    spaces::come_and_go();
}

/// `CAIRN_FAULT=Name` enables a deliberate bug, to show that this test and the sanitizers detect it.
#[cfg(feature = "deliberate-bugs")]
fn switch_planted_bug() {
    cairn_base::fault::switch_from_environment("CAIRN_FAULT").expect("CAIRN_FAULT names a deliberate bug");
}

#[cfg(not(feature = "deliberate-bugs"))]
fn switch_planted_bug() {}
