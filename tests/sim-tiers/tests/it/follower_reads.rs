//! Reads on a follower of the primary replica set beside DDL, which its table locks do not stop.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::raft::READS;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, QueryProtocol, Swarm};
use cairn_sim_tiers::time::{MICRO, MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

fn with_followers(is_replicated: bool, message: u64, write: u64) -> Swarm {
    Swarm {
        coordinators: Coordinators::Everywhere,
        forms_cold: true,
        replicates_primary: true,
        replicates_participants: is_replicated,
        reads_followers: true,
        ..Swarm::fixed(1, message, write)
    }
}

/// Returns the answer to `query` in a block that began before `ddl`, on a follower that has not applied it.
fn read_behind(ddl: &'static [&'static str], query: &'static str, is_replicated: bool) -> Result<String, String> {
    scripted(with_followers(is_replicated, 100 * MICRO, 100 * MICRO), move |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, "create table near (id int); create table far (id int, n int) in tier cold");
        admin.ok(run, "create table anchor (id int) in tier cold; insert into far values (1, 7)");
        run.run_for(SECOND);
        let follower = run.hosts()[1].clone();
        let mut reader = Session::open(run, &format!("{}{READS}", follower.name));
        reader.ok(run, "begin isolation level repeatable read read only; table near");
        follower.is_partitioned.set(true);
        ddl.iter().for_each(|command| drop(admin.ok(run, command)));
        reader.ask(run, query)
    })
}

#[test]
fn a_table_that_has_changed_on_its_shard_gives_the_old_rows_or_40001() {
    const MOVE: &str = "alter table far set tier default";
    let cases: [(&[&str], &str); 6] = [
        (&[MOVE], "select n from far"),
        (&[MOVE], "copy far (n) to stdout"),
        (&[MOVE, "alter table far set tier cold"], "select n from far"),
        (&["alter table far rename to distant"], "select n from far"),
        (&["alter table far rename n to m"], "select n from far"),
        (&["alter table far alter n type bigint using n + 1"], "select n from far"),
    ];
    let mut wrong = Vec::new();
    for ((ddl, query), is_replicated) in cases.into_iter().flat_map(|case| [(case, false), (case, true)]) {
        let answer = read_behind(ddl, query, is_replicated);
        if ![Ok("7"), Err("40001")].contains(&answer.as_deref().map_err(String::as_str)) {
            wrong.push(format!("{ddl:?}, {query}, replicated: {is_replicated}: {answer:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Repeats `query` on a follower while `change` and `undo` alternate. Returns its answers other than 7 and 40001.
/// A single statement uses the extended protocol, for which the session cannot repeat it.
fn read_beside(change: &'static str, undo: &'static str, query: &'static str) -> Vec<String> {
    scripted(with_followers(true, 15 * MILLI, MILLI), move |run| {
        let mut admin = Session::open(run, COORDINATOR);
        admin.ok(run, "create table near (id int primary key, n int); create table far (n int) in tier cold");
        admin.ok(run, "insert into near select g, g + 2 from generate_series(1, 200) g; insert into far values (1)");
        run.run_for(SECOND);
        let mut reader = Session::open(run, &format!("{}{READS}", run.hosts()[1].name));
        reader.set_protocol(QueryProtocol::Unnamed);
        let (mut wrong, mut right) = (Vec::new(), 0);
        for (number, ddl) in (0..12).zip([change, undo].into_iter().cycle()) {
            admin.send(run, ddl);
            run.run_for(number * 17 * MILLI);
            // The follower applies the DDL after its commit.
            let mut further = 2;
            while further > 0 {
                further -= u32::from(!admin.is_busy());
                match reader.ask(run, query).as_deref().map_err(String::as_str) {
                    Ok("7") => right += 1,
                    Err("40001") => drop(reader.ok(run, "rollback")),
                    answer => wrong.push(format!("{query} answered {answer:?} beside {ddl}")),
                }
            }
            admin.receive(run).expect(ddl);
        }
        assert!(right > 0, "{query} never succeeds");
        wrong
    })
}

#[test]
pub(crate) fn ddl_during_the_wait_for_a_snapshot_hides_no_row() {
    let engine = ("alter table near set using twin", "alter table near set using memtx");
    let index = ("create index by_n on near (n)", "drop index by_n");
    let tier = ("alter table far set tier default", "alter table far set tier cold");
    let cases = [
        (engine, "begin isolation level repeatable read read only; select n from near where n = 7; commit"),
        (engine, "begin isolation level read committed; select near.n from near join far on near.n = 7; commit"),
        (engine, "begin; declare c cursor for select n from near where n = 7; fetch all from c; commit"),
        (index, "begin; select n from near where n = 7; commit"),
        (tier, "select near.n from near join far on near.n = 7"),
    ];
    let wrong = Vec::from_iter(cases.into_iter().flat_map(|((change, undo), query)| read_beside(change, undo, query)));
    assert!(wrong.is_empty(), "rows were hidden: {wrong:#?}");
}

#[test]
fn space_that_is_dropped_under_a_query_gives_40001() {
    let query = "select n from far where n = 0 union all select n from near where n = 7 union all \
                 select n from near where n = 0";
    let wrong = read_beside("alter table near set tier cold", "alter table near set tier default", query);
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn type_that_changes_during_the_wait_for_a_snapshot_gives_40001() {
    let query = "select near.n from near join far on near.n = 7";
    let wrong = read_beside("alter table near alter n type bigint", "alter table near alter n type int", query);
    assert!(wrong.is_empty(), "{wrong:#?}");
}
