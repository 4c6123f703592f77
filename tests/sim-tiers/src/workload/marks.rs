//! Replay by timestamp. Each writer inserts one unique *mark* into several tables, and the shards' logs reveal its commit
//! timestamp. Replaying the marks in that order must reproduce every snapshot, whatever the clocks show.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use cairn_base::seam::sim::SimRng;
use cairn_engine_api::Op;
use cairn_sim::chance::Chance;
use cairn_sql_catalog::spaces::FIRST_USER_SPACE;
use cairn_sql_catalog::{decision_log, prepared};
use cairn_txn::record::RecordView;
use cairn_txn::{CommitLog, CommitLogError, LogIndex};

use super::{GLOBAL, PLACES, SHARDED, begin, numbers, think};
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// A row's id is its mark times this number, plus its position in the transaction.
const ROWS_MAX: i64 = 4;

/// What the clients and the logs have shown.
#[derive(Default)]
pub struct Marks {
    timestamps: RefCell<BTreeMap<i64, u64>>,
    /// The marks that a client has been told of, by an acknowledgement or a committed read.
    known: RefCell<BTreeSet<i64>>,
    /// The table of each row that a transaction has tried to commit.
    rows: RefCell<BTreeMap<i64, usize>>,
    snapshots: RefCell<Vec<Snapshot>>,
}

#[derive(Debug, Default)]
struct Snapshot {
    tables: BTreeSet<usize>,
    rows: BTreeSet<i64>,
    known_before: BTreeSet<i64>,
    /// The mark that the reader went on to write at SERIALIZABLE.
    writer: Option<i64>,
}

/// A log that records the commit timestamps of the marks.
pub struct ObservedLog<L>(pub L, pub Rc<World>);

impl<L: CommitLog> CommitLog for ObservedLog<L> {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        if let Ok(view) = RecordView::parse(record) {
            self.1.ledger.marks.observe(&view);
        }
        self.0.submit(record)
    }
}

impl Marks {
    /// Returns the marks that a snapshot or a backup must include if it begins now.
    pub(crate) fn known(&self) -> BTreeSet<i64> {
        self.known.borrow().clone()
    }

    /// Returns the commit timestamp of a mark.
    pub(super) fn timestamp(&self, mark: i64) -> Option<u64> {
        self.timestamps.borrow().get(&mark).copied()
    }

    /// Explains why a backup with these rows lacks a known transaction, or has only a part of one.
    pub(crate) fn backup_anomaly(&self, restored: &[i64], known: &BTreeSet<i64>) -> Option<String> {
        restored.iter().chain(known).find_map(|mark| {
            let written = self.rows.borrow().keys().filter(|row| **row / ROWS_MAX == *mark).count();
            let found = restored.iter().filter(|other| *other == mark).count();
            // The marks of `Tally` have no rows here.
            (written > 0 && found != written)
                .then(|| format!("a backup has {found} of the {written} rows of mark {mark}"))
        })
    }

    fn observe(&self, record: &RecordView<'_>) {
        let (mut at, mut marks) = (record.at().0, Vec::new());
        for op in record.ops().flatten() {
            let Op::Put { space, key, value } = op else { continue };
            if space == prepared::PARTS && key.starts_with(&decision_log::row_key("")) {
                at = value.first_chunk().map(|at| u64::from_be_bytes(*at)).filter(|at| *at > 0).unwrap_or(at);
            } else if space.number() >= FIRST_USER_SPACE {
                marks.extend(parse_mark(&String::from_utf8_lossy(value)));
            }
        }
        // Rebalancing writes a mark again later.
        for mark in marks {
            self.timestamps.borrow_mut().entry(mark).or_insert(at);
        }
    }

