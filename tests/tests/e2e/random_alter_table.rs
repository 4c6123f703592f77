//! Random combinations of ALTER TABLE's subcommands must have the same outcome as in PostgreSQL, and leave the same
//! definitions and rows. `random_alter_table.txt` has the grammar. `ROUNDS` is the number of tables for each layout.

use std::collections::BTreeMap;

use cairn_tests::excuses::Excuses;
use cairn_tests::{Client, Postgres, Server, number, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::concurrent_ddl::{PLACEMENT, SHARDED};

const STATEMENTS_PER_ROUND: usize = 6;

/// The lines of each section. In a line, `{a|b}` becomes one alternative, and `$name` a line of that section.
struct Grammar(BTreeMap<String, Vec<String>>);

impl Grammar {
    fn read() -> Self {
        let text = std::fs::read_to_string("tests/e2e/random_alter_table.txt").expect("the grammar");
        let section = |text: &str| {
            let mut lines = text.lines().filter(|line| !line.starts_with('#')).map(str::to_owned);
            Some((lines.next()?, lines.collect()))
        };
        Self(text.split("\n\n").filter_map(section).collect())
    }

    fn lines(&self, section: &str) -> &[String] {
        self.0.get(section).unwrap_or_else(|| panic!("the grammar has no section {section}"))
    }

    fn expand(&self, line: &str, rng: &mut StdRng) -> String {
        let mut text = line.to_owned();
        loop {
            if let Some(end) = text.find('}') {
                let start = text[..end].rfind('{').expect("an opening brace");
                let chosen = Vec::from_iter(text[start + 1..end].split('|').map(str::to_owned));
                text.replace_range(start..=end, chosen.choose(rng).expect("an alternative"));
            } else if let Some(start) = text.find('$') {
                let name = String::from_iter(text[start + 1..].chars().take_while(char::is_ascii_lowercase));
                text.replace_range(start..=start + name.len(), self.lines(&name).choose(rng).expect("a line"));
            } else {
                return text;
            }
        }
    }
}

#[derive(Default)]
struct Counts {
    statements: usize,
    succeeded: usize,
    refused: usize,
    other_fault_first: usize,
    other_errors: usize,
}

struct Comparison<'a> {
    grammar: &'a Grammar,
    cairn: Client,
    postgres: Client,
    /// What replaces `@` in Cairn's statements.
    placement: &'a str,
    /// The statements that have changed the current table.
    script: Vec<String>,
    counts: Counts,
}

fn outcome(client: &mut Client, text: &str) -> Result<String, (String, String)> {
    client.query(text).map(|answer| answer.text()).map_err(|failure| (failure.code, failure.message))
}

