//! Bulk loading, which logs rows before their transaction commits. The transaction reads them like its other writes, an
//! abort removes them, and after a crash a marker row identifies them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_engine_api::{Engine, KeyRange, Persisted, SpaceOptions};
use cairn_txn::*;
use proptest::prelude::*;

use crate::engines;
use crate::world::*;

const NOTE: &str = "~note";

/// Returns the id of a space that the transaction creates.
fn own(number: u8) -> SpaceId {
    SpaceId::new(if number.is_multiple_of(2) { FAST } else { SLOW }, 10 + u32::from(number))
}

fn submit_bulk_load(world: &mut World, txn: &mut Txn) -> bool {
    let Some(batch) = world.shard.bulk_load_spaces(txn, 0) else { return false };
    let fresh = batch.into_iter().filter(|space| !txn.is_bulk_loaded(*space));
    let named: Vec<u8> =
        txn.bulk_loaded_spaces().iter().copied().chain(fresh).flat_map(|space| space.0.to_be_bytes()).collect();
    let draft = world.shard.draft_bulk_load(txn, (T, NOTE.into()), &named).expect("there is something to go");
    let (encoded, batch) = draft.encode();
    world.shard.submit_bulk_load(txn, encoded, batch).unwrap();
    true
}

/// The data that the transaction must see.
#[derive(Clone, Debug, Default)]
struct Model {
    /// Spaces that exist, and their rows.
    spaces: BTreeMap<SpaceId, BTreeMap<String, String>>,
    /// The transaction's writes to a table that is visible to others.
    table: BTreeMap<String, Option<String>>,
}

#[derive(Clone, Debug)]
enum Step {
    Create,
    Drop(u8),
    Write { space: u8, key: u8, value: Option<u8> },
    WriteTable { key: u8, value: Option<u8> },
    Savepoint,
    RollbackTo,
    Statement,
    BulkLoad,
    Other,
    Sync,
    Apply,
    Collect,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => Just(Step::Create),
        1 => (0..8u8).prop_map(Step::Drop),
        20 => (0..8u8, 0..20u8, proptest::option::weighted(0.8, any::<u8>()))
            .prop_map(|(space, key, value)| Step::Write { space, key, value }),
        4 => (0..5u8, proptest::option::of(any::<u8>())).prop_map(|(key, value)| Step::WriteTable { key, value }),
        1 => Just(Step::Savepoint),
        1 => Just(Step::RollbackTo),
        2 => Just(Step::Statement),
        5 => Just(Step::BulkLoad),
        2 => Just(Step::Other),
        2 => Just(Step::Sync),
        3 => Just(Step::Apply),
        1 => Just(Step::Collect),
    ]
}

struct Run {
    world: World,
    txn: Txn,
    model: Model,
    savepoints: Vec<(SavepointId, Model)>,
    created: u8,
    others: u32,
}

impl Run {
    fn take(&mut self, step: &Step) {
        let Self { world, txn, model, savepoints, .. } = self;
        let nth = |model: &Model, number: u8| {
            model.spaces.keys().nth(usize::from(number) % model.spaces.len().max(1)).copied()
        };
        match step {
            Step::Create => {
                let space = own(self.created);
                self.created += 1;
                world.shard.create_space(txn, space, SpaceOptions::default()).unwrap();
                model.spaces.insert(space, BTreeMap::new());
            }
            Step::Drop(number) => {
                if let Some(space) = nth(model, *number) {
                    world.shard.drop_space(txn, space).unwrap();
                    model.spaces.remove(&space);
                }
            }
            Step::Write { space, key, value } => {
                let Some(space) = nth(model, *space) else { return };
                let key = format!("k{key:02}");
                let rows = model.spaces.get_mut(&space).unwrap();
                match value {
                    Some(value) => {
                        world.shard.put_covered(txn, space, key.as_bytes(), value.to_string().as_bytes()).unwrap();
                        rows.insert(key, value.to_string());
                    }
                    None => {
                        world.shard.delete_covered(txn, space, key.as_bytes()).unwrap();
                        rows.remove(&key);
                    }
                }
            }
            Step::WriteTable { key, value } => {
                let key = format!("t{key}");
                match value {
                    Some(value) => world.put(txn, T, &key, &value.to_string()),
                    None => world.delete(txn, T, &key),
                }
                model.table.insert(key, value.map(|value| value.to_string()));
            }
            Step::Savepoint => savepoints.push((world.shard.savepoint(txn), model.clone())),
            Step::RollbackTo => {
                if let Some((savepoint, then)) = savepoints.last() {
                    world.shard.rollback_to(txn, *savepoint).unwrap();
                    *model = then.clone();
                }
            }
            Step::Statement => world.next(txn),
            Step::BulkLoad => {
                world.shard.keep_progress(txn);
                submit_bulk_load(world, txn);
            }
            Step::Other => {
                self.others += 1;
                let mut other = world.rw(Isolation::Serializable);
                world.put(&mut other, S, &format!("other{}", self.others), "x");
                world.commit(other);
            }
            Step::Sync => world.sync(),
            Step::Apply => drop(world.apply_one()),
            Step::Collect => {
                let watermark = world.shard.watermark();
                world.fast.collect(watermark).unwrap();
                world.slow.collect(watermark).unwrap();
            }
        }
    }

