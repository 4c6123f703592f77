//! Raft snapshots for an instance that is empty or needs entries that were compacted. As in the server, a snapshot
//! contains all rows at one timestamp.
//!
//! Installation is atomic, because the server receives a snapshot into a separate directory and renames it. During the
//! transfer the instance keeps running and may catch up from another leader.

use std::path::Path;
use std::sync::Arc;

use cairn_base::Timestamp;
use cairn_base::seam::Disk;
use cairn_engine_api::{Direction, EngineError, KeyRange, Op, Persisted, SpaceOptions, Stamp};
use cairn_raft::Base;
use cairn_replica::Stage;

use super::Cluster;
use super::instance::Instance;
use crate::disk::BootDisk;
use crate::node::{Node, engine_dirs};

/// Number of ticks for which the leader retains the entries that follow a snapshot.
const HELD_TICKS: usize = 400;

/// A snapshot in transit.
pub(super) struct Image {
    base: Base,
    rows: Copied,
    at: Persisted,
}

/// Requests a snapshot from the leader.
pub(super) fn fetch(run: &mut Cluster, to: usize) {
    // The leader need not be serving clients. It may be unable to until this instance has caught up.
    let leads = |instance: &Instance| instance.life.as_ref().is_some_and(|life| life.group.borrow().is_leader());
    let leads = run.instances.iter().position(|instance| !instance.arbiter && leads(instance));
    let Some(from) = leads.filter(|from| *from != to) else { return };
    if run.instances[from].life.as_ref().is_some_and(|life| life.stage == Stage::Between) {
        return;
    }
    let id = run.instances[to].id;
    let (at, settled) = run.with_shard(from, |shard| {
        let at = shard.durable_point();
        (at, shard.is_applied(at.index))
    });
    let group = run.instances[from].life.as_ref().expect("the leader is running").group.clone();
    if !settled || group.borrow().members().get(id).is_none() || group.borrow().members().is_expelled(id) {
        return;
    }
    if run.instances[to].arbiter {
        let base = group.borrow_mut().base_for_arbiter(id, HELD_TICKS);
        run.instances[to].image = base.map(|base| Image { base, rows: Copied::new(), at: Persisted::default() });
        return;
    }
    let Some(base) = group.borrow_mut().base_for_snapshot(id, at.index.0, HELD_TICKS) else { return };
    match run.with_node(from, |node| rows(node, at.at)) {
        Ok(rows) => run.instances[to].image = Some(Image { base, rows, at }),
        Err(error) => run.world.violate("errors", format_args!("Raft snapshot failed: {error}")),
    }
}

/// Restarts the instance from the received snapshot, unless that is obsolete.
pub(super) fn install(run: &mut Cluster, to: usize) {
    let Image { mut base, rows, at } =
        run.instances[to].image.take().expect("this action is enabled only when work is pending");
    let here = run.instances[to].life.as_ref().map(|life| life.group.clone());
    if here.is_some_and(|group| !group.borrow_mut().accepts_snapshot(&mut base)) {
        // The instance caught up during the transfer.
        run.instances[to].wants_image = false;
        return;
    }
    if run.instances[to].life.is_some() {
        run.stop(to, false);
    }
    if !run.instances[to].arbiter
        && let Err(error) = keep(run, to, &rows, at)
    {
        return run.world.violate("errors", format_args!("Raft snapshot failed: {error}"));
    }
    run.world.trace(format_args!("instance {} gets an image of {}", to + 1, base.index));
    run.boot(to, Some(&base));
}

type Copied = Vec<(cairn_base::SpaceId, Vec<(Vec<u8>, Vec<u8>)>)>;

fn rows(node: &Node, at: Timestamp) -> Result<Copied, EngineError> {
    let mut all = Vec::new();
    for registered in &node.engines {
        for (space, _) in registered.engine.spaces().expect("these engines can be copied") {
            let mut rows = Vec::new();
            let mut cursor = registered.engine.scan(space, KeyRange::ALL, at, Direction::Forward)?;
            while let Some(entry) = cursor.next()? {
                rows.push((entry.key.to_vec(), entry.value.to_vec()));
            }
            all.push((space, rows));
        }
    }
    Ok(all)
}

fn keep(run: &mut Cluster, to: usize, copied: &Copied, at: Persisted) -> Result<(), EngineError> {
    let medium = run.instances[to].medium.clone();
    for directory in engine_dirs() {
        for name in medium.list(Path::new(directory)).unwrap_or_default() {
            medium.remove(&Path::new(directory).join(name)).expect("the disk works");
        }
        // The directory may not exist yet.
        let _ = medium.sync_dir(Path::new(directory));
    }
    let disk: Arc<dyn Disk> = Arc::new(BootDisk::new(medium));
    let engines = Node::empty_engines(disk, &run.world.swarm.node, &mut run.rng)?;
    let mut nth = 0;
    for registered in &engines {
        for (space, rows) in copied.iter().filter(|(space, _)| space.engine() == registered.code) {
            nth += 1;
            let create = Op::CreateSpace { space: *space, options: SpaceOptions::default() };
            let puts = rows.iter().map(|(key, value)| Op::Put { space: *space, key, value });
            let ops: Vec<Op<'_>> = std::iter::once(create).chain(puts).collect();
            let stamp = Stamp { at: Timestamp(nth), index: cairn_base::LogIndex(nth), watermark: Timestamp::ZERO };
            registered.engine.apply(&ops, stamp)?;
        }
        registered.engine.checkpoint(at, &|_| {})?;
    }
    Ok(())
}
