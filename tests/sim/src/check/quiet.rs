//! The `quiet` check: no resource is leaked once faults have stopped and all clients have finished.

use cairn_engine_api::EngineStats;

use crate::node::Node;
use crate::world::World;

/// Number of `collect` calls that must suffice to remove the garbage of one run.
const COLLECT_CALLS_MAX: u32 = 200;

/// Checks that no lock, waiter, snapshot or overlay version remains, and that garbage collection leaves only live
/// versions.
pub fn check_no_leaks(world: &World, node: &Node) {
    let stats = node.shard.stats();
    let left = [
        ("locks", stats.locks),
        ("waiting transactions", stats.waiting),
        ("open snapshots", stats.snapshots),
        ("versions in the overlay", stats.overlay_versions),
    ];
    for (what, count) in left.into_iter().filter(|(_, count)| *count > 0) {
        world.violate("quiet", format_args!("{count} {what} remain after all clients have finished"));
    }
    let watermark = node.shard.watermark();
    let newest = node.shard.newest();
    if watermark != newest {
        world
            .violate("quiet", format_args!("the watermark stays at {watermark:?}, the newest commit is at {newest:?}"));
    }
    for registered in &node.engines {
        let calls = (0..COLLECT_CALLS_MAX).find(|_| !matches!(registered.engine.collect(watermark), Ok(true)));
        if calls.is_none() {
            world.violate("quiet", format_args!("garbage collection of {} does not finish", registered.name));
        }
        let EngineStats { rows, versions, .. } = registered.engine.stats(None);
        if versions != rows {
            let name = registered.name;
            world.violate("quiet", format_args!("{name} keeps {versions} versions for {rows} rows after a collection"));
        }
    }
}
