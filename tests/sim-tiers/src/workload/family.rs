//! Foreign key workload. Children reference parents on other replica sets, and no child may become an orphan.

use std::collections::BTreeSet;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{add_unpreparable_work, begin, begin_to_read, numbers};
use crate::check::is_found;
use crate::client::Rows;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

const PARENTS: u64 = 8;

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    txn.ask("create table parent (id int primary key) distributed by (id) in tier hot").await?;
    let when = if txn.world.swarm.defers { "initially deferred" } else { "" };
    let child = format!("(id int primary key, parent int references parent {when}) distributed by (id) in tier hot");
    txn.ask(&format!("create table child {child}")).await?;
    let pet = "(id int primary key, parent int references parent on delete cascade) in tier cold";
    txn.ask(&format!("create table pet {pet}")).await?;
    txn.ask("insert into parent values (1), (2), (3), (4)").await.map(drop)
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    txn.allowed = "23503 23505";
    if rng.percent(20) {
        return look(txn, rng).await;
    }
    let parent = rng.between(1, PARENTS);
    let alone = rng.percent(50);
    if !alone {
        txn.ask(&begin(rng)).await?;
        add_unpreparable_work(&mut txn, rng).await?;
    }
    let table = rng.choose(&["child", "pet"]);
    let text = match rng.below(5) {
        0 => format!("insert into parent values ({parent})"),
        1 => format!("delete from parent where id = {parent}"),
        2 => format!("delete from {table} where parent = {parent}"),
        _ => format!("insert into {table} values ({}, {parent})", txn.world.ledger.numbers.next()),
    };
    if alone {
        return txn.commit(&text).await.map(drop);
    }
    txn.ask(&text).await?;
    txn.commit("commit").await.map(drop)
}

async fn look(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    txn.ask(&begin_to_read(rng)).await?;
    let mut children = txn.ask("select parent from child").await?;
    let parents = txn.ask("select id from parent").await?;
    children.extend(txn.ask("select parent from pet").await?);
    if txn.commit("commit").await?.0 == CommitStatus::Committed {
        compare(txn.world, &parents, &children);
    }
    Some(())
}

fn compare(world: &World, parents: &Rows, children: &Rows) {
    let parents: BTreeSet<i64> = numbers(parents, 0).into_iter().collect();
    if let Some(orphan) = numbers(children, 0).into_iter().find(|parent| !parents.contains(parent)) {
        world.violate("family", format!("a row references the missing parent {orphan}; the parents are {parents:?}"));
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let parents = txn.ask("select id from parent").await?;
    let mut children = txn.ask("select parent from child").await?;
    children.extend(txn.ask("select parent from pet").await?);
    compare(txn.world, &parents, &children);
    is_found(&mut txn, "parent").await?;
    is_found(&mut txn, "child").await
}
