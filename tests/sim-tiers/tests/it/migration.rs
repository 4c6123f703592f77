//! Moving a table copies its rows without side effects, and hides none from older snapshots.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::MILLI;
use cairn_sim_tiers::world::words;

#[test]
fn moved_rows_fire_no_triggers() {
    const TABLES: &str = "create table t (id int primary key); create table fired (id int); \
        create function note() returns trigger language plpgsql as \
        $$ begin insert into fired values (new.id); return new; end $$; \
        create trigger note after insert on t for each row execute function note(); insert into t values (0)";
    let fired = scripted(Swarm::fixed(2, 0, MILLI), |run| {
        let world = run.world.clone();
        let moves = async move {
            let mut client = world.session().await?;
            client.ask(TABLES).await?;
            for (id, tier) in (1..).zip(["cold", "default", "hot distributed by (id)", "default"]) {
                client.ask(&format!("alter table t set tier {tier}")).await?;
                client.ask(&format!("insert into t values ({id})")).await?;
            }
            client.ask("select id from fired order by id").await
        };
        run.wait_for(moves).expect("the script finishes")
    });
    assert_eq!(fired.map(|rows| words(&rows)), Ok("0;1;2;3;4".to_owned()));
}

#[test]
pub(crate) fn older_snapshot_does_not_miss_moved_rows() {
    for (from, to) in [("cold", "default"), ("default", "cold")] {
        for mode in ["repeatable read", "serializable read only", "serializable"] {
            let count = scripted(Swarm::fixed(2, 0, MILLI), move |run| {
                let world = run.world.clone();
                let read = async move {
                    let mut clients = [world.session().await?, world.session().await?];
                    for (client, command) in [
                        (0, format!("create table t (id int primary key) in tier {from}").as_str()),
                        (0, "create table on_cold (id int primary key) in tier cold"),
                        (0, "insert into t values (1), (2), (3)"),
                        (1, &format!("begin isolation level {mode}; table on_cold")),
                        (0, &format!("alter table t set tier {to}")),
                    ] {
                        clients[client].ask(command).await.expect(command);
                    }
                    clients[1].ask("select count(*) from t").await
                };
                run.wait_for(read).expect("the script finishes")
            });
            let result = count.map_or_else(|error| error.state().to_owned(), |rows| words(&rows));
            assert!(result == "3" || result == "40001", "{mode} from {from} to {to} counted {result}");
        }
    }
}
