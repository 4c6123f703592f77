//! EXCLUDE and deferrable unique constraints without the distribution key, their upgrade gate, and their fixtures
//! (`exclusions-N`).

use cairn_tests::{Client, Cluster, Server, eventually, number, server};

use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

const SHARDS: [&str; 2] = ["instance.cores=2", "instance.shard_per_core=on"];

fn create_table(tier: &str) -> String {
    format!(
        "create table stay (id int primary key, days int4range, code int unique deferrable initially deferred,
         exclude using gist (days with &&)) distributed by (id) in tier {tier}"
    )
}

#[test]
fn outcomes_are_those_of_plain_tables() {
    let servers = [Server::start(&[]), Server::start(&SHARDS)];
    let [mut plain, mut sharded] = servers.each_ref().map(Server::connect);
    let outcome = |client: &mut Client, text: &str| {
        let (answers, failure) = client.run(text);
        client.ok("rollback");
        let answers = Vec::from_iter(answers.into_iter().map(|answer| (answer.text(), answer.tag)));
        (answers, failure.map(|failure| (failure.code, failure.message, failure.detail)))
    };
    let mut differences = String::new();
    for line in include_str!("cross_shard_exclusion.sql").lines().skip(1) {
        // Several keys put the row on each shard.
        for n in 1..=if line.contains(":n") { 5 } else { 1 } {
            let text = line.replace(":n", &n.to_string());
            let expected = outcome(&mut plain, &text.replace(":placed", ""));
            assert!(expected.1.as_ref().is_none_or(|(code, ..)| !code.starts_with("42")), "{text}: {expected:?}");
            let found = outcome(&mut sharded, &text.replace(":placed", "distributed by (id) in tier cores"));
            if found != expected {
                differences += &format!("{text}\n  plain: {expected:?}\n  sharded: {found:?}\n");
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

/// In each round, four sessions on three coordinators insert rows that all conflict with each other.
#[test]
fn one_of_several_concurrent_writers_succeeds() {
    const LEVELS: [&str; 4] = ["read committed", "read committed", "repeatable read", "serializable"];
    let cluster = Cluster::with_coordinators(1, 2);
    let mut clients = [0, 1, 2, 1].map(|instance| cluster.connect(instance));
    clients[0].ok(&create_table("hot"));
    for round in 0..number("CAIRN_ROUNDS", 32) as usize {
        let values = if round % 2 == 0 { format!("'[{round},{round}]', null") } else { format!("null, {round}") };
        let insert = |writer: usize| {
            // Every other pair of rounds mixes the isolation levels.
            let level = LEVELS[(round / 4 + writer * (round / 2 % 2)) % 4];
            let source = if writer < 2 { "" } else { "from (select count(*) from anchor) other_shards" };
            let id = 4 * round + writer;
            format!("begin isolation level {level}; insert into stay select {id}, {values} {source}; commit")
        };
        clients.iter_mut().enumerate().for_each(|(writer, client)| client.ask(&insert(writer)));
        let outcomes = clients.each_mut().map(Client::outcome);
        clients.iter_mut().for_each(|client| drop(client.ok("rollback")));
        let failures =
            outcomes.iter().filter(|own| ["23P01", "23505", "40001", "40P01"].contains(&own.as_str())).count();
        let stored = clients[0].ok(&format!("select count(*) from stay where id / 4 = {round}")).text();
        assert!(failures >= 3 && stored == (4 - failures).to_string(), "round {round}: {stored} rows, {outcomes:?}");
        assert!(failures == 3 || outcomes.iter().all(|own| own.starts_with("40")), "round {round}: {outcomes:?}");
    }
}

fn assert_enforced(client: &mut Client) {
    for id in 2..8 {
        assert_eq!(client.err(&format!("insert into stay values ({id}, '[2,3)')")), "23P01");
        assert_eq!(client.err(&format!("insert into stay values ({id}, null, 1)")), "23505");
    }
}

#[test]
fn the_constraints_of_released_versions_hold_after_a_rebalance() {
    for fixture in fixtures("exclusions-") {
        let mut server = Server::prepare(&["instance.cores=3", SHARDS[1]]);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        crate::feature_matrix::wait_for_three_shards(&server);
        assert_enforced(&mut server.connect());
    }
}

pub(crate) fn write_fixture(name: &str) {
    let mut server = Server::start(&[&SHARDS[..], &SMALL_FILES[..]].concat());
    server.connect().ok(&(create_table("cores") + "; insert into stay values (1, '[1,5)', 1)"));
    server.terminate();
    pack(&server.data(), name);
}

/// `CAIRN_OLD_BIN` must be a release from 0.2.0 to `72988933`.
#[test]
#[ignore = "needs an earlier release: make upgrade-protocols"]
fn an_earlier_coordinator_cannot_skip_a_constraint() {
    let old = std::path::PathBuf::from(std::env::var("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN is set"));
    let mut cluster = Cluster::of_release(&old);
    cluster.connect(0).ok("create table anchor (id int primary key) distributed by (id) in tier hot");
    let restart = |instance: &mut Server, program| {
        instance.terminate();
        instance.set_program(program);
        instance.restart().expect("the instance starts");
    };
    cluster.instances[..2].iter_mut().for_each(|instance| restart(instance, server::binary()));
    drop([1, 2].map(|instance| cluster.connect_accepted(instance)));
    let (mut admin, check) = (cluster.connect(0), "alter table anchor add check (is_small(id))");
    admin.ok("create function is_small(n int) returns bool language plpgsql as 'begin return n < 10; end'");
    assert_eq!([admin.err(check), admin.err(&create_table("hot"))], ["55000"; 2]);

    restart(&mut cluster.instances[2], server::binary());
    cluster.connect_accepted(2);
    eventually(60, "the cluster version rises", || admin.query(check).is_ok());
    admin.ok(&format!("{}; insert into stay values (1, '[1,5)', 1)", create_table("hot")));
    let mut upgraded = cluster.connect_accepted(2);
    assert_eq!(upgraded.err("insert into anchor values (10)"), "23514");
    assert_enforced(&mut upgraded);

    for instance in [2, 0] {
        let instance = &mut cluster.instances[instance];
        instance.terminate();
        instance.set_program(old.clone());
        assert!(instance.restart().is_err() || !instance.wait_for_end().success());
    }
}
