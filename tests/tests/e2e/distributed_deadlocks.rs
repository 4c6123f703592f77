//! Deadlocks across replica sets are detected, whichever statement closes the cycle.

use cairn_tests::{Client, Tiers};

/// One session runs `held` on the remote table and then waits for a local row. The holder of that row runs `waiting`,
/// which blocks on the remote table and must fail with 40P01.
fn assert_deadlock(held: &str, before: &str, waiting: &str, copied: Option<&str>) {
    let tiers = Tiers::start(&[]);
    let [mut one, mut other, mut observer]: [Client; 3] = std::array::from_fn(|_| tiers.coordinator.connect());
    one.ok("create table here (id int primary key, balance int)");
    one.ok("create table there (id int primary key, balance int) in tier cold");
    one.ok("create table child (id int primary key, parent int references there initially deferred) in tier cold");
    one.ok("insert into here values (1, 0)");
    one.ok("insert into there values (1, 0)");

    one.ok("begin isolation level read committed; update here set balance = 1");
    one.ok(before);
    other.ok("begin isolation level read committed");
    other.ok(held);
    other.ask("update here set balance = 2");
    observer.until_one_waits(30);

    assert_eq!(one.run_copy(waiting, copied).1.map(|failure| failure.code).as_deref(), Some("40P01"));
    one.ok("rollback");
    assert_eq!(other.outcome(), "ok");
    other.ok("commit");
    assert_eq!(one.ok("select balance, (select count(*) from child) from here").text(), "2,0");
}

const LOCKED: &str = "select from there for update";
const NOTHING: &str = "select";
const REFERS: &str = "insert into child values (1, 1)";

#[test]
fn closed_by_update() {
    assert_deadlock(LOCKED, NOTHING, "update there set balance = 1", None);
}

#[test]
fn closed_by_copy_from() {
    assert_deadlock("insert into there values (2, 0)", NOTHING, "copy there from stdin", Some("2\t1\n"));
}

#[test]
fn closed_by_copy_of_a_locking_query() {
    assert_deadlock(LOCKED, NOTHING, "copy (select id from there for update) to stdout", None);
}

#[test]
fn closed_by_set_constraints() {
    assert_deadlock(LOCKED, REFERS, "set constraints all immediate", None);
}

#[test]
fn closed_by_deferred_check_at_commit() {
    assert_deadlock(LOCKED, REFERS, "commit", None);
}

#[test]
fn cycle_through_a_direct_client_of_the_participant() {
    let tiers = Tiers::start(&[]);
    let [mut one, mut other, mut observer]: [Client; 3] = std::array::from_fn(|_| tiers.coordinator.connect());
    let [mut direct, mut observer_there]: [Client; 2] = std::array::from_fn(|_| tiers.connect_directly(0));
    one.ok("create table here (id int primary key); insert into here values (1)");
    one.ok("create table there (id int primary key) in tier cold; insert into there values (1), (2)");

    one.ok("begin isolation level read committed; select from here for update");
    other.ok("begin isolation level read committed; select from there where id = 1 for update");
    other.ask("select from here for update");
    observer.until_one_waits(30);
    direct.ok("begin; select from there where id = 2 for update");
    direct.ask("select from there where id = 1 for update");
    observer_there.until_one_waits(30);

    assert_eq!(one.err("select from there where id = 2 for update"), "40P01");
}
