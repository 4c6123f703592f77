//! What a coordinator's replay compares and rewinds, and when it must not happen.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, QueryProtocol, Swarm};
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

const HARMLESS: &str = "select min(n) >= 0 from t";
const WRITE: &str = "insert into log values (1)";
const CONFLICT: &str = "update t set n = n + 1";
const FOREVER: u64 = 1_000 * SECOND;

/// Runs a scenario with the sharded table `t`, and `log` on another replica set. It receives a session whose block has
/// run `statements`, and a second session that has then changed all rows of `t`.
fn scenario(statements: &'static [&str], script: fn(&mut Run, Session, Session)) {
    scripted(Swarm { settles: 500 * MILLI, ..Swarm::fixed(2, MILLI, MILLI) }, move |run| {
        let [mut client, mut other] = [(); 2].map(|()| Session::open(run, COORDINATOR));
        other.ok(run, "create table t (id int primary key, n int) distributed by (id) in tier hot");
        other.ok(run, "create table log (n bigint) in tier cold; create sequence s");
        other.ok(run, "insert into t select generate_series(1, 10), 0");
        client.ok(run, "set app.step = 1");
        client.ok(run, "begin");
        statements.iter().for_each(|text| drop(client.ok(run, text)));
        other.ok(run, CONFLICT);
        script(run, client, other);
    });
}

fn assert_commit_fails(run: &mut Run, mut client: Session, _: Session) {
    assert_eq!(client.ask(run, "commit"), Err("40001".to_owned()), "changed answer");
}

#[test]
pub(crate) fn changed_row_count_fails() {
    scenario(&["insert into log select n from t where n = 0"], assert_commit_fails);
}

#[test]
pub(crate) fn changed_notice_fails() {
    scenario(&["do $$ begin raise notice '%', (select sum(n) from t); end $$", WRITE], assert_commit_fails);
}

#[test]
pub(crate) fn statement_has_the_settings_of_its_first_execution() {
    let statements = &[HARMLESS, "insert into log values (current_setting('app.step')::int)", "set app.step = 2"];
    scenario(statements, |run, mut client, mut other| {
        client.ok(run, "update t set n = 0 where id = 1");
        client.ok(run, "commit");
        assert_eq!(other.ok(run, "table log"), "1", "later setting");
    });
}

#[test]
pub(crate) fn logged_value_is_used_once() {
    scenario(&[HARMLESS, "insert into log values (nextval('s')), (nextval('s'))"], |run, mut client, mut other| {
        client.ok(run, "commit");
        assert_eq!(other.ok(run, "select n from log order by n"), "1;2", "used twice");
    });
}

#[test]
fn unknown_outcome_is_not_replayed() {
    scenario(&[], |run, mut client, mut other| {
        client.ok(run, HARMLESS);
        client.ok(run, WRITE);
        // All parts prepare, but the coordinator hears nothing from the primary.
        run.world.net.hold_up(Some(HoldUp { words: "PREPARE", time: MILLI }));
        for shard in ["cold", "hot/1", "hot/2"] {
            run.world.net.delay_requests(shard, Some(HoldUp { words: "ABORT", time: FOREVER }));
        }
        assert_eq!(client.ask(run, "commit"), Err("40003".to_owned()));
        drop((client, other));
        run.restart(COORDINATOR);
        run.run_for(3 * SECOND);
        other = Session::open(run, COORDINATOR);
        assert_eq!(other.ok(run, "table log"), "1");
    });
}

#[test]
fn participant_that_fails_during_a_replay_fails_the_commit() {
    scenario(&[WRITE, "select pg_sleep(5 * (select max(n) from t))"], |run, mut client, mut other| {
        client.send(run, "commit");
        run.run_for(2 * SECOND);
        run.restart("cold");
        assert!(client.receive(run).is_err_and(|state| ["40001", "40003"].contains(&&*state)));
        run.run_for(3 * SECOND);
        assert_eq!(other.ok(run, "table log"), "");
    });
}

/// The two tables are on different replica sets, so the second query validates the first.
#[test]
fn block_that_sums_two_tables_finishes_beside_a_writer() {
    scenario(&[], |run, mut client, mut other| {
        client.ok(run, "commit");
        other.send(run, &"update t set n = n + case id when 1 then 1 else -1 end where id < 3; commit;".repeat(100));
        for _ in 0..10 {
            client.ok(run, "begin");
            assert_eq!(client.ok(run, "select sum(n) from t"), "10");
            assert_eq!(client.ok(run, "select count(*) from log"), "0");
            client.ok(run, "commit");
        }
        assert!(other.receive(run).is_ok());
    });
}

#[test]
fn only_the_first_block_fails_when_its_first_sum_changes() {
    scenario(&[], |run, mut client, mut other| {
        client.ok(run, "commit");
        let counts = [(); 3].map(|()| {
            client.ok(run, "begin; select sum(n) from t");
            other.ok(run, &format!("{CONFLICT}; {WRITE}"));
            let count = client.ask(run, "select count(*) from log");
            client.ok(run, "commit");
            count
        });
        assert_eq!(counts, [Err("40001".to_owned()), Ok("1".to_owned()), Ok("2".to_owned())]);
    });
}

/// The failed commit closes the portal, and the new rows then send the replay to the catalog shard.
#[test]
fn replay_that_needs_the_catalog_shard_keeps_its_portal_or_gives_40001() {
    let swarm = Swarm { coordinators: Coordinators::Everywhere, forms_cold: true, ..Swarm::fixed(2, MILLI, MILLI) };
    scripted(swarm, |run| {
        let mut other = Session::open(run, COORDINATOR);
        other.ok(run, "create table t (id int primary key, n int) distributed by (id) in tier hot");
        other.ok(run, "create table log (n bigint) in tier cold; insert into t select generate_series(1, 10), 0");
        let body = "if (select sum(n) from t) > 0 then perform pg_advisory_xact_lock(1); end if; \
                    insert into log values (1); perform pg_sleep(1)";
        other.ok(run, &format!("create function f() returns void language plpgsql as 'begin {body}; end'"));
        run.run_for(3 * SECOND);
        let mut client = Session::open(run, "hot/1 clients");
        client.set_protocol(QueryProtocol::Named);
        client.ok(run, "select f()");
        client.send(run, "select f()");
        run.run_for(500 * MILLI);
        other.ok(run, CONFLICT);
        let count = match client.receive(run).as_deref().map_err(String::as_str) {
            Ok(_) => "2",
            Err("40001") => "1",
            Err(state) => panic!("the statement failed with {state}"),
        };
        assert_eq!(other.ok(run, "select count(*) from log"), count);
    });
}
