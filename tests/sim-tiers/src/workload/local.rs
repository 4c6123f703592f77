//! List transactions that start on one per-core shard, so that the coordinator on that core runs them. Some read a
//! global table, and some later need another shard or the primary core, which forces a hand-over. They join the history
//! of the list-append workload.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::append::{LISTS, Request, append, read, record, request};
use super::{GLOBAL, SHARDED, add_unpreparable_work, think};
use crate::txn::{CommitStatus, TxnContext};

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let began = txn.world.time.now();
    // A client mostly uses one list, so that its connection stays on one core.
    let own = if rng.percent(70) { txn.who as u8 % LISTS + 1 } else { any_list(rng) };
    if rng.percent(3) {
        txn.ask(&format!("set cairn.handover_position = {}", rng.between(0, 4))).await?;
    }
    if rng.percent(20) {
        let (text, request) = read_or_append(&txn, own, rng);
        let (outcome, rows) = txn.commit(&text).await?;
        record(&txn, began, outcome, vec![(request, rows)], &[]);
        return Some(());
    }
    let is_serializable = rng.percent(60);
    let level = if is_serializable { "serializable" } else { "read committed" };
    txn.ask(&format!("begin isolation level {level}")).await?;
    let (length, leaves) = (rng.between(1, 3), rng.percent(35));
    let mut statements = Vec::new();
    for _ in 0..length {
        statements.push(if rng.percent(20) { read(GLOBAL, any_list(rng)) } else { read_or_append(&txn, own, rng) });
    }
    if leaves {
        let other = if rng.percent(60) { read_or_append(&txn, any_list(rng), rng) } else { request(&txn, true, rng) };
        statements.insert(rng.between(1, length) as usize, other);
    }
    let mut done = Vec::new();
    for (text, request) in statements {
        done.push((request, txn.ask(&text).await?));
        think(txn.world, rng).await;
    }
    if rng.percent(5) {
        return txn.ask("rollback").await.map(drop);
    }
    if rng.percent(30) {
        add_unpreparable_work(&mut txn, rng).await?;
    }
    let outcome = txn.commit("commit").await?.0;
    if !is_serializable {
        // Row locks serialize the appends. Each read has its own snapshot, so it counts as a separate transaction that
        // does not see them.
        let appended: Vec<u64> = done.iter().filter_map(|(request, _)| request.appended()).collect();
        for read in done.extract_if(.., |(request, _)| request.appended().is_none()) {
            if outcome == CommitStatus::Committed {
                record(&txn, began, outcome, vec![read], &appended);
            }
        }
    }
    record(&txn, began, outcome, done, &[]);
    Some(())
}

fn any_list(rng: &mut SimRng) -> u8 {
    rng.between(1, LISTS.into()) as u8
}

fn read_or_append(txn: &TxnContext<'_>, id: u8, rng: &mut SimRng) -> (String, Request) {
    if rng.percent(50) { read(SHARDED, id) } else { append(txn, SHARDED, id) }
}
