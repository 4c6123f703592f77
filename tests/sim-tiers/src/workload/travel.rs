//! Tables go from tier to tier, and from engine to engine, while others use them.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, Workload};
use crate::talk::Talk;

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    // Where it is already, or on some of these clusters; or all instances of the tier have left.
    talk.but = "0A000 55000";
    let tables: Vec<String> =
        talk.world.swarm.workloads.iter().flat_map(|(workload, _)| tables_of(*workload)).collect();
    if rng.percent(80) {
        return None;
    }
    let table = &tables[rng.place(tables.len())];
    let to = rng.choose(&["tier default", "tier cold", "tier hot distributed by (id)", "using memtx", "using twin"]);
    talk.commit(&format!("alter table {table} set {to}")).await.map(drop)
}

fn tables_of(workload: Workload) -> Vec<String> {
    let everywhere = |name: &str| PLACES.iter().map(|(place, _)| format!("{name}_{place}")).collect();
    let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    match workload {
        Workload::Bank => everywhere("bank"),
        Workload::Append => everywhere("list"),
        Workload::People => named(&["person", "people"]),
        Workload::Family => named(&["parent", "child", "pet"]),
        Workload::Order => named(&["step", "step_home"]),
        Workload::Travel => Vec::new(),
    }
}
