//! The differential SQL corpus. `sql/*.sql` runs on memtx and vinyl and on each executor, and must match the results
//! recorded from PostgreSQL 15.
//!
//! `make record` runs the statements on PostgreSQL and writes `.out` files with the notices, column names and type
//! OIDs, rows and tag, or with the error's SQLSTATE, position, message, detail and hint. The analytics executor may return
//! 0A000 when it is forced. `CAIRN_CORPUS_MODE` selects one mode. A last pass uses the extended protocol.

use std::fmt::Write;

use cairn_tests::corpus::{Statement, answers, files, statements};
use cairn_tests::{Answer, Client, Cluster, ENGINES, Failure, Server, Tiers, number};

#[test]
fn answers_are_those_of_postgresql() {
    if let Ok(port) = std::env::var("CAIRN_RECORD_PORT") {
        return record(port.parse().expect("CAIRN_RECORD_PORT is a port"));
    }
    let server = Server::start(&[]);
    compare(|| server.connect(), &["auto", STEPWISE, "analytics", "extended"]);
}

#[test]
fn answers_are_the_same_on_one_core() {
    let server = Server::start(&["instance.cores=1"]);
    compare(|| server.connect(), &["auto"]);
}

#[test]
fn answers_are_the_same_on_three_instances() {
    let cluster = Cluster::start(3);
    let follower = (cluster.leader() + 1) % 3;
    compare(|| cluster.connect(follower), &["auto"]);
}

/// Every table is remote, and sharded by its primary key if it has one. Without ORDER BY, rows may therefore come in
/// any order.
#[test]
fn answers_are_the_same_on_sharded_tables() {
    let tiers = Tiers::sharded(&[]);
    compare(|| tiers.coordinator.connect(), &[SHARDED]);
}

#[test]
fn answers_are_the_same_where_each_core_has_a_shard() {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    compare(|| server.connect(), &[CORES]);
}

/// Every transaction starts on a shard's core, and is handed over before its statement number `position`, or earlier if
/// it needs the catalog shard. `CAIRN_HANDOVERS` is the highest position. One more pass forces no hand-over.
#[test]
fn answers_are_the_same_after_a_handover_at_each_position() {
    for position in (1..=number("CAIRN_HANDOVERS", 2)).chain([1_000]) {
        let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
        let connect = || {
            let mut client = server.connect();
            client.ok(&format!("set cairn.handover_position = {position}"));
            client
        };
        compare(connect, &[CORES]);
        let sum = |column| server.connect().ok(&format!("select sum({column}) from cairn_stat_shards")).text();
        println!("position {position}: {} hand-overs, {} local", sum("handovers"), sum("local_transactions"));
        assert_ne!(sum("handovers"), "0");
    }
}

/// The mode in which the short executor runs every statement and is suspended at every opportunity.
const STEPWISE: &str = "stepwise";

/// The names of the sharded modes, which are also their tiers.
const SHARDED: &str = "hot";
const CORES: &str = "cores";

fn is_sharded(mode: &str) -> bool {
    [SHARDED, CORES].contains(&mode)
}

/// Runs all files on both engines in each mode.
fn compare(connect: impl Fn() -> Client, modes: &[&str]) {
    let (mut wrong, mut compared, mut failures) = (String::new(), 0, 0);
    for file in files() {
        let name = file.file_stem().expect("a file").to_string_lossy().into_owned();
        let expected = answers(&std::fs::read_to_string(file.with_extension("out")).expect("run `make record` first"));
        let statements = statements(&file);
        assert_eq!(statements.len(), expected.len(), "{name}: run `make record` again");
        for engine in ENGINES {
            for mode in modes.iter().filter(|mode| !is_sharded(mode) || engine == ENGINES[0]) {
                if std::env::var("CAIRN_CORPUS_MODE").is_ok_and(|only| only != *mode) {
                    continue;
                }
                let mut run = Run::new(connect(), engine, mode);
                for (statement, expected) in statements.iter().zip(&expected) {
                    let answer = run.answer(statement);
                    compared += 1;
                    if let Some(problem) = problem(statement, &answer, expected, mode) {
                        failures += 1;
                        wrong += &format!("--- {name} {engine} {mode}: {problem}\n{}\n", statement.text);
                        wrong += &format!("PostgreSQL:\n{expected}Cairn:\n{answer}\n");
                    }
                }
            }
        }
    }
    println!("{compared} answers compared");
    assert!(wrong.is_empty(), "{failures} of {compared} answers differ:\n{wrong}");
}

/// Describes how a result differs from the expected one, if it does.
fn problem(statement: &Statement, answer: &str, expected: &str, mode: &str) -> Option<&'static str> {
    let sorted = |text: &str| {
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let is_same_but_for_order =
        || !statement.text.to_ascii_lowercase().contains("order by") && sorted(answer) == sorted(expected);
    if is_sharded(mode) && (statement.in_one_place || is_same_but_for_order()) {
        return None;
    }
    let refused = answer.starts_with("ERROR 0A000");
    match (statement.refused, answer == expected) {
        (false, true) => None,
        (false, false) => Some("differs"),
        (true, true) => Some("works now: remove its mark `-- refused`"),
        (true, false) => (!refused).then_some("is neither refused nor right"),
    }
}

