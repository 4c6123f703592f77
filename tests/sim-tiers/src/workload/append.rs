//! List-append workload. The observed history must be serializable, and no read may be stale. If the clocks
//! agree, the serial order must also respect real time.

use std::collections::BTreeMap;

use cairn_base::seam::sim::SimRng;
use cairn_serial::{History, Object, Observed, Operation, UNANSWERED};
use cairn_sim::chance::Chance;

use super::{PLACES, add_unpreparable_work, think, wrap_query};
use crate::check::are_found;
use crate::client::Rows;
use crate::txn::{CommitStatus, TxnContext};

/// Lists in each table.
pub(super) const LISTS: u8 = 3;

/// What a statement does.
pub(super) enum Request {
    Append(u8, u64),
    /// Reads lists, given the table's index and the expected number of rows.
    Look(usize, usize),
}

impl Request {
    pub(super) fn appended(&self) -> Option<u64> {
        match self {
            Self::Append(_, new) => Some(*new),
            Self::Look(..) => None,
        }
    }
}

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    for (name, place) in PLACES {
        txn.ask(&format!("create table list_{name} (id int primary key, v text not null) {place}")).await?;
        let rows: Vec<String> = (1..=LISTS).map(|id| format!("({id}, '')")).collect();
        txn.ask(&format!("insert into list_{name} values {}", rows.join(", "))).await?;
    }
    Some(())
}

/// The number of a list in the history.
fn number(table: usize, id: u8) -> u8 {
    table as u8 * LISTS + id
}

/// The inverse of [`number`].
pub(super) fn list_of(number: u8) -> (usize, u8) {
    (((number - 1) / LISTS).into(), (number - 1) % LISTS + 1)
}

pub(super) fn read(table: usize, id: u8) -> (String, Request) {
    (format!("select id, v from list_{} where id = {id}", PLACES[table].0), Request::Look(table, 1))
}

pub(super) fn append(txn: &TxnContext<'_>, table: usize, id: u8) -> (String, Request) {
    let (name, new) = (PLACES[table].0, txn.world.ledger.numbers.next());
    (format!("update list_{name} set v = v || ',{new}' where id = {id}"), Request::Append(number(table, id), new))
}

pub(super) fn request(txn: &TxnContext<'_>, writes: bool, rng: &mut SimRng) -> (String, Request) {
    let (table, id) = (rng.place(PLACES.len()), rng.between(1, LISTS.into()) as u8);
    let name = PLACES[table].0;
    if writes && rng.percent(60) {
        let new = txn.world.ledger.numbers.next();
        let text = match rng.between(1, 10) {
            1 => format!(
                "insert into list_{name} as l values ({id}, '') on conflict (id) do update set v = l.v || ',{new}'"
            ),
            2 => format!(
                "merge into list_{name} using (values ({id})) s (n) on id = n when matched then update set v = v || ',{new}'"
            ),
            _ => format!("update list_{name} set v = v || ',{new}' where id = {id}"),
        };
        return (text, Request::Append(number(table, id), new));
    }
    let (filter, count) =
        if rng.percent(30) { (String::new(), LISTS.into()) } else { (format!(" where id = {id}"), 1) };
    let select = format!("select id, v from list_{name}{filter}");
    let text = if writes && rng.percent(10) { select + " for share" } else { wrap_query(&select, rng) };
    (text, Request::Look(table, count))
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let began = txn.world.time.now();
    let writes = rng.percent(70);
    let (mut done, mut taken_back) = (Vec::new(), Vec::new());
    let outcome = if rng.percent(30) {
        let (text, request) = request(&txn, writes, rng);
        let (outcome, rows) = txn.commit(&text).await?;
        done.push((request, rows));
        outcome
    } else {
        let level = if writes { "serializable" } else { rng.choose(&["repeatable read", "serializable read only"]) };
        txn.ask(&format!("begin isolation level {level}")).await?;
        if writes {
            add_unpreparable_work(&mut txn, rng).await?;
        }
        let mut savepoint = None;
        for _ in 0..rng.between(1, 4) {
            if rng.percent(20) {
                txn.ask("savepoint a").await?;
                savepoint = Some(done.len());
            }
            let (text, request) = request(&txn, writes, rng);
            done.push((request, txn.ask(&text).await?));
            think(txn.world, rng).await;
            if let Some(since) = savepoint.filter(|_| rng.percent(50)) {
                txn.ask("rollback to a").await?;
                taken_back.extend(done[since..].iter().filter_map(|(request, _)| request.appended()));
            }
        }
        txn.commit("commit").await?.0
    };
    record(&txn, began, outcome, done, &taken_back);
    Some(())
}

