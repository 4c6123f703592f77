//! Clients that use a list at a time when a bug would show, which random clients rarely hit. Their transactions join
//! the history of the list-append workload.

use std::rc::Rc;

use super::append::{LISTS, Request, append, list_of, read, record};
use super::{COLD, PLACES, PRIMARY, SHARDED, Workload, has};
use crate::time::MILLI;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// The id of the lists that the two halves of a write skew use.
const SKEWED: u8 = 1;

/// Appends to a list on the primary replica set, and locks or appends to one in each other tier, at READ COMMITTED.
/// After a restart, only the restored lock protects a row that a prepared transaction has locked but not written.
pub async fn use_all_tiers(world: Rc<World>, who: u64, only_locks: bool) -> Option<()> {
    let (mut client, began) = (world.session().await.ok(), world.time.now());
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    txn.ask("begin isolation level read committed").await?;
    let id = who as u8 % LISTS + 1;
    let statements = [PRIMARY, COLD, SHARDED]
        .map(|table| if only_locks && table != PRIMARY { lock(table, id) } else { append(&txn, table, id) });
    finish(txn, began, statements).await
}

fn lock(table: usize, id: u8) -> (String, Request) {
    let (select, request) = read(table, id);
    (select + " for share", request)
}

/// Locks a sharded list and appends to one in the tier `cold`, at READ COMMITTED. It forms a write skew with
/// [`read_cold_and_append`], which only the lock prevents.
pub async fn lock_and_append_cold(world: Rc<World>, who: u64) -> Option<()> {
    let (mut client, began) = (world.session().await.ok(), world.time.now());
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    let statements = [lock(SHARDED, SKEWED), append(&txn, COLD, SKEWED)];
    txn.ask("begin isolation level read committed").await?;
    finish(txn, began, statements).await
}

/// Reads a list in the tier `cold` and appends to a sharded one, without waiting long for its lock.
pub async fn read_cold_and_append(world: Rc<World>, who: u64) -> Option<()> {
    let (mut client, began) = (world.session().await.ok(), world.time.now());
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    let statements = [read(COLD, SKEWED), append(&txn, SHARDED, SKEWED)];
    txn.ask("set lock_timeout = 20").await?;
    txn.ask("begin isolation level serializable").await?;
    finish(txn, began, statements).await
}

/// Runs statements in an open transaction, commits it and adds it to the history.
async fn finish(
    mut txn: TxnContext<'_>,
    began: u64,
    statements: impl IntoIterator<Item = (String, Request)>,
) -> Option<()> {
    let mut done = Vec::new();
    for (text, request) in statements {
        done.push((request, txn.ask(&text).await?));
    }
    let outcome = txn.commit("commit").await?.0;
    record(&txn, began, outcome, done, &[]);
    Some(())
}

/// Appends to each list that was created on a replica set's tier, without waiting long for locks. Then reads
/// the lists on the primary replica set, which must include the appends of all earlier holders of those locks.
pub async fn append_on(world: Rc<World>, who: u64, replica_set: String) {
    let table = PLACES.iter().position(|(tier, _)| replica_set.starts_with(tier));
    let Some(table) = table.filter(|_| has(&world, Workload::Append)) else { return };
    let mut client = world.session().await.ok();
    let mut txn = TxnContext { world: &world, who, client: &mut client, allowed: "" };
    txn.ask("set lock_timeout = 20; set default_transaction_isolation = 'read committed'").await;
    let mut statements: Vec<_> = (1..=LISTS).map(|id| append(&txn, table, id)).collect();
    statements.push(("select id, v from list_home".to_owned(), Request::Look(PRIMARY, LISTS.into())));
    for (text, request) in statements {
        let began = world.time.now();
        if let Some((outcome, rows)) = txn.commit(&text).await {
            record(&txn, began, outcome, vec![(request, rows)], &[]);
        }
        world.time.sleep(1).await;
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