/// One pass over a file on one engine, with automatic executor choice, a forced executor or the extended protocol.
struct Run<'a> {
    client: Client,
    mode: &'a str,
}

impl<'a> Run<'a> {
    fn new(mut client: Client, engine: &str, mode: &'a str) -> Self {
        let place =
            if is_sharded(mode) { format!(" DISTRIBUTED BY PRIMARY KEY IN TIER {mode}") } else { String::new() };
        client.ok(&format!("set default_table_access_method = '{engine}{place}'"));
        prepare(&mut client);
        Self { client, mode }
    }

    /// Returns the result as text. The analytics executor is forced only outside transaction blocks, and a statement that it
    /// rejects is run again unforced, so that later statements see the same data in every mode.
    fn answer(&mut self, statement: &Statement) -> String {
        if self.mode == "extended" {
            return answer(&mut self.client, statement, !has_parameter(statement));
        }
        if ["auto", SHARDED, CORES].contains(&self.mode)
            || self.client.status != b'I'
            || is_begin(statement) && self.mode != STEPWISE
        {
            return answer(&mut self.client, statement, false);
        }
        self.force(self.mode);
        if self.mode == STEPWISE {
            return answer(&mut self.client, statement, false);
        }
        let forced = answer(&mut self.client, statement, false);
        self.force("auto");
        if forced.starts_with("ERROR 0A000") { answer(&mut self.client, statement, false) } else { forced }
    }

    fn force(&mut self, executor: &str) {
        self.client.ok(&format!("set cairn.executor = {executor}"));
    }
}

fn is_begin(statement: &Statement) -> bool {
    ["begin", "start", "set", "reset"].iter().any(|word| statement.text.starts_with(word))
}

/// Returns whether the statement has a parameter outside PREPARE, which the two protocols treat differently.
fn has_parameter(statement: &Statement) -> bool {
    statement.text.contains("$1") && !statement.text.starts_with("prepare")
}

/// Recreates the empty schema `corpus`.
fn prepare(client: &mut Client) {
    client.ok("set client_min_messages = warning");
    client.ok("drop schema if exists corpus cascade");
    client.ok("create schema corpus");
    client.ok("set search_path = corpus");
    client.ok("reset client_min_messages");
}

/// Runs one statement and formats the server's whole response.
fn answer(client: &mut Client, statement: &Statement, extended: bool) -> String {
    let data = statement.data.as_deref();
    let (mut answers, failure) = match extended {
        true => client.run_extended(&statement.text, data),
        false => client.run_copy(&statement.text, data),
    };
    let mut text = String::new();
    for notice in client.notices.drain(..) {
        text += &message("NOTICE", &notice);
    }
    match failure {
        Some(failure) => text + &message("ERROR", &failure),
        None => text + &rows(&answers.pop().unwrap_or_default(), statement.any_order()),
    }
}

fn message(kind: &str, failure: &Failure) -> String {
    let mut text = format!("{kind} {}", failure.code);
    if failure.position > 0 {
        write!(text, " at {}", failure.position).expect("writing to a String cannot fail");
    }
    writeln!(text, ": {}", failure.message).expect("writing to a String cannot fail");
    for (name, line) in [("DETAIL", &failure.detail), ("HINT", &failure.hint)] {
        if !line.is_empty() {
            writeln!(text, "{name}: {}", line.replace('\n', "\\n")).expect("writing to a String cannot fail");
        }
    }
    text
}

fn rows(answer: &Answer, any_order: bool) -> String {
    // The OIDs of user-defined types differ between servers.
    let ty = |id: u32| if id < 16384 { id.to_string() } else { "own".to_owned() };
    let columns: Vec<_> = answer.columns.iter().map(|(name, id)| format!("{name}:{}", ty(*id))).collect();
    let value = |value: &Option<String>| match value.as_deref() {
        None => "NULL".to_owned(),
        Some("") => "''".to_owned(),
        Some(text) => text.replace('\n', "\\n"),
    };
    let line = |row: &Vec<Option<String>>| match row.is_empty() {
        true => "()".to_owned(),
        false => row.iter().map(value).collect::<Vec<_>>().join(" | "),
    };
    let mut lines: Vec<_> = answer.rows.iter().map(line).collect();
    if any_order {
        lines.sort();
    }
    lines.extend(answer.copied.lines().map(|line| format!("> {line}")));
    if !columns.is_empty() {
        lines.insert(0, columns.join(" | "));
    }
    lines.push(answer.tag.clone());
    lines.join("\n") + "\n"
}

fn record(port: u16) {
    for file in files() {
        let mut client = Client::connect(port).expect("PostgreSQL listens");
        let has_pgvector =
            client.ok("select count(*) from pg_available_extensions where name = 'vector'").text() == "1";
        if file.ends_with("pgvector.sql") && !has_pgvector {
            println!("{} is not recorded, because the server lacks pgvector", file.display());
            continue;
        }
        prepare(&mut client);
        let answers: String =
            statements(&file).iter().map(|statement| answer(&mut client, statement, false) + "\n").collect();
        std::fs::write(file.with_extension("out"), answers).expect("the answers can be written");
    }
}
