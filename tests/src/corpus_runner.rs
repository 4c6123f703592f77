//! Runs the [SQL corpus](crate::corpus) on one engine in one mode, and compares the answers with the recorded ones.

use std::fmt::Write;
use std::path::PathBuf;

use crate::corpus::{Statement, answers, files, listed_names, marked_statements, statements};
use crate::excuses::Excuses;
use crate::{Answer, Client, Failure, Server};

/// The mode in which the short executor runs every statement and is suspended at every opportunity.
pub const STEPWISE: &str = "stepwise";

/// The mode with tables sharded over replica sets, which is also their tier.
pub const SHARDED: &str = "hot";
/// The mode with tables sharded over cores, which is also their tier.
pub const CORES: &str = "cores";

fn is_sharded(mode: &str) -> bool {
    [SHARDED, CORES].contains(&mode)
}

fn is_selected(mode: &str) -> bool {
    !std::env::var("CAIRN_CORPUS_MODE").is_ok_and(|only| only != mode)
}

/// Like [`compare`], on a new server.
pub fn compare_on_one_server(engine: &str, mode: &str, files: &[PathBuf]) {
    if is_selected(mode) {
        let server = Server::start(&[]);
        compare(|| server.connect(), engine, mode, files);
    }
}

/// Runs the files on one engine in one mode.
pub fn compare(connect: impl Fn() -> Client, engine: &str, mode: &str, files: &[PathBuf]) {
    compare_with(connect, engine, mode, files, |_, _| {});
}

/// Like [`compare`]. Before each transaction, calls `between` with its first statement and the finished fraction of the file.
pub fn compare_with(
    connect: impl Fn() -> Client,
    engine: &str,
    mode: &str,
    files: &[PathBuf],
    mut between: impl FnMut(&Statement, f64),
) {
    if !is_selected(mode) {
        return;
    }
    let unsharded = is_sharded(mode).then(|| Server::start(&["instance.memory=true"]));
    let (mut wrong, mut compared, mut failures) = (String::new(), 0, 0);
    let (mut refused, mut after_refusal, mut by_order) = (0, 0, 0);
    let (mut forced_queries, mut rerun_queries) = (0, 0);
    for file in files {
        let name = file.file_stem().expect("a file").to_string_lossy().into_owned();
        let expected = answers(&std::fs::read_to_string(file.with_extension("out")).expect("run `make record` first"));
        let statements = statements(file);
        assert_eq!(statements.len(), expected.len(), "{name}: run `make record` again");
        let marked = |directive: &str| if is_sharded(mode) { marked_statements(file, directive) } else { Vec::new() };
        let (in_scan_order, in_any_order) = (marked("scan order"), marked("any order"));
        let mut run = Run::new(connect(), engine, mode);
        let mut replay = unsharded
            .as_ref()
            .filter(|_| statements.iter().any(|statement| statement.in_one_place))
            .map(|server| Replay { run: Run::new(server.connect(), engine, "auto"), has_skipped: false });
        for (at, (statement, expected)) in statements.iter().zip(&expected).enumerate() {
            if run.client.status == b'I' {
                between(statement, at as f64 / statements.len() as f64);
            }
            let answer = run.answer(statement);
            compared += 1;
            let is_refusal = statement.in_one_place && error_code(&answer) == Some("0A000");
            if let Some(replay) = replay.as_mut().filter(|_| is_refusal && !statement.refused && answer != *expected) {
                replay.skip(run.client.status);
                refused += 1;
                continue;
            }
            let replayed = replay.as_mut().and_then(|replay| replay.answer(statement));
            let Some(problem) = problem(statement, &answer, expected, mode) else { continue };
            if replayed.as_ref().is_some_and(|own| is_same_on_shards(statement, &answer, own)) {
                after_refusal += 1;
            } else if in_scan_order.contains(&at) && outline(&answer) == outline(expected)
                || in_any_order.contains(&at) && sorted(&answer) == sorted(replayed.as_ref().unwrap_or(expected))
            {
                by_order += 1;
            } else {
                failures += 1;
                wrong += &format!("--- {name} {engine} {mode}: {problem}\n{}\n", statement.text);
                wrong.extend(replayed.filter(|own| own != expected).map(|own| format!("Without the refused:\n{own}")));
                wrong += &format!("PostgreSQL:\n{expected}Cairn:\n{answer}\n");
            }
        }
        forced_queries += run.forced_queries;
        rerun_queries += run.rerun_queries;
    }
    println!("{compared} answers compared");
    assert!(wrong.is_empty(), "{failures} of {compared} answers differ:\n{wrong}");
    let mut excuses = Excuses::default();
    if is_sharded(mode) {
        excuses.limit("statements refused on shards", refused, 8);
        excuses.limit("answers changed by a refusal", after_refusal, 20);
        excuses.limit("answers in another order", by_order, 19);
    }
    // A single file may consist of queries that the executor does not support.
    if forced_queries > 0 && listed_names().is_none() {
        excuses.limit_share("refusals of the forced executor", rerun_queries, forced_queries, 3);
    }
    excuses.check();
}

