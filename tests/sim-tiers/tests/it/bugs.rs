//! The short form of `make sim-tiers-negative`: the simulator detects the deliberate bugs that a few seeds expose.
#![cfg(feature = "deliberate-bugs")]

use std::process::Command;

const FREQUENT: [&str; 3] = ["CountBeforeAllPromise", "ForgetTooEarly", "ReadOldNews"];

/// Runs the program, because a bug is switched on for a whole process.
#[test]
fn frequent_bugs_are_detected() {
    let output = Command::new(env!("CARGO_BIN_EXE_sim-tiers")).arg("bugs").args(FREQUENT).output().expect("sim-tiers");
    let report = String::from_utf8_lossy(&output.stdout);
    println!("{report}");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(report.lines().filter(|line| line.ends_with(" seeds")).count(), FREQUENT.len());
}