/// Adds a transaction to the history. `taken_back` lists the appends that it rolled back to a savepoint.
pub(super) fn record(
    txn: &TxnContext<'_>,
    began: u64,
    outcome: CommitStatus,
    done: Vec<(Request, Rows)>,
    taken_back: &[u64],
) {
    let ledger = &txn.world.ledger;
    let (answered, book) = match outcome {
        CommitStatus::Committed => (txn.world.time.now(), &ledger.observed),
        CommitStatus::Unknown => (UNANSWERED, &ledger.in_doubt),
    };
    let (mut operations, mut appended) = (Vec::new(), Vec::new());
    for (request, rows) in done {
        match request {
            Request::Append(_, new) if taken_back.contains(&new) => {}
            Request::Append(list, new) => {
                operations.push(Operation::Append(list, new));
                appended.push(list);
            }
            Request::Look(table, count) => {
                if outcome == CommitStatus::Committed && rows.len() != count {
                    txn.world.violate("append", format!("{} of {count} lists in list_{}", rows.len(), PLACES[table].0));
                }
                operations.extend(rows.iter().map(|row| seen(table, row, taken_back)));
            }
        }
    }
    if outcome == CommitStatus::Committed && !appended.is_empty() {
        ledger.last_appended.replace(appended);
        ledger.acknowledged.notify_one();
    }
    book.borrow_mut().push(Observed { number: ledger.numbers.next(), record: 0, began, answered, operations });
}

/// Converts a row to a read. `rolled_back` lists the transaction's own appends that it rolled back to a savepoint.
fn seen(table: usize, row: &[Option<String>], rolled_back: &[u64]) -> Operation {
    let text = |column: usize| row[column].as_deref().unwrap_or_default();
    let numbers = text(1).split(',').filter_map(|number| number.parse().ok());
    let numbers = numbers.filter(|number| !rolled_back.contains(number)).collect();
    Operation::Read(number(table, text(0).parse().unwrap_or(0)), numbers)
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let mut last = BTreeMap::new();
    for (table, (name, _)) in PLACES.iter().enumerate() {
        let rows = txn.ask(&format!("select id, v from list_{name}")).await?;
        if rows.len() != usize::from(LISTS) {
            txn.world.violate("append", format!("{} lists in list_{name}", rows.len()));
        }
        for row in &rows {
            if let Operation::Read(list, numbers) = seen(table, row, &[]) {
                last.insert(Object::List(list), numbers);
            }
        }
    }
    let mut observed = txn.world.ledger.observed.take();
    for in_doubt in txn.world.ledger.in_doubt.take() {
        let is_there = |operation: &Operation| match operation {
            Operation::Append(list, new) => Some(last.get(&Object::List(*list)).is_some_and(|all| all.contains(new))),
            _ => None,
        };
        let there: Vec<bool> = in_doubt.operations.iter().filter_map(is_there).collect();
        match (there.contains(&true), there.contains(&false)) {
            (true, true) => txn.world.violate("half", format!("{in_doubt:?} was partially applied")),
            (true, false) => observed.push(in_doubt),
            (false, _) => {}
        }
    }
    if let Some(stale) = stale_read(&observed) {
        txn.world.violate("fresh", stale);
    }
    if txn.world.swarm.skew > 0 {
        observed = observed.into_iter().map(|one| Observed::untimed(one.number, one.operations)).collect();
    }
    if let Err(anomaly) = cairn_serial::check(&History { observed, last }) {
        txn.world.violate("serial", anomaly.to_string());
    }
    are_found(&mut txn, "list").await
}

/// Describes a read that lacks a number whose append or read was acknowledged before the reader began.
fn stale_read(observed: &[Observed]) -> Option<String> {
    let newest = |operation: &Operation| match operation {
        Operation::Append(list, number) => Some((*list, *number)),
        Operation::Read(list, numbers) => Some((*list, *numbers.last()?)),
        _ => None,
    };
    observed.iter().find_map(|reader| {
        let earlier = observed.iter().filter(|other| other.answered < reader.began);
        let (list, number) =
            earlier.flat_map(|other| &other.operations).filter_map(newest).find(|(list, number)| {
                let misses =
                    |own: &Operation| matches!(own, Operation::Read(at, seen) if at == list && !seen.contains(number));
                reader.operations.iter().any(misses)
            })?;
        Some(format!("{reader:?} misses {number} in list {list}"))
    })
}
