//! Dependent writes. Clients store on one replica set a value that they have just read from another. No crash may lose
//! the source and keep the copy.

use std::collections::BTreeSet;

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, begin, burden, numbers, somehow};
use crate::talk::Talk;

pub(super) async fn prepare(mut talk: Talk<'_>) -> Option<()> {
    for (name, place) in PLACES {
        talk.ask(&format!("create table word_{name} (id int primary key, heard int) {place}")).await?;
        talk.ask(&format!("insert into word_{name} values (0, 0)")).await?;
    }
    Some(())
}

pub(super) async fn step(mut talk: Talk<'_>, rng: &mut SimRng) -> Option<()> {
    let (from, to) = (rng.choose(&PLACES).0, rng.choose(&PLACES).0);
    let id = talk.world.ledger.numbers.next();
    let newest = format!("select max(id) from word_{from}");
    let write = |heard: &str| format!("insert into word_{to} values ({id}, ({heard}))");
    match rng.between(1, 4) {
        1 => talk.commit(&write("0")).await.map(drop),
        2 => talk.commit(&write(&newest)).await.map(drop),
        _ => {
            talk.ask(&begin(rng)).await?;
            burden(&mut talk, rng).await?;
            let heard = numbers(&talk.ask(&somehow(&newest, rng)).await?, 0)[0];
            talk.ask(&write(&heard.to_string())).await?;
            talk.commit("commit").await.map(drop)
        }
    }
}

pub(super) async fn check(mut talk: Talk<'_>) -> Option<()> {
    let (mut said, mut heard) = (BTreeSet::new(), BTreeSet::new());
    for (name, _) in PLACES {
        let rows = talk.ask(&format!("select id, heard from word_{name}")).await?;
        said.extend(numbers(&rows, 0));
        heard.extend(numbers(&rows, 1));
    }
    if let Some(word) = heard.difference(&said).next() {
        talk.world.accuse("hearsay", format!("row {word} was read and copied, but does not exist"));
    }
    Some(())
}
