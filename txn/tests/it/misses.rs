//! Reads finish, with the right rows, even if the engine's cache retains nothing.

use std::ops::Bound;

use cairn_txn::*;

use crate::engines;
use crate::world::*;

fn world_with(rows: &[(&str, &str)]) -> World {
    let mut world = World::with(ShardConfig::default(), engines::on_disk(false));
    world.seed(S, rows);
    world
}

/// Runs the fetch of a read that has missed, and empties the cache.
fn fetch(world: &World, error: TxnError) {
    let TxnError::NotResident(task) = error else { panic!("{error}") };
    task.run().unwrap();
    world.slow.habits.evict_all();
}

/// Repeats a read until it succeeds. Also returns whether it blocked.
fn retry<R>(world: &World, read: impl Fn() -> Result<R, TxnError>) -> (R, bool) {
    for _ in 0..30 {
        match read() {
            Ok(result) => return (result, world.slow.habits.evict_all() > 0),
            Err(error) => fetch(world, error),
        }
    }
    panic!("the read has stalled")
}

fn take(mut cursor: TxnCursor<'_>, limit: usize) -> Result<Vec<String>, TxnError> {
    let mut keys = Vec::new();
    while keys.len() < limit
        && let Some(entry) = cursor.next()?
    {
        keys.push(text(entry.key));
    }
    Ok(keys)
}

#[test]
fn a_scan_in_batches_receives_its_rows_from_the_fetches() {
    let mut keys: Vec<_> = (0..2500).map(|key| format!("{key:04}")).collect();
    let mut world = world_with(&keys.iter().map(|key| (key.as_str(), "")).collect::<Vec<_>>());
    let txn = world.ro();
    for direction in [Direction::Forward, Direction::Backward] {
        for limit in [100, 333, 3000] {
            let mut found: Vec<String> = Vec::new();
            loop {
                let after = found.last().map_or(Bound::Unbounded, |key| Bound::Excluded(key.as_bytes()));
                let range = match direction {
                    Direction::Forward => KeyRange { start: after, ..KeyRange::ALL },
                    Direction::Backward => KeyRange { end: after, ..KeyRange::ALL },
                };
                let (batch, blocked) = retry(&world, || take(world.shard.scan(&txn, S, range, direction)?, limit));
                assert!(!blocked);
                if batch.is_empty() {
                    break;
                }
                found.extend(batch);
            }
            assert_eq!(found, keys);
        }
        keys.reverse();
    }
}

#[test]
fn fetched_rows_serve_only_snapshots_with_the_same_rows() {
    let mut world = world_with(&[("a", "")]);
    let txn = world.rw(Isolation::RepeatableRead);
    let newest = |world: &World| take(world.shard.scan_locked(&txn, S, KeyRange::ALL, Direction::Forward)?, 9);
    assert_eq!(retry(&world, || newest(&world)).0, ["a"]);
    world.seed(T, &[("other", "")]);
    assert_eq!(newest(&world).unwrap(), ["a"]);

    // The engine applies this commit between the fetch and the retry.
    let mut writer = world.rw(Isolation::Serializable);
    world.put(&mut writer, S, "b", "");
    world.commit(writer);
    fetch(&world, newest(&world).unwrap_err());
    world.settle();
    assert_eq!(retry(&world, || newest(&world)).0, ["a", "b"]);
    assert_eq!(retry(&world, || take(world.shard.scan(&txn, S, KeyRange::ALL, Direction::Forward)?, 9)).0, ["a"]);
}

#[test]
fn no_read_blocks_although_no_row_stays_in_the_cache() {
    let large = "x".repeat(5 << 20);
    let mut world = world_with(&[("a", &large), ("b", &large), ("c", &large), ("d", "small")]);
    let txn = world.ro();
    assert_eq!(retry(&world, || world.try_get(&txn, S, "d")), (Some("small".to_owned()), false));
    assert_eq!(retry(&world, || world.try_get(&txn, S, "missing")), (None, false));
    let (keys, blocked) = retry(&world, || take(world.shard.scan(&txn, S, KeyRange::ALL, Direction::Forward)?, 9));
    assert_eq!((keys.concat().as_str(), blocked), ("abcd", false));
    // This step starts again after each miss, and needs more rows than a transaction keeps at first.
    let all = || ["a", "b", "c"].iter().map(|key| Ok(world.try_get(&txn, S, key)?.map_or(0, |row| row.len()))).sum();
    assert_eq!(retry(&world, all), (15usize << 20, false));
}

#[test]
fn the_rows_of_a_stalled_scan_include_the_unapplied_commits() {
    for direction in [Direction::Forward, Direction::Backward] {
        let mut world = world_with(&[("a", ""), ("c", ""), ("e", "")]);
        let mut writer = world.rw(Isolation::Serializable);
        world.put(&mut writer, S, "b", "");
        world.delete(&mut writer, S, "c");
        world.commit(writer);
        let txn = world.rw(Isolation::RepeatableRead);
        let scan = |world: &World| take(world.shard.scan(&txn, S, KeyRange::ALL, direction)?, 9);
        let (mut before, blocked) = retry(&world, || scan(&world));
        world.settle();
        world.slow.habits.evict_all();
        assert_eq!(scan(&world).unwrap(), before);
        before.sort();
        assert_eq!((before.concat().as_str(), blocked), ("abe", false));
    }
}
