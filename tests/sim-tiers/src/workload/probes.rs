//! Clients that use a list at a time when a bug would show, which random clients rarely hit. Their transactions join
//! the history of the list-append workload.

use std::rc::Rc;

use super::append::{LISTS, append, list_of, read, record};
use super::{PLACES, SHARDED, Workload, has};
use crate::time::MILLI;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// Appends to a list in each tier, in one READ COMMITTED transaction. Once it has prepared, only its locks protect it,
/// whereas a SERIALIZABLE transaction also has its read set.
pub async fn append_in_all_tiers(world: Rc<World>, who: u64) -> Option<()> {
    let (mut client, began) = (world.session().await.ok(), world.time.now());
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    txn.ask("begin isolation level read committed").await?;
    let mut done = Vec::new();
    for table in 0..=SHARDED {
        let (text, request) = append(&txn, table, who as u8 % LISTS + 1);
        done.push((request, txn.ask(&text).await?));
    }
    let outcome = txn.commit("commit").await?.0;
    record(&txn, began, outcome, done, &[]);
    Some(())
}

/// Appends to each list that was created on a replica set's tier, without waiting long for locks.
pub async fn append_on(world: Rc<World>, who: u64, replica_set: String) {
    let table = PLACES.iter().position(|(tier, _)| replica_set.starts_with(tier));
    let Some(table) = table.filter(|_| has(&world, Workload::Append)) else { return };
    let mut client = world.session().await.ok();
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    txn.ask("set lock_timeout = 20; set default_transaction_isolation = 'read committed'").await;
    for id in 1..=LISTS {
        let (began, (text, request)) = (world.time.now(), append(&txn, table, id));
        if let Some((outcome, rows)) = txn.commit(&text).await {
            record(&txn, began, outcome, vec![(request, rows)], &[]);
        }
    }
}

/// Reads a list as soon as an append to it has been acknowledged, until the run ends. The session only reads and never
/// gives up, so it stays on a replaced leader, or on a core whose shard has not received the commit decision yet.
pub async fn read_after_commits(world: Rc<World>, who: u64) {
    let mut client = None;
    while !world.is_over.get() && has(&world, Workload::Append) {
        if client.is_none() {
            client = world.session().await.ok();
        }
        if read_next(TxnContext { world: &world, who, client: &mut client, allowed: "" }).await.is_none() {
            world.time.sleep(50 * MILLI).await;
        }
    }
}

async fn read_next(mut txn: TxnContext<'_>) -> Option<()> {
    let world = txn.world;
    txn.ask("begin isolation level read committed").await?;
    let (table, id) = loop {
        tokio::select! {
            biased;
            () = world.ledger.acknowledged.notified() => {}
            () = world.time.sleep(200 * MILLI) => {}
        }
        if world.is_over.get() {
            return None;
        }
        // Another table would take the session away from the per-core shards.
        let mut lists = world.ledger.last_appended.take().into_iter().map(list_of);
        if let Some(list) = lists.find(|(table, _)| world.swarm.cores == 0 || *table == SHARDED) {
            break list;
        }
    };
    // The history orders the read after the commit only if it begins at a later time.
    world.time.sleep(1).await;
    let (began, (text, request)) = (world.time.now(), read(table, id));
    let rows = txn.ask(&text).await?;
    txn.ask("commit").await?;
    record(&txn, began, CommitStatus::Committed, vec![(request, rows)], &[]);
    Some(())
}
