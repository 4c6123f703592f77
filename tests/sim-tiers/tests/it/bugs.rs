//! The short form of `make sim-tiers-negative`: the simulator detects the deliberate bugs that a few seeds expose,
//! and scripted scenarios detect two that need a rare interleaving.
#![cfg(feature = "deliberate-bugs")]

use std::process::Command;

use cairn_base::fault::{Fault, switch};

use crate::{late_commit_notification, stalled};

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

/// Repeats the calling test in a child process, where `scenario` runs with the bug and must fail with `message`.
fn assert_scenario_detects(bug: Fault, scenario: fn(), message: &str) {
    const IS_CHILD: &str = "CAIRN_SCENARIO_WITH_BUG";
    if std::env::var_os(IS_CHILD).is_some() {
        switch(Some(bug));
        return scenario();
    }
    let mut child = Command::new(std::env::current_exe().expect("the test program"));
    child.args(["--exact", "--nocapture", std::thread::current().name().expect("the test's name")]);
    let output = child.env(IS_CHILD, "1").output().expect("the test program");
    let report = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && report.contains(message), "{bug:?} was not detected: {report}");
}

#[test]
fn dependency_on_an_unlogged_write_is_detected() {
    assert_scenario_detects(Fault::RestOnUnstable, stalled::copy_of_a_lost_row_does_not_survive, r#"["", "1"]"#);
}

#[test]
fn reordered_commits_are_detected() {
    let scenario = late_commit_notification::reader_never_sees_only_the_later_commit;
    assert_scenario_detects(Fault::OvertakeNews, scenario, r#""2""#);
}
