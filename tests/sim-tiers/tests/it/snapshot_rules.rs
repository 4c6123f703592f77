//! One scenario for each rule of distributed snapshots. The script commits by hand, so it chooses when each shard learns
//! the decision, and at which timestamp. Its own sessions carry no clocks.

use cairn_base::Timestamp;
use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::pipe::HoldUp;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::COORDINATOR;
use cairn_sql_catalog::decision_log;
use cairn_txn::{Access, Isolation};

/// The shards of the tables `a` and `b`.
const A: &str = "cold";
const B: &str = "hot/1";
const FOREVER: u64 = 1_000 * SECOND;
const MINUTE_AHEAD: u64 = Timestamp::from_micros(60_000_000).0;
const BEGIN: &str = "begin isolation level repeatable read; select 1";

/// Runs a scenario with the rows (1, 0) and (2, 0) in each table, and a client of the coordinator.
fn scenario(script: impl Fn(&mut Run, &mut Session) + Send + 'static) {
    scripted(Swarm { settles: FOREVER, skew: 0, ..Swarm::fixed(1, MILLI, MILLI) }, move |run| {
        let mut client = Session::open(run, COORDINATOR);
        for (table, tier) in [("a", "cold"), ("b", "hot")] {
            client.ok(run, &format!("create table {table} (id int primary key, n int) in tier {tier}"));
            client.ok(run, &format!("create index on {table} (n)"));
            client.ok(run, &format!("insert into {table} values (1, 0), (2, 0)"));
        }
        run.run_for(2 * SECOND);
        client.ok(run, &format!("{BEGIN}; table a; table b; commit"));
        script(run, &mut client);
    });
}

/// A prepared part, whose other participants are imaginary.
struct Part {
    session: Session,
    gid: String,
    prepared: u64,
}

