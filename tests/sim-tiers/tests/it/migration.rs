//! Moving a table copies its rows without side effects, and hides none from older snapshots.

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::ClientError;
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
fn older_snapshot_does_not_miss_moved_rows() {
    // The reader continues at different stages of the move.
    for (mode, wait) in
        (0..12).flat_map(|power| [("repeatable read", 1 << power), ("serializable read only", 1 << power)])
    {
        let count = scripted(Swarm { moves: 50 * MILLI, rows_moved: 1, ..Swarm::fixed(2, 0, MILLI) }, move |run| {
            let world = run.world.clone();
            let begin = async move {
                let mut reader = world.session().await?;
                reader.ask("create table t (id int primary key) in tier hot").await?;
                reader.ask("insert into t select generate_series(1, 10)").await?;
                reader.ask(&format!("begin isolation level {mode}; select 1")).await.map(|_| reader)
            };
            let mut reader = run.wait_for(begin).expect("the script finishes").expect("the transaction begins");
            run.release("hot_1_1".to_owned());
            run.run_for(wait * MILLI);
            // A key lookup goes only to the replica set that owns the row.
            let look_up = async move {
                let mut count = 0;
                for id in 1..=10 {
                    count += reader.ask(&format!("select id from t where id = {id}")).await?.len();
                }
                Ok::<_, ClientError>(count)
            };
            run.wait_for(look_up).expect("the script finishes")
        });
        let result = count.map_or_else(|error| error.state().to_owned(), |count| count.to_string());
        assert!(result == "10" || result == "40001", "{mode} counted {result} after {wait} ms");
    }
}

/// The reader has a snapshot on the destination from before the rows arrive there. It does not lock their table, so the
/// move does not wait for it.
#[test]
pub(crate) fn older_participant_does_not_miss_moved_rows() {
    const TABLES: &str = "create table other (id int primary key) in tier hot; \
        create table t (id int primary key) distributed by (id) in tier hot; insert into t select generate_series(1, 10)";
    for source in ["hot_1_1", "hot_2_1"] {
        for level in ["serializable", "repeatable read"] {
            let count = scripted(Swarm { moves: 50 * MILLI, ..Swarm::fixed(2, 0, MILLI) }, move |run| {
                let world = run.world.clone();
                let begin = async move {
                    let mut reader = world.session().await?;
                    reader.ask(TABLES).await?;
                    reader.ask(&format!("begin isolation level {level}; table other")).await.map(|_| reader)
                };
                let mut reader = run.wait_for(begin).expect("the script finishes").expect("the transaction begins");
                run.release(source.to_owned());
                run.run_for(5_000 * MILLI);
                let read = async move { reader.ask("table t").await.map(|rows| rows.len()) };
                run.wait_for(read).expect("the script finishes")
            });
            let result = count.map_or_else(|error| error.state().to_owned(), |count| count.to_string());
            assert!(result == "10" || result == "40001", "{level} counted {result} after expelling {source}");
        }
    }
}
