//! Reads on a follower of the primary replica set that has not applied the newest DDL.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::raft::READS;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::{Coordinators, Swarm};
use cairn_sim_tiers::time::{MICRO, SECOND};
use cairn_sim_tiers::world::COORDINATOR;

/// Returns the answer to `query` in a block that began before `ddl`, on a follower that has not applied it.
fn read_behind(ddl: &'static [&'static str], query: &'static str, is_replicated: bool) -> Result<String, String> {
    let swarm = Swarm {
        coordinators: Coordinators::Everywhere,
        forms_cold: true,
        replicates_primary: true,
        replicates_participants: is_replicated,
        reads_followers: true,
        ..Swarm::fixed(1, 100 * MICRO, 100 * MICRO)
    };
    scripted(swarm, move |run| {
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
