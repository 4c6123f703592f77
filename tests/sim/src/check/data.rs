//! Checks of complete states: `durable`, `half`, `engines`, `collected`.
//!
//! After a crash, every acknowledged commit is present (`durable`), and every engine holds exactly the oracle's state
//! at the end of the WAL (`half`). While the node runs, each engine matches the oracle at its applied position
//! (`engines`) and at every open snapshot (`collected`).

use cairn_base::{LogIndex, SpaceId, Timestamp};
use cairn_engine_api::{Direction, Engine, EngineError, KeyRange};

use super::reads::first_difference;
use crate::node::Node;
use crate::oracle::{Committed, Rows};
use crate::world::World;

/// Checks the state after recovery. Returns the commits that the crash lost.
pub fn recovered(world: &World, node: &Node, survived_the_machine: bool) -> Vec<Committed> {
    let mut oracle = world.oracle.borrow_mut();
    let point = node.shard.durable_point();
    let acknowledged = if survived_the_machine { oracle.acknowledged() } else { oracle.synced() };
    let (last, _) = oracle.newest();
    if point.index < acknowledged {
        world.violate(
            "durable",
            format_args!("{acknowledged:?} was reported durable, and the log ends at {:?}", point.index),
        );
    }
    if point.index > last {
        world.violate("half", format_args!("the log ends at {:?}, but {last:?} was the last commit", point.index));
    }
    let lost = oracle.recovered(point.index);
    let expected = oracle.newest().1;
    if point.at != expected {
        world.violate("half", format_args!("the timestamp after recovery is {:?}, not {expected:?}", point.at));
    }
    drop(oracle);
    for registered in &node.engines {
        whole_engine(world, "half", node, registered.engine.as_ref(), registered.code, point.at);
    }
    lost
}

/// Compares with the oracle every engine that has applied all durable commits.
pub fn engines(world: &World, node: &Node) {
    let durable = node.shard.durable_point();
    for registered in &node.engines {
        if node.shard.checkpoint_point(registered.code) == durable {
            whole_engine(world, "engines", node, registered.engine.as_ref(), registered.code, durable.at);
        }
    }
}

/// Compares each engine with the oracle at every open snapshot that the engine has reached.
pub fn snapshots(world: &World, node: &Node) {
    let mut open: Vec<Timestamp> = world.snapshots.borrow().values().copied().collect();
    open.dedup();
    for at in open {
        for registered in &node.engines {
            if node.shard.checkpoint_point(registered.code).at >= at {
                whole_engine(world, "collected", node, registered.engine.as_ref(), registered.code, at);
            }
        }
    }
}

fn whole_engine(
    world: &World,
    check: &'static str,
    node: &Node,
    engine: &dyn Engine,
    code: cairn_base::EngineCode,
    at: Timestamp,
) {
    let oracle = world.oracle.borrow();
    for space in oracle.spaces(at).into_iter().filter(|space| space.engine() == code) {
        let expected = oracle.rows(space, KeyRange::ALL, at).unwrap_or_default();
        let found = read_all(engine, space, at);
        let name = node.engines.iter().find(|one| one.code == code).map_or("", |one| one.name);
        match found {
            Ok(found) if found == expected => {}
            Ok(found) => {
                let difference = first_difference(&found, &expected);
                world.violate(check, format_args!("{name} {space:?} at {}: {difference}", at.0));
            }
            Err(error) => world.violate(check, format_args!("{name} {space:?} at {}: {error}", at.0)),
        }
    }
}

fn read_all(engine: &dyn Engine, space: SpaceId, at: Timestamp) -> Result<Rows, EngineError> {
    let mut rows = Rows::new();
    let mut cursor = engine.scan(space, KeyRange::ALL, at, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        rows.push((entry.key.to_vec(), entry.value.to_vec()));
    }
    Ok(rows)
}

/// Checks that no engine has persisted a commit that is not yet synced in the WAL.
pub fn checkpoints_are_durable(world: &World, node: &Node, synced: LogIndex) {
    for registered in &node.engines {
        let kept = registered.engine.persisted().index;
        if kept > synced {
            let name = registered.name;
            world.violate(
                "images",
                format_args!("{name} has persisted up to {kept:?}, but the log is synced up to {synced:?}"),
            );
        }
    }
}
