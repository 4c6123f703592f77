//! The short form of `make sim-tiers-negative`: the simulator detects the deliberate bugs that a few seeds expose,
//! and scripted scenarios detect those that need a rare interleaving.
#![cfg(feature = "deliberate-bugs")]

use std::process::Command;

use cairn_base::fault::{Fault, switch};

use crate::{bucket_moves, commit_rules, follower_reads, leases, migration, replay, snapshot_rules, stalled};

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
    assert_detected(&["CountBeforeAllPromise"]);
}

#[test]
fn response_without_a_lease_is_detected() {
    assert_scenario_detects(Fault::LeaseWithoutQuorum, commit_rules::replaced_leader_reports_no_status, "stale");
}

#[test]
fn lost_prepared_locks_are_detected() {
    assert_scenario_detects(
        Fault::RestartForgetsLocks,
        commit_rules::prepared_part_keeps_its_locks_after_a_restart,
        "unlocked",
    );
}

#[test]
fn bugs_in_local_transactions_are_detected() {
    assert_detected(&["DropParticipant"]);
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
fn missed_moved_rows_are_detected() {
    assert_scenario_detects(Fault::LookAtOldPlaces, migration::older_participant_does_not_miss_moved_rows, " counted ");
}

#[test]
fn step_under_a_writer_is_detected() {
    assert_scenario_detects(
        Fault::MoveUnderWriters,
        bucket_moves::steps_wait_only_for_users_of_moving_buckets,
        "passed a writer",
    );
}

#[test]
fn catalog_ahead_of_a_followers_snapshot_is_detected() {
    let scenario = follower_reads::ddl_during_the_wait_for_a_snapshot_hides_no_row;
    assert_scenario_detects(Fault::LookAtOldPlaces, scenario, "rows were hidden");
}

#[test]
fn cursor_ahead_of_the_snapshot_is_detected() {
    assert_scenario_detects(Fault::LookAtOldPlaces, bucket_moves::older_snapshots_miss_no_moved_row, "missed");
}

#[test]
fn use_of_a_closed_table_is_detected() {
    assert_scenario_detects(
        Fault::UseClosedTable,
        leases::locked_table_is_closed_on_every_coordinator,
        "under the lock",
    );
}

#[test]
fn forgotten_leases_are_detected() {
    let scenario = leases::new_leader_waits_out_the_lease_of_a_frozen_instance;
    assert_scenario_detects(Fault::ForgetCatalogLeases, scenario, "the lease was ignored");
}

#[test]
fn late_prepare_is_detected() {
    assert_scenario_detects(
        Fault::PrepareAfterStatus,
        commit_rules::status_request_prevents_a_later_prepare,
        "late prepare",
    );
}

#[test]
fn empty_prepare_is_detected() {
    assert_scenario_detects(
        Fault::PrepareBeginsTransaction,
        commit_rules::prepare_does_not_begin_a_transaction,
        "empty prepare",
    );
}

#[test]
fn unlogged_status_is_detected() {
    assert_scenario_detects(
        Fault::ReportUnloggedStatus,
        commit_rules::resolver_does_not_count_an_unlogged_prepare,
        "torn",
    );
}

#[test]
fn unlogged_outcome_is_detected() {
    assert_scenario_detects(
        Fault::SendUnloggedOutcome,
        commit_rules::primary_logs_the_outcome_before_others_learn_it,
        "torn",
    );
}

#[test]
fn early_removal_of_a_decision_is_detected() {
    assert_scenario_detects(Fault::ForgetTooEarly, commit_rules::decision_is_kept_until_all_have_logged_it, "torn");
}

#[test]
fn abort_without_the_primary_is_detected() {
    assert_scenario_detects(
        Fault::AbortWithoutPrimary,
        commit_rules::silent_primary_makes_the_outcome_unknown,
        "wrong answer",
    );
}

#[test]
fn assumed_rollback_is_detected() {
    assert_scenario_detects(
        Fault::ReportUnknownAsAborted,
        commit_rules::silent_primary_makes_the_outcome_unknown,
        "wrong answer",
    );
}

#[test]
fn deadlock_between_prepares_is_detected() {
    assert_scenario_detects(
        Fault::YoungerPartWaits,
        commit_rules::younger_of_two_conflicting_commits_gives_way,
        "both wait",
    );
}

#[test]
fn ignored_commit_timestamp_is_detected() {
    let scenario = snapshot_rules::participants_observe_the_commit_timestamp;
    assert_scenario_detects(Fault::IgnoreCommitTime, scenario, "out of order after update");
}

#[test]
fn commit_timestamp_ignored_by_a_reader_is_detected() {
    let scenario = snapshot_rules::participants_observe_the_commit_timestamp;
    assert_scenario_detects(Fault::ReaderIgnoresCommitTime, scenario, "out of order after select");
}

#[test]
fn read_past_a_prepared_key_is_detected() {
    let scenario = snapshot_rules::statement_waits_only_for_the_keys_that_it_reads;
    assert_scenario_detects(Fault::ReadSkipsPrepared, scenario, "stale");
}

#[test]
fn snapshot_past_a_prepared_key_is_detected() {
    let scenario = snapshot_rules::snapshot_includes_late_commits_on_every_read_path;
    assert_scenario_detects(Fault::SnapshotSkipsPrepared, scenario, "stale");
}

#[test]
fn missed_late_commit_is_detected() {
    let scenario = snapshot_rules::snapshot_includes_late_commits_on_every_read_path;
    assert_scenario_detects(Fault::SkipLateCommits, scenario, "stale");
}

#[test]
fn unobserved_snapshot_is_detected() {
    let scenario = snapshot_rules::snapshot_does_not_change_on_a_shard_whose_clock_is_behind;
    assert_scenario_detects(Fault::SnapshotIsNotObserved, scenario, "unrepeatable");
}

#[test]
fn snapshot_at_the_coordinators_clock_is_detected() {
    let scenario = snapshot_rules::snapshot_includes_commits_of_a_shard_whose_clock_is_ahead;
    assert_scenario_detects(Fault::SnapshotAtOwnClock, scenario, "stale");
}

#[test]
fn early_clock_answer_is_detected() {
    let scenario = snapshot_rules::snapshot_never_ignores_a_part_that_was_prepared_before_it;
    assert_scenario_detects(Fault::AnswerWhilePrepared, scenario, "stale");
}

#[test]
fn missing_ceiling_is_detected() {
    let scenario = snapshot_rules::restarted_shard_commits_above_the_snapshots_that_it_has_served;
    assert_scenario_detects(Fault::NoCeiling, scenario, "out of order");
}

#[test]
fn ignored_row_count_is_detected() {
    assert_scenario_detects(Fault::ReplayIgnoresRowCount, replay::changed_row_count_fails, "changed answer");
}

#[test]
fn ignored_notice_is_detected() {
    assert_scenario_detects(Fault::ReplayIgnoresNotice, replay::changed_notice_fails, "changed answer");
}

#[test]
fn kept_setting_is_detected() {
    let scenario = replay::statement_has_the_settings_of_its_first_execution;
    assert_scenario_detects(Fault::ReplayKeepsSetting, scenario, "later setting");
}

#[test]
fn value_that_is_used_twice_is_detected() {
    assert_scenario_detects(Fault::ReplayReusesValue, replay::logged_value_is_used_once, "used twice");
}
