//! Scans with a filter, beside writers that move rows into and out of it. The `validation` check requires that a
//! committing transaction would still select the same rows.

use cairn_base::SpaceId;
use cairn_txn::{LockMode, Wait};

use super::{both, end};
use crate::chance::{Chance, Rng};
use crate::filtered_reads::{FLAG, GROUP, ROW_PREFIX, Selection, entry_key};
use crate::session::{Client, Mode, Stop, Tx};

const ROWS: u64 = 8;

/// The phantom workload uses other keys of these spaces. Each has a table, and the index of the other's table.
const SPACES: [SpaceId; 2] = both(5);

/// A change of one row. A row that does not exist is inserted.
struct Change {
    key: Vec<u8>,
    new_row: [u8; 4],
    /// The column that changes, or `None` for a deletion.
    column: Option<usize>,
}

pub(super) async fn run(client: &mut Client) -> Result<(), Stop> {
    let (table, index) = if client.rng.percent(80) { (SPACES[0], SPACES[1]) } else { (SPACES[1], SPACES[0]) };
    let change = Change {
        key: [ROW_PREFIX, &[b'0' + client.rng.below(ROWS) as u8]].concat(),
        new_row: [(); 4].map(|()| client.rng.choose(b"01")),
        column: client.rng.choose(&[None, Some(GROUP), Some(GROUP), Some(FLAG), Some(FLAG), Some(2), Some(3)]),
    };
    let [group, flag] = [(); 2].map(|()| client.rng.choose(b"01"));
    let selection = Selection { table, group: client.rng.percent(70).then_some((index, group)), flag };
    let (reads, is_on_thread, has_slices) = (client.rng.percent(40), client.rng.percent(15), client.rng.percent(50));
    let renewals = client.rng.between(0, 6);
    let mut tx = client.begin(Mode::SERIALIZABLE).await?;
    let done = async {
        if reads {
            match is_on_thread {
                true => tx.statement(async |tx| tx.select_on_a_thread(table, flag).await).await?,
                false => tx.statement(async |tx| tx.select(selection).await).await?,
            }
            for _ in 0..renewals {
                tx.renew_snapshot().await;
                // Other clients need several turns for a transaction.
                for _ in 0..4 {
                    tx.world().turn().await;
                }
            }
        }
        tx.statement(async |tx| write(tx, (table, index), &change).await).await?;
        if has_slices {
            tx.validate_in_slices().await;
        }
        Ok(true)
    };
    let done = done.await;
    end(tx, done).await
}

async fn write(tx: &mut Tx<'_>, (table, index): (SpaceId, SpaceId), change: &Change) -> Result<(), Stop> {
    tx.lock(table, &change.key, LockMode::Update, Wait::Wait).await?;
    let old = tx.get(table, &change.key).await?;
    let new = match (old.clone(), change.column) {
        (None, _) => Some(change.new_row.to_vec()),
        (Some(_), None) => None,
        (Some(mut row), Some(column)) => {
            row[column] ^= 1;
            Some(row)
        }
    };
    match &new {
        Some(row) => tx.put(table, &change.key, row).await?,
        None => tx.delete(table, &change.key).await?,
    }
    let [old_entry, new_entry] = [old, new].map(|row| row.map(|row| entry_key(row[GROUP], &change.key)));
    if old_entry == new_entry {
        return Ok(());
    }
    if let Some(entry) = old_entry {
        tx.lock(index, &entry, LockMode::Update, Wait::Wait).await?;
        tx.delete(index, &entry).await?;
    }
    match new_entry {
        Some(entry) => tx.lock_and_put(index, &entry, b"").await,
        None => Ok(()),
    }
}
