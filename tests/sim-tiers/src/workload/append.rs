//! List-append workload. The observed history must be strictly serializable.

use std::collections::BTreeMap;

use cairn_base::seam::sim::SimRng;
use cairn_serial::{History, Object, Observed, Operation, UNANSWERED};
use cairn_sim::chance::Chance;

use super::{PLACES, burden, somehow, think};
use crate::check::are_found;
use crate::talk::{Fate, Talk};

/// Lists in each table.
const LISTS: u8 = 3;

/// What a statement does.
enum Wish {
    Append(u8, u64),
    /// Reads lists, given the table's index and the expected number of rows.
    Look(usize, usize),
}

impl Wish {
    fn appended(&self) -> Option<u64> {
        match self {
            Self::Append(_, new) => Some(*new),
            Self::Look(..) => None,
        }
    }
}

pub(super) async fn prepare(mut talk: Talk<'_>) -> Option<()> {
    for (name, place) in PLACES {
        talk.ask(&format!("create table list_{name} (id int primary key, v text not null) {place}")).await?;
        let rows: Vec<String> = (1..=LISTS).map(|id| format!("({id}, '')")).collect();
        talk.ask(&format!("insert into list_{name} values {}", rows.join(", "))).await?;
    }
    Some(())
}

/// The number of a list in the history.
fn number(table: usize, id: u8) -> u8 {
    table as u8 * LISTS + id
}

fn wish(talk: &Talk<'_>, writes: bool, rng: &mut SimRng) -> (String, Wish) {
    let (table, id) = (rng.place(PLACES.len()), rng.between(1, LISTS.into()) as u8);
    let name = PLACES[table].0;
    if writes && rng.percent(60) {
        let new = talk.world.ledger.numbers.next();
        let text = match rng.between(1, 10) {
            1 => format!(
                "insert into list_{name} as l values ({id}, '') on conflict (id) do update set v = l.v || ',{new}'"
            ),
            2 => format!(
                "merge into list_{name} using (values ({id})) s (n) on id = n when matched then update set v = v || ',{new}'"
            ),
            _ => format!("update list_{name} set v = v || ',{new}' where id = {id}"),
        };
        return (text, Wish::Append(number(table, id), new));
    }
    let (filter, count) =
        if rng.percent(30) { (String::new(), LISTS.into()) } else { (format!(" where id = {id}"), 1) };
    let select = format!("select id, v from list_{name}{filter}");
    let text = if writes && rng.percent(10) { select + " for share" } else { somehow(&select, rng) };
    (text, Wish::Look(table, count))
}

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    let began = talk.world.time.now();
    let writes = rng.percent(70);
    let (mut done, mut taken_back) = (Vec::new(), Vec::new());
    let fate = if rng.percent(30) {
        let (text, wish) = wish(&talk, writes, rng);
        let (fate, rows) = talk.commit(&text).await?;
        done.push((wish, rows));
        fate
    } else {
        let level = if writes { "serializable" } else { rng.choose(&["repeatable read", "serializable read only"]) };
        talk.ask(&format!("begin isolation level {level}")).await?;
        if writes {
            burden(&mut talk, rng).await?;
        }
        let mut savepoint = None;
        for _ in 0..rng.between(1, 4) {
            if rng.percent(20) {
                talk.ask("savepoint a").await?;
                savepoint = Some(done.len());
            }
            let (text, wish) = wish(&talk, writes, rng);
            done.push((wish, talk.ask(&text).await?));
            think(talk.world, rng).await;
            if let Some(since) = savepoint.filter(|_| rng.percent(50)) {
                talk.ask("rollback to a").await?;
                taken_back.extend(done[since..].iter().filter_map(|(wish, _)| wish.appended()));
            }
        }
        talk.commit("commit").await?.0
    };
    let ledger = &talk.world.ledger;
    let (answered, book) = match fate {
        Fate::Committed => (talk.world.time.now(), &ledger.observed),
        Fate::Unknown => (UNANSWERED, &ledger.doubtful),
    };
    let mut operations = Vec::new();
    for (wish, rows) in done {
        match wish {
            Wish::Append(_, new) if taken_back.contains(&new) => {}
            Wish::Append(list, new) => operations.push(Operation::Append(list, new)),
            Wish::Look(table, count) => {
                if fate == Fate::Committed && rows.len() != count {
                    talk.world.accuse("append", format!("{} of {count} lists in list_{}", rows.len(), PLACES[table].0));
                }
                operations.extend(rows.iter().map(|row| seen(table, row, &taken_back)));
            }
        }
    }
    book.borrow_mut().push(Observed { number: ledger.numbers.next(), record: 0, began, answered, operations });
    Some(())
}

/// Converts a row to a read. `but` lists the transaction's own appends that it rolled back to a savepoint.
fn seen(table: usize, row: &[Option<String>], but: &[u64]) -> Operation {
    let text = |column: usize| row[column].as_deref().unwrap_or_default();
    let numbers = text(1).split(',').filter_map(|number| number.parse().ok());
    let numbers = numbers.filter(|number| !but.contains(number)).collect();
    Operation::Read(number(table, text(0).parse().unwrap_or(0)), numbers)
}

pub(super) async fn check(mut talk: Talk<'_>) -> Option<()> {
    let mut last = BTreeMap::new();
    for (table, (name, _)) in PLACES.iter().enumerate() {
        let rows = talk.ask(&format!("select id, v from list_{name}")).await?;
        if rows.len() != usize::from(LISTS) {
            talk.world.accuse("append", format!("{} lists in list_{name}", rows.len()));
        }
        for row in &rows {
            if let Operation::Read(list, numbers) = seen(table, row, &[]) {
                last.insert(Object::List(list), numbers);
            }
        }
    }
    let mut observed = talk.world.ledger.observed.take();
    for doubtful in talk.world.ledger.doubtful.take() {
        let is_there = |operation: &Operation| match operation {
            Operation::Append(list, new) => Some(last.get(&Object::List(*list)).is_some_and(|all| all.contains(new))),
            _ => None,
        };
        let there: Vec<bool> = doubtful.operations.iter().filter_map(is_there).collect();
        match (there.contains(&true), there.contains(&false)) {
            (true, true) => talk.world.accuse("half", format!("{doubtful:?} was partially applied")),
            (true, false) => observed.push(doubtful),
            (false, _) => {}
        }
    }
    if let Err(anomaly) = cairn_serial::check(&History { observed, last }) {
        talk.world.accuse("serial", anomaly.to_string());
    }
    are_found(&mut talk, "list").await
}
