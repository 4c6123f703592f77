//! Client workloads. Each is a kind of transaction with an invariant. The scheduler adds crashes, faults, checkpoints
//! and garbage collection.

mod append;
mod bank;
mod counter;
mod ddl;
mod filtered;
mod mixed;
mod phantom;
mod snapshot;
mod unique;

use cairn_base::{EngineCode, SpaceId};
use cairn_memtx::MEMTX_CODE;
use cairn_txn::Isolation;

use crate::chance::Chance;
use crate::engine::SLOW_CODE;
use crate::oracle::Write;
use crate::session::{Client, Mode, Stop, Tx};
use crate::world::World;

/// A kind of transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// Transfers between accounts in both engines; the sum is constant.
    Bank,
    /// Numbers are appended to lists and lists are read; there is a serial order.
    Append,
    /// Increments of hot rows; a counter equals the number of its rows.
    Counter,
    /// Races for unique keys; an index in one engine equals the rows in the other.
    Unique,
    /// Inserts into ranges that were counted; no range holds too many.
    Phantom,
    /// Creation and removal of spaces.
    Ddl,
    /// Random operations at every isolation level.
    Mixed,
    /// Long snapshots, on the core and on another thread.
    Snapshot,
    /// Scans with a filter, beside writers that move rows into and out of it.
    Filtered,
}

impl Workload {
    /// All workloads.
    pub const ALL: [Self; 9] = [
        Self::Bank,
        Self::Append,
        Self::Counter,
        Self::Unique,
        Self::Phantom,
        Self::Ddl,
        Self::Mixed,
        Self::Snapshot,
        Self::Filtered,
    ];

    /// Runs one transaction.
    pub async fn run(self, client: &mut Client) -> Result<(), Stop> {
        match self {
            Self::Bank => bank::run(client).await,
            Self::Append => append::run(client).await,
            Self::Counter => counter::run(client).await,
            Self::Unique => unique::run(client).await,
            Self::Phantom => phantom::run(client).await,
            Self::Ddl => ddl::run(client).await,
            Self::Mixed => mixed::run(client).await,
            Self::Filtered => filtered::run(client).await,
            Self::Snapshot => snapshot::run(client).await,
        }
    }
}

/// Returns the writes of a run's first commit.
pub fn genesis() -> Vec<Write> {
    let mut writes: Vec<Write> = (1..=SPACES).flat_map(|number| both(number).map(Write::Create)).collect();
    let mut rows: Vec<Write> = bank::genesis();
    rows.sort_by(|left, right| key_of(left).cmp(&key_of(right)));
    writes.append(&mut rows);
    writes
}

/// Checks the invariants of all workloads at the end of a run.
pub async fn final_checks(client: &mut Client) -> Result<(), Stop> {
    append::final_checks(client).await?;
    counter::final_checks(client).await?;
    unique::audit(client).await?;
    phantom::final_checks(client).await?;
    bank::audit(client, Mode::READ_ONLY).await
}

/// Number of spaces per engine that the workloads divide among themselves.
const SPACES: u32 = 7;

/// The space with this number in both engines.
const fn both(number: u32) -> [SpaceId; 2] {
    [space(MEMTX_CODE, number), space(SLOW_CODE, number)]
}

const fn space(engine: EngineCode, number: u32) -> SpaceId {
    SpaceId::new(engine, number)
}

fn key_of(write: &Write) -> Option<(SpaceId, &[u8])> {
    match write {
        Write::Key(space, key, _) => Some((*space, key)),
        Write::Create(_) | Write::Drop(_) => None,
    }
}

/// Commits if `done` is `Ok(true)`, and rolls back otherwise.
async fn end(tx: Tx<'_>, done: Result<bool, Stop>) -> Result<(), Stop> {
    match done {
        Ok(true) => tx.commit().await,
        Ok(false) => {
            tx.abort().await;
            Ok(())
        }
        Err(stop) => {
            tx.abort().await;
            Err(stop)
        }
    }
}

/// Draws an isolation level. A workload that locks the rows it changes preserves its invariant at every level.
fn any_level(client: &mut Client) -> Mode {
    let isolation = client.rng.choose(&[Isolation::Serializable, Isolation::RepeatableRead, Isolation::ReadCommitted]);
    Mode { isolation, ..Mode::SERIALIZABLE }
}

/// Parses a row as a number. A missing row is 0.
fn number(world: &World, row: Option<&[u8]>) -> i64 {
    let text = row.map_or(Ok("0"), std::str::from_utf8);
    text.ok().and_then(|text| text.parse().ok()).unwrap_or_else(|| {
        world.violate("snapshot", format_args!("a row holds {row:?} instead of a number"));
        0
    })
}
