//! The stored bound on the commit wait, and its fixtures (`wait-N`).

use cairn_tests::{Client, Tiers, eventually};

use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

/// The bound that a shard stores for a wait of 100 ms, in seconds.
const BOUND: &str = "0.2";

fn until_wait_is(client: &mut Client, seconds: &str) {
    let wait = "select value from cairn_metric where name = 'cairn_commit_wait_seconds'";
    eventually(50, "the shard has the expected commit wait", || client.ok(wait).value() == seconds);
}

/// Returns a catalog shard and a data shard that were killed while they had a commit wait.
fn killed_with_wait() -> Tiers {
    let mut tiers = Tiers::start(&[&SMALL_FILES[..], &["cluster.commit_wait=100"]].concat());
    let mut client = tiers.coordinator.connect();
    client.ok("create table remote (id int primary key) in tier cold; create table own (id int)");
    until_wait_is(&mut tiers.connect_directly(0), "0.1");
    // These commits follow the bounds in the logs.
    client.ok("insert into remote values (1)");
    client.ok("insert into own values (1)");
    tiers.coordinator.kill();
    tiers.remote[0].instances[0].kill();
    tiers
}

#[test]
fn a_new_leader_has_a_commit_wait_before_it_is_measured() {
    let mut tiers = killed_with_wait();
    tiers.remote[0].instances[0].restart().expect("the shard restarts");
    until_wait_is(&mut tiers.connect_directly(0), BOUND);
    tiers.reconfigure();
    until_wait_is(&mut tiers.connect_directly(0), "0.1");
}

#[test]
fn the_bounds_of_released_versions_apply_while_a_shard_is_unreachable() {
    let mut tiers = Tiers::start(&SMALL_FILES);
    tiers.remote[0].instances[0].kill();
    for fixture in fixtures("wait-") {
        tiers.coordinator.kill();
        std::fs::remove_dir_all(tiers.coordinator.data()).expect("the directory is removed");
        unpack(&fixture, &tiers.coordinator.data());
        tiers.reconfigure();
        until_wait_is(&mut tiers.coordinator.connect(), BOUND);
    }
}

pub(crate) fn write_fixture(name: &str) {
    pack(&killed_with_wait().coordinator.data(), name);
}
