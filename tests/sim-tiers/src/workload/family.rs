//! Foreign key workload. Children reference parents on other replica sets, and no child may become an orphan.

use std::collections::BTreeSet;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{begin, begin_to_read, burden, numbers};
use crate::check::is_found;
use crate::client::Rows;
use crate::talk::{Fate, Talk};
use crate::world::World;

const PARENTS: u64 = 8;

pub(super) async fn prepare(mut talk: Talk<'_>) -> Option<()> {
    talk.ask("create table parent (id int primary key) distributed by (id) in tier hot").await?;
    let when = if talk.world.swarm.defers { "initially deferred" } else { "" };
    let child = format!("(id int primary key, parent int references parent {when}) distributed by (id) in tier hot");
    talk.ask(&format!("create table child {child}")).await?;
    let pet = "(id int primary key, parent int references parent on delete cascade) in tier cold";
    talk.ask(&format!("create table pet {pet}")).await?;
    talk.ask("insert into parent values (1), (2), (3), (4)").await.map(drop)
}

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    talk.but = "23503 23505";
    if rng.percent(20) {
        return look(talk, rng).await;
    }
    let parent = rng.between(1, PARENTS);
    let alone = rng.percent(50);
    if !alone {
        talk.ask(&begin(rng)).await?;
        burden(&mut talk, rng).await?;
    }
    let table = rng.choose(&["child", "pet"]);
    let text = match rng.below(5) {
        0 => format!("insert into parent values ({parent})"),
        1 => format!("delete from parent where id = {parent}"),
        2 => format!("delete from {table} where parent = {parent}"),
        _ => format!("insert into {table} values ({}, {parent})", talk.world.ledger.numbers.next()),
    };
    if alone {
        return talk.commit(&text).await.map(drop);
    }
    talk.ask(&text).await?;
    talk.commit("commit").await.map(drop)
}

async fn look(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    talk.ask(&begin_to_read(rng)).await?;
    let mut children = talk.ask("select parent from child").await?;
    let parents = talk.ask("select id from parent").await?;
    children.extend(talk.ask("select parent from pet").await?);
    if talk.commit("commit").await?.0 == Fate::Committed {
        compare(talk.world, &parents, &children);
    }
    Some(())
}

fn compare(world: &World, parents: &Rows, children: &Rows) {
    let parents: BTreeSet<i64> = numbers(parents, 0).into_iter().collect();
    if let Some(orphan) = numbers(children, 0).into_iter().find(|parent| !parents.contains(parent)) {
        world.accuse("family", format!("a row references the missing parent {orphan}; the parents are {parents:?}"));
    }
}

pub(super) async fn check(mut talk: Talk<'_>) -> Option<()> {
    let parents = talk.ask("select id from parent").await?;
    let mut children = talk.ask("select parent from child").await?;
    children.extend(talk.ask("select parent from pet").await?);
    compare(talk.world, &parents, &children);
    is_found(&mut talk, "parent").await?;
    is_found(&mut talk, "child").await
}
