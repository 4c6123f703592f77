//! Random scripts must decode as on PostgreSQL, except for the order of rows within a statement. `CAIRN_ROUNDS` (12) sets
//! their number, and `CAIRN_SEED` (1) selects others.

use cairn_tests::{Client, Postgres, Server, number};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::{create_slot, published_changes, text_changes};

const TYPES: &str = "set timezone = 'UTC'; create type mood as enum ('sad', 'ok'); create domain small as int;
    create type pair as (x int, m mood); create publication p; create publication q";

const TABLES: &str = "drop table if exists a, child, n, f, log, tree, copied;
    create table a (id int primary key, u int not null unique, v varchar(20), g int generated always as (id * 2) stored);
    create table child (id int primary key, a int references a on delete cascade on update cascade);
    create table n (k numeric primary key, m mood, d small, r pair, ms mood[]);
    create table f (k float8 primary key, at timestamptz, b bytea, j jsonb, ok bool, bits varbit, list int[]);
    create table log (id int, v text);
    create table tree (id int primary key, v text) partition by range (id);
    create table low partition of tree for values from (minvalue) to (4);
    create table high (v text, id int not null); alter table tree attach partition high default;
    insert into a select i, i, 'v' from generate_series(0, 4) i; insert into child values (0, 1), (1, 1), (2, 2);
    insert into tree values (1, 'a'), (3, 'b'), (5, 'c'); insert into n values (1.0); insert into f values (0)";

const PUBLICATIONS: &[&str] = &[
    "set table a, child, n, f, log, tree",
    "set table a where (id > 2), n, f, high",
    "set table a where (id % 2 = 0), child, log where (v <> 'x')",
    "set tables in schema public",
    "set (publish_via_partition_root = true)",
    "set (publish_via_partition_root = false)",
    "set (publish = 'insert, truncate')",
    "set (publish = 'insert, update, delete, truncate')",
];

/// `#` is a small number, and `{a|b}` is a choice.
const STATEMENTS: &[&str] = &[
    "insert into a (id, u) values (#, 1#), (1#, 2#)",
    "insert into a (id, u, v) values (#, 3#, {'it''s'|null|''}) on conflict (id) do update set v = excluded.v",
    "update a set v = {v|'w'|null} where id > #",
    "update a set id = {#|1#|id} where id = #",
    "update a set u = -1 where id = 1; update a set u = 1 where id = 2; update a set u = 2 where id = 1",
    "delete from {a|child|tree|log} where id {=|>} #",
    "insert into child values (#, #) on conflict do nothing",
    "merge into a using (values (#)) s (k) on id = k when matched then delete \
     when not matched then insert (id, u) values (k, 4#)",
    "insert into n values ({1.00|2.50|#}, 'ok', #, (#, 'sad'), array['ok', null]::mood[]) on conflict do nothing",
    "update n set k = {1.00|1.0|1} where k = 1",
    "delete from {n|f} where k = {0|1}",
    "insert into f values ({'-0'|#.5|'NaN'}, '2020-01-01 0#:00+03', 'ab', '[#]', true, '101', array[#, null])",
    "update f set k = {'-0'|0} where k = 0",
    "insert into {log|tree} (id, v) values (#, {'x'|'y'|null})",
    "update {log|tree} set id = # where id = #",
    "truncate {log|tree|low|a cascade|n, f restart identity}",
    "alter table {a|log|n} replica identity {full|full|default|nothing}",
    "alter table a replica identity using index a_u_key",
    "alter table {a|log|tree} {add extra int default 7|add extra text|drop if exists extra}",
    "alter table {f alter list type int8[]|f rename ok to fine|child alter id type int8}",
    "create table copied as select id, v from a",
];

fn expand(template: &str, rng: &mut StdRng) -> String {
    let mut text = template.to_owned();
    while let Some((open, close)) = text.find('{').zip(text.find('}')) {
        let choice = (*text[open + 1..close].split('|').collect::<Vec<_>>().choose(rng).unwrap()).to_owned();
        text.replace_range(open..=close, &choice);
    }
    text.chars().map(|c| if c == '#' { rng.random_range('0'..'7') } else { c }).collect()
}

/// Both servers, and the statements that they have run.
struct Both {
    clients: [Client; 2],
    script: String,
}

impl Both {
    /// Returns whether the statement succeeded on both. Only one may fail if the other finds no row to change.
    fn run(&mut self, text: &str) -> bool {
        self.script += &format!("{text};\n");
        let [ours, theirs] =
            self.clients.each_mut().map(|client| client.query(text).map(|_| ()).map_err(|error| error.code));
        // PostgreSQL checks the replica identity for each statement, and Cairn for each row.
        let lacks_identity = matches!(&theirs, Err(code) if code == "55000" || code == "42P10");
        assert!(ours == theirs || lacks_identity, "{ours:?} instead of {theirs:?} after\n{}", self.script);
        theirs.is_ok()
    }
}

/// Sorts the lines between two messages, which separate the statements.
fn normalize(mut lines: Vec<String>) -> Vec<String> {
    lines.split_mut(|line| line.starts_with("message") || line == "BEGIN" || line == "COMMIT").for_each(<[_]>::sort);
    lines
}

#[test]
fn random_scripts_decode_as_on_postgresql() {
    let (mut rng, server, postgres) =
        (StdRng::seed_from_u64(number("CAIRN_SEED", 1)), Server::start(&[]), Postgres::start());
    let (mut both, mut changes) = (Both { clients: [server.connect(), postgres.connect()], script: String::new() }, 0);
    // An automatic ANALYZE would change PostgreSQL's plans at unpredictable times.
    both.clients[1].ok("alter system set autovacuum = off");
    both.clients[1].ok("select pg_reload_conf()");
    assert!(both.run(TYPES));
    for client in &mut both.clients {
        create_slot(client, "text", "test_decoding");
        create_slot(client, "s", "pgoutput");
    }
    for _ in 0..number("CAIRN_ROUNDS", 12) {
        both.script.clear();
        assert!(both.run(TABLES));
        for _ in 0..4 {
            both.run(&format!(
                "alter publication {} {}",
                expand("{p|q}", &mut rng),
                PUBLICATIONS.choose(&mut rng).unwrap()
            ));
            both.run("begin");
            for _ in 0..rng.random_range(1..8) {
                // PostgreSQL can swap a message with the first change of the next subtransaction.
                both.run("savepoint s; select pg_logical_emit_message(true, 'next', '')");
                if !both.run(&expand(STATEMENTS.choose(&mut rng).unwrap(), &mut rng)) || rng.random_ratio(1, 8) {
                    both.run("rollback to s");
                }
            }
            both.run(if rng.random_ratio(1, 8) { "rollback" } else { "commit" });
        }
        let [ours, theirs] = both
            .clients
            .each_mut()
            .map(|client| normalize([text_changes(client, "text"), published_changes(client, "s", "p,q")].concat()));
        let at = ours.iter().zip(&theirs).take_while(|(a, b)| a == b).count();
        assert_eq!(ours.get(at), theirs.get(at), "line {at} after\n{}", both.script);
        changes += ours.len();
    }
    println!("{changes} equal lines");
    assert!(changes > 0);
}
