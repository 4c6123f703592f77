//! Rows that are not in memory: a statement fetches them in batches and finishes after a few rounds.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use cairn_engine_api::{Admission, Capabilities, ResidentRead, SpaceId};
use cairn_engine_testkit::on_disk::{Habits, OnDisk, Touched};
use cairn_sql_short::Stop;
use cairn_sql_testkit::*;
use cairn_sql_types::{SqlState, TypeId};
use cairn_txn::Isolation;

/// Simulates a disk engine: a row must be fetched with `get` before the core can read it. Scans and the catalog are
/// always in memory.
#[derive(Debug, Default)]
struct Cold {
    warm: Mutex<HashSet<(SpaceId, Vec<u8>)>>,
}

impl Cold {
    fn chill(&self) {
        self.warm.lock().unwrap().clear();
    }
}

impl Habits for Cold {
    fn fetch(&self, space: SpaceId, touched: Touched<'_>) {
        if let Touched::Key(key) = touched {
            self.warm.lock().unwrap().insert((space, key.to_vec()));
        }
    }

    fn is_resident(&self, space: SpaceId, touched: Touched<'_>) -> bool {
        let is_system = space.number() < cairn_sql_catalog::spaces::FIRST_USER_SPACE;
        match touched {
            Touched::Key(key) if !is_system => self.warm.lock().unwrap().contains(&(space, key.to_vec())),
            _ => true,
        }
    }

    fn capabilities<'a>(&self, resident: &'a dyn ResidentRead, _admission: &'a dyn Admission) -> Capabilities<'a> {
        Capabilities { resident: Some(resident), ..Capabilities::default() }
    }
}

/// Runs a statement to completion, and returns its rows and the number of fetches.
fn run(world: &mut World, text: &str) -> (Vec<String>, usize) {
    let statement = world.bind(text, &[]).unwrap().statement;
    let mut txn = world.begin(Isolation::Serializable);
    for rounds in 0.. {
        match world.step(&mut txn, &statement, &[]) {
            Ok(answer) => {
                world.commit(txn).unwrap();
                return (answer.rows, rounds);
            }
            Err(Stop::Fetch(task)) => {
                task.run().unwrap();
                world.scratch.discard_progress();
                world.shard.restart_statement(&mut txn).unwrap();
            }
            Err(stop) => panic!("{stop:?}"),
        }
    }
    unreachable!("the loop has no end")
}

#[test]
fn a_cold_table_is_read_and_written_in_few_rounds() {
    let engine = Arc::new(OnDisk::in_memory(Cold::default()));
    let mut world = World::over(engine.clone());
    world.table(NewTable {
        name: "t",
        columns: vec![("id", TypeId::INT4, true), ("grp", TypeId::INT4, true), ("v", TypeId::INT4, true)],
        key: vec!["id"],
        indexes: vec![vec!["grp"]],
        ..NewTable::default()
    });
    let values: Vec<String> =
        (0..300).map(|id| format!("({id}, {}, {id})", if id < 250 { id % 10 } else { 10 })).collect();
    let chill = || engine.habits.chill();
    for value in &values {
        run(&mut world, &format!("insert into t values {value}"));
    }
    chill();
    let (rows, rounds) = run(&mut world, "select v from t where id = 7");
    assert_eq!((rows, rounds), (vec!["7".to_owned()], 1));
    chill();
    let (rows, rounds) = run(&mut world, "select sum(v), count(*) from t where grp = 1");
    assert_eq!((rows, rounds), (vec!["3025|25".to_owned()], 1));
    // A cursor reads adjacent rows.
    assert_eq!(run(&mut world, "select sum(v) from t where grp = 10"), (vec!["13725".to_owned()], 0));
    chill();
    let join = "select count(*), sum(b.v) from t a join t b on b.id = a.v where a.id >= 100 and a.id < 200";
    assert_eq!(run(&mut world, join), (vec!["100|14950".to_owned()], 1));
    chill();
    // The first attempt misses rows, so none of its output may be kept.
    let left = "select a.id, b.v from t a left join t b on b.id = a.v + 200 where a.id >= 98 and a.id < 101";
    assert_eq!(run(&mut world, left), (["98|298", "99|299", "100|-"].map(str::to_owned).to_vec(), 1));
    chill();
    // 1 / (b.v - 100) fails only for the row with v = 100, and only once that row is fetched.
    let fails =
        world.bind("select 1 / (b.v - 100) from t a join t b on b.id = a.v where a.id >= 100 and a.id < 110", &[]);
    let (statement, mut txn) = (fails.unwrap().statement, world.begin(Isolation::Serializable));
    let Err(Stop::Fetch(task)) = world.step(&mut txn, &statement, &[]) else { panic!("nothing is in memory") };
    task.run().unwrap();
    world.scratch.discard_progress();
    world.shard.restart_statement(&mut txn).unwrap();
    let Err(Stop::Error(error)) = world.step(&mut txn, &statement, &[]) else { panic!("100 - 100 divides") };
    assert_eq!(error.state(), SqlState::DIVISION_BY_ZERO);
    world.shard.abort(txn);
    chill();
    let (rows, rounds) = run(&mut world, "update t set v = v + 1 where grp = 0 and v < 50 returning v");
    assert_eq!((rows.len(), rounds), (5, 1));
}

