//! Random schemas under random writes, through `cairn copy` and `cairn move`. The rows must be equal afterwards, unless
//! the tool refuses a table by name. The source must answer its application as a server that is not copied does.
//!
//! `CAIRN_SCHEMAS` sets the number of schemas for each tool. One run of a tool copies several of them.

use std::process::Command;

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Postgres, Server, number, seed};
use rand::prelude::*;

const SCHEMAS_PER_RUN: u64 = 6;

/// `@` stands for the schema. Each table has the columns `a`, `b`, `v` and `note`, and one of these generated ones.
const GENERATED: &[&str] = &[
    "g int generated always as (-a) stored",
    "g int generated always as (a % 3) stored",
    "g int generated always as (a * 100 + b) stored",
    "g int generated always as identity",
    "g serial",
];
const KEYS: &[&str] = &[
    "primary key (a)",
    "primary key (a, b)",
    "primary key (b, a) deferrable",
    "primary key (a) deferrable initially deferred",
    "primary key (b, g)",
    "primary key (a, b), unique (v) deferrable initially deferred",
    "primary key (a), unique (g)",
    "unique (a, b)",
    "check (v < 1000)",
];
const IDENTITIES: &[&str] = &[
    "",
    "",
    "",
    "alter table @.t replica identity full",
    "alter table @.t replica identity full",
    "alter table @.t replica identity nothing",
    "create unique index i on @.t (b, a); alter table @.t replica identity using index i",
];
const TRIGGERS: &[&str] = &[
    "",
    "",
    "create trigger x after insert or update or delete on @.t for each row execute function @.record()",
    "create trigger x before insert or update on @.t for each row execute function @.bump()",
    "create constraint trigger x after update on @.t initially deferred for each row execute function @.record()",
    "create trigger x after update or delete on @.t execute function @.record(); alter table @.t enable always trigger x",
];
const REFERENCES: &[&str] = &["", "on update cascade on delete cascade", "on delete set null initially deferred"];
/// `#` and `?` stand for small numbers.
const WRITES: &[&str] = &[
    "insert into @.t (a, b, v, note) values (#, ?, # * 20 + ?, 'new')",
    "insert into @.t (a, b, v) select # + n, ?, 300 + # * 5 + n from generate_series(1, 3) n",
    "insert into @.t (a, b, v, note) select a, b, v, note from @.t where a = #",
    "update @.t set v = v + 1 where b = ?",
    "update @.t set a = a + 20 where a = #",
    "update @.t set b = ? where a = #",
    "update @.t set a = case a when # then ? else # end where a in (#, ?)",
    "update @.t set a = a + 1",
    "update @.t set note = (select string_agg(md5(n::text), '') from generate_series(#, 400) n) where a = #",
    "update @.t set note = null where b = ?",
    "delete from @.t where a = #",
    "delete from @.t where b = ? and a > #",
    "insert into @.child (id, a) values (# * 20 + ?, #)",
    "savepoint s; delete from @.t; rollback to s",
];

fn define(schema: &str, random: &mut StdRng) -> String {
    let [generated, key, identity, trigger, action] =
        [GENERATED, KEYS, IDENTITIES, TRIGGERS, REFERENCES].map(|options| *options.choose(random).expect("an option"));
    let is_referenced = key == "primary key (a)";
    let references = if is_referenced { format!("references @.t {action}") } else { String::new() };
    let text = format!(
        "create schema @;
         create table @.t (a int not null, b int not null, v int, note text, {generated}, {key});
         create table @.child (id int primary key, a int {references});
         create table @.log (operation text); alter table @.log replica identity full;
         create function @.record() returns trigger language plpgsql
         as 'begin insert into @.log values (tg_op); return null; end';
         create function @.bump() returns trigger language plpgsql as 'begin new.v := new.v + 100; return new; end';
         {identity}; {trigger};
         insert into @.t (a, b, v) select n, n / 3, n * 2 from generate_series(0, 2) n"
    );
    text.replace('@', schema)
}

/// The source of a run, and a database of the same kind that no tool touches.
struct Application {
    source: Client,
    control: Client,
    schemas: Vec<String>,
}

impl Application {
    fn run(&mut self, text: &str) {
        let [found, expected] = [&mut self.source, &mut self.control].map(|client| {
            let failure = client.run(text).1.map(|failure| failure.code);
            client.ok("rollback");
            failure
        });
        assert_eq!(found, expected, "{text}");
    }

