//! Deferred foreign and unique keys under concurrency. No interleaving may commit an orphan or a duplicate key.

use std::thread;

use cairn_tests::{Client, ENGINES, LEVELS, Server};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Number of parent keys.
const PARENTS: u64 = 6;
const TRANSACTIONS: u64 = 150;

#[test]
fn deferred_constraints_hold_under_concurrency() {
    let server = Server::start(&["instance.memory=true"]);
    for engine in ENGINES {
        for level in LEVELS {
            let mut client = server.connect();
            for statement in [
                "set client_min_messages = warning",
                "drop table if exists ch, pa, uk",
                &format!("create table pa (id int primary key, code int unique) using {engine}"),
                &format!(
                    "create table ch (id bigserial primary key, pa int references pa deferrable initially deferred, \
                     code int references pa (code) deferrable initially deferred) using {engine}"
                ),
                &format!(
                    "create table uk (id bigserial primary key, v int unique deferrable initially deferred) using {engine}"
                ),
            ] {
                client.ok(statement);
            }
            let committed: u64 = thread::scope(|scope| {
                let work = |seed| {
                    let mut client = server.connect();
                    scope.spawn(move || transactions(&mut client, level, seed))
                };
                let clients: Vec<_> = (1..=4).map(work).collect();
                clients.into_iter().map(|client| client.join().expect("a client")).sum()
            });
            assert!(committed > 0, "nothing was committed on {engine}, {level}");
            let dangling = "select count(*) from ch where pa not in (select id from pa) \
                            or code not in (select code from pa where code is not null)";
            assert_eq!(client.ok(dangling).value(), "0", "orphan rows on {engine}, {level}");
            let twice = "select count(*) from (select v from uk group by v having count(*) > 1) x";
            assert_eq!(client.ok(twice).value(), "0", "duplicate keys on {engine}, {level}");
        }
    }
}

/// Runs random transactions and returns how many committed.
fn transactions(client: &mut Client, level: &str, seed: u64) -> u64 {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut next = move |below: u64| rng.random_range(0..below);
    let mut committed = 0;
    for _ in 0..TRANSACTIONS {
        let mut statements = vec![format!("begin isolation level {level}")];
        for _ in 0..=next(3) {
            let parent = next(PARENTS);
            statements.push(match next(8) {
                0 => format!("insert into pa values ({parent}, {parent}) on conflict do nothing"),
                1 => format!("delete from pa where id = {parent}"),
                2 => format!("delete from ch where pa = {parent} or code = {parent}"),
                3 => format!("update pa set code = {} where id = {parent}", next(PARENTS)),
                4 => format!("insert into ch (code) values ({parent})"),
                5 => format!("insert into uk (v) values ({parent})"),
                6 => format!("delete from uk where v = {parent}"),
                _ => format!("insert into ch (pa) values ({parent})"),
            });
        }
        if next(4) == 0 {
            statements.push("set constraints all immediate".to_owned());
        }
        let done = statements.iter().all(|statement| client.run(statement).1.is_none());
        let (_, failure) = client.run(if done { "commit" } else { "rollback" });
        committed += u64::from(done && failure.is_none());
        if let Some(failure) = failure {
            let expected = ["23503", "23505", "40001", "40P01"].contains(&failure.code.as_str());
            assert!(expected, "unexpected commit error: {failure}");
            assert_eq!(client.status, b'I', "a failed COMMIT ends the transaction");
        }
    }
    committed
}
