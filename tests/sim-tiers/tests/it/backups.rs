//! Backup points that are taken during distributed commits, on shards whose clocks are up to ten seconds apart.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::sim::SimClock;
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::log::Log;
use cairn_sim_tiers::run::Run;
use cairn_sim_tiers::script::Session;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::{COORDINATOR, World};
use cairn_sql_catalog::load::load_from;
use cairn_sql_session::{BackupPoint, BackupPointSession, RestoredCluster};
use cairn_txn::{
    Access, CommitLog, Direction, Engine, Engines, Isolation, KeyRange, NoApplier, Persisted, Shard, ShardConfig,
};

const POINTS: usize = 30;

/// Inserts one row into each of two tables per transaction, and counts the commits.
async fn write(world: Rc<World>, [one, other]: [&str; 2], commits: Rc<Cell<usize>>) {
    let mut client = Client::connect(&world.net, COORDINATOR).await.expect("the replica set is running");
    let block = format!("begin; insert into {one} values (1); insert into {other} values (1); commit");
    while client.ask(&block).await.is_ok() {
        commits.set(commits.get() + 1);
    }
}

/// Replays the log of a replica set up to a position.
fn replay(run: &Run, set: &str, upto: Persisted) -> Shard {
    let memtx = Memtx::open(MemtxConfig { memory_bytes_max: None }, None, &|_, _| {}).expect("an empty engine");
    let (engines, mut log) =
        (Engines::new([(MEMTX_CODE, Arc::new(memtx) as Arc<dyn Engine>)]), Log::open(Rc::default()));
    let (config, clock) = (ShardConfig::default(), Rc::new(SimClock::at(0)));
    let mut shard =
        Shard::new(config, engines, Box::new(log.clone()), Box::new(NoApplier), clock, Persisted::default());
    let records = Log::open(run.leader_of(set).expect(set).disk()).records();
    for (index, record) in records.into_iter().take_while(|(index, _)| *index <= upto.index) {
        log.submit(&record).expect("the log is open");
        shard.replay(&record, index).expect("a valid record");
    }
    assert_eq!(shard.durable_point(), upto);
    shard
}

fn count_rows(shard: &mut Shard, table: &str) -> usize {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).expect("a transaction");
    shard.begin_statement(&mut txn).expect("a statement");
    let catalog = load_from(shard, &txn, Default::default()).expect("the catalog");
    let space = catalog.tables().find(|own| &*own.name == table).expect(table).space;
    let mut cursor = shard.scan(&txn, space, KeyRange::ALL, Direction::Forward).expect("a scan");
    std::iter::from_fn(|| cursor.next().expect("a row").map(|_| ())).count()
}

/// Restores a point and checks it. Returns the number of prepared parts that the restore has committed.
fn check(run: &Run, point: &BackupPoint, acknowledged: usize) -> usize {
    let open = |set: &str| replay(run, set, point.others.iter().find(|(name, _)| &**name == set).expect(set).1);
    let mut home = replay(run, COORDINATOR, point.home);
    let mut restored = RestoredCluster::from_primary(&mut home, "cairn:restored".to_owned()).expect("the primary");
    let mut logged = 0;
    for (set, table) in [("cold", "a"), ("hot/1", "b")] {
        let mut shard = open(set);
        restored.learn_commits(&mut shard).expect(set);
        logged += count_rows(&mut shard, table);
    }
    let [mut cold, mut hot] = ["cold", "hot/1"].map(open);
    restored.take_over(&mut cold).and_then(|()| restored.take_over(&mut hot)).expect("the other replica sets");
    let [a, c] = ["a", "c"].map(|table| count_rows(&mut cold, table));
    assert_eq!([a, c], [count_rows(&mut hot, "b"), count_rows(&mut home, "d")], "torn at {point:?}");
    assert!(a + c >= acknowledged, "{point:?} lacks an acknowledged commit");
    2 * a - logged
}

#[test]
fn restored_backup_points_have_whole_transactions() {
    let committed = [0, 10 * SECOND].map(|skew| {
        let mut swarm = Swarm { skew, ..Swarm::fixed(1, MILLI / 10, MILLI) };
        swarm.messages.most = 4 * MILLI;
        scripted(swarm, |run| {
            let tables = "create table a (n int) in tier cold; create table b (n int) in tier hot; \
                          create table c (n int) in tier cold; create table d (n int)";
            Session::open(run, COORDINATOR).ok(run, tables);
            let (world, core) = (run.world.clone(), run.leader_of(COORDINATOR).and_then(|node| node.core()));
            let points = run.wait_for(async move {
                let commits = Rc::new(Cell::new(0));
                for tables in [["a", "b"], ["b", "a"], ["a", "b"], ["b", "a"], ["c", "d"]] {
                    tokio::task::spawn_local(write(world.clone(), tables, commits.clone()));
                }
                let mut session = BackupPointSession::new(&core.expect("a leader")).expect("a session");
                let mut points = Vec::new();
                while points.len() < POINTS {
                    let acknowledged = commits.get();
                    let point = session.take_backup_point().await.expect("all replica sets are running");
                    points.extend(point.map(|point| (point, acknowledged)));
                }
                points
            });
            let points = points.expect("the backups end");
            points.iter().map(|(point, acknowledged)| check(run, point, *acknowledged)).sum::<usize>()
        })
    });
    assert_ne!(committed, [0, 0], "some point lies between the commits of two parts");
}