    fn write(&mut self, random: &mut StdRng) {
        for _ in 0..25 * self.schemas.len() {
            let (mut text, schema) = ("begin;".to_owned(), self.schemas.choose(random).expect("a schema"));
            for _ in 0..random.random_range(1..4) {
                let [a, b] = [10, 4].map(|limit| random.random_range(0..limit).to_string());
                let write = WRITES.choose(random).expect("a write");
                text += &(write.replace('@', schema).replace('#', &a).replace('?', &b) + ";");
            }
            self.run(&(text + "commit"));
        }
    }
}

fn rows(client: &mut Client, schema: &str) -> [String; 3] {
    let table =
        |name| format!(r#"select md5(r::text) collate "C", left(r::text, 40) from {schema}.{name} r order by 1"#);
    ["t", "child", "log"].map(|name| client.ok(&table(name)).text())
}

/// Runs a phase of the tool, and returns whether it succeeded, with all its output.
fn phase(tool: &dyn Fn() -> Command, flags: &[&str]) -> (bool, String) {
    let output = tool().args(flags).output().expect("the program runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Copies batches of schemas from the server at `port`. `tool` returns the command for a source and a target URL.
fn check(port: u16, is_move: bool, tool: impl Fn(&str, &str) -> Command) {
    let (target, mut random) = (Server::start(&[]), StdRng::seed_from_u64(seed()));
    let connect = |port, database: &str| Client::connect_to(port, database).expect("a connection");
    let (total, mut equal) = (number("CAIRN_SCHEMAS", SCHEMAS_PER_RUN).next_multiple_of(SCHEMAS_PER_RUN), 0);
    for run in 0..total / SCHEMAS_PER_RUN {
        let (database, control) = (format!("run{run}"), format!("control{run}"));
        for (port, name) in [(port, &database), (port, &control), (target.port(), &database)] {
            connect(port, "postgres").ok(&format!("create database {name}"));
        }
        let [from, to] = [port, target.port()].map(|port| format!("postgres://postgres@127.0.0.1:{port}/{database}"));
        let tool = || tool(&from, &to);
        let schemas = Vec::from_iter((0..SCHEMAS_PER_RUN).map(|number| format!("s{number}")));
        let mut app = Application { source: connect(port, &database), control: connect(port, &control), schemas };
        for schema in &app.schemas {
            let definition = define(schema, &mut random);
            println!("{database}: {definition}");
            [&mut app.source, &mut app.control].into_iter().for_each(|client| drop(client.ok(&definition)));
        }
        app.write(&mut random);
        // A refusal must name the tables, and without their schemas the tool must start.
        while let (false, report) = phase(&tool, if is_move { &["--check"] } else { &[] }) {
            let refused = Vec::from_iter(app.schemas.extract_if(.., |schema| report.contains(&format!("{schema}.t"))));
            assert!(!refused.is_empty(), "{report}");
            refused.iter().for_each(|schema| app.run(&format!("drop schema {schema} cascade")));
        }
        let succeeds = |flags: &[&str]| {
            let (is_done, report) = phase(&tool, flags);
            assert!(is_done && !report.contains("again"), "{database}: {flags:?}: {report}");
        };
        succeeds(&[]);
        app.write(&mut random);
        // The switch would repair wrong rows, and say so.
        succeeds(&["--switch", "--no-way-back"]);
        let mut copy = connect(target.port(), &database);
        for schema in &app.schemas {
            assert_eq!(rows(&mut copy, schema), rows(&mut connect(port, &database), schema), "{database}: {schema}");
        }
        if is_move {
            succeeds(&["--finish"]);
        }
        equal += app.schemas.len();
    }
    println!("{total} schemas: {equal} with equal rows, the others refused");
}

#[test]
fn a_live_copy_has_equal_rows() {
    let source = Server::start(&[]);
    check(source.port(), false, |from, to| {
        let mut copier = command(&binary());
        copier.args(["copy", "--from", from, "--to", to]);
        copier
    });
}

#[test]
fn a_move_has_equal_rows() {
    let postgres = Postgres::start();
    check(postgres.port(), true, |from, to| {
        let mut mover = command(&binary());
        mover.args(["move", "--from", from, "--to", to, "--pg-dump"]);
        mover.arg(postgres.client_program("pg_dump").get_program());
        mover
    });
}