    /// Explains why a snapshot is not a prefix of the `committed` rows in timestamp order, or is too old.
    fn anomaly(&self, snapshot: &Snapshot, committed: &BTreeSet<i64>) -> Option<String> {
        let (timestamps, tables) = (self.timestamps.borrow(), self.rows.borrow());
        let at = |row: &i64| timestamps[&(row / ROWS_MAX)];
        if let Some(row) = snapshot.rows.difference(committed).next() {
            return Some(format!("row {row} was read, but has not committed"));
        }
        let is_relevant = |row: &i64| snapshot.tables.contains(&tables[row]) && snapshot.writer != Some(row / ROWS_MAX);
        let missed: Vec<i64> = committed.difference(&snapshot.rows).copied().filter(is_relevant).collect();
        if let Some(row) = missed.iter().find(|row| snapshot.known_before.contains(&(*row / ROWS_MAX))) {
            return Some(format!("a snapshot misses row {row}, whose commit was known before it began"));
        }
        let (newest, oldest) = (snapshot.rows.iter().copied().max_by_key(at), missed.into_iter().min_by_key(at));
        if let Some((seen, missed)) = newest.zip(oldest).filter(|(seen, missed)| at(seen) >= at(missed)) {
            return Some(format!(
                "a snapshot sees row {seen} at {}, but not row {missed} at {}",
                at(&seen),
                at(&missed)
            ));
        }
        let (mark, own) = snapshot.writer.map(|mark| (mark, timestamps[&mark]))?;
        let row = newest.filter(|seen| at(seen) >= own).or(oldest.filter(|missed| at(missed) <= own))?;
        Some(format!("the reads of writer {mark} at {own} contradict row {row} at {}", at(&row)))
    }
}

pub(crate) fn parse_mark(row: &str) -> Option<i64> {
    row.split_once("mark<")?.1.split_once('>')?.0.parse().ok()
}

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    for (name, place) in &PLACES[..GLOBAL] {
        txn.ask(&format!("create table mark_{name} (id int primary key, mark text) {place}")).await?;
    }
    Some(())
}

fn choose_table(rng: &mut SimRng) -> usize {
    if rng.percent(40) { SHARDED } else { rng.place(GLOBAL) }
}

fn select(table: &usize) -> String {
    format!("select id from mark_{}", PLACES[*table].0)
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let (world, kind) = (txn.world, rng.between(1, 10));
    let marks = &world.ledger.marks;
    let mut snapshot = Snapshot { known_before: marks.known(), ..Snapshot::default() };
    if kind <= 6 {
        snapshot.tables = (0..rng.between(1, 4)).map(|_| choose_table(rng)).collect();
    }
    let (outcome, rows) = if kind <= 2 {
        txn.commit(&Vec::from_iter(snapshot.tables.iter().map(select)).join(" union all ")).await?
    } else {
        let start = match kind {
            3 => "begin isolation level repeatable read".to_owned(),
            4 => "begin isolation level serializable read only".to_owned(),
            5 | 6 => "begin isolation level serializable".to_owned(),
            _ => begin(rng),
        };
        txn.ask(&start).await?;
        for table in &snapshot.tables {
            snapshot.rows.extend(numbers(&txn.ask(&select(table)).await?, 0));
            think(world, rng).await;
        }
        if kind >= 5 {
            snapshot.writer = Some(insert(&mut txn, rng).await?);
        }
        txn.commit("commit").await?
    };
    if outcome == CommitStatus::Committed {
        snapshot.rows.extend(numbers(&rows, 0));
        marks.known.borrow_mut().extend(snapshot.rows.iter().map(|row| row / ROWS_MAX).chain(snapshot.writer));
        marks.snapshots.borrow_mut().push(snapshot);
    }
    Some(())
}

async fn insert(txn: &mut TxnContext<'_>, rng: &mut SimRng) -> Option<i64> {
    let mark = txn.world.ledger.numbers.next() as i64;
    for position in 0..rng.between(1, 3) as i64 {
        let (table, id) = (choose_table(rng), mark * ROWS_MAX + position);
        txn.world.ledger.marks.rows.borrow_mut().insert(id, table);
        txn.ask(&format!("insert into mark_{} values ({id}, 'mark<{mark}>')", PLACES[table].0)).await?;
    }
    Some(mark)
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let mut committed = BTreeSet::new();
    for table in 0..GLOBAL {
        committed.extend(numbers(&txn.ask(&select(&table)).await?, 0));
    }
    let marks = &txn.world.ledger.marks;
    let mut complete = marks.known.take();
    complete.extend(committed.iter().map(|row| row / ROWS_MAX));
    let is_lost = |row: &&i64| complete.contains(&(**row / ROWS_MAX)) && !committed.contains(*row);
    if let Some(row) = marks.rows.borrow().keys().find(is_lost) {
        txn.world.violate("half", format!("row {row} of a committed transaction is missing"));
    } else if let Some(anomaly) = marks.snapshots.borrow().iter().find_map(|one| marks.anomaly(one, &committed)) {
        txn.world.violate("replay", anomaly);
    }
    Some(())
}
