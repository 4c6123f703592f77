//! Analysis of the writes to remote tables that the coordinator runs.

use std::collections::BTreeSet;

use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::kernel::Volatility;

use super::Sources;
pub use crate::compat::given_rows::over_rows;
use crate::tree::{FromItem, RelId, Statement};

/// A statement or subquery that accesses a table contains one of these words.
const STATEMENT_WORDS: [&str; 8] = ["select", "table", "insert", "update", "delete", "merge", "perform", "execute"];

/// Returns whether a routine's body contains a statement or a subquery, or names a user-defined routine.
pub fn may_access_tables(catalog: &Catalog, routine: Oid) -> bool {
    let Some(Ok(tokens)) = catalog.routine(routine).map(|routine| tokenize(&routine.body)) else { return true };
    let words = tokens.iter().filter_map(|token| match &token.kind {
        TokenKind::Word(word) | TokenKind::Quoted(word) => Some(&**word),
        _ => None,
    });
    let words: BTreeSet<&str> = words.collect();
    STATEMENT_WORDS.iter().any(|word| words.contains(word))
        || catalog.routines().any(|other| words.contains(other.name.as_str()))
}

/// Returns whether a write calls a VOLATILE routine that may access tables.
pub fn routines_see_writes(write: &Statement, catalog: &Catalog) -> bool {
    let calls = write.routine_calls().into_iter().filter(|(_, volatility)| *volatility == Volatility::Volatile);
    BTreeSet::from_iter(calls.map(|(oid, _)| oid)).into_iter().any(|oid| may_access_tables(catalog, oid))
}

/// Returns whether a policy check of a write has a subquery.
pub fn has_subquery_in_policy_checks(write: &Statement) -> bool {
    let checks = match write {
        Statement::Insert(insert) => &insert.checks,
        Statement::Update(update) => &update.checks,
        Statement::Merge(merge) => &merge.checks,
        _ => return false,
    };
    checks.iter().any(|check| check.policy_event().is_some() && check.expr.any(crate::tree::Expr::is_subquery))
}

/// Returns the table references in the subqueries of policy checks, ON CONFLICT and RETURNING.
pub fn relations_in_clauses(write: &mut Statement) -> BTreeSet<RelId> {
    let mut found = BTreeSet::new();
    write.visit_conflict_and_returning(&mut Sources(&mut |item| {
        if let FromItem::Table { rel, .. } = item {
            found.insert(*rel);
        }
    }));
    found
}
