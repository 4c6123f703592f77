//! A statement was prepared for a local table, which has since been replaced by a sharded table of the same name.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::MILLI;
use cairn_sim_tiers::world::COORDINATOR;

#[test]
fn autocommit_query_leaves_no_remote_transaction_open() {
    const QUERY: &str = "select n from t order by id";
    const REPLACE: &str = "drop table t; create table t (id int primary key, n int) distributed by (id) in tier hot; \
                           insert into t select generate_series(1, 8), 0";
    let seen = scripted(Swarm::fixed(2, 0, MILLI), |run| {
        let world = run.world.clone();
        let story = async move {
            let mut reader = Client::connect(&world.net, COORDINATOR).await?;
            let mut writer = Client::connect(&world.net, COORDINATOR).await?;
            writer.ask("create table t (id int primary key, n int)").await?;
            reader.ask_prepared(QUERY).await?;
            writer.ask(REPLACE).await?;
            reader.ask_prepared(QUERY).await?;
            writer.ask("update t set n = 1").await?;
            reader.ask("select sum(n) from t").await
        };
        run.wait_for(story).expect("the script finishes")
    });
    assert_eq!(seen, Ok(vec![vec![Some("8".to_owned())]]));
}
