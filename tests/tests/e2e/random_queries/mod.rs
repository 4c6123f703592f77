//! Differential testing with random tables and queries. All engines and executors must return the same result, with and
//! without the column cache, and in the same order if the query has ORDER BY.
//!
//! `CAIRN_QUERIES` and `CAIRN_SPREAD_QUERIES` set the number of queries, and `CAIRN_SEED` repeats a run. The reference
//! is the first configuration or, with `CAIRN_COMPARE_PORT`, PostgreSQL on that port, which `make compare` starts.
//!
//! A query that takes the reference longer than `CAIRN_TIMEOUT_MS` is skipped. PostgreSQL does not specify whether a
//! query evaluates an expression that would fail, so either side may raise a data exception alone. A forced executor may
//! refuse a query. [`Totals::check`] limits each of these excuses. The statements of [`rewrites`], whose number
//! `CAIRN_REWRITES` sets, have none.

mod expression;
mod query;
mod rewrites;
mod subject;
mod tables;

use std::collections::BTreeMap;

use cairn_tests::excuses::Excuses;
use cairn_tests::{Cluster, ENGINES, Server, Tiers, number, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::subject::{Outcome, Subject, Way, subjects};

/// Number of queries per set of tables.
const QUERIES_PER_WORLD: u64 = 50;

/// A run stops after this many differences.
const DIFFERENCES_MAX: usize = 20;

/// The time limit of every configuration but the reference. It only ends a query that hangs.
const LONG_TIMEOUT: &str = "100s";

const SHARDED: [Way; 2] = [(ENGINES[0], "auto"), ("memtx DISTRIBUTED BY PRIMARY KEY IN TIER hot", "auto")];

#[test]
fn random_queries_agree_across_engines_and_executors() {
    let ways = [(ENGINES[0], "auto"), (ENGINES[0], "stepwise"), (ENGINES[1], "analytics")];
    compare_many(&Server::start(&[]), &ways, number("CAIRN_QUERIES", 400), "");
}

#[test]
fn random_queries_agree_on_sharded_tables() {
    compare_many(&Tiers::sharded(&[]).coordinator, &SHARDED, number("CAIRN_SPREAD_QUERIES", 150), "");
}

#[test]
fn random_queries_agree_in_distributed_stages() {
    let cluster = Cluster::with_coordinators(1, 4);
    cluster.connect(0).ok("alter role current_user set cairn.distribute_above_rows = 0");
    assert_eq!(cluster.connect(0).ok("show cairn.distribute_above_rows").value(), "0");
    compare_many(&cluster.instances[0], &SHARDED, number("CAIRN_SPREAD_QUERIES", 50), "");
}

#[test]
#[should_panic(expected = "IN TIER hot auto timed out")]
fn a_sharded_executor_that_times_out_is_detected() {
    let timeout = "do $$ begin raise query_canceled; end $$; ";
    compare_many(&Tiers::sharded(&[]).coordinator, &SHARDED, QUERIES_PER_WORLD, timeout);
}

#[test]
#[should_panic(expected = "IN TIER hot auto: data exceptions")]
fn a_sharded_executor_that_divides_by_zero_is_detected() {
    compare_many(&Tiers::sharded(&[]).coordinator, &SHARDED, QUERIES_PER_WORLD, "select 1 / 0; ");
}

#[test]
fn rewrites_keep_order_evaluation_count_and_types() {
    let (server, first_seed) = (Server::start(&[]), seed());
    let ways = [(ENGINES[0], "short"), (ENGINES[0], "auto"), (ENGINES[0], "analytics")];
    let mut differences = 0;
    for world in 0..number("CAIRN_REWRITES", 50).div_ceil(QUERIES_PER_WORLD) {
        let seed = first_seed.wrapping_add(world);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut subjects = subjects(&server, &ways, &rewrites::schema(&mut rng));
        for _ in 0..QUERIES_PER_WORLD {
            let text = rewrites::statement(&mut rng);
            let expected = subjects[0].answer(&text, false);
            for subject in &mut subjects[1..] {
                let answer = subject.answer(&text, false);
                if !matches!((&answer, &expected), (Outcome::Rows(these), Outcome::Rows(those)) if these == those) {
                    println!("--- CAIRN_SEED={seed}\n{text}\n{}: {answer}\nexpected: {expected}", subject.name);
                    differences += 1;
                }
            }
        }
    }
    assert!(differences == 0, "{differences} differences");
}

/// Compares `count` queries. The last configuration runs `planted_fault` before each.
fn compare_many(server: &Server, ways: &[Way], count: u64, planted_fault: &'static str) {
    let first_seed = seed();
    let mut totals = Totals::default();
    for world in 0..count.div_ceil(QUERIES_PER_WORLD) {
        let seed = first_seed.wrapping_add(world);
        let mut rng = StdRng::seed_from_u64(seed);
        // One set in 16 has a large table. The eight sets of the default run include one.
        let (tables, statements) = tables::tables(&mut rng, seed % 16 == 8);
        let mut subjects = subjects(server, ways, &statements);
        subjects.last_mut().expect("a subject").prefix = planted_fault;
        let (reference, others) = subjects.split_first_mut().expect("a reference");
        // Some queries are very large cross joins.
        reference.client.ok(&format!("set statement_timeout = {}", number("CAIRN_TIMEOUT_MS", 300)));
        for subject in others.iter_mut() {
            subject.client.ok(&format!("set statement_timeout = '{LONG_TIMEOUT}'"));
        }
        for text in queries(&mut rng, &tables) {
            totals.compare(reference, others, &text, seed);
        }
        if totals.differences >= DIFFERENCES_MAX {
            break;
        }
    }
    assert!(!server.stderr().contains("panicked"), "a thread of the server has panicked");
    totals.check();
}

fn queries(rng: &mut StdRng, tables: &[tables::Table]) -> Vec<String> {
    let mut texts = Vec::new();
    for number in 0..QUERIES_PER_WORLD {
        let text = query::statement(rng, tables);
        // Run variants first, so that the original reuses a plan cached for other constants.
        if number % 12 == 0 {
            texts.extend([(); 2].map(|()| query::with_other_numbers(rng, &text)));
        }
        texts.push(text);
    }
    texts
}

#[derive(Default)]
struct Totals {
    queries: usize,
    differences: usize,
    reference_timeouts: usize,
    reference_errors: usize,
    subjects: BTreeMap<String, SubjectTotals>,
}

/// The queries that the reference answered and one other configuration did not.
#[derive(Default)]
struct SubjectTotals {
    data_exceptions: usize,
    refusals: usize,
}

impl Totals {
    fn compare(&mut self, reference: &mut Subject, others: &mut [Subject], text: &str, seed: u64) {
        let is_ordered = query::is_ordered(text);
        let expected = reference.answer(text, is_ordered);
        self.queries += 1;
        if expected.is_timeout() {
            self.reference_timeouts += 1;
            return;
        }
        self.reference_errors += usize::from(!expected.code().is_empty());
        let mut wrong = String::new();
        for subject in others {
            let answer = subject.answer(text, is_ordered);
            assert!(!answer.is_timeout(), "{} timed out with CAIRN_SEED={seed}:\n{text}", subject.name);
            let excused = self.subjects.entry(subject.name.clone()).or_default();
            let has_skipped_failure = answer.code().is_empty() || answer.is_data_exception();
            if answer.equals(&expected) || expected.is_data_exception() && has_skipped_failure {
                continue;
            }
            if answer.is_data_exception() {
                excused.data_exceptions += 1;
            } else if subject.is_forced() && answer.code() == "0A000" {
                excused.refusals += 1;
            } else {
                wrong += &format!("{}: {answer}\n", subject.name);
            }
        }
        if !wrong.is_empty() {
            println!("--- CAIRN_SEED={seed}\n{text}\n{wrong}expected: {expected}");
            self.differences += 1;
        }
    }

    fn check(&self) {
        assert!(self.differences == 0, "{} differences", self.differences);
        let mut excuses = Excuses::default();
        excuses.limit_share("reference: timeouts", self.reference_timeouts, self.queries, 10);
        excuses.limit_share("reference: errors", self.reference_errors, self.queries, 15);
        for (name, totals) in &self.subjects {
            excuses.limit_share(&format!("{name}: data exceptions"), totals.data_exceptions, self.queries, 1);
            excuses.limit_share(&format!("{name}: refusals"), totals.refusals, self.queries, 1);
        }
        excuses.check();
    }
}
