//! After `setseed`, a session draws PostgreSQL's random values, however large the query and on whichever core it runs.

use cairn_tests::{Postgres, Server};

use crate::concurrent_ddl::SHARDED;

#[test]
fn values_are_those_of_postgresql() {
    let (server, postgres) = (Server::start(&["instance.cores=2"]), Postgres::start());
    let mut statements = vec![
        "create table t as select generate_series(1, 30000) id; analyze t",
        "select setseed(0.5), random()",
        "select random(), random()",
        "begin; select setseed(-1); rollback; select random()",
        "select id from t order by random() limit 5",
        "select count(*) from t where random() < 0.1",
        "create table u as select id, random() r from t; select max(r) from u",
        "insert into u select id, random() from t; select min(r) from u",
        "select setseed(0)",
    ];
    // So many reads would move a session to a reader core.
    statements.extend(["select random()"; 300]);
    let (mut own, mut reference) = (server.connect(), postgres.connect());
    for text in statements {
        assert_eq!(own.ok(text).text(), reference.ok(text).text(), "{text}");
    }
    for seed in ["1.5", "'nan'"] {
        assert_eq!(own.err(&format!("select setseed({seed})")), "22023");
    }
    let draw = || server.connect().ok("select random()").text();
    assert_ne!(draw(), draw());
}

#[test]
fn shards_refuse_a_seed() {
    assert_eq!(Server::start(&SHARDED).connect().err("select setseed(0.5)"), "0A000");
}
