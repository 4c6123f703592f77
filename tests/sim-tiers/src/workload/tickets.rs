//! Sequences and triggers. Tickets are numbered by a sequence on the coordinator, and a trigger inserts a stub for each
//! on another replica set.

use std::collections::BTreeSet;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{begin, begin_to_read, numbers, think};
use crate::check::is_found;
use crate::txn::{CommitStatus, TxnContext};

/// `ticket` has the trigger. An insert into `token` commits on one participant, without the coordinator that owns the
/// sequence.
const TABLES: [&str; 2] = ["ticket", "token"];

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    for statement in [
        "create sequence number",
        "create table ticket (id int primary key default nextval('number'), holder int) distributed by (id) in tier hot",
        "create table token (id int primary key default nextval('number'), holder int) in tier cold",
        "create table stub (id int primary key, holder int) in tier cold",
        "create function tear() returns trigger language plpgsql as \
         $$ begin insert into stub (id) values (new.id); return new; end $$",
        "create trigger tear after insert on ticket for each row execute function tear()",
    ] {
        txn.ask(statement).await?;
    }
    Some(())
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(20) {
        txn.ask(&begin_to_read(rng)).await?;
        let (tickets, stubs) = (ids(&mut txn, "ticket").await?, ids(&mut txn, "stub").await?);
        if txn.commit("commit").await?.0 == CommitStatus::Committed {
            compare(&txn, &tickets, &stubs);
        }
        return Some(());
    }
    // A sequence writes a log record only once per 33 values.
    if rng.percent(30) {
        txn.commit("select nextval('number') from generate_series(1, 31)").await?;
    }
    let insert = format!("insert into {} (holder) values ({}) returning id", rng.choose(&TABLES), txn.who);
    let (outcome, sold) = if rng.percent(60) {
        txn.commit(&insert).await?
    } else {
        txn.ask(&begin(rng)).await?;
        let sold = txn.ask(&insert).await?;
        think(txn.world, rng).await;
        (txn.commit("commit").await?.0, sold)
    };
    if outcome == CommitStatus::Committed {
        txn.world.ledger.sold.borrow_mut().extend(numbers(&sold, 0));
    }
    Some(())
}

async fn ids(txn: &mut TxnContext<'_>, table: &str) -> Option<BTreeSet<i64>> {
    Some(numbers(&txn.ask(&format!("select id from {table}")).await?, 0).into_iter().collect())
}

fn compare(txn: &TxnContext<'_>, tickets: &BTreeSet<i64>, stubs: &BTreeSet<i64>) {
    if let Some(number) = tickets.symmetric_difference(stubs).next() {
        txn.world.violate("tickets", format!("{number} has a ticket or a stub, and not both"));
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let (tickets, tokens) = (ids(&mut txn, "ticket").await?, ids(&mut txn, "token").await?);
    let stubs = ids(&mut txn, "stub").await?;
    compare(&txn, &tickets, &stubs);
    let all = &tickets | &tokens;
    // Each instance has its own range of values, so the next one may precede a ticket. Draw until all are passed.
    let mut drawn = BTreeSet::new();
    while drawn.last() <= all.last() {
        drawn.insert(numbers(&txn.ask("select nextval('number')").await?, 0)[0]);
    }
    if let Some(number) = tickets.intersection(&tokens).chain(all.intersection(&drawn)).next() {
        txn.world.violate("tickets", format!("{number} is handed out twice"));
    }
    if let Some(number) = txn.world.ledger.sold.take().iter().find(|number| !all.contains(number)) {
        txn.world.violate("tickets", format!("committed ticket {number} is missing"));
    }
    is_found(&mut txn, "ticket").await
}