/// Runs a file on unsharded tables, without the statements that sharded tables refuse. After a refusal the recorded
/// answers may no longer apply, and this run supplies the expected ones.
struct Replay {
    run: Run<'static>,
    has_skipped: bool,
}

impl Replay {
    /// Skips a statement whose refusal has left the sharded session with this transaction status.
    fn skip(&mut self, status: u8) {
        self.has_skipped = true;
        if status != self.run.client.status {
            self.run.client.run(if status == b'E' { "select 1 / 0" } else { "rollback" });
        }
    }

    /// Runs a statement, and returns its answer if an earlier one was skipped.
    fn answer(&mut self, statement: &Statement) -> Option<String> {
        let answer = self.run.answer(statement);
        self.has_skipped.then_some(answer)
    }
}

fn error_code(answer: &str) -> Option<&str> {
    answer.lines().find_map(|line| line.strip_prefix("ERROR ")?.get(..5))
}

/// Returns the SQLSTATE of an error, or else the columns and the command tag.
fn outline(answer: &str) -> [Option<&str>; 2] {
    match error_code(answer) {
        None => [answer.lines().find(|line| !line.starts_with("NOTICE ")), answer.lines().next_back()],
        code => [code, None],
    }
}

fn sorted(answer: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = answer.lines().collect();
    lines.sort_unstable();
    lines
}

/// Returns whether two answers are equal, apart from the order of rows if the statement has no ORDER BY.
fn is_same_on_shards(statement: &Statement, answer: &str, expected: &str) -> bool {
    answer == expected
        || !statement.text.to_ascii_lowercase().contains("order by") && sorted(answer) == sorted(expected)
}

/// Describes how a result differs from the expected one, if it does.
fn problem(statement: &Statement, answer: &str, expected: &str, mode: &str) -> Option<&'static str> {
    if is_sharded(mode) && is_same_on_shards(statement, answer, expected) {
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
    /// The successful queries for which the analytics executor was forced, and those of them that it refused.
    forced_queries: usize,
    rerun_queries: usize,
}

impl<'a> Run<'a> {
    fn new(mut client: Client, engine: &str, mode: &'a str) -> Self {
        let place =
            if is_sharded(mode) { format!(" DISTRIBUTED BY PRIMARY KEY IN TIER {mode}") } else { String::new() };
        client.ok(&format!("set default_table_access_method = '{engine}{place}'"));
        prepare(&mut client);
        Self { client, mode, forced_queries: 0, rerun_queries: 0 }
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
        let is_refused = forced.starts_with("ERROR 0A000");
        let answer = if is_refused { answer(&mut self.client, statement, false) } else { forced };
        if answer.lines().next_back().is_some_and(|tag| tag.starts_with("SELECT ")) {
            self.forced_queries += 1;
            self.rerun_queries += usize::from(is_refused);
        }
        answer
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
    // PostgreSQL implements the parameters that Cairn only stores, and has real system columns.
    let own = ["has no effect in Cairn", "ctid does not follow the order", "xmin of remote table"];
    for notice in client.notices.drain(..).filter(|notice| !own.iter().any(|text| notice.message.contains(text))) {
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

/// The options of CREATE DATABASE under which the files of `sql/linguistic` run.
pub const LINGUISTIC: &str = "template template0 locale_provider icu icu_locale 'en' locale 'C'";

/// Writes the answers of the PostgreSQL server on this port to the `.out` files.
pub fn record(port: u16) {
    let (linguistic, plain): (Vec<_>, Vec<_>) =
        files().into_iter().partition(|file| file.starts_with("sql/linguistic"));
    record_in(port, "postgres", &plain);
    if !linguistic.is_empty() {
        Client::connect(port).expect("PostgreSQL runs").ok(&format!("create database linguistic {LINGUISTIC}"));
        record_in(port, "linguistic", &linguistic);
    }
}

/// Like [`record`], for these files and in this database.
pub fn record_in(port: u16, database: &str, files: &[PathBuf]) {
    let version = Client::connect_to(port, "postgres").expect("PostgreSQL runs").ok("show server_version").text();
    let is_for_version =
        |file: &&PathBuf| version.starts_with(if file.to_string_lossy().contains("pg18_") { "18" } else { "15" });
    for file in files.iter().filter(is_for_version) {
        let mut client = Client::connect_to(port, database).expect("PostgreSQL listens");
        let has_pgvector =
            client.ok("select count(*) from pg_available_extensions where name = 'vector'").text() == "1";
        if file.ends_with("pgvector.sql") && !has_pgvector {
            println!("{} is not recorded, because the server lacks pgvector", file.display());
            continue;
        }
        prepare(&mut client);
        let answers: String =
            statements(file).iter().map(|statement| answer(&mut client, statement, false) + "\n").collect();
        std::fs::write(file.with_extension("out"), answers).expect("the answers can be written");
    }
}
