//! Reads a list in another session as soon as an append to it has been acknowledged. That session only reads and never
//! gives up, so it stays on a replaced leader, or on a core whose shard has not received the commit decision yet.

use std::rc::Rc;

use super::append::{list_of, read, record};
use super::{SHARDED, Workload, has};
use crate::time::MILLI;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// Runs the reader until the run ends. Its reads join the history of the list-append workload.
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
