//! Transactions whose answers often survive a conflict, so that their coordinators replay them. Each also inserts a
//! [mark](super::marks). A model runs the committed ones in timestamp order, and must give the same answers and rows.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{GLOBAL, PLACES, numbers, think};
use crate::txn::{CommitStatus, TxnContext};
use crate::world::words;

/// The number of counters in each table. Their ids start at 0.
const COUNTERS: usize = 4;
/// A mark's first row has this id plus twice the mark.
const FIRST_MARK_ID: i64 = 100;

/// The counters of each table.
type Model = [[i64; COUNTERS]; GLOBAL];

/// The transactions that have tried to commit, by mark.
#[derive(Default)]
pub(super) struct Tallies(RefCell<BTreeMap<i64, Transaction>>);

#[derive(Debug)]
struct Transaction {
    /// The statements, with the answers that the client has received.
    steps: Vec<(Step, String)>,
    /// The sequence values in the mark's rows, if the client has seen them.
    shown: Vec<i64>,
    /// `None` while the commit is running, and after it has failed.
    status: Option<CommitStatus>,
}

/// A statement. Its first number is a table.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// Returns whether any counter has this remainder.
    Exists(usize, i64),
    /// Raises a notice with the parity of the sum.
    Notice(usize),
    /// Increments the counters that have this remainder.
    IncrementSome(usize, i64),
    /// Adds the value of the setting to a counter.
    Add(usize, usize),
    /// Computes a counter from the sum of another table.
    Derive(usize, usize, usize),
    Set(i64),
    Savepoint,
    RollbackTo,
}

impl Step {
    fn random(tables: &[usize], rng: &mut SimRng) -> Self {
        let (table, counter, remainder) = (rng.choose(tables), rng.place(COUNTERS), rng.between(0, 2) as i64);
        match rng.between(1, 12) {
            1..=3 => Self::Exists(table, remainder),
            4 => Self::Notice(table),
            5 | 6 => Self::IncrementSome(table, remainder),
            7..=9 => Self::Add(table, counter),
            10 => Self::Derive(table, counter, rng.choose(tables)),
            _ => Self::Set(remainder + 2),
        }
    }

    fn text(self) -> String {
        let sum = |table| format!("(select sum(n) from {} where id < {COUNTERS})", name(table));
        let some = |remainder| format!("id < {COUNTERS} and n % 3 = {remainder}");
        match self {
            Self::Exists(table, remainder) => {
                format!("select exists (select from {} where {})", name(table), some(remainder))
            }
            Self::Notice(table) => format!("do $$ begin raise notice '%', {} % 2; end $$", sum(table)),
            Self::IncrementSome(table, remainder) => {
                format!("update {} set n = n + 1 where {}", name(table), some(remainder))
            }
            Self::Add(table, counter) => format!(
                "update {} set n = n + coalesce(nullif(current_setting('tally.step', true), ''), '1')::int \
                 where id = {counter}",
                name(table)
            ),
            Self::Derive(table, counter, source) => {
                format!("update {} set n = {} % 7 where id = {counter}", name(table), sum(source))
            }
            Self::Set(step) => format!("set local tally.step = {step}"),
            Self::Savepoint => "savepoint s".to_owned(),
            Self::RollbackTo => "rollback to s".to_owned(),
        }
    }
}

fn name(table: usize) -> String {
    format!("tally_{}", PLACES[table].0)
}

