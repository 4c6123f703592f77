//! One scenario for each rule of the commit protocol. Most play a coordinator that fails at a chosen step, against real
//! shards and the real resolver.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

const PRIMARY: &str = "cold";
const OTHER: &str = "hot/1";
const FOREVER: u64 = 1_000 * SECOND;

/// Runs a scenario with one table on each of two shards. It receives a global transaction id.
fn scenario(script: fn(&mut Run, &str)) {
    scripted(Swarm { settles: 500 * MILLI, ..Swarm::fixed(1, MILLI, MILLI) }, move |run| {
        let tables =
            "create table a (id int primary key) in tier cold; create table b (id int primary key) in tier hot";
        Session::open(run, COORDINATOR).ok(run, tables);
        run.run_for(2 * SECOND);
        let cluster = Session::open(run, PRIMARY).ok(run, "select obj_description('a'::regclass)");
        script(run, &format!("{cluster}:1"));
    });
}

fn prepare(gid: &str) -> String {
    format!(r#"CAIRN {{"PREPARE":{{"gid":"{gid}","participants":["{PRIMARY}","{OTHER}"]}}}}"#)
}

fn decide(gid: &str, outcome: &str) -> String {
    format!(r#"CAIRN {{"DECIDE":{{"gid":"{gid}","outcome":{outcome},"durably":false}}}}"#)
}

fn participant(run: &mut Run, shard: &str, work: &str) -> Session {
    let mut session = Session::open(run, shard);
    session.ok(run, &format!("begin isolation level serializable; {work}"));
    session
}

fn writers(run: &mut Run) -> [Session; 2] {
    [participant(run, PRIMARY, "insert into a values (1)"), participant(run, OTHER, "insert into b values (1)")]
}

/// Returns the number of rows on both shards, after the resolver has had time to finish.
fn rows(run: &mut Run) -> String {
    run.run_for(3 * SECOND);
    Session::open(run, COORDINATOR).ok(run, "select count(*) from (table a union all table b) t")
}

#[test]
fn resolver_commits_what_all_have_prepared() {
    scenario(|run, gid| {
        for mut writer in writers(run) {
            writer.ok(run, &prepare(gid));
        }
        assert_eq!(rows(run), "2");
        let status = format!(r#"CAIRN {{"STATUS":{{"gid":"{gid}","is_final":false}}}}"#);
        for shard in [PRIMARY, OTHER] {
            assert_eq!(Session::open(run, shard).ok(run, &status), r#""Unknown""#, "the decision row is removed");
        }
    });
}

#[test]
fn resolver_leaves_a_slow_commit_to_its_coordinator() {
    scenario(|run, gid| {
        let [mut primary, mut other] = writers(run);
        primary.ok(run, &prepare(gid));
        run.run_for(5 * SECOND);
        other.ok(run, &prepare(gid));
        assert_eq!(rows(run), "2");
    });
}

#[test]
pub(crate) fn status_request_prevents_a_later_prepare() {
    scenario(|run, gid| {
        let [mut primary, mut other] = writers(run);
        primary.ok(run, &prepare(gid));
        drop(primary);
        assert_eq!(rows(run), "0");
        assert_eq!(other.ask(run, &prepare(gid)), Err("40001".to_owned()), "late prepare");
    });
}

#[test]
pub(crate) fn prepare_does_not_begin_a_transaction() {
    scenario(|run, gid| {
        assert_eq!(Session::open(run, OTHER).ask(run, &prepare(gid)), Err("40001".to_owned()), "empty prepare");
    });
}

#[test]
pub(crate) fn resolver_does_not_count_an_unlogged_prepare() {
    scenario(|run, gid| {
        let [mut primary, mut other] = writers(run);
        run.stall(OTHER, FOREVER);
        other.send(run, &prepare(gid));
        primary.ok(run, &prepare(gid));
        drop(primary);
        run.run_for(2 * SECOND);
        run.restart(OTHER);
        assert_eq!(rows(run), "0", "torn");
    });
}

#[test]
pub(crate) fn primary_logs_the_outcome_before_others_learn_it() {
    scenario(|run, gid| {
        let mut writers = writers(run);
        for writer in &mut writers {
            writer.ok(run, &prepare(gid));
        }
        run.stall(PRIMARY, FOREVER);
        drop(writers);
        run.run_for(2 * SECOND);
        // The coordinator's abort reaches the restarted primary before any resolver does.
        run.world.net.delay_requests(PRIMARY, Some(HoldUp { words: "STATUS", time: SECOND }));
        run.restart(PRIMARY);
        assert_eq!(Session::open(run, PRIMARY).ok(run, &decide(gid, r#""ABORT""#)), r#""Aborted""#);
        assert_eq!(rows(run), "0", "torn");
    });
}

#[test]
pub(crate) fn decision_is_kept_until_all_have_logged_it() {
    scenario(|run, gid| {
        let mut writers = writers(run);
        let [one, other] = writers.each_mut().map(|writer| writer.ok(run, &prepare(gid)));
        let commit = decide(gid, &format!(r#"{{"COMMIT":{}}}"#, one.max(other)));
        run.stall(OTHER, FOREVER);
        for writer in &mut writers {
            writer.ok(run, &commit);
        }
        run.run_for(2 * SECOND);
        run.restart(OTHER);
        assert_eq!(rows(run), "2", "torn");
    });
}

#[test]
pub(crate) fn silent_primary_makes_the_outcome_unknown() {
    scenario(|run, _| {
        let mut client = participant(run, COORDINATOR, "insert into a values (1); insert into b values (1)");
        run.world.net.hold_up(Some(HoldUp { words: "PREPARE", time: MILLI }));
        for shard in [PRIMARY, OTHER] {
            run.world.net.delay_requests(shard, Some(HoldUp { words: "ABORT", time: FOREVER }));
        }
        let answer = client.ask(run, "commit");
        run.restart(COORDINATOR);
        assert_eq!((answer, rows(run)), (Err("40003".to_owned()), "2".to_owned()), "wrong answer");
    });
}

#[test]
pub(crate) fn younger_of_two_conflicting_commits_gives_way() {
    scenario(|run, older| {
        let younger = format!("{older}0");
        let mut first = [participant(run, PRIMARY, "table a"), participant(run, OTHER, "insert into b values (1)")];
        let mut second = [participant(run, PRIMARY, "insert into a values (1)"), participant(run, OTHER, "table b")];
        first[0].ok(run, &prepare(older));
        second[1].ok(run, &prepare(&younger));
        first[1].send(run, &prepare(older));
        assert_eq!(second[0].ask(run, &prepare(&younger)), Err("40001".to_owned()), "both wait");
        second[1].ok(run, &decide(&younger, r#""ABORT""#));
        assert!(first[1].receive(run).is_ok());
        assert_eq!(rows(run), "1");
    });
}

#[test]
fn only_participants_accept_requests_and_reject_malformed_ones() {
    scenario(|run, gid| {
        assert_eq!(Session::open(run, COORDINATOR).ask(run, &prepare(gid)), Err("42601".to_owned()));
        let mut session = Session::open(run, OTHER);
        assert_eq!(session.ask(run, "CAIRN {"), Err("08P01".to_owned()));
        assert_eq!(session.ok(run, "select 1"), "1");
    });
}

#[test]
pub(crate) fn prepared_part_keeps_its_locks_after_a_restart() {
    scenario(|run, gid| {
        Session::open(run, OTHER).ok(run, "insert into b values (1)");
        run.set_paused(PRIMARY, true);
        participant(run, OTHER, "select from b for update").ok(run, &prepare(gid));
        run.restart(OTHER);
        let answer = Session::open(run, OTHER).ask(run, "select from b for update nowait");
        assert_eq!(answer, Err("55P03".to_owned()), "unlocked");
    });
}

#[test]
pub(crate) fn replaced_leader_reports_no_status() {
    scripted(Swarm { replicates_participants: true, ..Swarm::fixed(0, MILLI, MILLI) }, |run| {
        let gid = format!("cairn:{:032}:1", 0);
        let (mut resolver, old) = (Session::open(run, PRIMARY), run.leader_host(PRIMARY).expect("a leader"));
        run.run_for(SECOND);
        old.is_paused.set(true);
        old.is_partitioned.set(true);
        run.run_for(5 * SECOND);
        participant(run, PRIMARY, "select 1").ok(run, &prepare(&gid));
        resolver.send(run, &format!(r#"CAIRN {{"STATUS":{{"gid":"{gid}","is_final":true}}}}"#));
        old.is_paused.set(false);
        run.run_for(SECOND);
        old.is_partitioned.set(false);
        assert!(resolver.receive(run).is_err(), "stale");
    });
}
