//! Commit order. A distributed commit is followed by another commit on one of its participants. No reader may see the
//! second without the first.

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{begin, begin_to_read, numbers};
use crate::client::Rows;
use crate::talk::{Fate, Talk};
use crate::world::World;

const BOTH: &str = "select n from step order by id";

pub(super) async fn prepare(mut talk: Talk<'_>) -> Option<()> {
    talk.ask("create table step (id int primary key, n bigint) in tier cold").await?;
    talk.ask("create table step_home (id int primary key, n bigint)").await?;
    talk.ask("insert into step values (1, 0), (2, 0)").await?;
    talk.ask("insert into step_home values (1, 0), (2, 0)").await.map(drop)
}

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(60) {
        return look(talk, rng).await;
    }
    let number = talk.world.ledger.numbers.next();
    let raise = |table: &str, id: u8| format!("update {table} set n = greatest(n, {number}) where id = {id}");
    let in_both =
        |id: u8, rng: &mut SimRng| format!("{}; {}; {}; commit", begin(rng), raise("step_home", id), raise("step", id));
    if commit(&mut talk, &in_both(1, rng)).await? != Fate::Committed {
        return None;
    }
    let second = match rng.below(3) {
        0 => raise("step", 2),
        1 => format!("{}; {}; commit", begin(rng), raise("step", 2)),
        _ => in_both(2, rng),
    };
    commit(&mut talk, &second).await.map(drop)
}

/// Sends a whole transaction as one query, and rolls back the open block if it does not commit.
async fn commit(talk: &mut Talk<'_>, text: &str) -> Option<Fate> {
    let fate = talk.commit(text).await.map(|(fate, _)| fate);
    if fate != Some(Fate::Committed) {
        talk.ask("rollback").await?;
    }
    fate
}

async fn look(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    let (fate, rows) = if rng.percent(50) {
        talk.commit(BOTH).await?
    } else {
        talk.ask(&begin_to_read(rng)).await?;
        let rows = talk.ask(BOTH).await?;
        (talk.commit("commit").await?.0, rows)
    };
    if fate == Fate::Committed {
        compare(talk.world, &rows);
    }
    Some(())
}

fn compare(world: &World, rows: &Rows) {
    let steps = numbers(rows, 0);
    if !matches!(steps[..], [first, second] if first >= second) {
        world.accuse("order", format!("the second step is ahead of the first: {steps:?}"));
    }
}

pub(super) async fn check(mut talk: Talk<'_>) -> Option<()> {
    let rows = talk.ask(BOTH).await?;
    compare(talk.world, &rows);
    Some(())
}