impl Comparison<'_> {
    /// Runs a statement on both servers, and returns its answer or SQLSTATE if they agree.
    fn agree(&mut self, text: &str) -> Result<String, String> {
        let expected = outcome(&mut self.postgres, &text.replace('@', ""));
        let actual = outcome(&mut self.cairn, &text.replace('@', self.placement));
        match (expected, actual) {
            (Ok(expected), Ok(actual)) if expected == actual => Ok(expected),
            (Ok(expected), Ok(actual)) => {
                let only = |own: &str, other: &str| {
                    Vec::from_iter(own.split(';').filter(|row| !other.split(';').any(|same| same == *row))).join("; ")
                };
                Err(format!("{text}\nPostgreSQL: {}\nCairn: {}", only(&expected, &actual), only(&actual, &expected)))
            }
            (Err((expected, _)), Err((actual, _))) if expected == actual => Ok(expected),
            (expected, actual) => Err(format!("{text}\nPostgreSQL: {expected:?}\nCairn: {actual:?}")),
        }
    }

    fn run_round(&mut self, layout: &str, rng: &mut StdRng) -> Result<(), String> {
        self.script.clear();
        for line in ["setup", layout, "rows", "extras"].into_iter().flat_map(|section| self.grammar.lines(section)) {
            let text = self.grammar.expand(line, rng);
            if !text.is_empty() {
                self.agree(&text)?;
                self.script.push(text);
            }
        }
        for _ in 0..STATEMENTS_PER_ROUND {
            let target = if layout == "plain" { "t".to_owned() } else { self.grammar.expand("$target", rng) };
            let mut subcommands = Vec::new();
            for _ in 0..*[1, 1, 2, 2, 3].choose(rng).expect("a number") {
                let drawn = self.grammar.expand("$subcommands", rng);
                subcommands.extend(drawn.split("; ").map(str::to_owned));
            }
            // PostgreSQL ignores the sequence options for a column that the same statement adds. Cairn applies them.
            let has = |start: &str| subcommands.iter().any(|own| own.starts_with(start));
            if has("add sq ") && (has("alter sq set increment") || has("alter sq restart")) {
                continue;
            }
            if !self.alter(&target, &subcommands)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the servers' tables are still equal.
    fn alter(&mut self, target: &str, subcommands: &[String]) -> Result<bool, String> {
        let text = format!("alter table {target} {}", subcommands.join(", "));
        let files = self.files();
        self.counts.statements += 1;
        match (outcome(&mut self.postgres, &text), outcome(&mut self.cairn, &text)) {
            (Ok(_), Ok(_)) => self.counts.succeeded += 1,
            (Err((expected, _)), Err((actual, _))) if expected == actual => return Ok(true),
            (Err(_), Err((actual, _))) if self.has_fault(target, subcommands, &actual) => {
                self.counts.other_fault_first += 1;
                return Ok(true);
            }
            (expected, Err((code, message))) if code == "0A000" && message.contains("not supported") => {
                println!("refused: {text}: {message}");
                self.counts.refused += 1;
                return Ok(expected.is_err());
            }
            // One subcommand can have several faults too, such as a missing column and a forbidden ONLY.
            (Err(expected), Err(actual)) if !actual.0.starts_with("XX") => {
                println!("another error: {text}: {expected:?} in PostgreSQL, {actual:?} in Cairn");
                self.counts.other_errors += 1;
                return Ok(true);
            }
            (expected, actual) => return Err(format!("{text}\nPostgreSQL: {expected:?}\nCairn: {actual:?}")),
        }
        let replaces_key = text.contains("primary key");
        self.script.push(text);
        let [in_postgres, in_cairn] = self.files();
        if !replaces_key && in_postgres == files[0] && in_cairn != files[1] {
            return Err("Cairn has rewritten a table, and PostgreSQL has not".to_owned());
        }
        for query in self.grammar.lines("observations") {
            self.agree(query)?;
        }
        for table in self.cairn.ok(&self.grammar.lines("tables")[0]).text().split_terminator(';') {
            match outcome(&mut self.cairn, &format!("check table {table}")) {
                Ok(problems) if problems.is_empty() => {}
                problems => return Err(format!("check table {table}: {problems:?}")),
            }
        }
        Ok(true)
    }

    /// Returns the files and the primary keys of the tables, in PostgreSQL and in Cairn.
    fn files(&mut self) -> [String; 2] {
        [&mut self.postgres, &mut self.cairn].map(|client| client.ok(&self.grammar.lines("files")[0]).text())
    }

    /// Returns whether PostgreSQL raises this error for some of the subcommands. Of several faults in one statement, the
    /// servers may report different ones.
    fn has_fault(&mut self, target: &str, subcommands: &[String], code: &str) -> bool {
        (1..(1_u32 << subcommands.len()) - 1).any(|mask| {
            let chosen = subcommands.iter().enumerate().filter(|(at, _)| mask >> at & 1 == 1);
            let chosen = Vec::from_iter(chosen.map(|(_, own)| own.as_str())).join(", ");
            let result = outcome(&mut self.postgres, &format!("begin; alter table {target} {chosen}"));
            self.postgres.ok("rollback");
            result.is_err_and(|(own, _)| own == code)
        })
    }
}

fn compare(parameters: &[&str], placement: &str, layouts: &[&str]) {
    let (server, reference, grammar) = (Server::start(parameters), Postgres::start(), &Grammar::read());
    let (cairn, postgres) = (server.connect(), reference.connect());
    let mut both = Comparison { grammar, cairn, postgres, placement, script: Vec::new(), counts: Counts::default() };
    for line in grammar.lines("session") {
        both.agree(line).expect("the session is set up");
    }
    let (rng, mut differences) = (&mut StdRng::seed_from_u64(seed()), 0);
    for layout in (0..number("ROUNDS", 8)).flat_map(|_| layouts) {
        if let Err(difference) = both.run_round(layout, rng) {
            println!("--- {layout}\n{};\n-- difference: {difference}\n", both.script.join(";\n"));
            differences += 1;
        }
    }
    let Counts { statements, succeeded, refused, other_fault_first, other_errors } = both.counts;
    println!("{succeeded} of {statements} statements succeeded");
    assert_eq!(differences, 0);
    let mut excuses = Excuses::default();
    excuses.limit_share("failed", statements - succeeded, statements, 80);
    excuses.limit_share("refused", refused, statements, 3);
    excuses.limit_share("another fault came first", other_fault_first, statements, 12);
    excuses.limit_share("another error", other_errors, statements, 7);
    excuses.check();
}

#[test]
fn one_node() {
    compare(&[], "", &["plain", "partitioned", "inherited"]);
}

#[test]
fn shards() {
    compare(&SHARDED, PLACEMENT, &["plain", "partitioned"]);
}
