//! The privilege matrices: every role runs every action, and the outcomes must equal those recorded from PostgreSQL 15.
//!
//! `tests/privileges` covers privileges on objects, and `tests/policies` row-level security and column privileges.
//! In each, `cluster.sql` and `objects.sql` create the roles and objects, and each line of `actions.txt` is a template:
//!
//! | syntax | meaning |
//! |---|---|
//! | `{a\|b}` | one action for each alternative; several groups multiply |
//! | `$me` | the name of the role that runs the action |
//! | `[code] ...` | compare only SQLSTATEs, because the messages differ |
//! | `[stricter] ...` | Cairn may answer 42501 or 0A000 where PostgreSQL allows the action |
//! | `[alone] ... ## undo` | run outside a transaction; if it succeeds, the superuser runs `undo` |
//!
//! Other actions run in a transaction that is rolled back. After changing these files, run `tests/privileges/record`,
//! which rewrites `answers.txt` in both directories.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use cairn_tests::excuses::Excuses;
use cairn_tests::{Client, Server};

struct Suite {
    directory: &'static str,
    /// The roles that run each action, without their prefix `r_`.
    roles: &'static str,
    /// The values of `cairn.executor` under which the actions run.
    executors: &'static [&'static str],
    /// Whether the tables of `objects.sql` are sharded by their primary keys.
    is_sharded: bool,
}

const PRIVILEGES: Suite = Suite {
    directory: "privileges",
    roles: "super owner member noinherit schemaowner dbowner grantee delegate reader writer stranger outsider \
            createrole createdb readall writeall",
    executors: &["auto"],
    is_sharded: false,
};

const POLICIES: Suite = Suite {
    directory: "policies",
    roles: "super owner bypass alice bob manager noinherit columns readall stranger",
    executors: &["auto", "analytics", "stepwise"],
    is_sharded: false,
};

impl Suite {
    fn roles(&self) -> Vec<&'static str> {
        self.roles.split(' ').collect()
    }

    fn answer_file(&self) -> String {
        format!("{}/answers.txt", self.directory)
    }

    /// The lines of a file, without empty lines and comments.
    fn lines(&self, file: &str, comment: &str) -> Vec<String> {
        let text = std::fs::read_to_string(format!("{}/{file}", self.directory)).expect("a file of the matrix");
        text.lines().filter(|line| !line.is_empty() && !line.starts_with(comment)).map(str::to_owned).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Exact,
    Code,
    Stricter,
    Alone,
}

struct Action {
    mode: Mode,
    text: String,
    undo: Option<String>,
}

#[test]
fn outcomes_equal_those_of_postgresql() {
    compare(&PRIVILEGES);
}

#[test]
fn policy_outcomes_equal_those_of_postgresql() {
    compare(&POLICIES);
}

#[test]
fn policy_outcomes_are_the_same_on_sharded_tables() {
    if std::env::var("CAIRN_RECORD_PORT").is_err() {
        compare(&Suite { roles: "owner alice manager", executors: &["auto"], is_sharded: true, ..POLICIES });
    }
}

