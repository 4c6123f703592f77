//! Global unique index workload. Addresses are unique but are not the sharding key, and another replica set stores the
//! number of people.

use std::collections::BTreeSet;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{begin, begin_to_read, numbers};
use crate::check::is_found;
use crate::client::Rows;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// Number of possible addresses.
const ADDRESSES: u64 = 12;

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    txn.ask("create table person (id int primary key, address int unique) distributed by (id) in tier hot").await?;
    txn.ask("create table people (id int primary key, number int) in tier cold").await?;
    txn.ask("insert into people values (1, 0)").await.map(drop)
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    txn.allowed = "23505";
    let (address, other) = (rng.between(1, ADDRESSES), rng.between(1, ADDRESSES));
    if rng.percent(20) {
        return look(txn, rng).await;
    }
    if rng.percent(30) {
        let change = format!("update person set address = {other} where address = {address}");
        return txn.commit(&change).await.map(drop);
    }
    txn.ask(&begin(rng)).await?;
    let change = if rng.percent(60) {
        let id = txn.world.ledger.numbers.next();
        let conflict = rng.choose(&["", "on conflict do nothing"]);
        txn.ask(&format!("insert into person values ({id}, {address}) {conflict} returning id")).await?.len() as i64
    } else {
        -(txn.ask(&format!("delete from person where address = {address} returning id")).await?.len() as i64)
    };
    txn.ask(&format!("update people set number = number + {change}")).await?;
    txn.commit("commit").await.map(drop)
}

async fn look(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    txn.ask(&begin_to_read(rng)).await?;
    let people = txn.ask("select address from person").await?;
    let number = txn.ask("select number from people").await?;
    if txn.commit("commit").await?.0 == CommitStatus::Committed {
        compare(txn.world, &people, &number);
    }
    Some(())
}

fn compare(world: &World, people: &Rows, number: &Rows) {
    let addresses = numbers(people, 0);
    let different: BTreeSet<i64> = addresses.iter().copied().collect();
    if different.len() != addresses.len() || numbers(number, 0) != [addresses.len() as i64] {
        world.violate("people", format!("{number:?} people have the addresses {addresses:?}"));
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let people = txn.ask("select address from person").await?;
    let number = txn.ask("select number from people").await?;
    compare(txn.world, &people, &number);
    is_found(&mut txn, "person").await?;
    // The global unique index must agree with the table.
    let taken = numbers(&people, 0);
    for address in 1..=ADDRESSES as i64 {
        let Some(client) = txn.client else { return None };
        let id = txn.world.ledger.numbers.next();
        let tried = client.ask(&format!("begin; insert into person values ({id}, {address})")).await;
        client.ask("rollback").await.ok()?;
        let is_free = match &tried {
            Ok(_) => true,
            Err(error) if error.state() == "23505" => false,
            Err(_) => return None,
        };
        if is_free == taken.contains(&address) {
            txn.world.violate("people", format!("address {address} is free: {is_free}, of {taken:?}"));
        }
    }
    Some(())
}
