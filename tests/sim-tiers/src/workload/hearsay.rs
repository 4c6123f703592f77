//! Dependent writes. Clients store on one replica set a value that they have just read from another. No crash may lose
//! the source and keep the copy.

use std::collections::BTreeSet;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, add_unpreparable_work, begin, numbers, wrap_query};
use crate::txn::TxnContext;

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    for (name, place) in PLACES {
        txn.ask(&format!("create table word_{name} (id int primary key, heard int) {place}")).await?;
        txn.ask(&format!("insert into word_{name} values (0, 0)")).await?;
    }
    Some(())
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let (from, to) = (rng.choose(&PLACES).0, rng.choose(&PLACES).0);
    let id = txn.world.ledger.numbers.next();
    let newest = format!("select max(id) from word_{from}");
    let write = |heard: &str| format!("insert into word_{to} values ({id}, ({heard}))");
    match rng.between(1, 4) {
        1 => txn.commit(&write("0")).await.map(drop),
        2 => txn.commit(&write(&newest)).await.map(drop),
        _ => {
            txn.ask(&begin(rng)).await?;
            add_unpreparable_work(&mut txn, rng).await?;
            let heard = numbers(&txn.ask(&wrap_query(&newest, rng)).await?, 0)[0];
            txn.ask(&write(&heard.to_string())).await?;
            txn.commit("commit").await.map(drop)
        }
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let (mut said, mut heard) = (BTreeSet::new(), BTreeSet::new());
    for (name, _) in PLACES {
        let rows = txn.ask(&format!("select id, heard from word_{name}")).await?;
        said.extend(numbers(&rows, 0));
        heard.extend(numbers(&rows, 1));
    }
    if let Some(word) = heard.difference(&said).next() {
        txn.world.violate("hearsay", format!("row {word} was read and copied, but does not exist"));
    }
    Some(())
}
