//! A change of the schema reaches another cluster long after the database has given it up, and has made it again.

use cairn_base::seam::sim::SimRng;
use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::client::Client;
use cairn_sim_tiers::pipe::{Delay, HoldUp};
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::{MILLI, SECOND};
use cairn_sim_tiers::world::HOME;

const HELD: u64 = SECOND;

/// One step of a story.
#[derive(Clone, Copy)]
enum Step {
    /// A statement that succeeds.
    Say(&'static str),
    /// One that fails, because its request with these words is held up.
    Lose(&'static str, &'static str),
    /// That request has arrived.
    Wait,
    /// A statement that fails with this SQLSTATE.
    Fail(&'static str, &'static str),
}

use Step::{Fail, Lose, Say, Wait};

fn tell(story: &'static [Step]) {
    let fixed = |time| Delay { least: time, most: time, late: 0 };
    let (messages, writes) = (fixed(0), fixed(MILLI));
    let swarm = Swarm { workloads: Vec::new(), clusters: 1, messages, writes, ..Swarm::draw(&mut SimRng::new(0)) };
    let wrong = scripted(swarm, move |run| {
        let world = run.world.clone();
        let told = async move {
            let mut client = Client::connect(&world.net, HOME).await.expect("it is there");
            for step in story {
                let (statement, expected) = match *step {
                    Say(statement) => (statement, None),
                    Fail(statement, state) => (statement, Some(state)),
                    Lose(statement, words) => {
                        world.net.hold_up(Some(HoldUp { words, time: HELD }));
                        (statement, Some("08000"))
                    }
                    Wait => {
                        world.time.sleep(2 * HELD).await;
                        continue;
                    }
                };
                let trouble = client.ask(statement).await.err();
                if trouble.as_ref().map(|trouble| trouble.state()) != expected {
                    return Some(format!("{statement}: {trouble:?}"));
                }
            }
            None
        };
        run.wait_for(told).expect("it ends")
    });
    assert_eq!(wrong, None);
}

#[test]
fn a_new_table_keeps_its_rows() {
    const CREATE: &str = "create table t (id int primary key) in tier hot";
    const INSERT: &str = "insert into t values (1)";
    tell(&[Lose(CREATE, "CREATE TABLE"), Say(CREATE), Say(INSERT), Wait, Fail(INSERT, "23505")]);
}

#[test]
fn a_unique_index_stays_unique() {
    tell(&[
        Say("create table t (id int primary key, n int) in tier hot"),
        Lose("create index i on t (n)", "CREATE INDEX"),
        Say("create unique index i on t (n)"),
        Wait,
        Fail("insert into t values (1, 0), (2, 0)", "23505"),
    ]);
}

#[test]
fn the_first_table_of_a_cluster_is_made_at_every_level() {
    tell(&[Say("set default_transaction_isolation = 'repeatable read'"), Say("create table t (id int) in tier hot")]);
    tell(&[Say("set default_transaction_isolation = 'serializable'"), Say("create table t (id int) in tier hot")]);
}
