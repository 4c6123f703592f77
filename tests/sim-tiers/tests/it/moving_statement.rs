//! DDL locks a table while a connection moves between a statement's Parse and its Execute.

use std::collections::BTreeSet;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::ClientError;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};

#[test]
fn unnamed_statement_is_never_outdated() {
    let added = scripted(Swarm { cores: 2, ..Swarm::fixed(0, 0, MILLI) }, |run| {
        let world = run.world.clone();
        let races = async move {
            let (mut owner, mut added) = (world.session().await?, BTreeSet::new());
            owner.ask("create table t (id int primary key) distributed by (id) in tier hot").await?;
            owner.ask("insert into t select generate_series(1, 20)").await?;
            for id in 1..=20 {
                world.time.sleep(SECOND).await;
                let mut reader = world.session().await?;
                reader.ask("begin isolation level read committed").await?;
                let read = async {
                    let rows = reader.ask_extended(&format!("select * from t where id = {id}")).await;
                    reader.ask("rollback").await.and(rows)
                };
                let alter = format!("alter table t add c{id} int default 0");
                let (rows, altered) = tokio::join!(biased; read, owner.ask(&alter));
                added.insert(altered.and(rows)?[0].len() - id);
            }
            Ok::<_, ClientError>(added)
        };
        run.wait_for(races).expect("the script finishes")
    });
    assert!(added.expect("no statement fails").contains(&1), "the DDL overtook a reader");
}
