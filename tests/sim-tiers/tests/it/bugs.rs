//! The short form of `make sim-tiers-negative`: the simulator detects the deliberate bugs that a few seeds expose.
#![cfg(feature = "deliberate-bugs")]

use std::process::Command;

/// Runs the program, because a bug is switched on for a whole process.
fn assert_detected(bugs: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_sim-tiers")).arg("bugs").args(bugs).output().expect("sim-tiers");
    let report = String::from_utf8_lossy(&output.stdout);
    println!("{report}");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(report.lines().filter(|line| line.ends_with(" seeds")).count(), bugs.len());
}

#[test]
fn frequent_bugs_are_detected() {
    assert_detected(&["CountBeforeAllPromise", "ForgetTooEarly", "ReadOldNews"]);
}

#[test]
fn response_without_a_lease_is_detected() {
    assert_detected(&["LeaseWithoutQuorum"]);
}

#[test]
fn lost_prepared_locks_are_detected() {
    assert_detected(&["RestartForgetsLocks"]);
}

#[test]
fn bugs_in_local_transactions_are_detected() {
    assert_detected(&["DropParticipant", "IgnoreClosedGate"]);
}