fn compare(suite: &Suite) {
    let (actions, roles) = (actions(suite), suite.roles());
    if let Ok(port) = std::env::var("CAIRN_RECORD_PORT") {
        let mut matrix = Matrix::create(suite, port.parse().expect("CAIRN_RECORD_PORT is a port"));
        let answers: String = actions.iter().map(|action| record(&roles, action, &matrix.run(action))).collect();
        return std::fs::write(suite.answer_file(), answers).expect("the answers can be written");
    }
    let recorded = recorded(suite);
    let shards: &[&str] = if suite.is_sharded { &["instance.cores=2", "instance.shard_per_core=on"] } else { &[] };
    let server = Server::start(&[shards, &["instance.memory=true"]].concat());
    let mut matrix = Matrix::create(suite, server.port());
    let (mut report, mut differences) = (String::new(), 0);
    let mut excused_actions = BTreeSet::new();
    for executor in suite.executors {
        for (_, session) in &mut matrix.sessions {
            session.ok(&format!("SET cairn.executor = {executor}"));
        }
        for action in &actions {
            let expected = recorded.get(&action.text).unwrap_or_else(|| panic!("not recorded: {}", action.text));
            let mut wrong: BTreeMap<(&str, String), Vec<&str>> = BTreeMap::new();
            for ((role, expected), outcome) in roles.iter().zip(expected).zip(matrix.run(action)) {
                let is_unordered =
                    suite.is_sharded && !action.text.trim_end_matches("ORDER BY 1::int").contains("ORDER BY");
                if !(agrees(action.mode, expected, &outcome) || is_unordered && sorted(expected) == sorted(&outcome)) {
                    differences += 1;
                    wrong.entry((expected.as_str(), outcome)).or_default().push(*role);
                } else if !agrees(Mode::Code, expected, &outcome) && matches!(action.mode, Mode::Stricter) {
                    excused_actions.insert(&action.text);
                }
            }
            for ((expected, outcome), roles) in wrong {
                let (text, roles) = (&action.text, roles.join(" "));
                writeln!(report, "{text}\n  as {roles} ({executor})").expect("written");
                writeln!(report, "  PostgreSQL: {expected}\n  Cairn:      {outcome}").expect("written");
            }
        }
    }
    let cases = actions.len() * roles.len() * suite.executors.len();
    println!("{} actions, {cases} outcomes compared", actions.len());
    assert!(differences == 0, "{differences} of {cases} outcomes differ:\n{report}");
    let mut excuses = Excuses::default();
    excuses.limit("actions for which Cairn is stricter", excused_actions.len(), 4);
    let by_code = actions.iter().filter(|action| matches!(action.mode, Mode::Code)).count();
    excuses.limit_share("actions whose messages are not compared", by_code, actions.len(), 5);
    excuses.check();
}

fn sorted(outcome: &str) -> Vec<&str> {
    let mut parts = Vec::from_iter(outcome.split([' ', ';']));
    parts.sort_unstable();
    parts
}

fn agrees(mode: Mode, expected: &str, outcome: &str) -> bool {
    let code = |outcome: &str| outcome.split(' ').next().unwrap_or_default().to_owned();
    match mode {
        Mode::Exact | Mode::Alone => expected == outcome,
        Mode::Code => code(expected) == code(outcome),
        Mode::Stricter => expected == outcome || ["42501", "0A000"].contains(&code(outcome).as_str()),
    }
}

fn actions(suite: &Suite) -> Vec<Action> {
    let modes = [("[code] ", Mode::Code), ("[stricter] ", Mode::Stricter), ("[alone] ", Mode::Alone)];
    let mut actions = Vec::new();
    for line in suite.lines("actions.txt", "#") {
        let marked = modes.into_iter().find_map(|(mark, mode)| Some((mode, line.strip_prefix(mark)?)));
        let (mode, rest) = marked.unwrap_or((Mode::Exact, line.as_str()));
        let (template, undo) = rest.split_once(" ## ").map_or((rest, None), |(action, undo)| (action, Some(undo)));
        let action = |text| Action { mode, text, undo: undo.map(str::to_owned) };
        actions.extend(expand(template).into_iter().map(action));
    }
    actions
}

/// All combinations of a template's alternatives.
fn expand(template: &str) -> Vec<String> {
    let Some((before, rest)) = template.split_once('{') else {
        return vec![template.split_whitespace().collect::<Vec<_>>().join(" ")];
    };
    let (alternatives, after) = rest.split_once('}').expect("a closing brace");
    alternatives.split('|').flat_map(|alternative| expand(&format!("{before}{alternative}{after}"))).collect()
}

/// An action's entry in the answer file: its text, then each outcome with its roles. `*` stands for the largest group.
fn record(roles: &[&str], action: &Action, outcomes: &[String]) -> String {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (role, outcome) in roles.iter().zip(outcomes) {
        groups.entry(outcome.as_str()).or_default().push(*role);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, roles)| roles.len());
    groups.last_mut().expect("there are roles").1 = vec!["*"];
    let lines: String = groups.iter().map(|(outcome, roles)| format!("  {}: {outcome}\n", roles.join(" "))).collect();
    format!("{}\n{lines}", action.text)
}