impl Part {
    fn prepare(run: &mut Run, shard: &str, work: &str) -> Self {
        let mut session = Session::open(run, shard);
        let name =
            "select min(description) || ':' || pg_backend_pid() from pg_description where description like 'cairn:%'";
        let gid = session.ok(run, name);
        session.ok(run, &format!("begin isolation level serializable; {work}"));
        let reply = session.ok(run, &format!(r#"CAIRN {{"PREPARE":{{"gid":"{gid}","participants":["{shard}"]}}}}"#));
        Self { session, gid, prepared: reply.parse().expect("a timestamp") }
    }

    /// Commits this much above its prepare, and returns that timestamp.
    fn commit(mut self, run: &mut Run, ahead: u64) -> u64 {
        let (gid, at) = (self.gid, self.prepared + ahead);
        self.session
            .ok(run, &format!(r#"CAIRN {{"DECIDE":{{"gid":"{gid}","outcome":{{"COMMIT":{at}}},"durably":false}}}}"#));
        at
    }
}

/// Moves the clock of shard A forward, and returns it.
fn advance_a(run: &mut Run, ahead: u64) -> u64 {
    Part::prepare(run, A, "update a set n = n + 1 where id = 1").commit(run, ahead)
}

/// Starts a query, and commits the part while it waits.
fn read_during_commit(run: &mut Run, client: &mut Session, query: &str, part: Part, ahead: u64) -> String {
    client.send(run, query);
    run.run_for(30 * MILLI);
    part.commit(run, ahead);
    client.receive(run).unwrap_or_else(|state| state)
}

#[test]
pub(crate) fn participants_observe_the_commit_timestamp() {
    for work in ["update b set n = 1 where id = 1", "select from b where id = 1", "select from b for share"] {
        scenario(move |run, _| {
            let committed = Part::prepare(run, B, work).commit(run, MINUTE_AHEAD);
            assert!(Part::prepare(run, B, "delete from b").prepared > committed, "out of order after {work}");
        });
    }
}

#[test]
pub(crate) fn statement_waits_only_for_the_keys_that_it_reads() {
    for isolation in ["read committed", "serializable"] {
        scenario(move |run, client| {
            let part = Part::prepare(run, B, "update b set n = 1 where id = 1");
            client.ok(run, &format!("begin isolation level {isolation}; update b set n = 5 where id = 2"));
            assert_eq!(read_during_commit(run, client, "select sum(n) from b", part, MINUTE_AHEAD), "6", "stale");
            client.ok(run, "commit");
        });
    }
}

#[test]
pub(crate) fn snapshot_includes_late_commits_on_every_read_path() {
    scenario(|run, client| {
        let work = "update b set n = 1 where id = 1; delete from b where id = 2; insert into b values (3, 7)";
        let part = Part::prepare(run, B, work);
        client.ok(run, BEGIN);
        assert_eq!(read_during_commit(run, client, "select n from b where id = 1", part, 0), "1", "stale");
        Session::open(run, B).ok(run, "update b set n = 100");
        for (query, rows) in [
            ("select n from b where id = 2", ""),
            ("select id from b where n = 7", "3"),
            ("select n from b order by id desc limit 1", "7"),
            ("select sum(n) from b", "8"),
            ("select sum(n) from b, generate_series(1, 100000)", "800000"),
        ] {
            assert_eq!(client.ok(run, query), rows, "{query}");
        }
    });
}

#[test]
pub(crate) fn snapshot_does_not_change_on_a_shard_whose_clock_is_behind() {
    scenario(|run, client| {
        advance_a(run, MINUTE_AHEAD);
        client.ok(run, &format!("{BEGIN}; table b"));
        Session::open(run, B).ok(run, "update b set n = 1");
        assert_eq!(client.ok(run, "select sum(n) from b"), "0", "unrepeatable");
    });
}

#[test]
pub(crate) fn snapshot_includes_commits_of_a_shard_whose_clock_is_ahead() {
    scenario(|run, client| {
        // This keeps every later snapshot readable, also a stale one.
        let core = run.leader_of(COORDINATOR).and_then(|node| node.core()).expect("a leader");
        let _pin = core.with_shard(|shard| cairn_txn::Parts::clock(shard)).pin();
        let mut other = Session::open(run, COORDINATOR);
        other.ok(run, BEGIN);
        advance_a(run, MINUTE_AHEAD);
        assert_eq!(client.ok(run, "select sum(n) from (table a union all table b) t"), "1", "stale");
    });
}

#[test]
pub(crate) fn snapshot_never_ignores_a_part_that_was_prepared_before_it() {
    scenario(|run, client| {
        let part = Part::prepare(run, B, "update b set n = 1 where id = 1");
        let both = "select sum(n) from (table a union all table b) t";
        assert_eq!(read_during_commit(run, client, both, part, MINUTE_AHEAD), "1", "stale");
        // This time the shard answers before the decision, and the silent one could have prepared at any time.
        run.world.net.delay_requests(A, Some(HoldUp { words: "AwaitParts", time: FOREVER }));
        let part = Part::prepare(run, B, "update b set n = 2 where id = 1");
        client.ok(run, &format!("{BEGIN}; select from b where id = 2"));
        assert_eq!(read_during_commit(run, client, "table b", part, MINUTE_AHEAD), "40001");
    });
}

#[test]
pub(crate) fn restarted_shard_commits_above_the_snapshots_that_it_has_served() {
    scenario(|run, client| {
        // The first snapshot logs the ceiling. The second is above that record.
        let mut served = 0;
        for ahead in [MINUTE_AHEAD, MINUTE_AHEAD / 600] {
            served = advance_a(run, ahead);
            client.ok(run, &format!("{BEGIN}; table b; commit"));
        }
        run.world.net.delay_requests(B, Some(HoldUp { words: "Observe", time: FOREVER }));
        run.restart(B);
        assert!(Part::prepare(run, B, "delete from b").prepared > served, "out of order");
    });
}

#[test]
fn single_shard_block_asks_no_other_shard() {
    scenario(|run, client| {
        for shard in [A, B] {
            run.world.net.delay_requests(shard, Some(HoldUp { words: "AwaitParts", time: FOREVER }));
        }
        client.ok(run, "set cairn.single_shard = on");
        client.ok(run, &format!("{BEGIN}; table b"));
        Session::open(run, B).ok(run, "update b set n = 1");
        assert_eq!(client.ok(run, "select sum(n) from b"), "0");
        assert_eq!(client.ask(run, "table a"), Err("25000".to_owned()));
    });
}

#[test]
fn undecided_commit_delays_no_transaction_on_other_rows() {
    scripted(Swarm { cores: 2, ..Swarm::fixed(0, MILLI / 100, MILLI / 100) }, |run| {
        let [mut slow, mut client, mut admin] = [(); 3].map(|()| Session::open(run, COORDINATOR));
        admin.ok(run, "listen stay; create table a (id int primary key) in tier cold");
        admin.ok(run, "create table b (id int primary key, n int) distributed by (id) in tier hot");
        admin.ok(run, "insert into b select i, 0 from generate_series(1, 40) i");
        slow.ok(
            run,
            "begin isolation level read committed; insert into a values (1); update b set n = 1 where id > 20",
        );
        // Each command of the script takes up to 20 ms.
        run.stall(A, 25 * SECOND);
        slow.send(run, "commit");
        run.run_for(10 * MILLI);
        let handovers = "select sum(handovers) from cairn_stat_shards";
        let before = admin.ok(run, handovers);
        for id in (1..=20).cycle().take(1_000) {
            client.ok(run, &format!("begin; update b set n = n + 1 where id = {id}; commit"));
        }
        assert_eq!(admin.ok(run, handovers), before);
        assert_eq!(Session::open(run, A).ok(run, "select count(*) from pg_prepared_xacts"), "1");
        assert_eq!(slow.receive(run), Ok(String::new()));
        assert_eq!(admin.ok(run, "select sum(n) from b"), "1020");
    });
}

/// NOTIFY makes the catalog shard commit last. The resolver must find its timestamp in the decision row.
#[test]
fn resolved_commit_keeps_the_timestamp_of_an_unprepared_primary() {
    scenario(|run, client| {
        run.world.net.delay_requests(B, Some(HoldUp { words: "DECIDE", time: FOREVER }));
        client.ok(run, "begin; update a set n = 1; update b set n = 1; notify c; commit");
        let gid = Session::open(run, B).ok(run, "select gid from pg_prepared_xacts");
        let core = run.leader_of(COORDINATOR).and_then(|node| node.core()).expect("a leader");
        let at = core.with_shard(|shard| {
            let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).expect("a transaction");
            shard.begin_statement(&mut txn).expect("a statement");
            decision_log::committed_at(shard, &txn, &gid).expect("a valid row")
        });
        assert!(at > Some(Timestamp::ZERO), "{at:?}");
    });
}

/// The query waits on one shard for DDL that has committed, and then finds a newer definition there.
#[test]
fn table_lock_does_not_advance_the_snapshot_of_one_shard() {
    scenario(|run, client| {
        let mut writer = Session::open(run, COORDINATOR);
        writer.ok(run, "create table altered (n int) in tier cold");
        run.run_for(SECOND);
        run.world.net.delay_requests(A, Some(HoldUp { words: "DECIDE", time: 3 * SECOND }));
        let mut owner = Session::open(run, COORDINATOR);
        owner.send(run, "alter table altered alter n type bigint");
        run.run_for(200 * MILLI);
        run.world.net.delay_requests(A, None);
        client.send(run, "select n from altered union all select sum(n) from a union all select sum(n) from b");
        run.run_for(SECOND);
        assert!(client.is_busy(), "the query waits for the decision");
        writer.ok(run, "update b set n = 1");
        writer.ok(run, "update a set n = 1");
        let answer = client.receive(run);
        assert!(matches!(answer.as_deref().map_err(String::as_str), Ok("0;0" | "2;2") | Err("40001")), "{answer:?}");
        owner.receive(run).expect("the DDL commits");
    });
}
