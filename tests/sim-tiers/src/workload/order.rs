//! Commit order. A distributed commit is followed by another commit on one of its participants. No reader may see the
//! second without the first.

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{begin, begin_to_read, numbers};
use crate::client::Rows;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

const BOTH: &str = "select n from step order by id";

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    txn.ask("create table step (id int primary key, n bigint) in tier cold").await?;
    txn.ask("create table step_home (id int primary key, n bigint)").await?;
    txn.ask("insert into step values (1, 0), (2, 0)").await?;
    txn.ask("insert into step_home values (1, 0), (2, 0)").await.map(drop)
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(60) {
        return look(txn, rng).await;
    }
    let number = txn.world.ledger.numbers.next();
    let raise = |table: &str, id: u8| format!("update {table} set n = greatest(n, {number}) where id = {id}");
    let in_both =
        |id: u8, rng: &mut SimRng| format!("{}; {}; {}; commit", begin(rng), raise("step_home", id), raise("step", id));
    if commit(&mut txn, &in_both(1, rng)).await? != CommitStatus::Committed {
        return None;
    }
    let second = match rng.below(3) {
        0 => raise("step", 2),
        1 => format!("{}; {}; commit", begin(rng), raise("step", 2)),
        _ => in_both(2, rng),
    };
    commit(&mut txn, &second).await.map(drop)
}

/// Sends a whole transaction as one query, and rolls back the open block if it does not commit.
async fn commit(txn: &mut TxnContext<'_>, text: &str) -> Option<CommitStatus> {
    let outcome = txn.commit(text).await.map(|(outcome, _)| outcome);
    if outcome != Some(CommitStatus::Committed) {
        txn.ask("rollback").await?;
    }
    outcome
}

async fn look(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let (outcome, rows) = if rng.percent(50) {
        txn.commit(BOTH).await?
    } else {
        txn.ask(&begin_to_read(rng)).await?;
        let rows = txn.ask(BOTH).await?;
        (txn.commit("commit").await?.0, rows)
    };
    if outcome == CommitStatus::Committed {
        compare(txn.world, &rows);
    }
    Some(())
}

fn compare(world: &World, rows: &Rows) {
    let steps = numbers(rows, 0);
    if !matches!(steps[..], [first, second] if first >= second) {
        world.violate("order", format!("the second step is ahead of the first: {steps:?}"));
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let rows = txn.ask(BOTH).await?;
    compare(txn.world, &rows);
    Some(())
}