    fn check(&mut self) {
        let Self { world, txn, model, .. } = self;
        for (space, rows) in &model.spaces {
            let expected: Vec<String> = rows.iter().map(|(key, value)| format!("{key}={value}")).collect();
            assert_eq!(world.all(txn, *space), expected, "{space:?}");
            let backward = world.rows(txn, *space, KeyRange::ALL, cairn_engine_api::Direction::Backward);
            assert!(backward.iter().rev().eq(&expected), "{space:?} backwards");
            for key in 0..20 {
                let key = format!("k{key:02}");
                assert_eq!(world.get(txn, *space, &key).as_ref(), rows.get(&key), "{space:?} {key}");
            }
            let frozen = world.shard.frozen(txn, &[*space]).unwrap();
            if world.shard.is_applied(frozen.ready) {
                let mut cursor = frozen.view.scan(*space, KeyRange::ALL, Direction::Forward).unwrap();
                for row in &expected {
                    let entry = cursor.next().unwrap().expect("as many rows");
                    assert_eq!(&format!("{}={}", text(entry.key), text(entry.value)), row, "{space:?} in the view");
                }
                assert!(cursor.next().unwrap().is_none(), "{space:?} in the view");
            }
        }
        for (key, value) in &model.table {
            assert_eq!(&world.get(txn, T, key), value, "{key}");
        }
    }
}

/// Replays the whole log. Returns the rows of all spaces except the two tables, and the contents of the marker.
fn recovered(world: &World) -> (BTreeMap<SpaceId, BTreeMap<String, String>>, BTreeSet<SpaceId>) {
    let (fast, slow) = (Arc::new(engines::in_memory()), Arc::new(engines::on_disk(true)));
    let mut then = World::bare(ShardConfig::default(), fast.clone(), slow.clone(), Persisted::default());
    for (index, record) in &world.log.borrow().records {
        then.shard.replay(record, *index).unwrap();
    }
    let reader = then.ro();
    let engines: [&dyn Engine; 2] = [fast.as_ref(), slow.as_ref()];
    let spaces = engines.iter().flat_map(|engine| engine.spaces().expect("it can tell")).map(|(space, _)| space);
    let mut own = BTreeMap::new();
    for space in spaces.filter(|space| *space != T && *space != S) {
        let rows = then.all(&reader, space);
        let rows = rows.iter().map(|row| row.split_once('=').map(|(key, value)| (key.into(), value.into())).unwrap());
        own.insert(space, rows.collect());
    }
    let mut note = Vec::new();
    then.shard.get(&reader, T, NOTE.as_bytes(), &mut note).unwrap();
    let named = note.chunks(4).map(|bytes| SpaceId(u32::from_be_bytes(bytes.try_into().unwrap()))).collect();
    (own, named)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn a_transaction_reads_its_bulk_loaded_rows(
        steps in proptest::collection::vec(step(), 1..120),
        (level, run_ops_min, commits) in (0..3usize, prop_oneof![Just(1), Just(5), Just(4096)], any::<bool>()),
    ) {
        let config = ShardConfig { run_ops_min, ..ShardConfig::default() };
        let mut world = World::with(config, engines::on_disk(true));
        let level = [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable][level];
        let txn = world.rw(level);
        let (model, savepoints) = (Model::default(), Vec::new());
        let mut run = Run { world, txn, model, savepoints, created: 0, others: 0 };
        for step in &steps {
            run.take(step);
            run.check();
        }
        let (left, named) = recovered(&run.world);
        prop_assert!(left.keys().all(|space| named.contains(space)), "{left:?}, but {named:?} is named");
        let Run { mut world, txn, model, .. } = run;
        match commits {
            true => drop(world.commit(txn)),
            false => world.shard.abort(txn),
        }
        world.settle();
        let expected = if commits { model.spaces } else { BTreeMap::new() };
        prop_assert_eq!(recovered(&world), (expected.clone(), BTreeSet::new()));
        let reader = world.rw(Isolation::ReadCommitted);
        for (space, rows) in expected {
            let rows: Vec<String> = rows.iter().map(|(key, value)| format!("{key}={value}")).collect();
            prop_assert_eq!(world.all(&reader, space), rows);
        }
        world.shard.abort(reader);
    }
}

