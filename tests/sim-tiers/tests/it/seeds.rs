//! A short campaign and a determinism check. `CAIRN_SEED` sets the first seed and `CAIRN_SEEDS` their number.

use cairn_sim_tiers::campaign::{alone, campaign};
use cairn_sim_tiers::run::{FIRST_PUBLISHING_SEED, Plan};

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

#[test]
fn seeds_pass() {
    let (first, count) = (number("CAIRN_SEED", 1), number("CAIRN_SEEDS", 24));
    let report = campaign(first..first + count, 2, false, &|_| {});
    if let Some(failure) = report.failures.values().next() {
        panic!("{failure}\nto reproduce: make sim-tiers SEED={}", failure.seed);
    }
    assert!(report.commits > 0);
    // A few seeds, as when one is repeated, need not contain these events.
    if count >= 24 {
        assert!(report.seeds_with_election >= count / 4 && report.seeds_with_handover >= count / 4, "{report:?}");
        assert!(report.local_transactions > 0);
    }
}

#[test]
fn the_copy_of_a_slots_consumer_balances() {
    let report = campaign(FIRST_PUBLISHING_SEED..FIRST_PUBLISHING_SEED + 6, 2, false, &|_| {});
    if let Some(failure) = report.failures.values().next() {
        panic!("{failure}\nto reproduce: make sim-tiers SEED={}", failure.seed);
    }
    assert!(report.commits > 0);
}

#[test]
fn runs_are_deterministic() {
    let run = |seed| alone(Plan { seed, print: false }).unwrap_or_else(|failure| panic!("{failure}"));
    let outcomes: Vec<_> = (1..=6).map(run).collect();
    assert_eq!(outcomes, (1..=6).map(run).collect::<Vec<_>>());
    assert!(outcomes.iter().any(|outcome| outcome.elections_during_commits > 0));
    assert!(outcomes.iter().any(|outcome| outcome.handovers > 0));
}
