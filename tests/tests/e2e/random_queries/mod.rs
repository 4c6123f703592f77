//! Differential testing with random tables and queries. All engines and executors must return the same result, with and
//! without the column cache.
//!
//! `CAIRN_QUERIES` and `CAIRN_SPREAD_QUERIES` set the number of queries, and `CAIRN_SEED` repeats a run. With
//! `CAIRN_COMPARE_PORT`, the reference is PostgreSQL on that port, which `make compare` starts. PostgreSQL does not
//! specify whether a query evaluates an expression that would fail, so a data exception is not counted as a difference.
//! The statements of [`rewrites`], whose number `CAIRN_REWRITES` sets, have no such allowance.
//! A query that takes longer than `CAIRN_TIMEOUT_MS` is not compared.

mod expression;
mod query;
mod rewrites;
mod tables;

use std::fmt;

use cairn_tests::{Answer, Client, Cluster, ENGINES, Failure, Server, Tiers, number, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;

/// Number of queries per set of tables.
const QUERIES_PER_WORLD: u64 = 50;

/// A run stops after this many differences.
const DIFFERENCES_MAX: usize = 20;

/// A table access method and an executor.
type Way = (&'static str, &'static str);

#[test]
fn random_queries_agree_across_engines_and_executors() {
    let ways = [(ENGINES[0], "auto"), (ENGINES[0], "stepwise"), (ENGINES[1], "analytics")];
    compare_many(&Server::start(&[]), &ways, number("CAIRN_QUERIES", 400));
}

#[test]
fn random_queries_agree_on_sharded_tables() {
    let ways = [(ENGINES[0], "auto"), ("memtx DISTRIBUTED BY PRIMARY KEY IN TIER hot", "auto")];
    compare_many(&Tiers::sharded(&[]).coordinator, &ways, number("CAIRN_SPREAD_QUERIES", 150));
}

#[test]
fn random_queries_agree_in_distributed_stages() {
    let cluster = Cluster::with_coordinators(1, 4);
    cluster.connect(0).ok("alter role current_user set cairn.distribute_above_rows = 0");
    assert_eq!(cluster.connect(0).ok("show cairn.distribute_above_rows").value(), "0");
    let ways = [(ENGINES[0], "auto"), ("memtx DISTRIBUTED BY PRIMARY KEY IN TIER hot", "auto")];
    compare_many(&cluster.instances[0], &ways, number("CAIRN_SPREAD_QUERIES", 50));
}

#[test]
fn rewrites_keep_order_evaluation_count_and_types() {
    let (server, first_seed) = (Server::start(&[]), seed());
    let ways = [(ENGINES[0], "short"), (ENGINES[0], "auto"), (ENGINES[0], "analytics")];
    let mut differences = 0;
    for world in 0..number("CAIRN_REWRITES", 50).div_ceil(QUERIES_PER_WORLD) {
        let seed = first_seed.wrapping_add(world);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut subjects = subjects(&server, &ways, peer_port(), &rewrites::schema(&mut rng));
        for subject in &mut subjects {
            subject.client.ok("reset statement_timeout");
        }
        for _ in 0..QUERIES_PER_WORLD {
            let text = rewrites::statement(&mut rng);
            let expected = subjects[0].answer(&text);
            for subject in &mut subjects[1..] {
                let answer = subject.answer(&text);
                if !matches!((&answer, &expected), (Outcome::Rows(these), Outcome::Rows(those)) if these == those) {
                    println!("--- CAIRN_SEED={seed}\n{text}\n{}: {answer}\nexpected: {expected}", subject.name);
                    differences += 1;
                }
            }
        }
    }
    assert!(differences == 0, "{differences} differences");
}

fn peer_port() -> Option<u16> {
    std::env::var("CAIRN_COMPARE_PORT").ok().map(|port| port.parse().expect("CAIRN_COMPARE_PORT is a port"))
}

fn compare_many(server: &Server, ways: &[Way], count: u64) {
    let seed = seed();
    let peer = peer_port();
    let mut totals = Totals::default();
    for world in 0..count.div_ceil(QUERIES_PER_WORLD) {
        compare(server, ways, peer, seed.wrapping_add(world), &mut totals);
        if totals.differences >= DIFFERENCES_MAX {
            break;
        }
    }
    println!("{} queries, {} of them without an answer", totals.answers, totals.without);
    assert!(totals.differences == 0, "{} differences", totals.differences);
    assert!(!server.stderr().contains("panicked"), "a thread of the server has panicked");
    assert!(totals.without * 4 < totals.answers, "too few queries have an answer");
    assert!(totals.late < totals.answers, "{} queries timed out", totals.late);
}

#[derive(Default)]
struct Totals {
    answers: usize,
    without: usize,
    /// Queries that timed out. They are counted apart, because their number depends on the machine's load.
    late: usize,
    differences: usize,
}

/// Runs `statements` in each configuration. PostgreSQL comes first, if it takes part.
fn subjects(server: &Server, ways: &[Way], peer: Option<u16>, statements: &[String]) -> Vec<Subject> {
    let mut subjects = Vec::new();
    if let Some(port) = peer {
        let mut client = Client::connect(port).expect("PostgreSQL");
        client.ok("set jit = off; set synchronous_commit = off");
        subjects.push(Subject::new(format!("PostgreSQL {}", server.port()), client, statements));
    }
    for &(storage, executor) in ways {
        let mut client = server.connect();
        client.ok(&format!("set default_table_access_method = '{storage}'"));
        let mut subject = Subject::new(format!("{storage} {executor}"), client, statements);
        subject.client.ok(&format!("set cairn.executor = {executor}"));
        if executor == "analytics" {
            subject.client.ok("set force_parallel_mode = on");
        }
        subjects.push(subject);
    }
    subjects
}

/// Creates one set of tables and compares the results of queries over it.
fn compare(server: &Server, ways: &[Way], peer: Option<u16>, seed: u64, totals: &mut Totals) {
    let mut rng = StdRng::seed_from_u64(seed);
    // One set in 16 has a large table. The eight sets of the default run include one.
    let (tables, statements) = tables::tables(&mut rng, seed % 16 == 8);
    let mut subjects = subjects(server, ways, peer, &statements);
    let mut texts = Vec::new();
    for number in 0..QUERIES_PER_WORLD {
        let text = query::statement(&mut rng, &tables);
        // Run variants first, so that the original reuses a plan cached for other constants.
        if number % 12 == 0 {
            texts.extend([(); 2].map(|()| query::with_other_numbers(&mut rng, &text)));
        }
        texts.push(text);
    }
    for text in texts {
        let expected = subjects[0].answer(&text);
        if expected.is_late() {
            totals.late += 1;
            continue;
        }
        totals.answers += 1;
        totals.without += usize::from(expected.is_nothing());
        let mut wrong = String::new();
        for subject in &mut subjects[1..] {
            let answer = subject.answer(&text);
            let is_forced = !subject.name.ends_with("auto");
            if !(answer.agrees(&expected) || is_forced && answer.is_refusal()) {
                wrong += &format!("{}: {answer}\n", subject.name);
            }
        }
        if !wrong.is_empty() {
            println!("--- CAIRN_SEED={seed}\n{text}\n{wrong}expected: {expected}");
            totals.differences += 1;
        }
    }
}

/// A configuration under test: a connection with its own tables.
struct Subject {
    name: String,
    client: Client,
    schema: String,
}

impl Subject {
    fn new(name: String, mut client: Client, statements: &[String]) -> Self {
        let schema = name.replace(' ', "_").to_lowercase();
        client.ok("set client_min_messages = warning");
        client.ok(&format!("drop schema if exists {schema} cascade"));
        client.ok(&format!("create schema {schema}"));
        client.ok(&format!("set search_path = {schema}"));
        for statement in statements {
            client.ok(statement);
        }
        // Plans depend on row counts, which lag a large commit.
        client.ok("analyze");
        // Some queries are very large cross joins.
        client.ok(&format!("set statement_timeout = {}", number("CAIRN_TIMEOUT_MS", 300)));
        Self { name, client, schema }
    }

    fn answer(&mut self, text: &str) -> Outcome {
        match self.client.query(text) {
            Ok(answer) => Outcome::Rows(normal(answer)),
            Err(failure) => Outcome::Error(failure),
        }
    }
}

impl Drop for Subject {
    fn drop(&mut self) {
        // A broken connection has already been reported.
        let _ = self.client.query("reset statement_timeout");
        let _ = self.client.query(&format!("drop schema {} cascade", self.schema));
    }
}

enum Outcome {
    Rows(Vec<String>),
    Error(Failure),
}

impl Outcome {
    fn agrees(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Rows(these), Self::Rows(those)) => these == those,
            (Self::Error(this), Self::Error(that)) if this.code == that.code => true,
            _ => self.is_nothing() || other.is_nothing(),
        }
    }

    /// Returns whether there is no result to compare, because of a data exception or a timeout.
    fn is_nothing(&self) -> bool {
        self.is_late() || matches!(self, Self::Error(failure) if failure.code.starts_with("22"))
    }

    fn is_late(&self) -> bool {
        matches!(self, Self::Error(failure) if failure.code == "57014")
    }

    fn is_refusal(&self) -> bool {
        matches!(self, Self::Error(failure) if failure.code == "0A000")
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rows(rows) => {
                let shown: Vec<_> = rows.iter().take(12).map(String::as_str).collect();
                write!(f, "{} rows: {}", rows.len(), shown.join("; "))
            }
            Self::Error(failure) => failure.fmt(f),
        }
    }
}

/// Sorts the rows and normalizes numbers, because a group may show either 1.0 or 1.00.
fn normal(answer: Answer) -> Vec<String> {
    const FLOAT8: u32 = 701;
    const NUMERIC: u32 = 1700;
    let is_number: Vec<_> = answer.columns.iter().map(|(_, ty)| [FLOAT8, NUMERIC].contains(ty)).collect();
    let value = |(value, is_number): (&Option<String>, &bool)| match value {
        Some(text) if *is_number => {
            let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text };
            if text == "-0" { "0".to_owned() } else { text.to_owned() }
        }
        Some(text) => format!("'{text}'"),
        None => "null".to_owned(),
    };
    let row = |row: &Vec<Option<String>>| row.iter().zip(&is_number).map(value).collect::<Vec<_>>().join(",");
    let mut rows: Vec<_> = answer.rows.iter().map(row).collect();
    rows.sort_unstable();
    rows
}
