//! Phantom workload. A room has a maximum occupancy, and a transaction counts the occupants before it inserts one. The
//! invariant holds only if validation covers the gaps between the rows.

use std::ops::Bound;

use cairn_base::SpaceId;
use cairn_txn::{Direction, LockMode, Wait};

use super::{both, end};
use crate::chance::{Chance, Rng};
use crate::oracle::Range;
use crate::session::{Client, Mode, Stop};

const ROOMS: u64 = 3;
const OCCUPANTS_MAX: usize = 3;
const SPACES: [SpaceId; 2] = both(5);

fn place(room: u64) -> (SpaceId, Range) {
    let start = Bound::Included(format!("room{room}/").into_bytes());
    let end = Bound::Excluded(format!("room{room}0").into_bytes());
    (SPACES[room as usize % 2], Range { start, end })
}

pub(super) async fn run(client: &mut Client) -> Result<(), Stop> {
    let room = client.rng.below(ROOMS);
    let (space, range) = place(room);
    if client.rng.percent(10) {
        return audit(client, room).await;
    }
    let occupant = format!("room{room}/{:02}", client.rng.below(40)).into_bytes();
    let direction = client.rng.choose(&[Direction::Forward, Direction::Backward]);
    // A limit stops the scan early. The read set must still cover the counted range.
    let limit = client.rng.choose(&[OCCUPANTS_MAX, usize::MAX]);
    let mut tx = client.begin(Mode::SERIALIZABLE).await?;
    let done = tx
        .statement(async |tx| {
            let occupants = tx.scan(space, &range, direction, limit).await?;
            if let Some((leaving, _)) =
                occupants.iter().find(|(key, _)| *key == occupant || occupants.len() >= OCCUPANTS_MAX)
            {
                tx.lock(space, leaving, LockMode::Update, Wait::Wait).await?;
                return tx.delete(space, leaving).await;
            }
            tx.lock_and_put(space, &occupant, b"").await
        })
        .await;
    end(tx, done.map(|()| true)).await
}

async fn audit(client: &mut Client, room: u64) -> Result<(), Stop> {
    let (space, range) = place(room);
    let mode = client.rng.choose(&[Mode::READ_ONLY, Mode::SERIALIZABLE]);
    let mut tx = client.begin(mode).await?;
    let done = tx
        .statement(async |tx| {
            let occupants = tx.scan(space, &range, Direction::Forward, usize::MAX).await?.len();
            if occupants > OCCUPANTS_MAX {
                tx.world()
                    .violate("phantom", format_args!("t{} counts {occupants} occupants in room {room}", tx.number()));
            }
            Ok(true)
        })
        .await;
    end(tx, done).await
}

/// Audits all rooms.
pub(super) async fn final_checks(client: &mut Client) -> Result<(), Stop> {
    for room in 0..ROOMS {
        audit(client, room).await?;
    }
    Ok(())
}