/// The recorded outcomes of each action, in the order of the suite's roles.
fn recorded(suite: &Suite) -> BTreeMap<String, Vec<String>> {
    let text = std::fs::read_to_string(suite.answer_file()).expect("run tests/privileges/record first");
    let (mut all, mut action, all_roles) = (BTreeMap::new(), "", suite.roles());
    for line in text.lines() {
        let Some(group) = line.strip_prefix("  ") else {
            action = line;
            continue;
        };
        let (roles, outcome) = group.split_once(": ").expect("roles and their outcome");
        let outcomes = all.entry(action.to_owned()).or_insert_with(|| vec![String::new(); all_roles.len()]);
        for (role, known) in all_roles.iter().zip(outcomes) {
            if known.is_empty() && roles.split(' ').any(|named| named == *role || named == "*") {
                outcome.clone_into(known);
            }
        }
    }
    all
}

/// A server with the roles and objects, and a session for each role.
struct Matrix {
    admin: Client,
    sessions: Vec<(String, Client)>,
}

impl Matrix {
    fn create(suite: &Suite, port: u16) -> Self {
        let mut admin = Client::connect(port).expect("the server listens");
        for statement in suite.lines("cluster.sql", "--") {
            admin.ok(&statement);
        }
        let mut admin = Client::connect_to(port, "matrix").expect("the database exists");
        if suite.is_sharded {
            admin.ok("SET default_table_access_method = 'memtx DISTRIBUTED BY PRIMARY KEY IN TIER cores'");
        }
        for statement in suite.lines("objects.sql", "--") {
            admin.ok(&statement);
        }
        let connect = |role| {
            let name = format!("r_{role}");
            let session = Client::connect_as(port, &name, "matrix").expect("the role logs in");
            (name, session)
        };
        Self { admin, sessions: suite.roles().into_iter().map(connect).collect() }
    }

    /// The action's outcome for each role.
    fn run(&mut self, action: &Action) -> Vec<String> {
        let mut outcomes = Vec::with_capacity(self.sessions.len());
        for (name, session) in &mut self.sessions {
            let text = action.text.replace("$me", name);
            let outcome = match action.mode {
                Mode::Alone => outcome(session, &text),
                _ => {
                    let outcome = outcome(session, &format!("BEGIN; {text}"));
                    session.ok(if text.contains("PREPARE") { "ROLLBACK; DEALLOCATE ALL" } else { "ROLLBACK" });
                    outcome
                }
            };
            if let Some(undo) = action.undo.as_ref().filter(|_| outcome.starts_with("ok")) {
                self.admin.ok(undo);
            }
            outcomes.push(outcome.replace(name.as_str(), "$me"));
        }
        outcomes
    }
}

/// The error with its DETAIL, or `ok` with the last statement's rows and any warnings.
fn outcome(session: &mut Client, text: &str) -> String {
    session.notices.clear();
    let (answers, failure) = session.run_copy(text, Some("7\n"));
    let parts = match failure {
        Some(failure) => vec![failure.code, failure.message, failure.detail],
        None => {
            let rows = answers.last().map(|answer| answer.text() + &answer.copied).unwrap_or_default();
            let warnings = session.notices.iter().filter(|notice| notice.code.starts_with("01"));
            ["ok".to_owned(), rows].into_iter().chain(warnings.map(|warning| format!("({warning})"))).collect()
        }
    };
    parts.iter().flat_map(|part| part.split_whitespace()).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_temporary_materialized_view_is_refreshed_as_the_current_user() {
    let server = Server::start(&["instance.memory=true"]);
    server.connect().ok("create user ann; create table secret as select 1 as n");
    let mut ann = Client::connect_as(server.port(), "ann", "postgres").expect("a login");
    ann.ok("create materialized view pg_temp.who as select current_user");
    ann.ok("refresh materialized view who");
    assert_eq!(ann.ok("table who").value(), "ann");
    ann.ok("create materialized view pg_temp.copied as table secret with no data");
    assert_eq!(ann.err("refresh materialized view copied"), "42501");
}
