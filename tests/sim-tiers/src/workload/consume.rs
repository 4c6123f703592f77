//! A consumer of the changes of `Bank`. Its copy balances after every transaction and finally equals the tables. A
//! repeated transaction has the same positions, and moving rows emits nothing.

use std::collections::BTreeMap;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, numbers};
use crate::time::SECOND;
use crate::txn::TxnContext;

/// Balances, by the start of the line with which `test_decoding` reports their updates.
type Balances = BTreeMap<String, i64>;

#[derive(Default)]
pub(super) struct Consumer {
    balances: Balances,
    /// The transactions by their end positions.
    received: BTreeMap<i64, Vec<(i64, String)>>,
}

impl Consumer {
    fn apply(&mut self, lines: &[(i64, String)]) -> Result<(), &'static str> {
        let [_, changes @ .., (end, _)] = lines else { return Err("is incomplete") };
        if let Some((_, earlier)) = self.received.range(*end..).next() {
            return if earlier == lines { Ok(()) } else { Err("differs from an earlier delivery") };
        }
        let mut difference = 0;
        for (_, change) in changes {
            let (account, new) = change.rsplit_once(':').ok_or("has no value")?;
            let new: i64 = new.parse().map_err(|_| "has no balance")?;
            difference += new - self.balances.insert(account.to_owned(), new).ok_or("is not a transfer")?;
        }
        self.received.insert(*end, lines.to_vec());
        if difference == 0 { Ok(()) } else { Err("does not balance") }
    }
}

async fn read_tables(txn: &mut TxnContext<'_>) -> Option<Balances> {
    let mut balances = Balances::new();
    for (name, _) in PLACES {
        let rows = txn.ask(&format!("select id, balance from bank_{name}")).await?;
        let line = |id: i64| format!("table public.bank_{name}: UPDATE: id[integer]:{id} balance[integer]");
        balances.extend(numbers(&rows, 0).into_iter().map(line).zip(numbers(&rows, 1)));
    }
    Some(balances)
}

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    // `test_decoding` reports all actions, and inserts need no replica identity.
    txn.ask("create publication p for all tables with (publish = 'insert')").await?;
    txn.ask("select pg_create_logical_replication_slot('s', 'test_decoding')").await?;
    let balances = read_tables(&mut txn).await?;
    txn.world.ledger.consumer.borrow_mut().balances = balances;
    Some(())
}

/// Applies the unconfirmed transactions, and returns the position after them.
async fn receive(txn: &mut TxnContext<'_>) -> Option<Option<i64>> {
    // Another client may have the slot, or may have advanced it.
    txn.allowed = "55006 55000";
    let rows = txn.ask("select lsn - '0/0', data from pg_logical_slot_peek_changes('s', null, null)").await?;
    let texts = rows.iter().map(|row| row[1].clone().unwrap_or_default());
    let lines: Vec<(i64, String)> = numbers(&rows, 0).into_iter().zip(texts).collect();
    for one in lines.split_inclusive(|(_, text)| text.starts_with("COMMIT")) {
        if let Err(problem) = txn.world.ledger.consumer.borrow_mut().apply(one) {
            txn.world.violate("consume", format!("{one:?} {problem}"));
        }
    }
    Some(lines.last().map(|(end, _)| *end))
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let end = receive(&mut txn).await?.filter(|_| rng.percent(50))?;
    txn.ask(&format!("select pg_replication_slot_advance('s', '0/{end:X}')")).await.map(drop)
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    // The session of a lost connection may still have the slot.
    while receive(&mut txn).await.is_none() {
        txn.world.time.sleep(SECOND).await;
    }
    let (tables, copy) = (read_tables(&mut txn).await?, txn.world.ledger.consumer.take().balances);
    if tables != copy {
        txn.world.violate("consume", format!("the copy is {copy:?}, but the tables are {tables:?}"));
    }
    Some(())
}
