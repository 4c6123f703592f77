//! Table placement is transparent: random transactions return the same results on local and on distributed tables.
//! `CAIRN_SCRIPTS` (80) sets the number of scripts, and `CAIRN_SEED` repeats a run.

use cairn_tests::{Answer, Client, Failure, Server, Tiers, number, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

/// The tables and their placement in the distributed database.
const TABLES: [(&str, &str); 4] =
    [("a", "in tier cold"), ("b", "distributed by (id) in tier hot"), ("c", "distributed globally"), ("d", "")];
/// Number of scripts after which the tables are recreated.
const SCRIPTS_BETWEEN: u64 = 10;
/// Errors that only one side may return: unsupported feature, serialization failure, and pending constraint checks.
const EXPECTED: [&str; 3] = ["0A000", "40001", "55006"];

fn make_tables(clients: &mut [Client; 2]) {
    for (client, is_remote) in clients.iter_mut().zip([false, true]) {
        client.run("rollback");
        client.run("drop table if exists child, a, b, c, d cascade");
        for (table, place) in TABLES {
            let place = if is_remote { place } else { "" };
            client.ok(&format!(
                "create table {table} (id int primary key, v int check (v < 1000), u int unique) {place}"
            ));
            client.ok(&format!("insert into {table} select i, i % 3, i from generate_series(1, 9) i"));
        }
        let place = if is_remote { "in tier cold" } else { "" };
        client.ok(&format!(
            "create table child (p int references a on delete cascade, q int references b deferrable initially deferred) {place}"
        ));
    }
}

fn statement(rng: &mut StdRng) -> String {
    let table = |rng: &mut StdRng| TABLES.choose(rng).expect("a table").0;
    let (t, o) = (table(rng), table(rng));
    let (i, j, v) = (rng.random_range(1..12), rng.random_range(1..12), rng.random_range(1..50));
    let all = [
        format!("insert into {t} values ({i}, {v}, {j})"),
        format!("insert into {t} values ({i}, {v}, {j}) on conflict do nothing"),
        format!("insert into {t} values ({i}, {v}, {j}) on conflict (id) do update set v = {t}.v + 1 returning v"),
        format!("insert into {t} select id + 20, v, u + 20 from {o} where id < {i}"),
        format!("update {t} set v = v + {v} where id = {i} returning id, v"),
        format!("update {t} set u = {j} where id = {i}"),
        format!("update {t} set id = {j} where id = {i}"),
        format!("update {t} x set v = {o}.v + 1 from {o} where {o}.id = x.u returning x.id, {o}.u"),
        format!("delete from {t} where id = {i} returning *"),
        format!("delete from {t} where id in (select u from {o} where v = {})", i % 3),
        format!("select * from {t}"),
        format!("select count(*), sum(v) from {t} where id <= {i}"),
        format!("select {t}.id, {o}.v as other from {t} left join {o} on {o}.id = {t}.u"),
        format!("select v, count(*) from {t} group by v having count(*) > 1"),
        format!("select * from {t} where id = {i} for update"),
        format!("insert into child values ({i}, {j})"),
        "select * from child".to_owned(),
        "set constraints all immediate".to_owned(),
        format!("alter table {t} add column if not exists w int default {i}"),
        format!("alter table {t} drop column if exists w"),
        format!("alter table {t} alter v set not null"),
        format!("alter table {t} alter v drop not null"),
        format!("alter table {t} add constraint low check (id < {i}), add column z int"),
        format!("alter table {t} drop constraint if exists low, drop column if exists z"),
        format!("create unique index on {t} (id, v)"),
        format!("truncate {t} cascade"),
        format!("select 1 / (id - id) from {t}"),
    ];
    all.choose(rng).expect("a statement").clone()
}

/// Generates statements, some of them in transactions with savepoints.
fn script(rng: &mut StdRng) -> Vec<String> {
    let (mut script, mut in_block) = (Vec::new(), false);
    for _ in 0..rng.random_range(4..16) {
        let next = match rng.random_range(0..100) {
            0..20 if !in_block => {
                in_block = true;
                let levels = ["", " isolation level read committed", " isolation level repeatable read", " read only"];
                format!("begin{}", levels.choose(rng).expect("a level"))
            }
            0..8 if in_block => "savepoint s".to_owned(),
            8..20 => "rollback to s".to_owned(),
            20..28 if in_block => {
                in_block = false;
                if rng.random_bool(0.7) { "commit" } else { "rollback" }.to_owned()
            }
            _ => statement(rng),
        };
        script.push(next);
    }
    script.push("commit".to_owned());
    script
}

type Rows = Vec<Vec<Option<String>>>;

/// Returns the command tag and the sorted rows.
fn normalized(answer: Result<Answer, Failure>) -> Result<(String, Rows), Failure> {
    let mut answer = answer?;
    answer.rows.sort();
    Ok((answer.tag, answer.rows))
}

#[test]
fn distributed_tables_return_the_same_results_as_local_ones() {
    let near = Server::start(&[]);
    let sharded = Tiers::start_with(&["cold", "hot/1", "hot/2"], &[]);
    let mut clients = [near.connect(), sharded.coordinator.connect()];
    let seed = seed();
    let mut executed = Vec::new();
    for number in 0..number("CAIRN_SCRIPTS", 80) {
        if number % SCRIPTS_BETWEEN == 0 {
            make_tables(&mut clients);
            executed.clear();
        }
        let script = script(&mut StdRng::seed_from_u64(seed.wrapping_add(number)));
        for statement in &script {
            executed.push(statement.clone());
            let [local, remote] = clients.each_mut().map(|client| normalized(client.query(statement)));
            let codes =
                [&local, &remote].map(|normalized| normalized.as_ref().err().map(|failure| failure.code.as_str()));
            if local == remote || codes[0].is_some() && codes[0] == codes[1] {
                continue;
            }
            let is_expected = codes.iter().flatten().any(|code| EXPECTED.contains(code));
            assert!(is_expected, "{};\n\nlocal: {local:?}\ndistributed: {remote:?}", executed.join(";\n"));
            make_tables(&mut clients);
            executed.clear();
            break;
        }
    }
}