/// Every turn starts with nothing in memory, so a write that restarted at each miss would never finish.
#[test]
fn a_paused_write_keeps_its_progress() {
    const ROWS: i32 = 1000;
    let engine = Arc::new(OnDisk::in_memory(Cold::default()));
    let mut world = World::over(engine.clone());
    for name in ["t", "u"] {
        world.table(NewTable {
            name,
            columns: vec![("id", TypeId::INT4, true), ("v", TypeId::INT4, true)],
            key: vec!["id"],
            indexes: vec![vec!["v"]],
            ..NewTable::default()
        });
    }
    let values: Vec<String> = (0..ROWS).map(|id| format!("({id}, {})", id % 7)).collect();
    run(&mut world, &format!("insert into t values {}", values.join(", ")));
    world.limits.rows_visited_max = None;
    world.limits.rows_per_turn = Some(64);
    world.options.force = true;
    // A write fetches nothing if its scan has read the row.
    let statements = [
        ("insert into u select id, v from t", ROWS, true),
        ("insert into u select id, v from t on conflict (id) do update set v = excluded.v + 1", ROWS, true),
        ("update t set v = v + 1", ROWS, false),
        ("update t set v = v where v = 1", 143, true),
        ("update t set id = id + 1000 where v > 2", 714, true),
        ("delete from u where v = 1", 143, true),
        ("delete from u", ROWS - 143, false),
    ];
    for (text, count, misses) in statements {
        let (turns, fetches, written) = in_turns(&mut world, &engine.habits, text);
        assert_eq!(written, count as u64, "{text}");
        assert!(turns + fetches > 10 && (fetches > 0) == misses, "{text}: {turns} turns, {fetches} fetches");
    }
    world.limits.rows_per_turn = None;
    assert_eq!(run(&mut world, "select count(*), sum(v), count(distinct id) from t").0, ["1000|3997|1000"]);
    assert_eq!(run(&mut world, "select count(*) from u").0, ["0"]);
}

/// Runs a write in turns, and returns the numbers of turns, fetches and rows.
fn in_turns(world: &mut World, cold: &Cold, text: &str) -> (usize, usize, u64) {
    let statement = world.bind(text, &[]).unwrap().statement;
    let mut txn = world.begin(Isolation::Serializable);
    let (mut turns, mut fetches) = (0, 0);
    let plan = cairn_sql_short::plan(&statement, &world.catalog, world.options).expect(text);
    world.scratch.discard_progress();
    loop {
        match world.execute(&mut txn, &plan, &[]) {
            Ok(answer) => {
                world.commit(txn).unwrap();
                return (turns, fetches, answer.count);
            }
            Err(Stop::Pause) => {
                assert!(world.scratch.can_resume());
                cold.chill();
                turns += 1;
            }
            Err(Stop::Fetch(task)) => {
                task.run().unwrap();
                fetches += 1;
                assert!(world.scratch.can_resume());
            }
            Err(stop) => panic!("{stop:?}"),
        }
    }
}

#[test]
fn only_the_needed_rows_are_fetched() {
    let engine = Arc::new(OnDisk::in_memory(Cold::default()));
    let mut world = World::over(engine.clone());
    let columns = ["id", "code", "v"].map(|name| (name, TypeId::INT4, true)).to_vec();
    world.table(NewTable { name: "t", columns, key: vec!["id"], uniques: vec![vec!["code"]], ..NewTable::default() });
    for id in 0..300 {
        run(&mut world, &format!("insert into t values ({id}, {id}, {id})"));
    }
    for (text, value, rounds, keys) in [
        ("select sum(id) from t where code in (1, 2, 3, 4)", "10", 1, 4),
        ("select sum(v) from t where code in (1, 2, 3, 4)", "10", 2, 8),
        ("select v from t where code >= 0 order by code limit 1 offset 299", "299", 1, 1),
    ] {
        engine.habits.chill();
        assert_eq!(run(&mut world, text), (vec![value.to_owned()], rounds), "{text}");
        assert_eq!(engine.habits.warm.lock().unwrap().len(), keys, "{text}");
    }
}
