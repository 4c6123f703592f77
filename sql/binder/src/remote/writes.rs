//! Analysis of the writes to remote tables that the coordinator runs.

use std::collections::BTreeSet;

use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError};

use super::Sources;
use crate::bind::equality;
use crate::key_query::{KeyQuery, key_of};
use crate::stages::SYNTHETIC_ID_BASE;
use crate::tree::{Expr, FromItem, InsertSource, Query, RelId, Statement, Subquery};

/// A statement or subquery that accesses a table contains one of these words.
const STATEMENT_WORDS: [&str; 8] = ["select", "table", "insert", "update", "delete", "merge", "perform", "execute"];

/// The relation of the rows in [`over_rows`].
const GIVEN: RelId = RelId(SYNTHETIC_ID_BASE - 2);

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

/// Returns the table references in the subqueries of ON CONFLICT and RETURNING.
pub fn relations_in_clauses(write: &mut Statement) -> BTreeSet<RelId> {
    let mut found = BTreeSet::new();
    write.visit_conflict_and_returning(&mut Sources(&mut |item| {
        if let FromItem::Table { rel, .. } = item {
            found.insert(*rel);
        }
    }));
    found
}

/// Makes a write take these rows, which have the columns of its source or of its [`KeyQuery`].
pub fn over_rows(write: &mut Statement, rows: Vec<Vec<Datum>>) -> Result<(), SqlError> {
    let mut none = Vec::new();
    let (found, key, from, filter, assignments, returning) = match write {
        Statement::Insert(insert) => {
            let types = Vec::from_iter(insert.columns.iter().map(|at| insert.table.columns[*at].ty));
            let row = |row: Vec<Datum>| {
                Vec::from_iter(row.into_iter().zip(&types).map(|(value, ty)| Expr::Const(value, *ty)))
            };
            insert.source = InsertSource::Values(rows.into_iter().map(row).collect());
            return Ok(());
        }
        Statement::Update(it) => (
            it.key_query(),
            key_of(&it.table, it.rel),
            &mut it.from,
            &mut it.filter,
            &mut it.assignments,
            &mut it.returning,
        ),
        Statement::Delete(it) => {
            (it.key_query(), key_of(&it.table, it.rel), &mut it.using, &mut it.filter, &mut none, &mut it.returning)
        }
        _ => return Err(SqlError::internal("statement is not an INSERT, UPDATE or DELETE")),
    };
    let given = |at: usize| Expr::Column(GIVEN, at, found.query.columns[at].ty);
    let equal = key.into_iter().enumerate().map(|(at, key)| equality(key, given(at)));
    *filter = Some(Expr::And(equal.collect::<Result<_, _>>()?));
    assignments.iter_mut().zip(found.key_columns..).for_each(|((_, value), at)| *value = given(at));
    for target in returning.iter_mut() {
        target.expr = with_given_columns(target.expr.clone(), &found)?;
    }
    let subquery = Box::new(Subquery { query: Query::of_rows(found.query.columns, rows), outer: Vec::new() });
    *from = vec![FromItem::Subquery { rel: GIVEN, subquery, lateral: false, alias: "given".into() }];
    Ok(())
}

fn with_given_columns(expr: Expr, found: &KeyQuery) -> Result<Expr, SqlError> {
    match expr {
        Expr::Column(rel, column, ty)
            if let Some(at) = found.others.iter().position(|own| *own == (rel, column, ty)) =>
        {
            Ok(Expr::Column(GIVEN, found.key_columns + found.assigned.len() + at, ty))
        }
        other => other.map_children(&mut |child| with_given_columns(child, found)),
    }
}
