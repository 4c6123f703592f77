//! Migrates tables between tiers and engines under load.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::tables;
use crate::talk::Talk;
use crate::world::World;

/// Expected errors: the table is already on the target replica sets or on some of them, or the tier has no instances
/// left.
const REFUSALS: &str = "0A000 55000";
const TIERS: [&str; 3] = ["tier default", "tier cold", "tier hot distributed by (id)"];

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    talk.but = REFUSALS;
    let tables = tables(talk.world);
    if rng.percent(80) {
        return None;
    }
    let (table, _) = &tables[rng.place(tables.len())];
    let to = rng.choose(&[&TIERS[..], &["using memtx", "using twin"]].concat());
    talk.commit(&format!("alter table {table} set {to}")).await.map(drop)
}

/// Tries to migrate a table in a separate session. It uses a lock timeout, because the caller's open transaction may
/// block it.
pub(super) async fn send_aside(world: &World, table: &str, rng: &mut SimRng) {
    let mut client = world.connect(rng).await;
    let mut talk = Talk { world, who: 0, client: &mut client, but: REFUSALS };
    talk.ask("set lock_timeout = '1s'").await;
    talk.commit(&format!("alter table {table} set {}", rng.choose(&TIERS))).await;
}
