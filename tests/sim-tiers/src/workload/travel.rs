//! Tables go from tier to tier, and from engine to engine, while others use them.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, Workload};
use crate::talk::Talk;

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    // Where it is already, or on some of these clusters; or all instances of the tier have left.
    talk.but = "0A000 55000";
    let works =
        |workload: &Workload| talk.world.swarm.workloads.iter().any(|(one, weight)| one == workload && *weight > 0);
    let tables: Vec<&str> = [("bank", Workload::Bank), ("list", Workload::Append)]
        .iter()
        .filter(|(_, one)| works(one))
        .map(|(name, _)| *name)
        .collect();
    if tables.is_empty() || rng.percent(80) {
        return None;
    }
    let (table, place) = (rng.choose(&tables), rng.choose(&PLACES).0);
    let to = rng.choose(&["tier default", "tier cold", "tier hot distributed by (id)", "using memtx", "using twin"]);
    talk.commit(&format!("alter table {table}_{place} set {to}")).await.map(drop)
}
