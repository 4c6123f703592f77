//! Fuzzes the lexer, parser, binder, planner and short-query executor against a small memtx database. Statements that
//! need the analytical executor or the session layer are not executed.
//!
//! No input may cause a panic or an internal error (XX000). Replacing literals with parameters, as the plan cache does,
//! must not change the result.

mod database;

use std::cell::RefCell;

use cairn_sql_parser::{Parameter, parameterize, parse};
use cairn_sql_types::{Datum, SqlError, SqlState};
use database::{Database, Outcome};

/// Maximum number of statements run per input.
const STATEMENTS_MAX: usize = 8;

thread_local! {
    /// Built once. Every input runs in transactions that are rolled back.
    static DATABASE: RefCell<Database> = RefCell::new(Database::new());
}

/// Runs a query string with any number of statements.
///
/// # Panics
/// Panics on an internal error, or if parameterizing the literals changes the result.
pub fn run(bytes: &[u8]) {
    // The server rejects invalid UTF-8 earlier, and a zero byte ends a query string.
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if text.contains('\0') {
        return;
    }
    DATABASE.with_borrow_mut(|database| {
        let lifted = run_lifted(database, text);
        let plain = run_plain(database, text);
        if let (Some(Outcome::Rows(lifted)), Some(Outcome::Rows(plain))) = (lifted, plain) {
            assert_eq!(lifted, plain, "the parameterized statement returns different rows");
        }
    });
}

/// Runs the statements and returns the outcome of the first.
fn run_plain(database: &mut Database, text: &str) -> Option<Outcome> {
    let statements = parse(text).map_err(checked).ok()?;
    let mut outcomes = Vec::new();
    database.begin();
    for statement in statements.iter().take(STATEMENTS_MAX) {
        let outcome = match database.bind(statement, Vec::new()) {
            Ok(bound) => {
                let params = vec![Datum::Null; bound.params.len()];
                database.run(&bound, &params)
            }
            Err(error) => Outcome::Error(error),
        };
        if let Outcome::Error(error) = &outcome {
            checked(error.clone());
            database.roll_back();
            database.begin();
        }
        outcomes.push(outcome);
    }
    database.roll_back();
    outcomes.into_iter().next()
}

fn run_lifted(database: &mut Database, text: &str) -> Option<Outcome> {
    let lifted = parameterize(text)?;
    assert_eq!(lifted.kinds().len(), lifted.literals.len());
    let parameters: Vec<Parameter> = lifted.parameters();
    // If this fails, the session retries with the original text and reports that error.
    let statements = parse(&lifted.text).ok()?;
    let [statement] = &statements[..] else { panic!("a lifted text is one statement: {:?}", lifted.text) };
    let bound = database.bind(statement, parameters).map_err(checked).ok()?;
    let params = database.literals(&lifted, &bound).map_err(checked).ok()?;
    database.begin();
    let outcome = database.run(&bound, &params);
    database.roll_back();
    if let Outcome::Error(error) = &outcome {
        checked(error.clone());
    }
    Some(outcome)
}

/// Asserts that an error is not internal and has a valid position.
fn checked(error: SqlError) -> SqlError {
    assert_ne!(error.state(), SqlState::INTERNAL_ERROR, "{error}");
    assert!(error.fields().position.is_none_or(|position| position > 0), "{error} at a position before the text");
    error
}