#[test]
fn rows_that_a_savepoint_can_undo_are_not_bulk_loaded() {
    let mut world = World::new();
    let mut txn = world.rw(Isolation::Serializable);
    world.shard.create_space(&mut txn, own(0), SpaceOptions::default()).unwrap();
    let savepoint = world.shard.savepoint(&mut txn);
    world.shard.put_covered(&mut txn, own(0), b"a", b"1").unwrap();
    assert!(!submit_bulk_load(&mut world, &mut txn));
    world.shard.release(&mut txn, savepoint).unwrap();
    assert!(submit_bulk_load(&mut world, &mut txn));
}

#[test]
fn a_statement_does_not_restart_after_a_bulk_load() {
    let mut world = World::new();
    let mut txn = world.rw(Isolation::ReadCommitted);
    world.shard.create_space(&mut txn, own(0), SpaceOptions::default()).unwrap();
    world.next(&mut txn);
    world.shard.put_covered(&mut txn, own(0), b"a", b"1").unwrap();
    assert!(submit_bulk_load(&mut world, &mut txn));
    assert!(is_serialization(world.shard.restart_statement(&mut txn)));
}

#[test]
fn a_prepared_transaction_keeps_its_bulk_loaded_rows() {
    let mut world = World::new();
    let mut txn = world.rw(Isolation::Serializable);
    world.shard.create_space(&mut txn, own(1), SpaceOptions::default()).unwrap();
    world.shard.put_covered(&mut txn, own(1), b"a", b"1").unwrap();
    assert!(submit_bulk_load(&mut world, &mut txn));
    let at = PreparedAt { space: T, key: b"!x".to_vec() };
    let draft = world.shard.draft_prepare(&mut txn, at.clone(), b"x".to_vec());
    world.shard.prepare(txn, draft.encode()).unwrap();
    assert!(world.shard.may_write_key(T, NOTE.as_bytes()), "its commit removes the note");
    assert_eq!(recovered(&world).1, BTreeSet::from([own(1)]));
    world.shard.decide(&at, Decision::Commit).unwrap();
    assert!(!world.shard.may_write_key(T, NOTE.as_bytes()));
    let rows = BTreeMap::from([("a".to_owned(), "1".to_owned())]);
    assert_eq!(recovered(&world), (BTreeMap::from([(own(1), rows)]), BTreeSet::new()));
}

#[test]
fn writes_follow_their_table_to_new_places() {
    let mut world = World::new();
    world.seed(S, &[("s", "0")]);
    let mut txn = world.rw(Isolation::ReadCommitted);
    for (space, key) in [(S, "s"), (T, "b"), (S, "t"), (T, "a"), (T, "c")] {
        world.put(&mut txn, space, key, "1");
    }
    world.put(&mut txn, T, "b", "2");
    world.shard.create_space(&mut txn, own(1), SpaceOptions::default()).unwrap();
    world.shard.rename_spaces(&mut txn, &[(T, own(1))]);
    assert_eq!(world.all(&txn, T), Vec::<String>::new());
    for part in ["", "d"] {
        let rows = ["a=1", "b=2", "c=1", "d=1"].map(str::to_owned);
        assert_eq!(world.all(&txn, own(1)), rows[..3 + part.len()]);
        assert_eq!(world.all(&txn, S), ["s=1", "t=1"]);
        assert!(submit_bulk_load(&mut world, &mut txn));
        world.next(&mut txn);
        world.shard.put_covered(&mut txn, own(1), b"d", b"1").unwrap();
    }
    world.commit(txn);
    world.settle();
    let reader = world.ro();
    assert_eq!(world.all(&reader, own(1)), ["a=1", "b=2", "c=1", "d=1"]);
    assert_eq!((world.all(&reader, T), world.all(&reader, S)), (vec![], vec!["s=1".to_owned(), "t=1".to_owned()]));
}
