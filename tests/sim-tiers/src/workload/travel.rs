//! Migrates tables between tiers and engines under load.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::tables;
use crate::txn::TxnContext;
use crate::world::World;

/// Expected errors: the table is already on the target replica sets or on some of them, or the tier has no instances
/// left.
const REFUSALS: &str = "0A000 55000";
const TIERS: [&str; 3] = ["tier default", "tier cold", "tier hot distributed by (id)"];

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    txn.allowed = REFUSALS;
    let tables = tables(txn.world);
    if rng.percent(80) {
        return None;
    }
    let (table, _) = &tables[rng.place(tables.len())];
    let to = rng.choose(&[&TIERS[..], &["using memtx", "using twin"]].concat());
    txn.commit(&format!("alter table {table} set {to}")).await.map(drop)
}

/// Tries to migrate a table in a separate session. It uses a lock timeout, because the caller's open transaction may
/// block it.
pub(super) async fn migrate_in_other_session(world: &World, table: &str, rng: &mut SimRng) {
    let mut client = world.connect(rng).await;
    let mut txn = TxnContext { world, who: 0, client: &mut client, allowed: REFUSALS };
    txn.ask("set lock_timeout = '1s'").await;
    txn.commit(&format!("alter table {table} set {}", rng.choose(&TIERS))).await;
}
