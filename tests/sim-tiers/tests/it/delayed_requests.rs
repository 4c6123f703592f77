//! Delayed requests. A request reaches a participant long after the coordinator has given up on it and moved on.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

const HELD: u64 = SECOND;

/// One step of a scenario.
#[derive(Clone, Copy)]
enum Step {
    /// A statement that succeeds.
    Succeed(&'static str),
    /// Delays the next request that contains this text.
    Hold(&'static str),
    /// Waits until the delayed request has arrived.
    Wait,
    /// A statement that fails with this SQLSTATE.
    Fail(&'static str, &'static str),
}

use Step::{Fail, Hold, Succeed, Wait};

fn run_scenario(steps: &[Step]) {
    let steps = steps.to_vec();
    let swarm = Swarm::fixed(2, 0, MILLI);
    let wrong = scripted(swarm, move |run| {
        let world = run.world.clone();
        let scenario = async move {
            let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
            for step in steps {
                let (statement, expected) = match step {
                    Succeed(statement) => (statement, None),
                    Fail(statement, state) => (statement, Some(state)),
                    Hold(words) => {
                        world.net.hold_up(Some(HoldUp { words, time: HELD }));
                        continue;
                    }
                    Wait => {
                        world.time.sleep(2 * HELD).await;
                        continue;
                    }
                };
                let error = client.ask(statement).await.err();
                if error.as_ref().map(|error| error.state()) != expected {
                    return Some(format!("{statement}: {error:?}"));
                }
            }
            None
        };
        run.wait_for(scenario).expect("the script finishes")
    });
    assert_eq!(wrong, None);
}

#[test]
fn a_new_table_keeps_its_rows() {
    const CREATE: &str = "create table t (id int primary key) in tier hot";
    const INSERT: &str = "insert into t values (1)";
    run_scenario(&[
        Hold("CREATE TABLE"),
        Fail(CREATE, "40001"),
        Succeed(CREATE),
        Succeed(INSERT),
        Wait,
        Fail(INSERT, "23505"),
    ]);
}

#[test]
fn a_unique_index_stays_unique() {
    run_scenario(&[
        Succeed("create table t (id int primary key, n int) in tier hot"),
        Hold("CREATE INDEX"),
        Fail("create index i on t (n)", "40001"),
        Succeed("create unique index i on t (n)"),
        Wait,
        Fail("insert into t values (1, 0), (2, 0)", "23505"),
    ]);
}

#[test]
fn rows_of_a_late_commit_move_with_their_table() {
    for to in ["alter table t set tier default", "alter table t set tier hot distributed by (id)"] {
        run_scenario(&[
            Succeed("create table t (id int primary key) distributed by (id) in tier cold"),
            Succeed("create table stays (id int primary key) in tier cold"),
            Hold("COMMIT\0"),
            Fail("begin; insert into t values (1); insert into stays values (1); commit", "40003"),
            Succeed(to),
            Wait,
            Fail("insert into stays values (1)", "23505"),
            Fail("insert into t values (1)", "23505"),
        ]);
    }
}

#[test]
fn table_lock_holder_sees_rows_of_a_late_commit() {
    for level in ["begin isolation level read committed", "begin isolation level repeatable read", "begin"] {
        run_scenario(&[
            Succeed("create table t (id int primary key) in tier cold"),
            Hold("COMMIT\0"),
            Fail("begin; insert into t values (1); commit", "40003"),
            Succeed("set lock_timeout = 10"),
            Fail("begin; lock table t", "55P03"),
            Succeed("rollback; reset lock_timeout"),
            Succeed(level),
            Succeed("lock table t"),
            Fail("select 1 / (id - 1) from t", "22012"),
        ]);
    }
}

#[test]
fn rows_of_a_late_commit_are_resharded() {
    run_scenario(&[
        Succeed("create table t (id int, n int) distributed by (id) in tier hot"),
        Hold("COMMIT\0"),
        Fail("begin; insert into t values (1, 1), (1, 2), (1, 3), (1, 4), (1, 5), (1, 6); commit", "40003"),
        Succeed("alter table t set tier hot distributed by (n)"),
        Wait,
        Succeed("do $$ begin for i in 1..6 loop assert exists (select from t where n = i); end loop; end $$"),
    ]);
}

#[test]
fn rows_of_a_late_commit_stay_unique_when_their_table_is_sharded() {
    run_scenario(&[
        Succeed("create table t (id int, n int unique) in tier cold"),
        Hold("COMMIT\0"),
        Fail("begin; insert into t values (1, 7); commit", "40003"),
        Succeed("alter table t set tier hot distributed by (id)"),
        Wait,
        Fail("insert into t values (2, 7)", "23505"),
        Fail("insert into t values (3, 7)", "23505"),
        Fail("insert into t values (4, 7)", "23505"),
    ]);
}

#[test]
fn new_foreign_key_validates_rows_of_a_late_commit() {
    const ADD: &str = "alter table child add foreign key (parent) references parent";
    run_scenario(&[
        Succeed("create table parent (id int primary key)"),
        Succeed("create table child (parent int) in tier cold"),
        Hold("COMMIT\0"),
        Fail("begin; insert into child values (1); commit", "40003"),
        Fail(ADD, "23503"),
    ]);
    run_scenario(&[
        Succeed("create table parent (id int primary key) in tier cold; insert into parent values (1)"),
        Succeed("create table child as select 1 as parent"),
        Hold("COMMIT\0"),
        Fail("begin; delete from parent; commit", "40003"),
        Fail(ADD, "23503"),
    ]);
}

#[test]
fn late_commit_does_not_outlive_its_coordinator_locks() {
    for lock in ["", "select from parent for update;", "lock table parent;", "select pg_advisory_xact_lock(1);"] {
        let reference = if lock.is_empty() { "references parent" } else { "" };
        let create = format!("create table child (parent int {reference}) in tier cold");
        let insert = format!("begin isolation level read committed; {lock} insert into child values (1); commit");
        run_scenario(&[
            Succeed("create table parent (id int primary key); insert into parent values (1)"),
            Succeed(create.leak()),
            Hold("COMMIT\0"),
            // The participant prepares first, so the outcome does not depend on a request that may be delayed.
            Succeed(insert.leak()),
            Fail("select 1 / (parent - 1) from child", "22012"),
        ]);
    }
}

#[test]
fn first_remote_table_can_be_created_at_every_isolation_level() {
    run_scenario(&[
        Succeed("set default_transaction_isolation = 'repeatable read'"),
        Succeed("create table t (id int) in tier hot"),
    ]);
    run_scenario(&[
        Succeed("set default_transaction_isolation = 'serializable'"),
        Succeed("create table t (id int) in tier hot"),
    ]);
}

#[test]
fn migrated_table_leaves_nothing_on_its_old_replica_set() {
    run_scenario(&[
        Succeed("create table t (id int primary key) distributed by (id) in tier cold"),
        Hold("t CASCADE\0"),
        Succeed("alter table t set tier hot distributed by (id)"),
        Wait,
        Succeed("drop table t"),
        Succeed("create table u (id int constraint t_pkey primary key) in tier cold"),
    ]);
}
