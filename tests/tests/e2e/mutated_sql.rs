//! Mutated SQL must cause no crash, hang, internal error or leak.
//!
//! A part of the corpus runs in order on each engine, so that its tables exist. Before each statement, mutations of it
//! and random function calls with boundary values run in a transaction that is rolled back. `CAIRN_TEXTS` (2,000) sets
//! their number, `make torture` runs 100,000 on the whole corpus, and `CAIRN_SEED` repeats a run. With
//! `CAIRN_COMPARE_PORT`, each text is also sent to PostgreSQL on that port, and the test prints the SQLSTATEs that differ.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_tests::client::cancel;
use cairn_tests::corpus::{Statement, part, statements};
use cairn_tests::sql_mutations::{generated, mutated};
use cairn_tests::vitals::Vitals;
use cairn_tests::{Client, ENGINES, Failure, Server, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// After this long a statement is cancelled; it must then end within [`END`].
const TIMEOUT: Duration = Duration::from_secs(60);
const END: Duration = Duration::from_secs(60);
/// Statements that take longer than this are printed.
const SLOW: Duration = Duration::from_secs(2);
const MIB: u64 = 1 << 20;

#[test]
fn mutated_sql_is_harmless() {
    let mut server = Server::start(&["instance.durability=none", "instance.pg.files=off"]);
    let seed = seed();
    let corpus: Vec<Vec<Statement>> = part(0).iter().map(|file| statements(file)).collect();
    let all: Vec<&Statement> = corpus.iter().flatten().collect();
    let texts = number("CAIRN_TEXTS", 2_000);
    let per_statement = texts as f64 / (all.len() * ENGINES.len()) as f64;
    let mut run = Run::new(&server, seed);
    let mut vitals = Vitals::new(server.pid());
    for engine in ENGINES {
        for file in &corpus {
            run.begin_file(&server, engine);
            for statement in file {
                let whole = per_statement as u64;
                let rest = run.rng.random_bool(per_statement.fract());
                for _ in 0..whole + u64::from(rest) {
                    let other = all[run.rng.random_range(0..all.len())];
                    run.one(&statement.text, &other.text);
                }
                run.original(statement);
            }
            assert!(server.is_running(), "the server died; seed {seed}, last text:\n{}", run.last);
        }
        vitals.check(2048 * MIB);
    }
    run.report();
}

/// Returns the statements that surround a text to undo its effects, given the transaction status.
fn brackets(status: u8) -> (&'static str, &'static str) {
    match status {
        b'T' => ("savepoint mutant", "rollback to mutant"),
        b'E' => ("", ""),
        _ => ("begin", "rollback"),
    }
}

struct Run {
    rng: StdRng,
    client: Client,
    port: u16,
    /// The connection to PostgreSQL, if results are compared.
    compared: Option<Client>,
    functions: Vec<String>,
    last: String,
    codes: BTreeMap<String, u64>,
    /// The internal errors, for the final report.
    bugs: Vec<String>,
    /// A count and an example for each pair of differing SQLSTATEs, PostgreSQL's first.
    differences: BTreeMap<(String, String), (u64, String)>,
}

impl Run {
    fn new(server: &Server, seed: u64) -> Self {
        let mut client = server.connect();
        let query =
            "select distinct proname from pg_proc where proname not in ('pg_sleep', 'pg_terminate_backend') order by 1";
        let functions = client.ok(query).rows.into_iter().flatten().flatten().collect();
        let compared = std::env::var("CAIRN_COMPARE_PORT").ok();
        let compared = compared.map(|port| Client::connect(port.parse().expect("a port")).expect("PostgreSQL"));
        Self {
            rng: StdRng::seed_from_u64(seed),
            client,
            port: server.port(),
            compared,
            functions,
            last: String::new(),
            codes: BTreeMap::new(),
            bugs: Vec::new(),
            differences: BTreeMap::new(),
        }
    }

    /// Opens a new session in an empty schema.
    fn begin_file(&mut self, server: &Server, engine: &str) {
        self.client = server.connect();
        self.client.ok(&format!("set default_table_access_method = {engine}"));
        let executor = ["auto", "auto", "short", "analytics"][self.rng.random_range(0..4)];
        self.client.ok(&format!("set cairn.executor = {executor}"));
        for client in std::iter::once(&mut self.client).chain(&mut self.compared) {
            client.ok("rollback");
            // A mutated text may have prepared its transaction under an unknown name, which would keep its locks.
            let ends = "select 'rollback prepared ' || quote_literal(gid) from pg_prepared_xacts where database = current_database()";
            for end in client.ok(ends).rows.into_iter().flatten().flatten() {
                client.ok(&end);
            }
            for text in [
                "drop schema if exists corpus cascade",
                "create schema corpus",
                "set search_path = corpus",
                "set statement_timeout = '3s'",
            ] {
                client.ok(text);
            }
        }
        self.client.set_timeout(TIMEOUT);
    }

    /// Runs one mutated or generated text and rolls it back.
    fn one(&mut self, text: &str, other: &str) {
        let text = match self.rng.random_bool(0.3) {
            true => generated(&mut self.rng, &self.functions),
            false => mutated(&mut self.rng, text, other),
        };
        self.last.clone_from(&text);
        let failed = self.attempt(&text);
        let code = failed.map_or_else(|| "00000".to_owned(), |failure| self.judge(&text, failure));
        *self.codes.entry(code.clone()).or_default() += 1;
        if let Some(other) = &mut self.compared {
            let (before, after) = brackets(other.status);
            other.run(before);
            let (_, failed) = other.run(&text);
            let expected = failed.map_or_else(|| "00000".to_owned(), |failure| failure.code);
            other.run(after);
            if expected != code && code != "0A000" {
                self.differences.entry((expected, code)).or_insert((0, text)).0 += 1;
            }
        }
    }

    fn attempt(&mut self, text: &str) -> Option<Failure> {
        let (before, after) = brackets(self.client.status);
        let (_, refused) = self.client.run(before);
        assert!(refused.is_none(), "{before} before {text}: {refused:?}");
        let began = Instant::now();
        let (_, failed) = self.client.run(text);
        if began.elapsed() > SLOW {
            println!("slow ({:.1?}): {text}", began.elapsed());
        }
        let failed = match failed {
            Some(failure) if failure.code == "lost" => Some(self.recover(text, &failure)),
            failed => failed,
        };
        // The text may have ended the block itself.
        let (_, undone) = self.client.run(after);
        assert!(undone.is_none_or(|failure| failure.code != "lost"), "no answer after\n{text}");
        failed
    }

    /// Cancels a statement that timed out. If that does not end it, the server has crashed or hangs.
    fn recover(&mut self, text: &str, failure: &Failure) -> Failure {
        cancel(self.port, self.client.key).unwrap_or_else(|error| panic!("{failure}, then {error}, after\n{text}"));
        self.client.set_timeout(END);
        let ended = self.client.read_to_ready().unwrap_or_else(|error| panic!("a hang ({error}) in\n{text}"));
        self.client.set_timeout(TIMEOUT);
        println!("slow, cancelled: {text}");
        let error = ended.iter().find(|message| message.kind == b'E');
        error.map(|message| cairn_tests::client::failure(&message.body)).unwrap_or_default()
    }

    /// Returns a failure's SQLSTATE, and records it as a bug if it is an internal error.
    fn judge(&mut self, text: &str, failure: Failure) -> String {
        assert_eq!(failure.code.len(), 5, "{failure} after\n{text}");
        // PostgreSQL 15 calls a malformed hstore an internal error, too.
        let hstore = ["Syntax error near", "Unexpected end of string"];
        let is_hstore = hstore.iter().any(|start| failure.message.starts_with(start));
        if failure.code.starts_with("XX") && !is_hstore {
            self.bugs.push(format!("{failure} after\n{text}"));
        }
        failure.code
    }

    /// Runs the original statement, because later ones depend on it. The corpus test checks its result.
    fn original(&mut self, statement: &Statement) {
        let (_, failed) = self.client.run_copy(&statement.text, statement.data.as_deref());
        let lost = failed.is_some_and(|failure| failure.code == "lost");
        assert!(
            !lost,
            "no answer to a statement of the corpus; before it came\n{}\nthe statement:\n{}",
            self.last, statement.text
        );
        if let Some(other) = &mut self.compared {
            other.run_copy(&statement.text, statement.data.as_deref());
        }
    }

    fn report(&self) {
        println!("{} texts, SQLSTATEs: {:?}", self.codes.values().sum::<u64>(), self.codes);
        for ((expected, found), (count, text)) in &self.differences {
            println!("{count} times PostgreSQL {expected}, Cairn {found}: {text:?}");
        }
        assert!(self.bugs.is_empty(), "{} internal errors:\n{}", self.bugs.len(), self.bugs.join("\n"));
        assert!(self.codes.len() > 20, "the mutations reach too little: {:?}", self.codes);
    }
}