impl Transaction {
    /// Runs the transaction alone. Returns the first statement that has another answer, with that answer.
    fn run(&self, model: &mut Model) -> Option<(Step, String)> {
        let (mut setting, mut saved) = (1, (*model, 1));
        self.steps.iter().find_map(|(step, received)| {
            let sum = |table: usize| model[table].iter().sum::<i64>();
            let answer = match *step {
                Step::Exists(table, remainder) => {
                    let exists = model[table].iter().any(|n| n % 3 == remainder);
                    format!("SELECT 1 {}", if exists { "t" } else { "f" })
                }
                Step::Notice(table) => format!("DO {}", sum(table) % 2),
                Step::IncrementSome(table, remainder) => {
                    let mut count = 0;
                    for n in model[table].iter_mut().filter(|n| **n % 3 == remainder) {
                        (*n, count) = (*n + 1, count + 1);
                    }
                    format!("UPDATE {count}")
                }
                Step::Add(table, counter) => {
                    model[table][counter] += setting;
                    "UPDATE 1".to_owned()
                }
                Step::Derive(table, counter, source) => {
                    model[table][counter] = sum(source) % 7;
                    "UPDATE 1".to_owned()
                }
                Step::Set(step) => {
                    setting = step;
                    "SET".to_owned()
                }
                Step::Savepoint => {
                    saved = (*model, setting);
                    "SAVEPOINT".to_owned()
                }
                Step::RollbackTo => {
                    (*model, setting) = saved;
                    "ROLLBACK".to_owned()
                }
            };
            (answer != *received).then_some((*step, answer))
        })
    }
}

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    txn.ask("create sequence tally_serial").await?;
    for (table, (_, place)) in PLACES[..GLOBAL].iter().enumerate() {
        txn.ask(&format!("create table {} (id int primary key, n bigint, mark text) {place}", name(table))).await?;
        txn.ask(&format!("insert into {} select g, g from generate_series(0, {COUNTERS} - 1) g", name(table))).await?;
    }
    Some(())
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let tables = Vec::from_iter((0..rng.choose(&[1, 1, 2, 3])).map(|_| rng.place(GLOBAL)));
    let mut steps = Vec::from_iter((0..rng.between(1, 4)).map(|_| Step::random(&tables, rng)));
    // Only a conflict before the commit begins a replay while a later setting is in force.
    if rng.percent(30) {
        let [before, after] = [(); 2].map(|()| Step::Add(rng.choose(&tables), rng.place(COUNTERS)));
        steps.extend([before, Step::Set(5), after]);
    }
    if rng.percent(15) {
        let at = rng.place(steps.len());
        steps.insert(at + 1, Step::RollbackTo);
        steps.insert(at, Step::Savepoint);
    }
    txn.ask("begin").await?;
    let mut own = Transaction { steps: Vec::new(), shown: Vec::new(), status: None };
    for step in steps {
        let rows = words(&txn.ask(&step.text()).await?);
        let client = txn.client.as_ref()?;
        own.steps.push((step, format!("{} {rows}{}", client.tag, client.notices).trim_end().to_owned()));
        think(txn.world, rng).await;
    }
    let (world, mark) = (txn.world, txn.world.ledger.numbers.next() as i64);
    let row = |position| format!("({}, nextval('tally_serial'), 'mark<{mark}>')", FIRST_MARK_ID + 2 * mark + position);
    let (table, returning) = (name(rng.choose(&tables)), rng.choose(&["", "returning n"]));
    own.shown = numbers(&txn.ask(&format!("insert into {table} values {}, {} {returning}", row(0), row(1))).await?, 0);
    own.status = txn.commit("commit").await.map(|(status, _)| status);
    let done = own.status.map(drop);
    world.ledger.tallies.0.borrow_mut().insert(mark, own);
    done
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let (mut stored, mut serials) = (Model::default(), BTreeMap::<i64, BTreeSet<i64>>::new());
    for (table, counters) in stored.iter_mut().enumerate() {
        let rows = txn.ask(&format!("select id, n from {}", name(table))).await?;
        for (id, n) in numbers(&rows, 0).into_iter().zip(numbers(&rows, 1)) {
            match counters.get_mut(id as usize) {
                Some(counter) => *counter = n,
                None => drop(serials.entry((id - FIRST_MARK_ID) / 2).or_default().insert(n)),
            }
        }
    }
    let ledger = &txn.world.ledger;
    let all = ledger.tallies.0.take();
    let mut committed = Vec::from_iter(all.iter().filter(|(mark, _)| serials.contains_key(*mark)));
    committed.sort_by_key(|(mark, _)| ledger.marks.timestamp(**mark));
    let mut model = [std::array::from_fn(|id| id as i64); GLOBAL];
    let wrong_rows = all.iter().find(|(mark, own)| match serials.get(*mark) {
        Some(values) => own.status.is_none() || values.len() != 2 || own.shown.iter().any(|n| !values.contains(n)),
        None => own.status == Some(CommitStatus::Committed),
    });
    if let Some((mark, own)) = wrong_rows {
        txn.world.violate("tally", format!("mark {mark} has the values {:?} after {own:?}", serials.get(mark)));
    } else if let Some((mark, own, right)) =
        committed.into_iter().find_map(|(mark, own)| Some((mark, own, own.run(&mut model)?)))
    {
        txn.world.violate("tally", format!("in commit order, mark {mark} gets {right:?} in {own:?}"));
    } else if model != stored {
        txn.world.violate("tally", format!("the counters are {stored:?}, but commit order gives {model:?}"));
    }
    Some(())
}
